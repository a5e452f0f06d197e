package engine

import (
	"bytes"
	"container/heap"
	"context"
	"slices"
	"sort"
	"strings"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/list"
	"github.com/lacewing-mqtt/lacewing/engine/internal/pagefile"
	"github.com/lacewing-mqtt/lacewing/engine/internal/queue"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// Devices that return after an outage each need a few messages of every page of a stream. This file lets their scans share the work.
// While forward scans of a stream overlap, its pages are cached with an index of their topics. A scan that needs the disk lets those
// behind it go first, so the scans stay within reach of the cache.

const (
	// maxScanCache bounds the cache, which also takes no more than half of the pager's budget.
	maxScanCache = 64 << 20
	// scanCacheIdle is how long the cache outlives the last overlap of two scans.
	scanCacheIdle = int64(5 * time.Second)
	// A read waits for those behind it for at most maxScanWait, and not for its first pages. A read that soon has a full batch, or
	// soon reaches the end, therefore never waits.
	maxScanWait, unhinderedPages = 500 * time.Millisecond, 4
)

// sharedScans is the state of the forward scans of all streams.
type sharedScans struct {
	e     *Engine
	timer timer

	mu      sync.Mutex // a leaf lock; guards the fields below, and the places of the scans
	running map[*Session]*scanHeap
	until   map[*Session]int64 // the instant at which the scans of a stream stop sharing
	pages   map[cacheKey]*cachedPage
	byUse   list.List[*cachedPage] // the least recently used first
	size    int64
}

// scanPlace is the position of a scan among those of its stream.
type scanPlace struct {
	offset uint64
	index  int           // in the heap
	listed bool          // it is in the heap
	turn   chan struct{} // signaled when it is the first there

	// Only the scan's goroutine uses these.
	pages   int // how many it has passed
	hasTurn bool
	waited  time.Duration
	matches []uint32
	entries []pagefile.Entry
}

// scanHeap orders scans by their offsets.
type scanHeap []*scanPlace

func (h scanHeap) Len() int           { return len(h) }
func (h scanHeap) Less(i, j int) bool { return h[i].offset < h[j].offset }

func (h scanHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].index, h[j].index = i, j
}

func (h *scanHeap) Push(x any) {
	p := x.(*scanPlace)
	p.index, *h = len(*h), append(*h, p)
}

func (h *scanHeap) Pop() any {
	last := len(*h) - 1
	p := (*h)[last]
	(*h)[last], *h = nil, (*h)[:last]
	return p
}

// wakeFirst tells the scan with the lowest offset that it may use the disk.
func (h scanHeap) wakeFirst() {
	select {
	case h[0].turn <- struct{}{}:
	default:
	}
}

// cacheKey identifies the content that pager.read returns.
type cacheKey struct {
	id    uint64
	skip  int32
	shift int64
}

// A cachedPage has the Bloom filter of a page, its content, or both. Each is immutable once it is set.
type cachedPage struct {
	key     cacheKey
	loading chan struct{} // has an element while a scan reads either

	// Guarded by sharedScans.mu.
	bloom   pagefile.Bloom
	content *indexedPage
	size    int64
	place   list.Node[*cachedPage]
}

// cachedPageSize is about the size of an empty cachedPage, and indexedEntrySize what an indexedPage needs for each entry.
const cachedPageSize, indexedEntrySize = 400, 28

// indexedPage holds the offsets and bodies of a page.
type indexedPage struct {
	data    []byte
	entries []indexedEntry
	byTopic []uint32 // indexes of entries
}

// indexedEntry has two ranges of indexedPage.data.
type indexedEntry struct {
	seq         uint64
	body, topic pagefile.Extent
}

func newIndexedPage(entries []pagefile.Entry) *indexedPage {
	size := 0
	for i := range entries {
		size += len(entries[i].Body)
	}
	p := &indexedPage{data: make([]byte, 0, size), entries: make([]indexedEntry, len(entries)), byTopic: make([]uint32, len(entries))}
	var v pagefile.Body
	for i := range entries {
		body, at := entries[i].Body, uint32(len(p.data))
		_ = v.Read(body) // pager.read has checked it
		p.entries[i] = indexedEntry{
			seq: entries[i].Seq, body: pagefile.Extent{Offset: at, Length: uint32(len(body))},
			topic: pagefile.Extent{Offset: at + uint32(bytes.Index(body, v.Topic)), Length: uint32(len(v.Topic))},
		}
		p.data, p.byTopic[i] = append(p.data, body...), uint32(i)
	}
	slices.SortFunc(p.byTopic, func(i, j uint32) int { return bytes.Compare(p.topicOf(i), p.topicOf(j)) })
	return p
}

