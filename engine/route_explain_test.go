package engine

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/internal/output"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// TestForeseeAgrees makes random clients, subscriptions and queues, asks what would become of a message at each client,
// publishes it, and looks at what has become of it.
func TestForeseeAgrees(t *testing.T) {
	filters := []string{"a/b", "a/+", "a/#", "#", "c", "+/b", "$share/g/a/b", "$share/h/#"}
	for seed := range uint64(60) {
		r := rand.New(rand.NewPCG(seed, 7))
		var lost []string // the drops of the message in hand, by client
		w := newWorld(t, zone(func(z *Zone) {
			z.MaxQueueLen, z.StoreQoS0, z.MaxInflight = r.IntN(4), r.IntN(2) == 0, r.IntN(3)
			z.IgnoreLoopDeliver, z.UpgradeQoS = r.IntN(8) == 0, r.IntN(8) == 0
			if r.IntN(2) == 0 {
				z.QueuePriorities = map[string]int{"a/b": 2, "c": 1}
			}
		}))
		payload := ""
		w.e.AddHooks("test", Hooks{DroppedFor: func(c ClientName, m *Message, reason string) {
			if string(m.Payload) == payload {
				lost = append(lost, c.ClientID)
			}
		}})
		var clients []*client
		for i := range 5 {
			v := versions[r.IntN(len(versions))]
			c := w.connect(v, fmt.Sprint("c", i), func(c *packet.Connect) {
				if r.IntN(3) > 0 {
					persistent(c)
				}
				if v == packet.V5 && r.IntN(3) == 0 {
					c.MaximumPacketSize = 20 + uint32(r.IntN(30))
				}
			})
			for range r.IntN(4) {
				f := filters[r.IntN(len(filters))]
				noLocal := v == packet.V5 && r.IntN(3) == 0 && f[0] != '$'
				c.subscribe(f, packet.QoS(r.IntN(3)), func(s *packet.Subscribe) {
					s.Filters[0].NoLocal = noLocal
					if v == packet.V5 && r.IntN(2) == 0 {
						s.SubscriptionID = uint32(r.IntN(100) + 1)
					}
				})
			}
			clients = append(clients, c)
		}
		publisher := clients[r.IntN(len(clients))]
		for _, c := range clients {
			if c != publisher && r.IntN(3) == 0 {
				c.hangUp()
			}
		}
		for round := range 12 {
			name := []string{"a/b", "a/c", "c", "x"}[r.IntN(4)]
			qos := packet.QoS(r.IntN(3))
			payload = fmt.Sprintf("%d-%0*d", round, r.IntN(30), 0)
			m := Message{Topic: name, QoS: qos, From: publisher.c.session.clientID, At: w.Now()}
			var told [5]Reach
			for i := range clients {
				told[i] = w.e.Foresee(&m, len(payload), false, fmt.Sprint("c", i), "")
			}
			lost = nil
			before := make([]int64, len(clients))
			had := func(i int) int64 { // messages that went out or into the queue
				s := w.e.sessionOf(fmt.Sprint("c", i))
				if s == nil {
					return 0
				}
				info := s.describe()
				if told[i].Fate == FateTooLarge { // it may wait for its turn to be dropped
					return info.Delivered
				}
				return info.Delivered + info.Enqueued
			}
			for i := range clients {
				before[i] = had(i)
			}
			publisher.say(pub(name, payload, qos, uint16(round+1)))
			if qos == 2 {
				publisher.say(ack(packet.TypePubrel, uint16(round+1)))
			}
			for i := range clients {
				gone := false
				for _, id := range lost {
					gone = gone || id == fmt.Sprint("c", i)
				}
				got := had(i) > before[i] && !gone
				if len(told[i].Groups) > 0 { // one of several gets it
					continue
				}
				if told[i].Fate.Gets() != got {
					t.Fatalf("seed %d round %d: %s of QoS %d for c%d: foreseen %d, has it %v (dropped for %v)", seed, round, name, qos, i, told[i].Fate, got, lost)
				}
			}
		}
	}
}

// Foresee must agree with write, which admits a large message if little output is pending.
func TestForeseeLargeMessageBehindShortOutput(t *testing.T) {
	e, err := New(Options{})
	if err != nil {
		t.Fatal(err)
	}
	b := e.borrowBatch()
	defer b.release()
	c := &Conn{ready: true, version: packet.V311, out: output.New()}
	c.out.Write([]byte("SUBACK"))
	b.fanout.begin(b, &Message{Topic: "t"}, false)
	defer b.fanout.end()
	if got := c.foresee(b, &b.fanout, &delivery{}, 0, 2<<20); got != FateSent {
		t.Errorf("got fate %d, want FateSent", got)
	}
}

// Foresee must agree with pick, which skips a node whose members are all offline.
func TestForeseeSkipsNodeWithoutConnectedMembers(t *testing.T) {
	local, remote := &sub{s: &Session{kind: kindClient}}, &sub{s: &Session{kind: kindLink}, offline: true}
	g := &shareGroup{node: &filterNode{}}
	for _, u := range []*sub{local, remote} {
		u.s.conn.Store(&Conn{})
		g.members.put(u, nil)
	}
	if got, _ := g.candidates(false, "", ""); len(got) != 1 || got[0].sub != local {
		t.Errorf("got %d candidates, want only the connected member", len(got))
	}
}
