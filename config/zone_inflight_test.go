package config_test

import (
	"testing"

	"github.com/lacewing-mqtt/lacewing/config"
)

func TestOnlyTheDefaultWindowAdapts(t *testing.T) {
	for setting, want := range map[string]bool{
		"zone.internal.max_inflight=32": true,
		"zone.external.max_inflight=32": false,
		"mqtt.session.max_inflight=32":  false,
		"compat.release=4.4":            false,
	} {
		c, err := config.Load(coreTable(t), config.LoadOptions{Set: []string{setting}})
		if err != nil {
			t.Fatal(err)
		}
		if z := c.Zone("external"); z.AdaptInflight != want || z.MaxInflight != 32 {
			t.Errorf("%s: got a window of %d that adapts: %v; want 32 and %v", setting, z.MaxInflight, z.AdaptInflight, want)
		}
	}
}
