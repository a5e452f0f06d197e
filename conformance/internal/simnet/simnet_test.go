package simnet

import (
	"context"
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

const serverAddress = "10.0.0.2:1883"

// pair is a client and a server with a connection between them.
type pair struct {
	net            *Network
	there, back    Path
	client, server *Process
	near, far      net.Conn
}

func runWithPair(t *testing.T, name string, test func(*testing.T, *pair)) {
	t.Run(name, func(t *testing.T) {
		testkit.Bubble(t, func(t *testing.T) {
			p, client := &pair{}, netip.MustParseAddr("10.0.0.1")
			p.net = New(func(from, _ netip.Addr) Path {
				if from == client {
					return p.there
				}
				return p.back
			})
			p.client, p.server = p.net.NewProcess(client), p.net.NewProcess(netip.MustParseAddrPort(serverAddress).Addr())
			l, err := p.server.Listen("tcp", serverAddress)
			testkit.Must(t, err)
			p.near, err = p.client.DialContext(t.Context(), "tcp", serverAddress)
			testkit.Must(t, err)
			p.far, err = l.Accept()
			testkit.Must(t, err)
			test(t, p)
		})
	})
}

func write(t *testing.T, c net.Conn, size int) {
	t.Helper()
	_, err := c.Write(make([]byte, size))
	testkit.Must(t, err)
}

func wantRead(t *testing.T, c net.Conn, size int, after time.Duration) {
	t.Helper()
	began := time.Now()
	if _, err := io.ReadFull(c, make([]byte, size)); err != nil || time.Since(began) != after {
		t.Fatalf("%d bytes: got %v after %v, want them after %v", size, err, time.Since(began), after)
	}
}

func wantError(t *testing.T, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Fatalf("got %v, want %v", got, want)
	}
}

func TestNetwork(t *testing.T) {
	runWithPair(t, "latency and bandwidth", func(t *testing.T, p *pair) {
		p.net.Change(func() { p.there = Path{Latency: time.Millisecond, Bandwidth: 1024} })
		write(t, p.near, 4096)
		wantRead(t, p.far, 1024, time.Second+time.Millisecond)
		wantRead(t, p.far, 3072, 3*time.Second)
	})
	runWithPair(t, "partition in one direction", func(t *testing.T, p *pair) {
		p.net.Change(func() { p.there.Cut = true })
		time.AfterFunc(time.Minute, func() { p.net.Change(func() { p.there.Cut = false }) })
		write(t, p.near, 1)
		write(t, p.far, 1)
		wantRead(t, p.near, 1, 0)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := p.client.DialContext(ctx, "tcp", serverAddress)
		wantError(t, err, context.DeadlineExceeded)
		wantRead(t, p.far, 1, time.Minute-time.Second)
	})
	runWithPair(t, "deadlines", func(t *testing.T, p *pair) {
		testkit.Must(t, p.near.SetDeadline(time.Now().Add(time.Second)))
		write(t, p.near, window)
		_, err := p.near.Write([]byte{0})
		wantError(t, err, os.ErrDeadlineExceeded)
		_, err = p.near.Read([]byte{0})
		wantError(t, err, os.ErrDeadlineExceeded)
	})
	runWithPair(t, "close", func(t *testing.T, p *pair) {
		write(t, p.near, 1)
		testkit.Must(t, p.near.Close())
		wantRead(t, p.far, 1, 0)
		_, err := p.far.Read([]byte{0})
		wantError(t, err, io.EOF)
		write(t, p.far, 1)
		_, err = p.far.Write([]byte{0})
		wantError(t, err, syscall.EPIPE)
	})
	runWithPair(t, "kill", func(t *testing.T, p *pair) {
		p.net.Change(func() { p.back.Latency = time.Second })
		write(t, p.far, 1)
		p.server.Kill()
		_, err := p.near.Read([]byte{0})
		wantError(t, err, io.EOF)
		_, err = p.client.DialContext(t.Context(), "tcp", serverAddress)
		wantError(t, err, syscall.ECONNREFUSED)
		_, err = p.server.Listen("tcp", serverAddress)
		wantError(t, err, net.ErrClosed)
	})
}
