package config_test

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestRestrictionsAreTheGuardsOfTheFile(t *testing.T) {
	c := loadWithPlugin(t, `
mqtt.allow_anonymous = off
mqtt.acl_nomatch = allow
mqtt.max_packet_size = 2KB
node.cookie = the cookie of this cluster
auth.x.password = hunter2
auth.x.pool = 2
`, "tenants.required=on")
	r := c.Restrictions(authX)
	if got, want := slices.Sorted(maps.Keys(r.Values)), []string{"auth.x.password", "mqtt.allow_anonymous"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	if strings.Contains(r.Values["auth.x.password"], "hunter2") || !r.HasMain || r.File != c.File() {
		t.Errorf("got %+v, want the main file and a masked secret", r)
	}
	if got := c.Restrictions(nil).Values; len(got) != 1 {
		t.Errorf("got %q, want no key of a plugin that does not run", got)
	}
}

func TestHasVanished(t *testing.T) {
	type files = config.Restrictions
	for name, c := range map[string]struct {
		was, now files
		want     bool
	}{
		"the same file":          {files{File: "a", HasMain: true}, files{File: "a", HasMain: true}, false},
		"another file":           {files{File: "a", HasMain: true}, files{File: "b", HasMain: true}, false},
		"an emptied file":        {files{File: "a", HasMain: true}, files{File: "a"}, true},
		"the same files of EMQ":  {files{File: "a"}, files{File: "a"}, false},
		"no more files of EMQ":   {files{File: "a"}, files{}, true},
		"a new layer of EMQX 5":  {files{Layers: []string{"a"}}, files{Layers: []string{"a", "b"}}, false},
		"a lost layer of EMQX 5": {files{Layers: []string{"a", "b"}}, files{HasMain: true, Layers: []string{"b"}}, true},
	} {
		if c.was.HasVanished(c.now) != c.want {
			t.Errorf("%s: want %t", name, c.want)
		}
	}
}

func TestLostRestrictions(t *testing.T) {
	const anonymous, mountpoint, listener = "mqtt.allow_anonymous", "zone.external.mountpoint", "listener.tcp.external"
	for name, c := range map[string]struct {
		was     string
		now     []string
		runtime map[string]string
		want    []string
	}{
		"a permissive default":      {was: anonymous + "=off", want: []string{anonymous}},
		"a permissive flag":         {was: anonymous + "=off", now: []string{anonymous + "=on"}, want: []string{anonymous}},
		"the same value in a flag":  {was: anonymous + "=off", now: []string{anonymous + "=off"}},
		"a value chosen at runtime": {was: anonymous + "=off", runtime: map[string]string{anonymous: "true"}},
		"an inherited value":        {was: anonymous + "=off", runtime: map[string]string{anonymous: config.Inherited("true")}, want: []string{anonymous}},
		"another restriction":       {was: mountpoint + "=a/", now: []string{mountpoint + "=b/"}},
		"an unordered default":      {was: "auth.x.query=strict", want: []string{"auth.x.query"}},
		"the default in the file":   {was: "auth.x.query=usual"},
		"a secret":                  {was: "auth.x.password=hunter2", want: []string{"auth.x.password"}},
		"several keys":              {was: mountpoint + "=a/\n" + anonymous + "=off", want: []string{anonymous, mountpoint}},
	} {
		t.Run(name, func(t *testing.T) {
			r := loadWithPlugin(t, c.was).Restrictions(authX)
			r.Values["key.of.another.release"] = "x"
			now, err := loadWithPlugin(t, "", c.now...).With(config.Overrides{Node: c.runtime})
			testkit.Must(t, err)
			if got := r.Lost(now, now); !slices.Equal(got, c.want) {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
	r := config.Restrictions{Values: map[string]string{listener: "127.0.0.1:1", listener + ".mountpoint": "a/"}}
	for address, want := range map[string][]string{
		"off":         nil,
		"localhost:2": {listener + ".mountpoint"},
		"10.0.0.1:1":  {listener, listener + ".mountpoint"},
	} {
		now := loadWithPlugin(t, "", listener+"="+address)
		if got := r.Lost(now, now); !slices.Equal(got, want) {
			t.Errorf("a listener on %s: got %q, want %q", address, got, want)
		}
	}
}
