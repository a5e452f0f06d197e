package transport

import (
	"encoding/binary"
	"net"
	"net/netip"
	"syscall"
	"unsafe"
)

// The system calls in this file use non-blocking descriptors and return at once, so they bypass the Go scheduler, as those of
// package rawsocket do.

func rawRead(fd int, p []byte) (int, syscall.Errno) {
	n, _, errno := syscall.RawSyscall(syscall.SYS_READ, uintptr(fd), uintptr(unsafe.Pointer(unsafe.SliceData(p))), uintptr(len(p)))
	return int(n), errno
}

func rawWrite(fd int, p []byte) (int, syscall.Errno) {
	n, _, errno := syscall.RawSyscall(syscall.SYS_WRITE, uintptr(fd), uintptr(unsafe.Pointer(unsafe.SliceData(p))), uintptr(len(p)))
	if errno != 0 {
		return 0, errno
	}
	return int(n), 0
}

// rawAccept accepts a connection from a listening socket. peer is the zero value for a Unix socket.
func rawAccept(ln int) (fd int, peer netip.AddrPort, errno syscall.Errno) {
	var sa syscall.RawSockaddrInet6 // large enough for IPv4 too
	size := uint32(unsafe.Sizeof(sa))
	n, _, errno := syscall.RawSyscall6(sysAccept4, uintptr(ln), uintptr(unsafe.Pointer(&sa)), uintptr(unsafe.Pointer(&size)),
		syscall.SOCK_NONBLOCK|syscall.SOCK_CLOEXEC, 0, 0)
	if errno != 0 {
		return -1, netip.AddrPort{}, errno
	}
	return int(n), fromRawSockaddr(&sa), 0
}

// localAddress returns the address to which a socket is bound, or the zero value if it has none.
func localAddress(fd int) netip.AddrPort {
	var sa syscall.RawSockaddrInet6
	size := uint32(unsafe.Sizeof(sa))
	_, _, _ = syscall.RawSyscall(sysGetsockname, uintptr(fd), uintptr(unsafe.Pointer(&sa)), uintptr(unsafe.Pointer(&size))) // an error leaves sa empty
	return fromRawSockaddr(&sa)
}

func fromRawSockaddr(sa *syscall.RawSockaddrInet6) netip.AddrPort {
	if sa.Family != syscall.AF_INET && sa.Family != syscall.AF_INET6 {
		return netip.AddrPort{}
	}
	addr := netip.AddrFrom16(sa.Addr).Unmap()
	if sa.Family == syscall.AF_INET {
		addr = netip.AddrFrom4((*syscall.RawSockaddrInet4)(unsafe.Pointer(sa)).Addr)
	}
	port := (*[2]byte)(unsafe.Pointer(&sa.Port)) // always big-endian
	return netip.AddrPortFrom(addr, binary.BigEndian.Uint16(port[:]))
}

// rawSetOption sets a socket option whose failure does no harm.
func rawSetOption(fd, level, option int, value int32) {
	_, _, _ = syscall.RawSyscall6(sysSetsockopt, uintptr(fd), uintptr(level), uintptr(option), uintptr(unsafe.Pointer(&value)), unsafe.Sizeof(value), 0)
}

// rawClose closes a socket. Without SO_LINGER, that does not wait for its output.
func rawClose(fd int) { syscall.RawSyscall(syscall.SYS_CLOSE, uintptr(fd), 0, 0) }

// epollNow polls for events without blocking.
func epollNow(epfd int, events []syscall.EpollEvent) int {
	n, _, errno := syscall.RawSyscall6(syscall.SYS_EPOLL_PWAIT, uintptr(epfd),
		uintptr(unsafe.Pointer(unsafe.SliceData(events))), uintptr(len(events)), 0, 0, 0)
	if errno != 0 {
		return 0
	}
	return int(n)
}

func epollControl(epfd, op, fd int, events uint32, gen uint32) syscall.Errno {
	ev := syscall.EpollEvent{Events: events, Fd: int32(fd), Pad: int32(gen)}
	_, _, errno := syscall.RawSyscall6(syscall.SYS_EPOLL_CTL, uintptr(epfd), uintptr(op), uintptr(fd), uintptr(unsafe.Pointer(&ev)), 0, 0)
	return errno
}

func shutdown(fd, how int) { syscall.RawSyscall(sysShutdown, uintptr(fd), uintptr(how), 0) }

// fileLimit returns the number of descriptors that the process may open, capped at maxFiles.
func fileLimit() int {
	var r syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &r); err != nil || uint64(r.Cur) > maxFiles {
		return maxFiles
	}
	return int(r.Cur)
}

// allow reports whether nc stays within the descriptors that connections may use. The kernel assigns the lowest free
// number, so the descriptor itself shows how many are open.
func (f *files) allow(nc net.Conn) bool {
	_, usable := f.limits()
	allowed := true // the handshake detects a socket that is already closed
	withDescriptor(nc, func(fd uintptr) { allowed = int(fd) < usable })
	return allowed
}

// tcpInfo returns the state of a TCP socket, or the zero value for any other descriptor.
func tcpInfo(fd int) (info syscall.TCPInfo) {
	size := uint32(unsafe.Sizeof(info))
	_, _, _ = syscall.RawSyscall6(sysGetsockopt, uintptr(fd), syscall.IPPROTO_TCP, syscall.TCP_INFO,
		uintptr(unsafe.Pointer(&info)), uintptr(unsafe.Pointer(&size)), 0)
	return info
}
