package operations

import (
	"bytes"
	"cmp"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/cluster/registry"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/clustertest"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/simcluster"
	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// TestDamagedMetadataIsRepaired changes a user's name in the raft log of a running node.
func TestDamagedMetadataIsRepaired(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.StartReplicated(t, 3, 3)
		n := cl.Nodes[0].AwaitLeader()
		n.AddUser("operator")
		path := filepath.Join(n.Dir, "raft", "raft.db")
		data, err := os.ReadFile(path)
		testkit.Must(t, err)
		file, err := os.OpenFile(path, os.O_WRONLY, 0)
		testkit.Must(t, err)
		for _, at := range regexp.MustCompile("operator").FindAllIndex(data, -1) { // bbolt leaves old pages behind
			_, err = file.WriteAt([]byte("O"), int64(at[0]))
			testkit.Must(t, err)
		}
		testkit.Must(t, file.Close())
		n.AwaitAlert("metadata_damaged.*nothing was lost")
		testkit.Eventually(t, "the alarm is saved", func() bool {
			_, err := os.Stat(filepath.Join(n.Dir, "incidents.json"))
			return err == nil
		})
		cl.Kill(n)
		cl.Start(n)
		cl.AwaitMembers(3, cl.Nodes...)
		n.AwaitAlert("metadata_damaged")
		if !n.HasUser("operator") {
			t.Error("the user is missing after the repair")
		}
	})
}

// TestDeletedMetadata follows the advice to start the node with an empty data directory.
func TestDeletedMetadata(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.StartReplicated(t, 3, 3)
		other := cl.Nodes[0].AwaitLeader()
		broken := cl.Others(other)[0]
		sessions := cl.NewOfflineSessions(broken, "news", 3)
		sessions.Publish(broken, 5)
		testkit.Must(t, os.Remove(filepath.Join(broken.Dir, "raft", "raft.db")))
		other.AwaitAlert("disk_hung.*" + broken.Name + ".*start it with an empty data directory")
		testkit.Must(t, cl.Stop(broken))
		testkit.Must(t, os.RemoveAll(broken.Dir))
		cl.Start(broken)
		cl.AwaitCopies(3, cl.Nodes...)
		other.AwaitNoAlert("disk_hung")
		sessions.Resume(broken)
	})
}

// TestDamageIsRepaired damages a copy, and then the journal of a running node.
func TestDamageIsRepaired(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.StartReplicated(t, 3, 3)
		owner, holder := cl.Nodes[0], cl.Nodes[1]
		home := owner.AwaitHome().Id
		sessions := cl.NewOfflineSessions(owner, "news", 3)
		sessions.Publish(owner, 5)
		damageCopy(t, holder, home, "news")
		holder.AwaitAlert("copy_damaged.*" + owner.Name)
		testkit.Eventually(t, "the copy is replaced", func() bool {
			return strings.Count(holder.Log.String(), `msg="copy of a journal created" node=`+holder.Name+" home="+home) == 2
		})
		cl.AwaitCopies(3, cl.Nodes...)

		damageJournal(t, filepath.Join(owner.Dir, "store"), "news")
		holder.AwaitReplication("the damaged journal is given up", func(r api.Replication) bool {
			return !slices.ContainsFunc(r.Homes, func(h api.Home) bool { return h.Id == home })
		})
		owner.AwaitAlert("copy_damaged")
		sessions.Resume(holder)
		cl.AwaitCopies(3, cl.Nodes...)
		testkit.Must(t, cl.Stop(holder))
		cl.Start(holder)
		holder.AwaitAlert("copy_damaged")
	})
}

// TestDeletedCopiesAreRebuilt deletes the copies on a running node, which then cannot write them either.
func TestDeletedCopiesAreRebuilt(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.StartReplicated(t, 3, 3)
		owner, holder := cl.Nodes[0], cl.Nodes[1]
		sessions := cl.NewOfflineSessions(owner, "news", 3)
		testkit.Must(t, os.Rename(filepath.Join(holder.Dir, "replicas"), filepath.Join(t.TempDir(), "deleted")))
		sessions.Publish(owner, 5)
		holder.AwaitAlert("copy_damaged.*" + owner.Name)
		// The alert comes first. For a moment after it, the other nodes still count the old copies.
		testkit.Eventually(t, "both copies are created again", func() bool { return strings.Count(holder.Log.String(), "copy of a journal created") >= 4 })
		owner.AwaitCaughtUp()
		cl.AwaitHealthy(cl.Nodes...)
		cl.AwaitCopies(3, cl.Nodes...)
		cl.Destroy(owner)
		sessions.Resume(holder)
	})
}

// TestEmptiedJournal starts a node on files that no longer show that they were replicated.
func TestEmptiedJournal(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.StartReplicated(t, 3, 3)
		owner := cl.Nodes[0]
		sessions := cl.NewOfflineSessions(owner, "news", 3)
		sessions.Publish(owner, 5)
		testkit.Must(t, cl.Stop(owner))
		files, _ := filepath.Glob(filepath.Join(owner.Dir, "store", "*.log")) // the pattern is valid
		for _, path := range files {
			testkit.Must(t, os.Truncate(path, 0))
		}
		cl.Start(owner)
		sessions.Resume(owner)
		cl.AwaitCopies(3, cl.Nodes...)
	})
}

