package engine

import (
	"cmp"
	"math"

	"github.com/lacewing-mqtt/lacewing/engine/internal/queue"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// A QoS 2 delivery that may have been sent must never expire or pass to another member of its share group [MQTT-4.3.3-7]
// [MQTT-4.8.2-5]. A record for each sending would cost a commit, so a restore takes the first deliveries for sent. The invariant is:
//
//	A QoS 2 delivery is sent only if a restore of what is committed would take it for sent.
//
// That is so if a Begun record covers the delivery, or if few enough deliveries precede it in the journal. The restore counts
// those in possiblySent. The sender counts at least as many: its window, and the deliveries whose removal is not committed.

// maxDeferredEnds is how many deliveries, beyond a window, may precede a QoS 2 delivery that counts as sent. The ends of QoS 1
// deliveries are committed late. Without this allowance, each QoS 2 message in a backlog of QoS 1 messages would wait for a commit.
const maxDeferredEnds = 1024

// predecessors counts the deliveries ahead of another one, except for those whose PUBREC is recorded. The counts saturate.
type predecessors struct{ all, qos2 uint16 }

// wholePage counts a page. A restore takes nothing behind a page for sent.
var wholePage = predecessors{all: math.MaxUint16}

func oneDelivery(qos packet.QoS) predecessors {
	if qos == 2 {
		return predecessors{all: 1, qos2: 1}
	}
	return predecessors{all: 1}
}

func (n predecessors) plus(m predecessors) predecessors {
	return predecessors{n.all + min(m.all, math.MaxUint16-n.all), n.qos2 + min(m.qos2, math.MaxUint16-n.qos2)}
}

// implySending reports whether a delivery with these predecessors counts as sent after a crash, although no record says so.
func (n predecessors) implySending(qos packet.QoS, window int) bool {
	if qos < 2 {
		return int(n.all) < window
	}
	return int(n.qos2) < window && int(n.all) < window+maxDeferredEnds
}

// initialWindow returns the window for implySending.
func (d *persistedState) initialWindow(z *Zone) int {
	return min(cmp.Or(d.temporaryWindow, z.MaxInflight, queue.MaxOpen), queue.MaxOpen)
}

// mayHaveBegun returns the sequence number up to which the store must take the deliveries for sent.
func (d *persistedState) mayHaveBegun() uint64 { return max(d.begun, d.reserved) }

// removals is an upper bound on the deliveries whose removal is staged but not committed. It has two generations, so that it
// shrinks with the commits even if the session always has a newer record.
type removals struct {
	older, newer predecessors
	olderAt      Position // commits the older ones; persistedState.last commits all
}

// noteRemoved counts deliveries whose removal has just been staged. Session.mu is held.
func (d *persistedState) noteRemoved(committed Position, n predecessors) {
	d.forgetRemoved(committed)
	d.removed.newer = d.removed.newer.plus(n)
}

// forgetRemoved forgets the removals that are committed. Session.mu is held.
func (d *persistedState) forgetRemoved(committed Position) {
	if d.last <= committed {
		d.removed = removals{}
	} else if d.removed.olderAt <= committed {
		d.removed = removals{older: d.removed.newer, olderAt: d.last}
	}
}

// recordSending reports whether the persisted delivery sl may be sent now, and stages the record that it needs. s.mu is held.
func (s *Session) recordSending(b *Batch, c *Conn, sl *slot, z *Zone) bool {
	d, store := s.persisted.Load(), b.e.durable.store
	if d == nil {
		return true
	}
	window := d.initialWindow(z)
	if sl.QoS == 1 {
		// Only the DUP flag depends on the record, so nothing waits for it. It would keep other members from a share group's message.
		if s.window.Live() >= window && sl.Group == nil && d.begun >= d.recorded+uint64(window) {
			d.recorded = d.begun
			store.Begun(d.number, d.begun)
		}
		return true
	}
	committed := store.Committed()
	if !s.predecessorsOf(sl, d, committed, z).implySending(sl.QoS, window) {
		if sl.Seq > d.reserved {
			d.reserve(store, sl.Seq, s.openMax(c, z)-s.window.Live())
		}
		if d.reservedAt > committed {
			b.wanted = max(b.wanted, d.reservedAt)
			b.listBlocked(s, d)
			return false
		}
	}
	d.reach = 0
	return true
}

// predecessorsOf returns an upper bound on what a restore would find ahead of sl, the next delivery to be sent. s.mu is held.
func (s *Session) predecessorsOf(sl *slot, d *persistedState, committed Position, z *Zone) predecessors {
	if s.queue.Paged().Pages > 0 { // a share group's search lifts deliveries ahead of their pages
		if priority := z.priority(&sl.Msg.Message); s.queue.HasPages(priority) && s.queue.Lane(priority).Pages()[0].First < sl.Seq {
			return wholePage
		}
	}
	d.forgetRemoved(committed)
	inflight := predecessors{all: uint16(s.window.Live()), qos2: uint16(s.window.QoS2())}
	return inflight.plus(d.removed.older).plus(d.removed.newer)
}

// reserve stages one record for the deliveries from seq that fit into the window's room. If evictions or other members have taken
// all of the last reservation during its commit, the new one is twice as long, so that the session is not starved. Session.mu is held.
func (d *persistedState) reserve(store Store, seq uint64, room int) {
	d.reach = uint16(min(max(room, 2*int(d.reach)), queue.MaxOpen))
	d.reserved = max(seq, min(d.seq, seq+uint64(d.reach)-1))
	d.reservedAt = store.Begun(d.number, d.mayHaveBegun())
}

// possiblySent identifies the deliveries that may have been sent before a crash although no record says so. Each priority is
// counted separately. So are, after a move, the deliveries numbered by the old home node and by the new one, because either range
// may have been sent first.
type possiblySent struct {
	window int                  // see initialWindow; 0 if nothing was sent unrecorded
	last   uint64               // the previous sequence number
	seen   map[int]predecessors // by priority
	stuck  bool                 // one of the deliveries waits for a packet identifier
}

// may reports whether delivery seq may have been sent. It must be called in ascending order of seq.
func (u *possiblySent) may(seq uint64, qos packet.QoS, priority int) bool {
	if u.window == 0 {
		return false
	}
	if u.seen == nil || seq-u.last > moveSeqGap/2 {
		u.seen = map[int]predecessors{}
	}
	u.last = seq
	ahead := u.seen[priority]
	u.seen[priority] = ahead.plus(oneDelivery(qos))
	return ahead.implySending(qos, u.window)
}
