//go:build unix

package node_test

import (
	"errors"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	"github.com/lacewing-mqtt/lacewing/internal/controlsocket"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node"
	"github.com/lacewing-mqtt/lacewing/node/nodetest"
)

// withoutSockets is a system on which the directory with the node's lock file cannot hold a socket, as on exFAT.
type withoutSockets struct{ net.Dialer }

func (*withoutSockets) Listen(network, address string) (net.Listener, error) {
	if _, err := os.Stat(filepath.Join(filepath.Dir(address), "lock")); network == "unix" && err == nil {
		return nil, syscall.EIO
	}
	return net.Listen(network, address)
}

func TestMovedControlSocket(t *testing.T) {
	t.Parallel()
	run := func(dir string) *node.Node {
		return nodetest.Run(t, node.Options{Sockets: &withoutSockets{}, Settings: map[string]string{"node.data_dir": dir, "cluster.listen": "off"}})
	}
	call := func(dir string) error {
		api, err := apiclient.Target{DataDir: dir, NoWait: true}.Connect()
		if err == nil {
			_, err = api.Name(t.Context())
		}
		return err
	}
	wantNoNode := func(dir string) {
		t.Helper()
		if err := call(dir); err == nil || !strings.Contains(err.Error(), "no node is running") {
			t.Errorf("got %v, want no node", err)
		}
	}
	data, copied := t.TempDir(), t.TempDir()
	n := run(data)
	socket, err := controlsocket.Path(data)
	testkit.Must(t, err)
	dir, record := filepath.Dir(socket), filepath.Join(data, "ctl.json")
	modes := map[string]fs.FileMode{socket: 0o600, dir: 0o700, record: 0o600}
	for path, mode := range modes {
		if info, err := os.Stat(path); err != nil || info.Mode().Perm() != mode {
			t.Errorf("%s: got %v, %v; want the mode %v", path, info, err, mode)
		}
	}

	// A copy of the data directory neither reaches nor removes the socket.
	text, err := os.ReadFile(record)
	testkit.Must(t, err)
	testkit.WriteFile(t, filepath.Join(copied, "ctl.json"), text)
	wantNoNode(copied)
	nodetest.Close(t, run(copied))
	testkit.Must(t, call(data))

	// A directory that another user owns or can change is not trusted.
	testkit.WriteFile(t, record, []byte(strings.Replace(string(text), `"uid":`, `"uid":1`, 1)))
	wantNoNode(data)
	testkit.WriteFile(t, record, text)
	testkit.Must(t, os.Chmod(dir, 0o777))
	wantNoNode(data)
	testkit.Must(t, os.Chmod(dir, 0o700))

	nodetest.Close(t, n)
	for path := range modes {
		if _, err := os.Lstat(path); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("%s is left: %v", path, err)
		}
	}
}
