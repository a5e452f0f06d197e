package transport

import (
	"net"
	"syscall"
	"unsafe"
)

// Unread returns the number of bytes that wait in the kernel. The engine calls it before a takeover, from any goroutine.
func (s *sock) Unread() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	var n int32
	if s.flags&gone == 0 {
		// A socket on which this fails has no input.
		_, _, _ = syscall.RawSyscall(syscall.SYS_IOCTL, uintptr(s.fd), syscall.TIOCINQ, uintptr(unsafe.Pointer(&n)))
	}
	return int(n)
}

// IsPeerClosed reports whether the end of the stream has arrived, even behind unread input. The engine calls it during a login, from any
// goroutine.
func (s *sock) IsPeerClosed() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.flags&gone != 0 || hasHungUp(s.fd)
}

// isPeerClosed is sock.IsPeerClosed for the socket of a stream.
func isPeerClosed(nc net.Conn) (closed bool) {
	if sc, ok := nc.(syscall.Conn); ok {
		if raw, err := sc.SyscallConn(); err == nil {
			_ = raw.Control(func(fd uintptr) { closed = hasHungUp(int32(fd)) }) // the reader reports a socket that is closed here
		}
	}
	return closed
}

func hasHungUp(fd int32) bool {
	request := struct {
		fd               int32
		events, returned int16
	}{fd: fd, events: syscall.EPOLLRDHUP} // POLLRDHUP has the same value
	var noWait syscall.Timespec
	n, _, _ := syscall.RawSyscall6(syscall.SYS_PPOLL, uintptr(unsafe.Pointer(&request)), 1, uintptr(unsafe.Pointer(&noWait)), 0, 0, 0)
	return n == 1
}
