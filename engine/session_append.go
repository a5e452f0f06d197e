package engine

import (
	"github.com/lacewing-mqtt/lacewing/engine/internal/queue"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// This file has the operations of a sessionEdit that add deliveries. Those that routing adds enter through Session.deliver.

// append sends or queues a delivery of the message of k, within the limits of the zone z. It returns false if the session has
// ended.
func (q sessionEdit) append(k *fanout, sl slot, z *Zone) bool {
	sl.Msg, sl.At = k.refMessage(), q.b.now
	return q.session.accept(q.b, k, &sl, z)
}

// appendInternal is append for a message between nodes, which the pseudo share group g identifies.
func (q sessionEdit) appendInternal(k *fanout, g *shareGroup, qos packet.QoS, retain bool) bool {
	return q.append(k, slot{QoS: qos, Flags: queue.RetainFlag(retain), Group: g.handle()}, q.session.policy())
}

// nextSeq assigns a sequence number for appendTransfer. The session is persistent.
func (q sessionEdit) nextSeq() uint64 { return q.session.number(q.session.persisted.Load()) }

// delayUntilCommitted delays the QoS 2 deliveries with sequence numbers above from until the store has committed at.
func (q sessionEdit) delayUntilCommitted(from uint64, at Position) {
	q.session.delayUntilCommitted(from, at)
}

// renumber gives the deliveries behind the imported ones higher sequence numbers than theirs. Otherwise a restart would
// send them first, because it assumes that every delivery below a sent one has been sent too.
func (q sessionEdit) renumber() {
	s, b := q.session, q.b
	d := s.persisted.Load()
	if d == nil || s.moving.Load() != nil || s.queue.Paged().Pages > 0 { // the numbers in pages cannot change
		return
	}
	for p := range s.queue.All() {
		if old := *p; old.Seq != 0 && p.Flags&queue.Sent == 0 && !isImported(&p.Msg.Message) {
			p.Seq = s.number(d)
			s.putDelivery(b, d, p)
			s.endDelivery(b, &old)
		}
	}
}

// markCopies sets queue.Copied on the queued deliveries in memory for which isCopy returns true, and clears it on the others.
func (q sessionEdit) markCopies(isCopy func(*slot) bool) {
	for p := range q.queued {
		p.Flags = p.Flags&^queue.Copied | flagIf(isCopy(p), queue.Copied)
	}
}
