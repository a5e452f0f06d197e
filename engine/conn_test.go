package engine

import (
	"fmt"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

func TestRoundTrip(t *testing.T) {
	for _, v := range versions {
		for qos := packet.QoS(0); qos <= 2; qos++ {
			t.Run(fmt.Sprintf("%s QoS %d", v, qos), func(t *testing.T) {
				w := newWorld(t)
				sub := w.connect(v, "sub")
				sub.subscribe("a/+", qos)
				p := w.connect(v, "pub")
				for i := range 3 {
					p.say(pub("a/b", fmt.Sprint(i), qos, uint16(i+1)))
					switch qos {
					case 1:
						if a := want[*packet.Ack](p); a.Kind != packet.TypePuback || a.PacketID != uint16(i+1) {
							t.Fatalf("got %s, want PUBACK %d", show(a), i+1)
						}
					case 2:
						if a := want[*packet.Ack](p); a.Kind != packet.TypePubrec || a.PacketID != uint16(i+1) {
							t.Fatalf("got %s, want PUBREC %d", show(a), i+1)
						}
						p.say(ack(packet.TypePubrel, uint16(i+1)))
						if a := want[*packet.Ack](p); a.Kind != packet.TypePubcomp || a.PacketID != uint16(i+1) {
							t.Fatalf("got %s, want PUBCOMP %d", show(a), i+1)
						}
					}
				}
				for i := range 3 {
					m := sub.expect("a/b", fmt.Sprint(i), qos)
					if m.Dup || m.Retain {
						t.Errorf("got %s, want neither dup nor retain", show(m))
					}
				}
				sub.silent()
				p.say(&packet.Pingreq{})
				want[*packet.Pingresp](p)
				p.say(&packet.Disconnect{})
				if !p.isClosed() {
					t.Error("connection is open after DISCONNECT")
				}
				if got := w.e.Stats().Connections.Count; got != 1 {
					t.Errorf("connections: got %d, want 1", got)
				}
				s, _ := w.e.Session("sub")
				if s.Inflight != 0 || s.Delivered != 3 {
					t.Errorf("session: got inflight %d delivered %d, want 0 and 3", s.Inflight, s.Delivered)
				}
			})
		}
	}
}

// Bytes may come in any pieces.
func TestPieces(t *testing.T) {
	for size := 1; size < 40; size++ {
		w := newWorld(t)
		p := w.connect(packet.V5, "p")
		p.subscribe("t", 1)
		var buf []byte
		for i := range 5 {
			buf = pub("t", fmt.Sprint("payload ", i), 1, uint16(i+1)).Append(buf, p.v)
			buf = (&packet.Pingreq{}).Append(buf, p.v)
		}
		for len(buf) > 0 {
			n := min(size, len(buf))
			p.raw(buf[:n])
			buf = buf[n:]
		}
		pubs, pings := 0, 0
		for m := p.next(); m != nil; m = p.next() {
			switch m := m.(type) {
			case *packet.Publish:
				if string(m.Payload) != fmt.Sprint("payload ", pubs) {
					t.Fatalf("size %d: got %s as number %d", size, show(m), pubs)
				}
				pubs++
			case *packet.Pingresp:
				pings++
			}
		}
		if pubs != 5 || pings != 5 {
			t.Fatalf("size %d: got %d publications and %d pings, want 5 and 5", size, pubs, pings)
		}
	}
}

func TestKeepAlive(t *testing.T) {
	w := newWorld(t)
	p := w.connect(packet.V5, "c", func(c *packet.Connect) { c.KeepAlive = 10 })
	for range 5 {
		w.pass(9 * time.Second)
		p.say(&packet.Pingreq{})
		want[*packet.Pingresp](p)
	}
	w.pass(14 * time.Second)
	p.silent()
	w.pass(2 * time.Second)
	if d := want[*packet.Disconnect](p); d.Code != packet.KeepAliveTimeout {
		t.Errorf("got %v, want 0x8D", d.Code)
	}
	idle := w.dial(packet.V311)
	w.pass(16 * time.Second)
	if !idle.isClosed() {
		t.Error("connection without CONNECT is open after the idle timeout")
	}
}
