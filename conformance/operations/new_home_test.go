package operations

import (
	"sync"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/cluster"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/clustertest"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/simcluster"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/simnet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// This file tests that two of three machines serve although one of them got its home while another was down.

// forEachTrio runs a test with each machine of two servers and a tiebreaker in each part, and with three servers. returning is the node that gets
// a new home.
func forEachTrio(t *testing.T, test func(t *testing.T, cl *clustertest.Cluster, returning, second, third *clustertest.Node)) {
	for name, order := range map[string][3]int{"the tiebreaker returns": {2, 0, 1}, "the tiebreaker is second": {0, 2, 1}, "the tiebreaker is third": {0, 1, 2}} {
		simcluster.RunBubble(t, name, func(t *testing.T) {
			cl, _, _, _ := startPairAndTiebreaker(t)
			test(t, cl, cl.Nodes[order[0]], cl.Nodes[order[1]], cl.Nodes[order[2]])
		})
	}
	simcluster.RunBubble(t, "three servers", func(t *testing.T) {
		cl := clustertest.Simulated.StartReplicated(t, 3, 3)
		test(t, cl, cl.Nodes[0], cl.Nodes[1], cl.Nodes[2])
	})
}

func firstServer(nodes ...*clustertest.Node) *clustertest.Node {
	if nodes[0].IsTiebreaker() {
		return nodes[1]
	}
	return nodes[0]
}

// loseHome kills a node, and waits until the others have retired its home.
func loseHome(cl *clustertest.Cluster, n *clustertest.Node) {
	cl.Kill(n)
	for _, other := range cl.Others(n) {
		other.AwaitHomeCount(2)
	}
}

// wantService checks that the sessions have their messages, and that each server among the nodes acknowledges more.
func wantService(sessions *clustertest.OfflineSessions, nodes ...*clustertest.Node) {
	for _, n := range nodes {
		n.AwaitProbe("/readyz/role", "ok")
	}
	for _, n := range nodes {
		if !n.IsTiebreaker() {
			sessions.Publish(n, 3)
			sessions.Resume(n)
		}
	}
}

// pairUp gives returning a new home whose only other copy is on partner, because absent is down.
func pairUp(cl *clustertest.Cluster, returning, partner, absent *clustertest.Node) *clustertest.OfflineSessions {
	sessions := cl.NewOfflineSessions(firstServer(absent, partner), "news", 3)
	loseHome(cl, returning)
	cl.Kill(absent)
	cl.Start(returning)
	wantService(sessions, partner, returning)
	sessions.Publish(firstServer(returning, partner), 5)
	return sessions
}

func TestHomeWithTwoCopiesOutlivesEither(t *testing.T) {
	for _, part := range []string{"owner", "partner"} {
		t.Run("without the "+part, func(t *testing.T) {
			forEachTrio(t, func(t *testing.T, cl *clustertest.Cluster, owner, partner, absent *clustertest.Node) {
				sessions := pairUp(cl, owner, partner, absent)
				lost, survivor := partner, owner
				if part == "owner" {
					lost, survivor = owner, partner
				}
				cl.Kill(lost)
				cl.Start(absent)
				awaitCrash()
				wantService(sessions, survivor, absent)
				sessions.Publish(firstServer(survivor, absent), 5)
				cl.Start(lost)
				cl.AwaitCopies(3, cl.Nodes...)
				cl.AwaitHealthy(cl.Nodes...)
				cl.Destroy(survivor)
				awaitCrash()
				wantService(sessions, lost, absent)
			})
		})
	}
}

// awaitCrash lets the nodes notice a crash. Until then they are ready, and may still disconnect a client.
func awaitCrash() {
	time.Sleep(5 * time.Second) // simulated
}

// One of the two keeps running, and returns at various moments after the third node has started.
func TestHomeWithTwoCopiesIsPartitioned(t *testing.T) {
	for _, delay := range []time.Duration{time.Second, 8 * time.Second} {
		t.Run(delay.String(), func(t *testing.T) {
			forEachTrio(t, func(t *testing.T, cl *clustertest.Cluster, owner, partner, absent *clustertest.Node) {
				sessions := pairUp(cl, owner, partner, absent)
				cutBetween(cl, owner, partner, simnet.Path{Cut: true})
				cutBetween(cl, owner, absent, simnet.Path{Cut: true})
				cl.Start(absent)
				time.Sleep(delay) // simulated
				cl.Site.Heal()
				awaitCrash()
				cl.AwaitCopies(3, cl.Nodes...)
				cl.AwaitHealthy(cl.Nodes...)
				wantService(sessions, cl.Nodes...)
			})
		})
	}
}

// The new home cannot get copies, and one of the other nodes could have a link to it while the other could not.
func TestNobodyWaitsForAHomeWithoutCopies(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.New(t, 3)
		var journals sync.Map
		cl.Site.OnDial = func(port uint16, purpose cluster.Purpose) { journals.Store(port, purpose == cluster.Replica) }
		cl.Start(cl.Nodes...)
		cl.AwaitCopies(3, cl.Nodes...)
		returning, second, third := cl.Nodes[0], cl.Nodes[1], cl.Nodes[2]
		sessions := cl.NewOfflineSessions(second, "news", 3)
		loseHome(cl, returning)
		cl.Kill(third)
		cutBetween(cl, returning, second, simnet.Path{CutIf: func(port uint16) bool {
			isJournal, _ := journals.Load(port)
			return isJournal == true
		}})
		cl.Start(returning)
		testkit.Eventually(t, "the new home has a row", func() bool { return returning.HasLogged("copies placed") })
		cl.Kill(returning)
		cl.Site.Heal()
		cl.Start(third)
		awaitCrash()
		wantService(sessions, second, third)
		cl.NewOfflineSessions(third, "other", 3)
		cl.Start(returning)
		cl.AwaitCopies(3, cl.Nodes...)
		wantService(sessions, cl.Nodes...)
	})
}

func TestNewHomeIsPlacedAgain(t *testing.T) {
	for _, delay := range []time.Duration{0, 100 * time.Millisecond, 200 * time.Millisecond} {
		t.Run(delay.String(), func(t *testing.T) {
			forEachTrio(t, func(t *testing.T, cl *clustertest.Cluster, returning, lost, other *clustertest.Node) {
				sessions := cl.NewOfflineSessions(firstServer(lost, other), "news", 3)
				sessions.Publish(firstServer(lost, other), 5)
				loseHome(cl, returning)
				cl.Start(returning)
				testkit.Eventually(t, "the node has a new home", func() bool { return returning.HasLogged("starting with a new, empty home") })
				time.Sleep(delay) // simulated
				cl.Kill(lost)
				time.Sleep(20 * time.Second) // simulated
				wantService(sessions, returning, other)
			})
		})
	}
}
