package engine

import (
	"slices"

	"github.com/lacewing-mqtt/lacewing/engine/internal/list"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// retainedFeed is a subscription that still gets retained messages. It is guarded by Session.mu, but for what feed uses
// while Session.feeding is set.
type retainedFeed struct {
	u       *sub
	cursor  topic.Cursor
	chunk   []*retained              // what was found last; it is used again for what comes next
	pending []*retained              // the part of it that is not delivered
	done    bool                     // there is nothing more to find
	place   list.Node[*retainedFeed] // in the session's
	again   bool                     // begin anew

	// What a crash or a move goes on from. It means something where messages go out in the order of their names: in
	// durable sessions. So one name says what is left, and there is no record for what was found and not delivered.
	given string // topic of the last message that was gone through; "" for none
	noted string // given, as far as the store knows
	owed  bool   // the store has it that there are more
	last  bool   // the message in hand is the last one that is stored for the session
}

// feedList is the feeds of a session in the order in which they began. Each may leave it at any time: a client may have
// many.
type feedList = list.List[*retainedFeed]

// startFeed has u get the retained messages. If it still gets those of before, that begins anew: what a client that
// does not read can make grow is bounded by its subscriptions. owed says that the store is to know. s.mu is held.
func (s *Session) startFeed(u *sub, owed bool) {
	if u.feed == nil {
		u.feed = &retainedFeed{u: u}
		s.feeds.Push(&u.feed.place, u.feed)
	} else {
		u.feed.again, u.feed.given = true, ""
	}
	u.feed.owed = owed
}

// resumeFeed has u, which is new here, get the retained messages that it is owed. s.mu is held, or nobody else has s.
func (s *Session) resumeFeed(u *sub, x *StoredSubscription) {
	if x.Owed {
		u.feed = &retainedFeed{u: u, cursor: topic.Behind(x.Given), given: x.Given, noted: x.Given, owed: true}
		s.feeds.Push(&u.feed.place, u.feed)
	}
}

// mayHave reports whether there may be retained messages for a filter. Where it does not, what is retained from now on
// is routed to those who have subscribed to it.
func (r *retainer) mayHave(filter string) bool {
	if r.options.Load() == nil || r.names.Len() == 0 {
		return false
	}
	filter, _ = topic.CutLocal(filter)
	return topic.HasWildcard(filter) || r.names.Get(filter) != nil
}

// owes reports whether some of the retained messages for u will be stored for its session, or there are so many that
// this takes a while to find out.
func (r *retainer) owes(u *sub, z *Zone) bool {
	filter, _ := topic.CutLocal(u.Filter)
	found, cur := r.names.Match(filter, topic.Cursor{}, owesLook, nil)
	return !cur.Done() || slices.ContainsFunc(found, func(r *retained) bool { return u.qosOf(r, z) > 0 })
}

// qosOf is the QoS with which u gets a retained message.
func (u *sub) qosOf(r *retained, z *Zone) packet.QoS {
	if z.UpgradeQoS {
		return u.QoS
	}
	return min(r.m.QoS, u.QoS)
}

// owesLook is how many of them owes looks at: a client may have many subscriptions.
const owesLook = 32

// feedChunk is how many retained messages are looked up at a time.
const feedChunk = 256

// feed delivers retained messages to a session as far as its connection takes them, one chunk at most: the rest follows
// in later rounds, so that nobody waits for a subscriber to many.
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

// needFeed has the driver of b, or Run, go on with the retained messages of s. s.mu is held.
func (s *Session) needFeed(b *Batch) {
	if !s.due {
		s.due = true
		b.feeds.push(s)
	}
}

// feedDue is feed for a session that was in such a list.
func (e *Engine) feedDue(b *Batch, s *Session) {
	s.mu.Lock()
	s.due = false
	s.mu.Unlock()
	e.feed(b, s)
}

// feedLocked delivers what f has pending. It reports whether feed can go on at once. s.mu is held.
func (s *Session) feedLocked(b *Batch, c *Conn, f *retainedFeed) (more bool) {
	if f.again {
		return true
	}
	if mv := s.moving.Load(); mv != nil && mv.in != nil && mv.in.holdsBack() { // unblock goes on
		return false
	}
	z := s.policy()
	stored := func(r *retained) bool { return f.u.qosOf(r, z) > 0 }
	for i, r := range f.pending {
		if !c.hasRoom(b) || s.unsent > 0 || stored(r) && (s.queue.n > 0 || s.window.live >= s.openMax(c, z)) {
			f.pending = f.pending[i:]
			return false // a flush or an acknowledgement goes on
		}
		f.given, f.last = r.m.Topic, f.done && stored(r) && !slices.ContainsFunc(f.pending[i+1:], stored)
		b.e.giveRetained(b, s, f, r, z)
	}
	f.pending = nil
	if !f.done {
		if f.given != f.noted { // the chunk ended with messages that are not stored for s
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

// giveRetained delivers r to f, or what the topic has now if r is over: its successor may have gone out. s.mu is held.
func (e *Engine) giveRetained(b *Batch, s *Session, f *retainedFeed, r *retained, z *Zone) {
	give := func(r *retained) *retained {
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
		// What is stored for the session is in the store already as long as it is retained: it must not be replaced
		// meanwhile.
		e.retainer.names.Update(r.m.Topic, give)
		return
	}
	give(r)
}

// hasRoom reports whether the output is short enough for bulk; if not, its flush goes on with it.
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
