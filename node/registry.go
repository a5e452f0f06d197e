package node

import (
	"context"
	"time"

	"github.com/lacewing-mqtt/lacewing/cluster"
	"github.com/lacewing-mqtt/lacewing/impl"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

const (
	registryPollInterval = 200 * time.Millisecond // between attempts to release the wills that are held since a restart
	registryFlushTimeout = 2 * time.Second        // for delivering queued reports at shutdown
)

// startRegistry starts the client registry. If the node was in a cluster before it restarted, the registry applies from
// the first connection on.
func (n *Node) startRegistry() {
	cfg := n.Config()
	n.engine.SetWaitHome(cfg.Duration("cluster.takeover.wait_home"))
	if n.cluster == nil {
		return
	}
	n.home = n.cluster.NewHome(cluster.HomeOptions{
		ID: n.homeID(), Engine: n.engine, Driver: n.driver, Term: n.replicator.Journal().Term,
		Minority: cfg.String("cluster.minority.connect"),
	})
	n.registry, n.drain = n.home.Registry, n.home.NewDrain()
	n.engine.FollowCluster(n.home.View, cfg.Duration("cluster.link.suback_wait")+n.cluster.StallTimeout())
	if n.cluster.HasLiveness() {
		n.engine.SetHomes(n.registry)
	}
}

// followRegistry enables the registry while the cluster has other members and a liveness table, and disables it otherwise.
func (n *Node) followRegistry(ctx context.Context) {
	for enabled := false; ; {
		liveness, members := n.meta.Watch(raftstore.LivenessTable), n.meta.Watch(raftstore.Members)
		homes, leadership := n.meta.Watch(raftstore.Homes), n.meta.Watch(raftstore.Leadership)
		enabled = n.updateRegistryUse(ctx, enabled)
		// No watcher reports a change of raft's own list of members, but the tables follow it.
		pace, interval := periodic.Relaxed, time.Second
		if n.engine.HoldsWills() || !enabled && len(n.meta.Members()) > 1 {
			pace, interval = periodic.Steady, registryPollInterval
		}
		select {
		case <-ctx.Done():
			return
		case <-n.engine.Scheduler().NextAt(pace, interval, nil):
			continue
		case <-liveness: // react at once, because earlier clients are not registered
		case <-members:
		case <-homes:
		case <-leadership:
		}
		n.engine.Scheduler().Wake() // the node may no longer be alone
	}
}

// updateRegistryUse enables or disables the registry and reports whether it is enabled. Without the registry, no other
// node can have published the wills that are held since a restart, so they are released here.
func (n *Node) updateRegistryUse(ctx context.Context, wasEnabled bool) bool {
	enabled := n.cluster.HasLiveness()
	switch {
	case enabled && !wasEnabled:
		n.engine.SetHomes(n.registry)
	case !enabled && wasEnabled:
		n.engine.SetHomes(nil)
	}
	if !enabled && n.engine.HoldsWills() && n.meta.IsMember() && (len(n.meta.Members()) == 1 || n.meta.Sync(ctx) && !n.cluster.HasLiveness()) {
		n.engine.ReleaseWills(true)
	}
	return enabled
}

// flushRegistry delivers the registry's queued reports before the node stops.
func (n *Node) flushRegistry(ctx context.Context) {
	if n.registry == nil || n.restarting.Load() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, registryFlushTimeout)
	defer cancel()
	n.registry.Flush(ctx)
}

// registryMetrics returns the registry's Prometheus metrics.
func (n *Node) registryMetrics() []impl.Metric {
	if n.registry == nil {
		return nil
	}
	s := n.registry.Stats()
	arriving, leaving := n.engine.Moves()
	gauge := func(name, help string, v int64) impl.Metric {
		return impl.Metric{Name: "lacewing_registry_" + name, Help: help, Value: float64(v)}
	}
	counter := func(name, help string, v int64) impl.Metric {
		f := gauge(name+"_total", help, v)
		f.Counter = true
		return f
	}
	return []impl.Metric{
		gauge("epoch", "Epoch of the liveness table, which records which nodes are up.", int64(s.Epoch)),
		gauge("entries", "Clients whose home node this node tracks as a shard's owner or backup owner.", s.Entries),
		gauge("unsettled", "Claims that this node has granted and that are not settled yet.", s.Unsettled),
		gauge("outbox", "Registry reports queued for other nodes.", s.Outbox),
		gauge("unready_shards", "Shards that are still loading sessions from other nodes.", s.Unready),
		gauge("unsure_shards", "Shards owned by this node for which some member has not reported its sessions, usually because it is down.", s.Unsure),
		gauge("transfer_bytes", "Memory for the messages that this node and its guests forward for moving sessions. Further moves wait while it is high.", n.engine.TransferStats().Bytes),
		gauge("wills_waiting", "Pending wills of clients whose node is down.", s.Waiting),
		counter("claims", "Claims granted for clients of this node.", s.Claims),
		counter("claims_refused", "Claims for clients of this node that failed or timed out.", s.Refused),
		counter("claims_alone", "Clients accepted without a claim because this node had no quorum.", s.Alone),
		counter("grants", "Claims that this node granted as a shard's owner.", s.Granted),
		counter("grants_busy", "Claims that this node asked to retry because the client ID or its shard was busy.", s.Busy),
		counter("grants_lapsed", "Granted claims that expired without being settled.", s.Lapsed),
		counter("wills_published", "Wills published for clients whose node is down.", s.Published),
		counter("wills_too_large", "Wills that were too large to replicate to another node.", s.LargeWills),
		counter("discards_sent", "Orders sent to discard an outdated session.", s.Discards),
		counter("discarded", "Sessions discarded because the client has a newer session on another node.", s.Discarded),
		counter("pulled", "Registry entries loaded from home nodes after shards were reassigned.", s.Pulled),
		counter("overflows", "Times a report queue overflowed, which forces a full resynchronization.", s.Overflows),
		counter("failed_calls", "Failed registry calls to other nodes.", s.FailedCalls),
		gauge("sessions_arriving", "Sessions that have moved to this node and still receive messages through their previous node.", int64(arriving)),
		gauge("sessions_leaving", "Sessions that have moved away and for which this node still forwards messages.", int64(leaving)),
		counter("homes_lost", "Clients that got an empty session because their home node was down.", n.engine.LostHomes()),
	}
}
