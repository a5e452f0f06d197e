package engine

import (
	"slices"

	"github.com/lacewing-mqtt/lacewing/engine/internal/queue"
)

// This file has the operations that remove deliveries without sending them. The others that end a delivery are its acknowledgment
// (session_acks.go), an eviction (session_limits.go), and a pass to another member of its share group (share_balance.go).

// discard permanently removes the queued deliveries in memory for which unwanted returns true, and returns their number.
// s.mu is held.
func (s *Session) discard(b *Batch, unwanted func(*slot) bool) int {
	gone := s.queue.Remove(unwanted)
	for _, sl := range gone {
		s.endQueued(b, &sl)
	}
	if len(gone) > 0 {
		s.clearQueueAlarm(b, s.policy())
	}
	return len(gone)
}

// dropFront permanently removes the first delivery of the queue. s.mu is held.
func (s *Session) dropFront(b *Batch) {
	sl := s.queue.Pop()
	s.endQueued(b, &sl)
}

// removeFirst permanently removes up to most of the oldest deliveries of a session that has no connection, for as long as gone
// returns true, and returns their number. It stops at the first page. Those that only await PUBCOMP are removed without asking.
func (q sessionEdit) removeFirst(most int, gone func(*slot) bool) (n int) {
	s, b := q.session, q.b
	for ; n < most && s.conn.Load() == nil; n++ {
		if p := q.firstInflight(); p == nil {
			if s.queue.Len() == 0 || s.queue.Front() == nil || !gone(s.queue.Front()) {
				break
			}
			s.dropFront(b)
		} else if p.State == queue.WaitComp { // the consumer has received the message
			s.takePubcomp(b, p.ID)
		} else if !gone(p) || !s.acknowledge(b, p.State, p.ID) {
			break
		}
	}
	s.clearQueueAlarm(b, s.policy())
	s.queue.Trim(2 * MaxOutboxWindow)
	return n
}

// removeDenied drops the undelivered messages in memory for which denied returns true, and returns their number. Those of share groups go
// to other members at the end of the round. It leaves the deliveries that the current connection has sent, because the client counts
// them against its Receive Maximum until it has acknowledged them.
func (q sessionEdit) removeDenied(denied func(*slot) bool) int {
	isConnected := q.session.conn.Load() != nil
	n, shared := q.session.takeDenied(q.b, func(p *slot) bool { return !(isConnected && p.Flags&queue.Open != 0) && denied(p) })
	for _, sl := range shared {
		q.b.unfit = append(q.b.unfit, unfitDelivery{s: q.session, sl: sl, reason: DropDenied})
	}
	return n
}

// removeMessages is removeDenied for a session that changes its user, so it also removes what has been sent, and has finished when it
// returns. In pages, only the messages that match spared survive.
func (s *Session) removeMessages(b *Batch, spared *screen, denied func(topic string) bool) int {
	s.mu.Lock()
	editOf(b, s).screenPages(spared)
	n, shared := s.takeDenied(b, func(p *slot) bool { return denied(p.Msg.Topic) })
	s.mu.Unlock()
	s.discardDeliveries(b, shared, DropDenied)
	return n
}

// takeDenied removes the queued and in-flight messages for which denied returns true, and returns their number. It drops them, except
// for those that may go to another member of a share group, which the caller passes to discardDeliveries. s.mu is held.
func (s *Session) takeDenied(b *Batch, denied func(*slot) bool) (n int, shared []slot) {
	for p := range (sessionView{s}).window {
		if p.Msg != nil && s.owesRelease(p) && denied(p) {
			b.dropped(s, p.Msg, DropDenied)
			s.skipToRelease(b, p)
			n++
		}
	}
	removed := append(s.takeInflight(denied), s.queue.Remove(denied)...)
	for _, sl := range removed {
		if mayChangeMember(&sl) {
			shared = append(shared, sl)
		} else {
			b.dropped(s, sl.Msg, DropDenied)
			s.endQueued(b, &sl)
		}
	}
	s.clearQueueAlarm(b, s.policy())
	return n + len(removed), shared
}

