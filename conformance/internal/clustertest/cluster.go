// Package clustertest lets a test operate a cluster: start, stop and crash its nodes, call their APIs, connect clients, and wait
// for a state. The nodes are either [Simulated] or real [Processes], and a test reads the same with both:
//
//	simcluster.Bubble(t, func(t *testing.T) {
//		cl := clustertest.Simulated.StartReplicated(t, 3, 3)
//		sessions := cl.NewOfflineSessions(cl.Nodes[0], "news", 10)
//		sessions.Publish(cl.Nodes[0], 5)
//		cl.Destroy(cl.Nodes[0])
//		sessions.Resume(cl.Nodes[1])
//	})
//
// Methods that return no error end the test if they fail. A test that has failed prints the logs of its nodes.
package clustertest

import (
	"fmt"
	"net"
	"net/http"
	"os"
	"slices"
	"testing"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/simcluster"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/openapi/openapitest"
)

// Kind says how the nodes of a cluster run.
type Kind int

const (
	// Simulated nodes run in the test's process, in a [simcluster.Bubble].
	Simulated Kind = iota
	// Processes run the real binary, each on a loopback address of its own. Use them only for what a simulation cannot show:
	// signals, memory limits, real volumes, DNS, gateways and other servers. They mostly wait, so the test should be parallel.
	Processes
)

// OneCopy is the setting that turns replication off.
const OneCopy = "cluster.replication.copies=1"

// Tiebreaker is the setting that gives a node that role.
const Tiebreaker = "cluster.role=tiebreaker"

// A Cluster is a set of nodes that ends with its test.
type Cluster struct {
	Nodes      []*Node
	Site       *simcluster.Site                // of simulated nodes: their network
	WrapHTTP   func(http.Handler) http.Handler // see node.Options; with processes, it sees the calls through Client and Target
	NameServer string                          // of processes: the address of the DNS server that replaces the system's

	t      *testing.T
	runner runner
}

// A runner is the part of a cluster that depends on its Kind.
type runner interface {
	start(n *Node)
	terminate(n *Node)
	wait(n *Node) (exitCode int)
	kill(nodes []*Node)
	ctl(n *Node, args []string) (output string, err error)
	dial(address string) (net.Conn, error)
	dialLocally(address string) (net.Conn, error)
	addr(n *Node, listener string) string
}

// New returns nodes that have each other as static seeds, and does not start them. Settings have the form key=value, and an
// empty value selects the default.
func (k Kind) New(t *testing.T, size int, settings ...string) *Cluster {
	t.Helper()
	c := &Cluster{t: t}
	heartbeat := "500ms"
	if k == Simulated {
		c.addSimulatedNodes(size)
	} else {
		c.addProcessNodes(size)
		heartbeat = "2s" // a busy machine must not look like a failed node
	}
	c.SetSeeds(c.Nodes...)
	for _, n := range c.Nodes {
		n.Set("log.level=info", "cluster.heartbeat="+heartbeat, "cluster.start_wait=1s", "management.listener.http=off")
		n.Set(settings...)
	}
	t.Cleanup(func() {
		if t.Failed() {
			for _, n := range c.Nodes {
				t.Logf("%s:\n%s", n.Name, n.Log.String())
			}
		}
	})
	return c
}

// StartUnreplicated starts a cluster with one copy of each session, and waits until it has formed and uses its registry.
func (k Kind) StartUnreplicated(t *testing.T, size int, settings ...string) *Cluster {
	t.Helper()
	c := k.New(t, size, append([]string{OneCopy}, settings...)...)
	c.Start(c.Nodes...)
	c.AwaitMembers(size, c.Nodes...)
	c.AwaitRegistry(c.Nodes...)
	return c
}

// StartReplicated starts a cluster with unlimited queues, and waits until each home has the given number of copies. Unless the
// settings say otherwise, that must be the default for its size.
func (k Kind) StartReplicated(t *testing.T, size, copies int, settings ...string) *Cluster {
	t.Helper()
	c := k.New(t, size, append([]string{"cluster.start_wait=10s", "zone.external.max_mqueue_len=0"}, settings...)...)
	c.Start(c.Nodes...)
	c.AwaitCopies(copies, c.Nodes...)
	return c
}

