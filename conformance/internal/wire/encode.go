// Package wire is the MQTT codec of the conformance suites. It was written from the standards, independently of the
// broker's codec, which it is used to test. It encodes both valid and invalid packets, and decodes strictly.
package wire

import (
	"encoding/binary"
	"fmt"
)

// Version is the protocol level byte of a CONNECT.
type Version byte

const (
	V31  Version = 3 // MQIsdp
	V311 Version = 4
	V5   Version = 5
)

func (v Version) String() string {
	switch v {
	case V31:
		return "3.1"
	case V311:
		return "3.1.1"
	case V5:
		return "5.0"
	}
	return fmt.Sprintf("level %d", byte(v))
}

// Control packet types, as the upper four bits of the first byte.
const (
	TypeConnect     byte = 1
	TypeConnack     byte = 2
	TypePublish     byte = 3
	TypePuback      byte = 4
	TypePubrec      byte = 5
	TypePubrel      byte = 6
	TypePubcomp     byte = 7
	TypeSubscribe   byte = 8
	TypeSuback      byte = 9
	TypeUnsubscribe byte = 10
	TypeUnsuback    byte = 11
	TypePingreq     byte = 12
	TypePingresp    byte = 13
	TypeDisconnect  byte = 14
	TypeAuth        byte = 15
)

var TypeNames = [16]string{
	"RESERVED", "CONNECT", "CONNACK", "PUBLISH", "PUBACK", "PUBREC", "PUBREL", "PUBCOMP",
	"SUBSCRIBE", "SUBACK", "UNSUBSCRIBE", "UNSUBACK", "PINGREQ", "PINGRESP", "DISCONNECT", "AUTH",
}

// Property identifiers of MQTT 5.0, section 2.2.2.2.
const (
	PropPayloadFormat     byte = 0x01
	PropMessageExpiry     byte = 0x02
	PropContentType       byte = 0x03
	PropResponseTopic     byte = 0x08
	PropCorrelationData   byte = 0x09
	PropSubscriptionID    byte = 0x0b
	PropSessionExpiry     byte = 0x11
	PropAssignedClientID  byte = 0x12
	PropServerKeepAlive   byte = 0x13
	PropAuthMethod        byte = 0x15
	PropAuthData          byte = 0x16
	PropRequestProblem    byte = 0x17
	PropWillDelay         byte = 0x18
	PropRequestResponse   byte = 0x19
	PropResponseInfo      byte = 0x1a
	PropServerReference   byte = 0x1c
	PropReasonString      byte = 0x1f
	PropReceiveMaximum    byte = 0x21
	PropTopicAliasMaximum byte = 0x22
	PropTopicAlias        byte = 0x23
	PropMaximumQoS        byte = 0x24
	PropRetainAvailable   byte = 0x25
	PropUserProperty      byte = 0x26
	PropMaximumPacketSize byte = 0x27
	PropWildcardAvailable byte = 0x28
	PropSubIDAvailable    byte = 0x29
	PropSharedAvailable   byte = 0x2a
)

// propKind is the wire type of a property.
type propKind int

const (
	kindByte propKind = iota + 1
	kindU16
	kindU32
	kindVarint
	kindString
	kindBinary
	kindPair
)

var propKinds = map[byte]propKind{
	PropPayloadFormat: kindByte, PropMessageExpiry: kindU32, PropContentType: kindString,
	PropResponseTopic: kindString, PropCorrelationData: kindBinary, PropSubscriptionID: kindVarint,
	PropSessionExpiry: kindU32, PropAssignedClientID: kindString, PropServerKeepAlive: kindU16,
	PropAuthMethod: kindString, PropAuthData: kindBinary, PropRequestProblem: kindByte,
	PropWillDelay: kindU32, PropRequestResponse: kindByte, PropResponseInfo: kindString,
	PropServerReference: kindString, PropReasonString: kindString, PropReceiveMaximum: kindU16,
	PropTopicAliasMaximum: kindU16, PropTopicAlias: kindU16, PropMaximumQoS: kindByte,
	PropRetainAvailable: kindByte, PropUserProperty: kindPair, PropMaximumPacketSize: kindU32,
	PropWildcardAvailable: kindByte, PropSubIDAvailable: kindByte, PropSharedAvailable: kindByte,
}

