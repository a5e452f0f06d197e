package store

import (
	"errors"
	"fmt"
	"path/filepath"
	"syscall"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
)

// The store frees space by writing: the cleaner copies the live records of an old segment before it deletes the file, and
// a removal is a record too. A store that accepted messages until its last byte could therefore never recover.
//
// The invariant is that new messages are rejected while there is still a reserve for those writes. The slack is what
// remains for new messages under each of the two limits:
//
//	limit slack = MaxBytes - bytes in use - reserve
//	disk slack  = room - reserve - what a cleaning step rewrites besides messages
//
// The room is the rest of the current segment, the spare files, and the disk's free space minus the headroom. The store is
// full when either slack is negative. It accepts messages again only half a segment later, so that the state does not flap.

const (
	// reserveSegments is how much room, in segments, a full store keeps for removals and for cleaning.
	reserveSegments = 2

	// On a small disk, a segment and the headroom each take at most 1/diskShare of it.
	diskShare = 16
	// minScaledSegment is the lower bound of that scaling. It holds any group of ordinary messages.
	minScaledSegment = 2 * groupTarget
	// maxHeadroom is the free space that the store leaves to the rest of the data directory, in bytes.
	maxHeadroom = 64 << 20

	// pollInterval is how often an idle store checks the free space and its directory.
	pollInterval = time.Second
)

// space is the committer's view of the disk.
type space struct {
	spaceFS  SpaceFS // nil if the free space is unknown; the store then has no spare files
	diskSize int64
	headroom int64 // free bytes that the store does not use
	free     int64 // at the last reading
	freeAt   time.Time
	denied   bool // an allocation has failed despite the reading, for example because of a quota
	refillAt time.Time

	atLimit  bool // MaxBytes is reached
	diskFull bool

	cleanAt int64 // the slack below which the cleaner collects any garbage; guarded by Disk.mu
}

// fitDisk scales the segment size and the headroom to the size of the disk.
func (d *Disk) fitDisk() {
	fsys, ok := d.o.FS.(SpaceFS)
	if !ok {
		return
	}
	free, size, err := fsys.Space(d.o.Dir)
	if err != nil || size <= 0 {
		return // some network and FUSE file systems report nothing
	}
	d.spaceFS, d.free, d.diskSize, d.headroom = fsys, free, size, min(size/diskShare, maxHeadroom)
	d.o.SegmentSize = min(d.o.SegmentSize, max(size/diskShare, minScaledSegment))
}

// readFree updates the reading of the free space. If that fails, the previous reading stays.
func (d *Disk) readFree() {
	if free, _, err := d.spaceFS.Space(d.o.Dir); err == nil {
		d.free = free
	}
	d.freeAt = time.Now()
}

// available returns how much of the free space the store may allocate.
func (d *Disk) available() int64 {
	if d.denied {
		return 0
	}
	return max(d.free-d.headroom, 0)
}

// remainder returns the unused bytes of the current segment file.
func (d *Disk) remainder() int64 {
	if d.file == nil {
		return 0
	}
	return max(d.capacity()-d.off, 0)
}

// capacity returns the offset up to which the current segment file takes groups.
func (d *Disk) capacity() int64 { return min(d.head.length, d.segmentSize()) }

// isNoSpace reports whether err means that the disk is full or a quota is used up.
func isNoSpace(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
}

// rewriteOverhead is an upper bound on what a cleaning step stages besides messages. The engine rewrites a session
// with all of its deliveries, including those in newer segments. The caller holds d.mu.
func (d *Disk) rewriteOverhead(live int64) int64 { return min(d.overhead, live) }

