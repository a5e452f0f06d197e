// Package hlc is a hybrid logical clock: its timestamps tell the time, and grow whatever the clocks of the nodes do.
package hlc

import (
	"cmp"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/digest"
)

// Timestamp orders changes in a cluster: of two, every node takes the greater one for the later. The zero Timestamp is
// less than all others.
type Timestamp struct {
	// Time is milliseconds since the epoch in the upper 48 bits, and below them a counter.
	Time uint64
	// Node stands for the node that took the change, in the upper 32 bits, and for its process.
	Node uint64
}

const (
	// CounterBits are those of Timestamp.Time below the milliseconds.
	CounterBits = 16
	// MaxTime is above every Time that a node gives by its clock, or takes from another.
	MaxTime = 1 << 62

	lastMilli = 1 << 42 // in the year 2109
)

// MaxAhead is how far a timestamp may be ahead of this node's time and still move its clock.
const MaxAhead = time.Minute

// Compare gives a negative number if s is less than t, 0 if they are equal.
func (s Timestamp) Compare(t Timestamp) int {
	if c := cmp.Compare(s.Time, t.Time); c != 0 {
		return c
	}
	return cmp.Compare(s.Node, t.Node)
}

// At is the moment that s tells, ns since the epoch.
func (s Timestamp) At() int64 {
	return int64(min(s.Time>>CounterBits, lastMilli)) * int64(time.Millisecond)
}

// Append writes s as nodes tell it: two numbers of base 36, "-" between them.
func (s Timestamp) Append(b []byte) []byte {
	return strconv.AppendUint(append(strconv.AppendUint(b, s.Time, 36), '-'), s.Node, 36)
}

// Parse reads what Append has written.
func Parse(text string) (s Timestamp, ok bool) {
	first, second, ok := strings.Cut(text, "-")
	if !ok {
		return s, false
	}
	var err1, err2 error
	s.Time, err1 = strconv.ParseUint(first, 36, 63)
	s.Node, err2 = strconv.ParseUint(second, 36, 64)
	return s, err1 == nil && err2 == nil && s.Time > 0 && s.Time < MaxTime
}

// TimeOf is the Time of a moment, ns since the epoch.
func TimeOf(at int64) uint64 {
	return uint64(max(at, 0)/int64(time.Millisecond)) << CounterBits & (MaxTime - 1)
}

// NodeOf is the Node of an identity, without that of a process.
func NodeOf(id string) uint64 { return digest.Text(id) &^ ProcessBits }

// ProcessBits are those of Timestamp.Node that stand for the process: what a crash has taken back may have been told
// already, so another change must not have its timestamp.
const ProcessBits = 1<<32 - 1

// Clock gives timestamps. Its time does not go back while the process lives, and is never more than MaxAhead before the
// node's own unless that went back.
type Clock struct {
	Node uint64 // of its timestamps; does not change
	last atomic.Uint64
}

// Next gives a timestamp at now that is greater than after, and than every one before unless after is from the future:
// such a one is followed for its subject alone.
func (c *Clock) Next(now int64, after Timestamp) Timestamp {
	for wall := TimeOf(now); ; {
		last := c.last.Load()
		t := max(wall, last+1)
		if !c.last.CompareAndSwap(last, t) {
			continue
		}
		if t <= after.Time {
			t = min(after.Time+1, MaxTime-1)
		}
		return Timestamp{t, c.Node}
	}
}

// Observe takes note of a timestamp of another node. It reports whether that is too far ahead: the clock does not
// follow it then.
func (c *Clock) Observe(now int64, s Timestamp) (ahead bool) {
	if s.Time > TimeOf(now+int64(MaxAhead)) {
		return true
	}
	for {
		last := c.last.Load()
		if s.Time <= last || c.last.CompareAndSwap(last, s.Time) {
			return false
		}
	}
}
