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

// unsetBefore is the Unix time, in 1989, before which a clock has evidently not been set.
const unsetBefore = int64(2 * maxAge)

// settingTime is how long after the start a step forward means that the clock has been behind since the start.
const settingTime = time.Hour

// IsUnset reports whether t comes from a clock that has started in 1970.
func IsUnset(t time.Time) bool { return t.UnixNano() < unsetBefore }

// A Clock maps between instants and wall time, which is the system's time plus a correction. Its methods may be called
// concurrently, except Start.
type Clock struct {
	start      time.Time
	origin     int64 // the instant of start
	skew       atomic.Int64
	startSkew  atomic.Int64 // the skew that gives the true wall time of the start, as far as that is known
	correction atomic.Int64
	doubted    atomic.Bool // see Doubt
}

// Start begins the timeline at now, a result of [time.Now].
func (c *Clock) Start(now time.Time, correction time.Duration) {
	wall := now.UnixNano() + int64(correction)
	c.start, c.origin = now, wall
	if isMonotonic(now) { // the instants of earlier events must be positive, also after a boot in 1970
		c.origin = max(wall, unsetBefore)
	}
	c.skew.Store(wall - c.origin)
	c.startSkew.Store(wall - c.origin)
	c.correction.Store(int64(correction))
}

func isMonotonic(t time.Time) bool { return t != t.Round(0) }

// Now returns the current instant. It is cheaper than [time.Now].
func (c *Clock) Now() int64 { return c.origin + int64(time.Since(c.start)) }

// At returns the instant of a result of [time.Now].
func (c *Clock) At(now time.Time) int64 { return c.origin + int64(now.Sub(c.start)) }

// Instant returns the instant of t, by its monotonic reading if it has one, and otherwise as a wall time.
func (c *Clock) Instant(t time.Time) int64 {
	if isMonotonic(t) {
		return c.At(t)
	}
	return c.FromWall(t.UnixNano())
}

// FromSystem is FromWall for a time on the uncorrected system clock.
func (c *Clock) FromSystem(unixNano int64) int64 { return c.FromWall(unixNano + c.correction.Load()) }

// Observe compares the two readings in now, a result of [time.Now], and returns by how much the wall clock was stepped
// since the previous call. Conversions follow a step only once it has been observed.
func (c *Clock) Observe(now time.Time, correction time.Duration) (step time.Duration) {
	c.correction.Store(int64(correction))
	skew := now.UnixNano() + int64(correction) - c.At(now)
	if step = time.Duration(skew - c.skew.Load()); step.Abs() < tolerance {
		return 0
	}
	c.skew.Store(skew)
	return step
}

// IsStartUnset reports whether the system clock was unset at the start, and has not been set since.
func (c *Clock) IsStartUnset() bool {
	return isMonotonic(c.start) && c.origin+c.startSkew.Load() < unsetBefore
}

// CorrectStart is called after a step, and reports whether it counts as the setting of a clock that was behind at the start.
// [Clock.Recall] then returns earlier instants. Any other step says nothing about the time before the start.
func (c *Clock) CorrectStart(now int64) bool {
	isEarly := now-c.origin < int64(settingTime) || c.IsStartUnset()
	if skew := c.Skew(); isEarly && skew > c.startSkew.Load() {
		c.startSkew.Store(skew)
		return true
	}
	return false
}

// Doubt says that the wall clock may be ahead. Until [Clock.Confirm], all events before the start count as new.
func (c *Clock) Doubt() { c.doubted.Store(true) }

// IsDoubted reports whether Doubt is in effect.
func (c *Clock) IsDoubted() bool { return c.doubted.Load() }

// Confirm ends the doubt, and derives the time of the start from the current wall time. advance is how far the wall clock has been
// set forward since the earlier process.
func (c *Clock) Confirm(advance time.Duration) {
	c.startSkew.Store(c.Skew() - int64(advance))
	c.doubted.Store(false)
}

// Recall returns the instant of an event that an earlier process has recorded, by what is known now about the time of the start.
// It returns assumed, the result of [Clock.Past] at the start, unless the event is plausibly older than that.
func (c *Clock) Recall(unixNano, assumed int64) int64 {
	if c.IsDoubted() {
		return assumed
	}
	if at := unixNano - c.startSkew.Load(); at < assumed && c.origin-at <= int64(maxAge) {
		return at
	}
	return assumed
}

// IsAgeUnknown reports whether a wall time that an earlier process has recorded cannot be compared with this clock yet.
func (c *Clock) IsAgeUnknown(unixNano int64) bool {
	return c.IsDoubted() || unixNano-c.startSkew.Load() > c.origin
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
	if at := c.FromWall(unixNano); at <= now && now-at <= int64(maxAge) && (at >= c.origin || !c.IsDoubted()) {
		return at
	}
	return now
}

// HasStepped reports whether Observe would find a step of the wall clock, given the same correction as at its last call.
func (c *Clock) HasStepped(now time.Time) bool {
	return time.Duration(now.UnixNano()+c.correction.Load()-c.At(now)-c.skew.Load()).Abs() >= tolerance
}
