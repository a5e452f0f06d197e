package servertest

import (
	"fmt"
	"net"
	"syscall"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// Silent returns a loopback address that drops packets, as a machine without power does. Its listener's queue is full, so
// the kernel ignores further attempts to connect.
func Silent(t testing.TB) string {
	t.Helper()
	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	testkit.Must(t, err)
	t.Cleanup(func() { syscall.Close(fd) })
	testkit.Must(t, syscall.Bind(fd, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}))
	testkit.Must(t, syscall.Listen(fd, 0))
	bound, err := syscall.Getsockname(fd)
	testkit.Must(t, err)
	address := fmt.Sprint("127.0.0.1:", bound.(*syscall.SockaddrInet4).Port)
	filler, err := net.Dial("tcp", address)
	testkit.Must(t, err)
	t.Cleanup(func() { filler.Close() })
	return address
}
