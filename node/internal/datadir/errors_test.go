package datadir

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestDanglingDataDirNamesItsTarget(t *testing.T) {
	d := Dir{filepath.Join(t.TempDir(), "data")}
	testkit.Must(t, os.Symlink("gone/x", d.Path))
	if err := d.Unusable(os.MkdirAll(d.Path, 0o700)); !strings.Contains(err.Error(), "link to gone/x") {
		t.Error(err)
	}
}
