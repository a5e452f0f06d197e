package engine

import (
	"context"
	"errors"
	"sync"
)

// This file reads the entries of pages.

// An arena hands out slices of one buffer, which it uses again after a reset. With many queues, a page has only a message or
// two, and allocating for each page would cost more than reading or writing it.
type arena[T any] struct{ buf []T }

// take returns n zero values.
func (a *arena[T]) take(n int) []T {
	if cap(a.buf)-len(a.buf) < n { // the earlier slices keep the old buffer
		a.buf = make([]T, 0, max(n, cap(a.buf)+cap(a.buf)/2))
	}
	from := len(a.buf)
	a.buf = a.buf[:from+n]
	return a.buf[from : from+n : from+n]
}

// reset invalidates the slices that take has returned.
func (a *arena[T]) reset() { a.buf = emptied(a.buf) }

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
	entries  arena[entry]
}

var pageReaders = sync.Pool{New: func() any { return new(pageReader) }}

// pageContent is the result of reading a page.
type pageContent struct {
	entries []entry // without the skipped ones
	err     error
}

// read reads pages from their files or their origins.
func (p *pager) read(ctx context.Context, pages []*pageCopy) []pageContent {
	return new(pageReader).read(ctx, p, pages)
}

// read is like pager.read, but its result is valid only until the next call.
func (r *pageReader) read(ctx context.Context, p *pager, pages []*pageCopy) []pageContent {
	r.contents.reset()
	r.parts.reset()
	r.data.reset()
	r.entries.reset()
	out := r.contents.take(len(pages))
	files, origins := map[uint64][]int{}, map[string][]int{}
	for i, x := range pages {
		if x.src.file != 0 {
			files[x.src.file] = append(files[x.src.file], i)
		} else {
			origins[x.src.origin] = append(origins[x.src.origin], i)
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
		p.readBorrowed(ctx, origin, pages, indexes, out)
	}
	var v bodyView
	for i := range out {
		c, x := &out[i], pages[i]
		if c.err == nil && len(c.entries) != int(x.skip+x.count) {
			c.err = errPageFormat
		}
		for j := 0; c.err == nil && j < len(c.entries); j++ {
			c.err = v.read(c.entries[j].body)
		}
		if c.err == nil {
			c.entries = c.entries[x.skip:]
		}
	}
	return out
}

// readFile reads the pages with the given indexes, which are in one file, into out.
func (r *pageReader) readFile(ctx context.Context, store PageStore, file uint64, pages []*pageCopy, indexes []int, out []pageContent) (err error) {
	defer func() {
		for _, i := range indexes {
			out[i].err = err
		}
	}()
	parts := r.parts.take(len(indexes))
	for j, i := range indexes {
		parts[j] = FilePart{int64(pages[i].offset), r.data.take(int(pages[i].length))}
	}
	if err := store.ReadPageFile(ctx, file, parts); err != nil {
		return err
	}
	var more []FilePart
	bodies, size := map[extent][]byte{}, pages[indexes[0]].src.size
	for j, i := range indexes {
		room := r.entries.take(int(min(uint32(pages[i].skip+pages[i].count), pages[i].length)))
		if out[i].entries, err = appendEntries(room[:0], parts[j].Data); err != nil {
			return err
		}
		for k := range out[i].entries {
			x := &out[i].entries[k]
			if x.flags&entryRef == 0 {
				continue
			}
			if size > 0 && int64(x.ref.offset)+int64(x.ref.length) > size {
				return errPageFormat
			}
			if x.body = bodies[x.ref]; x.body == nil {
				x.body = r.data.take(int(x.ref.length))
				bodies[x.ref], more = x.body, append(more, FilePart{int64(x.ref.offset), x.body})
			}
		}
	}
	if len(more) == 0 {
		return nil
	}
	return store.ReadPageFile(ctx, file, more)
}
