package plugintest

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/netip"
	"os"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/plugins"
)

// Gateway is a broker with one gateway plugin on an in-memory network. It is meant for a testing/synctest bubble, where
// time.Sleep advances the clock of both the engine and the gateway. Of the embedded Broker, only Engine, Login and
// Connect work.
type Gateway struct {
	*Broker
	Plugin plugins.Plugin
	// Stop unloads the plugin. It is also called when the test ends.
	Stop func()
	// Restart unloads the plugin and loads it again. The engine keeps running. Peers must be created again afterwards.
	Restart func()

	serves sync.WaitGroup

	mu      sync.Mutex
	ports   map[string]*port // by protocol; guarded by mu, as are the fields below
	peers   map[netip.AddrPort]*Peer
	clients map[*plugins.Client]struct{}
	drops   map[string]int // by reason
	conns   []*plugins.Conn
}

// StartGateway starts a gateway with settings (key=value) and stops it when the test ends. Retained messages are
// enabled.
func StartGateway(t testing.TB, d plugins.Descriptor, settings ...string) *Gateway {
	t.Helper()
	g := &Gateway{
		Broker: &Broker{t: t, name: d.Name}, drops: map[string]int{},
		peers: map[netip.AddrPort]*Peer{}, clients: map[*plugins.Client]struct{}{},
	}
	cfg, log := g.startEngine(d, settings, time.Now)
	testkit.Must(t, g.Engine.EnableRetainer(engine.RetainerOptions{}))
	ctx, cancel := context.WithCancel(context.Background())
	var run sync.WaitGroup
	run.Go(func() { _ = g.Engine.Run(ctx) }) // it always returns nil
	t.Cleanup(func() {
		defer run.Wait()
		defer cancel()
		testkit.Must(t, g.Engine.Close(ctx))
	})
	start := func() {
		g.Plugin, g.ports = d.New(), map[string]*port{}
		testkit.Must(t, g.Plugin.Start(ctx, plugins.Env{Node: Node, Engine: g.Engine, Config: cfg, Logger: log, Sockets: (*network)(g)}))
		g.Stop = sync.OnceFunc(func() { testkit.Must(t, errors.Join(g.Plugin.Stop(ctx), (*network)(g).Close(ctx))) })
	}
	g.Restart = func() {
		g.Stop()
		start()
	}
	start()
	t.Cleanup(func() { g.Stop() })
	return g
}

// Dial connects to the listener of a protocol (config.Socket.Protocol). The connection is an unbuffered net.Pipe.
func (g *Gateway) Dial(protocol string) net.Conn {
	g.t.Helper()
	p := g.port(protocol)
	near, far := net.Pipe()
	c, err := plugins.NewConn(far, p.engineListener, engine.ConnInfo{Peer: netip.MustParseAddrPort("192.0.2.8:4000")})
	testkit.Must(g.t, err)
	g.mu.Lock()
	g.conns = append(g.conns, c)
	g.mu.Unlock()
	g.serves.Go(func() {
		defer c.Close()
		p.serve(c)
	})
	return near
}

func (g *Gateway) port(protocol string) *port {
	g.t.Helper()
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.ports[protocol] == nil {
		g.t.Fatalf("nothing listens for %s", protocol)
	}
	return g.ports[protocol]
}

// Dropped returns how many datagrams the gateway has discarded for a reason.
func (g *Gateway) Dropped(reason string) int {
	synctest.Wait()
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.drops[reason]
}

// Peer is a remote address that exchanges datagrams with a gateway.
type Peer struct {
	Addr netip.AddrPort
	to   *port

	mu    sync.Mutex
	inbox [][]byte // guarded by mu
}

// Peer returns a peer at address that talks to the listener of a protocol.
func (g *Gateway) Peer(protocol, address string) *Peer {
	g.t.Helper()
	p := &Peer{Addr: netip.MustParseAddrPort(address), to: g.port(protocol)}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.peers[p.Addr] = p
	return p
}

// Send returns when the gateway has read the datagram.
func (p *Peer) Send(b []byte) {
	select {
	case p.to.in <- datagram{p.Addr, bytes.Clone(b)}:
	case <-p.to.closed:
	}
}

// Next waits until all goroutines in the bubble are blocked, and returns the next datagram or nil. No time passes.
func (p *Peer) Next() []byte {
	synctest.Wait()
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.inbox) == 0 {
		return nil
	}
	b := p.inbox[0]
	p.inbox = p.inbox[1:]
	return b
}

// network implements plugins.Sockets for a Gateway.
type network Gateway

