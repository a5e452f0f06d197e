package engine

import (
	"cmp"
	"fmt"
	"iter"
	"math"

	"github.com/lacewing-mqtt/lacewing/engine/internal/linkproto"
	"github.com/lacewing-mqtt/lacewing/engine/internal/queue"
)

// This file has what moves and links do inside the boundary of a session (see session_handles.go).

// holdsBack reports whether s is arriving, and keeps new deliveries in heldBack until the earlier ones have come. To preserve
// the order, this remains true after the arrival is no longer blocked, until releaseHeldBack has emptied heldBack. s.mu is held.
func (s *Session) holdsBack() bool {
	mv := s.moving.Load()
	return mv != nil && mv.in != nil && (mv.in.hasHeldBack() || mv.in.blocked())
}

// heldBack returns the deliveries that wait for the forwarded ones, or nil if s is not arriving. s.mu is held.
func (s *Session) heldBack() *queue.Queue {
	if mv := s.moving.Load(); mv != nil && mv.in != nil {
		return &mv.in.heldBack
	}
	return nil
}

// wasHeldBack reports whether the restored delivery with the given number belongs into heldBack.
func (s *Session) wasHeldBack(seq uint64) bool {
	mv := s.moving.Load()
	return mv != nil && mv.in != nil && seq > max(mv.in.base, mv.in.open) && (mv.out != nil || mv.in.blocked())
}

// forward passes the delivery sl of the forwarding stub s to the new home. s.mu is held.
func (s *Session) forward(b *Batch, k *fanout, sl *slot) bool {
	out := s.moving.Load().out
	return out.forward(b, s, k, transferOf(sl, linkproto.Queued))
}

func (a *arrival) hasHeldBack() bool { return a.heldBack.Len() > 0 }

// appendTransfer adds a delivery that has come from another node or a backup, regardless of the limits.
// A delivery that was in flight on the old home goes into the window if
// its packet identifier is free and the order allows it. All others are queued.
//
// The client may have received a Sent delivery, and has answered a Recorded one with PUBREC. Both must therefore keep
// their packet identifier [MQTT-4.4.0-1], which is derived from the sequence number.
func (q sessionEdit) appendTransfer(in *arrival, k *fanout, d *linkproto.Transfer, group *shareGroup) {
	s, b := q.session, q.b
	sl := slot{Seq: d.Seq, QoS: d.QoS, Flags: queue.RetainFlag(d.Retain), At: b.now, Group: group.handle()}
	if len(d.IDs) > 0 {
		sl.IDs = &d.IDs
	}
	stored := s.persisted.Load()
	if sl.Seq == 0 {
		sl.Seq = q.nextForwardedSeq(in)
	}
	// begun says that the delivery continues in the window. A Sent one must not pass a queued message, and must not reuse an
	// identifier before the end of its previous delivery is committed: after a crash, the client could confuse the two.
	// Otherwise it is queued with queue.Sent, and is sent later as a duplicate.
	begun := d.Kind != linkproto.Queued && s.window.IsUnused(sl.Seq)
	if d.Kind == linkproto.Sent {
		begun = begun && s.queue.Len() == 0 && (stored == nil || stored.idFreeAt(sl.Seq) <= b.e.durable.store.Committed())
	}
	in.lastForwardedSeq = max(in.lastForwardedSeq, sl.Seq)
	switch {
	case d.Kind == linkproto.Recorded && !begun: // another delivery has its packet identifier, so PUBREL cannot be sent
		return
	case d.Kind == linkproto.Recorded: // only PUBREL remains, which needs no message
		sl.State, sl.Flags, sl.Group = queue.WaitComp, queue.Sent, nil
		s.comp++
	default:
		sl.Msg = k.refMessage()
		// The age of a queue must not start again. A retained message is older than its place in the queue, so it does not count.
		keepsAge := s.kind.has(hasOffsets) || !begun && !d.Retain
		if keepsAge {
			sl.At = min(sl.At, sl.Msg.Received())
		}
		if sl.QoS > 0 && stored != nil {
			k.store(b) // the journal needs the message before its delivery
		}
		if d.Kind == linkproto.Sent {
			sl.Flags |= queue.Sent
		}
		if begun {
			sl.State = queue.WaitAck
			if sl.QoS == 2 {
				sl.State = queue.WaitRec
			}
		}
	}
	s.noteFed(&sl)
	// Only the store needs the number of a queued delivery. One that is not persisted gets its identifier when it is sent.
	if (stored == nil || sl.QoS == 0) && !begun {
		sl.ForgetSeq()
	}
	if stored != nil && sl.QoS > 0 {
		q.stageTransfer(stored, &sl, begun)
	}
	if !begun {
		sl.Msg.Ref()
		s.enqueue(b, sl, s.policy()) // the old home has already applied the limit
	} else {
		if sl.Msg != nil {
			sl.Msg.Ref()
		}
		p := s.window.PushNumbered(&sl)
		if stored == nil {
			p.Seq = 0
		}
		// The client has yet to get it on a connection to this node, and no new message may overtake it.
		s.unsent++
		s.setDetour(detourBacklog, true)
	}
}

