package transport

import (
	"sync/atomic"
	"time"
)

// probe increments pending once per loop, and has each loop decrement it.
func (ls *loops) probe(pending *atomic.Int64) {
	for _, l := range ls.all {
		pending.Add(1)
		if !l.do(func() { pending.Add(-1) }) {
			pending.Add(-1) // the loop is shutting down
		}
	}
}

func (ls *loops) busyFor() (longest time.Duration) {
	for _, l := range ls.all {
		if since := l.busySince.Load(); since != 0 {
			longest = max(longest, time.Since(ls.origin)-time.Duration(since))
		}
	}
	return longest
}
