package coapnet

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"fmt"
	"io"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pion/dtls/v3"
	"github.com/pion/dtls/v3/pkg/protocol"
	"github.com/pion/dtls/v3/pkg/protocol/handshake"
	"github.com/pion/logging"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
	"github.com/lacewing-mqtt/lacewing/internal/overload"
	"github.com/lacewing-mqtt/lacewing/plugins"
)

const (
	// maxHandshakes limits the handshakes that have not returned their cookie. No handshake begins while as many have.
	maxHandshakes = 512
	// handshakeGrace is how long a peer that has returned its cookie may take before a new handshake can evict it.
	handshakeGrace = 5 * time.Second
	// maxHandshakeSize is the most that a peer may send in one handshake, in bytes.
	maxHandshakeSize = 64 << 10
)

// Offsets in the first record of a datagram (RFC 6347, 4.1 and 4.2.2; RFC 9146, 4).
const (
	atVersion   = 1
	atEpoch     = 3
	atLength    = 11 // in a record without a connection ID
	atID        = 11
	atHandshake = 13
	atSequence  = atHandshake + 4 // the message sequence number, followed by the fragment offset
	atRandom    = atHandshake + 14
	randomSize  = 32
)

// suites includes the cipher suites that CoAP and LwM2M require, which the library does not enable by default. One more
// is in dtls_suite.go.
var suites = []dtls.CipherSuiteID{
	dtls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256, dtls.TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384,
	dtls.TLS_ECDHE_ECDSA_WITH_AES_128_CCM, dtls.TLS_ECDHE_ECDSA_WITH_AES_128_CCM_8,
	dtls.TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256, dtls.TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384,
	dtls.TLS_PSK_WITH_AES_128_GCM_SHA256, dtls.TLS_PSK_WITH_AES_128_CCM, dtls.TLS_PSK_WITH_AES_128_CCM_8,
	dtls.TLS_PSK_WITH_AES_128_CBC_SHA256, dtls.TLS_ECDHE_PSK_WITH_AES_128_CBC_SHA256,
}

// secureSocket is the DTLS listener. It routes each datagram to its session. The library's own listener is unsuitable,
// because it opens its own socket and does not limit the number of handshakes.
type secureSocket struct {
	plugins.PacketSocket
	e           *Endpoint
	keys        *keyFile // nil without psk_file
	certName    string   // the value of peer_cert_as_username
	timeout     time.Duration
	maxSessions int // 0 means no limit
	epoch       time.Time
	unwatch     func() // removes the socket from the monitor of admissions
	resumable   sessionCache
	serving     sync.WaitGroup
	failures    loglimit.Limiter // warnings about failed handshakes

	mu          sync.Mutex // guards the fields below; no other lock is taken under it
	closed      bool
	numbers     uint64
	alive       int // the number of sessions whose goroutine is running
	established map[netip.AddrPort]*session
	handshaking map[netip.AddrPort]*session
	unproven    overload.Slots // the handshakes that have not returned their cookie yet
	proven      overload.Slots // the other handshakes
	abandoned   int64          // handshakes that were refused or evicted
	byID        map[Token]*session
}

func listenSecure(e *Endpoint, env plugins.Env, at config.Socket) (s *secureSocket, err error) {
	l, _ := env.Config.Socket(at)
	s = &secureSocket{
		e: e, certName: l.PeerCertAsUsername, timeout: l.TLS.HandshakeTimeout, maxSessions: l.MaxConnections, epoch: time.Now(),
		unproven: overload.Slots{Limit: maxHandshakes}, proven: overload.Slots{Limit: maxHandshakes, Grace: handshakeGrace},
		established: map[netip.AddrPort]*session{}, handshaking: map[netip.AddrPort]*session{}, byID: map[Token]*session{},
	}
	if name := env.Config.Path(at.Under + ".psk_file"); name != "" {
		s.keys = &keyFile{name: name, log: env.Logger}
		if err := s.keys.load(); err != nil {
			return nil, fmt.Errorf("%s.psk_file: %w", at.Under, err)
		}
	}
	// Unless DTLS was configured explicitly, a failure to open its port does not stop the gateway. EMQ X 3.0 never
	// opened that port, so existing configurations may use it for something else.
	asked := s.keys != nil || env.Config.String(at.Key) != "" || e.plain.LocalAddr() == nil
	if key := portOwner(env.Config, l.Address); key != "" && !asked {
		err = fmt.Errorf("%s uses the same port as %s", key, l.Address)
	} else if s.PacketSocket, err = env.Sockets.ListenPacket(env.Config, at); err == nil || asked {
		return s, err
	}
	env.Logger.Error("DTLS listener not started: set its key to a free address, or to off", "key", at.Key, "err", err)
	at.DTLSOf = "" // removes the default address
	s.PacketSocket, err = env.Sockets.ListenPacket(env.Config, at)
	return s, err
}

