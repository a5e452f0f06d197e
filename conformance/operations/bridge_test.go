package operations

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/clustertest"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/simcluster"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/simnet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// TestBridgeKeepsOrderWhenItsNodeLeaves publishes on two nodes while the third, which runs the bridge, restarts, drains or leaves. Its
// links are slow, so that messages are on their way to it, and its shutdown is long enough for a handover.
func TestBridgeKeepsOrderWhenItsNodeLeaves(t *testing.T) {
	const tookOver = "this node now runs the bridge"
	hasRunBridge := func(n *clustertest.Node) bool { return n.HasLogged(tookOver) }
	restart := func(t *testing.T, cl *clustertest.Cluster, holder *clustertest.Node) {
		testkit.Must(t, cl.Stop(holder))
		cl.Start(holder)
		holder.AwaitProbe("/readyz", "ok")
	}
	for name, leave := range map[string]func(*testing.T, *clustertest.Cluster, *clustertest.Node){
		"restart": restart,
		"restart with a backlog": func(t *testing.T, cl *clustertest.Cluster, holder *clustertest.Node) {
			holder.MustCtl("bridges", "stop", "hub")
			restart(t, cl, holder)
			holder.MustCtl("bridges", "start", "hub")
		},
		"removal": func(_ *testing.T, _ *clustertest.Cluster, holder *clustertest.Node) {
			holder.MustCtl("cluster", "leave")
			time.Sleep(3 * time.Second) // simulated
		},
		"drain": func(t *testing.T, cl *clustertest.Cluster, holder *clustertest.Node) {
			holder.MustCall("POST", "/api/node/cluster/drain", nil)
			time.Sleep(8 * time.Second) // simulated
			if !slices.ContainsFunc(cl.Others(holder), hasRunBridge) {
				t.Error("no other node has taken the bridge over")
			}
		},
	} {
		simcluster.RunBubble(t, name, func(t *testing.T) {
			cl := clustertest.Simulated.New(t, 4, "cluster.heartbeat=", "cluster.start_wait=10s")
			members, remote, recorder := startWithRemoteBroker(t, cl)
			cl.AwaitCopies(3, members...)
			members[0].MustCtl("bridges", "add", "hub", "address="+remote.MQTT, "forwards=up/#", "max_qos =1")
			members[0].AwaitCtl("running", "bridges", "list")
			holder := members[slices.IndexFunc(members, hasRunBridge)]
			holder.Connect("resident", clustertest.Persistent)
			others := cl.Others(holder)[:2]

			var publishing sync.WaitGroup
			var sent atomic.Int64
			var done atomic.Bool
			defer done.Store(true)
			for _, n := range others {
				client := n.Connect("sensor-" + n.Host)
				cl.Site.SetPath(n.Machine.IP, holder.Machine.IP, simnet.Path{Latency: 150 * time.Millisecond})
				publishing.Go(func() {
					for i := 0; !done.Load(); i++ {
						if err := client.Publish("up/"+n.Host, 1, false, fmt.Sprint(i)); err != nil {
							t.Error(err)
							return
						}
						sent.Add(1)
						time.Sleep(100 * time.Millisecond) // simulated
					}
				})
			}
			leave(t, cl, holder)
			done.Store(true)
			publishing.Wait()

			next := map[string]int{}
			for sent.Load() > 0 {
				m, err := recorder.Message()
				testkit.Must(t, err)
				number, err := strconv.Atoi(m.Payload)
				testkit.Must(t, err)
				if number > next[m.Topic] {
					t.Fatalf("%s: message %d has overtaken message %d", m.Topic, number, next[m.Topic])
				} else if number == next[m.Topic] { // QoS 1 allows repetitions
					next[m.Topic]++
					sent.Add(-1)
				}
			}
			if slices.ContainsFunc(members, func(n *clustertest.Node) bool { return n.HasLogged("out of order") }) {
				t.Error("a node has reported messages as out of order")
			}
		})
	}
}

func TestRunningBridgeForgetsTheLostQuorum(t *testing.T) {
	simcluster.RunBubble(t, "reconnect without a quorum", func(t *testing.T) {
		const waits = "the cluster has no quorum"
		cl := clustertest.Simulated.New(t, 4, "cluster.heartbeat=", "cluster.start_wait=10s", "cluster.replication.copies=1")
		members, remote, _ := startWithRemoteBroker(t, cl)
		cl.AwaitMembers(3, members...)
		members[0].MustCtl("bridges", "add", "hub", "address="+remote.MQTT, "forwards=up/#", "client_id=plant", "reconnect_interval=1s")
		members[0].AwaitCtl("running", "bridges", "list")
		holder := members[slices.IndexFunc(members, func(n *clustertest.Node) bool { return n.HasLogged("this node now runs the bridge") })]
		others := cl.Others(holder)[:2]
		for _, n := range others {
			cl.Kill(n)
		}
		holder.AwaitCtl("no quorum", "status")
		remote.MustCtl("clients", "kick", "plant")
		holder.AwaitCtl(waits, "bridges", "list")

		cl.Start(others...)
		testkit.Eventually(t, "the bridge runs without that error", func() bool {
			out, err := holder.Ctl("bridges", "list")
			return err == nil && strings.Contains(out, "running") && !strings.Contains(out, waits)
		})
		if out := holder.MustCtl("status"); strings.Contains(out, "no quorum") {
			t.Errorf("got the status %q although the quorum is back", out)
		}
	})
}

