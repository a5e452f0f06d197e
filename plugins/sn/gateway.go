package sn

import (
	"bytes"
	"errors"
	"math"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/plugins"
)

// gateway serves one address. What changes in it and in its devices belongs to the goroutine of run, but for woken.
type gateway struct {
	*settings
	env   plugins.Env
	sock  plugins.PacketSocket
	local netip.AddrPort
	in    chan datagram // when it is full, datagrams wait in the buffer of the system
	out   []byte        // the last datagram that was sent

	devices       map[netip.AddrPort]*device
	byID          map[string]*device // those that were let in
	willExchanges bounded[netip.AddrPort, willExchange]
	wills         bounded[string, will] // of sessions that last, by client id
	courier       courier

	searches      int // since searchesSince
	searchesSince time.Time

	more            chan struct{} // token: woken has somebody
	mu              sync.Mutex
	woken           []*device // under mu; each once
	allowanceFullAt time.Time // when the allowance for devices without a proof is whole again
}

type datagram struct {
	from netip.AddrPort
	body []byte
}

func newGateway(env plugins.Env, s *settings, sock plugins.PacketSocket) *gateway {
	return &gateway{
		settings: s, env: env, sock: sock, in: make(chan datagram, 64), more: make(chan struct{}, 1),
		devices: map[netip.AddrPort]*device{}, byID: map[string]*device{}, courier: courier{clientID: courierID},
		willExchanges: newBounded[netip.AddrPort, willExchange](maxWillExchangeBytes, func() { sock.Drop(dropDialogues) }),
		wills:         newBounded[string, will](maxWillBytes, func() { sock.Drop(dropWills) }),
	}
}

// read passes datagrams to run.
func (g *gateway) read(stop <-chan struct{}) {
	buf := make([]byte, math.MaxUint16)
	for {
		n, from, err := g.sock.ReadFromUDPAddrPort(buf)
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil { // some systems report here that an earlier datagram did not arrive
			g.env.Logger.Debug("cannot read a datagram", "listener", socket.Protocol, "err", err)
			continue
		}
		select {
		case g.in <- datagram{from, bytes.Clone(buf[:n])}:
		case <-stop:
			return
		}
	}
}

// run serves all devices until stop, then ends them and the address.
func (g *gateway) run(stop <-chan struct{}) {
	defer g.sock.Close()
	for {
		select {
		case in := <-g.in:
			g.receive(in.from, in.body)
		case <-g.more:
			g.mu.Lock()
			woken := g.woken
			g.woken = nil
			g.mu.Unlock()
			for _, d := range woken {
				d.woken.Store(false)
				d.serve()
			}
		case <-stop:
			for _, d := range g.devices {
				d.disconnectDevice()
			}
			return
		}
	}
}

// wake has run serve the device soon. The engine and timers call it, on any goroutine.
func (d *device) wake() {
	if d.woken.Swap(true) {
		return
	}
	d.g.mu.Lock()
	d.g.woken = append(d.g.woken, d)
	d.g.mu.Unlock()
	select {
	case d.g.more <- struct{}{}:
	default: // there is one
	}
}

// receive handles a datagram.
func (g *gateway) receive(from netip.AddrPort, body []byte) {
	m, err := v12.decode(body)
	switch d := g.devices[from]; {
	case err != nil:
		g.sock.Drop(dropMalformed)
	case m.kind == advertise || m.kind == gwInfo: // broadcasts for devices, ours among them
	case m.kind == searchGW:
		g.search(from)
	case m.kind == connect:
		g.connect(from, m)
	case m.kind == willTopic || m.kind == willMsg:
		g.continueWillExchange(from, m)
	case m.kind == publish && m.qos == qosMinusOne && !g.qosMinusOne:
		g.sock.Drop(dropQoSMinusOne)
	case d != nil:
		d.receive(m)
	case m.kind == publish && m.qos == qosMinusOne:
		g.publishUnconnected(from, m)
	default:
		g.sock.Drop(dropNotConnected)
	}
}

func (g *gateway) send(to netip.AddrPort, m message) {
	g.out = v12.append(g.out[:0], m)
	g.write(to, g.out)
}

// write may be called on any goroutine. A datagram that cannot be sent is like one that is lost.
func (g *gateway) write(to netip.AddrPort, b []byte) {
	if _, err := g.sock.WriteToUDPAddrPort(b, to); err != nil {
		g.sock.Drop(dropUnsent)
	}
}
