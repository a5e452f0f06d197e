package engine

import (
	"container/heap"
	"math"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/message"
	"github.com/lacewing-mqtt/lacewing/engine/internal/queue"
	"github.com/lacewing-mqtt/lacewing/engine/internal/retained"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
)

// Every int64 time in the engine's memory is an instant on Engine.timeline, which follows the monotonic clock, so
// setting the system clock moves no deadline. Times are converted to wall time when they are displayed, persisted or
// sent to another node. Three values are wall times throughout: Message.At, Session.createdAt and the timestamps of
// retained messages.

// minStep is the smallest step of the wall clock that is logged and makes the engine persist its deadlines again.
const minStep = 5 * time.Second

// time returns the current instant. It reads the clock, because Run may be late on a busy machine, and a deadline
// computed from its last tick would expire early.
func (e *Engine) time() int64 {
	if e.customNow {
		return max(e.clock.Load(), e.timeline.At(e.now()))
	}
	return max(e.clock.Load(), e.timeline.Now())
}

// ClusterTime converts a result of [time.Now] to the time that the engine shows and persists; see Options.ClockCorrection.
func (e *Engine) ClusterTime(system time.Time) time.Time {
	if correction := e.clockCorrection(system); correction != 0 {
		return system.Round(0).Add(correction)
	}
	return system
}

// wall returns the time of the current round as a Unix time in nanoseconds.
func (b *Batch) wall() int64 { return b.now + b.e.timeline.Skew() }

// setReceived records that the broker received m in the current round.
func (b *Batch) setReceived(m *Message) {
	m.At = b.at
	message.SetSkew(m, b.skew)
}

// adoptReceived is setReceived for a message that a caller supplies, which may have its own At.
func (b *Batch) adoptReceived(m *Message) {
	if m.At.IsZero() {
		b.setReceived(m)
	} else {
		message.SetSkew(m, b.e.timeline.Skew())
	}
}

// onCurrentClock returns m, or a shallow copy whose At is corrected for the clock steps since m was received. The store
// and other nodes know only At, and derive the message's age from it.
func (e *Engine) onCurrentClock(m *Message) *Message {
	if state := message.StateOf(m); state.Skew == e.timeline.Skew() || (state.Restored != nil && keepsTime(m)) {
		return m
	}
	return e.withCurrentAge(m)
}

// withCurrentAge returns a shallow copy of m whose At gives the age that the engine assumes for it.
func (e *Engine) withCurrentAge(m *Message) *Message {
	corrected, skew := *m, e.timeline.Skew()
	corrected.At = time.Unix(0, message.Received(m)+skew)
	message.SetSkew(&corrected, skew)
	return &corrected
}

// restoredDeadline converts the wall time at which a period of the given length ends, as an earlier process recorded
// it. The period starts again if its beginning is implausible, as after a boot with an unset clock.
func (b *Batch) restoredDeadline(wall int64, period time.Duration) int64 {
	if wall == 0 {
		return 0
	}
	return b.e.timeline.Past(wall-int64(period), b.now) + int64(period)
}

// followWallClock detects a step of the wall clock. e.stepping is held.
func (e *Engine) followWallClock(now time.Time) {
	correctsStart := e.timeline.IsDoubted() && !e.clockInDoubt() // first, so that the correction is not older than this answer
	e.timeline.Observe(now, e.clockCorrection(now))
	step := time.Duration(e.timeline.Skew() - e.persistedSkew)
	switch {
	case correctsStart:
		e.timeline.Confirm(e.clockAdvance())
	case step.Abs() < minStep:
		return
	case !e.clockWasSet && e.timeline.CorrectStart(e.clock.Load()):
		correctsStart = true
		e.log.Warn("system clock changed; the step counts as downtime for restored sessions and messages", "step", step.Round(time.Second))
	default:
		e.log.Warn("system clock changed; timers and expiry intervals are not affected", "step", step.Round(time.Second))
	}
	e.persistedSkew += int64(step)
	e.reportUnsetClock()
	e.scheduler.Notify() // deadlines at a fixed date have moved
	e.workers.start(func() {
		if correctsStart {
			e.ageRestored()
		}
		e.applyClockStep()
	})
}

// applyClockStep updates everything that is tied to wall time: logins that expire at a fixed date, and the persisted
// deadlines and pages, which a restart would otherwise read against the wrong clock.
func (e *Engine) applyClockStep() {
	var before Position
	store := e.durable.store
	if store != nil {
		before = store.Staged()
	}
	for from := ""; e.ctx.Err() == nil; {
		some := e.sessions.chunkFrom(from)
		if len(some) == 0 {
			break
		}
		from = some[len(some)-1].clientID + "\x00"
		b := e.borrowBatch()
		for _, s := range some {
			if c := s.conn.Load(); c != nil {
				c.recheckLease(b)
			}
			s.update(b, func(q recordEdit) { q.persistDeadlines(before) })
		}
		b.release()
	}
	if e.pager.store != nil {
		e.pager.restage(before)
	}
	if store != nil && e.rewriteRetained(before, func(r *retained.Entry) bool { return r.Expiry != nil }) {
		b := e.borrowBatch()
		e.delayed.rewrite(b, before)
		b.release()
	}
}

