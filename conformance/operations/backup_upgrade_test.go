package operations

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/clustertest"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/simcluster"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// startOpenCluster starts three nodes that admit clients without a username, unless an upgrade has stored a setting against that.
func startOpenCluster(t *testing.T) *clustertest.Cluster {
	return clustertest.Simulated.StartUnreplicated(t, 3, "auth.user.1.username=ann", "auth.user.1.password=first", "mqtt.allow_anonymous=true")
}

func storeRefusal(t *testing.T, cl *clustertest.Cluster, n *clustertest.Node) {
	testkit.WriteFile(t, filepath.Join(n.Machine.Dir, "upgrade.json"), []byte(`{"auth.user.anonymous": "refuse"}`))
	cl.Restart(n)
}

// wantAnonymous checks which nodes admit a client without a username.
func wantAnonymous(t *testing.T, cl *clustertest.Cluster, want ...bool) {
	t.Helper()
	cl.AwaitServing(cl.Nodes...)
	for i, n := range cl.Nodes {
		if got := n.Admits("anonymous-" + n.Name); got != want[i] {
			t.Errorf("node %s admits a client without a username: got %t, want %t", n.Name, got, want[i])
		}
	}
}

func TestMetadataBackupHasTheUpgradeSettingsOfEachNode(t *testing.T) {
	dir := t.TempDir()
	whole, partial := filepath.Join(dir, "whole"), filepath.Join(dir, "partial")
	simcluster.Bubble(t, func(t *testing.T) {
		cl := startOpenCluster(t)
		storeRefusal(t, cl, cl.Nodes[1])
		storeRefusal(t, cl, cl.Nodes[2])
		wantAnonymous(t, cl, true, false, false)
		cl.Nodes[0].MustCtl("backup", whole)

		cl.Kill(cl.Nodes[2])
		cl.Nodes[0].WantCtl("node "+cl.Nodes[2].Name+" does not respond", "backup", partial)
		testkit.Eventually(t, "the original cluster restores its backup without the node that is down", func() bool {
			_, err := cl.Nodes[0].AwaitLeader().Ctl("restore", whole)
			return err == nil
		})
		cl.Start(cl.Nodes[2])
		wantAnonymous(t, cl, true, false, false)
	})
	for name, c := range map[string]struct{ file, note string }{
		"all nodes have responded": {whole, "the restore has set auth.user.anonymous = refuse"},
		"a node was down":          {partial, "the backup does not say which settings"},
	} {
		t.Run(name, func(t *testing.T) {
			simcluster.Bubble(t, func(t *testing.T) {
				cl := startOpenCluster(t)
				leader := cl.Nodes[0].AwaitLeader()
				down := cl.Others(leader)[1]
				cl.Kill(down)
				if out, err := leader.Ctl("restore", c.file); err == nil || !strings.Contains(err.Error(), "node "+down.Name+" needs the settings") {
					t.Fatalf("got %q (%v), want a refusal because of the node that is down", out, err)
				}
				cl.Start(down)
				wantAnonymous(t, cl, true, true, true)
				cl.Nodes[0].AwaitLeader().WantCtl(c.note, "restore", c.file)
				wantAnonymous(t, cl, true, false, false)
			})
		})
	}
}
