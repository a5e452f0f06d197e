// Package clock stamps events so that a step of the wall clock neither reorders them nor changes their age.
package clock

import (
	"sync/atomic"
	"time"
)

// minStep is the smallest change of the wall clock that Steady follows. Ignoring smaller differences keeps
// displayed times identical between requests, which paging by time depends on.
const minStep = time.Second

// Steady produces compact timestamps that are not affected by steps of the wall clock. A timestamp is the Unix
// time of the start, in nanoseconds, plus the monotonic time since then. It is safe for concurrent use.
type Steady struct {
	read    func() time.Time
	start   time.Time
	stepped atomic.Int64 // the last result of Offset
}

// NewSteady returns a clock that starts now. read returns the wall time with a monotonic reading.
func NewSteady(read func() time.Time) *Steady { return &Steady{read: read, start: read()} }

// Now returns the current timestamp.
func (c *Steady) Now() int64 { return c.At(c.read()) }

// At returns the timestamp of a time that was read from the clock.
func (c *Steady) At(t time.Time) int64 { return c.start.UnixNano() + int64(t.Sub(c.start)) }

// Offset returns the total of the wall clock's steps since the start. Adding it to a timestamp gives the Unix time
// according to the wall clock as it is now set.
func (c *Steady) Offset() int64 {
	t := c.read()
	if offset := t.UnixNano() - c.At(t); time.Duration(offset-c.stepped.Load()).Abs() >= minStep {
		c.stepped.Store(offset)
	}
	return c.stepped.Load()
}

// Wall converts a timestamp for display.
func (c *Steady) Wall(timestamp int64) time.Time {
	return time.Unix(0, timestamp+c.Offset()).UTC()
}
