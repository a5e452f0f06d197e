// Package packetid has tables by packet identifier.
package packetid

import (
	"iter"
	"math"
	"time"
)

// Table has a value for each of some packet identifiers: a hash table with open addressing, in which those with the
// same place stand by the place they belong to (Robin Hood hashing). Clients count their identifiers up, so nearly each
// has its place to itself (BenchmarkPairs).
type Table[V any] struct {
	places []place[V] // a power of two; the largest has a place for each identifier, in others a quarter is free
	n      int
}

type place[V any] struct {
	id    uint16 // 0: the place is free
	value V
}

// away is how far behind its place the identifier at i stands.
func (t *Table[V]) away(i int) int { return (i - int(t.places[i].id)) & (len(t.places) - 1) }

// find gives where id stands, or -1.
func (t *Table[V]) find(id uint16) int {
	if t.n == 0 {
		return -1
	}
	mask := len(t.places) - 1
	for i, d := int(id)&mask, 0; ; i, d = (i+1)&mask, d+1 {
		switch at := t.places[i].id; {
		case at == id:
			return i
		case at == 0 || t.away(i) < d:
			return -1
		}
	}
}

// Get gives the value of id, and whether there is one.
func (t *Table[V]) Get(id uint16) (value V, ok bool) {
	if i := t.find(id); i >= 0 {
		return t.places[i].value, true
	}
	return value, false
}

// Clear takes out all.
func (t *Table[V]) Clear() {
	clear(t.places)
	t.n = 0
}

// Put adds id, which is not 0, or changes its value.
func (t *Table[V]) Put(id uint16, value V) {
	if size := len(t.places); 4*(t.n+1) > 3*size && size <= math.MaxUint16 {
		old := t.places
		t.places, t.n = make([]place[V], max(8, 2*size)), 0
		for _, x := range old {
			if x.id != 0 {
				t.Put(x.id, x.value)
			}
		}
	}
	mask := len(t.places) - 1
	x := place[V]{id, value}
	i := int(id) & mask
	for d := 0; t.places[i].id != 0; i, d = (i+1)&mask, d+1 {
		if t.places[i].id == id {
			t.places[i].value = value
			return
		}
		if there := t.away(i); there < d {
			t.places[i], x, d = x, t.places[i], there
		}
	}
	t.places[i] = x
	t.n++
}

// removeAt takes out what stands at i.
func (t *Table[V]) removeAt(i int) {
	mask := len(t.places) - 1
	for next := (i + 1) & mask; t.places[next].id != 0 && t.away(next) > 0; i, next = next, (next+1)&mask {
		t.places[i] = t.places[next]
	}
	t.places[i] = place[V]{}
	t.n--
}

// AwaitingRel is the packet identifiers of QoS 2 publications that wait for PUBREL, and when each came. A client of 3.x
// may have all 65535 open, so each takes eight bytes: the time is rounded up to tick. nil is empty, so that other
// sessions have no more than a pointer (BenchmarkIdle).
type AwaitingRel struct {
	table Table[awaited]
	since int64  // what the times count from, ns since the epoch
	conn  uint16 // the connection of the session, counted
	open  int32  // those that came on it
}

type awaited struct {
	high, low uint16 // ticks between since and its time, an int32
	conn      uint16
}

const tick = int64(time.Second / 8)

// Len is how many there are.
func (r *AwaitingRel) Len() int {
	if r == nil {
		return 0
	}
	return r.table.n
}

// Here is how many came on the present connection.
func (r *AwaitingRel) Here() int {
	if r == nil {
		return 0
	}
	return int(r.open)
}

// Attach begins another connection.
func (r *AwaitingRel) Attach() {
	if r != nil {
		r.conn++
		r.open = 0
	}
}

// Has reports whether id is one of them.
func (r *AwaitingRel) Has(id uint16) bool { return r != nil && r.table.find(id) >= 0 }

// Put adds id, which is not 0 and not in r, and when it came, ns since the epoch. It gives r, made if it was nil.
func (r *AwaitingRel) Put(id uint16, at int64) *AwaitingRel {
	if r == nil {
		r = &AwaitingRel{}
	}
	if r.table.n == 0 {
		r.since = at
	}
	after := at - r.since
	ticks := after / tick
	if after > ticks*tick {
		ticks++
	}
	ticks = min(max(ticks, math.MinInt32), math.MaxInt32)
	r.table.Put(id, awaited{uint16(ticks >> 16), uint16(ticks), r.conn})
	r.open++
	return r
}

// Remove takes id out and reports whether it was there.
func (r *AwaitingRel) Remove(id uint16) bool {
	if r == nil {
		return false
	}
	i := r.table.find(id)
	if i < 0 {
		return false
	}
	if r.table.places[i].value.conn == r.conn {
		r.open--
	}
	r.table.removeAt(i)
	return true
}

// All gives the identifiers and when they came, in no order. r must not change meanwhile.
func (r *AwaitingRel) All() iter.Seq2[uint16, int64] {
	return func(yield func(uint16, int64) bool) {
		if r == nil {
			return
		}
		for _, x := range r.table.places {
			ticks := int32(x.value.high)<<16 | int32(x.value.low)
			if x.id != 0 && !yield(x.id, r.since+int64(ticks)*tick) {
				return
			}
		}
	}
}
