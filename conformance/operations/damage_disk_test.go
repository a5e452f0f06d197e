package operations

import (
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/clustertest"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/simcluster"
	"github.com/lacewing-mqtt/lacewing/engine/store"
	"github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// failReads makes the first bytes of the present segments in a directory unreadable.
func failReads(t *testing.T, n *clustertest.Node, dir string, bytes int64, errno syscall.Errno) {
	t.Helper()
	paths, _ := filepath.Glob(filepath.Join(n.Dir, dir, "*.log")) // the pattern is valid
	files := map[string]os.FileInfo{}
	for _, path := range paths {
		info, err := os.Stat(path)
		testkit.Must(t, err)
		files[path] = info
	}
	n.Machine.Disk.ReadFault.Store(new(func(path string, off int64, _ int) error {
		if info, err := os.Stat(path); err == nil && os.SameFile(info, files[path]) && off < bytes {
			return errno
		}
		return nil
	}))
}

const diskBlock = 4096

func TestSingleNodeRewritesDamagedJournal(t *testing.T) {
	for name, damage := range map[string]func(*testing.T, *clustertest.Node){
		"flipped bit":      func(t *testing.T, n *clustertest.Node) { damageJournal(t, filepath.Join(n.Dir, "store"), "news") },
		"unreadable block": func(t *testing.T, n *clustertest.Node) { failReads(t, n, "store", diskBlock, syscall.EIO) },
	} {
		t.Run(name, func(t *testing.T) {
			simcluster.Bubble(t, func(t *testing.T) {
				cl := clustertest.Simulated.New(t, 1)
				cl.Start(cl.Nodes...)
				cl.AwaitServing(cl.Nodes...)
				n := cl.Nodes[0]
				sessions := cl.NewOfflineSessions(n, "news", 3)
				sessions.Publish(n, 60)
				damage(t, n)
				n.AwaitAlert("store_damaged.*nothing was lost")
				cl.Kill(n)
				cl.Start(n)
				sessions.Resume(n)
				if n.HasLogged("flipped bit") {
					t.Error("the damaged file was still in use")
				}
			})
		})
	}
}

func TestSingleNodeReportsDeletedMetadata(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.New(t, 1)
		cl.Start(cl.Nodes...)
		cl.AwaitServing(cl.Nodes...)
		n := cl.Nodes[0]
		n.MustCtl("banned", "add", "client_id", "intruder")
		testkit.Must(t, os.Remove(filepath.Join(n.Dir, "raft", "raft.db")))
		time.Sleep(10 * time.Minute) // simulated; the interval of the check
		n.AwaitAlert("metadata_damaged.*was deleted.*make a backup")
		testkit.Must(t, cl.Stop(n))
		cl.Start(n)
		n.AwaitCtl("intruder", "banned", "list")
	})
}

func TestCorrectedBitIsReportedAndRewritten(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.New(t, 1)
		cl.Start(cl.Nodes...)
		cl.AwaitServing(cl.Nodes...)
		n := cl.Nodes[0]
		sessions := cl.NewOfflineSessions(n, "news", 3)
		sessions.Publish(n, 5)
		testkit.Must(t, cl.Stop(n))
		damageJournal(t, filepath.Join(n.Dir, "store"), "news")
		cl.Start(n)
		n.AwaitAlert("store_repaired.*store.originals")
		wantRepairSeverity(t, n, lacewing.Warning)
		time.Sleep(time.Minute)
		n.AwaitNoAlert("store_damaged")
		sessions.Resume(n)
	})
}

func TestRepairThatLosesDataIsAnError(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.New(t, 1)
		cl.Start(cl.Nodes...)
		cl.AwaitServing(cl.Nodes...)
		n := cl.Nodes[0]
		cl.NewOfflineSessions(n, "news", 3).Publish(n, 5)
		testkit.Must(t, cl.Stop(n))
		dir := filepath.Join(n.Dir, "store")
		for _, text := range []string{"news", "ews"} { // one flipped bit would be corrected
			damageJournal(t, dir, text)
		}
		_, err := store.Repair(dir)
		testkit.Must(t, err)
		cl.Start(n)
		n.AwaitAlert("store_repaired.*A part of the journal is lost")
		wantRepairSeverity(t, n, lacewing.Critical)
	})
}

func wantRepairSeverity(t *testing.T, n *clustertest.Node, want lacewing.TroubleSeverity) {
	t.Helper()
	var alerts lacewing.Troubles
	testkit.Must(t, n.Get("/api/lacewing/v1/troubles", &alerts))
	if !slices.ContainsFunc(alerts.Items, func(a lacewing.Trouble) bool {
		return a.Name != nil && *a.Name == "store_repaired" && a.Severity == want
	}) {
		t.Errorf("got %+v, want store_repaired with the severity %s", alerts.Items, want)
	}
}

func TestUnreadableFilesOfMember(t *testing.T) {
	for name, c := range map[string]struct {
		own   bool
		bytes int64
		errno syscall.Errno
		alert string
	}{
		"block of its journal": {true, diskBlock, syscall.EIO, "copy_damaged"},
		"block of a copy":      {false, diskBlock, syscall.EIO, "copy_damaged"},
		"whole copy":           {false, 1 << 40, syscall.EIO, `copy_unreadable.*\.log`},
		"owner of a copy":      {false, 1 << 40, syscall.EACCES, `copy_unreadable.*\.log`},
	} {
		t.Run(name, func(t *testing.T) {
			simcluster.Bubble(t, func(t *testing.T) {
				cl := clustertest.Simulated.StartReplicated(t, 3, 3)
				owner, victim := cl.Nodes[0], cl.Nodes[1]
				dir := filepath.Join("replicas", owner.AwaitHome().Id+".copy")
				if c.own {
					victim, dir = owner, "store"
				}
				sessions := cl.NewOfflineSessions(owner, "news", 3)
				sessions.Publish(owner, 60)
				testkit.Must(t, cl.Stop(victim))
				failReads(t, victim, dir, c.bytes, c.errno)
				cl.Start(victim)
				victim.AwaitAlert(c.alert)
				if c.bytes > diskBlock {
					victim.Machine.Disk.ReadFault.Store(nil)
					victim.AwaitNoAlert("copy_unreadable")
					if victim.HasLogged("setting aside") {
						t.Error("an intact copy was discarded")
					}
				}
				cl.AwaitCopies(3, cl.Nodes...)
				sessions.Resume(victim)
			})
		})
	}
}

func TestMemberWithShortenedLogWaitsForItsCluster(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.StartReplicated(t, 3, 3, "cluster.start_wait=2s")
		n := cl.Nodes[0]
		path := filepath.Join(n.Dir, "raft", "raft.db")
		testkit.Must(t, cl.Stop(n))
		earlier, err := os.ReadFile(path)
		testkit.Must(t, err)
		cl.Start(n)
		cl.AwaitHealthy(cl.Nodes...)
		n.MustCtl("banned", "add", "client_id", "intruder")
		cl.AwaitCopies(3, cl.Nodes...)
		cl.Kill(cl.Nodes...)
		testkit.WriteFile(t, path, earlier)
		cl.Start(n)
		n.AwaitCtl("metadata_stale", "alarms", "--json")
		if n.Admits("intruder") {
			t.Error("the node has admitted a banned client")
		}
		cl.Start(cl.Others(n)...)
		cl.AwaitServing(cl.Nodes...)
		n.AwaitCtl("intruder", "banned", "list")
	})
}
