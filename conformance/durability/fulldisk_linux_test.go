//go:build integration

package durability

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/load"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/wire"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

const offlineSessions = 10

// smallNode is the real binary with the default store settings on a file system of 100 MB.
type smallNode struct {
	*broker
	t       *testing.T
	mount   string
	address string
}

func startSmallNode(t *testing.T, more map[string]string) *smallNode {
	t.Helper()
	mount := t.TempDir()
	if err := syscall.Mount("tmpfs", mount, "tmpfs", 0, "size=100m"); err != nil {
		testkit.Unavailable(t, "cannot mount a tmpfs: "+err.Error())
	}
	t.Cleanup(func() { testkit.Must(t, syscall.Unmount(mount, 0)) })
	n := &smallNode{t: t, mount: mount, broker: newBroker(command(t), filepath.Join(mount, "data"), nil)}
	n.Settings["cluster.listen"] = "127.0.0.1:0" // open, as it is by default
	maps.Copy(n.Settings, more)
	n.restart()
	t.Cleanup(func() {
		n.Kill()
		if t.Failed() {
			t.Log(n.Process.Output.Tail(4000))
		}
	})
	for i := range offlineSessions {
		c, _, err := load.Connect(n.address, 5, load.Hello{ID: fmt.Sprint("offline", i)})
		testkit.Must(t, err)
		testkit.Must(t, errors.Join(c.Subscribe(fmt.Sprint("t/", i), 1), c.Bye()))
	}
	return n
}

func (n *smallNode) restart() {
	n.t.Helper()
	var err error
	n.address, err = n.start()
	testkit.Must(n.t, err)
}

// publish sends count messages of 64 KB to the offline sessions in turn. It returns how many were acknowledged.
func (n *smallNode) publish(count int) (int, error) {
	c, _, err := load.Connect(n.address, 5, load.Hello{ID: "publisher", Clean: true})
	testkit.Must(n.t, err)
	defer c.Close()
	payload := strings.Repeat("x", 64<<10)
	for i := range count {
		if err := c.Publish(fmt.Sprint("t/", i%offlineSessions), payload, false); err != nil {
			return i, err
		}
	}
	return count, nil
}

func (n *smallNode) ctl(args ...string) (string, error) {
	out, err := exec.Command(n.Program, append([]string{"ctl", "--data-dir", n.Dir}, args...)...).CombinedOutput()
	return string(out), err
}

// dropSessions deletes all sessions but the first.
func (n *smallNode) dropSessions() {
	n.t.Helper()
	for i := 1; i < offlineSessions; i++ {
		if out, err := n.ctl("sessions", "drop", fmt.Sprint("offline", i)); err != nil {
			n.t.Fatalf("drop a session: %v: %s", err, out)
		}
	}
}

// checkRecovery waits until the node accepts messages, kills it, and checks that only the first session comes back,
// with its share of the acknowledged messages.
func (n *smallNode) checkRecovery(acknowledged int) {
	n.t.Helper()
	testkit.Retry(n.t, func() error {
		c, _, err := load.Connect(n.address, 5, load.Hello{ID: "publisher", Clean: true})
		testkit.Must(n.t, err)
		defer c.Close()
		return c.Publish("t/0", "last", false)
	})
	n.Kill()
	n.restart()
	rows, err := n.rows("sessions/")
	if err != nil || len(rows) != 1 {
		n.t.Fatalf("%d sessions after the restart, want 1: %v", len(rows), err)
	}
	c, _, err := load.Connect(n.address, 5, load.Hello{ID: "offline0"})
	testkit.Must(n.t, err)
	defer c.Close()
	got := 0
	for last := false; !last; got++ {
		p, err := c.Want(wire.TypePublish)
		testkit.Must(n.t, err)
		testkit.Must(n.t, c.Acknowledge(p))
		last = p.Payload == "last"
	}
	// If the store still counted as nearly full, the last message has replaced the oldest one.
	if want := (acknowledged + offlineSessions - 1) / offlineSessions; got < want {
		n.t.Errorf("got %d messages after the restart, want at least %d", got, want)
	}
}

