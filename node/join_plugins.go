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

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/plugins"
)

// newcomerFile is in the data directory of a node that comes into a cluster with nothing of its own, until it has what
// protects the other nodes.
const newcomerFile = "newcomer"

// arrive notes that the node is to come into a cluster, or with false that it does not.
func (n *Node) arrive(does bool) error {
	var err error
	if name := n.data.file(newcomerFile); does {
		err = os.WriteFile(name, nil, 0o600)
	} else if err = os.Remove(name); errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	if err != nil {
		return fmt.Errorf("write the data directory: %w", err)
	}
	return nil
}

func (n *Node) isNewcomer() bool {
	_, err := os.Stat(n.data.file(newcomerFile))
	return err == nil
}

// startProtected has a newcomer load what protects the other nodes: before it lets clients in, or as soon as it can ask
// one of them.
func (n *Node) startProtected(ctx, background context.Context) {
	try := func(ctx context.Context) {
		if err := n.protect(ctx); err != nil && ctx.Err() == nil {
			n.log.Error("plugins of the other nodes not loaded here yet", "err", err)
		}
	}
	if try(ctx); n.cluster == nil || !n.isNewcomer() {
		return
	}
	n.background.Go(func() {
		for n.isNewcomer() {
			select {
			case <-background.Done():
				return
			case <-time.After(500 * time.Millisecond):
				try(background) // what it writes is followed
			}
		}
	})
}

// protect records for a newcomer that the plugins are active here which decide at all other nodes who may come in and
// what they may do: without them it would be the way into the cluster for everybody. A node that nobody can tell stays a
// newcomer; one with a list of its own has that.
func (n *Node) protect(ctx context.Context) error {
	if n.cluster == nil || !n.isNewcomer() || len(n.cluster.Peers()) == 0 || !n.meta.Sync(ctx) {
		return nil
	}
	if _, listed := n.Config().LoadedPlugins(); listed {
		return n.arrive(false)
	}
	active, told := n.protectors(ctx)
	if !told {
		return nil
	}
	var taken []string
	own := n.meta.View().PluginStates(n.meta.NodeID())
	for _, name := range active {
		if _, switched := own[name]; switched {
			continue
		}
		if err := n.meta.SetPluginState(ctx, n.meta.NodeID(), name, true); err != nil {
			return fmt.Errorf("record that plugin %s is active: %w", name, err)
		}
		taken = append(taken, name)
	}
	if len(taken) > 0 {
		n.logging.always.Warn("plugins are loaded that all other nodes of the cluster have: they decide who may come in", "node", n.name, "plugins", strings.Join(taken, ","))
	}
	return n.arrive(false)
}

// protectors asks the other nodes, and gives the plugins for authentication and access that are active at each. Of one
// that does not answer counts what is recorded, if anything is. told is false where none answers.
func (n *Node) protectors(ctx context.Context) (active []string, told bool) {
	ctx, cancel := context.WithTimeout(ctx, elsewhereWait)
	defer cancel()
	type answer struct {
		has  map[string]bool // false: it is recorded to be without
		came bool
	}
	peers := n.peers()
	answers := make([]answer, len(peers))
	var asked sync.WaitGroup
	for i, peer := range peers {
		asked.Go(func() {
			has := map[string]bool{}
			maps.Copy(has, n.meta.View().PluginStates(peer.ID())) // one that has failed is not active, and guards all the same
			rows, err := peer.Plugins(ctx)
			for _, p := range rows {
				has[p.Name] = has[p.Name] || p.Active
			}
			answers[i] = answer{has, err == nil}
		})
	}
	asked.Wait()
	for _, p := range n.plugins.List() {
		with, without := false, !plugins.Protects(p.Name)
		for _, a := range answers {
			has, known := a.has[p.Name]
			with, without = with || has, without || !has && (known || a.came)
			told = told || a.came
		}
		if with && !without {
			active = append(active, p.Name)
		}
	}
	return active, told
}

// refusal is a reason why nobody is let in.
type refusal uint32

const (
	lacksPlugins refusal = 1 << iota // see lackPlugins
	joins                            // it has given up what it had, and has nothing of its cluster yet
)

// refusals are the reasons that hold.
type refusals struct {
	mu  sync.Mutex // held while the engine is told
	all refusal
}

// refusesAll reports whether nobody may connect now.
func (n *Node) lacksGuards() bool {
	n.refuses.mu.Lock()
	defer n.refuses.mu.Unlock()
	return n.refuses.all&lacksPlugins != 0
}

// refuse has all who connect refused for a reason, or no longer for that one.
func (n *Node) refuse(why refusal, on bool) {
	n.refuses.mu.Lock()
	defer n.refuses.mu.Unlock()
	if n.refuses.all &^= why; on {
		n.refuses.all |= why
	}
	code := packet.Success
	if n.refuses.all != 0 {
		code = packet.ServerUnavailable
	}
	n.engine.RefuseClients(code)
}
