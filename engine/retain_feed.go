package engine

import (
	"bytes"
	"slices"

	"github.com/lacewing-mqtt/lacewing/engine/internal/linkproto"
	"github.com/lacewing-mqtt/lacewing/engine/internal/list"
	"github.com/lacewing-mqtt/lacewing/engine/internal/message"
	"github.com/lacewing-mqtt/lacewing/engine/internal/queue"
	"github.com/lacewing-mqtt/lacewing/engine/internal/retained"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// retainedFeed tracks the delivery of retained messages to a new subscription. It is guarded by Session.mu.
type retainedFeed struct {
	u       *sub
	cursor  topic.Cursor
	chunk   []*retained.Entry        // the result of the last lookup; its memory is reused
	pending []*retained.Entry        // the undelivered part of chunk
	done    bool                     // all lookups are finished
	place   list.Node[*retainedFeed] // links it into Session.feeds
	upTo    string                   // the highest topic that a lookup has returned
	number  uint32                   // see Session.fedAhead; 0 for a feed that was resumed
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
	s.feedNumber++
	u.feed.owed, u.feed.number = owed, s.feedNumber
}

// resumeFeed continues the feed or the reader of a restored or moved subscription. s.mu is held, or s is not yet shared.
func (s *Session) resumeFeed(u *sub, x *StoredSubscription) {
	x, state := x.cutStanding()
	u.suspended.Store(state == subSuspended)
	u.storeParts(NewParts(x.Parts.List())) // the router relies on distinct parts
	u.storeGroupGrants(NewParts(x.GroupGrants.List()))
	u.provisional, u.assigned = state == subProvisional, x.Assigned
	if at := storedPosition(x); at != nil {
		s.startReader(u, at)
	} else if x.Owed {
		u.feed = &retainedFeed{u: u, cursor: topic.Behind(x.Given), upTo: x.Given, given: x.Given, noted: x.Given, owed: true}
		s.setDetour(detourFeed, true)
		s.feeds.Push(&u.feed.place, u.feed)
	}
}

// endFeed removes the feed of u. s.mu is held.
func (s *Session) endFeed(u *sub) {
	s.feeds.Remove(&u.feed.place)
	u.feed = nil
	if s.feeds.Empty() {
		s.fedAhead = nil
	}
}

// feedAhead delivers the retained message of m's topic out of turn if a feed of s has yet to reach it, because it would
// otherwise arrive after the newer message m. If m is that retained message and is delivered with QoS 2, the feed skips it
// instead. isForwarded says that m comes from the session's stub. No lock of s is held.
//
// A SUBSCRIBE sets detourFeed before the router knows the subscription, and holds subMu until its feed exists. Every
// message that matches the subscription therefore finds the feed.
func (s *Session) feedAhead(b *Batch, m *Message, isForwarded bool) {
	s.subMu.Lock()
	defer s.subMu.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.feeds.Empty() {
		s.setDetour(detourFeed, false)
		return
	}
	r := b.e.retainer.table.Get(m.Topic)
	if g := b.e.guest; g != nil {
		r = g.newerRetained(m.Topic, r)
	}
	if r == nil || s.dead || b.e.retainer.options.Load() == nil {
		return
	}
	isLiveCopy := m.Retain && bytes.Equal(m.Payload, r.Msg.Payload)
	if isLiveCopy && m.QoS < 2 {
		return
	}
	// Transfers pass the deliveries that are held back, so the retained message must not wait among those.
	asForwarded := (isForwarded || s.holdsBack()) && !s.awaitsMessages(false)
	fed := false
	for _, node := range b.e.router.trie.Match([]byte(m.Topic), nil) {
		for _, name := range [...]string{node.filter, topic.LocalPrefix + node.filter} {
			if u := s.subs.get(name); u != nil && u.feed != nil && u.feed.lacks(m.Topic) && !topic.Hidden(node.filter, m.Topic) && !s.skips(u.feed, m.Topic) &&
				!u.parts().Excludes(m.Topic) {
				if !isLiveCopy {
					b.e.deliverRetained(b, s, u, r, nil, asForwarded)
				}
				fed = fed || !isLiveCopy || u.QoS == 2
			}
		}
	}
	if fed {
		s.markFed(r.Msg.Topic)
	}
}

// lacks reports whether f has not yet passed the topic.
func (f *retainedFeed) lacks(name string) bool {
	return f.again || !f.done && name > f.upTo || slices.ContainsFunc(f.pending, func(r *retained.Entry) bool { return r.Msg.Topic == name })
}

// markFed makes the current feeds skip a topic. s.mu is held.
func (s *Session) markFed(name string) {
	if s.fedAhead == nil {
		s.fedAhead = map[string]uint32{}
	}
	s.fedAhead[name] = s.feedNumber
}

// noteFed rebuilds fedAhead, which is not persisted, from a restored or moved delivery. s.mu is held, or s is not yet
// shared.
func (s *Session) noteFed(sl *slot) {
	if sl.Msg != nil && sl.Flags&queue.Retain != 0 && s.feedNumber == 0 && !s.feeds.Empty() {
		s.markFed(sl.Msg.Topic)
	}
}

// skips reports whether f has delivered the topic out of turn. s.mu is held.
func (s *Session) skips(f *retainedFeed, name string) bool {
	number, ok := s.fedAhead[name]
	return ok && f.number <= number
}

// minFeedShare is the number of retained messages that may wait in a queue among fewer other messages.
const minFeedShare = 32

// mayQueueFeed reports whether a feed may add a message of the given size to the queue. A feed normally waits until the
// queue is empty, so that it takes no space. Behind other messages it could wait forever, so it may then fill up to half
// of the queue. In the last quarter of the limit it has one message at a time. s.mu is held.
func (s *Session) mayQueueFeed(z *Zone, size int) bool {
	q, limit := &s.queue, s.limit(z)
	others := q.Len() - int(q.Fed())
	if w := &s.window; w.Len() > 0 && w.At(w.Len()-1).State != queue.Free && w.At(w.Len()-1).Flags&queue.Fed == 0 {
		others++ // other messages can also keep just the window full
	}
	if others == 0 || s.queueClosed(false) || s.isFull(q, z, size, 0) {
		return false
	}
	if z.maxQueueBytes() <= 0 { // the queue may grow on disk, but not for this
		limit.Bytes = fallbackQueueBytes
	}
	limit.Len, limit.Bytes = limit.Len-limit.Len/4, limit.Bytes-limit.Bytes/4
	return q.Fed() == 0 || int(q.Fed()) < max(minFeedShare, others) && !q.Full(limit, size)
}

// mayHave reports whether any retained message may match filter. If not, no feed is needed, because later messages
// reach the subscriber through routing.
func (r *retainer) mayHave(filter string) bool {
	if r.options.Load() == nil || r.table.Len() == 0 {
		return false
	}
	filter, _ = topic.CutLocal(filter)
	return topic.HasWildcard(filter) || r.table.Get(filter) != nil
}

// owes reports whether the feed of u must be persisted. That is so if a matching retained message would be delivered
// with QoS 1 or 2, or if there are too many matches to check.
func (r *retainer) owes(u *sub, z *Zone) bool {
	found, cur := r.match(u, topic.Cursor{}, owesScanLimit, nil)
	return !cur.Done() || slices.ContainsFunc(found, func(r *retained.Entry) bool { return u.qosOf(r, z) > 0 })
}

// match looks up the retained messages of u. A wide filter searches only its parts, so a device on # does not visit those of the fleet.
func (r *retainer) match(u *sub, from topic.Cursor, limit int, dst []*retained.Entry) ([]*retained.Entry, topic.Cursor) {
	if parts := u.parts(); parts != "" {
		return r.table.MatchAny(parts.List(), from, limit, dst)
	}
	return r.table.Match(u.bare(), from, limit, dst)
}

// qosOf returns the QoS with which r is delivered to u.
func (u *sub) qosOf(r *retained.Entry, z *Zone) packet.QoS {
	if z.UpgradeQoS {
		return u.QoS
	}
	return min(r.Msg.QoS, u.QoS)
}

// owesScanLimit limits the messages that owes checks, because a client may have many subscriptions.
const owesScanLimit = 32

// feedChunk is the number of retained messages per lookup.
const feedChunk = 256

// feed delivers at most one chunk of retained messages to s, as far as its connection has room. The rest follows in
// later rounds, so that a subscription with many matches does not delay other clients.
func (s *Session) feed(b *Batch) {
	if s.kind == kindLink {
		s.e.links.feedRetained(b, s)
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
		*f = retainedFeed{u: f.u, owed: f.owed, place: f.place, number: f.number}
	}
	if len(f.pending) == 0 && !f.done {
		s.lookUpChunk(f)
	}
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

// lookUpChunk fills f.pending. s.mu is held, and is released during the lookup.
func (s *Session) lookUpChunk(f *retainedFeed) {
	r := &s.e.retainer
	if r.options.Load() == nil {
		f.done = true
		return
	}
	u, filter := f.u, f.u.bare()
	chunk, cursor, upTo := f.chunk[:0], f.cursor, f.upTo
	s.mu.Unlock()
	chunk, cursor = r.match(u, cursor, feedChunk, chunk)
	if len(chunk) > 0 {
		upTo = chunk[len(chunk)-1].Msg.Topic
	}
	chunk = slices.DeleteFunc(chunk, func(r *retained.Entry) bool { return topic.Hidden(filter, r.Msg.Topic) })
	if !s.isPersistent() {
		slices.SortStableFunc(chunk, func(a, b *retained.Entry) int { return a.Msg.At.Compare(b.Msg.At) })
	}
	s.mu.Lock()
	f.chunk, f.pending, f.cursor, f.upTo, f.done = chunk, chunk, cursor, upTo, cursor.Done()
}

// needFeed asks the driver of b, or Run, to continue the feeds of s. s.mu is held.
func (s *Session) needFeed(b *Batch) {
	if !s.due {
		s.due = true
		b.feeds.push(s)
	}
}

// feedDue is feed for a session that needFeed has scheduled.
func (s *Session) feedDue(b *Batch) {
	s.mu.Lock()
	s.due = false
	s.mu.Unlock()
	s.feed(b)
}

// feedLocked delivers the pending messages of f, and reports whether feed can continue at once. s.mu is held.
func (s *Session) feedLocked(b *Batch, c *Conn, f *retainedFeed) (more bool) {
	if f.again {
		return true
	}
	if s.holdsBack() { // the feed resumes when the move stops holding messages back
		return false
	}
	z := s.policy()
	stored := func(r *retained.Entry) bool { return f.u.qosOf(r, z) > 0 }
	for i, r := range f.pending {
		if s.skips(f, r.Msg.Topic) {
			f.given = r.Msg.Topic
			continue
		}
		sendable := s.queue.Len() == 0 && s.unsent == 0 && !(stored(r) && s.windowFull(c, z)) && c.hasRoom(b)
		if !sendable && !s.mayQueueFeed(z, r.Msg.Size()) {
			f.pending = f.pending[i:]
			return false // the next flush or acknowledgement resumes the feed
		}
		f.given, f.last = r.Msg.Topic, f.done && stored(r) && !slices.ContainsFunc(f.pending[i+1:], stored)
		b.e.deliverRetained(b, s, f.u, r, f, false)
	}
	f.pending = nil
	if !f.done {
		if f.given != f.noted { // the chunk ended with messages that are not persisted for s
			f.owed = true
			s.putSub(b, f.u, f.u)
		}
		return true
	}
	s.endFeed(f.u)
	if f.owed {
		s.putSub(b, f.u, f.u)
	}
	return !s.feeds.Empty()
}

// deliverRetained delivers r to the subscription u. If r has been replaced, it delivers the current message instead,
// because that one may have been routed already. f is the feed that advances by this delivery, or nil. asForwarded
// puts it ahead of the next transfer, which a direct delivery would follow. s.mu is held.
func (e *Engine) deliverRetained(b *Batch, s *Session, u *sub, r *retained.Entry, f *retainedFeed, asForwarded bool) {
	z := s.policy()
	deliver := func(r *retained.Entry) {
		if r != nil {
			e.retainer.late.noteFed(s, &r.Msg.Message)
			s.acceptRetained(b, u, r, f, asForwarded)
		}
	}
	if r.IsRemoved() || r.IsStored() && s.isPersistent() && u.qosOf(r, z) > 0 {
		// A persisted delivery refers to the retained message's record in the store. Lock the topic, so that the record
		// is not removed in the meantime.
		e.retainer.table.Locked(r.Msg.Topic, deliver)
		return
	}
	deliver(r)
}

// acceptRetained is the last step of deliverRetained. s.mu is held.
func (s *Session) acceptRetained(b *Batch, u *sub, r *retained.Entry, f *retainedFeed, asForwarded bool) {
	if r.IsExpired(b.now) || (u.NoLocal && r.Msg.From == s.clientID) || u.parts().Excludes(r.Msg.Topic) {
		return
	}
	k, z := &b.fed, s.policy()
	k.begin(b, &r.Msg.Message, !isUncounted(&r.Msg.Message))
	k.ref, k.stored = r.Msg, r.IsStored()
	b.feed = f
	sl := slot{Msg: r.Msg, IDs: u.ids, QoS: u.qosOf(r, z), Flags: queue.Retain | queue.Fed, At: b.now} // [MQTT-3.3.1-8]
	if mv := s.moving.Load(); asForwarded && mv != nil && mv.in != nil {
		d := transferOf(&sl, linkproto.Queued)
		editOf(b, s).appendTransfer(mv.in, k, &d, nil)
	} else {
		s.accept(b, k, &sl, z)
	}
	b.feed, k.ref = nil, nil
}

// feedLate delivers the change x as a retained message, if it is still current and s still lacks it. No lock of s is held.
func (s *Session) feedLate(b *Batch, x *lateChange) {
	s.subMu.Lock()
	defer s.subMu.Unlock()
	to := s.receiverOf(x.topic, x.from, func(u *sub) bool { return u.fedHere })
	s.mu.Lock()
	defer s.mu.Unlock()
	r := &b.e.retainer
	if to == nil || s.dead || s.isStub() || r.options.Load() == nil {
		return
	}
	r.table.Locked(x.topic, func(current *retained.Entry) {
		if r.table.Known(x.topic, current) != x.stamp {
			return
		}
		if x.deletion != nil { // a copy, because each session stages it separately
			current = &retained.Entry{Msg: message.Keep(&x.deletion.Message)}
		}
		if current == nil || !r.late.noteFed(s, &current.Msg.Message) {
			return
		}
		s.acceptRetained(b, to, current, nil, false)
		if !s.feeds.Empty() {
			s.markFed(x.topic)
		}
	})
}

// receiverOf merges the ordinary subscriptions that are eligible for a retained message of the given publisher, or returns nil. As with
// a live copy, overlapping subscriptions get one message. s.subMu is held.
func (s *Session) receiverOf(name, from string, isEligible func(*sub) bool) (to *sub) {
	var options delivery
	for _, node := range s.e.router.trie.Match([]byte(name), nil) {
		u := s.subs.get(node.filter)
		if u == nil || u.isSuspended() || !isEligible(u) || topic.Hidden(node.filter, name) || u.parts().Excludes(name) {
			continue
		}
		if isEcho := from == s.clientID && (u.NoLocal || s.policy().IgnoreLoopDeliver); !isEcho {
			options.merge(u.delivery())
			to = &sub{QoS: options.qos, ids: options.ids}
		}
	}
	return to
}

// tracksRetained reports whether s has to compare m with the retained message of its topic; see retain_stale.go.
func (s *Session) tracksRetained(m *Message) bool {
	return m.Retain && s.kind.has(isClient) && s.e.links.on.Load()
}

// noteRetainedSent records whether the delivery p, which has just been sent, leaves the client with an outdated value. s.mu is held.
func (s *Session) noteRetainedSent(b *Batch, p *slot) {
	if m := &p.Msg.Message; s.tracksRetained(m) && p.Group == nil {
		s.stale = b.e.retainer.stale.note(b, s, s.stale, m)
	}
}

// correctStale delivers the corrections that are due. No lock of s is held.
func (s *Session) correctStale(b *Batch) {
	s.subMu.Lock()
	defer s.subMu.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	r, stale := &b.e.retainer, s.stale
	if stale == nil {
		return
	}
	stale.listed = false
	if s.dead || s.isStub() || s.hasBacklog() { // pumpLocked lists the session again
		return
	}
	if s.moving.Load() == nil && s.feeds.Empty() {
		s.deliverCorrections(b, func(name string, current *retained.Entry) bool { return r.stale.takeIfDue(b, stale, name, current) })
	}
	if len(stale.byName) == 0 {
		s.stale = nil
	} else if s.conn.Load() != nil || s.feeds.Empty() {
		r.stale.list(b, s, stale)
	}
}

// queueCorrections precedes a move of s, whose new home would not know the stale topics. It does not wait for markers, because a value
// that comes twice does less harm than one that stays outdated. No lock of s is held.
func (s *Session) queueCorrections(b *Batch) {
	s.subMu.Lock()
	defer s.subMu.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	r := &b.e.retainer
	if s.stale != nil && !s.dead && s.queue.Len() == 0 && r.options.Load() != nil { // a queue probably has the newer values
		s.deliverCorrections(b, func(_ string, current *retained.Entry) bool { return current != nil })
		r.stale.forgetAll(s.stale)
	}
}

// deliverCorrections delivers the retained message of each stale topic that is due, unless that could repeat a QoS 2 delivery. s.subMu
// and s.mu are held.
func (s *Session) deliverCorrections(b *Batch, isDue func(name string, current *retained.Entry) bool) {
	for name := range s.stale.byName {
		b.e.retainer.table.Locked(name, func(current *retained.Entry) {
			if !isDue(name, current) {
				return
			}
			to := s.receiverOf(name, current.Msg.From, (*sub).acceptsRetained)
			hasQoS2 := func(u *sub) bool { return u.qosOf(current, s.policy()) == 2 }
			if to != nil && s.receiverOf(name, current.Msg.From, hasQoS2) == nil { // the client may already have this message
				s.acceptRetained(b, to, current, nil, false)
			}
		})
	}
}

// acceptsRetained reports whether the client wants messages that have the retain flag only because they come from the table.
func (u *sub) acceptsRetained() bool { return u.RetainHandling != 2 }

// hasRoom reports whether the output is short enough for bulk data. If not, the next flush resumes the delivery.
func (c *Conn) hasRoom(b *Batch) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.takesDeliveries() {
		return false
	}
	if c.out != nil && c.out.Size() > min(b.e.settings.Load().maxOutput()/4, earlyFlush) {
		c.wantsRoom = true
		c.touch(b)
		return false
	}
	return true
}
