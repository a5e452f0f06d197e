package engine

import (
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
	s := c.session
	s.mu.Lock()
	c.applyAck(b, h.Type, a.PacketID, a.Code)
	c.continueDelivery(b)
	s.mu.Unlock()
	return ReadOn
}

// plainAcks handles the acknowledgements at the start of p that contain only a packet ID, and returns the rest of p.
// They tend to arrive in runs, so one acquisition of the session's lock covers them all (BenchmarkPairs).
func (c *Conn) plainAcks(b *Batch, p []byte) []byte {
	kind, id := packet.PlainAck(p)
	if id == 0 || c.session == nil || c.ended.Load() {
		return p
	}
	s := c.session
	s.mu.Lock()
	b.prefetchAcked(&s.window, len(p)/4)
	for ; id != 0; kind, id = packet.PlainAck(p) {
		b.counts[PacketsReceived]++
		c.applyAck(b, kind, id, packet.Success)
		p = p[4:]
	}
	c.continueDelivery(b)
	s.mu.Unlock()
	if len(b.events)+len(b.lines) > 0 {
		b.fireHooks()
	}
	return p
}

// applyAck handles one acknowledgement. The session's mu is held.
func (c *Conn) applyAck(b *Batch, kind packet.Type, id uint16, code packet.ReasonCode) {
	b.counts[received(kind)]++
	c.traceIn(b, kind, id, code)
	s := c.session
	known := s.conn.Load() == c
	if known {
		if s.outbox != nil && !code.Failed() && (kind == packet.TypePuback || kind == packet.TypePubrec) {
			if p := s.window.find(id); p != nil {
				s.outbox.notePassed(p.m)
			}
		}
		switch kind {
		case packet.TypePuback:
			known = s.acknowledge(b, slotWaitAck, id)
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

// continueDelivery sends the messages that were waiting for room in the in-flight window. The session's mu is held.
func (c *Conn) continueDelivery(b *Batch) {
	if s := c.session; s.queue.n > 0 || s.unsent > 0 || len(s.busyIn) > 0 || !s.feeds.Empty() || s.readers != nil {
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
	p := s.window.find(id)
	if p == nil || p.state != state {
		return false
	}
	if p.flags&slotOpen == 0 {
		s.unsent--
	}
	m, given := p.m, p.granted()
	s.timeAck(b, p.at)
	s.endDelivery(b, p.seq, m)
	s.window.free(p)
	s.noteAcked(b, m, given)
	b.unref(m)
	return true
}

func (s *Session) noteAcked(b *Batch, m *refMessage, given granted) {
	if len(b.e.hooks.Load().acked) > 0 && s.ofClient() {
		b.events = append(b.events, event{kind: evAcked, s: s, m: m.ref(), granted: given})
	}
}

// handlePubrec releases the message, which the client now owns, and sends PUBREL [MQTT-4.3.3-4] [MQTT-4.3.3-6]. It
// reports whether the packet ID was known. s.mu is held.
func (s *Session) handlePubrec(b *Batch, c *Conn, id uint16, answer packet.ReasonCode) bool {
	p := s.window.find(id)
	known := p != nil && (p.state == slotWaitRec || p.state == slotWaitComp)
	code := packet.Success
	switch {
	case known && p.state == slotWaitRec && answer.Failed(): // [MQTT-4.4.0-2]
		return s.acknowledge(b, slotWaitRec, id)
	case known && p.state == slotWaitRec:
		if p.flags&slotOpen == 0 {
			s.unsent--
		}
		m, given := p.m, p.granted()
		s.timeAck(b, p.at)
		p.m, p.ids, p.group, p.state = nil, nil, nil, slotWaitComp
		p.flags |= slotSent | slotOpen
		p.at = b.now
		s.comp++
		s.noteRecorded(b, p.seq, m)
		s.noteAcked(b, m, given)
		b.unref(m)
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
	known := s.endRelease(b, id)
	code := packet.Success
	if !known {
		code = packet.PacketIdentifierNotFound // [MQTT-3.7.2-1]
	}
	b.counts[PacketsPubcompSent]++
	c.answer(b, wait{at: s.storedTo(), kind: packet.TypePubcomp, id: id}, code)
	return known
}

// endRelease stops awaiting PUBREL for a packet ID, and reports whether the session was awaiting it. s.mu is held.
func (s *Session) endRelease(b *Batch, id uint16) bool {
	known := s.rel.Remove(id)
	if d := s.persisted.Load(); d != nil && known {
		d.last = b.stage(b.e.durable.store.EndRelease(d.number, id))
	}
	return known
}

// takePubcomp completes a QoS 2 delivery [MQTT-4.3.3-5]. It reports whether the packet ID was known. s.mu is held.
func (s *Session) takePubcomp(b *Batch, id uint16) bool {
	p := s.window.find(id)
	if p == nil || p.state != slotWaitComp {
		return false
	}
	if p.flags&slotOpen == 0 {
		s.unsent--
	}
	s.comp--
	s.endDelivery(b, p.seq, nil)
	s.window.free(p)
	return true
}
