package engine

import (
	"iter"
	"math/bits"
	"slices"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// queue holds the deliveries that a session cannot send yet. It is FIFO within each priority. Most sessions use one
// priority, and therefore one lane.
//
// Other files read the counters, and reach the deliveries only through the methods below. The cursor is queue.after.
// A part of the deliveries can be in pages, which only the methods in page_queue.go reach.
type queue struct {
	first    lane   // used while all messages have priority 0
	more     []lane // sorted by descending priority; replaces first once another priority is used
	n        int
	bytes    int   // total size of the messages
	imported int   // the part of bytes that belongs to imported messages
	qos0     int32 // deliveries with QoS 0 that are in memory
	fed      int32 // deliveries with the flag slotFed
	paged    pageCounts
}

// queued returns the size that m contributes to a queue.
func (m *Message) queued() int { return len(m.Topic) + len(m.Payload) + len(m.Properties) }

// lane holds the deliveries of one priority. A delivery that is taken from the middle leaves a hole, which is a slot
// without a message. The first slot is never a hole.
type lane struct {
	slots    ring
	priority int32
	qos0     int32
	search   *laneSearch // nil until a search has skipped a slot
	paged    *pageList   // what follows the slots, or nil
}

// laneSearch lets a search continue where the previous one for the same kind of delivery ended, so that taking k
// deliveries from a lane of n costs O(k + n) in total. Compacting the lane discards it.
type laneSearch struct {
	holes  int
	popped int                 // slots that have left the front; positions count from the first of them
	from   map[*shareGroup]int // no match precedes this position; see slot.matches for the key
}

// matches reports whether the queued delivery p belongs to the share group g and may change its member. That excludes
// a QoS 2 delivery that may have been sent [MQTT-4.8.2-5]. For a nil g, matches reports whether p has QoS 0.
func (p *slot) matches(g *shareGroup) bool {
	if g == nil {
		return p.m != nil && p.qos == 0
	}
	return p.group == g && (p.flags&slotSent == 0 || p.qos == 1)
}

func (l *lane) len() int {
	if l.search == nil {
		return l.slots.n
	}
	return l.slots.n - l.search.holes
}

// find returns the index of the first slot that matches g, or -1.
func (l *lane) find(g *shareGroup) int {
	if l.slots.n == 0 {
		return -1
	}
	if l.slots.at(0).matches(g) {
		return 0
	}
	if l.search == nil {
		l.search = &laneSearch{from: map[*shareGroup]int{}}
	}
	x := l.search
	i := max(0, x.from[g]-x.popped)
	for i < l.slots.n && !l.slots.at(i).matches(g) {
		i++
	}
	x.from[g] = x.popped + i
	if i == l.slots.n {
		return -1
	}
	return i
}

// take removes the slot at index i, which is 0 or the result of find.
func (l *lane) take(i int) (s slot) {
	x := l.search
	if x == nil {
		return l.slots.pop()
	}
	s, *l.slots.at(i) = *l.slots.at(i), slot{}
	x.holes++
	for l.slots.n > 0 && l.slots.at(0).m == nil {
		l.slots.pop()
		x.holes--
		x.popped++
	}
	if x.holes >= l.len() {
		l.compact(func(*slot) bool { return false })
	}
	return s
}

// compact removes the holes, and the slots for which gone returns true.
func (l *lane) compact(gone func(*slot) bool) {
	r, kept := &l.slots, 0
	for i := range r.n {
		p := r.at(i)
		if p.m == nil || gone(p) {
			continue
		}
		if i != kept {
			*r.at(kept) = *p
		}
		kept++
	}
	for i := kept; i < r.n; i++ {
		*r.at(i) = slot{}
	}
	r.n, l.search = kept, nil
}

// lanes yields the lanes that are not empty, by descending priority.
func (q *queue) lanes(yield func(*lane) bool) {
	if (q.first.slots.n > 0 || q.first.paged != nil) && !yield(&q.first) {
		return
	}
	for i := range q.more {
		if l := &q.more[i]; (l.slots.n > 0 || l.paged != nil) && !yield(l) {
			return
		}
	}
}

// count updates the counters when s enters (sign 1) or leaves (sign -1) l, which is a lane or a part of one.
func (q *queue) count(l *lane, s *slot, sign int) {
	size := sign * s.m.queued()
	q.n += sign
	q.bytes += size
	if l.priority == importedPriority {
		q.imported += size
	}
	if s.qos == 0 {
		q.qos0 += int32(sign)
		l.qos0 += int32(sign)
	}
	if s.flags&slotFed != 0 {
		q.fed += int32(sign)
	}
}

// reserve allocates room for n deliveries of priority 0 in an empty queue.
func (q *queue) reserve(n int) {
	if n > len(q.first.slots.buf) && q.more == nil {
		q.first.slots = ring{buf: make([]slot, max(4, 1<<bits.Len(uint(n-1))))}
	}
}

func (q *queue) push(priority int, s slot) {
	l := q.lane(priority).tail()
	l.slots.push(&s)
	q.count(l, &s, 1)
}

// lane returns the lane of a priority. It is valid until the next lane is created.
func (q *queue) lane(priority int) *lane {
	if q.more == nil && priority == 0 {
		return &q.first
	}
	return q.laneFor(int32(priority))
}

// laneFor returns the lane of a priority in q.more, and creates it if necessary.
func (q *queue) laneFor(priority int32) *lane {
	if q.more == nil {
		q.more, q.first = []lane{q.first}, lane{}
	}
	i, ok := slices.BinarySearchFunc(q.more, priority, func(l lane, p int32) int { return int(p - l.priority) })
	if !ok {
		q.more = slices.Insert(q.more, i, lane{priority: priority})
	}
	return &q.more[i]
}

// head returns the lane of the first delivery. The queue must not be empty.
func (q *queue) head() *lane {
	if q.more == nil {
		return &q.first
	}
	for l := range q.lanes {
		return l
	}
	panic("engine: queue count is wrong")
}

// front returns the first delivery, or nil if that is in a page. The queue must not be empty.
func (q *queue) front() *slot {
	if l := q.head(); l.slots.n > 0 {
		return l.slots.at(0)
	}
	return nil
}

// firstSeq returns the sequence number of the first delivery, or a lower bound. The queue must not be empty.
func (q *queue) firstSeq() uint64 {
	if p := q.front(); p != nil {
		return p.seq
	}
	return q.head().pages()[0].first
}

// pop removes and returns the first delivery, which must be in memory.
func (q *queue) pop() slot { return q.take(q.head(), 0) }

func (q *queue) take(l *lane, i int) slot {
	s := l.take(i)
	q.count(l, &s, -1)
	if q.n == 0 {
		q.more = nil
	}
	return s
}

// firstOf returns the first unsent delivery of the share group g that no page precedes in its lane, or nil.
func (q *queue) firstOf(g *shareGroup) *slot {
	for l := range q.lanes {
		if i := l.find(g); i >= 0 {
			return l.slots.at(i)
		}
	}
	return nil
}

// popOf removes the delivery that firstOf returns, which must exist.
func (q *queue) popOf(g *shareGroup) slot {
	for l := range q.lanes {
		if i := l.find(g); i >= 0 {
			return q.take(l, i)
		}
	}
	panic("engine: the share group has no queued delivery")
}

// queueLimit limits the length and the size of a queue, and its QoS 0 deliveries in memory. 0 means no limit.
type queueLimit struct {
	n, bytes int
	qos0     int32
}

// full reports whether another message of the given size would exceed the limit. Imported messages do not count.
func (q *queue) full(limit queueLimit, size int) bool {
	n, bytes := q.n, q.bytes-q.imported
	if q.more != nil && q.more[0].priority == importedPriority {
		n -= q.more[0].len()
	}
	return limit.n > 0 && n >= limit.n || limit.bytes > 0 && n > 0 && bytes+size > limit.bytes || limit.qos0 > 0 && q.qos0 >= limit.qos0
}

// victim returns the lane from which a full queue evicts a delivery to make room for one with the given priority and
// QoS. Lower priorities go first, and within a priority QoS 0 goes first. With onlyQoS0, nothing else is evicted. The
// result is nil if nothing may give way to the new delivery.
func (q *queue) victim(priority int, qos packet.QoS, onlyQoS0 bool) (lowest *lane) {
	for l := range q.lanes {
		if l.priority != importedPriority && (!onlyQoS0 || l.withQoS0() != nil) {
			lowest = l
		}
	}
	switch {
	case lowest == nil || onlyQoS0 && qos > 0:
		return lowest
	case int(lowest.priority) > priority, int(lowest.priority) == priority && qos == 0 && lowest.withQoS0() == nil:
		return nil
	}
	return lowest
}

// canEvict reports whether evict would succeed.
func (q *queue) canEvict(priority int, qos packet.QoS, onlyQoS0 bool) bool {
	return q.victim(priority, qos, onlyQoS0) != nil
}

// withQoS0 returns the head or else the tail of l, if it has a QoS 0 delivery.
func (l *lane) withQoS0() *lane {
	if l.qos0 > 0 {
		return l
	}
	if l.paged != nil && l.tail().qos0 > 0 {
		return l.tail()
	}
	return nil
}

// evict removes the oldest QoS 0 delivery of the victim lane that is in memory, or else its oldest delivery. If that is in
// a page, evict returns the page and leaves the removal to the caller.
func (q *queue) evict(priority int, qos packet.QoS, onlyQoS0 bool) (s slot, in *page, ok bool) {
	l := q.victim(priority, qos, onlyQoS0)
	if l == nil {
		return slot{}, nil, false
	}
	if part := l.withQoS0(); part != nil {
		return q.take(part, part.find(nil)), nil, true
	}
	if l.slots.n == 0 {
		return slot{}, l.pages()[0], true
	}
	return q.take(l, 0), nil, true
}

// after yields the deliveries in memory that were queued after the one with the sequence number seq, in the order in which
// they will be sent. It yields all of them for 0. The loop may change a delivery, but not its message, QoS or share group.
func (q *queue) after(seq uint64) iter.Seq[*slot] {
	return func(yield func(*slot) bool) {
		for l := range q.parts {
			r, i := &l.slots, 0
			if seq > 0 {
				for i = r.n; i > 0 && (r.at(i-1).seq == 0 || r.at(i-1).seq > seq); {
					i--
				}
			}
			for ; i < r.n; i++ {
				if p := r.at(i); p.m != nil && !yield(p) {
					return
				}
			}
		}
	}
}

// all yields every delivery in memory, in the order in which they will be sent.
func (q *queue) all() iter.Seq[*slot] { return q.after(0) }

// oldest returns the instant at which the oldest message was queued, or 0 if the queue is empty.
func (q *queue) oldest() (at int64) {
	for l := range q.lanes {
		var first int64
		if l.slots.n > 0 {
			first = l.slots.at(0).at
		} else {
			first = l.pages()[0].oldest
		}
		if at == 0 || first < at {
			at = first
		}
	}
	return at
}

// remove removes and returns the deliveries in memory for which gone returns true.
func (q *queue) remove(gone func(*slot) bool) (removed []slot) {
	for l := range q.parts {
		l.compact(func(p *slot) bool {
			if !gone(p) {
				return false
			}
			q.count(l, p, -1)
			removed = append(removed, *p)
			return true
		})
	}
	if q.n == 0 {
		q.more = nil
	}
	return removed
}

// trim releases the memory of an empty queue that has room for more than the given number of deliveries.
func (q *queue) trim(above int) {
	if q.n == 0 && len(q.first.slots.buf) > above {
		*q = queue{}
	}
}
