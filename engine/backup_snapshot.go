package engine

import (
	"math"
	"slices"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/queue"
	"github.com/lacewing-mqtt/lacewing/engine/internal/retained"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// Snapshot is a copy of an engine's persistent sessions, streams, outboxes, and retained and delayed messages. It shares the
// messages with the engine and keeps them in memory until it is closed. It also keeps the page files that it needs, unless
// they would fill the store.
type Snapshot struct {
	// Partial makes [Snapshot.Items] leave out the pages that it cannot read, instead of failing.
	Partial bool

	e        *Engine
	retained []retainedCopy
	queues   []ownerCopy
	orphans  queueCopy // pages of ended and temporary sessions that have messages of share groups
	shared   []slot    // messages of share groups that are in no copied session
	delayed  []delayedMessage
	pin      *backupPin

	err       error
	omissions []Omission
}

// retainedCopy is a retained message, or a tombstone if m is nil.
type retainedCopy struct {
	topic string
	stamp Stamp
	m     *refMessage
}

// ownerCopy is a copy of s. For an outbox, session is nil.
type ownerCopy struct {
	s       *Session
	session *StoredSession
	queueCopy
}

// Snapshot copies the engine's state, one session at a time. The caller must close the result.
func (h *BackupHold) Snapshot() (*Snapshot, error) {
	e := h.e
	p := &Snapshot{e: e}
	defer e.pager.pin()()
	p.copyOutboxes()
	e.eachSession(func(s *Session) { s.copyInto(p) })
	// A session that has ended meanwhile may still be handing its messages on to its share groups.
	ended := e.durable.awaitEnding(e.ctx)
	p.addShared(h.takeHandedOn())
	p.orphans.pages = append(p.orphans.pages, e.pager.copyOrphans().pages...)
	p.delayed = e.delayed.copyAll()
	e.retainer.eachBackedUp(func(v *retained.Entry) {
		p.retained = append(p.retained, retainedCopy{v.Msg.Topic, v.Changed(), v.Msg})
	})
	if tree := e.retainer.table.Tree(); tree != nil {
		for _, c := range tree.StoredBefore(math.MaxUint64) {
			p.retained = append(p.retained, retainedCopy{topic: c.Key, stamp: c.Deleted})
		}
	}
	if !ended || e.closing.Load() || e.hold.Load() != h {
		p.Close()
		return nil, ErrClosed
	}
	copies := []*queueCopy{&p.orphans}
	for i := range p.queues {
		copies = append(copies, &p.queues[i].queueCopy)
	}
	p.pin = e.pager.pinForBackup(copies...)
	return p, nil
}

// copyAll returns the waiting messages, each with a reference of its own.
func (d *delayed) copyAll() (all []delayedMessage) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, x := range d.all() {
		all = append(all, delayedMessage{due: x.due, m: x.m.Ref()})
	}
	return all
}

// copyOutboxes copies all outboxes in one instant, because a message can pass from one to another, for example when it
// becomes a dead letter.
func (p *Snapshot) copyOutboxes() {
	for {
		all := p.e.Outboxes()
		sessions := make([]*Session, len(all))
		for i, o := range all {
			sessions[i] = o.s
		}
		for i, q := range copyTogether(sessions) {
			if len(q.slots)+len(q.pages) > 0 {
				p.queues = append(p.queues, ownerCopy{s: sessions[i], queueCopy: q})
			}
		}
		if slices.Equal(all, p.e.Outboxes()) {
			return
		}
		p.dropQueues() // a message may have passed to the new outbox
	}
}

func (s *Session) copyInto(p *Snapshot) {
	e := p.e
	if !s.kind.has(hasHome) {
		return
	}
	if !s.isPersistent() {
		p.copyWill(s)
		if s.persisted.Load() != nil {
			p.copyTemporary(s)
		}
		return
	}
	s.subMu.Lock()
	defer s.subMu.Unlock()
	var x *sessionSnapshot
	var q queueCopy
	uncommitted := false
	s.update(nil, func(r recordEdit) {
		if st := r.status(); !st.superseded && st.expiry != 0 {
			x = r.snapshot(e.time())
		}
		if x != nil {
			q, uncommitted = r.copyDeliveries(), s.isUncommitted()
			if w := r.armedWill(); w != nil { // a restore ends the connection, as a crash does
				x.Will, x.willIn = w, max(int64(w.Delay)*int64(time.Second), 1)
			}
		}
	})
	if x == nil {
		return
	}
	if uncommitted { // the old home has the session, but not the messages that its share groups have sent here
		for _, sl := range q.slots {
			if sl.Group != nil && sl.Msg != nil {
				p.shared = append(p.shared, sl)
			} else if sl.Msg != nil {
				sl.Msg.Unref()
			}
		}
		return
	}
	// In a backup, the deadlines are the times that remain.
	x.ExpireAt, x.WillAt, x.Releases = x.expireIn, x.willIn, nil
	if x.expireIn == 0 && x.Expiry != packet.SessionNeverExpires {
		x.ExpireAt = int64(x.Expiry) * int64(time.Second)
	}
	if len(q.pages) > 0 {
		q.allowed = s.pageScreen()
	}
	p.queues = append(p.queues, ownerCopy{s: s, session: &x.StoredSession, queueCopy: q})
}

// copyWill adds the will of a session that ends with its connection; see [BackupItem.IsWill].
func (p *Snapshot) copyWill(s *Session) {
	s.update(nil, func(r recordEdit) {
		if w := r.armedWill(); w != nil {
			p.queues = append(p.queues, ownerCopy{s: s, session: newWillCarrier(s, r.status().fence, w)})
		}
	})
}

// addShared adds the messages that have changed their member, except for those that a copied session has.
func (p *Snapshot) addShared(list []slot) {
	if len(list) == 0 {
		return
	}
	type key struct {
		m *refMessage
		g *queue.Group
	}
	missing := map[key]bool{}
	for _, sl := range list {
		missing[key{sl.Msg, sl.Group}] = true
	}
	for _, q := range p.queues {
		for i := range q.slots {
			if sl := &q.slots[i]; sl.Group != nil {
				delete(missing, key{sl.Msg, sl.Group})
			}
		}
	}
	for _, sl := range list {
		if k := (key{sl.Msg, sl.Group}); missing[k] {
			delete(missing, k)
			p.shared = append(p.shared, sl)
		} else {
			sl.Msg.Unref()
		}
	}
}

func (p *Snapshot) dropQueues() {
	for _, q := range p.queues {
		unrefAll(q.slots)
	}
	p.queues = nil
}

// Close releases the messages. The snapshot is empty afterwards.
func (p *Snapshot) Close() {
	p.dropQueues()
	p.e.pager.unpinForBackup(p.pin)
	unrefAll(p.shared)
	for _, x := range p.delayed {
		x.m.Unref()
	}
	*p = Snapshot{e: p.e}
}