func (p *indexedPage) slice(at pagefile.Extent) []byte { return p.data[at.Offset:][:at.Length] }

func (p *indexedPage) topicOf(i uint32) []byte { return p.slice(p.entries[i].topic) }

func (p *indexedPage) size() int64 { return int64(len(p.data) + len(p.entries)*indexedEntrySize) }

// appendMatches appends the indexes of the entries that match a topic filter. It looks only at the topics that start with the
// levels before the filter's first wildcard.
func (p *indexedPage) appendMatches(matches []uint32, filter string) []uint32 {
	prefix := filter
	if i := strings.IndexAny(filter, "+#"); i >= 0 {
		prefix = filter[:max(i-1, 0)] // a/# also matches a
	}
	from := sort.Search(len(p.byTopic), func(i int) bool { return string(p.topicOf(p.byTopic[i])) >= prefix })
	for _, i := range p.byTopic[from:] {
		name := p.topicOf(i)
		if len(name) < len(prefix) || string(name[:len(prefix)]) != prefix {
			break
		}
		if prefix != "" && len(name) > len(prefix) && name[len(prefix)] > '/' { // so are all later ones
			break
		}
		if topic.Match(filter, name) {
			matches = append(matches, i)
		}
	}
	return matches
}

func (c *sharedScans) init(e *Engine) {
	c.e, c.timer.Owner = e, c
	c.running, c.until, c.pages = map[*Session]*scanHeap{}, map[*Session]int64{}, map[cacheKey]*cachedPage{}
}

func (c *sharedScans) capacity() int64 { return min(c.e.pager.budget.Load()/2, maxScanCache) }

// advance notes that a step of the forward scan x begins at the given offset, and reports whether it is to use the cache. The scan
// must call leave when it ends.
func (c *sharedScans) advance(x *scan, offset uint64) (shared bool) {
	now, place := c.e.time(), &x.place
	c.mu.Lock()
	h := c.running[x.s]
	if h == nil {
		h = new(scanHeap)
		c.running[x.s] = h
	}
	place.offset, place.hasTurn = offset, false
	if place.listed {
		heap.Fix(h, place.index)
	} else {
		place.listed, place.turn = true, make(chan struct{}, 1)
		heap.Push(h, place)
	}
	h.wakeFirst()
	overlaps := h.Len() > 1
	if overlaps {
		c.until[x.s] = now + scanCacheIdle
	}
	shared = now < c.until[x.s] && c.capacity() > 0 && c.e.memoryPressure() == MemoryNormal
	c.mu.Unlock()
	if overlaps || shared {
		c.e.setTimer(&c.timer, now+scanCacheIdle)
	}
	return shared
}

