// Package packetid provides compact tables that are keyed by MQTT packet identifier.
package packetid

import (
	"iter"
	"math"
	"time"
)

// Table maps packet identifiers to values. It is an open-addressed hash table with Robin Hood probing. Clients
// allocate identifiers sequentially, so collisions are rare (see BenchmarkPairs).
type Table[V any] struct {
	slots []slot[V] // a power of two in length; at most 3/4 full, except at the largest size, which fits every identifier
	n     int
}

type slot[V any] struct {
	id    uint16 // 0 marks a free slot
	value V
}

// distance returns how far the identifier in slot i is from its preferred slot.
func (t *Table[V]) distance(i int) int { return (i - int(t.slots[i].id)) & (len(t.slots) - 1) }

// find returns the slot that holds id, or -1.
func (t *Table[V]) find(id uint16) int {
	if t.n == 0 {
		return -1
	}
	mask := len(t.slots) - 1
	for i, d := int(id)&mask, 0; ; i, d = (i+1)&mask, d+1 {
		switch at := t.slots[i].id; {
		case at == id:
			return i
		case at == 0 || t.distance(i) < d:
			return -1
		}
	}
}

// Get returns the value for id and whether it exists.
func (t *Table[V]) Get(id uint16) (value V, ok bool) {
	if i := t.find(id); i >= 0 {
		return t.slots[i].value, true
	}
	return value, false
}

// Clear removes all entries.
func (t *Table[V]) Clear() {
	clear(t.slots)
	t.n = 0
}

// Put sets the value for id, which must not be 0.
func (t *Table[V]) Put(id uint16, value V) {
	if size := len(t.slots); 4*(t.n+1) > 3*size && size <= math.MaxUint16 {
		old := t.slots
		t.slots, t.n = make([]slot[V], max(8, 2*size)), 0
		for _, x := range old {
			if x.id != 0 {
				t.Put(x.id, x.value)
			}
		}
	}
	mask := len(t.slots) - 1
	x := slot[V]{id, value}
	i := int(id) & mask
	for d := 0; t.slots[i].id != 0; i, d = (i+1)&mask, d+1 {
		if t.slots[i].id == id {
			t.slots[i].value = value
			return
		}
		if there := t.distance(i); there < d {
			t.slots[i], x, d = x, t.slots[i], there
		}
	}
	t.slots[i] = x
	t.n++
}

// removeAt removes the entry in slot i.
func (t *Table[V]) removeAt(i int) {
	mask := len(t.slots) - 1
	for next := (i + 1) & mask; t.slots[next].id != 0 && t.distance(next) > 0; i, next = next, (next+1)&mask {
		t.slots[i] = t.slots[next]
	}
	t.slots[i] = slot[V]{}
	t.n--
}

// AwaitingRel holds the packet identifiers of received QoS 2 messages that await PUBREL, with their arrival times. An
// MQTT 3.x client may have all 65,535 outstanding, so times are rounded up to a tick to fit each entry in eight
// bytes. A nil *AwaitingRel is empty, so sessions without QoS 2 traffic pay only for the pointer (see BenchmarkIdle).
type AwaitingRel struct {
	table Table[awaited]
	since int64  // the base of the arrival times, in Unix nanoseconds
	conn  uint16 // sequence number of the session's current connection
	open  int32  // number of entries received on that connection
}

type awaited struct {
	high, low uint16 // ticks from since to the arrival time, as the halves of an int32
	conn      uint16
}

const tick = int64(time.Second / 8)

// Len returns the number of identifiers.
func (r *AwaitingRel) Len() int {
	if r == nil {
		return 0
	}
	return r.table.n
}

// Here returns the number of identifiers received on the current connection.
func (r *AwaitingRel) Here() int {
	if r == nil {
		return 0
	}
	return int(r.open)
}

// Attach records that the session has a new connection.
func (r *AwaitingRel) Attach() {
	if r != nil {
		r.conn++
		r.open = 0
	}
}

// Has reports whether id awaits PUBREL.
func (r *AwaitingRel) Has(id uint16) bool { return r != nil && r.table.find(id) >= 0 }

// Put adds id with its arrival time in Unix nanoseconds. id must not be 0 or already present. Put returns r, or a new
// AwaitingRel if r is nil.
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

// Remove removes id and reports whether it was present.
func (r *AwaitingRel) Remove(id uint16) bool {
	if r == nil {
		return false
	}
	i := r.table.find(id)
	if i < 0 {
		return false
	}
	if r.table.slots[i].value.conn == r.conn {
		r.open--
	}
	r.table.removeAt(i)
	return true
}

// All iterates over the identifiers and their arrival times in unspecified order. r must not be modified during the
// iteration.
func (r *AwaitingRel) All() iter.Seq2[uint16, int64] {
	return func(yield func(uint16, int64) bool) {
		if r == nil {
			return
		}
		for _, x := range r.table.slots {
			ticks := int32(x.value.high)<<16 | int32(x.value.low)
			if x.id != 0 && !yield(x.id, r.since+int64(ticks)*tick) {
				return
			}
		}
	}
}
