package engine

import (
	"context"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/timerwheel"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
)

const (
	// stallLimit is the unplanned gap between two ticks above which the process is assumed to have been suspended. Packets
	// that clients sent in the meantime may still be unread, so all keep-alive periods restart.
	stallLimit = time.Second
	// idleTick is the interval between ticks while the engine has nothing to do, but does not rest.
	idleTick = time.Second
	// watchTime is for how long the engine skips no tick before a connection times out. A stall that ends in this time is either
	// noticed, or leaves stallLimit for reading the packets.
	watchTime = 2 * stallLimit
)

// tickPlan says when Run calls advance next.
type tickPlan struct {
	at         atomic.Int64 // the instant of the next tick; math.MaxInt64 while it is being planned
	watchUntil atomic.Int64 // no tick is skipped before this instant; see watchTime
	watchFrom  atomic.Int64 // the instant at which that watch began
	isResumed  atomic.Bool  // the next tick is not postponed, or wake has been signaled
	wake       chan struct{}
}

// Run performs the engine's background work until ctx is done, and then returns nil. That work includes timers, $SYS
// topics, large sets of retained messages, and acknowledgements that wait for the store.
func (e *Engine) Run(ctx context.Context) error {
	tick := time.NewTimer(0)
	defer tick.Stop()
	setTick := func(wait time.Duration) {
		e.ticks.at.Store(e.time() + int64(wait))
		tick.Reset(wait)
	}
	setTick(periodic.Until(timerwheel.Tick))
	var wg sync.WaitGroup
	wg.Go(func() { e.followCommits(ctx) })
	defer wg.Wait()
	e.ReportLostConnections()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
			e.runTick()
			setTick(e.planTick())
		case <-e.ticks.wake:
			if wait := periodic.Until(timerwheel.Tick); e.time()+int64(wait+time.Millisecond) < e.ticks.at.Load() {
				setTick(wait)
			}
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

// runTick notices a stall, and does the work that is due. No work waits for a postponed tick: advance and planTick see all that was
// added before isResumed is cleared, and whoever adds work later calls resumeTicks or tickBy.
func (e *Engine) runTick() {
	now := e.now()
	t, last := e.timeline.At(now), e.clock.Load()
	// While no tick is skipped, a slow tick counts too, because the process may have been suspended during it. The time before the
	// watch began may have been a rest.
	due := e.ticks.at.Load()
	if last < e.ticks.watchUntil.Load() {
		due = min(due, max(last, e.ticks.watchFrom.Load())+int64(timerwheel.Tick))
	}
	if t-due > int64(stallLimit-timerwheel.Tick) {
		e.woke.Store(t)
	}
	e.ticks.isResumed.Store(e.isClustered())
	e.advance(now, 1)
	e.settle()
}

// planTick returns the time until the next tick.
func (e *Engine) planTick() time.Duration {
	e.ticks.at.Store(math.MaxInt64)
	soonest, poll := periodic.Until(timerwheel.Tick), idleTick
	if e.isClustered() || e.clock.Load() < e.ticks.watchUntil.Load() {
		return soonest
	}
	if e.scheduler.IsResting() {
		poll = periodic.RestPeriod
	}
	now := e.time()
	next := e.nextDeadline(now + int64(periodic.Until(poll)))
	if due := e.space.dueAt.Load(); due != 0 {
		next = min(next, max(due, now+int64(idleTick)))
	}
	return max(time.Duration(next-now), soonest)
}

// resumeTicks brings a postponed tick forward, because there may be new work for Advance.
func (e *Engine) resumeTicks() {
	if t := &e.ticks; !t.isResumed.Load() && !t.isResumed.Swap(true) {
		select {
		case t.wake <- struct{}{}:
		default: // a signal is already pending
		}
	}
}

// tickBy is resumeTicks for a new deadline, which nextDeadline already returns.
func (e *Engine) tickBy(deadline int64) {
	if deadline < e.ticks.at.Load() {
		e.resumeTicks()
	}
}

// watchUntil makes the engine skip no tick between now and end.
func (e *Engine) watchUntil(now, end int64) {
	if e.ticks.watchUntil.Load() <= e.clock.Load() {
		e.ticks.watchFrom.Store(now)
	}
	for until := &e.ticks.watchUntil; ; {
		if old := until.Load(); old >= end || until.CompareAndSwap(old, end) {
			break
		}
	}
	e.resumeTicks()
}

// nextDeadline returns when the next timer, $SYS publication or delayed message is due, or horizon if that is earlier.
func (e *Engine) nextDeadline(horizon int64) int64 {
	next := min(e.wheel.Next(horizon), e.sys.nextDeadline(e))
	if at := e.delayed.next.Load(); at > 0 {
		next = min(next, max(at, e.delayed.retryAt.Load()))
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
			e.durable.releaseCommitted(e)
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
	e.tickBy(when)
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
	e.delayed.run(t)
	e.cluster.tick(t)
	e.tickShares()
	e.space.tick(t)
	e.admission.tick(t)
	e.tickAccessAlarms(t)
	e.readAhead.tick(e, t)
	e.durable.releaseCommitted(e)
	e.unportable.tick(e, t)
	e.sys.tick(e, t)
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

// pumpList holds the sessions that are ready for more retained messages. mu is a leaf lock that guards the list. Each addition
// signals wake, so Run misses none.
type pumpList struct {
	mu   sync.Mutex
	list []*Session

	wake chan struct{}
}

// add asks Run to continue delivering retained messages to s.
func (p *pumpList) add(s *Session) {
	p.mu.Lock()
	p.list = append(p.list, s)
	p.mu.Unlock()
	select {
	case p.wake <- struct{}{}:
	default:
	}
}

func (p *pumpList) takeAll() []*Session {
	p.mu.Lock()
	defer p.mu.Unlock()
	list := p.list
	p.list = nil
	return list
}

// runPumps delivers one chunk to each listed session, for at most the given number of rounds. e.stepping is held.
func (e *Engine) runPumps(rounds int) {
	for range rounds {
		list := e.pumps.takeAll()
		if len(list) == 0 {
			return
		}
		b := e.borrowBatch()
		for _, s := range list {
			s.feedDue(b)
			b.Flush()
			b.begin()
		}
		b.release()
	}
}

// retryInterval is the pause before unfinished background work is repeated.
const retryInterval = 200 * time.Millisecond

// A task is background work that one goroutine does at a time. The goroutine exists only while there is work.
//
// mu guards the three flags. A start during a run causes one more run, so no request is lost. mu is not held during the run, and
// only the locks of the workers and the timers are taken under it.
type task struct {
	e     *Engine
	run   func() (unfinished bool) // an unfinished task is repeated after retryInterval
	timer timer                    // ends the pause

	mu             sync.Mutex
	running, again bool
	pausing        bool
}

func (t *task) init(e *Engine, run func() (unfinished bool)) {
	t.e, t.run = e, run
	t.timer.Owner = t
}

// start makes t run once more.
func (t *task) start() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.again = true
	if !t.running && !t.pausing {
		t.running = t.e.workers.start(t.work)
	}
}

func (t *task) isRunning() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.running
}

// work is the goroutine of t.
func (t *task) work() {
	e := t.e
	if restored := e.durable.restored; restored != nil {
		select {
		case <-restored:
		case <-e.ctx.Done():
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for t.again && !t.pausing && e.ctx.Err() == nil {
		t.again = false
		t.mu.Unlock()
		unfinished := t.run()
		t.mu.Lock()
		t.pausing = unfinished
		if unfinished {
			e.setTimer(&t.timer, e.time()+int64(retryInterval))
		}
	}
	t.running = false
}

// fire ends the pause.
func (t *task) fire(*Batch) {
	t.mu.Lock()
	t.pausing = false
	t.mu.Unlock()
	t.start()
}

// workers tracks the goroutines that run blocking or long tasks. mu is a leaf lock that orders start and wait, so no goroutine
// starts once the wait has begun.
type workers struct {
	mu     sync.Mutex
	wg     sync.WaitGroup
	closed bool
}

// start runs f on a new goroutine. It returns false, without running f, once wait has been called.
func (w *workers) start(f func()) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closed {
		return false
	}
	w.wg.Go(func() {
		f()
	})
	return true
}

// wait prevents new tasks and waits for the running ones.
func (w *workers) wait(ctx context.Context) error {
	w.mu.Lock()
	w.closed = true
	w.mu.Unlock()
	done := make(chan struct{})
	go func() {
		w.wg.Wait()
		close(done)
	}()
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// pause sleeps for one polling interval, or until ctx is done.
func pause(ctx context.Context) error {
	periodic.Sleep(ctx, time.Millisecond)
	return ctx.Err()
}

// pollUntil waits until done returns true, and returns false if ctx ends first.
func pollUntil(ctx context.Context, done func() bool) bool {
	for !done() {
		if pause(ctx) != nil {
			return false
		}
	}
	return true
}
