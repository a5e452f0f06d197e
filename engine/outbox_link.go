package engine

import (
	"math"

	"github.com/lacewing-mqtt/lacewing/engine/internal/linkproto"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// If one node sends to an external system on behalf of the cluster, every node collects the messages that are published
// on it and forwards them to the sender's outbox of the same name. These subscriptions are not announced as routes, so
// nothing piles up for a sender that is down, and each message is in exactly one place.

// linkBacklog is the length of a link's queue at which an outbox stops forwarding. An outbox must not fill the link,
// because publishers would then be rejected.
const linkBacklog = 16384

// PassOn forwards the outbox's messages, in order, to the outbox of the same name on the node peer. If peer is "", they
// stay on this node. Messages also stay while peer is down or its link is congested, so call PassOn periodically. It
// returns the number of waiting messages that it forwarded. peer must run a release that supports outboxes.
func (o *Outbox) PassOn(peer string) (waited int) {
	s := o.s
	var via *Session
	if peer != "" {
		via = s.e.linkSessionOf(peer)
	}
	s.mu.Lock()
	o.via = via
	o.stays.Store(peer == "")
	s.mu.Unlock()
	return o.passOn()
}

// passOn is PassOn for the node that has been set.
func (o *Outbox) passOn() int {
	s := o.s
	s.mu.Lock()
	via, paged := o.via, s.queue.paged.pages > 0
	s.mu.Unlock()
	if via == nil || s.e.durable.store.Err() != nil {
		return 0
	}
	room := int64(math.MaxInt64)
	if paged { // a link keeps its messages in memory, so it gets only a part of them at a time
		room = max(s.e.pager.budget.Load()/8, minLinkRoom) - via.undeliveredBytes()
	}
	return o.remove(via, func(b *Batch, sl *slot) bool {
		if room <= 0 {
			return false
		}
		room -= int64(sl.m.queued())
		k := &b.fanout
		k.begin(b, &sl.m.Message, false)
		defer k.end()
		k.ref, k.stored = sl.m.ref(), sl.seq != 0
		return o.via == via && o.crossLocked(b, k, sl)
	})
}

// minLinkRoom is the least that an outbox with pages may have on a link, in bytes.
const minLinkRoom = 1 << 20

// undeliveredBytes returns the size of the queued and the unacknowledged messages of s.
func (s *Session) undeliveredBytes() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	bytes := int64(s.queue.bytes)
	for i := range s.window.n {
		if m := s.window.at(i).m; m != nil {
			bytes += int64(m.queued())
		}
	}
	return bytes
}

// Hold stops forwarding until the next call to [Outbox.PassOn]. Call it while the consumer is on another node that is not
// known yet. Unlike after PassOn(""), the messages still count as being on their way; see [Outbox.KeepAdopted].
func (o *Outbox) Hold() {
	o.s.mu.Lock()
	defer o.s.mu.Unlock()
	o.via = nil
	o.stays.Store(false)
}

// cross queues a delivery on the link if the link is up and has room, and reports whether it did. o.s.mu is held.
func (o *Outbox) cross(b *Batch, k *fanout, sl *slot) bool {
	o.via.mu.Lock()
	defer o.via.mu.Unlock()
	return o.crossLocked(b, k, sl)
}

// crossLocked is like cross, but the link session's mu is held too.
func (o *Outbox) crossLocked(b *Batch, k *fanout, sl *slot) bool {
	l := o.via
	if b.e.hold.Load() != nil {
		return false
	}
	if l.conn.Load() == nil || l.link.guest.Load() || l.queue.n >= linkBacklog || int64(l.queue.bytes) > b.e.links.limit.Load()/2 {
		return false
	}
	return l.accept(b, k, &slot{m: sl.m, at: b.now, qos: sl.qos, flags: sl.flags & slotRetain, group: o.control}, l.policy())
}

// handleOutbox receives a message that another node's outbox has forwarded.
func (c *Conn) handleOutbox(b *Batch, p *packet.Publish, m *Message, name string) Next {
	if p.QoS > 0 && b.e.durable.store.Err() != nil { // the other node keeps the message
		return c.rejectAtLimit(b, p, limitStore)
	}
	o := b.e.outbox(b, name)
	m.Topic = string(p.Topic)
	k := &b.fanout
	k.begin(b, m, false)
	k.open, k.crossed = true, true
	o.take(b, k, p.QoS)
	k.closePublication(b, c.qos2Session(p), p.PacketID)
	k.end()
	c.acknowledge(b, p, packet.Success, nil)
	return ReadOn
}

// hasOutboxMessages reports whether the link session s has a message that the peer's outboxes have not received yet.
func (s *Session) hasOutboxMessages() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for sl := range s.deliveries {
		if sl.group != nil {
			if kind, _ := linkproto.ParseControl(sl.group.control); kind == linkproto.ToOutbox {
				return true
			}
		}
	}
	return false
}
