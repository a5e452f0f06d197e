package load

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/wire"
)

// Timeout is how long a client waits for the broker. It is shorter than the timeout of other tests, because faults leave
// clients on connections that never answer, and because it bounds the recovery that the guarantees promise.
const Timeout = 30 * time.Second

// Place holds the broker's current address. The address is empty between a kill and the next start.
type Place struct {
	mu      sync.Mutex
	address string
	changed chan struct{} // closed when address changes
}

// NewPlace returns a Place without an address.
func NewPlace() *Place { return &Place{changed: make(chan struct{})} }

// Set sets the broker's address. An empty address means that the broker is down.
func (p *Place) Set(address string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.address = address
	close(p.changed)
	p.changed = make(chan struct{})
}

// Address returns the broker's address, or "" if the broker is down.
func (p *Place) Address() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.address
}

// Wait returns the address as soon as one is set, or an error if ctx ends first.
func (p *Place) Wait(ctx context.Context) (string, error) {
	for {
		if err := ctx.Err(); err != nil {
			return "", err
		}
		p.mu.Lock()
		address, changed := p.address, p.changed
		p.mu.Unlock()
		if address != "" {
			return address, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return "", ctx.Err()
		}
	}
}

// locate waits for the address that a client connects to next: the one that roam returns, or else the one of place.
func locate(ctx context.Context, place *Place, roam func() string) (string, error) {
	if roam == nil {
		return place.Wait(ctx)
	}
	for ctx.Err() == nil {
		if address := roam(); address != "" {
			return address, nil
		}
		again(ctx)
	}
	return "", ctx.Err()
}

// Conn is one network connection of a client.
type Conn struct {
	nc net.Conn
	r  *bufio.Reader
	v  wire.Version

	early []*wire.Packet // messages that have preceded a SUBACK, for the next reads
}

// Connect opens a connection and sends CONNECT. session is the Session Present flag of the CONNACK.
func Connect(address string, v wire.Version, h Hello) (l *Conn, session bool, err error) {
	return new(dialer).connect(address, v, h)
}

// dialer opens the connections of one client, and lets another goroutine abort an attempt.
type dialer struct {
	mu      sync.Mutex
	address string
	pending net.Conn // waits for its CONNACK
}

func (d *dialer) track(address string, nc net.Conn) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.address, d.pending = address, nc
}

// abort ends the current attempt if it goes to address.
func (d *dialer) abort(address string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.address == address {
		d.pending.Close()
	}
}

func (d *dialer) connect(address string, v wire.Version, h Hello) (l *Conn, session bool, err error) {
	nc, err := h.Login.dial(address)
	if err != nil {
		return nil, false, err
	}
	if h.Login.TLS != nil {
		nc = tls.Client(nc, h.Login.TLS)
	}
	d.track(address, nc)
	defer d.track("", nil)
	l = &Conn{nc: nc, r: bufio.NewReader(nc), v: v}
	_ = nc.SetReadDeadline(time.Now().Add(Timeout)) // for the TLS handshake; the write reports a closed connection
	if err = l.Write(h.bytes(v)); err == nil {
		var p *wire.Packet
		if p, err = l.Want(wire.TypeConnack); err == nil && p.Code != 0 {
			err = fmt.Errorf("connection %w", codeError(p.Code))
		} else if err == nil {
			return l, p.Present, nil
		}
	}
	nc.Close()
	return nil, false, err
}

// Write sends whole packets. Concurrent writes do not mix.
func (l *Conn) Write(b []byte) error {
	if err := l.nc.SetWriteDeadline(time.Now().Add(Timeout)); err != nil {
		return err
	}
	_, err := l.nc.Write(b)
	return err
}

// Read waits for the next packet. It sets no deadline.
func (l *Conn) Read() (*wire.Packet, error) {
	if len(l.early) > 0 {
		p := l.early[0]
		l.early = l.early[1:]
		return p, nil
	}
	raw, head, err := wire.ReadRaw(l.r)
	if err != nil {
		return nil, err
	}
	return wire.Decode(l.v, raw, head)
}

// Want reads the next packet, which must have this type and arrive within Timeout. MQTT lets a subscription's messages precede its
// SUBACK, so those are left for the next reads.
func (l *Conn) Want(typ byte) (*wire.Packet, error) {
	if err := l.nc.SetReadDeadline(time.Now().Add(Timeout)); err != nil {
		return nil, err
	}
	var early []*wire.Packet
	p, err := l.Read()
	for ; err == nil && typ == wire.TypeSuback && p.Type == wire.TypePublish; p, err = l.Read() {
		early = append(early, p)
	}
	if err != nil {
		return nil, err
	}
	l.early = append(early, l.early...)
	if p.Type != typ && IsBusy(p) {
		return nil, ErrBusy
	}
	if p.Type != typ {
		return nil, fmt.Errorf("got a packet of type %d, want %d", p.Type, typ)
	}
	return p, l.nc.SetReadDeadline(time.Time{})
}

