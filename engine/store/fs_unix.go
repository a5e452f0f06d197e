//go:build !windows

package store

import (
	"errors"
	"fmt"
	"io"
	"os"
	"syscall"

	"github.com/lacewing-mqtt/lacewing/internal/filelock"
)

func syncDir(path string) error {
	d, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

// watch implements watchFS. Windows does not need it, because an open file cannot be deleted there.
func (systemFS) watch(path string) (*watched, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	info, err := f.Stat()
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return &watched{f, info}, nil
}

func lockPath(path string) (io.Closer, error) {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, err
	}
	lock := filelock.File{File: f}
	if err := lock.TryLock(); err != nil {
		lock.Close() // nothing was written, so the error does not matter
		if errors.Is(err, filelock.ErrHeld) {
			err = ErrInUse
		}
		return nil, fmt.Errorf("lock %s: %w", path, err)
	}
	return lock, nil
}

// control makes a system call on f, and repeats it after an interruption.
func control(f *os.File, op string, call func(fd int) error) error {
	raw, err := f.SyscallConn()
	if err != nil {
		return err
	}
	var failed error
	if err := raw.Control(func(fd uintptr) {
		for {
			if failed = call(int(fd)); failed != syscall.EINTR {
				return
			}
		}
	}); err != nil {
		return err
	}
	if failed != nil {
		return &os.PathError{Op: op, Path: f.Name(), Err: failed}
	}
	return nil
}
