package streamscan

import (
	"container/heap"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/list"
	"github.com/lacewing-mqtt/lacewing/engine/internal/pagefile"
	"github.com/lacewing-mqtt/lacewing/engine/internal/queue"
)

// Devices that return after an outage each need a few messages of every page of a stream. This file lets their scans share the work.
// While forward scans of a stream overlap, its pages are cached with an index of their topics. A scan that needs the disk lets those
// behind it go first, so the scans stay within reach of the cache.

const (
	// maxScanCache bounds the cache, which also takes no more than half of Node.Budget.
	maxScanCache = 64 << 20
	// scanCacheIdle is how long the cache outlives the last overlap of two scans.
	scanCacheIdle = int64(5 * time.Second)
	// A read waits for those behind it for at most maxScanWait, and not for its first pages. A read that soon has a full batch, or
	// soon reaches the end, therefore never waits.
	maxScanWait, unhinderedPages = 500 * time.Millisecond, 4
)

// Cache is the state of the forward scans of all streams.
type Cache struct {
	node     Node
	scanning chan struct{} // has an element for each read that uses the disk

	mu      sync.Mutex // a leaf lock; guards the fields below, and the places of the scans
	running map[any]*scanHeap
	until   map[any]int64 // the instant at which the scans of a stream stop sharing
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
	p.index = len(*h)
	*h = append(*h, p)
}

func (h *scanHeap) Pop() any {
	last := len(*h) - 1
	p := (*h)[last]
	(*h)[last] = nil
	*h = (*h)[:last]
	return p
}

// wakeFirst tells the scan with the lowest offset that it may use the disk.
func (h scanHeap) wakeFirst() {
	select {
	case h[0].turn <- struct{}{}:
	default:
	}
}

// cacheKey identifies the content that Source.ReadPage returns.
type cacheKey struct {
	id    uint64
	skip  int32
	shift int64
}

// A cachedPage has the Bloom filter of a page, its content, or both. Each is immutable once it is set.
type cachedPage struct {
	key     cacheKey
	loading chan struct{} // has an element while a scan reads either

	// Guarded by Cache.mu.
	bloom   pagefile.Bloom
	content *indexedPage
	size    int64
	place   list.Node[*cachedPage]
}

// cachedPageSize is about the size of an empty cachedPage, and indexedEntrySize what an indexedPage needs for each entry.
const cachedPageSize, indexedEntrySize = 400, 28

// maxScans is the number of reads that use the disk at a time, so that queues keep their share of it.
const maxScans = 4

// NewCache returns an empty cache.
func NewCache(node Node) *Cache {
	return &Cache{
		node: node, scanning: make(chan struct{}, maxScans),
		running: map[any]*scanHeap{}, until: map[any]int64{}, pages: map[cacheKey]*cachedPage{},
	}
}

// Size returns the bytes in the cache.
func (c *Cache) Size() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.size
}

// beginScanning waits until the caller may use the disk. After success, it must call endScanning.
func (c *Cache) beginScanning(ctx context.Context) error {
	select {
	case c.scanning <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (c *Cache) endScanning() { <-c.scanning }

func (c *Cache) capacity() int64 { return min(c.node.Budget()/2, maxScanCache) }

// advance notes that a step of the forward scan x begins at the given offset, and reports whether it is to use the cache. The scan
// must call leave when it ends.
func (c *Cache) advance(x *Scan, offset uint64) (shared bool) {
	now, place := x.source.Clock().Now, &x.place
	c.mu.Lock()
	h := c.running[x.stream]
	if h == nil {
		h = new(scanHeap)
		c.running[x.stream] = h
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
		c.until[x.stream] = now + scanCacheIdle
	}
	shared = now < c.until[x.stream] && c.capacity() > 0 && !c.node.IsMemoryShort()
	c.mu.Unlock()
	if overlaps || shared {
		c.node.ScheduleSweep(now + scanCacheIdle)
	}
	return shared
}

// leave undoes advance, if that has been called.
func (c *Cache) leave(x *Scan) {
	if !x.place.listed {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	h := c.running[x.stream]
	heap.Remove(h, x.place.index)
	x.place.listed = false
	if h.Len() > 0 {
		h.wakeFirst()
	} else {
		delete(c.running, x.stream)
	}
}

// Sweep frees the cache once no stream's scans share it.
func (c *Cache) Sweep(now int64) {
	c.mu.Lock()
	for s, until := range c.until {
		if until <= now {
			delete(c.until, s)
		}
	}
	idle := len(c.until) == 0
	if idle {
		c.shrink(0)
	}
	c.mu.Unlock()
	if !idle {
		c.node.ScheduleSweep(now + scanCacheIdle)
	}
}

// shrink evicts pages until the cache has at most the given size. c.mu is held.
func (c *Cache) shrink(size int64) {
	for c.size > size {
		p := c.byUse.First()
		c.byUse.Remove(&p.place)
		delete(c.pages, p.key)
		c.size -= p.size
	}
}

// lookUp returns the cache's entry for a page, which it adds if necessary, and what that has.
func (c *Cache) lookUp(key cacheKey) (*cachedPage, pagefile.Bloom, *indexedPage) {
	c.mu.Lock()
	defer c.mu.Unlock()
	p := c.pages[key]
	if p == nil {
		p = &cachedPage{key: key, loading: make(chan struct{}, 1), size: cachedPageSize}
		c.pages[key] = p
		c.size += p.size
	} else {
		c.byUse.Remove(&p.place)
	}
	c.byUse.Push(&p.place, p)
	c.shrink(c.capacity())
	return p, p.bloom, p.content
}

// read is Source.ReadPage through the cache. It returns only the entries whose topics match the filters of x, with their
// offsets and bodies. They are valid until the next call for x.
func (c *Cache) read(ctx context.Context, x *Scan, page *queue.PageCopy) ([]pagefile.Entry, error) {
	place := &x.place
	p, bloom, content := c.lookUp(cacheKey{page.ID, page.Skip, page.Shift(x.source.Clock().Skew)})
	if content == nil && !x.excludes(bloom) {
		c.awaitTurn(ctx, x)
		var err error
		if content, err = c.load(ctx, x, page, p); err != nil {
			return nil, err
		}
	}
	place.pages++
	if content == nil {
		x.work += bloomWork
		return nil, nil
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
	return place.entries, nil
}

// excludes reports whether a Bloom filter, which may be nil, allows no topic that matches x.
func (x *Scan) excludes(f pagefile.Bloom) bool {
	return f != nil && x.isSelective() && !slices.ContainsFunc(x.keys, f.HasAll)
}

// awaitTurn waits until no scan of the stream is behind x. The turn lasts for the rest of its step.
func (c *Cache) awaitTurn(ctx context.Context, x *Scan) {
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
func (c *Cache) load(ctx context.Context, x *Scan, page *queue.PageCopy, p *cachedPage) (*indexedPage, error) {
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
	if err := c.beginScanning(ctx); err != nil {
		return nil, err
	}
	defer c.endScanning()
	if bloom == nil && x.isSelective() {
		if read := x.source.ReadBlooms(ctx, []*queue.PageCopy{page}); read != nil {
			bloom = read[0]
		}
	}
	size := int64(cachedPageSize + len(bloom))
	if !x.excludes(bloom) {
		entries, err := x.source.ReadPage(ctx, page, false)
		if err != nil {
			return nil, err
		}
		content = newIndexedPage(entries)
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
