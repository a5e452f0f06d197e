// Package coapnet is what the gateways coap and lwm2m share: the message layer of CoAP over UDP and DTLS (RFC 7252),
// block-wise transfer (RFC 7959), and the client of the engine that stands for a device.
//
// An Endpoint has one lock. Every function that it is given runs under it, and none may wait; all methods but Listen and
// Close are called from such functions. So a gateway needs no lock of its own, and a device no goroutine.
package coapnet

import (
	"bytes"
	"context"
	"errors"
	"hash/maphash"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/plgd-dev/go-coap/v3/message"
	"github.com/plgd-dev/go-coap/v3/message/codes"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/plugins"
)

// The parameters of transmission (RFC 7252, 4.8).
const (
	ackTimeout       = 2 * time.Second
	maxRetransmit    = 4
	processingDelay  = time.Second // a response that takes longer is a message of its own
	exchangeLifetime = 247 * time.Second
	// MaxTransmitWait is how long a confirmable message is tried at most.
	MaxTransmitWait = 93 * time.Second
)

// Endpoint is the two addresses of a gateway, with all that is in progress at them.
type Endpoint struct {
	engine    *engine.Engine
	log       *slog.Logger
	handle    func(*Request)
	plain     plugins.PacketSocket
	secure    *secureSocket
	maxBody   int
	maxQueued int64
	seed      maphash.Seed
	cancel    context.CancelFunc
	running   sync.WaitGroup

	postMu sync.Mutex // a leaf: the engine calls with its locks held
	posted []func()   // under postMu
	signal chan struct{}

	mu           sync.Mutex // guards all below, and every Peer, Request, Transmission, Call and Client
	closed       bool
	held         map[netip.AddrPort]*Peer
	unknownPeers recent[netip.AddrPort, *Peer]
	answers      recent[exchange, []byte] // nil: there is none yet, or none to repeat
	uploads      recent[exchange, []byte]
	waiting      int   // bytes of requests without a response, and of responses without an acknowledgement
	queued       int64 // bytes that wait for devices
	spare        allowance
	sent         map[transmissionKey]*Transmission
	calls        map[Token]*Call
	observers    map[Token]observer
	clients      map[*Client]struct{}
}

// Listen opens the addresses of a gateway. handle gets each request once, with its whole body, and has it answered, now or
// later.
func (e *Endpoint) Listen(env plugins.Env, a Addresses, handle func(*Request)) (err error) {
	e.engine, e.log, e.handle, e.seed = env.Engine, env.Logger, handle, maphash.MakeSeed()
	e.maxBody, e.maxQueued = int(env.Config.Bytes(a.Plugin+".max_body")), env.Config.Bytes(a.Plugin+".max_queued")
	e.signal, e.held, e.sent = make(chan struct{}, 1), map[netip.AddrPort]*Peer{}, map[transmissionKey]*Transmission{}
	e.calls, e.observers, e.clients = map[Token]*Call{}, map[Token]observer{}, map[*Client]struct{}{}
	e.unknownPeers.budget, e.answers.budget, e.uploads.budget = 4<<20, 32<<20, max(16<<20, 2*e.maxBody)
	if e.plain, err = env.Sockets.ListenPacket(env.Config, a.plain()); err != nil {
		return err
	}
	if e.secure, err = listenSecure(e, env, a.secure()); err != nil {
		return errors.Join(err, e.plain.Close())
	}
	ctx, cancel := context.WithCancel(context.Background())
	e.cancel = cancel
	e.running.Go(func() { e.run(ctx) })
	e.running.Go(func() { read(e.secure, func(from netip.AddrPort, b []byte) { e.secure.receive(ctx, from, b) }) })
	e.running.Go(func() {
		read(e.plain, func(from netip.AddrPort, b []byte) { e.do(func() { e.receive(e.peer(from), b) }) })
	})
	return nil
}

