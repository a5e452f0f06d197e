package operations

import (
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/clustertest"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/simcluster"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// Each operation begins while another node is delaying the acknowledgment of a message.
func TestOnlyOrdinaryMessagesFollowALongAckDelay(t *testing.T) {
	type step struct {
		name string
		took time.Duration
	}
	measure := func(delay string) (steps []step) {
		simcluster.Bubble(t, func(t *testing.T) {
			cl := clustertest.Simulated.StartReplicated(t, 3, 3, "store.ack_delay="+delay)
			from, to := cl.Nodes[0], cl.Nodes[1]
			backEnd := to.Connect("back end", clustertest.Persistent)
			testkit.Must(t, backEnd.Subscribe("readings", 1))
			device := from.Connect("device", clustertest.Persistent)
			queued := func() (n int) {
				for _, l := range from.Running().Engine().Links() {
					n += l.Queue
				}
				return n
			}
			awaitAcknowledgment := func() {
				for queued() > 0 {
					time.Sleep(time.Millisecond) // simulated
				}
			}
			publish := func(qos packet.QoS) {
				testkit.Must(t, device.Publish("readings", qos, false, "x"))
				_, err := backEnd.Message()
				testkit.Must(t, err)
			}
			after := func(qos packet.QoS, name string, f func()) {
				if name != "ordinary" { // the store follows the delay from its second commit on
					publish(1)
					awaitAcknowledgment()
				}
				publish(qos)
				begin := time.Now()
				f()
				steps = append(steps, step{name, time.Since(begin)})
			}
			for range 8 { // pings end some of these waits early
				after(1, "ordinary", awaitAcknowledgment)
			}
			after(2, "QoS 2", awaitAcknowledgment)
			after(1, "subscription", func() { testkit.Must(t, device.Subscribe("commands", 1)) })
			browser := from.Connect("browser")
			after(1, "subscription of a clean session", func() { testkit.Must(t, browser.Subscribe("news", 0)) })
			after(1, "backup", func() {
				var peers []string
				for _, l := range from.Running().Engine().Links() {
					peers = append(peers, l.Peer)
				}
				testkit.Must(t, from.Running().Engine().FlushLinks(t.Context(), peers))
			})
			for _, next := range []*clustertest.Node{cl.Nodes[2], cl.Nodes[0], cl.Nodes[2]} {
				after(1, "move", func() {
					device.Leave()
					device = next.Connect("device", clustertest.Persistent)
				})
				from = next
			}
			after(1, "drain", func() {
				from.MustCall("POST", "/api/node/cluster/drain", nil)
				from.AwaitDrained()
			})
			from = cl.Nodes[0]
			device = from.Connect("device", clustertest.Persistent)
			after(1, "shutdown", func() { testkit.Must(t, cl.Stop(to)) })
		})
		return steps
	}
	usual, long := measure("20ms"), measure("1s")
	var longest time.Duration
	for i, s := range long {
		if s.name == "ordinary" {
			longest = max(longest, s.took)
		} else if s.took > usual[i].took+engine.LinkAckDelay {
			t.Errorf("%s took %v, but %v with the default delay", s.name, s.took, usual[i].took)
		}
	}
	if longest < 10*engine.LinkAckDelay {
		t.Errorf("an ordinary message was acknowledged after at most %v", longest)
	}
}

// Without a handover, nothing else ends the delay before the links close.
func TestALongAckDelayRepeatsNoMessageAfterAGracefulRestart(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.StartReplicated(t, 3, 3, "store.ack_delay=1s", "cluster.handover_timeout=0s")
		from, to := cl.Nodes[0], cl.Nodes[1]
		backEnd := to.Connect("back end", clustertest.Persistent)
		testkit.Must(t, backEnd.Subscribe("readings", 1))
		device, sent := from.Connect("device"), 0
		publish := func() {
			sent++
			testkit.Must(t, device.Publish("readings", 1, false, strconv.Itoa(sent)))
			m, err := backEnd.Message()
			testkit.Must(t, err)
			if string(m.Payload) != strconv.Itoa(sent) {
				t.Fatalf("got message %s instead of %d", m.Payload, sent)
			}
		}
		isDelayed := func() bool {
			publish()
			time.Sleep(2 * engine.LinkAckDelay) // simulated
			return slices.ContainsFunc(from.Running().Engine().Links(), func(l engine.LinkInfo) bool { return l.Queue > 2 })
		}
		for range 3 { // a ping can end one of the waits early
			for limit := sent + 200; !isDelayed(); {
				if sent == limit {
					t.Fatal("no acknowledgment is delayed")
				}
			}
			cl.Restart(from)
			device = from.Connect("device")
			publish()
		}
	})
}
