package node

import (
	"context"
	"errors"
	"time"

	"github.com/lacewing-mqtt/lacewing/cluster"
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

// prepareForStreams returns an error while a stream that this node creates could be a second one of its name in the cluster.
func (n *Node) prepareForStreams() error {
	if n.cluster == nil {
		return nil
	}
	if err := n.cluster.CheckMembership(); err != nil || len(n.meta.Members()) == 1 {
		return err
	}
	if !n.cluster.HasLiveness() {
		return errors.New("the cluster has not marked its nodes as up yet")
	}
	n.engine.SetHomes(n.registry) // followRegistry may not have noticed yet
	return nil
}
