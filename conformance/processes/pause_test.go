//go:build linux && integration

package processes

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/clustertest"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// The clients of a paused node connect elsewhere. When the node resumes, their old connections and sessions end.
func TestPausedNodeGivesUpMovedClients(t *testing.T) {
	t.Parallel()
	cl := clustertest.Processes.StartUnreplicated(t, 3, "cluster.takeover.wait_home=0")
	paused := cl.Nodes[2]
	var before, after []*testclient.Client
	for i := range 20 {
		before = append(before, paused.Connect(fmt.Sprint("c", i), clustertest.Persistent))
	}
	testkit.Eventually(t, "the reports are delivered", func() bool { return paused.Metric("lacewing_registry_outbox") == "0" })
	testkit.Must(t, paused.Process.Pause())
	for i := range 20 { // first refused, until the node is marked down
		g := cl.Nodes[i%2].Connect(fmt.Sprint("c", i), clustertest.Persistent)
		if g.Ack.SessionPresent {
			t.Errorf("c%d: the session of a node that is down is there", i)
		}
		after = append(after, g)
	}
	testkit.Must(t, paused.Process.Resume())
	testkit.Eventually(t, "the old connections end", func() bool {
		for _, g := range before {
			if _, ended := clustertest.DisconnectReason(g); !ended {
				return false
			}
		}
		return true
	})
	for i, g := range after {
		if code, ended := clustertest.DisconnectReason(g); ended {
			t.Errorf("c%d: the new connection ended with %v", i, code)
		}
	}
	cl.AwaitMembers(3, cl.Nodes...)
	testkit.Eventually(t, "the node has given up the sessions", func() bool {
		a, err := paused.Call("GET", "/api/v3/nodes/"+paused.Name+"/sessions", nil)
		return err == nil && a.Status == 200 && !strings.Contains(a.Body, `"c1"`)
	})
	for line := range strings.Lines(paused.Log.String()) {
		if strings.Contains(line, `"node is down"`) && strings.Contains(line, `err=""`) {
			t.Errorf("the node takes its own pause for another node's failure: %s", line)
		}
	}
}

// Lists leave out a node that is paused or killed, and say so, both before and after it is marked down.
func TestListsWithoutANode(t *testing.T) {
	t.Parallel()
	cl := clustertest.Processes.StartUnreplicated(t, 3)
	lead := cl.Nodes[0].AwaitLeader()
	victim := cl.Others(lead)[0]
	var ids []string
	for i, n := range cl.Nodes {
		ids = append(ids, fmt.Sprint("client-", i))
		g, err := n.Open(ids[i])
		testkit.Must(t, err)
		t.Cleanup(func() { g.Close() })
	}
	has := func(a testkit.Response, id string) bool { return strings.Contains(a.Body, `"`+id+`"`) }
	whole := func() {
		t.Helper()
		for _, n := range cl.Nodes {
			a := n.MustCall("GET", "/api/v3/connections", nil)
			for _, id := range ids {
				if !has(a, id) {
					t.Errorf("%s does not list %s: %s", n.Name, id, a.Body)
				}
			}
			if p := a.Header.Get("X-Cluster-Partial"); p != "" {
				t.Errorf("%s lists without %s", n.Name, p)
			}
		}
	}
	// without asks the two others. TestCostOfListWithSilentNode in the simulation limits the time.
	without := func() {
		t.Helper()
		for _, n := range cl.Others(victim) {
			for _, path := range []string{"/api/v3/connections", "/api/v3/metrics", "/api/v2/routes"} {
				a := n.MustCall("GET", path, nil)
				if p := a.Header.Get("X-Cluster-Partial"); p != victim.Name {
					t.Errorf("%s: %s is without %q, want %q", n.Name, path, p, victim.Name)
				}
				for i, o := range cl.Nodes {
					if path == "/api/v3/connections" && has(a, ids[i]) != (o != victim) {
						t.Errorf("%s: %s: %s", n.Name, path, a.Body)
					}
				}
			}
			a, err := n.Call("GET", "/api/v3/nodes/"+victim.Name+"/connections", nil)
			if err != nil || a.Status != 500 || !strings.Contains(a.Body, `"nodedown"`) {
				t.Errorf("%s: the list of the node: %v %d %s", n.Name, err, a.Status, a.Body)
			}
		}
	}
	down := func() {
		t.Helper()
		for _, n := range cl.Others(victim) {
			testkit.Eventually(t, n.Name+" has noticed", func() bool {
				a, err := n.Call("GET", "/api/v3/brokers", nil)
				return err == nil && strings.Count(a.Body, "Stopped") == 1
			})
		}
	}
	whole()

	testkit.Must(t, victim.Process.Pause())
	without()
	down()
	without()
	victim.Process.Resume()
	cl.AwaitMembers(3, cl.Nodes...)
	testkit.Eventually(t, "lists have the node again", func() bool {
		a, err := cl.Others(victim)[0].Call("GET", "/api/v3/connections", nil)
		return err == nil && a.Header.Get("X-Cluster-Partial") == ""
	})
	whole()

	cl.Kill(victim)
	without()
	down()
	without()
}

