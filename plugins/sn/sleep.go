package sn

import "github.com/lacewing-mqtt/lacewing/engine/packet"

func (d *device) sleeps() bool { return d.state == asleep || d.state == awake }

// disconnect handles DISCONNECT: the end [6.12], or with a duration sleep [6.14].
func (d *device) disconnect(m message) {
	if m.duration == 0 {
		d.state = asleep                     // nothing more is sent,
		d.sendToEngine(&packet.Disconnect{}) // and serve answers when the engine has ended the connection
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

// ping handles PINGREQ, by which a sleeping device asks for its messages [6.11] [6.14].
func (d *device) ping(m message) {
	switch {
	case d.state == active:
		d.sendToEngine(&packet.Pingreq{}) // for counters and traces: its answer may be behind many messages
		d.send(message{kind: pingresp})
	case m.data == d.hello.data:
		d.state = awake
		d.retransmitNow()
	default:
		d.g.sock.Drop(dropUnexpected)
	}
}

// finishWakeup sends a device that has fetched everything back to sleep. What its session still has is held up by the store,
// and worth a short wait.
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

// resume handles a CONNECT that keeps the connection: that of a sleeping device, or one whose CONNACK was lost.
func (d *device) resume(m message) {
	d.state, d.hello, d.lastSetup, d.history = active, m, m, nil
	d.renewKeepAlive()
	d.send(message{kind: connack})
	d.retransmitNow()
}
