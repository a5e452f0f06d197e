package membership

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// newNodes returns the seeds of a cluster, which are not started.
func newNodes(t *testing.T, size int) []*testkit.Node {
	t.Helper()
	nodes := testkit.NewNodes(t, "n", size, map[string]string{"cluster.heartbeat": "500ms", "cluster.start_wait": "1s", "log.level": "info"})
	t.Cleanup(func() {
		for _, n := range nodes {
			if t.Failed() {
				t.Logf("%s:\n%s", n.Name, n.Log.Tail(40))
			}
		}
	})
	return nodes
}

// runAlone runs a node with the default discovery and name, as after its installation, and calls use before it stops.
func runAlone(t *testing.T, n *testkit.Node, use func()) {
	t.Helper()
	settings := n.Settings
	n.Settings = maps.Clone(settings)
	maps.Copy(n.Settings, map[string]string{"node.name": "", "node.cookie": "", "cluster.discovery": "", "cluster.static.seeds": ""})
	n.Start(t)
	awaitReadiness(t, n, "ok")
	use()
	testkit.Must(t, n.Process.Stop())
	n.Settings = settings
}

// awaitReadiness waits until the response of /readyz contains want.
func awaitReadiness(t *testing.T, n *testkit.Node, want string) {
	t.Helper()
	testkit.Retry(t, func() error {
		r, err := n.Call("GET", "/readyz", nil)
		if err == nil && ((r.Status == 200) != (want == "ok") || !strings.Contains(r.Body, want)) {
			return fmt.Errorf("%s: /readyz: got %d %s, want %q", n.Name, r.Status, r.Body, want)
		}
		return err
	})
}

func readStatus(n *testkit.Node) (s api.ClusterStatus, err error) {
	err = n.Get("/api/node/cluster", &s)
	return s, err
}

// awaitCluster waits until the nodes are ready, and are the only members of one cluster.
func awaitCluster(t *testing.T, nodes ...*testkit.Node) {
	t.Helper()
	for _, n := range nodes {
		testkit.Retry(t, func() error {
			s, err := readStatus(n)
			isMissing := func(m api.ClusterMember) bool {
				return !m.Running || m.Role == api.Follower || m.Link != nil && *m.Link != api.Up
			}
			if err == nil && (len(s.Members) != len(nodes) || slices.ContainsFunc(s.Members, isMissing) || len(nodes) > 2 && !s.Replication.SafeToStop) {
				return fmt.Errorf("%s: got %+v, %+v, want %d voters", n.Name, s.Members, s.Replication, len(nodes))
			}
			return err
		})
		awaitReadiness(t, n, "ok")
	}
}

func startAll(t *testing.T, nodes ...*testkit.Node) {
	t.Helper()
	for _, n := range nodes {
		n.Start(t)
	}
}

func ctl(t *testing.T, n *testkit.Node, args ...string) string {
	t.Helper()
	return testkit.Run(t, n.Ctl(args...))
}

// dial connects a client with a persistent session.
func dial(n *testkit.Node, clientID string) (*testclient.Client, error) {
	return testclient.Dial(n.MQTT, packet.Connect{Version: packet.V311, ClientID: clientID})
}

// connect is like dial, but waits until the node accepts the client.
func connect(t *testing.T, n *testkit.Node, clientID string) (c *testclient.Client) {
	t.Helper()
	testkit.Retry(t, func() (err error) { c, err = dial(n, clientID); return err })
	t.Cleanup(func() { c.Close() })
	return c
}

// queueMessage leaves an offline session on a node, with one queued message that has the client ID as its topic.
func queueMessage(t *testing.T, n *testkit.Node, clientID string) {
	t.Helper()
	c := connect(t, n, clientID)
	testkit.Must(t, c.Subscribe(clientID, 1))
	c.Leave()
	c = connect(t, n, "publisher of "+clientID)
	testkit.Must(t, c.Publish(clientID, 1, false, "queued"))
	c.Leave()
}

// receiveQueued checks that a client gets the message of queueMessage from a node.
func receiveQueued(t *testing.T, n *testkit.Node, clientID string) {
	t.Helper()
	c := connect(t, n, clientID)
	if m, err := c.Message(); err != nil || m.Topic != clientID {
		t.Errorf("%s on %s: got %+v, %v, want its queued message", clientID, n.Name, m, err)
	}
	c.Leave()
}
