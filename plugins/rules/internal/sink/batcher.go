package sink

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/httpsender"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/outbox"
)

const (
	firstPause    = 100 * time.Millisecond
	maxPause      = 5 * time.Second
	maxBatchBytes = 4 << 20
)

// A writer is a connection to a server that takes rows in batches. One goroutine uses it.
type writer interface {
	// write writes the rows in order, and applies the sink's timeout itself. The writer remains usable only if the error
	// is an unfit or a rejection.
	write(ctx context.Context, rows []*queuedRow) error
	close()
}

// A rehearser is a writer that can find out whether its server would accept rows, without writing them.
type rehearser interface {
	rehearse(ctx context.Context, rows []*queuedRow) error
}

// The types of errors say how much a failure reveals about the rows. An error of any other type, such as a timeout or a
// lost connection, may or may not have to do with them.
type (
	// unfit means that no request can be built from a row.
	unfit struct{ error }
	// rejection means that the server has refused the rows, for a fault of a row or of the target.
	rejection struct{ error }
	// outage means that the failure has nothing to do with the rows.
	outage struct{ error }
)

func (e rejection) Unwrap() error { return e.error }
func (e outage) Unwrap() error    { return e.error }

func unfitf(format string, args ...any) error { return unfit{fmt.Errorf(format, args...)} }

func is[E error](err error) bool {
	_, ok := errors.AsType[E](err)
	return ok
}

// batcher is the consumer for databases and Kafka. It writes one batch at a time, which preserves the order.
type batcher struct {
	sink     *Sink
	settings *settings
	connect  func(context.Context) (writer, error)
	stop     func()

	writer  writer // nil while disconnected
	pause   time.Duration
	size    batchSize
	triage  triage
	written map[uint64]bool // the queue entries that the server has accepted ahead of earlier ones, by Seq

	mu        sync.Mutex // guards the fields below
	connected bool       // at least once
	problem   error      // why rows are waiting; it quotes no row
	away      bool       // the problem is not just that of a few rows
}

func startBatcher(k *Sink, s *settings, connect func(context.Context) (writer, error)) *batcher {
	b := &batcher{sink: k, settings: s, connect: connect, written: map[uint64]bool{}}
	b.size = newBatchSize(s.config.Int(prefix+"batch_size"), s.timeout)
	b.stop = outbox.Go(b.run)
	return b
}

// Stop implements consumer.
func (b *batcher) Stop() { b.stop() }

// State implements consumer.
func (b *batcher) State() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case b.away:
		return plugins.StateAway
	case !b.connected:
		return plugins.StateConnecting
	}
	return plugins.StateRunning
}

// Health implements consumer.
func (b *batcher) Health() []plugins.Outage {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.sink.outageOf(b.settings, b.problem)
}

func (b *batcher) setProblem(problem error, away bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.problem, b.away, b.connected = problem, away, b.connected || !away
}

func (b *batcher) setOutage(err error) {
	b.sink.queue.Failed(err)
	b.setProblem(err, true)
}

// nextPause returns how long to wait after another failure.
func (b *batcher) nextPause() time.Duration {
	b.pause = min(max(2*b.pause, firstPause), maxPause)
	return b.pause
}

// backOff reports an outage and waits.
func (b *batcher) backOff(ctx context.Context, err error) {
	if ctx.Err() == nil {
		b.setOutage(err)
		outbox.Pause(ctx, max(b.nextPause(), httpsender.RetryAfter(err)))
	}
}

func (b *batcher) disconnect() {
	if b.writer != nil {
		b.writer.close()
		b.writer = nil
	}
}

func (b *batcher) run(ctx context.Context) {
	defer b.disconnect()
	defer func() { b.sink.queue.Delete(slices.Sorted(maps.Keys(b.written))...) }()
	for ctx.Err() == nil {
		if err := b.step(ctx); err != nil {
			b.backOff(ctx, err)
		}
	}
}

// step connects, or makes one attempt to write the first rows of the queue. Its error is an outage.
func (b *batcher) step(ctx context.Context) error {
	if b.writer == nil { // before the first row too, so that wrong settings show at once
		if err := b.open(ctx); err != nil {
			return err
		}
	}
	if b.sink.queue.Info().Len == 0 {
		b.progressed()
	}
	entries, err := b.sink.queue.Read(ctx, b.size.rows, maxBatchBytes)
	if err != nil {
		return err
	}
	began := time.Now()
	switch err := b.attempt(ctx, entries, false); {
	case err == nil:
		b.size.succeeded(len(entries), time.Since(began))
		b.remove(entries)
	case is[outage](err) || ctx.Err() != nil:
		return err
	case len(entries) > 1:
		b.size.failed(len(entries), time.Since(began))
	default:
		b.size.rows = 1
		return b.examine(ctx, &entries[0], err)
	}
	return nil
}

