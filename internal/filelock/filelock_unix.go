//go:build !windows

package filelock

import (
	"errors"
	"syscall"
)

// TryLock takes the lock without waiting. It returns [ErrHeld] if the lock is taken.
func (f File) TryLock() error {
	err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
	if errors.Is(err, syscall.EWOULDBLOCK) {
		return ErrHeld
	}
	return err
}

func (f File) unlock() error { return syscall.Flock(int(f.Fd()), syscall.LOCK_UN) }
