package engine

import "github.com/lacewing-mqtt/lacewing/engine/internal/linkproto"

// This file implements how the new home receives messages during a move. MOVE.md describes the whole protocol.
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
func (e *Engine) handleProgressReport(b *Batch, k *fanout, d *linkproto.Transfer, from transferSource) {
	var progressed []*Session
	var ended []string
	for _, token := range linkproto.SplitTokens(d.Token) {
		s := e.arrivingSession(token)
		// A probe carries no progress. The stub only asks whether the arrival still exists, and is told if it does not.
		if s == nil && d.Name == probeNode {
			ended = append(ended, token)
		}
		if s == nil || d.Name == probeNode {
			continue
		}
		e.sessions.mu.RLock()
		s.mu.Lock()
		if mv := s.noteTransfer(b); mv != nil {
			s.noteNodeProgress(b, mv.in, d)
		}
		s.mu.Unlock()
		e.sessions.mu.RUnlock()
		progressed = append(progressed, s)
	}
	k.closePublication(b, from.link, from.id)
	k.end()
	// advanceArrival stages records of its own, so it runs after the publication has been closed.
	for _, s := range progressed {
		e.advanceArrival(b, s)
	}
	for _, token := range ended {
		b.sendEnded(from.link, token)
	}
}

// handleForwardedDelivery handles a delivery that a stub has forwarded, and closes the publication of k.
func (e *Engine) handleForwardedDelivery(b *Batch, k *fanout, d *linkproto.Transfer, from transferSource) {
	defer k.end()
	if s := e.arrivingSession(d.Token); s != nil && s.takeTransfer(b, k, d, from) {
		return
	}
	// The session has ended or declines the message. An ordinary message ends here, because the other subscribers have
	// their own copies.
	// A share group's message was sent only to this member, so another one must get it.
	if d.Name != "" && (d.Kind == linkproto.Queued || d.Kind == linkproto.Sent && d.QoS < 2) { // [MQTT-4.8.2-5]
		k.crossed, k.count, k.generation = true, true, e.router.generation.Load()
		g := e.router.groupNamed(d.Name)
		if g != nil && (b.deliverShared(k, g, memberFilter{noStubs: true}) || e.moves.mayAskStub(k.m, b.now) && b.deliverShared(k, g, memberFilter{})) {
			b.counts[SharedRedelivered]++
		} else {
			b.unmatched(k.m, isSys(k.m.Topic))
		}
	}
	k.closePublication(b, from.link, from.id)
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
// ended or its arrival is complete. s.mu is held.
func (s *Session) noteTransfer(b *Batch) *moving {
	mv := s.moving.Load()
	if s.dead || mv == nil || mv.in == nil {
		return nil
	}
	mv.in.lastForwarded = b.now
	b.e.moves.noteForwarded(mv.in.from, b.now)
	return mv
}

// takeTransfer gives a forwarded delivery to s and closes the publication of k. If s does not accept the delivery, it
// does neither and returns false.
func (s *Session) takeTransfer(b *Batch, k *fanout, d *linkproto.Transfer, from transferSource) bool {
	group := s.groupNamed(d.Name)
	b.e.sessions.mu.RLock()
	defer b.e.sessions.mu.RUnlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	mv := s.noteTransfer(b)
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
	case mv.out != nil: // the session has moved on, so s is now a stub itself
		s.forward(b, mv.out, k, *d)
		k.closePublication(b, from.link, from.id)
	case s.isShareable(k.m, d):
		s.acceptSharedTransfer(b, mv.in, k, d, group, from)
	default:
		s.acceptTransfer(b, mv.in, k, d, group)
		k.closePublication(b, from.link, from.id)
	}
	if c := s.conn.Load(); c != nil {
		s.pumpLocked(b, c)
	}
	return true
}

// noteNodeProgress records a NodeDone or NodeReady report. sessions.mu and s.mu are held.
//
// NodeReady concerns chained moves: the node has made its cut for the previous move, so it may now be asked for this one.
// NodeDone implies that.
func (s *Session) noteNodeProgress(b *Batch, in *arrival, d *linkproto.Transfer) {
	bit := in.bitOf(d.Name)
	if d.Kind == linkproto.NodeDone {
		in.drained.Store(in.drained.Load() | bit)
	}
	in.ready |= bit
	in.deferredCuts.Store(in.deferredCuts.Load() &^ bit)
	s.putSession(b)
	b.e.moves.cutsPending.Store(true)
}

