package features

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node/nodetest"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// The security guide binds the API to an address of its machine.
func TestRestoreOnAnotherMachine(t *testing.T) {
	const foreign = "192.0.2.1:0"
	from := nodetest.Start(t, "node.name=from@127.0.0.1")
	testkit.Must(t, from.Store().SetConfig(t.Context(), from.Store().NodeID(), "management.listener.http", foreign))
	testkit.Must(t, from.Store().SetConfig(t.Context(), raftstore.Cluster, "listener.tcp.external", foreign))
	full, metadata := filepath.Join(t.TempDir(), "full"), filepath.Join(t.TempDir(), "metadata")
	succeed(t, dirOf(from), "", "backup", "--full", full)
	succeed(t, dirOf(from), "", "backup", metadata)
	for file, output := range map[string]string{full: "so management.listener.http is 127.0.0.1:0", metadata: "restored"} {
		t.Run(filepath.Base(file), func(t *testing.T) {
			b := nodetest.Start(t, "node.name=to@127.0.0.1", "management.listener.http=0.0.0.0:0", "listener.tcp.external=0.0.0.0:0")
			succeed(t, dirOf(b), output, "restore", file)
			succeed(t, dirOf(b), "ready", "health")
			for _, l := range b.Listening() {
				if !strings.HasPrefix(l.Address, "127.0.0.1:") {
					t.Errorf("%s listens on %s", l.Name, l.Address)
				}
			}
			nodetest.Connect(t, b.Address(), "device")
		})
	}
}
