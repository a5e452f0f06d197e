package message

import (
	"bytes"
	"math/bits"
	"sync"
	"sync/atomic"

	"github.com/lacewing-mqtt/lacewing/engine/internal/bufpool"
)

// Ref is the single copy of a message that all queues, windows and outputs share. It is reference-counted and
// pooled, so that steady forwarding does not allocate. Each slot or output segment that holds it owns one reference.
type Ref struct {
	refs   int32       // accessed atomically, except by the owner of the only reference, which saves two locked instructions
	Passed atomic.Bool // the Predecessor has received it too
	buf    []byte      // backs Payload, and usually Properties; nil if the message is not pooled

	// The message's state in the store.
	Number   atomic.Uint64 // 0 if it was never staged
	StoredAt atomic.Uint64 // position of its newest record
	EndedAt  atomic.Uint64 // position at which its publication ended; 0 while that is open
	Uses     atomic.Int32  // stored deliveries, retained and delayed messages that refer to it, plus Remembered
	Outcome  atomic.Uint32 // outcome of a persisted QoS 2 publication; see Decide

	Message // last, so that the fields an acknowledgement needs share a cache line
}

// Remembered is the use by a cache, which keeps a message in the store but bears no part of its size.
const Remembered = 1 << 30

// Sharers returns the number by which the stored size of the message is divided.
func (s *Ref) Sharers() int64 { return int64(max(s.Uses.Load()&^Remembered, 1)) }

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

// Spares holds the free messages of one Batch, by size class, until the Batch is swept. Using the shared pools for
// every message would cost more than copying it (BenchmarkPairs).
type Spares [spareClasses][]*Ref

const (
	spareClasses  = 7 // buffers of up to 8 KiB
	maxSpares     = 1024
	maxSpareBytes = 1 << 20 // per size class
)

// put keeps m and returns true, unless its class is full.
func (l *Spares) put(class int, m *Ref) bool {
	if uint(class) >= spareClasses || len(l[class]) >= min(maxSpares, maxSpareBytes>>(class+minMessageBits)) {
		return false
	}
	l[class] = append(l[class], m)
	return true
}

