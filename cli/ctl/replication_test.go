package ctl

import (
	"fmt"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node"
)

// startCluster starts three nodes with one copy of each home, and waits until all links are up.
func startCluster(t *testing.T) []*node.Node {
	t.Helper()
	var nodes []*node.Node
	var first string
	for i, name := range []string{"a", "b", "c"} {
		listen := fmt.Sprint("127.0.0.1:", testkit.Port(t))
		n := start(t, "node.name="+name+"@127.0.0.1", "node.cookie=the cookie of this test", "cluster.listen="+listen,
			"cluster.handover_timeout=0s", "cluster.replication.copies=1", "cluster.replication.rack=rack-"+name)
		nodes = append(nodes, n)
		if i == 0 {
			first = listen
			awaitOutput(t, n, "cluster status", "leader a@127.0.0.1")
		} else {
			awaitOutput(t, n, "cluster join --force "+first, "joined the cluster")
		}
	}
	for _, n := range nodes {
		testkit.Retry(t, func() error {
			out, err := ctl(t.Context(), n, "--json", "cluster", "status")
			if err == nil && (strings.Count(out, `"link": "up"`) != 2 || strings.Contains(out, `"follower"`)) {
				return fmt.Errorf("the cluster is not complete:\n%s", out)
			}
			return err
		})
	}
	return nodes
}

// awaitOutput repeats a command until it succeeds and prints all the texts. Runs of white space count as one space.
func awaitOutput(t *testing.T, n *node.Node, command string, texts ...string) {
	t.Helper()
	testkit.Retry(t, func() error {
		out, err := ctl(t.Context(), n, strings.Fields(command)...)
		for _, want := range texts {
			if err == nil && !strings.Contains(single(out), want) {
				err = fmt.Errorf("%s: %q is missing from:\n%s", command, want, out)
			}
		}
		return err
	})
}

// The number of sessions exceeds one batch, so the drain takes several batched calls through the node API.
func TestDrainMovesSessionsInBatches(t *testing.T) {
	const sessions = 300
	nodes := startCluster(t)
	for i := range sessions {
		testkit.Retry(t, func() error {
			c, err := testclient.Dial(nodes[0].Addr("mqtt:tcp external"), packet.Connect{Version: packet.V311, ClientID: fmt.Sprint("c", i)})
			if err == nil {
				c.Leave()
			}
			return err
		})
	}
	awaitOutput(t, nodes[0], "cluster drain", "the node is drained")
	count := func(i int) int64 { return int64(nodes[i].Engine().Stats().Sessions.Count) }
	if left, moved := count(0), count(1)+count(2); left != 0 || moved != sessions {
		t.Errorf("%d sessions are left and %d have moved, want 0 and %d", left, moved, sessions)
	}
}
