package engine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"runtime"
	"sort"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/pagefile"
	"github.com/lacewing-mqtt/lacewing/engine/internal/queue"
	"github.com/lacewing-mqtt/lacewing/engine/internal/streamscan"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// This file reads a stream on its home node. It commits new messages and waits for them; package streamscan finds them.

const (
	defaultReadBytes, maxReadBytes = 256 << 10, 4 << 20
	maxReadWait                    = 5 * time.Second
)

func newWireQuery(q *StreamQuery) streamscan.Query {
	positive := func(n, otherwise int) int { return cmp.Or(max(n, 0), otherwise) }
	return streamscan.Query{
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

// readStream answers a query about the stream s.
//
// It returns only committed messages, so a crash cannot take back an offset that a reader has seen. If none matches, it waits for up
// to q.Wait.
func (c *scanCache) readStream(ctx context.Context, s *Session, q *streamscan.Query) (streamscan.Batch, []byte, error) {
	for _, f := range q.Filters {
		if !topic.ValidFilter(f) {
			return streamscan.Batch{}, nil, ErrBadTopic
		}
	}
	x := c.newScan(s, q) // each Run continues where the previous one has stopped
	// A reader that is catching up does not wait for a commit.
	var committed uint64
	s.view(func(sessionView) { committed = s.stream.committed })
	// A backward query begins with its newest message, so it can run now only if its whole range is committed.
	if !q.Backward || q.To <= committed {
		if err := x.Run(ctx); err != nil || x.IsFull() || q.To <= committed {
			return x.Result(), x.Data(), err
		}
	}
	waiting, cancel := context.WithTimeout(ctx, q.Wait)
	defer cancel()
	for tries := 0; ; tries++ {
		arrived, err := s.commitStream(ctx)
		readsHistory := committed > 0 && q.Wait == 0
		if err != nil && readsHistory && s.e.durable.store.Err() != nil { // the history stays readable while the store fails
			err = nil
		}
		if err == nil {
			err = x.Run(ctx)
		}
		batch := x.Result()
		finished := batch.Count > 0 || x.IsFull() || q.Backward || batch.Next >= q.To
		if err != nil || finished || waiting.Err() != nil {
			return batch, x.Data(), err
		}
		// Without a channel, a message is in the queue already, but its publication has not ended. Nothing signals that end.
		switch {
		case arrived != nil:
			select {
			case <-arrived:
			case <-waiting.Done():
			case <-s.e.ctx.Done():
				return streamscan.Batch{}, nil, errStreamHomeDown
			}
			tries = 0
		case tries < 3: // a publication takes microseconds
			runtime.Gosched()
		default:
			_ = pause(waiting) // checked above
		}
	}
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
				at := s.e.onCurrentClock(&tail.At(i).Msg.Message).At.UnixNano()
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

// The code below connects package streamscan to the session of a stream and to the pager.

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
