package engine

import (
	"math/bits"
	"slices"
)

// queue holds the deliveries that a session cannot begin yet: first in, first out for each priority. Most sessions have
// one priority and so one ring.
type queue struct {
	first ring    // of the default priority while there is no other
	more  []level // by falling priority; replaces first once two priorities are in use
	n     int
	bytes int // of the messages
}

// queued is what m counts for in the bytes of a queue.
func (m *Message) queued() int { return len(m.Topic) + len(m.Payload) + len(m.Properties) }

type level struct {
	priority int
	ring
	importedBytes int // bytes, at broughtPriority
}

// reserve makes room for n deliveries of the default priority in a queue that is empty.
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

// weigh counts a message that comes (1) or goes (-1), if it was brought from another broker.
func (q *queue) weigh(m *refMessage, sign int) {
	if m.isImported() {
		q.more[0].importedBytes += sign * m.queued()
	}
}

// front gives the slot that is next, or nil.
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

// pop takes the slot that is next; the queue is not empty.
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

// full reports whether there is no room for a message of that size.
func (q *queue) full(z *Zone, size int) bool {
	n, bytes := q.n, q.bytes
	if q.more != nil && q.more[0].priority == importedPriority {
		n, bytes = n-q.more[0].n, bytes-q.more[0].importedBytes
	}
	return z.MaxQueueLen > 0 && n >= z.MaxQueueLen || z.MaxQueueBytes > 0 && n > 0 && bytes+size > z.MaxQueueBytes
}

// victim gives the ring whose oldest slot a full queue gives up for one of the given priority: that of the lowest one.
// It is nil if everything in the queue has a higher priority than the new one, which is then dropped itself.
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

// evict takes the oldest slot of the victim; ok is false if there is none.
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

// each calls f for every slot, by falling priority.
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

// remove takes out the slots that gone says so of.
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

// trim gives back the memory of an empty queue.
func (q *queue) trim() {
	if q.n == 0 {
		*q = queue{}
	}
}
