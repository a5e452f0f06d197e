package engine

import (
	"context"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/timerwheel"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
)

const (
	// stallLimit is the unplanned gap between two ticks above which the process is assumed to have been suspended. Packets
	// that clients sent in the meantime may still be unread, so all keep-alive periods restart.
	stallLimit = time.Second
	// idleTick is the interval between ticks while the engine has nothing to do. Waking the Go scheduler is most of what an
	// idle process costs.
	idleTick = time.Second
)

// Run performs the engine's background work until ctx is done, and then returns nil. That work includes timers, $SYS
// topics, large sets of retained messages, and acknowledgements that wait for the store.
func (e *Engine) Run(ctx context.Context) error {
	tick := time.NewTimer(periodic.Until(timerwheel.Tick))
	defer tick.Stop()
	var wg sync.WaitGroup
	wg.Go(func() { e.followCommits(ctx) })
	defer wg.Wait()
	e.ReportLostConnections()
	for allowedGap := stallLimit; ; {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
			now := e.now()
			if t := e.timeline.At(now); t-e.clock.Load() > int64(allowedGap) {
				e.woke.Store(t)
			}
			allowedGap = stallLimit + e.runTick(tick, now)
		case <-e.dueTimers.wake:
			e.stepping.Lock()
			e.fireTimers(1)
			e.stepping.Unlock()
		case <-e.pumps.wake:
			e.stepping.Lock()
			e.runPumps(1)
			e.stepping.Unlock()
		}
	}
}

// runTick calls advance and sets tick for the next call. It returns idleTick if that call may be postponed, and otherwise 0.
//
// No work waits for a postponed tick: idleTimer is set before Advance and nextDeadline look for work, so they see all that
// was added earlier, and whoever adds work later calls resumeTicks.
func (e *Engine) runTick(tick *time.Timer, now time.Time) time.Duration {
	if e.links.on.Load() || e.replicated.Load() || e.guest != nil { // the state of a cluster is polled
		e.idleTimer.Store(nil)
		tick.Reset(periodic.Until(timerwheel.Tick))
		e.advance(now, 1)
		return 0
	}
	tick.Reset(periodic.Until(idleTick))
	e.idleTimer.Store(tick)
	e.advance(now, 1)
	// The margin of stallLimit ensures that no timer expires during a stall that is too short to be noticed.
	if horizon := e.clock.Load() + int64(idleTick+stallLimit); e.nextDeadline(horizon) < horizon {
		e.resumeTicks()
		return 0
	}
	return idleTick
}

// resumeTicks brings a postponed tick forward, because there may be new work for Advance.
func (e *Engine) resumeTicks() {
	if tick := e.idleTimer.Load(); tick != nil && e.idleTimer.CompareAndSwap(tick, nil) {
		tick.Reset(periodic.Until(timerwheel.Tick))
	}
}

// nextDeadline returns when the next timer, $SYS publication or delayed message is due, or horizon if that is earlier.
func (e *Engine) nextDeadline(horizon int64) int64 {
	e.stepping.Lock()
	defer e.stepping.Unlock()
	next := e.wheel.Next(horizon)
	s := e.settings.Load()
	if s.SysHeartbeat > 0 {
		next = min(next, e.heartbeatDue)
	}
	if s.SysInterval > 0 {
		next = min(next, e.sysDue)
	}
	if at := e.delayed.next.Load(); at > 0 {
		next = min(next, at)
	}
	return next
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

// setTimer schedules t to fire at when, unless it is already scheduled to fire earlier.
func (e *Engine) setTimer(t *timer, when int64) {
	e.wheel.Set(t, when)
	e.resumeTicks()
}

// Advance performs the background work that is due at now. Tests and programs with their own main loop call it instead
// of [Engine.Run]. The engine's time never goes backward.
func (e *Engine) Advance(now time.Time) { e.advance(now, math.MaxInt) }

// advance is Advance with a limit on the rounds of timers.
func (e *Engine) advance(now time.Time, timerRounds int) {
	e.stepping.Lock()
	defer e.stepping.Unlock()
	if e.halted.Load() {
		return
	}
	t := max(e.timeline.At(now), e.clock.Load())
	e.clock.Store(t)
	e.followWallClock(now)
	e.reviewMountpoints()
	e.cluster.tickQuorum()
	e.ReportLostConnections()
	e.dueTimers.list = e.wheel.Advance(t, e.dueTimers.list)
	e.fireTimers(timerRounds)
	if t >= e.sweepDue {
		e.sweepDue = t + sweepInterval
		e.sweeps.Add(1)
		e.retainer.sweepTombstones()
	}
	e.cluster.tickGuest(t)
	e.runDelayed(t)
	e.cluster.tick(t)
	e.tickShares()
	e.space.tick(t)
	e.admission.tick(t)
	e.tickAccessAlarms(t)
	e.readAhead.tick(e, t)
	e.releaseCommitted()
	e.unportable.tick(e, t)
	e.sysTick(t)
	e.runPumps(maxPumps)
}

// timersPerRound is how many timers fire between two flushes. Run does its other work between two rounds.
const timersPerRound = 1000

// dueTimers holds the timers that have expired and not fired yet. The keep-alives of a whole fleet can expire in one
// tick, and publishing its wills takes seconds.
type dueTimers struct {
	list []timerOwner // guarded by Engine.stepping
	wake chan struct{}
}

// fireTimers fires at most the given number of rounds of due timers, and asks Run to continue if some remain. It takes
// each round from the end of the list, so that a burst does not delay the timers of later ticks. e.stepping is held.
func (e *Engine) fireTimers(rounds int) {
	d := &e.dueTimers
	for ; len(d.list) > 0 && !e.halted.Load(); rounds-- {
		if rounds == 0 {
			select {
			case d.wake <- struct{}{}:
			default:
			}
			return
		}
		from := max(len(d.list)-timersPerRound, 0)
		b := e.borrowBatch()
		for _, o := range d.list[from:] {
			o.fire(b)
		}
		b.release()
		d.list = slices.Delete(d.list, from, len(d.list))
	}
	d.list = nil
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