// measure checks the store against its two limits, MaxBytes and the disk, and wakes the cleaner if it may have work.
func (d *Disk) measure(now time.Time) {
	size, live := d.o.SegmentSize, d.client.Live()
	d.mu.Lock()
	if n := len(d.segments); n > 0 && d.file != nil {
		d.used += d.off - d.segments[n-1].size
		d.segments[n-1].size = d.off
	}
	stale := d.freed
	d.unwritten = 0
	if d.file != nil {
		d.unwritten = max(d.head.length-d.off, 0)
	}
	d.mu.Unlock()
	if d.spaceFS != nil && (d.stale.Swap(false) || stale || d.freeAt.IsZero() || now.Sub(d.freeAt) >= pollInterval) {
		d.readFree()
		d.size.Store(d.sizeFor(d.segmentSize()))
		d.refillSpares(now)
	}

	d.mu.Lock()
	used, paged, files := d.used, d.pages.Bytes(), len(d.segments)
	limitSlack, diskSlack := int64(maxLength), int64(maxLength) // bytes until the store is full
	if limit := d.o.maxBytes(); limit > 0 {
		limitSlack = limit - used - paged - reserveSegments*size
	}
	if d.spaceFS != nil {
		room := d.remainder() + d.spareBytes() + d.available()
		d.roomEnd = d.end + engine.Position(room)
		d.lastResort = 0
		if !d.denied {
			d.lastResort = min(d.free, size)
		}
		if n := len(d.spares); n > 0 {
			d.lastResort = max(d.lastResort, d.spares[n-1].size)
		}
		diskSlack = room - reserveSegments*size - d.rewriteOverhead(live)
	}
	d.slack, d.diskSlack = min(limitSlack, diskSlack), diskSlack
	if stale {
		d.freed = false
		d.notify()
	}
	capacity := used + paged + d.slack
	d.cleanAt = max(size, d.margin(capacity)/8*5)
	cleanAt, cleaning := d.cleanAt, d.cleaning
	urgent := d.slack < cleanAt || d.stuck || d.pressed || d.converting() || d.isSettling()
	d.mu.Unlock()

	// The client reads the capacity at any time, and must never see one that other files have lowered without that cause.
	slack, wasDisplaced := min(limitSlack, diskSlack), d.IsDisplaced()
	displaced := d.haveOtherFilesMost(capacity, limitSlack, diskSlack)
	d.pages.displaced.Store(displaced || wasDisplaced)
	if slack < maxLength {
		d.pages.capacity.Store(max(capacity, 1))
	}
	d.pages.displaced.Store(displaced)
	if (cleaning || d.congested.Load()) && !d.atLimit { // the cleaner's copies, and garbage that it is about to free, may use the reserve
		d.updateFull(min(limitSlack, maxLength-size)+size, diskSlack)
	} else {
		d.updateFull(limitSlack, diskSlack)
	}
	garbage, pageGarbage := max(used-live, 0), max(paged-livePages(d.client), 0)
	d.updateWarning(used+paged-garbage-pageGarbage, used+paged, limitSlack, diskSlack, displaced != wasDisplaced)
	margin := d.margin(capacity)
	congested := slack-int64(d.Staged()-min(d.end, d.Staged())) < margin/2 && slack+garbage+pageGarbage > margin/2 && (garbage > size || garbage+pageGarbage > size+margin/4)
	if d.congested.Swap(congested) != congested {
		d.wakeCleaner()
		d.client.Progress()
	}
	d.kickPending = urgent || files >= 2 && (used > minSegments*d.segmentSize() || files > maxSegments)
	// Paging writes each message twice, so a fast publisher could use up the last segment within kickAfter.
	if d.kickPending && (!now.Before(d.kickAt) || slack < cleanAt) {
		d.kickAt, d.kickPending = now.Add(kickAfter), false
		d.wakeCleaner()
	}
}

// margin returns the part of the capacity that live data leaves to garbage before the store warns.
func (d *Disk) margin(capacity int64) int64 { return max(capacity/5, 2*d.o.SegmentSize) }

// Congested reports whether garbage is about to fill the store because it arises faster than it is collected.
func (d *Disk) Congested() bool { return d.writing().congested.Load() }

// remeasure has the committer measure again, because page files have changed.
func (d *Disk) remeasure() {
	d.stale.Store(true)
	d.wakeCommitter()
}

// livePages returns the bytes of page files that c uses.
func livePages(c engine.StoreClient) int64 {
	if p, ok := c.(engine.PageClient); ok {
		return p.LivePages()
	}
	return 0
}

