//go:build linux && integration

package processes

import (
	"fmt"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/clustertest"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// TestAdoptionWaitsForMemory follows the advice to give a node more memory.
func TestAdoptionWaitsForMemory(t *testing.T) {
	cl := startWithLargeHome(t)
	lost, rest := cl.Nodes[0], cl.Nodes[1:]
	sessions := cl.NewOfflineSessions(lost, "news", 1)
	sessions.Publish(lost, 5)
	for _, n := range rest { // heartbeats carry the size of a home
		awaitNewHeartbeat(t, n, lost)
	}
	cl.Destroy(lost)
	rest[0].AwaitAlert("adoption_stalled.*node.memory_limit")
	for _, n := range rest {
		if n.HasLogged("adopting the sessions") {
			t.Fatalf("%s has adopted a home for which it has no memory", n.Name)
		}
	}
	cl.Stop(rest[0])
	rest[0].Settings["node.memory_limit"] = "1GB"
	cl.Start(rest[0])
	sessions.Resume(rest[0])
	rest[0].AwaitNoAlert("adoption_stalled")
}

// TestNewClientsDuringStalledAdoption restarts both survivors, so that only their copies know the lost node's clients.
func TestNewClientsDuringStalledAdoption(t *testing.T) {
	cl := startWithLargeHome(t)
	lost, rest := cl.Nodes[0], cl.Nodes[1:]
	sessions := cl.NewOfflineSessions(lost, "news", 3)
	sessions.Publish(lost, 5)
	cl.Kill(cl.Nodes...)
	for _, n := range rest {
		n.Settings["cluster.replication.restart_grace"] = "0"
	}
	cl.Start(rest...)
	rest[0].AwaitAlert("adoption_stalled.*node.memory_limit")

	for i, n := range rest {
		fresh := cl.NewOfflineSessions(n, fmt.Sprint("fresh", i), 5)
		fresh.Publish(n, 2)
		fresh.Resume(n)
	}
	for _, w := range sessions.Subscribers {
		if w.Reconnect(rest[0]) == nil {
			t.Fatalf("%s is accepted without its session", w.ID)
		}
	}
	cl.Start(lost)
	sessions.Resume(rest[0])
}

// startWithLargeHome starts three nodes, of which the first has a home that does not fit the memory of the others.
func startWithLargeHome(t *testing.T) *clustertest.Cluster {
	t.Helper()
	t.Parallel()
	cl := clustertest.Processes.New(t, 3, "cluster.start_wait=10s", "node.memory_limit=64MB")
	for _, n := range cl.Nodes {
		n.Env = []string{testkit.DefaultGC}
	}
	large := cl.Nodes[0]
	large.Settings["node.memory_limit"] = "1GB"
	large.Settings["store.queue_memory"] = "0" // a queue that has moved to disk needs no memory on the adopter
	cl.Start(cl.Nodes...)
	cl.AwaitCopies(3, cl.Nodes...)
	fillQueue(t, cl, large)
	return cl
}

// fillQueue queues 50 MB for an offline session.
func fillQueue(t *testing.T, cl *clustertest.Cluster, n *clustertest.Node) {
	t.Helper()
	cl.NewOfflineSessions(n, "backlog", 1)
	sent := 0
	testkit.Eventually(t, "the queue is filled", func() bool {
		c := n.Connect("filler")
		defer c.Leave()
		// On a busy machine, this much data can delay the heartbeats until the journal loses its quorum for a moment.
		for sent < 100 && c.Publish("backlog", 1, false, strings.Repeat("x", 512<<10)) == nil {
			sent++
		}
		return sent == 100
	})
}

// awaitNewHeartbeat waits until peer has answered a heartbeat that n has sent after the call. Each answer changes the round trip, and
// the first may be to an earlier heartbeat.
func awaitNewHeartbeat(t *testing.T, n, peer *clustertest.Node) {
	t.Helper()
	roundTrips := map[float64]bool{}
	testkit.Eventually(t, peer.Name+" answers two heartbeats of "+n.Name, func() bool {
		s, _ := n.Status() // it has no members after an error
		for _, m := range s.Members {
			if m.Name == peer.Name && m.Network != nil && m.Network.RoundTripMs != nil {
				roundTrips[*m.Network.RoundTripMs] = true
			}
		}
		return len(roundTrips) > 2
	})
}
