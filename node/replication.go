package node

import (
	"context"
	"errors"
	"fmt"

	"github.com/lacewing-mqtt/lacewing/cluster"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/store"
	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/node/internal/host"
	"github.com/lacewing-mqtt/lacewing/node/internal/listen"
)

// ErrRestart is the failure of a node whose engine may no longer write to its replicated journal, usually because the
// node was paused or partitioned and another node has adopted its sessions. Close the node and start it again with the
// same options. It then rejoins the cluster by itself.
var ErrRestart = errors.New("the node must be restarted")

// replicationSettings returns the settings in effect.
func (n *Node) replicationSettings() cluster.ReplicationSettings {
	cfg := n.Config()
	return cluster.ReplicationSettings{
		Copies:       cfg.String("cluster.replication.copies"),
		RestartGrace: cfg.Duration("cluster.replication.restart_grace"),
		ReplaceAfter: cfg.Duration("cluster.replication.replace_after"),
	}
}

// openReplicator opens the journal of a node that can be part of a cluster, and the copies that it stores for others.
func (n *Node) openReplicator(ctx context.Context, o store.Options) (err error) {
	timeout := n.Config().Duration("cluster.start_wait")
	n.supervisor.Extend(timeout + host.ExtendBy)
	n.replicator, err = n.cluster.OpenReplicator(ctx, cluster.ReplicatorOptions{
		Store: o, LeadTimeout: timeout, MaxUnwritten: n.maxUnwritten(),
		HasRoom: func(bytes int64) bool { return bytes < n.memory.Room() }, HomeBytes: n.homeBytes, Capacity: n.capacity,
		Restart: func(reason error) {
			n.restarting.Store(true)
			if damage, ok := errors.AsType[*store.DamageError](reason); ok { // its advice is for a node that cannot start
				reason = fmt.Errorf("its store is damaged and is being replaced; check the disk: %s", damage.Damage)
			}
			n.fail(fmt.Errorf("%w: %w", ErrRestart, reason))
		},
	})
	if err == nil {
		n.journal = n.replicator.Journal()
	}
	return err
}

// How much more memory than disk space the persisted sessions and messages are assumed to take at most: when they are restored, and
// while they are only read.
const memoryPerStoredByte, memoryPerReadByte = 4, 2

// homeBytes estimates the memory that another node needs to adopt the persisted sessions and messages of e, which runs here. Small ones take more
// than on disk, but all of them together cannot take more than the node uses.
func (n *Node) homeBytes(e *engine.Engine) int64 {
	restored, read := e.AdoptionSize()
	return max(restored+read, min(int64(n.memory.Live()), memoryPerStoredByte*restored+memoryPerReadByte*read))
}

// capacity measures what this node would pass to the others if it were lost, and how much it can take from them.
func (n *Node) capacity() api.PeerCapacity {
	connections := func(current, limit int) api.PeerPool {
		if limit == 0 {
			return api.PeerPool{Load: int64(current), Room: cluster.UnlimitedRoom}
		}
		return api.PeerPool{Load: int64(current), Room: int64(max(limit-current, 0))}
	}
	live := int64(n.memory.Live()) + n.engine.BroadcastMemory()
	k := api.PeerCapacity{
		MemoryLimit: int64(n.memory.Limit()), MemoryUsed: live, MemoryLoad: max(live-host.IdleMemory-n.engine.RetainedMemory(), 0),
		Descriptors: connections(n.connections(), n.maxConnections()), Listeners: map[string]api.PeerPool{},
		DiskShare: n.storeLimit.DiskShare(),
	}
	var isLimited bool
	if k.Store.Load, k.Store.Room, isLimited = n.engine.Backlog().FailoverSpace(); !isLimited {
		k.Store.Room = cluster.UnlimitedRoom
	}
	for _, l := range n.engine.Listeners() {
		// The clients of the console and of an embedding program end with their node.
		if isLocal := l.Address == "" || l.Name == listen.ConsoleListener; !isLocal {
			k.Listeners[l.Protocol+" "+l.Name] = connections(l.CurrentConnections, l.MaxConnections)
		}
	}
	return k
}

// homeID returns the ID by which other nodes know this node's engine.
func (n *Node) homeID() string {
	if n.replicator == nil {
		return n.meta.NodeID()
	}
	return n.replicator.HomeID()
}

// maxUnwritten returns how much a tiebreaker buffers for each copy whose disk is slow. It is 0, for the default, on a server.
func (n *Node) maxUnwritten() int64 {
	const share = 32 // of the memory limit; a failover can leave five copies on the node
	if !n.IsTiebreaker() {
		return 0
	}
	return int64(n.startMemory / share)
}
