package store

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
)

// Replicator is the consensus layer as a [Feed] sees it. The feed holds no lock while it calls these methods.
type Replicator interface {
	// Loaded reports that the log has been replayed up to last. An error fails the load.
	Loaded(last Point) error
	// Propose reports that staged changes are due. The replicator fetches them with [Feed.Take], now or later.
	Propose()
	// Discard asks for an entry, after everything that is staged, which moves the base of every copy to p once it is
	// committed.
	Discard(p Point)
	// Await waits a limited time until everything up to p is committed, and returns the reason if it is not.
	Await(p engine.Position) error
}

// Feed connects a [Disk] to a replicated [Log]. The engine uses the Disk as usual. Its changes do not go to files
// directly: a [Replicator] takes them as batches, has them appended to all copies, and reports what is committed.
//
// Refused never advances for such a Disk, because a batch that has been taken may still be committed elsewhere.
type Feed struct {
	d      *Disk
	log    *Log
	r      Replicator
	client atomic.Pointer[engine.StoreClient] // set by Start

	mu    sync.Mutex // guards the fields below
	taken []*group
	open  []takenGroup // taken and not yet committed
}

// takenGroup is what the statistics need of a group.
type takenGroup struct {
	end            engine.Position
	records, bytes int
	first          int64
}

// NewFeed returns a feed whose Disk is not loaded yet. The log's previous feed must be closed.
func (l *Log) NewFeed(r Replicator) *Feed {
	f := &Feed{d: open(l.d.o, noop{}), log: l, r: r}
	f.d.pages = l.d.pages
	f.d.feed.Store(f)
	l.feed.Store(f)
	return f
}

// Disk returns the store for the engine.
func (f *Feed) Disk() *Disk { return f.d }

// Convert turns the journal of a started Disk into a [Log] while its engine runs. The log's first state is s, with the
// position of its base filled in. The Disk continues as a feed for r, which is not called before [Feed.Resume].
//
// The caller must prevent a concurrent Close, and must close the log after the Disk. After an error the Disk continues
// as it was.
func (d *Disk) Convert(s LogState, r Replicator) (*Log, *Feed, error) {
	if !d.started || d.feed.Load() != nil || d.ended() {
		return nil, nil, errors.New("convert the store: it is not a running plain journal")
	}
	close(d.stopCleaner)
	d.cleaner.Wait()
	d.stopCleaner = make(chan struct{})
	result := make(chan error)
	d.handOver <- result
	if err := <-result; err != nil {
		d.cleaner.Go(d.clean)
		return nil, nil, fmt.Errorf("convert the store: %w", err)
	}
	d.tasks.Wait()

	o := d.o
	o.Durability = Fsync
	w := open(o, d.lock)
	w.writer, w.space, w.watchedDir = d.writer, d.space, d.watchedDir
	w.pages = d.pages
	w.size.Store(d.segmentSize())
	w.version, w.syncAt = logVersion, time.Time{}
	w.staged.Store(uint64(w.end))
	w.committed.Store(uint64(w.end))
	w.failed.Store(d.failed.Load())
	w.warning.Store(d.warning.Load())
	d.mu.Lock()
	w.segments, w.used, w.overhead = slices.Clone(d.segments), d.used, d.overhead
	w.synced, w.discarding, w.dropped = d.synced, d.dropped, d.dropped
	w.spares, w.lastSpare = d.spares, d.lastSpare
	d.mu.Unlock()

	l := &Log{d: w, files: logFiles{o.FS, o.Dir, w.seed}}
	l.plain = slices.Compact(append(plainBases(w.segments), w.end))
	s.Base.Position = max(l.plain[0], w.dropped)
	l.index = &logIndex{state: s}
	l.SetState(s)
	f := &Feed{d: d, log: l, r: r}
	f.client.Store(&d.client)
	d.feed.Store(f)
	l.feed.Store(f)
	l.start()
	return l, f, nil
}

// endPlain is the committer's last act in a plain journal: it syncs what it has taken and finishes the current file.
// What is staged from now on goes into the log.
func (d *Disk) endPlain() error {
	d.urge()
	d.round(false)
	if !d.faulty && d.file != nil {
		if err := d.seal(); err != nil {
			d.fault(err)
		}
		d.publish()
	}
	if d.faulty {
		return d.Err()
	}
	return nil
}

