package engine

import (
	"bytes"
	"fmt"
)

// Waiting is a message that waits for a client, with the beginning of its payload.
type Waiting struct {
	Message     // QoS and Retain are those that the client will see
	Size    int // of the payload, bytes
}

// Waiting gives the first messages in the queue of a client, the next one first, and how many wait in it. Of each
// payload there are at most so many bytes. Nothing changes. The error is ErrNotFound.
func (e *Engine) Waiting(id string, limit, payload int) (first []Waiting, total int, err error) {
	s := e.sessionOf(id)
	if s == nil {
		return nil, 0, fmt.Errorf("queue of %q: %w", id, ErrNotFound)
	}
	s.mu.Lock()
	total = s.queue.n
	slots := s.queue.next(limit)
	for i := range slots {
		slots[i].m.ref()
	}
	s.mu.Unlock()
	for _, sl := range slots {
		m := sl.m.Message
		m.QoS, m.Retain = sl.qos, sl.flags&slotRetain != 0
		size := len(m.Payload)
		m.Payload = bytes.Clone(m.Payload[:min(size, payload)])
		m.Properties = nil
		first = append(first, Waiting{m, size})
		sl.m.unref()
	}
	return first, total, nil
}

// next gives copies of the slots that are next, at most so many.
func (q *queue) next(limit int) []slot {
	some := make([]slot, 0, min(limit, q.n))
	take := func(r *ring) {
		for i := range min(r.n, limit-len(some)) {
			some = append(some, *r.at(i))
		}
	}
	take(&q.first)
	for i := range q.more {
		take(&q.more[i].ring)
	}
	return some
}