// feedAheadOfTransfer is feedAhead for a message that the stub of s has forwarded. The old home has put retained messages ahead of what
// it had queued, but its stub has no feeds.
func (s *Session) feedAheadOfTransfer(b *Batch, m *Message, d *linkproto.Transfer) {
	if s.detour.Load()&detourFeed != 0 && d.Kind == linkproto.Queued && d.Name == "" && !s.awaitsMessages(false) {
		s.feedAhead(b, m, true)
	}
}

// releaseRetained queues the retained messages that feedAhead has held back behind the old home's queue. That queue has just arrived,
// and the transfers that follow it must not overtake them.
func (q sessionEdit) releaseRetained(in *arrival) {
	s, b := q.session, q.b
	for _, sl := range in.heldBack.Remove(func(sl *slot) bool { return sl.Flags&queue.Fed != 0 }) {
		k, d := &b.fed, transferOf(&sl, linkproto.Queued)
		k.begin(b, &sl.Msg.Message, !isUncounted(&sl.Msg.Message))
		k.ref, k.stored = sl.Msg, sl.Seq != 0 // k takes over the reference
		d.Seq = 0
		q.appendTransfer(in, k, &d, nil)
		s.endDelivery(b, &sl)
		k.end()
	}
}

// nextForwardedSeq returns a sequence number for a forwarded delivery that has none.
// The number follows those of all earlier transfers and stays below arrival.base, so a restore keeps the order.
func (v sessionView) nextForwardedSeq(in *arrival) uint64 {
	s, seq := v.session, in.lastForwardedSeq+1
	if s.stream != nil { // readers may have seen offsets whose messages have since expired or been removed
		return max(seq, in.lastOldSeq()+moveSeqGap/4, s.stream.Removed+1)
	}
	return s.window.NextUnused(seq)
}

// stageTransfer stages a forwarded delivery. s.mu is held.
func (q sessionEdit) stageTransfer(d *persistedState, sl *slot, begun bool) {
	s, b := q.session, q.b
	if begun {
		d.begun = max(d.begun, sl.Seq)
	}
	if sl.Msg == nil {
		d.last = b.stage(b.e.durable.store.PutDelivery(d.number, recordOf(sl, b)))
		b.e.durable.live.Add(sizeDelivery)
		return
	}
	s.putDelivery(b, d, sl)
	if s.owesRelease(sl) && sl.Seq > d.reserved { // a restore must know that it was sent
		d.reserved = sl.Seq
		d.reservedAt = b.e.durable.store.Begun(d.number, d.mayHaveBegun())
	}
	if begun { // the client may already have it, so it need not wait for the commit
		if i, ok := d.barrierOf(sl.Seq); ok {
			d.removeBarrier(i)
		}
	}
}

