package disk

import (
	"cmp"
	"syscall"

	"golang.org/x/sys/unix"
)

// blockSize returns the unit of the block counts. Bsize is only the preferred size of a transfer, which is 1 MiB on virtiofs.
func blockSize(st *syscall.Statfs_t) int64 { return int64(cmp.Or(st.Frsize, st.Bsize)) }

// DescribeVolatile describes the file system of dir if it does not outlast a reboot or a container. Otherwise it returns "".
func DescribeVolatile(dir string) string {
	var st syscall.Statfs_t
	if syscall.Statfs(dir, &st) != nil {
		return ""
	}
	switch uint32(st.Type) {
	case unix.TMPFS_MAGIC, unix.RAMFS_MAGIC:
		return "a file system in memory, which a reboot erases"
	case unix.OVERLAYFS_SUPER_MAGIC:
		return "an overlay file system, which is deleted with its container"
	}
	return ""
}
