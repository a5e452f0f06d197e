package mqtt

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/wire"
)

// TestAcksEchoPacketID goes through every exchange with unusual identifiers.
func TestAcksEchoPacketID(t *testing.T) {
	both(t, in311("MQTT-2.3.1-6", "MQTT-3.3.4-1", "MQTT-4.3.2-2", "MQTT-4.3.3-2"),
		in5("MQTT-2.2.1-5", "MQTT-3.3.4-1", "MQTT-4.3.2-4", "MQTT-4.3.3-8", "MQTT-4.3.3-11", "MQTT-3.4.2-1", "MQTT-3.5.2-1", "MQTT-3.7.2-1", "MQTT-2.2.2-1"),
		func(t *testing.T, v wire.Version) {
			c, topic := shared(t).connect(t, wire.Session{V: v}), unique()
			c.subscribe(topic, 0)
			for _, id := range []uint16{1, 2, 255, 256, 32768, 65535} {
				for qos := range byte(3) {
					// publish compares the identifiers of PUBACK, PUBREC and PUBCOMP.
					if ack := c.publish(wire.Publish{Topic: topic, Payload: "x", QoS: qos, ID: id}); ack != nil && ack.Code != 0 {
						t.Errorf("QoS %d: got %s, want code 0", qos, ack)
					}
					c.Receive(topic, "x")
				}
			}
			c.Ping() // QoS 0 was answered by nothing
		})
}

// TestNoMatchingSubscribers: 5.0 may tell the publisher that nobody listens.
func TestNoMatchingSubscribers(t *testing.T) {
	only5(t, "MQTT-3.4.2-1", "MQTT-3.5.2-1")
	c := shared(t).connect(t, wire.Session{V: wire.V5})
	for qos := byte(1); qos < 3; qos++ {
		if ack := c.publish(wire.Publish{Topic: unique(), Payload: "x", QoS: qos}); ack.Code != 0 && ack.Code != 0x10 {
			t.Errorf("QoS %d: got %s, want code 0x00 or 0x10", qos, ack)
		}
	}
}

// TestIncomingDupIsNotPassedOn publishes with DUP 1.
func TestIncomingDupIsNotPassedOn(t *testing.T) {
	both(t, in311("MQTT-3.3.1-3"), in5("MQTT-3.3.1-3"), func(t *testing.T, v wire.Version) {
		c, topic := shared(t).connect(t, wire.Session{V: v}), unique()
		c.subscribe(topic, 2)
		for qos := byte(1); qos < 3; qos++ {
			c.publish(wire.Publish{Topic: topic, Payload: "dup", QoS: qos, Dup: true})
			if p := c.Receive(topic, "dup"); p.Dup {
				t.Errorf("QoS %d: DUP was passed on", qos)
			}
		}
	})
}

// TestQoS1ReceiverTakesRepeatAsNew repeats a PUBLISH after its PUBACK.
func TestQoS1ReceiverTakesRepeatAsNew(t *testing.T) {
	both(t, in311("MQTT-4.3.2-2"), in5("MQTT-4.3.2-5"), func(t *testing.T, v wire.Version) {
		c, topic := shared(t).connect(t, wire.Session{V: v}), unique()
		c.subscribe(topic, 1)
		for i, dup := range []bool{false, true, false, true} {
			c.publish(wire.Publish{Topic: topic, Payload: fmt.Sprint(i), QoS: 1, ID: 5, Dup: dup})
			c.Receive(topic, fmt.Sprint(i))
		}
		c.silent(c)
	})
}

// TestQoS2ReceiverDeliversOnce repeats PUBLISH and PUBREL, on one connection
// and after a reconnect.
func TestQoS2ReceiverDeliversOnce(t *testing.T) {
	both(t, in311("MQTT-4.3.3-2", "MQTT-2.3.1-3"), in5("MQTT-4.3.3-8", "MQTT-4.3.3-10", "MQTT-4.3.3-11", "MQTT-4.3.3-12", "MQTT-3.7.2-1"),
		func(t *testing.T, v wire.Version) {
			topic := unique()
			sub := shared(t).connect(t, wire.Session{V: v})
			sub.subscribe(topic, 2)
			s := wire.Session{V: v, ID: unique(), Persist: true}
			c := shared(t).connect(t, s)
			again := wire.Publish{Topic: topic, Payload: "once", QoS: 2, ID: 5}
			want := func(typ byte, codes ...byte) {
				t.Helper()
				if p := c.Read(); p.Type != typ || p.ID != 5 || !slices.Contains(append(codes, 0), p.Code) {
					t.Fatalf("got %s, want %s for packet 5", p, wire.TypeNames[typ])
				}
			}
			c.Write(again.Bytes(v))
			want(wire.TypePubrec, 0x10)
			again.Dup = true
			c.Write(again.Bytes(v))
			want(wire.TypePubrec, 0x10)
			c.Drop()
			c = shared(t).connect(t, s)
			if !c.Connack.Present {
				t.Fatal("no session present")
			}
			c.Write(again.Bytes(v))
			want(wire.TypePubrec, 0x10)
			c.Write(wire.AckBytes(v, wire.TypePubrel, 5, 0, nil))
			want(wire.TypePubcomp)
			c.Write(wire.AckBytes(v, wire.TypePubrel, 5, 0, nil)) // a repeat, as after a lost PUBCOMP
			want(wire.TypePubcomp, 0x92)
			sub.Receive(topic, "once")
			sub.silent(c)
			again.Payload = "new"
			again.Dup = false
			c.publish(again)
			sub.Receive(topic, "new")
		})
}

