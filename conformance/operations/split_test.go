package operations

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/clustertest"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/simcluster"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/simnet"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func recoverAlone(n *clustertest.Node) {
	n.AwaitCtl("is now a single-node cluster;", "cluster", "recover", "--force")
}

func TestRemovedNodeDoesNotRecover(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.StartUnreplicated(t, 3)
		n := cl.Nodes[2]
		cl.Kill(n)
		cl.Nodes[0].AwaitCtl("removed "+n.Name, "cluster", "force-leave", n.Name)
		time.Sleep(5 * time.Second) // simulated
		cl.Start(n)
		n.Running()
		for range 20 {
			n.WantCtl("a recovery would split it", "cluster", "recover", "--force")
			if alerts, _ := n.Alerts(); strings.Contains(alerts, "cluster recover") || strings.Contains(alerts, "cluster_split") {
				t.Fatalf("got the alerts %s", alerts)
			}
			time.Sleep(time.Second)
		}
		n.AwaitAlert("cluster_removed")
	})
}

func TestOldNodesReturnAfterRecovery(t *testing.T) {
	for _, remedy := range []string{"join", "undo"} {
		simcluster.RunBubble(t, remedy, func(t *testing.T) {
			cl := clustertest.Simulated.StartReplicated(t, 3, 3)
			recovered, old := cl.Nodes[0], cl.Nodes[1:]
			sessions := cl.NewOfflineSessions(old[0], "news", 2)
			sessions.Publish(old[0], 5)
			old[0].AwaitCaughtUp()
			cl.Kill(old...)
			recoverAlone(recovered)
			cl.Restart(recovered)
			cl.Start(old...)
			wantRetired := func() {
				for _, n := range old {
					n.Running()
					wantLogin(t, n, "nobody", packet.ServerUnavailable)
				}
				time.Sleep(30 * time.Second) // simulated
				for _, n := range old {
					n.WantCtl(`"retired"`, "status", "--json")
				}
			}
			wantRetired()
			recovered.AwaitNoAlert("cluster_split")
			old[0].WantCtl("stop all nodes of its cluster first", "cluster", "recover", "--undo")
			if remedy == "join" {
				joinTo(recovered, old...)
				cl.AwaitHealthy(cl.Nodes...)
			} else {
				cl.Kill(cl.Nodes...)
				cl.Start(old...)
				wantRetired()
				for _, n := range old {
					n.MustCtl("cluster", "recover", "--undo")
				}
				old[1].AwaitProbe("/readyz", "ok")
			}
			sessions.Resume(old[1])
		})
	}
}

func TestBothSidesReportASplit(t *testing.T) {
	for name, meanwhile := range map[string]func(cl *clustertest.Cluster){
		"old cluster runs": func(*clustertest.Cluster) {},
		"old cluster has removed the node": func(cl *clustertest.Cluster) {
			cl.Nodes[1].AwaitCtl("removed "+cl.Nodes[0].Name, "cluster", "force-leave", cl.Nodes[0].Name)
		},
		"both have recovered": func(cl *clustertest.Cluster) {
			cl.Kill(cl.Nodes[2])
			recoverAlone(cl.Nodes[1])
		},
	} {
		simcluster.RunBubble(t, name, func(t *testing.T) {
			cl := clustertest.Simulated.StartUnreplicated(t, 3)
			recovered := cl.Nodes[0]
			cl.Site.SetPaths(recovered.Machine, simnet.Path{Cut: true})
			recoverAlone(recovered)
			recovered.AddUser("own")
			meanwhile(cl)
			cl.Site.SetPaths(recovered.Machine, simnet.Path{})
			time.Sleep(30 * time.Second) // simulated
			for _, n := range cl.Nodes[:2] {
				n.AwaitAlert("cluster_split")
				if !n.IsReady() || n.HasUser("own") != (n == recovered) {
					t.Errorf("%s does not serve its own cluster any more", n.Name)
				}
			}
			cl.Kill(cl.Nodes[2])
			time.Sleep(30 * time.Second)
			if status := cl.Nodes[1].MustCtl("status", "--json"); strings.Contains(status, `"retired"`) {
				t.Errorf("a running node has retired when it lost its leader: %s", status)
			}
			cl.Kill(cl.Nodes[1])
			recovered.AwaitNoAlert("cluster_split")
		})
	}
}

func TestNodesExchangeTheirNames(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.StartUnreplicated(t, 3)
		a, b := cl.Nodes[1], cl.Nodes[2]
		want := map[string]string{a.Running().Store().NodeID(): b.Name, b.Running().Store().NodeID(): a.Name}
		testkit.Must(t, cl.Stop(a))
		testkit.Must(t, cl.Stop(b))
		cl.Nodes[0].AwaitAlert("node_away")
		a.Set("node.name=" + b.Name)
		b.Set("node.name=" + a.Name)
		cl.Start(a, b)
		cl.Nodes[0].AwaitStatus("the records have the new names", func(s api.ClusterStatus) bool {
			return want[s.Members[1].Id] == s.Members[1].Name && want[s.Members[2].Id] == s.Members[2].Name
		})
		cl.Nodes[0].AwaitNoAlert("node_away")
	})
}

func TestOldClusterServesBesideTheRecoveredNode(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.StartReplicated(t, 3, 3)
		recovered := cl.Nodes[2]
		old := cl.Others(recovered)
		for _, n := range old {
			cl.Kill(n)
		}
		recoverAlone(recovered)
		testkit.Must(t, cl.Stop(recovered))
		cl.Start(old...)
		old[0].AwaitLeader()
		cl.Start(recovered)
		time.Sleep(time.Minute) // simulated
		for _, n := range cl.Nodes {
			n.AwaitAlert("cluster_split")
			for i := range 12 { // some of these IDs belong to each node's part of the registry
				id := fmt.Sprint(n.Name, i)
				if !n.Admits(id, clustertest.Persistent) {
					t.Fatalf("%s does not admit the client %s", n.Name, id)
				}
			}
			n.NewSubscriber("reader"+n.Name, "news")
			n.AwaitNoAlert("subscriptions_refused")
		}
	})
}
