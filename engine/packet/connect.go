package packet

import "bytes"

// Connect is a CONNECT packet.
type Connect struct {
	// Version is the protocol level. After an error it holds the level that the client requested, if Decode got that
	// far. Use it to encode the rejection: V5 takes a reason code, and any other level takes a 3.x return code.
	Version    Version
	CleanStart bool   // called Clean Session in 3.x
	KeepAlive  uint16 // seconds, 0 for none
	ClientID   string // may be empty; the server decides which IDs it accepts
	Will       *Will  // nil for none

	HasUsername bool
	Username    string
	HasPassword bool
	Password    []byte // aliases the body

	// Lenient, if set before Decode, accepts three protocol violations that are common in 3.x devices. A password
	// without a username is kept, a will with QoS 3 is treated as QoS 2, and a will with a wildcard in its topic is
	// discarded.
	Lenient bool

	// 5.0 only.

	SessionExpiry     uint32 // seconds, or SessionNeverExpires; absent means 0
	ReceiveMaximum    uint16 // DefaultReceiveMaximum if absent; Append omits that value and 0
	MaximumPacketSize uint32 // bytes; 0 if absent, meaning no limit
	TopicAliasMaximum uint16 // absent means 0
	RequestResponse   bool   // the client asks for response information
	NoProblemInfo     bool   // Request Problem Information is present and 0 [MQTT-3.1.2-29]
	User              []UserProperty
	AuthMethod        string // "" for none
	AuthData          []byte // nil if absent; aliases the body
}

// SessionNeverExpires is the session expiry interval of a session that never expires.
const SessionNeverExpires = 0xFFFFFFFF

// Will is the will message in a CONNECT.
type Will struct {
	Topic   string // a valid topic name
	Payload []byte // aliases the body
	QoS     QoS
	Retain  bool

	// 5.0 only.

	Delay      uint32     // will delay interval, seconds; absent means 0
	HasExpiry  bool       // Expiry is present
	Expiry     uint32     // message expiry interval, seconds
	Properties Properties // forwarded unaltered [MQTT-3.1.3-10]; may alias the body
}

const (
	connectAllowed = propertySet(1<<PropSessionExpiry | 1<<PropReceiveMaximum | 1<<PropMaximumPacketSize |
		1<<PropTopicAliasMaximum | 1<<PropRequestResponseInfo | 1<<PropRequestProblemInfo | 1<<PropUser |
		1<<PropAuthMethod | 1<<PropAuthData)
	willAllowed = forwarded | 1<<PropWillDelay | 1<<PropMessageExpiry
)

// The bits of the connect flags.
const (
	connectReserved   = 0x01
	connectCleanStart = 0x02
	connectWill       = 0x04
	connectWillRetain = 0x20
	connectPassword   = 0x40
	connectUsername   = 0x80
)

// connect31 is the prefix of an MQTT 3.1 CONNECT body.
var connect31 = []byte("\x00\x06MQIsdp\x03")

// Type returns TypeConnect.
func (c *Connect) Type() Type { return TypeConnect }

