package engine

import (
	"math"

	"github.com/lacewing-mqtt/lacewing/engine/internal/linkproto"
	"github.com/lacewing-mqtt/lacewing/engine/internal/queue"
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
		via = s.e.links.sessionOf(peer)
	}
	s.view(func(sessionView) {
		o.via = via
		o.stays.Store(peer == "")
	})
	return o.passOn()
}

// passOn is PassOn for the node that has been set.
func (o *Outbox) passOn() int {
	s := o.s
	var via *Session
	paged := false
	s.view(func(v sessionView) { via, paged = o.via, v.status().paged > 0 })
	if via == nil || s.e.durable.store.Err() != nil {
		return 0
	}
	room := int64(math.MaxInt64)
	if paged { // a link keeps its messages in memory, so it gets only a part of them at a time
		room = max(s.e.pager.budget.Load()/8, minLinkRoom) - via.undeliveredBytes()
	}
	cross := func(link sessionEdit, sl *slot) bool {
		if room <= 0 {
			return false
		}
		room -= int64(sl.Msg.Size())
		b := link.b
		k := &b.fanout
		k.begin(b, &sl.Msg.Message, false)
		defer k.end()
		k.ref, k.stored = sl.Msg.Ref(), sl.Seq != 0
		return o.via == via && o.cross(link, k, sl)
	}
	return o.remove(func(q sessionEdit) (n int) {
		// The link stays locked, so that a delivery on it cannot end before the removal of its source is staged.
		via.edit(q.b, func(link sessionEdit) {
			n = q.removeFirst(removeChunk, func(sl *slot) bool { return cross(link, sl) })
		})
		q.readAhead()
		return n
	})
}

// minLinkRoom is the least that an outbox with pages may have on a link, in bytes.
const minLinkRoom = 1 << 20

// undeliveredBytes returns the size of the queued and the unacknowledged messages of s.
func (s *Session) undeliveredBytes() (bytes int64) {
	s.view(func(v sessionView) {
		bytes = int64(v.status().bytes)
		for p := range v.window {
			if p.Msg != nil {
				bytes += int64(p.Msg.Size())
			}
		}
	})
	return bytes
}

// Hold stops forwarding until the next call to [Outbox.PassOn]. Call it while the consumer is on another node that is not
// known yet. Unlike after PassOn(""), the messages still count as being on their way; see [Outbox.KeepAdopted].
func (o *Outbox) Hold() {
	o.s.view(func(sessionView) {
		o.via = nil
		o.stays.Store(false)
	})
}

// IsPassingTo reports whether the node peer has yet to receive a message that this node's outboxes have forwarded.
func (o *Outbox) IsPassingTo(peer string) bool {
	link := o.s.e.links.sessionOf(peer)
	return link != nil && link.hasOutboxMessages()
}

// cross queues a delivery on the link o.via if that is up and has room, and reports whether it did. The outbox is locked too.
func (o *Outbox) cross(link sessionEdit, k *fanout, sl *slot) bool {
	e, l := o.s.e, o.via
	n, bytes := link.queueSize()
	if e.hold.Load() != nil || l.conn.Load() == nil || l.link.guest.Load() || n >= linkBacklog || int64(bytes) > e.links.limit.Load()/2 {
		return false
	}
	return link.appendInternal(k, o.control, sl.QoS, sl.Flags&queue.Retain != 0)
}

// handleOutbox receives a message that another node's outbox has forwarded.
func (c *Conn) handleOutbox(b *Batch, p *packet.Publish, m *Message, name string) Next {
	if p.QoS > 0 && !b.e.overdraw(storedSize(m)) { // the other node keeps the message
		return c.rejectAtLimit(b, p, limitStore)
	}
	o := b.e.outbox(b, name)
	m.Topic = string(p.Topic)
	k := &b.fanout
	k.begin(b, m, false)
	k.open, k.crossed = true, true
	if !o.dropIfDeclined(m.Topic, p.QoS) {
		o.s.collect(b, k, p.QoS)
	}
	c.qos2Packet(p).closePublication(b, k)
	k.end()
	c.acknowledge(b, p, packet.Success, nil)
	return ReadOn
}

// hasOutboxMessages reports whether the link session s has a message that the peer's outboxes have not received yet.
func (s *Session) hasOutboxMessages() (yes bool) {
	s.view(func(v sessionView) {
		for sl := range v.front {
			if sl.Group != nil {
				if kind, _ := linkproto.ParseControl(groupOf(sl).control); kind == linkproto.ToOutbox {
					yes = true
					return
				}
			}
		}
	})
	return yes
}

// An OutboxKeeper decides about an outbox in the adopted journal of the given home. If it returns true, the messages stay
// in that outbox, where a consumer can complete the QoS 2 handshakes that the lost node had begun. Otherwise they move
// to the host's outbox of the same name. It is called several times per second while the guest runs, and must not block.
type OutboxKeeper func(home string, adopted *Outbox) bool

// KeepAdopted sets the function that decides about the outboxes of the same name in this engine's guests. With nil, their
// messages move to o.
//
// An outbox with such a function has one consumer for the whole cluster, which relies on each publisher's order. With
// replication, a publisher's session therefore moves only after [Outbox.PassOn] has forwarded its messages or kept them here.
func (o *Outbox) KeepAdopted(keep OutboxKeeper) { o.keep.Store(&keep) }

// keeper returns the function that KeepAdopted has set for o, or for the host's outbox if o belongs to a guest.
func (o *Outbox) keeper() OutboxKeeper {
	own := o
	if g := o.s.e.guest; g != nil {
		if own = g.host.FindOutbox(o.Name()); own == nil {
			return nil
		}
	}
	if keep := own.keep.Load(); keep != nil {
		return *keep
	}
	return nil
}

// passToHost moves the messages of a guest's outbox to the host, whose ID is given, unless a consumer there keeps them.
func (o *Outbox) passToHost(host string) {
	e, keep := o.s.e, o.keeper()
	switch {
	case keep == nil:
	case keep(e.id, o):
		host = ""
	case o.Info().Len > 0:
		e.guest.passedToHost.Store(true)
	}
	o.PassOn(host)
}

// unfinished returns the number of messages in a guest's outbox. An outbox that the host keeps counts as at least one,
// because it may have open handshakes for incoming messages.
func (o *Outbox) unfinished() int {
	if o.stays.Load() {
		return max(o.Info().Len, 1)
	}
	return o.Info().Len
}

// ExpectsMore reports whether o belongs to a guest, and other nodes may still have messages for it that they forwarded
// before its node was lost. Those precede the messages that have gone to the host since. It is false after 30 seconds, so
// that a node that stays down cannot stop the consumer.
func (o *Outbox) ExpectsMore() bool {
	e := o.s.e
	if e.guest == nil {
		return false
	}
	peers := e.links.unconfirmed(func(k *confirmed) bool { return k.outboxes })
	if len(peers) > 0 && !e.links.isWithinGrace(0) {
		e.links.logOvertaking("id", peers[0])
		return false
	}
	return len(peers) > 0
}

// Home returns the ID of the engine that has the outbox.
func (o *Outbox) Home() string { return o.s.e.id }

// Closed reports whether the engine that has the outbox has stopped.
func (o *Outbox) Closed() bool { return o.s.e.closing.Load() }

// Sibling returns the named outbox of the same engine, creating it if necessary.
func (o *Outbox) Sibling(name string) *Outbox { return o.s.e.Outbox(name) }
