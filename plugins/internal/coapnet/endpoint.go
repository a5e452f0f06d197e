// Package coapnet holds what the coap and lwm2m gateways share: the CoAP message layer over UDP and DTLS (RFC 7252),
// block-wise transfer (RFC 7959), and the engine client that represents a device.
//
// An [Endpoint] has a single lock. Every callback runs under that lock and must not block. All methods except Listen
// and Close must be called from such callbacks. A gateway therefore needs no lock of its own, and a device needs no
// goroutine.
//
// Most of its tests go through the gateways, in plugins/coap and plugins/lwm2m.
package coapnet

import (
	"bytes"
	"context"
	"errors"
	"hash/maphash"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/plgd-dev/go-coap/v3/message"
	"github.com/plgd-dev/go-coap/v3/message/codes"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/plugins"
)

// The transmission parameters (RFC 7252, 4.8).
const (
	ackTimeout       = 2 * time.Second
	maxRetransmit    = 4
	processingDelay  = time.Second // a slower response is sent separately from the acknowledgment
	exchangeLifetime = 247 * time.Second
	// MaxTransmitWait is the maximum time that a sender waits for the acknowledgment of a confirmable message.
	MaxTransmitWait = 93 * time.Second
)

// Endpoint holds the UDP and DTLS listeners of a gateway, and all exchanges in progress on them.
type Endpoint struct {
	// Pinged, if set before Listen, is called for each ping.
	Pinged func(*Peer)

	engine    *engine.Engine
	log       *slog.Logger
	handle    func(*Request)
	plain     plugins.PacketSocket
	secure    *secureSocket
	maxBody   int
	maxQueued int64
	onlyQoS0  bool // as in the emulated release
	seed      maphash.Seed
	cancel    context.CancelFunc
	running   sync.WaitGroup

	postMu sync.Mutex // no other lock is taken under it, because the engine calls post with its own locks held
	posted []func()   // guarded by postMu
	signal chan struct{}

	mu           sync.Mutex // guards the fields below, and every Peer, Request, Transmission, Call and Client
	closed       bool
	held         map[netip.AddrPort]*Peer
	unknownPeers recent[netip.AddrPort, *Peer]
	answers      recent[exchange, []byte] // responses to repeat for duplicates; nil if there is none to send
	uploads      recent[exchange, upload]
	waiting      int   // bytes of unanswered requests and unacknowledged responses
	queued       int64 // bytes queued for all devices
	spare        allowance
	sent         map[transmissionKey]*Transmission
	calls        map[Token]*Call
	observers    map[Token]observer
	clients      map[*Client]struct{}
}

// Listen opens a gateway's listeners. handle is called once for each request, after deduplication and block-wise
// reassembly. It must answer the request, immediately or later.
func (e *Endpoint) Listen(env plugins.Env, a Addresses, handle func(*Request)) (err error) {
	e.engine, e.log, e.handle, e.seed = env.Engine, env.Logger, handle, maphash.MakeSeed()
	e.maxBody, e.maxQueued = env.Config.Size(a.Plugin+".max_body"), env.Config.Bytes(a.Plugin+".max_queued")
	e.onlyQoS0 = slices.Contains([]config.Release{config.Release2, config.Release3, config.Release4}, config.Release(env.Config.String("compat.release")))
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
	e.secure.watch(env.Engine.Admission().Monitor())
	e.running.Go(func() { read(e.secure, func(d datagram) { e.secure.receive(ctx, d) }) })
	e.running.Go(func() {
		read(e.plain, func(d datagram) { e.do(func() { e.receive(e.peer(d.from, d.local), d.body) }) })
	})
	return nil
}

// Close disconnects all clients and closes the listeners.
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

type datagram struct {
	from  netip.AddrPort
	local netip.Addr // the address at which it arrived
	body  []byte
}

// read passes a copy of each datagram to take until the socket is closed.
func read(s plugins.PacketSocket, take func(datagram)) {
	buf := make([]byte, 1<<16)
	for {
		n, from, local, err := s.ReadDatagram(buf)
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err == nil { // other errors report that an earlier datagram was not delivered
			take(datagram{from, local, bytes.Clone(buf[:n])})
		}
	}
}

// run executes posted functions and expires old table entries.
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

// do runs f under the lock, followed by the posted functions.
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

// post schedules f to run under the lock. It may be called from any goroutine.
func (e *Endpoint) post(f func()) {
	e.postMu.Lock()
	e.posted = append(e.posted, f)
	e.postMu.Unlock()
	select {
	case e.signal <- struct{}{}:
	default: // a signal is already pending
	}
}

// Timer is a pending call of a function under the Endpoint's lock.
type Timer struct {
	timer   *time.Timer
	stopped bool
}

// After calls f under the lock when d has passed.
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

// Stop guarantees that the function will not be called. t may be nil.
func (t *Timer) Stop() {
	if t != nil {
		t.stopped = true
		t.timer.Stop()
	}
}

// exchange identifies a message from a peer, or the blocks of one request.
type exchange struct {
	addr   netip.AddrPort
	secure uint64 // the number of the DTLS session, or 0
	digest uint64
}

func (e *Endpoint) exchange(p *Peer, text []byte) exchange {
	x := exchange{addr: p.addr, digest: maphash.Bytes(e.seed, text)}
	if p.session != nil {
		x.addr, x.secure = netip.AddrPort{}, p.session.number
	}
	return x
}

// IsConfirmed reports whether the value in m is published with QoS 1, and confirmed only after the engine has accepted it.
func (e *Endpoint) IsConfirmed(m *Message) bool { return m.Type == message.Confirmable && e.UsesQoS1() }

// UsesQoS1 is false while the node emulates a release whose gateways publish everything with QoS 0.
func (e *Endpoint) UsesQoS1() bool { return !e.onlyQoS0 }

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
			if e.Pinged != nil {
				e.Pinged(p)
			}
		}
	default:
		// Duplicates are detected by the whole datagram, not by the message ID, because a rebooted device reuses its
		// IDs.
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

// empty encodes an empty message: an acknowledgment, a reset or a ping.
func empty(t message.Type, id int32) []byte { return (&Message{Type: t, MessageID: id}).Encode() }
