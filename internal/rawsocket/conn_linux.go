package rawsocket

import (
	"errors"
	"io"
	"net"
	"os"
	"syscall"
)

// conn is a TCP connection that uses the calls of this package. It still waits in Go's network poller, so deadlines and Close work as usual.
type conn struct {
	net.Conn
	raw syscall.RawConn
}

// Wrap returns an [ImmediateWriter] whose reads and writes bypass the scheduler if nc is a TCP connection, and otherwise nc.
func Wrap(nc net.Conn) net.Conn {
	if tcp, ok := nc.(*net.TCPConn); ok {
		if raw, err := tcp.SyscallConn(); err == nil {
			return &conn{nc, raw}
		}
	}
	return nc
}

// Read implements [net.Conn].
func (c *conn) Read(p []byte) (int, error) {
	if len(p) == 0 {
		return 0, nil
	}
	var n int
	var errno syscall.Errno
	err := c.raw.Read(func(fd uintptr) (isDone bool) {
		for n, errno = Receive(int(fd), p); errno == syscall.EINTR; {
			n, errno = Receive(int(fd), p)
		}
		return errno != syscall.EAGAIN
	})
	switch {
	case err != nil || errno != 0:
		return 0, c.describe("read", err, errno)
	case n == 0:
		return 0, io.EOF
	}
	return n, nil
}

// Write implements [net.Conn].
func (c *conn) Write(p []byte) (n int, err error) {
	var errno syscall.Errno
	err = c.raw.Write(func(fd uintptr) (isDone bool) {
		for sent := -1; sent != 0 && n < len(p); n += sent { // the poller reports room only after the socket has accepted nothing
			sent, errno = Send(int(fd), p[n:])
		}
		return n == len(p) || errno != 0
	})
	if err != nil || errno != 0 {
		return n, c.describe("write", err, errno)
	}
	return n, nil
}

// WriteNow implements [ImmediateWriter].
func (c *conn) WriteNow(bufs [][]byte) (n int) {
	_ = c.raw.Write(func(fd uintptr) (isDone bool) { // see the interface
		n, _, _ = SendVector(int(fd), bufs)
		return true
	})
	return n
}

// describe returns the error that package net would have returned. err is that of the poller, and takes precedence.
func (c *conn) describe(op string, err error, errno syscall.Errno) error {
	cause := os.NewSyscallError(op, errno)
	if err != nil {
		cause = errors.Unwrap(err) // a RawConn returns a *net.OpError with another operation
	}
	return &net.OpError{Op: op, Net: "tcp", Source: c.LocalAddr(), Addr: c.RemoteAddr(), Err: cause}
}
