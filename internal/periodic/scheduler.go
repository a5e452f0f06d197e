package periodic

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// RestPeriod is how often the polls of a resting node run.
	RestPeriod = time.Minute
	// Linger is how long a node stays awake after the last call of [Scheduler.Wake].
	Linger = 3 * time.Second
)

// A Pace tells a [Scheduler] when a job has to run again.
type Pace uint8

const (
	// Relaxed jobs keep their period while the node is awake. While it rests, they run together, once in RestPeriod.
	Relaxed Pace = iota
	// Steady jobs always keep their period. They notice what can change without any input, such as a revocation.
	Steady
	// Unused jobs belong to a feature that is not in use. They run again after the next call of [Scheduler.Notify].
	Unused
)

// SteadyIf returns Steady if the condition is true, and the other pace if it is not.
func SteadyIf(condition bool, other Pace) Pace {
	if condition {
		return Steady
	}
	return other
}

// The states of a Scheduler.
const (
	stirred int32 = iota // awake, and woken since the last call of Settle
	calm                 // awake
	resting
)

// A Scheduler times the housekeeping of one node with a single timer. Each job runs on its caller's goroutine, so one that blocks
// delays no other. An exact deadline is not a job: its owner sets a timer for it.
//
// The zero value is awake, and stays so unless its owner calls Settle. All methods are safe for concurrent use, and take no lock
// but the Scheduler's own.
type Scheduler struct {
	// OnWake, if set, is called when a rest ends. It must not block.
	OnWake func()

	state atomic.Int32

	mu        sync.Mutex
	calmSince time.Time
	slots     []*slot
	timer     *time.Timer
	changed   chan struct{} // nil while nobody waits
}

// A slot is the next moment of all jobs that have the same period and pace.
type slot struct {
	period time.Duration
	pace   Pace
	at     time.Time
	due    chan struct{}
}

// Run calls job after one period, and from then on as its result says, until ctx ends.
func (s *Scheduler) Run(ctx context.Context, period time.Duration, job func() Pace) {
	for next := s.next(period, Steady); ; {
		select {
		case <-ctx.Done():
			return
		case <-next:
		}
		changed := s.Changed() // first, so that no change during the job is missed
		next = s.NextAt(job(), period, changed)
	}
}

// Next returns a channel that is closed when a Relaxed job with the given period is due. It is for loops that also wait for events.
func (s *Scheduler) Next(period time.Duration) <-chan struct{} { return s.next(period, Relaxed) }

// NextAt is Next for any pace. changed is the result of a call of Changed from before the job has run.
func (s *Scheduler) NextAt(pace Pace, period time.Duration, changed <-chan struct{}) <-chan struct{} {
	if pace == Unused {
		return changed
	}
	return s.next(period, pace)
}

func (s *Scheduler) next(period time.Duration, pace Pace) <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	if i := slices.IndexFunc(s.slots, func(x *slot) bool { return x.period == period && x.pace == pace }); i >= 0 {
		return s.slots[i].due
	}
	x := &slot{period: period, pace: pace, due: make(chan struct{})}
	if pace == Relaxed && s.IsResting() {
		period = max(period, RestPeriod)
	}
	x.at = nextMultiple(time.Now(), period)
	s.slots = append(s.slots, x)
	s.setTimer()
	return x.due
}

// setTimer sets the timer to the earliest slot. s.mu is held.
func (s *Scheduler) setTimer() {
	if len(s.slots) == 0 {
		return
	}
	wait := time.Until(slices.MinFunc(s.slots, func(a, b *slot) int { return a.at.Compare(b.at) }).at)
	if s.timer == nil {
		s.timer = time.AfterFunc(wait, s.release)
	} else {
		s.timer.Reset(wait)
	}
}

// release starts the jobs that are due.
func (s *Scheduler) release() {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	s.slots = slices.DeleteFunc(s.slots, func(x *slot) bool {
		isDue := !x.at.After(now)
		if isDue {
			close(x.due)
		}
		return isDue
	})
	s.setTimer()
}

// Changed returns a channel that the next call of Notify closes.
func (s *Scheduler) Changed() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.changed == nil {
		s.changed = make(chan struct{})
	}
	return s.changed
}

// Notify is Wake for a change that may have put a feature to use. Call it after the change.
func (s *Scheduler) Notify() {
	s.Wake()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.changed != nil {
		close(s.changed)
		s.changed = nil
	}
}

// Wake ends a rest, or postpones the next one. Each Relaxed job then runs within its period, even if the next rest begins earlier.
func (s *Scheduler) Wake() {
	if s.IsStirred() || s.state.Swap(stirred) != resting {
		return
	}
	s.Poll()
	if s.OnWake != nil {
		s.OnWake()
	}
}

// Poll runs each Relaxed job within its period, without ending a rest. It is for a regular reader of what those jobs find.
func (s *Scheduler) Poll() {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	for _, x := range s.slots {
		if at := nextMultiple(now, x.period); at.Before(x.at) {
			x.at = at
		}
	}
	s.setTimer()
}

// Settle begins a rest if Wake has not been called for the time Linger. The owner calls it regularly while the node is awake.
func (s *Scheduler) Settle() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.state.CompareAndSwap(stirred, calm) {
		s.calmSince = time.Now()
	} else if time.Since(s.calmSince) >= Linger {
		s.state.CompareAndSwap(calm, resting)
	}
}

// IsStirred reports whether a call of Wake would have no effect.
func (s *Scheduler) IsStirred() bool { return s.state.Load() == stirred }

// IsResting reports whether the node rests.
func (s *Scheduler) IsResting() bool { return s.state.Load() == resting }
