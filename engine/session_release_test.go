package engine_test

import (
	"slices"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// A client that has received a QoS 2 message needs its PUBREL, even if the message is dropped afterward. A crash can return such a
// delivery from the window to the queue.
func TestDroppedDeliveryIsReleased(t *testing.T) {
	moveOffline := func(m *testCluster, s *movingClient) {
		for !s.enter(1, receiveOne) {
			m.pass(time.Second)
		}
		s.giveUp()
		m.atRest()
	}
	limitQueue := func(t *testing.T, w *world, messages int) {
		z, _ := w.e.Zone("external")
		z.MaxQueueLen = messages
		testkit.Must(t, w.e.SetZone("external", z))
	}
	// Each history returns the session's home node.
	histories := map[string]func(*testCluster, *movingClient) int{
		"crash":          func(*testCluster, *movingClient) int { return 0 },
		"two crashes":    func(m *testCluster, _ *movingClient) int { m.restart(0); return 0 },
		"move":           func(m *testCluster, s *movingClient) int { moveOffline(m, s); return 1 },
		"move and crash": func(m *testCluster, s *movingClient) int { moveOffline(m, s); m.restart(1); return 1 },
	}
	drops := map[string]struct {
		offline func(*testing.T, *world)
		connect func(*packet.Connect)
	}{
		"denied":     {offline: func(_ *testing.T, w *world) { w.tighten(onlyNews, w.now().Add(time.Second)) }},
		"full queue": {offline: func(t *testing.T, w *world) { limitQueue(t, w, 1); w.send("from/p") }},
		"full store": {offline: func(t *testing.T, w *world) { limitQueue(t, w, 100); engine.DropQueue(w.e, "s") }},
		"too large":  {connect: func(c *packet.Connect) { c.MaximumPacketSize = 200 }},
	}
	for history, happen := range histories {
		for name, drop := range drops {
			t.Run(history+", "+name, func(t *testing.T) {
				paged(t, 2, 16<<20, "from/p", func(t *testing.T, m *testCluster, s, p *movingClient) {
					p.mixed, p.padding = true, 200
					p.publishMany(40)
					s.enter(0)
					for range 4 { // the window advances by its QoS 1 deliveries, whose ends are not committed
						s.work()
					}
					if !s.held[7] {
						t.Fatalf("got the QoS 2 deliveries %v, want one beyond the first window", s.held)
					}
					m.crash(0, 0)
					m.back(0)
					m.pageOutAll()
					home := happen(m, s)
					m.pageOutAll()
					m.nodes[home].wantOnDisk("s", 30)

					var changes []func(*packet.Connect)
					if drop.offline != nil {
						drop.offline(t, m.nodes[home])
					} else {
						changes = append(changes, drop.connect)
					}
					for !s.enter(home, changes...) {
						m.pass(time.Second)
					}
					if name == "denied" { // those messages go only once they have blocked an allowed one
						s.subscribe("news/1", 1)
						m.nodes[home].send("news/1")
					}
					m.until("end of the queue", func() bool {
						s.work()
						m.pass(100 * time.Millisecond)
						info, _ := s.of.Session("s")
						return info.QueueLen+info.Inflight == 0
					})
					if slices.Contains(s.got, "p:8") {
						t.Errorf("got %q, want the queue to be dropped", s.got)
					}
					if len(s.held) > 0 {
						t.Errorf("the client still awaits the release of %v", s.held)
					}
				})
			})
		}
	}
}

func receiveOne(c *packet.Connect) { c.ReceiveMaximum = 1 }

// restart crashes a node whose records are all committed, and starts it again.
func (m *testCluster) restart(i int) {
	m.nodes[i].commit()
	m.crash(i, 0)
	m.back(i)
}

func (m *testCluster) pageOutAll() {
	for _, w := range m.nodes {
		w.commit()
		engine.PageOutAll(w.e)
		w.commit()
	}
}
