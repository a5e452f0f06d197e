package operations

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/clustertest"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/simcluster"
	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// orders are the orders in which three nodes can start.
var orders = [][]int{{0, 1, 2}, {0, 2, 1}, {1, 0, 2}, {1, 2, 0}, {2, 0, 1}, {2, 1, 0}}

// Three empty nodes form one cluster in any order, and the same cluster returns after a crash of all nodes.
func TestClusterFormsInAnyOrder(t *testing.T) {
	some := orders
	if testing.Short() {
		some = orders[3:4]
	}
	for _, order := range some {
		simcluster.RunBubble(t, fmt.Sprint(order), func(t *testing.T) {
			cl := clustertest.Simulated.New(t, 3, clustertest.OneCopy)
			begin := func() {
				for _, i := range order {
					cl.Start(cl.Nodes[i])
					// The next node starts when this one answers, even if it is still alone.
					testkit.Eventually(t, "it serves", func() bool { _, err := cl.Nodes[i].Call("GET", "/status", nil); return err == nil })
				}
			}
			begin()
			cl.AwaitMembers(3, cl.Nodes...)
			for i, n := range cl.Nodes {
				name := fmt.Sprint("user", i)
				n.AddUser(name)
				for _, o := range cl.Nodes {
					if !o.HasUser(name) {
						t.Errorf("%s does not have at once what %s has acknowledged", o.Name, n.Name)
					}
				}
			}
			ids := memberIDs(t, cl.Nodes[0])
			for _, n := range cl.Nodes {
				cl.Kill(n)
			}
			begin()
			cl.AwaitMembers(3, cl.Nodes...)
			if again := memberIDs(t, cl.Nodes[0]); again != ids {
				t.Errorf("members: got %s, want %s as before", again, ids)
			}
			for i := range cl.Nodes {
				if !cl.Nodes[2-i].HasUser(fmt.Sprint("user", i)) {
					t.Errorf("user%d is lost", i)
				}
			}
		})
	}
}

// memberIDs returns the IDs of the members as a node lists them.
func memberIDs(t *testing.T, n *clustertest.Node) string {
	t.Helper()
	s, err := n.Status()
	testkit.Must(t, err)
	var out []string
	for _, m := range s.Members {
		out = append(out, m.Id)
	}
	return strings.Join(out, " ")
}

func TestNodeIsNotReadyBeforeItJoins(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.New(t, 3, clustertest.OneCopy)
		a, b, c := cl.Nodes[0], cl.Nodes[1], cl.Nodes[2]
		cl.Start(a)
		awaitProbes(a, "not joined a cluster yet", "not joined a cluster yet")
		cl.Start(b, c)
		cl.AwaitMembers(3, cl.Nodes...)
		for _, o := range cl.Nodes {
			awaitProbes(o, "ok", "ok")
		}
	})
}

// awaitProbes waits for the answers of the health checks for clients and for changes.
func awaitProbes(n *clustertest.Node, clients, changes string) {
	n.AwaitProbe("/readyz", clients)
	n.AwaitProbe("/readyz/changes", changes)
}

// One node changes its address, and then all nodes do so at once.
func TestNodesChangeTheirAddresses(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.StartUnreplicated(t, 3)
		cl.Nodes[0].AddUser("kept")
		move := func(port uint16, nodes ...*clustertest.Node) {
			for _, n := range nodes {
				testkit.Must(t, cl.Stop(n))
			}
			for _, n := range nodes {
				old := n.Settings["cluster.listen"]
				at := n.Machine.Address(port)
				n.Settings["cluster.listen"] = at
				for _, o := range cl.Nodes { // where discovery looks, for those that start after it
					o.Settings["cluster.static.seeds"] = strings.ReplaceAll(o.Settings["cluster.static.seeds"], old, at)
				}
			}
			cl.Start(nodes...)
			cl.AwaitMembers(3, cl.Nodes...)
			for _, n := range cl.Nodes {
				if !n.HasUser("kept") {
					t.Errorf("%s has lost the user", n.Name)
				}
				testkit.Eventually(t, "the address book has "+n.Name+" where it is", func() bool {
					s, err := cl.Nodes[0].Status()
					if err != nil {
						return false
					}
					return slices.ContainsFunc(s.Members, func(m api.ClusterMember) bool {
						return m.Name == n.Name && m.Address == n.Settings["cluster.listen"]
					})
				})
			}
		}
		move(5371, cl.Nodes[2])
		move(5372, cl.Nodes...)
	})
}

// A node returns under its name with an empty disk.
func TestWipedNodeRejoins(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.StartUnreplicated(t, 3)
		cl.Nodes[0].AddUser("kept")
		for _, n := range []*clustertest.Node{cl.Nodes[0], cl.Nodes[2]} { // the one that forms clusters, and another
			cl.Kill(n)
			testkit.Must(t, os.RemoveAll(n.Dir))
			cl.Start(n)
			cl.AwaitMembers(3, cl.Nodes...)
			if !n.HasUser("kept") {
				t.Errorf("%s does not have the user", n.Name)
			}
		}
	})
}