func (n *smallNode) fillDisk() { testkit.FillDisk(n.t, filepath.Join(n.mount, "filler")) }

func TestStoreFillsDisk(t *testing.T) {
	t.Run("queues that refuse stop growing before the disk is full", func(t *testing.T) {
		n := startSmallNode(t, map[string]string{"zone.external.mqueue_when_full": "refuse"})
		acknowledged, err := n.publish(2000)
		if err == nil || acknowledged < 45*16 {
			t.Errorf("got %v after %d MB, want a rejection after more than 45 MB", err, acknowledged/16)
		}
		n.checkRoomLeft()
		n.dropSessions()
		n.checkRecovery(acknowledged)
	})
	t.Run("queues in memory give way before the disk is full", func(t *testing.T) {
		n := startSmallNode(t, map[string]string{"store.queue_memory": "0"})
		_, err := n.publish(2000)
		testkit.Must(t, err)
		n.checkRoomLeft()
		n.dropSessions()
		n.checkRecovery(45 * 16) // each queue has kept its share
	})
}

// checkRoomLeft checks that the node has named its largest queues, and can still write metadata.
func (n *smallNode) checkRoomLeft() {
	n.t.Helper()
	if !strings.Contains(n.Process.Output.String(), "store_large_queues") {
		n.t.Error("want an alarm in the log")
	}
	if out, err := n.ctl("banned", "add", "client_id", "intruder"); err != nil {
		n.t.Errorf("the store has left no room for metadata: %v: %s", err, out)
	}
}

func TestOtherFilesCauseNoDrops(t *testing.T) {
	n := startSmallNode(t, nil)
	filler := filepath.Join(n.mount, "filler")
	testkit.Must(t, os.WriteFile(filler, make([]byte, 60<<20), 0o600))
	acknowledged, err := n.publish(1000)
	if err == nil {
		t.Error("the node has acknowledged more than its disk holds")
	}
	testkit.Eventually(t, "a warning in the log, and an error that names the disk", func() bool {
		log := n.Process.Output.String()
		return strings.Contains(log, "store nearly full") && strings.Contains(log, "disk full")
	})
	testkit.Must(t, os.Remove(filler))
	n.dropSessions()
	n.checkRecovery(acknowledged)
}

func TestStartOnFullDisk(t *testing.T) {
	n := startSmallNode(t, nil)
	acknowledged, err := n.publish(600)
	testkit.Must(t, err)
	if out, err := n.ctl("banned", "add", "client_id", "intruder"); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	n.fillDisk()
	// Metadata can be written until the reserve of raft's log is used up.
	for i, size := 0, 60<<10; size > 0; i++ {
		out, err := n.ctl("banned", "add", "client_id", fmt.Sprint(i, strings.Repeat("x", size)))
		if err == nil {
			continue
		}
		if i < 10 || !strings.Contains(out, "no space left") {
			t.Fatalf("after %d bans, want an error that names the disk: %.300s", i, out)
		}
		size /= 8
	}
	// Every start appends a small entry to raft's log, until one does not fit.
	for starts := 0; starts < 3 || !strings.Contains(n.Process.Output.String(), "no space left"); starts++ {
		if starts == 100 {
			t.Fatal("raft never ran out of space")
		}
		testkit.Must(t, n.stop())
		n.fillDisk()
		n.restart()
		if _, _, err := load.Connect(n.address, 5, load.Hello{ID: "intruder", Clean: true}); err == nil {
			t.Fatal("a banned client was let in")
		}
	}
	if _, err := n.publish(200); err == nil {
		t.Error("messages are accepted without limit")
	}
	n.dropSessions()
	n.checkRecovery(acknowledged)
}

func TestDataDirectoryDeleted(t *testing.T) {
	n := startSmallNode(t, nil)
	testkit.Must(t, os.RemoveAll(n.Dir))
	testkit.Eventually(t, "messages are rejected", func() bool { _, err := n.publish(1); return err != nil })
	testkit.Eventually(t, "the log names the deletion", func() bool { return strings.Contains(n.Process.Output.String(), "was deleted") })
}