// Clock is a simulated clock for tests, including those of programs that embed the engine. Set Options.Now to its Now
// method, and call [Clock.Pass] instead of [Engine.Run]. Long periods pass fastest when Settings.SysInterval and
// Settings.SysHeartbeat are 0.
type Clock struct{ now atomic.Int64 }

// NewClock returns a clock that is set to t.
func NewClock(t time.Time) *Clock {
	c := &Clock{}
	c.now.Store(t.UnixNano())
	return c
}

// Now returns the clock's time.
func (c *Clock) Now() time.Time { return time.Unix(0, c.now.Load()).UTC() }

// Pass advances the clock by d. It runs all work of e that becomes due, each item within a second of its deadline.
func (c *Clock) Pass(e *Engine, d time.Duration) {
	for d > 0 {
		step := min(d, max(e.idleTime(c.now.Load()), time.Second))
		e.Advance(time.Unix(0, c.now.Add(int64(step))))
		d -= step
	}
}

// idleTime returns how long Advance has nothing to do after now, at most one minute.
func (e *Engine) idleTime(now int64) time.Duration {
	if e.durable.store != nil || e.links.on.Load() { // the store and the links need every tick
		return 0
	}
	return time.Duration(e.nextDeadline(now+int64(time.Minute)) - now)
}

// A machine without a real-time clock starts with a time in the past, so the restore underestimates the downtime. What it has
// restored therefore remembers its stored wall time, and becomes older once the clock is set. Messages do so by themselves
// (message.Received). The code below corrects the deadlines. It only brings them forward, and repeating it changes nothing.

// keepsTime reports whether the At of a restored message stays as it was stored: because its true age is still unknown, or because
// it is history from which no expiry counts.
func keepsTime(m *Message) bool {
	return (message.FlagsOf(m).History && !m.HasExpiry) || message.StateOf(m).Restored.IsAgeUnknown(m.At.UnixNano())
}

// reportUnsetClock raises or clears the alarm about a clock that has started in 1970.
func (e *Engine) reportUnsetClock() {
	if e.timeline.IsStartUnset() {
		e.alarms.Update(alarm.ClockUnset.New("Until the clock is set, the downtime does not count toward expiry intervals, " +
			"and the validity of certificates and tokens is misjudged. Check the time synchronization."))
	} else {
		e.alarms.Clear(alarm.ClockUnset.ID())
	}
}

// ageRestored applies the corrected time of the start to everything that was restored.
func (e *Engine) ageRestored() {
	for some := e.sessions.chunkFrom(""); len(some) > 0 && e.ctx.Err() == nil; some = e.sessions.chunkFrom(some[len(some)-1].clientID + "\x00") {
		for _, s := range some {
			e.sessions.updateExclusively(nil, s, recordEdit.ageRestored)
		}
	}
	e.retainer.ageRestored()
	e.delayed.ageRestored()
	e.resumeTicks()
}

// ageSlot makes a queued delivery as old as its restored message.
func ageSlot(p *slot) {
	if message.StateOf(&p.Msg.Message).Restored != nil && p.Flags&queue.Retain == 0 {
		p.At = min(p.At, p.Msg.Received())
	}
}

// recallPeriod returns the end of a period that an earlier process began at the wall time since, if that is before deadline.
func (e *Engine) recallPeriod(since int64, seconds uint32, deadline int64) int64 {
	if began := e.timeline.Recall(since, math.MaxInt64); began < deadline {
		return min(deadline, began+int64(seconds)*int64(time.Second))
	}
	return deadline
}

func (r *retainer) ageRestored() {
	o := r.options.Load()
	for found := range r.table.Chunks {
		for _, n := range found {
			if n.Expiry == nil || message.StateOf(&n.Msg.Message).Restored == nil {
				continue
			}
			at := n.Msg.ExpiresAt()
			if at == 0 && o != nil && o.Expiry > 0 {
				at = n.Msg.Received() + int64(o.Expiry)
			}
			r.table.Locked(n.Key(), func(current *retained.Entry) {
				if current == n && at != 0 && at < n.Expiry.At.Load() {
					n.Expiry.At.Store(at)
					n.Expiry.Timer.Start()
				}
			})
		}
	}
}

func (d *delayed) ageRestored() {
	d.mu.Lock()
	defer d.mu.Unlock()
	for i := range d.waiting {
		d.waiting[i].due = d.waiting[i].currentDue()
	}
	heap.Init(&d.waiting)
	d.updateNext()
}

// currentDue returns x.due, which follows the age of a restored message.
func (x delayedMessage) currentDue() int64 {
	if x.restoredDelay == 0 {
		return x.due
	}
	return x.m.Received() + x.restoredDelay
}