// mayChangeMember reports whether p is a delivery of a share group that another member may take.
func mayChangeMember(p *slot) bool {
	hasBegun := p.QoS == 2 && p.Flags&queue.Sent != 0 // [MQTT-4.8.2-5]
	return p.Group != nil && p.QoS > 0 && groupOf(p).control == "" && !hasBegun
}

// owesRelease reports whether the client needs a PUBREL even if the delivery p is dropped; see mayAwaitRelease. s.mu is held.
func (s *Session) owesRelease(p *slot) bool {
	return p.QoS == 2 && p.Flags&queue.Sent != 0 && s.kind.has(isClient) && !s.dead && !s.isStub()
}

// skipToRelease drops the message of the in-flight delivery p, which continues with its PUBREL. A client that has never got the message
// answers as it does to a repeated PUBREL. s.mu is held.
func (s *Session) skipToRelease(b *Batch, p *slot) {
	m := p.Msg
	s.window.AwaitComp(p)
	s.comp++
	s.noteRecorded(b, p.Seq, m)
	m.Unref()
}

// endQueued ends a delivery that has been dropped from the queue, except for a PUBREL that it owes. s.mu is held.
func (s *Session) endQueued(b *Batch, sl *slot) {
	if id := sl.FixedID(); id != 0 && s.owesRelease(sl) {
		other := s.window.Find(id)
		if other == nil || other.State == queue.Free {
			s.skipToRelease(b, s.window.PushNumbered(sl))
			s.unsent++
			return
		}
		other.OwesRelease = other.QoS == 1 // with QoS 2, it ends in a PUBREL anyway
	}
	s.endDelivery(b, sl)
	sl.Msg.Unref()
}

// discardDeliveries ends deliveries that the caller has removed from the window or the queue. Messages from a shared
// subscription are passed to another member, and the others are dropped for the given reason.
func (s *Session) discardDeliveries(b *Batch, removed []slot, reason string) {
	for _, sl := range removed {
		if mayChangeMember(&sl) {
			b.redispatch(s, sl, reason)
		} else {
			b.dropped(s, sl.Msg, reason)
		}
	}
	s.endRemoved(b, removed)
}

// endRemoved ends deliveries that have left the window or the queue in the store, and releases their messages.
func (s *Session) endRemoved(b *Batch, removed []slot) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, sl := range removed {
		if s.dead { // Session.empty could not account for this delivery
			b.e.durable.release(&sl)
			continue
		}
		s.endDelivery(b, &sl)
		sl.Msg.Unref()
	}
}

// takeAll clears the dead session s, which has no pages, and returns its deliveries. s.mu is held.
func (s *Session) takeAll() (rest []slot) {
	for i := range s.window.Len() {
		if p := s.window.At(i); p.Msg != nil {
			// A QoS 2 delivery that was sent must not go to another member [MQTT-4.8.2-5].
			if p.QoS == 2 && p.Flags&queue.Sent != 0 {
				p.Group = nil
			}
			rest = append(rest, *p)
		} else if p.State == queue.WaitComp {
			s.e.durable.release(p)
		}
	}
	for s.queue.Len() > 0 {
		rest = append(rest, s.queue.Pop())
	}
	if held := s.heldBack(); held != nil {
		for held.Len() > 0 {
			rest = append(rest, held.Pop())
		}
	}
	s.window, s.queue, s.rel = queue.Window{}, queue.Queue{}, nil
	s.feeds.Clear()
	s.e.retainer.stale.forgetAll(s.stale)
	s.stale = nil
	s.unsent, s.comp = 0, 0
	return rest
}

// discard permanently removes the queued deliveries in memory for which unwanted returns true, and returns their number.
func (q sessionEdit) discard(unwanted func(*slot) bool) int { return q.session.discard(q.b, unwanted) }

// discardPages permanently removes all pages, and returns the number of their messages.
func (q sessionEdit) discardPages() int {
	return q.session.discardPages(q.b, func(*page) bool { return true })
}

