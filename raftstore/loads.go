package raftstore

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"strings"
)

// loadKey is the one key of a plugin's configuration for the whole cluster: the number of
// its latest load. No other release reads or writes plugin configurations of that scope.
const loadKey = "load"

// PluginLoads returns the plugins that [Store.PutPluginLoad] was called for, the latest
// first.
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

// PutPluginLoad notes that a plugin was loaded after all others. Of two that are loaded on
// two nodes at the same time either may come first, on all nodes the same. Errors:
// [ErrLimit], [ErrInvalid].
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
		last, _ = strconv.ParseUint(pairs[0].Value, 10, 64) // it was one
	}
	return s.do(ctx, cmdPluginConfig, pluginConfig{Cluster, plugin, []Pair{{loadKey, strconv.FormatUint(last+1, 10)}}, nil, s.limits.Plugins})
}
