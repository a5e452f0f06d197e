// Package filelock gives one process the exclusive use of a file. The operating system releases the lock when that process exits for any reason.
package filelock

import (
	"errors"
	"os"

	"github.com/gofrs/flock"
)

// ErrHeld means that another process, or another open file of this one, has the lock.
var ErrHeld = errors.New("the file is locked")

// TryLock locks the file at path without waiting, and creates it if necessary. It returns [ErrHeld] if the lock is taken,
// and an [*os.PathError] if the file cannot be opened for writing.
func TryLock(path string) (*flock.Flock, error) {
	lock := flock.New(path, flock.SetFlag(os.O_CREATE|os.O_RDWR))
	switch locked, err := lock.TryLock(); {
	case err != nil:
		return nil, err
	case !locked:
		return nil, ErrHeld
	}
	return lock, nil
}
