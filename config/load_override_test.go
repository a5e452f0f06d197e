package config_test

import (
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestOverriddenValueIsReported(t *testing.T) {
	path := file(t, "node.data_dir = /srv/mqtt\nnode.cookie = first secret\n")
	for want, o := range map[string]config.LoadOptions{
		"": {File: path, Set: []string{"node.data_dir=/srv/mqtt", "log.level=info"}},
		":1: node.data_dir has no effect here, because a command-line flag":              {File: path, Set: []string{"node.data=/var/lib/lacewing"}},
		":2: node.cookie has no effect here, because the variable LACEWING_NODE__COOKIE": {File: path, Environ: []string{"LACEWING_NODE__COOKIE=second secret"}},
		"LACEWING_LOG__LEVEL: log.level has no effect here":                              {Environ: []string{"LACEWING_LOG__LEVEL=debug"}, Set: []string{"log.level=info"}},
	} {
		cfg, err := config.Load(slipsTable(t), o)
		testkit.Must(t, err)
		if got := strings.Join(cfg.Notices(), "\n"); !strings.Contains(got, want) || want == "" && got != "" || strings.Contains(got, "secret") {
			t.Errorf("got the notices %q, want %q", got, want)
		}
	}
}
