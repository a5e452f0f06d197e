package operations

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/clustertest"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/simcluster"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/raftstore"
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

// A node of release 0.10.0 that is being rejected would get in during any moment in which the member row lacks the flag. The
// third node is stopped in its place, so no node can adopt the dead letters.
func TestLongDeadLettersPreventRollbackUntilTheyAreGone(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.StartReplicated(t, 3, 3, "cluster.handover_timeout=0")
		holder, witness := cl.Nodes[0], cl.Nodes[1].Running().Store()
		testkit.Must(t, cl.Stop(cl.Nodes[2]))
		holder.AwaitHomeCount(2)
		holder.MustCtl("rules", "add", "r", `SELECT payload.t FROM "in"`, "--dead-letters", "--republish", "out")
		meter := holder.Connect("meter")
		for range 10 {
			testkit.Must(t, meter.Publish("in", 1, false, strings.Repeat("x", 900<<10)))
		}
		testkit.Eventually(t, "a rollback is prevented", witness.IsRollbackPrevented)

		allowed := make(chan struct{})
		go func() {
			for changed := witness.Watch(raftstore.Members); witness.IsRollbackPrevented(); changed = witness.Watch(raftstore.Members) {
				select {
				case <-changed:
				case <-t.Context().Done():
					return
				}
			}
			close(allowed)
		}()
		for _, step := range []struct {
			name string
			run  func()
		}{
			{"restart", func() { cl.Restart(holder) }},
			{"crash", func() { cl.Kill(holder); cl.Start(holder) }},
			{"reload of the plugin", func() { holder.MustCtl("plugins", "reload", "rule_engine") }},
		} {
			step.run()
			holder.AwaitHome()
			time.Sleep(5 * time.Second) // simulated
			select {
			case <-allowed:
				t.Fatalf("a rollback was allowed during the holder's %s", step.name)
			default:
			}
		}
		holder.MustCtl("rules", "dead-letters", "delete", "r", "--all")
		testkit.Must(t, cl.Stop(holder))
		cl.Start(cl.Nodes[2]) // without a quorum, the witness may not learn what was committed last
		testkit.Eventually(t, "a rollback is allowed", func() bool { return !witness.IsRollbackPrevented() })
	})
}
