package operations

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/clustertest"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/simcluster"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// TestRolledBackNode starts a node on a snapshot of its data directory whose home has been retired since.
func TestRolledBackNode(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.StartReplicated(t, 3, 3)
		owner, other := cl.Nodes[0], cl.Nodes[1]
		sessions := cl.NewOfflineSessions(owner, "news", 3)
		sessions.Publish(owner, 5)
		cl.Kill(owner)
		snapshot := filepath.Join(t.TempDir(), "snapshot")
		testkit.Must(t, os.CopyFS(snapshot, os.DirFS(owner.Dir)))
		other.AwaitHomeCount(2)
		cl.Start(owner)
		cl.AwaitCopies(3, cl.Nodes...)
		sessions.Resume(owner)
		sessions.Publish(owner, 5)

		testkit.Must(t, cl.Stop(owner))
		testkit.Must(t, os.RemoveAll(owner.Dir))
		testkit.Must(t, os.Rename(snapshot, owner.Dir))
		cl.Start(owner)
		sessions.Resume(owner)
		cl.AwaitCopies(3, cl.Nodes...)
		owner.AwaitAlert("replication_rolled_back.*old copy of its data directory")
	})
}

// TestRolledBackQuorum starts two nodes without the third, which alone has the latest changes of the first one's home.
func TestRolledBackQuorum(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.StartReplicated(t, 3, 3, "cluster.replication.restart_grace=5m", "cluster.start_wait=3s")
		owner, stale, current := cl.Nodes[0], cl.Nodes[1], cl.Nodes[2]
		sessions := cl.NewOfflineSessions(owner, "news", 3)
		sessions.Publish(owner, 5)
		forgotten := cl.NewOfflineSessions(owner, "forgotten", 1)
		owner.AwaitCaughtUp()
		cl.Kill(cl.Nodes...)
		snapshot := filepath.Join(t.TempDir(), "snapshot")
		testkit.Must(t, os.CopyFS(snapshot, os.DirFS(owner.Dir)))

		cl.Start(owner, current)
		forgotten.Publish(owner, 5)
		cl.Kill(owner, current)
		testkit.Must(t, os.RemoveAll(owner.Dir))
		testkit.Must(t, os.Rename(snapshot, owner.Dir))

		cl.Start(owner, stale)
		for range 3 { // the terms overtake those that the third node knows
			sessions.Publish(owner, 5)
			cl.Kill(owner, stale)
			cl.Start(owner, stale)
		}
		sessions.Publish(owner, 5)
		cl.Start(current)
		current.AwaitAlert("replication_rolled_back.*" + owner.Name)
		cl.AwaitCopies(3, cl.Nodes...)
		cl.Kill(stale)
		sessions.Publish(owner, 5) // this needs the copy that was replaced
		sessions.Resume(owner)
	})
}
