package wire

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode/utf8"
)

// Packet is a control packet from the broker, decoded.
type Packet struct {
	Type    byte
	flags   byte
	Size    int // whole packet in bytes
	ID      uint16
	Topic   string // after topic alias resolution by conn
	Payload string
	QoS     byte
	Dup     bool
	Retain  bool
	Present bool   // CONNACK Session Present
	Code    byte   // reason or return code
	Codes   []byte // of SUBACK and UNSUBACK
	Props   Props
	Raw     []byte
}

func (p *Packet) String() string {
	if p == nil {
		return "nothing"
	}
	s := fmt.Sprintf("%s % x", TypeNames[p.Type], p.Raw)
	if len(s) > 160 {
		s = s[:160] + "..."
	}
	return s
}

// reasonCodes lists, for each packet a server sends in 5.0, the reason codes of
// its table (sections 3.2.2.2, 3.4.2.1, 3.5.2.1, 3.6.2.1, 3.7.2.1, 3.9.3,
// 3.11.3, 3.14.2.1, 3.15.2.1); codes that only a client sends are left out.
var reasonCodes = map[byte][]byte{
	TypeConnack: {0x00, 0x80, 0x81, 0x82, 0x83, 0x84, 0x85, 0x86, 0x87, 0x88, 0x89, 0x8a, 0x8c,
		0x90, 0x95, 0x97, 0x99, 0x9a, 0x9b, 0x9c, 0x9d, 0x9f},
	TypePuback:   {0x00, 0x10, 0x80, 0x83, 0x87, 0x90, 0x91, 0x97, 0x99},
	TypePubrec:   {0x00, 0x10, 0x80, 0x83, 0x87, 0x90, 0x91, 0x97, 0x99},
	TypePubrel:   {0x00, 0x92},
	TypePubcomp:  {0x00, 0x92},
	TypeSuback:   {0x00, 0x01, 0x02, 0x80, 0x83, 0x87, 0x8f, 0x91, 0x97, 0x9e, 0xa1, 0xa2},
	TypeUnsuback: {0x00, 0x11, 0x80, 0x83, 0x87, 0x8f, 0x91},
	TypeDisconnect: {0x00, 0x80, 0x81, 0x82, 0x83, 0x87, 0x89, 0x8b, 0x8d, 0x8e, 0x8f, 0x90, 0x93, 0x94,
		0x95, 0x96, 0x97, 0x98, 0x99, 0x9a, 0x9b, 0x9c, 0x9d, 0x9e, 0x9f, 0xa0, 0xa1, 0xa2},
	TypeAuth: {0x00, 0x18},
}

// allowedProps lists the properties of each packet that a server sends.
var allowedProps = map[byte][]byte{
	TypeConnack: {PropSessionExpiry, PropReceiveMaximum, PropMaximumQoS, PropRetainAvailable, PropMaximumPacketSize,
		PropAssignedClientID, PropTopicAliasMaximum, PropReasonString, PropUserProperty, PropWildcardAvailable,
		PropSubIDAvailable, PropSharedAvailable, PropServerKeepAlive, PropResponseInfo, PropServerReference,
		PropAuthMethod, PropAuthData},
	TypePublish: {PropPayloadFormat, PropMessageExpiry, PropTopicAlias, PropResponseTopic, PropCorrelationData,
		PropUserProperty, PropSubscriptionID, PropContentType},
	TypePuback:   {PropReasonString, PropUserProperty},
	TypePubrec:   {PropReasonString, PropUserProperty},
	TypePubrel:   {PropReasonString, PropUserProperty},
	TypePubcomp:  {PropReasonString, PropUserProperty},
	TypeSuback:   {PropReasonString, PropUserProperty},
	TypeUnsuback: {PropReasonString, PropUserProperty},
	// Session Expiry Interval may be sent only by a client [MQTT-3.14.2-2].
	TypeDisconnect: {PropReasonString, PropUserProperty, PropServerReference},
	TypeAuth:       {PropAuthMethod, PropAuthData, PropReasonString, PropUserProperty},
}

var errShort = errors.New("field runs past the end of the packet")

// cursor reads fields from a packet body.
type cursor struct {
	b   []byte
	err error
}

func (c *cursor) take(n int) []byte {
	if c.err != nil || n > len(c.b) {
		c.fail(errShort)
		return make([]byte, min(n, 4)) // enough for the fixed-size fields
	}
	out := c.b[:n]
	c.b = c.b[n:]
	return out
}

