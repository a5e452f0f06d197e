package engine

import (
	"context"
	"errors"
	"fmt"

	"github.com/lacewing-mqtt/lacewing/engine/internal/pagefile"
	"github.com/lacewing-mqtt/lacewing/engine/internal/queue"
	"github.com/lacewing-mqtt/lacewing/engine/internal/streamscan"
)

// This file connects package streamscan to the session of a stream and to the pager.

// scanSource implements [streamscan.Source] for one read of the stream s.
type scanSource struct {
	s      *Session
	scan   streamscan.Scan
	reader *pageReader // from pageReaders, until the end of the step
}

// newScan prepares a read of the stream s.
func (c *scanCache) newScan(s *Session, q *streamscan.Query) *streamscan.Scan {
	r := &scanSource{s: s}
	r.scan.Init(c.Cache, s, r, q)
	return &r.scan
}

func (r *scanSource) View(x *streamscan.Scan) (err error) {
	r.s.view(func(v sessionView) {
		if !r.s.isReadable(v) {
			err = errStreamMoving
			return
		}
		st := r.s.stream
		pages, tail := v.streamParts()
		x.Step(streamscan.View{ID: st.ID, Removed: st.Removed, Committed: st.committed, Pages: pages, Tail: tail})
	})
	return err
}

func (r *scanSource) Pin(p *page) *queue.PageCopy { return r.s.e.pager.pinPage(p) }

func (r *scanSource) Unpin(pages []*queue.PageCopy) {
	if r.reader != nil {
		pageReaders.Put(r.reader)
		r.reader = nil
	}
	r.s.e.pager.unpinPages(pages...)
}

func (r *scanSource) ReadPage(ctx context.Context, p *queue.PageCopy, more bool) ([]pagefile.Entry, error) {
	if more && r.reader == nil {
		r.reader = pageReaders.Get().(*pageReader)
	}
	reader := r.reader
	if reader == nil {
		reader = new(pageReader)
	}
	content := reader.readStreamPage(ctx, r.s, p)
	if errors.Is(content.err, ErrPageLost) {
		return nil, streamscan.ErrPageGone
	}
	return content.entries, content.err
}

func (r *scanSource) ReadBlooms(ctx context.Context, pages []*queue.PageCopy) []pagefile.Bloom {
	file := pages[0].Source.File
	if file == 0 { // the pages are borrowed
		return nil
	}
	parts, blooms := make([]FilePart, len(pages)), make([]pagefile.Bloom, len(pages))
	for i, p := range pages {
		blooms[i] = make(pagefile.Bloom, p.Index.BloomSize)
		parts[i] = FilePart{Offset: int64(p.Offset) + int64(p.Length), Data: blooms[i]}
	}
	if r.s.e.pager.store.ReadPageFile(ctx, file, parts) != nil {
		return nil // the scan reads the pages instead, which reports the error
	}
	return blooms
}

func (r *scanSource) Clock() streamscan.Clock {
	e := r.s.e
	now := e.time()
	return streamscan.Clock{Now: now, Wall: e.timeline.Wall(now), Skew: e.timeline.Skew()}
}

func (r *scanSource) OnCurrentClock(m *Message) *Message { return r.s.e.onCurrentClock(m) }

// readStreamPage reads a pinned page of the stream s into the memory of r. After ErrPageLost, the page is no longer in the queue.
func (r *pageReader) readStreamPage(ctx context.Context, s *Session, p *queue.PageCopy) pageContent {
	c := r.read(ctx, &s.e.pager, []*queue.PageCopy{p})[0]
	if errors.Is(c.err, ErrPageLost) {
		s.losePage(p.Of, c.err)
	} else if c.err != nil {
		c.err = fmt.Errorf("%w: %w", ErrStreamUnavailable, c.err)
	}
	return c
}

// scanCache is the cache of all scans. It implements [streamscan.Node].
type scanCache struct {
	*streamscan.Cache
	e     *Engine
	timer timer
}

// scanner is the interface of scanCache. It spares the engine's importers from compiling the types of the cache.
type scanner interface {
	readStream(ctx context.Context, s *Session, q *streamscan.Query) (streamscan.Batch, []byte, error)
	Size() int64
}

func newScanCache(e *Engine) *scanCache {
	c := &scanCache{e: e}
	c.timer.Owner = c
	c.Cache = streamscan.NewCache(c)
	return c
}

func (c *scanCache) Budget() int64          { return c.e.pager.budget.Load() }
func (c *scanCache) IsMemoryShort() bool    { return c.e.memoryPressure() != MemoryNormal }
func (c *scanCache) ScheduleSweep(at int64) { c.e.setTimer(&c.timer, at) }
func (c *scanCache) fire(b *Batch)          { c.Sweep(b.now) }
