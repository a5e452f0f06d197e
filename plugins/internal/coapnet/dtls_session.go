package coapnet

import (
	"bytes"
	"context"
	"crypto/x509"
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"github.com/pion/dtls/v3"
	"github.com/pion/dtls/v3/pkg/protocol"
	"github.com/pion/dtls/v3/pkg/protocol/handshake"
	"github.com/pion/transport/v5/deadline"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/certfile"
	"github.com/lacewing-mqtt/lacewing/internal/certname"
	"github.com/lacewing-mqtt/lacewing/internal/overload"
)

// maxRecord is the largest datagram that the library reads.
const maxRecord = 8 << 10

// session is a DTLS session. It also implements the net.PacketConn on which the library runs that session.
type session struct {
	socket   *secureSocket
	number   uint64
	from     netip.AddrPort   // the address of the handshake
	random   [randomSize]byte // the random value of the ClientHello
	id       Token            // the connection ID
	inbox    chan datagram    // datagrams are dropped while it is full
	deadline *deadline.Deadline
	cancel   context.CancelFunc
	removed  atomic.Bool
	local    atomic.Value // the netip.Addr at which the latest datagram arrived

	// Guarded by socket.mu.
	slot        overload.Slot
	received    int // bytes received during the handshake
	established bool
	usesID      bool

	// Set by the handshake.
	conn *dtls.Conn
	cert *engine.PeerCert
}

func newSession(s *secureSocket, from netip.AddrPort, random [randomSize]byte) *session {
	return &session{socket: s, from: from, random: random, id: NewToken(), inbox: make(chan datagram, 32), deadline: deadline.New()}
}

// put passes a datagram to the session. n may be nil. socket.mu is held.
func (n *session) put(d datagram) {
	if n == nil {
		return
	}
	b := d.body
	if !n.established {
		n.received += len(b)
	}
	if len(b) > maxRecord || !n.established && n.received > maxHandshakeSize {
		n.socket.Drop("too_large")
		return
	}
	n.usesID = n.usesID || protocol.ContentType(b[0]) == protocol.ContentTypeConnectionID
	select {
	case n.inbox <- d:
	default:
		n.socket.Drop("busy")
	}
}

// serve runs the handshake and then reads the session's messages. The session ends when it has been idle for
// exchangeLifetime and no device uses it.
func (n *session) serve(ctx context.Context) {
	e := n.socket.e
	var err error
	if n.conn, err = dtls.ServerWithOptions(n, net.UDPAddrFromAddrPort(n.from), n.socket.options(n.id)...); err == nil {
		defer n.conn.Close()
		err = n.handshake(ctx)
	}
	if err != nil {
		n.socket.Drop("handshake")
		if suppressed, ok := n.socket.failures.Allow(time.Minute); ok && ctx.Err() == nil {
			e.log.Warn("DTLS handshake failed", "peer", n.from, "err", err, "suppressed", suppressed)
		} else {
			e.log.Debug("DTLS handshake failed", "peer", n.from, "err", err)
		}
		return
	}
	n.socket.establish(n)
	defer context.AfterFunc(ctx, func() { n.conn.Close() })()
	p := &Peer{e: e, session: n, addr: n.from, proven: true}
	p.randomizeIDs()
	buf := make([]byte, maxRecord)
	for wanted := true; wanted && ctx.Err() == nil; {
		_ = n.conn.SetReadDeadline(time.Now().Add(exchangeLifetime)) // never fails
		size, err := n.conn.Read(buf)
		switch {
		case err == nil:
			from := n.conn.RemoteAddr().(*net.UDPAddr).AddrPort()
			e.do(func() {
				p.addr, p.local = from, n.localAddr()
				e.receive(p, bytes.Clone(buf[:size]))
			})
		case os.IsTimeout(err):
			e.do(func() { wanted = p.holds > 0 })
		case errors.Is(err, io.EOF), errors.Is(err, dtls.ErrConnClosed):
			return
		default:
			n.socket.Drop("malformed")
		}
	}
}

func (n *session) handshake(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, n.socket.timeout)
	defer cancel()
	if err := n.conn.HandshakeContext(ctx); err != nil {
		return err
	}
	state, ok := n.conn.ConnectionState()
	if !ok {
		return errors.New("the state of the completed handshake is unavailable")
	}
	if name := string(state.IdentityHint); name != "" {
		n.cert = &engine.PeerCert{CommonName: name, Subject: name}
	} else if len(state.PeerCertificates) > 0 { // the library accepts a certificate only if it has requested one
		der := state.PeerCertificates[0]
		subject := certname.Parse(der)
		_, name := subject.CommonNames()
		n.cert = &engine.PeerCert{CommonName: name, Subject: subject.DN(), AltNames: certname.ParseAltNames(der), DER: string(der)}
		return n.recordTrust(state.PeerCertificates)
	}
	return nil
}

// recordTrust verifies the client's certificate again, because the library does not reveal which CA it has found.
func (n *session) recordTrust(sent [][]byte) error {
	socket := n.socket
	current := func() *x509.CertPool { return socket.TLS().ClientCAs }
	all, err := x509.ParseCertificates(slices.Concat(sent...))
	if err != nil {
		return err
	}
	chains, err := all[0].Verify(certfile.ClientOptions(current(), all[1:]))
	if err == nil {
		n.cert.Trust = certfile.NewTrust(chains[0], current)
	}
	return err
}

// ReadFrom implements net.PacketConn. The library interrupts it by setting the deadline.
func (n *session) ReadFrom(b []byte) (int, net.Addr, error) {
	select {
	case d := <-n.inbox:
		n.local.Store(d.local)
		return copy(b, d.body), net.UDPAddrFromAddrPort(d.from), nil
	case <-n.deadline.Done():
		return 0, nil, os.ErrDeadlineExceeded
	}
}

// WriteTo implements net.PacketConn. A write error is ignored, like any lost datagram.
func (n *session) WriteTo(b []byte, to net.Addr) (int, error) {
	if isHandshake(b, handshake.TypeServerHello) {
		n.socket.prove(n)
	}
	if !n.removed.Load() {
		_ = n.socket.WriteDatagram(b, to.(*net.UDPAddr).AddrPort(), n.localAddr())
	}
	return len(b), nil
}

func (n *session) localAddr() netip.Addr {
	local, _ := n.local.Load().(netip.Addr)
	return local
}

func (n *session) SetReadDeadline(t time.Time) error {
	n.deadline.Set(t)
	return nil
}

func (n *session) SetDeadline(t time.Time) error    { return n.SetReadDeadline(t) }
func (n *session) SetWriteDeadline(time.Time) error { return nil }
func (n *session) LocalAddr() net.Addr              { return n.socket.LocalAddr() }
func (n *session) Close() error                     { return n.SetReadDeadline(time.Now()) }

var _ net.PacketConn = (*session)(nil)
