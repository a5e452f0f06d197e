package packet

import (
	"encoding/binary"
	"fmt"
	"slices"
	"unicode/utf8"
)

// Publish is a PUBLISH packet. One value can be reused to decode or encode any number of packets.
type Publish struct {
	Dup      bool
	Retain   bool
	QoS      QoS
	PacketID uint16 // 0 with QoS 0, never 0 otherwise

	// Topic is the topic name, and aliases the body. Decode checks that it is UTF-8 without U+0000 or wildcards. It
	// may be empty only in 5.0, together with a TopicAlias.
	Topic []byte
	// Payload is the application message. It aliases the body.
	Payload []byte

	// The fields below exist in 5.0 only; for other versions Decode clears and Append ignores them.

	// Properties are forwarded unaltered by a server. They alias either the body or a buffer in the Publish, and are
	// valid until the next Decode.
	Properties Properties
	// TopicAlias is 1 to 65535, or 0 for none. The receiver must check it against its own maximum
	// (TopicAliasInvalid).
	TopicAlias uint16
	// HasExpiry reports whether Expiry is present.
	HasExpiry bool
	// Expiry is the message expiry interval in seconds.
	Expiry uint32
	// SubscriptionIDs are the identifiers of the matching subscriptions, each from 1 to MaxSubscriptionID. A server
	// must reject a client's PUBLISH that has any with ProtocolError [MQTT-3.3.4-6]. Decode accepts them because
	// clients use this codec too. Decode reuses the slice.
	SubscriptionIDs []uint32

	// AnyID makes Decode accept packet identifier 0 with QoS 1, which some devices send in violation of the standard.
	AnyID bool

	// Known, if not empty, is a topic name that has already been validated. Decode skips the check for that name.
	Known string
	// KnownUser holds encoded user properties that have already been validated. Decode skips the check if a packet has no others.
	KnownUser Properties

	scratch []byte // holds Properties that are not contiguous in the body
}

const publishAllowed = forwarded | 1<<PropMessageExpiry | 1<<PropTopicAlias | 1<<PropSubscriptionID

// Type returns TypePublish.
func (p *Publish) Type() Type { return TypePublish }

// Decode fills p from the fixed header flags and the body. The byte fields alias body. Decode allocates only to grow
// p's buffers for subscription identifiers and for forwarded properties that are not contiguous.
func (p *Publish) Decode(v Version, flags byte, body []byte) error {
	qos := QoS(flags >> 1 & 3)
	p.Dup, p.QoS, p.Retain = flags&8 != 0, qos, flags&1 != 0
	p.PacketID = 0
	p.Properties, p.TopicAlias, p.HasExpiry, p.Expiry = nil, 0, false, 0
	p.SubscriptionIDs = p.SubscriptionIDs[:0]
	if qos == 3 { // [MQTT-3.3.1-4]
		return errQoS3
	}
	if qos == 0 && p.Dup && v != V31 { // [MQTT-3.3.1-2]
		return errDup
	}
	if len(body) < 2 {
		return errShort
	}
	n := 2 + int(binary.BigEndian.Uint16(body))
	if len(body) < n {
		return errShort
	}
	p.Topic = body[2:n:n]           // [MQTT-3.3.2-1]
	if string(p.Topic) != p.Known { // publishers often repeat one topic; see BenchmarkForward in the engine
		if err := checkTopicName(p.Topic); err != nil {
			return err
		}
	}
	body = body[n:]
	if qos > 0 { // [MQTT-2.3.1-5] [MQTT-2.2.1-2]
		if len(body) < 2 {
			return errShort
		}
		p.PacketID = binary.BigEndian.Uint16(body)
		if p.PacketID == 0 && !(p.AnyID && qos == 1) { // [MQTT-2.3.1-1] [MQTT-2.2.1-3]
			return errPacketID
		}
		body = body[2:]
	}
	if v < V5 {
		if n == 2 { // [MQTT-4.7.3-1]
			return errTopicEmpty
		}
		p.Payload = body
		return nil
	}
	if len(body) > 0 && body[0] == 0 {
		body = body[1:]
	} else if k := len(p.KnownUser); k < 0x80 && k < len(body) && int(body[0]) == k && string(body[1:1+k]) == string(p.KnownUser) {
		p.Properties, body = body[1:1+k:1+k], body[1+k:]
	} else {
		var err error
		if body, err = p.decodeProperties(body); err != nil {
			return err
		}
	}
	if n == 2 && p.TopicAlias == 0 {
		return errTopicMissing
	}
	p.Payload = body
	return nil
}