// portOwner returns the key of the gateway that is configured for the port of an address, or "" if there is none.
func portOwner(cfg *config.Config, address string) string {
	port := func(address string) string { return address[strings.LastIndexByte(address, ':')+1:] }
	for _, key := range []string{"coap.port", "lwm2m.port", "mqtt.sn.port"} {
		if _, _, known := cfg.Table().Lookup(key); known && port(address) != "0" && port(cfg.String(key)) == port(address) {
			return key
		}
	}
	return ""
}

func (s *secureSocket) now() int64 { return int64(time.Since(s.epoch)) }

// watch reports the handshakes to m until the socket is closed.
func (s *secureSocket) watch(m *overload.Monitor) {
	s.unwatch = m.Watch(&overload.Stage{Step: overload.Handshake, Name: "DTLS handshakes", Load: func() overload.Load {
		s.mu.Lock()
		defer s.mu.Unlock()
		return overload.Load{Waiting: s.unproven.Len(), Abandoned: s.abandoned}
	}})
}

// close waits until all sessions have notified their peers and ended. Their context must already be canceled.
func (s *secureSocket) close() {
	s.mu.Lock()
	s.closed = true
	s.mu.Unlock()
	s.unwatch()
	s.serving.Wait()
}

// isHandshake reports whether a datagram begins with an unencrypted handshake message of type t.
func isHandshake(b []byte, t handshake.Type) bool {
	return len(b) >= atRandom+randomSize && protocol.ContentType(b[0]) == protocol.ContentTypeHandshake &&
		b[atEpoch]|b[atEpoch+1] == 0 && handshake.Type(b[atHandshake]) == t
}

// normalizeVersions labels the ClientHello records in a datagram as DTLS 1.2. A server must accept any minor version
// there (RFC 5246, E.1), but the library knows only two, and Mbed TLS 2 can send a third. The record header is not part
// of the handshake's hash, and the version is negotiated in the message itself.
func normalizeVersions(b []byte) {
	for len(b) > atHandshake && protocol.ContentType(b[0]) == protocol.ContentTypeHandshake && b[atEpoch]|b[atEpoch+1] == 0 {
		if handshake.Type(b[atHandshake]) == handshake.TypeClientHello && b[atVersion] == protocol.Version1_2.Major {
			b[atVersion+1] = protocol.Version1_2.Minor
		}
		b = b[min(len(b), atHandshake+int(binary.BigEndian.Uint16(b[atLength:]))):]
	}
}

// receive routes a datagram to its session. An established session remains until a new handshake from its address has
// completed (RFC 6347, 4.2.8).
func (s *secureSocket) receive(ctx context.Context, d datagram) {
	from, b := d.from, d.body
	if len(b) <= atHandshake {
		s.Drop("malformed")
		return
	}
	normalizeVersions(b)
	s.mu.Lock()
	defer s.mu.Unlock()
	old, next := s.established[from], s.handshaking[from]
	switch kind, clear := protocol.ContentType(b[0]), b[atEpoch]|b[atEpoch+1] == 0; {
	case kind == protocol.ContentTypeConnectionID && len(b) > atID+len(Token{}):
		old, next = nil, s.byID[Token(b[atID:])]
	case isHandshake(b, handshake.TypeClientHello) && [5]byte(b[atSequence:]) == [5]byte{}:
		if random := [randomSize]byte(b[atRandom:]); (next == nil || next.random != random) && (old == nil || old.random != random) {
			if next = s.begin(ctx, from, random); next == nil {
				s.Drop("busy")
				return
			}
		}
		old = nil
	case clear && (next != nil || kind == protocol.ContentTypeAlert || kind == protocol.ContentTypeApplicationData):
		old = nil // an unencrypted record can be forged, so it must not reach the established session
	}
	if old == nil && next == nil {
		s.Drop("unexpected")
	}
	old.put(d)
	next.put(d)
}

