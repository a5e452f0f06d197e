package engine

import (
	"bytes"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/hlc"
	"github.com/lacewing-mqtt/lacewing/engine/internal/message"
	"github.com/lacewing-mqtt/lacewing/engine/internal/retained"
)

// In a cluster, the values of a retained topic can reach a session in another order than that of their stamps, because they take
// different links. All of them are delivered. If the last one is outdated, the current value follows as a correction.
//
// A session compares each retained publication with the table when it sends it, and not when it queues it. A queue can therefore be
// stored, paged and moved without any further state. The invariant is:
//
//	A topic is stale for a session exactly if the last retained publication that it has sent on that topic was outdated.
//
// Usually the newer value is on its way, and ends that state. A correction is sent only if it cannot be: a marker from the node of its
// publisher has passed, and the session has no backlog, no feed and no move.

const (
	correctionInterval = int64(250 * time.Millisecond)
	// Beyond these limits, an outdated value is counted and not corrected.
	maxStaleTopics           = 256 << 10
	maxStaleTopicsPerSession = 16 << 10
)

// staleTopics holds the stale topics of one session. It is guarded by Session.mu.
type staleTopics struct {
	byName map[string]correction
	listed bool // the session is in staleSessions.listed
}

// A correction is the progress toward the delivery of a topic's current value.
type correction struct {
	stamp Stamp  // of that value at the last check
	round uint64 // of the request for a marker, or 0
}

// staleSessions checks the sessions that have stale topics. mu is a leaf lock that guards the list, which has each session at most
// once. The first entry sets the timer.
type staleSessions struct {
	timer  timer
	topics atomic.Int64 // of all sessions

	mu     sync.Mutex
	listed []*Session
}

// isOutdated reports whether current, which may be nil, has replaced the retained publication m with another value.
func isOutdated(m *Message, current *retained.Entry) bool {
	if current == nil || current.Changed() == (Stamp{}) {
		return false
	}
	isOlder := !m.At.After(current.Msg.At) // a queued message loses its stamp in the store
	if stamp := message.StateOf(m).Stamp; stamp != (Stamp{}) {
		isOlder = stamp.Compare(current.Changed()) < 0
	}
	return isOlder && !bytes.Equal(m.Payload, current.Msg.Payload)
}

// note records that s has sent the retained publication m, and returns the session's stale topics. Session.mu is held.
func (x *staleSessions) note(b *Batch, s *Session, stale *staleTopics, m *Message) *staleTopics {
	current := b.e.retainer.table.Get(m.Topic)
	if !isOutdated(m, current) {
		x.forget(stale, m.Topic)
		return stale
	}
	if stale == nil {
		stale = &staleTopics{byName: map[string]correction{}}
	}
	if _, known := stale.byName[m.Topic]; !known {
		if len(stale.byName) >= maxStaleTopicsPerSession || x.topics.Load() >= maxStaleTopics {
			b.counts[RetainedUntracked]++
		} else {
			x.topics.Add(1)
			stale.byName[current.Key()] = correction{}
		}
	}
	x.list(b, s, stale)
	return stale
}

// forget removes a topic from stale, which may be nil. Session.mu is held.
func (x *staleSessions) forget(stale *staleTopics, name string) {
	if stale == nil {
		return
	}
	if _, known := stale.byName[name]; known {
		delete(stale.byName, name)
		x.topics.Add(-1)
	}
}

// forgetAll removes all topics from stale, which may be nil. Session.mu is held.
func (x *staleSessions) forgetAll(stale *staleTopics) {
	if stale != nil {
		x.topics.Add(-int64(len(stale.byName)))
		clear(stale.byName)
	}
}

// list schedules Session.correctStale. Session.mu is held.
func (x *staleSessions) list(b *Batch, s *Session, stale *staleTopics) {
	if stale.listed {
		return
	}
	stale.listed = true
	x.mu.Lock()
	x.listed = append(x.listed, s)
	isFirst := len(x.listed) == 1
	x.mu.Unlock()
	if isFirst {
		b.e.setTimer(&x.timer, b.now+correctionInterval)
	}
}

