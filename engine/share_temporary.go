package engine

import (
	"context"
	"iter"
	"slices"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/queue"
)

// A temporary member of a share group can have to queue messages: those of its own keys, and those that another node has sent. If the
// group has a persistent member on any node, the temporary session is then stored until it ends, and its queue can grow on disk.
//
// The session still ends with its connection, so its record names no client. A restore, and thus a guest, passes the messages of share
// groups to the other members and discards the rest. A backup has those messages, but not the session.

// isPersistent reports whether s is stored, and continues after a restart.
func (s *Session) isPersistent() bool {
	d := s.persisted.Load()
	return d != nil && !d.isTemporary()
}

// storeTemporaryHolders stores the temporary members that queued messages before g had a persistent member. g.mu is held.
func (b *Batch) storeTemporaryHolders(g *shareGroup) {
	for _, h := range g.holders {
		if g.persistentAnywhere && h.QoS > 0 && h.s.persisted.Load() == nil && !h.s.isDrained(h, g) {
			h.s.edit(b, func(q sessionEdit) { q.storeTemporary() })
		}
	}
}

// restoredTemporary is a temporary session that a crash has left in the store.
type restoredTemporary struct {
	number     uint64
	deliveries []temporaryDelivery
}

// temporaryDelivery is a delivery of a share group in such a session.
type temporaryDelivery struct {
	StoredDelivery
	m     *refMessage
	stays bool // it has QoS 2 and may have been sent, so no other member may get it [MQTT-4.8.2-5]
}

// temporary notes the deliveries of a temporary session for passTemporaries. Its pages become an orphan.
func (r *restorer) temporary(x *StoredSession, deliveries iter.Seq[*StoredDelivery]) {
	t := restoredTemporary{number: x.Number}
	maybe, z := possiblySent{window: x.temporaryWindow()}, r.e.storedZone(x.Zone).load()
	for d := range deliveries {
		if d.Recorded {
			continue
		}
		m := r.message(d.Body) // the iterator reuses d and its body
		mayBeSent := d.Seq <= x.Begun || maybe.may(d.Seq, d.QoS, z.priority(&m.Message))
		if d.Share != "" {
			stays := d.QoS == 2 && mayBeSent
			own := StoredDelivery{Seq: d.Seq, QoS: d.QoS, Share: d.Share, Body: &StoredMessage{Number: d.Body.Number}}
			t.deliveries = append(t.deliveries, temporaryDelivery{own, m, stays})
		}
	}
	r.temporaries = append(r.temporaries, t)
}

// passTemporaries passes those deliveries to the members that have been restored, and then removes the temporary sessions.
func (r *restorer) passTemporaries() {
	for _, t := range r.temporaries {
		for _, x := range t.deliveries {
			switch {
			case r.isRepeated(&persistedState{number: t.number}, &x.StoredDelivery):
			case x.stays:
				r.b.dropped(nil, x.m, DropSessionEnded)
			default:
				r.b.redispatch(nil, slot{Msg: x.m, Group: remoteGroup(x.Share).handle(), Seq: x.Seq, QoS: x.QoS}, DropSessionEnded)
			}
		}
		r.b.stage(r.e.durable.store.EndSession(t.number))
	}
}

// copyTemporary adds the messages of share groups that the temporary session s has.
func (p *Snapshot) copyTemporary(s *Session) {
	var q queueCopy
	s.view(func(v sessionView) { q = v.copyDeliveries() })
	for _, sl := range q.slots {
		if sl.Group != nil && sl.Seq != 0 && sl.Msg != nil && sl.Matches(sl.Group) {
			p.shared = append(p.shared, sl)
		} else if sl.Msg != nil {
			sl.Msg.Unref()
		}
	}
	for _, x := range q.pages {
		if x.Flags&queue.PageShared != 0 {
			x.Flags &^= queue.PageScreened // other members have their own access rules
			p.orphans.pages = append(p.orphans.pages, placedPage{PageCopy: x.PageCopy})
		}
	}
}

// announceLeaving tells the other nodes that the dead session s takes no more messages, ahead of those that it passes to them. They
// would otherwise send those back. No lock is held.
func (s *Session) announceLeaving(b *Batch) {
	if st := s.status(); !s.kind.has(isClient) || !b.e.links.on.Load() || st.queued+st.inflight == 0 {
		return
	}
	s.subMu.Lock()
	for _, u := range s.subs.all() {
		if u.group != nil && u.counter() != nil && !u.moved { // like a stub, it only passes messages on
			b.e.router.markMoved(u)
		}
	}
	s.subMu.Unlock()
	s.updateMemberships(b)
	b.e.links.sendRoutes(b)
}

// maxPassWait is how long a shutdown waits in awaitPassed.
const maxPassWait = 5 * time.Second

// awaitPassed waits until the connected nodes have acknowledged the messages of share groups, including those that ended sessions have
// left. A link repeats every unacknowledged QoS 1 message after a restart, and its window holds a whole backlog.
func (e *Engine) awaitPassed(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, maxPassWait)
	defer cancel()
	passed := func() bool {
		return e.pager.countOrphaned() == 0 && !slices.ContainsFunc(e.links.sessions(), (*Session).isPassing)
	}
	if !pollUntil(ctx, passed) {
		e.log.Warn("messages of share groups are still passing to other nodes: some may be delivered twice after the restart")
	}
}

// isPassing reports whether the link session s is connected, and has messages of a share group.
func (s *Session) isPassing() (found bool) {
	isOther := func(p *slot) bool {
		found = found || p.Group != nil && groupOf(p).control == ""
		return !found
	}
	if s.conn.Load() != nil {
		s.view(func(v sessionView) {
			v.window(isOther)
			v.queued(isOther)
		})
	}
	return found
}
