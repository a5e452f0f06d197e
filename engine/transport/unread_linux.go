package transport

import (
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
