package bridge

import "github.com/lacewing-mqtt/lacewing/engine/packet"

// After a restart mosquitto 2.0.11 sends messages of QoS 2 again for which it has sent PUBREL, against [MQTT-4.3.3-6].
// By the standard they are new ones. But a broker that counts its identifiers up gives no new message one that it has
// just used: with DUP and the same content it is a repetition.

const (
	minRun   = 64      // identifiers in a row that show that the far end counts
	maxStep  = 256     // from one to the next: it may drop messages
	lookBack = 1 << 13 // identifiers that are remembered
)

// repeats knows the latest messages of the far end by their identifiers.
type repeats struct {
	last uint16
	run  int
	seen []seenMessage // by identifier modulo lookBack; nil until one of QoS 2 has come
}

type seenMessage struct {
	sum      uint64
	released bool
}

// again notes a message and reports whether it has been released before.
func (x *repeats) again(p *packet.Publish) bool {
	if p.QoS == 0 {
		return false
	}
	switch step := p.PacketID - x.last; {
	case step > 0 && step <= maxStep:
		x.run = min(x.run+1, 2*lookBack)
	case p.Dup && -step < lookBack:
		return p.QoS == 2 && x.seen != nil && x.run >= minRun && int(-step) < x.run/2 &&
			x.seen[p.PacketID%lookBack] == seenMessage{sum(p) + uint64(p.PacketID), true}
	default:
		x.run = 0
	}
	if x.last = p.PacketID; p.QoS == 2 {
		if x.seen == nil {
			x.seen = make([]seenMessage, lookBack)
		}
		x.seen[p.PacketID%lookBack] = seenMessage{sum: sum(p) + uint64(p.PacketID)}
	}
	return false
}

// release notes a PUBREL.
func (x *repeats) release(id uint16) {
	if x.seen != nil {
		x.seen[id%lookBack].released = true
	}
}
