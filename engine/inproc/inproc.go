// Package inproc provides in-process MQTT clients, which exchange packet structs with the engine instead of using a
// socket. Protocol gateways, bridges and tests use it. The engine treats such a client like any other.
//
// The engine.Listener holds the settings that its clients share: the protocol name shown in client lists
// (ListenerOptions.ProtoName), the zone, the mountpoint and the limits. Everything else is ordinary MQTT, preferably
// 5.0. After [Dial], send a packet.Connect with the credentials, keep-alive, will and session expiry. The first
// packet from [Client.Next] is the packet.Connack. If the engine closes the connection, the last packet is a
// packet.Disconnect with the reason.
//
// The client must acknowledge QoS 1 and 2 deliveries itself, and may do so at any time. The Receive Maximum in its
// CONNECT limits the unacknowledged deliveries.
package inproc

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/internal/pipe"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// The errors of a Client.
var (
	// ErrBusy means that the engine has paused input from the client: its login is being checked, it has reached a
	// limit, or it has too much unread output.
	ErrBusy = errors.New("the engine has paused input from the client")
	// ErrClosed means that the connection has ended.
	ErrClosed = errors.New("the connection has ended")
)

// buffer is the number of unread bytes that a client holds. Further output stays in the engine.
const buffer = 64 << 10

// Client is one in-process connection. It is safe for concurrent use, and its methods block only on other calls to
// the same client. The caller must always call Close, even if the engine ended the connection.
type Client struct {
	conn *engine.Conn
	end  pipe.End
	wake func()

	hasBacklog atomic.Bool // see SetBacklog
	offloads   atomic.Bool // see OffloadBroadcasts

	call   sync.Mutex // serializes the calls to conn, as a driver must
	hungUp bool       // under call: conn.Closed has been called

	mu      sync.Mutex
	version packet.Version // under mu: the version from CONNECT, or 0 before it
	held    bool           // under mu: the engine has paused input
	resumed bool           // under mu: the engine has resumed input since the last call began
	closed  bool           // under mu: the engine has closed the connection
}

// Dial opens a connection to l. The client must then send a packet.Connect. info appears in client lists and is
// passed to authenticators and access rules. The error wraps the error from Listener.Accept.
//
// wake, if not nil, is called when Next may have a packet, when Send may be retried after ErrBusy, and when the
// connection has ended. It runs inside the engine on any goroutine, so it must only signal and return, without
// calling the client.
func Dial(l *engine.Listener, info engine.ConnInfo, wake func()) (*Client, error) {
	if wake == nil {
		wake = func() {}
	}
	c := &Client{wake: wake}
	c.end.Limit(buffer)
	conn, err := l.Accept(info, (*transport)(c))
	if err != nil {
		return nil, fmt.Errorf("dial: %w", err)
	}
	c.conn = conn
	return c, nil
}

// Send passes packets to the engine. The engine has processed them when Send returns, except for packets that follow
// a CONNECT whose login is still being checked; see also [Client.OffloadBroadcasts]. Send accepts either all packets, or none with ErrBusy or ErrClosed.
// The packet.Connect sets the protocol version, where 0 means 5.0. Send panics on a string longer than
// packet.MaxString.
func (c *Client) Send(list ...packet.Packet) error {
	c.call.Lock()
	defer c.call.Unlock()
	v, err := c.begin()
	if err != nil {
		return err
	}
	var buf []byte
	for _, p := range list {
		if hello, ok := p.(*packet.Connect); ok && v == 0 {
			if v = hello.Version; v == 0 {
				v = packet.V5
				h := *hello
				h.Version, p = v, &h
			}
			c.mu.Lock()
			c.version = v
			c.mu.Unlock()
		}
		buf = p.Append(buf, v)
	}
	c.do(func(b *engine.Batch) {
		if c.conn.Feed(b, buf) == engine.Hold {
			c.mu.Lock()
			c.held = !c.resumed
			c.mu.Unlock()
		}
	})
	return nil
}

// begin checks that the engine accepts input, and returns the protocol version. The caller holds c.call.
func (c *Client) begin() (packet.Version, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.closed || c.hungUp:
		return 0, ErrClosed
	case c.held:
		return 0, ErrBusy
	}
	c.resumed = false
	return c.version, nil
}

// Next returns the next packet from the engine, or nil if none is ready. The caller owns the packet. Unread output is
// limited as for a slow network client: messages beyond Settings.MaxOutput are queued in the session.
// A packet that violates the standard closes the connection, as a network client would.
func (c *Client) Next() packet.Packet {
	c.mu.Lock()
	v := c.version
	c.mu.Unlock()
	for {
		p, err := c.end.Next(v)
		if err != nil {
			c.hangUp(err)
			return nil
		}
		if !c.end.Freed() {
			return p
		}
		c.call.Lock()
		if !c.hungUp {
			c.conn.Do(c.conn.Writable)
		}
		c.call.Unlock()
		if p != nil {
			return p
		}
	}
}

// Closed reports whether the connection has ended and Next has no packets left.
func (c *Client) Closed() bool {
	c.mu.Lock()
	closed := c.closed
	c.mu.Unlock()
	return closed && !c.end.Whole()
}

// SetWill replaces the will, or removes it if w is nil. The login must have succeeded. The error is ErrBusy,
// ErrClosed, or the packet.ReasonCode that a CONNECT with this will would receive.
func (c *Client) SetWill(w *packet.Will) error {
	c.call.Lock()
	defer c.call.Unlock()
	if _, err := c.begin(); err != nil {
		return err
	}
	return c.conn.SetWill(w)
}

// SetKeepAlive changes the keep-alive interval and restarts its timer. 0 disables it. The login must have succeeded.
// The error is ErrBusy or ErrClosed.
func (c *Client) SetKeepAlive(seconds uint16) error {
	c.call.Lock()
	defer c.call.Unlock()
	if _, err := c.begin(); err != nil {
		return err
	}
	c.conn.SetKeepAlive(seconds)
	return nil
}

// TakeInvalid is [engine.Conn.TakeInvalid].
func (c *Client) TakeInvalid() bool { return c.conn.TakeInvalid() }

// Info describes the client as the engine accepted it, possibly with a different client ID or username than it sent.
// ok is false until the login has succeeded.
func (c *Client) Info() (info engine.ClientInfo, ok bool) { return c.conn.Info() }

// Close drops the connection as a network failure would, so the will is published. To disconnect gracefully, send a
// packet.Disconnect first. Further calls do nothing.
func (c *Client) Close() { c.hangUp(nil) }

// hangUp tells the engine, once, that the connection is closed. err is for the log.
func (c *Client) hangUp(err error) {
	c.call.Lock()
	defer c.call.Unlock()
	if c.hungUp {
		return
	}
	c.hungUp = true
	c.do(func(b *engine.Batch) { c.conn.Closed(b, err) })
}

// transport is the Client in its role as an engine.Transport.
type transport Client

func (c *transport) Write(bufs [][]byte) (int, error) {
	n, err := c.end.Write(bufs)
	c.wake()
	return n, err
}

func (c *transport) Resume() {
	c.mu.Lock()
	c.held, c.resumed = false, true
	c.mu.Unlock()
	c.wake()
}

func (c *transport) Close() {
	c.mu.Lock()
	c.closed = true
	c.mu.Unlock()
	c.wake()
}

var _ engine.Transport = (*transport)(nil)
