package engine

import "github.com/lacewing-mqtt/lacewing/engine/packet"

// Where one node sends for a whole cluster, each collects what is published on it and gives that to the outbox of the
// same name there. No route is told, so nothing piles up for a sender that has died, and a message is in one place.

// linkBacklog is how many messages may wait on a link before an outbox keeps its own: they must not fill it, since
// publishers are refused then.
const linkBacklog = 16384

// PassOn has the messages go to the outbox of the same name on another node, in order, or stay here for "". They wait
// here while that node is away or behind, so it is to be called again and again; it says how many of those that had
// waited have gone. That node has to know outboxes. A crash while one is handed over may double it.
func (o *Outbox) PassOn(peer string) (waited int) {
	s := o.s
	var via *Session
	if peer != "" {
		via = s.e.linkSessionOf(peer)
	}
	s.mu.Lock()
	o.via = via
	s.mu.Unlock()
	if via == nil || s.e.durable.store.Err() != nil {
		return 0
	}
	return o.remove(func(b *Batch, sl *slot) bool {
		k := &b.fanout
		k.begin(b, &sl.m.Message, false)
		defer k.end()
		k.ref, k.stored = sl.m.ref(), sl.seq != 0
		return o.via != nil && o.cross(b, k, sl)
	})
}

// cross puts a delivery on the link, if that is up and has room. o.s.mu is held.
func (o *Outbox) cross(b *Batch, k *fanout, sl *slot) bool {
	l := o.via
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.conn.Load() == nil || l.queue.n >= linkBacklog || int64(l.queue.bytes) > b.e.links.limit.Load()/2 {
		return false
	}
	return l.accept(b, k, &slot{m: sl.m, at: b.now, qos: sl.qos, flags: sl.flags & slotRetain, group: o.control}, l.policy())
}

// handleOutbox takes what cross of another node has sent.
func (c *Conn) handleOutbox(b *Batch, p *packet.Publish, m *Message, name string) Next {
	if p.QoS > 0 && b.e.durable.store.Err() != nil { // the other node keeps it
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
