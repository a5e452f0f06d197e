//go:build linux || darwin

package diagnosis

import "syscall"

// diskFree gives the free bytes of the disk that has a directory, for who is not root, and its size.
func diskFree(dir string) (free, size int64, ok bool) {
	var st syscall.Statfs_t
	if dir == "" || syscall.Statfs(dir, &st) != nil {
		return 0, 0, false
	}
	return int64(st.Bavail) * int64(st.Bsize), int64(st.Blocks) * int64(st.Bsize), true
}
