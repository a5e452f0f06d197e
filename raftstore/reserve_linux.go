package raftstore

import (
	"os"
	"syscall"
)

// allocate gives f disk blocks for its first size bytes, also beyond its end. It does not change the length or the content.
func allocate(f *os.File, size int64) error {
	const keepSize = 1 // FALLOC_FL_KEEP_SIZE
	return syscall.Fallocate(int(f.Fd()), keepSize, 0, size)
}
