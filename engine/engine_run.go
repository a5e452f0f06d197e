package engine

import (
	"context"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/timerwheel"
)

// stallLimit is the gap between two ticks from which the process is assumed to have been suspended. What clients sent
// meanwhile may not have been read yet, so their keep-alive starts again.
const stallLimit = time.Second

// Run does the housekeeping (clock, timers, $SYS topics, paced deliveries) until ctx ends, and returns nil then.
func (e *Engine) Run(ctx context.Context) error {
	tick := time.NewTicker(timerwheel.Tick)
	defer tick.Stop()
	var wg sync.WaitGroup
	wg.Go(func() { e.followCommits(ctx) })
	defer wg.Wait()
	e.ReportLostConnections()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
			now := e.now()
			if t := e.timeline.Instant(now); t-e.clock.Load() > int64(stallLimit) {
				e.woke.Store(t)
			}
			e.Advance(now)
		case <-e.pumps.wake:
			e.stepping.Lock()
			e.runPumps(1)
			e.stepping.Unlock()
		}
	}
}

// followCommits follows the store on a goroutine of its own: acknowledgements wait for nothing but the disk.
func (e *Engine) followCommits(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-e.durable.progress:
			e.releaseCommitted()
			e.storeAlarm()
		}
	}
}

// timer is an entry of the wheel, embedded in what it belongs to.
type timer = timerwheel.Timer[timerOwner]

// timerOwner is called without locks when its timer fires. It may set the timer again.
type timerOwner interface {
	fire(b *Batch)
}

// Advance does the housekeeping that is due at now, once: for tests and for programs that have a loop of their own.
// Time does not go back.
func (e *Engine) Advance(now time.Time) {
	e.stepping.Lock()
	defer e.stepping.Unlock()
	t := max(e.timeline.Instant(now), e.clock.Load())
	e.clock.Store(t)
	e.followWallClock(now)
	e.ReportLostConnections()
	due := e.wheel.Advance(t, nil)
	for len(due) > 0 {
		b := e.borrowBatch()
		n := min(len(due), 1000) // flush now and then
		for _, o := range due[:n] {
			o.fire(b)
		}
		due = due[n:]
		b.release()
	}
	if t >= e.sweepDue {
		e.sweepDue = t + sweepInterval
		e.sweeps.Add(1)
		e.sweepTombstones()
	}
	e.giveDelayed()
	e.runDelayed(t)
	e.tickLinks(t)
	e.tickLosses(t)
	e.releaseCommitted()
	e.sysTick(t)
	e.runPumps(maxPumps)
}

// maxPumps bounds the chunks of retained messages of one Advance.
const maxPumps = 1000

// pumpList is the sessions that can take more retained messages.
type pumpList struct {
	mu   sync.Mutex
	list []*Session
	wake chan struct{}
}

// needPump has Run go on with the retained messages of s.
func (e *Engine) needPump(s *Session) {
	p := &e.pumps
	p.mu.Lock()
	p.list = append(p.list, s)
	p.mu.Unlock()
	select {
	case p.wake <- struct{}{}:
	default:
	}
}

// runPumps gives each session of the list one chunk, for as many rounds. e.stepping is held.
func (e *Engine) runPumps(rounds int) {
	for range rounds {
		e.pumps.mu.Lock()
		list := e.pumps.list
		e.pumps.list = nil
		e.pumps.mu.Unlock()
		if len(list) == 0 {
			return
		}
		b := e.borrowBatch()
		for _, s := range list {
			e.feedDue(b, s)
			b.Flush()
			b.begin()
		}
		b.release()
	}
}
