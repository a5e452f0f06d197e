package cluster

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/rawsocket"
)

// Limits of the cluster port.
const (
	maxHalfOpen      = 64   // connections whose handshake has not finished
	maxConns         = 4096 // all connections
	handshakeTimeout = 5 * time.Second
	dialTimeout      = 3 * time.Second
)

// A connHandler takes ownership of an authenticated connection.
type connHandler func(net.Conn, Hello)

// mux is the cluster port. It authenticates each incoming connection and passes it to the handler for its purpose.
type mux struct {
	socket  net.Listener
	sockets Sockets
	tls     func() *tls.Config // called for each connection; nil disables TLS
	alias   string             // the DNS discovery name, which a certificate may have instead of the node's name
	cookie  []byte
	report  func(remote string, err error) // called for each failed incoming connection

	// These may be set before start.
	alternate  []byte                                 // a second cookie for incoming connections
	vet        func(Hello) (v Verdict, holder string) // decides about each authenticated peer, in either direction
	duplicated func(holder string)                    // called when a peer answers that the process at holder has this node's ID

	mu       sync.Mutex
	own      Hello                   // guarded by mu
	handlers map[Purpose]connHandler // guarded by mu
	conns    map[*conn]struct{}      // guarded by mu: all open connections, incoming and outgoing
	sources  map[string]string       // guarded by mu: by node ID, the IP address from which the node last connected
	traffic  map[string]*traffic     // guarded by mu: by node ID
	closed   bool                    // guarded by mu
	halfOpen chan struct{}           // semaphore for handshakes in progress
	serving  sync.WaitGroup          // the accept loop and the handshakes
	cancel   context.CancelFunc      // cancels ctx, which aborts dials
	ctx      context.Context
}

// conn is a connection that the mux tracks, so that closing the mux closes it.
type conn struct {
	net.Conn
	m       *mux
	traffic *traffic // nil if it is not counted; set before the connection is passed on
	once    sync.Once
	err     error
}

// Close implements [net.Conn].
func (c *conn) Close() error {
	c.once.Do(func() {
		c.m.mu.Lock()
		delete(c.m.conns, c)
		c.m.mu.Unlock()
		c.err = c.Conn.Close()
	})
	return c.err
}

func newMux(socket net.Listener, sockets Sockets, t func() *tls.Config, alias string, cookie []byte, report func(string, error)) *mux {
	m := &mux{
		socket: socket, sockets: sockets, tls: t, alias: alias, cookie: cookie, report: report, handlers: map[Purpose]connHandler{}, conns: map[*conn]struct{}{},
		halfOpen: make(chan struct{}, maxHalfOpen), sources: map[string]string{}, traffic: map[string]*traffic{},
		vet: func(Hello) (Verdict, string) { return accepted, "" }, duplicated: func(string) {},
	}
	m.ctx, m.cancel = context.WithCancel(context.Background())
	return m
}

// start begins accepting connections.
func (m *mux) start(own Hello) {
	m.mu.Lock()
	m.own = own
	m.mu.Unlock()
	m.serving.Go(m.accept)
}

// handle sets the handler for a purpose. A nil handler rejects such connections.
func (m *mux) handle(p Purpose, f connHandler) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if f == nil {
		delete(m.handlers, p)
		return
	}
	m.handlers[p] = f
}

func (m *mux) handlerFor(p Purpose) connHandler {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.handlers[p]
}

func (m *mux) hello(p Purpose) Hello {
	m.mu.Lock()
	defer m.mu.Unlock()
	h := m.own
	h.Purpose = p
	return h
}

func (m *mux) accept() {
	for {
		raw, err := m.socket.Accept()
		if err != nil {
			if errors.Is(err, net.ErrClosed) {
				return
			}
			select {
			case <-m.ctx.Done():
				return
			case <-time.After(50 * time.Millisecond): // probably out of file descriptors
			}
			continue
		}
		select {
		case m.halfOpen <- struct{}{}:
			m.serving.Go(func() {
				defer func() { <-m.halfOpen }()
				m.authenticate(raw)
			})
		default:
			raw.Close()
			m.report(raw.RemoteAddr().String(), errors.New("too many unauthenticated connections"))
		}
	}
}

