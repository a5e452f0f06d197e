package store

import (
	"cmp"
	"errors"
	"os"
	"syscall"
)

// syncData calls fdatasync, which syncs the data and the length but not the timestamps.
func syncData(f *os.File) error {
	return control(f, "fdatasync", syscall.Fdatasync)
}

// reserve allocates the blocks of a file, so that later writes are faster and cannot run out of space.
func reserve(f *os.File, size int64) error {
	err := control(f, "fallocate", func(fd int) error { return syscall.Fallocate(fd, 0, 0, size) })
	if errors.Is(err, syscall.ENOSYS) || errors.Is(err, syscall.EOPNOTSUPP) {
		return lengthen(f, size)
	}
	return err
}

// Space implements [SpaceFS]. It exists only on systems where reserve really allocates blocks.
func (systemFS) Space(dir string) (free, size int64, err error) {
	var st syscall.Statfs_t
	if err := syscall.Statfs(dir, &st); err != nil {
		return 0, 0, &os.PathError{Op: "statfs", Path: dir, Err: err}
	}
	unit := uint64(cmp.Or(st.Frsize, st.Bsize))
	return int64(min(st.Bavail*unit, maxLength)), int64(min(st.Blocks*unit, maxLength)), nil
}
