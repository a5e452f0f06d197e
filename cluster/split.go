package cluster

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/gate"
)

// This file reports a cluster that runs in two parts. The side that notices it tells the other, so that both raise the alarm.

const (
	splitInterval = 5 * time.Second // between two checks
	splitMemory   = 3 * splitInterval
	splitAfter    = 2 * removedAfter // a node that was merely removed has retired by then
)

var errOtherCluster = errors.New("the node runs in another cluster")

// hasAnswered reports whether a member has answered the last heartbeat, from this cluster or from another.
func (p *peer) hasAnswered() bool { return p.lastError == "" || p.isApart }

// noteMembership records whether a member counts this node as a member too. The caller holds c.mu.
func (c *Cluster) noteMembership(p *peer) {
	s := p.state
	ownLeader := c.store.Load().Leader()
	if s.You || !hasLeader(s) || *s.Leader == ownLeader {
		p.disownedAt = time.Time{}
		p.isRival = p.isRival && !s.You
	} else if p.disownedAt.IsZero() {
		p.disownedAt = time.Now()
		wake(c.recovery.changed)
	} else if ownLeader != "" && time.Since(p.disownedAt) > splitAfter {
		p.isRival = true
	}
	switch {
	case !hasLeader(s) && c.isRemovedLocked(): // an election is no news
	case s.You || !hasLeader(s):
		c.removedSince = time.Time{}
	case s.Recovered && (ownLeader != "" || p.isRival || !c.supersedes(s)): // a running cluster is never retired, and a copy retires nobody
	case c.removedSince.IsZero():
		c.removedSince, c.removedBy = time.Now(), s.Address
	}
}

// splitLoop maintains the alarm until ctx ends. It sleeps while there is nothing to watch.
func (c *Cluster) splitLoop(ctx context.Context) {
	for {
		var next <-chan time.Time
		if c.checkSplit(ctx) {
			next = time.After(splitInterval)
		}
		select {
		case <-ctx.Done():
			return
		case <-c.recovery.changed:
		case <-next:
		}
	}
}

// checkSplit looks for nodes of another part of the cluster, and reports whether it must be called again.
func (c *Cluster) checkSplit(ctx context.Context) (pending bool) {
	ctx, cancel := context.WithTimeout(ctx, splitInterval)
	defer cancel()
	var calls sync.WaitGroup
	report := func(other api.PeerState) {
		if !c.o.Gate.Has(gate.Outside) {
			c.noteSplit(other.Name)
			_, _ = c.sendNotes(ctx, other.Id, notes{Split: true}) // the next check repeats it
		}
	}
	for _, m := range c.listLeftBehind() {
		pending = true
		calls.Go(func() {
			if s, err := c.probe(ctx, m.Address); err == nil && s.Id == m.ID && c.isOtherPart(s) {
				report(s)
			}
		})
	}
	c.mu.Lock()
	for _, p := range c.peers {
		if p.disownedAt.IsZero() {
			continue
		}
		pending = true
		if s := p.state; p.hasAnswered() && time.Since(p.disownedAt) > splitAfter {
			calls.Go(func() { report(s) })
		}
	}
	c.mu.Unlock()
	calls.Wait()
	return c.updateSplitAlarm() || pending
}

// isOtherPart reports whether a node that was left behind runs in another cluster. A node that was made a standalone broker does not.
func (c *Cluster) isOtherPart(s api.PeerState) bool {
	hasPeers := s.Reaches != nil && len(*s.Reaches) > 0
	hasOtherLeader := hasLeader(s) && !c.isMember(*s.Leader)
	return hasOtherLeader && c.store.Load().HasLeader() && (hasPeers || s.Recovered)
}

func (c *Cluster) noteSplit(node string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.recovery.splitAt) > splitMemory {
		c.recovery.splitFrom = node
		wake(c.recovery.changed)
	}
	c.recovery.splitAt = time.Now()
}

func (c *Cluster) updateSplitAlarm() (isRaised bool) {
	c.mu.Lock()
	other := c.recovery.splitFrom
	isRaised = time.Since(c.recovery.splitAt) <= splitMemory
	c.mu.Unlock()
	if !isRaised {
		c.clearAlarm(alarm.ClusterSplit.ID())
		return false
	}
	c.raiseAlarm(alarm.ClusterSplit.New(fmt.Sprintf("%s and %s run in separate clusters, which share neither messages nor changes of users. "+
		"Choose the cluster to keep. Back up the other, stop all of its nodes, and add them again with empty data directories.", c.o.Node, other)))
	return true
}
