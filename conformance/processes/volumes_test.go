//go:build linux && integration

package processes

import (
	"crypto/rand"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/clustertest"
	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// startOnVolumes starts three replicated nodes, each on its own file system.
func startOnVolumes(t *testing.T) (*clustertest.Cluster, map[*clustertest.Node]*testkit.Volume) {
	t.Helper()
	t.Parallel()
	cl := clustertest.Processes.New(t, 3, "cluster.start_wait=10s", "store.segment_size=1MB")
	volumes := map[*clustertest.Node]*testkit.Volume{}
	for _, n := range cl.Nodes {
		volumes[n] = testkit.NewVolume(t, filepath.Dir(n.Dir), 256<<20)
	}
	cl.Start(cl.Nodes...)
	cl.AwaitCopies(3, cl.Nodes...)
	return cl, volumes
}

// TestHungDisk freezes the file system of the metadata leader.
func TestHungDisk(t *testing.T) {
	cl, volumes := startOnVolumes(t)
	hung := cl.Nodes[0].AwaitLeader()
	other := cl.Others(hung)[0]
	sessions := cl.NewOfflineSessions(hung, "news", 3)
	sessions.Publish(hung, 5)
	testkit.Must(t, volumes[hung].Freeze())
	defer volumes[hung].Thaw() // before the nodes are killed
	sessions.Publish(hung, 5)

	other.AwaitAlert("disk_hung.*" + hung.Name)
	if out, err := other.Ctl("cluster", "safe-to-stop"); err == nil {
		t.Errorf("with a hung disk on another node: %s", out)
	}
	testkit.Eventually(t, "another node leads", func() bool { return other.AwaitLeader() != hung })
	other.MustCall("PUT", "/api/v3/configs/emqx", map[string]string{"key": "cluster.replication.replace_after", "value": "10m"})
	sessions.Resume(other)
	if hung.IsReady() {
		t.Error("the node with the hung disk is ready")
	}

	testkit.Must(t, volumes[hung].Thaw())
	cl.AwaitCopies(3, cl.Nodes...)
	other.AwaitNoAlert("disk_hung|under_replicated")
	sessions.Publish(hung, 5)
	sessions.Resume(hung)
}

// TestSafeToStopConfirmsDisks asks right after a disk has begun to hang, before any heartbeat shows that.
func TestSafeToStopConfirmsDisks(t *testing.T) {
	cl, volumes := startOnVolumes(t)
	for _, hung := range cl.Nodes {
		cl.Nodes[0].AwaitReplication("it is safe to stop", func(r api.Replication) bool { return r.SafeToStop })
		testkit.Must(t, volumes[hung].Freeze())
		s, err := cl.Nodes[0].Status()
		testkit.Must(t, volumes[hung].Thaw())
		testkit.Must(t, err)
		if s.Replication.SafeToStop {
			t.Errorf("it is safe to stop while the disk of %s hangs", hung.Name)
		}
	}
}

// TestStopWithHungDisk checks the node's last words, because the kernel keeps its process until the volume is thawed.
func TestStopWithHungDisk(t *testing.T) {
	t.Parallel()
	cl := clustertest.Processes.New(t, 1, clustertest.OneCopy, "node.shutdown_timeout=1s", "store.segment_size=1MB")
	n := cl.Nodes[0]
	volume := testkit.NewVolume(t, filepath.Dir(n.Dir), 256<<20)
	cmd := exec.Command(testkit.Lacewing(t), testkit.SetFlags(n.AllSettings())...) // the signal handler of the real binary is under test
	cmd.Stdout, cmd.Stderr = &n.Log, &n.Log
	testkit.Start(t, cmd)
	cl.NewOfflineSessions(n, "news", 1)
	testkit.Must(t, volume.Freeze())
	defer volume.Thaw() // before the node is killed
	testkit.Must(t, cmd.Process.Signal(syscall.SIGTERM))
	testkit.Eventually(t, "the node gives up", func() bool {
		return n.HasLogged("shutdown did not finish")
	})
}

// TestDiskRejectsWrites makes the files of the metadata leader read-only, and then follows the advice to repair the volume.
func TestDiskRejectsWrites(t *testing.T) {
	cl, _ := startOnVolumes(t)
	broken := cl.Nodes[0].AwaitLeader()
	other := cl.Others(broken)[0]
	sessions := cl.NewOfflineSessions(broken, "news", 3)
	sessions.Publish(broken, 5)
	chattr := func(mode string) {
		_ = exec.Command(testkit.Program(t, "chattr"), "-R", mode, broken.Dir).Run() // it fails for the control socket
	}
	chattr("+i")
	sessions.Publish(other, 5)
	sessions.Resume(other)
	other.AwaitAlert("disk_hung.*" + broken.Name)
	other.AwaitAlert("under_replicated.*Check the disk of " + broken.Name)
	other.AwaitNoAlert("no_majority|replication_no_quorum")
	if broken.IsReady() {
		t.Error("the node that cannot write is ready")
	}

	chattr("-i")
	cl.AwaitCopies(3, cl.Nodes...)
	other.AwaitNoAlert("disk_fault|under_replicated")
	sessions.Publish(broken, 5)
	sessions.Resume(broken)
}

// TestStaleNodeWithOneCopy has no adoption to take the stale node out of the registry.
func TestStaleNodeWithOneCopy(t *testing.T) {
	t.Parallel()
	cl := clustertest.Processes.New(t, 3, clustertest.OneCopy, "store.segment_size=1MB")
	for _, n := range cl.Nodes {
		testkit.NewVolume(t, filepath.Dir(n.Dir), 256<<20)
	}
	cl.Start(cl.Nodes...)
	cl.AwaitCopies(1, cl.Nodes...)
	leader := cl.Nodes[0].AwaitLeader()
	full, other := cl.Others(leader)[0], cl.Others(leader)[1]
	visit := func(id string) <-chan struct{} {
		c := full.Connect(id)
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
		full.MustCall("POST", "/api/v3/banned", map[string]string{"as": "client_id", "who": strings.Repeat("x", 1000+i)})
	}
	full.MustCall("POST", "/api/lacewing/v1/bans", map[string]any{"type": "client_id", "value": "early", "disconnect": true})
	awaitEnd("the full node disconnects a banned client", early)
	if full.Admits("early") || !full.Admits("guest") {
		t.Error("the full node does not reject exactly the banned client")
	}
	makeStale(t, full, leader)
	awaitEnd("the stale node disconnects its clients", intruder)
	const ban = "/api/lacewing/v1/bans?type=client_id&value=early"
	reply, err := full.Call("DELETE", ban, nil)
	testkit.Must(t, err)
	if reply.Status != http.StatusServiceUnavailable || leader.Admits("early") {
		t.Errorf("the stale node, which cannot know whether the caller was revoked, answers a change with status %d", reply.Status)
	}
	other.MustCall("DELETE", ban, nil)
	testkit.Eventually(t, "the ban has been lifted", func() bool { return leader.Admits("early") })

	cl.Stop(other) // its return begins an epoch that the stale node cannot store
	cl.Start(other)
	testkit.Eventually(t, "the node is ready", other.IsReady)
	for range 20 {
		id := rand.Text()
		testkit.Eventually(t, "a healthy node admits a new client", func() bool { return other.Admits(id) })
	}

	leader.AwaitAlert("disk_hung.*" + full.Name)
	for _, n := range cl.Nodes {
		cl.Kill(n)
	}
	testkit.Must(t, os.Remove(fillerOf(full)))
	cl.Start(full)
	full.AwaitAlert("metadata_stale")
	if full.Admits("intruder") {
		t.Error("the banned client was admitted after a restart")
	}
	cl.Start(leader, other)
	testkit.Eventually(t, "the node admits clients again", func() bool { return full.Admits("guest") })
}

// TestSafeToStopCountsNoFullCopy leaves a follower enough space for its metadata, but not for its copies.
func TestSafeToStopCountsNoFullCopy(t *testing.T) {
	cl, _ := startOnVolumes(t)
	leader := cl.Nodes[0].AwaitLeader()
	full := cl.Others(leader)[0]
	cl.NewOfflineSessions(leader, "news", 1)
	leader.AwaitReplication("it is safe to stop", func(r api.Replication) bool { return r.SafeToStop })
	var disk syscall.Statfs_t
	testkit.Must(t, syscall.Statfs(full.Dir, &disk))
	testkit.Must(t, os.WriteFile(fillerOf(full), make([]byte, int(disk.Bavail)*int(disk.Bsize)-8<<20), 0o600))
	copyIsFull := regexp.MustCompile("disk full.*/replicas/")
	publisher := leader.Connect("publisher")
	defer publisher.Leave()
	// A copy is full when it has used up its current segment. The messages are large enough to get there in a few commits,
	// and small enough to leave most of the reserve, so that the copy stays current.
	testkit.Eventually(t, "a copy is full", func() bool {
		testkit.Must(t, publisher.Publish("news", 1, false, strings.Repeat("x", 64<<10)))
		return copyIsFull.MatchString(full.Log.String())
	})
	leader.AwaitReplication("it is not safe to stop", func(r api.Replication) bool { return !r.SafeToStop })
	testkit.Must(t, os.Remove(fillerOf(full)))
	leader.AwaitReplication("it is safe to stop", func(r api.Replication) bool { return r.SafeToStop })
}

// TestFullDiskAdmitsNoBannedClient bans a client while a follower has no space for the change.
func TestFullDiskAdmitsNoBannedClient(t *testing.T) {
	cl, _ := startOnVolumes(t)
	other := cl.Nodes[0].AwaitLeader()
	full := cl.Others(other)[0]
	sessions := cl.NewOfflineSessions(full, "news", 3)
	sessions.Publish(full, 5)
	makeStale(t, full, other)
	checkRejected := func() {
		t.Helper()
		if full.Admits("intruder") {
			t.Fatal("the banned client was admitted")
		}
	}
	checkRejected()
	other.AwaitAlert("metadata_stale.*no space left")
	other.AwaitAlert("disk_hung.*" + full.Name)
	sessions.Resume(other)

	testkit.Must(t, os.Remove(fillerOf(full)))
	cl.AwaitCopies(3, cl.Nodes...)
	other.AwaitNoAlert("metadata_stale|disk_hung")
	sessions.Publish(full, 5)
	sessions.Resume(full)
	checkRejected()
}

// fillerOf returns the path of the file that fills a node's volume.
func fillerOf(n *clustertest.Node) string { return filepath.Join(filepath.Dir(n.Dir), "filler") }

// makeStale fills a follower's volume, bans the client "intruder" on the leader, and waits until the follower is not ready.
func makeStale(t *testing.T, follower, leader *clustertest.Node) {
	t.Helper()
	ban := func(id string) {
		leader.MustCall("POST", "/api/v3/banned", map[string]string{"as": "client_id", "who": id})
	}
	testkit.Eventually(t, "the metadata needs a new block", func() bool {
		testkit.FillDisk(t, fillerOf(follower)) // each time, because the node frees space
		ban(strings.Repeat(rand.Text(), 2000))  // a few dozen use up the reserve of the log
		return follower.HasLogged("raft.db: no space left")
	})
	ban("intruder")
	testkit.Eventually(t, "the node is not ready", func() bool { return !follower.IsReady() })
}
