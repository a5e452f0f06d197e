// Package output buffers the bytes that wait to be written to a connection, without copying large payloads.
package output

import (
	"sync"

	"github.com/lacewing-mqtt/lacewing/engine/internal/bufpool"
	"github.com/lacewing-mqtt/lacewing/engine/internal/message"
)

// Buffer buffers the bytes to be written to one connection, as a list of segments for Transport.Write. A connection has
// one only while output is pending. It is guarded by Conn.mu.
type Buffer struct {
	bufs    [][]byte // segments in order; the one at head shrinks as it is written
	owners  []owner  // owners[i] owns the memory of bufs[i]
	head    int      // index of the first segment that is not fully written
	own     int      // index of the last segment that is not a message payload; it may have spare capacity
	size    int      // unwritten bytes
	backlog backlog
	inline  [outputInline]byte
}

// owner identifies what to release once a segment is written: a pooled chunk, a message, a large buffer, or nothing.
type owner struct {
	chunk *chunk
	m     *message.Ref
	large []byte
}

func (w *owner) isNone() bool { return w.chunk == nil && w.m == nil && w.large == nil }

type chunk [outputChunk]byte

const (
	outputInline = 2 << 10
	outputChunk  = 16 << 10
)

var (
	outputPool = sync.Pool{New: func() any { return new(Buffer) }}
	chunkPool  = sync.Pool{New: func() any { return new(chunk) }}
)

func New() *Buffer {
	o := outputPool.Get().(*Buffer)
	o.bufs = append(o.bufs, o.inline[:0])
	o.owners = append(o.owners, owner{})
	return o
}

// Reserve appends n contiguous bytes to the output and returns them for the caller to fill.
func (o *Buffer) Reserve(n int) []byte {
	o.size += n
	own := o.own
	if p := o.bufs[own]; cap(p)-len(p) >= n {
		if own == len(o.bufs)-1 {
			o.bufs[own] = p[:len(p)+n]
			return o.bufs[own][len(p):]
		}
		// Use the rest of the chunk after a referenced payload. The last segment in a chunk owns the chunk.
		w := o.owners[own]
		o.owners[own] = owner{}
		o.add(p[len(p):len(p)+n], w)
	} else if len(o.bufs) == 1 && o.owners[0].isNone() && len(p)+n <= outputChunk {
		// Move the inline bytes into the chunk, because writing one segment is cheaper than writing two. A write in progress
		// can still read them where they were.
		c := chunkPool.Get().(*chunk)
		o.bufs[0], o.owners[0] = c[:copy(c[:], p)+n], owner{chunk: c}
		return o.bufs[0][len(p):]
	} else if n > outputChunk {
		p := bufpool.Get(n)[:n]
		o.add(p, owner{large: p})
	} else {
		c := chunkPool.Get().(*chunk)
		o.add(c[:n], owner{chunk: c})
	}
	o.own = len(o.bufs) - 1
	return o.bufs[o.own]
}

// add appends a segment. It compacts the list when most of it has been written, because the output of a slow client may
// never become empty.
func (o *Buffer) add(p []byte, w owner) {
	if o.head >= 64 && o.head > len(o.bufs)/2 {
		n := copy(o.bufs, o.bufs[o.head:])
		copy(o.owners, o.owners[o.head:])
		clear(o.owners[n:])
		clear(o.bufs[n:])
		o.bufs, o.owners = o.bufs[:n], o.owners[:n]
		o.own, o.head = max(0, o.own-o.head), 0
	}
	o.bufs = append(o.bufs, p)
	o.owners = append(o.owners, w)
}

// Write appends a copy of p and returns the copy.
func (o *Buffer) Write(p []byte) []byte {
	d := o.Reserve(len(p))
	copy(d, p)
	return d
}

// Refer appends the payload of m without copying it, and takes a reference to m.
func (o *Buffer) Refer(m *message.Ref) {
	if len(m.Payload) == 0 {
		return
	}
	n := len(m.Payload)
	o.add(m.Payload[:n:n], owner{m: m.Ref()}) // no spare capacity, so that Reserve cannot write into the message
	o.size += n
}

// Consume discards the first n bytes, which the transport has accepted. They end with a whole packet.
func (o *Buffer) Consume(n int) {
	o.size -= n
	o.backlog = backlog{}
	for o.head < len(o.bufs) {
		p := o.bufs[o.head]
		if n < len(p) {
			o.bufs[o.head] = p[n:]
			return
		}
		n -= len(p)
		if o.head == len(o.bufs)-1 && o.owners[o.head].m == nil && o.size == 0 {
			o.bufs[o.head] = p[len(p):]
			return
		}
		o.drop(o.head)
		o.head++
	}
}

func (o *Buffer) drop(i int) {
	w := o.owners[i]
	o.bufs[i], o.owners[i] = nil, owner{}
	if w.chunk != nil {
		chunkPool.Put(w.chunk)
	}
	if w.m != nil {
		w.m.Unref()
	}
	if w.large != nil {
		bufpool.Put(w.large)
	}
}

// Free returns o and its buffers to their pools. o must not be used afterwards.
func (o *Buffer) Free() {
	for i := o.head; i < len(o.bufs); i++ {
		o.drop(i)
	}
	if cap(o.bufs) > 1024 {
		return
	}
	o.bufs, o.owners, o.head, o.own, o.size = o.bufs[:0], o.owners[:0], 0, 0, 0
	o.backlog = backlog{}
	outputPool.Put(o)
}

// Admits reports whether a QoS 0 message of the given size may be added. A client that is keeping up may receive a
// message of any size; otherwise a retained message above the limit could never follow a SUBACK. The threshold matches
// Conn.hasRoom.
func (o *Buffer) Admits(size, limit int) bool { return o.size+size <= limit || o.size <= limit/4 }

// Pending returns the segments that have not been written.
func (o *Buffer) Pending() [][]byte { return o.bufs[o.head:] }

// Size returns the number of bytes that have not been written.
func (o *Buffer) Size() int { return o.size }
