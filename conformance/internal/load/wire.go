package load

import "github.com/lacewing-mqtt/lacewing/conformance/internal/wire"

// Reason codes of 5.0 that the suite asks for.
const (
	CodeQuota    = 0x97 // quota exceeded
	codeNotFound = 0x92 // packet identifier not found
)

// Hello is a CONNECT without a keep alive: the suite ends connections itself. Without clean, a session of 5.0 has an
// expiry of an hour.
type Hello struct {
	ID        string
	Clean     bool
	Window    uint16 // receive maximum; 0: not told
	Will      *wire.Publish
	WillDelay uint32 // seconds
}

func (h Hello) bytes(v wire.Version) []byte {
	s := wire.Session{V: v, ID: h.ID, Resume: !h.Clean}
	if !h.Clean {
		s.Props = append(s.Props, wire.Num(wire.PropSessionExpiry, 3600))
	}
	if h.Window > 0 {
		s.Props = append(s.Props, wire.Num(wire.PropReceiveMaximum, uint32(h.Window)))
	}
	if m := h.Will; m != nil {
		s.Will = &wire.Will{Topic: m.Topic, Payload: m.Payload, QoS: m.QoS, Props: wire.Props{wire.Num(wire.PropWillDelay, h.WillDelay)}}
	}
	return s.Bytes()
}

// AckBytes is a PUBACK, PUBREC, PUBREL or PUBCOMP that refuses nothing, which is the same in all versions.
func AckBytes(typ byte, id uint16) []byte { return wire.AckBytes(wire.V5, typ, id, 0, nil) }

// SubscribeBytes is a SUBSCRIBE to one filter.
func SubscribeBytes(v wire.Version, id uint16, filter string, qos byte) []byte {
	return wire.SubscribeBytes(v, id, nil, wire.Filter{Name: filter, Opts: qos})
}
