package store

import (
	"errors"
	"fmt"
	"math/bits"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
)

// writer is the committer's state.
type writer struct {
	id      [16]byte
	seed    uint32 // initial value of the checksums
	version uint16 // of new segments

	onDurable func([]*group) // if set, it receives the groups of the current file once they are on disk

	file File // nil if the next write starts a new file
	path string
	head segmentHeader
	off  int64           // where the next group goes
	end  engine.Position // end of everything that was written

	zeroed int64 // see zeroAhead

	sealed sealedFile // the previous segment, until the new one has its final name

	// unsynced holds the groups that are not known to be on disk, in order. The first d.written of them are in the
	// file. With Off, groups are released as soon as they are written.
	unsynced []*group
	written  int

	durable engine.Position // everything before it is on disk
	marked  engine.Position // the highest durable position that a header records
	discard engine.Position // written to headers: nothing before it is needed

	// together is a position up to which the pending groups have to go into one file. That file voids the older copies
	// as soon as it has its name, so a crash must not find it with only some of them.
	together engine.Position
	booting  bool // Start is writing the boot record

	watchedFile *watched // the newest segment
	watchAt     time.Time

	faulty    bool
	faultAt   time.Time
	retryAt   time.Time
	syncAt    time.Time // when the next sync of Interval is due
	markAt    time.Time // when a marker is due, unless another write comes first
	headerAt  time.Time // earliest time to update the segment header while writes continue
	createdAt time.Time // of the current segment
	settleAt  time.Time // when settle is due, or zero
	kickAt    time.Time // earliest time to wake the cleaner again
	// kickPending means that a wake-up was held back until kickAt. No further write may come to repeat it.
	kickPending bool
}

// commit is the committer goroutine, the only one that writes segments.
func (d *Disk) commit() {
	defer d.tasks.Done()
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for poll := d.nextPoll(); ; {
		final := false
		select {
		case <-d.wake:
		case <-timer.C:
		case <-poll:
			poll = d.nextPoll()
			d.stale.Store(true)
		case <-d.stopCommitter:
			final = true
		case result := <-d.handOver:
			err := d.endPlain()
			result <- err
			if err == nil {
				return
			}
		}
		wait := d.round(final)
		if final {
			return
		}
		if wait > 0 {
			timer.Reset(wait)
		} else {
			timer.Stop()
		}
	}
}

// nextPoll returns a channel that is closed when an idle store has to check the free space and its files. A rest of the node postpones
// only that: each round checks them too, unless its readings are recent.
func (d *Disk) nextPoll() <-chan struct{} {
	if d.spaceFS == nil && d.watchedDir == nil {
		return nil
	}
	if c, ok := d.client.(interface{ Scheduler() *periodic.Scheduler }); ok {
		return c.Scheduler().Next(pollInterval)
	}
	return d.ownScheduler.Next(pollInterval)
}

// round writes the staged changes and publishes the result. It returns the time until the next round is due, or 0 if
// none is scheduled.
func (d *Disk) round(final bool) time.Duration {
	now := time.Now()
	if d.faulty && !final && now.Before(d.retryAt) {
		return d.retryAt.Sub(now)
	}
	err := d.checkFiles(now, final || d.faulty)
	if err == nil {
		err = d.flush(now, final)
	}
	if err == nil {
		err = d.writeMarkers(now, final)
	}
	if err == nil && !final {
		err = d.rollIfAsked()
	}
	if err == nil && !final {
		err = d.settle(now)
	}
	if err == nil && final {
		err = d.finish()
	}
	if err != nil {
		d.fault(err)
	} else if d.faulty {
		d.faulty = false
		d.setFailing(nil)
		d.o.Logger.Info("store is writable again", "dir", d.o.Dir, "after", time.Since(d.faultAt).Round(time.Millisecond))
		d.setErr(nil)
	}
	d.publish()
	now = time.Now()
	if !final {
		d.measure(now)
	}
	return d.untilNextRound(now)
}

// untilNextRound returns the time until the committer has scheduled work, or 0 if it has none.
func (d *Disk) untilNextRound(now time.Time) time.Duration {
	var at time.Time
	sooner := func(t time.Time) {
		if at.IsZero() || t.Before(at) {
			at = t
		}
	}
	switch {
	case d.faulty:
		sooner(d.retryAt)
	case d.durable < d.end && d.o.Durability == Interval:
		sooner(d.syncAt)
	}
	if !d.faulty && d.file != nil && d.marked < d.durable {
		sooner(d.markAt)
	}
	if !d.faulty && d.file != nil && d.head.whole < d.marked {
		sooner(d.headerAt)
	}
	if !d.settleAt.IsZero() && !d.faulty && d.file != nil {
		sooner(d.settleAt)
	}
	if d.kickPending {
		sooner(d.kickAt)
	}
	if at.IsZero() {
		return 0
	}
	return max(at.Sub(now), time.Microsecond)
}

