package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// This file handles a node that ran alone before it was configured for static or DNS discovery. See "A node that has run
// alone" in DESIGN.md.

// DiscoveryOptions configure [Cluster.ReviewDiscovery]. All fields are required.
type DiscoveryOptions struct {
	// OwnData names the kinds of data that the node has stored, apart from what its configuration would create again.
	OwnData func() []string
	// Isolate is called with the reason when the node must reject clients, and with nil when that ends.
	Isolate func(error)
}

// ErrReset means that a node has discarded its empty single-node cluster. It must be closed and started again.
var ErrReset = errors.New("the node has discarded its empty single-node cluster")

// ranAloneState is what discovery has found out about a node that has always been alone.
type ranAloneState struct {
	DiscoveryOptions
	own      string // the result of OwnData
	isolated error  // why the node rejects clients, or nil
	watching bool   // the node keeps looking for other nodes
}

// hasOnlyRunAlone reports whether this node has discovery, but is a single-node cluster that has never had another member.
func (c *Cluster) hasOnlyRunAlone() bool {
	s := c.store.Load()
	hasOtherSeeds := slices.ContainsFunc(c.o.Seeds, func(seed string) bool { return seedName(seed) != c.o.Node })
	return (c.o.Discovery == DNS || c.o.Discovery == Static && hasOtherSeeds) &&
		s.IsMember() && len(c.otherMembers()) == 0 && s.View().Liveness().Epoch == 0 && !c.hasMarker(leftFile)
}

// expectsOthers reports whether a new node with this node's discovery settings would wait for other nodes.
func (c *Cluster) expectsOthers() bool { return c.o.Discovery == Static || c.o.Expect > 1 }

// ReviewDiscovery decides what becomes of a node that ran alone before it got its discovery settings. A node without data
// of its own is reset, and the result is [ErrReset]. A node with data keeps it. Call ReviewDiscovery once the node has loaded
// its data, and before it accepts clients. Until then, other nodes cannot join such a node.
func (c *Cluster) ReviewDiscovery(ctx context.Context, o DiscoveryOptions) error {
	if !c.unreviewed.Load() {
		return nil
	}
	c.membershipMu.Lock()
	defer c.membershipMu.Unlock()
	s := c.store.Load()
	synced := false // a log that is still being replayed would pass for empty metadata
	if err := pollWhile(ctx, func() bool { synced = s.Sync(ctx); return !synced && s.WriteErr() == nil }); !synced {
		return cmp.Or(err, s.WriteErr(), raftstore.ErrNoLeader)
	}
	if c.hasOnlyRunAlone() {
		own := strings.Join(o.OwnData(), ", ")
		var rival *api.PeerState
		if own != "" || !c.expectsOthers() {
			rival, _ = c.findRival(ctx)
		}
		if own == "" && (c.expectsOthers() || rival != nil) {
			c.log.Warn("discarding an empty single-node cluster in order to join the discovered nodes", "discovery", c.o.Discovery)
			if err := s.Reset(); err != nil {
				return err
			}
			return ErrReset
		}
		c.ranAlone.Store(&ranAloneState{DiscoveryOptions: o, own: own})
		c.applyRival(rival, nil)
	}
	c.unreviewed.Store(false)
	wake(c.reviewed)
	return nil
}

// isEstablished reports whether a member's cluster has, or has had, more than one node.
func isEstablished(s api.PeerState) bool {
	return s.Member && (s.Leader == nil || *s.Leader != s.Id || s.Marks != nil && *s.Marks > 0)
}

// isFirstSeed reports whether a node is the one on whose data a cluster with static discovery is built.
func (c *Cluster) isFirstSeed(name string) bool {
	return c.o.Discovery == Static && len(c.o.Seeds) > 0 && seedName(c.o.Seeds[0]) == name
}

// selectMembers returns the discovered nodes whose cluster a new node may join. A node that runs alone must not keep it out of
// an established cluster, or away from the first seed.
func (c *Cluster) selectMembers(found []api.PeerState) []api.PeerState {
	isMember := func(s api.PeerState) bool { return s.Member }
	for _, wanted := range []func(api.PeerState) bool{isEstablished, func(s api.PeerState) bool { return s.Member && c.isFirstSeed(s.Name) }, isMember} {
		if slices.ContainsFunc(found, wanted) {
			return slices.DeleteFunc(slices.Clone(found), func(s api.PeerState) bool { return !wanted(s) })
		}
	}
	return nil
}

