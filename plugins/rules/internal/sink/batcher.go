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
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/httpsender"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/outbox"
)

const (
	firstPause    = 100 * time.Millisecond
	maxPause      = 5 * time.Second
	maxBatchBytes = 4 << 20
)

// idleCheck is how long a sink without rows waits before it checks its server. Tests shorten it.
var idleCheck = 15 * time.Second

// A writer is a connection to a server that takes rows in batches. One goroutine uses it.
type writer interface {
	// write writes the rows in order, and applies the sink's timeout itself. The writer remains usable only if the error
	// is a rejection or a rate limit. It leaves out a row that is unfit, and sets its fault.
	write(ctx context.Context, rows []*queuedRow) error
	close()
}

// A rehearser is a writer that can find out whether its server would accept rows, without writing them.
type rehearser interface {
	rehearse(ctx context.Context, rows []*queuedRow) error
}

// A pinger is a writer that can check its connection more cheaply than by opening another.
type pinger interface {
	ping(ctx context.Context) error
}

// A singleWriter is a writer that may need each row in a batch of its own.
type singleWriter interface {
	writesSingly() bool
}

// An explainer is a writer that retries by itself, and can tell another goroutine why its write has not finished.
type explainer interface {
	explainDelay() error
}

// The types of errors say how much a failure reveals about the rows. An error of any other type, such as a timeout or a
// lost connection, may or may not have to do with them.
type (
	// unfit means that no request can be built from a row.
	unfit struct{ error }
	// rejection means that the server has refused the rows, for a fault of a row or of the target.
	rejection struct{ error }
	// invalid is the cause of a rejection in which the server blames the values of a row.
	invalid struct{ error }
	// outage means that the failure has nothing to do with the rows.
	outage struct{ error }
	// blockage is the problem of a sink whose server answers, and fails the first rows.
	blockage struct{ error }
)

func (e rejection) Unwrap() error { return e.error }
func (e invalid) Unwrap() error   { return e.error }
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
	written map[uint64]bool  // the queue entries that the server has accepted ahead of earlier ones, by Seq
	faults  map[uint64]error // the queue entries that become dead letters when they are first, by Seq

	mu        sync.Mutex // guards the fields below
	connected bool       // at least once
	problem   error      // why rows are waiting; it quotes no row
	away      bool       // the problem is not just that of a few rows
}

func startBatcher(k *Sink, s *settings, connect func(context.Context) (writer, error)) *batcher {
	b := &batcher{sink: k, settings: s, connect: connect, written: map[uint64]bool{}, faults: map[uint64]error{}}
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

// Blocked implements consumer.
func (b *batcher) Blocked() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return is[blockage](b.problem)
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
		periodic.Sleep(ctx, max(b.nextPause(), httpsender.RetryAfter(err)))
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
	for b.sink.queue.AwaitDelivery(ctx) {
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
		clear(b.faults) // of rows that the queue has dropped
	}
	size := b.size.next()
	if w, ok := b.writer.(singleWriter); ok && w.writesSingly() {
		size = 1
	}
	idle, cancel := context.WithTimeout(ctx, idleCheck)
	entries, err := b.sink.queue.Read(idle, size, maxBatchBytes)
	cancel()
	if errors.Is(err, context.DeadlineExceeded) {
		b.checkConnection(ctx)
		return nil
	} else if err != nil {
		return err
	}
	began, faults := time.Now(), len(b.faults)
	err = b.attempt(ctx, entries, false)
	if httpsender.IsRateLimit(err) && len(entries) > 1 {
		if n := b.size.throttled(len(entries), httpsender.RetryAfter(err) > 0); n > 0 && b.attempt(ctx, entries[:n], false) == nil {
			b.size.rows, entries, err = n, entries[:n], nil
		}
	}
	switch {
	case err == nil:
		b.size.succeeded(len(entries), time.Since(began))
		return b.settle(entries, true)
	case is[outage](err) || ctx.Err() != nil:
		return err
	case len(b.faults) > faults && is[rejection](err): // bad rows are known, which may end the failures
		b.size.suspects = 0
		return b.settle(entries, false)
	case is[rejection](err):
		b.size.rejected(len(entries))
	default:
		b.size.failed(len(entries), time.Since(began))
	}
	if len(entries) > 1 {
		return nil
	}
	return b.examine(ctx, &entries[0], err)
}

