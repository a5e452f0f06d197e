package engine

import (
	"context"
	"time"
)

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
