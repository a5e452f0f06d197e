package operations

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/clustertest"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/simcluster"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// The last of three nodes serves clients, rejects changes, marks its reads as stale, and reports the nodes that are down.
// It does so after a restart too.
func TestMetadataIsReadOnlyWithoutQuorum(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.StartUnreplicated(t, 3)
		cl.Nodes[0].AddUser("kept")
		left := cl.Nodes[1]
		if !left.HasUser("kept") { // behind the leader's index: it has applied it now
			t.Fatal("the user is not there")
		}
		for _, n := range cl.Others(left) {
			cl.Kill(n)
		}
		killed := time.Now()
		check := func() {
			t.Helper()
			testkit.Eventually(t, "it knows that it is alone", func() bool {
				a, err := left.Call("GET", "/api/v3/users", nil)
				return err == nil && a.Status == 200 && a.Header.Get("X-Cluster-Stale") == "true"
			})
			if !left.HasUser("kept") {
				t.Error("it has forgotten what it knew")
			}
			if out := left.MustCtl("admins", "list"); strings.Count(out, "the result may be out of date") != 1 {
				t.Errorf("ctl: got %q, want one warning about a stale result", out)
			}
			a, err := left.Call("POST", "/api/v3/users", map[string]string{"username": "late", "password": "password1", "tags": ""})
			if err != nil || a.Status != 503 || a.Header.Get("Retry-After") == "" {
				t.Errorf("write: %v %d %s, want 503 with Retry-After", err, a.Status, a.Body)
			}
			testkit.Eventually(t, "it accepts MQTT clients", func() bool { return left.Admits("c1") })
		}
		check()
		left.WantCtl("no quorum", "status")
		testkit.Eventually(t, "the lists show who is down", func() bool {
			v3, err := left.Call("GET", "/api/v3/brokers/", nil)
			if err != nil {
				return false
			}
			v2, err := left.Call("GET", "/api/v2/management/nodes", nil)
			return err == nil && strings.Count(v3.Body, "Stopped") == 2 && strings.Count(v2.Body, "Stopped") == 2
		})
		t.Logf("the lists said Stopped at the latest %v after the nodes were killed", time.Since(killed).Round(10*time.Millisecond))
		testkit.Eventually(t, "alarms are raised", func() bool {
			a, err := left.Call("GET", "/api/v3/alarms/", nil)
			return err == nil && strings.Count(a.Body, "cluster_no_leader") > 0 && strings.Count(a.Body, "node_down.") >= 2
		})
		testkit.Eventually(t, "the alarms are alerts", func() bool {
			a, err := left.Call("GET", "/api/lacewing/v1/troubles", nil)
			return err == nil && strings.Count(a.Body, `"no_majority"`) == 1 && strings.Count(a.Body, `"node_away"`) == 2
		})
		cl.Kill(left)
		cl.Start(left)
		testkit.Eventually(t, "it serves", func() bool { _, err := left.Call("GET", "/status", nil); return err == nil })
		check()
		cl.Start(cl.Others(left)...)
		cl.AwaitMembers(3, cl.Nodes...)
		testkit.Eventually(t, "the alarms are cleared", func() bool {
			a, err := left.Call("GET", "/api/v3/alarms/", nil)
			return err == nil && strings.Count(a.Body, "cluster_no_leader")+strings.Count(a.Body, "node_down.") == 0
		})
		for _, n := range cl.Nodes {
			if !n.HasUser("kept") || n.HasUser("late") {
				t.Errorf("%s: kept %v, late %v", n.Name, n.HasUser("kept"), n.HasUser("late"))
			}
		}
	})
}

// The last of three nodes rejects new persistent clients. It accepts clean ones, and keeps its connections.
func TestOnlyCleanSessionsConnectWithoutQuorum(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.StartUnreplicated(t, 3)
		stays := cl.Nodes[0].Connect("stays", func(m *packet.Connect) { m.SessionExpiry = 3600 })
		cl.Kill(cl.Nodes[1])
		cl.Kill(cl.Nodes[2])
		cl.Nodes[0].Connect("clean")
		// While its lease lasts, the node may answer for the clients of its own shards: it cannot be marked down yet.
		testkit.Eventually(t, "the node knows that it is alone", func() bool {
			_, err := cl.Nodes[0].Dial("early", func(m *packet.Connect) { m.SessionExpiry = 3600 })
			return errors.Is(err, packet.ServerUnavailable)
		})
		if _, err := cl.Nodes[0].Dial("durable", func(m *packet.Connect) { m.SessionExpiry = 3600 }); !errors.Is(err, packet.ServerUnavailable) {
			t.Errorf("a client that requests a persistent session: got %v, want 0x88", err)
		}
		if _, err := cl.Nodes[0].Dial("resuming", func(m *packet.Connect) { m.CleanStart = false }); !errors.Is(err, packet.ServerUnavailable) {
			t.Errorf("a client that wants its session: got %v, want 0x88", err)
		}
		if code, ended := clustertest.DisconnectReason(stays); ended {
			t.Errorf("the client that was there: ended with %v", code)
		}
		cl.Start(cl.Nodes[1])
		cl.Nodes[0].AwaitLeader()
		cl.Nodes[1].AwaitLeader()
		cl.Nodes[0].Connect("durable", func(m *packet.Connect) { m.SessionExpiry = 3600 })
		if code, ended := clustertest.DisconnectReason(stays); ended {
			t.Errorf("the client that was there, with the quorum back: ended with %v", code)
		}
	})
}

func TestReadinessWithoutQuorum(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.StartUnreplicated(t, 3)
		a, b, c := cl.Nodes[0], cl.Nodes[1], cl.Nodes[2]
		cl.Kill(b)
		cl.Kill(c)
		awaitProbes(a, "ok", "no leader")
		testkit.Eventually(t, "it says who does not answer", func() bool {
			return strings.Count(a.Log.String(), "level=ERROR msg=\"cluster is unavailable\" node="+a.Name+" reason=\"the cluster has no leader; cannot reach "+b.Name+" (connection refused), "+c.Name+" (connection refused)") == 1
		})
		cl.Kill(a)
		cl.Start(a)
		awaitProbes(a, "not found the leader", "not found the leader")
	})
}

// TestLostQuorumAlerts follows the advice to start the nodes that are down.
func TestLostQuorumAlerts(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.StartReplicated(t, 3, 3)
		left := cl.Nodes[0]
		sessions := cl.NewOfflineSessions(left, "news", 1)
		sessions.Publish(left, 5)
		cl.Kill(cl.Others(left)...)
		left.AwaitAlert("under_replicated")
		left.AwaitAlert("no_majority.*Start the nodes that are down")
		left.AwaitAlert("messages that must be persisted are rejected.*start")
		if all, _ := left.Alerts(); strings.Contains(all, "disk") {
			t.Errorf("an alert blames the disk:\n%s", all)
		}
		wantNoAlert(t, left, "force-leave")
		if left.IsReady() {
			t.Error("a node that rejects all persistent clients is ready")
		}
		cl.Start(cl.Others(left)...)
		left.AwaitNoAlert("no_majority|quorum|node_away|under_replicated|adoption_")
		testkit.Eventually(t, "the node is ready", left.IsReady)
		sessions.Resume(left)
	})
}