// flush writes the staged changes, and syncs them if the durability or the cleaner requires it.
func (d *Disk) flush(now time.Time, final bool) error {
	if d.faulty {
		d.skipBacklog()
	}
	d.mu.Lock()
	asked := d.syncTo > d.durable
	d.mu.Unlock()
	if _, deferred := d.deferredFrom(); !deferred || asked || final || d.faulty {
		d.unsynced = d.take(d.unsynced)
	}
	if d.written < len(d.unsynced) {
		d.o.FailPoint("append")
		d.noteWrite(now)
	}
	for d.written < len(d.unsynced) {
		groups := d.unsynced[d.written:]
		if d.file == nil {
			if err := d.create(); err != nil {
				return err
			}
			continue
		}
		n := fit(groups, d.off, d.capacity())
		if n == 0 {
			d.growSegments(now)
			if err := d.seal(); err != nil {
				return err
			}
			continue
		}
		if err := d.append(groups[:n], now); err != nil {
			return err
		}
	}
	if d.faulty && d.file == nil {
		return d.create() // proves that writes work again
	}
	if d.durable == d.end {
		return nil
	}
	due := false
	switch d.o.Durability {
	case Fsync:
		due = true
	case Interval:
		due = !now.Before(d.syncAt) || groupBytes(d.unsynced) > maxUnsynced
	}
	if due || asked || final {
		return d.sync()
	}
	return nil
}

func groupBytes(groups []*group) int64 {
	n := int64(0)
	for _, g := range groups {
		n += int64(len(g.buf))
	}
	return n
}

// fit returns how many of the groups fit into a segment of the given size from offset off. An empty segment takes one
// group of any size.
func fit(groups []*group, off, size int64) int {
	for i, g := range groups {
		if off += int64(len(g.buf)); off > size && (i > 0 || off-int64(len(g.buf)) > segmentHeaderSize) {
			return i
		}
	}
	return len(groups)
}

// putHeader fills in the header of g.
func (d *Disk) putHeader(g *group) {
	h := groupHeader{
		start: g.start, durable: min(d.durable, g.start), discard: d.discard, time: d.o.Now().UnixNano(), records: uint32(g.records),
	}
	h.put(g.buf, d.seed, g.payload())
}

// append writes groups at the end of the current file.
func (d *Disk) append(groups []*group, now time.Time) error {
	for _, g := range groups {
		d.putHeader(g)
		if _, err := d.file.WriteAt(g.buf, d.off); err != nil {
			return fmt.Errorf("write %s: %w", d.path, err)
		}
		g.off = d.off
		d.off += int64(len(g.buf))
		if d.durable == d.end {
			d.syncAt = now.Add(d.o.SyncInterval)
		}
		d.end = g.end()
		d.written++
	}
	if err := d.zeroAhead(groupBytes(groups)); err != nil {
		return err
	}
	d.mu.Lock()
	d.addOverhead(groups)
	d.mu.Unlock()
	d.marked = max(d.marked, d.durable)
	d.o.FailPoint("written")
	if d.o.Durability == Off {
		d.releaseWritten()
	}
	return nil
}

// zeroAhead writes zeros after the end of a replicated log, when a write of the given size has passed the previous ones.
// The first write to a preallocated block changes the file's metadata, which about doubles the time of its sync. With
// the zeros, one sync pays that for many commits. Large writes are limited by bandwidth, so they get no zeros.
func (d *Disk) zeroAhead(size int64) error {
	if d.version != logVersion || d.off <= d.zeroed || size > int64(len(zerosAhead))/8 {
		return nil
	}
	d.zeroed = max(d.off, min(d.off+int64(len(zerosAhead)), d.capacity()))
	if _, err := d.file.WriteAt(zerosAhead[:d.zeroed-d.off], d.off); err != nil {
		return fmt.Errorf("write %s: %w", d.path, err)
	}
	return nil
}

var zerosAhead [512 << 10]byte

// addOverhead accounts for groups that were written to the newest segment. The caller holds d.mu.
func (d *Disk) addOverhead(groups []*group) {
	for _, g := range groups {
		n := int64(len(g.payload()) - g.bodies)
		d.segments[len(d.segments)-1].overhead += n
		d.overhead += n
	}
}