// TestReleaseOfUnknownID is answered with PUBCOMP 0x92 in 5.0.
func TestReleaseOfUnknownID(t *testing.T) {
	both(t, in311("MQTT-4.3.3-2"), in5("MQTT-3.7.2-1", "MQTT-4.3.3-11"), func(t *testing.T, v wire.Version) {
		c := shared(t).connect(t, wire.Session{V: v})
		if comp := c.Release(4711); v == wire.V5 && comp.Code != 0x92 {
			t.Errorf("got %s, want code 0x92", comp)
		}
	})
}

// TestAcksOfUnknownIDsDoNoHarm sends acknowledgements of what was never sent.
func TestAcksOfUnknownIDsDoNoHarm(t *testing.T) {
	both(t, in311("MQTT-7.0.0-2"), in5("MQTT-3.6.2-1"), func(t *testing.T, v wire.Version) {
		c, topic := shared(t).connect(t, wire.Session{V: v}), unique()
		c.Write(wire.AckBytes(v, wire.TypePuback, 4711, 0, nil))
		c.Write(wire.AckBytes(v, wire.TypePubcomp, 4711, 0, nil))
		c.Ping()
		if v == wire.V5 {
			c.Write(wire.AckBytes(v, wire.TypePubrec, 4711, 0, nil))
			if rel := c.Expect(wire.TypePubrel); rel.ID != 4711 || rel.Code != 0x92 {
				t.Errorf("PUBREC of an unknown packet: got %s, want PUBREL 0x92", rel)
			}
			c.Reply(wire.TypePubcomp, 4711, 0)
		}
		c.subscribe(topic, 1)
		c.send(topic, "works", 1)
		c.Receive(topic, "works")
	})
}

// TestQoS1SenderHoldsUntilPuback: not acknowledged, the message comes again on
// the next connection with its packet id and DUP 1; acknowledged, never again.
func TestQoS1SenderHoldsUntilPuback(t *testing.T) {
	both(t, in311("MQTT-4.3.2-1", "MQTT-4.4.0-1", "MQTT-3.3.1-1", "MQTT-2.3.1-4", "MQTT-4.1.0-1"),
		in5("MQTT-4.3.2-1", "MQTT-4.3.2-2", "MQTT-4.3.2-3", "MQTT-4.4.0-1", "MQTT-3.3.1-1", "MQTT-2.2.1-4"), func(t *testing.T, v wire.Version) {
			topic := unique()
			s := wire.Session{V: v, ID: unique(), Persist: true}
			c, pub := shared(t).connect(t, s), shared(t).connect(t, wire.Session{V: v})
			c.subscribe(topic, 1)
			pub.send(topic, "x", 1)
			first := c.Message(topic, "x")
			if first.QoS != 1 || first.Dup {
				t.Fatalf("first delivery: %s, want QoS 1, DUP 0", first)
			}
			for range 2 {
				c.Drop()
				c = shared(t).connect(t, s)
				again := c.Message(topic, "x")
				if again.ID != first.ID || !again.Dup || again.QoS != 1 {
					t.Fatalf("re-delivery: %s, want packet id %d, DUP 1, QoS 1", again, first.ID)
				}
			}
			c.Reply(wire.TypePuback, first.ID, 0)
			c.Ping()
			c.Drop()
			c = shared(t).connect(t, s)
			c.silent(pub)
		})
}

