package sn

import (
	"encoding/binary"
	"errors"
	"math"
	"slices"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

var errMalformed = errors.New("malformed message")

// field is a part of a message [5.3].
type field byte

const (
	fieldFlags field = iota
	fieldCode
	fieldProtocol
	fieldGatewayID
	fieldRadius
	fieldDuration
	fieldTopicID
	fieldID
	fieldData
	fieldTopic // a topic name or a topic ID, depending on the flags
	mayEnd     // not a field: the message may end here if the remaining fields are empty
)

// dialect is a protocol version, defined by the fields of each message type. All versions share the header.
type dialect struct {
	protocol byte // the protocol ID in CONNECT
	layouts  map[kind][]field
}

// v12 is MQTT-SN 1.2 [5.4].
var v12 = &dialect{protocol: 1, layouts: map[kind][]field{
	advertise:     {fieldGatewayID, fieldDuration},
	searchGW:      {fieldRadius},
	gwInfo:        {fieldGatewayID, fieldData},
	connect:       {fieldFlags, fieldProtocol, fieldDuration, fieldData},
	connack:       {fieldCode},
	willTopicReq:  {},
	willTopic:     {mayEnd, fieldFlags, fieldData},
	willMsgReq:    {},
	willMsg:       {fieldData},
	register:      {fieldTopicID, fieldID, fieldData},
	regack:        {fieldTopicID, fieldID, fieldCode},
	publish:       {fieldFlags, fieldTopicID, fieldID, fieldData},
	puback:        {fieldTopicID, fieldID, fieldCode},
	pubcomp:       {fieldID},
	pubrec:        {fieldID},
	pubrel:        {fieldID},
	subscribe:     {fieldFlags, fieldID, fieldTopic},
	suback:        {fieldFlags, fieldTopicID, fieldID, fieldCode},
	unsubscribe:   {fieldFlags, fieldID, fieldTopic},
	unsuback:      {fieldID},
	pingreq:       {fieldData},
	pingresp:      {},
	disconnect:    {mayEnd, fieldDuration},
	willTopicUpd:  {mayEnd, fieldFlags, fieldData},
	willTopicResp: {fieldCode},
	willMsgUpd:    {fieldData},
	willMsgResp:   {fieldCode},
}}

// longLength is the first byte of a three-byte length field [5.2.1].
const longLength = 1

// unframe splits a datagram into its message type and body. A datagram must hold exactly one message [5.2].
func unframe(b []byte) (k kind, body []byte, ok bool) {
	switch {
	case len(b) >= 4 && b[0] == longLength:
		return kind(b[3]), b[4:], int(binary.BigEndian.Uint16(b[1:])) == len(b)
	case len(b) >= 2:
		return kind(b[1]), b[2:], int(b[0]) == len(b)
	}
	return 0, nil, false
}

// decode parses a datagram. The message does not refer to the datagram's bytes.
func (d *dialect) decode(datagram []byte) (message, error) {
	k, b, ok := unframe(datagram)
	layout, known := d.layouts[k]
	if !ok || !known {
		return message{}, errMalformed
	}
	m := message{kind: k}
	for _, f := range layout {
		switch octet, word, text := m.place(f); {
		case f == mayEnd:
			if len(b) == 0 {
				return m, nil
			}
		case f == fieldFlags && len(b) >= 1:
			m.setFlags(b[0])
			b = b[1:]
		case octet != nil && len(b) >= 1:
			*octet, b = b[0], b[1:]
		case word != nil && len(b) >= 2:
			*word, b = binary.BigEndian.Uint16(b), b[2:]
		case text != nil:
			*text, b = string(b), nil
		default:
			return message{}, errMalformed
		}
	}
	if len(b) > 0 {
		return message{}, errMalformed
	}
	return m, nil
}

// append appends the encoding of m to dst. The message must fit into a datagram.
func (d *dialect) append(dst []byte, m message) []byte {
	start := len(dst)
	dst = append(dst, 0, byte(m.kind))
	for _, f := range d.layouts[m.kind] {
		if f == mayEnd && m == (message{kind: m.kind}) {
			break
		}
		switch octet, word, text := m.place(f); {
		case f == fieldFlags:
			dst = append(dst, m.flags())
		case octet != nil:
			dst = append(dst, *octet)
		case word != nil:
			dst = binary.BigEndian.AppendUint16(dst, *word)
		case text != nil:
			dst = append(dst, *text...)
		}
	}
	n := len(dst) - start
	if n <= math.MaxUint8 {
		dst[start] = byte(n)
		return dst
	}
	n += 2
	dst[start] = longLength
	return slices.Insert(dst, start+1, byte(n>>8), byte(n))
}

// place returns a pointer to where m stores a field. At most one result is not nil.
func (m *message) place(f field) (octet *byte, word *uint16, text *string) {
	switch f {
	case fieldCode:
		octet = (*byte)(&m.code)
	case fieldProtocol:
		octet = &m.protocol
	case fieldGatewayID:
		octet = &m.gatewayID
	case fieldRadius:
		octet = &m.radius
	case fieldDuration:
		word = &m.duration
	case fieldTopicID:
		word = &m.topicID
	case fieldID:
		word = &m.id
	case fieldData:
		text = &m.data
	case fieldTopic:
		if m.topicType == normalTopic {
			text = &m.data
		} else {
			word = &m.topicID
		}
	}
	return octet, word, text
}

// setFlags reads the flags [5.3.4].
func (m *message) setFlags(b byte) {
	m.dup, m.retain, m.will, m.clean = b>>7 == 1, b>>4&1 == 1, b>>3&1 == 1, b>>2&1 == 1
	m.qos, m.topicType = packet.QoS(b>>5&3), topicType(b&3)
}

func (m *message) flags() byte {
	return bit(m.dup)<<7 | byte(m.qos)<<5 | bit(m.retain)<<4 | bit(m.will)<<3 | bit(m.clean)<<2 | byte(m.topicType)
}

func bit(set bool) byte {
	if set {
		return 1
	}
	return 0
}
