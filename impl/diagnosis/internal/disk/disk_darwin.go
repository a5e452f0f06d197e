package disk

import "syscall"

// blockSize returns the unit of the block counts.
func blockSize(st *syscall.Statfs_t) int64 { return int64(st.Bsize) }

// DescribeVolatile recognizes no file system on this platform.
func DescribeVolatile(string) string { return "" }
