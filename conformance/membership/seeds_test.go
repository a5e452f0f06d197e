package membership

import (
	"os"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// The first seed keeps its data, a node without data joins it, and another node with data waits for the operator.
func TestSeedsThatHaveRunAlone(t *testing.T) {
	t.Parallel()
	nodes := newNodes(t, 3)
	first, used, unused := nodes[0], nodes[1], nodes[2]
	runAlone(t, first, func() {
		queueMessage(t, first, "of-first")
		ctl(t, first, "config", "set", "mqtt.max_clientid_len", "77")
	})
	runAlone(t, used, func() { queueMessage(t, used, "of-used") })
	runAlone(t, unused, func() {})

	startAll(t, used, unused)
	awaitReadiness(t, used, "data of its own (sessions)")
	awaitReadiness(t, unused, "not joined")
	if c, err := dial(used, "early"); err == nil {
		c.Close()
		t.Error("a node outside its cluster accepts clients")
	}
	if alerts, _ := used.Ctl("alerts").CombinedOutput(); !strings.Contains(string(alerts), "cluster join") { // alerts make it fail
		t.Errorf("no alert names the remedy: %s", alerts)
	}

	first.Start(t)
	awaitCluster(t, first, unused)
	awaitReadiness(t, used, "has not joined the cluster of")
	ctl(t, used, "cluster", "join", "--force", first.Settings["cluster.listen"])
	awaitCluster(t, nodes...)
	receiveQueued(t, unused, "of-first")
	receiveQueued(t, unused, "of-used")
	if got := ctl(t, used, "config", "get", "mqtt.max_clientid_len"); !strings.Contains(got, "77") {
		t.Errorf("the setting of the first seed is lost: %s", got)
	}
}

// Machines from one image form a cluster although they share a node ID, and so does a replacement from that image.
func TestUnusedNodesFromOneImage(t *testing.T) {
	t.Parallel()
	nodes := newNodes(t, 3)
	image := t.TempDir()
	runAlone(t, nodes[0], func() {})
	testkit.Must(t, os.CopyFS(image, os.DirFS(nodes[0].Dir)))
	install := func(n *testkit.Node) {
		testkit.Must(t, os.RemoveAll(n.Dir))
		testkit.Must(t, os.CopyFS(n.Dir, os.DirFS(image)))
		n.Start(t)
	}
	for _, n := range nodes {
		install(n)
	}
	awaitCluster(t, nodes...)

	ctl(t, nodes[1], "config", "set", "mqtt.allow_anonymous", "false")
	nodes[0].Kill()
	install(nodes[0])
	testkit.Eventually(t, "the replacement is ready", func() bool {
		r, err := nodes[0].Call("GET", "/readyz", nil)
		if c, err := dial(nodes[0], "anonymous"); err == nil {
			c.Close()
			t.Fatal("the replacement accepts an anonymous client")
		}
		return err == nil && r.Status == 200
	})
	awaitCluster(t, nodes...)
}
