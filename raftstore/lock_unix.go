//go:build !windows

package raftstore

import (
	"errors"
	"fmt"
	"os"
	"syscall"
)

// lockFile locks the data directory. The operating system releases the lock when the process exits for any reason.
func lockFile(f *os.File) error {
	err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
	if errors.Is(err, syscall.EWOULDBLOCK) {
		return heldBy(f)
	}
	if err != nil {
		return fmt.Errorf("cannot lock %s: %w; use a file system that supports locks", f.Name(), err)
	}
	return nil
}
