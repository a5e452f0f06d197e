package operations

import (
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/clustertest"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/simcluster"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// A node that has left is not ready, and rejoins at its next start. Two such nodes do not form a cluster of their own.
func TestNodesThatHaveLeftRejoinAtTheirNextStart(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.StartUnreplicated(t, 3)
		a, b, c := cl.Nodes[0], cl.Nodes[1], cl.Nodes[2]
		a.AddUser("kept")
		for i, gone := range []*clustertest.Node{c, b} {
			gone.MustCall("POST", "/api/node/cluster/leave", map[string]any{"now": true})
			awaitProbes(gone, "has left its cluster", "has left its cluster")
			cl.AwaitMembers(2-i, cl.Nodes[:2-i]...)
		}
		testkit.Must(t, cl.Stop(a))
		testkit.Must(t, cl.Stop(b))
		testkit.Must(t, cl.Stop(c))
		cl.Start(b, c)
		testkit.Eventually(t, "they say that they find no member", func() bool {
			for _, o := range []*clustertest.Node{b, c} {
				text := o.Log.String()
				if !strings.Contains(text, "has left its cluster and cannot find a member to rejoin: cannot reach "+a.Settings["cluster.listen"]) {
					return false
				}
			}
			return true
		})
		awaitProbes(b, "not joined a cluster yet", "not joined a cluster yet")
		cl.Start(a)
		cl.AwaitMembers(3, cl.Nodes...)
		if !b.HasUser("kept") || !c.HasUser("kept") {
			t.Error("the nodes that are back do not have the user")
		}
	})
}

// A node that has left and was used since does not rejoin by itself.
func TestNodeThatHasLeftKeepsItsNewData(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.New(t, 2, clustertest.OneCopy)
		a, b := cl.Nodes[0], cl.Nodes[1]
		cl.Start(a, b)
		cl.AwaitMembers(2, a, b)
		b.MustCall("POST", "/api/node/cluster/leave", map[string]any{"now": true})
		b.MustCtl("admins", "add", "own", "password1")
		testkit.Must(t, cl.Stop(b))
		cl.Start(b)
		awaitProbes(b, "has left its cluster", "has left its cluster")
		b.WantCtl("own", "admins", "list")
		joinTo(a, b)
		cl.AwaitMembers(2, a, b)
		awaitProbes(b, "ok", "ok")
	})
}

func TestSixthNodeVotesWhenAVoterLeaves(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.New(t, 6, clustertest.OneCopy)
		cl.Start(cl.Nodes...)
		cl.AwaitMembers(5, cl.Nodes...)
		leaving := cl.Nodes[0].AwaitLeader()
		leaving.AddUser("kept")
		leaving.MustCall("POST", "/api/node/cluster/leave", nil)
		cl.AwaitMembers(5, cl.Others(leaving)...)
		if s, err := leaving.Status(); err != nil || len(s.Members) != 1 || leaving.HasUser("kept") {
			t.Errorf("the node that has left: %+v %v, has the user of the cluster: %v", s, err, leaving.HasUser("kept"))
		}
		for _, n := range cl.Others(leaving) {
			if !n.HasUser("kept") {
				t.Errorf("%s has lost the user", n.Name)
			}
		}
		// It rejoins at its next start.
		testkit.Must(t, cl.Stop(leaving))
		cl.Start(leaving)
		cl.AwaitMembers(5, cl.Nodes...)
		if !leaving.HasUser("kept") {
			t.Error("the node that is back does not have the user")
		}
	})
}

// TestLeaveWaitsForTheDrain asks a node to leave while it still has something to pass on.
func TestLeaveWaitsForTheDrain(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.StartUnreplicated(t, 3)
		leaver, other := cl.Nodes[0], cl.Nodes[1]
		sessions := cl.NewOfflineSessions(leaver, "news", 100)
		sessions.Publish(leaver, 5)
		leaver.MustCall("POST", "/api/node/cluster/drain", nil)
		leaver.MustCall("POST", "/api/node/cluster/leave", nil)
		sessions.Resume(other)
	})
}

// TestLeaveWithCopies checks that the sessions of a node that leaves at once stay in the cluster.
func TestLeaveWithCopies(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.StartReplicated(t, 3, 3)
		leaver, rest := cl.Nodes[0], cl.Nodes[1:]
		sessions := cl.NewOfflineSessions(leaver, "news", 5)
		sessions.Publish(leaver, 10)
		leaver.MustCall("POST", "/api/node/cluster/leave", map[string]bool{"now": true})
		sessions.Resume(rest[0])
		cl.AwaitCopies(1, rest...)
		testkit.Must(t, cl.Stop(leaver))
		cl.Start(leaver)
		cl.AwaitCopies(3, cl.Nodes...)
		sessions.Publish(leaver, 10)
		sessions.Resume(leaver)
	})
}
