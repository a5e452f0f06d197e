package bridge

import (
	"fmt"
	"slices"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// inflightMessage is a message that the remote broker has not acknowledged yet.
type inflightMessage struct {
	*packet.Publish            // as sent, with the mountpoint and any QoS downgrade
	queuedQoS       packet.QoS // the QoS in the outbox
	sentAt          time.Time
}

// forward sends a message from the outbox to the remote broker.
func (r *relay) forward(p *packet.Publish) {
	f := inflightMessage{p, p.QoS, r.now}
	if r.isOwn(p) { // it looped back through other bridges
		r.removeFromOutbox(f, packet.UnspecifiedError)
		return
	}
	if r.settings.outPrefix != "" {
		p.Topic = append([]byte(r.settings.outPrefix), p.Topic...)
	}
	p.QoS, p.Retain = min(p.QoS, r.limits.qos), p.Retain && r.limits.retain
	p.Dup = p.Dup && p.QoS > 0 && r.resumed
	r.sign(p)
	if len(p.Topic) > packet.MaxString || p.Size(r.remote.Version()) > r.limits.size {
		r.queue.Drop(1, fmt.Errorf("a message on %.200q is too large for the remote broker", p.Topic))
		r.removeFromOutbox(f, packet.UnspecifiedError)
		return
	}
	r.expectEcho(p)
	r.send(p)
	if p.QoS == 0 {
		r.queue.Sent.Add(1)
		r.removeFromOutbox(f, packet.Success)
		return
	}
	r.inflight[p.PacketID] = f
	if !r.anyAcked && r.firstSent == nil {
		r.firstSent = p
	}
}

// removeFromOutbox removes a message from the outbox without a further handshake.
func (r *relay) removeFromOutbox(f inflightMessage, code packet.ReasonCode) {
	switch f.queuedQoS {
	case 1:
		r.ackOutbox(packet.TypePuback, f.PacketID, code)
	case 2: // no PUBREL follows a failure [MQTT-4.3.3-4]
		r.ackOutbox(packet.TypePubrec, f.PacketID, packet.UnspecifiedError)
	}
}

func (r *relay) ackOutbox(kind packet.Type, id uint16, code packet.ReasonCode) {
	r.toLocal = append(r.toLocal, &packet.Ack{Kind: kind, PacketID: id, Code: code})
}

// handleRemoteAck relays an acknowledgement from the remote broker to the outbox.
func (r *relay) handleRemoteAck(a *packet.Ack) error {
	if a.Kind == packet.TypePubrel {
		delete(r.session.unpublished, a.PacketID)
		r.session.duplicates.release(a.PacketID)
	}
	f, open := r.inflight[a.PacketID]
	if !open || a.Kind == packet.TypePubrel || a.Kind == packet.TypePubcomp {
		if a.Kind != packet.TypePuback && !(a.Kind == packet.TypePubrec && a.Code.Failed()) {
			r.ackOutbox(a.Kind, a.PacketID, packet.Success)
		}
		return nil
	}
	r.anyAcked, r.firstSent = true, nil
	delete(r.inflight, a.PacketID)
	switch {
	case a.Code == packet.QuotaExceeded: // MQTT 5 allows a retry only on a new connection [MQTT-4.4.0-1]
		return fmt.Errorf("the remote broker is currently rejecting messages: %w", a.Code)
	case a.Code.Failed():
		r.queue.Drop(1, fmt.Errorf("the remote broker rejected a message on %.200q: %w", f.Topic, a.Code))
		r.removeFromOutbox(f, packet.UnspecifiedError)
	case a.Kind == packet.TypePubrec:
		r.queue.Sent.Add(1)
		r.ackOutbox(a.Kind, a.PacketID, packet.Success)
	default:
		r.queue.Sent.Add(1)
		r.removeFromOutbox(f, packet.Success)
	}
	return nil
}

// retransmit resends, in their original order, the QoS 1 messages that an MQTT 3.x broker has not acknowledged within
// retry_interval.
func (r *relay) retransmit() {
	if r.remote.Version() == packet.V5 || r.settings.retry == 0 || len(r.toRemote) > 0 {
		return
	}
	var due []inflightMessage
	for _, f := range r.inflight {
		if f.QoS == 1 && r.now.Sub(f.sentAt) >= r.settings.retry {
			due = append(due, f)
		}
	}
	slices.SortFunc(due, func(a, b inflightMessage) int { return int(int16(a.PacketID - b.PacketID)) }) // identifiers wrap around
	for _, f := range due {
		f.Dup, f.sentAt = true, r.now
		r.inflight[f.PacketID] = f
		r.expectEcho(f.Publish)
		r.send(f.Publish)
	}
}
