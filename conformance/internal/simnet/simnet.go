// Package simnet is a TCP network in memory, for programs that run in a synctest bubble. It has latency, limited bandwidth
// and partitions. All of its waits are durable, so the bubble's clock advances during them.
//
// As with TCP, a partition loses no data. It delays the data until the partition ends or the connection is closed.
package simnet

import (
	"context"
	"net"
	"net/netip"
	"os"
	"sync"
	"syscall"
	"time"
)

// Path describes one direction between two hosts.
type Path struct {
	Latency time.Duration
	// Bandwidth is in bytes per second, and 0 means unlimited. Each connection has that much, so bulk data delays only what
	// follows it on its own connection.
	Bandwidth int
	Cut       bool // nothing arrives
	// MaxPacket, unless it is 0, is the size of the largest write that arrives. A larger one holds up its connection, as it does
	// on a path with a wrong MTU.
	MaxPacket int
	// CutIf, if set, cuts single open connections, as packet loss does. It gets the port of the end that has dialed.
	CutIf func(port uint16) bool
	// Delay, if set, adds to the latency of single open connections. It gets the same port.
	Delay func(port uint16) time.Duration
}

// Network connects hosts. It is safe for concurrent use.
type Network struct {
	route func(from, to netip.Addr) Path

	mu        sync.Mutex // guards the fields below, and all hosts, listeners and connections
	listeners map[netip.AddrPort]*listener
	rerouted  signal
	ports     uint16 // counts the ephemeral ports
}

// New returns a network whose paths route describes. The network is locked while it calls route, so whatever route reads
// must be changed through [Network.Change].
func New(route func(from, to netip.Addr) Path) *Network {
	return &Network{route: route, listeners: map[netip.AddrPort]*listener{}}
}

// Change calls a function that changes the paths. Data that is under way keeps its time of arrival, unless its path is cut.
func (n *Network) Change(change func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	change()
	n.rerouted.notify()
}

// nextPort returns an ephemeral port. The network is locked.
func (n *Network) nextPort() uint16 {
	const firstEphemeral = 1 << 15
	n.ports++
	return firstEphemeral | n.ports
}

// A signal wakes the goroutines that wait for a change of something that Network.mu guards.
type signal struct{ c chan struct{} }

func (s *signal) next() <-chan struct{} {
	if s.c == nil {
		s.c = make(chan struct{})
	}
	return s.c
}

func (s *signal) notify() {
	if s.c != nil {
		close(s.c)
		s.c = nil
	}
}

// wait unlocks the network until a or b is closed, or until a time that is not zero. Either channel may be nil.
func (n *Network) wait(a, b <-chan struct{}, until time.Time) {
	n.mu.Unlock()
	defer n.mu.Lock()
	var due <-chan time.Time
	if !until.IsZero() {
		timer := time.NewTimer(time.Until(until))
		defer timer.Stop()
		due = timer.C
	}
	select {
	case <-a:
	case <-b:
	case <-due:
	}
}

// Process has the sockets of one process on a host. A host can have several processes.
type Process struct {
	// SeenAs, if valid, is the address that servers see in place of the host's, as behind a local proxy. Set it before the first connection.
	SeenAs netip.Addr

	n      *Network
	host   netip.Addr
	conns  map[*conn]struct{}
	killed bool
}

// NewProcess returns a process without sockets on the host with the given address.
func (n *Network) NewProcess(host netip.Addr) *Process {
	return &Process{n: n, host: host, conns: map[*conn]struct{}{}}
}

// Kill closes all sockets of the process, and makes later attempts to open one fail. Data that has not arrived yet is lost.
func (p *Process) Kill() {
	p.n.mu.Lock()
	defer p.n.mu.Unlock()
	p.killed = true
	for _, l := range p.n.listeners {
		if l.p == p {
			l.close()
		}
	}
	for c := range p.conns {
		c.out.dropUndelivered(c.pathOut())
		c.close()
	}
}

// Listen is like [net.Listen] for TCP. It uses only the port of the address.
func (p *Process) Listen(network, address string) (net.Listener, error) {
	parsed, err := net.ResolveTCPAddr(network, address)
	if err != nil {
		return nil, err
	}
	p.n.mu.Lock()
	defer p.n.mu.Unlock()
	port := uint16(parsed.Port)
	if port == 0 {
		port = p.n.nextPort()
	}
	l := &listener{p: p, address: netip.AddrPortFrom(p.host, port)}
	switch {
	case p.killed:
		return nil, opError("listen", net.ErrClosed)
	case p.n.listeners[l.address] != nil:
		return nil, opError("listen", syscall.EADDRINUSE)
	}
	p.n.listeners[l.address] = l
	return l, nil
}

// DialContext is like [net.Dialer.DialContext] for TCP and an IP address.
func (p *Process) DialContext(ctx context.Context, _, address string) (net.Conn, error) {
	to, err := netip.ParseAddrPort(address)
	if err != nil {
		return nil, opError("dial", err)
	}
	n := p.n
	n.mu.Lock()
	defer n.mu.Unlock()
	for answered := false; ; {
		there, back := n.route(p.host, to.Addr()), n.route(to.Addr(), p.host)
		switch {
		case p.killed:
			return nil, opError("dial", net.ErrClosed)
		case ctx.Err() != nil:
			return nil, opError("dial", ctx.Err())
		case there.Cut || back.Cut:
			n.wait(ctx.Done(), n.rerouted.next(), time.Time{})
		case !answered:
			n.wait(ctx.Done(), nil, time.Now().Add(there.Latency+back.Latency))
			answered = true
		case n.listeners[to] == nil:
			return nil, opError("dial", os.NewSyscallError("connect", syscall.ECONNREFUSED))
		default:
			return n.listeners[to].connect(p), nil
		}
	}
}

func opError(op string, err error) error { return &net.OpError{Op: op, Net: "tcp", Err: err} }

type listener struct {
	p       *Process
	address netip.AddrPort
	backlog []*conn
	changed signal
	closed  bool
}

// connect adds a connection to the backlog, and returns its other end.
func (l *listener) connect(from *Process) *conn {
	near := &conn{p: from, local: netip.AddrPortFrom(from.host, l.p.n.nextPort()), remote: l.address, in: &pipe{}, out: &pipe{}}
	far := &conn{p: l.p, local: near.remote, remote: near.local, in: near.out, out: near.in, peerSeenAs: from.SeenAs}
	from.conns[near], l.p.conns[far] = struct{}{}, struct{}{}
	l.backlog = append(l.backlog, far)
	l.changed.notify()
	return near
}

func (l *listener) Accept() (net.Conn, error) {
	l.p.n.mu.Lock()
	defer l.p.n.mu.Unlock()
	for !l.closed {
		if len(l.backlog) > 0 {
			c := l.backlog[0]
			l.backlog = l.backlog[1:]
			return c, nil
		}
		l.p.n.wait(l.changed.next(), nil, time.Time{})
	}
	return nil, opError("accept", net.ErrClosed)
}

func (l *listener) Close() error {
	l.p.n.mu.Lock()
	defer l.p.n.mu.Unlock()
	if l.closed {
		return opError("close", net.ErrClosed)
	}
	l.close()
	return nil
}

func (l *listener) close() {
	l.closed = true
	delete(l.p.n.listeners, l.address)
	for _, c := range l.backlog {
		c.close()
	}
	l.changed.notify()
}

func (l *listener) Addr() net.Addr { return net.TCPAddrFromAddrPort(l.address) }
