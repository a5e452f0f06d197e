package apiclient

import (
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/controlsocket"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// answering opens a control socket that only takes connections.
func answering(t *testing.T, dir string) {
	t.Helper()
	if err := os.MkdirAll(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("unix", filepath.Join(dir, controlsocket.Name))
	if err != nil {
		t.Fatal(err)
	}
	s := &http.Server{}
	go s.Serve(l) // until it is closed
	t.Cleanup(func() { s.Close() })
}

// Without an option the node of the working directory is found, then that of the packages, whose data directory only its unit names.
func TestNodeOfPackages(t *testing.T) {
	here, there := t.TempDir(), filepath.Join(testkit.SocketDir(t), "lacewing")
	t.Chdir(here)
	saved := packageDataDir
	defer func() { packageDataDir = saved }()
	packageDataDir = there
	file := filepath.Join(here, "lacewing.conf")
	if err := os.WriteFile(file, []byte("mqtt.allow_anonymous = true\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	_, err := Target{}.socket()
	if want := filepath.Join(here, "data") + " or " + there; err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("no node: got %v, want it to name %s", err, want)
	}
	answering(t, there)
	for _, w := range []Target{{}, {File: file}} {
		if got, err := w.socket(); err != nil || filepath.Dir(got) != there {
			t.Errorf("%+v: got %s %v, want the node in %s", w, got, err, there)
		}
	}
	// A socket that a killed node has left hides no other node.
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: filepath.Join(testkit.SocketDir(t), "s")})
	if err != nil {
		t.Fatal(err)
	}
	l.SetUnlinkOnClose(false)
	l.Close()
	if err := os.Mkdir("data", 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(l.Addr().String(), filepath.Join("data", controlsocket.Name)); err != nil {
		t.Fatal(err)
	}
	if got, err := (Target{}).socket(); err != nil || filepath.Dir(got) != there {
		t.Errorf("beside a socket that was left: got %s %v, want the node in %s", got, err, there)
	}
	t.Setenv("LACEWING_NODE__DATA_DIR", "data")
	if got, err := (Target{}).socket(); err == nil || !strings.Contains(err.Error(), "was killed") {
		t.Errorf("a directory that is named: got %s %v, want only that one", got, err)
	}
}
