package engine

import (
	"math/big"

	"github.com/lacewing-mqtt/lacewing/engine/internal/linkproto"
	"github.com/lacewing-mqtt/lacewing/engine/internal/queue"
	"github.com/lacewing-mqtt/lacewing/engine/internal/routesync"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// A node awaits PUBREL only for packet identifiers that its peer has in flight. A rollback of either node breaks this
// invariant, and the next message with such an identifier would be dropped as a duplicate. Each node therefore begins a
// resumed link by naming its QoS 2 identifiers in flight, and the peer forgets all others.

// linkGreeting returns the first packet of a link, which takes the place of a CONNACK. The connection is not ready yet,
// so no delivery and no other request can precede that packet. If the link is not resumed, the moves stop waiting for its lost queues.
func (c *Conn) linkGreeting(b *Batch, resumed bool) []byte {
	if !resumed {
		b.e.moves.linkRestarted(b, c.link.peer)
		c.link.catchUp.Answers.Add(-1) // the answer to this ping must not pass for the answer to a later one
		return (*packet.Pingreq)(nil).Append(nil, packet.V5)
	}
	p := packet.Unsubscribe{Filters: []string{linkproto.InFlight(c.session.inFlightQoS2())}}
	p.PacketID = b.e.links.expectAnswer(c, b.now)
	return p.Append(nil, packet.V5)
}

// expectAnswer returns the packet identifier for a request that the caller sends on c itself.
func (l *links) expectAnswer(c *Conn, now int64) uint16 {
	l.sending.Lock()
	defer l.sending.Unlock()
	return c.link.routes.Expect(now, routesync.Request{})
}

// request sends a request on c, in order with those about routes.
func (l *links) request(b *Batch, c *Conn, names []string, r routesync.Request) {
	l.sending.Lock()
	defer l.sending.Unlock()
	c.sendRequest(b, names, r)
}

// inFlightQoS2 returns the packet identifiers of the QoS 2 deliveries that may have been sent, as a set of bits.
func (s *Session) inFlightQoS2() *big.Int {
	ids := new(big.Int)
	s.view(func(v sessionView) {
		for p := range v.window {
			if p.State == queue.WaitRec || p.State == queue.WaitComp {
				ids.SetBit(ids, int(p.ID), 1)
			}
		}
		for p := range v.queued { // a restore can leave them in the queue
			if p.QoS == 2 && p.Flags&queue.Sent != 0 {
				ids.SetBit(ids, int(queue.Identifier(p.Seq)), 1)
			}
		}
	})
	return ids
}

// forgetStaleIdentifiers stops awaiting PUBREL for the packet identifiers that the peer does not have in flight.
func (c *Conn) forgetStaleIdentifiers(b *Batch, inFlight *big.Int) {
	s := c.session
	stale := 0
	s.edit(b, func(q sessionEdit) {
		for _, id := range q.releases() {
			if inFlight.Bit(int(id)) == 0 && s.conn.Load() == c {
				_, at := q.endRelease(id)
				b.stage(at)
				stale++
			}
		}
	})
	if stale > 0 {
		b.e.log.Warn("forgetting QoS 2 handshakes that the other node does not know, as after a rollback", "peer_node", c.link.name, "count", stale)
	}
}
