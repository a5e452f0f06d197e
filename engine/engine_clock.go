package engine

import (
	"sync/atomic"
	"time"
)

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