// acceptTransfer adds a forwarded delivery to s. A delivery that was in flight on the old home goes into the window if
// its packet identifier is free and the order allows it. All others are queued. s.mu is held.
//
// The client may have received a Sent delivery, and has answered a Recorded one with PUBREC. Both must therefore keep
// their packet identifier [MQTT-4.4.0-1], which is derived from the sequence number.
func (s *Session) acceptTransfer(b *Batch, in *arrival, k *fanout, d *linkproto.Transfer, group *shareGroup) {
	sl := slot{seq: d.Seq, qos: d.QoS, flags: retainFlag(d.Retain), at: b.now, group: group}
	if len(d.IDs) > 0 {
		sl.ids = &d.IDs
	}
	stored := s.persisted.Load()
	if sl.seq == 0 {
		sl.seq = s.nextForwardedSeq(in)
	}
	// begun says that the delivery continues in the window. A Sent one must not pass a queued message, and must not reuse an
	// identifier before the end of its previous delivery is committed: after a crash, the client could confuse the two.
	// Otherwise it is queued with slotSent, and is sent later as a duplicate.
	begun := d.Kind != linkproto.Queued && s.unused(sl.seq)
	if d.Kind == linkproto.Sent {
		begun = begun && s.queue.n == 0 && (stored == nil || stored.idFreeAt(sl.seq) <= b.e.durable.store.Committed())
	}
	in.lastForwardedSeq = max(in.lastForwardedSeq, sl.seq)
	switch {
	case d.Kind == linkproto.Recorded && !begun: // another delivery has its packet identifier, so PUBREL cannot be sent
		return
	case d.Kind == linkproto.Recorded: // only PUBREL remains, which needs no message
		sl.state, sl.flags, sl.group = slotWaitComp, slotSent, nil
		s.comp++
	default:
		sl.m = k.refMessage()
		if s.stream != nil || !begun && !d.Retain { // the age of a queue must not start again; a retained message is older than that
			sl.at = min(sl.at, sl.m.received())
		}
		if sl.qos > 0 && stored != nil {
			k.store(b)
		}
		if d.Kind == linkproto.Sent {
			sl.flags |= slotSent
		}
		if begun {
			sl.state = slotWaitAck
			if sl.qos == 2 {
				sl.state = slotWaitRec
			}
		}
	}
	s.noteFed(&sl)
	// Only the store needs the number of a queued delivery. One that is not persisted gets its identifier when it is sent.
	if (stored == nil || sl.qos == 0) && !begun {
		sl.seq = 0
	}
	if stored != nil && sl.qos > 0 {
		s.stageTransfer(b, stored, &sl, begun)
	}
	if !begun {
		sl.m.ref()
		s.enqueue(b, sl, s.policy()) // the old home has already applied the limit
	} else {
		if sl.m != nil {
			sl.m.ref()
		}
		p := s.window.pushNumbered(&sl)
		if stored == nil {
			p.seq = 0
		}
		s.unsent++
		s.setDetour(detourBacklog, true)
	}
}

// unused reports whether the packet identifier for sequence number seq is free. s.mu is held.
func (s *Session) unused(seq uint64) bool {
	p := s.window.find(identifier(seq))
	return p == nil || p.state == slotFree
}

// nextForwardedSeq returns a sequence number for a forwarded delivery that has none. s.mu is held.
// The number follows those of all earlier transfers and stays below arrival.base, so a restore keeps the order.
func (s *Session) nextForwardedSeq(in *arrival) uint64 {
	seq := in.lastForwardedSeq + 1
	if s.stream != nil { // readers may have seen offsets whose messages have since expired or been removed
		return max(seq, in.lastOldSeq()+moveSeqGap/4, s.stream.Removed+1)
	}
	for !s.unused(seq) {
		seq++
	}
	return seq
}

// stageTransfer stages a forwarded delivery. s.mu is held.
func (s *Session) stageTransfer(b *Batch, d *persistedState, sl *slot, begun bool) {
	if begun {
		d.begun = max(d.begun, sl.seq)
	}
	if sl.m == nil {
		d.last = b.stage(b.e.durable.store.PutDelivery(d.number, sl.record(b)))
		b.e.durable.live.Add(sizeDelivery)
		return
	}
	s.putDelivery(b, d, sl)
	if begun { // the client may already have it, so it need not wait for the commit
		if i, ok := d.barrierOf(sl.seq); ok {
			d.removeBarrier(i)
		}
	}
}