// TestQoS2SenderSteps breaks the connection after each step.
func TestQoS2SenderSteps(t *testing.T) {
	both(t, in311("MQTT-4.3.3-1", "MQTT-4.4.0-1", "MQTT-3.3.1-1", "MQTT-2.3.1-6", "MQTT-2.3.1-4"),
		in5("MQTT-4.3.3-1", "MQTT-4.3.3-2", "MQTT-4.3.3-3", "MQTT-4.3.3-4", "MQTT-4.3.3-5", "MQTT-4.3.3-6", "MQTT-4.4.0-1", "MQTT-3.3.1-1", "MQTT-3.6.2-1", "MQTT-2.2.1-5"),
		func(t *testing.T, v wire.Version) {
			topic := unique()
			s := wire.Session{V: v, ID: unique(), Persist: true}
			c, pub := shared(t).connect(t, s), shared(t).connect(t, wire.Session{V: v})
			c.subscribe(topic, 2)
			pub.send(topic, "x", 2)
			first := c.Message(topic, "x")
			if first.QoS != 2 || first.Dup {
				t.Fatalf("first delivery: %s, want QoS 2, DUP 0", first)
			}
			c.Drop()
			c = shared(t).connect(t, s)
			if again := c.Message(topic, "x"); again.ID != first.ID || !again.Dup || again.QoS != 2 {
				t.Fatalf("re-delivery: %s, want packet id %d, DUP 1, QoS 2", again, first.ID)
			}
			c.Reply(wire.TypePubrec, first.ID, 0)
			if rel := c.Expect(wire.TypePubrel); rel.ID != first.ID || rel.Code != 0 {
				t.Fatalf("got %s, want PUBREL for packet %d", rel, first.ID)
			}
			for range 2 {
				c.Drop()
				c = shared(t).connect(t, s)
				// No PUBLISH again: the PUBREL only.
				if rel := c.Read(); rel.Type != wire.TypePubrel || rel.ID != first.ID {
					t.Fatalf("after PUBREC and reconnect: got %s, want PUBREL for packet %d", rel, first.ID)
				}
			}
			c.Reply(wire.TypePubcomp, first.ID, 0)
			c.Ping()
			c.Drop()
			c = shared(t).connect(t, s)
			c.Ping()
			c.silent(pub)
		})
}

// TestPubrecRepeated: the PUBREL comes for each PUBREC.
func TestPubrecRepeated(t *testing.T) {
	both(t, in311("MQTT-4.3.3-1"), in5("MQTT-4.3.3-4", "MQTT-3.6.2-1"), func(t *testing.T, v wire.Version) {
		c, topic := shared(t).connect(t, wire.Session{V: v}), unique()
		c.subscribe(topic, 2)
		c.send(topic, "x", 2)
		p := c.Message(topic, "x")
		for range 2 {
			c.Reply(wire.TypePubrec, p.ID, 0)
			if rel := c.Expect(wire.TypePubrel); rel.ID != p.ID {
				t.Errorf("got %s, want PUBREL for packet %d", rel, p.ID)
			}
		}
		c.Reply(wire.TypePubcomp, p.ID, 0)
		c.silent(c)
	})
}

// TestNegativeAckEndsDelivery: 0x80 and above in PUBACK or PUBREC.
func TestNegativeAckEndsDelivery(t *testing.T) {
	only5(t, "MQTT-4.4.0-2")
	topic := unique()
	s := wire.Session{V: wire.V5, ID: unique(), Persist: true, Props: wire.Props{wire.Num(wire.PropReceiveMaximum, 2)}}
	c, pub := shared(t).connect(t, s), shared(t).connect(t, wire.Session{V: wire.V5})
	c.subscribe(topic, 2)
	pub.send(topic, "one", 1)
	pub.send(topic, "two", 2)
	pub.send(topic, "three", 1)
	one, two := c.Message(topic, "one"), c.Message(topic, "two")
	c.Reply(wire.TypePuback, one.ID, 0x97)
	c.Reply(wire.TypePubrec, two.ID, 0x83)
	three := c.Message(topic, "three") // the negative acks gave quota back, and no PUBREL came
	c.Reply(wire.TypePuback, three.ID, 0)
	c.Ping()
	c.Drop()
	c = shared(t).connect(t, s)
	c.Ping()
	c.silent(pub)
}

