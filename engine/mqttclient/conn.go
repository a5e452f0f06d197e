// Package mqttclient holds the client-side MQTT plumbing that bridges, the adopt plugin and the migrate command share:
// dialing, the CONNECT handshake, and a packet reader with a size limit.
//
// It keeps no session state and assigns no packet identifiers. Its callers pass packets between two sessions, and must
// decide for themselves when a message is acknowledged.
package mqttclient

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// Endpoint returns the HOST:PORT of a broker URL, and whether its scheme requires TLS. ok is false unless the URL has a
// host and one of the schemes mqtt, tcp, mqtts, ssl and tls.
func Endpoint(u *url.URL) (address string, secure, ok bool) {
	host := strings.ToLower(u.Hostname())
	switch {
	case host == "":
	case u.Scheme == "mqtt", u.Scheme == "tcp":
		return net.JoinHostPort(host, cmp.Or(u.Port(), "1883")), false, true
	case u.Scheme == "mqtts", u.Scheme == "ssl", u.Scheme == "tls":
		return net.JoinHostPort(host, cmp.Or(u.Port(), "8883")), true, true
	}
	return "", false, false
}

// Dial opens a TCP connection to HOST:PORT, with TLS unless tlsConfig is nil. The timeout includes the TLS handshake.
func Dial(ctx context.Context, address string, tlsConfig *tls.Config, timeout time.Duration) (net.Conn, error) {
	dialer := &net.Dialer{Timeout: timeout}
	if tlsConfig == nil {
		return dialer.DialContext(ctx, "tcp", address)
	}
	return (&tls.Dialer{NetDialer: dialer, Config: tlsConfig}).DialContext(ctx, "tcp", address)
}

// Options configure a [Conn].
type Options struct {
	Version    packet.Version
	Timeout    time.Duration // for each Send and Receive; must be positive
	MaxSize    int           // initial value of [Reader.MaxSize]
	BufferSize int           // size of the read buffer in bytes; 0 means 4 KiB

	// BridgeMode sets the top bit of the protocol level in CONNECT, by which mosquitto and Lacewing recognize a bridge.
	// It is ignored with MQTT 5.
	BridgeMode bool
}

// A Conn is a connection to a broker. One goroutine may read while another writes.
//
// Send and Receive apply the timeout. A caller that supervises the connection itself uses Write and ReadPacket instead.
// Network errors are returned unwrapped, so [os.IsTimeout] recognizes them.
type Conn struct {
	net.Conn
	*Reader
	timeout    time.Duration
	bridgeMode bool
}

// New wraps an open connection. It sends nothing.
func New(conn net.Conn, o Options) *Conn {
	reader := NewReader(conn, o.Version, o.MaxSize, cmp.Or(o.BufferSize, 4<<10))
	return &Conn{Conn: conn, Reader: reader, timeout: o.Timeout, bridgeMode: o.BridgeMode}
}

// A RefusedError is a CONNACK with a failure code.
type RefusedError struct {
	Code packet.ReasonCode

	// Legacy reports that the broker answered an MQTT 5 CONNECT in the format of MQTT 3.1.1. Such a broker may have
	// misread the CONNECT, so Code does not prove that the credentials are wrong.
	Legacy bool
}

func (e *RefusedError) Error() string { return "connection refused: " + e.Code.Error() }

// Unwrap returns the reason code.
func (e *RefusedError) Unwrap() error { return e.Code }

// Connect sends CONNECT in the connection's protocol version and returns the CONNACK. If the broker refuses the
// connection, the error is a [*RefusedError]. After a successful handshake the connection has no deadline.
func (c *Conn) Connect(hello packet.Connect) (*packet.Connack, error) {
	if max(len(hello.ClientID), len(hello.Username), len(hello.Password)) > packet.MaxString {
		return nil, fmt.Errorf("the client ID, username or password is longer than %d bytes", packet.MaxString)
	}
	hello.Version = c.version
	frame := hello.Append(nil, c.version)
	if c.bridgeMode && c.version != packet.V5 {
		_, body, _ := packet.ParseHeader(0, frame) // just encoded, so it is valid
		frame[body+2+int(frame[body+1])] |= 0x80   // the level follows the protocol name
	}
	if err := c.SendEncoded(frame); err != nil {
		return nil, err
	}
	before := c.consumed
	p, err := c.Receive()
	if err != nil {
		return nil, err
	}
	ack, ok := p.(*packet.Connack)
	if !ok {
		return nil, fmt.Errorf("expected CONNACK, got %v", p.Type())
	}
	if ack.Code != packet.Success {
		return nil, &RefusedError{Code: ack.Code, Legacy: c.version == packet.V5 && c.consumed-before == legacyConnackSize}
	}
	_ = c.SetDeadline(time.Time{}) // fails only on a closed connection, which the next read reports
	return ack, nil
}

// Send encodes the packets and sends them with one write.
func (c *Conn) Send(packets ...packet.Packet) error {
	var out []byte
	for _, p := range packets {
		out = p.Append(out, c.version)
	}
	return c.SendEncoded(out)
}

// SendEncoded sends packets that are already encoded.
func (c *Conn) SendEncoded(frames []byte) error {
	_ = c.SetWriteDeadline(time.Now().Add(c.timeout)) // if this fails, so does the write
	_, err := c.Write(frames)
	return err
}

// Receive is [Reader.ReadPacket] with the timeout.
func (c *Conn) Receive() (packet.Packet, error) {
	_ = c.SetReadDeadline(time.Now().Add(c.timeout)) // if this fails, so does the read
	return c.ReadPacket()
}

// WaitForInput waits until data arrives or the connection ends, and reports whether that happened before the deadline.
// It consumes nothing, and the connection remains usable after a timeout.
func (c *Conn) WaitForInput(deadline time.Time) bool {
	_ = c.SetReadDeadline(deadline) // if this fails, so does the read
	_, err := c.in.Peek(1)
	return !errors.Is(err, os.ErrDeadlineExceeded)
}