// updateFull enters the full state when either slack is used up, and leaves it half a segment later.
func (d *Disk) updateFull(limitSlack, diskSlack int64) {
	full := func(was bool, slack int64) bool { return slack < 0 || was && slack < d.o.SegmentSize/2 }
	atLimit, diskFull := full(d.atLimit, limitSlack), full(d.diskFull, diskSlack)
	switch {
	case atLimit == d.atLimit && diskFull == d.diskFull:
		return
	case diskFull:
		d.o.Logger.Error("disk full: rejecting messages that must be persisted", "dir", d.o.Dir, "free_bytes", d.free)
	case atLimit:
		d.o.Logger.Error("store full: rejecting messages that must be persisted", "dir", d.o.Dir, "max_bytes", d.o.maxBytes())
	default:
		d.o.Logger.Info("store has space again: accepting messages", "dir", d.o.Dir)
	}
	d.atLimit, d.diskFull = atLimit, diskFull
	if !d.faulty {
		d.setErr(nil)
	}
}

// fullError is an [engine.ErrStoreFull] that names the limit.
type fullError string

func (e fullError) Error() string { return string(e) }
func (e fullError) Unwrap() error { return engine.ErrStoreFull }

// diskFullError is a fullError that is also an [engine.ErrDiskFull].
type diskFullError string

func (e diskFullError) Error() string   { return string(e) }
func (e diskFullError) Unwrap() []error { return []error{engine.ErrStoreFull, engine.ErrDiskFull} }

// fullErr returns the reason why the store is full, or nil if it is not.
func (d *Disk) fullErr() error {
	switch {
	case d.diskFull:
		return diskFullError(fmt.Sprintf("the disk that holds %s is full; free disk space, or delete sessions, retained messages or streams",
			filepath.Clean(d.o.Dir)))
	case d.atLimit:
		return fullError(fmt.Sprintf("the store has reached its limit of %d bytes; raise store.max_bytes, or delete sessions, retained messages or streams",
			d.o.maxBytes()))
	}
	return nil
}

// haveOtherFilesMost returns the next value of IsDisplaced. It ends only a segment beyond the threshold, so that it does not flap.
func (d *Disk) haveOtherFilesMost(capacity, limitSlack, diskSlack int64) bool {
	var bias int64
	if d.IsDisplaced() {
		bias = d.o.SegmentSize
	}
	return diskSlack-bias < limitSlack && capacity+reserveSegments*d.o.SegmentSize+d.headroom-bias < d.diskSize/2
}

// IsDisplaced reports whether other files take most of the disk, and thereby limit the capacity of [Disk.PageSpace].
func (d *Disk) IsDisplaced() bool { return d.pages.displaced.Load() }

// updateWarning sets the warning when live data takes more than 80% of what the store can hold, or when less than two
// segments are left for more. Garbage counts as free, because the cleaner reclaims it in time.
func (d *Disk) updateWarning(live, used, limitSlack, diskSlack int64, hasNewCause bool) {
	capacity := used + min(limitSlack, diskSlack)
	margin := d.margin(capacity)
	warned := d.Warning() != nil
	if warned {
		margin += d.o.SegmentSize / 2
	}
	switch low := capacity-live < margin; {
	case low == warned && (!low || !hasNewCause):
		return
	case low:
		err := fmt.Errorf("the disk that holds %s is nearly full; free disk space, or delete sessions, retained messages or streams",
			filepath.Clean(d.o.Dir))
		if d.IsDisplaced() {
			err = fmt.Errorf("the disk that holds %s is nearly full, and other files take most of it; free disk space", filepath.Clean(d.o.Dir))
		} else if limitSlack < diskSlack {
			err = fmt.Errorf("the store is close to its limit of %d bytes; raise store.max_bytes, or delete sessions, retained messages or streams",
				d.o.maxBytes())
		}
		d.warning.Store(&err)
		d.o.Logger.Warn("store nearly full", "dir", d.o.Dir, "err", err)
	default:
		d.warning.Store(nil)
	}
	d.client.Progress()
}

// Warning returns a description while the store is nearly full, and nil otherwise. It is set before [Disk.Err] reports
// [engine.ErrStoreFull], and the client's Progress is called when it changes.
func (d *Disk) Warning() error {
	if err := d.warning.Load(); err != nil {
		return *err
	}
	return nil
}
