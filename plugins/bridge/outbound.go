package bridge

import (
	"fmt"
	"slices"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// flight is a message that the far end has not acknowledged.
type flight struct {
	*packet.Publish            // as it was sent
	queued          packet.QoS // as the outbox has it
	at              time.Time
}

// forward sends a message of the outbox.
func (r *relay) forward(p *packet.Publish) {
	f := flight{p, p.QoS, r.now}
	if r.isOwn(p) { // it has gone round by other bridges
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
		r.queue.Drop(1, fmt.Errorf("a message to %.200q is too large for the far end", p.Topic))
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

// finish takes a message out of the outbox without a further handshake.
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

// farAck passes an acknowledgement of the far end on.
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
	case a.Code == packet.QuotaExceeded: // MQTT 5 repeats on a new connection only [MQTT-4.4.0-1]
		return fmt.Errorf("the far end takes no message now: %w", a.Code)
	case a.Code.Failed():
		r.queue.Drop(1, fmt.Errorf("the far end refuses a message to %.200q: %w", f.Topic, a.Code))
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

// repeat sends messages of QoS 1 again that a far end of 3.x has not acknowledged in time, in their order.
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
	slices.SortFunc(due, func(a, b flight) int { return int(int16(a.PacketID - b.PacketID)) }) // they ascend, and wrap
	for _, f := range due {
		f.Dup, f.at = true, r.now
		r.open[f.PacketID] = f
		r.expectEcho(f.Publish)
		r.send(f.Publish)
	}
}
