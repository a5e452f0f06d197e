package raftstore

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/filelock"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestFailedLockIsNotAnotherNode(t *testing.T) {
	lock, err := os.Create(filepath.Join(t.TempDir(), "lock"))
	testkit.Must(t, err)
	testkit.Must(t, lock.Close())
	if err := (&dataDir{lock: filelock.File{File: lock}}).takeLock(); err == nil || errors.Is(err, ErrInUse) {
		t.Errorf("got %v, want the error of the system call", err)
	}
}
