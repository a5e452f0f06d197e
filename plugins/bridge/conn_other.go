//go:build !linux

package bridge

import "net"

func unackedBytes(net.Conn) int { return 0 }
func limitUnsent(net.Conn)      {}
