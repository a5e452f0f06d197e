package store

import (
	"context"
	"slices"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
)

const (
	// minSegments is the size, in segments, below which a store with enough room is not cleaned.
	minSegments = 4
	// maxSegments is the number of files above which small ones are merged, however little they hold.
	maxSegments = 24

	// kickAfter is the minimum time between two wake-ups of the cleaner, unless the store is close to being full.
	kickAfter = 100 * time.Millisecond

	// finishTimeout limits how long a cleaning step delays Close.
	finishTimeout = 5 * time.Second
)

// clean is the cleaner goroutine. Step by step, it has the engine rewrite the live data of the oldest segments and
// then deletes them.
func (d *Disk) clean() {
	for {
		select {
		case <-d.kick:
		case <-d.stopCleaner:
			return
		}
		if d.loading.Load() {
			continue // Live is still too low, and would make everything look like garbage
		}
		d.compact()
		for {
			before, ok := d.choose()
			if !ok {
				break
			}
			fruitful, ok := d.cleanStep(before)
			d.mu.Lock()
			d.cleaning = false
			d.notify()
			d.mu.Unlock()
			if !ok {
				break
			}
			if !fruitful && !d.pause(time.Second) {
				return
			}
		}
	}
}

// finishStep lets the cleaner complete its current step before the store closes, and keeps it from beginning another. An
// interrupted step has used space without freeing any, and a disk that is short of space has no room to repeat it.
func (d *Disk) finishStep() {
	ctx, cancel := context.WithTimeout(context.Background(), finishTimeout)
	defer cancel()
	d.awaitOr(ctx.Done(), func() (done, failed bool) {
		d.lastStep = true
		return !d.cleaning || d.diskSlack >= d.o.SegmentSize, d.failing
	})
}

func (d *Disk) wakeCleaner() {
	select {
	case d.kick <- struct{}{}:
	default:
	}
}

// pause waits for t, or until the store is congested. It returns false if the store closes first.
func (d *Disk) pause(t time.Duration) bool {
	timer := time.NewTimer(t)
	defer timer.Stop()
	for !d.Congested() {
		select {
		case <-timer.C:
			return true
		case <-d.kick:
		case <-d.stopCleaner:
			return false
		}
	}
	return true
}

// choose decides whether a cleaning step is worthwhile and fits on the disk. If so, it returns the position at which
// the oldest segments end, about one full segment in total.
func (d *Disk) choose() (before engine.Position, ok bool) {
	size, live := d.segmentSize(), d.client.Live()
	d.mu.Lock()
	defer d.mu.Unlock()
	n := len(d.segments)
	switch {
	case n < 2 || d.failing || d.lastStep:
		return 0, false
	case d.converting(), d.isSettling():
	case d.used > max(minSegments*size, 2*live+2*size):
	case n > maxSegments+2*int(d.used/size):
	case (d.slack < d.cleanAt || d.pressed) && d.used-live > size:
	default:
		return 0, false
	}
	k, sum := 1, d.segments[0].size
	for k < n-1 && d.segments[k].plain() == d.segments[0].plain() && sum+d.segments[k].size <= size {
		sum += d.segments[k].size
		k++
	}
	// A rewrite cannot be taken back. One that did not fit would block all removals that are staged after it.
	cost, removals := min(live, sum+d.rewriteOverhead(live)), min(live, size/4)
	if d.spaceFS != nil && d.Staged()+engine.Position(cost+removals) > d.roomEnd {
		return 0, false
	}
	d.cleaning = true
	return d.segments[k].base, true
}

// converting reports whether a Log still has segments from the time before it was replicated. The caller holds d.mu.
func (d *Disk) converting() bool {
	n := len(d.segments)
	return n > 1 && d.segments[0].plain() && !d.segments[n-1].plain()
}

// cleanStep frees the segments that end at or before the given position. fruitful reports whether that reclaimed
// enough to be worth the work. ok is false if the step was interrupted.
func (d *Disk) cleanStep(before engine.Position) (fruitful, ok bool) {
	from, to, ok := d.rewrite(before)
	if !ok || !d.await(func() (done, failed bool) {
		d.syncTo = max(d.syncTo, to)
		return d.synced >= to, d.stuck
	}) || !d.await(func() (done, failed bool) {
		d.discarding = max(d.discarding, before)
		return d.dropped >= before, d.stuck
	}) {
		return false, false
	}
	freed, ok := d.release(before, int64(to-from))
	return int64(to-from)*10 < freed*9, ok
}

// rewrite has the engine stage again all live data that was staged up to before. The copies lie between from and to.
func (d *Disk) rewrite(before engine.Position) (from, to engine.Position, ok bool) {
	// The engine does not own an open publication yet, so it could not rewrite it.
	if !d.awaitPublications(before, d.stopCleaner) {
		return 0, 0, false
	}
	d.o.FailPoint("rewrite")
	from = d.Staged()
	if !d.client.Rewrite(before) || d.ended() {
		return 0, 0, false
	}
	// What an open publication replaces is no longer rewritten, but is needed until that publication has ended.
	if !d.awaitPublications(d.Staged(), d.stopCleaner) {
		return 0, 0, false
	}
	return from, d.Staged(), true
}

