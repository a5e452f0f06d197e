package engine

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"slices"
	"sort"
	"sync"

	"github.com/lacewing-mqtt/lacewing/engine/internal/pagefile"
	"github.com/lacewing-mqtt/lacewing/engine/internal/queue"
)

// This file reads the entries of pages.

// An arena hands out slices of one buffer, which it uses again after a reset. With many queues, a page has only a message or
// two, and allocating for each page would cost more than reading or writing it.
// It has no methods, because every importer of the engine would compile them again for each element type.
type arena[T any] = []T

// carve returns n zero values from an arena. They are valid until the arena is emptied.
func carve[T any](a *arena[T], n int) []T {
	if cap(*a)-len(*a) < n { // the earlier slices keep the old buffer
		*a = make([]T, 0, max(n, cap(*a)+cap(*a)/2))
	}
	from := len(*a)
	*a = (*a)[:from+n]
	return (*a)[from : from+n : from+n]
}

// emptied returns s with the length 0, and without references that would keep garbage alive.
func emptied[T any](s []T) []T {
	clear(s)
	return s[:0]
}

// A pageReader owns the memory of the pages that it has read last.
type pageReader struct {
	contents arena[pageContent]
	parts    arena[FilePart]
	data     arena[byte]
	entries  arena[pagefile.Entry]
	ranges   []pagefile.Extent // scratch space of readSharedBodies

	// The shared bodies outlast a read, because the next queue of a broadcast needs the same ones.
	shared      map[fileRange][]byte
	sharedData  arena[byte]
	sharedBytes int64
}

type fileRange struct {
	file *pagefile.Source
	pagefile.Extent
}

var pageReaders = sync.Pool{New: func() any { return new(pageReader) }}

// pageContent is the result of reading a page.
type pageContent struct {
	entries []pagefile.Entry // without the skipped ones
	skew    int64            // the timeline's, to which their times have been corrected
	err     error
}

// read reads pages from their files or their origins.
func (p *pager) read(ctx context.Context, pages []*queue.PageCopy) []pageContent {
	return new(pageReader).read(ctx, p, pages)
}

// read is like pager.read, but its result is valid only until the next call.
func (r *pageReader) read(ctx context.Context, p *pager, pages []*queue.PageCopy) []pageContent {
	r.contents = emptied(r.contents)
	r.parts = emptied(r.parts)
	r.data = r.data[:0] // reads overwrite it, so it need not be cleared
	r.entries = emptied(r.entries)
	if r.shared == nil || r.sharedBytes > p.fileSize()/2 {
		r.shared = map[fileRange][]byte{}
		r.sharedData = r.sharedData[:0]
		r.sharedBytes = 0
	}
	out := carve(&r.contents, len(pages))
	files, origins := map[uint64][]int{}, map[string][]int{}
	for i, x := range pages {
		if x.Source.File != 0 {
			files[x.Source.File] = append(files[x.Source.File], i)
		} else {
			origins[x.Source.Origin] = append(origins[x.Source.Origin], i)
		}
	}
	for file, indexes := range files {
		// After damage, each page is read alone to find out which of them it affects.
		if err := r.readFile(ctx, p.store, file, pages, indexes, out); errors.Is(err, ErrPageLost) && len(indexes) > 1 {
			for i := range indexes {
				_ = r.readFile(ctx, p.store, file, pages, indexes[i:i+1], out) // it is in out
			}
		}
	}
	for origin, indexes := range origins {
		r.readBorrowed(ctx, p, origin, pages, indexes, out)
	}
	var checker pagefile.Checker
	shifter := pagefile.Shifter{}
	skew := p.e.timeline.Skew()
	for i := range out {
		c, x := &out[i], pages[i]
		if c.err == nil && len(c.entries) != int(x.Skip+x.Count) {
			c.err = pagefile.ErrFormat
		}
		for j := 0; c.err == nil && j < len(c.entries); j++ {
			c.err = checker.Check(&c.entries[j])
		}
		if c.skew = skew; c.err != nil {
			continue
		}
		c.entries = c.entries[x.Skip:]
		if shift := x.Shift(skew); shift != 0 {
			shifter.ShiftTimes(c.entries, shift)
		}
	}
	return out
}

// roomFor returns an empty slice for the entries of x, which are encoded in at most length bytes.
func (r *pageReader) roomFor(x *queue.PageCopy, length int) []pagefile.Entry {
	return carve(&r.entries, min(max(int(x.Skip+x.Count), 0), length))[:0]
}

