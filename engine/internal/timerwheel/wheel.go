// Package timerwheel implements a hierarchical timing wheel, for large numbers of timers that rarely fire.
package timerwheel

import (
	"sync"
	"time"
)

// Wheel is a set of timers, stored in rings of slots, each ring 64 times coarser than the previous one. Set and Stop
// take constant time. Timers fire up to one tick late, in unspecified order. O is the type of a timer's owner. All
// times are in Unix nanoseconds.
type Wheel[O any] struct {
	mu    sync.Mutex
	now   int64 // the tick up to which timers have fired
	slots [levels][slots]*Timer[O]
}

// Tick is the resolution of a wheel.
const Tick = 100 * time.Millisecond

const (
	bits   = 6
	slots  = 1 << bits
	levels = 5 // 100 ms * 64^5 is 3.4 years; later timers are rescheduled when reached
)

// Timer is an entry in a wheel. It is normally embedded in its owner.
type Timer[O any] struct {
	next, prev *Timer[O] // guarded by Wheel.mu
	slot       **Timer[O]
	when       int64 // in ticks
	Owner      O     // must be set before Wheel.Set
}

// Begin sets the current time of an empty wheel.
func (w *Wheel[O]) Begin(now int64) { w.now = now / int64(Tick) }

// tickOf returns the first tick at or after t.
func tickOf(t int64) int64 { return (t + int64(Tick) - 1) / int64(Tick) }

// Set schedules t to fire at when, unless it is already scheduled to fire earlier.
func (w *Wheel[O]) Set(t *Timer[O], when int64) {
	tick := tickOf(when)
	w.mu.Lock()
	if t.slot == nil || tick < t.when {
		if t.slot != nil {
			t.unlink()
		}
		t.when = tick
		w.link(t)
	}
	w.mu.Unlock()
}

// Stop cancels t.
func (w *Wheel[O]) Stop(t *Timer[O]) {
	w.mu.Lock()
	if t.slot != nil {
		t.unlink()
	}
	w.mu.Unlock()
}

// link inserts t into the slot for its time. w.mu is held.
func (w *Wheel[O]) link(t *Timer[O]) {
	at := max(t.when, w.now+1)
	level := 0
	for d := at - w.now; level < levels-1 && d >= 1<<(bits*(level+1)); {
		level++
	}
	if top := w.now + 1<<(bits*levels) - 1; at > top {
		at = top
	}
	s := &w.slots[level][at>>(bits*level)&(slots-1)]
	t.slot, t.prev, t.next = s, nil, *s
	if t.next != nil {
		t.next.prev = t
	}
	*s = t
}

// unlink removes t from its slot. w.mu is held.
func (t *Timer[O]) unlink() {
	if t.prev != nil {
		t.prev.next = t.next
	} else {
		*t.slot = t.next
	}
	if t.next != nil {
		t.next.prev = t.prev
	}
	t.next, t.prev, t.slot = nil, nil, nil
}

// Next returns the earliest time at which Advance has work to do, but no later than most. The work is either firing a
// timer or moving it to a finer ring.
func (w *Wheel[O]) Next(most int64) int64 {
	tick := tickOf(most)
	w.mu.Lock()
	defer w.mu.Unlock()
	for l := range levels {
		turn := w.now >> (bits * l) // the current position of this ring
		for i := turn + 1; i <= turn+slots && i<<(bits*l) < tick; i++ {
			if w.slots[l][i&(slots-1)] != nil {
				tick = i << (bits * l)
			}
		}
	}
	return min(most, tick*int64(Tick))
}

// Advance moves the wheel forward to now and appends the owners of the expired timers to due.
func (w *Wheel[O]) Advance(now int64, due []O) []O {
	target := now / int64(Tick)
	w.mu.Lock()
	defer w.mu.Unlock()
	if target-w.now > 1<<(bits*2) { // after a long gap, scan every timer once instead of stepping through each tick
		w.now = target
		var later []*Timer[O]
		for l := range w.slots {
			for i := range w.slots[l] {
				list := w.slots[l][i]
				w.slots[l][i] = nil
				for t := list; t != nil; {
					next := t.next
					t.next, t.prev, t.slot = nil, nil, nil
					if t.when <= target {
						due = append(due, t.Owner)
					} else {
						later = append(later, t)
					}
					t = next
				}
			}
		}
		for _, t := range later {
			w.link(t)
		}
		return due
	}
	for w.now < target {
		w.now++
		for l := 1; l < levels && w.now&(1<<(bits*l)-1) == 0; l++ {
			s := &w.slots[l][w.now>>(bits*l)&(slots-1)]
			list := *s
			*s = nil
			for t := list; t != nil; {
				next := t.next
				t.next, t.prev, t.slot = nil, nil, nil
				if t.when <= w.now {
					due = append(due, t.Owner)
				} else {
					w.link(t)
				}
				t = next
			}
		}
		s := &w.slots[0][w.now&(slots-1)]
		for t := *s; t != nil; {
			next := t.next
			t.unlink()
			if t.when <= w.now {
				due = append(due, t.Owner)
			} else {
				w.link(t)
			}
			t = next
		}
	}
	return due
}
