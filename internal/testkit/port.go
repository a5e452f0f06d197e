package testkit

import (
	"fmt"
	"math/rand/v2"
	"net"
	"runtime"
	"syscall"
	"testing"
)

// Reserved ports lie below the ephemeral range and below the ports of "ctl dev cluster --free-ports".
const firstPort, portBlocks, portsPerBlock = 10000, 1250, 4

// Port reserves a port for a server that cannot listen on port 0, because its peers must know the address beforehand
// or because it restarts. No other test in any process gets the port until this test ends. The next two ports are
// reserved with it, for servers that count up from their first port.
func Port(t testing.TB) int {
	t.Helper()
	var err error
	for range portBlocks {
		port := firstPort + portsPerBlock*rand.IntN(portBlocks)
		if err = reserve(t, port); err == nil {
			return port
		}
	}
	t.Fatalf("no free port: %v", err)
	return 0
}

// Address returns 127.0.0.1 with a reserved port.
func Address(t testing.TB) string {
	t.Helper()
	return loopback(Port(t))
}

// reserve holds the last UDP port of the block as a lock, which the kernel releases however the process ends.
func reserve(t testing.TB, port int) error {
	lock, err := net.ListenPacket("udp", loopback(port+portsPerBlock-1))
	if err != nil {
		return err
	}
	t.Cleanup(func() { lock.Close() })
	if runtime.GOOS == "linux" { // elsewhere, package net takes this lock itself
		syscall.ForkLock.RLock() // a child process that starts meanwhile would hold the socket until its exec
		defer syscall.ForkLock.RUnlock()
	}
	l, err := net.Listen("tcp", loopback(port))
	if err != nil {
		return err
	}
	return l.Close()
}

func loopback(port int) string { return fmt.Sprint("127.0.0.1:", port) }
