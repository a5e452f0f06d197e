package node

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/transport"
	"github.com/lacewing-mqtt/lacewing/node/websocket"
	"github.com/lacewing-mqtt/lacewing/plugins"
)

// sockets are the listening addresses of all plugins.
type sockets struct {
	mu    sync.Mutex
	open  []*pluginSocket // under mu
	letIn bool            // under mu: the node serves
}

// list returns the open addresses.
func (s *sockets) list() []*pluginSocket {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.open)
}

// serve lets peers in, and those of addresses to come.
func (s *sockets) serve() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.letIn = true
	for _, a := range s.open {
		if err := a.start(); err != nil {
			return err
		}
	}
	return nil
}

// stop lets nobody in any more. Who is there stays, and can be written to.
func (s *sockets) stop() error {
	var errs []error
	for _, a := range s.list() {
		errs = append(errs, a.clientListener.close())
	}
	return errors.Join(errs...)
}

// pluginSockets are the addresses of one plugin while it runs.
type pluginSockets struct {
	node   *Node
	serves sync.WaitGroup // functions of the plugin for its connections

	mu   sync.Mutex
	open []*pluginSocket // under mu
}

func (n *Node) socketsOf(string) plugins.Sockets { return &pluginSockets{node: n} }

// pluginSocket is one address.
type pluginSocket struct {
	clientListener
	of      *pluginSockets
	refused func(netip.AddrPort, error)
	serve   func(*plugins.Conn) // nil for datagrams
	packets *packetSocket       // nil for connections

	mu     sync.Mutex
	deaf   bool           // under mu: no further connection is served
	closed bool           // under mu
	ends   map[any]func() // under mu: connections and clients, and how each is ended
}

// Listen implements plugins.Sockets.
func (p *pluginSockets) Listen(cfg *config.Config, s config.Socket, serve func(*plugins.Conn)) (plugins.Socket, error) {
	l, on := cfg.Socket(s)
	a := p.socket(s, l)
	if a.serve = serve; !on {
		return a, nil
	}
	o, err := p.node.listenOptions(s.Protocol, s.Prefix(), l)
	if err != nil {
		return nil, err
	}
	if w := l.WebSocket; w != nil {
		o.Upgrader, err = websocket.NewUpgrader(websocket.Options{
			Path: w.Path, MaxRequest: w.MaxHeaderSize, Forwarding: p.node.forwarding(s.Protocol, s.Prefix(), w),
			Protocols: s.Subprotocols, AnyProtocol: true, Messages: true,
		})
		if err != nil {
			return nil, fmt.Errorf("listener %s: %w", s.Protocol, err)
		}
	}
	if a.socket, err = p.node.driver.Open(o); err != nil {
		return nil, p.node.notOpened(s, l.Address, err)
	}
	a.bound, a.proven = a.socket.Addr(), o.TLS != nil && o.TLS.RequireCert
	side, err := p.node.side(cfg, s, l, a.bound)
	if err := p.keep(a, side, err); err != nil {
		return nil, err
	}
	return a, nil
}

// ListenPacket implements plugins.Sockets.
func (p *pluginSockets) ListenPacket(cfg *config.Config, s config.Socket) (plugins.PacketSocket, error) {
	l, on := cfg.Socket(s)
	a := p.socket(s, l)
	a.packets = &packetSocket{UDPConn: new(net.UDPConn), a: a, access: access(l.Access), ready: make(chan struct{}), drops: map[string]int64{}}
	if !on {
		a.packets.release()
		return a.packets, nil
	}
	if l.TLS != nil {
		files, err := p.node.tlsFiles(s.Prefix(), *l.TLS)
		if err != nil {
			return nil, err
		}
		if a.dtls, err = loadCertificate(files); err != nil {
			return nil, err
		}
		a.proven = files.RequireCert
	}
	var err error
	if a.packets.UDPConn, err = listenUDP(l); err != nil {
		return nil, p.node.notOpened(s, l.Address, err)
	}
	a.bound = a.packets.UDPConn.LocalAddr()
	side, err := p.node.side(cfg, s, l, a.bound)
	if err := p.keep(a, side, err); err != nil {
		return nil, err
	}
	return a.packets, nil
}

// socket makes an address that is not open yet.
func (p *pluginSockets) socket(s config.Socket, l config.Listener) *pluginSocket {
	return &pluginSocket{
		clientListener: clientListener{name: s.Protocol}, of: p, ends: map[any]func(){},
		refused: p.node.fullLine(s.Protocol, s.Prefix(), l),
	}
}

// side makes the engine's part of a bound address.
func (n *Node) side(cfg *config.Config, s config.Socket, l config.Listener, bound net.Addr) (*engine.Listener, error) {
	if err := l.CheckCertLogin(); err != nil {
		return nil, fmt.Errorf("listener %s: %w", s.Protocol, err)
	}
	if _, known := zones(cfg)[l.Zone]; !known { // it has no key of its own
		if err := n.engine.SetZone(l.Zone, zone(cfg.Zone(l.Zone))); err != nil {
			return nil, fmt.Errorf("%s.zone: %w", s.Prefix(), err)
		}
	}
	o := listenerOptions(l, shownAddress(l.Address, bound))
	o.Protocol, o.Name, o.ProtoName = s.Protocol, s.Key, s.Title
	return n.engine.AddListener(o)
}

