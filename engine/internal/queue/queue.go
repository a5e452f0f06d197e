// Package queue holds the deliveries of one session: a [Queue] for those that wait, a part of which may be in pages on disk, and a
// [Window] for those that await an acknowledgment.
//
// It keeps their order and their counters, and knows nothing of settings, connections or the store. The session's lock guards all
// its types. A [Slot] owns a reference to its message, which whoever removes the slot takes over.
package queue

import (
	"iter"
	"math"
	"math/bits"
	"slices"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// Queue holds the deliveries that a session cannot send yet. It is FIFO within each priority. Most sessions use one
// priority, and therefore one lane.
//
// A part of the deliveries can be in pages; see paged.go.
type Queue struct {
	first    Lane    // used while all messages have priority 0
	more     *[]Lane // sorted by descending priority; replaces first once another priority is used
	n        int
	bytes    int64 // total size of the messages
	imported int64 // the part of bytes that belongs to imported messages
	qos0     int32 // deliveries with QoS 0 that are in memory
	fed      int32 // deliveries with the flag Fed
	paged    PageCounts
}

// ImportedPriority puts imported messages at the front of a queue and exempts them from its limits.
const ImportedPriority = math.MaxInt32

// Len returns the number of deliveries, including those in pages.
func (q *Queue) Len() int { return q.n }

// Bytes returns the size of their messages.
func (q *Queue) Bytes() int64 { return q.bytes }

// QoS0 returns the number of deliveries with QoS 0 that are in memory.
func (q *Queue) QoS0() int32 { return q.qos0 }

// Fed returns the number of deliveries with the flag Fed.
func (q *Queue) Fed() int32 { return q.fed }

// Paged returns the part of the queue that is in pages.
func (q *Queue) Paged() *PageCounts { return &q.paged }

// Lane holds the deliveries of one priority. A delivery that is taken from the middle leaves a hole, which is a slot
// without a message. The first slot is never a hole.
type Lane struct {
	slots    Ring
	priority int32
	qos0     int32
	search   *laneSearch // nil until a search has skipped a slot
	paged    *pageList   // what follows the slots, or nil
}

// Priority returns the priority of the deliveries in l.
func (l *Lane) Priority() int32 { return l.priority }

// laneSearch lets a search continue where the previous one for the same kind of delivery ended, so that taking k
// deliveries from a lane of n costs O(k + n) in total. Compacting the lane discards it.
type laneSearch struct {
	holes  int
	popped int            // slots that have left the front; positions count from the first of them
	from   map[*Group]int // no match precedes this position; see slot.matches for the key
}

// Matches reports whether the queued delivery p belongs to the share group g and may change its member. That excludes
// a QoS 2 delivery that may have been sent [MQTT-4.8.2-5]. For a nil g, matches reports whether p has QoS 0.
func (p *Slot) Matches(g *Group) bool {
	if g == nil {
		return p.Msg != nil && p.QoS == 0
	}
	return p.Group == g && (p.Flags&Sent == 0 || p.QoS == 1)
}

func (l *Lane) Len() int {
	if l.search == nil {
		return l.slots.n
	}
	return l.slots.n - l.search.holes
}

// At returns the delivery at index i of a lane without holes.
func (l *Lane) At(i int) *Slot { return l.slots.At(i) }

// CloseHoles makes the indexes of the deliveries consecutive.
func (l *Lane) CloseHoles() {
	if l.search != nil && l.search.holes > 0 {
		l.compact(func(*Slot) bool { return false })
	}
}

// find returns the index of the first slot that matches g, or -1.
func (l *Lane) find(g *Group) int {
	if l.slots.n == 0 {
		return -1
	}
	if l.slots.At(0).Matches(g) {
		return 0
	}
	if l.search == nil {
		l.search = &laneSearch{from: map[*Group]int{}}
	}
	x := l.search
	i := max(0, x.from[g]-x.popped)
	for i < l.slots.n && !l.slots.At(i).Matches(g) {
		i++
	}
	x.from[g] = x.popped + i
	if i == l.slots.n {
		return -1
	}
	return i
}

// take removes the slot at index i, which is 0 or the result of find.
func (l *Lane) take(i int) (s Slot) {
	x := l.search
	if x == nil {
		return l.slots.pop()
	}
	s, *l.slots.At(i) = *l.slots.At(i), Slot{}
	x.holes++
	l.trimHoles()
	return s
}

// trimHoles removes the holes at the front of l, and all others once they are half of it. l has a search.
func (l *Lane) trimHoles() {
	x := l.search
	for l.slots.n > 0 && l.slots.At(0).Msg == nil {
		l.slots.pop()
		x.holes--
		x.popped++
	}
	if x.holes >= l.Len() {
		l.compact(func(*Slot) bool { return false })
	}
}

// compact removes the holes, and the slots for which gone returns true.
func (l *Lane) compact(gone func(*Slot) bool) {
	r, kept := &l.slots, 0
	for i := range r.n {
		p := r.At(i)
		if p.Msg == nil || gone(p) {
			continue
		}
		if i != kept {
			*r.At(kept) = *p
		}
		kept++
	}
	for i := kept; i < r.n; i++ {
		*r.At(i) = Slot{}
	}
	r.n, l.search = kept, nil
}

// Lanes yields the lanes that are not empty, by descending priority.
func (q *Queue) Lanes(yield func(*Lane) bool) {
	if (q.first.slots.n > 0 || q.first.paged != nil) && !yield(&q.first) {
		return
	}
	for i := 0; q.more != nil && i < len(*q.more); i++ {
		if l := &(*q.more)[i]; (l.slots.n > 0 || l.paged != nil) && !yield(l) {
			return
		}
	}
}

// count updates the counters when s enters (sign 1) or leaves (sign -1) l, which is a lane or a part of one.
func (q *Queue) count(l *Lane, s *Slot, sign int) {
	size := int64(sign * s.Msg.Size())
	q.n += sign
	q.bytes += size
	if l.priority == ImportedPriority {
		q.imported += size
	}
	if s.QoS == 0 {
		q.qos0 += int32(sign)
		l.qos0 += int32(sign)
	}
	if s.Flags&Fed != 0 {
		q.fed += int32(sign)
	}
}

// Reserve allocates room for n deliveries of priority 0 in an empty queue.
func (q *Queue) Reserve(n int) {
	if n > len(q.first.slots.buf) && q.more == nil {
		q.first.slots = Ring{buf: make([]Slot, 1<<bits.Len(uint(n-1)))}
	}
}

func (q *Queue) Push(priority int, s Slot) {
	l := q.Lane(priority).tail()
	l.slots.push(&s)
	q.count(l, &s, 1)
}

// Lane returns the lane of a priority. It is valid until the next lane is created.
func (q *Queue) Lane(priority int) *Lane {
	if q.more == nil && priority == 0 {
		return &q.first
	}
	return q.laneFor(int32(priority))
}

// laneFor returns the lane of a priority in q.more, and creates it if necessary.
func (q *Queue) laneFor(priority int32) *Lane {
	if q.more == nil {
		q.more, q.first = &[]Lane{q.first}, Lane{}
	}
	i, ok := slices.BinarySearchFunc(*q.more, priority, func(l Lane, p int32) int { return int(p - l.priority) })
	if !ok {
		*q.more = slices.Insert(*q.more, i, Lane{priority: priority})
	}
	return &(*q.more)[i]
}

// Head returns the lane of the first delivery. The queue must not be empty.
func (q *Queue) Head() *Lane {
	if q.more == nil {
		return &q.first
	}
	for l := range q.Lanes {
		return l
	}
	panic("engine: queue count is wrong")
}

// Front returns the first delivery, or nil if that is in a page. The queue must not be empty.
func (q *Queue) Front() *Slot {
	if l := q.Head(); l.slots.n > 0 {
		return l.slots.At(0)
	}
	return nil
}

// LastExpiry returns the instant at which the last message of the first lane expires, or 0 if it does not. If that message is in a
// page, it takes the last one ahead of the pages.
func (q *Queue) LastExpiry() int64 {
	if q.n == 0 {
		return 0
	}
	l := q.Head()
	if l.paged != nil && l.paged.tail != nil && l.paged.tail.slots.n > 0 {
		l = l.paged.tail
	}
	if l.slots.n == 0 {
		return 0
	}
	m := l.slots.At(l.slots.n - 1).Msg
	if m == nil || !m.HasExpiry {
		return 0
	}
	return m.Received() + int64(m.Expiry)*int64(time.Second)
}

// FirstSeq returns the sequence number of the first delivery, or a lower bound. The queue must not be empty.
func (q *Queue) FirstSeq() uint64 {
	if p := q.Front(); p != nil {
		return p.Seq
	}
	return q.Head().Pages()[0].First
}

// Pop removes and returns the first delivery, which must be in memory.
func (q *Queue) Pop() Slot { return q.take(q.Head(), 0) }

func (q *Queue) take(l *Lane, i int) Slot {
	s := l.take(i)
	q.count(l, &s, -1)
	if q.n == 0 {
		q.more = nil
	}
	return s
}

// FirstOf returns the first unsent delivery of the share group g that no page precedes in its lane, or nil.
func (q *Queue) FirstOf(g *Group) *Slot {
	for l := range q.Lanes {
		if i := l.find(g); i >= 0 {
			return l.slots.At(i)
		}
	}
	return nil
}

// PopOf removes the delivery that FirstOf returns, which must exist.
func (q *Queue) PopOf(g *Group) Slot {
	for l := range q.Lanes {
		if i := l.find(g); i >= 0 {
			return q.take(l, i)
		}
	}
	panic("engine: the share group has no queued delivery")
}

// Limit limits the length and the size of a queue, and its QoS 0 deliveries in memory. 0 means no limit.
type Limit struct {
	Len   int
	Bytes int64
	QoS0  int32
}

// Full reports whether another message of the given size would exceed the limit. Imported messages do not count.
func (q *Queue) Full(limit Limit, size int) bool {
	n, bytes := q.n, q.bytes-q.imported
	if q.more != nil && (*q.more)[0].priority == ImportedPriority {
		n -= (*q.more)[0].Len()
	}
	return limit.Len > 0 && n >= limit.Len || limit.Bytes > 0 && n > 0 && bytes+int64(size) > limit.Bytes || limit.QoS0 > 0 && q.qos0 >= limit.QoS0
}

// victim returns the lane from which a full queue evicts a delivery to make room for one with the given priority and
// QoS. Lower priorities go first, and within a priority QoS 0 goes first. With onlyQoS0, nothing else is evicted. The
// result is nil if nothing may give way to the new delivery.
func (q *Queue) victim(priority int, qos packet.QoS, onlyQoS0 bool) (lowest *Lane) {
	for l := range q.Lanes {
		if l.priority != ImportedPriority && (!onlyQoS0 || l.withQoS0() != nil) {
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

// CanEvict reports whether Evict would succeed.
func (q *Queue) CanEvict(priority int, qos packet.QoS, onlyQoS0 bool) bool {
	return q.victim(priority, qos, onlyQoS0) != nil
}

// withQoS0 returns the head or else the tail of l, if it has a QoS 0 delivery.
func (l *Lane) withQoS0() *Lane {
	if l.qos0 > 0 {
		return l
	}
	if l.paged != nil && l.tail().qos0 > 0 {
		return l.tail()
	}
	return nil
}

// Evict removes the oldest QoS 0 delivery of the victim lane that is in memory, or else its oldest delivery. If that is in
// a page, Evict returns the page and leaves the removal to the caller.
func (q *Queue) Evict(priority int, qos packet.QoS, onlyQoS0 bool) (s Slot, in *Page, ok bool) {
	l := q.victim(priority, qos, onlyQoS0)
	if l == nil {
		return Slot{}, nil, false
	}
	if part := l.withQoS0(); part != nil {
		return q.take(part, part.find(nil)), nil, true
	}
	if l.slots.n == 0 {
		return Slot{}, l.Pages()[0], true
	}
	return q.take(l, 0), nil, true
}

// EvictFromMemory is Evict for a limit on memory. It prefers the oldest delivery behind the pages of the victim lane.
func (q *Queue) EvictFromMemory(priority int, qos packet.QoS, onlyQoS0 bool) (s Slot, in *Page, ok bool) {
	if l := q.victim(priority, qos, onlyQoS0); l != nil && l.withQoS0() == nil && l.tail().Len() > 0 {
		return q.take(l.tail(), 0), nil, true
	}
	return q.Evict(priority, qos, onlyQoS0)
}

// After yields the deliveries in memory that were queued after the one with the sequence number seq, in the order in which
// they will be sent. It yields all of them for 0. The loop may change a delivery, but not its message, QoS or share group.
func (q *Queue) After(seq uint64) iter.Seq[*Slot] {
	return func(yield func(*Slot) bool) {
		for l := range q.Parts {
			r, i := &l.slots, 0
			if seq > 0 {
				for i = r.n; i > 0 && (r.At(i-1).Seq == 0 || r.At(i-1).Seq > seq); {
					i--
				}
			}
			for ; i < r.n; i++ {
				if p := r.At(i); p.Msg != nil && !yield(p) {
					return
				}
			}
		}
	}
}

// All yields every delivery in memory, in the order in which they will be sent.
func (q *Queue) All() iter.Seq[*Slot] { return q.After(0) }

// Oldest returns the instant at which the oldest message was queued, or 0 if the queue is empty.
func (q *Queue) Oldest() (at int64) {
	for l := range q.Lanes {
		var first int64
		if l.slots.n > 0 {
			first = l.slots.At(0).At
		} else {
			first = l.Pages()[0].Oldest
		}
		if at == 0 || first < at {
			at = first
		}
	}
	return at
}

// Remove removes and returns the deliveries in memory for which gone returns true.
func (q *Queue) Remove(gone func(*Slot) bool) (removed []Slot) {
	for l := range q.Parts {
		l.compact(func(p *Slot) bool {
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

// Trim releases the memory of an empty queue that has room for more than the given number of deliveries.
func (q *Queue) Trim(above int) {
	if q.n == 0 && len(q.first.slots.buf) > above {
		*q = Queue{}
	}
}
