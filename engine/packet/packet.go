// Package packet encodes and decodes MQTT 3.1 (protocol name MQIsdp, level 3), 3.1.1 (level 4) and 5.0 (level 5).
//
// [ParseHeader] finds the packet boundaries in a byte stream. Each packet type is a small struct that the caller
// owns. Its Decode method fills it from a packet body, and its Append method appends the whole packet, including the
// fixed header, to a buffer. The package does no I/O, takes no locks and has no configuration.
//
// Append does not allocate if the buffer is large enough. Decode does not allocate for PUBLISH, or for an
// acknowledgment without properties. Otherwise its allocations are bounded by the length of the input.
//
// Errors are preallocated *[Error] values that hold the [ReasonCode] with which to close the connection. See
// [CodeOf].
package packet

import "errors"

// Version is the protocol level byte of CONNECT. The zero Version means that no CONNECT has been received yet.
type Version byte

// The supported protocol levels.
const (
	V31  Version = 3 // MQTT 3.1, protocol name "MQIsdp"
	V311 Version = 4 // MQTT 3.1.1, protocol name "MQTT"
	V5   Version = 5 // MQTT 5.0, protocol name "MQTT"
)

// String returns "3.1", "3.1.1" or "5.0", and "unknown" for any other level.
func (v Version) String() string {
	switch v {
	case V31:
		return "3.1"
	case V311:
		return "3.1.1"
	case V5:
		return "5.0"
	}
	return "unknown"
}

// Type is the control packet type, the upper four bits of the first byte of a packet.
type Type byte

// The control packet types. 0 is reserved and never valid.
const (
	TypeConnect     Type = 1
	TypeConnack     Type = 2
	TypePublish     Type = 3
	TypePuback      Type = 4
	TypePubrec      Type = 5
	TypePubrel      Type = 6
	TypePubcomp     Type = 7
	TypeSubscribe   Type = 8
	TypeSuback      Type = 9
	TypeUnsubscribe Type = 10
	TypeUnsuback    Type = 11
	TypePingreq     Type = 12
	TypePingresp    Type = 13
	TypeDisconnect  Type = 14
	TypeAuth        Type = 15 // MQTT 5.0 only
)

var typeNames = [16]string{"RESERVED", "CONNECT", "CONNACK", "PUBLISH", "PUBACK", "PUBREC", "PUBREL", "PUBCOMP",
	"SUBSCRIBE", "SUBACK", "UNSUBSCRIBE", "UNSUBACK", "PINGREQ", "PINGRESP", "DISCONNECT", "AUTH"}

// String returns the name of the type in capitals, as the specification prints it.
func (t Type) String() string { return typeNames[t&15] }

// QoS is a quality of service level, 0 to 2.
type QoS byte

// Valid reports whether q is 0, 1 or 2.
func (q QoS) Valid() bool { return q <= 2 }

// MaxRemaining is the largest remaining length that a fixed header can state, in bytes.
const MaxRemaining = 268_435_455

// MaxPacket is the length of the largest packet in bytes: a five-byte fixed header plus MaxRemaining.
const MaxPacket = 5 + MaxRemaining

// MaxString is the maximum length in bytes of a string or binary field. The Append functions panic on a longer field,
// so callers must validate their input first.
const MaxString = 65_535

// Header is the fixed header of a packet.
type Header struct {
	Type      Type
	Flags     byte // the lower four bits of the first byte
	Remaining int  // length of the body, in bytes
}

// ErrIncomplete is returned by ParseHeader when buf holds a valid but incomplete fixed header. It has no ReasonCode.
var ErrIncomplete = errors.New("packet: incomplete")

// ParseHeader parses the fixed header at the start of buf. n is the header's length, so the body is
// buf[n:n+h.Remaining], although it need not have arrived yet. v is the connection's version, or 0 before CONNECT.
//
// ParseHeader returns ErrIncomplete if it needs more bytes. It returns MalformedPacket for a reserved type, invalid
// flags [MQTT-2.2.2-2] [MQTT-2.1.3-1], QoS 3 [MQTT-3.3.1-4], a remaining length of more than four bytes, and in 5.0 a
// remaining length that is not in its shortest form [MQTT-1.5.5-1].
func ParseHeader(v Version, buf []byte) (h Header, n int, err error) {
	if len(buf) == 0 {
		return h, 0, ErrIncomplete
	}
	h.Type, h.Flags = Type(buf[0]>>4), buf[0]&15
	if err := checkFlags(v, h.Type, h.Flags); err != nil {
		return h, 0, err
	}
	if len(buf) >= 2 && buf[1] < 0x80 {
		h.Remaining = int(buf[1])
		return h, 2, nil
	}
	for i := 1; i < len(buf); i++ {
		b := buf[i]
		h.Remaining |= int(b&0x7f) << (7 * (i - 1))
		if b < 0x80 {
			if b == 0 && v == V5 {
				return h, 0, errVarintForm
			}
			return h, i + 1, nil
		}
		if i == 4 {
			return h, 0, errVarintLong
		}
	}
	return h, 0, ErrIncomplete
}

// checkFlags validates the flags of a fixed header. In 3.1 only the flags of PUBLISH are checked, because other
// packets may set DUP on retransmission and their other flags are unused. Version 0 may turn out to be 3.1, so
// Connect.Decode checks the flags of CONNECT.
func checkFlags(v Version, t Type, flags byte) error {
	switch t {
	case TypePublish:
		if flags&6 == 6 { // [MQTT-3.3.1-4]
			return errQoS3
		}
		return nil
	case 0:
		return errType
	case TypeAuth:
		if v == V31 || v == V311 {
			return errType
		}
	}
	want := byte(0)
	if t == TypePubrel || t == TypeSubscribe || t == TypeUnsubscribe { // [MQTT-3.6.1-1] [MQTT-3.8.1-1] [MQTT-3.10.1-1]
		want = 2
	}
	if flags != want && v > V31 {
		return errFlags
	}
	return nil
}

// Packet is implemented by all packet types. Code that handles one known type uses that type directly.
type Packet interface {
	// Type returns the control packet type.
	Type() Type
	// Decode fills the packet from the fixed header flags and the body.
	Decode(v Version, flags byte, body []byte) error
	// Append appends the encoded packet to dst.
	Append(dst []byte, v Version) []byte
}

// New returns an empty packet of type t to decode into, or nil if t is reserved.
func New(t Type) Packet {
	switch t {
	case TypeConnect:
		return new(Connect)
	case TypeConnack:
		return new(Connack)
	case TypePublish:
		return new(Publish)
	case TypePuback, TypePubrec, TypePubrel, TypePubcomp:
		return &Ack{Kind: t}
	case TypeSubscribe:
		return new(Subscribe)
	case TypeSuback:
		return new(Suback)
	case TypeUnsubscribe:
		return new(Unsubscribe)
	case TypeUnsuback:
		return new(Unsuback)
	case TypePingreq:
		return new(Pingreq)
	case TypePingresp:
		return new(Pingresp)
	case TypeDisconnect:
		return new(Disconnect)
	case TypeAuth:
		return new(Auth)
	}
	return nil
}
