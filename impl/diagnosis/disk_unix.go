//go:build linux || darwin

package diagnosis

import "syscall"

// diskFree returns the bytes available to unprivileged users on the file system of dir, and its total size.
func diskFree(dir string) (free, size int64, ok bool) {
	var st syscall.Statfs_t
	if dir == "" || syscall.Statfs(dir, &st) != nil {
		return 0, 0, false
	}
	return int64(st.Bavail) * int64(st.Bsize), int64(st.Blocks) * int64(st.Bsize), true
}
