package diagnosis

import (
	"hash/maphash"
	"sync/atomic"
)

// tallies count what may happen a million times a second, such as messages that a slow client does not get: without a lock, and without memory for
// what has been seen already. What they have goes into the ring every second, and before somebody looks.
//
// Who finds no place is not counted: thousands have lost messages in that second then, and the others say it all.
type tallies struct {
	seed  maphash.Seed
	table [tallyPlaces]atomic.Pointer[tally]
}

const (
	tallyPlaces = 4096 // a power of two
	tallyTries  = 4    // places that one may have
)

// tally is an event with how often it came since somebody looked.
type tally struct {
	event
	told bool // it was in the ring before; used by who empties the tallies only
	n    atomic.Int64
}

// count counts an event of which only kind, code, id, topic and reason are set; what else there is to it fill says once.
func (t *tallies) count(e event, fill func(*event)) {
	h := maphash.String(t.seed, e.id) + maphash.String(t.seed, e.topic) + uint64(e.code)
	for try := range uint64(tallyTries) {
		at := &t.table[(h+try)%tallyPlaces]
		old := at.Load()
		if old == nil {
			fresh := &tally{event: e}
			fill(&fresh.event)
			fresh.n.Store(1)
			if at.CompareAndSwap(nil, fresh) {
				return
			}
			old = at.Load()
		}
		if old != nil && old.id == e.id && old.topic == e.topic && old.kind == e.kind && old.code == e.code && old.reason == e.reason {
			old.n.Add(1)
			return
		}
	}
}

// empty gives what was counted since the last time. One at a time may call it.
func (t *tallies) empty(now int64, give func(event)) {
	for i := range t.table {
		at := &t.table[i]
		c := at.Load()
		if c == nil {
			continue
		}
		n := c.n.Swap(0)
		if n == 0 { // not since the last time: others may have the place
			at.Store(nil)
			if n = c.n.Swap(0); n == 0 {
				continue
			}
		}
		e := c.event
		e.count = n
		if c.told {
			e.first, e.at = now, now
		}
		c.told = true
		give(e)
	}
}
