package simcluster

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"sync/atomic"

	"github.com/lacewing-mqtt/lacewing/cluster"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/simnet"
	"github.com/lacewing-mqtt/lacewing/node"
)

// A Process is one run of "lacewing start".
type Process struct {
	Node      atomic.Pointer[node.Node] // nil until it has started
	Terminate func()                    // begins a graceful shutdown, as SIGTERM does
	Done      chan struct{}             // closed when it has exited
	Err       error                     // why it has exited, once Done is closed; see [node.ExitCode]

	sockets sockets
	killed  atomic.Bool
}

// IsKilled reports whether the process has crashed. What its goroutines still do must be ignored.
func (p *Process) IsKilled() bool { return p.killed.Load() }

func (p *Process) abort() {
	p.killed.Store(true)
	p.sockets.Kill()
	p.Terminate()
}

// processLog discards what a killed process writes.
type processLog struct {
	p *Process
	w io.Writer
}

func (l processLog) Write(b []byte) (int, error) {
	if l.p.IsKilled() {
		return len(b), nil
	}
	return l.w.Write(b)
}

// sockets implements [cluster.Sockets].
type sockets struct {
	*simnet.Process
	site *Site
}

func (s sockets) Listen(network, address string) (net.Listener, error) {
	if network == "unix" { // the node expects its control socket to be a file
		if err := os.WriteFile(address, nil, 0o600); err != nil {
			return nil, err
		}
		network, address = "tcp", fmt.Sprint(":", controlPort)
	}
	return s.Process.Listen(network, address)
}

func (s sockets) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	c, err := s.Process.DialContext(ctx, network, address)
	if err != nil || s.site.OnDial == nil {
		return c, err
	}
	return &dialedConn{Conn: c, site: s.site}, nil
}

// A dialedConn reads its protocol from the handshake, because all protocols share one port.
type dialedConn struct {
	net.Conn
	site  *Site
	known bool
}

func (c *dialedConn) Write(b []byte) (int, error) {
	if c.known {
		return c.Conn.Write(b)
	}
	if _, rest, found := bytes.Cut(b, []byte(`"purpose":"`)); found {
		c.known = true
		c.site.OnDial(c.LocalAddr().(*net.TCPAddr).AddrPort().Port(), cluster.Purpose(rest[:bytes.IndexByte(rest, '"')]))
	}
	return c.Conn.Write(b)
}

func (c *dialedConn) CloseWrite() error { return c.Conn.(interface{ CloseWrite() error }).CloseWrite() }
