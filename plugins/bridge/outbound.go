package bridge

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/outbox"
)

// outgoing is a message on its way from the outbox to the remote broker.
type outgoing struct {
	*packet.Publish             // as sent, with the mountpoint and any QoS downgrade
	queuedQoS        packet.QoS // the QoS in the outbox
	mayEcho          bool       // the remote broker would send it back to the local topic that it comes from
	order            uint64     // counts the messages sent on this connection
	alias            *alias     // that its acceptance proves, or nil
	expiresAt        time.Time  // zero if it has no expiry interval
	sentAt, resentAt time.Time
}

func (m outgoing) size() int { return len(m.Topic) + len(m.Payload) + len(m.Properties) }

func (m outgoing) String() string {
	return fmt.Sprintf("%.60q (QoS %d, retain %t, %d bytes)", m.Topic, m.QoS, m.Retain, len(m.Payload))
}

// outboundState tracks the outgoing messages of one connection.
type outboundState struct {
	window       int        // the current window of the outbox
	waiting      []outgoing // read from the outbox and not yet sent, in order
	deferred     []outgoing // rejected for the remote broker's quota, in order; they precede the waiting messages
	waitingBytes int        // of both, and of the held messages
	paced        bool       // the next message has to wait for its time, or for the network
	taken        int64      // messages read from the outbox
	wake         *time.Timer
	inflight     map[uint16]outgoing  // sent, and awaiting PUBACK or PUBREC
	releasing    map[uint16]time.Time // awaiting PUBCOMP since that time

	alone    bool      // the only message in flight must be answered before anything else is sent
	lastQoS0 time.Time // when a message without an acknowledgement was last sent

	sent, acked uint64     // order of the last message that was sent, and acknowledged
	pings       []sentPing // the unanswered ones
	answered    sentPing   // the remote broker has read everything before it
	lastAck     time.Time
}

// sentPing is a PINGREQ, with the order of the message before it.
type sentPing struct {
	after  uint64
	sentAt time.Time
}

// take prepares a message from the outbox for dispatch.
func (r *relay) take(p *packet.Publish) error {
	m, queued := outgoing{Publish: p, queuedQoS: p.QoS, expiresAt: expiryOf(p)}, *p
	r.taken++
	if r.settings.isNotification(string(p.Topic)) { // a queued state would overwrite the current one
		r.removeFromOutbox(m)
		return nil
	}
	if r.isOwn(p) {
		r.reportLoop("a message that this cluster had already forwarded came back through other bridges")
		r.removeFromOutbox(m)
		return nil
	}
	err := r.prepare(p)
	if r.settings.isReport(p.Topic) {
		r.queue.Drop(1, errReportTopic)
		r.removeFromOutbox(m)
		return nil
	}
	if isExpiredRepeat(&queued) {
		r.dropExpired(m)
		return nil
	}
	if err != nil {
		if m.queuedQoS > 0 {
			return r.deadLetter(m, err, false)
		}
		return r.queue.DeadLetter(r.outbox, &engine.Message{
			Topic: string(queued.Topic), Payload: queued.Payload, Properties: r.restoreOrigin(queued.Properties), Retain: queued.Retain,
			HasExpiry: queued.HasExpiry, Expiry: queued.Expiry,
		}, err, r.settings.config)
	}
	m.mayEcho = r.remoteEchoes() && len(r.plan.Load().subscriptions) > 0 && r.settings.inMappings.rename(p.Topic) == string(queued.Topic)
	r.loops.observe(&queued, r.now)
	if s := r.triage.find(p.PacketID); s != nil && m.queuedQoS > 0 {
		s.outgoing, s.present = m, true
		return nil
	}
	r.waiting, r.waitingBytes = append(r.waiting, m), r.waitingBytes+m.size()
	return nil
}

// prepare adapts a message to the settings and to the limits of the remote broker.
func (r *relay) prepare(p *packet.Publish) error {
	s := r.settings
	if s.rewrite != nil {
		if err := s.rewrite(p); err != nil {
			return err
		}
	}
	if len(s.forwardQoS) > 0 {
		p.QoS = min(p.QoS, s.forwardQoS.of(string(p.Topic)))
	}
	m := s.outMappings.find(p.Topic)
	p.Topic = bytes.TrimPrefix(p.Topic, []byte(m.strip))
	if m.mount != "" {
		p.Topic = append([]byte(m.mount), p.Topic...)
	}
	p.QoS, p.Retain = min(p.QoS, r.limits.qos), p.Retain && r.limits.retain
	p.Dup = p.Dup && p.QoS > 0 && r.resumed
	r.sign(p)
	if len(p.Topic) == 0 || len(p.Topic) > packet.MaxString {
		return errors.New("the topic is empty or too long after applying strip_prefix and mountpoint")
	}
	if size := r.fitOrigin(p); size > r.limits.size {
		return fmt.Errorf("the message is too large for the remote broker: it has %d bytes, and the limit is %d", size, r.limits.size)
	}
	return nil
}

