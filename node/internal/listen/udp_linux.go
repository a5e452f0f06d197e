package listen

import (
	"cmp"
	"net"
	"net/netip"
	"os"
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
		_, _, errno := unix.Syscall6(unix.SYS_GETSOCKOPT, fd, unix.SOL_SOCKET, unix.SO_MEMINFO,
			uintptr(unsafe.Pointer(&meminfo)), uintptr(unsafe.Pointer(&size)), 0)
		if errno != 0 { // the kernel does not support SO_MEMINFO
			meminfo[drops] = 0
		}
	})
	return int64(meminfo[drops])
}

// reportLocalAddresses makes the kernel report the destination of each datagram, if c listens on all addresses.
func reportLocalAddresses(c *net.UDPConn) error {
	bound := c.LocalAddr().(*net.UDPAddr).AddrPort().Addr()
	if !bound.IsUnspecified() {
		return nil
	}
	raw, err := c.SyscallConn()
	if err != nil {
		return err
	}
	var failed error
	err = raw.Control(func(fd uintptr) {
		failed = unix.SetsockoptInt(int(fd), unix.IPPROTO_IP, unix.IP_PKTINFO, 1) // also for IPv4 on a dual-stack socket
		if failed == nil && bound.Is6() {
			failed = unix.SetsockoptInt(int(fd), unix.IPPROTO_IPV6, unix.IPV6_RECVPKTINFO, 1)
		}
	})
	return cmp.Or(err, os.NewSyscallError("setsockopt", failed))
}

// readDatagram reads a datagram and the local address from which to answer it.
func readDatagram(c *net.UDPConn, p []byte) (n int, from netip.AddrPort, local netip.Addr, err error) {
	var control [96]byte // room for both kinds of packet information
	n, size, _, from, err := c.ReadMsgUDPAddrPort(p, control[:])
	for rest := control[:max(size, 0)]; err == nil && len(rest) >= unix.SizeofCmsghdr; {
		h, data, next, malformed := unix.ParseOneSocketControlMessage(rest)
		if malformed != nil {
			break
		}
		rest = next
		switch {
		case h.Level == unix.IPPROTO_IP && h.Type == unix.IP_PKTINFO && len(data) >= unix.SizeofInet4Pktinfo:
			local = netip.AddrFrom4([4]byte(data[4:])) // ipi_spec_dst, which is a unicast address even for a broadcast
		case h.Level == unix.IPPROTO_IPV6 && h.Type == unix.IPV6_PKTINFO && len(data) >= unix.SizeofInet6Pktinfo:
			if a := netip.AddrFrom16([16]byte(data)); !a.Is4In6() && !a.IsMulticast() {
				local = a
			}
		}
	}
	return n, from, local, err
}

// writeDatagram sends a datagram with the source address local.
func writeDatagram(c *net.UDPConn, p []byte, to netip.AddrPort, local netip.Addr) error {
	var control []byte
	if local.Is4() {
		control = unix.PktInfo4(&unix.Inet4Pktinfo{Spec_dst: local.As4()})
	} else {
		control = unix.PktInfo6(&unix.Inet6Pktinfo{Addr: local.As16()})
	}
	_, _, err := c.WriteMsgUDPAddrPort(p, control, to)
	return err
}