// readFile reads the pages with the given indexes, which are in one file, into out.
func (r *pageReader) readFile(ctx context.Context, store PageStore, file uint64, pages []*queue.PageCopy, indexes []int, out []pageContent) (err error) {
	defer func() {
		for _, i := range indexes {
			out[i].err = err
		}
	}()
	parts := carve(&r.parts, len(indexes))
	for j, i := range indexes {
		parts[j] = FilePart{int64(pages[i].Offset), carve(&r.data, int(pages[i].Length))}
	}
	if err := store.ReadPageFile(ctx, file, parts); err != nil {
		return err
	}
	for j, i := range indexes {
		if out[i].entries, err = pagefile.AppendEntries(r.roomFor(pages[i], len(parts[j].Data)), parts[j].Data); err != nil {
			return err
		}
	}
	return r.readSharedBodies(ctx, store, pages[indexes[0]].Source, func(yield func(*pagefile.Entry) bool) {
		for _, i := range indexes {
			for k := range out[i].entries {
				if x := &out[i].entries[k]; x.Flags&pagefile.EntryRef != 0 && !yield(x) {
					return
				}
			}
		}
	})
}

// readSharedBodies gives the entries the bodies that they refer to. Those mostly lie next to each other, in the first page that
// has them, so they are read as a few ranges.
func (r *pageReader) readSharedBodies(ctx context.Context, store PageStore, src *pagefile.Source, entries iter.Seq[*pagefile.Entry]) error {
	r.ranges = r.ranges[:0]
	for x := range entries {
		r.ranges = appendRange(r.ranges, x.Ref)
	}
	if len(r.ranges) == 0 {
		return nil
	}
	slices.SortFunc(r.ranges, func(a, b pagefile.Extent) int { return cmp.Compare(a.Offset, b.Offset) })
	disjoint := r.ranges[:0]
	for _, x := range r.ranges {
		disjoint = appendRange(disjoint, x)
	}
	if src.Size > 0 && disjoint[len(disjoint)-1].End() > src.Size {
		return pagefile.ErrFormat
	}
	parts, err := r.readRanges(ctx, store, src, disjoint)
	if err != nil {
		return err
	}
	for x := range entries {
		i := sort.Search(len(disjoint), func(i int) bool { return disjoint[i].End() >= x.Ref.End() })
		x.Body = parts[i].Data[x.Ref.Offset-disjoint[i].Offset:][:x.Ref.Length:x.Ref.Length]
	}
	return nil
}

// readRanges returns the content of ranges with shared bodies. It reads those that r does not have yet.
func (r *pageReader) readRanges(ctx context.Context, store PageStore, src *pagefile.Source, ranges []pagefile.Extent) ([]FilePart, error) {
	parts := carve(&r.parts, len(ranges))
	missing := carve(&r.parts, len(ranges))[:0]
	for i, x := range ranges {
		parts[i] = FilePart{int64(x.Offset), r.shared[fileRange{src, x}]}
		if parts[i].Data == nil {
			parts[i].Data = carve(&r.sharedData, int(x.Length))
			r.sharedBytes += int64(x.Length) + entryMemory
			missing = append(missing, parts[i])
		}
	}
	if len(missing) == 0 {
		return parts, nil
	}
	if err := store.ReadPageFile(ctx, src.File, missing); err != nil {
		return nil, err
	}
	for i, x := range ranges {
		r.shared[fileRange{src, x}] = parts[i].Data
	}
	return parts, nil
}

// maxRangeGap is the most bytes between two bodies of a range. It is less than a block of the file, so damage that affects
// neither body does not affect the range.
const maxRangeGap = 256

// appendRange extends the last of the ranges if x begins in it or closely follows it, and otherwise appends x.
func appendRange(ranges []pagefile.Extent, x pagefile.Extent) []pagefile.Extent {
	if n := len(ranges); n > 0 {
		if last := &ranges[n-1]; x.Offset >= last.Offset && int64(x.Offset) <= last.End()+maxRangeGap {
			last.Length = uint32(max(last.End(), x.End())) - last.Offset
			return ranges
		}
	}
	return append(ranges, x)
}

// maxReadSharing is the most pages that readSize expects to have the same messages.
const maxReadSharing = 64

// readSize estimates the memory that x adds to a read whose last page is previous, which may be nil. The pages of one file need
// their shared messages only once. If that estimate is too low, the size of the file still bounds the read.
func readSize(x, previous *queue.PageCopy) int64 {
	bodies := x.Size()
	if previous != nil && previous.FileKey() == x.FileKey() {
		bodies = min(bodies, max(int64(x.Weight), bodies/maxReadSharing))
	}
	return bodies + int64(x.Skip+x.Count)*entryMemory // a decoded entry can be far larger than its message
}
