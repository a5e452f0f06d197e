package sn

import "github.com/lacewing-mqtt/lacewing/engine/packet"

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
	d.send(message{kind: disconnect})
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
	if v, _ := d.g.env.Engine.VitalsOf(d.clientID); v.Queue+v.Inflight > 0 && !d.overdue() {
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
	d.send(message{kind: connack})
	d.retransmitNow()
}
