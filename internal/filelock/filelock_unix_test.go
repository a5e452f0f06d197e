//go:build !windows

package filelock

import (
	"errors"
	"path/filepath"
	"syscall"
	"testing"
)

// A child process shares all open files between its fork and its exec, so closing the file would not release the lock.
func TestOnlyTheHolderReleasesTheLock(t *testing.T) {
	path := filepath.Join(t.TempDir(), "lock")
	wantResult := func(want error) {
		t.Helper()
		lock, err := TryLock(path)
		if err == nil {
			err = lock.Close()
		}
		if !errors.Is(err, want) {
			t.Fatalf("got %v, want %v", err, want)
		}
	}
	holder, err := TryLock(path)
	if err != nil {
		t.Fatal(err)
	}
	inherited, err := syscall.Dup(findDescriptor(t, path))
	if err != nil {
		t.Fatal(err)
	}
	defer syscall.Close(inherited)
	wantResult(ErrHeld)
	wantResult(ErrHeld) // the refused attempt has released nothing
	if err := holder.Close(); err != nil {
		t.Fatal(err)
	}
	wantResult(nil)
}

// findDescriptor returns the descriptor with which this process has opened path.
func findDescriptor(t *testing.T, path string) int {
	var want, got syscall.Stat_t
	if err := syscall.Stat(path, &want); err != nil {
		t.Fatal(err)
	}
	for fd := range 1024 {
		if syscall.Fstat(fd, &got) == nil && got.Dev == want.Dev && got.Ino == want.Ino {
			return fd
		}
	}
	t.Fatalf("%s is not open", path)
	return -1
}
