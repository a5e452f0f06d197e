package engine

import "github.com/lacewing-mqtt/lacewing/engine/internal/linkproto"

// This file implements how the new home receives messages during a move. design/MOVE.md describes the whole protocol.
//
// Until the move is complete, a message from node X can take two paths. The forwarded path leads through the stub on the
// old home, which wraps the message in a transfer. The direct path leads straight here. X switches from the first to the
// second at its cut, so exactly one copy of each message counts, but a direct message can overtake a forwarded one. Two
// events for each node restore the order:
//
//   - X's marker arrives on X's own link (noteDirect). Everything after it is direct.
//   - NodeDone for X arrives on the old home's link (noteNodeProgress). Links preserve order, so all of X's forwarded
//     messages are here.
//
// The invariant is that no direct delivery enters the queue while any node is between these two events. Such deliveries
// wait in arrival.heldBack, and transfers never do, so each publisher's forwarded messages precede its direct ones. Either
// event may come first. The arrival is complete when both have happened for every node. The only exception is an engine
// without replication that has stopped waiting for an old home that is down or silent (arrival.orderAbandoned).
//
// The order must survive a crash too. The store restores deliveries by sequence number, so direct deliveries are numbered
// above arrival.base, and forwarded ones are not. Each transfer is staged together with its packet identifier on the link
// (closePublication). After a crash it is either present and recognized as a duplicate, or absent and sent again.

// handleProgressReport handles a NodeDone or NodeReady report, which can list several moves, and closes the publication
// of k.
func (m *moves) handleProgressReport(b *Batch, k *fanout, d *linkproto.Transfer, from qos2Packet) {
	var progressed []*Session
	var ended []string
	for _, token := range linkproto.SplitTokens(d.Token) {
		s := m.arrivingSession(token)
		// A probe carries no progress. The stub only asks whether the arrival still exists, and is told if it does not.
		if s == nil && d.Name == probeNode {
			ended = append(ended, token)
		}
		if s == nil || d.Name == probeNode {
			continue
		}
		s.update(b, func(r recordEdit) {
			mv := s.noteTransfer(r.sessionEdit)
			if mv == nil {
				return
			}
			awaitedQueue := s.awaitsMessages(false)
			mv.in.noteNodeProgress(r, d)
			if awaitedQueue && !s.awaitsMessages(false) {
				r.releaseRetained(mv.in)
			}
		})
		progressed = append(progressed, s)
	}
	from.closePublication(b, k)
	k.end()
	// advanceArrival stages records of its own, so it runs after the publication has been closed.
	for _, s := range progressed {
		m.advanceArrival(b, s)
	}
	for _, token := range ended {
		b.sendEnded(from.session, token)
	}
}

// handleForwardedDelivery handles a delivery that a stub has forwarded, and closes the publication of k.
func (m *moves) handleForwardedDelivery(b *Batch, k *fanout, d *linkproto.Transfer, from qos2Packet) {
	defer k.end()
	if s := m.arrivingSession(d.Token); s != nil && s.takeTransfer(b, k, d, from) {
		return
	}
	// The session has ended or declines the message. An ordinary message ends here, because the other subscribers have
	// their own copies.
	// A share group's message was sent only to this member, so another one must get it.
	if d.Name != "" && (d.Kind == linkproto.Queued || d.Kind == linkproto.Sent && d.QoS < 2) { // [MQTT-4.8.2-5]
		k.crossed, k.count, k.generation = true, true, m.e.router.generation.Load()
		g := m.e.router.groupNamed(d.Name)
		if g != nil && (g.deliver(b, k, memberFilter{noStubs: true}) || m.mayAskStub(k.m, b.now) && g.deliver(b, k, memberFilter{})) {
			b.counts[SharedRedelivered]++
		} else {
			b.unmatched(k.m, isSys(k.m.Topic))
		}
	}
	from.closePublication(b, k)
}

// stubPasses counts how often this node has passed a share group's message to a stub after its member had left. The
// stub may lead to a member that this node does not know yet. If that member has left too, the message comes back, so
// the count keeps it from circling for as long as the stubs exist.
type stubPasses struct {
	count map[sharedKey]int
	since int64 // when count was started
}

const (
	maxStubPasses     = 64      // per message; identical messages from one read share a count
	maxStubPassCounts = 1 << 16 // messages
)

// mayAskStub counts a pass of m to a stub, and reports whether it is within the limits.
func (m *moves) mayAskStub(msg *Message, now int64) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	p := &m.stubPasses
	if p.count == nil || now-p.since >= int64(willLendTime) {
		p.count, p.since = map[sharedKey]int{}, now
	}
	key := sharedKeyOf(msg)
	if n := p.count[key]; n == maxStubPasses || n == 0 && len(p.count) == maxStubPassCounts {
		return false
	}
	p.count[key]++
	return true
}

// noteTransfer records that a transfer has arrived for s, and returns the state of its move. It returns nil if s has
// ended or its arrival is complete.
func (s *Session) noteTransfer(q sessionEdit) *moving {
	b, mv := q.b, s.moving.Load()
	if q.hasEnded() || mv == nil || mv.in == nil {
		return nil
	}
	mv.in.lastForwarded = b.now
	b.e.moves.noteForwarded(mv.in.from, b.now)
	return mv
}