// leave undoes advance, if that has been called.
func (c *sharedScans) leave(x *scan) {
	if !x.place.listed {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	h := c.running[x.s]
	heap.Remove(h, x.place.index)
	if x.place.listed = false; h.Len() > 0 {
		h.wakeFirst()
	} else {
		delete(c.running, x.s)
	}
}

// fire frees the cache once no stream's scans share it.
func (c *sharedScans) fire(b *Batch) {
	c.mu.Lock()
	for s, until := range c.until {
		if until <= b.now {
			delete(c.until, s)
		}
	}
	idle := len(c.until) == 0
	if idle {
		c.shrink(0)
	}
	c.mu.Unlock()
	if !idle {
		c.e.setTimer(&c.timer, b.now+scanCacheIdle)
	}
}

// shrink evicts pages until the cache has at most the given size. c.mu is held.
func (c *sharedScans) shrink(size int64) {
	for c.size > size {
		p := c.byUse.First()
		c.byUse.Remove(&p.place)
		delete(c.pages, p.key)
		c.size -= p.size
	}
}

// lookUp returns the cache's entry for a page, which it adds if necessary, and what that has.
func (c *sharedScans) lookUp(key cacheKey) (*cachedPage, pagefile.Bloom, *indexedPage) {
	c.mu.Lock()
	defer c.mu.Unlock()
	p := c.pages[key]
	if p == nil {
		p = &cachedPage{key: key, loading: make(chan struct{}, 1), size: cachedPageSize}
		c.pages[key], c.size = p, c.size+p.size
	} else {
		c.byUse.Remove(&p.place)
	}
	c.byUse.Push(&p.place, p)
	c.shrink(c.capacity())
	return p, p.bloom, p.content
}

// read is Session.readStreamPage through the cache. It returns only the entries whose topics match the filters of x, with their
// offsets and bodies. They are valid until the next call for x.
func (c *sharedScans) read(ctx context.Context, x *scan, page *queue.PageCopy) pageContent {
	place := &x.place
	p, bloom, content := c.lookUp(cacheKey{page.ID, page.Skip, page.Shift(c.e.timeline.Skew())})
	if content == nil && !x.excludes(bloom) {
		c.awaitTurn(ctx, x)
		var err error
		if content, err = c.load(ctx, x, page, p); err != nil {
			return pageContent{err: err}
		}
	}
	if place.pages++; content == nil {
		x.work += bloomWork
		return pageContent{}
	}
	// The scans that are between two reads must not fall out of the cache, so a read covers at most a third of it.
	x.work += max(pageWork, int(min(3*maxScanWork*content.size()/max(c.capacity(), 1), maxScanWork)))
	place.matches, place.entries = place.matches[:0], place.entries[:0]
	for _, filter := range x.q.Filters {
		place.matches = content.appendMatches(place.matches, filter)
	}
	if len(x.q.Filters) == 0 {
		place.matches = append(place.matches, content.byTopic...)
	}
	slices.Sort(place.matches)
	for _, i := range slices.Compact(place.matches) {
		place.entries = append(place.entries, pagefile.Entry{Seq: content.entries[i].seq, Body: content.slice(content.entries[i].body)})
	}
	return pageContent{entries: place.entries}
}

// excludes reports whether a Bloom filter, which may be nil, allows no topic that matches x.
func (x *scan) excludes(f pagefile.Bloom) bool {
	return f != nil && x.isSelective() && !slices.ContainsFunc(x.keys, f.HasAll)
}

// awaitTurn waits until no scan of the stream is behind x. The turn lasts for the rest of its step.
func (c *sharedScans) awaitTurn(ctx context.Context, x *scan) {
	place := &x.place
	if place.hasTurn || place.pages < unhinderedPages || place.waited >= maxScanWait {
		return
	}
	began, timeout := time.Now(), time.NewTimer(maxScanWait-place.waited)
	defer timeout.Stop()
	for !place.hasTurn {
		c.mu.Lock()
		place.hasTurn = place.index == 0
		c.mu.Unlock()
		if place.hasTurn {
			break
		}
		select {
		case <-place.turn:
		case <-timeout.C:
			place.hasTurn = true
		case <-ctx.Done():
			place.hasTurn = true
		}
	}
	place.waited += time.Since(began)
}

// load returns the content of a page, or nil if its Bloom filter excludes x. It reads what no other scan has read meanwhile.
func (c *sharedScans) load(ctx context.Context, x *scan, page *queue.PageCopy, p *cachedPage) (*indexedPage, error) {
	select {
	case p.loading <- struct{}{}:
		defer func() { <-p.loading }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	bloom, content := p.bloom, p.content // only the holder of p.loading sets them
	if content != nil || x.excludes(bloom) {
		return content, nil
	}
	if err := c.e.streams.beginScanning(ctx); err != nil {
		return nil, err
	}
	defer c.e.streams.endScanning()
	if bloom == nil && x.isSelective() && page.Source.File != 0 {
		if part := bloomPart(page); c.e.pager.store.ReadPageFile(ctx, page.Source.File, []FilePart{part}) == nil {
			bloom = part.Data
		}
	}
	size := int64(cachedPageSize + len(bloom))
	if !x.excludes(bloom) {
		read := x.s.readStreamPage(ctx, new(pageReader), page)
		if read.err != nil {
			return nil, read.err
		}
		content = newIndexedPage(read.entries)
		size += content.size()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.pages[p.key] == p {
		c.size += size - p.size
	}
	p.bloom, p.content, p.size = bloom, content, size
	c.shrink(c.capacity())
	return content, nil
}
