package transport

import (
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"strings"
)

// ParseAddress parses a listen address as configuration files write it: "1883" or ":1883" (all IPv4 and IPv6
// addresses), "127.0.0.1:1883", "[::1]:1883", "localhost:1883" or "unix:/path/to/socket". With port 0 the system
// chooses the port. The results are suitable for [net.Listen].
func ParseAddress(s string) (network, address string, err error) {
	if path, ok := strings.CutPrefix(s, "unix:"); ok {
		if path == "" {
			return "", "", fmt.Errorf("listen address %q: the socket path is missing", s)
		}
		return "unix", path, nil
	}
	host, port := "", s
	if strings.Contains(s, ":") {
		if host, port, err = net.SplitHostPort(s); err != nil {
			return "", "", fmt.Errorf("listen address %q: expected port, host:port or [ipv6]:port", s)
		}
	}
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || strconv.FormatUint(n, 10) != port {
		return "", "", fmt.Errorf("listen address %q: port must be a number from 0 to 65535", s)
	}
	return "tcp", net.JoinHostPort(host, port), nil
}

// resolve converts a "tcp" address from ParseAddress to the address to bind. An empty host means all IPv4 and IPv6
// addresses. A socket can bind only one address, so a host name resolves to its first.
func resolve(address string) (netip.AddrPort, error) {
	a, err := net.ResolveTCPAddr("tcp", address)
	if err != nil {
		return netip.AddrPort{}, fmt.Errorf("resolve listen address: %w", err)
	}
	if a.IP == nil {
		return netip.AddrPortFrom(netip.IPv6Unspecified(), uint16(a.Port)), nil
	}
	return unmap(a.AddrPort()), nil
}

// unmap converts the IPv4-mapped peer address of a dual-stack socket to plain IPv4.
func unmap(a netip.AddrPort) netip.AddrPort {
	return netip.AddrPortFrom(a.Addr().Unmap(), a.Port())
}

// addrPort returns the IP address and port of a, or the zero value for a Unix socket or a pipe.
func addrPort(a net.Addr) netip.AddrPort {
	switch a := a.(type) {
	case *net.TCPAddr:
		return unmap(a.AddrPort())
	case interface{ AddrPort() netip.AddrPort }:
		return unmap(a.AddrPort())
	}
	return netip.AddrPort{}
}
