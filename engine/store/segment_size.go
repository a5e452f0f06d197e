package store

import (
	"slices"
	"time"
)

// A store that holds little and writes slowly uses small segments and spares, so that its disk space follows its data.
// Options.SegmentSize is the largest size.

const (
	// A segment that fills within quickFill makes the next one twice as large.
	quickFill = 2 * time.Second
	// settleAfter is how long a store is idle before it gives space back. A follower waits half as long, so that what
	// the leader then rewrites goes into its new segment.
	settleAfter = 10 * time.Second
	// scarceSegments is the room on the disk, in segments of the largest size, below which a store uses only that size.
	// Its spares then hold the whole reserve.
	scarceSegments = 16
)

// segmentSize returns the size of the next segment.
func (d *Disk) segmentSize() int64 { return d.size.Load() }

// sizeFor returns the smallest segment size that is at least n, or the largest one.
func (d *Disk) sizeFor(n int64) int64 {
	size := int64(minScaledSegment)
	for size < n && size < d.o.SegmentSize {
		size *= 2
	}
	if d.spaceFS != nil && d.available() < scarceSegments*d.o.SegmentSize {
		return d.o.SegmentSize
	}
	return min(size, d.o.SegmentSize)
}

// growSegments adapts the size to the data and the traffic when a segment is full. Each cleaning step visits all sessions,
// so a segment should be as large as the live data. A follower does not know that size, and estimates it.
func (d *Disk) growSegments(now time.Time) {
	live := d.client.Live()
	d.mu.Lock()
	size := max(d.segmentSize(), min(live, d.used/4))
	d.mu.Unlock()
	if now.Sub(d.createdAt) < quickFill {
		size = max(size, 2*d.segmentSize())
	}
	d.size.Store(d.sizeFor(size))
}

// noteWrite postpones settle.
func (d *Disk) noteWrite(now time.Time) {
	if d.o.SegmentSize <= minScaledSegment {
		return
	}
	d.settleAt = now.Add(settleAfter)
	if d.client.Live() == maxLength {
		d.settleAt = now.Add(settleAfter / 2)
	}
}

// settle shrinks the segments and spares of an idle store. If it is mostly garbage, settle starts a new segment, so that the
// cleaner can free all others.
func (d *Disk) settle(now time.Time) error {
	if d.settleAt.IsZero() || now.Before(d.settleAt) || d.file == nil {
		return nil
	}
	if d.isLoading() { // Live is still too low, and the cleaner would write everything again, to every copy
		d.settleAt = now.Add(settleAfter)
		return nil
	}
	d.settleAt = time.Time{}
	live := d.client.Live()
	follower := live == maxLength
	if follower {
		live = 0
	}
	size := d.sizeFor(live)
	if d.sizeFor(live/8) == d.o.SegmentSize { // the disk is scarce, or the live data of several segments is too much to write again
		return nil
	}
	d.size.Store(min(size, d.segmentSize()))
	d.trimSpares()
	d.mu.Lock()
	wasteful := d.used > 2*live+minScaledSegment && (!follower || d.off > minScaledSegment/2)
	d.mu.Unlock()
	if !wasteful && d.head.length <= d.segmentSize() {
		return nil
	}
	return d.roll(wasteful && !follower)
}

// roll starts a new segment. With freeOlder, the cleaner then frees all others.
func (d *Disk) roll(freeOlder bool) error {
	if err := d.seal(); err != nil {
		return err
	}
	if err := d.create(); err != nil {
		return err
	}
	if freeOlder {
		d.mu.Lock()
		d.settleTo = d.head.base
		d.mu.Unlock()
	}
	return nil
}

// isLoading reports whether an engine is being restored from d, or from the [Log] that d writes.
func (d *Disk) isLoading() bool {
	c, writesLog := d.client.(logClient)
	if !writesLog {
		return d.loading.Load()
	}
	f := c.l.feed.Load()
	return f != nil && (f.client.Load() == nil || f.d.loading.Load())
}

// isSettling reports whether roll has left segments for the cleaner. The caller holds d.mu.
func (d *Disk) isSettling() bool { return len(d.segments) > 1 && d.segments[0].base < d.settleTo }

// trimSpares deletes the spares that the reserve does not need, and truncates the others to the segment size.
func (d *Disk) trimSpares() {
	d.mu.Lock()
	spares := d.spares
	d.spares = nil
	d.mu.Unlock()
	slices.Reverse(spares)
	for i, s := range spares {
		if size, err := d.prepareSpare(d.join(s.name)); i < reserveSegments && err == nil {
			d.addSpare(spare{s.name, size})
		} else {
			d.removeFile(s.name)
		}
	}
	d.freeAt = time.Time{}
}
