package engine

import (
	"slices"

	"github.com/lacewing-mqtt/lacewing/engine/internal/list"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// retainedFeed tracks the delivery of retained messages to a new subscription. It is guarded by Session.mu, except for
// the fields that Engine.feed uses while Session.feeding is set.
type retainedFeed struct {
	u       *sub
	cursor  topic.Cursor
	chunk   []*retained              // the result of the last lookup; its memory is reused
	pending []*retained              // the undelivered part of chunk
	done    bool                     // all lookups are finished
	place   list.Node[*retainedFeed] // links it into Session.feeds
	again   bool                     // restart from the beginning

	// The fields below let the feed resume after a crash or a move. A persistent session receives retained messages in
	// topic order, so a single topic name records its progress.
	given string // topic of the last message processed, or ""
	noted string // the value of given in the store
	owed  bool   // the store records that messages remain
	last  bool   // the current message is the last one that is persisted for the session
}

// feedList holds the feeds of a session, oldest first. It is a linked list because a client may have many feeds, and
// any of them may end at any time.
type feedList = list.List[*retainedFeed]

// startFeed starts delivering retained messages to u. A feed in progress restarts, so a client that does not read has
// at most one feed per subscription. owed says that the feed must be persisted. s.mu is held.
func (s *Session) startFeed(u *sub, owed bool) {
	if u.feed == nil {
		u.feed = &retainedFeed{u: u}
		s.feeds.Push(&u.feed.place, u.feed)
	} else {
		u.feed.again, u.feed.given = true, ""
	}
	u.feed.owed = owed
}

// resumeFeed continues the feed of a restored or moved subscription. s.mu is held, or s is not yet shared.
func (s *Session) resumeFeed(u *sub, x *StoredSubscription) {
	if x.Owed {
		u.feed = &retainedFeed{u: u, cursor: topic.Behind(x.Given), given: x.Given, noted: x.Given, owed: true}
		s.feeds.Push(&u.feed.place, u.feed)
	}
}

// mayHave reports whether any retained message may match filter. If not, no feed is needed, because later messages
// reach the subscriber through routing.
func (r *retainer) mayHave(filter string) bool {
	if r.options.Load() == nil || r.names.Len() == 0 {
		return false
	}
	filter, _ = topic.CutLocal(filter)
	return topic.HasWildcard(filter) || r.names.Get(filter) != nil
}

// owes reports whether the feed of u must be persisted. That is so if a matching retained message would be delivered
// with QoS 1 or 2, or if there are too many matches to check.
func (r *retainer) owes(u *sub, z *Zone) bool {
	filter, _ := topic.CutLocal(u.Filter)
	found, cur := r.names.Match(filter, topic.Cursor{}, owesScanLimit, nil)
	return !cur.Done() || slices.ContainsFunc(found, func(r *retained) bool { return u.qosOf(r, z) > 0 })
}

// qosOf returns the QoS with which r is delivered to u.
func (u *sub) qosOf(r *retained, z *Zone) packet.QoS {
	if z.UpgradeQoS {
		return u.QoS
	}
	return min(r.m.QoS, u.QoS)
}

// owesScanLimit limits the messages that owes checks, because a client may have many subscriptions.
const owesScanLimit = 32

// feedChunk is the number of retained messages per lookup.
const feedChunk = 256

// feed delivers at most one chunk of retained messages to s, as far as its connection has room. The rest follows in
// later rounds, so that a subscription with many matches does not delay other clients.
func (e *Engine) feed(b *Batch, s *Session) {
	if s.link != nil {
		e.feedNode(b, s)
		return
	}
	s.mu.Lock()
	if s.feeds.Empty() || s.feeding || s.dead {
		s.mu.Unlock()
		return
	}
	s.feeding = true
	f := s.feeds.First()
	if f.again {
		*f = retainedFeed{u: f.u, owed: f.owed, place: f.place}
	}
	filter, _ := topic.CutLocal(f.u.Filter)
	s.mu.Unlock()

	if len(f.pending) == 0 && !f.done {
		if e.retainer.options.Load() == nil {
			f.done = true
		} else {
			f.chunk, f.cursor = e.retainer.names.Match(filter, f.cursor, feedChunk, f.chunk[:0])
			f.pending, f.done = f.chunk, f.cursor.Done()
			if s.persisted.Load() == nil {
				slices.SortStableFunc(f.pending, func(a, b *retained) int { return a.m.At.Compare(b.m.At) })
			}
		}
	}

	s.mu.Lock()
	s.feeding = false
	more := false
	if c := s.conn.Load(); c != nil && s.feeds.First() == f {
		more = s.feedLocked(b, c, f)
	} else {
		more = !s.feeds.Empty() && c != nil
	}
	if more {
		s.needFeed(b)
	}
	s.mu.Unlock()
}

// needFeed asks the driver of b, or Run, to continue the feeds of s. s.mu is held.
func (s *Session) needFeed(b *Batch) {
	if !s.due {
		s.due = true
		b.feeds.push(s)
	}
}

// feedDue is feed for a session that needFeed has scheduled.
func (e *Engine) feedDue(b *Batch, s *Session) {
	s.mu.Lock()
	s.due = false
	s.mu.Unlock()
	e.feed(b, s)
}

// feedLocked delivers the pending messages of f, and reports whether feed can continue at once. s.mu is held.
func (s *Session) feedLocked(b *Batch, c *Conn, f *retainedFeed) (more bool) {
	if f.again {
		return true
	}
	if mv := s.moving.Load(); mv != nil && mv.in != nil && mv.in.holdsBack() { // the feed resumes when the move stops holding messages back
		return false
	}
	z := s.policy()
	stored := func(r *retained) bool { return f.u.qosOf(r, z) > 0 }
	for i, r := range f.pending {
		if !c.hasRoom(b) || s.unsent > 0 || stored(r) && (s.queue.n > 0 || s.window.live >= s.openMax(c, z)) {
			f.pending = f.pending[i:]
			return false // the next flush or acknowledgement resumes the feed
		}
		f.given, f.last = r.m.Topic, f.done && stored(r) && !slices.ContainsFunc(f.pending[i+1:], stored)
		b.e.deliverRetained(b, s, f, r, z)
	}
	f.pending = nil
	if !f.done {
		if f.given != f.noted { // the chunk ended with messages that are not persisted for s
			f.owed = true
			s.putSub(b, f.u, f.u)
		}
		return true
	}
	s.feeds.Remove(&f.place)
	f.u.feed = nil
	if f.owed {
		s.putSub(b, f.u, f.u)
	}
	return !s.feeds.Empty()
}

// deliverRetained delivers r to the subscription of f. If r has been replaced, it delivers the current message instead,
// because that one may have been routed already. s.mu is held.
func (e *Engine) deliverRetained(b *Batch, s *Session, f *retainedFeed, r *retained, z *Zone) {
	deliver := func(r *retained) *retained {
		if r == nil || r.expired(b.now) || f.u.NoLocal && r.m.From == s.clientID {
			return r
		}
		k := &b.fed
		k.begin(b, &r.m.Message, !r.m.uncounted())
		k.ref, k.stored = r.m, r.stored()
		b.feed = f
		// [MQTT-3.3.1-8]
		s.accept(b, k, &slot{m: r.m, ids: f.u.ids, qos: f.u.qosOf(r, z), flags: slotRetain, at: b.now}, z)
		b.feed, k.ref = nil, nil
		return r
	}
	if r.over() || r.stored() && s.persisted.Load() != nil && f.u.qosOf(r, z) > 0 {
		// A persisted delivery refers to the retained message's record in the store. Lock the topic, so that the record
		// is not removed in the meantime.
		e.retainer.names.Update(r.m.Topic, deliver)
		return
	}
	deliver(r)
}

// hasRoom reports whether the output is short enough for bulk data. If not, the next flush resumes the delivery.
func (c *Conn) hasRoom(b *Batch) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.dead || !c.ready {
		return false
	}
	if c.out != nil && c.out.size > min(b.e.settings.Load().maxOutput()/4, earlyFlush) {
		c.wantsRoom = true
		c.touch(b)
		return false
	}
	return true
}
