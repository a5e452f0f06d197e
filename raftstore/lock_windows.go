package raftstore

import (
	"errors"
	"os"

	"golang.org/x/sys/windows"
)

// lockFile locks the data directory. The operating system releases the lock when the process exits for any reason.
func lockFile(f *os.File) error {
	err := windows.LockFileEx(windows.Handle(f.Fd()), windows.LOCKFILE_EXCLUSIVE_LOCK|windows.LOCKFILE_FAIL_IMMEDIATELY, 0, 1, 0, new(windows.Overlapped))
	if errors.Is(err, windows.ERROR_LOCK_VIOLATION) {
		return heldBy(f)
	}
	return err
}
