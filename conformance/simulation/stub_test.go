package simulation

import (
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/cluster"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/simnet"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// In these tests, a session moves from a to b, and a message from c passes through the stub.

// stallProtocol stops what one node sends to some others in one protocol.
func (w *world) stallProtocol(purpose cluster.Purpose, sender *machine, receivers ...*machine) {
	w.noteFault("%s: stall of %s to %s", sender, purpose, receivers)
	w.Impair(simnet.Path{CutIf: func(port uint16) bool { return w.purposeOf(port) == purpose }}, func(from, to netip.Addr) bool {
		return from == sender.IP && slices.ContainsFunc(receivers, func(m *machine) bool { return m.IP == to })
	})
}

// The subscriber acknowledges nothing before its move, so its subscription has not reached the last retained message yet.
func TestRetainedMessagePrecedesForwardedOne(t *testing.T) {
	const topics = 100
	last := catalogTopic(topics - 1)
	hello := packet.Connect{Version: packet.V311, ClientID: "s"}
	// The first message is late on its way to the stub, so the second one reaches b first.
	overtake := func(w *world, a, b, c *machine, p client) []string {
		w.stallProtocol(cluster.Link, c, a)
		p.publish(last, 1, "forwarded")
		w.connectMute(b, hello)
		time.Sleep(rushTime / 2)
		p.publish(last, 1, "direct")
		return []string{"retained", "forwarded", "direct"}
	}
	for name, move := range map[string]func(w *world, a, b, c *machine, p client) (want []string){
		"before the cut": func(w *world, _, b, c *machine, p client) []string {
			w.stallProtocol(cluster.Link, b, c)
			w.connectMute(b, hello)
			p.publish(last, 1, "forwarded")
			return []string{"retained", "forwarded"}
		},
		"behind a direct message": overtake,
		"behind a direct message that precedes the old queue": func(w *world, a, b, c *machine, p client) []string {
			delay := func(port uint16) time.Duration {
				if w.purposeOf(port) == cluster.Link {
					return rushTime
				}
				return 0
			}
			w.Impair(simnet.Path{Delay: delay}, func(from, to netip.Addr) bool { return from == a.IP && to == b.IP })
			return overtake(w, a, b, c, p)
		},
	} {
		t.Run(name, func(t *testing.T) {
			runCluster(t, 1, nil, func(w *world) {
				a, b, c := w.leaderFirst()
				p := w.connect(c, "p", true)
				for i := range topics {
					testkit.Must(w.t, p.Publish(catalogTopic(i), 1, true, "retained"))
				}
				time.Sleep(spreadTime)
				testkit.Must(w.t, w.connectMute(a, hello).Send(&packet.Subscribe{PacketID: 1, Filters: []packet.Subscription{{Filter: "catalog/#", QoS: 1}}}))
				time.Sleep(spreadTime)
				want := move(w, a, b, c, p)
				time.Sleep(rushTime)
				w.Heal()

				s := w.connect(b, "s", false)
				var got []string
				for range topics + len(want) - 1 {
					m, err := s.Message()
					testkit.Must(w.t, err)
					if m.Topic == last {
						got = append(got, m.Payload)
					}
				}
				if !slices.Equal(got, want) {
					w.t.Errorf("got %v, want %v", got, want)
				}
				w.collect(0, s)
			})
		})
	}
}

func TestForwardedQoS0IsNotRepeatedAfterCrash(t *testing.T) {
	runCluster(t, 1, nil, func(w *world) {
		a, b, c := w.leaderFirst()
		p := w.connect(c, "p", true)
		w.connect(a, "s", false).subscribe("t", 1)
		w.stallProtocol(cluster.Link, b, c)
		s := w.connect(b, "s", false)
		time.Sleep(rushTime)
		w.stallProtocol(cluster.Replica, b, a, c)
		p.publish("t", 0, "once")
		s.want("t", "once")
		b.kill()
		w.Heal()
		time.Sleep(serviceBounds[crashed].failover)
		w.collect(0, w.connect(a, "s", false))
	})
}
