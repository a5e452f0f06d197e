//go:build integration

package membership

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestEachKindOfDataPreventsAnAutomaticJoin(t *testing.T) {
	for kind, store := range map[string]func(*testing.T, *testkit.Node){
		"retained messages": func(t *testing.T, n *testkit.Node) {
			testkit.Must(t, n.Request("POST", "/api/v3/mqtt/publish", map[string]any{"topic": "t", "payload": "p", "qos": 1, "retain": true}, nil))
		},
		"admin users or passwords": func(t *testing.T, n *testkit.Node) {
			testkit.Must(t, n.Request("PUT", "/api/v3/change_pwd/admin", map[string]string{"old_pwd": "public", "new_pwd": "another password"}, nil))
		},
		"API keys": func(t *testing.T, n *testkit.Node) {
			testkit.Must(t, n.Request("POST", "/api/v3/apps", map[string]string{"app_id": "app", "name": "app"}, nil))
		},
		"MQTT users, bans, rules or runtime configuration": func(t *testing.T, n *testkit.Node) {
			ctl(t, n, "config", "set", "mqtt.allow_anonymous", "false")
		},
	} {
		t.Run(kind, func(t *testing.T) {
			n := newNodes(t, 2)[1]
			n.Settings["management.bootstrap_app.id"], n.Settings["management.bootstrap_app.secret"] = "configured", "a configured secret"
			runAlone(t, n, func() { store(t, n) })
			n.Start(t)
			awaitReadiness(t, n, "data of its own ("+kind+")")
		})
	}
}

func TestFirstSeedServesAloneUnlessItFindsACluster(t *testing.T) {
	nodes := newNodes(t, 3)
	first := nodes[0]
	startAll(t, nodes...)
	awaitCluster(t, nodes...)
	for _, n := range nodes {
		n.Kill()
	}
	testkit.Must(t, os.RemoveAll(first.Dir))
	runAlone(t, first, func() { queueMessage(t, first, "device") })
	first.Start(t)
	awaitReadiness(t, first, "ok")
	receiveQueued(t, first, "device")
	startAll(t, nodes[1:]...)
	awaitReadiness(t, first, "has not joined the cluster of")
}

func TestCopyOfAMemberIsRefused(t *testing.T) {
	nodes := newNodes(t, 4)
	nodes, clone := nodes[:3], nodes[3]
	original := nodes[2]
	for _, n := range append(slices.Clone(nodes), clone) {
		delete(n.Settings, "cluster.static.seeds")
	}
	testkit.Seed(append(slices.Clone(nodes), clone), nodes)
	startAll(t, nodes...)
	awaitCluster(t, nodes...)
	queueMessage(t, original, "offline")
	testkit.Must(t, original.Process.Stop())
	testkit.Must(t, os.CopyFS(clone.Dir, os.DirFS(original.Dir)))
	refused := func(when string) {
		t.Helper()
		before := len(clone.Log.String())
		clone.Start(t)
		code, err := clone.Process.Wait()
		log := clone.Log.String()[before:]
		if err != nil || code != 5 || !strings.Contains(log, "same node ID as the cluster member at "+original.Settings["cluster.listen"]) {
			t.Fatalf("%s: got exit code %d, %v:\n%s", when, code, err, log)
		}
	}
	move := func() {
		original.Settings["cluster.listen"] = testkit.Address(t)
		original.Start(t)
		awaitCluster(t, nodes...)
	}
	forget := func() { testkit.Must(t, os.Remove(filepath.Join(clone.Dir, "duplicate"))) }

	original.Start(t)
	awaitCluster(t, nodes...)
	online := connect(t, original, "online")
	refused("next to the original")
	testkit.Must(t, online.Publish("t", 1, false, "still connected"))
	testkit.Must(t, original.Process.Stop())
	refused("while the original restarts")

	move() // the copy no longer knows where the original is, so only the other members can refuse it
	forget()
	refused("after the original has moved")
	var alarms string
	for _, n := range nodes[:2] {
		out, _ := n.Ctl("alerts").CombinedOutput() // alerts make it fail
		alarms += string(out)
	}
	if !strings.Contains(alarms, clone.Settings["cluster.listen"]) || !strings.Contains(alarms, original.Settings["cluster.listen"]) {
		t.Errorf("no alert names both addresses:\n%s", alarms)
	}
	awaitCluster(t, nodes...)
	receiveQueued(t, nodes[0], "offline")
}