// Resume starts the goroutines of a feed that [Disk.Convert] has returned.
func (f *Feed) Resume() {
	f.d.tasks.Go(f.propose)
	f.d.cleaner.Go(f.clean)
	f.d.wakeCommitter()
	f.d.wakeCleaner()
}

// engine returns the store's client, or one that does nothing before Start.
func (f *Feed) engine() engine.StoreClient {
	if c := f.client.Load(); c != nil {
		return *c
	}
	return noop{}
}

// load replays the entries that are on disk, whether or not they are known to be committed.
func (f *Feed) load() (*engine.StoredParts, error) {
	l := f.log
	for {
		l.mu.Lock()
		base, runs, last := l.index.state.Base, slices.Clone(l.index.runs), l.index.last()
		lastTerm := l.index.term(last)
		l.mu.Unlock()
		state := newReplay(f.d.loadOptions)
		state.size = l.Bytes()
		end, err := l.files.replay(state, base, l.plain, runs)
		if err != nil && l.State().Base != base {
			continue // segments were deleted meanwhile
		}
		if err != nil {
			return nil, err
		}
		f.d.staged.Store(uint64(end))
		f.d.committed.Store(uint64(base.Position))
		if err := f.r.Loaded(Point{last, lastTerm, end}); err != nil {
			return nil, fmt.Errorf("load the store: %w", err)
		}
		if lost := state.missing(); lost != (missing{}) {
			return nil, l.files.damage(l.firstSegment(), 0, fmt.Errorf("%w: %s", errLogRecord, lost))
		}
		parts := state.result()
		parts.Bytes = l.Bytes()
		f.d.pages.sizePages(parts.Pages) // other copies may have the files that are missing
		return parts, nil
	}
}

// start is the second half of Disk.Start, after the boot record has been staged.
func (f *Feed) start(c engine.StoreClient) {
	f.r.Propose()
	_ = f.r.Await(f.d.Staged()) // Err reports the reason
	f.d.client = c
	f.client.Store(&c)
	if f.d.Err() != nil || f.d.Warning() != nil {
		c.Progress()
	}
	f.Resume()
}

// propose is the goroutine that takes the place of the committer.
func (f *Feed) propose() {
	for {
		select {
		case <-f.d.wake:
			f.r.Propose()
		case <-f.d.stopCommitter:
			return
		}
	}
}

// Take passes each staged group to propose, as the data of an entry and the engine's position after it. The data is
// valid only during the call.
func (f *Feed) Take(propose func(data []byte, end engine.Position)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.taken = f.d.take(f.taken)
	for _, g := range f.taken {
		f.open = append(f.open, takenGroup{g.end(), g.records, len(g.buf), g.first})
		propose(encodeBatch(g), g.end())
	}
	f.d.recycle(f.taken)
	clear(f.taken)
	f.taken = f.taken[:0]
}

// Commit reports that everything up to p is committed. Calls must not be concurrent.
func (f *Feed) Commit(p engine.Position) {
	d := f.d
	if p <= d.Committed() {
		return
	}
	now, n := d.now(), 0
	f.mu.Lock()
	d.mu.Lock()
	for ; n < len(f.open) && f.open[n].end <= p; n++ {
		g := f.open[n]
		d.countCommit(g.records, g.bytes, now-g.first)
	}
	d.mu.Unlock()
	f.open = slices.Delete(f.open, 0, n)
	f.mu.Unlock()
	d.committed.Store(uint64(p))
	d.o.FailPoint("committed")
	f.engine().Progress()
}

// SetErr sets the result of the Disk's Err, and takes its Warning from the log. err must be comparable. Calls must not be
// concurrent.
func (f *Feed) SetErr(err error) {
	d := f.d
	old, warning := d.failed.Load(), f.log.d.warning.Load()
	if old == &errClosed || d.Err() == err && d.warning.Load() == warning {
		return
	}
	d.warning.Store(warning)
	if err == nil {
		d.failed.CompareAndSwap(old, nil)
	} else {
		d.failed.CompareAndSwap(old, new(err))
	}
	f.engine().Progress()
}