// keep enters a bound address in all lists. On an error it is closed again.
func (p *pluginSockets) keep(a *pluginSocket, side *engine.Listener, err error) error {
	if err != nil {
		return errors.Join(err, a.shut())
	}
	n := p.node
	a.side = side
	p.mu.Lock()
	p.open = append(p.open, a)
	p.mu.Unlock()
	n.sockets.mu.Lock()
	defer n.sockets.mu.Unlock()
	n.sockets.open = append(n.sockets.open, a)
	if !n.sockets.letIn {
		return nil
	}
	n.log.Info("listening", "listener", a.name, "address", a.bound.String())
	return a.start()
}

// notOpened says for an operator which key to change.
func (n *Node) notOpened(s config.Socket, address string, err error) error {
	at := s.Key + " = " + address
	if errors.Is(err, syscall.EADDRINUSE) {
		if owner := n.listensAt(address, s.Packets); owner != "" {
			return &StartError{What: "listener " + s.Protocol + ": " + at + " is the address of the listener " + owner, Code: ExitListen}
		}
	}
	return openError(s.Protocol, at, err)
}

// listensAt names the listener of this node that has the port of an address; "" for none.
func (n *Node) listensAt(address string, packets bool) string {
	_, port := splitAddress(address)
	for _, l := range n.sockets.list() {
		if _, p := splitAddress(l.bound.String()); p == port && (l.packets != nil) == packets {
			return l.name
		}
	}
	if !packets {
		for _, l := range n.Listening() {
			if _, p := splitAddress(l.Address); p == port {
				return l.Name
			}
		}
	}
	return ""
}

// lastWords is how long connections may go on when the node stops: the engine has ended their clients, and the plugin tells the
// peers.
const lastWords = time.Second

// Close implements plugins.Sockets.
func (p *pluginSockets) Close(ctx context.Context) error {
	p.mu.Lock()
	open := p.open
	p.mu.Unlock()
	var errs []error
	for _, a := range open {
		a.mu.Lock()
		a.deaf = true // before it is waited for
		a.mu.Unlock()
		errs = append(errs, a.clientListener.close())
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		p.serves.Wait()
	}()
	if isClosed(p.node.closing) {
		select {
		case <-done:
		case <-time.After(lastWords):
		case <-ctx.Done():
		}
	}
	for _, a := range open {
		errs = append(errs, a.Close())
	}
	select {
	case <-done:
	case <-ctx.Done():
		errs = append(errs, fmt.Errorf("close connections: %w", ctx.Err()))
	}
	return errors.Join(errs...)
}

// start begins to accept, or to be read.
func (a *pluginSocket) start() error {
	if a.packets != nil {
		a.packets.release()
		return nil
	}
	if err := a.socket.ServePaced(a.side, a.accept); err != nil {
		return fmt.Errorf("listener %s: %w", a.name, err)
	}
	return nil
}

// accept gives a connection to the plugin.
func (a *pluginSocket) accept(info engine.ConnInfo, t engine.Transport) (transport.Endpoint, error) {
	nc := newStreamConn(t, info)
	c, err := plugins.NewConn(websocket.Messages(nc, t), a.side, info)
	if err != nil {
		return nil, err
	}
	if k, ok := t.(engine.KeepAliver); ok {
		k.KeepAlive()
	}
	end := func() { _ = c.Close() } // never fails
	if !a.ending(c, end, func() {
		a.serve(c)
		end()
		a.ended(c)
	}) {
		c.Client.Close()
		return nil, transport.ErrClosed
	}
	return nc, nil
}

// ending notes what ends with the address, and runs serve, if it is not nil, on a goroutine that Close waits for. It reports
// false when the address is closed.
func (a *pluginSocket) ending(what any, end, serve func()) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.closed || a.deaf && serve != nil {
		return false
	}
	a.ends[what] = end
	if serve != nil {
		a.of.serves.Go(serve)
	}
	return true
}

func (a *pluginSocket) ended(what any) {
	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.ends, what)
}

// Addr implements plugins.Socket.
func (a *pluginSocket) Addr() net.Addr { return a.bound }

// Close implements plugins.Socket.
func (a *pluginSocket) Close() error {
	a.mu.Lock()
	was := a.closed || a.bound == nil
	a.closed = true
	ends := make([]func(), 0, len(a.ends))
	for _, end := range a.ends {
		ends = append(ends, end)
	}
	a.mu.Unlock()
	if was {
		return nil
	}
	all := &a.of.node.sockets
	all.mu.Lock()
	all.open = slices.DeleteFunc(all.open, func(o *pluginSocket) bool { return o == a })
	all.mu.Unlock()
	if a.of.node.serves() == nil {
		a.of.node.log.Info("listener closed", "listener", a.name, "address", a.bound.String())
	}
	err := a.clientListener.close()
	for _, end := range ends { // may still have something to say
		end()
	}
	return errors.Join(err, a.shut())
}

// shut closes what clientListener.close leaves open, or has not been told of.
func (a *pluginSocket) shut() error {
	if a.packets != nil {
		a.packets.release()
		return a.packets.UDPConn.Close()
	}
	return a.socket.Close()
}
