package engine

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"runtime"
	"slices"
	"sort"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/message"
	"github.com/lacewing-mqtt/lacewing/engine/internal/pagefile"
	"github.com/lacewing-mqtt/lacewing/engine/internal/queue"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// This file reads a stream on its home node. It never loads a page into the queue.
//
// The queue of a stream is some pages followed by deliveries in memory, and its offsets ascend. Messages enter only at the end, and
// leave only at the start. A read therefore needs no other state than a range of offsets, and releases the session's lock between
// its steps.

// wireQuery is a StreamQuery without defaults, and with times that JSON can always express.
type wireQuery struct {
	Filters    []string      `json:"filters,omitempty"`
	From       uint64        `json:"from"`
	To         uint64        `json:"to"`
	Since      int64         `json:"since"`
	Until      int64         `json:"until"`
	Backward   bool          `json:"backward,omitempty"`
	Limit      int           `json:"limit"`
	MaxBytes   int           `json:"max_bytes"`
	MaxPayload int           `json:"max_payload"`
	Wait       time.Duration `json:"wait,omitempty"`
}

const (
	defaultReadBytes, maxReadBytes = 256 << 10, 4 << 20
	maxReadWait                    = 5 * time.Second
	// streamMessageOverhead is about the size of a StreamMessage.
	streamMessageOverhead = 200
)

func newWireQuery(q *StreamQuery) wireQuery {
	positive := func(n, otherwise int) int { return cmp.Or(max(n, 0), otherwise) }
	return wireQuery{
		Filters: q.Filters, From: max(q.From, 1), To: cmp.Or(q.To, math.MaxUint64), Backward: q.Backward,
		Since: unixNano(q.Since, math.MinInt64), Until: unixNano(q.Until, math.MaxInt64),
		Limit: positive(q.Limit, math.MaxInt32), MaxPayload: positive(q.MaxPayload, math.MaxInt32),
		MaxBytes: min(positive(q.MaxBytes, defaultReadBytes), maxReadBytes), Wait: min(max(q.Wait, 0), maxReadWait),
	}
}

// unixNano is t.UnixNano for any year, or ifZero for the zero time.
func unixNano(t time.Time, ifZero int64) int64 {
	if t.IsZero() {
		return ifZero
	}
	return int64(t.Sub(time.Unix(0, 0))) // Sub saturates
}

// wireBatch is a StreamBatch without its messages.
type wireBatch struct {
	ID        string `json:"id"`
	Count     int    `json:"count"`
	Next      uint64 `json:"next"`
	End       bool   `json:"end,omitempty"`
	Removed   uint64 `json:"removed,omitempty"`
	StreamEnd uint64 `json:"stream_end"`
}

// readStreamMessages decodes about count messages, which alias data. Each is its offset, the size of its payload and its body. The
// result overwrites spare if that has the capacity.
func readStreamMessages(spare []StreamMessage, data []byte, count int) ([]StreamMessage, error) {
	messages := spare[:0]
	if count = min(max(count, 0), len(data)); spare == nil || cap(spare) < count {
		messages = make([]StreamMessage, 0, count)
	}
	var x StreamMessage
	for c := (pagefile.Fields{Rest: data}); len(c.Rest) > 0; {
		x.Offset, x.Size = c.Uint(), int(c.Int32())
		if pagefile.ReadBody(c.Field(), &x.Message) != nil {
			return nil, fmt.Errorf("messages of a stream: %w", pagefile.ErrFields)
		}
		messages = append(messages, x)
	}
	return messages, nil
}

// commitStream raises stream.committed to the messages that are in the queue now. It stops before a publication that has not ended.
// arrived is closed when there is more to commit, and is nil if that is so already.
func (s *Session) commitStream(ctx context.Context) (arrived <-chan struct{}, err error) {
	st := s.stream
	upTo, known := uint64(0), false
	s.view(func(v sessionView) {
		if !s.isReadable(v) {
			err = errStreamMoving
			return
		}
		_, tail := v.streamParts()
		_, upTo = v.offsets()
		upTo = max(upTo, st.Removed)
		i := tail.FirstFrom(st.committed + 1)
		for i < tail.Len() && tail.At(i).Msg.EndedAt.Load() != 0 {
			i++
		}
		if i < tail.Len() {
			upTo = tail.At(i).Seq - 1
		} else {
			if st.arrived == nil {
				st.arrived = make(chan struct{})
			}
			arrived = st.arrived
		}
		known = upTo <= st.committed
	})
	if known || err != nil {
		return arrived, err
	}
	if err := s.e.streams.commit(ctx); err != nil {
		return nil, err
	}
	s.view(func(sessionView) { st.committed = max(st.committed, upTo) })
	return arrived, nil
}

