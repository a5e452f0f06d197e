package node

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// pluginStates keeps the states and configurations of this node's plugins in the
// replicated store.
type pluginStates Node

var _ plugins.States = (*pluginStates)(nil)

// Active implements plugins.States.
func (s *pluginStates) Active(name string) (active, known bool) {
	active, known = s.meta.View().PluginStates(s.meta.NodeID())[name]
	return active, known
}

// SetActive implements plugins.States.
func (s *pluginStates) SetActive(ctx context.Context, name string, active bool) error {
	return s.meta.SetPluginState(ctx, s.meta.NodeID(), name, active)
}

// Loads implements plugins.States.
func (s *pluginStates) Loads() []string { return s.meta.View().PluginLoads() }

// PutFirst implements plugins.States.
func (s *pluginStates) PutFirst(ctx context.Context, name string, unswitched bool) error {
	if (*Node)(s).runsElsewhere(ctx, name, unswitched) {
		return nil
	}
	return s.meta.PutPluginLoad(ctx, name)
}

// elsewhereWait is how long another node is waited for that is asked about a plugin.
const elsewhereWait = 2 * time.Second

// runsElsewhere asks the other nodes whether a plugin is active. One that does not answer
// is judged by the store, and where nobody has switched the plugin there, by unswitched.
func (n *Node) runsElsewhere(ctx context.Context, name string, unswitched bool) bool {
	ctx, cancel := context.WithTimeout(ctx, elsewhereWait)
	defer cancel()
	view := n.meta.View()
	var runs atomic.Bool
	var asked sync.WaitGroup
	for _, peer := range n.peers() {
		asked.Go(func() {
			active, known := view.PluginStates(peer.ID())[name]
			if !known {
				active = unswitched
			}
			if rows, err := peer.Plugins(ctx); err == nil {
				active = slices.ContainsFunc(rows, func(p admin.Plugin) bool { return p.Name == name && p.Active })
			}
			if active {
				runs.Store(true)
			}
		})
	}
	asked.Wait()
	return runs.Load()
}

// Store implements plugins.States. The caller has brought the plugin to the new
// values already.
func (s *pluginStates) Store(ctx context.Context, name string, set map[string]string) error {
	n := (*Node)(s)
	set = n.overCluster(name, set)
	var keys []string
	for _, k := range n.table.Keys() {
		if k.Plugin != name {
			continue
		}
		keys = append(keys, k.Name)
	}
	for key := range set {
		keys = append(keys, key) // instances of patterns
	}
	if err := n.meta.SetPluginConfig(ctx, n.meta.NodeID(), name, mapPairs(set), keys); err != nil {
		return err
	}
	// What else has been stored meanwhile is in it too; Reconfigure gives that to the other parts.
	next, err := n.withOverrides(n.overrides())
	n.warnOverrides(err)
	n.cfg.Store(next)
	return nil
}

// Config implements plugins.States.
func (s *pluginStates) Config() *config.Config { return s.cfg.Load() }

// Preview implements plugins.States.
func (s *pluginStates) Preview(name string, set map[string]string) (*config.Config, error) {
	n := (*Node)(s)
	o := n.overrides()
	set = n.overCluster(name, set)
	for key := range o.Plugin {
		if k, _, ok := n.table.Lookup(key); ok && k.Plugin == name {
			delete(o.Plugin, key)
		}
	}
	for key := range o.Node { // the last write holds
		if k, _, ok := n.table.Lookup(key); ok && k.Plugin == name {
			delete(o.Node, key)
		}
	}
	for key, value := range set {
		o.Plugin[key] = value
	}
	o.Replaced = append(o.Replaced, name)
	next, err := n.withOverrides(o)
	if err != nil { // what is stored was good when it was stored: the new values are not
		return nil, err
	}
	return next, nil
}

// overCluster completes the configuration of a plugin by the defaults of keys that
// have a value for the whole cluster: a key left out has its default, and what the
// cluster is told later holds over both.
func (n *Node) overCluster(name string, set map[string]string) map[string]string {
	out := maps.Clone(set)
	for key := range n.meta.View().Config(raftstore.Cluster) {
		k, canonical, ok := n.table.Lookup(key)
		if _, given := set[canonical]; ok && k.Plugin == name && !given && out != nil {
			out[canonical] = k.Default
		}
	}
	return out
}

func mapPairs(set map[string]string) []raftstore.Pair {
	pairs := make([]raftstore.Pair, 0, len(set))
	for _, key := range sortedKeys(set) {
		pairs = append(pairs, raftstore.Pair{Key: key, Value: set[key]})
	}
	return pairs
}
