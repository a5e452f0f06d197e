package plugins

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/inproc"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// Sockets opens the listeners of one plugin. They have the features of MQTT listeners: the same keys, certificate
// reloading, address filters, limits and metrics, and they appear in the listener lists. No client is accepted before
// the node is ready.
//
// An error names the key of the listener, so Start can return it unchanged. A listener that the configuration turns off
// is not an error; it accepts nothing.
type Sockets interface {
	// Listen opens the stream listener s with the settings in cfg. It calls serve on a new goroutine for each
	// connection that has completed its handshakes, and closes the connection when serve returns.
	Listen(cfg *config.Config, s config.Socket, serve func(*Conn)) (Socket, error)
	// ListenPacket opens the datagram listener s.
	ListenPacket(cfg *config.Config, s config.Socket) (PacketSocket, error)
	// Close closes all listeners, connections and clients, and waits for every call of serve to return. The Set calls
	// it after Stop, so a plugin must send its final messages to peers in Stop.
	Close(ctx context.Context) error
}

// Socket is a stream listener.
type Socket interface {
	Addr() net.Addr // nil if the listener is off
	// Close stops listening and closes the connections. It does not wait for serve to return.
	Close() error
}

// PacketSocket is a datagram listener. Unread datagrams wait in the kernel's receive buffer (recbuf), and those that
// overflow it are dropped and counted. Datagrams from addresses that the listener's filter denies are never returned.
type PacketSocket interface {
	net.PacketConn
	// ReadFromUDPAddrPort and WriteToUDPAddrPort are the allocation-free forms of ReadFrom and WriteTo, as in
	// net.UDPConn.
	ReadFromUDPAddrPort(p []byte) (n int, from netip.AddrPort, err error)
	WriteToUDPAddrPort(p []byte, to netip.AddrPort) (int, error)
	// ReadDatagram also returns the local address at which the datagram arrived. It is the zero Addr if it is unknown.
	ReadDatagram(p []byte) (n int, from netip.AddrPort, local netip.Addr, err error)
	// WriteDatagram sends from a local address that ReadDatagram has returned. On a host with several addresses, a peer
	// accepts responses only from the address that it has sent to. With the zero Addr, the system chooses.
	WriteDatagram(p []byte, to netip.AddrPort, local netip.Addr) error
	// Dial connects a device to the engine, like inproc.Dial. The client counts against max_connections until it or the
	// listener is closed. Dial returns the errors of engine.Listener.Accept.
	Dial(info engine.ConnInfo, wake func()) (*Client, error)
	// Drop counts a datagram that the plugin has discarded. reason becomes a label of lacewing_listener_dropped_total,
	// so it must come from a small fixed set, such as "malformed".
	Drop(reason string)
	// TLS returns the current certificates and CAs of a DTLS listener, or nil for a plain listener.
	TLS() *tls.Config
}

// LocalAddrPort returns the address of s as a peer sees it whose datagrams arrive at local.
func LocalAddrPort(s PacketSocket, local netip.Addr) netip.AddrPort {
	bound, _ := s.LocalAddr().(*net.UDPAddr)
	if !local.IsValid() {
		return bound.AddrPort()
	}
	return netip.AddrPortFrom(local, bound.AddrPort().Port())
}

// Client is an in-process client of the engine that is closed together with its listener.
type Client struct {
	*inproc.Client
	closed func()
}

// NewClient connects a client to l. closed is called each time the client is closed.
func NewClient(l *engine.Listener, info engine.ConnInfo, wake, closed func()) (*Client, error) {
	c, err := inproc.Dial(l, info, wake)
	if err != nil {
		return nil, err
	}
	c.OffloadBroadcasts()
	return &Client{c, closed}, nil
}

// Close closes the client and notifies its listener.
func (c *Client) Close() {
	c.Client.Close()
	c.closed()
}

// Expiry is the time at which a message expires that a gateway has queued for a device. The zero value means never.
type Expiry struct{ at time.Time }