// Decode fills c from the fixed header flags and the body. It ignores the version argument, because the body states
// the version. Byte fields alias body. An unknown protocol name or level causes UnsupportedProtocolVersion
// [MQTT-3.1.2-1] [MQTT-3.1.2-2]; see the Version field for how to reply.
func (c *Connect) Decode(_ Version, flags byte, body []byte) error {
	*c = Connect{Lenient: c.Lenient}
	if flags != 0 && !bytes.HasPrefix(body, connect31) { // [MQTT-2.2.2-2] [MQTT-2.1.3-1]
		return errFlags
	}
	name, body, err := cutUTF8(body)
	if err != nil {
		return err
	}
	if len(body) < 1 {
		return errShort
	}
	level := Version(body[0])
	c.Version = level
	switch string(name) {
	case "MQTT":
		if level == V31 { // level 3 requires the name MQIsdp
			return errProtocolLevel
		}
	case "MQIsdp":
		if level != V31 {
			c.Version = V31
			return errProtocolLevel
		}
	default:
		return errProtocolName
	}
	if level < V31 || level > V5 {
		return errProtocolLevel
	}
	if len(body) < 4 {
		return errShort
	}
	bits := body[1]
	c.KeepAlive = uint16(body[2])<<8 | uint16(body[3])
	body = body[4:]
	lenient := c.Lenient && level != V5
	if err := checkConnectFlags(level, bits); err != nil && !(lenient && (err == errWillQoS || err == errPasswordAlone)) {
		return err
	}
	c.CleanStart = bits&connectCleanStart != 0
	if level == V5 {
		if body, err = c.decodeProperties(body); err != nil {
			return err
		}
	} else {
		c.ReceiveMaximum = DefaultReceiveMaximum
	}
	if c.ClientID, body, err = cutString(body); err != nil { // [MQTT-3.1.3-3] [MQTT-3.1.3-4]
		return err
	}
	if bits&connectWill != 0 { // [MQTT-3.1.2-9]
		c.Will = &Will{QoS: QoS(bits >> 3 & 3), Retain: bits&connectWillRetain != 0}
		body, err = c.Will.decode(level, body)
		switch {
		case err == errTopicWildcard && lenient:
			c.Will = nil
		case err != nil:
			return err
		case c.Will.QoS > 2: // only possible with Lenient
			c.Will.QoS = 2
		}
	}
	// In 3.1 the remaining length takes precedence over these two flags: the fields may be missing.
	missing := level == V31 && len(body) == 0
	if bits&connectUsername != 0 && !missing { // [MQTT-3.1.2-19] [MQTT-3.1.3-11] [MQTT-3.1.3-12]
		c.HasUsername = true
		if c.Username, body, err = cutString(body); err != nil {
			return err
		}
	}
	missing = level == V31 && len(body) == 0
	if bits&connectPassword != 0 && !missing { // [MQTT-3.1.2-21]
		c.HasPassword = true
		if c.Password, body, err = cutBytes(body); err != nil {
			return err
		}
	}
	if len(body) > 0 { // [MQTT-3.1.2-18] [MQTT-3.1.2-20] [MQTT-3.1.2-11]
		return errLeftover
	}
	return nil
}

func checkConnectFlags(v Version, bits byte) error {
	if bits>>3&3 == 3 && (v != V31 || bits&connectWill != 0) { // [MQTT-3.1.2-14] [MQTT-3.1.2-12]
		return errWillQoS
	}
	if bits&connectPassword != 0 && bits&connectUsername == 0 && v != V5 { // [MQTT-3.1.2-22]
		return errPasswordAlone
	}
	if v == V31 { // 3.1 ignores bit 0, and the will bits when there is no will
		return nil
	}
	if bits&connectReserved != 0 { // [MQTT-3.1.2-3]
		return errConnectFlags
	}
	if bits&connectWill == 0 && bits&(0x18|connectWillRetain) != 0 { // [MQTT-3.1.2-13] [MQTT-3.1.2-15] [MQTT-3.1.2-11]
		return errWillFlags
	}
	return nil
}

func (c *Connect) decodeProperties(body []byte) (rest []byte, err error) {
	r, rest, err := cutProperties(body, connectAllowed, 1<<PropUser)
	if err != nil {
		return nil, err
	}
	c.ReceiveMaximum = DefaultReceiveMaximum
	for len(r.rest) > 0 {
		v, err := r.next()
		if err != nil {
			return nil, err
		}
		switch v.id {
		case PropSessionExpiry:
			c.SessionExpiry = v.n
		case PropReceiveMaximum:
			c.ReceiveMaximum = uint16(v.n)
		case PropMaximumPacketSize:
			c.MaximumPacketSize = v.n
		case PropTopicAliasMaximum:
			c.TopicAliasMaximum = uint16(v.n)
		case PropRequestResponseInfo:
			c.RequestResponse = v.n == 1
		case PropRequestProblemInfo:
			c.NoProblemInfo = v.n == 0
		case PropUser:
			c.User = append(c.User, v.user())
		case PropAuthMethod:
			if len(v.data) == 0 {
				return nil, errAuthMethod
			}
			c.AuthMethod = string(v.data)
		case PropAuthData:
			c.AuthData = v.data
		}
	}
	if c.AuthData != nil && c.AuthMethod == "" {
		return nil, errAuthData
	}
	return rest, nil
}

