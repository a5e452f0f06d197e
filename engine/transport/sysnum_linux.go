//go:build !386

package transport

import "syscall"

const (
	sysAccept4     = syscall.SYS_ACCEPT4
	sysShutdown    = syscall.SYS_SHUTDOWN
	sysGetsockname = syscall.SYS_GETSOCKNAME
	sysGetsockopt  = syscall.SYS_GETSOCKOPT
	sysSetsockopt  = syscall.SYS_SETSOCKOPT
)
