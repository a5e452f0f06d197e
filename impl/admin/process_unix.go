//go:build unix

package admin

import "syscall"

// maxFiles returns the process's limit on open file descriptors.
func maxFiles() int64 {
	var lim syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &lim) != nil {
		return 0
	}
	return int64(lim.Cur)
}
