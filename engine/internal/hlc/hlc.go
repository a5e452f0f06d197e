// Package hlc implements a hybrid logical clock. Its timestamps approximate wall time, and keep increasing even when
// the nodes' clocks disagree or step back.
package hlc

import (
	"cmp"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/digest"
)

// Timestamp orders changes in a cluster: every node treats the greater of two timestamps as the later one. The zero
// Timestamp is less than all others.
type Timestamp struct {
	// Time holds Unix milliseconds in its upper 48 bits and a counter in the lower 16.
	Time uint64
	// Node identifies the node that made the change in its upper 32 bits, and that node's process in the lower 32.
	Node uint64
}

const (
	// CounterBits is the width of the counter in Timestamp.Time.
	CounterBits = 16
	// MaxTime is greater than every Time that a node generates or accepts.
	MaxTime = 1 << 62

	lastMilli = 1 << 42 // in the year 2109
)

// MaxAhead is how far a remote timestamp may be ahead of this node's time and still advance its clock.
const MaxAhead = time.Minute

// Compare returns -1, 0 or +1 if s is less than, equal to or greater than t.
func (s Timestamp) Compare(t Timestamp) int {
	if c := cmp.Compare(s.Time, t.Time); c != 0 {
		return c
	}
	return cmp.Compare(s.Node, t.Node)
}

// Previous returns the greatest timestamp that is less than s, or the zero Timestamp if that would not be valid.
func (s Timestamp) Previous() Timestamp {
	switch {
	case s.Node > 0:
		return Timestamp{s.Time, s.Node - 1}
	case s.Time > 1:
		return Timestamp{s.Time - 1, ^uint64(0)}
	}
	return Timestamp{}
}

// At returns the wall time of s in Unix nanoseconds.
func (s Timestamp) At() int64 {
	return int64(min(s.Time>>CounterBits, lastMilli)) * int64(time.Millisecond)
}

// Append appends the wire format of s: two base-36 numbers separated by "-".
func (s Timestamp) Append(b []byte) []byte {
	return strconv.AppendUint(append(strconv.AppendUint(b, s.Time, 36), '-'), s.Node, 36)
}

// Parse decodes the output of Append.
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

// TimeOf converts Unix nanoseconds to a Timestamp.Time.
func TimeOf(at int64) uint64 {
	return uint64(max(at, 0)/int64(time.Millisecond)) << CounterBits & (MaxTime - 1)
}

// NodeOf returns the Timestamp.Node for a node ID, with the process bits clear.
func NodeOf(id string) uint64 { return digest.Text(id) &^ ProcessBits }

// ProcessBits masks the part of Timestamp.Node that identifies the process. A change that is lost in a crash may
// already have reached other nodes, so the next process must not reuse its timestamp.
const ProcessBits = 1<<32 - 1

// Clock generates timestamps. Its time never decreases within a process. It is at most MaxAhead ahead of the node's
// time, unless the node's time stepped back.
type Clock struct {
	Node uint64 // copied into each timestamp; must not change
	last atomic.Uint64
}

// Next returns a timestamp for the time now that is greater than after and than all earlier results. The exception is
// an after that lies in the future: the result exceeds it, but the clock does not advance, so it affects only that
// one key.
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

// Observe advances the clock to a timestamp from another node. If the timestamp is more than MaxAhead in the future,
// Observe ignores it and returns true.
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
