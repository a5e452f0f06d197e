// Package steady provides a timeline that is not affected when somebody sets the system clock.
//
// An instant is an int64 of nanoseconds. The timeline starts at the Unix time of its creation and advances with the
// monotonic clock, so instants equal Unix times until the wall clock is stepped. Compute deadlines and durations on
// instants. Convert to wall time only for display, storage and other machines.
package steady

import (
	"sync/atomic"
	"time"
)

// tolerance is the smallest step that a Clock follows. The wall clock and the monotonic clock are read one after the
// other, so they always appear to differ a little.
const tolerance = 50 * time.Millisecond

// maxAge is the greatest age at which a recorded wall time is believed. An older one was most likely written before
// the clock had been set.
const maxAge = 10 * 365 * 24 * time.Hour

// A Clock maps between instants and wall time. Its methods may be called concurrently, except Start.
type Clock struct {
	start  time.Time
	origin int64 // start as a Unix time
	skew   atomic.Int64
}

// Start begins the timeline at now.
func (c *Clock) Start(now time.Time) { c.start, c.origin = now, now.UnixNano() }

// Now returns the current instant. It is cheaper than [time.Now].
func (c *Clock) Now() int64 { return c.origin + int64(time.Since(c.start)) }

// Instant returns the instant of t, by its monotonic reading if it has one.
func (c *Clock) Instant(t time.Time) int64 {
	if t == t.Round(0) {
		return c.FromWall(t.UnixNano())
	}
	return c.origin + int64(t.Sub(c.start))
}

// Observe compares the two readings in now, a result of [time.Now], and returns by how much the wall clock was stepped
// since the previous call. Conversions follow a step only once it has been observed.
func (c *Clock) Observe(now time.Time) (step time.Duration) {
	skew := now.UnixNano() - c.Instant(now)
	if step = time.Duration(skew - c.skew.Load()); step.Abs() < tolerance {
		return 0
	}
	c.skew.Store(skew)
	return step
}

// Skew returns the sum of all observed steps in nanoseconds: wall time minus instant.
func (c *Clock) Skew() int64 { return c.skew.Load() }

// Wall converts an instant to a Unix time in nanoseconds. Zero stands for no time and is unchanged.
func (c *Clock) Wall(instant int64) int64 {
	if instant == 0 {
		return 0
	}
	return instant + c.skew.Load()
}

// Time converts an instant to a wall time.
func (c *Clock) Time(instant int64) time.Time { return time.Unix(0, c.Wall(instant)) }

// FromWall is the inverse of [Clock.Wall].
func (c *Clock) FromWall(unixNano int64) int64 {
	if unixNano == 0 {
		return 0
	}
	return unixNano - c.skew.Load()
}

// Past converts the wall time of a past event that another process recorded. If that time is in the future or
// implausibly old, one of the two clocks was wrong and the event's age is unknown. Past then returns now, so that a
// period that began with the event starts again and neither ends early nor lasts for decades.
func (c *Clock) Past(unixNano, now int64) int64 {
	if at := c.FromWall(unixNano); at <= now && now-at <= int64(maxAge) {
		return at
	}
	return now
}
