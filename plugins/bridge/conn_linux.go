package bridge

import (
	"net"

	"golang.org/x/sys/unix"
)

// unackedBytes returns how much of what was written to conn has not reached the peer, or 0 if that is unknown.
func unackedBytes(conn net.Conn) (n int) {
	control(conn, func(fd int) { n, _ = unix.IoctlGetInt(fd, unix.SIOCOUTQ) })
	return n
}

// limitUnsent keeps a backlog out of the kernel, where acknowledgements would wait behind it. A failure only delays them.
func limitUnsent(conn net.Conn) {
	control(conn, func(fd int) { _ = unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, maxDuplexOutput) })
}

// control calls f with the socket under conn, if it is open.
func control(conn net.Conn, f func(fd int)) {
	if c := socketOf(conn); c != nil {
		if raw, err := c.SyscallConn(); err == nil {
			_ = raw.Control(func(fd uintptr) { f(int(fd)) }) // the reader reports a closed connection
		}
	}
}
