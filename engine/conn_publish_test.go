package engine

import (
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

func TestQoS2Once(t *testing.T) {
	w := newWorld(t)
	s := w.connect(packet.V311, "s")
	s.subscribe("t", 2)
	p := w.connect(packet.V311, "p", persistent)
	m := pub("t", "x", 2, 9)
	p.say(m)
	want[*packet.Ack](p)
	m.Dup = true
	p.say(m)
	if a := want[*packet.Ack](p); a.Kind != packet.TypePubrec {
		t.Fatalf("got %s, want PUBREC", show(a))
	}
	p.hangUp()
	p = w.connect(packet.V311, "p", persistent)
	p.say(m)
	want[*packet.Ack](p)
	p.say(ack(packet.TypePubrel, 9))
	want[*packet.Ack](p)
	s.expect("t", "x", 2)
	s.silent()
	m.Dup = false
	p.say(m) // a new message with the old identifier
	s.expect("t", "x", 2)
}

// Publications of QoS 2 that wait for PUBREL: 3.x may have any number of them. 5.0 may have what it was told on this
// connection, whatever the session has left over from the one before.
func TestAwaitingRel(t *testing.T) {
	for _, v := range versions {
		t.Run(v.String(), func(t *testing.T) {
			w := newWorld(t, zone(func(z *Zone) { z.MaxAwaitingRel, z.AwaitRelTimeout = 2, 30*time.Second }))
			each, open := 2, 0
			if v != packet.V5 {
				each = 1000
			}
			for k := range 3 {
				p := w.connect(v, "p", persistent)
				for range each {
					open++
					p.say(pub("t", "", 2, uint16(open)))
					if a := p.fetch(packet.TypePubrec); a.Code.Failed() || int(a.PacketID) != open {
						t.Fatalf("got %s for the publication %d", show(a), open)
					}
				}
				if v == packet.V5 { // one that is done makes room, one from before does not
					if k == 1 {
						p.say(ack(packet.TypePubrel, 1))
						p.fetch(packet.TypePubcomp)
					}
					p.say(ack(packet.TypePubrel, uint16(open)))
					p.fetch(packet.TypePubcomp)
					p.say(pub("t", "", 2, uint16(open)), pub("t", "", 2, 999))
					p.fetch(packet.TypePubrec)
					if d := want[*packet.Disconnect](p); d.Code != packet.ReceiveMaximumExceeded {
						t.Errorf("got %v, want 0x93", d.Code)
					}
				} else {
					p.hangUp()
				}
			}
			if v == packet.V5 {
				open-- // the first
			}
			if s, _ := w.e.Session("p"); s.AwaitingRel != open {
				t.Errorf("awaiting rel: got %d, want %d", s.AwaitingRel, open)
			}
			w.pass(time.Minute)
			p := w.connect(v, "p", persistent)
			p.say(&packet.Pingreq{})
			w.pass(31 * time.Second)
			if s, _ := w.e.Session("p"); s.AwaitingRel != open {
				t.Errorf("awaiting rel: got %d after the client was offline and then silent, want %d", s.AwaitingRel, open)
			}
			p.say(&packet.Pingreq{})
			w.pass(31 * time.Second)
			if s, _ := w.e.Session("p"); s.AwaitingRel != 0 || w.e.Metrics()[MessagesQoS2Expired] != int64(open) {
				t.Errorf("awaiting rel: got %d after the time-out, expired %d", s.AwaitingRel, w.e.Metrics()[MessagesQoS2Expired])
			}
		})
	}
}
