package engine

import (
	"fmt"
	"math"
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// growth is work of which a client, or a caller of the API, chooses how much there is: begin prepares n of it and gives
// what does it.
type growth struct {
	name  string
	few   int // the usual size; ten times as much must not cost more for each
	begin func(w *world, b *Batch, n int) func()
}

var growths = []growth{
	{"subscribe", 4000, func(w *world, b *Batch, n int) func() {
		c := w.bare(b, "c")
		in := subscribeMany(n, "site/%d/state", 0)
		return func() { c.turn(b, in) }
	}},
	{"unsubscribe", 4000, func(w *world, b *Batch, n int) func() {
		c := w.bare(b, "c")
		c.turn(b, subscribeMany(n, "site/%d/state", 0))
		in := unsubscribeMany(n, "site/%d/state")
		return func() { c.turn(b, in) }
	}},
	{"unsubscribe while retained messages are due", 4000, func(w *world, b *Batch, n int) func() {
		w.retain(b, 1, "other/%d")
		c := w.bare(b, "c")
		c.turn(b, subscribeMany(n, "site/%d/state", 0))
		in := unsubscribeMany(n, "site/%d/state")
		return func() { c.turn(b, in) }
	}},
	{"end with subscriptions", 4000, func(w *world, b *Batch, n int) func() {
		c := w.bare(b, "c")
		c.turn(b, subscribeMany(n, "site/%d/state", 0))
		return func() {
			c.Closed(b, nil)
			b.Flush()
			w.e.workers.wg.Wait()
		}
	}},
	{"groups of one filter come and go", 2000, func(w *world, b *Batch, n int) func() {
		c := w.bare(b, "c")
		in, out := subscribeMany(n, "$share/g%d/t", 0), unsubscribeMany(n, "$share/g%d/t")
		return func() {
			c.turn(b, in)
			c.turn(b, out)
		}
	}},
	{"members of a group come and go", 2000, func(w *world, b *Batch, n int) func() {
		return func() {
			conns := make([]*Conn, n)
			for i := range conns {
				conns[i] = w.bare(b, fmt.Sprint("c", i), subscription("$share/g/t", 0))
			}
			for _, c := range conns {
				c.Closed(b, nil)
			}
			b.Flush()
		}
	}},
	{"filters with identifiers that overlap", 1000, func(w *world, b *Batch, n int) func() {
		c := w.bareV5(b, "c", 65535)
		p := &packet.Subscribe{PacketID: 1, SubscriptionID: 7}
		for i := range n { // each bit says whether a level is a wildcard
			f := []byte("a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a")
			for j := range 16 {
				if i>>j&1 != 0 {
					f[2*j] = '+'
				}
			}
			p.Filters = append(p.Filters, packet.Subscription{Filter: string(f)})
		}
		c.turn(b, p.Append(nil, packet.V5))
		pu := w.bare(b, "p")
		in := pub("a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a", "x", 0, 0).Append(nil, packet.V311)
		return func() { pu.turn(b, in) }
	}},
	{"acknowledged last to first", 3000, func(w *world, b *Batch, n int) func() {
		c := w.bareV5(b, "c", 65535)
		c.turn(b, subscription("t", 1).Append(nil, packet.V5))
		publishMany(w, b, n, 1)
		return func() { c.turn(b, acksBack(packet.TypePuback, n)) }
	}},
	{"repeated to a client that takes few, acknowledged out of order", 3000, func(w *world, b *Batch, n int) func() {
		c := w.bareV5(b, "c", 65535)
		c.turn(b, subscription("t", 1).Append(nil, packet.V5))
		publishMany(w, b, n, 1)
		c.Closed(b, nil)
		b.Flush()
		c = w.bareV5(b, "c", uint16(n/2))
		return func() { // the first stays open until the end
			for id := 2; id <= n; id++ {
				c.turn(b, packet.AppendAck(nil, packet.V5, packet.TypePuback, uint16(id), 0))
			}
			c.turn(b, packet.AppendAck(nil, packet.V5, packet.TypePuback, 1, 0))
		}
	}},
	{"repeated to a client that takes small ones only", 3000, func(w *world, b *Batch, n int) func() {
		c := w.bareV5(b, "c", 65535)
		c.turn(b, subscription("t", 1).Append(nil, packet.V5))
		pu := w.bare(b, "p")
		for i := range n {
			body := "small"
			if i >= n/2 {
				body = string(make([]byte, 200))
			}
			pu.turn(b, pub("t", body, 1, 1).Append(nil, packet.V311))
		}
		c.Closed(b, nil)
		b.Flush()
		return func() { w.bareV5(b, "c", 65535, func(p *packet.Connect) { p.MaximumPacketSize = 100 }) }
	}},
	{"released last to first", 3000, func(w *world, b *Batch, n int) func() {
		pu := w.bare(b, "p")
		for i := range n {
			pu.turn(b, pub("t", "x", 2, uint16(i+1)).Append(nil, packet.V311))
		}
		return func() { pu.turn(b, acksBack(packet.TypePubrel, n)) }
	}},
	{"clients that take many retained messages", 1000, func(w *world, b *Batch, n int) func() {
		w.retain(b, 1000, "r/%d")
		conns := make([]*Conn, n)
		for i := range conns {
			conns[i] = w.bare(b, fmt.Sprint("c", i))
		}
		in := subscription("r/#", 0).Append(nil, packet.V311)
		return func() {
			for _, c := range conns {
				c.Feed(b, in)
			}
			for b.FlushRound() {
			}
		}
	}},
	{"pages of retained messages", 10_000, func(w *world, b *Batch, n int) func() {
		w.retain(b, n, "r/%d")
		return func() {
			for i := 0; i < n; i += 100 {
				if rows, _ := w.e.Retained(i, 100); len(rows) != 100 {
					w.t.Fatalf("%d rows", len(rows))
				}
			}
		}
	}},
	{"pages of subscriptions", 10_000, func(w *world, b *Batch, n int) func() {
		w.bare(b, "c").turn(b, subscribeMany(n, "site/%d/state", 0))
		return func() {
			for i := 0; i < n; i += 100 {
				if rows, _ := w.e.Subscriptions(i, 100); len(rows) != 100 {
					w.t.Fatalf("%d rows", len(rows))
				}
			}
		}
	}},
	{"user properties", 1000, func(w *world, b *Batch, n int) func() {
		w.bareV5(b, "c", 65535).turn(b, subscription("t", 0).Append(nil, packet.V5))
		pu := w.bareV5(b, "p", 65535)
		m := pub("t", "x", 0, 0)
		for i := range n {
			m.Properties = packet.Properties(m.Properties).AddUser(fmt.Sprint("k", i), "v")
		}
		in := m.Append(nil, packet.V5)
		return func() { pu.turn(b, in) }
	}},
	{"topic aliases", 3000, func(w *world, b *Batch, n int) func() {
		pu := w.bareV5(b, "p", 65535)
		var in []byte
		for i := range n {
			m := pub(fmt.Sprint("t/", i), "x", 0, 0)
			m.TopicAlias = uint16(i + 1)
			in = m.Append(in, packet.V5)
		}
		return func() { pu.turn(b, in) }
	}},
	{"topics of one client", 3000, func(w *world, b *Batch, n int) func() {
		w.e.AddAuthorizer("a", 1, allowAll{})
		pu := w.bare(b, "p")
		var in []byte
		for i := range n {
			in = pub(fmt.Sprint("t/", i), "x", 0, 0).Append(in, packet.V311)
		}
		return func() { pu.turn(b, in) }
	}},
	{"subscriptions change while messages come", 1000, func(w *world, b *Batch, n int) func() {
		// A topic that many had by two filters, before.
		conns := make([]*Conn, n)
		for i := range conns {
			conns[i] = w.bare(b, fmt.Sprint("c", i), subscription("big", 0), subscription("+", 0))
		}
		pu := w.bare(b, "p")
		pu.turn(b, pub("big", "x", 0, 0).Append(nil, packet.V311))
		for _, c := range conns {
			c.Closed(b, nil)
		}
		b.Flush()
		c := w.bare(b, "c", subscription("small", 0), subscription("sm/#", 0), subscription("+", 0))
		in := append(subscription("x", 0).Append(nil, packet.V311), pub("small", "x", 0, 0).Append(nil, packet.V311)...)
		return func() {
			for range n {
				c.turn(b, in)
			}
		}
	}},
	{"wills", 2000, func(w *world, b *Batch, n int) func() {
		conns := make([]*Conn, n)
		for i := range conns {
			conns[i] = w.bareV5(b, fmt.Sprint("c", i), 65535, func(p *packet.Connect) {
				p.Will = &packet.Will{Topic: fmt.Sprint("will/", i), Payload: []byte("x"), Retain: true}
			})
		}
		return func() {
			for _, c := range conns {
				c.Closed(b, nil)
			}
			b.Flush()
		}
	}},
	{"queue of messages that expire", 3000, func(w *world, b *Batch, n int) func() {
		c := w.bareV5(b, "c", 65535, persistent)
		c.turn(b, subscription("t", 1).Append(nil, packet.V5))
		c.Closed(b, nil)
		pu := w.bareV5(b, "p", 65535)
		for i := range n {
			m := pub("t", "x", 1, 1)
			m.HasExpiry, m.Expiry = true, uint32(1+i%100)
			pu.turn(b, m.Append(nil, packet.V5))
		}
		return func() { w.pass(2 * time.Minute) }
	}},
}

// spent gives the time that has gone by since some moment.
var spent = func() time.Duration { return time.Since(started) }

var started = time.Now()

type allowAll struct{}

func (allowAll) Authorize(*ClientInfo, Action, string) Verdict { return Allow }

// BenchmarkGrowth is what one element of such work costs at the usual size and at ten times that: the two figures
// should be near each other.
func BenchmarkGrowth(b *testing.B) {
	for _, g := range growths {
		for _, n := range []int{g.few, 10 * g.few} {
			b.Run(fmt.Sprintf("%s/%d", g.name, n), func(b *testing.B) {
				best := time.Duration(math.MaxInt64)
				for b.Loop() {
					w := newWorld(b, zone(func(z *Zone) {
						z.MaxInflight, z.MaxQueueLen, z.MaxAwaitingRel, z.MaxPacketSize, z.MaxTopicLevels = 0, 0, 0, 0, 0
						z.MaxTopicAlias = 65535
					}), settings(func(s *Settings) { s.MaxOutput = 1 << 30 }))
					do := g.begin(w, w.e.NewBatch(), n)
					begin := spent()
					do()
					best = min(best, spent()-begin)
				}
				b.ReportMetric(0, "ns/op")
				b.ReportMetric(float64(best.Nanoseconds())/float64(n), "ns/element")
			})
		}
	}
}

// turn feeds c with packets and ends the round.
func (c *Conn) turn(b *Batch, in []byte) {
	c.Feed(b, in)
	b.Flush()
	b.e.workers.wg.Wait() // see Conn.apart
}

// bareV5 is bare for a client of 5.0 that takes so many messages at a time.
func (w *world) bareV5(b *Batch, id string, receive uint16, change ...func(*packet.Connect)) *Conn {
	c, err := w.l.Accept(ConnInfo{Peer: netip.MustParseAddrPort("10.0.0.1:1")}, &sink{})
	if err != nil {
		w.t.Fatal(err)
	}
	p := &packet.Connect{Version: packet.V5, ClientID: id, ReceiveMaximum: receive, SessionExpiry: 3600}
	for _, f := range change {
		f(p)
	}
	c.turn(b, p.Append(nil, 0))
	return c
}

// retain publishes n retained messages.
func (w *world) retain(b *Batch, n int, topic string) {
	pu := w.bare(b, "retainer")
	for i := range n {
		m := pub(fmt.Sprintf(topic, i), "x", 0, 0)
		m.Retain = true
		pu.turn(b, m.Append(nil, packet.V311))
	}
}

func subscribeMany(n int, filter string, qos packet.QoS) []byte {
	p := &packet.Subscribe{PacketID: 1}
	for i := range n {
		p.Filters = append(p.Filters, packet.Subscription{Filter: fmt.Sprintf(filter, i), QoS: qos})
	}
	return p.Append(nil, packet.V311)
}

// unsubscribeMany takes back what subscribeMany asks for, in another order.
func unsubscribeMany(n int, filter string) []byte {
	p := &packet.Unsubscribe{PacketID: 1}
	for i := range n {
		p.Filters = append(p.Filters, fmt.Sprintf(filter, i))
	}
	rand.New(rand.NewPCG(1, 2)).Shuffle(n, func(i, j int) { p.Filters[i], p.Filters[j] = p.Filters[j], p.Filters[i] })
	return p.Append(nil, packet.V311)
}

// publishMany publishes n messages to t.
func publishMany(w *world, b *Batch, n int, qos packet.QoS) {
	pu := w.bare(b, "p")
	for range n {
		pu.turn(b, pub("t", "x", qos, 1).Append(nil, packet.V311))
	}
}

// acksBack acknowledges n messages, the last one first.
func acksBack(kind packet.Type, n int) []byte {
	var acks [][]byte
	for i := range n {
		acks = append(acks, packet.AppendAck(nil, packet.V311, kind, uint16(i+1), 0))
	}
	slices.Reverse(acks)
	return slices.Concat(acks...)
}
