package store

import (
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
)

// A commit costs a sync on every copy, and wears out flash storage. A record for which no client waits therefore stays in memory for
// a while, in the hope that another record takes it along. Commits remain prefixes of the journal.
//
//	Want                                                       at once
//	WantSoon                                                   soonDelay
//	retained messages, and the removals of a few deliveries    SyncInterval
//	any other record                                           lazyWriteDelay
const (
	soonDelay      = 20 * time.Millisecond
	lazyWriteDelay = 50 * time.Millisecond

	// fewRecords limits the deliveries that a crash repeats because their removal was deferred. Together with fewBytes, it also keeps
	// WantSoon from slowing a burst down.
	fewRecords = 64
	fewBytes   = 64 << 10
)

// schedule says when the staged records of a journal are due. Its times are by journal.now, and 0 means none.
type schedule struct {
	taken   atomic.Uint64 // the records up to here are being committed
	urgedAt atomic.Int64  // since when the later ones have been due

	// Guarded by journal.mu.
	dueAt   int64
	timer   *time.Timer // nil before Start, and for a Log
	armedAt int64       // when the timer fires; it is not stopped by a commit, which is cheaper
}

// Want requests a prompt commit of everything up to p.
func (d *Disk) Want(p engine.Position) {
	if d.isUntaken(p) {
		d.urge()
	}
}

// WantSoon is like Want, but lets a few records wait for another commit for up to 20 ms.
func (d *Disk) WantSoon(p engine.Position) {
	d.journal.mu.Lock()
	defer d.journal.mu.Unlock()
	if !d.isUntaken(p) {
		return
	}
	g := d.onlyGroup()
	if g != nil && g.records-g.deferrable < fewRecords && len(g.buf) < fewBytes {
		d.commitWithin(soonDelay)
	} else {
		d.urge()
	}
}

func (d *Disk) isUntaken(p engine.Position) bool { return uint64(p) > d.taken.Load() && p != never }

// urge makes the staged records due.
func (d *Disk) urge() {
	if d.urgedAt.Load() == 0 {
		d.urgedAt.Store(max(d.now(), 1))
	}
	d.wakeCommitter()
}

// scheduleCommit implements journal.awake.
func (d *Disk) scheduleCommit(deferrable bool) {
	if deferrable && d.o.Durability == Fsync {
		d.commitWithin(d.o.SyncInterval)
	} else {
		d.commitWithin(lazyWriteDelay)
	}
}

// commitWithin makes the staged records due after the delay at the latest. The caller holds journal.mu.
func (d *Disk) commitWithin(delay time.Duration) {
	at := d.now() + int64(delay)
	if d.dueAt == 0 || at < d.dueAt {
		d.dueAt = at
	}
	if d.timer != nil && (d.armedAt == 0 || at < d.armedAt) {
		d.armedAt = at
		d.timer.Reset(delay)
	}
}

// checkDue is the function of the timer.
func (d *Disk) checkDue() {
	d.journal.mu.Lock()
	defer d.journal.mu.Unlock()
	d.armedAt = 0
	if left := d.dueAt - d.now(); left > 0 {
		d.commitWithin(time.Duration(left))
	} else if d.dueAt != 0 {
		d.urge()
	}
}

// noteTaken resets the schedule, because groups has all staged records. The caller holds j.mu.
func (j *journal) noteTaken(groups []*group) {
	j.dueAt = 0
	j.taken.Store(j.staged.Load())
	since := j.urgedAt.Swap(0)
	if since == 0 {
		since = j.now()
	}
	for _, g := range groups {
		g.first = max(g.first, since) // a deferral is no latency of the disk
	}
}

// endDeferrable is endRecord for a record on which no guarantee depends, unless the engine wants its commit.
func (j *journal) endDeferrable() engine.Position {
	j.cur.deferrable++
	return j.endRecord()
}

// onlyGroup returns the group that has all staged records, or nil. The caller holds j.mu.
func (j *journal) onlyGroup() *group {
	if len(j.completed) > 0 {
		return nil
	}
	return j.cur
}

// deferredFrom reports whether all staged records are deferrable and not yet due, and where they begin.
func (d *Disk) deferredFrom() (engine.Position, bool) {
	d.journal.mu.Lock()
	defer d.journal.mu.Unlock()
	if g := d.onlyGroup(); g != nil && g.records == g.deferrable && d.urgedAt.Load() == 0 {
		return g.start, true
	}
	return d.Staged(), false
}
