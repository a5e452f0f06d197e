package operations

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/clustertest"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/simcluster"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// A node with data of its own joins only with force, and then has the metadata of the cluster.
func TestManualJoinReplacesTheMetadata(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.New(t, 2, clustertest.OneCopy, "cluster.discovery=manual")
		a, b := cl.Nodes[0], cl.Nodes[1]
		cl.Start(a, b)
		cl.AwaitMembers(1, a)
		cl.AwaitMembers(1, b)
		a.AddUser("of-a")
		b.AddUser("of-b")
		join := map[string]any{"node": a.Settings["cluster.listen"]}
		if r, err := b.Call("POST", "/api/node/cluster/join", join); err != nil || r.Status != 409 || !b.HasUser("of-b") {
			t.Errorf("join of a node with data: %v %d %s", err, r.Status, r.Body)
		}
		join["force"] = true
		b.MustCall("POST", "/api/node/cluster/join", join)
		cl.AwaitMembers(2, a, b)
		if !b.HasUser("of-a") || a.HasUser("of-b") || b.HasUser("of-b") {
			t.Error("the metadata are not those of the cluster that was joined")
		}
		if r, err := b.Call("POST", "/api/node/cluster/join", join); err != nil || r.Status != 409 {
			t.Errorf("join of a member: %v %d %s", err, r.Status, r.Body)
		}
		// A secret that one node keeps can be read on the other.
		a.MustCall("POST", "/api/v3/apps", map[string]any{"app_id": "app", "name": "n", "secret": "s3cret"})
		if r := b.MustCall("GET", "/api/v3/apps/app", nil); !strings.Contains(r.Body, "s3cret") {
			t.Errorf("application on the other node: %s", r.Body)
		}
	})
}

// TestJoinWaitsForCopies checks that a cluster that is formed by hand replicates by default, and that a joining node
// accepts no clients before its home has copies.
func TestJoinWaitsForCopies(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.New(t, 3, "cluster.start_wait=30s", "cluster.discovery=manual", "cluster.static.seeds=")
		cl.Start(cl.Nodes...)
		for _, n := range cl.Nodes {
			cl.AwaitMembers(1, n)
		}
		first, last := cl.Nodes[0], cl.Nodes[2]
		for _, n := range cl.Nodes[1:] {
			n.MustCall("POST", "/api/node/cluster/join", map[string]any{"node": first.Settings["cluster.listen"], "force": true})
		}
		if h := last.AwaitHome(); len(h.Copies) < 2 {
			t.Fatalf("the join has returned although the node's home has %d copies", len(h.Copies))
		}
		sessions := cl.NewOfflineSessions(last, "news", 3)
		sessions.Publish(last, 5)
		cl.AwaitCopies(3, cl.Nodes...)
		cl.Destroy(last)
		sessions.Resume(first)
	})
}

func TestCopyOfAMemberIsRefused(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.New(t, 4)
		nodes := cl.Nodes
		nodes, clone := nodes[:3], nodes[3]
		original := nodes[2]
		cl.SetSeeds(nodes...)
		cl.Start(nodes...)
		cl.AwaitHealthy(nodes...)
		queueMessage(t, original, "offline")
		testkit.Must(t, cl.Stop(original))
		testkit.Must(t, os.CopyFS(clone.Dir, os.DirFS(original.Dir)))
		refused := func(when string) {
			t.Helper()
			before := len(clone.Log.String())
			cl.Start(clone)
			code := cl.AwaitExit(clone)
			log := clone.Log.String()[before:]
			if code != 5 || !strings.Contains(log, "same node ID as the cluster member at "+original.Settings["cluster.listen"]) {
				t.Fatalf("%s: got exit code %d:\n%s", when, code, log)
			}
		}
		move := func() {
			original.Settings["cluster.listen"] = original.Machine.Address(5371)
			cl.Start(original)
			cl.AwaitHealthy(nodes...)
		}
		forget := func() { testkit.Must(t, os.Remove(filepath.Join(clone.Dir, "duplicate"))) }

		cl.Start(original)
		cl.AwaitHealthy(nodes...)
		online := original.Connect("online", clustertest.PersistentV311)
		refused("next to the original")
		testkit.Must(t, online.Publish("t", 1, false, "still connected"))
		testkit.Must(t, cl.Stop(original))
		refused("while the original restarts")

		move() // the copy no longer knows where the original is, so only the other members can refuse it
		forget()
		refused("after the original has moved")
		var alarms string
		for _, n := range nodes[:2] {
			out, _ := n.Ctl("alerts") // alerts make it fail
			alarms += out
		}
		if !strings.Contains(alarms, clone.Settings["cluster.listen"]) || !strings.Contains(alarms, original.Settings["cluster.listen"]) {
			t.Errorf("no alert names both addresses:\n%s", alarms)
		}
		cl.AwaitHealthy(nodes...)
		receiveQueued(t, nodes[0], "offline")
	})
}

func TestJoinBetweenCopiesNamesTheCause(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.New(t, 2)
		nodes := cl.Nodes
		runAlone(t, cl, nodes[0], func() {})
		testkit.Must(t, os.CopyFS(nodes[1].Dir, os.DirFS(nodes[0].Dir)))
		for _, n := range nodes {
			n.Settings["cluster.discovery"] = "manual"
			cl.Start(n)
			n.AwaitProbe("/readyz", "ok")
		}
		if out, err := nodes[1].Ctl("cluster", "join", nodes[0].Settings["cluster.listen"]); err == nil || !strings.Contains(out, "same node ID") {
			t.Errorf("got %v: %s", err, out)
		}
	})
}
