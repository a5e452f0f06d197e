package node

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/plugins"
)

// pluginStates stores the states of this node's plugins in the replicated metadata.
type pluginStates Node

var _ plugins.States = (*pluginStates)(nil)

// Active implements plugins.States.
func (s *pluginStates) Active(name string) (active, known bool) {
	active, known = s.meta.View().PluginStates(s.meta.NodeID())[name]
	return active, known
}

// SetActive implements plugins.States.
func (s *pluginStates) SetActive(ctx context.Context, name string, active bool) error {
	if len(s.meta.Members()) == 1 { // the state also applies to the cluster that may grow from this node
		if err := s.meta.SetClusterPluginState(ctx, name, active); err != nil {
			return err
		}
	}
	return s.meta.SetPluginState(ctx, s.meta.NodeID(), name, active)
}

// Loads implements plugins.States.
func (s *pluginStates) Loads() []string { return s.meta.View().PluginLoads() }

// PutFirst implements plugins.States.
func (s *pluginStates) PutFirst(ctx context.Context, name string, activeByDefault bool) error {
	if (*Node)(s).runsElsewhere(ctx, name, activeByDefault) {
		return nil
	}
	return s.meta.PutPluginLoad(ctx, name)
}

// peerPluginsTimeout is how long to wait for other nodes to list their plugins.
const peerPluginsTimeout = 2 * time.Second

// runsElsewhere reports whether a plugin is active on any other node. For a node that does not respond it uses the
// stored state, or activeByDefault if there is none.
func (n *Node) runsElsewhere(ctx context.Context, name string, activeByDefault bool) bool {
	ctx, cancel := context.WithTimeout(ctx, peerPluginsTimeout)
	defer cancel()
	view := n.meta.View()
	var runs atomic.Bool
	var calls sync.WaitGroup
	for _, peer := range n.peers() {
		calls.Go(func() {
			active, known := view.PluginStates(peer.ID())[name]
			if !known {
				active = activeByDefault
			}
			if rows, err := peer.Plugins(ctx); err == nil {
				active = slices.ContainsFunc(rows, func(p admin.Plugin) bool { return p.Name == name && p.Active })
			}
			if active {
				runs.Store(true)
			}
		})
	}
	calls.Wait()
	return runs.Load()
}

// Config implements plugins.States.
func (s *pluginStates) Config() *config.Config { return (*Node)(s).Config() }
