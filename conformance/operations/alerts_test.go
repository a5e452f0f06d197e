package operations

import (
	"fmt"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/cluster"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/clustertest"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/simcluster"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/simnet"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// wantNoAlert fails the test if an alert contains the text now.
func wantNoAlert(t *testing.T, n *clustertest.Node, text string) {
	t.Helper()
	if all, err := n.Alerts(); err != nil || strings.Contains(all, text) {
		t.Errorf("%s should have no alert with %q, but has (%v):\n%s", n.Name, text, err, all)
	}
}

func TestAlertsOfTwoNodes(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.StartUnreplicated(t, 2, "cluster.heartbeat=2s")
		left := cl.Nodes[0]
		time.Sleep(4 * time.Minute)
		wantNoAlert(t, left, "cluster_two_nodes")
		left.AwaitAlert("cluster_two_nodes.*Add a third node.*cluster.role = tiebreaker")

		cl.Destroy(cl.Nodes[1])
		left.AwaitAlert("node_away")
		wantNoAlert(t, left, "force-leave")
		left.FollowAdvice(left.AwaitAlert("no_majority"))
		left.AwaitNoAlert("cluster_two_nodes|node_away|no_majority")
	})
}

// The old home ends the sessions, and crashes before its copies know that.
func TestCleanStartDuringCrashIsNoLoss(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.New(t, 3)
		var purposes sync.Map
		cl.Site.OnDial = func(port uint16, purpose cluster.Purpose) { purposes.Store(port, purpose) }
		cl.Start(cl.Nodes...)
		cl.AwaitCopies(3, cl.Nodes...)
		next := cl.Nodes[0].AwaitLeader()
		old := cl.Others(next)[0]
		sessions := cl.NewOfflineSessions(old, "news", 20)
		sessions.Publish(old, 1)
		time.Sleep(3 * time.Second) // the trails of the connections end

		isJournal := func(port uint16) bool {
			purpose, _ := purposes.Load(port)
			return purpose == cluster.Replica
		}
		restore := cl.Site.Impair(simnet.Path{CutIf: isJournal}, func(from, _ netip.Addr) bool { return from == old.Machine.IP })
		var clients sync.WaitGroup
		for _, s := range sessions.Subscribers {
			clients.Go(func() { next.Connect(s.ID, func(p *packet.Connect) { p.SessionExpiry = 3600 }) })
		}
		time.Sleep(200 * time.Millisecond)
		cl.Kill(old)
		restore()
		clients.Wait()
		next.AwaitHomeCount(2)
		wantNoAlert(t, next, "sessions_lost")
		for _, n := range cl.Others(old) {
			if n.HasLogged("persistent session replaced") || n.Metric("lacewing_messages_lost_total") != "0" {
				t.Errorf("%s reports a loss", n.Name)
			}
		}
	})
}

// A path that loses only large packets carries the heartbeats.
func TestLinkThatLosesLargePackets(t *testing.T) {
	const leader, first, second = 0, 1, 2
	for name, paths := range map[string][][2]int{
		"from one follower to the other": {{first, second}},
		"to and from the leader":         {{leader, first}, {first, leader}, {leader, second}, {second, leader}},
	} {
		t.Run(name, func(t *testing.T) {
			simcluster.Bubble(t, func(t *testing.T) {
				cl := clustertest.Simulated.StartReplicated(t, 3, 3, "cluster.heartbeat=1s")
				nodes := []*clustertest.Node{cl.Nodes[0].AwaitLeader()}
				nodes = append(nodes, cl.Others(nodes[leader])...)
				from, to := nodes[paths[0][0]], nodes[paths[0][1]]
				subscriber := to.NewSubscriber("subscriber", "large")
				publisher := from.Connect("publisher")
				time.Sleep(10 * time.Second) // the checks of the new links end
				for _, p := range paths {
					cl.Site.SetPath(nodes[p[0]].Machine.IP, nodes[p[1]].Machine.IP, simnet.Path{MaxPacket: 1450})
				}
				acknowledged := publisher.Begin("large", 2, false, strings.Repeat("x", 2000))
				canReplicate := from != nodes[leader]
				if canReplicate {
					testkit.Must(t, acknowledged())
				}
				time.Sleep(20 * time.Second)

				aside := from
				if canReplicate && from.IsReady() {
					aside = to
				}
				serving := cl.Others(aside)
				for i := range 30 { // it must not return because of its heartbeats
					if aside.IsReady() || !serving[0].IsReady() || !serving[1].IsReady() {
						t.Fatalf("after %d s, only %s should be unready", 20+i, aside.Name)
					}
					time.Sleep(time.Second)
				}
				serving[0].AwaitAlert("link_broken.*MTU")
				wantNoAlert(t, serving[0], "node_away")
				testkit.Must(t, subscriber.Reconnect(serving[0]))
				if canReplicate {
					testkit.Must(t, subscriber.Receive(1))
				}
				for i, n := range serving {
					n.NewSubscriber(fmt.Sprint("new", i), fmt.Sprint("new/", i))
				}

				cl.Site.Heal()
				cl.AwaitHealthy(cl.Nodes...)
				aside.AwaitNoAlert("link_broken|node_aside")
			})
		})
	}
}

func TestCommandsNameTheNodeThatTheyOmit(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.StartReplicated(t, 3, 3, "plugins.loaded=dashboard,retainer,delayed_publish", "history.enabled=on")
		leader := cl.Nodes[0].AwaitLeader()
		down := cl.Others(leader)[0]
		leader.MustCtl("rules", "add", "r", `SELECT * FROM "in"`, "--dead-letters", "--republish", "out")
		leader.MustCtl("tenants", "add", "acme")
		testkit.Must(t, cl.Stop(down))
		for _, line := range []string{
			"rules dead-letters list r", "rules dead-letters retry r --all", "rules dead-letters delete r --all", "rules list",
			"alerts --last 1h", "acl status", "delayed list", "tenants list", "tenants show acme", "top --by disk", "export",
		} {
			out, err := leader.Ctl(strings.Fields(line)...)
			if strings.Count(out, "the result is incomplete: it omits "+down.Name) != 1 {
				t.Errorf("%s: got %q and %v, want one warning that names the node", line, out, err)
			}
			if mustFail := strings.Contains(line, "dead-letters"); (err != nil) != mustFail {
				t.Errorf("%s: got the error %v, want a failure: %t", line, err, mustFail)
			}
		}
	})
}
