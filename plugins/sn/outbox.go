package sn

import (
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// delivery is a PUBLISH or a PUBREL on its way to a device.
type delivery struct {
	message
	topic       string
	behind      int64 // requests that the device had made when it came
	corrections int   // how often the device has said that it does not know the topic id
}

func (v delivery) size() int { return v.message.size() + len(v.topic) }

func (d *device) outboxFull() bool { return d.outbox.bytes > d.g.maxQueueBytes }

// enqueue has v wait for its turn. The oldest of QoS 0 make room; of the others the engine sends one at a time.
func (d *device) enqueue(v delivery) {
	if d.addr == courierAddr { // subscribed by somebody else, and without ears
		return
	}
	i := 0
	if d.exchange != nil {
		i = 1
	}
	for d.outboxFull() && i < len(d.outbox.items) {
		if d.outbox.items[i].qos > 0 {
			i++
			continue
		}
		d.outbox.take(i)
		d.g.sock.Drop(dropQueue)
	}
	v.behind = d.answered + int64(len(d.requests))
	d.outbox.push(v)
}

// inherit takes over the messages of QoS 0 that waited at the last address. The engine sends the others again.
func (d *device) inherit(former *device) {
	for _, v := range former.outbox.items {
		if v.qos == 0 {
			d.enqueue(v)
		}
	}
}

// deliver takes the next step with the first of the outbox, and reports whether there was one [6.10].
func (d *device) deliver() bool {
	if d.outbox.empty() || d.exchange != nil || d.state == asleep || d.owesAck() {
		return false
	}
	if !d.maySend() {
		if d.timer == nil || d.overdue() {
			d.startTimer(time.Second)
		}
		return false
	}
	v := d.outbox.items[0]
	var s topicState
	v.topicType, v.topicID, s = d.topics.find(v.topic)
	switch {
	case v.kind == pubrel:
		d.begin(v.message, pubcomp)
	case max(len(v.data), len(v.topic)) > maxData:
		return d.discard(dropTooLarge)
	case s == unwanted:
		return d.discard(dropRejected)
	case s == unknown:
		id := d.topics.assign(v.topic)
		if id == 0 {
			return d.discard(dropTopics)
		}
		// Who has forged the address has to guess the message id.
		d.begin(message{kind: register, topicID: id, id: randomID(), data: v.topic}, regack)
	case v.qos == 0:
		d.sendCharged(v.message)
		d.outbox.take(0)
	case v.qos == 1:
		d.begin(v.message, puback)
	default:
		d.begin(v.message, pubrec)
	}
	return true
}

// owesAck reports whether the first of the outbox would overtake the answer to a PUBLISH. The engine sends a client its
// own message first, but simple devices take the next datagram for the answer.
func (d *device) owesAck() bool {
	if d.outbox.items[0].behind <= d.answered || d.outboxFull() {
		return false
	}
	awaits := d.requests[0].awaits
	return awaits == packet.TypePuback || awaits == packet.TypePubrec
}

// discard gives the first of the outbox up, unless the engine cannot be told now.
func (d *device) discard(reason string) bool {
	v := d.outbox.items[0]
	if v.qos > 0 && !d.sendToEngine(&packet.Ack{Kind: firstAck(v.qos), PacketID: v.id, Code: packet.UnspecifiedError}) {
		return false
	}
	d.outbox.take(0)
	d.g.sock.Drop(reason)
	return true
}
