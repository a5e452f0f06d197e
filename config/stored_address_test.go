package config_test

import (
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestStoredAddress(t *testing.T) {
	const key = "listener.tcp.plant"
	for name, c := range map[string]struct {
		stored, want string
		file         []string
		warns        bool
	}{
		"created":                 {stored: config.StoredAddress("2000", false), want: "2000"},
		"moved":                   {stored: config.StoredAddress("2000", true), want: "2000", file: []string{key + "=off"}},
		"moved, without its file": {stored: config.StoredAddress("2000", true), want: "off"},
		"of 0.8.0":                {stored: "2000", want: "2000", file: []string{key + "=1884"}},
		"of 0.8.0, without file":  {stored: "2000", want: "2000", warns: true},
	} {
		o := config.Overrides{Cluster: map[string]string{key: c.stored}}
		cfg, err := load(t, config.LoadOptions{Set: c.file}).With(o)
		testkit.Must(t, err)
		if got, warns := cfg.String(key), len(cfg.BareListeners(o)) > 0; got != c.want || warns != c.warns {
			t.Errorf("%s: got %q and a warning: %t, want %q and %t", name, got, warns, c.want, c.warns)
		}
		if got := cfg.Overrides()[0].Value; got != "2000" || strings.TrimSpace(c.stored) != "2000" {
			t.Errorf("%s: listed as %q, and release 0.8.0 reads %q", name, got, c.stored)
		}
	}
}