// settle takes the first entries off the queue, as far as their rows are written or have a fault. accepted means that all
// rows without a fault are written.
func (b *batcher) settle(entries []engine.OutboxEntry, accepted bool) error {
	for len(entries) > 0 {
		n := 0
		for n < len(entries) && b.faults[entries[n].Seq] == nil && (accepted || b.written[entries[n].Seq]) {
			n++
		}
		if n > 0 {
			b.remove(entries[:n])
		}
		if n == len(entries) || b.faults[entries[n].Seq] == nil {
			break
		}
		if err := b.deadLetter(&entries[n], b.faults[entries[n].Seq]); err != nil {
			for _, x := range entries[n+1:] {
				if accepted && b.faults[x.Seq] == nil {
					b.written[x.Seq] = true
				}
			}
			return err
		}
		entries = entries[n+1:]
	}
	return nil
}

// checkConnection closes the connection unless it is known to work. The next step then reports whether the server is reachable.
func (b *batcher) checkConnection(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, b.settings.timeout)
	defer cancel()
	if w, ok := b.writer.(pinger); !ok || w.ping(ctx) != nil {
		b.disconnect()
	}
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
// finds out whether the server would accept them; a row's fault is then an error. Otherwise rows with a fault are left out.
func (b *batcher) attempt(ctx context.Context, entries []engine.OutboxEntry, rehearse bool) error {
	rows, decoded := make([]*queuedRow, 0, len(entries)), make([]queuedRow, len(entries))
	for i, x := range entries {
		if b.written[x.Seq] || !rehearse && b.faults[x.Seq] != nil {
			continue
		}
		switch err := b.sink.decode(b.settings, &decoded[i], x.Properties, x.Payload); {
		case err == nil:
			rows = append(rows, &decoded[i])
		case rehearse:
			return unfit{err}
		default:
			b.faults[x.Seq] = unfit{err}
		}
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
	stopReports := b.reportDelay(b.writer)
	err := write(ctx, rows)
	stopReports()
	// A new connection begins with a check, which would use up what a rate limit allows.
	if err != nil && !is[rejection](err) && !httpsender.IsRateLimit(err) {
		b.disconnect()
	}
	trusted := err != nil && (b.hasRoom() || slices.ContainsFunc(rows, func(r *queuedRow) bool { return r.written }))
	for i := range decoded {
		switch r, seq := &decoded[i], entries[i].Seq; {
		case r.fault == errMayBeStored: // it must not be sent again unless an operator decides so
			err = errors.Join(err, b.deadLetter(&entries[i], r.fault))
		case rehearse && is[unfit](r.fault):
			return r.fault
		case !rehearse && r.fault != nil && (trusted || is[unfit](r.fault)):
			b.faults[seq] = r.fault
		case r.written && err != nil, err == nil && rehearse && !rehearsed:
			b.written[seq] = true
		}
	}
	return err
}

// reportDelay reports an outage with its latest cause after each timeout, until stop is called. A writer may wait longer than
// the timeout if giving up would repeat rows.
func (b *batcher) reportDelay(w writer) (stop func()) {
	return outbox.Go(func(ctx context.Context) {
		for periodic.Sleep(ctx, b.settings.timeout) {
			cause := fmt.Errorf("no answer from the server within %v", b.settings.timeout)
			if e, ok := w.(explainer); ok {
				cause = e.explainDelay()
			}
			b.setOutage(cause)
		}
	})
}

// hasRoom reports whether the server's word is enough to make a dead letter. A broken target may call every row invalid,
// and that must not push out other dead letters.
func (b *batcher) hasRoom() bool { return b.sink.queue.DeadLettersUsed() < 1 }

// remove takes rows that have been written off the queue.
func (b *batcher) remove(entries []engine.OutboxEntry) {
	seqs := make([]uint64, len(entries))
	for i := range entries {
		seqs[i] = entries[i].Seq
		delete(b.written, seqs[i])
	}
	b.sink.queue.Sent.Add(int64(len(seqs)) - b.sink.ignored.take(len(seqs)))
	b.sink.queue.Complete(seqs...)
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
	delete(b.faults, x.Seq) // after an error, the row is tried again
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
