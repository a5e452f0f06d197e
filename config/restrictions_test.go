package config_test

import (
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
	r := c.Restrictions(authX, config.OriginFile)
	if got, want := slices.Sorted(maps.Keys(r.Values)), []string{"auth.x.password", "auth.x.superuser", "mqtt.allow_anonymous"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	if strings.Contains(r.Values["auth.x.password"], "hunter2") || !slices.Equal(r.Plugins, authX) {
		t.Errorf("got %+v, want the plugin and a masked secret", r)
	}
	if r := c.Restrictions([]string{"auth_y"}, config.OriginFile); len(r.Values) != 2 || len(r.Plugins) > 0 {
		t.Errorf("got %+v, want no undeclared key of a plugin that does not run, and no plugin that is not listed", r)
	}
	if r := c.Restrictions(authX, config.OriginFlag); r.Values["tenants.required"] != "true" || len(r.Values) != 1 || len(r.Plugins) > 0 {
		t.Errorf("got %+v, want only the flag", r)
	}
}

func TestHasVanished(t *testing.T) {
	t.Chdir(t.TempDir())
	// sources has the form NAME=TEXT for the main file, followed by the files of EMQX 5.
	loadFrom := func(sources string) *config.Config {
		o := config.LoadOptions{Translation: &config.Translation{}}
		for _, source := range strings.Fields(sources) {
			if name, text, isMain := strings.Cut(source, "="); isMain {
				o.File = testkit.WriteFile(t, name, []byte(text))
			} else {
				o.Translation.Files = append(o.Translation.Files, name)
			}
		}
		return load(t, o)
	}
	const setting = "=mqtt.allow_anonymous=off"
	for name, c := range map[string]struct {
		was, now string
		want     bool
	}{
		"the same file":              {"a" + setting, "a" + setting, false},
		"another file":               {"a" + setting, "b" + setting, false},
		"no file":                    {"a" + setting, "", true},
		"an emptied file":            {"a" + setting, "a=", true},
		"only a code":                {"a" + setting, "a=" + config.AcceptLossKey + "=0", true},
		"only comments":              {"a" + setting, "./a=#", false},
		"another file with comments": {"a" + setting, "b=#", true},
		"comments in EMQX's file":    {"emqx.conf" + setting, "emqx.conf=#", true},
		"the same files of EMQ":      {"emqx.conf=", "emqx.conf=", false},
		"no more files of EMQ":       {"emqx.conf=", "", true},
		"never a file":               {"", "", false},
		"a new layer of EMQX 5":      {"x", "x y", false},
		"a lost layer of EMQX 5":     {"x y", "a" + setting + " y", true},
	} {
		if loadFrom(c.was).Restrictions(nil).HasVanished(loadFrom(c.now)) != c.want {
			t.Errorf("%s: want %t", name, c.want)
		}
	}
	if got := loadFrom("").Restrictions(nil).File; got != "" {
		t.Errorf("got the file %q for a configuration without one", got)
	}
}

func TestEndedRestrictions(t *testing.T) {
	const anonymous, mountpoint, listener = "mqtt.allow_anonymous", "zone.external.mountpoint", "listener.tcp.external"
	const local = listener + "=127.0.0.1:1\n" + listener + ".mountpoint=a/"
	for name, c := range map[string]struct{ was, now, want string }{
		"a permissive default":    {anonymous + "=off", "", anonymous},
		"a permissive value":      {anonymous + "=off", anonymous + "=on", anonymous},
		"the same value":          {anonymous + "=off", anonymous + "=off", ""},
		"a key that was not set":  {anonymous + "=off", anonymous + "=off\nmqtt.user_acl=off", ""},
		"another restriction":     {mountpoint + "=a/", mountpoint + "=b/", ""},
		"an unordered default":    {"auth.x.query=strict", "", "auth.x.query"},
		"the default in the file": {"auth.x.query=usual", "", ""},
		"a secret":                {"auth.x.password=hunter2", "", "auth.x.password"},
		"another secret":          {"auth.x.password=hunter2", "auth.x.password=other", ""},
		"a plugin":                {"plugins.loaded=emqx_auth_x", "", "the plugin auth_x"},
		"a closed listener":       {local, listener + "=off", ""},
		"an equal address":        {local, listener + "=localhost:2", listener + ".mountpoint"},
		"a wider address":         {local, listener + "=10.0.0.1:1", listener + " " + listener + ".mountpoint"},
	} {
		r := loadWithPlugin(t, c.was).Restrictions(authX, config.OriginFile)
		r.Values["key.of.another.release"] = "x"
		if got := strings.Join(r.EndedIn(loadWithPlugin(t, c.now), nil), " "); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestIsCommanded(t *testing.T) {
	c, err := loadWithPlugin(t, "", "mqtt.user_acl=on").With(config.Overrides{
		Cluster: map[string]string{"mqtt.allow_anonymous": "true"},
		Node:    map[string]string{"tenants.required": config.Inherited("false")},
	})
	testkit.Must(t, err)
	for key, want := range map[string]bool{"mqtt.allow_anonymous": true, "zone.external.allow_anonymous": false, "tenants.required": false, "mqtt.user_acl": false} {
		if c.IsCommanded(key) != want {
			t.Errorf("%s: want %t", key, want)
		}
	}
}
