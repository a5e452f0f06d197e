package operations

import (
	"maps"
	"regexp"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/clustertest"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/simcluster"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestJoinNeedsTheCookieAndTheClusterName(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.New(t, 3, clustertest.OneCopy, "cluster.discovery=manual")
		a, b, c := cl.Nodes[0], cl.Nodes[1], cl.Nodes[2]
		b.Settings["node.cookie"] = "another cookie of this test"
		c.Settings["cluster.name"] = "another"
		cl.Start(cl.Nodes...)
		cl.AwaitMembers(1, a)
		for _, outsider := range []*clustertest.Node{b, c} {
			cl.AwaitMembers(1, outsider)
			r, err := outsider.Call("POST", "/api/node/cluster/join", map[string]any{"node": a.Settings["cluster.listen"]})
			if err != nil || r.Status != 409 {
				t.Errorf("%s: join: %v %d %s, want 409", outsider.Name, err, r.Status, r.Body)
			}
			cl.AwaitMembers(1, outsider)
		}
		testkit.Eventually(t, "the alarm is raised", func() bool {
			r, err := a.Call("GET", "/api/v3/alarms/", nil)
			return err == nil && strings.Count(r.Body, "cluster_refused") > 0
		})
		cl.AwaitMembers(1, a)
	})
}

// TestRefusalAdvice follows the advice for a node that has been restarted with a wrong setting.
func TestRefusalAdvice(t *testing.T) {
	for _, wrong := range []string{"node.cookie", "cluster.name"} {
		simcluster.RunBubble(t, wrong, func(t *testing.T) {
			cl := clustertest.Simulated.New(t, 3, clustertest.OneCopy, "cluster.name=plant")
			right, odd := cl.Nodes[0], cl.Nodes[2]
			cl.Start(cl.Nodes...)
			cl.AwaitMembers(3, cl.Nodes...)
			testkit.Must(t, cl.Stop(odd))
			odd.Settings[wrong] = "that-of-another-cluster"
			cl.Start(odd)
			key := advisedKey(t, right.AwaitAlert("cluster_refused"), "restart it with the")
			testkit.Must(t, cl.Stop(odd))
			odd.Settings[key] = right.Settings[key]
			cl.Start(odd)
			cl.AwaitMembers(3, cl.Nodes...)
			right.AwaitNoAlert("node_away")
		})
	}
}

func TestChangeOfTheCookie(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.New(t, 4)
		nodes := cl.Nodes
		cl.SetSeeds(nodes[:3]...)
		nodes, added := nodes[:3], nodes[3]
		cl.Start(nodes...)
		cl.AwaitHealthy(nodes...)
		queueMessage(t, nodes[0], "device")
		testkit.Must(t, nodes[0].Request("POST", "/api/v3/apps", map[string]string{"app_id": "app", "name": "app", "secret": "encrypted"}, nil))
		old, next := nodes[0].Settings["node.cookie"], "the next cookie of this test"
		for _, step := range []map[string]string{
			{"node.alternate_cookie": next},
			{"node.cookie": next, "node.alternate_cookie": old},
			{"node.alternate_cookie": ""},
		} {
			for _, n := range nodes {
				testkit.Must(t, cl.Stop(n))
				maps.Copy(n.Settings, step)
				cl.Start(n)
				cl.AwaitHealthy(nodes...)
			}
		}
		for _, n := range nodes {
			if n.HasLogged("the cookies differ") {
				t.Errorf("%s has rejected a connection", n.Name)
			}
		}
		receiveQueued(t, nodes[1], "device")

		cl.Start(added)
		testkit.Eventually(t, "the old cookie is rejected", func() bool { return added.HasLogged("the cookies differ") })
		cl.Kill(added)
		added.Settings["node.cookie"] = next
		cl.Start(added)
		testkit.Eventually(t, "a new node can read the stored secrets", func() bool {
			r, err := added.Call("GET", "/api/v3/apps/app", nil)
			return err == nil && strings.Contains(r.Body, `"encrypted"`)
		})
	})
}

// advisedKey returns the configuration key that follows the given words in an alert.
func advisedKey(t *testing.T, alert, words string) string {
	t.Helper()
	m := regexp.MustCompile(words + ` ([a-z_.]*[a-z])`).FindStringSubmatch(alert)
	if m == nil {
		t.Fatalf("the alert does not say %q: %s", words, alert)
	}
	return m[1]
}
