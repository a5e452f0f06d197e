package history

import (
	"errors"
	"os"
	"syscall"
)

// reserve makes f that long, with its place on the disk.
func reserve(f *os.File, size int64) error {
	for {
		err := syscall.Fallocate(int(f.Fd()), 0, 0, size)
		switch {
		case errors.Is(err, syscall.EINTR):
		case errors.Is(err, syscall.EOPNOTSUPP), errors.Is(err, syscall.ENOSYS): // NFS and others: it gets its place when it is written
			return f.Truncate(size)
		default:
			return err
		}
	}
}