// releaseHeldBack releases the held-back deliveries if the arrival is no longer blocked. A stub forwards them, and any other
// session queues them.
func (q sessionEdit) releaseHeldBack() {
	s, b := q.session, q.b
	mv := s.moving.Load()
	if mv == nil || mv.in == nil || mv.in.blocked() {
		return
	}
	if mv.out != nil {
		mv.out.link.edit(b, func(link sessionEdit) { q.forwardHeldBack(link, mv) })
		return
	}
	z := s.policy()
	// The record that has ended the wait is only staged. If a crash lost it, these deliveries would be held back again,
	// although the client may have received some. QoS 2 deliveries therefore wait for its commit.
	if d := s.persisted.Load(); d != nil && mv.in.heldBack.Len() > 0 {
		s.delayUntilCommitted(mv.in.base, d.last)
	}
	for mv.in.heldBack.Len() > 0 {
		s.enqueue(b, mv.in.heldBack.Pop(), z)
	}
	mv.in.heldBack.Trim(0)
	q.pump()
}

// endArrival ends the move that has brought the session here. It holds nothing back any more.
func (r recordEdit) endArrival() {
	s := r.session
	var next *moving
	if out := s.moving.Load().out; out != nil {
		next = &moving{out: out}
	}
	s.moving.Store(next)
	s.recheckArrived()
	if s.queue.Len() > offlineQueueLen { // the backlog of a client that was connected; see Session.limit
		s.carried = int32(s.queue.Len())
	}
	r.save()
}

// dropHeldBack permanently removes the held-back deliveries of a stub for which unwanted returns true.
func (q sessionEdit) dropHeldBack(unwanted func(*slot) bool) {
	s := q.session
	if mv := s.moving.Load(); mv != nil && mv.in != nil {
		for _, sl := range mv.in.heldBack.Remove(unwanted) {
			s.endDelivery(q.b, &sl)
			sl.Msg.Unref()
		}
	}
}

// forwardHeldBack forwards the deliveries that a stub in a chained move has held back.
func (q sessionEdit) forwardHeldBack(link sessionEdit, mv *moving) {
	s, from := q.session, link.newest()
	for mv.in.heldBack.Len() > 0 {
		sl := mv.in.heldBack.Pop()
		mv.out.forwardDelivery(link, s, &sl, linkproto.Queued)
		s.endDelivery(q.b, &sl)
		sl.Msg.Unref()
	}
	mv.in.heldBack.Trim(0)
	link.delayUntilCommitted(from, s.storedTo())
}

// handOver turns s into a forwarding stub with the given fence, and forwards its deliveries. plan returns the state of the stub, or
// nil to refuse the move. finish may add to the link behind the deliveries. The result is the position at which all this is
// committed, or 0 after a refusal. All publish locks are held.
func (s *Session) handOver(b *Batch, fence Fence, plan func(sessionView) *moving, finish func(link sessionEdit)) (at Position) {
	s.subMu.Lock()
	defer s.subMu.Unlock()
	s.e.sessions.updateExclusively(b, s, func(recordEdit) { at = s.becomeStub(b, fence, plan, finish) })
	return at
}

// becomeStub does the work of handOver. s.subMu, sessions.mu and s.mu are held.
func (s *Session) becomeStub(b *Batch, fence Fence, plan func(sessionView) *moving, finish func(link sessionEdit)) (at Position) {
	e, store := b.e, b.e.durable.store
	old := s.persisted.Load()
	if s.dead || !s.isPersistent() {
		return 0
	}
	next := plan(sessionView{s})
	if next == nil {
		return 0
	}
	out := next.out
	out.oldNumber = old.number
	s.moving.Store(next)
	if s.stream != nil {
		s.stream.signal()
	}

	// The stub is stored as a new session. A restart ignores it and its transfers unless the end of the old session,
	// which is staged last, was committed too.
	d := &persistedState{number: e.durable.sessions.Add(1), seq: old.seq, begun: old.mayHaveBegun(), oldest: store.Staged(), subs: old.subs}
	s.persisted.Store(d)
	s.fence = fence // MovedFrom reports this fence
	s.will, s.willAt, s.expireAt = nil, 0, 0
	e.held.drop(s)
	s.rel = nil
	s.feeds.Clear()
	s.putSession(b)
	for _, u := range s.subs.all() {
		u.feed = nil
		d.last = b.stage(store.PutSubscription(d.number, u.record()))
	}
	out.link.edit(b, func(link sessionEdit) {
		from := link.newest()
		s.forwardAll(link, out)
		finish(link)
		at = b.stage(store.EndSession(old.number))
		d.last = at
		link.delayUntilCommitted(from, at) // send nothing until the whole departure is committed
	})
	old.dropBarriers()
	e.sessions.unregister(s)
	e.moves.addStub(out.token, s)
	return at
}

