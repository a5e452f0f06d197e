package bridge

import (
	"slices"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// isExpiredRepeat reports whether p is repeated only because its handshake is open. No subscriber's delivery has begun on the other side
// of a bridge, so it goes no further [MQTT-3.3.2-5].
func isExpiredRepeat(p *packet.Publish) bool { return p.Dup && p.HasExpiry && p.Expiry == 0 }

// expiryOf returns when a message that the outbox has just delivered expires, or zero. An interval of 0 allows one immediate attempt.
func expiryOf(p *packet.Publish) time.Time {
	if !p.HasExpiry {
		return time.Time{}
	}
	return time.Now().Add(time.Duration(max(p.Expiry, 1)) * time.Second)
}

// updateExpiry subtracts the time that m has waited in the relay from its interval [MQTT-3.3.2-6], and reports whether it has expired.
func (m outgoing) updateExpiry() (hasExpired bool) {
	if m.expiresAt.IsZero() {
		return false
	}
	left := max(time.Until(m.expiresAt), 0)
	m.Expiry = min(m.Expiry, uint32((left+time.Second-1)/time.Second))
	return left == 0
}

// dropExpired removes a message from the outbox. The remote broker may have recorded the identifier of a QoS 2 message, so that is released.
func (r *relay) dropExpired(m outgoing) {
	name := string(m.Topic)
	if queued := r.outbox.Unacknowledged(m.PacketID); m.queuedQoS > 0 && queued != nil { // m may have the remote topic
		name = queued.Topic
	}
	r.queue.CountDiscarded(name, engine.DropExpired, 1)
	if m.QoS == 2 {
		r.ackOutbox(packet.TypePubrec, m.PacketID) // the outbox sends PUBREL
	} else {
		r.removeFromOutbox(m)
	}
	r.releaseHold(m)
	if s := r.triage.find(m.PacketID); s != nil {
		r.triage.suspects = slices.DeleteFunc(r.triage.suspects, func(other *suspect) bool { return other == s })
		r.reportSuspects()
	}
}
