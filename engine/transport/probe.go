package transport

import (
	"sync/atomic"
	"time"
)

// Probe gives every event loop an empty task, and returns a function that reports whether all of them have run it. A
// loop that never does is stuck, for example in a hook that blocks. Neither call waits. A driver that is closed or has
// no event loops answers at once.
func (d *Driver) Probe() (answered func() bool) {
	pending := new(atomic.Int64)
	if d.loops != nil {
		d.loops.probe(pending)
	}
	return func() bool { return pending.Load() == 0 }
}

// BusyFor returns the longest time for which an event loop has been running without a pause. It does not wake the loops.
func (d *Driver) BusyFor() time.Duration {
	if d.loops == nil {
		return 0
	}
	return d.loops.busyFor()
}