// All nodes have the same retained messages, including nodes that were down, were paused, or have lost their store.
func TestRetainedMessagesConverge(t *testing.T) {
	t.Parallel()
	cl := clustertest.Processes.StartUnreplicated(t, 3)
	readers := 0
	want := map[string]string{}
	all := func(what string, nodes ...*clustertest.Node) {
		t.Helper()
		for _, n := range nodes {
			var got map[string]string
			var err error
			begin := time.Now()
			testkit.Eventually(t, fmt.Sprintf("%s: %s has what was set", what, n.Name), func() bool {
				readers++
				got, err = readRetained(n, readers)
				return err == nil && maps.Equal(got, want)
			})
			t.Logf("%s: %s after %v", what, n.Name, time.Since(begin).Round(time.Millisecond))
		}
	}
	set := func(c *testclient.Client, topic, text string) {
		t.Helper()
		testkit.Must(t, c.Publish(topic, 1, true, text))
		want[topic] = text
		if text == "" {
			delete(want, topic)
		}
	}
	p := make([]*testclient.Client, 3)
	for i, n := range cl.Nodes {
		p[i] = n.Connect(fmt.Sprint("p", i), clustertest.PersistentV311)
		for j := range 20 {
			set(p[i], fmt.Sprintf("r/%d/%d", i, j), "first")
		}
	}
	all("set", cl.Nodes...)
	away := cl.Nodes[2]
	cl.Kill(away)
	for j := range 10 {
		set(p[0], fmt.Sprintf("r/2/%d", j), "")
		set(p[1], fmt.Sprintf("r/0/%d", j), "second")
	}
	all("one is down", cl.Nodes[:2]...)
	cl.Start(away)
	all("one is back", cl.Nodes...)
	// The node is paused until the others report it as down. A client then publishes on it.
	p[2] = away.Connect("p2", clustertest.PersistentV311)
	testkit.Must(t, away.Process.Pause())
	set(p[0], "r/0/1", "while it was paused")
	set(p[1], "r/2/11", "")
	testkit.Eventually(t, "the others report it as down", func() bool {
		s, err := cl.Nodes[0].Status()
		return err == nil && slices.ContainsFunc(s.Members, func(m api.ClusterMember) bool { return m.Name == away.Name && !m.Running })
	})
	cl.Nodes[2].Process.Resume()
	set(p[2], "r/2/12", "of the one that was paused")
	all("it has resumed", cl.Nodes...)
	cl.Kill(away)
	testkit.Must(t, os.RemoveAll(away.Dir+"/store"))
	away.MustCtl("store", "repair")
	set(p[0], "r/1/1", "")
	cl.Start(away)
	all("it has lost its messages", cl.Nodes...)
	for _, n := range cl.Nodes { // and all of it is on disk
		cl.Kill(n)
	}
	cl.Start(cl.Nodes...)
	all("all were killed", cl.Nodes...)
	cl.AwaitMembers(3, cl.Nodes...)
	again := cl.Nodes[2].Connect("again", clustertest.PersistentV311)
	set(again, "r/0/1", "last")
	set(again, "r/0/2", "")
	all("after all", cl.Nodes...)
}

