//go:build linux && integration

package cluster

import (
	"net"
	"testing"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/clustertest"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// TestRollbackWithTiebreaker follows the manual: the servers go back to the previous release one at a time, and the tiebreaker last. It
// then upgrades in the opposite order.
func TestRollbackWithTiebreaker(t *testing.T) {
	testkit.SkipInMergeCheck(t)
	old, current := previous.build(t), command(t)
	cl := clustertest.Processes.StartWithTiebreaker(t, "cluster.heartbeat=1s")
	first, second, tiebreaker := cl.Nodes[0], cl.Nodes[1], cl.Nodes[2]
	sessions := cl.NewOfflineSessions(first, "news", 30)
	replace := func(n *clustertest.Node, program string) {
		t.Helper()
		sessions.Publish(first, 3)
		testkit.Must(t, cl.Stop(n))
		n.Program = program
		cl.Start(n)
		n.AwaitStarted()
		cl.AwaitCopies(3, cl.Nodes...)
		sessions.Resume(second)
		sessions.Resume(first)
		if _, err := net.Dial("tcp", tiebreaker.MQTT); err == nil {
			t.Fatal("the third node accepts connections")
		}
	}
	awaitShards := func(owned bool) {
		t.Helper()
		testkit.Eventually(t, "the shards are assigned", func() bool { return (tiebreaker.Metric("lacewing_registry_entries") != "0") == owned })
	}
	awaitShards(false)
	replace(first, old)
	awaitShards(true) // all members assign them as the previous release does
	replace(second, old)
	first.WantCtl("would serve clients", "cluster", "safe-to-stop")

	// The tiebreaker takes no sessions from a server that does not know its role.
	first.MustCtl("cluster", "drain")
	first.MustCtl("cluster", "drain", "--stop")
	cl.Kill(second)
	sessions.Resume(first)
	wantNone := func(metric string) {
		t.Helper()
		if got := tiebreaker.Metric(metric); got != "0" {
			t.Errorf("the tiebreaker's %s is %s", metric, got)
		}
	}
	wantNone("lacewing_replication_adoptions_total")
	wantNone("lacewing_registry_claims_total")
	cl.Start(second)
	cl.AwaitCopies(3, cl.Nodes...)

	testkit.Must(t, cl.Stop(tiebreaker))
	tiebreaker.Program = old
	cl.Start(tiebreaker)
	if code := cl.AwaitExit(tiebreaker); code == 0 || !tiebreaker.HasLogged("cluster.role: unknown key") {
		t.Fatalf("the previous release has exited with the code %d, want a refusal of the key", code)
	}
	tiebreaker.Set("cluster.role=", "listener.tcp.external=off")
	cl.Start(tiebreaker)
	cl.AwaitHealthy(cl.Nodes...)

	tiebreaker.Set(clustertest.Tiebreaker, "listener.tcp.external="+tiebreaker.MQTT)
	replace(tiebreaker, current)
	replace(second, current)
	replace(first, current)
	awaitShards(false)
}
