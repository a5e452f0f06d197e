package store

import (
	"cmp"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
)

// A commit costs a sync on every copy, and wears out flash storage. A record for which no client waits therefore stays in memory for
// a while, in the hope that another record takes it along. Commits remain prefixes of the journal.
//
//	Want                                                       at once
//	WantShared                                                 the caller's delay, if that is likely to gather others
//	WantSoon                                                   soonDelay
//	retained messages, and the removals of a few deliveries    SyncInterval
//	any other record                                           lazyWriteDelay, or the delay of WantShared while that is longer and in use
const (
	soonDelay      = engine.LinkAckDelay
	lazyWriteDelay = 50 * time.Millisecond

	// fewRecords limits the deliveries that a crash repeats because their removal was deferred. Together with fewBytes, it also keeps
	// WantSoon from slowing a burst down.
	fewRecords = 64
	fewBytes   = 64 << 10

	// These limits take their place while records share a commit, whose fixed cost no longer matters at this size.
	manyRecords = 1024
	manyBytes   = 256 << 10

	// After maxLonelyWaits, the store commits at once until it has been busy for probeAfter delays, and then tries one more wait.
	// Publishers that wait for each other's acknowledgments thus lose at most one part in probeAfter of their rate.
	// With fewer waits, chance would end the sharing of a fleet that sends 100 messages per second.
	maxLonelyWaits = 4
	probeAfter     = 50
)

// schedule says when the staged records of a journal are due. Its times are by journal.now, and 0 means none.
type schedule struct {
	taken   atomic.Uint64 // the records up to here are being committed
	urgedAt atomic.Int64  // since when the later ones have been due

	// Guarded by journal.mu.
	dueAt   int64
	timer   *time.Timer // nil before Start, and for a Log
	armedAt int64       // when the timer fires
	takenAt int64       // when records were last taken
	sharing sharing
}

// sharing is the state of WantShared.
type sharing struct {
	isOpen   bool          // some of the staged records wait for others
	since    int64         // when the first acknowledgment among them began to wait
	delay    time.Duration // of that wait
	gathered bool          // another acknowledgment has joined after the first quarter of the wait
	lonely   int           // how many waits in a row have not gathered any
	busy     time.Duration // for how long acknowledgments have been committed at once since the last such wait
	askedAt  int64         // when the last acknowledgment was requested
	granted  time.Duration // the last delay that was granted; 0 after a commit that was not shared
	trial    trial
}

// admit reports whether an acknowledgment may wait for others. idle is the time since the last commit began.
//
// A caller that awaits each acknowledgment over many connections in turn looks like a fleet, but sends nothing while it waits. Several
// such callers all send right after a commit. Only later arrivals therefore show that waiting pays.
func (s *sharing) admit(now int64, idle, delay time.Duration) bool {
	pause := time.Duration(now - s.askedAt)
	s.askedAt = now
	switch {
	case s.trial.noteRequest(now, pause, delay):
		return false
	case s.since != 0:
		s.gathered = s.gathered || time.Duration(now-s.since) > s.delay/4
		return true
	case idle >= delay:
		return false
	case s.lonely >= maxLonelyWaits && s.busy < probeAfter*delay:
		s.busy += min(pause, delay)
		return false
	}
	s.since, s.delay, s.gathered = max(now, 1), delay, false
	return true
}

// end evaluates the wait, because its records are being committed. A wait that something else has cut short proves nothing.
func (s *sharing) end(now int64) {
	switch {
	case s.since == 0:
	case s.gathered:
		s.lonely = 0
	case time.Duration(now-s.since) >= s.delay:
		s.lonely, s.busy = min(s.lonely+1, maxLonelyWaits), 0
	}
	if !s.isOpen {
		s.granted = 0
	}
	s.isOpen, s.since = false, 0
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
	d.commitFewWithin(soonDelay)
}

// WantShared is like Want, but lets the records wait for up to delay, so that they share a commit with those of other clients.
// isAwaited says that a client waits for them, and each such client needs its own call. They then wait only if the store is busy,
// if its recent waits have gathered others, and if no trial is running.
func (d *Disk) WantShared(p engine.Position, delay time.Duration, isAwaited bool) {
	d.journal.mu.Lock()
	defer d.journal.mu.Unlock()
	if !d.isUntaken(p) {
		if isAwaited {
			d.sharing.trial.requests++
		}
		return
	}
	now, syncs := d.now(), d.o.Durability == Fsync || d.feed.Load() != nil
	if !syncs || (isAwaited && !d.sharing.admit(now, time.Duration(now-d.takenAt), delay)) {
		d.urge()
		return
	}
	d.sharing.isOpen, d.sharing.granted = true, delay
	d.commitFewWithin(delay)
}

// commitFewWithin is commitWithin, unless there are enough records for a commit already. The caller holds journal.mu.
func (d *Disk) commitFewWithin(delay time.Duration) {
	records, bytes := fewRecords, fewBytes
	if d.sharing.isOpen {
		records, bytes = manyRecords, manyBytes
	}
	if g := d.onlyGroup(); g != nil && g.records-g.deferrable < records && len(g.buf) < bytes {
		d.commitWithin(delay)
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
		d.commitWithin(max(lazyWriteDelay, d.sharing.granted)) // a record is staged before WantShared, which cannot postpone it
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
	now := j.now()
	if len(groups) > 0 {
		// After a lone commit, the timer would wake the process in vain. Between frequent ones, it is cheaper to leave it running.
		if j.armedAt != 0 && now-j.takenAt > int64(lazyWriteDelay) {
			j.timer.Stop()
			j.armedAt = 0
		}
		j.takenAt = now
		j.sharing.end(now)
	}
	since := cmp.Or(j.urgedAt.Swap(0), now)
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

// deferredFrom reports whether all staged records wait on purpose and are not yet due, and where they begin.
func (d *Disk) deferredFrom() (engine.Position, bool) {
	d.journal.mu.Lock()
	defer d.journal.mu.Unlock()
	if g := d.onlyGroup(); g != nil && (g.records == g.deferrable || d.sharing.isOpen) && d.urgedAt.Load() == 0 {
		return g.start, true
	}
	return d.Staged(), false
}
