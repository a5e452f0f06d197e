package listen

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/transport"
	"github.com/lacewing-mqtt/lacewing/node/internal/certs"
	"github.com/lacewing-mqtt/lacewing/node/internal/startup"
	"github.com/lacewing-mqtt/lacewing/node/websocket"
	"github.com/lacewing-mqtt/lacewing/plugins"
)

// gatewayList holds the open listeners of all plugins.
type gatewayList struct {
	mu      sync.Mutex
	open    []*gatewayListener
	serving bool // new listeners accept clients at once
}

func (g *gatewayList) list() []*gatewayListener {
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.Clone(g.open)
}

// serve starts the open listeners, and has later ones start as soon as they are added.
func (g *gatewayList) serve() error {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.serving = true
	for _, l := range g.open {
		if err := l.start(); err != nil {
			return err
		}
	}
	return nil
}

// UDPClients returns the number of clients of UDP gateways. They share the file descriptor of their listener.
func (s *Set) UDPClients() (n int) {
	for _, l := range s.gateways.list() {
		if l.udp != nil {
			n += l.engine.Info().CurrentConnections
		}
	}
	return n
}

// PluginSockets returns the object through which one run of a plugin opens its listeners.
func (s *Set) PluginSockets(string) plugins.Sockets { return &pluginSockets{set: s} }

// pluginSockets holds the listeners of one running plugin.
type pluginSockets struct {
	set      *Set
	handlers sync.WaitGroup // the plugin's goroutines, one per connection

	mu   sync.Mutex
	open []*gatewayListener
}

// gatewayListener is one listener of a plugin. If it is configured as off, its bound address is nil.
type gatewayListener struct {
	clientListener
	owner      *pluginSockets
	logRefusal func(netip.AddrPort, error)
	handle     func(*plugins.Conn) // nil for UDP
	udp        *udpSocket          // nil for TCP

	mu       sync.Mutex
	stopping bool // no further handler may start
	closed   bool
	closers  map[any]func() // for each connection or UDP client, the function that closes it
}

// Listen implements plugins.Sockets.
func (p *pluginSockets) Listen(cfg *config.Config, s config.Socket, handle func(*plugins.Conn)) (plugins.Socket, error) {
	settings, on := cfg.Socket(s)
	l := p.newListener(s, settings)
	l.handle = handle
	if !on || p.set.o.NoClients {
		return l, nil
	}
	o, err := p.set.transportOptions(s.Protocol, s.Prefix(), settings)
	if err != nil {
		return nil, err
	}
	if w := settings.WebSocket; w != nil {
		o.Upgrader, err = websocket.NewUpgrader(websocket.Options{
			Path: w.Path, MaxRequest: w.MaxHeaderSize, Forwarding: p.set.forwarding(s.Protocol, s.Prefix(), w),
			Protocols: s.Subprotocols, AnyProtocol: true, Messages: true,
		})
		if err != nil {
			return nil, fmt.Errorf("listener %s: %w", s.Protocol, err)
		}
	}
	if l.socket, err = p.set.o.Driver.Open(o); err != nil {
		return nil, p.set.gatewayOpenError(s, settings.Address, err)
	}
	l.bound, l.requiresCert = l.socket.Addr(), o.TLS != nil && o.TLS.RequireCert
	if err := p.register(l, cfg, s, settings); err != nil {
		return nil, err
	}
	return l, nil
}

// ListenPacket implements plugins.Sockets.
func (p *pluginSockets) ListenPacket(cfg *config.Config, s config.Socket) (plugins.PacketSocket, error) {
	settings, on := cfg.Socket(s)
	l := p.newListener(s, settings)
	l.udp = &udpSocket{
		UDPConn: new(net.UDPConn), listener: l, access: allowByDefault(settings.Access), ready: make(chan struct{}), drops: map[string]int64{},
	}
	if !on || p.set.o.NoClients {
		l.udp.unblockReaders()
		return l.udp, nil
	}
	if settings.TLS != nil {
		files, err := p.set.o.Certs.Resolve(s.Prefix(), *settings.TLS)
		if err != nil {
			return nil, err
		}
		if l.dtls, err = certs.Load(files); err != nil {
			return nil, err
		}
		l.requiresCert = files.RequireCert
	}
	var err error
	if l.udp.UDPConn, err = listenUDP(settings); err != nil {
		return nil, p.set.gatewayOpenError(s, settings.Address, err)
	}
	l.bound = l.udp.UDPConn.LocalAddr()
	if err := p.register(l, cfg, s, settings); err != nil {
		return nil, err
	}
	return l.udp, nil
}

// newListener returns a listener that is not bound yet.
func (p *pluginSockets) newListener(s config.Socket, settings config.Listener) *gatewayListener {
	return &gatewayListener{
		name: s.Protocol, owner: p, closers: map[any]func(){},
		logRefusal: p.set.connectionLimitLogger(s.Protocol, s.Prefix(), settings),
	}
}

// register adds a bound listener to the engine, the plugin and the set, and starts it if the node is serving. If the
// engine rejects the listener, its socket is closed.
func (p *pluginSockets) register(l *gatewayListener, cfg *config.Config, s config.Socket, settings config.Listener) error {
	var err error
	if l.engine, err = p.set.addGatewayToEngine(cfg, s, settings, l.bound); err != nil {
		return errors.Join(err, l.closeSocket())
	}
	p.mu.Lock()
	p.open = append(p.open, l)
	p.mu.Unlock()
	all := &p.set.gateways
	all.mu.Lock()
	defer all.mu.Unlock()
	all.open = append(all.open, l)
	if !all.serving {
		return nil
	}
	p.set.o.Log.Info("listening", "listener", l.name, "address", l.bound.String())
	return l.start()
}

