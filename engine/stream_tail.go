package engine

import (
	"context"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/topic"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
)

// A tail reads the new messages of a stream once for all live readers of this node. It exists while it has readers.
//
// The invariant is that each of its readers has been given the matching messages below tail.next. A reader's own position may be
// lower, because the tail does not visit readers that a batch has nothing for. The tail handles only the usual case: a reader that
// has no room, and all readers after a gap, leave it and continue on their own.
type tail struct {
	t      *streamTable
	name   string
	stream string // the origin of its ID

	mu      sync.Mutex // taken before Session.mu; guards the fields below
	next    uint64
	ended   bool
	trie    tailTrie
	filters map[*tailFilter]struct{}
}

// tailFilter holds the live readers that have the same filter.
type tailFilter struct {
	filter   string
	readers  map[*reader]struct{}
	messages []StreamMessage // those of the current batch that match
}

// Key returns the filter.
func (f *tailFilter) Key() string { return f.filter }

const (
	tailWait  = 2 * time.Second // for a new message; also the interval between two sweeps
	tailBytes = 1 << 20
)

// joinTail makes a running reader live, unless the tail has passed its position. The reader has seen the stream end at the given offset.
func (t *streamTable) joinTail(r *reader, name string, at position, end uint64) bool {
	t.mu.Lock()
	l := t.tails[name]
	isNew := l == nil
	if isNew {
		l = &tail{t: t, name: name, stream: at.stream, next: end, trie: newTailTrie(), filters: map[*tailFilter]struct{}{}}
		t.tails[name] = l
	}
	t.mu.Unlock()
	return l.join(r, at, isNew)
}

// join adds a reader at a position, and starts a new tail.
func (l *tail) join(r *reader, at position, isNew bool) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if isNew {
		l.t.e.workers.start(l.run)
	}
	if l.ended || l.stream != at.stream || l.next > at.offset {
		return false
	}
	f, _ := l.trie.GetOrInsert(r.filter, func() *tailFilter { return &tailFilter{filter: r.filter, readers: map[*reader]struct{}{}} })
	f.readers[r], l.filters[f] = struct{}{}, struct{}{}
	return true
}

func (t *streamTable) removeTail(name string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.tails, name)
}

// run is the goroutine of a tail. Only it changes l.next.
func (l *tail) run() {
	e := l.t.e
	l.mu.Lock()
	from := l.next
	l.mu.Unlock()
	for retry, sweptAt := streamRetry, time.Now(); e.ctx.Err() == nil; {
		batch, err := l.t.read(e.ctx, l.name, &StreamQuery{From: from, MaxBytes: tailBytes, Wait: tailWait}, 0)
		l.mu.Lock()
		switch {
		case err != nil:
		case originOf(batch.ID) != l.stream || batch.Removed >= from || len(batch.Gaps) > 0 || !e.Streams().AllowsReplay(l.name):
			l.ended = true
		default:
			l.handOut(&batch)
		}
		if l.ended || time.Since(sweptAt) >= tailWait {
			l.sweep()
			sweptAt = time.Now()
		}
		from, l.ended = l.next, len(l.filters) == 0
		if l.ended {
			l.t.removeTail(l.name)
			l.mu.Unlock()
			return
		}
		l.mu.Unlock()
		if err == nil {
			retry = streamRetry
		} else {
			periodic.Sleep(e.ctx, retry) // the loop checks the context
			retry = min(2*retry, maxReaderRetry/4)
		}
	}
}

// handOut gives the messages of a batch to the readers whose filters match. l.mu is held.
func (l *tail) handOut(batch *StreamBatch) {
	var matched, found []*tailFilter
	var name []byte
	for i := range batch.Messages {
		m := &batch.Messages[i]
		name = append(name[:0], m.Topic...)
		found = l.trie.Match(name, found[:0])
		for _, f := range found {
			if topic.Hidden(f.Key(), m.Topic) {
				continue
			}
			if f.messages == nil {
				matched = append(matched, f)
			}
			f.messages = append(f.messages, *m)
		}
	}
	for _, f := range matched {
		for r := range f.readers {
			if !r.takeLive(l.next, StreamBatch{Messages: f.messages, Next: batch.Next}) {
				l.remove(f, r)
			}
		}
		f.messages = nil
	}
	l.next = batch.Next
}

// sweep updates the positions of the readers, and removes those that should not be live any more. l.mu is held.
func (l *tail) sweep() {
	now := l.t.e.time()
	for f := range l.filters {
		name, defined := l.t.streamOf(readerKey{f.filter, l.name})
		for r := range f.readers {
			if !r.stayLive(l.next, now, !l.ended && defined && name == l.name) {
				l.remove(f, r)
			}
		}
	}
}

func (l *tail) remove(f *tailFilter, r *reader) {
	delete(f.readers, r)
	if len(f.readers) == 0 {
		l.trie.Delete(f.filter)
		delete(l.filters, f)
	}
}

// Reading a batch takes about as long as delivering it. A reader that takes full batches in quick succession therefore has the next
// one read while it delivers the current one.

const (
	// maxFetchBytes is the size of a reader's batches while readers are few.
	maxFetchBytes = 1 << 20
	// maxPrefetchers is the number of readers up to which readMemory holds two such batches for each.
	maxPrefetchers = readMemory / (2 * maxFetchBytes)
	// A reader prefetches while its fetches are at most prefetchAge apart, and uses no batch that is older.
	prefetchAge = int64(100 * time.Millisecond)
)

// A prefetcher reads the batches of one reader. Only the goroutine of the running reader uses it.
type prefetcher struct {
	readAt int64           // the instant of the last read, or 0
	spare  []StreamMessage // of the last batch
	next   *prefetch       // or nil
}

// A prefetch is a read in the background.
type prefetch struct {
	name string
	from uint64

	done  chan struct{} // closed once the fields below are set
	batch StreamBatch
	err   error
}

// read is streamTable.read for queries that differ only in their offset and size. Its caller must have finished with the previous
// batch, whose messages it overwrites. It never overwrites their payloads. readers is their number on this node.
func (f *prefetcher) read(ctx context.Context, t *streamTable, name string, q StreamQuery, readers int) (batch StreamBatch, err error) {
	now, next, spare := t.e.time(), f.next, f.spare
	quick := f.readAt != 0 && now-f.readAt <= prefetchAge
	*f = prefetcher{readAt: now}
	if next != nil {
		<-next.done // its read ends with the engine
	}
	// The end of the stream may have moved since, and the cause of an error may have passed.
	if next != nil && quick && next.name == name && next.from == q.From && next.err == nil && !next.batch.End {
		batch = next.batch
	} else if batch, err = t.read(ctx, name, &q, 0); err != nil {
		return batch, err
	}
	if !quick || batch.End || readers > maxPrefetchers || !q.Since.IsZero() {
		return batch, nil
	}
	q.From = batch.Next
	p := &prefetch{name: name, from: q.From, done: make(chan struct{})}
	if t.e.workers.start(func() {
		defer close(p.done)
		p.batch, p.err = t.readInto(ctx, spare, name, &q, 0)
	}) {
		f.next, f.spare = p, batch.Messages
	}
	return batch, nil
}
