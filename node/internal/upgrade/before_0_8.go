package upgrade

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/config"
)

var before0_8 = []step{
	{precedes: v0_8, name: "mark inherited settings", metadata: markInherited},
}

// markInherited concerns 0.7.0, which stored the values that a node had inherited as plain fallbacks. Without the mark, an inherited
// grant would not end when the members withdraw it.
func markInherited(ctx context.Context, m *Metadata) error {
	view, self := m.Store.View(), m.Store.NodeID()
	next, hasChanged := view.Settings(self), false
	for name, stored := range m.Overrides.Node {
		if config.IsFallback(stored) && !m.isKeptSample(name) {
			next.Set(self, name, config.Inherited(strings.TrimSpace(stored)))
			hasChanged = true
		}
	}
	if !hasChanged {
		return nil
	}
	return m.Store.ChangeSettings(ctx, view.Settings(self), next)
}

// isKeptSample reports whether a node's fallback is a sample that stayed on when a command set another key of its plugin.
func (m *Metadata) isKeptSample(name string) bool {
	table := m.Config.Table()
	k, _, _ := table.Lookup(name)
	samples := append(slices.Collect(maps.Values(k.Compat)), k.Default, "true")
	if !k.IsSample() || !slices.Contains(samples, strings.TrimSpace(m.Overrides.Node[name])) {
		return false
	}
	_, commanded := m.Overrides.SplitInherited()
	for _, layer := range []map[string]string{commanded.Cluster, commanded.Node} {
		for other, stored := range layer {
			if sibling, _, _ := table.Lookup(other); sibling.Plugin == k.Plugin && !config.IsFallback(stored) {
				return true
			}
		}
	}
	return false
}