// TestAdoptionWithDamagedCopy loses a node right after the copy on its first adopter has been damaged.
func TestAdoptionWithDamagedCopy(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.StartReplicated(t, 3, 3)
		owner := cl.Nodes[0]
		sessions := cl.NewOfflineSessions(owner, "news", 3)
		sessions.Publish(owner, 5)
		home := owner.AwaitHome().Id
		owner.AwaitCaughtUp()
		damageCopy(t, firstAdopter(t, cl, owner), home, "news")
		cl.Destroy(owner)
		sessions.Resume(cl.Nodes[1])
		cl.Nodes[1].AwaitHomeCount(2)
	})
}

// TestAdoptionWithLostCopy follows the advice for a home of which only one copy is left on two running nodes.
func TestAdoptionWithLostCopy(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.StartReplicated(t, 3, 3)
		owner, holder, intact := cl.Nodes[0], cl.Nodes[1], cl.Nodes[2]
		sessions := cl.NewOfflineSessions(owner, "news", 3)
		sessions.Publish(owner, 5)
		home := owner.AwaitHome().Id
		owner.AwaitCaughtUp()
		cl.Kill(holder, owner)
		damageCopy(t, holder, home, "news")
		cl.Start(holder)
		intact.FollowAdvice(intact.AwaitAlert("adoption_stalled.*" + holder.Name + ".*damaged"))
		sessions.Resume(intact)
		intact.AwaitAlert("replication_forced.*" + owner.Name)
		intact.AwaitNoAlert("adoption_stalled")
	})
}

// TestHomeWithoutIntactCopy follows the advice for a home whose remaining copies are all damaged.
func TestHomeWithoutIntactCopy(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.StartReplicated(t, 3, 3)
		owner, first, second := cl.Nodes[0], cl.Nodes[1], cl.Nodes[2]
		cl.NewOfflineSessions(owner, "news", 1).Publish(owner, 5)
		healthy := cl.NewOfflineSessions(first, "other", 1)
		healthy.Publish(first, 5)
		home := owner.AwaitHome().Id
		owner.AwaitCaughtUp()
		cl.Kill(cl.Nodes...)
		damageCopy(t, first, home, "news")
		damageCopy(t, second, home, "news")
		cl.Start(first, second)
		first.FollowAdvice(first.AwaitAlert("adoption_stalled.*discards these sessions.*force-leave"))
		testkit.Eventually(t, "the home is given up", func() bool {
			return strings.Contains(first.Log.String()+second.Log.String(), "id=home_lost")
		})
		first.AwaitNoAlert("adoption_stalled")
		late := cl.NewOfflineSessions(second, "late", 1)
		late.Publish(first, 5)
		late.Resume(second)
		healthy.Resume(second)
	})
}

// TestLastVoterIsReplaced replaces all nodes, one at a time, while one home has no copy that could be adopted.
func TestLastVoterIsReplaced(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.StartReplicated(t, 3, 3, "cluster.start_wait=1s")
		owner := cl.Nodes[0]
		home := owner.AwaitHome().Id
		cl.Kill(cl.Nodes...)
		for _, n := range cl.Others(owner) {
			testkit.Must(t, os.RemoveAll(filepath.Join(n.Dir, "replicas", home+".copy")))
		}
		cl.Start(cl.Others(owner)...)
		for _, n := range cl.Nodes {
			cl.Destroy(n)
			cl.Start(n)
			cl.AwaitMembers(3, cl.Nodes...)
		}
		owner.AwaitAlert("home_lost.*" + owner.Name)
	})
}

// damageCopy flips a bit in a node's copy of a home, where the copy has the given text.
func damageCopy(t *testing.T, n *clustertest.Node, home, text string) {
	t.Helper()
	damageJournal(t, filepath.Join(n.Dir, "replicas", home+".copy"), text)
}

func damageJournal(t *testing.T, dir, text string) {
	t.Helper()
	testkit.Eventually(t, dir+" has the text", func() bool {
		files, _ := filepath.Glob(filepath.Join(dir, "*.log")) // the pattern is valid
		return slices.ContainsFunc(files, func(path string) bool {
			data, _ := os.ReadFile(path) // the file may have been deleted
			at := bytes.Index(data, []byte(text))
			if at < 0 {
				return false
			}
			file, err := os.OpenFile(path, os.O_WRONLY, 0)
			testkit.Must(t, err)
			defer file.Close()
			_, err = file.WriteAt([]byte{data[at] ^ 1}, int64(at))
			testkit.Must(t, err)
			return true
		})
	})
}

// firstAdopter returns the node that tries first to adopt the home of n.
func firstAdopter(t *testing.T, cl *clustertest.Cluster, n *clustertest.Node) *clustertest.Node {
	t.Helper()
	s, err := n.Status()
	testkit.Must(t, err)
	home := n.AwaitHome().Id
	others := slices.DeleteFunc(s.Members, func(m api.ClusterMember) bool { return m.Name == n.Name })
	first := slices.MaxFunc(others, func(x, y api.ClusterMember) int {
		return cmp.Compare(registry.Affinity(home, x.Id), registry.Affinity(home, y.Id))
	})
	return cl.Nodes[slices.IndexFunc(cl.Nodes, func(o *clustertest.Node) bool { return o.Name == first.Name })]
}
