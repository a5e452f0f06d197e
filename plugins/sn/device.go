package sn

import (
	"cmp"
	"math"
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/plugins"
)

// state is that of a device [6.14].
type state byte

const (
	connecting state = iota // the engine has not answered
	active
	asleep
	awake // it fetches what has waited
	ended
)

// device is one connection: an address on one side, a client of the engine on the other.
type device struct {
	g        *gateway
	addr     netip.AddrPort
	client   *plugins.Client
	clientID string
	woken    atomic.Bool // it is in gateway.woken

	state      state
	persistent bool              // its session outlives it
	reason     packet.ReasonCode // why the engine has ended it
	sleep      uint16            // seconds
	hello      message           // its last CONNECT
	lastSetup  message           // what CONNACK answers, until the device says something else
	previous   *device           // while connecting: who has the client id

	will       will
	willStale  bool // the engine has another one
	successors int  // see suspendWill

	proof    proof
	topics   topics
	inbox    queue[message] // from the device, while the engine holds the client
	requests []request
	answered int64 // requests so far
	history  history
	outbox   queue[delivery]
	exchange *exchange // about the first of outbox; nil: none is open

	timer *time.Timer // nil unless something is waited for
	due   time.Time   // of timer
}

// receive takes a message of the device.
func (d *device) receive(m message) {
	if d.inbox.bytes+m.size() > maxInboxBytes {
		d.reject(m, congestion, dropCongestion)
		return
	}
	d.inbox.push(m)
	d.serve()
}

// serve does what can be done for the device now.
func (d *device) serve() {
	for range maxTurn {
		if d.state == ended {
			return
		}
		d.syncWill()
		if d.step() {
			continue
		}
		switch {
		case d.client.Closed():
			d.disconnectDevice()
		case d.exchange != nil && d.overdue():
			d.retry()
		case d.state == awake && d.outbox.empty():
			d.finishWakeup()
		}
		return
	}
	d.wake()
}

// step does one thing, and reports whether there was one.
func (d *device) step() bool {
	if d.outboxFull() && d.exchange != nil && d.state != asleep {
		// A slow device slows the engine down. But if the engine does not listen, it may be waiting to be heard.
		return d.handleDeviceMessage() || !d.inbox.empty() && d.handleEnginePacket()
	}
	return d.deliver() || d.handleEnginePacket() || d.handleDeviceMessage()
}

// handleEnginePacket handles a packet of the engine, if there is one.
func (d *device) handleEnginePacket() bool {
	switch p := d.client.Next().(type) {
	case nil:
		return false
	case *packet.Connack:
		d.handleConnack(p)
	case *packet.Publish:
		m := message{kind: publish, dup: p.Dup, qos: p.QoS, retain: p.Retain, id: p.PacketID, data: string(p.Payload)}
		d.enqueue(delivery{message: m, topic: string(p.Topic)})
	case *packet.Ack:
		if p.Kind == packet.TypePubrel {
			d.enqueue(delivery{message: message{kind: pubrel, qos: 2, id: p.PacketID}})
		} else {
			d.answer(p.Kind, p.PacketID, p.Code)
		}
	case *packet.Suback:
		d.answer(packet.TypeSuback, p.PacketID, p.Codes[0])
	case *packet.Unsuback:
		d.answer(packet.TypeUnsuback, p.PacketID, p.Codes[0])
	case *packet.Disconnect:
		d.reason = p.Code
		d.disconnectDevice()
	}
	return true
}

// handleDeviceMessage handles a message of the device, if there is one and the engine listens. Each handler may then give the
// engine one packet: only a packet makes it hold a client.
func (d *device) handleDeviceMessage() bool {
	if d.inbox.empty() || d.state == connecting || !d.renewKeepAlive() {
		return false
	}
	d.lastSetup, d.proof.asked = message{}, false
	switch m := d.inbox.take(0); m.kind {
	case connect:
		d.resume(m)
	case register:
		d.register(m)
	case publish:
		d.publish(m)
	case pubrel:
		d.release(m)
	case subscribe, unsubscribe:
		d.subscribe(m)
	case regack, puback, pubrec, pubcomp:
		d.acknowledged(m)
	case willTopicUpd, willMsgUpd:
		d.updateWill(m)
	case pingreq:
		d.ping(m)
	case disconnect:
		d.disconnect(m)
	default:
		d.g.sock.Drop(dropUnexpected)
	}
	return true
}

// keepAlive is how long the device may be silent, in seconds. Over UDP nothing else would ever end a connection, so
// none means the longest.
func (d *device) keepAlive() uint16 {
	if d.sleeps() {
		return d.sleep
	}
	return cmp.Or(d.hello.duration, math.MaxUint16)
}

// renewKeepAlive begins the keep alive anew, and reports whether the engine listens.
func (d *device) renewKeepAlive() bool { return d.client.SetKeepAlive(d.keepAlive()) == nil }

// sendToEngine reports whether the engine has taken p. If not, it wakes the device when it listens again or has ended it.
func (d *device) sendToEngine(p packet.Packet) bool { return d.client.Send(p) == nil }

func (d *device) send(m message) {
	if d.addr != courierAddr {
		d.g.send(d.addr, m)
	}
}

func (d *device) startTimer(wait time.Duration) {
	d.stopTimer()
	d.due = time.Now().Add(wait)
	d.timer = time.AfterFunc(wait, d.wake)
}

func (d *device) stopTimer() {
	if d.timer != nil {
		d.timer.Stop()
		d.timer = nil
	}
}

func (d *device) overdue() bool { return d.timer != nil && !time.Now().Before(d.due) }

// disconnectDevice ends the connection and tells the device so.
func (d *device) disconnectDevice() {
	last := message{kind: disconnect}
	if d.state == connecting {
		last = message{kind: connack, code: congestion} // as EMQ, whatever the reason
		d.g.sock.Drop(dropRefused)
	}
	d.end()
	d.send(last)
}

// end forgets the device. The engine publishes its will, unless it was told of a DISCONNECT.
func (d *device) end() {
	g := d.g
	if g.courier.device == d {
		g.courier.ended(g.env.Node, d.reason)
	} else {
		delete(g.devices, d.addr)
	}
	if g.byID[d.clientID] == d {
		delete(g.byID, d.clientID)
	}
	for range d.inbox.items {
		g.sock.Drop(dropNotConnected)
	}
	d.state = ended
	d.stopTimer()
	d.releasePrevious()
	d.client.Close()
}