// ErrUnconfirmed means that a node has refused a subscription because another node does not acknowledge it. The client may try again.
var ErrUnconfirmed = errors.New("refused with reason code 0x83")

// Subscribe subscribes to one filter and waits for the SUBACK. No other request may be in flight on the connection.
func (l *Conn) Subscribe(filter string, qos byte) error {
	if err := l.Write(SubscribeBytes(l.v, 1, filter, qos)); err != nil {
		return err
	}
	p, err := l.Want(wire.TypeSuback)
	if err != nil {
		return err
	}
	if len(p.Codes) == 1 && p.Codes[0] == 0x83 {
		return fmt.Errorf("subscribe %s: %w", filter, ErrUnconfirmed)
	}
	if len(p.Codes) != 1 || p.Codes[0] != qos {
		return fmt.Errorf("subscribe %s: codes % x, want %d", filter, p.Codes, qos)
	}
	return nil
}

// codeError is a failure reason code.
type codeError byte

func (c codeError) Error() string { return fmt.Sprintf("refused with 0x%02x", byte(c)) }

// IsOverQuota reports whether err says that the broker has refused a connection or a message with [CodeQuota].
func IsOverQuota(err error) bool { return errors.Is(err, codeError(CodeQuota)) }

// ErrBusy means that a node has told its client to connect again. It had accepted the client without a quorum, or could not
// confirm a subscription.
var ErrBusy = errors.New("disconnected with the reason \"server busy\"")

// IsBusy reports whether p is the DISCONNECT that [ErrBusy] stands for.
func IsBusy(p *wire.Packet) bool { return p.Type == wire.TypeDisconnect && p.Code == codeBusy }

// IsDenied reports whether err says that the broker has refused an MQTT 5.0 client for its credentials or a ban.
func IsDenied(err error) bool {
	return errors.Is(err, codeError(codeBadLogin)) || errors.Is(err, codeError(codeNotAuthorized)) || errors.Is(err, codeError(codeBanned))
}

// IsUnavailable reports whether err says that the broker has refused a connection with "server unavailable".
func IsUnavailable(err error) bool { return errors.Is(err, codeError(codeUnavailable)) }

// Publish sends a QoS 1 message and waits for the PUBACK. No other packet may be in flight on the connection. If the
// PUBACK has a failure code, the error wraps a codeError.
func (l *Conn) Publish(topic string, payload string, retain bool) error {
	if err := l.Write(wire.Publish{Topic: topic, Payload: payload, QoS: 1, Retain: retain, ID: 1}.Bytes(l.v)); err != nil {
		return fmt.Errorf("publish to %s: %w", topic, err)
	}
	p, err := l.Want(wire.TypePuback)
	if err == nil && p.Code >= 0x80 {
		err = codeError(p.Code)
	}
	if err != nil {
		return fmt.Errorf("publish to %s: %w", topic, err)
	}
	return nil
}

// Bye sends DISCONNECT and waits until the broker has closed the connection.
func (l *Conn) Bye() error {
	defer l.nc.Close()
	if err := l.Write(wire.DisconnectBytes(l.v, 0, nil)); err != nil {
		return err
	}
	return l.drained()
}

// Drop ends the connection without DISCONNECT and waits until the broker has closed its side.
func (l *Conn) Drop() error {
	defer l.nc.Close()
	if half, ok := l.nc.(*net.TCPConn); ok {
		if err := half.CloseWrite(); err != nil {
			return err
		}
	}
	return l.drained()
}

func (l *Conn) drained() error {
	if err := l.nc.SetReadDeadline(time.Now().Add(Timeout)); err != nil {
		return err
	}
	for {
		if _, err := l.r.Discard(1); err != nil {
			var timeout net.Error
			if errors.As(err, &timeout) && timeout.Timeout() {
				return errors.New("the broker did not close the connection")
			}
			return nil // any other error means that the connection is closed
		}
	}
}

// Close closes the connection immediately, without DISCONNECT.
func (l *Conn) Close() error { return l.nc.Close() }

// Await is like Read, but fails when ctx ends.
func (l *Conn) Await(ctx context.Context) (*wire.Packet, error) {
	defer context.AfterFunc(ctx, func() { _ = l.nc.SetReadDeadline(time.Now()) })()
	return l.Read()
}

// Acknowledge sends the response that a PUBLISH or a PUBREL requires. It ignores other packets.
func (l *Conn) Acknowledge(p *wire.Packet) error {
	switch {
	case p.Type == wire.TypePubrel:
		return l.Write(AckBytes(wire.TypePubcomp, p.ID))
	case p.Type != wire.TypePublish || p.QoS == 0:
		return nil
	case p.QoS == 2:
		return l.Write(AckBytes(wire.TypePubrec, p.ID))
	}
	return l.Write(AckBytes(wire.TypePuback, p.ID))
}
