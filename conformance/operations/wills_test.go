package operations

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/clustertest"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/simcluster"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// The other nodes publish each will of a crashed node once, and that node does not repeat them when it returns.
func TestWillsAfterACrash(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.StartUnreplicated(t, 3)
		got := &clustertest.Inbox{}
		s := got.Collect(cl.Nodes[1].Connect("watcher", clustertest.PersistentV311))
		testkit.Must(t, s.Subscribe("wills/#", 1))
		dead := cl.Nodes[0]
		var want []string
		for i := range 40 {
			text := fmt.Sprint("will", i)
			want = append(want, text)
			dead.Connect(text, func(m *packet.Connect) {
				m.Will = &packet.Will{Topic: "wills/x", Payload: []byte(text), QoS: 1}
				if i%2 == 0 {
					m.SessionExpiry = 3600
				}
				if i%4 == 0 {
					m.Will.Delay = 1
				}
			})
		}
		dead.Connect("moved", func(m *packet.Connect) {
			m.Will = &packet.Will{Topic: "wills/x", Payload: []byte("moved")}
			m.Will.Delay = 3600
			m.SessionExpiry = 7200
		})
		testkit.Eventually(t, "the reports are delivered", func() bool { return dead.Metric("lacewing_registry_outbox") == "0" })
		cl.Kill(dead)
		killed := time.Now()
		testkit.Eventually(t, "all wills", func() bool { return got.Has(want...) })
		t.Logf("%d wills %v after the death of their node", len(want), time.Since(killed).Round(time.Millisecond))
		cl.Start(dead)
		cl.AwaitMembers(3, cl.Nodes...)
		cl.AwaitRegistry(cl.Nodes...)
		last := dead.Connect("marker", func(m *packet.Connect) { m.Will = &packet.Will{Topic: "wills/x", Payload: []byte("marker"), QoS: 1} })
		last.Close() // its will follows those that the node had still to publish
		testkit.Eventually(t, "the marker", func() bool { return got.Has("marker") })
		for _, text := range want {
			if n := got.Count(text); n != 1 {
				t.Errorf("%s: %d times", text, n)
			}
		}
		if n := got.Count("moved"); n != 0 {
			t.Errorf("a will before its time: %d times", n)
		}
	})
}

// A node that shuts down gracefully publishes its wills itself, and the others do not repeat them.
func TestWillsAfterAGracefulShutdown(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl, got, want := startWithWills(t, 20)
		testkit.Must(t, cl.Stop(cl.Nodes[0]))
		testkit.Eventually(t, "the others mark it down", func() bool {
			return strings.Contains(cl.Nodes[1].Log.String()+cl.Nodes[2].Log.String(), "node is marked down")
		})
		cl.Start(cl.Nodes[0])
		cl.AwaitMembers(3, cl.Nodes...)
		cl.AwaitRegistry(cl.Nodes...)
		testkit.Eventually(t, "all wills, with what the node had not sent when it stopped", func() bool { return got.Has(want...) })
		for _, text := range want {
			if n := got.Count(text); n != 1 {
				t.Errorf("%s: %d times", text, n)
			}
		}
	})
}

// A node restarts before it is marked down. Each will is published once, even if its session ended with the crash.
func TestWillsAfterAQuickRestart(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl, got, want := startWithWills(t, 30)
		testkit.Eventually(t, "the reports are delivered", func() bool { return cl.Nodes[0].Metric("lacewing_registry_outbox") == "0" })
		cl.Kill(cl.Nodes[0])
		cl.Start(cl.Nodes[0])
		cl.AwaitMembers(3, cl.Nodes...)
		cl.AwaitRegistry(cl.Nodes...)
		testkit.Eventually(t, "all wills", func() bool { return got.Has(want...) })
		last := cl.Nodes[0].Connect("marker", func(m *packet.Connect) { m.Will = &packet.Will{Topic: "wills/x", Payload: []byte("marker"), QoS: 1} })
		last.Close() // its will follows those that the node had still to publish
		testkit.Eventually(t, "the marker", func() bool { return got.Has("marker") })
		for _, text := range want {
			if n := got.Count(text); n != 1 {
				t.Errorf("%s: %d times", text, n)
			}
		}
	})
}

// startWithWills starts three nodes and connects n clients with wills to the first. Half of them have persistent
// sessions. It returns the wills that a client of the second node has seen, and those to expect.
func startWithWills(t *testing.T, n int) (cl *clustertest.Cluster, got *clustertest.Inbox, want []string) {
	cl = clustertest.Simulated.StartUnreplicated(t, 3)
	got = &clustertest.Inbox{}
	testkit.Must(t, got.Collect(cl.Nodes[1].Connect("watcher", clustertest.PersistentV311)).Subscribe("wills/#", 1))
	for i := range n {
		text := fmt.Sprint("will", i)
		want = append(want, text)
		cl.Nodes[0].Connect(text, func(m *packet.Connect) {
			m.Will = &packet.Will{Topic: "wills/x", Payload: []byte(text), QoS: 1}
			m.SessionExpiry = uint32(i%2) * 3600
		})
	}
	return cl, got, want
}
