package node

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/atomicfile"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// joiningFile exists in the data directory from the moment a node is about to join a cluster until it has inherited
// the cluster's plugins.
const joiningFile = "newcomer"

// setJoining creates or removes joiningFile.
func (n *Node) setJoining(joining bool) error {
	if !joining { // a power loss must not leave a member without the cluster's users, bans and plugins
		if err := n.meta.PersistView(); err != nil {
			return err
		}
	}
	var err error
	if name := n.data.file(joiningFile); joining {
		err = atomicfile.WriteFile(name, nil, 0o600)
	} else if err = os.Remove(name); errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	if err != nil {
		return fmt.Errorf("write to the data directory: %w", err)
	}
	return nil
}

func (n *Node) isJoining() bool {
	_, err := os.Stat(n.data.file(joiningFile))
	return err == nil
}

// startInheritingPlugins calls inheritPlugins before the node accepts clients. If no other node responds, it keeps
// trying in the background.
func (n *Node) startInheritingPlugins(ctx, background context.Context) {
	try := func(ctx context.Context) {
		if err := n.inheritPlugins(ctx); err != nil && ctx.Err() == nil {
			n.log.Error("cannot load the cluster's authentication plugins yet", "err", err)
		}
	}
	try(ctx)
	if n.cluster == nil || !n.isJoining() {
		return
	}
	n.background.Go(func() {
		for n.isJoining() {
			select {
			case <-background.Done():
				return
			case <-time.After(500 * time.Millisecond):
				try(background) // followMetadata applies the states that this stores
			}
		}
	})
}

// inheritPlugins activates on a joining node the authentication and ACL plugins that are active on all other
// nodes. Without them, the new node would let anyone into the cluster. A node that sets plugins.loaded inherits
// only the states that were set for all nodes. If no other node responds, the node stays marked as joining.
func (n *Node) inheritPlugins(ctx context.Context) error {
	if n.cluster == nil || !n.isJoining() || len(n.cluster.Peers()) == 0 || !n.meta.Sync(ctx) {
		return nil
	}
	if err := n.inheritClusterStates(ctx); err != nil {
		return err
	}
	if _, listed := n.Config().LoadedPlugins(); listed {
		return n.setJoining(false)
	}
	active, responded := n.commonAuthPlugins(ctx)
	if !responded {
		return nil
	}
	var inherited []string
	own := n.meta.View().PluginStates(n.meta.NodeID())
	for _, name := range active {
		if _, explicit := own[name]; explicit {
			continue
		}
		if err := n.meta.SetPluginState(ctx, n.meta.NodeID(), name, true); err != nil {
			return fmt.Errorf("record that plugin %s is active: %w", name, err)
		}
		inherited = append(inherited, name)
	}
	if len(inherited) > 0 {
		n.logging.always.Warn("loading the authentication and ACL plugins that all other cluster nodes use", "node", n.name, "plugins", strings.Join(inherited, ","))
	}
	return n.setJoining(false)
}

// inheritClusterStates gives a joining node the states of the plugins that were loaded or unloaded on all nodes. It never unloads an
// authentication or ACL plugin.
func (n *Node) inheritClusterStates(ctx context.Context) error {
	view := n.meta.View()
	common, own := view.PluginStates(raftstore.Cluster), view.PluginStates(n.meta.NodeID())
	for _, p := range n.plugins.List() {
		loaded, isSet := common[p.Name]
		_, explicit := own[p.Name]
		if !isSet || explicit || (!loaded && n.plugins.Protects(p.Name)) {
			continue
		}
		if err := n.meta.SetPluginState(ctx, n.meta.NodeID(), p.Name, loaded); err != nil {
			return fmt.Errorf("record the state of plugin %s: %w", p.Name, err)
		}
	}
	return nil
}

// commonAuthPlugins returns the authentication and ACL plugins that are active on every other node. For a node that
// does not respond it uses the stored states, if there are any. responded is false if no node responded.
func (n *Node) commonAuthPlugins(ctx context.Context) (active []string, responded bool) {
	ctx, cancel := context.WithTimeout(ctx, peerPluginsTimeout)
	defer cancel()
	type peerPlugins struct {
		has       map[string]bool // by plugin name; false means known to be inactive
		responded bool
	}
	peers := n.peers()
	replies := make([]peerPlugins, len(peers))
	var calls sync.WaitGroup
	for i, peer := range peers {
		calls.Go(func() {
			has := map[string]bool{}
			maps.Copy(has, n.meta.View().PluginStates(peer.ID())) // a plugin that failed to start is inactive, but still rejects clients
			rows, err := peer.Plugins(ctx)
			for _, p := range rows {
				has[p.Name] = has[p.Name] || p.Active
			}
			replies[i] = peerPlugins{has, err == nil}
		})
	}
	calls.Wait()
	for _, p := range n.plugins.List() {
		with, without := false, !n.plugins.Protects(p.Name)
		for _, a := range replies {
			has, known := a.has[p.Name]
			with, without = with || has, without || !has && (known || a.responded)
			responded = responded || a.responded
		}
		if with && !without {
			active = append(active, p.Name)
		}
	}
	return active, responded
}
