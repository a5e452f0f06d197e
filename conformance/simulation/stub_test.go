package simulation

import (
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/cluster"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/simnet"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// In these tests, a session moves from a to b. The cut request does not reach c, whose messages therefore pass through the stub.

// stallProtocol stops what one node sends to some others in one protocol.
func (w *world) stallProtocol(purpose cluster.Purpose, sender *machine, receivers ...*machine) {
	w.noteFault("%s: stall of %s to %s", sender, purpose, receivers)
	w.impair(simnet.Path{CutIf: func(port uint16) bool { return w.purposeOf(port) == purpose }}, func(from, to netip.Addr) bool {
		return from == sender.ip && slices.ContainsFunc(receivers, func(m *machine) bool { return m.ip == to })
	})
}

func TestRetainedMessagePrecedesForwardedOne(t *testing.T) {
	runCluster(t, 1, nil, func(w *world) {
		a, b, c := w.leaderFirst()
		p := w.connect(c, "p", true)
		const topics, last = 100, "catalog/99"
		for i := range topics {
			testkit.Must(w.t, p.Publish(catalogTopic(i), 1, true, "old"))
		}
		time.Sleep(spreadTime)
		connectMute := func(m *machine) *testclient.Conn {
			socket, err := w.dial(m.address(mqttPort))
			testkit.Must(w.t, err)
			conn, err := testclient.Over(socket, packet.Connect{Version: packet.V311, ClientID: "s"})
			testkit.Must(w.t, err)
			return conn
		}
		testkit.Must(w.t, connectMute(a).Send(&packet.Subscribe{PacketID: 1, Filters: []packet.Subscription{{Filter: "catalog/#", QoS: 1}}}))
		time.Sleep(spreadTime)
		w.stallProtocol(cluster.Link, b, c)
		connectMute(b)
		p.publish(last, 1, "new")
		time.Sleep(rushTime)
		w.heal()

		s := w.connect(b, "s", false)
		var got []string
		for range topics + 1 {
			m, err := s.Message()
			testkit.Must(w.t, err)
			if m.Topic == last {
				got = append(got, m.Payload)
			}
		}
		if want := []string{"old", "new"}; !slices.Equal(got, want) {
			w.t.Errorf("got %v, want %v", got, want)
		}
	})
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
		w.heal()
		time.Sleep(serviceBounds[crashed].failover)
		w.collect(0, w.connect(a, "s", false))
	})
}
