package engine

import (
	"math"

	"github.com/lacewing-mqtt/lacewing/engine/internal/queue"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// handleAck handles PUBACK, PUBREC, PUBREL and PUBCOMP.
func (c *Conn) handleAck(b *Batch, h packet.Header, body []byte) Next {
	a := &b.ack
	a.Kind = h.Type
	if err := a.Decode(c.version, h.Flags, body); err != nil {
		b.counts[received(h.Type)]++
		return c.fail(b, err)
	}
	c.session.takeAck(b, c, h.Type, a.PacketID, a.Code)
	return ReadOn
}

// takeAck applies one acknowledgment from c, and sends what it has made room for.
func (s *Session) takeAck(b *Batch, c *Conn, kind packet.Type, id uint16, code packet.ReasonCode) {
	s.mu.Lock()
	s.applyAck(b, c, kind, id, code)
	s.continueDelivery(b, c)
	s.mu.Unlock()
}

// plainAcks handles the acknowledgements at the start of p that contain only a packet ID, and returns the rest of p.
// They tend to arrive in runs, so one acquisition of the session's lock covers them all (BenchmarkPairs).
func (c *Conn) plainAcks(b *Batch, p []byte) []byte {
	kind, id := packet.PlainAck(p)
	if id == 0 || c.session == nil || c.ended.Load() {
		return p
	}
	p = c.session.takePlainAcks(b, c, p, kind, id)
	if len(b.events)+len(b.lines) > 0 {
		b.fireHooks()
	}
	return p
}

// takePlainAcks is takeAck for the run at the start of p, whose first packet has the given kind and ID.
func (s *Session) takePlainAcks(b *Batch, c *Conn, p []byte, kind packet.Type, id uint16) []byte {
	s.mu.Lock()
	b.prefetchAcked(&s.window, len(p)/4)
	for ; id != 0; kind, id = packet.PlainAck(p) {
		b.counts[PacketsReceived]++
		s.applyAck(b, c, kind, id, packet.Success)
		p = p[4:]
	}
	s.continueDelivery(b, c)
	s.mu.Unlock()
	return p
}

// applyAck handles one acknowledgement. s.mu is held.
func (s *Session) applyAck(b *Batch, c *Conn, kind packet.Type, id uint16, code packet.ReasonCode) {
	b.counts[received(kind)]++
	if b.e.traces.Load() != nil { // saves a call
		c.traceIn(b, kind, id, code)
	}
	known := s.conn.Load() == c
	if known {
		if s.outbox != nil && !code.Failed() && (kind == packet.TypePuback || kind == packet.TypePubrec) {
			if p := s.window.Find(id); p != nil {
				s.outbox.notePassed(p.Msg)
			}
		}
		switch kind {
		case packet.TypePuback:
			known = s.acknowledge(b, queue.WaitAck, id)
		case packet.TypePubrec:
			known = s.handlePubrec(b, c, id, code)
		case packet.TypePubrel:
			known = s.handlePubrel(b, c, id)
		case packet.TypePubcomp:
			known = s.takePubcomp(b, id)
		}
	}
	if !known {
		b.counts[metricForAck(kind, PacketsPubackMissed, PacketsPubrecMissed, PacketsPubrelMissed, PacketsPubcompMissed)]++
	}
}

// continueDelivery sends the messages that were waiting for room in the in-flight window. s.mu is held.
func (s *Session) continueDelivery(b *Batch, c *Conn) {
	if s.hasBacklog() || s.isAwaited() || !s.feeds.Empty() || s.readers != nil {
		s.pumpLocked(b, c)
	}
}

// received returns the metric that counts received acknowledgements of type t.
func received(t packet.Type) Metric {
	return metricForAck(t, PacketsPubackReceived, PacketsPubrecReceived, PacketsPubrelReceived, PacketsPubcompReceived)
}

// metricForAck selects the metric for PUBACK, PUBREC, PUBREL or PUBCOMP.
func metricForAck(t packet.Type, ack, rec, rel, comp Metric) Metric {
	switch t {
	case packet.TypePuback:
		return ack
	case packet.TypePubrec:
		return rec
	case packet.TypePubrel:
		return rel
	}
	return comp
}

// acknowledge completes the delivery with the given packet ID, and reports whether there was one in the given state
// [MQTT-4.3.2-3] [MQTT-4.4.0-2]. s.mu is held.
func (s *Session) acknowledge(b *Batch, state uint8, id uint16) bool {
	p := s.window.Find(id)
	if p == nil || p.State != state {
		return false
	}
	if p.Flags&queue.Open == 0 {
		s.unsent--
	}
	m, given := p.Msg, grantedBy(p)
	if s.conn.Load() != nil { // otherwise it is being discarded
		s.timeAck(b, p)
	}
	if s.flow != nil {
		s.flow.NoteAck(b.now, p.At)
	}
	if p.Seq != 0 {
		s.endDelivery(b, p)
	}
	if p.OwesRelease {
		s.window.TurnIntoRelease(p)
		s.comp++
		s.unsent++
	} else {
		s.window.Free(p)
	}
	s.noteAcked(b, m, given)
	b.spares.Unref(m)
	return true
}

func (s *Session) noteAcked(b *Batch, m *refMessage, given granted) {
	if len(b.e.hooks.Load().acked) > 0 && s.kind.has(isClient) {
		b.events = append(b.events, event{kind: evAcked, s: s, m: m.Ref(), granted: given})
	}
}

// handlePubrec releases the message, which the client now owns, and sends PUBREL [MQTT-4.3.3-4] [MQTT-4.3.3-6]. It
// reports whether the packet ID was known. s.mu is held.
func (s *Session) handlePubrec(b *Batch, c *Conn, id uint16, answer packet.ReasonCode) bool {
	p := s.window.Find(id)
	known := p != nil && (p.State == queue.WaitRec || p.State == queue.WaitComp)
	code := packet.Success
	switch {
	case known && p.State == queue.WaitRec && answer.Failed(): // [MQTT-4.4.0-2]
		return s.acknowledge(b, queue.WaitRec, id)
	case known && p.State == queue.WaitRec:
		if p.Flags&queue.Open == 0 {
			s.unsent--
		}
		m, given := p.Msg, grantedBy(p)
		s.timeAck(b, p)
		s.window.AwaitComp(p)
		p.Flags |= queue.Sent | queue.Open
		p.At = b.now
		s.comp++
		s.noteRecorded(b, p.Seq, m)
		s.noteAcked(b, m, given)
		b.spares.Unref(m)
	case known:
	case answer.Failed():
		return false
	default:
		code = packet.PacketIdentifierNotFound
	}
	b.counts[PacketsPubrelSent]++
	c.answer(b, wait{at: s.storedTo(), kind: packet.TypePubrel, id: id}, code)
	return known
}

// handlePubrel frees the packet ID of a QoS 2 message from the client and sends PUBCOMP [MQTT-4.3.3-11]
// [MQTT-4.3.3-12]. It reports whether the packet ID was known. s.mu is held.
func (s *Session) handlePubrel(b *Batch, c *Conn, id uint16) bool {
	known, at := editOf(b, s).endRelease(id)
	b.stage(at)
	code := packet.Success
	if !known {
		code = packet.PacketIdentifierNotFound // [MQTT-3.7.2-1]
	}
	b.counts[PacketsPubcompSent]++
	c.answer(b, wait{at: s.storedTo(), kind: packet.TypePubcomp, id: id}, code)
	return known
}

// takePubcomp completes a QoS 2 delivery [MQTT-4.3.3-5]. It reports whether the packet ID was known. s.mu is held.
func (s *Session) takePubcomp(b *Batch, id uint16) bool {
	p := s.window.Find(id)
	if p == nil || p.State != queue.WaitComp {
		return false
	}
	if p.Flags&queue.Open == 0 {
		s.unsent--
	}
	s.comp--
	if s.flow != nil {
		s.flow.NoteAck(b.now, p.At)
	}
	s.endDelivery(b, p)
	s.window.Free(p)
	return true
}

// recordQoS2 records the packet ID of a QoS 2 message until its PUBREL arrives. known is true if the packet is a
// retransmission of a message that was already accepted [MQTT-4.3.3-10].
func (s *Session) recordQoS2(b *Batch, c *Conn, id uint16, z *Zone) (known bool, code packet.ReasonCode) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.conn.Load() != c { // the message is not published, so it must not be acknowledged
		return false, packet.SessionTakenOver
	}
	if s.rel.Has(id) {
		b.reply.staged = max(b.reply.staged, s.storedTo())
		return true, packet.Success
	}
	// Packet IDs left over from earlier connections do not count against the Receive Maximum [MQTT-3.3.4-7]. MQTT 3.x
	// has no limit: the client cannot be told of one, and pausing reads would deadlock, because the PUBRELs that free
	// packet IDs come later in the stream.
	if c.version == packet.V5 && s.rel.Here() >= int(c.announced) {
		b.counts[MessagesQoS2Dropped]++
		return false, packet.ReceiveMaximumExceeded
	}
	s.rel = s.rel.Put(id, b.now)
	if z.AwaitRelTimeout > 0 && !s.armed {
		s.armed = true
		b.e.setTimer(&s.timer, b.now+limitToRetry(int64(z.AwaitRelTimeout), c, z))
	}
	return false, packet.Success
}