// forwardAll forwards all inflight and queued deliveries of s, in order, and removes them from s. Its pages become a loan. s.mu is
// held.
func (s *Session) forwardAll(link sessionEdit, out *departure) {
	b := link.b
	pass := func(p *slot) {
		out.forwardDelivery(link, s, p, transferKind(p))
		b.e.durable.release(p)
	}
	for p := range (sessionView{s}).window {
		pass(p)
	}
	l := lender{s: s, link: link, out: out, owner: out.oldNumber}
	for sl, p := range s.queue.Walk {
		if p != nil {
			l.add(b, p)
			continue
		}
		l.flush(b)
		pass(sl)
	}
	l.finish(b, nil)
	s.untrack()
	s.window, s.queue = queue.Window{}, queue.Queue{}
	s.unsent, s.comp = 0, 0
	if s.alarmed {
		s.alarmed = false
		b.events = append(b.events, event{kind: evQueueAlarm, s: s})
	}
}

// transfers returns how many deliveries and pages forwardAll would forward now, and the memory of its transfers.
func (v sessionView) transfers() (deliveries, pages int, bytes int64) {
	for _, part := range [...]iter.Seq[*slot]{v.window, v.queued} {
		for p := range part {
			deliveries++
			bytes += costOfTransfer(p.Msg)
		}
	}
	if pages = int(v.session.queue.Paged().Pages); pages > 0 {
		bytes += transferCost + int64(pages)*sizeLentPage
	}
	return deliveries, pages, bytes
}

// appendPage adds a stored page to the end of the queue of s. s.mu is held, or s is not yet shared.
func (s *Session) appendPage(p *page) {
	s.queue.PushPage(p)
	s.noteDeadline(p.Expires)
	if mv := s.moving.Load(); mv != nil && mv.in != nil && p.Last <= mv.in.base {
		mv.in.lastForwardedSeq = max(mv.in.lastForwardedSeq, p.Last)
	}
}

// noteBacklog records that the messages that c has published may still be on their way to other nodes, or that a
// link has closed.
func (q sessionEdit) noteBacklog(c *Conn) {
	s := q.session
	if s.link != nil {
		s.link.outage = linkOutage{closedAt: s.e.time()}
	} else if published := c.published.Load(); published != 0 {
		s.e.homes.trails.notePublished(s.clientID, s.fence, published&publishedQoS0 != 0)
	}
}

// linkLimit returns the bytes that the link session s may queue. A peer that is down cannot announce that a queue refuses, and must
// take the whole backlog when it returns.
func (s *Session) linkLimit() int64 {
	l := &s.e.links
	if s.conn.Load() == nil && s.e.hasRefusingQueues() {
		return min(l.limit.Load(), cmp.Or(l.outageLimit.Load(), math.MaxInt64))
	}
	return l.limit.Load()
}

