package raftstore

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"strings"
)

// loadKey is the only key in a plugin's cluster-wide configuration. Its value is the sequence number of the plugin's
// latest load.
const loadKey = "load"

// PluginLoads returns the plugins that [Store.PutPluginLoad] has recorded, most recently loaded first.
func (v View) PluginLoads() []string {
	loads := map[string]uint64{}
	for plugin, pairs := range v.PluginConfigs(Cluster) {
		for _, p := range pairs {
			if n, err := strconv.ParseUint(p.Value, 10, 64); err == nil && p.Key == loadKey {
				loads[plugin] = n
			}
		}
	}
	names := make([]string, 0, len(loads))
	for name := range loads {
		names = append(names, name)
	}
	slices.SortFunc(names, func(a, b string) int { return cmp.Or(cmp.Compare(loads[b], loads[a]), strings.Compare(a, b)) })
	return names
}

// PutPluginLoad records that a plugin was loaded after all others. If two nodes load plugins concurrently, the order is
// arbitrary but the same on all nodes. Errors: [ErrLimit], [ErrInvalid].
func (s *Store) PutPluginLoad(ctx context.Context, plugin string) error {
	if err := checkName("plugin", plugin, maxName); err != nil {
		return err
	}
	s.Sync(ctx) // without a leader the write fails
	v, last := s.View(), uint64(0)
	names := v.PluginLoads()
	if len(names) > 0 {
		if names[0] == plugin {
			return nil
		}
		pairs, _ := v.PluginConfig(Cluster, names[0])
		last, _ = strconv.ParseUint(pairs[0].Value, 10, 64) // PluginLoads has validated it
	}
	return s.do(ctx, cmdPluginConfig, pluginConfig{Cluster, plugin, []Pair{{loadKey, strconv.FormatUint(last+1, 10)}}, nil, s.limits.Plugins})
}