func (b *batcher) open(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, b.settings.timeout)
	defer cancel()
	w, err := b.connect(ctx)
	if err != nil {
		return outage{err}
	}
	b.writer = w
	return nil
}

// attempt connects if necessary, and writes the rows of the entries once. If rehearse is set and the writer can, it only
// finds out whether the server would accept them.
func (b *batcher) attempt(ctx context.Context, entries []engine.OutboxEntry, rehearse bool) error {
	rows, decoded := make([]*queuedRow, 0, len(entries)), make([]queuedRow, len(entries))
	for i, x := range entries {
		if b.written[x.Seq] {
			continue
		}
		if err := b.sink.decode(b.settings, &decoded[i], x.Properties, x.Payload); err != nil {
			return unfit{err}
		}
		rows = append(rows, &decoded[i])
	}
	if len(rows) == 0 {
		return nil
	}
	if b.writer == nil {
		if err := b.open(ctx); err != nil {
			return err
		}
	}
	write, rehearsed := b.writer.write, false
	if r, can := b.writer.(rehearser); can && rehearse {
		write, rehearsed = r.rehearse, true
	}
	// A writer may wait longer than the timeout if giving up would repeat rows. The alert is raised all the same.
	reported := make(chan struct{})
	slow := time.AfterFunc(b.settings.timeout, func() {
		b.setOutage(fmt.Errorf("no answer from the server within %v", b.settings.timeout))
		close(reported)
	})
	err := write(ctx, rows)
	if !slow.Stop() {
		<-reported
	}
	if err != nil && !is[rejection](err) && !is[unfit](err) {
		b.disconnect()
	}
	for i := range decoded {
		if decoded[i].written && err != nil || err == nil && rehearse && !rehearsed {
			b.written[entries[i].Seq] = true
		}
	}
	return err
}

// remove takes rows that have been written off the queue.
func (b *batcher) remove(entries []engine.OutboxEntry) {
	seqs := make([]uint64, len(entries))
	for i := range entries {
		seqs[i] = entries[i].Seq
		delete(b.written, seqs[i])
	}
	b.sink.queue.Sent.Add(int64(len(seqs)))
	b.sink.queue.Delete(seqs...)
	b.progressed()
}

// progressed notes that the first row has left the queue.
func (b *batcher) progressed() {
	b.pause, b.triage = 0, triage{}
	b.setProblem(nil, false)
}

// deadLetter moves the row of a queue entry to the dead letters.
func (b *batcher) deadLetter(x *engine.OutboxEntry, why error) error {
	q := b.sink.queue
	if err := q.DeadLetter(q.Outbox, &x.Message, why, b.settings.config); err != nil {
		return err
	}
	q.Delete(x.Seq)
	var r queuedRow
	r.readProperties(x.Properties)
	if w, ok := b.writer.(interface{ skip(*queuedRow) }); ok && r.number > 0 {
		w.skip(&r)
	}
	b.progressed()
	return nil
}

const (
	slowFailure = 500 * time.Millisecond // a failure that takes this long counts as a timeout, the sink's or the server's
	growAfter   = 8                      // full batches in a row after which the size grows although writes are slow
)

// batchSize is the number of rows to write next. It shrinks after every failure, which both isolates a bad row and lets a
// slow server finish in time.
type batchSize struct {
	rows, most int
	deadline   time.Duration // how long a write can take, as far as is known
	successes  int           // since the size last changed
}

func newBatchSize(most int, timeout time.Duration) batchSize {
	return batchSize{rows: most, most: most, deadline: timeout}
}

func (s *batchSize) failed(rows int, took time.Duration) {
	s.rows, s.successes = rows/2, 0
	if took >= min(slowFailure, s.deadline) { // another timeout would be expensive
		s.rows, s.deadline = max(rows/4, 1), took
	}
}

func (s *batchSize) succeeded(rows int, took time.Duration) {
	if rows < s.rows {
		return
	}
	if s.successes++; took < s.deadline/4 || s.successes >= growAfter {
		s.rows, s.successes = min(2*s.rows, s.most), 0
	}
}
