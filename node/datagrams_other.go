//go:build !linux

package node

import "net"

// droppedDatagrams is not told by other systems.
func droppedDatagrams(*net.UDPConn) int64 { return 0 }
