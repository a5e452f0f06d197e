package operations

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/clustertest"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/simcluster"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// TestChangeCopies turns replication on and off while the nodes run. In between, a spare node replaces a lost one.
func TestChangeCopies(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.StartReplicated(t, 4, 1, clustertest.OneCopy, "cluster.replication.replace_after=2s")
		cl.AwaitMembers(4, cl.Nodes...)
		cl.AwaitRegistry(cl.Nodes...)
		lost, rest := cl.Nodes[0], cl.Nodes[1:]
		set := func(copies string) {
			rest[0].MustCall("PUT", "/api/v3/configs/emqx", map[string]string{"key": "cluster.replication.copies", "value": copies})
		}
		sessions := cl.NewOfflineSessions(lost, "news", 5)
		sessions.Publish(lost, 10)
		set("auto")
		sessions.Publish(lost, 10)
		cl.AwaitCopies(3, cl.Nodes...)
		cl.Destroy(lost)
		sessions.Resume(rest[0])
		cl.AwaitCopies(3, rest...)
		set("1")
		cl.AwaitCopies(1, rest...)
		sessions.Publish(rest[1], 10)
		sessions.Resume(rest[2])
	})
}

// TestRackAdvice follows the advice to spread the nodes over three racks.
func TestRackAdvice(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.New(t, 3, "cluster.start_wait=10s")
		for i, rack := range []string{"east", "west", "west"} {
			cl.Nodes[i].Settings["cluster.replication.rack"] = rack
		}
		cl.Start(cl.Nodes...)
		cl.AwaitCopies(3, cl.Nodes...)
		moved := cl.Nodes[2]
		key := advisedKey(t, cl.Nodes[0].AwaitAlert("replication_racks.*rack west"), "restart each node that has moved with its new")
		testkit.Must(t, cl.Stop(moved))
		moved.Settings[key] = "north"
		cl.Start(moved)
		cl.AwaitCopies(3, cl.Nodes...)
		cl.Nodes[0].AwaitNoAlert("replication_racks")
	})
}

// A cluster that was created by a release without replication gets the default of every other cluster.
func TestOldDirectoriesAreReplicated(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.New(t, 3, "cluster.start_wait=10s")
		for _, n := range cl.Nodes { // such a release leaves its format, but no record of the directory's creation
			testkit.Must(t, os.MkdirAll(n.Dir, 0o700))
			testkit.WriteFile(t, filepath.Join(n.Dir, "format"), []byte("1\n"))
		}
		cl.Start(cl.Nodes...)
		cl.AwaitMembers(3, cl.Nodes...)
		lost, other := cl.Nodes[0], cl.Nodes[1]
		sessions := cl.NewOfflineSessions(lost, "news", 3)
		sessions.Publish(lost, 5)
		cl.AwaitCopies(3, cl.Nodes...)
		cl.Destroy(lost)
		sessions.Resume(other)
	})
}
