package rawsocket

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"regexp"
	"runtime"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func connect(t *testing.T) (near, far *net.TCPConn) {
	ln, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	testkit.Must(t, err)
	defer ln.Close()
	near, err = net.DialTCP("tcp", nil, ln.Addr().(*net.TCPAddr))
	testkit.Must(t, err)
	far, err = ln.AcceptTCP()
	testkit.Must(t, err)
	t.Cleanup(func() {
		near.Close()
		far.Close()
	})
	return near, far
}

// The cluster examines the types and the texts of these errors.
func TestErrorsAreThoseOfPackageNet(t *testing.T) {
	port := regexp.MustCompile(`:\d+`)
	describe := func(n int, err error) string {
		timeout, isNet := errors.AsType[net.Error](err)
		return fmt.Sprintf("%d, %T %s, timeout %t, deadline %t, closed %t", n, err, port.ReplaceAllString(fmt.Sprint(err), ""),
			isNet && timeout.Timeout(), errors.Is(err, os.ErrDeadlineExceeded), errors.Is(err, net.ErrClosed))
	}
	for name, fault := range map[string]func(near, far *net.TCPConn) error{
		"closed here":  func(near, _ *net.TCPConn) error { return near.Close() },
		"closed there": func(near, far *net.TCPConn) error { return errors.Join(near.CloseWrite(), far.Close()) },
		"reset":        func(_, far *net.TCPConn) error { return errors.Join(far.SetLinger(0), far.Close()) },
		"deadline":     func(near, _ *net.TCPConn) error { return near.SetDeadline(time.Now()) },
	} {
		results := func(wrap func(net.Conn) net.Conn) string {
			near, far := connect(t)
			c := wrap(near)
			testkit.Must(t, fault(near, far))
			return describe(c.Read(make([]byte, 1))) + "\n" + describe(c.Write([]byte("x")))
		}
		if got, want := results(Wrap), results(func(c net.Conn) net.Conn { return c }); got != want {
			t.Errorf("%s: got\n%s\nwant\n%s", name, got, want)
		}
	}
}

func TestOnlyWriteWaitsForAFullSocket(t *testing.T) {
	near, far := connect(t)
	testkit.Must(t, errors.Join(near.SetWriteBuffer(64<<10), far.SetReadBuffer(64<<10)))
	c, want := Wrap(near), make([]byte, 4<<20)
	rand.Read(want)
	n := WriteNow(c, [][]byte{want[:10], want[10:]})
	if canWriteNow := runtime.GOOS == "linux"; n == len(want) || (n > 0) != canWriteNow {
		t.Fatalf("WriteNow wrote %d of %d bytes to a socket that nobody reads", n, len(want))
	}
	written := make(chan error, 1)
	go func() {
		_, err := c.Write(want[n:])
		written <- errors.Join(err, c.Close())
	}()
	got, err := io.ReadAll(Wrap(far))
	if err := errors.Join(err, <-written); err != nil || !bytes.Equal(got, want) {
		t.Errorf("got %d of %d bytes, or they differ: %v", len(got), len(want), err)
	}
}
