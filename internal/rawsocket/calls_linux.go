package rawsocket

import (
	"syscall"
	"unsafe"
)

// Receive reads from a non-blocking socket. Like [Send], it skips the kernel's generic file handling.
func Receive(fd int, p []byte) (int, syscall.Errno) {
	n, _, errno := syscall.RawSyscall6(sysRecvfrom, uintptr(fd), uintptr(unsafe.Pointer(unsafe.SliceData(p))), uintptr(len(p)), 0, 0, 0)
	return int(n), errno
}

// VectorLen is the number of buffers that [SendVector] passes to one system call.
const VectorLen = 64

// SendVector writes as much of bufs as the socket accepts. full reports a short write without an error.
func SendVector(fd int, bufs [][]byte) (n int, full bool, errno syscall.Errno) {
	if len(bufs) == 1 {
		n, errno = Send(fd, bufs[0])
		return n, errno == 0 && n < len(bufs[0]), errno
	}
	var iov [VectorLen]syscall.Iovec
	for len(bufs) > 0 {
		k, want := 0, 0
		for _, b := range bufs[:min(len(bufs), VectorLen)] {
			if len(b) > 0 {
				iov[k].Base = unsafe.SliceData(b)
				iov[k].SetLen(len(b))
				k++
				want += len(b)
			}
		}
		bufs = bufs[min(len(bufs), VectorLen):]
		if k == 0 {
			continue
		}
		m, errno := writevAgain(fd, &iov[0], k)
		n += m
		if errno != 0 || m < want {
			return n, errno == 0, errno
		}
	}
	return n, false, 0
}

// Send writes as much of p as the socket accepts, which may be nothing.
func Send(fd int, p []byte) (int, syscall.Errno) {
	if len(p) == 0 {
		return 0, 0
	}
	for {
		n, _, errno := syscall.RawSyscall6(sysSendto, uintptr(fd), uintptr(unsafe.Pointer(unsafe.SliceData(p))), uintptr(len(p)),
			syscall.MSG_NOSIGNAL, 0, 0)
		switch errno {
		case 0:
			return int(n), 0
		case syscall.EINTR:
			continue
		case syscall.EAGAIN:
			return 0, 0
		}
		return 0, errno
	}
}

func writevAgain(fd int, iov *syscall.Iovec, k int) (int, syscall.Errno) {
	for {
		n, _, errno := syscall.RawSyscall(syscall.SYS_WRITEV, uintptr(fd), uintptr(unsafe.Pointer(iov)), uintptr(k))
		switch errno {
		case 0:
			return int(n), 0
		case syscall.EINTR:
			continue
		case syscall.EAGAIN:
			return 0, 0
		}
		return 0, errno
	}
}
