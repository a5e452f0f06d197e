package transport

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
	"github.com/lacewing-mqtt/lacewing/internal/tlsnames"
)

var errAccess = errors.New("address is not allowed by the access rules")

// ListenOptions configures a Listener.
type ListenOptions struct {
	// Name is the listener's name in log lines, such as "mqtt:tcp:external".
	Name string
	// Address is in a form that ParseAddress accepts. It cannot change while the listener is open. Changes to other
	// options apply to future connections.
	Address string
	// IPv6Only keeps IPv4 clients from a listener on all IPv6 addresses. It cannot change while the listener is open.
	IPv6Only bool
	// Access filters connections by the socket's peer address. Behind a load balancer that is the load balancer's
	// address, and its PROXY header is trusted only if Access allows it.
	Access Access
	// ProxyProtocol requires every connection to begin with a PROXY protocol header, version 1 or 2.
	ProxyProtocol bool
	// ProxyTimeout limits the wait for the PROXY header. 0 means 3 s.
	ProxyTimeout time.Duration
	// TLS enables TLS if it is not nil. TLS cannot be enabled or disabled while the listener is open.
	TLS *TLS
	// Upgrader, if not nil, runs MQTT on top of another protocol, such as WebSocket.
	Upgrader Upgrader
	// HandshakeTimeout limits the TLS handshake and the upgrade together. 0 means 15 s.
	HandshakeTimeout time.Duration

	// Refused, if not nil, is called for each connection that the engine rejects. It must not block. The engine
	// counts these rejections in any case.
	Refused func(peer netip.AddrPort, err error)

	// KeepAlive applies to clients that have disabled the MQTT keep-alive.
	KeepAlive KeepAlive
	// Backlog is the length of the kernel's accept queue. 0 means 4096. The kernel caps it at net.core.somaxconn.
	Backlog int
	// Delay leaves Nagle's algorithm on (TCP_NODELAY off).
	Delay bool
	// ReceiveBuffer and SendBuffer are SO_RCVBUF and SO_SNDBUF in bytes. With 0 the kernel sizes them automatically.
	// A size cannot return to 0 while the listener is open.
	ReceiveBuffer, SendBuffer int
}

func (o *ListenOptions) backlog() int {
	if o.Backlog == 0 {
		return 4096
	}
	return o.Backlog
}

func (o *ListenOptions) proxyTimeout() time.Duration {
	if o.ProxyTimeout == 0 {
		return 3 * time.Second
	}
	return o.ProxyTimeout
}

func (o *ListenOptions) handshakeTimeout() time.Duration {
	if o.HandshakeTimeout == 0 {
		return 15 * time.Second
	}
	return o.HandshakeTimeout
}

func (o *ListenOptions) check() error {
	if _, _, err := ParseAddress(o.Address); err != nil {
		return err
	}
	for _, n := range []struct {
		name  string
		value int64
	}{{"proxy timeout", int64(o.ProxyTimeout)}, {"handshake timeout", int64(o.HandshakeTimeout)}, {"backlog", int64(o.Backlog)},
		{"receive buffer", int64(o.ReceiveBuffer)}, {"send buffer", int64(o.SendBuffer)}} {
		if n.value < 0 {
			return fmt.Errorf("listener %s: %s must not be negative", o.Name, n.name)
		}
	}
	if err := o.KeepAlive.check(); err != nil {
		return fmt.Errorf("listener %s: %w", o.Name, err)
	}
	return nil
}

// A Listener is one bound address. Create it with [Driver.Open], and call [Listener.Serve] to accept connections.
// Closing it leaves the accepted connections open.
type Listener struct {
	d    *Driver
	addr net.Addr
	tls  *certificates // nil without TLS

	set atomic.Pointer[setup]

	loop *acceptor    // set if an event loop accepts
	net  net.Listener // set if a goroutine accepts

	mu      sync.Mutex
	serving bool
	closed  bool

	logLimits map[error]*loglimit.Limiter
	refusals
}

// A setup is the options of a listener, together with the receiver of its connections. A connection keeps the setup under which
// it was accepted, so it never reaches a receiver whose checks it has not passed.
type setup struct {
	ListenOptions
	receiver
}

type receiver struct {
	accept AcceptFunc
	pace   func() time.Duration // returns how long the next connection must wait; nil without a rate limit
}

func receiverOf(e *engine.Listener) receiver {
	return receiver{pace: e.Pace, accept: func(i engine.ConnInfo, t engine.Transport) (Endpoint, error) {
		c, err := e.Accept(i, t)
		if err != nil {
			return nil, err
		}
		return c, nil
	}}
}

