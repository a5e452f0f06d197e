//go:build !linux

package listen

import "net"

// droppedDatagrams returns 0, because only Linux reports the number.
func droppedDatagrams(*net.UDPConn) int64 { return 0 }