// TestNoResendOnLiveConnection sets a short retry interval and shows that 5.0
// never uses it, and that older versions repeat with the same id and DUP 1.
func TestNoResendOnLiveConnection(t *testing.T) {
	both(t, in311("MQTT-3.3.1-1", "MQTT-2.3.1-4", "MQTT-4.3.2-1"), in5("MQTT-4.4.0-1"), func(t *testing.T, v wire.Version) {
		simulateTime(t, func(t *testing.T) {
			b := startBroker(t, map[string]string{"zone.external.retry_interval": "1s"})
			topic := unique()
			c, pub := b.connect(t, wire.Session{V: v}), b.connect(t, wire.Session{V: v})
			c.subscribe(topic, 2)
			pub.send(topic, "x", 1)
			first := c.Message(topic, "x")
			for start := time.Now(); time.Since(start) < 2500*time.Millisecond; {
				c.Write(wire.PingBytes())
				for p := c.Read(); p.Type != wire.TypePingresp; p = c.Read() {
					if v == wire.V5 {
						t.Fatalf("got %s on a live connection", p)
					}
					if p.Type != wire.TypePublish || p.ID != first.ID || !p.Dup || p.Payload != "x" {
						t.Fatalf("got %s, want the PUBLISH of packet %d with DUP 1", p, first.ID)
					}
				}
				time.Sleep(50 * time.Millisecond) // the interval is the subject of this test
			}
			c.Reply(wire.TypePuback, first.ID, 0)
		})
	})
}

// TestBrokerPacketIDs lets the broker go once round its identifiers while one
// message stays unacknowledged: its identifier is never used for another.
func TestBrokerPacketIDs(t *testing.T) {
	both(t, in311("MQTT-2.3.1-4", "MQTT-2.3.1-1"), in5("MQTT-2.2.1-4", "MQTT-4.3.2-1", "MQTT-4.3.3-1"), func(t *testing.T, v wire.Version) {
		topic := unique()
		c, pub := shared(t).connect(t, wire.Session{V: v}), shared(t).connect(t, wire.Session{V: v})
		c.subscribe(topic, 2)
		pub.send(topic, "held", 1)
		held := c.Message(topic, "held")
		msg := wire.Publish{Topic: topic, Payload: "x", QoS: 1}
		const batch, rounds = 16, 65600 / 16
		for range rounds {
			var out []byte
			for range batch {
				if msg.ID++; msg.ID == 0 {
					msg.ID = 1
				}
				out = append(out, msg.Bytes(v)...)
			}
			pub.Write(out)
			out = out[:0]
			for range batch {
				p := c.Expect(wire.TypePublish) // wire.Client compares with what is in flight
				for v == wire.V311 && p.ID == held.ID && p.Dup {
					p = c.Expect(wire.TypePublish) // re-sent on a live connection, as 3.1.1 allows
				}
				if p.Topic != topic || p.Payload != "x" {
					t.Fatalf("got %q on %q, want %q on %q", p.Payload, p.Topic, "x", topic)
				}
				delete(c.Unacked, p.ID)
				out = append(out, wire.AckBytes(v, wire.TypePuback, p.ID, 0, nil)...)
			}
			c.Write(out)
			for range batch {
				pub.Expect(wire.TypePuback)
			}
		}
		c.Reply(wire.TypePuback, held.ID, 0)
		c.silent(pub)
	})
}

// TestOrder publishes a long run at each QoS to several kinds of subscriber.
func TestOrder(t *testing.T) {
	both(t, in311("MQTT-4.6.0-5", "MQTT-4.6.0-6"), in5("MQTT-4.6.0-5", "MQTT-4.6.0-6"), func(t *testing.T, v wire.Version) {
		for qos := range byte(3) {
			t.Run(fmt.Sprint("QoS ", qos), func(t *testing.T) {
				t.Parallel()
				base := unique()
				topic := base + "/x"
				pub := shared(t).connect(t, wire.Session{V: v})
				var subs []*conn
				for _, f := range []string{topic, base + "/+", base + "/#"} {
					c := shared(t).connect(t, wire.Session{V: v})
					c.subscribe(f, 2)
					subs = append(subs, c)
				}
				const n, chunk = 200, 10
				for i := 0; i < n; i += chunk {
					for j := i; j < i+chunk; j++ {
						pub.Write(wire.Publish{Topic: topic, Payload: fmt.Sprint(j), QoS: qos, ID: uint16(j + 1)}.Bytes(v))
					}
					for j := i; j < i+chunk; j++ {
						switch qos {
						case 1:
							pub.Expect(wire.TypePuback)
						case 2:
							pub.Release(pub.Expect(wire.TypePubrec).ID)
						}
					}
				}
				for _, c := range subs {
					for i := range n {
						c.Receive(topic, fmt.Sprint(i))
					}
				}
			})
		}
	})
}

