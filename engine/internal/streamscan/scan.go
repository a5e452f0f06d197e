package streamscan

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"slices"
	"sort"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/message"
	"github.com/lacewing-mqtt/lacewing/engine/internal/pagefile"
	"github.com/lacewing-mqtt/lacewing/engine/internal/queue"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// Scan is the state of one read.
type Scan struct {
	source   Source
	cache    *Cache
	stream   any // identifies the stream in the cache
	q        *Query
	keys     [][]uint64 // for each filter
	from, to uint64     // the range that is left
	work     int
	yield    int // what the last page has added to the size
	place    scanPlace
	next     step

	id           string
	removed, end uint64 // the stream's state at the last step
	count        int
	data         []byte
	body         []byte // scratch space
}

// A step is what Step has left to do once the stream is unlocked.
type step struct {
	done     bool
	pages    []*queue.PageCopy // pinned
	to       uint64            // only the offsets below this are read
	boundary uint64            // where the scan is after the pages
}

// messageOverhead is about the memory of a decoded message without its content.
const messageOverhead = 200

// Init prepares x for a query whose filters are valid. stream is a comparable value that all scans of the stream have in common.
func (x *Scan) Init(c *Cache, stream any, source Source, q *Query) {
	*x = Scan{source: source, cache: c, stream: stream, q: q, from: q.From, to: q.To}
	for _, f := range q.Filters {
		x.keys = append(x.keys, pagefile.AppendTopicKeys(nil, f))
	}
}

// A read ends when its work reaches maxScanWork, which takes some tens of milliseconds.
const (
	maxScanWork                   = 4096
	pageWork, stepWork, bloomWork = 64, 8, 1

	stepSlots    = 1024 // deliveries that one step looks at
	stepPages    = 4096 // pages whose times one step looks at
	stepSelected = 32   // pages that one step may read
)

// size returns the memory that the batch takes once it is decoded.
func (x *Scan) size() int { return len(x.data) + x.count*messageOverhead }

// IsFull reports whether the batch has reached a limit of the query, or has taken enough work.
func (x *Scan) IsFull() bool {
	return x.count >= x.q.Limit || x.size() >= x.q.MaxBytes || x.work >= maxScanWork
}

// Data returns the messages of the batch. Each is its offset, the size of its payload and its body.
func (x *Scan) Data() []byte { return x.data }

// Result describes the batch.
func (x *Scan) Result() Batch {
	r := Batch{ID: x.id, Count: x.count, Next: x.from, End: x.from >= min(x.to, x.end), Removed: x.removed, StreamEnd: x.end}
	if x.q.Backward {
		r.Next = min(x.to, x.end)
	}
	return r
}

// Run scans until the batch is full, or the messages end that were committed at its first step. A further call continues the batch.
func (x *Scan) Run(ctx context.Context) error {
	defer x.cache.leave(x)
	x.end = 0
	for {
		if err := x.source.View(x); err != nil || x.next.done {
			return err
		}
		err := x.readPages(ctx, x.next.pages, x.next.to, x.next.boundary)
		x.source.Unpin(x.next.pages)
		if err != nil {
			return err
		}
	}
}

// Step does the part of a step that needs the stream's lock. Only Source.View calls it.
func (x *Scan) Step(v View) {
	x.follow(v)
	to := min(x.to, x.end)
	x.next = step{to: to, done: x.from >= to || x.IsFull()}
	if !x.next.done {
		x.next.pages, x.next.boundary = x.selectNext(v, to)
	}
}

// follow notes the state of the stream before a step. The stream is locked.
func (x *Scan) follow(v View) {
	x.id = v.ID
	x.end = cmp.Or(x.end, v.Committed+1)
	// A reader infers a gap from Removed and the offsets that it passes. Messages that are removed after this batch has some
	// must therefore start another batch.
	overtaken := v.Removed != x.removed && v.Removed >= x.from && x.from != x.q.From && !x.q.Backward
	if overtaken {
		x.work = maxScanWork
	} else if x.from == x.q.From {
		x.removed = v.Removed
	}
}