// decodeProperties takes the property block off the front of body.
func (p *Publish) decodeProperties(body []byte) (rest []byte, err error) {
	r, rest, err := cutProperties(body, publishAllowed, 1<<PropUser|1<<PropSubscriptionID)
	if err != nil {
		return nil, err
	}
	var f forwardCollector
	f.scratch = p.scratch
	for len(r.rest) > 0 {
		at := r.rest
		v, err := r.next()
		if err != nil {
			return nil, err
		}
		switch v.id {
		case PropMessageExpiry:
			p.HasExpiry, p.Expiry = true, v.n
		case PropTopicAlias:
			p.TopicAlias = uint16(v.n)
		case PropSubscriptionID:
			p.SubscriptionIDs = append(p.SubscriptionIDs, v.n)
		default:
			f.add(at[:len(at)-len(r.rest)])
		}
	}
	p.Properties, p.scratch = f.result, f.scratch
	return rest, nil
}

// forwardCollector gathers the encoded properties to forward. It copies them only if they are not contiguous.
type forwardCollector struct {
	result  []byte
	scratch []byte
	copied  bool
}

// add adds the next encoded property. All properties must be slices of one buffer, added in order.
func (f *forwardCollector) add(b []byte) {
	switch {
	case f.result == nil:
		f.result = b
	case f.copied:
		f.scratch = append(f.scratch, b...)
		f.result = f.scratch
	case cap(f.result) > len(f.result) && &f.result[:len(f.result)+1][len(f.result)] == &b[0]:
		f.result = f.result[:len(f.result)+len(b)]
	default:
		f.scratch = append(append(f.scratch[:0], f.result...), b...)
		f.result, f.copied = f.scratch, true
	}
}

// CheckPayload returns PayloadFormatInvalid if the properties declare a UTF-8 payload and the payload is not UTF-8.
// The check is optional for a server, so Decode does not do it.
func (p *Publish) CheckPayload() error {
	if len(p.Properties) > 0 && p.Properties.UTF8Payload() && !utf8.Valid(p.Payload) {
		return errPayloadFormat
	}
	return nil
}

// propertiesSize returns the length of the 5.0 property block, without its length prefix.
func (p *Publish) propertiesSize() int {
	n := len(p.Properties)
	if p.HasExpiry {
		n += 5
	}
	if p.TopicAlias != 0 {
		n += 3
	}
	for _, id := range p.SubscriptionIDs {
		n += 1 + varintSize(int(id))
	}
	return n
}

// remaining returns the remaining length of the encoded packet and the length of its property block.
func (p *Publish) remaining(v Version) (n, props int) {
	n = 2 + len(p.Topic) + len(p.Payload)
	if p.QoS > 0 {
		n += 2
	}
	if v == V5 {
		props = p.propertiesSize()
		n += varintSize(props) + props
	}
	return n, props
}

// Size returns the encoded length of the packet in bytes, which is what counts against the receiver's maximum packet
// size.
func (p *Publish) Size(v Version) int {
	n, _ := p.remaining(v)
	return 1 + varintSize(n) + n
}

// Append appends the encoded packet to dst. Topic may be empty if TopicAlias is set. Append panics if the topic is
// longer than MaxString or the body is longer than MaxRemaining.
func (p *Publish) Append(dst []byte, v Version) []byte {
	dst = slices.Grow(dst, p.Size(v))
	return append(p.AppendHead(dst, v), p.Payload...)
}

