//go:build linux || darwin

package disk

import "syscall"

// Free returns the bytes available to unprivileged users on the file system of dir, and its total size.
func Free(dir string) (free, size int64, ok bool) {
	var st syscall.Statfs_t
	if dir == "" || syscall.Statfs(dir, &st) != nil {
		return 0, 0, false
	}
	free, size = diskSpace(&st)
	return free, size, true
}

func diskSpace(st *syscall.Statfs_t) (free, size int64) {
	return int64(st.Bavail) * blockSize(st), int64(st.Blocks) * blockSize(st)
}
