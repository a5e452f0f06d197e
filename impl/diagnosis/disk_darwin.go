package diagnosis

import "syscall"

// blockSize returns the unit of the block counts.
func blockSize(st *syscall.Statfs_t) int64 { return int64(st.Bsize) }

// volatileFileSystem recognizes no file system on this platform.
func volatileFileSystem(string) string { return "" }