// readStream answers a query.
func (s *Session) readStream(ctx context.Context, q *wireQuery) (wireBatch, []byte, error) {
	x := &scan{s: s, q: q, from: q.From, to: q.To}
	for _, f := range q.Filters {
		if !topic.ValidFilter(f) {
			return wireBatch{}, nil, ErrBadTopic
		}
		x.keys = append(x.keys, pagefile.AppendTopicKeys(nil, f))
	}
	// A reader that is catching up does not wait for a commit.
	var committed uint64
	s.view(func(sessionView) { committed = s.stream.committed })
	if !q.Backward || q.To <= committed {
		if err := x.run(ctx); err != nil || x.isFull() || q.To <= committed {
			return x.result(), x.data, err
		}
	}
	waiting, cancel := context.WithTimeout(ctx, q.Wait)
	defer cancel()
	for tries := 0; ; tries++ {
		arrived, err := s.commitStream(ctx)
		if err != nil && committed > 0 && q.Wait == 0 && s.e.durable.store.Err() != nil { // the history stays readable
			err = nil
		}
		if err == nil {
			err = x.run(ctx)
		}
		if err != nil || x.count > 0 || x.isFull() || q.Backward || x.from >= q.To || waiting.Err() != nil {
			return x.result(), x.data, err
		}
		switch {
		case arrived != nil:
			select {
			case <-arrived:
			case <-waiting.Done():
			case <-s.e.ctx.Done():
				return wireBatch{}, nil, errStreamHomeDown
			}
			tries = 0
		case tries < 3: // a publication takes microseconds
			runtime.Gosched()
		default:
			_ = pause(waiting) // checked above
		}
	}
}