// sync returns when everything written is on disk.
func (d *Disk) sync() error {
	begin := time.Now()
	err := d.file.Sync()
	d.mu.Lock()
	d.stats.Syncs++
	d.stats.SyncTime += time.Since(begin)
	d.mu.Unlock()
	if err != nil {
		return fmt.Errorf("sync %s: %w", d.path, err)
	}
	d.o.FailPoint("synced")
	d.noteDurable()
	return nil
}

// noteDurable records that everything written is on disk.
func (d *Disk) noteDurable() {
	d.durable = d.end
	d.markAt = time.Now().Add(markerDelay)
	if d.onDurable != nil {
		d.onDurable(d.unsynced[:d.written])
	}
	d.releaseWritten()
}

// releaseWritten recycles the groups that have been written.
func (d *Disk) releaseWritten() {
	if d.written == 0 {
		return
	}
	d.count(d.unsynced[:d.written])
	d.recycle(d.unsynced[:d.written])
	n := copy(d.unsynced, d.unsynced[d.written:])
	clear(d.unsynced[n:])
	d.unsynced, d.written = d.unsynced[:n], 0
}

// count adds newly committed groups to the statistics.
func (d *Disk) count(groups []*group) {
	now := d.now()
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, g := range groups {
		if uint64(g.end()) <= d.committed.Load() {
			continue
		}
		d.countCommit(g.records, len(g.buf), now-g.first)
	}
}

// countCommit adds one committed group to the statistics. The caller holds d.mu.
func (d *Disk) countCommit(records, bytes int, nanoseconds int64) {
	d.stats.Commits++
	d.stats.Records += int64(records)
	d.stats.CommittedBytes += int64(bytes)
	observe(&d.stats.GroupSizes, int64(records))
	observe(&d.stats.CommitTimes, (max(nanoseconds, 0)+999)/1000)
}

// observe counts a non-negative value in the first bucket whose bound is not below it.
func observe(h *engine.Histogram, v int64) {
	h.Counts[min(bits.Len64(uint64(max(v-1, 0))), len(h.Counts)-1)]++
	h.Sum += v
}

// base returns the position at which a new file starts: the first change that is not known to be on disk.
func (d *Disk) base() engine.Position {
	if len(d.unsynced) > 0 {
		return d.unsynced[0].start
	}
	return d.end
}

// create starts a new segment with the first unsynced groups. The file gets its final name only after it is synced, so
// a segment is always complete up to its header's "whole" position. From then on, whatever an earlier file holds at or
// after the new base is void.
func (d *Disk) create() error {
	if err := d.checkDirectory(); err != nil {
		return err
	}
	base := d.base()
	name := segmentName(base)
	path := d.join(name)
	least := groupsBefore(d.unsynced, max(d.together, d.Committed()))
	if d.discard == d.dropped { // the file of a compaction must not depend on the size of what follows
		least = max(least, min(len(d.unsynced), 1))
	}
	length, err := d.allocate(path+tempSuffix, segmentHeaderSize+groupBytes(d.unsynced[:least]))
	if err != nil {
		return err
	}
	groups := d.unsynced[:max(least, fit(d.unsynced, segmentHeaderSize, min(length, d.segmentSize())))]
	if segmentHeaderSize+groupBytes(groups) > length {
		groups = groups[:least]
	}
	head, off, err := d.fill(path+tempSuffix, length, base, groups)
	if err != nil {
		return errors.Join(err, ignoreMissing(d.o.FS.Remove(path+tempSuffix)))
	}
	d.watchedFile.close() // the rename may replace it
	d.watchedFile = nil
	if err := d.o.FS.Rename(path+tempSuffix, path); err != nil {
		return fmt.Errorf("rename to %s: %w", path, err)
	}
	if err := d.o.FS.SyncDir(d.o.Dir); err != nil {
		return fmt.Errorf("sync %s: %w", d.o.Dir, err)
	}
	f, err := d.openSegment(path)
	if err != nil {
		return err
	}
	d.sealed.trim()
	d.createdAt = time.Now()
	d.file, d.path, d.head, d.off, d.end, d.written, d.zeroed = f, path, head, off, base, len(groups), 0
	if len(groups) > 0 {
		d.end = groups[len(groups)-1].end()
	}
	d.mu.Lock()
	if n := len(d.segments); n > 0 && d.segments[n-1].base == base {
		d.used -= d.segments[n-1].size
		d.overhead -= d.segments[n-1].overhead
		d.segments = d.segments[:n-1]
	}
	d.segments = append(d.segments, segment{name: name, base: base, size: off, version: d.version})
	d.used += off
	d.addOverhead(groups)
	if head.discard > d.dropped {
		d.dropped = head.discard
		d.notify()
	}
	d.mu.Unlock()
	d.o.FailPoint("synced")
	d.noteDurable()
	d.marked = d.durable
	return nil
}

