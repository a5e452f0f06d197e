package engine

import "github.com/lacewing-mqtt/lacewing/engine/internal/linkproto"

// The new home of a session that has moved: what comes by way of the old home, and what comes straight and has to wait
// for that.

// arrive takes what the old home of s has passed on. sessions.mu and s.mu are held.
func (s *Session) handleTransfer(b *Batch, k *fanout, d *linkproto.Transfer, group *shareGroup) {
	mv := s.moving.Load()
	if s.dead || mv == nil || mv.in == nil {
		return
	}
	mv.in.lastForwarded = b.now
	b.e.moves.noteForwarded(mv.in.from, b.now)
	if d.Kind == linkproto.NodeDone || d.Kind == linkproto.NodeReady {
		s.noteNodeProgress(b, mv.in, d)
		return
	}
	// what is left there gave it a number: the client cannot know that
	if d.Kind == linkproto.Queued && d.Seq > mv.in.lastOldSeq() {
		d.Seq = 0
	}
	if mv.out != nil {
		s.forward(b, mv.out, k, *d)
		return
	}
	s.acceptTransfer(b, mv.in, k, d, group)
	if c := s.conn.Load(); c != nil {
		s.pumpLocked(b, c)
	}
}

// noteNodeProgress notes what the old home says of a node. sessions.mu and s.mu are held.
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

// takeArrived puts a delivery of the old home into the window if it was begun there and can go on here, and else into
// the queue. s.mu is held.
func (s *Session) acceptTransfer(b *Batch, in *arrival, k *fanout, d *linkproto.Transfer, group *shareGroup) {
	sl := slot{seq: d.Seq, qos: d.QoS, flags: retainFlag(d.Retain), at: b.now, group: group}
	if len(d.IDs) > 0 {
		sl.ids = &d.IDs
	}
	stored := s.persisted.Load()
	if sl.seq == 0 {
		sl.seq = s.nextForwardedSeq(in)
	}
	begun := d.Kind != linkproto.Queued && s.unused(sl.seq)
	if d.Kind == linkproto.Sent {
		begun = begun && s.queue.n == 0 && (stored == nil || stored.idFreeAt(sl.seq) <= b.e.durable.store.Committed())
	}
	in.lastForwardedSeq = max(in.lastForwardedSeq, sl.seq)
	switch {
	case d.Kind == linkproto.Recorded && !begun: // it cannot be told the client any more
		return
	case d.Kind == linkproto.Recorded:
		sl.state, sl.flags, sl.group = slotWaitComp, slotSent, nil
		s.comp++
	default:
		sl.m = k.refMessage()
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
	if (stored == nil || sl.qos == 0) && !begun {
		sl.seq = 0
	}
	if stored != nil && sl.qos > 0 {
		s.stageTransfer(b, stored, &sl, begun)
	}
	if !begun {
		s.queueTransfer(b, sl)
	} else {
		if sl.m != nil {
			sl.m.ref()
		}
		p := s.window.pushNumbered(&sl)
		if stored == nil {
			p.seq = 0
		}
		s.unsent++
	}
}

// unused reports whether the packet identifier of a number is free. s.mu is held.
func (s *Session) unused(seq uint64) bool {
	p := s.window.find(identifier(seq))
	return p == nil || p.state == slotFree
}

// lowNumber gives the next of what comes by way of the old home its number. s.mu is held.
func (s *Session) nextForwardedSeq(in *arrival) uint64 {
	seq := in.lastForwardedSeq + 1
	for !s.unused(seq) {
		seq++
	}
	return seq
}

// putArrived stages a delivery that has come from another node. s.mu is held.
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
	if begun { // the client may have it: it goes out without waiting
		if i, ok := d.barrierOf(sl.seq); ok {
			d.removeBarrier(i)
		}
	}
}

// arriveQueued puts sl into the queue, whatever its limit: the old home had one. s.mu is held.
func (s *Session) queueTransfer(b *Batch, sl slot) {
	z := s.policy()
	sl.state, sl.at = slotQueued, b.now
	sl.m.ref()
	if sl.qos == 0 {
		s.queued0.Add(1)
	}
	s.queue.push(z.priority(&sl.m.Message), sl)
	s.enqueued++
	s.noteExpiry(b, sl.m)
	if !s.alarmed {
		s.alarm(b, z)
	}
}

// holdBackDirect has sl, which has come straight, wait for those by way of the old home. s.mu is held.
func (s *Session) holdBackDirect(b *Batch, in *arrival, sl slot, z *Zone) {
	if z.MaxQueueLen > 0 && in.heldBack.n >= z.MaxQueueLen {
		old := in.heldBack.pop()
		s.lost++
		b.dropped(s, old.m, DropQueueFull)
		s.endDelivery(b, old.seq, old.m)
		old.m.unref()
	}
	sl.state, sl.at = slotQueued, b.now
	sl.m.ref()
	in.heldBack.push(&sl)
}

// unblock gives out what has waited behind, if it need not wait any more. s.mu is held.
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
	if d := s.persisted.Load(); d != nil && mv.in.heldBack.n > 0 { // none of it goes out before it is kept that it may
		s.delayUntilCommitted(mv.in.base, d.last)
	}
	for mv.in.heldBack.n > 0 {
		sl := mv.in.heldBack.pop()
		s.queue.push(z.priority(&sl.m.Message), sl)
		s.enqueued++
		s.noteExpiry(b, sl.m)
	}
	mv.in.heldBack.trim()
	if !s.alarmed {
		s.alarm(b, z)
	}
	if c := s.conn.Load(); c != nil {
		s.pumpLocked(b, c)
	}
}

// newest is the number of the last delivery of s, 0 if none is stored. s.mu is held.
func (s *Session) newest() uint64 {
	if k := s.persisted.Load(); k != nil {
		return k.seq
	}
	return 0
}

// delayUntilCommitted keeps deliveries of s with greater numbers than from until that position is committed. s.mu is held.
func (s *Session) delayUntilCommitted(from uint64, at Position) {
	if k := s.persisted.Load(); k != nil {
		i, _ := k.barrierAt(from + 1)
		for ; i < len(k.barriers); i++ {
			k.barriers[i].at = at
		}
	}
}

// advanceArrival goes on with s after something has changed of its arrival.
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
	}
}

// handleMarker handles the marker of a cut that a node has made.
func (e *Engine) handleMarker(b *Batch, token, peer string) {
	e.moves.mu.Lock()
	in, out := e.moves.arriving[token], e.moves.stubs[token]
	e.moves.mu.Unlock()
	if in != nil {
		e.sessions.mu.RLock()
		in.mu.Lock()
		if mv := in.moving.Load(); mv != nil && mv.in != nil && mv.in.token == token {
			if !mv.in.blocked() {
				mv.in.open = in.newest()
			}
			mv.in.direct.Store(mv.in.direct.Load() | mv.in.bitOf(peer))
			in.putSession(b)
		}
		in.mu.Unlock()
		e.sessions.mu.RUnlock()
		e.advanceArrival(b, in)
	}
	if out != nil {
		if mv := out.moving.Load(); mv != nil && mv.out != nil {
			e.noteCutPassed(b, out, mv.out, mv.out.bitOf(peer))
		}
	}
}
