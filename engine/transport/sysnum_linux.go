//go:build !386

package transport

import "syscall"

const (
	sysAccept4     = syscall.SYS_ACCEPT4
	sysSendto      = syscall.SYS_SENDTO
	sysRecvfrom    = syscall.SYS_RECVFROM
	sysShutdown    = syscall.SYS_SHUTDOWN
	sysGetsockname = syscall.SYS_GETSOCKNAME
	sysGetsockopt  = syscall.SYS_GETSOCKOPT
	sysSetsockopt  = syscall.SYS_SETSOCKOPT
)