// discardCopiedPages permanently removes the pages that are still as they were copied, and returns the number of their messages.
// changed reports that some are not.
func (q sessionEdit) discardCopiedPages(copies []*queue.PageCopy) (messages int, changed bool) {
	var current []*page
	for _, c := range copies {
		if c.IsCurrent() {
			current = append(current, c.Of)
		}
	}
	if len(current) > 0 {
		messages = q.session.discardPages(q.b, func(p *page) bool { return slices.Contains(current, p) })
	}
	return messages, len(current) < len(copies)
}

// takeInflight removes and returns the unacknowledged deliveries with a message for which wanted returns true. The caller ends
// them with endRemoved. s.mu is held.
func (s *Session) takeInflight(wanted func(*slot) bool) (taken []slot) {
	for p := range (sessionView{s}).window {
		if p.Msg != nil && wanted(p) {
			taken = append(taken, *p)
		}
	}
	for _, sl := range taken {
		if sl.Flags&queue.Open == 0 && s.unsent > 0 {
			s.unsent--
		}
		s.window.Free(s.window.Find(sl.ID))
	}
	return taken
}

// decline ends a delivery that c has sent and its client has not consumed, and reports whether there was one.
func (s *Session) decline(b *Batch, c *Conn, id uint16) bool {
	s.mu.Lock()
	p := sessionView{s}.inflight(id)
	if s.conn.Load() != c || p == nil || p.Flags&queue.Open == 0 {
		s.mu.Unlock()
		return false
	}
	sl := *p
	s.window.Free(p)
	s.mu.Unlock()
	s.discardDeliveries(b, []slot{sl}, DropDeclined)
	return true
}

// evacuate calls handOn for each message of g that another member may take, and then ends them, if s has ended.
func (s *Session) evacuate(b *Batch, g *shareGroup, handOn func(slot)) {
	var left []slot
	s.mu.Lock()
	if s.dead {
		left = s.takeInflight(func(p *slot) bool { return p.Group == g.handle() && p.QoS == 1 }) // [MQTT-4.8.2-5]
		for s.hasUnsentInMemory(g) {
			left = append(left, s.queue.PopOf(g.handle()))
		}
	}
	s.mu.Unlock()
	for _, sl := range left {
		handOn(sl)
	}
	if len(left) > 0 {
		s.endRemoved(b, left)
	}
}

// passInflight gives the unacknowledged QoS 1 messages of g to other members, if s is reclaimable.
func (s *Session) passInflight(b *Batch, g *shareGroup) {
	var jobs []slot
	s.mu.Lock()
	if !s.dead && (sessionView{s}).isReclaimable(b.now) {
		jobs = s.takeInflight(func(p *slot) bool { return p.Group == g.handle() && p.QoS == 1 }) // [MQTT-4.8.2-5]
	}
	s.mu.Unlock()
	s.discardDeliveries(b, jobs, DropSessionEnded)
}

// empty removes all deliveries of the dead session s. Those of share groups go to other members. It returns the number of QoS 1 and
// 2 messages that go nowhere, and with report it also counts them as dropped.
func (s *Session) empty(b *Batch, report bool) (discarded int) {
	s.mu.Lock()
	discarded = s.orphanPages(s.queue.RemovePages(func(*page) bool { return true }))
	rest := s.takeAll()
	s.mu.Unlock()
	for _, sl := range rest {
		passed := false
		if sl.Group != nil && sl.QoS > 0 && groupOf(&sl).control == "" {
			passed = b.redispatch(s, sl, DropSessionEnded)
		} else if report {
			b.dropped(s, sl.Msg, DropSessionEnded)
		}
		if sl.QoS > 0 && !passed {
			discarded++
		}
		s.e.durable.release(&sl)
	}
	return discarded
}

// release frees a delivery that needs no record of its end, because the end of its stored session follows.
func (du *durability) release(sl *slot) {
	if sl.Seq != 0 {
		du.live.Add(-sizeDelivery)
	}
	if sl.Msg == nil {
		return
	}
	if sl.Seq != 0 {
		du.dropUse(sl.Msg)
	}
	sl.Msg.Unref()
}

// end removes a session that is in no table from the store.
func (q sessionEdit) end() {
	q.session.dead = true
	q.session.unpersist(q.b)
}
