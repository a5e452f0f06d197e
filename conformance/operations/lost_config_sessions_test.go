package operations

import (
	"path/filepath"
	"testing"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/clustertest"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/simcluster"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// The defaults would deny the subscription, or find it outside its mountpoint.
func TestNodeWithoutItsFileKeepsSessions(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl, dir := clustertest.Simulated.New(t, 1, clustertest.OneCopy), t.TempDir()
		n := cl.Nodes[0]
		file := testkit.WriteFile(t, filepath.Join(dir, "lacewing.conf"), []byte("zone.external.enable_acl = off\nzone.external.mountpoint = site/\n"))
		n.File = file
		cl.Start(n)
		n.AwaitProbe("/readyz", "ok")
		n.MustCtl("acl", "import", testkit.WriteFile(t, filepath.Join(dir, "rules"), []byte("{deny, all}.")))
		device := n.Connect("device", clustertest.Persistent)
		testkit.Must(t, device.Subscribe("commands", 1))
		device.Leave()
		testkit.Must(t, n.Connect("back-end").Publish("commands", 1, false, "queued"))

		n.File = ""
		wantLoss(t, cl, n)
		n.File = file
		cl.Start(n)
		n.AwaitProbe("/readyz", "ok")
		var inbox clustertest.Inbox
		inbox.Collect(n.Connect("device", clustertest.Persistent))
		testkit.Eventually(t, "the queued message arrives", func() bool { return inbox.Has("queued") })
	})
}
