package transport

import (
	"context"
	"net"
	"syscall"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
)

// TestKeepAlive: the probes of TCP are those of the listener, and only for connections
// that the engine wants them for.
func TestKeepAlive(t *testing.T) {
	e, err := engine.New(engine.Options{})
	if err != nil {
		t.Fatal(err)
	}
	for name, o := range map[string]Options{"loop": {Loops: 1}, "goroutines": {Goroutines: true}} {
		d, err := New(e, o)
		if err != nil {
			t.Fatal(err)
		}
		defer func() {
			if err := d.Close(context.Background()); err != nil {
				t.Error(err)
			}
		}()
		for _, c := range []struct {
			name string
			k    KeepAlive
			want [4]int // SO_KEEPALIVE, and the rest where that is on
		}{
			{"default", KeepAlive{}, [4]int{1, 600, 60, 10}},
			{"configured", KeepAlive{Idle: 240 * time.Second, Interval: 30 * time.Second, Probes: 5}, [4]int{1, 240, 30, 5}},
			{"off", KeepAlive{Off: true}, [4]int{}},
		} {
			t.Run(name+"/"+c.name, func(t *testing.T) {
				l, err := d.Open(ListenOptions{Address: "127.0.0.1:0", KeepAlive: c.k})
				if err != nil {
					t.Fatal(err)
				}
				carriers := make(chan engine.Transport, 1)
				if err := l.ServeFunc(func(_ engine.ConnInfo, t engine.Transport) (Endpoint, error) {
					carriers <- t
					return deaf{}, nil
				}); err != nil {
					t.Fatal(err)
				}
				client, err := net.Dial("tcp", l.Addr().String())
				if err != nil {
					t.Fatal(err)
				}
				defer client.Close()
				carrier := <-carriers
				if got := probes(t, carrier); got[0] != 0 {
					t.Errorf("before the engine has asked: got %v", got)
				}
				carrier.(engine.KeepAliver).KeepAlive()
				if got := probes(t, carrier); got != c.want {
					t.Errorf("got %v, want %v", got, c.want)
				}
			})
		}
	}
}

// probes reads what the system does for a connection.
func probes(t *testing.T, carrier engine.Transport) (got [4]int) {
	t.Helper()
	read := func(fd int) {
		for i, o := range [4][2]int{{syscall.SOL_SOCKET, syscall.SO_KEEPALIVE}, {syscall.IPPROTO_TCP, syscall.TCP_KEEPIDLE},
			{syscall.IPPROTO_TCP, syscall.TCP_KEEPINTVL}, {syscall.IPPROTO_TCP, syscall.TCP_KEEPCNT}} {
			n, err := syscall.GetsockoptInt(fd, o[0], o[1])
			if err != nil {
				t.Fatal(err)
			}
			got[i] = n
			if got[0] == 0 {
				return
			}
		}
	}
	if s, ok := carrier.(*sock); ok {
		read(int(s.fd))
		return got
	}
	rc, err := carrier.(*stream).socket.(syscall.Conn).SyscallConn()
	if err == nil {
		err = rc.Control(func(fd uintptr) { read(int(fd)) })
	}
	if err != nil {
		t.Fatal(err)
	}
	return got
}

// deaf is an endpoint that does nothing.
type deaf struct{}

func (deaf) Feed(*engine.Batch, []byte) engine.Next { return engine.ReadOn }
func (deaf) Writable(*engine.Batch)                 {}
func (deaf) Closed(*engine.Batch, error)            {}
