package mqtt

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/wire"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// inbox is the receiver's side of a persistent client, as section 4.3 describes
// it: what it has taken, and the QoS 2 identifiers that wait for PUBREL. It
// outlives connections.
type inbox struct {
	t        *testing.T
	taken    map[string]int // last number taken from each publisher and QoS
	waiting  map[uint16]bool
	messages int
}

// take handles one packet of the broker, and acknowledges unless it is told
// that the connection is about to break.
func (in *inbox) take(c *conn, p *wire.Packet, silent bool) {
	in.t.Helper()
	switch p.Type {
	case wire.TypePubrel:
		delete(in.waiting, p.ID)
		if !silent {
			c.Reply(wire.TypePubcomp, p.ID, 0)
		}
		return
	case wire.TypePublish:
	default:
		in.t.Fatalf("got %s", p)
	}
	from, number := "", 0
	if _, err := fmt.Sscan(p.Payload, &from, &number); err != nil {
		in.t.Fatalf("payload %q: %v", p.Payload, err)
	}
	key := fmt.Sprint(from, " QoS ", p.QoS)
	switch last := in.taken[key]; {
	case p.QoS == 2 && in.waiting[p.ID]: // a repeat of what was taken
		if !p.Dup {
			in.t.Errorf("%s: message %d again without DUP", key, number)
		}
	case number == last+1:
		in.taken[key] = number
		in.messages++
	case p.QoS == 1 && p.Dup && number <= last: // QoS 1 may repeat
	default:
		in.t.Fatalf("%s: got message %d (DUP %v), want %d", key, number, p.Dup, last+1)
	}
	if p.QoS == 2 {
		in.waiting[p.ID] = true
	}
	switch {
	case silent:
	case p.QoS == 1:
		c.Reply(wire.TypePuback, p.ID, 0)
	case p.QoS == 2:
		c.Reply(wire.TypePubrec, p.ID, 0)
	}
}

// TestInterruptedDelivery lets several publishers send to a client whose
// connection breaks again and again, with and without its acknowledgements on
// their way: QoS 2 comes exactly once, QoS 1 at least once, both in order.
func TestInterruptedDelivery(t *testing.T) {
	both(t, in311("MQTT-4.6.0-1", "MQTT-4.6.0-6", "MQTT-4.4.0-1", "MQTT-4.3.2-1", "MQTT-4.3.3-1", "MQTT-4.1.0-1"),
		in5("MQTT-4.6.0-5", "MQTT-4.6.0-6", "MQTT-4.4.0-1", "MQTT-4.3.2-3", "MQTT-4.3.3-3", "MQTT-4.3.3-5", "MQTT-4.3.3-6", "MQTT-4.1.0-1"),
		func(t *testing.T, v wire.Version) {
			seed := testkit.RandomSeed(t)
			random := rand.New(rand.NewPCG(seed, 0))
			base := unique()
			s := wire.Session{V: v, ID: unique(), Persist: true}
			if v == wire.V5 {
				s.Props = wire.Props{wire.Num(wire.PropReceiveMaximum, 17), wire.Num(wire.PropSessionExpiry, 300), wire.Num(wire.PropTopicAliasMaximum, 2)}
			}
			c := shared(t).connect(t, s)
			c.subscribe(base+"/+", 2)
			const publishers, each = 3, 200
			var pubs []*conn
			for range publishers {
				pubs = append(pubs, shared(t).connect(t, wire.Session{V: v}))
			}
			in := &inbox{t: t, taken: map[string]int{}, waiting: map[uint16]bool{}}
			sent := 0
			for in.messages < 2*publishers*each {
				for burst := random.IntN(8); burst > 0 && sent < each; burst-- {
					sent++
					for i, pub := range pubs {
						topic, payload := fmt.Sprint(base, "/", i), fmt.Sprint("p", i, " ", sent)
						id := pub.PacketID()
						pub.Write(wire.Cat(wire.Publish{Topic: topic, Payload: payload, QoS: 1, ID: id}.Bytes(v),
							wire.Publish{Topic: topic, Payload: payload, QoS: 2, ID: id + 1000}.Bytes(v),
							wire.AckBytes(v, wire.TypePubrel, id+1000, 0, nil)))
						pub.Expect(wire.TypePuback)
						pub.Expect(wire.TypePubrec)
						pub.Expect(wire.TypePubcomp)
					}
				}
				for steps := random.IntN(40); steps > 0 && in.messages < 2*publishers*each; steps-- {
					if sent < each && in.messages == 2*publishers*sent {
						break // nothing more is certain to come
					}
					in.take(c, c.Read(), false)
				}
				if sent == each && random.IntN(3) > 0 || random.IntN(4) > 0 {
					continue
				}
				// The connection breaks: what the broker has sent is read or lost, the
				// acknowledgements are not sent.
				for range random.IntN(4) {
					if in.messages == 2*publishers*sent {
						break
					}
					in.take(c, c.Read(), true)
				}
				if random.IntN(2) == 0 {
					c.Net.Close()
				} // else the next connection takes over
				c = shared(t).connect(t, s)
				if !c.Connack.Present {
					t.Fatal("no session present")
				}
			}
			for len(in.waiting) > 0 {
				in.take(c, c.Read(), false)
			}
			// Repeats of QoS 1 may still be on their way, nothing else.
			marker := unique()
			c.subscribe(marker, 1)
			pubs[0].send(marker, "marker", 1)
			for {
				p := c.Expect(wire.TypePublish)
				if p.Topic == marker {
					break
				}
				if !strings.HasPrefix(p.Topic, base) || p.QoS != 1 {
					t.Fatalf("got %s after the last message", p)
				}
				in.take(c, p, false)
			}
		})
}

// TestShutdown: a broker that stops tells the clients of 5.0 and closes.
func TestShutdown(t *testing.T) {
	both(t, in311("MQTT-4.1.0-2"), in5("MQTT-3.14.2-1", "MQTT-3.14.4-2"), func(t *testing.T, v wire.Version) {
		b := ownBroker(t)
		c, silent := b.connect(t, wire.Session{V: v}), b.dial(t, v)
		c.Ping()
		if err := b.stop(); err != nil {
			t.Errorf("stop: %v", err)
		}
		if v == wire.V5 {
			if p := c.Read(); p.Type != wire.TypeDisconnect || p.Code != 0x8b {
				t.Errorf("got %s, want DISCONNECT 0x8B", p)
			}
		}
		c.closed()
		silent.closed()
	})
}