// openSegment opens the newest segment for writing and starts to watch it.
func (d *Disk) openSegment(path string) (f File, err error) {
	if d.watchedFile, err = d.watch(path); err == nil {
		f, err = d.o.FS.Open(path)
	}
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", path, err)
	}
	return f, nil
}

// fill writes the header and the groups into an allocated file of the given length, and syncs it.
func (d *Disk) fill(path string, length int64, base engine.Position, groups []*group) (h segmentHeader, off int64, err error) {
	f, err := d.o.FS.Open(path)
	if err != nil {
		return h, 0, fmt.Errorf("open %s: %w", path, err)
	}
	head := make([]byte, segmentHeaderSize)
	h = segmentHeader{
		version: d.version, base: base, whole: base, discard: min(d.discard, base), id: d.id,
		length: length,
	}
	if len(groups) > 0 {
		h.whole = groups[len(groups)-1].end()
	}
	h.put(head)
	write := func(b []byte) {
		if err == nil {
			_, err = f.WriteAt(b, off)
			off += int64(len(b))
		}
	}
	write(head)
	for _, g := range groups {
		d.putHeader(g)
		g.off = off
		write(g.buf)
	}
	if err == nil {
		d.o.FailPoint("written")
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return h, 0, fmt.Errorf("write %s: %w", path, err)
	}
	return h, off, nil
}

// sealedFile is a segment that takes no more groups. It is truncated only after the next segment exists, because a last
// file that is shorter than its header says counts as damaged.
type sealedFile struct {
	file File // nil if there is none
	off  int64
}

// trim frees the unused end of the file and closes it. A failure only wastes space.
func (f *sealedFile) trim() {
	if f.file == nil {
		return
	}
	_ = f.file.Truncate(f.off)
	_ = f.file.Close() // already synced
	*f = sealedFile{}
}

// abandon closes the file without trimming it, because its successor may not exist.
func (f *sealedFile) abandon() {
	if f.file != nil {
		_ = f.file.Close() // already synced
		*f = sealedFile{}
	}
}

// seal finishes the current file. It syncs whatever the durability, because only the last file may have a torn end.
func (d *Disk) seal() error {
	d.o.FailPoint("roll")
	if d.durable < d.end {
		if err := d.sync(); err != nil {
			return err
		}
	}
	d.setAside()
	return nil
}

// setAside stops writing to the current file, which must be synced. The file keeps its length until it is trimmed.
func (d *Disk) setAside() { d.sealed, d.file = sealedFile{d.file, d.off}, nil }

// writeMarkers records the discard position that the cleaner has asked for and, after a delay, the durable position.
func (d *Disk) writeMarkers(now time.Time, final bool) error {
	d.mu.Lock()
	to, known := d.discarding, d.dropped
	d.mu.Unlock()
	if known < to {
		d.discard = to
		d.o.FailPoint("discard")
		if d.file == nil {
			if err := d.create(); err != nil {
				return err
			}
		}
		if err := d.writeMarker(); err != nil {
			return err
		}
		if err := d.sync(); err != nil {
			return err
		}
		d.mu.Lock()
		d.dropped = to
		d.notify()
		d.mu.Unlock()
	}
	if d.file != nil && d.marked < d.durable && (final || !now.Before(d.markAt)) {
		if err := d.writeMarker(); err != nil {
			return err
		}
	}
	// Damage that erases the end of the file also erases its markers, so the segment header repeats their position. Doing that with
	// each commit would add a block to each sync. A copy of a log does it soonest, because its silent loss could override intact copies.
	interval, urgent := headerInterval, final
	if d.version == logVersion {
		interval, urgent = markerDelay, d.marked == d.end
	}
	if d.file != nil && d.head.whole < d.marked && (urgent || !now.Before(d.headerAt)) {
		d.head.whole, d.headerAt = d.marked, now.Add(interval)
		return d.writeHeader()
	}
	return nil
}

