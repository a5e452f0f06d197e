package events

import (
	"cmp"
	"hash/maphash"
	"sync/atomic"
	"time"
)

// tallies counts high-frequency events, such as messages dropped for a slow client. Counting takes no lock, and
// allocates only for the first occurrence. The counts move to the ring every second and before each query.
//
// An event that finds no free slot is not counted. That happens only when thousands of distinct events occur within a
// second, and those show the problem well enough.
type tallies struct {
	seed  maphash.Seed
	table [tallySlots]atomic.Pointer[tally]
}

const (
	tallySlots  = 4096 // a power of two
	tallyProbes = 4    // slots probed for each event
)

// tally is an event with its count since the last flush.
type tally struct {
	event
	reported bool // already added to the ring once; only used by flush
	n        atomic.Int64
	longest  atomic.Int64 // the highest event.took since the last flush
}

// count counts an event of which only kind, code, id, connector, topic, reason, count and took are set. On the first occurrence, fill sets the
// other fields.
func (t *tallies) count(e event, fill func(*event)) {
	h := maphash.String(t.seed, e.id) + maphash.String(t.seed, e.connector) + maphash.String(t.seed, e.topic) + uint64(e.code)
	for try := range uint64(tallyProbes) {
		at := &t.table[(h+try)%tallySlots]
		old := at.Load()
		if old == nil {
			fresh := &tally{event: e}
			fill(&fresh.event)
			fresh.n.Store(max(e.count, 1))
			fresh.longest.Store(int64(e.took))
			if at.CompareAndSwap(nil, fresh) {
				return
			}
			old = at.Load()
		}
		if old != nil && old.id == e.id && old.topic == e.topic && old.kind == e.kind && old.code == e.code && old.reason == e.reason && old.connector == e.connector {
			old.noteTime(e.took)
			old.n.Add(max(e.count, 1))
			return
		}
	}
}

func (c *tally) noteTime(took time.Duration) {
	for old := c.longest.Load(); int64(took) > old && !c.longest.CompareAndSwap(old, int64(took)); {
		old = c.longest.Load()
	}
}

// flush passes each event counted since the last flush to emit. It must not be called concurrently.
func (t *tallies) flush(now int64, emit func(event)) {
	for i := range t.table {
		at := &t.table[i]
		c := at.Load()
		if c == nil {
			continue
		}
		n := c.n.Swap(0)
		if n == 0 { // idle since the last flush: free the slot
			at.Store(nil)
			if n = c.n.Swap(0); n == 0 {
				continue
			}
		}
		e := c.event
		e.count = n
		e.took = cmp.Or(time.Duration(c.longest.Swap(0)), e.took)
		if c.reported {
			e.first, e.at = now, now
		}
		c.reported = true
		emit(e)
	}
}
