package coapnet

import (
	"container/list"
	"math/rand/v2"
	"net/netip"
	"time"

	"github.com/plgd-dev/go-coap/v3/message"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/plugins"
)

// Peer is a remote UDP address or a DTLS session. Code that keeps a Peer beyond the current callback must call Hold.
//
// A source address can be spoofed, so the gateway limits amplification. A peer is proven once it has acknowledged or
// reset a message with the right ID. Until then, it is sent at most three quarters of the bytes that it has sent, plus
// what the shared allowance permits. Beyond that, it must first answer a ping.
type Peer struct {
	e        *Endpoint
	session  *session // nil without DTLS
	addr     netip.AddrPort
	local    netip.Addr // the gateway's address to which the peer sends
	clients  list.List  // the clients whose latest address this is
	then     []func()   // called once the peer is proven
	holds    int32
	credit   int32  // bytes that may be sent while the peer is unproven
	borrowed int32  // bytes taken from the allowance
	id       uint16 // the ID of the last message sent
	ping     uint16 // the message ID of pings
	proven   bool
	guessed  bool // the current IDs prove nothing: the peer has acknowledged an unsent ID, or another address knows one
}

// peer returns the Peer for a plain UDP address, and creates it if necessary.
func (e *Endpoint) peer(addr netip.AddrPort, local netip.Addr) *Peer {
	if p := e.held[addr]; p != nil {
		p.local = local
		return p
	}
	p, ok := e.unknownPeers.get(addr)
	if !ok {
		p = &Peer{e: e, addr: addr}
		p.randomizeIDs()
	}
	p.local = local
	e.unknownPeers.put(addr, p, 0)
	return p
}

// randomizeIDs picks an unpredictable starting message ID (RFC 7252, 4.4).
func (p *Peer) randomizeIDs() {
	p.ping, p.guessed = uint16(rand.Uint32()), false
	p.id = p.ping
}

// nextID returns the ID for the next message.
func (p *Peer) nextID() int32 {
	p.id++
	return int32(p.id)
}

// Hold protects p from eviction until Release is called, and returns p.
func (p *Peer) Hold() *Peer {
	if p.holds++; p.holds == 1 && p.session == nil {
		p.e.held[p.addr] = p
	}
	return p
}

// Release undoes a Hold.
func (p *Peer) Release() {
	if p.holds--; p.holds == 0 && p.session == nil {
		delete(p.e.held, p.addr)
		p.e.unknownPeers.put(p.addr, p, 0)
	}
}

// Addr returns the peer's latest address.
func (p *Peer) Addr() netip.AddrPort { return p.addr }

// Client returns the logged-in client that uses this peer. It returns nil if there is none or more than one.
func (p *Peer) Client() *Client {
	if p.clients.Len() != 1 {
		return nil
	}
	return p.clients.Front().Value.(*Client)
}

// Identity is what DTLS has authenticated about a peer. A peer may replace another only if their identities are equal.
type Identity struct {
	Secure bool
	Name   string // the PSK identity or the certificate's common name, or the alternative name that the listener selects; may be empty
}

// Identity returns the peer's authenticated identity.
func (p *Peer) Identity() Identity {
	if cert := p.cert(); cert != nil {
		if name, isSelected := cert.AltNames.Get(p.session.socket.certName); isSelected {
			return Identity{true, name}
		}
		return Identity{true, cert.CommonName}
	}
	return Identity{Secure: p.session != nil}
}

func (p *Peer) cert() *engine.PeerCert {
	if p.session == nil {
		return nil
	}
	return p.session.cert
}

func (p *Peer) socket() plugins.PacketSocket {
	if p.session != nil {
		return p.e.secure
	}
	return p.e.plain
}

// Drop counts a discarded message from or for the peer.
func (p *Peer) Drop(reason string) { p.socket().Drop(reason) }

// addCredit credits the peer for n received bytes.
func (p *Peer) addCredit(n int) { p.credit = min(p.credit+int32(n*3/4), 1<<30) }

// write sends a datagram. It returns false if that would exceed the amplification limit of an unproven peer. A write
// error is ignored, like any lost datagram.
func (p *Peer) write(datagram []byte) bool {
	if p.session != nil {
		_, _ = p.session.conn.Write(datagram)
		return true
	}
	if size := int32(len(datagram)); !p.proven {
		if lack := size - p.credit; lack > 0 {
			loan := max(lack, minLoan)
			if !p.e.spare.take(loan) {
				return false
			}
			p.borrowed = min(p.borrowed+loan, allowanceBurst)
		}
		p.credit = max(p.credit-size, 0)
	}
	_ = p.e.plain.WriteDatagram(datagram, p.addr, p.local)
	return true
}

// answer sends a datagram that needs no retransmission, because the peer repeats its request if the datagram is lost.
func (p *Peer) answer(datagram []byte) {
	if !p.write(datagram) {
		p.challenge(func() { p.write(datagram) })
	}
}

// reset rejects a message with a Reset.
func (p *Peer) reset(m *Message) {
	if !p.write(empty(message.Reset, m.MessageID)) {
		p.Drop("unproven")
	}
}

// challenge pings the peer and calls then when it answers. Only the last two callbacks are kept; retransmissions make
// up for the others.
func (p *Peer) challenge(then func()) {
	p.Drop("unproven")
	if p.guessed {
		p.randomizeIDs()
	}
	if p.write(empty(message.Confirmable, int32(p.ping))) {
		p.then = append([]func(){then}, p.then[:min(len(p.then), 1)]...)
	}
}

// prove marks the peer as proven after it has echoed a message ID.
func (p *Peer) prove() {
	if p.proven || p.guessed {
		return
	}
	p.e.spare.giveBack(p.borrowed)
	then := p.then
	p.proven, p.then = true, nil
	for i := range then {
		then[len(then)-1-i]()
	}
}

// The allowance in bytes: its burst size, its refill rate per second, and the minimum charge per datagram.
const (
	allowanceBurst = 16 << 10
	allowanceRate  = 1 << 10
	minLoan        = 32
)

// allowance is a token bucket that all unproven peers share for bytes beyond their credit. On a quiet network it is
// never empty, so no peer is pinged.
type allowance struct{ repaid time.Time } // when the bucket is full again

func (a *allowance) take(n int32) bool {
	debt := max(time.Until(a.repaid), 0) + time.Duration(n)*time.Second/allowanceRate
	if debt > allowanceBurst*time.Second/allowanceRate {
		return false
	}
	a.repaid = time.Now().Add(debt)
	return true
}

func (a *allowance) giveBack(n int32) {
	a.repaid = a.repaid.Add(-time.Duration(n) * time.Second / allowanceRate)
}
