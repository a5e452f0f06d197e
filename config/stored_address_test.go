package config_test

import (
	"testing"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestStoredAddress(t *testing.T) {
	const key = "listener.tcp.plant"
	for name, c := range map[string]struct {
		stored, want string
		file         []string
	}{
		"created":                 {stored: config.StoredAddress("2000", false), want: "2000"},
		"moved":                   {stored: config.StoredAddress("2000", true), want: "2000", file: []string{key + "=off"}},
		"moved, without its file": {stored: config.StoredAddress("2000", true), want: "off"},
		"of 0.8.0":                {stored: "2000", want: "2000", file: []string{key + "=1884"}},
		"of 0.8.0, without file":  {stored: "2000", want: "2000"},
	} {
		o := config.Overrides{Cluster: map[string]string{key: c.stored}}
		cfg, err := load(t, config.LoadOptions{Set: c.file}).With(o)
		testkit.Must(t, err)
		if got := cfg.String(key); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
		if got := cfg.Overrides()[0].Value; got != "2000" {
			t.Errorf("%s: listed as %q", name, got)
		}
	}
}
