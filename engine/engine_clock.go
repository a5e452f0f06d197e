package engine

import (
	"sync/atomic"
	"time"
)

// Clock is a clock for tests, of programs that embed the engine too: it stands still until Pass. Its Now belongs into
// Options, and nobody calls Run. A day takes about a millisecond, if Settings.SysInterval and SysHeartbeat are 0.
type Clock struct{ now atomic.Int64 }

// NewClock makes a clock that shows t.
func NewClock(t time.Time) *Clock {
	c := &Clock{}
	c.now.Store(t.UnixNano())
	return c
}

// Now is what the clock shows.
func (c *Clock) Now() time.Time { return time.Unix(0, c.now.Load()).UTC() }

// Pass lets time go by. When it returns, e has done all that was due meanwhile, each thing within a second of its time.
func (c *Clock) Pass(e *Engine, d time.Duration) {
	for d > 0 {
		step := min(d, max(e.idleTime(c.now.Load()), time.Second))
		e.Advance(time.Unix(0, c.now.Add(int64(step))))
		d -= step
	}
}

// idleTime is for how long from now on Advance has nothing to do, a minute at most.
func (e *Engine) idleTime(now int64) time.Duration {
	e.stepping.Lock()
	defer e.stepping.Unlock()
	if e.durable.store != nil || e.links.on.Load() { // they are looked after each time
		return 0
	}
	next := e.wheel.Next(now + int64(time.Minute))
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
	return time.Duration(next - now)
}
