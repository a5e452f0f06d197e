//go:build linux && integration

package cluster_test

import (
	"crypto/rand"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// startOnVolumes starts three replicated nodes, each on its own file system.
func startOnVolumes(t *testing.T) (*fleet, map[*box]*testkit.Volume) {
	t.Helper()
	f := newFleet(t, 3, map[string]string{"cluster.replication.copies": "", "cluster.start_wait": "10s", "store.segment_size": "1MB"})
	volumes := map[*box]*testkit.Volume{}
	for _, b := range f.boxes {
		volumes[b] = testkit.NewVolume(t, filepath.Dir(b.Dir), 256<<20)
	}
	f.start(f.boxes...)
	f.awaitCopies(3, f.boxes...)
	return f, volumes
}

// TestDiskRejectsWrites makes the files of the metadata leader read-only, and then follows the advice to repair the volume.
func TestDiskRejectsWrites(t *testing.T) {
	f, _ := startOnVolumes(t)
	broken := f.leader(f.boxes[0])
	other := f.others(broken)[0]
	a := f.newAudience(broken, "news", 3)
	a.publish(broken, 5)
	chattr := func(mode string) {
		_ = exec.Command(testkit.Program(t, "chattr"), "-R", mode, broken.Dir).Run() // it fails for the control socket
	}
	chattr("+i")
	a.publish(other, 5)
	a.resume(other)
	f.awaitAlert(other, "disk_hung.*"+broken.Name)
	f.awaitAlert(other, "under_replicated.*Check the disk of "+broken.Name)
	f.awaitNoAlert(other, "no_majority|replication_no_quorum")
	if broken.isReady() {
		t.Error("the node that cannot write is ready")
	}

	chattr("-i")
	f.awaitCopies(3, f.boxes...)
	f.awaitNoAlert(other, "disk_fault|under_replicated")
	a.publish(broken, 5)
	a.resume(broken)
}

// fillerOf returns the path of the file that fills a node's volume.
func fillerOf(b *box) string { return filepath.Join(filepath.Dir(b.Dir), "filler") }

// makeStale fills a follower's volume, bans the client "intruder" on the leader, and waits until the follower is not ready.
func (f *fleet) makeStale(follower, leader *box) {
	f.t.Helper()
	ban := func(id string) {
		f.must(leader, "POST", "/api/v3/banned", map[string]string{"as": "client_id", "who": id})
	}
	testkit.Eventually(f.t, "the metadata needs a new block", func() bool {
		testkit.FillDisk(f.t, fillerOf(follower)) // each time, because the node frees space
		ban(strings.Repeat(rand.Text(), 2000))    // a few dozen use up the reserve of the log
		return strings.Contains(follower.Log.String(), "raft.db: no space left")
	})
	ban("intruder")
	testkit.Eventually(f.t, "the node is not ready", func() bool { return !follower.isReady() })
}

// admits reports whether a client with a clean session can connect.
func (b *box) admits(id string) bool {
	c, err := b.visit(id, func(c *packet.Connect) { c.CleanStart, c.SessionExpiry = true, 0 })
	if err == nil {
		c.Close()
	}
	return err == nil
}

// TestStaleNodeWithOneCopy has no adoption to take the stale node out of the registry.
func TestStaleNodeWithOneCopy(t *testing.T) {
	f := newFleet(t, 3, map[string]string{"cluster.replication.copies": "1", "store.segment_size": "1MB"})
	for _, b := range f.boxes {
		testkit.NewVolume(t, filepath.Dir(b.Dir), 256<<20)
	}
	f.start(f.boxes...)
	f.awaitCopies(1, f.boxes...)
	leader := f.leader(f.boxes[0])
	full, other := f.others(leader)[0], f.others(leader)[1]
	visit := func(id string) <-chan struct{} {
		c := f.visitSoon(full, id)
		t.Cleanup(func() { c.Close() })
		return c.Over()
	}
	awaitEnd := func(what string, over <-chan struct{}) {
		testkit.Eventually(t, what, func() bool {
			select {
			case <-over:
				return true
			default:
				return false
			}
		})
	}
	early, intruder := visit("early"), visit("intruder")
	for i := range 50 { // the reserve of the log takes these
		testkit.FillDisk(t, fillerOf(full))
		f.must(full, "POST", "/api/v3/banned", map[string]string{"as": "client_id", "who": strings.Repeat("x", 1000+i)})
	}
	f.must(full, "POST", "/api/lacewing/v1/bans", map[string]any{"type": "client_id", "value": "early", "disconnect": true})
	awaitEnd("the full node disconnects a banned client", early)
	if full.admits("early") || !full.admits("guest") {
		t.Error("the full node does not reject exactly the banned client")
	}
	f.makeStale(full, leader)
	awaitEnd("the stale node disconnects its clients", intruder)
	f.must(full, "DELETE", "/api/lacewing/v1/bans?type=client_id&value=early", nil)
	testkit.Eventually(t, "the ban has been lifted through the stale node", func() bool { return leader.admits("early") })

	f.stop(other) // its return begins an epoch that the stale node cannot store
	f.start(other)
	testkit.Eventually(t, "the node is ready", other.isReady)
	for range 20 {
		id := rand.Text()
		testkit.Eventually(t, "a healthy node admits a new client", func() bool { return other.admits(id) })
	}

	f.awaitAlert(leader, "disk_hung.*"+full.Name)
	for _, b := range f.boxes {
		f.kill(b)
	}
	testkit.Must(t, os.Remove(fillerOf(full)))
	f.start(full)
	f.awaitAlert(full, "metadata_stale")
	if full.admits("intruder") {
		t.Error("the banned client was admitted after a restart")
	}
	f.start(leader, other)
	testkit.Eventually(t, "the node admits clients again", func() bool { return full.admits("guest") })
}

// TestSafeToStopCountsNoFullCopy leaves a follower enough space for its metadata, but not for its copies.
func TestSafeToStopCountsNoFullCopy(t *testing.T) {
	f, _ := startOnVolumes(t)
	leader := f.leader(f.boxes[0])
	full := f.others(leader)[0]
	f.newAudience(leader, "news", 1)
	f.awaitReplication(leader, "it is safe to stop", func(r api.Replication) bool { return r.SafeToStop })
	var disk syscall.Statfs_t
	testkit.Must(t, syscall.Statfs(full.Dir, &disk))
	testkit.Must(t, os.WriteFile(fillerOf(full), make([]byte, int(disk.Bavail)*int(disk.Bsize)-8<<20), 0o600))
	copyIsFull := regexp.MustCompile("disk full.*/replicas/")
	publisher := f.visitSoon(leader, "publisher")
	defer publisher.Leave()
	// A copy is full when it has used up its current segment. The messages are large enough to get there in a few commits,
	// and small enough to leave most of the reserve, so that the copy stays current.
	testkit.Eventually(t, "a copy is full", func() bool {
		testkit.Must(t, publisher.Publish("news", 1, false, strings.Repeat("x", 64<<10)))
		return copyIsFull.MatchString(full.Log.String())
	})
	f.awaitReplication(leader, "it is not safe to stop", func(r api.Replication) bool { return !r.SafeToStop })
	testkit.Must(t, os.Remove(fillerOf(full)))
	f.awaitReplication(leader, "it is safe to stop", func(r api.Replication) bool { return r.SafeToStop })
}

// TestFullDiskAdmitsNoBannedClient bans a client while a follower has no space for the change.
func TestFullDiskAdmitsNoBannedClient(t *testing.T) {
	f, _ := startOnVolumes(t)
	other := f.leader(f.boxes[0])
	full := f.others(other)[0]
	a := f.newAudience(full, "news", 3)
	a.publish(full, 5)
	f.makeStale(full, other)
	checkRejected := func() {
		t.Helper()
		if full.admits("intruder") {
			t.Fatal("the banned client was admitted")
		}
	}
	checkRejected()
	f.awaitAlert(other, "metadata_stale.*no space left")
	f.awaitAlert(other, "disk_hung.*"+full.Name)
	a.resume(other)

	testkit.Must(t, os.Remove(fillerOf(full)))
	f.awaitCopies(3, f.boxes...)
	f.awaitNoAlert(other, "metadata_stale|disk_hung")
	a.publish(full, 5)
	a.resume(full)
	checkRejected()
}

// TestDeletedMetadata follows the advice to start the node with an empty data directory.
func TestDeletedMetadata(t *testing.T) {
	f := startReplicated(t, 3, 3, smallSegments)
	other := f.leader(f.boxes[0])
	broken := f.others(other)[0]
	a := f.newAudience(broken, "news", 3)
	a.publish(broken, 5)
	testkit.Must(t, os.Remove(filepath.Join(broken.Dir, "raft", "raft.db")))
	f.awaitAlert(other, "disk_hung.*"+broken.Name+".*start it with an empty data directory")
	f.stop(broken)
	testkit.Must(t, os.RemoveAll(broken.Dir))
	f.start(broken)
	f.awaitCopies(3, f.boxes...)
	f.awaitNoAlert(other, "disk_hung")
	a.resume(broken)
}

// TestSafeToStopConfirmsDisks asks right after a disk has begun to hang, before any heartbeat shows that.
func TestSafeToStopConfirmsDisks(t *testing.T) {
	f, volumes := startOnVolumes(t)
	for _, hung := range f.boxes {
		f.awaitReplication(f.boxes[0], "it is safe to stop", func(r api.Replication) bool { return r.SafeToStop })
		testkit.Must(t, volumes[hung].Freeze())
		s, err := f.boxes[0].status()
		testkit.Must(t, volumes[hung].Thaw())
		testkit.Must(t, err)
		if s.Replication.SafeToStop {
			t.Errorf("it is safe to stop while the disk of %s hangs", hung.Name)
		}
	}
}

// TestDeletedCopiesAreRebuilt deletes the copies on a running node, which then cannot write them either.
func TestDeletedCopiesAreRebuilt(t *testing.T) {
	f := startReplicated(t, 3, 3, smallSegments)
	owner, holder := f.boxes[0], f.boxes[1]
	a := f.newAudience(owner, "news", 3)
	testkit.Must(t, os.Rename(filepath.Join(holder.Dir, "replicas"), filepath.Join(t.TempDir(), "deleted")))
	a.publish(owner, 5)
	f.awaitAlert(holder, "copy_damaged.*"+owner.Name)
	f.awaitCaughtUp(owner)
	f.awaitCopies(3, f.boxes...)
	f.destroy(owner)
	a.resume(holder)
}

// TestEmptiedJournal starts a node on files that no longer show that they were replicated.
func TestEmptiedJournal(t *testing.T) {
	f := startReplicated(t, 3, 3, smallSegments)
	owner := f.boxes[0]
	a := f.newAudience(owner, "news", 3)
	a.publish(owner, 5)
	f.stop(owner)
	files, _ := filepath.Glob(filepath.Join(owner.Dir, "store", "*.log")) // the pattern is valid
	for _, path := range files {
		testkit.Must(t, os.Truncate(path, 0))
	}
	f.start(owner)
	a.resume(owner)
	f.awaitCopies(3, f.boxes...)
}

// TestStopWithHungDisk checks the node's last words, because the kernel keeps its process until the volume is thawed.
func TestStopWithHungDisk(t *testing.T) {
	f := newFleet(t, 1, map[string]string{"node.shutdown_timeout": "1s", "store.segment_size": "1MB"})
	b := f.boxes[0]
	volume := testkit.NewVolume(t, filepath.Dir(b.Dir), 256<<20)
	cmd := exec.Command(testkit.Lacewing(t), testkit.SetFlags(b.AllSettings())...) // the stand-in of f.start is not supervised
	cmd.Stdout, cmd.Stderr = &b.Log, &b.Log
	testkit.Start(t, cmd)
	f.newAudience(b, "news", 1)
	testkit.Must(t, volume.Freeze())
	defer volume.Thaw() // before the node is killed
	testkit.Must(t, cmd.Process.Signal(syscall.SIGTERM))
	testkit.Eventually(t, "the node gives up", func() bool {
		return strings.Contains(b.Log.String(), "shutdown did not finish")
	})
}
