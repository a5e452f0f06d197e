package sn

import "github.com/lacewing-mqtt/lacewing/engine/packet"

// exchange is a message to a device that is repeated until it is answered [6.13].
type exchange struct {
	message
	awaits  kind
	retries int
}

// answeredBy reports whether m is about x. A PUBLISH of any QoS is refused by PUBACK.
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

// retransmitNow repeats at once what a device that listens again may have missed.
func (d *device) retransmitNow() {
	if d.exchange != nil {
		d.exchange.retries = 0
		d.transmit()
	}
}

// retry handles the end of the wait for an answer.
func (d *device) retry() {
	switch {
	case !d.inbox.empty(): // the answer may be there
		d.startTimer(d.g.retryInterval)
	case d.exchange.retries < d.g.maxRetries:
		d.exchange.retries++
		d.transmit()
	case d.state == awake: // it has given up before us [6.14]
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
	case x.answeredBy(m) && m.code == congestion: // it is there, and wants it later
		x.retries = 0
	case x.answeredBy(m):
		d.exchange = nil
		d.stopTimer()
		d.handleAck(x, m.code)
	case m.kind == puback && m.code == invalidTopicID: // of QoS 0: the next one is registered
		d.topics.mark(m.topicID, unknown)
	default:
		d.g.sock.Drop(dropDuplicate)
	}
}

// handleAck acts on the answer to x.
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
		v.corrections++ // more than one, since the refusal may be a late copy
		d.topics.mark(x.topicID, unknown)
	default:
		d.discard(dropRejected)
	}
}