// ExpiryOf returns the expiry of a message that the engine has just delivered.
func ExpiryOf(p *packet.Publish) Expiry {
	if !p.HasExpiry {
		return Expiry{}
	}
	return Expiry{time.Now().Add(time.Duration(p.Expiry) * time.Second)}
}

// Passed reports whether the message has expired.
func (x Expiry) Passed() bool { return !x.at.IsZero() && time.Now().After(x.at) }

// Conn pairs a peer's connection to a gateway with the in-process client that represents the peer in the engine. Read
// and Write talk to the peer, and Next and Send talk to the engine. All four block.
//
// A gateway therefore runs two loops, from Read to Send and from Next to Write, and a slow side applies back-pressure
// to the other. If nothing is sent to the engine within the zone's idle_timeout, the connection is closed.
type Conn struct {
	net.Conn
	// Client controls the will and the keep-alive. Call Next and Send on the Conn, not on the Client.
	Client *inproc.Client
	Info   engine.ConnInfo

	more, room chan struct{} // signal that Client.Next and Client.Send, respectively, may be retried
	done       chan struct{}
	once       sync.Once
	begun      atomic.Bool // Send has been called
}

// NewConn connects the client of a peer to l. After an error, the caller must close nc.
func NewConn(nc net.Conn, l *engine.Listener, info engine.ConnInfo) (*Conn, error) {
	c := &Conn{Conn: nc, Info: info, more: make(chan struct{}, 1), room: make(chan struct{}, 1), done: make(chan struct{})}
	var err error
	c.Client, err = inproc.Dial(l, info, func() {
		wake(c.more)
		wake(c.room)
		if !c.begun.Load() { // the CONNECT timeout has expired, and the gateway is not calling Next yet
			go nc.Close()
		}
	})
	if err == nil {
		c.Client.OffloadBroadcasts()
	}
	return c, err
}

func wake(token chan struct{}) {
	select {
	case token <- struct{}{}:
	default: // a signal is already pending
	}
}

// Send passes packets to the engine; see inproc.Client.Send. It blocks while the engine has paused the client. It must
// not be called concurrently.
func (c *Conn) Send(list ...packet.Packet) error {
	c.begun.Store(true)
	return c.whenReady(func() error { return c.Client.Send(list...) })
}

// Decline ends a delivery that the peer has not consumed; see engine.Conn.Decline. It blocks like Send, and must not be
// called concurrently with Send.
func (c *Conn) Decline(packetID uint16) error {
	return c.whenReady(func() error { return c.Client.Decline(packetID) })
}

// whenReady repeats call until the engine accepts input from the client.
func (c *Conn) whenReady(call func() error) error {
	for {
		err := call()
		if err != inproc.ErrBusy {
			return err
		}
		select {
		case <-c.room:
		case <-c.done:
			return inproc.ErrClosed
		}
	}
}

// Next waits for the next packet from the engine. It returns nil when either side has closed. If the engine closed the
// connection, its last packet gives the reason. Next must not be called concurrently.
func (c *Conn) Next() packet.Packet {
	for {
		if p := c.Client.Next(); p != nil {
			return p
		}
		if c.Client.Closed() {
			return nil
		}
		select {
		case <-c.more:
		case <-c.done:
			return nil
		}
	}
}

// Close closes both sides. The peer still receives what was written. The engine treats the connection as lost unless a
// packet.Disconnect was sent first.
func (c *Conn) Close() error {
	c.once.Do(func() { close(c.done) })
	err := c.Conn.Close()
	c.Client.Close()
	return err
}

// sockets returns the listener factory for a plugin.
func (s *Set) sockets(plugin string) Sockets {
	if s.opt.Sockets == nil {
		return noSockets{}
	}
	return s.opt.Sockets(plugin)
}

// noSockets is the Sockets of a Set that is not part of a node.
type noSockets struct{}

var errNoSockets = errors.New("cannot open a listener outside a node")

func (noSockets) Listen(*config.Config, config.Socket, func(*Conn)) (Socket, error) {
	return nil, errNoSockets
}
func (noSockets) ListenPacket(*config.Config, config.Socket) (PacketSocket, error) {
	return nil, errNoSockets
}
func (noSockets) Close(context.Context) error { return nil }
