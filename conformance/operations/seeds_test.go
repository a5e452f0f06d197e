package operations

import (
	"maps"
	"os"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/clustertest"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/simcluster"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// The first seed keeps its data, a node without data joins it, and another node with data waits for the operator.
func TestSeedsThatHaveRunAlone(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.New(t, 3)
		nodes := cl.Nodes
		first, used, unused := nodes[0], nodes[1], nodes[2]
		runAlone(t, cl, first, func() {
			queueMessage(t, first, "of-first")
			first.MustCtl("config", "set", "mqtt.max_clientid_len", "77")
		})
		runAlone(t, cl, used, func() { queueMessage(t, used, "of-used") })
		runAlone(t, cl, unused, func() {})

		cl.Start(used, unused)
		used.AwaitProbe("/readyz", "data of its own (sessions)")
		unused.AwaitProbe("/readyz", "not joined")
		if c, err := used.Dial("early", clustertest.PersistentV311); err == nil {
			c.Close()
			t.Error("a node outside its cluster accepts clients")
		}
		if alerts, _ := used.Ctl("alerts"); !strings.Contains(alerts, "cluster join") { // alerts make it fail
			t.Errorf("no alert names the remedy: %s", alerts)
		}

		cl.Start(first)
		cl.AwaitHealthy(first, unused)
		used.AwaitProbe("/readyz", "has not joined the cluster of")
		used.MustCtl("cluster", "join", "--force", first.Settings["cluster.listen"])
		cl.AwaitHealthy(nodes...)
		receiveQueued(t, unused, "of-first")
		receiveQueued(t, unused, "of-used")
		if got := used.MustCtl("config", "get", "mqtt.max_clientid_len"); !strings.Contains(got, "77") {
			t.Errorf("the setting of the first seed is lost: %s", got)
		}
	})
}

// Machines from one image form a cluster although they share a node ID, and so does a replacement from that image.
func TestUnusedNodesFromOneImage(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.New(t, 3)
		nodes := cl.Nodes
		image := t.TempDir()
		runAlone(t, cl, nodes[0], func() {})
		testkit.Must(t, os.CopyFS(image, os.DirFS(nodes[0].Dir)))
		install := func(n *clustertest.Node) {
			testkit.Must(t, os.RemoveAll(n.Dir))
			testkit.Must(t, os.CopyFS(n.Dir, os.DirFS(image)))
			cl.Start(n)
		}
		for _, n := range nodes {
			install(n)
		}
		cl.AwaitHealthy(nodes...)

		nodes[1].MustCtl("config", "set", "mqtt.allow_anonymous", "false")
		cl.Kill(nodes[0])
		install(nodes[0])
		testkit.Eventually(t, "the replacement is ready", func() bool {
			r, err := nodes[0].Call("GET", "/readyz", nil)
			if c, err := nodes[0].Dial("anonymous", clustertest.PersistentV311); err == nil {
				c.Close()
				t.Fatal("the replacement accepts an anonymous client")
			}
			return err == nil && r.Status == 200
		})
		cl.AwaitHealthy(nodes...)
	})
}

func TestEachKindOfDataPreventsAnAutomaticJoin(t *testing.T) {
	for kind, store := range map[string]func(*testing.T, *clustertest.Node){
		"retained messages": func(t *testing.T, n *clustertest.Node) {
			testkit.Must(t, n.Request("POST", "/api/v3/mqtt/publish", map[string]any{"topic": "t", "payload": "p", "qos": 1, "retain": true}, nil))
		},
		"admin users or passwords": func(t *testing.T, n *clustertest.Node) {
			testkit.Must(t, n.Request("PUT", "/api/v3/change_pwd/admin", map[string]string{"old_pwd": "public", "new_pwd": "another password"}, nil))
		},
		"API keys": func(t *testing.T, n *clustertest.Node) {
			testkit.Must(t, n.Request("POST", "/api/v3/apps", map[string]string{"app_id": "app", "name": "app"}, nil))
		},
		"MQTT users, bans, rules or runtime configuration": func(t *testing.T, n *clustertest.Node) {
			n.MustCtl("config", "set", "mqtt.allow_anonymous", "false")
		},
	} {
		simcluster.RunBubble(t, kind, func(t *testing.T) {
			cl := clustertest.Simulated.New(t, 2)
			n := cl.Nodes[1]
			n.Settings["management.bootstrap_app.id"], n.Settings["management.bootstrap_app.secret"] = "configured", "a configured secret"
			runAlone(t, cl, n, func() { store(t, n) })
			cl.Start(n)
			n.AwaitProbe("/readyz", "data of its own ("+kind+")")
		})
	}
}

func TestFirstSeedServesAloneUnlessItFindsACluster(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.New(t, 3)
		nodes := cl.Nodes
		first := nodes[0]
		cl.Start(nodes...)
		cl.AwaitHealthy(nodes...)
		for _, n := range nodes {
			cl.Kill(n)
		}
		testkit.Must(t, os.RemoveAll(first.Dir))
		runAlone(t, cl, first, func() { queueMessage(t, first, "device") })
		cl.Start(first)
		first.AwaitProbe("/readyz", "ok")
		receiveQueued(t, first, "device")
		cl.Start(nodes[1:]...)
		first.AwaitProbe("/readyz", "has not joined the cluster of")
	})
}

// runAlone runs a node with the default discovery and name, as after its installation, and calls use before it stops.
func runAlone(t *testing.T, cl *clustertest.Cluster, n *clustertest.Node, use func()) {
	t.Helper()
	settings := n.Settings
	n.Settings = maps.Clone(settings)
	n.Set("node.name=", "node.cookie=", "cluster.listen=", "cluster.discovery=", "cluster.static.seeds=")
	cl.Start(n)
	n.AwaitProbe("/readyz", "ok")
	use()
	testkit.Must(t, cl.Stop(n))
	n.Settings = settings
}

// queueMessage leaves an offline session on a node, with one queued message that has the client ID as its topic.
func queueMessage(t *testing.T, n *clustertest.Node, clientID string) {
	t.Helper()
	c := n.Connect(clientID, clustertest.PersistentV311)
	testkit.Must(t, c.Subscribe(clientID, 1))
	c.Leave()
	c = n.Connect("publisher of "+clientID, clustertest.PersistentV311)
	testkit.Must(t, c.Publish(clientID, 1, false, "queued"))
	c.Leave()
}

// receiveQueued checks that a client gets the message of queueMessage from a node.
func receiveQueued(t *testing.T, n *clustertest.Node, clientID string) {
	t.Helper()
	c := n.Connect(clientID, clustertest.PersistentV311)
	if m, err := c.Message(); err != nil || m.Topic != clientID {
		t.Errorf("%s on %s: got %+v, %v, want its queued message", clientID, n.Name, m, err)
	}
	c.Leave()
}
