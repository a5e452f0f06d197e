package node

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/internal/gate"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// pluginStates stores the states of this node's plugins in the replicated metadata.
type pluginStates struct {
	meta   *raftstore.Store
	config func() *config.Config
	peers  func() []admin.Node
}

var _ plugins.States = (*pluginStates)(nil)

// Active implements plugins.States.
func (s *pluginStates) Active(name string) (active, known bool) {
	return storedPluginState(s.meta, name)
}

// storedPluginState reports whether a command has loaded or unloaded a plugin on this node, and which.
func storedPluginState(meta *raftstore.Store, name string) (active, known bool) {
	active, known = meta.View().PluginStates(meta.NodeID())[name]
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
	if s.runsElsewhere(ctx, name, activeByDefault) {
		return nil
	}
	return s.meta.PutPluginLoad(ctx, name)
}

// peerPluginsTimeout is how long to wait for other nodes to list their plugins.
const peerPluginsTimeout = 2 * time.Second

// runsElsewhere reports whether a plugin is active on any other node. For a node that does not respond it uses the
// stored state, or activeByDefault if there is none.
func (s *pluginStates) runsElsewhere(ctx context.Context, name string, activeByDefault bool) bool {
	ctx, cancel := context.WithTimeout(ctx, peerPluginsTimeout)
	defer cancel()
	view := s.meta.View()
	var runs atomic.Bool
	var calls sync.WaitGroup
	for _, peer := range s.peers() {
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
func (s *pluginStates) Config() *config.Config { return s.config() }

// handleMissingPlugins is called with the plugins that are configured to load but are not part of this build. If one
// of them authenticates or authorizes clients, all clients are rejected: a missing plugin must not open the broker.
func (n *Node) handleMissingPlugins(names []string) {
	var auth, others []string
	for _, name := range names {
		if plugins.Protects(name) {
			auth = append(auth, name)
		} else {
			others = append(others, name)
		}
	}
	log := n.logging.Always.With("node", n.name)
	if len(others) > 0 {
		log.Warn("plugins.loaded lists plugins that do not exist in this build", "plugins", strings.Join(others, ","))
	}
	n.gate.Set(gate.PluginMissing, reasonIf(len(auth) > 0,
		fmt.Errorf("plugins.loaded lists %s, which does not exist; correct the list, or run lacewing ctl plugins unload NAME", strings.Join(auth, ", "))))
	if len(auth) > 0 {
		log.Error("rejecting all MQTT clients: plugins.loaded lists authentication or ACL plugins that do not exist in this build; "+
			"remove them from the list, or run lacewing ctl plugins unload NAME for each", "plugins", strings.Join(auth, ","))
	}
}