// TestResendOrder: unacknowledged messages come again in their first order,
// and what was queued behind them after that.
func TestResendOrder(t *testing.T) {
	both(t, in311("MQTT-4.6.0-1", "MQTT-4.6.0-6", "MQTT-4.4.0-1"), in5("MQTT-4.6.0-5", "MQTT-4.4.0-1"), func(t *testing.T, v wire.Version) {
		for qos := byte(1); qos < 3; qos++ {
			topic := unique()
			s := wire.Session{V: v, ID: unique(), Persist: true}
			c, pub := shared(t).connect(t, s), shared(t).connect(t, wire.Session{V: v})
			c.subscribe(topic, qos)
			ids := map[int]uint16{}
			for i := range 8 {
				pub.send(topic, fmt.Sprint(i), qos)
				ids[i] = c.Message(topic, fmt.Sprint(i)).ID
			}
			c.disconnect() // the broker has ended the connection before it closes: what follows is queued
			for i := 8; i < 16; i++ {
				pub.send(topic, fmt.Sprint(i), qos)
			}
			c = shared(t).connect(t, s)
			var got []*wire.Packet
			for i := range 8 {
				p := c.Message(topic, fmt.Sprint(i))
				if p.ID != ids[i] || !p.Dup {
					t.Errorf("QoS %d: message %d came again with packet id %d, DUP %v, want %d, DUP 1", qos, i, p.ID, p.Dup, ids[i])
				}
				got = append(got, p)
			}
			for i := 8; i < 16; i++ {
				p := c.Message(topic, fmt.Sprint(i))
				if p.Dup {
					t.Errorf("QoS %d: first delivery of message %d has DUP 1", qos, i)
				}
				got = append(got, p)
			}
			for _, p := range got {
				c.Ack(p)
			}
			c.silent(pub)
		}
	})
}

// TestPubrelOrder: PUBRELs go in the order of the PUBRECs.
func TestPubrelOrder(t *testing.T) {
	both(t, in311("MQTT-4.6.0-4", "MQTT-4.6.0-6"), in5("MQTT-4.3.3-4"), func(t *testing.T, v wire.Version) {
		topic := unique()
		c, pub := shared(t).connect(t, wire.Session{V: v}), shared(t).connect(t, wire.Session{V: v})
		c.subscribe(topic, 2)
		var ids []uint16
		for i := range 6 {
			pub.send(topic, fmt.Sprint(i), 2)
			ids = append(ids, c.Message(topic, fmt.Sprint(i)).ID)
		}
		var out []byte
		for _, id := range ids {
			out = append(out, wire.AckBytes(v, wire.TypePubrec, id, 0, nil)...)
		}
		c.Write(out)
		for _, id := range ids {
			if rel := c.Read(); rel.Type != wire.TypePubrel || rel.ID != id {
				t.Fatalf("got %s, want PUBREL for packet %d", rel, id)
			}
		}
		for _, id := range ids {
			c.Reply(wire.TypePubcomp, id, 0)
		}
		c.silent(pub)
	})
}

// TestOrderBehindQueue: messages of QoS 0 that wait behind others in the queue
// of a session are not overtaken by later ones of their topic.
func TestOrderBehindQueue(t *testing.T) {
	both(t, in311("MQTT-4.6.0-5", "MQTT-4.6.0-6"), in5("MQTT-4.6.0-5", "MQTT-4.6.0-6"), func(t *testing.T, v wire.Version) {
		topic := unique()
		s := wire.Session{V: v, ID: unique(), Persist: true}
		c, pub := shared(t).connect(t, s), shared(t).connect(t, wire.Session{V: v})
		c.subscribe(topic, 2)
		c.disconnect()
		const n = 60 // more than the broker delivers unacknowledged
		for i := range n {
			pub.send(topic, fmt.Sprint(i), 1)
		}
		pub.send(topic, "first", 0)
		c = shared(t).connect(t, s)
		pub.send(topic, "second", 0)
		pub.send(topic, "third", 0)
		next, rest := 0, []string{"first", "second", "third"}
		for next < n || len(rest) > 0 {
			p := c.Expect(wire.TypePublish)
			c.Ack(p)
			switch {
			case p.QoS == 1 && p.Payload == fmt.Sprint(next):
				next++
			case p.QoS == 0 && len(rest) == 3 && p.Payload == "second":
				rest = rest[2:] // a broker need not keep QoS 0 for an offline client
			case p.QoS == 0 && len(rest) > 0 && p.Payload == rest[0]:
				rest = rest[1:]
			default:
				t.Fatalf("got %q at QoS %d, want %d at QoS 1 or one of %q at QoS 0", p.Payload, p.QoS, next, rest)
			}
		}
		c.silent(pub)
	})
}
