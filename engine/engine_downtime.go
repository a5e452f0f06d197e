package engine

import (
	"container/heap"
	"math"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/message"
	"github.com/lacewing-mqtt/lacewing/engine/internal/queue"
	"github.com/lacewing-mqtt/lacewing/engine/internal/retained"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
)

// A machine without a real-time clock starts with a time in the past, so the restore underestimates the downtime. What it has
// restored therefore remembers its stored wall time, and becomes older once the clock is set. Messages do so by themselves
// (message.Received). This file corrects the deadlines. It only brings them forward, and repeating it changes nothing.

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