// pass notes that the scan has reached the boundary just below the given offset.
func (x *Scan) pass(boundary uint64) {
	if x.q.Backward {
		x.to = max(min(x.to, boundary), x.from)
	} else {
		x.from = min(max(x.from, boundary), x.to, x.end)
	}
}

// beyond returns the boundary on the far side of the offsets from first to last.
func (x *Scan) beyond(first, last uint64) uint64 {
	if x.q.Backward {
		return first
	}
	return last + 1
}

// index returns the n-th index of the range from i to j, in the direction of the scan.
func (x *Scan) index(i, j, n int) int {
	if x.q.Backward {
		return j - 1 - n
	}
	return i + n
}

// selectNext scans some deliveries in memory, or selects the next pages, among the offsets below to. It returns the pages pinned, and the
// boundary that the scan has reached once it has read them.
func (x *Scan) selectNext(v View, to uint64) (selected []*queue.PageCopy, boundary uint64) {
	x.work += stepWork
	pages, tail := v.Pages, v.Tail
	clock := x.source.Clock()
	split := uint64(0) // the pages have the offsets below this
	if len(pages) > 0 {
		split = pages[len(pages)-1].Last + 1
	}
	inTail := x.from >= split
	if x.q.Backward {
		inTail = to > split
	}
	if inTail {
		i, j := tail.FirstFrom(x.from), tail.FirstFrom(to)
		for n := range j - i {
			p := tail.At(x.index(i, j, n))
			if n == stepSlots || x.IsFull() {
				return nil, boundary
			}
			x.addDelivery(p, clock)
			boundary = x.beyond(p.Seq, p.Seq)
		}
		return nil, x.beyond(split, to-1)
	}
	i := sort.Search(len(pages), func(i int) bool { return pages[i].Last >= x.from })
	j := sort.Search(len(pages), func(i int) bool { return pages[i].First >= to })
	for n := range j - i {
		p := pages[x.index(i, j, n)]
		if n == stepPages || len(selected) == stepSelected {
			return selected, boundary
		}
		if index := p.Index.Shifted(p.Shift(clock.Skew)); index.Latest >= x.q.Since && index.Earliest < x.q.Until {
			selected = append(selected, x.source.Pin(p))
		}
		boundary = x.beyond(p.First, p.Last)
	}
	return selected, x.beyond(0, min(split, to)-1)
}

// readPages scans the pages that Step has selected, and then passes its boundary.
func (x *Scan) readPages(ctx context.Context, pages []*queue.PageCopy, to, boundary uint64) error {
	shared := len(pages) > 0 && !x.q.Backward && x.cache.advance(x, pages[0].First)
	wanted := slices.Repeat([]bool{true}, len(pages))
	if len(pages) > 0 && !shared {
		if err := x.cache.beginScanning(ctx); err != nil {
			return err
		}
		defer x.cache.endScanning()
		x.applyBloomFilters(ctx, pages, wanted)
	}
	for i, p := range pages {
		if wanted[i] {
			if x.count > 0 && x.size()+x.yield > x.q.MaxBytes {
				x.work = maxScanWork // the next batch would probably have to read this page again
			}
			if x.IsFull() {
				return nil
			}
			entries, err := x.readPage(ctx, p, shared)
			if errors.Is(err, ErrPageGone) {
				return nil
			}
			if err != nil {
				return err
			}
			before := x.size()
			if !x.addEntries(entries, to) {
				return nil
			}
			x.yield = x.size() - before
		}
		x.pass(x.beyond(p.First, p.Last))
	}
	x.pass(boundary)
	return nil
}

// readPage reads a page through the cache, or directly.
func (x *Scan) readPage(ctx context.Context, p *queue.PageCopy, shared bool) ([]pagefile.Entry, error) {
	if shared {
		return x.cache.read(ctx, x, p)
	}
	x.work += pageWork
	return x.source.ReadPage(ctx, p, true)
}

