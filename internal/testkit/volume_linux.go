package testkit

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
)

// A Volume is a file system on a loop device, which a test can make hang like a stalled network volume.
type Volume struct {
	dir    string
	frozen bool
}

// NewVolume mounts an empty file system of the given size in bytes on dir, until the test ends. It needs root, and
// calls [SkipInMergeCheck].
func NewVolume(t testing.TB, dir string, size int64) *Volume {
	t.Helper()
	SkipInMergeCheck(t)
	image := filepath.Join(t.TempDir(), "volume")
	Must(t, os.MkdirAll(dir, 0o700))
	Must(t, os.WriteFile(image, nil, 0o600))
	Must(t, os.Truncate(image, size))
	Run(t, exec.Command(Program(t, "mkfs.ext4"), "-q", "-E", "nodiscard,lazy_journal_init=1", image))
	if out, err := exec.Command("mount", "-o", "loop,noinit_itable", image, dir).CombinedOutput(); err != nil {
		Unavailable(t, fmt.Sprintf("cannot mount a loop device: %v: %s", err, out))
	}
	v := &Volume{dir: dir}
	t.Cleanup(func() {
		Must(t, v.Thaw())
		Run(t, exec.Command("umount", "--lazy", dir))
	})
	return v
}

// Freeze makes all writes to the volume block. A process cannot be killed while it is in such a write.
func (v *Volume) Freeze() error { return v.set(true, "--freeze") }

// Thaw lets the writes continue, if the volume is frozen.
func (v *Volume) Thaw() error { return v.set(false, "--unfreeze") }

func (v *Volume) set(frozen bool, flag string) error {
	if v.frozen == frozen {
		return nil
	}
	if out, err := exec.Command("fsfreeze", flag, v.dir).CombinedOutput(); err != nil {
		return fmt.Errorf("fsfreeze %s: %w: %s", flag, err, out)
	}
	v.frozen = frozen
	return nil
}

// FillDisk appends to a file until its disk is full, as another program would.
func FillDisk(t testing.TB, path string) {
	t.Helper()
	f, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	Must(t, err)
	defer f.Close()
	for block := make([]byte, 4096); err == nil; {
		_, err = f.Write(block)
	}
	if !errors.Is(err, syscall.ENOSPC) {
		t.Fatal(err)
	}
}
