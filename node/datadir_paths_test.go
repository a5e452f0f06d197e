package node

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/controlsocket"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestDanglingDataDirNamesItsTarget(t *testing.T) {
	d := dataDir{filepath.Join(t.TempDir(), "data")}
	testkit.Must(t, os.Symlink("gone/x", d.path))
	if err := d.unusable(os.MkdirAll(d.path, 0o700)); !strings.Contains(err.Error(), "link to gone/x") {
		t.Error(err)
	}
}

func TestSocketNameIsNeverAbstract(t *testing.T) {
	if name, _, err := controlsocket.ShortName("@data/ctl.sock"); name != "./@data/ctl.sock" {
		t.Errorf("got %q, %v", name, err)
	}
}
