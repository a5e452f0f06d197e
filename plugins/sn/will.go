package sn

import (
	"errors"

	"github.com/lacewing-mqtt/lacewing/engine/inproc"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// will is that of a device. Without a topic it is none, though its payload may have come first.
type will struct {
	topic, payload string
	qos            packet.QoS
	retain         bool
}

func (w will) size() int { return overhead + len(w.topic) + len(w.payload) }

// setTopic takes a WILLTOPIC or WILLTOPICUPD, if that is valid. An empty one deletes the payload too [6.4].
func (w *will) setTopic(m message) bool {
	switch {
	case m.data == "":
		*w = will{}
	case !validName(m.data) || !m.qos.Valid():
		return false
	default:
		w.topic, w.qos, w.retain = m.data, m.qos, m.retain
	}
	return true
}

func (w will) packet() *packet.Will {
	if w.topic == "" {
		return nil
	}
	return &packet.Will{Topic: w.topic, Payload: []byte(w.payload), QoS: w.qos, Retain: w.retain}
}

// updateWill handles WILLTOPICUPD and WILLMSGUPD [6.4].
func (d *device) updateWill(m message) {
	w, answer, valid := d.will, willMsgResp, true
	if m.kind == willTopicUpd {
		answer, valid = willTopicResp, w.setTopic(m)
	} else {
		w.payload = m.data
	}
	if !valid || d.client.SetWill(w.packet()) != nil {
		d.send(message{kind: answer, code: notSupported})
		return
	}
	d.will = w
	d.saveWill()
	d.send(message{kind: answer})
}

// saveWill notes the will for the next connection: in MQTT-SN it is part of the session [6.3], in the engine it is not.
func (d *device) saveWill() {
	if d.persistent && d.will != (will{}) {
		d.g.wills.put(d.clientID, d.will, len(d.clientID)+d.will.size())
	} else {
		d.g.wills.remove(d.clientID)
	}
}

// suspendWill counts the logins that are about to take the session over. While there is one the engine has no will to
// publish: a device with a new address is not lost.
func (d *device) suspendWill(by int) {
	d.successors += by
	d.willStale = d.will.topic != ""
	d.syncWill()
}

// syncWill gives the engine the will that it should have. If the engine holds the client, serve tries again.
func (d *device) syncWill() {
	if !d.willStale {
		return
	}
	var w *packet.Will
	if d.successors == 0 {
		w = d.will.packet()
	}
	d.willStale = errors.Is(d.client.SetWill(w), inproc.ErrBusy)
}
