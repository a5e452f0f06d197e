//go:build !windows

package filelock

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

func TestOnlyTheHolderReleasesTheLock(t *testing.T) {
	path := filepath.Join(t.TempDir(), "lock")
	open := func() File {
		f, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o600)
		if err != nil {
			t.Fatal(err)
		}
		return File{f}
	}
	wantResult := func(want error) {
		t.Helper()
		f := open()
		if err := errors.Join(f.TryLock(), f.Close()); !errors.Is(err, want) {
			t.Fatalf("got %v, want %v", err, want)
		}
	}
	holder := open()
	if err := holder.TryLock(); err != nil {
		t.Fatal(err)
	}
	inherited, err := syscall.Dup(int(holder.Fd())) // as in a child process before its exec
	if err != nil {
		t.Fatal(err)
	}
	defer syscall.Close(inherited)
	wantResult(ErrHeld)
	wantResult(ErrHeld) // the close of the refused file has released nothing
	if err := holder.Close(); err != nil {
		t.Fatal(err)
	}
	wantResult(nil)
}
