package node

import (
	"context"
	"errors"
	"time"

	"github.com/lacewing-mqtt/lacewing/cluster"
	"github.com/lacewing-mqtt/lacewing/impl"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

const (
	registryPollInterval = 200 * time.Millisecond // how often it is looked whether the registry holds
	registryFlushTimeout = 2 * time.Second        // for what other nodes have to know of clients when this one stops
)

// startHomes makes the node's part in the registry of clients. It holds from the first connection on, where it held before a restart.
func (n *Node) startHomes() {
	cfg := n.Config()
	n.engine.SetWaitHome(cfg.Duration("cluster.takeover.wait_home"))
	if n.cluster == nil {
		return
	}
	n.registry = cluster.NewRegistry(cluster.RegistryOptions{
		Self: n.meta.NodeID(), Boot: n.cluster.BootID(), Sessions: n.engine, Calls: n.cluster.HomeCalls(),
		Liveness:   func() raftstore.Marks { return n.meta.View().Marks() },
		Changed:    func() <-chan struct{} { return n.meta.Watch(raftstore.MarksTable) },
		HoldsLease: n.cluster.HoldsLease, QuorumLost: n.cluster.Alone,
		Members:  n.cluster.MemberIDs,
		Level:    func() int { return n.meta.FeatureLevel() },
		Minority: cfg.String("cluster.minority.connect"), Logger: n.log,
	})
	if n.cluster.HasLiveness() {
		n.engine.SetHomes(n.registry)
	}
}

// followHomes has the engine ask the registry while there are other members that know it.
func (n *Node) followHomes(ctx context.Context) {
	tick := time.NewTicker(registryPollInterval)
	defer tick.Stop()
	for hold := n.updateRegistryUse(ctx, false); ; hold = n.updateRegistryUse(ctx, hold) {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		case <-n.meta.Watch(raftstore.MarksTable): // the first marks: a client that comes before is in no registry
		}
	}
}

// updateRegistryUse puts the registry into effect, or out of it, and reports which. Without it nobody else publishes wills of clients here.
func (n *Node) updateRegistryUse(ctx context.Context, held bool) bool {
	holds := n.cluster.HasLiveness()
	switch {
	case holds && !held:
		n.engine.SetHomes(n.registry)
	case !holds && held:
		n.engine.SetHomes(nil)
	}
	if !holds && n.engine.HoldsWills() && n.meta.IsMember() && (len(n.meta.Members()) == 1 || n.meta.Sync(ctx) && !n.cluster.HasLiveness()) {
		n.engine.ReleaseWills(true)
	}
	return holds
}

// stopHomes tells the other nodes what they do not know yet of clients here.
func (n *Node) stopHomes(ctx context.Context) {
	if n.registry == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, registryFlushTimeout)
	defer cancel()
	n.registry.Flush(ctx)
}

// homesFigures are those of the registry in /metrics.
func (n *Node) homesFigures() []impl.Figure {
	if n.registry == nil {
		return nil
	}
	s := n.registry.Stats()
	arriving, leaving := n.engine.Moves()
	gauge := func(name, help string, v int64) impl.Figure {
		return impl.Figure{Name: "lacewing_registry_" + name, Help: help, Value: float64(v)}
	}
	counter := func(name, help string, v int64) impl.Figure {
		f := gauge(name+"_total", help, v)
		f.Counter = true
		return f
	}
	return []impl.Figure{
		gauge("epoch", "Epoch of the marks that say which nodes are up.", int64(s.Epoch)),
		gauge("entries", "Clients whose node is known here, as owner or keeper.", s.Entries),
		gauge("unsettled", "Claims that are not settled.", s.Unsettled),
		gauge("outbox", "Reports on their way to other nodes.", s.Outbox),
		gauge("unready_shards", "Shards of which other nodes have not told what they know.", s.Unready),
		gauge("unsure_shards", "Shards owned here of which a member that is down may have clients that nobody knows.", s.Unsure),
		gauge("wills_waiting", "Wills of clients of nodes that are down, not due yet.", s.Waiting),
		counter("claims", "Clients of this node that were registered.", s.Claims),
		counter("claims_refused", "Clients of this node that could not be registered.", s.Refused),
		counter("claims_alone", "Clients that were served without a majority.", s.Alone),
		counter("grants", "Claims granted as owner.", s.Granted),
		counter("grants_busy", "Claims that had to come again.", s.Busy),
		counter("grants_lapsed", "Claims that were never settled.", s.Lapsed),
		counter("wills_published", "Wills published for clients of nodes that are down.", s.Published),
		counter("wills_too_large", "Wills that no other node keeps.", s.LargeWills),
		counter("discards_sent", "Sessions that other nodes were told to give up.", s.Discards),
		counter("discarded", "Sessions given up because their client is elsewhere.", s.Discarded),
		counter("pulled", "Clients taken over from other nodes after a change of owners.", s.Pulled),
		counter("overflows", "Outboxes given up for a new look at everything.", s.Overflows),
		counter("failed_calls", "Calls to other registries that failed.", s.FailedCalls),
		gauge("sessions_arriving", "Sessions that have moved here while messages still come by way of their old node.", int64(arriving)),
		gauge("sessions_leaving", "Sessions that have moved away while messages for them still come by way of here.", int64(leaving)),
		counter("homes_lost", "Clients that got a new session because their node was down.", n.engine.LostHomes()),
	}
}

var errNotServing = errors.New("the node does not serve clients yet")

// homes is the registry, once everything listens.
func (n *Node) homes() (*cluster.Registry, error) {
	select {
	case <-n.opened:
		return n.registry, nil
	default:
		return nil, errNotServing
	}
}