func (c *cursor) fail(err error) {
	if c.err == nil {
		c.err = err
	}
}

func (c *cursor) byte() byte     { return c.take(1)[0] }
func (c *cursor) u16() uint16    { return binary.BigEndian.Uint16(c.take(2)) }
func (c *cursor) binary() string { return string(c.take(int(c.u16()))) }

// text reads a UTF-8 string field, and checks the rules of sections 1.5.3 (3.1.1) and
// 1.5.4 (5.0).
func (c *cursor) text() string {
	s := c.binary()
	if !utf8.ValidString(s) {
		c.fail(fmt.Errorf("string % x is not well-formed UTF-8", s))
	}
	if strings.ContainsRune(s, 0) {
		c.fail(fmt.Errorf("string %q has U+0000", s))
	}
	return s
}

func (c *cursor) varint() uint32 {
	var n uint32
	for i := range 4 {
		b := c.byte()
		n |= uint32(b&0x7f) << (7 * i)
		if b&0x80 == 0 {
			if b == 0 && i > 0 {
				c.fail(errors.New("variable byte integer is not in its shortest form [MQTT-1.5.5-1]"))
			}
			return n
		}
	}
	c.fail(errors.New("variable byte integer is longer than four bytes [MQTT-1.5.5-1]"))
	return 0
}

func (c *cursor) props(typ byte) Props {
	body := cursor{b: c.take(int(c.varint()))}
	var out Props
	for len(body.b) > 0 && body.err == nil && c.err == nil {
		p := Prop{ID: body.byte()}
		switch propKinds[p.ID] {
		case kindByte:
			p.N = uint32(body.byte())
		case kindU16:
			p.N = uint32(body.u16())
		case kindU32:
			p.N = binary.BigEndian.Uint32(body.take(4))
		case kindVarint:
			p.N = body.varint()
		case kindString:
			p.S = body.text()
		case kindBinary:
			p.S = body.binary()
		case kindPair:
			p.S, p.V = body.text(), body.text()
		default:
			body.fail(fmt.Errorf("unknown property 0x%02x", p.ID))
		}
		if !slices.Contains(allowedProps[typ], p.ID) {
			body.fail(fmt.Errorf("property 0x%02x does not belong in a server's %s", p.ID, TypeNames[typ]))
		}
		if out.Has(p.ID) && p.ID != PropUserProperty && !(typ == TypePublish && p.ID == PropSubscriptionID) {
			body.fail(fmt.Errorf("property 0x%02x twice", p.ID))
		}
		out = append(out, p)
	}
	if body.err != nil {
		c.fail(fmt.Errorf("properties: %w", body.err))
	}
	return out
}

// ReadRaw reads the bytes of one packet.
func ReadRaw(r *bufio.Reader) ([]byte, int, error) {
	head, err := r.ReadByte()
	if err != nil {
		return nil, 0, err
	}
	raw := []byte{head}
	var n uint32
	for i := range 4 {
		b, err := r.ReadByte()
		if err != nil {
			return nil, 0, fmt.Errorf("remaining length cut off after % x: %w", raw, err)
		}
		raw = append(raw, b)
		n |= uint32(b&0x7f) << (7 * i)
		if b&0x80 == 0 {
			if b == 0 && i > 0 {
				return nil, 0, fmt.Errorf("remaining length % x is not in its shortest form", raw[1:])
			}
			body := make([]byte, n)
			if got, err := io.ReadFull(r, body); err != nil {
				return nil, 0, fmt.Errorf("packet cut off after % x: %w", append(raw, body[:got]...), err)
			}
			return append(raw, body...), len(raw), nil
		}
	}
	return nil, 0, fmt.Errorf("remaining length % x is longer than four bytes", raw[1:])
}