// begin starts a handshake, and may evict others. It returns nil if there is no room. s.mu is held.
func (s *secureSocket) begin(ctx context.Context, from netip.AddrPort, random [randomSize]byte) *session {
	if was := s.handshaking[from]; was != nil {
		s.remove(was)
	}
	s.evict(&s.proven)
	atSessionLimit := s.maxSessions > 0 && s.alive >= s.maxSessions+3*maxHandshakes
	manyAreEnding := s.alive >= len(s.byID)+maxHandshakes
	if s.closed || s.proven.Len() >= maxHandshakes || atSessionLimit || manyAreEnding {
		s.abandoned++
		return nil
	}
	s.evict(&s.unproven)
	s.numbers++
	s.alive++
	n := newSession(s, from, random)
	n.number, n.slot.Value = s.numbers, n
	s.unproven.Take(&n.slot, s.now())
	s.handshaking[from], s.byID[n.id] = n, n
	ctx, n.cancel = context.WithCancel(ctx)
	s.serving.Go(func() {
		n.serve(ctx)
		s.mu.Lock()
		defer s.mu.Unlock()
		s.alive--
		s.remove(n)
	})
	return n
}

// evict makes room in slots, as far as their policy allows. s.mu is held.
func (s *secureSocket) evict(slots *overload.Slots) {
	for slot := slots.Evict(s.now()); slot != nil; slot = slots.Evict(s.now()) {
		s.abandoned++
		s.remove(slot.Value.(*session))
	}
}

// prove records that the peer of n has returned its cookie, which verifies its address.
func (s *secureSocket) prove(n *session) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.unproven.Release(&n.slot) {
		s.proven.Take(&n.slot, s.now())
	}
}

// releaseSlot ends the handshake phase of n. s.mu is held.
func (s *secureSocket) releaseSlot(n *session) {
	s.unproven.Release(&n.slot)
	s.proven.Release(&n.slot)
}

// establish makes n the established session of its address.
func (s *secureSocket) establish(n *session) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.handshaking[n.from] != n {
		return
	}
	// A session with a connection ID is kept, because it may belong to another device that has moved to a new address.
	if old := s.established[n.from]; old != nil && !old.usesID {
		s.remove(old)
	}
	s.releaseSlot(n)
	delete(s.handshaking, n.from)
	s.established[n.from], n.established = n, true
}

// remove ends a session without notifying its address, which may now belong to another device. s.mu is held.
func (s *secureSocket) remove(n *session) {
	n.removed.Store(true)
	n.cancel()
	s.releaseSlot(n)
	delete(s.byID, n.id)
	for _, table := range []map[netip.AddrPort]*session{s.handshaking, s.established} {
		if table[n.from] == n {
			delete(table, n.from)
		}
	}
}

// options returns the library options for a new session.
func (s *secureSocket) options(id Token) []dtls.ServerOption {
	files := s.TLS()
	options := []dtls.ServerOption{
		dtls.WithCipherSuites(suites...), dtls.WithConnectionIDGenerator(func() []byte { return id[:] }),
		dtls.WithCustomCipherSuites(func() []dtls.CipherSuite { return []dtls.CipherSuite{new(ecdsaCBC)} }),
		dtls.WithLoggerFactory(&logging.DefaultLoggerFactory{Writer: io.Discard}),
	}
	if all := files.Certificates; len(all) > 0 {
		// The library chooses a certificate by server name, but the cipher suite by the key type of the first one.
		options = append(options, dtls.WithCertificates(slices.DeleteFunc(slices.Clone(all), func(c tls.Certificate) bool {
			return reflect.TypeOf(c.PrivateKey) != reflect.TypeOf(all[0].PrivateKey)
		})...))
	}
	switch files.ClientAuth {
	case tls.VerifyClientCertIfGiven:
		options = append(options, dtls.WithClientAuth(dtls.VerifyClientCertIfGiven), dtls.WithClientCAs(files.ClientCAs))
	case tls.RequireAndVerifyClientCert:
		options = append(options, dtls.WithClientAuth(dtls.RequireAndVerifyClientCert), dtls.WithClientCAs(files.ClientCAs))
	}
	if s.keys != nil {
		options = append(options, dtls.WithPSK(s.keys.key), dtls.WithSessionStore(&s.resumable))
	}
	return options
}
