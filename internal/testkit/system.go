package testkit

import (
	"net"
	"os"
	"testing"
)

// SocketDir returns a temporary directory whose path is short enough for a Unix socket. On macOS, t.TempDir is too long.
func SocketDir(t testing.TB) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "lw")
	Must(t, err)
	t.Cleanup(func() { Must(t, os.RemoveAll(dir)) })
	return dir
}

// NeedAddress skips a test unless this machine has an IP address. Linux has all of 127.0.0.0/8, but macOS has only 127.0.0.1.
// In CI, a test with the integration tag fails instead.
func NeedAddress(t testing.TB, ip string) {
	t.Helper()
	if conn, err := net.ListenPacket("udp", net.JoinHostPort(ip, "0")); err == nil {
		Must(t, conn.Close())
		return
	}
	why := "this machine does not have the address " + ip
	if isIntegration() {
		Unavailable(t, why)
	}
	t.Skip(why)
}