// Decode decodes one packet that a server sent. It returns an error if the packet violates any format rule of the
// standard.
func Decode(v Version, raw []byte, head int) (*Packet, error) {
	p := &Packet{Type: raw[0] >> 4, flags: raw[0] & 0x0f, Size: len(raw), Raw: raw}
	c := &cursor{b: raw[head:]}
	switch p.Type {
	case TypePublish:
		decodePublish(v, p, c)
	case TypePubrel:
		if p.flags != 2 {
			c.fail(fmt.Errorf("flags %04b, want 0010 [MQTT-3.6.1-1]", p.flags))
		}
	default:
		if p.flags != 0 {
			c.fail(fmt.Errorf("flags %04b, want 0000 [MQTT-2.2.2-1]", p.flags))
		}
	}
	switch p.Type {
	case TypePublish:
	case TypeConnack:
		flags := c.byte()
		if flags > 1 {
			c.fail(fmt.Errorf("acknowledge flags 0x%02x: bits 7 to 1 are reserved [MQTT-3.2.2-1]", flags))
		}
		p.Present, p.Code = flags == 1, c.byte()
		if v == V5 {
			p.Props = c.props(p.Type)
		} else if p.Code > 5 {
			c.fail(fmt.Errorf("return code %d is not defined", p.Code))
		}
		if p.Present && p.Code != 0 {
			c.fail(errors.New("session present in a refusal"))
		}
	case TypePuback, TypePubrec, TypePubrel, TypePubcomp:
		p.ID = c.u16()
		if v == V5 && len(c.b) > 0 {
			p.Code = c.byte()
			if len(c.b) > 0 {
				p.Props = c.props(p.Type)
			}
		}
	case TypeSuback, TypeUnsuback:
		p.ID = c.u16()
		if v == V5 {
			p.Props = c.props(p.Type)
		}
		if v == V5 || p.Type == TypeSuback {
			p.Codes = c.take(len(c.b))
			if len(p.Codes) == 0 {
				c.fail(errors.New("no reason code"))
			}
		}
		for _, code := range p.Codes {
			if v != V5 && code > 2 && code != 0x80 {
				c.fail(fmt.Errorf("SUBACK code 0x%02x is not defined [MQTT-3.9.3-2]", code))
			}
		}
	case TypePingresp:
	case TypeDisconnect:
		if v != V5 {
			c.fail(errors.New("a server sends no DISCONNECT before 5.0"))
			break
		}
		if len(c.b) > 0 {
			p.Code = c.byte()
			if len(c.b) > 0 {
				p.Props = c.props(p.Type)
			}
		}
	case TypeAuth:
		if v != V5 {
			c.fail(errors.New("AUTH before 5.0"))
			break
		}
		if len(c.b) > 0 {
			p.Code = c.byte()
			p.Props = c.props(p.Type)
		}
	default:
		c.fail(errors.New("a server does not send this packet"))
	}
	if v == V5 {
		if list, ok := reasonCodes[p.Type]; ok {
			for _, code := range append([]byte{p.Code}, p.Codes...) {
				if !slices.Contains(list, code) {
					c.fail(fmt.Errorf("reason code 0x%02x is not one of a server's %s", code, TypeNames[p.Type]))
				}
			}
		}
	}
	if p.ID == 0 && p.Type >= TypePuback && p.Type <= TypeUnsuback {
		c.fail(errors.New("packet identifier 0"))
	}
	if c.err == nil && len(c.b) > 0 {
		c.fail(fmt.Errorf("%d surplus bytes", len(c.b)))
	}
	if c.err != nil {
		return nil, fmt.Errorf("malformed %s: %w", p, c.err)
	}
	return p, nil
}

func decodePublish(v Version, p *Packet, c *cursor) {
	p.Dup, p.QoS, p.Retain = p.flags&8 != 0, p.flags>>1&3, p.flags&1 != 0
	if p.QoS == 3 {
		c.fail(errors.New("QoS 3 [MQTT-3.3.1-4]"))
	}
	if p.QoS == 0 && p.Dup {
		c.fail(errors.New("QoS 0 with DUP 1 [MQTT-3.3.1-2]"))
	}
	p.Topic = c.text()
	if strings.ContainsAny(p.Topic, "+#") {
		c.fail(fmt.Errorf("wildcard in topic name %q [MQTT-3.3.2-2]", p.Topic))
	}
	if p.QoS > 0 {
		if p.ID = c.u16(); p.ID == 0 {
			c.fail(errors.New("packet identifier 0 [MQTT-2.2.1-4]"))
		}
	}
	if v == V5 {
		p.Props = c.props(TypePublish)
		if a, ok := p.Props.Find(PropTopicAlias); ok && a.N == 0 {
			c.fail(errors.New("topic alias 0 [MQTT-3.3.2-8]"))
		}
	}
	if p.Topic == "" && !p.Props.Has(PropTopicAlias) {
		c.fail(errors.New("empty topic name with no alias [MQTT-4.7.3-1]"))
	}
	p.Payload = string(c.b)
	c.b = nil
}
