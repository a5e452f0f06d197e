package operations

import (
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/clustertest"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/simcluster"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// A backup lasts as long as its download, so the handover of queues on disk must not wait for it.
func TestSlowBackupDelaysNoHandover(t *testing.T) {
	for _, handover := range []string{"drain", "adoption"} {
		t.Run(handover, func(t *testing.T) {
			simcluster.Bubble(t, func(t *testing.T) { checkHandoverDuringBackup(t, handover == "adoption") })
		})
	}
}

func checkHandoverDuringBackup(t *testing.T, isLost bool) {
	cl := clustertest.Simulated.StartReplicated(t, 3, 3, "store.queue_memory=16KB")
	asked := cl.Nodes[0]
	leaving := cl.Nodes[2]
	publisher := asked.Connect("ballast")
	for i := range 8 { // more than the buffers between the nodes and the download take
		testkit.Must(t, publisher.Publish(fmt.Sprint("large/", i), 1, true, strings.Repeat("x", 512<<10)))
	}
	sessions := cl.NewOfflineSessions(leaving, "news", 4)
	sessions.Publish(leaving, 60)
	if isLost {
		cl.Destroy(leaving)
	}
	download, err := apiclient.Stream(asked.API().Lacewing.CreateBackup(t.Context(), nil))
	testkit.Must(t, err)
	defer download.Close()
	if isLost {
		asked.AwaitHomeCount(2)
	} else {
		leaving.MustCall("POST", "/api/node/cluster/drain", nil)
		leaving.AwaitDrained()
	}
	asked.WantCtl("A full backup is in progress", "status")
	file, err := io.ReadAll(download)
	testkit.Must(t, err)
	asked.WantCtl("240 queued", "restore", "--check", testkit.WriteFile(t, filepath.Join(t.TempDir(), "backup"), file))
	sessions.Resume(asked)
}
