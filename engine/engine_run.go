package engine

import (
	"context"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/timerwheel"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
)

// stallLimit is the gap between two ticks above which the process is assumed to have been suspended. Packets that
// clients sent in the meantime may still be unread, so all keep-alive periods restart.
const stallLimit = time.Second

// Run performs the engine's background work until ctx is done, and then returns nil. That work includes timers, $SYS
// topics, large sets of retained messages, and acknowledgements that wait for the store.
func (e *Engine) Run(ctx context.Context) error {
	tick := time.NewTimer(periodic.Until(timerwheel.Tick))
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
			tick.Reset(periodic.Until(timerwheel.Tick))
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

// followCommits reacts to the store's progress. It has its own goroutine, so that timers never delay acknowledgements.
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

// timer is an entry of the timer wheel. It is embedded in its owner.
type timer = timerwheel.Timer[timerOwner]

// A timerOwner is called, with no lock held, when its timer fires. It may set the timer again.
type timerOwner interface {
	fire(b *Batch)
}

// Advance performs the background work that is due at now. Tests and programs with their own main loop call it instead
// of [Engine.Run]. The engine's time never goes backward.
func (e *Engine) Advance(now time.Time) {
	e.stepping.Lock()
	defer e.stepping.Unlock()
	if e.halted.Load() {
		return
	}
	t := max(e.timeline.Instant(now), e.clock.Load())
	e.clock.Store(t)
	e.followWallClock(now)
	e.tickQuorum()
	e.ReportLostConnections()
	due := e.wheel.Advance(t, nil)
	for len(due) > 0 {
		b := e.borrowBatch()
		n := min(len(due), 1000) // flush after this many timers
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
	if e.guest != nil {
		e.tickGuest(t)
	}
	// Without a quorum, the node that adopts the journal would publish them again.
	if !e.quorumLost && e.hold.Load() == nil {
		e.giveDelayed()
		e.runDelayed(t)
	}
	e.tickLinks(t)
	e.tickShares()
	e.tickLosses(t)
	e.releaseCommitted()
	e.sysTick(t)
	e.runPumps(maxPumps)
}

// maxPumps limits the rounds of retained-message delivery in one call of Advance.
const maxPumps = 1000

// pumpList holds the sessions that are ready for more retained messages.
type pumpList struct {
	mu   sync.Mutex
	list []*Session
	wake chan struct{}
}

// needPump asks Run to continue delivering retained messages to s.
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

// runPumps delivers one chunk to each listed session, for at most the given number of rounds. e.stepping is held.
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
