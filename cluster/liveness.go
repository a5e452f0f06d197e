package cluster

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// lease is the word of the leader that this node is not marked down before a time.
type lease struct {
	until time.Time
	epoch uint64 // of the marks that the leader had: an older one is worth nothing
}

// renewLease notes what the leader has said about this node in an answer to a question of that time.
func (c *Cluster) renewLease(asked time.Time, heard time.Duration, epoch uint64) {
	until := asked.Add(downAfter*c.o.Beat - heard - c.o.Beat/4) // clocks do not run alike
	c.mu.Lock()
	defer c.mu.Unlock()
	if until.After(c.lease.until) {
		c.lease.until = until
	}
	c.lease.epoch = max(c.lease.epoch, epoch)
}

// HoldsLease reports whether this node is up in the marks of an epoch, and no later ones can hold anywhere.
func (c *Cluster) HoldsLease(epoch uint64) bool {
	s := c.store.Load()
	if s == nil {
		return false
	}
	if s.Leads() {
		return s.View().Marks().Epoch == epoch
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return epoch >= c.lease.epoch && time.Now().Before(c.lease.until)
}

// bootstrapGrace is what the nodes of a cluster that start together are given to find each other: their clients wait for it.
const bootstrapGrace = 10 * time.Second

// Alone reports whether the node has been without a majority for longer than a change of the leader takes, or the start of a cluster.
func (c *Cluster) Alone() bool {
	if s := c.store.Load(); s != nil && s.Leads() { // raft has it step down without a majority; keepMarks may wait for the disk
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	timeout := downAfter * c.o.Beat
	if !c.lease.until.After(c.started) { // no leader has given its word since, and none does for a node that is not ready
		return time.Since(c.started) > max(timeout, bootstrapGrace)
	}
	return time.Since(c.lease.until) > timeout
}

// HasLiveness reports whether there are other members, and marks that they go by.
func (c *Cluster) HasLiveness() bool {
	s := c.store.Load()
	return s != nil && s.View().Marks().Epoch > 0 && len(s.Members()) > 1
}

// Ready says whether the node takes part in what goes on between members that are up: the registry of clients.
func (c *Cluster) Ready(is bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if was := c.ready.Swap(is); is && !was {
		c.started = time.Now()
	}
}

// BootID names this process.
func (c *Cluster) BootID() string { return c.boot }

// livenessLoop has the leader write who is up.
func (c *Cluster) livenessLoop(ctx context.Context) {
	tick := time.NewTicker(max(c.o.Beat/4, 50*time.Millisecond))
	defer tick.Stop()
	term, since := uint64(0), time.Time{}
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		s := c.store.Load()
		if !s.Leads() {
			term = 0
			continue
		}
		now := time.Now()
		c.mu.Lock()
		c.lease.until = now
		c.mu.Unlock()
		if t := s.Term(); t != term {
			term, since = t, now
		}
		if err := c.writeLiveness(ctx, s, now.Sub(since) > downAfter*c.o.Beat); err != nil && ctx.Err() == nil {
			c.log.Debug("marks are not written", "err", err)
		}
	}
}

// writeLiveness writes the marks if they are not what this node sees. down allows to mark nodes down: what a leader before has promised them has
// to be over.
func (c *Cluster) writeLiveness(ctx context.Context, s *raftstore.Store, mayMarkDown bool) error {
	members := s.Members()
	was := s.View().Marks()
	if was.Epoch == 0 && (len(members) < 2 || s.FeatureLevel() < raftstore.MarksLevel) {
		return nil // from the first ones on no node is let in that does not know them
	}
	up, names := map[string]string{}, map[string]string{}
	now := time.Now()
	c.mu.Lock()
	for _, m := range members {
		names[m.ID] = m.Name
		before, marked := was.Up[m.ID]
		switch p := c.peers[m.ID]; {
		case m.ID == c.self && c.ready.Load():
			up[m.ID] = c.boot
		case p != nil && p.boot != "" && now.Sub(p.lastReady) <= downAfter*c.o.Beat:
			up[m.ID] = p.boot
		case marked && !mayMarkDown:
			up[m.ID] = before.Boot
		}
	}
	c.mu.Unlock()
	same := len(up) == len(was.Up)
	for id, boot := range up {
		same = same && was.Up[id].Boot == boot
	}
	if same {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	err := s.PutMarks(ctx, was.Epoch, up)
	if errors.Is(err, raftstore.ErrExists) {
		return nil // this node has not seen the last ones yet
	}
	if err != nil {
		return fmt.Errorf("epoch %d: %w", was.Epoch+1, err)
	}
	for id := range was.Up {
		if up[id] == "" {
			c.log.Info("node is marked down", "peer_node", names[id], "id", id, "epoch", was.Epoch+1)
		}
	}
	for id, boot := range up {
		if was.Up[id].Boot != boot {
			c.log.Info("node is marked up", "peer_node", names[id], "id", id, "epoch", was.Epoch+1)
		}
	}
	return nil
}
