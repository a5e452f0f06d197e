package operations

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/clustertest"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/simcluster"
	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestAutocleanRemovesOnlyNonvoters(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.New(t, 6, clustertest.OneCopy, "cluster.autoclean=5s")
		voters, nonvoter := cl.Nodes[:5], cl.Nodes[5]
		cl.SetSeeds(voters...)
		cl.Start(voters...)
		cl.AwaitMembers(5, voters...)
		cl.Start(nonvoter)
		cl.AwaitMembers(5, cl.Nodes...)
		leader := nonvoter.AwaitLeader()
		voter := cl.Others(leader)[0]
		cl.Kill(voter, nonvoter)
		names := func() (all []string) {
			s, err := leader.Status()
			if err != nil {
				return []string{err.Error()}
			}
			for _, m := range s.Members {
				all = append(all, m.Name)
			}
			return all
		}
		testkit.Eventually(t, "the node without a vote is removed", func() bool { return len(names()) == 5 })
		if all := names(); !slices.Contains(all, voter.Name) || slices.Contains(all, nonvoter.Name) {
			t.Errorf("members %v, want all but %s", all, nonvoter.Name)
		}
	})
}

// TestRemovedNodeRejoins follows the advice that a node gives after it was removed while it was down.
func TestRemovedNodeRejoins(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.New(t, 3, "cluster.start_wait=10s", "cluster.discovery=manual", "cluster.static.seeds=")
		first, removed := cl.Nodes[0], cl.Nodes[2]
		cl.Start(cl.Nodes...)
		for _, n := range cl.Nodes {
			cl.AwaitMembers(1, n)
		}
		for _, n := range cl.Nodes[1:] {
			n.MustCall("POST", "/api/node/cluster/join", map[string]any{"node": first.Settings["cluster.listen"], "force": true})
		}
		cl.AwaitCopies(3, cl.Nodes...)
		cl.AwaitMembers(3, cl.Nodes...)
		sessions := cl.NewOfflineSessions(removed, "news", 2)
		sessions.Publish(removed, 5)
		cl.Kill(removed)
		testkit.Eventually(t, "the node is removed", func() bool {
			_, err := first.Ctl("cluster", "force-leave", removed.Name)
			return err == nil
		})
		cl.Start(removed)
		removed.FollowAdvice(removed.AwaitAlert("cluster_removed"))
		if s, err := removed.Status(); err != nil || s.State != api.Member || len(s.Members) != 3 {
			t.Errorf("right after the join: %+v, %v", s, err)
		}
		cl.AwaitCopies(3, cl.Nodes...)
		removed.AwaitNoAlert("cluster_removed")
		sessions.Resume(removed)

		if out, err := removed.Ctl("cluster", "leave"); err != nil {
			t.Fatalf("leave: %v: %s", err, out)
		}
		sessions.Publish(first, 5)
		sessions.Resume(first)
	})
}

// TestRemovedNodeIsDiscoveredAgain lets discovery admit a node that still has the journal of a retired home. A node asks for
// that if the leader's last message has told it of its removal or, as here, if it has lost its metadata.
func TestRemovedNodeIsDiscoveredAgain(t *testing.T) {
	for name, wait := range map[string]string{"while it starts": "5s", "after its start": "1ms"} {
		simcluster.RunBubble(t, name, func(t *testing.T) {
			cl := clustertest.Simulated.StartReplicated(t, 3, 3)
			first, removed := cl.Nodes[0], cl.Nodes[2]
			home := removed.AwaitHome().Id
			sessions := cl.NewOfflineSessions(removed, "news", 2)
			sessions.Publish(removed, 5)
			cl.Kill(removed)
			for _, n := range cl.Others(removed) {
				awaitDeleted(t, n, home)
			}
			if out, err := first.Ctl("cluster", "force-leave", removed.Name); err != nil {
				t.Fatalf("force-leave: %v: %s", err, out)
			}
			testkit.Must(t, os.Rename(filepath.Join(removed.Dir, "raft"), filepath.Join(removed.Dir, "raft.old"))) // as a node that leaves does
			removed.Settings["cluster.start_wait"] = wait
			cl.Start(removed)
			cl.AwaitCopies(3, cl.Nodes...)
			sessions.Resume(removed)
		})
	}
}

// Three nodes tolerate the loss of one as soon as the two others have been removed.
func TestRemovedNodesDoNotCountTowardAQuorum(t *testing.T) {
	for name, remove := range map[string]func(t *testing.T, cl *clustertest.Cluster, n, other *clustertest.Node){
		"leave": func(t *testing.T, cl *clustertest.Cluster, n, _ *clustertest.Node) {
			n.MustCtl("cluster", "leave")
			cl.Kill(n)
		},
		"force-leave": func(t *testing.T, cl *clustertest.Cluster, n, other *clustertest.Node) {
			cl.Kill(n)
			testkit.Retry(t, func() error { _, err := other.Ctl("cluster", "force-leave", n.Name); return err })
		},
	} {
		simcluster.RunBubble(t, name, func(t *testing.T) {
			cl := clustertest.Simulated.New(t, 5)
			nodes := cl.Nodes
			cl.Start(nodes...)
			cl.AwaitHealthy(nodes...)
			queueMessage(t, nodes[1], "device")
			remove(t, cl, nodes[3], nodes[0])
			remove(t, cl, nodes[4], nodes[0])
			s, err := nodes[0].Status()
			testkit.Must(t, err)
			for _, h := range s.Replication.Homes {
				isRemoved := func(c api.HomeCopy) bool { return !c.Up && c.Role != api.CopyLearner }
				if (name == "leave" || h.State == api.HomeServing) && slices.ContainsFunc(h.Copies, isRemoved) {
					t.Errorf("a removed node is still a voter: %+v", h)
				}
			}
			if name == "leave" { // after force-leave, the lost node's own home may still be in adoption
				cl.Kill(nodes[1])
				receiveQueued(t, nodes[2], "device")
			}
		})
	}
}

// TestLostNodeAdvice removes a lost node, and then lowers the number of copies to what the rest can store.
func TestLostNodeAdvice(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.StartReplicated(t, 3, 3, "cluster.replication.copies=3")
		left, lost := cl.Nodes[0], cl.Nodes[2]
		sessions := cl.NewOfflineSessions(lost, "news", 2)
		sessions.Publish(lost, 5)
		cl.Destroy(lost)
		left.AwaitHomeCount(2)
		left.FollowAdvice(left.AwaitAlert("node_away.*" + lost.Name))
		left.AwaitAlert("under_replicated.*lower the setting")
		left.MustCall("PUT", "/api/v3/configs/emqx", map[string]string{"key": "cluster.replication.copies", "value": "1"})
		left.AwaitNoAlert("node_away|under_replicated")
		sessions.Resume(left)
	})
}
