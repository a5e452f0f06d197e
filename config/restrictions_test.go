package config_test

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestRestrictionsAreTheGuardsOfSomeLayers(t *testing.T) {
	c := loadWithPlugin(t, `
mqtt.allow_anonymous = off
mqtt.acl_nomatch = allow
mqtt.max_packet_size = 2KB
node.cookie = the cookie of this cluster
auth.x.password = hunter2
auth.x.pool = 2
auth.x.superuser = off
plugins.loaded = auth_x
`, "tenants.required=on")
	r := c.Restrictions(config.OriginFile, authX)
	if got, want := slices.Sorted(maps.Keys(r.Values)), []string{"auth.x.password", "auth.x.superuser", "mqtt.allow_anonymous"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	if strings.Contains(r.Values["auth.x.password"], "hunter2") || !slices.Equal(r.Plugins, authX) {
		t.Errorf("got %+v, want the plugin and a masked secret", r)
	}
	if r := c.Restrictions(config.OriginFile, []string{"auth_y"}); len(r.Values) != 2 || len(r.Plugins) > 0 {
		t.Errorf("got %+v, want no undeclared key of another plugin, and no plugin that is not listed", r)
	}
	if r := c.Restrictions(config.OriginEnvironment, authX); r.Values["tenants.required"] != "true" || len(r.Values) != 1 || len(r.Plugins) > 0 {
		t.Errorf("got %+v, want only the flag", r)
	}
}

// A configuration is written as FILE|FLAGS|COMMANDS, and each part is a list of settings. A command ~KEY=VALUE is an inherited value.
func TestOnlyAStatementEndsARestriction(t *testing.T) {
	const anonymous, mountpoint, listener = "mqtt.allow_anonymous", "zone.external.mountpoint", "listener.tcp.external"
	const closed, open, plugin = anonymous + "=off", anonymous + "=on", "plugins.loaded=emqx_auth_x"
	const local, plant = listener + "=127.0.0.1:1 " + listener + ".mountpoint=a/", "listener.tcp.plant"
	build := func(text string) (*config.Config, config.Runtime) {
		parts := append(strings.Split(text, "|"), "", "")
		runtime := config.Runtime{Overrides: config.Overrides{Node: map[string]string{}}}
		for pair := range strings.FieldsSeq(parts[2]) {
			key, value, _ := strings.Cut(pair, "=")
			if key[0] == '~' {
				key, value = key[1:], config.Inherited(value)
			}
			runtime.Overrides.Node[key] = value
		}
		c, err := loadWithPlugin(t, strings.ReplaceAll(parts[0], " ", "\n"), strings.Fields(parts[1])...).With(runtime.Overrides)
		testkit.Must(t, err)
		if c.ListsPlugin("auth_x") {
			runtime.Running = authX
		}
		return c, runtime
	}
	for name, c := range map[string]struct{ was, now, want string }{
		"a deleted line":                 {closed, "", anonymous},
		"a deleted flag":                 {"|" + closed, "", anonymous},
		"a value in the same layer":      {closed, open, ""},
		"a value in a higher layer":      {closed, "|" + open, ""},
		"a command":                      {"|" + closed, "||" + open, ""},
		"an uncovered file":              {open + "|" + closed, open, anonymous},
		"an uncovered inherited value":   {closed, "||~" + open, anonymous},
		"an uncovered parent":            {open + " zone.external.allow_anonymous=off", open, "zone.external.allow_anonymous"},
		"a command for the parent":       {"zone.external.allow_anonymous=off", "||" + open, "zone.external.allow_anonymous"},
		"an equal value in a file":       {"|" + closed, closed, ""},
		"an equal inherited value":       {closed, "||~" + closed, ""},
		"an equally strict default":      {"zone.external.enable_acl=on", "", ""},
		"a key that was not set":         {closed, closed + " mqtt.user_acl=off", ""},
		"another mountpoint":             {mountpoint + "=a/", mountpoint + "=b/", ""},
		"an uncovered mountpoint":        {mountpoint + "=b/|" + mountpoint + "=a/", mountpoint + "=b/", mountpoint},
		"an empty mountpoint":            {mountpoint + "=a/", mountpoint + "=", ""},
		"an unordered default":           {plugin + " auth.x.query=strict", plugin, "auth.x.query"},
		"the default in the file":        {plugin + " auth.x.query=usual", plugin, ""},
		"a secret":                       {plugin + " auth.x.password=hunter2", plugin, "code"},
		"a secret that moves to a file":  {plugin + "|auth.x.password=hunter2", plugin + " auth.x.password=hunter2", ""},
		"a plugin with its keys":         {plugin + " auth.x.query=strict", "", "plugins.loaded"},
		"a list without the plugin":      {plugin + " auth.x.query=strict", "plugins.loaded=retainer", ""},
		"an uncovered list":              {"plugins.loaded=retainer|" + plugin, "plugins.loaded=retainer", "plugins.loaded"},
		"a listener that was off":        {listener + "=off", "", listener},
		"a closed listener":              {local, listener + "=off", ""},
		"a removed listener":             {plant + "=127.0.0.1:1 " + plant + ".mountpoint=a/", "", ""},
		"a removed listener and zone":    {plant + "=1 " + plant + ".zone=a zone.a.mountpoint=a/", "", ""},
		"a zone without its setting":     {plant + "=1 " + plant + ".zone=a zone.a.mountpoint=a/", plant + "=1 " + plant + ".zone=a zone.a.max_inflight=1", "zone.a.mountpoint"},
		"a listener without its setting": {local, listener + "=10.0.0.1:1", listener + ".mountpoint"},
	} {
		was, _ := build(c.was)
		now, runtime := build(c.now)
		var keys, statements []string
		for _, layer := range []config.Origin{config.OriginFile, config.OriginEnvironment} {
			r := was.Restrictions(layer, authX)
			r.Values["key.of.another.release"] = "x"
			for _, l := range r.LostIn(now, runtime) {
				keys, statements = append(keys, cmp.Or(l.Key, "code")), append(statements, l.Key+"="+l.Value)
			}
		}
		if got := strings.Join(keys, " "); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
		if c.want == "code" {
			continue
		}
		parts := append(strings.Split(c.now, "|"), "", "")
		now, runtime = build(parts[0] + "|" + parts[1] + " " + strings.Join(statements, " ") + "|" + parts[2])
		if lost := append(was.Restrictions(config.OriginFile, authX).LostIn(now, runtime), was.Restrictions(config.OriginEnvironment, authX).LostIn(now, runtime)...); len(lost) > 0 {
			t.Errorf("%s: %v is still lost with the flags %q", name, lost, statements)
		}
	}
}

func TestDescribeLosses(t *testing.T) {
	mountpoint := config.Loss{What: "zone.a.mountpoint = a/", Layer: config.OriginFile, Key: "zone.a.mountpoint"}
	address := config.Loss{What: "listener.tcp.a = off", Layer: config.OriginEnvironment, Key: "listener.tcp.a", Value: "1883"}
	claim := config.Loss{What: "a claim", Layer: config.OriginEnvironment}
	for _, c := range []struct {
		losses     []config.Loss
		has, lacks string
	}{
		{[]config.Loss{mountpoint}, "From /etc/a.conf|    zone.a.mountpoint = a/\n|\n    zone.a.mountpoint =\n|\n    LACEWING_ZONE__A__MOUNTPOINT=\n|--set zone.a.mountpoint=", "c0de"},
		{[]config.Loss{mountpoint, address}, "LACEWING_LISTENER__TCP__A=1883|--set listener.tcp.a=1883|A file cannot end", "listener.tcp.a = 1883"},
		{[]config.Loss{mountpoint, claim}, "a claim|" + config.AcceptLossKey + " = c0de", "MOUNTPOINT"},
	} {
		got := config.DescribeLosses(c.losses, config.Restrictions{File: "/etc/a.conf"}, "c0de")
		for want := range strings.SplitSeq(c.has, "|") {
			if !strings.Contains(got, want) || strings.Contains(got, c.lacks) {
				t.Errorf("got %s\nwant %q, and not %q", got, want, c.lacks)
			}
		}
	}
}
