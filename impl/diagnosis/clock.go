package diagnosis

import (
	"sync/atomic"
	"time"
)

// minClockStep is the smallest change of the wall clock that steadyClock follows. Ignoring smaller differences keeps
// displayed times identical between requests, which paging by time depends on.
const minClockStep = time.Second

// steadyClock produces compact timestamps that are not affected by steps of the wall clock. A timestamp is the Unix
// time of the start, in nanoseconds, plus the monotonic time since then. It is safe for concurrent use.
type steadyClock struct {
	read    func() time.Time
	start   time.Time
	stepped atomic.Int64 // the last result of offset
}

// now returns the current timestamp.
func (c *steadyClock) now() int64 { return c.at(c.read()) }

// at returns the timestamp of a time that was read from the clock.
func (c *steadyClock) at(t time.Time) int64 { return c.start.UnixNano() + int64(t.Sub(c.start)) }

// offset returns the total of the wall clock's steps since the start. Adding it to a timestamp gives the Unix time
// according to the wall clock as it is now set.
func (c *steadyClock) offset() int64 {
	t := c.read()
	if offset := t.UnixNano() - c.at(t); time.Duration(offset-c.stepped.Load()).Abs() >= minClockStep {
		c.stepped.Store(offset)
	}
	return c.stepped.Load()
}

// wall converts a timestamp for display.
func (c *steadyClock) wall(timestamp int64) time.Time {
	return time.Unix(0, timestamp+c.offset()).UTC()
}
