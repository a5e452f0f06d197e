package load

import (
	"crypto/tls"
	"net"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/wire"
)

// MQTT 5.0 reason codes that the suites check for.
const (
	CodeQuota         = 0x97 // quota exceeded
	codeBadLogin      = 0x86 // bad user name or password
	codeNotAuthorized = 0x87
	codeUnavailable   = 0x88 // server unavailable
	codeBusy          = 0x89
	codeBanned        = 0x8A
	codeNotFound      = 0x92 // packet identifier not found
)

// Login is how a client identifies itself and the broker. The zero value is an anonymous client without TLS.
type Login struct {
	User, Password string
	TLS            *tls.Config
	Dial           func(address string) (net.Conn, error) // nil for the operating system's network
}

func (l Login) dial(address string) (net.Conn, error) {
	if l.Dial != nil {
		return l.Dial(address)
	}
	return net.DialTimeout("tcp", address, Timeout)
}

// Hello describes a CONNECT. Keep-alive is off, because the suite closes connections itself. Unless Clean is set, an
// MQTT 5.0 session has an expiry interval of one hour.
type Hello struct {
	ID        string
	Login     Login
	Clean     bool
	Window    uint16 // Receive Maximum; 0 omits the property
	Will      *wire.Publish
	WillDelay uint32 // seconds
}

func (h Hello) bytes(v wire.Version) []byte {
	s := wire.Session{V: v, ID: h.ID, Resume: !h.Clean, User: h.Login.User, Pass: h.Login.Password}
	s.HasUser, s.HasPass = s.User != "", s.Pass != ""
	if !h.Clean {
		s.Props = append(s.Props, wire.Num(wire.PropSessionExpiry, 3600))
	}
	if h.Window > 0 {
		s.Props = append(s.Props, wire.Num(wire.PropReceiveMaximum, uint32(h.Window)))
	}
	if m := h.Will; m != nil {
		s.Will = &wire.Will{Topic: m.Topic, Payload: m.Payload, QoS: m.QoS, Retain: m.Retain, Props: wire.Props{wire.Num(wire.PropWillDelay, h.WillDelay)}}
	}
	return s.Bytes()
}

// AckBytes encodes a successful PUBACK, PUBREC, PUBREL or PUBCOMP. The encoding is the same in all MQTT versions.
func AckBytes(typ byte, id uint16) []byte { return wire.AckBytes(wire.V5, typ, id, 0, nil) }

// SubscribeBytes encodes a SUBSCRIBE with one filter.
func SubscribeBytes(v wire.Version, id uint16, filter string, qos byte) []byte {
	return wire.SubscribeBytes(v, id, nil, wire.Filter{Name: filter, Opts: qos})
}
