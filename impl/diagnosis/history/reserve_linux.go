package history

import (
	"errors"
	"os"
	"syscall"
)

// reserve extends f to size and allocates its disk space.
func reserve(f *os.File, size int64) error {
	for {
		err := syscall.Fallocate(int(f.Fd()), 0, 0, size)
		switch {
		case errors.Is(err, syscall.EINTR):
		case errors.Is(err, syscall.EOPNOTSUPP), errors.Is(err, syscall.ENOSYS): // NFS and others: space is allocated on write
			return f.Truncate(size)
		default:
			return err
		}
	}
}
