package bridge

import "github.com/lacewing-mqtt/lacewing/engine/packet"

// After a restart, mosquitto 2.0.11 resends QoS 2 messages for which it has already sent PUBREL, which violates
// [MQTT-4.3.3-6]. By the standard these are new messages. However, a broker that assigns packet identifiers
// sequentially never reuses a recent one. So a message from such a broker is a duplicate if it has the DUP flag, and
// the identifier and content of a recently released message.

const (
	minRun   = 64      // ascending identifiers that show that the broker assigns them sequentially
	maxStep  = 256     // largest gap between ascending identifiers; the broker may drop messages
	lookBack = 1 << 13 // number of identifiers remembered
)

// duplicateFilter remembers the most recent messages from the remote broker by packet identifier.
type duplicateFilter struct {
	last uint16
	run  int
	seen []seenMessage // indexed by identifier modulo lookBack; nil until the first QoS 2 message
}

type seenMessage struct {
	hash     uint64
	released bool
}

// isDuplicate records a message and reports whether the same message was already released.
func (x *duplicateFilter) isDuplicate(p *packet.Publish) bool {
	if p.QoS == 0 {
		return false
	}
	switch step := p.PacketID - x.last; {
	case step > 0 && step <= maxStep:
		x.run = min(x.run+1, 2*lookBack)
	case p.Dup && -step < lookBack:
		return p.QoS == 2 && x.seen != nil && x.run >= minRun && int(-step) < x.run/2 &&
			x.seen[p.PacketID%lookBack] == seenMessage{messageHash(p) + uint64(p.PacketID), true}
	default:
		x.run = 0
	}
	x.last = p.PacketID
	if p.QoS == 2 {
		if x.seen == nil {
			x.seen = make([]seenMessage, lookBack)
		}
		x.seen[p.PacketID%lookBack] = seenMessage{hash: messageHash(p) + uint64(p.PacketID)}
	}
	return false
}

// release records a PUBREL.
func (x *duplicateFilter) release(id uint16) {
	if x.seen != nil {
		x.seen[id%lookBack].released = true
	}
}
