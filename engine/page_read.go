package engine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"iter"
	"slices"
	"sort"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/message"
	"github.com/lacewing-mqtt/lacewing/engine/internal/pagefile"
	"github.com/lacewing-mqtt/lacewing/engine/internal/queue"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
)

// This file reads the entries of pages, for the sessions that load them and for the search for damage.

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

// The sessions that load the same message from their pages share it, as they did before it was paged out.

// loadedMessages are the messages that have been loaded, and that other pages probably have too. Devices often return one at a
// time, so a message stays for a while after its last delivery.
type loadedMessages struct {
	sharedMessages
	added atomic.Int64 // bytes of memory since the last trim
	timer timer
}

const (
	loadedIdleTime     = int64(10 * time.Minute) // how long a message is remembered after its last load
	loadedTrimInterval = int64(2 * time.Second)
)

// loadedRoom returns the memory for the loaded messages that no session has.
func (p *pager) loadedRoom() int64 { return p.budget.Load() / 4 }

func loadedCost(m *refMessage) int64 { return int64(m.Memory() + queue.DeliveryOverhead) }

func (t *loadedMessages) fire(b *Batch) { t.trim(b) }

// trim forgets the idle messages, and the unused ones that exceed their room. It picks those at random, because the sessions of a
// fleet repeat the same sequence, which would defeat forgetting the oldest.
func (t *loadedMessages) trim(b *Batch) {
	e := b.e
	room := e.pager.loadedRoom()
	idleTime := loadedIdleTime
	if e.pager.live.Load() == 0 { // only a session that arrives with pages could still need them
		idleTime = 2 * loadedTrimInterval
	}
	if e.space.nearlyFull.Load() || e.memoryPressure() != MemoryNormal {
		room = 0
	}
	t.added.Store(0)
	left := t.sweep(&e.durable, func(x *sharedMessage) bool {
		if b.now-x.usedAt >= idleTime {
			return true
		}
		if !x.isUnused() {
			return false
		}
		room -= loadedCost(x.m)
		return room < 0
	})
	if left > 0 {
		e.setTimer(&t.timer, b.now+loadedTrimInterval)
	}
}

// mayShare reports whether the message of the entry x of p is worth looking up. The deliveries of outboxes and share groups are
// excluded, because they are told apart by their messages when they change their queue.
func (l *pageLoad) mayShare(p *page, x *pagefile.Entry) bool {
	isRepeated := x.Flags&pagefile.EntryRef != 0 || p.SharesMessages()
	isStored := x.Seq != 0 && l.s.persisted.Load() != nil
	return isRepeated && isStored && len(x.Share) == 0 && l.s.kind.has(isClient)
}

// loadedKeyOf also tells apart the copies of a message that have come from different nodes or processes, whose deadlines can differ.
func loadedKeyOf(m *Message) sharedKey {
	type deadline struct {
		expiry   uint32
		skew     int64
		restored bool
	}
	key, state := sharedKeyOf(m), message.StateOf(m)
	key.hash += maphash.Comparable(sharedSeed, deadline{m.Expiry, state.Skew, state.Restored != nil})
	return key
}

// shareMessage returns a reference to a copy of m, and whether that copy existed already. The table stays locked until endSharing.
func (l *pageLoad) shareMessage(m *Message) (own *refMessage, existed bool) {
	t := &l.b.e.pager.loaded
	if !l.sharing {
		t.mu.Lock()
		l.sharing = true
	}
	key := loadedKeyOf(m)
	x := t.entries[key]
	if x != nil && *message.StateOf(m) == *message.StateOf(&x.m.Message) && isRepetition(m, &x.m.Message, 0) {
		x.usedAt = l.b.now
		return x.m.Ref(), true
	}
	own = l.copyMessage(m)
	if x == nil && t.isWorthAdding(key, m) {
		t.add(l.b, key, own, false)
		t.added.Add(loadedCost(own))
	}
	return own, false
}

// endSharing unlocks the table once the loaded deliveries are staged.
func (l *pageLoad) endSharing() {
	if !l.sharing {
		return
	}
	e := l.b.e
	t := &e.pager.loaded
	t.mu.Unlock()
	if added := t.added.Load(); added > e.pager.loadedRoom()/2 {
		t.trim(l.b)
	} else if added > 0 {
		e.setTimer(&t.timer, l.b.now+loadedTrimInterval)
	}
}

// The pages of a stream or of an offline client may stay unread for weeks, so the code below looks for damage before a reader meets it.

// pageVerifier is a PageStore that can check its files.
type pageVerifier interface {
	VerifyPageFiles(pace func(bytes int) error, failed func(file uint64, err error)) error
}

// CheckPages verifies all page files, if the store can do that. It drops and reports damaged pages as their readers would. It calls
// pace with the size of each part that it has read, and returns the first error of pace.
func (k Backlog) CheckPages(ctx context.Context, pace func(bytes int) error) error {
	p := k.p
	store, ok := p.store.(pageVerifier)
	if !ok {
		return nil
	}
	return store.VerifyPageFiles(pace, func(file uint64, err error) {
		if errors.Is(err, ErrPageLost) { // the damage may be in a part of the file that is no longer used
			err = p.dropDamagedPages(ctx, file)
		}
		if err != nil && ctx.Err() == nil {
			p.fail("cannot check queued messages on disk", err)
			p.e.alarms.Raise(alarm.StorePages.New(fmt.Sprintf("a file with queued messages cannot be read: %v; check the disk", err)))
		}
	})
}

// dropDamagedPages reads the queued pages of a file, and drops those that are lost. It returns the first other error.
func (p *pager) dropDamagedPages(ctx context.Context, file uint64) (failure error) {
	for _, s := range p.tracked() {
		var pages []*queue.PageCopy
		s.view(func(v sessionView) {
			for x := range v.pages {
				if x.Source.File == file {
					pages = append(pages, p.pinPage(x))
				}
			}
		})
		for i, x := range pages {
			if err := p.read(ctx, pages[i:i+1])[0].err; errors.Is(err, ErrPageLost) {
				s.losePage(x.Of, err)
			} else if failure == nil {
				failure = err
			}
		}
		p.unpinPages(pages...)
	}
	return failure
}

// QueueName describes the owner of x for an operator, such as `client "pump1"` or `stream events`.
func (x *StoredSession) QueueName() string {
	for _, k := range [...]struct{ prefix, kind string }{{streamPrefix, HolderStream}, {outboxPrefix, HolderConnector}, {LinkPrefix, HolderNode}} {
		if name, ok := strings.CutPrefix(x.ClientID, k.prefix); ok {
			return k.kind + " " + name
		}
	}
	return fmt.Sprintf("client %q", x.ClientID)
}