// get returns a free message of the given size class, or nil.
func (l *Spares) get(class int) *Ref {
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

// NewRef copies m, into a spare message if possible. The caller owns the only reference.
func NewRef(m *Message, from *Spares) *Ref {
	n := len(m.Payload) + len(m.Properties)
	class := messageClass(n)
	s := from.get(class)
	if s == nil && class < messageClasses {
		s, _ = messagePools[class].Get().(*Ref)
		n = 1 << (class + minMessageBits)
	}
	if s == nil {
		s = &Ref{buf: make([]byte, 0, n)}
	}
	s.Message = *m
	s.refs = 1
	end := len(m.Payload)
	s.Payload, s.Properties = s.buf[:end:end], s.buf[end:end+len(m.Properties)]
	copy(s.Payload, m.Payload)
	if len(m.Properties) > 0 {
		copy(s.Properties, m.Properties)
	}
	return s
}

// Assembly is the buffer of a packet that arrived in several reads, while that packet is handled. A large message takes the buffer
// over, which saves a copy. The assembly then holds a reference, because the handler still reads the packet.
type Assembly struct {
	Buf   []byte // from bufpool
	owner *Ref
}

// Adopt returns m as a message that owns the buffer, with a reference for the caller. It returns nil unless the payload of m is the end
// of the buffer, and a copy would take as much memory.
func (a *Assembly) Adopt(m *Message) *Ref {
	n := len(m.Payload)
	class := messageClass(n)
	if a.owner != nil || class >= messageClasses || cap(a.Buf) != 1<<(class+minMessageBits) || &m.Payload[n-1] != &a.Buf[len(a.Buf)-1] {
		return nil
	}
	s, _ := messagePools[class].Get().(*Ref)
	if s == nil {
		s = new(Ref)
	}
	bufpool.Put(s.buf) // in exchange, so that neither pool runs empty
	s.Message, s.buf = *m, a.Buf
	s.Payload, s.Properties = m.Payload[:n:n], bytes.Clone(m.Properties)
	s.refs = 2
	a.owner = s
	return s
}

// Release recycles the buffer, or leaves that to its owner.
func (a *Assembly) Release() {
	if a.owner != nil {
		a.owner.Unref()
	} else {
		bufpool.Put(a.Buf)
	}
}

// Keep copies m into memory of the exact size, for long-term storage. The copy is never pooled.
func Keep(m *Message) *Ref {
	return &Ref{refs: 1, Message: *m.Clone()}
}

// The outcomes of a QoS 2 publication that waits for the store.
const (
	Pending   = iota
	Delivered // it was committed, and a subscriber is receiving it
	Revoked   // its publisher got a rejection, so no subscriber may receive it
)

// Decide sets the outcome if it is still pending, and reports whether s now has that outcome.
func (s *Ref) Decide(outcome uint32) bool {
	return s.Outcome.Load() == outcome || s.Outcome.CompareAndSwap(Pending, outcome) || s.Outcome.Load() == outcome
}

// Memory returns the bytes that the content of s takes, including the unused part of its buffer.
func (s *Ref) Memory() int { return max(s.Size(), cap(s.buf)+len(s.Topic)) }

func (s *Ref) Ref() *Ref {
	atomic.AddInt32(&s.refs, 1)
	return s
}

func (s *Ref) Unref() {
	if class, last := s.dropRef(); last && class < messageClasses {
		messagePools[class].Put(s)
	}
}

// Unref releases a reference to m, and keeps m as a spare if that was the last one.
func (l *Spares) Unref(m *Ref) {
	if class, last := m.dropRef(); last && class < messageClasses && !l.put(class, m) {
		messagePools[class].Put(m)
	}
}

// Size is [Size] for s.
func (s *Ref) Size() int { return Size(&s.Message) }

// Received is [Received] for s.
func (s *Ref) Received() int64 { return Received(&s.Message) }

// ExpiresAt is [ExpiresAt] for s.
func (s *Ref) ExpiresAt() int64 { return ExpiresAt(&s.Message) }

// IsExpired is [IsExpired] for s.
func (s *Ref) IsExpired(now int64) bool { return IsExpired(&s.Message, now) }

// Refs returns the number of references to s.
func (s *Ref) Refs() int32 { return atomic.LoadInt32(&s.refs) }

// dropRef releases a reference. If it was the last one, dropRef also returns the size class of s. The Message fields
// are not cleared until s is reused, because their memory has left the CPU cache by now.
func (s *Ref) dropRef() (class int, last bool) {
	if s.Refs() == 1 && s.buf != nil {
		s.refs = 0
	} else if n := atomic.AddInt32(&s.refs, -1); n > 0 {
		return 0, false
	} else if n < 0 {
		panic("engine: message reference released twice")
	}
	if s.buf == nil {
		return messageClasses, true
	}
	if s.Passed.Load() {
		s.Passed.Store(false)
	}
	if s.Number.Load() != 0 {
		s.Number.Store(0)
		s.StoredAt.Store(0)
		s.EndedAt.Store(0)
		s.Uses.Store(0)
		s.Outcome.Store(Pending)
	}
	return messageClass(cap(s.buf)), true
}

// Prefetch touches up to n of the spares into which messages of the given size will be copied, and returns a sum that the caller must
// keep, so that the compiler does not remove the loads.
func (l *Spares) Prefetch(size, n int) (sum int) {
	class := messageClass(size)
	if class >= spareClasses {
		return 0
	}
	list := l[class]
	if n = min(n, len(list)); n < 2 {
		return 0
	}
	for _, m := range list[len(list)-n:] { // touch one field in each cache line
		sum += int(m.refs) + len(m.Topic) + len(m.From) + int(StateOf(&m.Message).Staged) + int(m.buf[:1][0])
	}
	return sum
}