// StartWithTiebreaker is like StartReplicated for two servers and a tiebreaker, which is the last of the nodes.
func (k Kind) StartWithTiebreaker(t *testing.T, settings ...string) *Cluster {
	t.Helper()
	c := k.New(t, 3, append([]string{"cluster.start_wait=10s", "zone.external.max_mqueue_len=0"}, settings...)...)
	c.Nodes[2].Set(Tiebreaker)
	c.Start(c.Nodes...)
	c.AwaitCopies(3, c.Nodes...)
	c.AwaitHealthy(c.Nodes...)
	return c
}

// StartValidated starts a node for each list of settings, and waits until all serve clients. It is for tests of features: queues
// are unlimited, API responses are validated against the OpenAPI documents, and the nodes must shut down gracefully at the end.
func (k Kind) StartValidated(t *testing.T, each ...[]string) *Cluster {
	t.Helper()
	validate := openapitest.Middleware(t)
	c := k.New(t, len(each), "cluster.heartbeat=2s", "cluster.start_wait=", "history.enabled=false",
		"zone.external.max_mqueue_len=0", "zone.external.max_inflight=1000")
	c.WrapHTTP = validate
	for i, n := range c.Nodes {
		n.Set(each[i]...)
	}
	c.Start(c.Nodes...)
	t.Cleanup(c.stopAll)
	c.AwaitServing(c.Nodes...)
	return c
}

// stopAll shuts the running nodes down at once.
func (c *Cluster) stopAll() {
	running := slices.DeleteFunc(slices.Clone(c.Nodes), func(n *Node) bool { return !n.started })
	c.Terminate(running...)
	for _, n := range running {
		if code := c.AwaitExit(n); code != 0 {
			c.t.Errorf("%s has exited with code %d", n.Name, code)
		}
	}
}

// SetSeeds gives all nodes the same static seeds, from their next start.
func (c *Cluster) SetSeeds(seeds ...*Node) {
	var list []*testkit.Node
	for _, s := range seeds {
		list = append(list, s.Node)
	}
	for _, n := range c.Nodes {
		delete(n.Settings, "cluster.static.seeds")
		testkit.Seed([]*testkit.Node{n.Node}, list)
	}
}

// Others returns all nodes except n.
func (c *Cluster) Others(n *Node) []*Node {
	return slices.DeleteFunc(slices.Clone(c.Nodes), func(other *Node) bool { return other == n })
}

// Start starts nodes, and does not wait for them.
func (c *Cluster) Start(nodes ...*Node) {
	c.t.Helper()
	for _, n := range nodes {
		c.runner.start(n)
		n.started = true
	}
}

// Terminate tells nodes to shut down gracefully, as SIGTERM does, and does not wait for them.
func (c *Cluster) Terminate(nodes ...*Node) {
	for _, n := range nodes {
		c.runner.terminate(n)
	}
}

// AwaitExit waits until a node has exited, and returns its exit code.
func (c *Cluster) AwaitExit(n *Node) int {
	c.t.Helper()
	n.started = false
	return c.runner.wait(n)
}

// Stop shuts a node down gracefully. It returns an error unless the exit code is 0, which a test with a fault may ignore.
func (c *Cluster) Stop(n *Node) error {
	c.t.Helper()
	c.Terminate(n)
	if code := c.AwaitExit(n); code != 0 {
		return fmt.Errorf("%s has exited with code %d", n.Name, code)
	}
	return nil
}

// Restart shuts a node down gracefully, starts it, and waits until it has opened its listeners.
func (c *Cluster) Restart(n *Node) {
	c.t.Helper()
	testkit.Must(c.t, c.Stop(n))
	c.Start(n)
	if n.IsTiebreaker() {
		n.AwaitStarted()
	} else {
		n.Addr("mqtt:tcp external")
	}
}

// Kill crashes nodes at the same moment. It skips nodes that are down.
func (c *Cluster) Kill(nodes ...*Node) {
	c.t.Helper()
	c.runner.kill(slices.DeleteFunc(slices.Clone(nodes), func(n *Node) bool { return !n.started }))
	for _, n := range nodes {
		n.started = false
	}
}

// Destroy kills a node and deletes its data directory.
func (c *Cluster) Destroy(n *Node) {
	c.t.Helper()
	c.Kill(n)
	testkit.Must(c.t, os.RemoveAll(n.Dir))
}
