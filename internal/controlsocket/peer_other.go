//go:build !linux

package controlsocket

import "net"

// peerUser returns "", because the user is only determined on Linux.
func peerUser(*net.UnixConn) string { return "" }
