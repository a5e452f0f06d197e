//go:build integration && linux

package ctl

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// A backup must survive a power loss: its content is synced before the rename, and its directory after it.
func TestBackupIsSynced(t *testing.T) {
	n, dir := start(t), t.TempDir()
	trace := filepath.Join(dir, "trace")
	out, err := exec.Command(testkit.Program(t, "strace"), "-f", "-o", trace, "-e", "trace=fsync,/^rename",
		os.Args[0], "ctl", "--data-dir", dataDir(n), "backup", filepath.Join(dir, "backup")).CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	calls, err := os.ReadFile(trace)
	testkit.Must(t, err)
	if !regexp.MustCompile(`(?s)fsync\(.*rename.*fsync\(`).Match(calls) {
		t.Errorf("want fsync, rename, fsync; got:\n%s", calls)
	}
}
