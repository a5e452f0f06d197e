package bridge

import (
	"crypto/tls"
	"net"

	"golang.org/x/sys/unix"
)

// unackedBytes returns how much of what was written to conn has not reached the peer, or 0 if that is unknown.
func unackedBytes(conn net.Conn) (n int) {
	switch c := conn.(type) {
	case *webSocket:
		return unackedBytes(c.Conn)
	case *tls.Conn:
		return unackedBytes(c.NetConn())
	case *net.TCPConn:
		if raw, err := c.SyscallConn(); err == nil {
			_ = raw.Control(func(fd uintptr) { n, _ = unix.IoctlGetInt(int(fd), unix.SIOCOUTQ) }) // the reader reports a closed connection
		}
	}
	return n
}
