package engine

import (
	"math/bits"
	"slices"
)

// queue holds the deliveries that a session cannot send yet. It is FIFO within each priority. Most sessions use one
// priority, and therefore one ring.
type queue struct {
	first ring    // used while all messages have priority 0
	more  []level // sorted by descending priority; replaces first once another priority is used
	n     int
	bytes int // total size of the messages
}

// queued returns the size that m contributes to a queue.
func (m *Message) queued() int { return len(m.Topic) + len(m.Payload) + len(m.Properties) }

type level struct {
	priority int
	ring
	importedBytes int // size of the messages; used only at importedPriority
}

// reserve allocates room for n deliveries of priority 0 in an empty queue.
func (q *queue) reserve(n int) {
	if n > len(q.first.buf) && q.more == nil {
		q.first = ring{buf: make([]slot, max(4, 1<<bits.Len(uint(n-1))))}
	}
}

func (q *queue) push(priority int, s slot) {
	q.n++
	q.bytes += s.m.queued()
	if q.more == nil && priority == 0 {
		q.first.push(&s)
		return
	}
	if q.more == nil {
		q.more = []level{{ring: q.first}}
		q.first = ring{}
	}
	i, ok := slices.BinarySearchFunc(q.more, priority, func(l level, p int) int { return p - l.priority })
	if !ok {
		q.more = slices.Insert(q.more, i, level{priority: priority})
	}
	q.more[i].push(&s)
	q.weigh(s.m, 1)
}

// weigh updates importedBytes when an imported message is added (sign 1) or removed (sign -1).
func (q *queue) weigh(m *refMessage, sign int) {
	if m.isImported() {
		q.more[0].importedBytes += sign * m.queued()
	}
}

// front returns the first slot, or nil.
func (q *queue) front() *slot {
	if q.n == 0 {
		return nil
	}
	if q.more == nil {
		return q.first.at(0)
	}
	for i := range q.more {
		if q.more[i].n > 0 {
			return q.more[i].at(0)
		}
	}
	return nil
}

// pop removes and returns the first slot. The queue must not be empty.
func (q *queue) pop() slot {
	s := q.take()
	q.bytes -= s.m.queued()
	return s
}

func (q *queue) take() slot {
	q.n--
	if q.more == nil {
		return q.first.pop()
	}
	for i := range q.more {
		if q.more[i].n > 0 {
			s := q.more[i].pop()
			q.weigh(s.m, -1)
			if q.n == 0 {
				q.more = nil
			}
			return s
		}
	}
	panic("engine: queue count is wrong")
}

// full reports whether a message of the given size would exceed the zone's limits. Imported messages do not count.
func (q *queue) full(z *Zone, size int) bool {
	n, bytes := q.n, q.bytes
	if q.more != nil && q.more[0].priority == importedPriority {
		n, bytes = n-q.more[0].n, bytes-q.more[0].importedBytes
	}
	return z.MaxQueueLen > 0 && n >= z.MaxQueueLen || z.MaxQueueBytes > 0 && n > 0 && bytes+size > z.MaxQueueBytes
}

// victim returns the ring from which a full queue evicts to make room for the given priority: the one with the lowest
// priority. It returns nil if every queued message has a higher priority, in which case the new message is dropped.
func (q *queue) victim(priority int) *ring {
	if q.more == nil {
		if q.first.n == 0 || priority < 0 {
			return nil
		}
		return &q.first
	}
	for i := len(q.more) - 1; i >= 0; i-- {
		if q.more[i].n > 0 {
			if q.more[i].priority > priority {
				return nil
			}
			return &q.more[i].ring
		}
	}
	return nil
}

// evict removes the oldest slot of the victim ring. ok is false if there is none.
func (q *queue) evict(priority int) (s slot, ok bool) {
	r := q.victim(priority)
	if r == nil {
		return slot{}, false
	}
	q.n--
	s = r.pop()
	q.bytes -= s.m.queued()
	return s, true
}

// each calls f for every slot, in order of descending priority.
func (q *queue) each(f func(*slot)) {
	for i := range q.first.n {
		f(q.first.at(i))
	}
	for l := range q.more {
		for i := range q.more[l].n {
			f(q.more[l].at(i))
		}
	}
}

// remove removes the slots for which gone returns true.
func (q *queue) remove(gone func(*slot) bool) {
	cut := func(r *ring) {
		kept := 0
		for i := range r.n {
			p := r.at(i)
			if gone(p) {
				q.n--
				q.bytes -= p.m.queued()
				q.weigh(p.m, -1)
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
		r.n = kept
	}
	cut(&q.first)
	for i := range q.more {
		cut(&q.more[i].ring)
	}
	if q.n == 0 {
		q.more = nil
	}
}

// trim releases the memory of an empty queue.
func (q *queue) trim() {
	if q.n == 0 {
		*q = queue{}
	}
}