// unblock releases the held-back deliveries if the arrival is no longer blocked. A stub forwards them, and any other
// session queues them. s.mu is held.
func (s *Session) unblock(b *Batch) {
	mv := s.moving.Load()
	if mv == nil || mv.in == nil || mv.in.blocked() {
		return
	}
	if mv.out != nil {
		s.forwardHeldBack(b, mv)
		return
	}
	z := s.policy()
	// The record that has ended the wait is only staged. If a crash lost it, these deliveries would be held back again,
	// although the client may have received some. QoS 2 deliveries therefore wait for its commit.
	if d := s.persisted.Load(); d != nil && mv.in.heldBack.n > 0 {
		s.delayUntilCommitted(mv.in.base, d.last)
	}
	for mv.in.heldBack.n > 0 {
		s.enqueue(b, mv.in.heldBack.pop(), z)
	}
	mv.in.heldBack.trim(0)
	if c := s.conn.Load(); c != nil {
		s.pumpLocked(b, c)
	}
}

// newest returns the last sequence number that s has assigned, or 0 if s is not persisted. s.mu is held.
func (s *Session) newest() uint64 {
	if k := s.persisted.Load(); k != nil {
		return k.seq
	}
	return 0
}

// delayUntilCommitted delays the QoS 2 deliveries of s with sequence numbers above from until the store has committed
// position at. s.mu is held.
func (s *Session) delayUntilCommitted(from uint64, at Position) {
	if k := s.persisted.Load(); k != nil {
		i, _ := k.barrierAt(from + 1)
		for ; i < len(k.barriers); i++ {
			k.barriers[i].at = at
		}
	}
}

// advanceArrival acts on a change in the arrival of s: it releases held-back deliveries, reports progress if s is a
// stub, and ends the arrival if it is complete.
//
// It derives everything from the current state, so it may be called at any time and more than once. The held-back
// deliveries are released under the same lock that ends the arrival, so none is left behind.
func (e *Engine) advanceArrival(b *Batch, s *Session) {
	e.sessions.mu.RLock()
	s.mu.Lock()
	mv := s.moving.Load()
	finished := !s.dead && mv != nil && mv.in != nil && mv.in.complete()
	s.unblock(b)
	s.reportProgress(b)
	if finished {
		var next *moving
		if mv.out != nil {
			next = &moving{out: mv.out}
		}
		s.moving.Store(next)
		if s.queue.n > offlineQueueLen { // the backlog of a client that was connected; see Session.limit
			s.carried = int32(s.queue.n)
		}
		s.putSession(b)
	}
	s.mu.Unlock()
	e.sessions.mu.RUnlock()
	if !finished {
		return
	}
	e.moves.mu.Lock()
	delete(e.moves.arriving, mv.in.token)
	e.moves.mu.Unlock()
	if mv.out != nil {
		e.noteCutPassed(b, s, mv.out, 0)
	} else {
		e.router.updateMemberships(b, s) // other members can help with the queue that came along
	}
}

// handleMarker handles the marker of peer's cut for the listed moves, on the new home or on the old home.
func (e *Engine) handleMarker(b *Batch, tokens, peer string) {
	var stubs []*Session
	for _, token := range linkproto.SplitTokens(tokens) {
		e.moves.mu.Lock()
		in, out := e.moves.arriving[token], e.moves.stubs[token]
		e.moves.mu.Unlock()
		if in != nil {
			e.noteDirect(b, in, token, peer)
		}
		if out != nil {
			stubs = append(stubs, out)
		}
	}
	e.passCuts(b, stubs, peer)
}

// noteDirect records that peer has switched to the direct path for the arrival of s.
func (e *Engine) noteDirect(b *Batch, s *Session, token, peer string) {
	e.sessions.mu.RLock()
	s.mu.Lock()
	if mv := s.moving.Load(); mv != nil && mv.in != nil && mv.in.token == token {
		// This marker may begin a wait. The deliveries so far were not held back, and the client may have them, so a restore
		// must not hold them back either.
		if !mv.in.blocked() {
			mv.in.open = s.newest()
		}
		mv.in.direct.Store(mv.in.direct.Load() | mv.in.bitOf(peer))
		s.putSession(b)
	}
	s.mu.Unlock()
	e.sessions.mu.RUnlock()
	e.advanceArrival(b, s)
}
