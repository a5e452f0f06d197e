package coapnet

import (
	"math/rand/v2"
	"net/netip"
	"time"

	"github.com/plgd-dev/go-coap/v3/message"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/plugins"
)

// Peer is an address that datagrams come from, or a session of DTLS. Who keeps one beyond the call that gave it holds it.
//
// Anybody can write any address on a datagram. So until a peer has shown that it hears us, by the id of a message that it
// acknowledges or resets, it gets three quarters of the bytes that it has sent, and what the allowance has. Beyond that it
// is pinged first.
type Peer struct {
	e        *Endpoint
	session  *session // nil without DTLS
	addr     netip.AddrPort
	then     []func() // when it is proven
	holds    int32
	clients  int32
	credit   int32  // bytes
	borrowed int32  // bytes of the allowance
	id       uint16 // of the last message
	ping     uint16 // id of pings
	proven   bool
	guessed  bool // it has acknowledged what was never sent: ids that are known by now prove nothing
}

// peer finds or makes the peer of an address without DTLS.
func (e *Endpoint) peer(addr netip.AddrPort) *Peer {
	if p := e.held[addr]; p != nil {
		return p
	}
	p, ok := e.unknownPeers.get(addr)
	if !ok {
		p = &Peer{e: e, addr: addr}
		p.randomizeIDs()
	}
	e.unknownPeers.put(addr, p, 0)
	return p
}

// randomizeIDs chooses ids that nobody knows (RFC 7252, 4.4).
func (p *Peer) randomizeIDs() {
	p.ping, p.guessed = uint16(rand.Uint32()), false
	p.id = p.ping
}

// nextID gives an id for a message.
func (p *Peer) nextID() int32 {
	p.id++
	return int32(p.id)
}

// Hold keeps p the peer of its address until Release, and returns it.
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

// Addr is where it was heard last.
func (p *Peer) Addr() netip.AddrPort { return p.addr }

// HasClient reports whether a device is there that is logged in.
func (p *Peer) HasClient() bool { return p.clients > 0 }

// Identity is what DTLS has proven of a peer. Only a peer with the same one may take the place of another.
type Identity struct {
	Secure bool
	Name   string // of its pre-shared key, or the common name of its certificate; "" with neither
}

// Identity says who it is.
func (p *Peer) Identity() Identity {
	if cert := p.cert(); cert != nil {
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

// Drop counts something of the peer, or for it, that was not taken.
func (p *Peer) Drop(reason string) { p.socket().Drop(reason) }

// addCredit notes that so many bytes have come.
func (p *Peer) addCredit(n int) { p.credit = min(p.credit+int32(n*3/4), 1<<30) }

// write sends a datagram, unless that would be too much for an address that is not proven. One that the system does not
// take is lost as any other.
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
	_, _ = p.e.plain.WriteToUDPAddrPort(datagram, p.addr)
	return true
}

// answer sends what the peer asks for again if it does not come.
func (p *Peer) answer(datagram []byte) {
	if !p.write(datagram) {
		p.challenge(func() { p.write(datagram) })
	}
}

// reset refuses a message.
func (p *Peer) reset(m *Message) {
	if !p.write(empty(message.Reset, m.MessageID)) {
		p.Drop("unproven")
	}
}

// challenge pings the peer, and calls then when it has answered. Only the last two are kept: what is sent is sent again.
func (p *Peer) challenge(then func()) {
	p.Drop("unproven")
	if p.guessed {
		p.randomizeIDs()
	}
	if p.write(empty(message.Confirmable, int32(p.ping))) {
		p.then = append([]func(){then}, p.then[:min(len(p.then), 1)]...)
	}
}

// prove notes that the peer has named the id of a message.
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

// The allowance, bytes: at once, in a second, and what a datagram counts at least.
const (
	allowanceBurst = 16 << 10
	allowanceRate  = 1 << 10
	minLoan        = 32
)

// allowance is what all peers that are not proven may get beyond their credit. So on a quiet network nobody is pinged.
type allowance struct{ repaid time.Time } // when all of it is there again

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
