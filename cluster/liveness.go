package cluster

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// A lease is the leader's promise not to mark this node down before a given time.
type lease struct {
	until       time.Time
	epoch       uint64    // the leader's liveness epoch; the lease is not valid for earlier epochs
	soughtSince time.Time // when the first heartbeat after its expiry was sent; outdated unless it is after until
}

// renewLease extends the lease after a heartbeat to the leader. asked is when the request was sent, and heard is how
// long before its response the leader had last seen this node ready.
func (c *Cluster) renewLease(asked time.Time, heard time.Duration, epoch uint64) {
	until := asked.Add(downAfter*c.o.Heartbeat - heard - c.o.Heartbeat/4) // a quarter interval allows for clock drift
	c.mu.Lock()
	defer c.mu.Unlock()
	if until.After(c.lease.until) {
		c.lease.until = until
	}
	c.lease.epoch = max(c.lease.epoch, epoch)
}

// HoldsLease reports whether this node may act on the liveness table of the given epoch: the table is current, and the
// leader cannot have marked this node down yet.
func (c *Cluster) HoldsLease(epoch uint64) bool { return c.leaseLeft(epoch) > 0 }

// leaseLeft returns for how long the leader cannot mark this node down, or 0 if the table of the given epoch is not current.
func (c *Cluster) leaseLeft(epoch uint64) time.Duration {
	s := c.store.Load()
	if s == nil {
		return 0
	}
	if s.Leads() {
		if s.View().Liveness().Epoch != epoch {
			return 0
		}
		return c.o.Heartbeat // a successor waits at least that long
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if epoch < c.lease.epoch {
		return 0
	}
	return max(time.Until(c.lease.until), 0)
}

// bootstrapGrace is how long nodes that start together may take to elect a leader. Clients wait during this time
// instead of being rejected.
const bootstrapGrace = 10 * time.Second

// QuorumLost reports whether this node has been without a quorum for longer than an election or a cluster start takes.
func (c *Cluster) QuorumLost() bool {
	if s := c.store.Load(); s != nil && s.Leads() { // a leader without a quorum steps down; its lease may be stale if the disk is slow
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	timeout := downAfter * c.o.Heartbeat
	if !c.lease.until.After(c.started) { // no lease has been granted since the node became ready
		return time.Since(c.started) > max(timeout, bootstrapGrace)
	}
	return time.Since(c.lease.until) > timeout
}

// noteAttempt records that a heartbeat is being sent. The caller holds c.mu.
func (l *lease) noteAttempt(now time.Time) {
	if !l.soughtSince.After(l.until) {
		l.soughtSince = now
	}
}

// hasFailedToReachQuorum is QuorumLost, but counts only from the node's first attempt to get a new lease. That leaves out a pause of
// this process. A node whose membership the others deny has reached them, and must not admit the clients that they may have revoked.
func (c *Cluster) hasFailedToReachQuorum() bool {
	c.mu.Lock()
	l, isDenied := c.lease, !c.removedSince.IsZero()
	c.mu.Unlock()
	return !isDenied && l.soughtSince.After(l.until) && time.Since(l.soughtSince) > downAfter*c.o.Heartbeat && c.QuorumLost()
}

// HasLiveness reports whether the cluster has more than one home and a liveness table. The registry needs both.
func (c *Cluster) HasLiveness() bool {
	s := c.store.Load()
	return s != nil && s.View().Liveness().Epoch > 0 && len(s.HomeIDs()) > 1
}

// SetReady sets whether this node can take part in the registry. The leader marks only ready nodes up.
func (c *Cluster) SetReady(is bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if was := c.ready.Swap(is); is && !was {
		c.started = time.Now()
	}
	wake(c.readied)
}

// livenessLoop keeps the liveness table current while this node is the leader.
func (c *Cluster) livenessLoop(ctx context.Context) {
	s := c.store.Load()
	term, since := uint64(0), time.Time{}
	var followed struct { // the last leader other than this node
		id   string
		term uint64
	}
	// update reports whether the table may have to change before the next heartbeats.
	update := func() (busy bool) {
		now, leads := time.Now(), s.Leads()
		if leads || term != 0 {
			c.mu.Lock()
			c.lease.until = now
			c.mu.Unlock()
		}
		if !leads {
			term = 0
			if t, id := s.Term(), s.Leader(); id != "" && id != c.self && t == s.Term() {
				followed.id, followed.term = id, t
			}
			return false
		}
		if t := s.Term(); t != term {
			term, since = t, now
		}
		mayMarkDown := func(id string) bool {
			// The direct predecessor has no lease from an earlier leader, and steps down within one interval of losing its
			// quorum. If its home is replicated, its clients are waiting for the adoption.
			if id == followed.id && term == followed.term+1 && now.Sub(since) > c.o.Heartbeat {
				v := s.View()
				if home, _ := v.Home(v.HomeOf(id)); home.Replicated() {
					return true
				}
			}
			return now.Sub(since) > downAfter*c.o.Heartbeat
		}
		err := c.writeLiveness(ctx, s, mayMarkDown)
		if err != nil && ctx.Err() == nil {
			c.log.Debug("cannot update the liveness table", "err", err)
		}
		return err != nil || c.hasLateNode(s.View().Liveness())
	}
	for {
		leadership, members, table := s.Watch(raftstore.Leadership), s.Watch(raftstore.Members), s.Watch(raftstore.LivenessTable)
		busy := update()
		select {
		case <-ctx.Done():
			return
		case <-c.nextRound(busy, max(c.o.Heartbeat/4, 50*time.Millisecond)):
		case <-c.readied:
		case <-leadership:
		case <-members:
		case <-table:
		}
	}
}

// hasLateNode reports whether a node that is marked up has missed a heartbeat, or is not ready.
func (c *Cluster) hasLateNode(table raftstore.Liveness) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for id := range table.Up {
		if p := c.peers[id]; id != c.self && (p == nil || p.boot == "" || time.Since(p.lastReady) > c.o.Heartbeat*3/2) {
			return true
		}
	}
	return false
}

// writeLiveness writes a new liveness table if the current one differs from what the heartbeats show. mayMarkDown must
// be false for a node until any lease that a previous leader granted it has expired.
func (c *Cluster) writeLiveness(ctx context.Context, s *raftstore.Store, mayMarkDown func(id string) bool) error {
	members := s.Members()
	was := s.View().Liveness()
	if was.Epoch == 0 && (len(members) < 2 || !s.HasAllRows()) {
		return nil // the first table waits until the members are known
	}
	up, names := map[string]string{}, map[string]string{}
	now, hasVacated := time.Now(), c.hasVacated()
	c.mu.Lock()
	for _, m := range members {
		names[m.ID] = m.Name
		before, marked := was.Up[m.ID]
		switch p := c.peers[m.ID]; {
		case m.ID == c.self && c.ready.Load():
			up[m.ID] = c.boot
		case p != nil && p.boot != "" && now.Sub(p.lastReady) <= downAfter*c.o.Heartbeat:
			up[m.ID] = p.boot
		case marked && (!mayMarkDown(m.ID) || c.isExcused(p, now)):
			up[m.ID] = before.Boot
		}
	}
	tiebreaker := c.findTiebreaker(members, was, up, hasVacated)
	c.mu.Unlock()
	same := len(up) == len(was.Up) && tiebreaker == was.Tiebreaker
	for id, boot := range up {
		same = same && was.Up[id].Boot == boot
	}
	if same {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	err := s.PutLiveness(ctx, was.Epoch, up, tiebreaker)
	if errors.Is(err, raftstore.ErrExists) {
		return nil // this node has not applied the latest table yet
	}
	if err != nil {
		return fmt.Errorf("epoch %d: %w", was.Epoch+1, err)
	}
	for id := range was.Up {
		if up[id] == "" {
			c.log.Info("node is marked down", "peer_node", c.nameOf(id), "id", id, "epoch", was.Epoch+1)
		}
	}
	for id, boot := range up {
		if was.Up[id].Boot != boot {
			c.log.Info("node is marked up", "peer_node", names[id], "id", id, "epoch", was.Epoch+1)
		}
	}
	return nil
}
