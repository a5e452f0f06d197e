package operations

import (
	"testing"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/clustertest"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/simcluster"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestNodesTakeTurnsToStop(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := startSupervised(t)
		first, second := cl.Nodes[0], cl.Nodes[1]
		cl.Terminate(first, second)
		testkit.Eventually(t, "one node has stopped", func() bool { return first.HasLogged("msg=stopped") || second.HasLogged("msg=stopped") })
		if !first.HasLogged("msg=stopped") {
			first, second = second, first
		}
		testkit.Must(t, cl.Stop(first))
		testkit.Eventually(t, "the other node waits, and has seen the first one down", func() bool {
			return second.HasLogged("delaying the shutdown") && second.HasLogged("node is down")
		})
		if second.HasLogged("msg=stopping") {
			t.Fatal("two of three nodes have stopped")
		}
		cl.Start(first)
		testkit.Must(t, cl.Stop(second))
	})
}

func TestWholeClusterStopsWithoutWaiting(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := startSupervised(t)
		cl.Terminate(cl.Nodes...)
		for _, n := range cl.Nodes {
			testkit.Must(t, cl.Stop(n))
			if n.HasLogged("has expired") {
				t.Errorf("%s has waited although all nodes were told to stop", n.Name)
			}
		}
	})
}

// startSupervised starts three nodes that would wait for their turn to stop for longer than a test does.
func startSupervised(t *testing.T) *clustertest.Cluster {
	cl := clustertest.Simulated.New(t, 3, "cluster.stop_wait=3m", "cluster.start_wait=", "cluster.heartbeat=")
	for _, n := range cl.Nodes {
		n.Machine.Supervised = true
	}
	cl.Start(cl.Nodes...)
	for _, n := range cl.Nodes {
		testkit.Eventually(t, "the node has started", func() bool { return n.HasLogged("Lacewing started") })
	}
	return cl
}