// Prop is one property: N for numbers, S for strings and binary data, S and V
// for the name and value of a User Property.
type Prop struct {
	ID byte
	N  uint32
	S  string
	V  string
}

type Props []Prop

// Num, Text and UserProp build one property each.
func Num(id byte, n uint32) Prop        { return Prop{ID: id, N: n} }
func Text(id byte, s string) Prop       { return Prop{ID: id, S: s} }
func UserProp(name, value string) Prop  { return Prop{ID: PropUserProperty, S: name, V: value} }
func (p Props) Has(id byte) bool        { _, ok := p.Find(id); return ok }
func (p Props) With(more ...Prop) Props { return append(append(Props(nil), p...), more...) }
func (p Props) Find(id byte) (Prop, bool) {
	for _, x := range p {
		if x.ID == id {
			return x, true
		}
	}
	return Prop{}, false
}

// Num returns the number of property id, or def where it is absent.
func (p Props) Num(id byte, def uint32) uint32 {
	if x, ok := p.Find(id); ok {
		return x.N
	}
	return def
}

// All returns every property of one id, in order.
func (p Props) All(id byte) Props {
	var out Props
	for _, x := range p {
		if x.ID == id {
			out = append(out, x)
		}
	}
	return out
}

// body is the property list without its length.
func (p Props) body() []byte {
	var b []byte
	for _, x := range p {
		b = append(b, x.ID)
		switch propKinds[x.ID] {
		case kindByte:
			b = append(b, byte(x.N))
		case kindU16:
			b = binary.BigEndian.AppendUint16(b, uint16(x.N))
		case kindU32:
			b = binary.BigEndian.AppendUint32(b, x.N)
		case kindVarint:
			b = append(b, Varint(x.N)...)
		case kindString, kindBinary:
			b = append(b, Str(x.S)...)
		case kindPair:
			b = append(append(b, Str(x.S)...), Str(x.V)...)
		default:
			panic(fmt.Sprintf("property 0x%02x has no kind", x.ID))
		}
	}
	return b
}

// bytes returns the property list, preceded by its length.
func (p Props) bytes() []byte {
	b := p.body()
	return append(Varint(uint32(len(b))), b...)
}

// Varint is a variable byte integer in its shortest form.
func Varint(n uint32) []byte {
	var b []byte
	for {
		d := byte(n % 128)
		n /= 128
		if n > 0 {
			b = append(b, d|0x80)
			continue
		}
		return append(b, d)
	}
}

func U16(n uint16) []byte { return binary.BigEndian.AppendUint16(nil, n) }

// Str is a length-prefixed string or binary field; the content is not checked,
// so that ill-formed strings can be sent.
func Str(s string) []byte { return append(U16(uint16(len(s))), s...) }

func Cat(parts ...[]byte) []byte {
	var b []byte
	for _, p := range parts {
		b = append(b, p...)
	}
	return b
}

// Frame puts a fixed header (type, flags, remaining length) before the parts.
func Frame(typ, flags byte, parts ...[]byte) []byte {
	body := Cat(parts...)
	return Cat([]byte{typ<<4 | flags}, Varint(uint32(len(body))), body)
}

// PropsIf is the property list for 5.0 and nothing for older versions.
func PropsIf(v Version, p Props) []byte {
	if v == V5 {
		return p.bytes()
	}
	return nil
}

// Will is a will message of a CONNECT.
type Will struct {
	Topic   string
	Payload string
	QoS     byte
	Retain  bool
	Props   Props
}

// CONNECT flag bits.
const (
	FlagReserved   byte = 0x01
	FlagClean      byte = 0x02
	FlagWill       byte = 0x04
	FlagWillQoS1   byte = 0x08
	FlagWillQoS2   byte = 0x10
	FlagWillRetain byte = 0x20
	FlagPassword   byte = 0x40
	FlagUsername   byte = 0x80
)

