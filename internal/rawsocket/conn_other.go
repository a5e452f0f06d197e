//go:build !linux

package rawsocket

import "net"

// Wrap returns nc, because only Linux has the system calls.
func Wrap(nc net.Conn) net.Conn { return nc }