// scan is the state of one read.
type scan struct {
	s        *Session
	q        *wireQuery
	keys     [][]uint64 // for each filter
	from, to uint64     // the range that is left
	work     int
	yield    int // what the last page has added to the size
	place    scanPlace

	id           string
	removed, end uint64 // the stream's state at the last step
	count        int
	data         []byte
	body         []byte // scratch space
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
func (x *scan) size() int { return len(x.data) + x.count*streamMessageOverhead }

func (x *scan) isFull() bool {
	return x.count >= x.q.Limit || x.size() >= x.q.MaxBytes || x.work >= maxScanWork
}

func (x *scan) result() wireBatch {
	r := wireBatch{ID: x.id, Count: x.count, Next: x.from, End: x.from >= min(x.to, x.end), Removed: x.removed, StreamEnd: x.end}
	if x.q.Backward {
		r.Next = min(x.to, x.end)
	}
	return r
}

// run scans until the batch is full or the committed messages end.
func (x *scan) run(ctx context.Context) error {
	s, end := x.s, uint64(0)
	defer s.e.streams.shared.leave(x)
	for {
		var pages []*queue.PageCopy
		var to, rest uint64
		readable, done := false, true
		s.view(func(v sessionView) {
			if readable = s.isReadable(v); !readable {
				return
			}
			end = cmp.Or(end, s.stream.committed+1)
			x.follow(s.stream, end)
			to = min(x.to, end)
			if done = x.from >= to || x.isFull(); !done {
				pages, rest = x.step(v, to)
			}
		})
		if !readable {
			return errStreamMoving
		}
		if done {
			return nil
		}
		err := x.readPages(ctx, pages, to, rest)
		s.e.pager.unpinPages(pages...)
		if err != nil {
			return err
		}
	}
}

// follow notes the state of the stream before a step. Session.mu is held.
func (x *scan) follow(st *stream, end uint64) {
	x.id, x.end = st.ID, end
	// A reader infers a gap from Removed and the offsets that it passes. Messages that are removed after this batch has some
	// must therefore start another batch.
	overtaken := st.Removed != x.removed && st.Removed >= x.from && x.from != x.q.From && !x.q.Backward
	if overtaken {
		x.work = maxScanWork
	} else if x.from == x.q.From {
		x.removed = st.Removed
	}
}

// pass notes that the scan has reached the boundary just below the given offset.
func (x *scan) pass(boundary uint64) {
	if x.q.Backward {
		x.to = max(min(x.to, boundary), x.from)
	} else {
		x.from = min(max(x.from, boundary), x.to, x.end)
	}
}

// beyond returns the boundary on the far side of the offsets from first to last.
func (x *scan) beyond(first, last uint64) uint64 {
	if x.q.Backward {
		return first
	}
	return last + 1
}

// index returns the n-th index of the range from i to j, in the direction of the scan.
func (x *scan) index(i, j, n int) int {
	if x.q.Backward {
		return j - 1 - n
	}
	return i + n
}

// step scans some deliveries in memory, or selects the next pages, among the offsets below to. It returns the pages pinned, and the
// boundary that the scan has reached once it has read them.
func (x *scan) step(v sessionView, to uint64) (selected []*queue.PageCopy, boundary uint64) {
	x.work += stepWork
	pages, tail := v.streamParts()
	split := uint64(0) // the pages have the offsets below this
	if len(pages) > 0 {
		split = pages[len(pages)-1].Last + 1
	}
	if x.q.Backward && to > split || !x.q.Backward && x.from >= split {
		i, j := tail.FirstFrom(x.from), tail.FirstFrom(to)
		now := x.s.e.time()
		for n := range j - i {
			p := tail.At(x.index(i, j, n))
			if n == stepSlots || x.isFull() {
				return nil, boundary
			}
			x.addDelivery(p, now)
			boundary = x.beyond(p.Seq, p.Seq)
		}
		return nil, x.beyond(split, to-1)
	}
	skew := x.s.e.timeline.Skew()
	i := sort.Search(len(pages), func(i int) bool { return pages[i].Last >= x.from })
	j := sort.Search(len(pages), func(i int) bool { return pages[i].First >= to })
	for n := range j - i {
		p := pages[x.index(i, j, n)]
		if n == stepPages || len(selected) == stepSelected {
			return selected, boundary
		}
		if index := p.Index.Shifted(p.Shift(skew)); index.Latest >= x.q.Since && index.Earliest < x.q.Until {
			selected = append(selected, x.s.e.pager.pinPage(p))
		}
		boundary = x.beyond(p.First, p.Last)
	}
	return selected, x.beyond(0, min(split, to)-1)
}

// readPages scans the pages that step has selected, and then passes its boundary.
func (x *scan) readPages(ctx context.Context, pages []*queue.PageCopy, to, boundary uint64) error {
	t := &x.s.e.streams
	shared := len(pages) > 0 && !x.q.Backward && t.shared.advance(x, pages[0].First)
	wanted := slices.Repeat([]bool{true}, len(pages))
	if len(pages) > 0 && !shared {
		if err := t.beginScanning(ctx); err != nil {
			return err
		}
		defer t.endScanning()
		x.applyBloomFilters(ctx, pages, wanted)
	}
	reader := pageReaders.Get().(*pageReader) // addEntries copies what the batch needs
	defer pageReaders.Put(reader)
	for i, p := range pages {
		if wanted[i] {
			if x.count > 0 && x.size()+x.yield > x.q.MaxBytes {
				x.work = maxScanWork // the next batch would probably have to read this page again
			}
			if x.isFull() {
				return nil
			}
			var content pageContent
			if shared {
				content = t.shared.read(ctx, x, p)
			} else {
				content, x.work = x.s.readStreamPage(ctx, reader, p), x.work+pageWork
			}
			if errors.Is(content.err, ErrPageLost) { // the page has left the queue, so the next step finds what has replaced it
				return nil
			} else if content.err != nil {
				return content.err
			}
			before := x.size()
			if !x.addEntries(content.entries, to) {
				return nil
			}
			x.yield = x.size() - before
		}
		x.pass(x.beyond(p.First, p.Last))
	}
	x.pass(boundary)
	return nil
}

// beginScanning waits until the caller may use the disk. After success, it must call endScanning.
func (t *streamTable) beginScanning(ctx context.Context) error {
	select {
	case t.scanning <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (t *streamTable) endScanning() { <-t.scanning }

// isSelective reports whether a Bloom filter can exclude a page.
func (x *scan) isSelective() bool {
	return len(x.keys) > 0 && !slices.ContainsFunc(x.keys, func(keys []uint64) bool { return len(keys) == 0 })
}

// bloomPart returns the place of the Bloom filter of a page, with a buffer for it.
func bloomPart(p *queue.PageCopy) FilePart {
	return FilePart{int64(p.Offset) + int64(p.Length), make([]byte, p.Index.BloomSize)}
}

// applyBloomFilters clears wanted for each page whose Bloom filter can be read and allows no matching topic.
func (x *scan) applyBloomFilters(ctx context.Context, pages []*queue.PageCopy, wanted []bool) {
	if !x.isSelective() {
		return
	}
	for i := 0; i < len(pages); {
		var parts []FilePart
		file := pages[i].Source.File
		for _, p := range pages[i:] {
			if p.Source.File != file {
				break
			}
			parts = append(parts, bloomPart(p))
		}
		if file != 0 && x.s.e.pager.store.ReadPageFile(ctx, file, parts) == nil {
			for j, part := range parts {
				wanted[i+j] = slices.ContainsFunc(x.keys, pagefile.Bloom(part.Data).HasAll)
			}
		}
		i, x.work = i+len(parts), x.work+len(parts)*bloomWork
	}
}

// readStreamPage reads a pinned page of the stream s into the memory of r. After ErrPageLost, the page is no longer in the queue.
func (s *Session) readStreamPage(ctx context.Context, r *pageReader, p *queue.PageCopy) pageContent {
	c := r.read(ctx, &s.e.pager, []*queue.PageCopy{p})[0]
	if errors.Is(c.err, ErrPageLost) {
		s.losePage(p.Of, c.err)
	} else if c.err != nil {
		c.err = fmt.Errorf("%w: %w", ErrStreamUnavailable, c.err)
	}
	return c
}

// addEntries adds the matching entries of a page that are in the range below to. It returns false if the batch is full before their end.
func (x *scan) addEntries(entries []pagefile.Entry, to uint64) bool {
	at := func(offset uint64) int {
		return sort.Search(len(entries), func(i int) bool { return entries[i].Seq >= offset })
	}
	i, j := at(x.from), at(to)
	now, work := x.s.e.timeline.Wall(x.s.e.time()), x.work
	x.work = 0 // the page has been read, so its work must not end the batch
	defer func() { x.work = work }()
	for n := range j - i {
		if x.isFull() {
			return false
		}
		p := &entries[x.index(i, j, n)]
		var v pagefile.Body
		_ = v.Read(p.Body) // pager.read has checked it
		expired := v.Flags&pagefile.BodyHasExpiry != 0 && now-v.At >= int64(v.Expiry)*int64(time.Second)
		switch {
		case expired || !queryMatches(x.q, v.At, v.Topic):
		case len(v.Payload) > x.q.MaxPayload:
			var m Message
			_ = pagefile.ReadBody(p.Body, &m) // likewise
			x.add(p.Seq, &m)
		default:
			x.addBody(p.Seq, len(v.Payload), p.Body)
		}
		x.pass(x.beyond(p.Seq, p.Seq))
	}
	return true
}

// addDelivery adds a committed delivery if it matches. Session.mu is held.
func (x *scan) addDelivery(p *slot, now int64) {
	m := x.s.e.onCurrentClock(&p.Msg.Message)
	if queryMatches(x.q, m.At.UnixNano(), m.Topic) && !p.Msg.IsExpired(now) && (p.QoS < 2 || p.Msg.Decide(message.Delivered)) {
		x.add(p.Seq, m)
	}
}

func queryMatches[S string | []byte](q *wireQuery, at int64, name S) bool {
	return at >= q.Since && at < q.Until && (len(q.Filters) == 0 || slices.ContainsFunc(q.Filters, func(f string) bool { return topic.Match(f, name) }))
}

// add appends m to the batch.
func (x *scan) add(offset uint64, m *Message) {
	size := len(m.Payload)
	if size > x.q.MaxPayload {
		cut := *m
		cut.Payload, m = m.Payload[:x.q.MaxPayload], &cut
	}
	x.body = pagefile.AppendBody(x.body[:0], m)
	x.addBody(offset, size, x.body)
}

// manyMessages is the count from which a batch is expected to fill up.
const manyMessages = 256

func (x *scan) addBody(offset uint64, payloadSize int, body []byte) {
	if x.count == manyMessages {
		expected := min(x.q.MaxBytes/max(x.size()/x.count, 1), x.q.Limit) - x.count // further messages
		x.data = slices.Grow(x.data, max(expected, 0)*(len(x.data)/x.count+2))
	}
	x.data = pagefile.AppendField(binary.AppendUvarint(binary.AppendUvarint(x.data, offset), uint64(payloadSize)), body)
	x.count++
}

// periodStep is the number of pages or messages that streamPeriod examines each time it holds the lock that publishers need.
const periodStep = 1024

// streamPeriod returns the earliest and the latest Message.At of the offsets up to last, or zero times if there are none. Those need
// not belong to the first and the last message, because each time comes from the node that accepted the message.
func (s *Session) streamPeriod(last uint64) (oldest, newest time.Time) {
	earliest, latest, skew := int64(math.MaxInt64), int64(math.MinInt64), s.e.timeline.Skew()
	for from, more := uint64(0), true; more && from <= last; runtime.Gosched() {
		s.view(func(v sessionView) {
			pages, tail := v.streamParts()
			pages = pages[sort.Search(len(pages), func(i int) bool { return pages[i].Last >= from }):]
			for _, p := range pages[:min(len(pages), periodStep)] {
				index := p.Index.Shifted(p.Shift(skew))
				earliest, latest, from = min(earliest, index.Earliest), max(latest, index.Latest), p.Last+1
			}
			if len(pages) > 0 {
				return
			}
			first := tail.FirstFrom(from)
			for i := first; i < min(tail.Len(), first+periodStep); i++ {
				at := tail.At(i).Msg.Received() + skew
				earliest, latest, from = min(earliest, at), max(latest, at), tail.At(i).Seq+1
			}
			more = first+periodStep < tail.Len()
		})
	}
	if earliest > latest {
		return oldest, newest
	}
	return time.Unix(0, earliest), time.Unix(0, latest)
}
