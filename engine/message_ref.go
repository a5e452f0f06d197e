package engine

import (
	"math/bits"
	"sync"
	"sync/atomic"
)

// refMessage is a message that sessions hold: one copy for all queues, windows and outputs that refer to it. It is
// counted and pooled, so that steady forwarding allocates nothing. A reference belongs to the slot or output segment
// that holds it.
type refMessage struct {
	refs   atomic.Int32
	passed atomic.Bool // the predecessor has it too
	buf    []byte      // backs Payload and Properties; nil: it does not go to a pool

	// What the store has of it.
	number  atomic.Uint64 // 0: never stored
	at      atomic.Uint64 // Position behind the record that was staged last
	end     atomic.Uint64 // Position behind its publication; 0 while that is not whole
	uses    atomic.Int32  // deliveries, retained and delayed messages that the store has it for
	outcome atomic.Uint32 // of a stored QoS 2 publication; the first word holds

	Message // last: what an acknowledgement needs lies together, in memory that is cold by then
}

// Messages go back to the pool with their buffers. There is one for each size of these, of which each is twice the one
// before.
const (
	leastMessageBits = 7  // the smallest buffers: 128 bytes
	messageClasses   = 15 // the largest: 2 MB; larger messages are left to the collector
)

var messagePools [messageClasses]sync.Pool

// messageClass is the class of the smallest buffers with room for n bytes; it may be beyond the last.
func messageClass(n int) int {
	if n <= 1<<leastMessageBits {
		return 0
	}
	return bits.Len(uint(n-1)) - leastMessageBits
}

// spares are messages that a Batch has given up and will need again until it sweeps, a list for each class: the pools,
// which all Batches share, cost more than the copy (BenchmarkPairs).
type spares [spareTypes][]*refMessage

const (
	spareTypes     = 7 // up to buffers of 8 KB
	mostSpares     = 1024
	mostSpareBytes = 1 << 20 // of buffers of one class
)

// put keeps m unless there are enough.
func (l *spares) put(class int, m *refMessage) bool {
	if class >= spareTypes || len(l[class]) >= min(mostSpares, mostSpareBytes>>(class+leastMessageBits)) {
		return false
	}
	l[class] = append(l[class], m)
	return true
}

// get gives a message with a buffer of that class, or nil.
func (l *spares) get(class int) *refMessage {
	if class >= spareTypes {
		return nil
	}
	list := l[class]
	last := len(list) - 1
	if last < 0 {
		return nil
	}
	m := list[last]
	list[last] = nil
	l[class] = list[:last]
	return m
}

// newRefMessage copies m, into one of the spares if it can. The caller owns the one reference.
func newRefMessage(m *Message, from *spares) *refMessage {
	n := len(m.Payload) + len(m.Properties)
	class := messageClass(n)
	s := from.get(class)
	if s == nil && class < messageClasses {
		s, _ = messagePools[class].Get().(*refMessage)
		n = 1 << (class + leastMessageBits)
	}
	if s == nil {
		s = &refMessage{buf: make([]byte, 0, n)}
	}
	s.Message = *m
	s.buf = append(append(s.buf[:0], m.Payload...), m.Properties...)
	s.Payload = s.buf[:len(m.Payload):len(m.Payload)]
	s.Properties = s.buf[len(m.Payload):]
	s.refs.Store(1)
	return s
}

// keepMessage copies m for good, into memory of the right size. The copy never goes to the pool.
func keepMessage(m *Message) *refMessage {
	s := &refMessage{Message: *m.Clone()}
	s.refs.Store(1)
	return s
}

// What becomes of a QoS 2 publication that waits for the store.
const (
	commitPending   = iota
	commitDelivered // it is committed, and somebody gets it
	commitRevoked   // its publisher was refused afterwards: nobody gets it
)

// decide gives s that fate unless it has another one. It reports whether that is so.
func (s *refMessage) decide(fate uint32) bool {
	return s.outcome.Load() == fate || s.outcome.CompareAndSwap(commitPending, fate) || s.outcome.Load() == fate
}

func (s *refMessage) ref() *refMessage {
	s.refs.Add(1)
	return s
}

func (s *refMessage) unref() {
	if class, last := s.dropRef(); last && class < messageClasses {
		messagePools[class].Put(s)
	}
}

// unref is that of m, which may become a spare.
func (b *Batch) unref(m *refMessage) {
	if class, last := m.dropRef(); last && class < messageClasses && !b.spares.put(class, m) {
		messagePools[class].Put(m)
	}
}

// dropRef gives a reference up, and says whether it was the last and to which class s goes back then. What s has of the
// message stays until it is used again: to forget it costs more than it frees, as it has left the processor's cache.
func (s *refMessage) dropRef() (class int, last bool) {
	switch n := s.refs.Add(-1); {
	case n > 0:
		return 0, false
	case n < 0:
		panic("engine: reference given up twice")
	}
	if s.buf == nil {
		return messageClasses, true
	}
	if s.passed.Load() {
		s.passed.Store(false)
	}
	if s.number.Load() != 0 {
		s.number.Store(0)
		s.at.Store(0)
		s.end.Store(0)
		s.uses.Store(0)
		s.outcome.Store(commitPending)
	}
	return messageClass(cap(s.buf)), true
}