// Close ends all clients, and closes the addresses.
func (e *Endpoint) Close() error {
	e.do(func() {
		for c := range e.clients {
			c.Close()
		}
		e.closed = true
	})
	e.cancel()
	e.secure.close()
	err := errors.Join(e.plain.Close(), e.secure.Close())
	e.running.Wait()
	return err
}

// read gives a copy of each datagram to take, until the address is closed.
func read(s plugins.PacketSocket, take func(netip.AddrPort, []byte)) {
	buf := make([]byte, 1<<16)
	for {
		n, from, err := s.ReadFromUDPAddrPort(buf)
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err == nil { // others are about an earlier datagram that has not arrived
			take(from, bytes.Clone(buf[:n]))
		}
	}
}

// run does what is posted, and forgets what is old.
func (e *Endpoint) run(ctx context.Context) {
	tick := time.NewTicker(exchangeLifetime)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-e.signal:
			e.do(func() {})
		case <-tick.C:
			e.do(func() {
				e.unknownPeers.age()
				e.answers.age()
				e.uploads.age()
			})
		}
	}
}

// do runs f under the lock, and then what was posted.
func (e *Endpoint) do(f func()) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.closed {
		return
	}
	f()
	e.postMu.Lock()
	posted := e.posted
	e.posted = nil
	e.postMu.Unlock()
	for _, f := range posted {
		f()
	}
}

// post has f run under the lock soon. It may be called from anywhere.
func (e *Endpoint) post(f func()) {
	e.postMu.Lock()
	e.posted = append(e.posted, f)
	e.postMu.Unlock()
	select {
	case e.signal <- struct{}{}:
	default: // run is told
	}
}

// Timer calls a function later.
type Timer struct {
	timer   *time.Timer
	stopped bool
}

// After calls f when d has passed.
func (e *Endpoint) After(d time.Duration, f func()) *Timer {
	t := new(Timer)
	t.timer = time.AfterFunc(d, func() {
		e.do(func() {
			if !t.stopped {
				f()
			}
		})
	})
	return t
}

// Stop makes sure that the function is not called any more. t may be nil.
func (t *Timer) Stop() {
	if t != nil {
		t.stopped = true
		t.timer.Stop()
	}
}

// exchange names a message of a peer, or the blocks of one request.
type exchange struct {
	addr   netip.AddrPort
	secure uint64 // number of the session of DTLS
	digest uint64
}

func (e *Endpoint) exchange(p *Peer, text []byte) exchange {
	x := exchange{addr: p.addr, digest: maphash.Bytes(e.seed, text)}
	if p.session != nil {
		x.addr, x.secure = netip.AddrPort{}, p.session.number
	}
	return x
}

// receive handles a datagram.
func (e *Endpoint) receive(p *Peer, datagram []byte) {
	p.addCredit(len(datagram))
	if len(datagram) < 4 || datagram[0]>>6 != 1 { // RFC 7252, 3
		p.Drop("malformed")
		return
	}
	m, err := Decode(datagram)
	class := m.Code >> 5
	switch {
	case err != nil, m.Code == codes.Empty && len(datagram) > 4, class == 1, class > 5:
		p.Drop("malformed")
		if m.Type == message.Confirmable {
			p.reset(m)
		}
	case m.Type == message.Acknowledgement, m.Type == message.Reset:
		e.confirmed(p, m)
	case m.Code == codes.Empty:
		if m.Type == message.Confirmable { // a ping
			p.reset(m)
		}
	default:
		// The whole datagram says what a duplicate is: a device that is reset begins with the same ids again.
		x := e.exchange(p, datagram)
		if answer, seen := e.answers.get(x); seen {
			if answer != nil {
				p.answer(answer)
			}
		} else if class == 0 {
			e.request(&Request{Message: m, Peer: p, exchange: x}, len(datagram))
		} else {
			e.response(p, m, x)
		}
	}
}

// empty makes an acknowledgement, a reset or a ping.
func empty(t message.Type, id int32) []byte { return (&Message{Type: t, MessageID: id}).Encode() }
