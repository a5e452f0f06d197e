package sn

import (
	"cmp"
	"math"
	"slices"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// request is a message from the device that the engine has not answered yet.
type request struct {
	awaits      packet.Type
	id, topicID uint16
}

// packetID converts a message ID to an MQTT packet identifier. Some devices use 0, which MQTT forbids.
func packetID(id uint16) uint16 { return cmp.Or(id, math.MaxUint16) }

// register handles REGISTER [6.5].
func (d *device) register(m message) {
	if !validName(m.data) {
		d.reject(m, notSupported, dropBadTopic)
		return
	}
	id := d.topics.assign(m.data)
	if id == 0 {
		d.reject(m, notSupported, dropTopics)
		return
	}
	d.topics.mark(id, known)
	d.send(message{kind: regack, topicID: id, id: m.id})
}

// publish handles PUBLISH [6.6].
func (d *device) publish(m message) {
	name := d.topics.name(m.topicType, m.topicID)
	p := &packet.Publish{Topic: []byte(name), Payload: []byte(m.data), Retain: m.retain}
	switch {
	case name == "":
		d.reject(m, invalidTopicID, dropBadTopic)
	case !validName(name):
		d.reject(m, notSupported, dropBadTopic)
	case m.qos == 0 || m.qos == qosMinusOne:
		d.sendToEngine(p)
	case m.qos == 2 && !d.history.admit(m):
		d.g.sock.Drop(dropDuplicate)
	default:
		p.QoS, p.Dup, p.PacketID = m.qos, m.dup, packetID(m.id)
		d.forwardRequest(m, p, firstAck(m.qos))
	}
}

// firstAck returns the packet type that answers a PUBLISH with QoS 1 or 2.
func firstAck(qos packet.QoS) packet.Type {
	if qos == 2 {
		return packet.TypePubrec
	}
	return packet.TypePuback
}

// release handles PUBREL.
func (d *device) release(m message) {
	d.history.released(m.id)
	d.forwardRequest(m, &packet.Ack{Kind: packet.TypePubrel, PacketID: packetID(m.id)}, packet.TypePubcomp)
}

// subscribe handles SUBSCRIBE and UNSUBSCRIBE [6.9].
func (d *device) subscribe(m message) {
	filter := m.data
	if m.topicType != normalTopic {
		filter = d.topics.name(m.topicType, m.topicID)
	}
	switch {
	case filter == "":
		d.reject(m, invalidTopicID, dropBadTopic)
	case !validFilter(filter):
		d.reject(m, notSupported, dropBadTopic)
	case !d.history.admit(m):
		d.g.sock.Drop(dropDuplicate)
	case m.kind == unsubscribe:
		d.forwardRequest(m, &packet.Unsubscribe{PacketID: packetID(m.id), Filters: []string{filter}}, packet.TypeUnsuback)
	default:
		d.subscribeTo(filter, m)
	}
}

// subscribeTo determines the topic ID for the SUBACK and forwards the subscription to the engine.
func (d *device) subscribeTo(filter string, m message) {
	switch _, _, shared, _ := topic.ParseShare(filter); {
	case m.topicType == shortTopic:
		m.topicID = 0
	case m.topicType == normalTopic && !shared && !topic.HasWildcard(filter):
		if m.topicID = d.topics.assign(filter); m.topicID == 0 {
			d.reject(m, notSupported, dropTopics)
			return
		}
	}
	if m.qos == qosMinusOne {
		m.qos = 0
	}
	d.forwardRequest(m, &packet.Subscribe{PacketID: packetID(m.id), Filters: []packet.Subscription{{Filter: filter, QoS: m.qos}}}, packet.TypeSuback)
}

// forwardRequest sends p, the translation of m, to the engine, and records that a response is expected.
func (d *device) forwardRequest(m message, p packet.Packet, awaits packet.Type) {
	switch r := (request{awaits, m.id, m.topicID}); {
	case slices.Contains(d.requests, r):
		d.g.sock.Drop(dropDuplicate)
	case len(d.requests) >= maxRequests:
		d.reject(m, congestion, dropCongestion)
	case d.sendToEngine(p):
		d.requests = append(d.requests, r)
	}
}

// answer translates a response of the engine and sends it to the device.
func (d *device) answer(typ packet.Type, id uint16, reason packet.ReasonCode) {
	i := slices.IndexFunc(d.requests, func(r request) bool { return r.awaits == typ && packetID(r.id) == id })
	if i < 0 {
		return
	}
	m := message{id: d.requests[i].id, topicID: d.requests[i].topicID, code: codeOf(reason)}
	d.requests = slices.Delete(d.requests, i, i+1)
	d.answered++
	switch {
	case typ == packet.TypeSuback && reason.Failed():
		m.kind, m.topicID = suback, 0
	case typ == packet.TypeSuback:
		m.kind, m.qos = suback, packet.QoS(reason)
		d.topics.mark(m.topicID, known)
	case typ == packet.TypeUnsuback:
		m.kind = unsuback
	case typ == packet.TypePubcomp:
		m.kind = pubcomp
	case typ == packet.TypePubrec && !reason.Failed():
		m.kind = pubrec
	default: // also rejects QoS 2, because PUBREC has no return code
		m.kind = puback
	}
	d.send(m)
}

// reject counts a rejected message, and notifies the device if the message type has a response.
func (d *device) reject(m message, code returnCode, reason string) {
	d.g.sock.Drop(reason)
	switch {
	case d.state == connecting: // not authenticated yet, so send nothing
	case m.kind == register:
		d.send(message{kind: regack, id: m.id, code: code})
	case m.kind == publish && (m.qos == 1 || m.qos == 2):
		d.send(message{kind: puback, topicID: m.topicID, id: m.id, code: code})
	case m.kind == subscribe:
		d.send(message{kind: suback, id: m.id, code: code})
	case m.kind == unsubscribe && code != congestion: // an invalid topic has no subscription, so the UNSUBSCRIBE succeeds
		d.send(message{kind: unsuback, id: m.id})
	}
}
