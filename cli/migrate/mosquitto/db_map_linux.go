package mosquitto

import (
	"errors"
	"io"
	"math"
	"os"
	"syscall"
)

// mapFile maps a whole file for reading. It reads the file first, because an unreadable block of a mapping would crash the process.
func mapFile(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	size, err := io.Copy(io.Discard, f)
	if err != nil {
		return nil, err
	}
	if size > math.MaxInt {
		return nil, errors.ErrUnsupported
	}
	return syscall.Mmap(int(f.Fd()), 0, int(size), syscall.PROT_READ, syscall.MAP_PRIVATE)
}

// dropPages frees the memory of a mapping, which stays valid.
func dropPages(data []byte) {
	_ = syscall.Madvise(data, syscall.MADV_DONTNEED) // otherwise the kernel frees it when memory is short
}
