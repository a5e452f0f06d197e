package engine

import (
	"bytes"
	"math/bits"
	"sync"
	"sync/atomic"

	"github.com/lacewing-mqtt/lacewing/engine/internal/bufpool"
)

// refMessage is the single copy of a message that all queues, windows and outputs share. It is reference-counted and
// pooled, so that steady forwarding does not allocate. Each slot or output segment that holds it owns one reference.
type refMessage struct {
	refs   atomic.Int32
	passed atomic.Bool // the Predecessor has received it too
	buf    []byte      // backs Payload, and usually Properties; nil if the message is not pooled

	// The message's state in the store.
	number  atomic.Uint64 // 0 if it was never staged
	at      atomic.Uint64 // position of its newest record
	end     atomic.Uint64 // position at which its publication ended; 0 while that is open
	uses    atomic.Int32  // stored deliveries, retained and delayed messages that refer to it
	outcome atomic.Uint32 // outcome of a persisted QoS 2 publication; see decide

	Message // last, so that the fields an acknowledgement needs share a cache line
}

// Messages are pooled together with their buffers. There is one pool per size class, and each class doubles the buffer
// size.
const (
	minMessageBits = 7  // the smallest buffers have 128 bytes
	messageClasses = 15 // the largest have 2 MiB; larger messages are left to the garbage collector
)

var messagePools [messageClasses]sync.Pool

// messageClass returns the smallest size class that holds n bytes. The result may be messageClasses or higher.
func messageClass(n int) int {
	if n <= 1<<minMessageBits {
		return 0
	}
	return bits.Len(uint(n-1)) - minMessageBits
}

// spares holds the free messages of one Batch, by size class, until the Batch is swept. Using the shared pools for
// every message would cost more than copying it (BenchmarkPairs).
type spares [spareClasses][]*refMessage

const (
	spareClasses  = 7 // buffers of up to 8 KiB
	maxSpares     = 1024
	maxSpareBytes = 1 << 20 // per size class
)

// put keeps m and returns true, unless its class is full.
func (l *spares) put(class int, m *refMessage) bool {
	if class >= spareClasses || len(l[class]) >= min(maxSpares, maxSpareBytes>>(class+minMessageBits)) {
		return false
	}
	l[class] = append(l[class], m)
	return true
}

// get returns a free message of the given size class, or nil.
func (l *spares) get(class int) *refMessage {
	if class >= spareClasses {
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

// newRefMessage copies m, into a spare message if possible. The caller owns the only reference.
func newRefMessage(m *Message, from *spares) *refMessage {
	n := len(m.Payload) + len(m.Properties)
	class := messageClass(n)
	s := from.get(class)
	if s == nil && class < messageClasses {
		s, _ = messagePools[class].Get().(*refMessage)
		n = 1 << (class + minMessageBits)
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

// assembly is the buffer of a packet that arrived in several reads, while that packet is handled. A large message takes the buffer
// over, which saves a copy. The assembly then holds a reference, because the handler still reads the packet.
type assembly struct {
	buf   []byte // from bufpool
	owner *refMessage
}

// adopt returns m as a message that owns the buffer, with a reference for the caller. It returns nil unless the payload of m is the end
// of the buffer, and a copy would take as much memory.
func (a *assembly) adopt(m *Message) *refMessage {
	n := len(m.Payload)
	class := messageClass(n)
	if a.owner != nil || class >= messageClasses || cap(a.buf) != 1<<(class+minMessageBits) || &m.Payload[n-1] != &a.buf[len(a.buf)-1] {
		return nil
	}
	s, _ := messagePools[class].Get().(*refMessage)
	if s == nil {
		s = new(refMessage)
	}
	bufpool.Put(s.buf) // in exchange, so that neither pool runs empty
	s.Message, s.buf = *m, a.buf
	s.Payload, s.Properties = m.Payload[:n:n], bytes.Clone(m.Properties)
	s.refs.Store(2)
	a.owner = s
	return s
}

// release recycles the buffer, or leaves that to its owner.
func (a *assembly) release() {
	if a.owner != nil {
		a.owner.unref()
	} else {
		bufpool.Put(a.buf)
	}
}

// keepMessage copies m into memory of the exact size, for long-term storage. The copy is never pooled.
func keepMessage(m *Message) *refMessage {
	s := &refMessage{Message: *m.Clone()}
	s.refs.Store(1)
	return s
}

// The outcomes of a QoS 2 publication that waits for the store.
const (
	commitPending   = iota
	commitDelivered // it was committed, and a subscriber is receiving it
	commitRevoked   // its publisher got a rejection, so no subscriber may receive it
)

// decide sets the outcome if it is still pending, and reports whether s now has that outcome.
func (s *refMessage) decide(outcome uint32) bool {
	return s.outcome.Load() == outcome || s.outcome.CompareAndSwap(commitPending, outcome) || s.outcome.Load() == outcome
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

// unref releases a reference to m, and keeps m as a spare if that was the last one.
func (b *Batch) unref(m *refMessage) {
	if class, last := m.dropRef(); last && class < messageClasses && !b.spares.put(class, m) {
		messagePools[class].Put(m)
	}
}

// dropRef releases a reference. If it was the last one, dropRef also returns the size class of s. The Message fields
// are not cleared until s is reused, because their memory has left the CPU cache by now.
func (s *refMessage) dropRef() (class int, last bool) {
	switch n := s.refs.Add(-1); {
	case n > 0:
		return 0, false
	case n < 0:
		panic("engine: message reference released twice")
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