func TestJoinBetweenCopiesNamesTheCause(t *testing.T) {
	nodes := newNodes(t, 2)
	runAlone(t, nodes[0], func() {})
	testkit.Must(t, os.CopyFS(nodes[1].Dir, os.DirFS(nodes[0].Dir)))
	for _, n := range nodes {
		n.Settings["cluster.discovery"] = "manual"
		n.Start(t)
		awaitReadiness(t, n, "ok")
	}
	if out, err := nodes[1].Ctl("cluster", "join", nodes[0].Settings["cluster.listen"]).CombinedOutput(); err == nil || !strings.Contains(string(out), "same node ID") {
		t.Errorf("got %v: %s", err, out)
	}
}

// Three nodes tolerate the loss of one as soon as the two others have been removed.
func TestRemovedNodesDoNotCountTowardAQuorum(t *testing.T) {
	for name, remove := range map[string]func(t *testing.T, n, other *testkit.Node){
		"leave": func(t *testing.T, n, _ *testkit.Node) {
			ctl(t, n, "cluster", "leave")
			n.Kill()
		},
		"force-leave": func(t *testing.T, n, other *testkit.Node) {
			n.Kill()
			testkit.Retry(t, func() error { return other.Ctl("cluster", "force-leave", n.Name).Run() })
		},
	} {
		t.Run(name, func(t *testing.T) {
			nodes := newNodes(t, 5)
			startAll(t, nodes...)
			awaitCluster(t, nodes...)
			queueMessage(t, nodes[1], "device")
			remove(t, nodes[3], nodes[0])
			remove(t, nodes[4], nodes[0])
			s, err := readStatus(nodes[0])
			testkit.Must(t, err)
			for _, h := range s.Replication.Homes {
				isRemoved := func(c api.HomeCopy) bool { return !c.Up && c.Role != api.CopyLearner }
				if (name == "leave" || h.State == api.HomeServing) && slices.ContainsFunc(h.Copies, isRemoved) {
					t.Errorf("a removed node is still a voter: %+v", h)
				}
			}
			if name == "leave" { // after force-leave, the lost node's own home may still be in adoption
				nodes[1].Kill()
				receiveQueued(t, nodes[2], "device")
			}
		})
	}
}

func TestRecoverReturnsWhenSessionsAreServed(t *testing.T) {
	nodes := newNodes(t, 3)
	startAll(t, nodes...)
	awaitCluster(t, nodes...)
	nodes[1].Kill()
	nodes[2].Kill()
	testkit.Retry(t, func() error { return nodes[0].Ctl("cluster", "recover", "--force").Run() })
	s, err := readStatus(nodes[0])
	testkit.Must(t, err)
	for _, h := range s.Replication.Homes {
		if h.Owner == nodes[0].Name && (h.State != api.HomeServing || len(h.Copies) > 1) {
			t.Errorf("the node does not serve its sessions alone: %+v", h)
		}
	}
	testkit.Must(t, nodes[0].Process.Stop())
	nodes[0].Settings["cluster.static.seeds"] = "n2@" + nodes[1].Settings["cluster.listen"] // it stays the cluster, whatever its seeds are
	nodes[0].Start(t)
	awaitCluster(t, nodes[0])
}

func TestChangeOfTheCookie(t *testing.T) {
	nodes := newNodes(t, 4)
	for _, n := range nodes {
		delete(n.Settings, "cluster.static.seeds")
	}
	testkit.Seed(nodes, nodes[:3])
	nodes, added := nodes[:3], nodes[3]
	startAll(t, nodes...)
	awaitCluster(t, nodes...)
	queueMessage(t, nodes[0], "device")
	testkit.Must(t, nodes[0].Request("POST", "/api/v3/apps", map[string]string{"app_id": "app", "name": "app", "secret": "encrypted"}, nil))
	old, next := nodes[0].Settings["node.cookie"], "the next cookie of this test"
	for _, step := range []map[string]string{
		{"node.alternate_cookie": next},
		{"node.cookie": next, "node.alternate_cookie": old},
		{"node.alternate_cookie": ""},
	} {
		for _, n := range nodes {
			testkit.Must(t, n.Process.Stop())
			maps.Copy(n.Settings, step)
			n.Start(t)
			awaitCluster(t, nodes...)
		}
	}
	for _, n := range nodes {
		if strings.Contains(n.Log.String(), "the cookies differ") {
			t.Errorf("%s has rejected a connection", n.Name)
		}
	}
	receiveQueued(t, nodes[1], "device")

	added.Start(t)
	testkit.Eventually(t, "the old cookie is rejected", func() bool { return strings.Contains(added.Log.String(), "the cookies differ") })
	added.Kill()
	added.Settings["node.cookie"] = next
	added.Start(t)
	testkit.Eventually(t, "a new node can read the stored secrets", func() bool {
		r, err := added.Call("GET", "/api/v3/apps/app", nil)
		return err == nil && strings.Contains(r.Body, `"encrypted"`)
	})
}