// dispatch sends the messages that may be sent now.
func (r *relay) dispatch() {
	if r.isReleasing() {
		r.paced = true
		r.sendReleases()
		return
	}
	t := &r.triage
	for !r.alone && !r.loops.pausing() {
		if r.paced = r.isBackedUp() || r.mustWait(); r.paced {
			return
		}
		open := len(r.inflight) + len(r.releasing)
		if h := r.dueHold(); h != nil {
			if open == 0 {
				r.alone, h.trying = true, true
				r.transmit(h.messages[0])
			}
			return
		}
		var m outgoing
		if len(r.waiting) > 0 {
			m = r.waiting[0]
			if h := r.findHold(m); h != nil && m.QoS > 0 {
				h.add(m)
				r.waiting[0], r.waiting = outgoing{}, r.waiting[1:]
				continue
			}
		}
		if s := t.due(m.Publish, r.now); s != nil {
			if s.present && open == 0 {
				r.alone = true
				r.transmit(s.outgoing)
			}
			return
		}
		switch {
		case m.Publish == nil, r.isEchoUnknown(m.Topic):
			return
		case m.QoS == 0:
		case t.isProbe(m.Publish) && t.budget <= 0:
			r.sendWaitingQoS0()
			return
		case t.isProbe(m.Publish), t.singles > 0:
			if open > 0 {
				return
			}
			r.alone, t.singles = true, max(t.singles-1, 0)
		case open >= r.maxOpen():
			return
		}
		r.waiting[0], r.waitingBytes = outgoing{}, r.waitingBytes-m.size()
		if len(r.waiting) == 1 {
			r.waiting = r.waiting[:0] // reuses the array
		} else {
			r.waiting = r.waiting[1:]
		}
		r.transmit(m)
	}
}

// sendWaitingQoS0 lets QoS 0 messages pass those that must wait. MQTT orders only messages of the same QoS.
func (r *relay) sendWaitingQoS0() {
	r.waiting = slices.DeleteFunc(r.waiting, func(m outgoing) bool {
		if m.QoS > 0 {
			return false
		}
		if r.paced = r.paced || r.mustWait(); r.paced {
			return false
		}
		r.waitingBytes -= m.size()
		r.transmit(m)
		return true
	})
}

func (r *relay) transmit(m outgoing) {
	if m.updateExpiry() {
		r.alone = false
		r.dropExpired(m)
		return
	}
	r.expectEcho(m)
	m.alias = r.sendPublish(m.Publish)
	r.charge()
	if m.QoS == 0 {
		r.lastQoS0 = r.now
		r.queue.Sent.Add(1)
		r.removeFromOutbox(m)
		return
	}
	r.sent++
	m.order, m.sentAt, m.resentAt = r.sent, r.now, r.now
	r.inflight[m.PacketID] = m
}

// removeFromOutbox removes a message from the outbox without a further handshake.
func (r *relay) removeFromOutbox(m outgoing) {
	if m.queuedQoS > 0 {
		r.toLocal = append(r.toLocal, outbox.Done(m.PacketID, m.queuedQoS))
	}
}

// deadLetter moves a QoS 1 or 2 message from the outbox to the dead letters. unanswered means that the remote broker may
// have recorded its packet identifier, which it would then take for a duplicate in a later message.
func (r *relay) deadLetter(m outgoing, why error, unanswered bool) error {
	if err := r.queue.DeadLetter(r.outbox, r.outbox.Unacknowledged(m.PacketID), why, r.settings.config); err != nil {
		return err
	}
	if unanswered && m.QoS == 2 && r.triage.qos2Works { // a broker without QoS 2 would not answer the PUBREL
		r.ackOutbox(packet.TypePubrec, m.PacketID) // the outbox sends PUBREL
	} else {
		r.removeFromOutbox(m)
	}
	return nil
}

func (r *relay) ackOutbox(kind packet.Type, id uint16) {
	r.toLocal = append(r.toLocal, &packet.Ack{Kind: kind, PacketID: id})
}

