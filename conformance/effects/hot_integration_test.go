//go:build integration

package effects

import (
	"strings"
	"sync"
	"testing"
)

// TestHotKeys sets every key that v2 and v3 list, for the cluster and for the node, and looks at what it changes. It fails
// when a listed key has no case, or a case is not listed.
func TestHotKeys(t *testing.T) {
	global, second := hotNode(t)
	table := hotKeys(second)

	cases := map[string]map[string]bool{"v2": {}, "v3": {}}
	for _, k := range table {
		for _, v2 := range k.v2 {
			cases["v2"][v2.key] = true
		}
		if !strings.Contains(k.key, "$") {
			cases["v3"][k.key] = true
			continue
		}
		for _, zone := range []string{"external", "internal"} {
			cases["v3"][k.of(zone).key] = true
		}
	}
	for version, want := range cases {
		listed := global.in(t).list(version)
		for key := range listed {
			if !want[key] {
				t.Errorf("%s lists %s, of which no case says what it changes", version, key)
			}
		}
		for key := range want {
			if listed[key] == nil {
				t.Errorf("%s does not list %s", version, key)
			}
		}
	}

	// A node for each group: what is prepared for one key would change another. Most of the time is waiting, so they run
	// beside each other whatever the number of processors.
	var groups sync.WaitGroup
	defer groups.Wait()
	group := func(name string, run func(t *testing.T)) { groups.Go(func() { t.Run(name, run) }) }
	group("broker", func(t *testing.T) {
		for _, k := range table {
			if !strings.Contains(k.key, "$") && !k.first {
				t.Run(k.key, func(t *testing.T) { global.in(t).turn(k) })
			}
		}
	})
	group("v2", func(t *testing.T) {
		w, second := hotNode(t)
		for _, k := range hotKeys(second) {
			for _, v2 := range k.v2 { // the keys of v2 are those of the broker, or of the zone external
				t.Run(v2.key, func(t *testing.T) { w.in(t).turnV2(k.of("external"), v2) })
			}
		}
	})
	for _, zone := range []string{"external", "internal"} {
		group(zone, func(t *testing.T) {
			w, _ := hotNode(t)
			w.listener = zone
			for _, k := range table {
				if strings.Contains(k.key, "$") {
					t.Run(k.of(zone).key, func(t *testing.T) { w.in(t).turn(k.of(zone)) })
				}
			}
		})
	}
	group("restart", func(t *testing.T) {
		w, second := hotNode(t)
		var together []hotKey
		for _, k := range hotKeys(second) {
			if k = k.of("external"); !k.alone && !k.first {
				together = append(together, k)
			}
		}
		w.survive(together...)
		for _, k := range table {
			if k.alone && !k.first {
				w.survive(k.of("external"))
			}
		}
	})
	group("intervals", func(t *testing.T) {
		w, _ := hotNode(t)
		for _, k := range table {
			if k.first {
				t.Run(k.key, func(t *testing.T) { w.in(t).turnFirst(k) })
			}
		}
		w.restart()
		w.in(t).connect(hello{})
		for _, k := range table {
			if k.first {
				w.in(t).sees(k, "after a restart", k.now)
				w.in(t).shows("v3", k.key, k.shown)
			}
		}
	})
}
