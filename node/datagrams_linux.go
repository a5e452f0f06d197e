package node

import (
	"net"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// droppedDatagrams is how many datagrams the system has thrown away because the socket's buffer was full.
func droppedDatagrams(c *net.UDPConn) int64 {
	const drops = 8 // in the figures of SO_MEMINFO, behind which there may be more
	var figures [drops + 1]uint32
	raw, err := c.SyscallConn()
	if err != nil {
		return 0 // closed
	}
	_ = raw.Control(func(fd uintptr) { // fails on a closed socket, as above
		size := uint32(unsafe.Sizeof(figures))
		_, _, errno := syscall.Syscall6(syscall.SYS_GETSOCKOPT, fd, syscall.SOL_SOCKET, unix.SO_MEMINFO,
			uintptr(unsafe.Pointer(&figures)), uintptr(unsafe.Pointer(&size)), 0)
		if errno != 0 { // a system that does not tell
			figures[drops] = 0
		}
	})
	return int64(figures[drops])
}
