package engine

import (
	"sync"

	"github.com/lacewing-mqtt/lacewing/engine/internal/bufpool"
)

// output holds the bytes that wait for the carrier of one connection. Connections have one only while something waits.
// It is guarded by Conn.mu.
type output struct {
	bufs   [][]byte // segments in order; the first is cut as it is written
	owners []owner  // of the same length
	head   int      // first segment that is not written
	own    int      // the last segment that is no message: there may be room behind it
	size   int      // bytes
	inline [outputInline]byte
}

// owner says what a segment is part of: a chunk of the pool, a large buffer, a message, or none of these.
type owner struct {
	chunk *chunk
	m     *refMessage
	large []byte
}

type chunk [outputChunk]byte

const (
	outputInline = 2 << 10
	outputChunk  = 16 << 10

	// Payload sizes in bytes from which on outputs refer to a message: to one that is kept anyway, to a copy that
	// serves several receivers, and to a copy that is made for one. A reference costs two more segments, each of them
	// cold memory to the system call that writes it. CPU of the broker, copied over referred (mqload over loopback,
	// medians of 9 to 15 rounds in turn): kept 0.86 at 1 KB, 0.89 to 1.07 at 2 KB, 1.03 to 1.34 from 3 KB on; fan-out
	// of QoS 0 to twenty 0.97 at 2 KB and 1.14 at 4 KB; to one receiver 0.82 at 8 KB and 1.13 at 64 KB.
	referKept    = 2 << 10
	referSeveral = 4 << 10
	referAlone   = 8 << 10
)

var (
	outputPool = sync.Pool{New: func() any { return new(output) }}
	chunkPool  = sync.Pool{New: func() any { return new(chunk) }}
)

func newOutput() *output {
	o := outputPool.Get().(*output)
	o.bufs = append(o.bufs, o.inline[:0])
	o.owners = append(o.owners, owner{})
	return o
}

// reserve gives n contiguous bytes at the end.
func (o *output) reserve(n int) []byte {
	o.size += n
	own := o.own
	if p := o.bufs[own]; cap(p)-len(p) >= n {
		if own == len(o.bufs)-1 {
			o.bufs[own] = p[:len(p)+n]
			return o.bufs[own][len(p):]
		}
		// Behind messages: what comes last in a chunk gives it back.
		w := o.owners[own]
		o.owners[own] = owner{}
		o.add(p[len(p):len(p)+n], w)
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

// add puts a segment at the end. The list forgets what was written when that is most of it: the output of a slow client
// may never become empty.
func (o *output) add(p []byte, w owner) {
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

// write copies p to the end and gives the copy.
func (o *output) write(p []byte) []byte {
	d := o.reserve(len(p))
	copy(d, p)
	return d
}

// refer puts the payload of m at the end without copying it and holds m.
func (o *output) refer(m *refMessage) {
	if len(m.Payload) == 0 {
		return
	}
	n := len(m.Payload)
	o.add(m.Payload[:n:n], owner{m: m.ref()}) // there is no room behind it
	o.size += n
}

// consume drops the first n bytes, which the carrier has taken.
func (o *output) consume(n int) {
	o.size -= n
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

func (o *output) drop(i int) {
	w := o.owners[i]
	o.bufs[i], o.owners[i] = nil, owner{}
	if w.chunk != nil {
		chunkPool.Put(w.chunk)
	}
	if w.m != nil {
		w.m.unref()
	}
	if w.large != nil {
		bufpool.Put(w.large)
	}
}

// free gives everything back to the pools. o must not be used any more.
func (o *output) free() {
	for i := o.head; i < len(o.bufs); i++ {
		o.drop(i)
	}
	if cap(o.bufs) > 1024 {
		return
	}
	o.bufs, o.owners, o.head, o.own, o.size = o.bufs[:0], o.owners[:0], 0, 0, 0
	outputPool.Put(o)
}

// admits reports whether a QoS 0 message of the given size may be added. A client that keeps up gets a message of any
// size, or one above the limit could never be delivered behind a SUBACK. The threshold matches Conn.hasRoom.
func (o *output) admits(size, limit int) bool { return o.size+size <= limit || o.size <= limit/4 }