// decode decodes the will fields at the start of body and returns the rest. For a topic with a wildcard it returns
// both the rest and errTopicWildcard, so that a lenient caller can continue.
func (w *Will) decode(v Version, body []byte) (rest []byte, err error) {
	if v == V5 {
		var r properties
		if r, body, err = cutProperties(body, willAllowed, 1<<PropUser); err != nil {
			return nil, err
		}
		var f forwardCollector
		for len(r.rest) > 0 {
			at := r.rest
			p, err := r.next()
			if err != nil {
				return nil, err
			}
			switch p.id {
			case PropWillDelay:
				w.Delay = p.n
			case PropMessageExpiry:
				w.HasExpiry, w.Expiry = true, p.n
			default:
				f.add(at[:len(at)-len(r.rest)])
			}
		}
		w.Properties = f.result
	}
	topic, body, err := cutBytes(body)
	if err != nil {
		return nil, err
	}
	fault := checkTopicName(topic)
	if fault != nil && fault != errTopicWildcard { // [MQTT-3.1.3-10] [MQTT-3.1.3-11]
		return nil, fault
	}
	if len(topic) == 0 { // [MQTT-4.7.3-1]
		return nil, errTopicEmpty
	}
	w.Topic = string(topic)
	if w.Payload, body, err = cutBytes(body); err != nil {
		return nil, err
	}
	return body, fault
}

// Append appends the encoded packet to dst. The version is c.Version; the argument is not used.
func (c *Connect) Append(dst []byte, _ Version) []byte {
	at := len(dst)
	if c.Version == V31 {
		dst = appendString(dst, "MQIsdp")
	} else {
		dst = appendString(dst, "MQTT")
	}
	var bits byte
	if c.CleanStart {
		bits |= connectCleanStart
	}
	if c.HasUsername {
		bits |= connectUsername
	}
	if c.HasPassword {
		bits |= connectPassword
	}
	if w := c.Will; w != nil {
		bits |= connectWill | byte(w.QoS)<<3
		if w.Retain {
			bits |= connectWillRetain
		}
	}
	dst = appendUint16(append(dst, byte(c.Version), bits), c.KeepAlive)
	if c.Version == V5 {
		dst = c.appendProperties(dst)
	}
	dst = appendString(dst, c.ClientID) // [MQTT-3.1.3-1]
	if w := c.Will; w != nil {
		if c.Version == V5 {
			props := len(dst)
			if w.Delay != 0 {
				dst = appendUint32Property(dst, PropWillDelay, w.Delay)
			}
			if w.HasExpiry {
				dst = appendUint32Property(dst, PropMessageExpiry, w.Expiry)
			}
			dst = insertVarint(append(dst, w.Properties...), props, 0)
		}
		dst = appendString(appendString(dst, w.Topic), w.Payload)
	}
	if c.HasUsername {
		dst = appendString(dst, c.Username)
	}
	if c.HasPassword {
		dst = appendString(dst, c.Password)
	}
	return finish(dst, at, byte(TypeConnect)<<4)
}

func (c *Connect) appendProperties(dst []byte) []byte {
	at := len(dst)
	if c.SessionExpiry != 0 {
		dst = appendUint32Property(dst, PropSessionExpiry, c.SessionExpiry)
	}
	if c.ReceiveMaximum != 0 && c.ReceiveMaximum != DefaultReceiveMaximum {
		dst = appendUint16Property(dst, PropReceiveMaximum, c.ReceiveMaximum)
	}
	if c.MaximumPacketSize != 0 {
		dst = appendUint32Property(dst, PropMaximumPacketSize, c.MaximumPacketSize)
	}
	if c.TopicAliasMaximum != 0 {
		dst = appendUint16Property(dst, PropTopicAliasMaximum, c.TopicAliasMaximum)
	}
	if c.RequestResponse {
		dst = appendBool(dst, PropRequestResponseInfo, true)
	}
	if c.NoProblemInfo {
		dst = appendBool(dst, PropRequestProblemInfo, false)
	}
	dst = appendUsers(dst, c.User)
	dst = appendAuth(dst, c.AuthMethod, c.AuthData)
	return insertVarint(dst, at, 0)
}

// appendAuth appends the enhanced authentication properties that are set.
func appendAuth(dst []byte, method string, data []byte) []byte {
	dst = appendText(dst, PropAuthMethod, method)
	if data != nil {
		dst = appendString(append(dst, byte(PropAuthData)), data)
	}
	return dst
}
