package sn

import "github.com/lacewing-mqtt/lacewing/engine/packet"

// exchange is a message to a device that is retransmitted until it is answered [6.13].
type exchange struct {
	message
	awaits  kind
	retries int
}

// answeredBy reports whether m answers x. A device rejects a PUBLISH of any QoS with a PUBACK.
func (x *exchange) answeredBy(m message) bool {
	return x != nil && m.id == x.id && (m.kind == x.awaits || x.kind == publish && m.kind == puback && m.code != accepted)
}

func (d *device) begin(m message, awaits kind) {
	d.exchange = &exchange{message: m, awaits: awaits}
	d.transmit()
}

func (d *device) transmit() {
	if d.maySend() {
		d.sendCharged(d.exchange.message)
	}
	d.exchange.dup = true
	d.startTimer(d.g.retryInterval)
}

// retransmitNow repeats the open exchange for a device that has just woken up or reconnected.
func (d *device) retransmitNow() {
	if d.exchange != nil {
		d.exchange.retries = 0
		d.transmit()
	}
}

// retry handles the timeout of the open exchange.
func (d *device) retry() {
	switch {
	case !d.inbox.empty(): // the answer may be in the inbox
		d.startTimer(d.g.retryInterval)
	case d.exchange.retries < d.g.maxRetries:
		d.exchange.retries++
		d.transmit()
	case d.state == awake: // the device has already gone back to sleep [6.14]
		d.fallAsleep()
		d.wake()
	default:
		d.g.sock.Drop(dropUnanswered)
		d.disconnectDevice()
	}
}

// acknowledged handles REGACK, PUBACK, PUBREC and PUBCOMP [6.10].
func (d *device) acknowledged(m message) {
	switch x := d.exchange; {
	case m.kind == regack && d.prove(m):
	case x.answeredBy(m) && m.code == congestion: // the device is alive and asks for a later retry
		x.retries = 0
	case x.answeredBy(m):
		d.exchange = nil
		d.stopTimer()
		d.handleAck(x, m.code)
	case m.kind == puback && m.code == invalidTopicID: // rejects a QoS 0 message; register the topic again before the next one
		d.topics.mark(m.topicID, unknown)
	default:
		d.g.sock.Drop(dropDuplicate)
	}
}

// handleAck handles the device's answer to x.
func (d *device) handleAck(x *exchange, code returnCode) {
	switch v := &d.outbox.items[0]; {
	case x.kind == register && code == accepted:
		d.topics.mark(x.topicID, known)
	case x.kind == register:
		d.topics.mark(x.topicID, unwanted)
	case x.kind == pubrel:
		d.sendToEngine(&packet.Ack{Kind: packet.TypePubcomp, PacketID: x.id})
		d.outbox.take(0)
	case code == accepted:
		d.sendToEngine(&packet.Ack{Kind: firstAck(x.qos), PacketID: x.id})
		d.outbox.take(0)
	case code == invalidTopicID && x.topicType == normalTopic && v.corrections <= d.g.maxRetries:
		v.corrections++ // retry several times, because the rejection may be a delayed duplicate
		d.topics.mark(x.topicID, unknown)
	default:
		d.discard(dropRejected)
	}
}
