package operations

import (
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/clustertest"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/simcluster"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestLastServingNodeIsNotDrained(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.StartUnreplicated(t, 3)
		last, failed, drained := cl.Nodes[0], cl.Nodes[1], cl.Nodes[2]
		for _, n := range cl.Nodes {
			n.AwaitProbe("/readyz", "ok")
		}
		drained.MustCtl("cluster", "drain")
		last.WantCtl("FAILED serving", "checklist")
		cl.Kill(failed)
		last.WantCtl("no other node serves clients", "cluster", "drain")
		last.WantCtl("no other node serves clients", "cluster", "leave")
		last.Connect("device")

		last.MustCtl("cluster", "drain", "--force")
		last.FollowAdvice(last.AwaitAlert("no_serving_node"))
		last.AwaitNoAlert("no_serving_node")
		last.Connect("device")
		cleared := last.MustCall("GET", "/api/v5/alarms?activated=false", nil)
		if !strings.Contains(string(cleared.Body), "no_serving_node") {
			t.Errorf("the cleared alarms are %s", cleared.Body)
		}
		testkit.Must(t, cl.Stop(last))
	})
}

func TestSimultaneousDrainsLeaveANode(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.StartUnreplicated(t, 3)
		for _, n := range cl.Nodes {
			n.AwaitProbe("/readyz", "ok")
		}
		var drains sync.WaitGroup
		for _, n := range cl.Nodes {
			drains.Go(func() { _, _ = n.Ctl("cluster", "drain") }) // any of them may be refused
		}
		drains.Wait()
		if !slices.ContainsFunc(cl.Nodes, (*clustertest.Node).IsReady) {
			t.Error("all nodes are drained")
		}
	})
}

func TestChecklistCoversEveryNode(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.StartReplicated(t, 3, 3)
		asked, other := cl.Nodes[0], cl.Nodes[1]
		for _, item := range []string{"cluster_size", "replication", "same_access", "serving"} {
			asked.AwaitCtl("passed "+item, "checklist")
		}
		other.MustCtl("plugins", "load", "auth_username")
		asked.WantCtl("FAILED same_access", "checklist")
		cl.Kill(other)
		asked.WantCtl(": 0 passed", "checklist")
		asked.WantCtl("UNKNOWN same_access", "checklist")
	})
}
