package bridge

import (
	"fmt"
	"slices"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// inflightMessage is a message that the remote broker has not acknowledged yet.
type flight struct {
	*packet.Publish            // as sent, with the mountpoint and any QoS downgrade
	queued          packet.QoS // the QoS in the outbox
	at              time.Time
}

// forward sends a message from the outbox to the remote broker.
func (r *relay) forward(p *packet.Publish) {
	f := flight{p, p.QoS, r.now}
	if r.isOwn(p) { // it looped back through other bridges
		r.finish(f, packet.UnspecifiedError)
		return
	}
	if r.settings.outPrefix != "" {
		p.Topic = append([]byte(r.settings.outPrefix), p.Topic...)
	}
	p.QoS, p.Retain = min(p.QoS, r.limits.qos), p.Retain && r.limits.retain
	p.Dup = p.Dup && p.QoS > 0 && r.resumed
	r.sign(p)
	if len(p.Topic) > packet.MaxString || p.Size(r.far.Version()) > r.limits.size {
		r.queue.Drop(1, fmt.Errorf("a message on %.200q is too large for the remote broker", p.Topic))
		r.finish(f, packet.UnspecifiedError)
		return
	}
	r.expectEcho(p)
	r.send(p)
	if p.QoS == 0 {
		r.queue.Sent.Add(1)
		r.finish(f, packet.Success)
		return
	}
	r.open[p.PacketID] = f
	if !r.taken && r.first == nil {
		r.first = p
	}
}

// removeFromOutbox removes a message from the outbox without a further handshake.
func (r *relay) finish(f flight, arrived packet.ReasonCode) {
	switch f.queued {
	case 1:
		r.tell(packet.TypePuback, f.PacketID, arrived)
	case 2: // no PUBREL follows a failure [MQTT-4.3.3-4]
		r.tell(packet.TypePubrec, f.PacketID, packet.UnspecifiedError)
	}
}

func (r *relay) tell(kind packet.Type, id uint16, code packet.ReasonCode) {
	r.toNear = append(r.toNear, &packet.Ack{Kind: kind, PacketID: id, Code: code})
}

// handleRemoteAck relays an acknowledgement from the remote broker to the outbox.
func (r *relay) farAck(a *packet.Ack) error {
	if a.Kind == packet.TypePubrel {
		delete(r.session.withheld, a.PacketID)
		r.session.repeats.release(a.PacketID)
	}
	f, open := r.open[a.PacketID]
	if !open || a.Kind == packet.TypePubrel || a.Kind == packet.TypePubcomp {
		if a.Kind != packet.TypePuback && !(a.Kind == packet.TypePubrec && a.Code.Failed()) {
			r.tell(a.Kind, a.PacketID, packet.Success)
		}
		return nil
	}
	r.taken, r.first = true, nil
	delete(r.open, a.PacketID)
	switch {
	case a.Code == packet.QuotaExceeded: // MQTT 5 allows a retry only on a new connection [MQTT-4.4.0-1]
		return fmt.Errorf("the remote broker is currently rejecting messages: %w", a.Code)
	case a.Code.Failed():
		r.queue.Drop(1, fmt.Errorf("the remote broker rejected a message on %.200q: %w", f.Topic, a.Code))
		r.finish(f, packet.UnspecifiedError)
	case a.Kind == packet.TypePubrec:
		r.queue.Sent.Add(1)
		r.tell(a.Kind, a.PacketID, packet.Success)
	default:
		r.queue.Sent.Add(1)
		r.finish(f, packet.Success)
	}
	return nil
}

// retransmit resends, in their original order, the QoS 1 messages that an MQTT 3.x broker has not acknowledged within
// retry_interval.
func (r *relay) repeat() {
	if r.far.Version() == packet.V5 || r.settings.retry == 0 || len(r.toFar) > 0 {
		return
	}
	var due []flight
	for _, f := range r.open {
		if f.QoS == 1 && r.now.Sub(f.at) >= r.settings.retry {
			due = append(due, f)
		}
	}
	slices.SortFunc(due, func(a, b flight) int { return int(int16(a.PacketID - b.PacketID)) }) // identifiers wrap around
	for _, f := range due {
		f.Dup, f.at = true, r.now
		r.open[f.PacketID] = f
		r.expectEcho(f.Publish)
		r.send(f.Publish)
	}
}
