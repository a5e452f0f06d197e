package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lacewing-mqtt/lacewing/cluster"
	"github.com/lacewing-mqtt/lacewing/engine/store"
	"github.com/lacewing-mqtt/lacewing/node/internal/host"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// ErrRestart is the failure of a node whose engine may no longer write to its replicated journal, usually because the
// node was paused or partitioned and another node has adopted its sessions. Close the node and start it again with the
// same options. It then rejoins the cluster by itself.
var ErrRestart = errors.New("the node must be restarted")

// replicationSettings returns the settings in effect, with the cluster's default for the number of copies.
func (n *Node) replicationSettings() cluster.ReplicationSettings {
	cfg := n.Config()
	s := cluster.ReplicationSettings{
		Copies:       cfg.String("cluster.replication.copies"),
		RestartGrace: cfg.Duration("cluster.replication.restart_grace"),
		ReplaceAfter: cfg.Duration("cluster.replication.replace_after"),
	}
	v := n.meta.View()
	switch {
	case s.Copies != "":
	// Only an explicit setting ends replication. The restore of an old backup, for example, must not.
	case v.ReplicatesByDefault() || slices.ContainsFunc(v.Homes(), raftstore.Home.Replicated):
		s.Copies = cluster.AutoCopies
	default:
		s.Copies, s.Recommend = "1", true
	}
	return s
}

// openReplicator opens the journal of a node that can be part of a cluster, and the copies that it stores for others.
func (n *Node) openReplicator(ctx context.Context, o store.Options) (err error) {
	timeout := n.Config().Duration("cluster.start_wait")
	n.supervisor.Extend(timeout + host.ExtendBy)
	n.replicator, err = n.cluster.OpenReplicator(ctx, cluster.ReplicatorOptions{
		Store: o, LeadTimeout: timeout,
		HasRoom: func(bytes int64) bool { return n.memory.HasRoom(uint64(bytes)) }, HomeBytes: n.homeBytes,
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

// memoryPerStoredByte limits how much more memory than disk space the persisted sessions and messages are assumed to take.
const memoryPerStoredByte = 4

// homeBytes estimates the memory that the persisted sessions and messages of this node take. Small ones take more than on
// disk, but all of them together cannot take more than the node uses.
func (n *Node) homeBytes() int64 {
	st, _ := n.engine.StoreStats()                               // the statistics are valid even if the store is failing
	live := max(st.Live-n.engine.Backlog().Stats().LiveBytes, 0) // pages stay on disk
	return max(live, min(int64(n.memory.Live()), memoryPerStoredByte*live))
}

// homeID returns the ID by which other nodes know this node's engine.
func (n *Node) homeID() string {
	if n.replicator == nil {
		return n.meta.NodeID()
	}
	return n.replicator.HomeID()
}

// safeStartInterval is the time between two checks whether a starting node may accept clients.
const safeStartInterval = 50 * time.Millisecond

// awaitSafeStart delays the first clients of a node in a replicated cluster, for at most cluster.start_wait. After that,
// a node that is new to the cluster rejects clients until it is safe, because it would give them empty sessions and
// acknowledge messages that reach no subscriber. Any other node has the cluster's subscriptions in its store.
func (n *Node) awaitSafeStart(ctx context.Context, isNew bool) {
	timeout := n.Config().Duration("cluster.start_wait")
	if !n.meta.HasLeader() { // the start has already waited for one
		timeout = 0
	}
	n.supervisor.Extend(timeout + host.ExtendBy)
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	err := n.pollSafeStart(ctx)
	unsafe := err != nil && isNew
	n.setLockout(awaitingReplication, unsafe)
	if !unsafe {
		return
	}
	n.log.Warn("rejecting clients until the node is part of its replicated cluster", "reason", err)
	n.background.Go(func() {
		if n.pollSafeStart(n.backgroundCtx) == nil {
			n.setLockout(awaitingReplication, false)
			n.log.Warn("accepting clients: the node is part of its replicated cluster")
		}
	})
}

// pollSafeStart waits until the node may accept clients. If ctx ends first, it returns what is still missing.
func (n *Node) pollSafeStart(ctx context.Context) error {
	for {
		err := n.replicator.CheckSafeStart(ctx)
		if err == nil {
			if n.cluster.HasLiveness() { // followRegistry may not have noticed yet
				n.engine.SetHomes(n.registry)
			}
			return nil
		}
		select {
		case <-ctx.Done():
			return err
		case <-time.After(safeStartInterval):
		}
	}
}
