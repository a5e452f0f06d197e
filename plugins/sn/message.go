package sn

import "github.com/lacewing-mqtt/lacewing/engine/packet"

// kind is the type of a message [5.2.2].
type kind byte

const (
	advertise     kind = 0x00
	searchGW      kind = 0x01
	gwInfo        kind = 0x02
	connect       kind = 0x04
	connack       kind = 0x05
	willTopicReq  kind = 0x06
	willTopic     kind = 0x07
	willMsgReq    kind = 0x08
	willMsg       kind = 0x09
	register      kind = 0x0A
	regack        kind = 0x0B
	publish       kind = 0x0C
	puback        kind = 0x0D
	pubcomp       kind = 0x0E
	pubrec        kind = 0x0F
	pubrel        kind = 0x10
	subscribe     kind = 0x12
	suback        kind = 0x13
	unsubscribe   kind = 0x14
	unsuback      kind = 0x15
	pingreq       kind = 0x16
	pingresp      kind = 0x17
	disconnect    kind = 0x18
	willTopicUpd  kind = 0x1A
	willTopicResp kind = 0x1B
	willMsgUpd    kind = 0x1C
	willMsgResp   kind = 0x1D
)

// returnCode is the result of a request [5.3.10].
type returnCode byte

const (
	accepted returnCode = iota
	congestion
	invalidTopicID
	notSupported
)

// codeOf returns the return code that is closest to an MQTT reason code.
func codeOf(reason packet.ReasonCode) returnCode {
	switch {
	case !reason.Failed():
		return accepted
	case reason == packet.QuotaExceeded:
		return congestion
	}
	return notSupported
}

// topicType tells how a topic ID is to be interpreted [5.3.4].
type topicType byte

const (
	normalTopic topicType = iota
	predefinedTopic
	shortTopic
)

// qosMinusOne is the encoding of QoS -1 in the flags.
const qosMinusOne packet.QoS = 3

// message is an MQTT-SN message of any type and version. Fields that its type does not have are zero.
type message struct {
	kind kind

	dup, retain, will, clean bool
	qos                      packet.QoS
	topicType                topicType

	code                        returnCode
	protocol, gatewayID, radius byte
	duration                    uint16 // seconds
	topicID, id                 uint16
	data                        string // the variable-length last field: a client ID, a topic name or a payload
}

// size returns the bytes that a queued message is charged.
func (m message) size() int { return overhead + len(m.data) }
