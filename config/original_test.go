package config_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestHasOriginalDefaults(t *testing.T) {
	table, err := config.NewTable(config.Core(), config.EMQX5Keys)
	testkit.Must(t, err)
	main := filepath.Join(t.TempDir(), "emqx.conf")
	testkit.Must(t, os.WriteFile(main, []byte("log.level = info\n"), 0o600))
	for name, tt := range map[string]struct {
		o          config.LoadOptions
		isOriginal bool
		anonymous  config.Anonymous
	}{
		"nothing":         {config.LoadOptions{}, false, config.LocalUntilPlugin},
		"a release":       {config.LoadOptions{Set: []string{"compat.release=5.8"}}, false, config.LocalUntilPlugin},
		"variables":       {config.LoadOptions{Environ: []string{"EMQX_LOG__LEVEL=info"}}, false, config.LocalUntilPlugin},
		"EMQ's main file": {config.LoadOptions{File: main}, true, config.LocalUntilPlugin},
		"EMQX's files":    {config.LoadOptions{Translation: &config.Translation{HasFiles: true}}, true, config.AllUntilPlugin},
		"stated":          {config.LoadOptions{Set: []string{"compat.emqx5_config=5"}}, true, config.AllUntilPlugin},
		"stated and true": {config.LoadOptions{Set: []string{"compat.emqx5_config=5", "mqtt.allow_anonymous=true"}}, true, config.AllAnonymous},
		"stated and auto": {config.LoadOptions{Set: []string{"compat.emqx5_config=5", "mqtt.allow_anonymous=auto"}}, true, config.LocalUntilPlugin},
	} {
		c, err := config.Load(table, tt.o)
		testkit.Must(t, err)
		c, _ = c.With(config.Overrides{})
		if z := c.Zone("internal"); c.HasOriginalDefaults() != tt.isOriginal || z.ProtectSessions == tt.isOriginal || z.Anonymous != tt.anonymous {
			t.Errorf("%s: got %v and %+v, want %+v", name, c.HasOriginalDefaults(), z, tt)
		}
		if z := c.Zone("external"); z.StrictTopics || z.StrictMessages == tt.isOriginal {
			t.Errorf("%s: got strict topics %t and strict messages %t", name, z.StrictTopics, z.StrictMessages)
		}
	}
}

func TestErrorNamesAuto(t *testing.T) {
	table, err := config.NewTable(config.Core())
	testkit.Must(t, err)
	for _, name := range []string{"mqtt.allow_anonymous", "zone.external.allow_anonymous", "mqtt.acl_nomatch"} {
		if _, err := table.Canonical(name, "maybe"); err == nil || strings.Count(err.Error(), "auto") != 1 {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

func TestAutoLiesBetweenTheOtherValues(t *testing.T) {
	table, err := config.NewTable(config.Core())
	testkit.Must(t, err)
	for name, order := range map[string][]string{
		"mqtt.allow_anonymous": {"off", "auto", "on"}, "zone.internal.allow_anonymous": {"false", "auto", "true"},
		"mqtt.acl_nomatch": {"deny", "auto", "allow"}, "zone.external.session_user_mismatch": {"reject", "auto", "recheck"},
	} {
		k, _, _ := table.Lookup(name)
		for i, from := range order {
			for j, to := range order {
				if got := k.Widens(from, to); got != (j > i) {
					t.Errorf("%s: Widens(%s, %s) = %v", name, from, to, got)
				}
			}
		}
	}
}