// ConnectHead is the variable header of a CONNECT.
func ConnectHead(v Version, flags byte, keepAlive uint16, p Props) []byte {
	name := "MQTT"
	if v == V31 {
		name = "MQIsdp"
	}
	return Cat(Str(name), []byte{byte(v), flags}, U16(keepAlive), PropsIf(v, p))
}

// Session describes a CONNECT: the options that the client requests.
type Session struct {
	V         Version
	ID        string // client identifier; one is made up when empty and !anonymous
	Anonymous bool   // send an empty client identifier
	Resume    bool   // clean session / clean start 0
	Persist   bool   // resume, and in 5.0 a session expiry of five minutes
	KeepAlive uint16
	Will      *Will
	User      string
	Pass      string
	HasUser   bool
	HasPass   bool
	Props     Props
}

func (s Session) Bytes() []byte {
	flags := byte(0)
	if !s.Resume {
		flags |= FlagClean
	}
	payload := Str(s.ID)
	if w := s.Will; w != nil {
		flags |= FlagWill | w.QoS<<3
		if w.Retain {
			flags |= FlagWillRetain
		}
		payload = Cat(payload, PropsIf(s.V, w.Props), Str(w.Topic), Str(w.Payload))
	}
	if s.HasUser {
		flags |= FlagUsername
		payload = Cat(payload, Str(s.User))
	}
	if s.HasPass {
		flags |= FlagPassword
		payload = Cat(payload, Str(s.Pass))
	}
	return Frame(TypeConnect, 0, ConnectHead(s.V, flags, s.KeepAlive, s.Props), payload)
}

// Publish describes a PUBLISH from the client.
type Publish struct {
	Topic   string
	Payload string
	QoS     byte
	Retain  bool
	Dup     bool
	ID      uint16
	Props   Props
}

func (p Publish) Bytes(v Version) []byte {
	flags := p.QoS << 1
	if p.Retain {
		flags |= 1
	}
	if p.Dup {
		flags |= 8
	}
	var id []byte
	if p.QoS > 0 {
		id = U16(p.ID)
	}
	return Frame(TypePublish, flags, Str(p.Topic), id, PropsIf(v, p.Props), []byte(p.Payload))
}

// Filter is one topic filter of a SUBSCRIBE with its options byte.
type Filter struct {
	Name string
	Opts byte
}

// Subscription option bits of 5.0; the lower two are the QoS in all versions.
const (
	OptNoLocal           byte = 0x04
	OptRetainAsPublished byte = 0x08
	OptRetainIfNew       byte = 0x10 // Retain Handling 1
	OptRetainNever       byte = 0x20 // Retain Handling 2
)

func SubscribeBytes(v Version, id uint16, p Props, filters ...Filter) []byte {
	var list []byte
	for _, f := range filters {
		list = Cat(list, Str(f.Name), []byte{f.Opts})
	}
	return Frame(TypeSubscribe, 2, U16(id), PropsIf(v, p), list)
}

func UnsubscribeBytes(v Version, id uint16, p Props, filters ...string) []byte {
	var list []byte
	for _, f := range filters {
		list = Cat(list, Str(f))
	}
	return Frame(TypeUnsubscribe, 2, U16(id), PropsIf(v, p), list)
}

// AckBytes is a PUBACK, PUBREC, PUBREL or PUBCOMP; code and properties are
// written for 5.0 only, and only if they differ from the defaults.
func AckBytes(v Version, typ byte, id uint16, code byte, p Props) []byte {
	flags := byte(0)
	if typ == TypePubrel {
		flags = 2
	}
	if v != V5 || code == 0 && len(p) == 0 {
		return Frame(typ, flags, U16(id))
	}
	return Frame(typ, flags, U16(id), []byte{code}, p.bytes())
}

func DisconnectBytes(v Version, code byte, p Props) []byte {
	if v != V5 || code == 0 && len(p) == 0 {
		return Frame(TypeDisconnect, 0)
	}
	return Frame(TypeDisconnect, 0, []byte{code}, p.bytes())
}

func AuthBytes(code byte, p Props) []byte {
	return Frame(TypeAuth, 0, []byte{code}, p.bytes())
}

func PingBytes() []byte { return Frame(TypePingreq, 0) }