// writeMarker appends an empty group. Its header records what is on disk, which lets the next start tell damage from a
// torn end.
func (d *Disk) writeMarker() error {
	g := &group{buf: make([]byte, groupHeaderSize), start: d.end}
	d.putHeader(g)
	if _, err := d.file.WriteAt(g.buf, d.off); err != nil {
		return fmt.Errorf("write %s: %w", d.path, err)
	}
	d.off += groupHeaderSize
	d.marked = d.durable
	return nil
}

// finish prepares the last file for the next start.
func (d *Disk) finish() error {
	if d.file == nil {
		return nil
	}
	if err := d.sync(); err != nil {
		return err
	}
	if d.diskFull { // the next start needs the rest of the file, and could not allocate it again
		err := d.file.Close()
		d.file = nil
		return err
	}
	// In this order, the file is never shorter than its header says, even after a power loss.
	if err := d.writeLength(d.off); err != nil {
		return err
	}
	d.setAside()
	d.sealed.trim()
	return nil
}

// writeHeader writes d.head to the current file.
func (d *Disk) writeHeader() error {
	b := make([]byte, segmentHeaderSize)
	d.head.put(b)
	if _, err := d.file.WriteAt(b, 0); err != nil {
		return fmt.Errorf("write %s: %w", d.path, err)
	}
	return nil
}

// writeLength records the minimum length of the file in its header, and syncs it.
func (d *Disk) writeLength(length int64) error {
	d.head.length = length
	if err := d.writeHeader(); err != nil {
		return err
	}
	if err := d.file.Sync(); err != nil {
		return fmt.Errorf("sync %s: %w", d.path, err)
	}
	return nil
}

// fault abandons the current file, whose content is unknown after a failed write or sync. The unsynced groups stay in
// memory and go into a new file.
func (d *Disk) fault(err error) {
	if d.file != nil {
		_ = d.file.Close() // the write error matters more
		d.file = nil
	}
	d.sealed.abandon()
	d.end = d.base()
	d.written = 0
	hint := fmt.Sprintf("check the disk (the write is retried every %v)", d.o.RetryInterval)
	switch {
	case isNoSpace(err):
		hint = "the disk is full: free disk space, or delete sessions, retained messages or streams"
	case errors.Is(err, errDeleted):
		hint = `do not stop the node yet: save what is in its memory with "lacewing ctl backup --full --partial NEWFILE", ` +
			"and then restore that backup into an empty data directory"
	}
	now := time.Now()
	if !d.faulty {
		d.faulty, d.faultAt = true, now
		d.o.Logger.Error("store write failed: rejecting messages that must be persisted", "dir", d.o.Dir, "err", err, "fix", hint)
	}
	d.retryAt = now.Add(d.o.RetryInterval)
	d.refused.Store(uint64(d.Staged())) // before the fault is counted, so that whoever sees the count also sees its effect
	d.setFailing(err)
	d.setErr(fmt.Errorf("the store cannot write: %w; %s", err, hint))
	if n := groupBytes(d.unsynced) + d.waiting(); n > backlogWarning {
		if _, ok := d.backlogLog.AllowAt(now, time.Minute); ok {
			d.o.Logger.Warn("large backlog of unwritten changes in memory", "dir", d.o.Dir, "bytes", n)
		}
	}
}

// setFailing tells the cleaner the result of the last write.
func (d *Disk) setFailing(err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.failing, d.stuck = err != nil, isNoSpace(err) && d.spaceFS != nil
	if err != nil {
		d.stats.Faults++
	} else {
		d.compaction, d.triedLive = nil, -1
	}
	d.notify()
}

// setErr sets the result of Err and notifies the engine. With nil, Err still reports a full store.
func (d *Disk) setErr(err error) {
	if err == nil {
		err = d.fullErr()
	}
	if err == nil {
		d.failed.Store(nil)
	} else {
		d.failed.Store(&err)
	}
	d.client.Progress()
}

// publish advances the committed position and notifies the engine and the cleaner.
func (d *Disk) publish() {
	p := d.durable
	if d.o.Durability != Fsync && !d.faulty {
		p = d.end
	}
	if uint64(p) > d.committed.Load() {
		d.count(d.unsynced[:d.written])
		d.committed.Store(uint64(p))
		d.o.FailPoint("committed")
		d.client.Progress()
	}
	d.mu.Lock()
	if d.durable > d.synced {
		d.synced = d.durable
		d.notify()
	}
	d.mu.Unlock()
}

// notify wakes the cleaner if it waits in await. The caller holds d.mu.
func (d *Disk) notify() {
	close(d.changed)
	d.changed = make(chan struct{})
}