func (s *Set) addGatewayToEngine(cfg *config.Config, socket config.Socket, settings config.Listener, bound net.Addr) (*engine.Listener, error) {
	if err := settings.CheckCertLogin(); err != nil {
		return nil, fmt.Errorf("listener %s: %w", socket.Protocol, err)
	}
	if err := s.o.EnsureZone(cfg, settings.Zone); err != nil {
		return nil, fmt.Errorf("%s.zone: %w", socket.Prefix(), err)
	}
	o := engineOptions(settings, bound)
	o.Protocol, o.Name, o.ProtoName = socket.Protocol, socket.Key, socket.Title
	if socket.SharedUserKey != "" {
		o.SharedUsername = cfg.String(socket.SharedUserKey)
	}
	return s.o.Engine.AddListener(o)
}

// gatewayOpenError is like openError, but names the key to change, and the listener of this node that has the port.
func (s *Set) gatewayOpenError(socket config.Socket, address string, err error) error {
	setting := socket.Key + " = " + address
	if errors.Is(err, syscall.EADDRINUSE) {
		if owner := s.portOwner(address, socket.Packets); owner != "" {
			return &startup.Error{What: "listener " + socket.Protocol + ": " + setting + " is already used by the listener " + owner, Code: startup.ExitListen}
		}
	}
	return openError(socket.Protocol, setting, err)
}

// portOwner returns the name of the listener that is bound to the port of address, or "" if there is none.
func (s *Set) portOwner(address string, udp bool) string {
	_, port := splitAddress(address)
	for _, l := range s.gateways.list() {
		if _, p := splitAddress(l.bound.String()); p == port && (l.udp != nil) == udp {
			return l.name
		}
	}
	if !udp {
		for _, l := range s.Listening() {
			if _, p := splitAddress(l.Address); p == port {
				return l.Name
			}
		}
	}
	return ""
}

// shutdownGrace is how long gateway connections stay open when the node shuts down. The engine has disconnected their
// clients by then, and the plugin uses the time to notify its peers.
const shutdownGrace = time.Second

// Close implements plugins.Sockets.
func (p *pluginSockets) Close(ctx context.Context) error {
	p.mu.Lock()
	open := p.open
	p.mu.Unlock()
	var errs []error
	for _, l := range open {
		l.mu.Lock()
		l.stopping = true // no handler may be added during the Wait below
		l.mu.Unlock()
		errs = append(errs, l.stopAccepting())
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		p.handlers.Wait()
	}()
	select {
	case <-p.set.o.Closing:
		select {
		case <-done:
		case <-time.After(shutdownGrace):
		case <-ctx.Done():
		}
	default: // only the plugin is being unloaded
	}
	for _, l := range open {
		errs = append(errs, l.Close())
	}
	select {
	case <-done:
	case <-ctx.Done():
		errs = append(errs, fmt.Errorf("close connections: %w", ctx.Err()))
	}
	return errors.Join(errs...)
}

// start begins to accept connections, or lets the plugin read datagrams.
func (l *gatewayListener) start() error {
	if l.udp != nil {
		l.udp.unblockReaders()
		return nil
	}
	if err := l.socket.ServePaced(l.engine, l.accept); err != nil {
		return fmt.Errorf("listener %s: %w", l.name, err)
	}
	return nil
}

// accept hands a new connection to the plugin.
func (l *gatewayListener) accept(info engine.ConnInfo, t engine.Transport) (transport.Endpoint, error) {
	stream := newStreamConn(t, info)
	c, err := plugins.NewConn(websocket.Messages(stream, t), l.engine, info)
	if err != nil {
		return nil, err
	}
	if k, ok := t.(engine.KeepAliver); ok {
		k.KeepAlive()
	}
	closeConn := func() { _ = c.Close() } // never fails
	handler := func() {
		l.handle(c)
		closeConn()
		l.untrack(c)
	}
	if !l.track(c, closeConn, handler) {
		c.Client.Close()
		return nil, transport.ErrClosed
	}
	return stream, nil
}

// track registers a connection or UDP client to be closed with the listener. If handler is not nil, track runs it on
// a goroutine that pluginSockets.Close waits for. It returns false if the listener is closing.
func (l *gatewayListener) track(peer any, closePeer, handler func()) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed || l.stopping && handler != nil {
		return false
	}
	l.closers[peer] = closePeer
	if handler != nil {
		l.owner.handlers.Go(handler)
	}
	return true
}

func (l *gatewayListener) untrack(peer any) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.closers, peer)
}

// Addr implements plugins.Socket.
func (l *gatewayListener) Addr() net.Addr { return l.bound }

// Close implements plugins.Socket.
func (l *gatewayListener) Close() error {
	l.mu.Lock()
	wasOpen := !l.closed && l.bound != nil
	l.closed = true
	closers := slices.Collect(maps.Values(l.closers))
	l.mu.Unlock()
	if !wasOpen {
		return nil
	}
	set := l.owner.set
	set.gateways.mu.Lock()
	set.gateways.open = slices.DeleteFunc(set.gateways.open, func(o *gatewayListener) bool { return o == l })
	set.gateways.mu.Unlock()
	if set.o.Serving() == nil {
		set.o.Log.Info("listener closed", "listener", l.name, "address", l.bound.String())
	}
	err := l.stopAccepting()
	for _, closePeer := range closers { // before the socket closes, so that they can still send
		closePeer()
	}
	return errors.Join(err, l.closeSocket())
}

// closeSocket releases the port. stopAccepting does that only for TCP.
func (l *gatewayListener) closeSocket() error {
	if l.udp != nil {
		l.udp.unblockReaders()
		return l.udp.UDPConn.Close()
	}
	return l.socket.Close()
}
