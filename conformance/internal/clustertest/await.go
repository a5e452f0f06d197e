package clustertest

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"time"

	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// await waits until check returns nil. It slows down more than [testkit.Retry] does, because the calls of a long wait would
// otherwise take most of a test's CPU time.
func (n *Node) await(what string, check func() error) {
	n.c.t.Helper()
	began := time.Now()
	err := testkit.Poll(n.c.t.Context(), testkit.Timeout, func() error {
		time.Sleep(min(time.Since(began)/10, 500*time.Millisecond))
		return check()
	})
	if err != nil {
		n.c.t.Fatalf("%s: waiting until %s: %v", n.Name, what, err)
	}
}

// AwaitStatus waits until the node's status satisfies ok, and returns that status.
func (n *Node) AwaitStatus(what string, ok func(api.ClusterStatus) bool) (s api.ClusterStatus) {
	n.c.t.Helper()
	n.await(what, func() (err error) {
		if s, err = n.Status(); err != nil || ok(s) {
			return err
		}
		text, err := json.Marshal(s)
		return cmp.Or(err, fmt.Errorf("the status is %s", text))
	})
	return s
}

// AwaitReplication waits until the replication status of the node satisfies ok, and returns that status.
func (n *Node) AwaitReplication(what string, ok func(api.Replication) bool) api.Replication {
	n.c.t.Helper()
	return *n.AwaitStatus(what, func(s api.ClusterStatus) bool { return s.Replication != nil && ok(*s.Replication) }).Replication
}

// AwaitMembers waits until the given nodes are the only members, with that many voters. Each must have a leader and its links,
// and answer reads that are not stale.
func (c *Cluster) AwaitMembers(voters int, nodes ...*Node) {
	c.t.Helper()
	for _, n := range nodes {
		n.AwaitStatus(fmt.Sprintf("it is up to date, with %d members and %d voters", len(nodes), voters), func(s api.ClusterStatus) bool {
			votes := 0
			for _, m := range s.Members {
				isLinked := m.Name == n.Name || (m.Link != nil && *m.Link == api.Up)
				if !m.Running || !isLinked || findNode(nodes, m.Name) == nil {
					return false
				}
				if m.Role != api.Follower {
					votes++
				}
			}
			if s.Leader == nil || len(s.Members) != len(nodes) || votes != voters {
				return false
			}
			r, err := n.Call("GET", "/api/v3/users", nil)
			return err == nil && r.Status == 200 && r.Header.Get("X-Cluster-Stale") == ""
		})
	}
}

func findNode(nodes []*Node, name string) *Node {
	for _, n := range nodes {
		if n.Name == name {
			return n
		}
	}
	return nil
}

// AwaitHealthy waits until the given nodes are the only members and are ready. If there are three or more, any may stop.
func (c *Cluster) AwaitHealthy(nodes ...*Node) {
	c.t.Helper()
	c.AwaitMembers(len(nodes), nodes...)
	for _, n := range nodes {
		if len(nodes) > 2 {
			n.AwaitReplication("it is safe to stop", func(r api.Replication) bool { return r.SafeToStop })
		}
		n.AwaitStarted()
	}
}

// AwaitServing waits until the given nodes are the only members, are marked up, and are ready. It connects no client.
func (c *Cluster) AwaitServing(nodes ...*Node) {
	c.t.Helper()
	for _, n := range nodes {
		n.AwaitStarted()
	}
	if len(nodes) == 1 {
		return
	}
	c.AwaitMembers(len(nodes), nodes...)
	for _, n := range nodes {
		n.await("all nodes are marked up", testkit.Check(func() bool {
			return n.Metric("lacewing_registry_epoch") != "0" && n.Metric(`lacewing_replication_homes{state="serving"}`) == fmt.Sprint(len(nodes))
		}))
	}
}

// AwaitStarted waits until a server is ready, or until its role is all that keeps a tiebreaker from being ready.
func (n *Node) AwaitStarted() {
	n.c.t.Helper()
	if n.IsTiebreaker() {
		n.AwaitProbe("/readyz", "tiebreaker")
	} else {
		n.AwaitProbe("/readyz", "ok")
	}
}

// AwaitProbe waits until a health check succeeds if want is "ok", and otherwise until it fails with that reason.
func (n *Node) AwaitProbe(path, want string) {
	n.c.t.Helper()
	status := http.StatusServiceUnavailable
	if want == "ok" {
		status = http.StatusOK
	}
	n.await(fmt.Sprintf("%s says %q", path, want), func() error {
		r, err := n.Call("GET", path, nil)
		if err == nil && (r.Status != status || !strings.Contains(r.Body, want)) {
			return fmt.Errorf("got %d %s", r.Status, r.Body)
		}
		return err
	})
}