func (x *staleSessions) fire(b *Batch) {
	x.mu.Lock()
	sessions := x.listed
	x.listed = nil
	x.mu.Unlock()
	for _, s := range sessions {
		s.correctStale(b)
		if len(b.touched) >= manyTouched {
			b.writeTouched()
		}
	}
}

// takeIfDue advances the correction of a topic whose retained message is current, and reports whether that must be delivered now.
// A value gets one interval to arrive by itself, because a marker costs its node a commit. Session.mu is held.
func (x *staleSessions) takeIfDue(b *Batch, stale *staleTopics, name string, current *retained.Entry) bool {
	r, c := &b.e.retainer, stale.byName[name]
	switch {
	case current == nil || r.options.Load() == nil:
		x.forget(stale, name)
	case c.stamp != current.Changed():
		stale.byName[name] = correction{stamp: current.Changed()}
	case c.round == 0:
		stale.byName[name] = correction{c.stamp, r.late.expectMarker(b, changedBy(c.stamp))}
	case r.late.hasPassed(changedBy(c.stamp), c.round) && !r.turns.IsTaken(name): // a local publisher has the turn while it routes
		x.forget(stale, name)
		return true
	}
	return false
}

// Anti-entropy bypasses the queues of links, so a repair can be ahead of older live copies. A new subscriber would then get the newest
// value first and the older ones afterward. A repair therefore waits for a marker from the node of its publisher, while the link to
// that node is up.

// maxHeldRepairBytes limits the repairs that wait. Further ones are applied at once, and a correction follows if an older value
// arrives after one.
const maxHeldRepairBytes = 4 << 20

// heldRepairs are the repairs that wait for a marker. A topic has at most one, and bytes is the sum of their sizes. mu guards both,
// is taken before lateRetained.mu, and is released while a repair is applied.
type heldRepairs struct {
	mu      sync.Mutex
	byTopic map[string]heldRepair
	bytes   int
}

type heldRepair struct {
	m     *refMessage
	via   *Conn  // the link on which it has arrived
	at    int64  // see lateChange
	round uint64 // of the request for a marker
}

func (x heldRepair) size() int { return sizeMessage + x.m.Size() }

// hold keeps the repair m, which has arrived on the link c, and reports whether it has to wait.
func (h *heldRepairs) hold(b *Batch, c *Conn, m *Message) bool {
	origin := changedBy(message.StateOf(m).Stamp)
	isOrigin := func(link *Conn) bool { return hlc.NodeOf(link.link.peer) == origin && link.link.isUp() }
	if len(m.Payload) == 0 || !c.link.retained.IsCaughtUp() || !slices.ContainsFunc(b.e.links.connected(), isOrigin) {
		return false
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if _, waits := h.byTopic[m.Topic]; waits { // a later comparison finds m again, if it is newer
		return true
	}
	if h.bytes+message.Size(m) > maxHeldRepairBytes {
		return false
	}
	if h.byTopic == nil {
		h.byTopic = map[string]heldRepair{}
	}
	x := heldRepair{message.Keep(m), c, b.ofPeer.at, b.e.retainer.late.expectMarker(b, origin)}
	h.byTopic[m.Topic] = x
	h.bytes += x.size()
	return true
}

// release applies the repairs of an origin that precede the request of the given round.
func (h *heldRepairs) release(b *Batch, origin, round uint64) {
	var due []heldRepair
	h.mu.Lock()
	for name, x := range h.byTopic {
		if changedBy(message.StateOf(&x.m.Message).Stamp) == origin && x.round <= round {
			due = append(due, x)
			delete(h.byTopic, name)
			h.bytes -= x.size()
		}
	}
	if len(h.byTopic) == 0 {
		h.byTopic = nil
	}
	h.mu.Unlock()
	for _, x := range due {
		x.via.applyRepair(b, &x.m.Message, x.at)
	}
}
