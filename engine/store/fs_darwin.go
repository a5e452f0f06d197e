package store

import (
	"errors"
	"os"
	"syscall"
	"unsafe"
)

func syncData(f *os.File) error { return f.Sync() }

// reserve allocates the blocks of a file, so that later writes cannot run out of space.
func reserve(f *os.File, size int64) error {
	info, err := f.Stat()
	if err != nil || info.Size() >= size {
		return err
	}
	// F_PREALLOCATE adds to what the file has, and does not change its length.
	more := syscall.Fstore_t{Flags: syscall.F_ALLOCATEALL, Posmode: syscall.F_PEOFPOSMODE, Length: size - info.Size()}
	err = control(f, "preallocate", func(fd int) error {
		if _, _, errno := syscall.Syscall(syscall.SYS_FCNTL, uintptr(fd), syscall.F_PREALLOCATE, uintptr(unsafe.Pointer(&more))); errno != 0 {
			return errno
		}
		return nil
	})
	if err != nil && !errors.Is(err, errors.ErrUnsupported) && !errors.Is(err, syscall.EINVAL) {
		return err
	}
	return lengthen(f, size)
}

// Space implements [SpaceFS].
func (systemFS) Space(dir string) (free, size int64, err error) {
	var st syscall.Statfs_t
	if err := syscall.Statfs(dir, &st); err != nil {
		return 0, 0, &os.PathError{Op: "statfs", Path: dir, Err: err}
	}
	unit := uint64(st.Bsize)
	return int64(min(st.Bavail*unit, maxLength)), int64(min(st.Blocks*unit, maxLength)), nil
}