// ackShift converts nanoseconds to the unit of Session.ackTime, which is about a microsecond.
const ackShift = 10

// timeAck records the acknowledgment of p in the histogram of deliveries, and in the session's average time from sending to
// acknowledgment. s.mu is held.
func (s *Session) timeAck(b *Batch, p *slot) {
	b.timeDelivery(s, p)
	took := int32(min(max(b.now-p.At, 0)>>ackShift, math.MaxInt32)) | 1
	if s.ackTime == 0 {
		s.ackTime = took
		return
	}
	s.ackTime += (took - s.ackTime) / 8
}

// forgetQoS2 undoes recordQoS2 for a message that has not been published, so that its packet ID has not been staged.
func (s *Session) forgetQoS2(id uint16) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.rel.Remove(id)
}

// endRelease stops awaiting PUBREL for a packet ID, and reports whether the session was awaiting it. at is the position of that
// change in the store, or 0.
func (q sessionEdit) endRelease(id uint16) (known bool, at Position) {
	s := q.session
	known = s.rel.Remove(id)
	if d := s.persisted.Load(); d != nil && known {
		at = s.e.durable.store.EndRelease(d.number, id)
		d.last = at
	}
	return known, at
}

// releases returns the packet IDs that await PUBREL.
func (v sessionView) releases() (ids []uint16) {
	for id := range v.session.rel.All() {
		ids = append(ids, id)
	}
	return ids
}

// addRelease makes a persistent session await PUBREL for a packet ID whose message it has published.
func (q sessionEdit) addRelease(id uint16) {
	s := q.session
	if d := s.persisted.Load(); !s.rel.Has(id) {
		s.rel = s.rel.Put(id, q.b.now)
		d.last = s.e.durable.store.PutRelease(d.number, id, q.b.wall())
	}
}
