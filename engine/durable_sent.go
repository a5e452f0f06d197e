package engine

import (
	"math"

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

// removals is an upper bound on the deliveries whose removal is staged but not committed. It has two generations, so that it
// shrinks with the commits even if the session always has a newer record.
type removals struct {
	older, newer predecessors
	olderAt      Position // commits the older ones
}

// add counts deliveries whose removal has just been staged. last is the position of the session's newest record.
func (r *removals) add(n predecessors, last, committed Position) {
	r.advance(last, committed)
	r.newer = r.newer.plus(n)
}

// advance forgets the removals that are committed, and returns the others.
func (r *removals) advance(last, committed Position) predecessors {
	if last <= committed {
		*r = removals{}
	} else if r.olderAt <= committed {
		*r = removals{older: r.newer, olderAt: last}
	}
	return r.older.plus(r.newer)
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