// isSelective reports whether a Bloom filter can exclude a page.
func (x *Scan) isSelective() bool {
	return len(x.keys) > 0 && !slices.ContainsFunc(x.keys, func(keys []uint64) bool { return len(keys) == 0 })
}

// applyBloomFilters clears wanted for each page whose Bloom filter can be read and allows no matching topic.
func (x *Scan) applyBloomFilters(ctx context.Context, pages []*queue.PageCopy, wanted []bool) {
	if !x.isSelective() {
		return
	}
	for i := 0; i < len(pages); {
		end := i + 1
		for end < len(pages) && pages[end].Source.File == pages[i].Source.File {
			end++
		}
		for j, bloom := range x.source.ReadBlooms(ctx, pages[i:end]) {
			wanted[i+j] = slices.ContainsFunc(x.keys, bloom.HasAll)
		}
		x.work += (end - i) * bloomWork
		i = end
	}
}

// addEntries adds the matching entries of a page that are in the range below to. It returns false if the batch is full before their end.
func (x *Scan) addEntries(entries []pagefile.Entry, to uint64) bool {
	at := func(offset uint64) int {
		return sort.Search(len(entries), func(i int) bool { return entries[i].Seq >= offset })
	}
	i, j := at(x.from), at(to)
	now, work := x.source.Clock().Wall, x.work
	x.work = 0 // the page has been read, so its work must not end the batch
	defer func() { x.work = work }()
	for n := range j - i {
		if x.IsFull() {
			return false
		}
		p := &entries[x.index(i, j, n)]
		var v pagefile.Body
		_ = v.Read(p.Body) // the Source has checked it
		expired := v.Flags&pagefile.BodyHasExpiry != 0 && now-v.At >= int64(v.Expiry)*int64(time.Second)
		switch {
		case expired || !queryMatches(x.q, v.At, v.Topic):
		case len(v.Payload) > x.q.MaxPayload:
			var m message.Message
			_ = pagefile.ReadBody(p.Body, &m) // likewise
			x.add(p.Seq, &m)
		default:
			x.addBody(p.Seq, len(v.Payload), p.Body)
		}
		x.pass(x.beyond(p.Seq, p.Seq))
	}
	return true
}

// addDelivery adds a committed delivery if it matches. The stream is locked.
func (x *Scan) addDelivery(p *queue.Slot, clock Clock) {
	m := &p.Msg.Message
	if message.StateOf(m).Skew != clock.Skew {
		m = x.source.OnCurrentClock(m)
	}
	if !queryMatches(x.q, m.At.UnixNano(), m.Topic) || p.Msg.IsExpired(clock.Now) {
		return
	}
	if p.QoS < 2 || p.Msg.Decide(message.Delivered) {
		x.add(p.Seq, m)
	}
}

func queryMatches[S string | []byte](q *Query, at int64, name S) bool {
	if at < q.Since || at >= q.Until {
		return false
	}
	return len(q.Filters) == 0 || slices.ContainsFunc(q.Filters, func(f string) bool { return topic.Match(f, name) && !topic.Hidden(f, string(name)) })
}

// add appends m to the batch.
func (x *Scan) add(offset uint64, m *message.Message) {
	size := len(m.Payload)
	if size > x.q.MaxPayload {
		cut := *m
		cut.Payload = m.Payload[:x.q.MaxPayload]
		m = &cut
	}
	x.body = pagefile.AppendBody(x.body[:0], m)
	x.addBody(offset, size, x.body)
}

// manyMessages is the count from which a batch is expected to fill up.
const manyMessages = 256

func (x *Scan) addBody(offset uint64, payloadSize int, body []byte) {
	if x.count == manyMessages {
		expected := min(x.q.MaxBytes/max(x.size()/x.count, 1), x.q.Limit) - x.count // further messages
		x.data = slices.Grow(x.data, max(expected, 0)*(len(x.data)/x.count+2))
	}
	x.data = pagefile.AppendField(binary.AppendUvarint(binary.AppendUvarint(x.data, offset), uint64(payloadSize)), body)
	x.count++
}
