// Package timerwheel keeps many timers that mostly never fire.
package timerwheel

import (
	"sync"
	"time"
)

// Wheel is rings of slots, each ring 64 times as coarse as the one before. Setting and stopping cost the same at any
// number of timers. They fire at their tick or up to one tick late, in no order. O is what a timer belongs to.
type Wheel[O any] struct {
	mu    sync.Mutex
	now   int64 // the tick up to which timers have fired
	slots [levels][slots]*Timer[O]
}

// Tick is how exact a wheel is.
const Tick = 100 * time.Millisecond

const (
	bits   = 6
	slots  = 1 << bits
	levels = 5 // 100 ms * 64^5: 3.4 years; later ones go round again
)

// Timer is an entry of a wheel, embedded in what it belongs to.
type Timer[O any] struct {
	next, prev *Timer[O] // guarded by Wheel.mu
	slot       **Timer[O]
	when       int64 // tick
	Owner      O     // set before the timer is
}

// Begin sets the time of a wheel without timers, ns since the epoch.
func (w *Wheel[O]) Begin(now int64) { w.now = now / int64(Tick) }

// tickOf is the first tick at or after t, ns since the epoch.
func tickOf(t int64) int64 { return (t + int64(Tick) - 1) / int64(Tick) }

// Set makes t fire at when, ns since the epoch, or leaves it if it fires earlier anyway.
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

// Stop takes t out.
func (w *Wheel[O]) Stop(t *Timer[O]) {
	w.mu.Lock()
	if t.slot != nil {
		t.unlink()
	}
	w.mu.Unlock()
}

// link puts t where it belongs; w.mu is held.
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

// unlink takes t out of its slot; w.mu is held.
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

// Next is when the wheel has something to do, ns since the epoch: a timer fires then, or it is seen that it fires
// later. most is the latest answer.
func (w *Wheel[O]) Next(most int64) int64 {
	tick := tickOf(most)
	w.mu.Lock()
	defer w.mu.Unlock()
	for l := range levels {
		turn := w.now >> (bits * l) // of this ring
		for i := turn + 1; i <= turn+slots && i<<(bits*l) < tick; i++ {
			if w.slots[l][i&(slots-1)] != nil {
				tick = i << (bits * l)
			}
		}
	}
	return min(most, tick*int64(Tick))
}

// Advance moves the wheel to now, ns since the epoch, and appends the owners of the timers that are due to due.
func (w *Wheel[O]) Advance(now int64, due []O) []O {
	target := now / int64(Tick)
	w.mu.Lock()
	defer w.mu.Unlock()
	if target-w.now > 1<<(bits*2) { // a jump: look at everything once instead of turning tick by tick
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
