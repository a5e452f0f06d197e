package listen

import (
	"net"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// droppedDatagrams returns how many datagrams the kernel has dropped because the receive buffer was full.
func droppedDatagrams(c *net.UDPConn) int64 {
	const drops = 8 // index of SK_MEMINFO_DROPS; the kernel truncates the array to our size
	var meminfo [drops + 1]uint32
	raw, err := c.SyscallConn()
	if err != nil {
		return 0 // closed
	}
	_ = raw.Control(func(fd uintptr) { // fails on a closed socket, as above
		size := uint32(unsafe.Sizeof(meminfo))
		_, _, errno := syscall.Syscall6(syscall.SYS_GETSOCKOPT, fd, syscall.SOL_SOCKET, unix.SO_MEMINFO,
			uintptr(unsafe.Pointer(&meminfo)), uintptr(unsafe.Pointer(&size)), 0)
		if errno != 0 { // the kernel does not support SO_MEMINFO
			meminfo[drops] = 0
		}
	})
	return int64(meminfo[drops])
}
