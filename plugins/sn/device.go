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

// state is the state of a device [6.14].
type state byte

const (
	connecting state = iota // waiting for the engine's CONNACK
	active
	asleep
	awake // fetching its buffered messages
	ended
)

// device is one connection. It links a UDP address to a client of the engine.
type device struct {
	g        *gateway
	addr     netip.AddrPort // the zero value if another device has taken the address over
	local    netip.Addr     // the gateway's address to which the device sends
	client   *plugins.Client
	clientID string
	woken    atomic.Bool // the device is in gateway.woken

	state      state
	persistent bool              // it has a persistent session
	reason     packet.ReasonCode // why the engine closed the connection
	sleep      uint16            // the sleep duration in seconds
	hello      message           // its latest CONNECT
	lastSetup  message           // the message that the CONNACK answers; cleared when the device sends another
	previous   *device           // while connecting, the existing connection with the same client ID

	will       will
	willStale  bool   // the engine's copy of the will is out of date
	successors int    // see suspendWill
	willDelay  uint32 // seconds; see coverSleep

	proof    proof
	topics   topics
	inbox    queue[message] // messages from the device that the engine cannot accept yet
	requests []request
	answered int64 // the number of requests answered so far
	history  history
	outbox   queue[delivery]
	exchange *exchange // the open exchange for the first outbox entry, or nil

	timer *time.Timer // nil unless a timeout is pending
	due   time.Time   // when timer fires
}

// receive queues a message from the device and processes it if possible.
func (d *device) receive(m message) {
	if d.inbox.bytes+m.size() > maxInboxBytes {
		d.reject(m, congestion, dropCongestion)
		return
	}
	d.inbox.push(m)
	d.serve()
}

// serve does all work for the device that is possible without blocking.
func (d *device) serve() {
	defer func() { d.client.SetBacklog(!d.inbox.empty()) }()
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

// step processes one packet or message, and reports whether there was one.
func (d *device) step() bool {
	if d.outboxFull() && d.exchange != nil && d.state != asleep {
		// Stop reading from the engine, so that a slow device causes back-pressure. The exception is an engine that
		// accepts no input: it may be waiting for its output to be read.
		return d.handleDeviceMessage() || !d.inbox.empty() && d.handleEnginePacket()
	}
	return d.deliver() || d.handleEnginePacket() || d.handleDeviceMessage()
}

// handleEnginePacket handles one packet from the engine, and reports whether there was one.
func (d *device) handleEnginePacket() bool {
	switch p := d.client.Next().(type) {
	case nil:
		return false
	case *packet.Connack:
		d.handleConnack(p)
	case *packet.Publish:
		m := message{kind: publish, dup: p.Dup, qos: p.QoS, retain: p.Retain, id: p.PacketID, data: string(p.Payload)}
		d.enqueue(delivery{message: m, topic: string(p.Topic), expiry: plugins.ExpiryOf(p)})
	case *packet.Ack:
		if p.Kind == packet.TypePubrel {
			d.enqueue(delivery{kind: pubrel, qos: 2, id: p.PacketID})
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

// handleDeviceMessage handles one message from the inbox if the engine accepts input, and reports whether it did. The
// handler can then send one packet without getting ErrBusy, because only a packet makes the engine pause a client.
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

// keepAlive returns the keep-alive in seconds. A requested value of 0 becomes the maximum, because nothing else would
// ever end a UDP connection.
func (d *device) keepAlive() uint16 {
	if d.sleeps() {
		return d.sleep
	}
	return cmp.Or(d.hello.duration, math.MaxUint16)
}

// renewKeepAlive restarts the keep-alive timer, and reports whether the engine accepts input.
func (d *device) renewKeepAlive() bool { return d.client.SetKeepAlive(d.keepAlive()) == nil }

// sendToEngine reports whether the engine has accepted p. If not, the engine wakes the device when it accepts input
// again or has closed the connection.
func (d *device) sendToEngine(p packet.Packet) bool { return d.client.Send(p) == nil }

func (d *device) send(m message) {
	if d.addr != courierAddr && d.addr.IsValid() {
		d.g.sendFrom(d.local, d.addr, m)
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

// disconnectDevice closes the connection and notifies the device.
func (d *device) disconnectDevice() {
	last := message{kind: disconnect}
	if d.state == connecting {
		last = message{kind: connack, code: congestion} // EMQ uses this code for every rejection
		d.g.sock.Drop(dropRefused)
	}
	d.end()
	d.send(last)
}

// end removes the device. The engine publishes its will unless it has received a DISCONNECT.
func (d *device) end() {
	g := d.g
	if g.courier.device == d {
		g.courier.ended(&g.env, d.reason)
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
