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
	c.takeAck(b, h.Type, a.PacketID, a.Code)
	c.continueDelivery(b)
	s.mu.Unlock()
	return ReadOn
}

// plainAcks handles the acknowledgements at the start of p that consist of an identifier, and gives what is behind
// them. They come many at a time, so they share a lock (BenchmarkPairs).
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
		c.takeAck(b, kind, id, packet.Success)
		p = p[4:]
	}
	c.continueDelivery(b)
	s.mu.Unlock()
	if len(b.events)+len(b.lines) > 0 {
		b.fireHooks()
	}
	return p
}

// takeAck handles one acknowledgement. The mu of the session is held.
func (c *Conn) takeAck(b *Batch, kind packet.Type, id uint16, code packet.ReasonCode) {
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
			known = s.takePubrec(b, c, id, code)
		case packet.TypePubrel:
			known = s.takePubrel(b, c, id)
		case packet.TypePubcomp:
			known = s.takePubcomp(b, id)
		}
	}
	if !known {
		b.counts[map4(kind, PacketsPubackMissed, PacketsPubrecMissed, PacketsPubrelMissed, PacketsPubcompMissed)]++
	}
}

// continueDelivery sends what has waited for acknowledgements. The mu of the session is held.
func (c *Conn) continueDelivery(b *Batch) {
	if s := c.session; s.queue.n > 0 || s.unsent > 0 || !s.feeds.Empty() {
		s.pumpLocked(b, c)
	}
}

// received is the metric of an acknowledgement.
func received(t packet.Type) Metric {
	return map4(t, PacketsPubackReceived, PacketsPubrecReceived, PacketsPubrelReceived, PacketsPubcompReceived)
}

func map4(t packet.Type, ack, rec, rel, comp Metric) Metric {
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

// acknowledge ends a delivery in the given state [MQTT-4.3.2-3] [MQTT-4.4.0-2]. s.mu is held.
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

// takePubrec handles a PUBREC: the message is the client's, PUBREL follows [MQTT-4.3.3-4] [MQTT-4.3.3-6]. s.mu is held.
func (s *Session) takePubrec(b *Batch, c *Conn, id uint16, answer packet.ReasonCode) bool {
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

// takePubrel handles a PUBREL: the identifier is free again [MQTT-4.3.3-11] [MQTT-4.3.3-12]. s.mu is held.
func (s *Session) takePubrel(b *Batch, c *Conn, id uint16) bool {
	known := s.rel.Remove(id)
	if d := s.persisted.Load(); d != nil && known {
		d.last = b.stage(b.e.durable.store.EndRelease(d.number, id))
	}
	code := packet.Success
	if !known {
		code = packet.PacketIdentifierNotFound // [MQTT-3.7.2-1]
	}
	b.counts[PacketsPubcompSent]++
	c.answer(b, wait{at: s.storedTo(), kind: packet.TypePubcomp, id: id}, code)
	return known
}

// takePubcomp handles a PUBCOMP [MQTT-4.3.3-5]. s.mu is held.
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