// startWithRemoteBroker starts three nodes of cl as a cluster, and the fourth as a remote broker, at which recorder subscribes to up/#.
func startWithRemoteBroker(t *testing.T, cl *clustertest.Cluster) (members []*clustertest.Node, remote *clustertest.Node, recorder *testclient.Client) {
	members, remote = cl.Nodes[:3], cl.Nodes[3]
	cl.SetSeeds(members...)
	remote.Set("mqtt.allow_anonymous=true") // its clients are other nodes
	startAlone(cl, remote)
	recorder = remote.Connect("recorder")
	testkit.Must(t, recorder.Subscribe("up/#", 2))
	cl.Start(members...)
	return members, remote, recorder
}

// A node that is down while a bridge is deleted and created again cannot take that for an edit.
func TestNodeThatMissedTheDeletionOfABridge(t *testing.T) {
	simcluster.RunBubble(t, "bridge", func(t *testing.T) {
		cl := clustertest.Simulated.New(t, 4, "cluster.heartbeat=", "cluster.start_wait=10s")
		members, remote, recorder := startWithRemoteBroker(t, cl)
		cl.AwaitCopies(3, members...)
		members[0].MustCtl("bridges", "add", "hub", "address="+remote.MQTT, "username=old", "forwards=up/#")
		members[0].AwaitCtl("running", "bridges", "list")
		holder := members[slices.IndexFunc(members, func(n *clustertest.Node) bool { return n.HasLogged("this node now runs the bridge") })]
		other := cl.Others(holder)[0]
		holder.MustCtl("bridges", "stop", "hub")
		testkit.Must(t, holder.Connect("sensor").Publish("up/a", 1, false, "old"))
		testkit.Must(t, cl.Stop(holder))
		other.MustCtl("bridges", "delete", "hub")
		other.MustCtl("bridges", "add", "hub", "address="+remote.MQTT, "forwards=up/#")
		cl.Start(holder)
		holder.AwaitProbe("/readyz", "ok")
		holder.AwaitCtl("another destination", "bridges", "dead-letters", "list", "hub")
		testkit.Must(t, holder.Connect("sensor").Publish("up/a", 1, false, "new"))
		if m, err := recorder.Message(); err != nil || m.Payload != "new" {
			t.Errorf("got %+v, %v; want only the new message", m, err)
		}
	})
}

func TestHandoverOfABridgeIsNoOutage(t *testing.T) {
	simcluster.RunBubble(t, "drain", func(t *testing.T) {
		cl := clustertest.Simulated.New(t, 4, "cluster.heartbeat=", "cluster.start_wait=10s")
		members, remote, recorder := startWithRemoteBroker(t, cl)
		cl.AwaitCopies(3, members...)
		members[0].MustCtl("bridges", "add", "hub", "address="+remote.MQTT, "forwards=up/#", "drop_offline=all")
		members[0].AwaitCtl("running", "bridges", "list")
		hasRunBridge := func(n *clustertest.Node) bool { return n.HasLogged("this node now runs the bridge") }
		holder := members[slices.IndexFunc(members, hasRunBridge)]
		others := cl.Others(holder)[:2]
		sensor := others[0].Connect("sensor")
		holder.MustCall("POST", "/api/node/cluster/drain", nil)
		for i := range 100 {
			testkit.Must(t, sensor.Publish("up/a", 2, false, fmt.Sprint(i)))
			time.Sleep(100 * time.Millisecond) // simulated
		}
		for i := range 100 {
			if m, err := recorder.Message(); err != nil || m.Payload != fmt.Sprint(i) {
				t.Fatalf("got %+v, %v; want message %d", m, err, i)
			}
		}
		if !slices.ContainsFunc(others, hasRunBridge) {
			t.Error("no other node has taken the bridge over")
		}
		if slices.ContainsFunc(others, func(n *clustertest.Node) bool { return n.HasLogged("chosen its protocol version") }) {
			t.Error("the successor has not inherited the protocol version")
		}

		testkit.Must(t, cl.Stop(remote))
		others[0].AwaitCtl("failing", "bridges", "list")
		for _, n := range others {
			testkit.Must(t, n.Connect("sensor-"+n.Host).Publish("up/a", 1, false, "dropped"))
		}
		others[0].AwaitCtl(`"dropped":2`, "bridges", "list", "--json")
	})
}
