package features

import (
	"archive/zip"
	"fmt"
	"os"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node/nodetest"
)

// testdata/level10.zip is a data directory that commit 3dbb77bc wrote with store.queue_memory = 256KB. Nothing in it expires. The
// tenant "acme" has all five quotas and a retained message, and is at its max_storage: its session "pump" has dropped the first 150
// of 600 messages.
func TestDataDirectoryWithQuotasForEachNode(t *testing.T) {
	t.Parallel()
	old, err := zip.OpenReader("testdata/level10.zip")
	testkit.Must(t, err)
	defer old.Close()
	b := prepareLevel10(t)
	testkit.Must(t, os.CopyFS(b.Settings["node.data_dir"], old))
	testkit.Must(t, b.Start())
	checkTenantOfLevel10(site{t, b, b})
}

// testdata/level10.backup is the full backup that commit 3dbb77bc took of that directory.
func TestBackupWithQuotasForEachNode(t *testing.T) {
	t.Parallel()
	b := prepareLevel10(t)
	testkit.Must(t, b.Start())
	s := site{t, b, b}
	s.ctl("1 session, and 450 queued, 1 retained", "restore", "testdata/level10.backup")
	checkTenantOfLevel10(s)
}

func prepareLevel10(t *testing.T) *nodetest.Broker {
	return nodetest.Prepare(t, "store.queue_memory=256KB", "listener.tcp.acme=127.0.0.1:0", "listener.tcp.acme.tenant=acme")
}

func checkTenantOfLevel10(s site) {
	b := s.standalone()
	s.await("tenant_quota.acme", "alarms") // the quota has been applied
	s.ctl("scope node when full zone zone - connections 0 (0 of 2 on the fullest node) sessions 1 (1 of 3 on the fullest node) "+
		"subscriptions 1 (1 of 5 on the fullest node)", "tenants", "show", "acme")
	s.ctl("of 500KB on the fullest node) publish limit 5000 per second, burst 10000 retained 1", "tenants", "show", "acme")
	s.ctl("updated", "tenants", "set", "acme", "--scope", "cluster")
	b.Restart()

	var queued []string
	for i := 151; i <= 600; i++ {
		queued = append(queued, fmt.Sprintf("%1000d", i))
	}
	s.dial(b, "acme", persistent("pump")).Want("cmd/pump", 1, queued...)
	s.dial(b, "acme", hello("reader"), "state").Want("state", 1, "on")
	s.ctl("dropped 0", "tenants", "show", "acme")
}