func (n *network) open(cfg *config.Config, s config.Socket, serve func(*plugins.Conn)) (*port, error) {
	l, on := cfg.Socket(s)
	p := &port{of: n, serve: serve, in: make(chan datagram), closed: make(chan struct{})}
	if !on {
		return p, p.Close()
	}
	var err error
	p.engineListener, err = n.Engine.AddListener(engine.ListenerOptions{
		Name: s.Key, Protocol: s.Protocol, ProtoName: s.Title, MaxConnections: l.MaxConnections, Mountpoint: l.Mountpoint, Tenant: l.Tenant,
	})
	n.mu.Lock()
	defer n.mu.Unlock()
	n.ports[s.Protocol] = p
	return p, err
}

func (n *network) Listen(cfg *config.Config, s config.Socket, serve func(*plugins.Conn)) (plugins.Socket, error) {
	return n.open(cfg, s, serve)
}

func (n *network) ListenPacket(cfg *config.Config, s config.Socket) (plugins.PacketSocket, error) {
	return n.open(cfg, s, nil)
}

func (n *network) Close(context.Context) (err error) {
	n.mu.Lock()
	ports, ends, conns := n.ports, n.clients, n.conns
	n.ports, n.clients = nil, map[*plugins.Client]struct{}{}
	n.mu.Unlock()
	for c := range ends {
		c.Close()
	}
	for _, c := range conns {
		err = errors.Join(err, c.Close())
	}
	for _, p := range ports {
		err = errors.Join(err, p.Close())
		if p.engineListener != nil {
			p.engineListener.Remove()
		}
	}
	n.serves.Wait()
	return err
}

type datagram struct {
	from netip.AddrPort
	body []byte
}

// port is an in-memory stream or datagram listener. It does not support deadlines.
type port struct {
	of             *network
	engineListener *engine.Listener // nil if the listener is off
	serve          func(*plugins.Conn)
	in             chan datagram
	closed         chan struct{}
	once           sync.Once
}

func (p *port) Addr() net.Addr {
	if p.engineListener == nil {
		return nil
	}
	return &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 1884}
}

func (p *port) LocalAddr() net.Addr              { return p.Addr() }
func (p *port) SetDeadline(time.Time) error      { return os.ErrNoDeadline }
func (p *port) SetReadDeadline(time.Time) error  { return os.ErrNoDeadline }
func (p *port) SetWriteDeadline(time.Time) error { return os.ErrNoDeadline }

func (p *port) Close() error {
	p.once.Do(func() { close(p.closed) })
	return nil
}

func (p *port) ReadFromUDPAddrPort(b []byte) (int, netip.AddrPort, error) {
	select {
	case d := <-p.in:
		return copy(b, d.body), d.from, nil
	case <-p.closed:
		return 0, netip.AddrPort{}, net.ErrClosed
	}
}

func (p *port) WriteToUDPAddrPort(b []byte, to netip.AddrPort) (int, error) {
	p.of.mu.Lock()
	peer := p.of.peers[to]
	p.of.mu.Unlock()
	if peer != nil {
		peer.mu.Lock()
		defer peer.mu.Unlock()
		peer.inbox = append(peer.inbox, bytes.Clone(b))
	}
	return len(b), nil
}

func (p *port) ReadDatagram(b []byte) (int, netip.AddrPort, netip.Addr, error) {
	n, from, err := p.ReadFromUDPAddrPort(b)
	return n, from, netip.Addr{}, err
}

func (p *port) WriteDatagram(b []byte, to netip.AddrPort, _ netip.Addr) error {
	_, err := p.WriteToUDPAddrPort(b, to)
	return err
}

func (p *port) ReadFrom(b []byte) (int, net.Addr, error) {
	n, from, err := p.ReadFromUDPAddrPort(b)
	return n, net.UDPAddrFromAddrPort(from), err
}

func (p *port) WriteTo(b []byte, to net.Addr) (int, error) {
	return p.WriteToUDPAddrPort(b, to.(*net.UDPAddr).AddrPort())
}

func (p *port) Dial(info engine.ConnInfo, wake func()) (c *plugins.Client, err error) {
	c, err = plugins.NewClient(p.engineListener, info, wake, func() {
		p.of.mu.Lock()
		defer p.of.mu.Unlock()
		delete(p.of.clients, c)
	})
	if err == nil {
		p.of.mu.Lock()
		defer p.of.mu.Unlock()
		p.of.clients[c] = struct{}{}
	}
	return c, err
}

func (p *port) TLS() *tls.Config { return &tls.Config{} }

func (p *port) Drop(reason string) {
	p.of.mu.Lock()
	defer p.of.mu.Unlock()
	p.of.drops[reason]++
}