// readRetained returns the retained messages that a new subscriber gets before a message of its own.
func readRetained(b *clustertest.Node, n int) (map[string]string, error) {
	id := fmt.Sprint("reader", n)
	c, err := b.Dial(id, func(p *packet.Connect) { p.Version = packet.V311 })
	if err != nil {
		return nil, err
	}
	defer c.Leave()
	if err := errors.Join(c.Subscribe("r/#", 0), c.Publish("r/"+id, 0, false, "x")); err != nil {
		return nil, err
	}
	got := map[string]string{}
	for {
		m, err := c.Message()
		if err != nil || m.Topic == "r/"+id {
			return got, err
		}
		if m.Retain {
			got[m.Topic] = m.Payload
		}
	}
}

// TestOwnerReturnsAfterAdoption checks that a node continues with a new home, whether it was paused or restarted.
func TestOwnerReturnsAfterAdoption(t *testing.T) {
	t.Parallel()
	cl := clustertest.Processes.StartReplicated(t, 3, 3)
	owner, other := cl.Nodes[0], cl.Nodes[1]
	sessions := cl.NewOfflineSessions(owner, "news", 5)
	outages := []struct{ begin, end func() }{
		{func() { testkit.Must(t, owner.Process.Pause()) }, func() { testkit.Must(t, owner.Process.Resume()) }},
		{func() { cl.Kill(owner) }, func() { cl.Start(owner) }},
		{func() {
			cl.Kill(owner)
			testkit.Must(t, os.RemoveAll(filepath.Join(owner.Dir, "store")))
			cl.Start(owner)
		}, func() {}},
	}
	for i, outage := range outages {
		before := owner.AwaitHome().Id
		sessions.Publish(owner, 5)
		outage.begin()
		sessions.Resume(other)
		outage.end()
		cl.AwaitCopies(3, cl.Nodes...)
		if owner.AwaitHome().Id == before {
			t.Fatalf("outage %d: the node still has the home %s", i, before)
		}
		sessions.Publish(owner, 5)
		sessions.Resume(owner)
	}
}

// TestSafeToStopIsConfirmed asks right after another node has stopped responding, long before it counts as down.
func TestSafeToStopIsConfirmed(t *testing.T) {
	t.Parallel()
	cl := clustertest.Processes.StartReplicated(t, 3, 3)
	cl.Nodes[0].AwaitReplication("it is safe to stop", func(r api.Replication) bool { return r.SafeToStop })
	testkit.Must(t, cl.Nodes[1].Process.Pause())
	if s, err := cl.Nodes[0].Status(); err != nil || s.Replication.SafeToStop {
		t.Errorf("got %+v, %v", s.Replication, err)
	}
}

// TestHandoverEndsWhenANodeFails stops a node just after another one has frozen, before that has been detected.
func TestHandoverEndsWhenANodeFails(t *testing.T) {
	t.Parallel()
	cl := clustertest.Processes.StartUnreplicated(t, 3)
	stopping, frozen := cl.Nodes[0], cl.Nodes[2]
	connect := func(n *clustertest.Node, i int) (c *testclient.Conn) {
		testkit.Retry(t, func() (err error) {
			c, err = n.Open(fmt.Sprint("device", i), clustertest.Persistent)
			return err
		})
		t.Cleanup(func() { c.Close() })
		return c
	}
	const clients = 8
	for i := range clients {
		connect(stopping, i)
	}
	testkit.Must(t, frozen.Process.Pause())
	cl.Stop(stopping)
	wantNoHandoverTimeout(t, stopping)

	testkit.Must(t, frozen.Process.Resume())
	cl.Start(stopping)
	cl.AwaitMembers(3, cl.Nodes...)
	for i := range clients {
		if !connect(cl.Nodes[1], i).Ack.SessionPresent {
			t.Errorf("device%d lost its session", i)
		}
	}
}

func wantNoHandoverTimeout(t *testing.T, n *clustertest.Node) {
	t.Helper()
	for line := range strings.Lines(n.Log.String()) {
		if strings.Contains(line, "this node is back") && strings.Contains(line, context.DeadlineExceeded.Error()) {
			t.Errorf("%s waited for the whole handover timeout: %s", n.Name, line)
		}
	}
}
