//go:build !386

package rawsocket

import "syscall"

const sysSendto, sysRecvfrom = syscall.SYS_SENDTO, syscall.SYS_RECVFROM
