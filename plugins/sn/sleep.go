package sn

import (
	"net/netip"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

func (d *device) sleeps() bool { return d.state == asleep || d.state == awake }

// disconnect handles DISCONNECT. Without a duration it ends the connection [6.12], and with one the device goes to
// sleep [6.14].
func (d *device) disconnect(m message) {
	if m.duration == 0 {
		d.state = asleep                     // stops further deliveries
		d.sendToEngine(&packet.Disconnect{}) // serve answers once the engine has closed the connection
		return
	}
	d.sleep = m.duration
	d.fallAsleep()
	d.renewKeepAlive()
	d.coverSleep((uint32(d.sleep)*3 + 1) / 2)
	d.send(message{kind: disconnect})
}

// coverSleep makes a persistent session and its will wait for the given time if the gateway loses the device through no
// fault of the device: at a restart, at a drain, or when the device wakes up at another node. 0 ends the will's delay.
func (d *device) coverSleep(seconds uint32) {
	if !d.persistent || seconds == d.willDelay {
		return
	}
	_ = d.client.ExtendSession(seconds) // the engine accepts input during a handler, unless the connection has ended
	d.willDelay, d.willStale = seconds, d.willStale || d.will.topic != ""
	d.syncWill()
}

// yieldAddress detaches a sleeping device from its address, which NAT has given to another device. Its session and its
// will remain until it connects again or oversleeps.
func (d *device) yieldAddress() {
	delete(d.g.devices, d.addr)
	d.addr = netip.AddrPort{}
	d.fallAsleep()
}

// continuesWith reports whether a CONNECT from the device's address wakes the device up and keeps its session [6.3].
func (d *device) continuesWith(hello message) bool {
	return d.sleeps() && d.hello.data == hello.data && !hello.clean
}

// resumeWithWill wakes up a device that has sent a new will. The device may have been reset, so its topics are
// registered again. last is the message that the CONNACK answers.
func (d *device) resumeWithWill(pending willExchange, last message) {
	d.local, d.will, d.willStale = d.g.arrivedAt, pending.will, true
	d.saveWill()
	d.topics.forget()
	if x := d.exchange; x != nil && x.kind == publish && x.topicType == normalTopic {
		d.outbox.items[0].dup, d.exchange = true, nil
	}
	d.receive(pending.hello)
	d.lastSetup = last
}

func (d *device) fallAsleep() {
	d.state = asleep
	d.stopTimer()
}

// ping handles PINGREQ, with which a sleeping device also requests its buffered messages [6.11] [6.14].
func (d *device) ping(m message) {
	switch {
	case d.state == active:
		d.sendToEngine(&packet.Pingreq{}) // only for metrics and traces; the engine's PINGRESP could be queued behind many messages
		d.send(message{kind: pingresp})
	case m.data == d.hello.data:
		d.state = awake
		d.retransmitNow()
	default:
		d.g.sock.Drop(dropUnexpected)
	}
}

// finishWakeup sends a device back to sleep after it has fetched its messages. If its session still has messages, they
// are being persisted, so it waits briefly for them.
func (d *device) finishWakeup() {
	info, _ := d.client.Info() // it has the stored client ID
	if v, _ := d.g.env.Engine.VitalsOf(info.ClientID); v.Queue+v.Inflight > 0 && !d.overdue() {
		if d.timer == nil {
			d.startTimer(lingerTime)
		}
		return
	}
	d.fallAsleep()
	d.renewKeepAlive()
	d.send(message{kind: pingresp})
}

// resume handles a CONNECT that continues the existing connection, because the device was asleep or its CONNACK was
// lost.
func (d *device) resume(m message) {
	d.state, d.hello, d.lastSetup, d.history = active, m, m, nil
	d.renewKeepAlive()
	d.coverSleep(0)
	d.send(message{kind: connack})
	d.retransmitNow()
}