// limitLink applies the limits of the link session s after it has queued sl. A congested link slows the publisher down. A full one
// rejects further messages, and raises an alarm. s.mu is held.
func (s *Session) limitLink(b *Batch, sl *slot) {
	l := &b.e.links
	if sl.QoS > 0 && s.queue.Bytes() > l.congestedAt.Load() && s.conn.Load() != nil {
		b.congesting += sl.Msg.Size()
	}
	if s.queue.Bytes() < s.linkLimit() || s.link.full.Swap(true) {
		return
	}
	l.full.Add(1)
	s.alarmed = true
	b.events = append(b.events, event{kind: evQueueAlarm, s: s, alarm: true, reason: fmt.Sprintf("%d bytes are queued for the node: QoS 1 and 2 messages for it are rejected", s.queue.Bytes())})
}

// relaxLink reverses limitLink once the queue has shrunk to 90% of the limit. s.mu is held.
func (s *Session) relaxLink(b *Batch) {
	if !s.link.full.Load() || s.queue.Bytes() > s.linkLimit()/10*9 {
		return
	}
	s.link.full.Store(false)
	b.e.links.full.Add(-1)
	s.alarmed = false
	b.events = append(b.events, event{kind: evQueueAlarm, s: s})
}

// restoreMove gives s what its record x and its deliveries say about an unfinished move.
func (s *Session) restoreMove(x *StoredSession, queue iter.Seq[*StoredDelivery]) {
	m := &moving{}
	if a := x.Arrival; a != nil {
		m.in = &arrival{nodeSet: nodeSet{a.Nodes, a.Self}, from: a.From, token: a.Token, fence: a.Fence, base: a.Base, open: a.Open, orderAbandoned: a.Free}
		m.in.restored, m.in.ofStream = true, kindOf(x.ClientID).has(hasOffsets)
		m.in.lastForwardedSeq = m.in.lastOldSeq()
		for d := range queue {
			if d.Seq > a.Base {
				break
			}
			m.in.lastForwardedSeq = max(m.in.lastForwardedSeq, d.Seq)
		}
		m.in.committed.Store(a.Sure)
		m.in.direct.Store(a.Marked)
		m.in.drained.Store(a.Done)
		m.in.deferredCuts.Store(a.Later)
	}
	if d := x.Departure; d != nil {
		m.out = &departure{nodeSet: nodeSet{d.Nodes, d.Self}, to: d.To, token: d.Token, oldNumber: d.Was}
		m.out.passed.Store(d.Passed)
		m.out.reportedDone = d.Passed
		if m.in != nil { // in a chain, the record does not tell which reports were sent, so repeat them
			m.out.reportedDone, m.out.deferredCuts = 0, m.out.all()
		}
	}
	s.moving.Store(m)
}

// arrive makes the new session s the copy of one that is moving here.
func (s *Session) arrive(in *arrival) {
	s.moving.Store(&moving{in: in})
	if s.will != nil { // the fence may become that of the client's next connection
		s.will.connection = in.fence.connection() - 1
	}
}

// putRoute stages a new filter of the link session s. s.subMu is held.
func (s *Session) putRoute(b *Batch, filter string) Position {
	u := s.routeOf(filter)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.putSub(b, &u, nil)
	return s.storedTo()
}

// restoreRoute adds a stored filter to the link session s, which is not shared yet.
func (s *Session) restoreRoute(d *persistedState, filter string) {
	s.insertRoute(filter)
	size := (&sub{name: filter}).stored()
	d.subs += size
	s.e.durable.live.Add(size)
}

// rewriteRoutes is Rewrite for the filters of the link session s, and returns the position that precedes their records. Unlike
// Session.rewrite, it works in chunks, because the link and the session table cannot wait for a million routes.
func (s *Session) rewriteRoutes(before Position) (oldest Position) {
	oldest = s.e.durable.store.Staged()
	s.eachFilter(func(some []string) bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		d := s.persisted.Load()
		if d == nil || s.dead {
			return false
		}
		if d.oldest > before {
			oldest = min(oldest, d.oldest)
			return false
		}
		x := new(StoredSubscription)
		for _, filter := range some {
			x.Subscription = s.routeOf(filter).Subscription
			s.e.durable.store.PutSubscription(d.number, x)
		}
		return true
	})
	return oldest
}
