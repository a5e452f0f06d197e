package bridge

import (
	"math"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// This file ends the incoming QoS 2 handshakes that a resumed session does not know. They would swallow the new messages that reuse
// their packet identifiers. See "Handshakes that the remote broker has forgotten" in DESIGN.md.

// resumeWait is how long a resumed session may take to continue its next open handshake.
const resumeWait = 10 * time.Second

// handshakeState tracks the incoming handshakes that earlier connections have left open.
type handshakeState struct {
	unconfirmed map[uint16]bool // the remote broker has not continued these
	confirmedAt time.Time       // when it last continued one, or when the connection began
	abandoned   map[uint16]bool // the outbox's next PUBCOMP for these is not meant for the remote broker
}

// findOpenHandshakes must be called before the first packet from the remote broker is handled.
func (r *relay) findOpenHandshakes() {
	if r.adopted {
		return
	}
	r.confirmedAt = r.began
	for id, left := 1, r.outbox.Info().Releases; left > 0 && id <= math.MaxUint16; id++ {
		if r.outbox.AwaitsRelease(uint16(id)) {
			r.unconfirmed, left = with(r.unconfirmed, uint16(id), true), left-1
		}
	}
	for id := range r.session.unpublished {
		r.unconfirmed = with(r.unconfirmed, id, true)
	}
}

// checkReuse ends the open handshake whose identifier the QoS 2 message p has, unless p repeats its message.
func (r *relay) checkReuse(p *packet.Publish) {
	hash := messageHash(p)
	old, isKnown := r.session.contents[p.PacketID]
	r.session.contents = with(r.session.contents, p.PacketID, hash)
	switch {
	case !r.unconfirmed[p.PacketID]:
	case p.Dup && (!isKnown || old == hash):
		r.confirmHandshake(p.PacketID)
	case isKnown && old == hash && r.replays.remoteBacklog: // after a crash, mosquitto can omit DUP, which violates [MQTT-3.3.1-1]
		r.confirmHandshake(p.PacketID)
		r.log.Warn("bridge takes a QoS 2 message without DUP for a repetition", "topic", string(p.Topic),
			"consequence", "if the remote broker has lost data and this is a new message with the same content, it is lost")
	default:
		r.abandonHandshake(p.PacketID)
	}
}

func (r *relay) confirmHandshake(id uint16) {
	if r.unconfirmed[id] {
		delete(r.unconfirmed, id)
		r.confirmedAt = r.now
	}
}

// abandonHandshake frees an identifier before the outbox gets the next message.
func (r *relay) abandonHandshake(id uint16) {
	delete(r.unconfirmed, id)
	delete(r.session.unpublished, id)
	r.abandoned = with(r.abandoned, id, true)
	r.completing++
	r.ackOutbox(packet.TypePubrel, id)
}

// watchHandshakes abandons the handshakes that the remote broker has not continued [MQTT-4.4.0-1].
func (r *relay) watchHandshakes() {
	if len(r.unconfirmed) == 0 || !r.isSilentAfter(r.confirmedAt, resumeWait) {
		return
	}
	for id := range r.unconfirmed {
		delete(r.session.contents, id)
		r.abandonHandshake(id)
	}
}