// SetPressed reports whether another copy is short of space. The cleaner then works as if this one were.
func (f *Feed) SetPressed(pressed bool) {
	w := f.log.d
	w.mu.Lock()
	changed := w.pressed != pressed
	w.pressed = pressed
	w.mu.Unlock()
	if changed {
		w.wakeCommitter()
	}
}

// clean is the cleaner goroutine of a feed. It differs from a plain journal's cleaner in the second half of a step: the
// discard position is replicated, and each copy deletes its own segments.
func (f *Feed) clean() {
	d, w := f.d, f.log.d
	for {
		select {
		case <-d.kick:
		case <-d.stopCleaner:
			return
		}
		for !d.loading.Load() {
			before, ok := w.choose()
			if !ok {
				break
			}
			converting := f.log.Converting()
			fruitful, ok := f.cleanStep(before)
			w.mu.Lock()
			w.cleaning = false
			w.mu.Unlock()
			if !ok {
				break
			}
			if !fruitful && !converting && !d.pause(time.Second) {
				return
			}
		}
	}
}

// cleanStep frees the log's segments before the given base. It has the same results as Disk.cleanStep.
func (f *Feed) cleanStep(before engine.Position) (fruitful, ok bool) {
	d, w := f.d, f.log.d
	base, ok := f.log.pointAt(before)
	if !ok { // the newest segment of an idle log has no batch, so give it one
		w.mu.Lock()
		settling := w.isSettling() && w.segments[len(w.segments)-1].size < minSegmentSize
		w.mu.Unlock()
		if settling && d.Staged() == d.Committed() {
			d.Want(d.ChangePages(&engine.PageChange{}))
		}
		return false, false
	}
	w.mu.Lock()
	freed := int64(before - min(w.segments[0].base, before))
	w.mu.Unlock()
	from, to, ok := d.rewrite(base.Position)
	if !ok {
		return false, false
	}
	f.r.Discard(base)
	// The next step has to be chosen from a new measurement.
	if !w.awaitOr(d.stopCleaner, func() (done, failed bool) { return w.segments[0].base >= before && !w.freed, w.stuck }) {
		return false, false
	}
	d.mu.Lock()
	d.stats.Rewrites += min(int64(to-from), freed)
	d.mu.Unlock()
	return int64(to-from)*10 < freed*9, true
}

// pointAt returns a base with which the log no longer needs the segments before the given one. It reports false if
// there is no batch after those segments to take the engine's position from.
func (l *Log) pointAt(segment engine.Position) (p Point, ok bool) {
	l.mu.Lock()
	base, converting := l.index.state.Base, l.convertingLocked()
	lo := uint64(0)
	if i := slices.IndexFunc(l.index.runs, func(r run) bool { return r.segment >= segment }); i >= 0 {
		lo = max(l.index.runs[i].first, base.Index+1)
	}
	l.mu.Unlock()
	if converting { // in plain segments, the files and the engine use the same positions
		return Point{base.Index, base.Term, segment}, segment > base.Position
	}
	if lo == 0 {
		return p, false
	}
	if err := l.each(lo, func(e Entry) bool {
		var b batch
		b, ok = parseBatch(e)
		p = Point{Index: e.Index - 1, Position: b.start}
		return !ok
	}); err != nil {
		l.d.o.Logger.Warn("cannot read the log for cleaning", "dir", l.d.o.Dir, "err", err)
		return p, false
	}
	if ok {
		p.Term, ok = l.Term(p.Index)
	}
	return p, ok
}

// close is Disk.Close for a feed. The log stays open.
func (f *Feed) close() (err error) {
	d := f.d
	if d.started {
		d.o.FailPoint("close")
		close(d.stopCleaner)
		d.stopStaging(true)
		f.r.Propose()
		if err = f.r.Await(d.Staged()); err != nil {
			err = fmt.Errorf("close the store: %w", err)
		}
		close(d.stopCommitter)
		d.tasks.Wait()
		d.cleaner.Wait()
		d.timer.Stop()
	}
	d.failed.Store(&errClosed)
	f.SetPressed(false)
	f.log.feed.CompareAndSwap(f, nil)
	return err
}