// takeTransfer gives a forwarded delivery to s and closes the publication of k. If s does not accept the delivery, it
// does neither and returns false.
func (s *Session) takeTransfer(b *Batch, k *fanout, d *linkproto.Transfer, from qos2Packet) (taken bool) {
	group := s.groupNamed(d.Name)
	s.feedAheadOfTransfer(b, k.m, d)
	s.update(b, func(r recordEdit) { taken = s.applyTransfer(r.sessionEdit, k, d, group, from) })
	return taken
}

func (s *Session) applyTransfer(q sessionEdit, k *fanout, d *linkproto.Transfer, group *shareGroup, from qos2Packet) bool {
	b, mv := q.b, s.noteTransfer(q)
	if mv == nil {
		return false
	}
	// The client has unsubscribed from this share group since it moved, but the stub is still a member. A delivery with
	// a number was queued before the move, so the client still gets it. One without a number may have reached the
	// stub after the UNSUBACK, so it must go to another member [MQTT-3.10.4-2].
	if d.Name != "" && group == nil && d.Kind == linkproto.Queued && d.Seq == 0 {
		return false
	}
	// The old home assigned this number after BeginMove, so the client has never seen it and it can be replaced.
	// What the departure itself has forwarded keeps its number, because the numbers in pages cannot change.
	if d.Kind == linkproto.Queued && d.Seq > mv.in.lastOldSeq() && mv.in.drained.Load()&mv.in.bitOf(mv.in.from) != 0 {
		d.Seq = 0
	}
	switch {
	case d.QoS == 0 && k.m.Dup: // it does not wait for a commit, so the client may have got it before a crash
		b.dropped(s, k.refMessage(), DropInterrupted)
		from.closePublication(b, k)
	case mv.out != nil: // the session has moved on, so s is now a stub itself
		mv.out.forward(b, s, k, *d)
		from.closePublication(b, k)
	case s.isShareable(d):
		s.e.moves.shared.acceptTransfer(s, q, mv.in, k, d, group, from)
	default:
		q.appendTransfer(mv.in, k, d, group)
		from.closePublication(b, k)
	}
	q.pump()
	return true
}

// noteNodeProgress records a NodeDone or NodeReady report.
//
// NodeReady concerns chained moves: the node has made its cut for the previous move, so it may now be asked for this one.
// NodeDone implies that.
func (a *arrival) noteNodeProgress(r recordEdit, d *linkproto.Transfer) {
	bit := a.bitOf(d.Name)
	if d.Kind == linkproto.NodeDone {
		a.drained.Store(a.drained.Load() | bit)
	}
	a.ready |= bit
	a.deferredCuts.Store(a.deferredCuts.Load() &^ bit)
	r.save()
	r.b.e.moves.cutsPending.Store(true)
}

// advanceArrival acts on a change in the arrival of s: it releases held-back deliveries, reports progress if s is a
// stub, and ends the arrival if it is complete.
//
// It derives everything from the current state, so it may be called at any time and more than once. The held-back
// deliveries are released under the same lock that ends the arrival, so none is left behind.
func (m *moves) advanceArrival(b *Batch, s *Session) {
	var mv *moving
	finished := false
	s.update(b, func(r recordEdit) {
		mv = s.moving.Load()
		finished = !r.hasEnded() && mv != nil && mv.in != nil && mv.in.complete()
		r.releaseHeldBack()
		s.reportProgress(r.sessionEdit)
		if finished {
			r.endArrival()
		}
	})
	if !finished {
		return
	}
	m.removeArrival(mv.in.token)
	if mv.out != nil {
		m.noteCutPassed(b, s, mv.out, 0)
	} else {
		s.updateMemberships(b) // other members can help with the queue that came along
	}
}

// handleMarker handles the marker of peer's cut for the listed moves, on the new home or on the old home.
func (m *moves) handleMarker(b *Batch, tokens, peer string) {
	var stubs []*Session
	for _, token := range linkproto.SplitTokens(tokens) {
		m.mu.Lock()
		in, out := m.arriving[token], m.stubs[token]
		m.mu.Unlock()
		if in != nil {
			m.noteDirect(b, in, token, peer)
		}
		if out != nil {
			stubs = append(stubs, out)
		}
	}
	m.passCuts(b, stubs, peer)
}

// noteDirect records that peer has switched to the direct path for the arrival of s.
func (m *moves) noteDirect(b *Batch, s *Session, token, peer string) {
	s.update(b, func(r recordEdit) {
		if mv := s.moving.Load(); mv != nil && mv.in != nil && mv.in.token == token {
			// This marker may begin a wait. The deliveries so far were not held back, and the client may have them, so a restore
			// must not hold them back either.
			if !mv.in.blocked() {
				mv.in.open = r.newest()
			}
			mv.in.direct.Store(mv.in.direct.Load() | mv.in.bitOf(peer))
			r.save()
		}
	})
	m.advanceArrival(b, s)
}

// awaitsMessages reports whether unchecked messages may still arrive through the session's previous home node. These
// are the rest of its queue and, if removing is set, messages for the subscriptions that are about to be removed.
func (s *Session) awaitsMessages(removing bool) bool {
	mv := s.moving.Load()
	if mv == nil {
		return false
	}
	return removing || mv.out != nil || mv.in.drained.Load()&mv.in.bitOf(mv.in.from) == 0
}

// hasArrived reports whether the stream s is on this node, with all messages that it had on its previous home.
func (s *Session) hasArrived() bool {
	mv := s.moving.Load()
	return mv == nil || mv.out == nil && mv.in.committed.Load() && mv.in.drained.Load()&mv.in.bitOf(mv.in.from) != 0
}
