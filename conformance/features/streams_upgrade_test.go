package features

import (
	"archive/zip"
	"fmt"
	"os"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node/nodetest"
)

// testdata/0.3.0.zip is a data directory that commit 173251f1 wrote with store.queue_memory = 256KB. Nothing in it expires. The
// stream "site" has the messages 1 to 300 of site/ann/t, and the last one is retained. The session "keeper" has the mountpoint
// site/ann/, and all of them in its queue. The session "reader" replays the stream, and has acknowledged the first 100.
func TestDataDirectoryOfRelease030(t *testing.T) {
	t.Parallel()
	old, err := zip.OpenReader("testdata/0.3.0.zip")
	testkit.Must(t, err)
	defer old.Close()
	b := nodetest.Prepare(t, "store.queue_memory=256KB", "listener.tcp.mounted=127.0.0.1:0", "listener.tcp.mounted.mountpoint=site/%u/")
	testkit.Must(t, os.CopyFS(b.Settings["node.data_dir"], old))
	testkit.Must(t, b.Start())
	if s := b.Engine().Backlog().Stats(); s.Files == 0 || s.Pages == 0 {
		t.Fatalf("got %+v, want page files", s)
	}
	var all []string
	for i := 1; i <= 301; i++ {
		all = append(all, fmt.Sprintf("%1000d", i))
	}
	nodetest.Connect(t, b.Address(), "p").Say("site/ann/t", 1, all[300])
	b.Restart() // the files of both releases are read together

	nodetest.Dial(t, b.Addr("mqtt:tcp mounted"), packet.Connect{Version: packet.V311, ClientID: "keeper", Username: "ann", HasUsername: true}).Want("t", 1, all...)
	nodetest.Dial(t, b.Address(), packet.Connect{Version: packet.V311, ClientID: "reader"}).Want("site/ann/t", 1, all[100:]...)
	nodetest.Connect(t, b.Address(), "new-reader", "$replay/all/site/#").Want("site/ann/t", 2, all...) // a replay has the QoS of its subscription
	nodetest.Connect(t, b.Address(), "retained", "site/#").Want("site/ann/t", 1, all[299])
}