// handleRemoteAck relays an acknowledgement from the remote broker to the outbox.
func (r *relay) handleRemoteAck(a *packet.Ack) error {
	id := a.PacketID
	switch a.Kind {
	case packet.TypePubrel:
		delete(r.session.unpublished, id)
		r.session.duplicates.release(id)
		r.completing++
		delete(r.session.contents, id)
		r.confirmHandshake(id)
	case packet.TypePubcomp:
		delete(r.releasing, id)
		r.lastAck = r.now
	}
	m, open := r.inflight[id]
	if !open && id == r.notificationID && a.Kind == packet.TypePuback && a.Code.Failed() {
		r.queue.Failed(fmt.Errorf("the remote broker rejected the state on %s: %w", r.keyName(notificationKey), a.Code))
	}
	if !open || a.Kind == packet.TypePubrel || a.Kind == packet.TypePubcomp {
		if a.Kind != packet.TypePuback && !(a.Kind == packet.TypePubrec && a.Code.Failed()) {
			r.ackOutbox(a.Kind, id)
		}
		return nil
	}
	delete(r.inflight, id)
	r.alone, r.lastAck, r.acked = false, r.now, max(r.acked, m.order)
	if a.Code == packet.PacketIdentifierInUse && m.QoS == 2 {
		if s := r.triage.find(id); m.Dup && (s == nil || !errors.Is(s.why, a.Code)) {
			a.Code = packet.Success // EMQX answers a retransmission in this way
		} else { // an earlier message has left the identifier unreleased
			r.send(&packet.Ack{Kind: packet.TypePubrel, PacketID: id})
		}
	}
	if isRateLimit(a.Code) {
		r.postpone(m, a)
		return nil
	}
	r.speedUp()
	r.releaseHold(m)
	switch {
	case a.Code.Failed():
		m.Dup = false // the next attempt is a new message to the remote broker [MQTT-4.3.3-9]
		return r.rejected(m, fmt.Errorf("the remote broker rejected the message: %w%s", a.Code, explanation(a.Reason)), a.Code, true)
	case a.Kind == packet.TypePubrec && m.QoS == 2:
		r.releasing[id], r.triage.qos2Works = r.now, true
		r.ackOutbox(a.Kind, id)
	default:
		r.removeFromOutbox(m)
	}
	r.queue.Sent.Add(1)
	if m.alias != nil {
		m.alias.isAccepted = true
	}
	r.delivered = true
	r.accepted(m)
	return nil
}

// inflightInOrder returns the unacknowledged messages in the order in which they were sent.
func (r *relay) inflightInOrder() []outgoing {
	return slices.SortedFunc(maps.Values(r.inflight), func(a, b outgoing) int { return cmp.Compare(a.order, b.order) })
}

// retransmit resends, in their original order, the QoS 1 messages that an MQTT 3.x broker has not acknowledged within
// retry_interval.
func (r *relay) retransmit() {
	if r.remote.Version() == packet.V5 || r.settings.retry == 0 || len(r.toRemote) > 0 {
		return
	}
	var due []outgoing
	for _, m := range r.inflight {
		if m.QoS == 1 && r.now.Sub(m.resentAt) >= r.settings.retry && !m.updateExpiry() {
			due = append(due, m)
		}
	}
	slices.SortFunc(due, func(a, b outgoing) int { return cmp.Compare(a.order, b.order) })
	for _, m := range due {
		m.Dup, m.resentAt = true, r.now
		r.inflight[m.PacketID] = m
		r.expectEcho(m)
		r.send(m.Publish)
		r.charge()
	}
}

func (r *relay) ping() {
	r.lastPing = r.now
	if len(r.pings) < maxPendingAcks {
		r.pings = append(r.pings, sentPing{r.sent, r.now})
	}
	r.send(new(packet.Pingreq))
}

// handlePingresp notes that the remote broker has read everything before the PINGREQ.
func (r *relay) handlePingresp() {
	if len(r.pings) > 0 {
		r.answered, r.pings = r.pings[0], r.pings[1:]
	}
}

// checkAckTimeout ends the connection if the remote broker has passed over messages, or has read them and acknowledges
// nothing. A slow network or a slow broker that makes progress is neither.
func (r *relay) checkAckTimeout() error {
	timeout := r.settings.ackTimeout
	silent, overdue := r.now.Sub(r.lastAck) > timeout, false
	for _, since := range r.releasing {
		if silent && r.isUnanswered(since, timeout) {
			return fmt.Errorf("no PUBCOMP from the remote broker for %v; if it does not support QoS 2, set %s = 1", timeout, r.keyName("max_qos"))
		}
	}
	for _, m := range r.inflight {
		overdue = overdue || r.now.Sub(m.sentAt) > timeout
	}
	if !overdue {
		return nil
	}
	var err error
	for _, m := range r.inflightInOrder() {
		switch {
		case r.now.Sub(m.sentAt) <= timeout:
		case m.order < r.acked, m.order <= r.answered.after && silent:
			why := fmt.Errorf("the remote broker did not acknowledge the message within %v", timeout)
			delete(r.inflight, m.PacketID)
			if err := r.rejected(m, why, packet.Success, false); err != nil {
				return err
			}
			err = triageError{r.describeRejection(m, why)} // MQTT 5 allows a retransmission only on a new connection [MQTT-4.4.0-1]
		case silent && len(r.pings) == 0:
			r.ping()
		}
	}
	return err
}