// refusals counts the connections that the driver closed before they reached the engine.
type refusals struct {
	byAccess, byFiles, byProxy, byTLS, other atomic.Int64
}

// RefusalCounts is a snapshot of a listener's rejected connections, by cause.
type RefusalCounts struct {
	Access      int64 // denied by the access rules
	Descriptors int64 // the remaining file descriptors were reserved
	Proxy       int64 // the PROXY header was missing, malformed or late
	Handshake   int64 // the TLS or WebSocket handshake failed or timed out
	Other       int64 // accept(2) failed, or the client waited too long for the connection rate limit
}

// Refused returns the number of rejected connections so far.
func (l *Listener) Refused() RefusalCounts {
	return RefusalCounts{l.byAccess.Load(), l.byFiles.Load(), l.byProxy.Load(), l.byTLS.Load(), l.other.Load()}
}

// Open binds the address and loads the TLS certificates, if any. Connections wait in the kernel's queue until Serve
// is called. Open fails if an option is invalid, the address is in use (syscall.EADDRINUSE), or a certificate cannot
// be read.
func (d *Driver) Open(o ListenOptions) (*Listener, error) {
	if err := o.check(); err != nil {
		return nil, err
	}
	ln := &Listener{d: d,
		logLimits: map[error]*loglimit.Limiter{errAccess: {}, ErrDescriptors: {}, ErrProxyHeader: {}, errHandshake: {}, errOther: {}}}
	ln.set.Store(&setup{ListenOptions: o})
	if o.TLS != nil {
		c, err := loadCertificates(*o.TLS)
		if err != nil {
			return nil, err
		}
		ln.tls = c
	}
	network, address, err := ParseAddress(o.Address)
	if err != nil {
		return nil, err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closed {
		return nil, ErrClosed
	}
	if d.loops != nil {
		if ln.loop, err = d.loops.listen(ln, network, address, o); err != nil {
			return nil, err
		}
	} else {
		listen := listenNet
		if d.opts.Network != nil {
			listen = d.opts.Network.Listen
		} else if host, _, _ := net.SplitHostPort(address); o.IPv6Only && (host == "" || host == "::") && network == "tcp" {
			network = "tcp6"
		}
		if ln.net, err = listen(network, address); err != nil {
			return nil, fmt.Errorf("listen on %s: %w", address, err)
		}
		ln.addr = ln.net.Addr()
	}
	d.listeners[ln] = struct{}{}
	return ln, nil
}

// Addr returns the bound address. It has the port that the system chose for port 0, and 0.0.0.0 or [::] for all
// addresses.
func (l *Listener) Addr() net.Addr { return l.addr }

// Serve starts accepting connections for the engine's listener e. It does not block, and may be called only once.
func (l *Listener) Serve(e *engine.Listener) error { return l.serve(receiverOf(e)) }

// ServeFunc is like Serve, but passes connections to a. It is for tests and for code that wraps connections.
func (l *Listener) ServeFunc(a AcceptFunc) error { return l.serve(receiver{accept: a}) }

// ServePaced is like ServeFunc, and also applies the connection rate limit of e. It is for wrapped connections that
// become clients of e.
func (l *Listener) ServePaced(e *engine.Listener, a AcceptFunc) error {
	return l.serve(receiver{a, e.Pace})
}

func (l *Listener) serve(r receiver) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.closed:
		return ErrClosed
	case l.serving:
		return errors.New("transport: listener is already serving")
	}
	l.set.Store(&setup{l.Options(), r})
	if l.loop != nil {
		if err := l.loop.start(); err != nil {
			return fmt.Errorf("listener %s: %w", l.options().Name, err)
		}
	} else if !l.d.start(l.acceptNet) {
		return ErrClosed
	}
	l.serving = true
	return nil
}

// Close stops listening and returns once the address is free. Accepted connections stay open. Further calls do
// nothing.
func (l *Listener) Close() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return nil
	}
	l.closed = true
	l.d.mu.Lock()
	delete(l.d.listeners, l)
	l.d.mu.Unlock()
	if l.loop != nil {
		l.loop.stop()
		return nil
	}
	if err := l.net.Close(); err != nil {
		return fmt.Errorf("close listener %s: %w", l.options().Name, err)
	}
	return nil
}

func (l *Listener) options() *setup { return l.set.Load() }

