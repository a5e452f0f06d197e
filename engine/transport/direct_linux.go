package transport

import (
	"io"
	"net"
	"os"
	"syscall"
)

// A directConn reads and writes its socket with the system calls of an event loop. Those of package net wake the
// scheduler's monitor thread, which costs a busy link a fifteenth of its CPU time.
type directConn struct {
	net.Conn
	raw syscall.RawConn
}

// makeDirect returns a directConn if nc is a [PlainTCP] connection, and otherwise nc.
func makeDirect(nc net.Conn) net.Conn {
	if p, ok := nc.(PlainTCP); ok && p.TCP() != nil {
		if raw, err := p.TCP().SyscallConn(); err == nil {
			return &directConn{nc, raw}
		}
	}
	return nc
}

// Read implements [net.Conn].
func (c *directConn) Read(p []byte) (n int, err error) {
	var errno syscall.Errno
	err = c.raw.Read(func(fd uintptr) bool {
		for n, errno = rawReceive(int(fd), p); errno == syscall.EINTR; {
			n, errno = rawReceive(int(fd), p)
		}
		return errno != syscall.EAGAIN
	})
	switch {
	case err != nil:
		return 0, err
	case errno != 0:
		return 0, os.NewSyscallError("read", errno)
	case n == 0 && len(p) > 0:
		return 0, io.EOF
	}
	return n, nil
}

// writeNow implements immediateWriter.
func (c *directConn) writeNow(bufs [][]byte) (n int) {
	// After an error the rest goes to the writer goroutine, which fails too and ends the stream.
	_ = c.raw.Write(func(fd uintptr) bool {
		n, _, _ = writeVector(int(fd), bufs)
		return true
	})
	return n
}
