package operations

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/clustertest"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/simcluster"
	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// Two of three nodes are lost for good, one after the other.
func TestForceLeaveAndRecover(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.StartUnreplicated(t, 3)
		a, b, c := cl.Nodes[0], cl.Nodes[1], cl.Nodes[2]
		// Without a leader, a node knows its users and its peers' addresses only up to the commit mark on its disk, which
		// follows the log once a second. One new mark may have been read before this point, so wait for two.
		for _, user := range []string{"kept", "also_kept"} {
			mark := func() string { text, _ := os.ReadFile(filepath.Join(c.Dir, "raft", "committed")); return string(text) }
			before := mark()
			a.AddUser(user)
			testkit.Eventually(t, "the commit mark advances", func() bool { return mark() != before })
		}
		if r, err := a.Call("DELETE", "/api/node/cluster/members/"+c.Name, nil); err != nil || r.Status != 409 {
			t.Errorf("force-leave of a node that runs: %v %d %s", err, r.Status, r.Body)
		}
		if r, err := a.Call("POST", "/api/node/cluster/recover", map[string]any{"force": true}); err != nil || r.Status != 409 {
			t.Errorf("recover with a leader: %v %d %s", err, r.Status, r.Body)
		}
		cl.Kill(c)
		testkit.Eventually(t, "it is down", func() bool {
			r, err := a.Call("DELETE", "/api/node/cluster/members/"+c.Name, nil)
			return err == nil && r.Status == 204
		})
		cl.AwaitMembers(2, a, b)
		cl.Kill(b)
		testkit.Eventually(t, "there is no leader", func() bool { s, err := a.Status(); return err == nil && s.Leader == nil })
		if r, err := a.Call("POST", "/api/node/cluster/recover", map[string]any{"force": true}); err != nil || r.Status != 503 {
			t.Errorf("recover with credentials that the node cannot confirm: %v %d %s", err, r.Status, r.Body)
		}
		a.WantCtl("needs --force", "cluster", "recover")
		a.MustCtl("cluster", "recover", "--force")
		cl.AwaitMembers(1, a)
		if !a.HasUser("kept") {
			t.Error("the user is lost")
		}
		a.AddUser("after")
		// When the removed node restarts, it reports its removal and can join again.
		cl.Start(c)
		testkit.Retry(t, func() error {
			s, err := c.Status()
			if err == nil && s.State != api.Removed {
				return fmt.Errorf("%s does not know that it was removed: %+v", c.Name, s)
			}
			return err
		})
		address := a.Settings["cluster.listen"]
		if r, err := c.Call("POST", "/api/node/cluster/join", map[string]any{"node": address}); err != nil || r.Status != 503 {
			t.Errorf("join with credentials that the cluster may have revoked: %v %d %s", err, r.Status, r.Body)
		}
		c.MustCtl("cluster", "join", address)
		cl.AwaitMembers(2, a, c)
		if !c.HasUser("after") {
			t.Error("the node that is back does not have the user")
		}
	})
}

// TestLostQuorumAdvice follows the advice for a quorum that is lost for good.
func TestLostQuorumAdvice(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.StartReplicated(t, 3, 3)
		left, lost := cl.Nodes[0], cl.Nodes[2]
		sessions := cl.NewOfflineSessions(lost, "news", 2)
		sessions.Publish(lost, 5)
		lost.AwaitCaughtUp()
		cl.Kill(cl.Others(left)...)
		left.FollowAdvice(left.AwaitAlert("no_majority"))
		cl.AwaitCopies(1, left)
		left.AwaitNoAlert("no_majority|node_away|replication_no_quorum")
		sessions.Resume(left)
	})
}

// TestRecoverFromOneCopy destroys two of three nodes. The third has all sessions after the operator has recovered it.
func TestRecoverFromOneCopy(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.StartReplicated(t, 3, 3)
		survivor := cl.Nodes[2]
		lost, own := cl.NewOfflineSessions(cl.Nodes[0], "lost", 5), cl.NewOfflineSessions(survivor, "own", 5)
		cl.Destroy(cl.Nodes[1]) // from here on, every commit needs the survivor's copy
		lost.Publish(cl.Nodes[0], 10)
		own.Publish(cl.Nodes[0], 10)
		cl.Destroy(cl.Nodes[0])
		testkit.Eventually(t, "the cluster is recovered", func() bool {
			_, err := survivor.Ctl("cluster", "recover", "--force")
			// The recovery restarts the node, which on a busy machine can close the connection before the response.
			return err == nil || survivor.HasLogged("cluster recovered")
		})
		lost.Resume(survivor)
		own.Resume(survivor)
		cl.Start(cl.Others(survivor)...)
		cl.AwaitCopies(3, cl.Nodes...)
	})
}

// TestRecoveryNamesItsLosses recovers a cluster on a node that has copies of some homes only.
func TestRecoveryNamesItsLosses(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.StartReplicated(t, 4, 3)
		holds := func(n, owner *clustertest.Node) bool {
			return slices.ContainsFunc(owner.AwaitHome().Copies, func(c api.HomeCopy) bool { return c.Node == n.Name })
		}
		survivor := cl.Nodes[slices.IndexFunc(cl.Nodes, func(n *clustertest.Node) bool { return !holds(n, cl.Nodes[0]) })]
		var alerts []string
		for _, owner := range cl.Nodes {
			if holds(survivor, owner) {
				alerts = append(alerts, "replication_forced.*"+owner.Name)
			} else {
				alerts = append(alerts, "home_lost.*"+owner.Name)
			}
		}
		cl.Kill(cl.Others(survivor)...)
		testkit.Eventually(t, "the cluster is recovered", func() bool {
			_, err := survivor.Ctl("cluster", "recover", "--force")
			return err == nil
		})
		for _, alert := range alerts {
			survivor.AwaitAlert(alert)
		}
	})
}

func TestRecoverReturnsWhenSessionsAreServed(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.New(t, 3)
		nodes := cl.Nodes
		cl.Start(nodes...)
		cl.AwaitHealthy(nodes...)
		cl.Kill(nodes[1])
		cl.Kill(nodes[2])
		testkit.Retry(t, func() error { _, err := nodes[0].Ctl("cluster", "recover", "--force"); return err })
		s, err := nodes[0].Status()
		testkit.Must(t, err)
		for _, h := range s.Replication.Homes {
			if h.Owner == nodes[0].Name && (h.State != api.HomeServing || len(h.Copies) > 1) {
				t.Errorf("the node does not serve its sessions alone: %+v", h)
			}
		}
		testkit.Must(t, cl.Stop(nodes[0]))
		nodes[0].Settings["cluster.static.seeds"] = "n2@" + nodes[1].Settings["cluster.listen"] // it stays the cluster, whatever its seeds are
		cl.Start(nodes[0])
		cl.AwaitHealthy(nodes[0])
	})
}
