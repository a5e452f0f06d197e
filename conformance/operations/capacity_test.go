package operations

import (
	"fmt"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/clustertest"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/simcluster"
	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// Each listener takes 9 clients, so two nodes can serve those of three up to 6 each.
func TestClusterSaysWhatALossWouldLack(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		const metric = "lacewing_replication_failover_missing_connections"
		cl := clustertest.Simulated.StartReplicated(t, 3, 3, "listener.tcp.external.max_connections=9")
		cl.AwaitHealthy(cl.Nodes...) // a node learns from the next heartbeat that the others serve
		n, lost := cl.Nodes[0], cl.Nodes[2]
		awaitShortages := func(count int) {
			t.Helper()
			for _, n := range cl.Nodes {
				n.AwaitReplication(fmt.Sprint("there are ", count, " shortages"), func(r api.Replication) bool { return r.Shortages != nil && len(*r.Shortages) == count })
			}
		}
		for i := range 18 {
			cl.Nodes[i%3].Connect(fmt.Sprint("device", i), clustertest.Persistent)
		}
		awaitShortages(0)
		if out := n.MustCtl("cluster", "safe-to-stop"); strings.Contains(out, "warning") || n.Metric(metric) != "0" {
			t.Errorf("got %q and the metric %s at the threshold", out, n.Metric(metric))
		}

		extra := n.Connect("extra")
		awaitShortages(1)
		const shortage = "the listener mqtt:tcp external of the other nodes would refuse 1 of its clients"
		if out := n.MustCtl("cluster", "safe-to-stop"); !strings.Contains(out, "it is safe to stop") || !strings.Contains(out, shortage) || n.Metric(metric) != "1" {
			t.Errorf("got %q and the metric %s above the threshold", out, n.Metric(metric))
		}
		n.AwaitAlert("failover_shortage.*" + shortage)
		n.WantCtl(shortage, "checklist")
		extra.Leave()
		awaitShortages(0)
		n.AwaitNoAlert("failover_shortage")

		cl.Destroy(lost)
		for i := 2; i < 18; i += 3 {
			testkit.Eventually(t, "the device is accepted", func() bool {
				_, err := cl.Nodes[i%2].Dial(fmt.Sprint("device", i), clustertest.Persistent)
				return err == nil
			})
		}
		n.AwaitReplication("the answer is unknown with two nodes", func(r api.Replication) bool { return r.Shortages == nil })
	})
}