// findRival returns a discovered node whose cluster takes precedence over this node's, or nil. Of two nodes that are alone,
// the first seed takes precedence, or the lower name with DNS discovery.
func (c *Cluster) findRival(ctx context.Context) (rival *api.PeerState, failed []unreachable) {
	addresses, err := c.discoveryAddresses(ctx)
	if err != nil {
		return nil, []unreachable{{c.o.DNSName, describeError(err)}}
	}
	found, failed := c.probeAll(ctx, addresses)
	for _, s := range found {
		switch {
		case isEstablished(s):
			return &s, failed
		case !s.Member:
		case c.isFirstSeed(s.Name), c.o.Discovery == DNS && s.Name < c.o.Node:
			rival = &s
		}
	}
	return rival, failed
}

// watchForRival repeats the search of a node that is alone, and ends it when the node is in a cluster with others. It reports whether
// it has to be called again. The caller holds membershipMu.
func (c *Cluster) watchForRival(ctx context.Context) bool {
	l := c.ranAlone.Load()
	switch {
	case l == nil:
		return false
	case !c.hasOnlyRunAlone():
		c.endIsolation()
		return false
	case !l.watching:
		return false
	}
	c.applyRival(c.findRival(ctx))
	return true
}

// applyRival applies the result of findRival. A node that has seen a rival stays isolated while that rival is unreachable. The
// caller holds membershipMu.
func (c *Cluster) applyRival(rival *api.PeerState, failed []unreachable) {
	l := *c.ranAlone.Load()
	was := l.isolated
	const remedy = "To join, run: lacewing ctl cluster join --force %s (this keeps the node's sessions and retained messages, " +
		"and replaces its users, API keys, bans, rules and runtime configuration). To keep running alone, set cluster.discovery = manual"
	switch {
	case rival != nil:
		l.isolated = fmt.Errorf("the node has not joined the cluster of %s, because it has data of its own (%s). "+remedy, rival.Name, l.own, rival.Address)
	case was == nil && c.o.Discovery == Static && !c.isFirstSeed(c.o.Node):
		l.isolated = fmt.Errorf("the node has not joined its seeds, because it has data of its own (%s). "+
			"To build the cluster on that data, list this node first in cluster.static.seeds. "+remedy, l.own, c.o.Seeds[0])
	}
	l.watching = l.isolated != nil || c.expectsOthers()
	c.ranAlone.Store(&l)
	switch {
	case l.isolated != nil:
		l.Isolate(l.isolated)
		c.clearAlarm(alarm.ClusterIncomplete.ID())
		c.raiseAlarm(alarm.ClusterNotJoined.New("Clients are rejected: " + l.isolated.Error() + "."))
		if was == nil || was.Error() != l.isolated.Error() {
			c.log.Error("rejecting clients until the node joins its cluster", "reason", l.isolated)
		}
	case l.watching:
		summary := "The node serves clients as a single-node cluster with its own data. Start the other nodes with the same cookie and discovery settings."
		if len(failed) > 0 {
			summary += " It cannot reach " + formatUnreachable(failed) + "."
		}
		c.raiseAlarm(alarm.ClusterIncomplete.New(summary))
	}
}

// endIsolation ends the isolation and the alarms of a node that is no longer alone. The caller holds membershipMu.
func (c *Cluster) endIsolation() {
	if l := c.ranAlone.Swap(nil); l != nil {
		c.clearAlarm(alarm.ClusterIncomplete.ID())
		c.clearAlarm(alarm.ClusterNotJoined.ID())
		l.Isolate(nil)
	}
}

// CheckIsolation returns an error if the node rejects clients because it has data of its own and is not in the cluster that its
// discovery settings name.
func (c *Cluster) CheckIsolation() error {
	if l := c.ranAlone.Load(); l != nil {
		return l.isolated
	}
	return nil
}
