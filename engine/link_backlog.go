package engine

import (
	"context"
	"fmt"
	"time"
)

// A publisher is acknowledged as soon as its message is queued for the other nodes. If it then resumed its session on
// another node, its next message could overtake that backlog. A move therefore waits until the peers have acknowledged
// what the links held when the publisher's connection ended.
//
// Finding one publisher's messages would mean scanning the queues for every move. Instead, a session remembers the
// backlog epoch in which its connection ended, and a link remembers the last epoch that it has delivered completely.

// restoredEpoch is the backlog epoch of everything that was restored from the store.
const restoredEpoch = 1

// linkGrace is how long a replicated engine still waits for the backlog of a link that has closed, or has not connected
// since the restore. Without it, a guest would hand out its publishers before it has reached the other nodes.
const linkGrace = int64(3 * time.Second)

// backlog is a link session's progress through the epochs. It is guarded by Session.mu.
type backlog struct {
	delivered uint64 // the peer has acknowledged all messages of the epochs up to this one
	pending   uint64 // the epoch that is being waited for, or 0
	last      uint64 // sequence number of the last delivery of that epoch
	closedAt  int64  // when the link last lost its connection, or 0
}

// noteBacklog records that the messages that c has published may still be on their way to other nodes, or that a
// link has closed. s.mu is held.
func (s *Session) noteBacklog(c *Conn) {
	if s.link != nil {
		s.link.backlog.closedAt = s.e.time()
	} else if c.received.messages.Load() > 0 {
		s.backlogEpoch = s.e.links.epoch.Load()
	}
}

// noteLateBacklog is noteBacklog for a connection that ended before its first messages were counted.
func (c *Conn) noteLateBacklog() {
	if s := c.session; s != nil {
		s.mu.Lock()
		s.noteBacklog(c)
		s.mu.Unlock()
	}
}

// awaitBacklog waits until the peers that are up have acknowledged the messages of the given epoch and all earlier ones.
func (e *Engine) awaitBacklog(ctx context.Context, epoch uint64) error {
	for e.deliveredEpoch(epoch) < epoch {
		if pause(ctx) != nil {
			return errBacklog
		}
	}
	return nil
}

var errBacklog = fmt.Errorf("%w: messages that its client published have not yet reached the other nodes", errMove)

// deliveredEpoch returns the last epoch, up to wanted, whose messages all peers that are up have acknowledged.
func (e *Engine) deliveredEpoch(wanted uint64) uint64 {
	if wanted == 0 {
		return 0
	}
	now, replicated := e.time(), e.replicated.Load()
	delivered := wanted
	for _, s := range e.linkSessions() {
		s.mu.Lock()
		if s.conn.Load() != nil || replicated && now-max(e.links.restoredAt, s.link.backlog.closedAt) < linkGrace {
			delivered = min(delivered, s.advanceBacklog(wanted))
		}
		s.mu.Unlock()
	}
	return delivered
}

// advanceBacklog returns the last epoch that the link session s has delivered, and begins to track the current epoch if
// that is less than wanted. s.mu is held.
func (s *Session) advanceBacklog(wanted uint64) uint64 {
	k := &s.link.backlog
	for k.delivered < wanted {
		if k.pending == 0 {
			k.pending, k.last = s.e.links.epoch.Add(1)-1, s.newest()
		}
		if !s.hasDelivered(k.last) {
			break
		}
		k.delivered, k.pending = k.pending, 0
	}
	return k.delivered
}

// hasDelivered reports whether the peer of the link session s has received all deliveries up to seq. s.mu is held.
func (s *Session) hasDelivered(seq uint64) bool {
	for i := range s.window.n {
		if p := s.window.at(i); p.state != slotFree && p.state != slotWaitComp {
			return p.seq > seq
		}
	}
	d := s.persisted.Load()
	if d == nil || d.begun >= seq || s.queue.n == int(s.queued0.Load()) {
		return true
	}
	return s.queue.front().seq > seq
}

// linkSessions returns the sessions of all links, sorted by node ID.
func (e *Engine) linkSessions() (all []*Session) {
	e.sessions.mu.RLock()
	defer e.sessions.mu.RUnlock()
	for id, s := range e.sessions.tree.Ascend(anyWeight, LinkPrefix) {
		if !isLinkID(id) {
			break
		}
		if s.link != nil {
			all = append(all, s)
		}
	}
	return all
}
