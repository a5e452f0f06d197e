package engine

import (
	"bytes"
	"fmt"

	"github.com/lacewing-mqtt/lacewing/engine/internal/queue"
)

// Waiting is a queued message with a truncated payload.
type Waiting struct {
	Message     // with the QoS and the Retain flag of the delivery
	Size    int // size of the whole payload in bytes
}

// Waiting returns up to limit messages from the front of a client's queue without removing them, and the length of the
// queue. Each payload is truncated to the given number of bytes. The error wraps [ErrNotFound], or [ErrStore]
// if messages on disk cannot be read.
func (e *Engine) Waiting(id string, limit, payload int) (first []Waiting, total int, err error) {
	s := e.sessionOf(id)
	if s == nil {
		return nil, 0, fmt.Errorf("queue of %q: %w", id, ErrNotFound)
	}
	defer e.pager.pin()()
	q, total := s.copyFront(limit)
	defer unrefAll(q.slots)
	err = q.each(e.ctx, e, func(sl *slot, _ bool) bool {
		m := sl.Msg.Message
		m.QoS, m.Retain = sl.QoS, sl.Flags&queue.Retain != 0
		size := len(m.Payload)
		m.Payload = bytes.Clone(m.Payload[:min(size, payload)])
		m.Properties = nil
		first = append(first, Waiting{m, size})
		return len(first) < limit
	})
	if err != nil {
		return nil, 0, fmt.Errorf("queue of %q: %w: %w", id, ErrStore, err)
	}
	return first, total, nil
}

// copyFront returns a copy of up to limit queued deliveries, and the length of the queue.
func (s *Session) copyFront(limit int) (q queueCopy, total int) {
	s.subMu.Lock()
	defer s.subMu.Unlock()
	s.view(func(v sessionView) {
		total, _ = v.queueSize()
		q = v.copyQueued(0, limit)
	})
	q.allowed = s.pageScreen()
	return q, total
}