// authenticate runs the handshake of an incoming connection and passes it to its handler.
func (m *mux) authenticate(raw net.Conn) {
	raw = rawsocket.Wrap(raw)
	remote, plain := raw.RemoteAddr().String(), raw
	if m.tls != nil {
		raw = tls.Server(raw, m.tls())
	}
	c, err := m.track(raw)
	if err != nil {
		raw.Close()
		return
	}
	peer, err := acceptHandshake(raw, [][]byte{m.cookie, m.alternate}, m.hello(""), m.admit, handshakeTimeout)
	if err == nil {
		if f := m.handlerFor(peer.Purpose); f != nil {
			ip, _, _ := net.SplitHostPort(remote) // a TCP address has a port
			m.noteSource(peer.ID, ip)
			c.countToward(peer.ID, peer.Purpose)
			f(c, peer)
			return
		}
		err = &RefusedError{Verdict: noService, Peer: peer, Here: true}
	}
	revealTLSMismatch(plain, err)
	c.Close()
	if m.ctx.Err() == nil {
		m.report(remote, err)
	}
}

// admit decides about an authenticated incoming connection.
func (m *mux) admit(peer Hello) (v Verdict, holder string) {
	if m.handlerFor(peer.Purpose) == nil {
		return noService, ""
	}
	return m.vet(peer)
}

func (m *mux) track(raw net.Conn) (*conn, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.closed {
		return nil, net.ErrClosed
	}
	if len(m.conns) >= maxConns {
		return nil, fmt.Errorf("the cluster port has reached its limit of %d connections", maxConns)
	}
	c := &conn{Conn: raw, m: m}
	m.conns[c] = struct{}{}
	return c, nil
}

// dial connects to the cluster port at an address and returns the hello of the node there.
func (m *mux) dial(ctx context.Context, address string, p Purpose) (net.Conn, Hello, error) {
	return m.dialVia(ctx, address, p, m.connectTo(address))
}

// dialVia is like dial, but opens the TCP connection with connect. The certificate must still match address.
func (m *mux) dialVia(ctx context.Context, address string, p Purpose, connect connector) (net.Conn, Hello, error) {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	stop := context.AfterFunc(m.ctx, cancel)
	defer stop()
	raw, err := connect(ctx)
	if err != nil {
		return nil, Hello{}, err
	}
	raw = rawsocket.Wrap(raw)
	if m.tls != nil {
		raw = m.clientTLS(raw, m.tls(), address)
	}
	c, err := m.track(raw)
	if err != nil {
		return nil, Hello{}, errors.Join(err, raw.Close())
	}
	timeout := handshakeTimeout
	if deadline, ok := ctx.Deadline(); ok {
		timeout = min(timeout, time.Until(deadline))
	}
	peer, err := dialHandshake(raw, m.cookie, m.hello(p), timeout)
	if err == nil {
		err = m.checkName(raw, address, peer)
	}
	if err == nil {
		if v, holder := m.vet(peer); v != accepted {
			err = &RefusedError{Verdict: v, Peer: peer, Here: true, Holder: holder}
		}
	}
	if r, is := errors.AsType[*RefusedError](err); is && r.Verdict == duplicateID && !r.Here {
		m.duplicated(r.Holder)
	}
	if err != nil {
		c.Close()
		return nil, peer, err
	}
	c.countToward(peer.ID, p)
	return c, peer, nil
}

// loop returns an in-memory connection to this node's own handler for a purpose.
func (m *mux) loop(p Purpose) (net.Conn, error) {
	f := m.handlerFor(p)
	if f == nil {
		return nil, &RefusedError{Verdict: noService}
	}
	near, far := net.Pipe()
	c, err := m.track(far) // closing one end ends both
	if err != nil {
		return nil, err
	}
	own := m.hello(p)
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.closed {
		return nil, net.ErrClosed
	}
	m.serving.Go(func() { f(c, own) })
	return near, nil
}

// close closes the listener and all connections.
func (m *mux) close() error {
	m.mu.Lock()
	if m.closed {
		m.mu.Unlock()
		return nil
	}
	m.closed = true
	open := make([]*conn, 0, len(m.conns))
	for c := range m.conns {
		open = append(open, c)
	}
	m.mu.Unlock()
	m.cancel()
	err := m.socket.Close()
	for _, c := range open {
		c.Close()
	}
	m.serving.Wait()
	return err
}
