//go:build integration

package store

import (
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestRootLeavesNoFilesOfItsOwn(t *testing.T) {
	if os.Geteuid() != 0 {
		testkit.Unavailable(t, "changing the owner of a file needs root")
	}
	const user = 65532
	for name, run := range map[string]func(string) (*Report, error){"check": Check, "repair": Repair} {
		m, _ := small(t)
		dir := onDisk(t, m)
		first := filepath.Join(dir, filepath.Base(m.names()[0]))
		data, err := os.ReadFile(first)
		testkit.Must(t, err)
		copy(data[100:], "damage")
		testkit.WriteFile(t, first, data)
		testkit.Must(t, filepath.WalkDir(filepath.Dir(dir), func(path string, _ fs.DirEntry, _ error) error { return os.Chown(path, user, user) }))

		if report, err := run(dir); err != nil || len(report.Damage) == 0 {
			t.Fatalf("%s: got %+v, %v, want damage", name, report, err)
		}
		testkit.Must(t, filepath.Walk(filepath.Dir(dir), func(path string, info fs.FileInfo, err error) error {
			if err == nil && info.Sys().(*syscall.Stat_t).Uid != user {
				t.Errorf("%s has left %s with another owner", name, path)
			}
			return err
		}))
	}
}
