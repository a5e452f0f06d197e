// Package testport reserves ports for tests whose servers cannot listen on port 0: those that have to know each
// other's addresses beforehand, or come back at the same one.
package testport

import (
	"fmt"
	"math/rand/v2"
	"net"
	"testing"
)

// Blocks of ports lie below those that systems hand out and those of "ctl dev cluster --free-ports".
const first, blocks, blockSize = 10000, 1250, 4

// Reserve returns a port that nobody listens on, and that no other test gets, in any process, until this one has ended.
// The two above it go with it, for servers that count on from their port.
func Reserve(t testing.TB) int {
	t.Helper()
	var err error
	for range blocks {
		port := first + blockSize*rand.IntN(blocks)
		if err = reserve(t, port); err == nil {
			return port
		}
	}
	t.Fatalf("no free port: %v", err)
	return 0
}

// Address is 127.0.0.1 with a reserved port.
func Address(t testing.TB) string {
	t.Helper()
	return loopback(Reserve(t))
}

// reserve holds the last UDP port of the block as its lock, which the system releases however the process ends.
func reserve(t testing.TB, port int) error {
	lock, err := net.ListenPacket("udp", loopback(port+blockSize-1))
	if err != nil {
		return err
	}
	t.Cleanup(func() { lock.Close() })
	l, err := net.Listen("tcp", loopback(port))
	if err != nil {
		return err
	}
	return l.Close()
}

func loopback(port int) string { return fmt.Sprint("127.0.0.1:", port) }