// AppendPlain is a faster AppendHead for a 3.x packet with a payload of size bytes, packet identifier 0 and no DUP
// flag (see BenchmarkForward in the engine). id is the offset of the packet identifier, or 0 for QoS 0.
func AppendPlain(dst []byte, qos QoS, retain bool, topic string, size int) (head []byte, id int) {
	if len(topic) > MaxString {
		panic(fmt.Sprintf("packet: field of %d bytes", len(topic)))
	}
	n := 2 + len(topic) + size
	if qos > 0 {
		n += 2
	}
	first := byte(TypePublish)<<4 | byte(qos)<<1
	if retain {
		first |= 1
	}
	dst = appendVarint(append(dst, first), n)
	dst = append(append(dst, byte(len(topic)>>8), byte(len(topic))), topic...)
	if qos > 0 {
		id = len(dst)
		dst = append(dst, 0, 0)
	}
	return dst, id
}

// AppendPlainV5 is like AppendPlain for a 5.0 packet that is not retained, and has only the given properties.
func AppendPlainV5(dst []byte, qos QoS, topic string, properties Properties, size int) (head []byte, id int) {
	n := len(properties)
	dst, id = AppendPlain(dst, qos, false, topic, varintSize(n)+n+size)
	return append(appendVarint(dst, n), properties...), id
}

// AppendHead is like Append but omits the payload bytes. The header still counts them, so the caller can send the
// payload afterwards without copying it.
func (p *Publish) AppendHead(dst []byte, v Version) []byte {
	n, props := p.remaining(v)
	first := byte(TypePublish)<<4 | byte(p.QoS)<<1
	if p.Dup {
		first |= 8
	}
	if p.Retain {
		first |= 1
	}
	dst = appendVarint(append(dst, first), n)
	dst = appendString(dst, p.Topic)
	if p.QoS > 0 {
		dst = appendUint16(dst, p.PacketID)
	}
	if v != V5 {
		return dst
	}
	dst = appendVarint(dst, props) // [MQTT-2.2.2-1]
	if p.HasExpiry {
		dst = appendUint32Property(dst, PropMessageExpiry, p.Expiry)
	}
	if p.TopicAlias != 0 {
		dst = appendUint16Property(dst, PropTopicAlias, p.TopicAlias)
	}
	for _, id := range p.SubscriptionIDs {
		dst = appendVarint(append(dst, byte(PropSubscriptionID)), int(id))
	}
	return append(dst, p.Properties...)
}

// PacketIDOffset returns the offset of the packet identifier in frame, an encoded PUBLISH whose payload may be
// omitted. The copies of a frame for different subscribers differ only in those two bytes. It returns 0 for QoS 0 and
// for other packet types.
func PacketIDOffset(frame []byte) int {
	if len(frame) < 4 || frame[0]>>4 != byte(TypePublish) || frame[0]&6 == 0 {
		return 0
	}
	i := 1
	for frame[i] >= 0x80 && i < 4 {
		i++
	}
	i++
	if len(frame) < i+2 {
		return 0
	}
	i += 2 + int(binary.BigEndian.Uint16(frame[i:]))
	if len(frame) < i+2 {
		return 0
	}
	return i
}

// SetPacketID writes a packet identifier into frame, at an offset from PacketIDOffset.
func SetPacketID(frame []byte, offset int, id uint16) {
	binary.BigEndian.PutUint16(frame[offset:], id)
}

// SetDup sets the DUP flag in frame, an encoded QoS 1 or 2 PUBLISH that is being retransmitted [MQTT-3.3.1-1].
func SetDup(frame []byte) { frame[0] |= 8 }

// PublishSize returns the size that head, a PUBLISH encoded with an empty payload, would have with a payload of the
// given length.
func PublishSize(head []byte, payload int) int {
	_, rest, err := cutVarint(head[1:])
	if err != nil {
		return len(head) + payload
	}
	n := len(rest) + payload
	return 1 + varintSize(n) + n
}