// AwaitLeader waits until the node names a leader that is running, and returns that leader.
func (n *Node) AwaitLeader() (leader *Node) {
	n.c.t.Helper()
	n.AwaitStatus("there is a leader", func(s api.ClusterStatus) bool {
		leader = findNode(n.c.Nodes, *cmp.Or(s.Leader, new("")))
		return leader != nil && leader.started
	})
	return leader
}

// AwaitRegistry waits until the nodes have the same liveness table, have pulled each other's clients, and make claims.
func (c *Cluster) AwaitRegistry(nodes ...*Node) {
	c.t.Helper()
	nodes[0].await("the registry is in use", func() error {
		epoch := nodes[0].Metric("lacewing_registry_epoch")
		for i, n := range nodes {
			if epoch == "0" || n.Metric("lacewing_registry_epoch") != epoch || n.Metric("lacewing_registry_unready_shards") != "0" {
				return fmt.Errorf("%s is not ready in epoch %s", n.Name, epoch)
			}
			if !n.Admits(fmt.Sprint("probe", i)) || n.Metric("lacewing_registry_claims_total") == "0" {
				return fmt.Errorf("%s has made no claim", n.Name)
			}
		}
		return nil
	})
}

// AwaitCopies waits until the given nodes serve the only homes, and each home has its copies on running nodes.
func (c *Cluster) AwaitCopies(copies int, nodes ...*Node) {
	c.t.Helper()
	for _, n := range nodes {
		n.AwaitReplication(fmt.Sprintf("%d homes have %d copies each", len(nodes), copies), func(r api.Replication) bool {
			return len(r.Homes) == len(nodes) && !slices.ContainsFunc(r.Homes, func(h api.Home) bool {
				return h.State != api.HomeServing || h.UnderReplicated || len(h.Copies) != copies ||
					slices.ContainsFunc(h.Copies, func(c api.HomeCopy) bool { return !c.Up })
			})
		})
	}
}

// AwaitHome waits until the node serves its own home, and returns that home.
func (n *Node) AwaitHome() api.Home {
	n.c.t.Helper()
	isOwn := func(h api.Home) bool { return h.Owner == n.Name && h.State == api.HomeServing }
	r := n.AwaitReplication("it serves its home", func(r api.Replication) bool { return slices.ContainsFunc(r.Homes, isOwn) })
	return r.Homes[slices.IndexFunc(r.Homes, isOwn)]
}

// AwaitHomeCount waits until the node sees that many homes, usually because one has been retired.
func (n *Node) AwaitHomeCount(homes int) {
	n.c.t.Helper()
	n.AwaitReplication(fmt.Sprintf("there are %d homes", homes), func(r api.Replication) bool { return len(r.Homes) == homes })
}

// AwaitCaughtUp waits until all copies of the node's home have its whole journal.
func (n *Node) AwaitCaughtUp() {
	n.c.t.Helper()
	n.await("the copies have caught up", testkit.Check(func() bool {
		return !slices.ContainsFunc(n.AwaitHome().Copies, func(c api.HomeCopy) bool { return c.Lag == nil || *c.Lag > 0 })
	}))
}

// AwaitDrained waits until the node has passed on all of its sessions and messages.
func (n *Node) AwaitDrained() {
	n.c.t.Helper()
	n.AwaitStatus("it is drained", func(s api.ClusterStatus) bool {
		return s.Drain != nil && s.Drain.Done && s.Drain.Sessions+s.Drain.Messages+s.Drain.Delayed == 0
	})
}

// AwaitAlert waits until the node reports an alert that matches a regular expression, and returns that alert.
func (n *Node) AwaitAlert(pattern string) (alert string) {
	n.c.t.Helper()
	line := regexp.MustCompile(".*" + pattern + ".*")
	n.await("an alert matches "+pattern, func() error {
		all, err := n.Alerts()
		if alert = line.FindString(all); alert == "" {
			return cmp.Or(err, fmt.Errorf("the alerts are:\n%s", all))
		}
		return nil
	})
	return alert
}

// AwaitNoAlert waits until the node reports no alert that matches a regular expression.
func (n *Node) AwaitNoAlert(pattern string) {
	n.c.t.Helper()
	unwanted := regexp.MustCompile(pattern)
	n.await("no alert matches "+pattern, func() error {
		all, err := n.Alerts()
		if unwanted.MatchString(all) {
			return fmt.Errorf("the alerts are:\n%s", all)
		}
		return err
	})
}