// compaction asks the committer to write the records between from and to, a copy of all live data, as the only segment.
type compaction struct{ from, to engine.Position }

// compact recovers a store that has used up even its reserve. Ordinary cleaning cannot do that, because it first has to
// write the backlog of staged records. Once all live data fits into one file, compact skips the backlog instead.
func (d *Disk) compact() {
	live := d.client.Live()
	d.mu.Lock()
	// Each attempt adds a copy of the live data to the backlog, so another one has to be less than half as large.
	worthwhile := d.stuck && max(live, minSegmentSize) <= d.lastResort && (d.triedLive < 0 || live < d.triedLive/2)
	if worthwhile {
		d.triedLive = live
	}
	d.mu.Unlock()
	if !worthwhile {
		return
	}
	before := d.cut()
	_, to, ok := d.rewrite(before)
	if !ok {
		return
	}
	d.cut()
	d.mu.Lock()
	if d.stuck {
		d.compaction = &compaction{before, to}
	}
	d.mu.Unlock()
	if d.await(func() (done, failed bool) {
		return d.dropped >= before, d.compaction == nil && d.discarding < before
	}) {
		d.release(before, int64(to-before))
	}
}

// skipBacklog is the committer's half of compact. It drops the unwritten groups that precede the copy of the live data,
// so that the next file begins with that copy and voids all earlier files.
func (d *Disk) skipBacklog() {
	d.mu.Lock()
	defer d.mu.Unlock()
	c := d.compaction
	if c == nil {
		return
	}
	d.compaction = nil
	d.notify()
	d.unsynced = d.take(d.unsynced)
	skipped := groupsBefore(d.unsynced, c.from)
	need := segmentHeaderSize + groupBytes(d.unsynced[skipped:groupsBefore(d.unsynced, c.to)])
	if d.file != nil || d.base() > c.from || need > d.lastResort {
		return
	}
	d.unsynced = slices.Delete(d.unsynced, 0, skipped)
	d.end, d.discard, d.discarding, d.together = c.from, c.from, c.from, c.to
}

// groupsBefore returns how many of the groups start before p.
func groupsBefore(groups []*group, p engine.Position) int {
	if i := slices.IndexFunc(groups, func(g *group) bool { return g.start >= p }); i >= 0 {
		return i
	}
	return len(groups)
}

// release deletes the discarded segments before the given position and returns their size. While the disk is short of
// space, they become spares instead. rewritten is the number of bytes that were staged again to free them.
func (d *Disk) release(before engine.Position, rewritten int64) (freed int64, ok bool) {
	d.o.FailPoint("unlink")
	d.mu.Lock()
	n := 0
	for n < len(d.segments) && d.segments[n].base < before {
		n++
	}
	old, shortfall := slices.Clone(d.segments[:n]), d.o.SegmentSize-d.diskSlack
	d.mu.Unlock()
	overhead := int64(0)
	for _, s := range old {
		if d.checkDirectory() != nil {
			return 0, false
		}
		freed, overhead = freed+s.size, overhead+s.overhead
		if shortfall > 0 && s.size >= minSegmentSize && d.recycleSegment(s) == nil {
			shortfall -= s.size
		} else {
			d.removeFile(s.name)
		}
	}
	if err := d.o.FS.SyncDir(d.o.Dir); err != nil {
		// Deleted files may reappear after a power loss. The next start recognizes them as obsolete.
		d.o.Logger.Warn("cannot sync the store directory", "dir", d.o.Dir, "err", err)
	}
	d.mu.Lock()
	d.segments = d.segments[n:]
	d.used -= freed
	d.overhead -= overhead
	d.stats.Rewrites += min(rewritten, freed)
	d.freed = true
	d.mu.Unlock()
	// The next step has to be chosen from a new measurement.
	return freed, d.await(func() (done, failed bool) { return !d.freed, d.failing })
}

func (d *Disk) ended() bool {
	select {
	case <-d.stopCleaner:
		return true
	default:
		return false
	}
}

// await wakes the committer until check, which is called with d.mu held, reports done. It returns false if check
// reports failure or the store closes first.
func (d *Disk) await(check func() (done, failed bool)) bool { return d.awaitOr(d.stopCleaner, check) }

// awaitOr is like await, but gives up when stop is closed.
func (d *Disk) awaitOr(stop <-chan struct{}, check func() (done, failed bool)) bool {
	for {
		d.mu.Lock()
		done, failed := check()
		changed := d.changed
		d.mu.Unlock()
		if done || failed {
			return done
		}
		d.wakeCommitter()
		select {
		case <-changed:
		case <-stop:
			return false
		}
	}
}