// Options returns the current options.
func (l *Listener) Options() ListenOptions { return l.options().ListenOptions }

// TLSConfig returns the TLS configuration in use, which must not be modified; nil for a plain listener.
func (l *Listener) TLSConfig() *tls.Config {
	if l.tls == nil {
		return nil
	}
	return l.tls.config()
}

// Configure changes the options for future connections and reloads the certificates. It rejects invalid options and
// any change of the address, the protocol, or the use of TLS. After an error nothing has changed.
func (l *Listener) Configure(o ListenOptions) error { return l.Switch(o, nil) }

// Switch is like Configure, but also passes future connections to e, unless e is nil. Connections that are still in their handshakes
// go to the previous listener of the engine.
func (l *Listener) Switch(o ListenOptions, e *engine.Listener) error {
	if err := o.check(); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	old := l.options()
	switch {
	case l.closed:
		return ErrClosed
	case o.Address != old.Address:
		return fmt.Errorf("listener %s: the address cannot change while the listener is open", o.Name)
	case (o.Upgrader == nil) != (old.Upgrader == nil):
		return fmt.Errorf("listener %s: the protocol cannot change while the listener is open", o.Name)
	case (o.TLS == nil) != (old.TLS == nil):
		return fmt.Errorf("listener %s: TLS cannot be enabled or disabled while the listener is open", o.Name)
	}
	if o.TLS != nil {
		if err := l.tls.replace(*o.TLS); err != nil {
			return fmt.Errorf("listener %s: %w", o.Name, err)
		}
	}
	next := &setup{o, old.receiver}
	if e != nil {
		next.receiver = receiverOf(e)
	}
	l.set.Store(next)
	if l.loop != nil {
		l.loop.retune(o)
	}
	return nil
}

// Reload reloads the certificate, key and CA files for future handshakes. After an error the old certificates stay in
// use. It does nothing on a listener without TLS.
func (l *Listener) Reload() error {
	if l.tls == nil {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.tls.replace(*l.options().TLS); err != nil {
		return fmt.Errorf("listener %s: %w", l.options().Name, err)
	}
	return nil
}

// ReloadKeyPair is like Reload, with the rules of [TLS.RenewKeyPair]. It returns the configuration that is then in use.
func (l *Listener) ReloadKeyPair() (*tls.Config, error) {
	if l.tls == nil {
		return nil, nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	next, err := l.options().TLS.RenewKeyPair(l.tls.config())
	if err != nil {
		return nil, fmt.Errorf("listener %s: %w", l.options().Name, err)
	}
	l.tls.now.Store(next)
	return next, nil
}

var (
	errHandshake = errors.New("handshake failed")
	errOther     = errors.New("not accepted")
	// errSilent marks a peer that sent nothing, as the health check of a load balancer does.
	errSilent = errors.New("no data received")
)

// refusalLogInterval is the minimum time between two warnings about rejections with the same cause.
const refusalLogInterval = 10 * time.Second

// refused counts a rejected connection and logs it, subject to a rate limit for each cause.
func (l *Listener) refused(peer netip.AddrPort, err error) {
	kind, n := errOther, &l.other
	switch {
	case errors.Is(err, errAccess):
		kind, n = errAccess, &l.byAccess
	case errors.Is(err, ErrDescriptors):
		kind, n = ErrDescriptors, &l.byFiles
	case errors.Is(err, ErrProxyHeader):
		kind, n = ErrProxyHeader, &l.byProxy
	case errors.Is(err, errHandshake):
		kind, n = errHandshake, &l.byTLS
	}
	n.Add(1)
	if errors.Is(err, errSilent) {
		l.d.log.Debug("connection refused", "listener", l.options().Name, "peer", peer, "err", err)
		return
	}
	if suppressed, ok := l.logLimits[kind].Allow(refusalLogInterval); ok {
		if kind == ErrProxyHeader {
			err = fmt.Errorf("%w (with proxy_protocol on, every connection must begin with a PROXY header)", err)
		}
		l.d.log.Warn("connection refused", "listener", l.options().Name, "peer", peer, "err", tlsnames.Expand(err.Error()), loglimit.Key, suppressed)
	}
}

// admit offers a connection to the engine, which counts its own rejections.
func (s *setup) admit(info engine.ConnInfo, t engine.Transport) (Endpoint, error) {
	conn, err := s.accept(info, t)
	if err != nil && s.Refused != nil {
		s.Refused(info.Peer, err)
	}
	return conn, err
}
