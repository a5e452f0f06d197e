package store

import (
	"bytes"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/lacewing-mqtt/lacewing/engine"
)

// ErrDiscarded means that an entry is at or before the base of its [Log].
var ErrDiscarded = errors.New("the entry has been discarded")

// Log is one copy of a replicated journal: the entries and the state that a consensus library needs to persist. It
// writes them with the committer of a [Disk], so it has the same segments, disk reserve and handling of failed writes.
//
// Append, SetState and Reset stage a change and return a mark. The change is on disk once Written has reached that mark,
// and only then do the reading methods see it. The staging methods must not be called concurrently with each other.
type Log struct {
	d     *Disk // its records are log records, and its positions are the marks
	files logFiles
	plain []engine.Position // see plainBases; empty if the log had no plain segments when it was opened
	flaw  error             // see Flaw

	notify atomic.Pointer[func()]
	feed   atomic.Pointer[Feed] // the current one, or nil

	mu     sync.Mutex // guards the fields below; no other lock is taken while it is held
	index  *logIndex
	broken error // records were staged in an invalid order
}

// HoldsLog reports whether the directory of d holds a [Log] instead of a plain journal. It normally reads only file headers.
func (d *Disk) HoldsLog() (bool, error) {
	r := &scan{fsys: d.o.FS, dir: d.o.Dir}
	if err := r.listFiles(); err != nil {
		return false, err
	}
	for _, f := range slices.Backward(r.files) {
		if err := r.withWindow(f, func() error {
			r.window.step = segmentHeaderSize
			return r.readHeader(f)
		}); err != nil || !f.bad {
			return r.replicated, err
		}
	}
	err := r.recoverSeed()
	return r.replicated, err
}

// OpenLog opens the log in o.Dir, or an empty one if there are no files. A log always syncs, whatever o.Durability says.
// It also returns the stored entries that are not batches. The error is a [*DamageError] if the files are damaged.
func OpenLog(o Options) (*Log, []Entry, error) {
	o.Durability = Fsync
	d, err := Open(o)
	if err != nil {
		return nil, nil, err
	}
	l := &Log{d: d}
	if err := l.load(); err != nil {
		d.failed.Store(nil) // already in err
		d.sealed.abandon()
		return nil, nil, errors.Join(err, d.Close())
	}
	controls := l.index.controls
	l.index.controls = nil
	l.start()
	return l, controls, nil
}

// load checks the files, makes sure that their end is on disk, and builds the index.
func (l *Log) load() error {
	d := l.d
	r, err := readDir(d.o.FS, d.o.Dir, d.o.Logger)
	if err != nil {
		return fmt.Errorf("load the log: %w", err)
	}
	r.requireJournal(false)
	switch {
	case len(r.damage) > 0:
		return &DamageError{Damage: r.damage[0], Dir: d.o.Dir, More: len(r.damage) - 1, Replicated: true}
	case len(r.files) > 0 && !r.replicated:
		return fmt.Errorf("load the log: %s holds a journal that is not replicated", d.o.Dir)
	}
	d.version, d.client, l.flaw = logVersion, noop{}, r.flaw
	if err := errors.Join(d.pages.adopt(r.pages), d.resume(r)); err != nil {
		return fmt.Errorf("load the log: %w", err)
	}
	// The end may move to another file, so it is written before the index is built.
	d.booting = true
	d.round(false)
	d.booting = false
	if d.faulty {
		return fmt.Errorf("load the log: %w", d.Err())
	}
	l.files, l.plain = logFiles{d.o.FS, d.o.Dir, d.seed}, plainBases(d.segments)
	if l.index, err = l.files.index(d.segments, d.end); err != nil {
		return err
	}
	d.overhead = 0
	for _, s := range d.segments {
		d.overhead += s.overhead
	}
	return nil
}

// start starts the committer and the goroutine that deletes segments.
func (l *Log) start() {
	d := l.d
	d.client, d.onDurable = logClient{l}, l.indexGroups
	d.loaded, d.started, d.unclean = true, true, true
	d.journal.awake = nil
	l.indexGroups(nil)
	d.wakeCommitter()
	d.tasks.Add(1)
	d.cleaner.Go(l.deleteSegments)
	go d.commit()
}

// logClient stands in for the engine towards the committer of a Log.
type logClient struct{ l *Log }

func (c logClient) Rewrite(engine.Position) bool { return false }

func (c logClient) Progress() {
	if notify := c.l.notify.Load(); notify != nil {
		(*notify)()
	}
}

// Live counts everything as live on a follower, so that its reserve holds whatever the leader rewrites in one step.
func (c logClient) Live() int64 {
	if f := c.l.feed.Load(); f != nil {
		return f.engine().Live()
	}
	return maxLength
}

func (c logClient) LivePages() int64 {
	if f := c.l.feed.Load(); f != nil {
		return livePages(f.engine())
	}
	return c.l.d.pages.Bytes()
}

// Flaw returns [ErrBitFlipped] or [ErrEndDamaged] if the end of the log was damaged when it was opened, and otherwise nil.
func (l *Log) Flaw() error { return l.flaw }

// PageFiles returns the page files of this copy. The caller keeps them in step with those of the other copies.
func (l *Log) PageFiles() *PageFiles { return l.d.pages }

// DiskBytes returns the disk space of this copy, including its page files and its reserve.
func (l *Log) DiskBytes() int64 {
	d := l.d
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.used + d.spareBytes() + d.unwritten + d.pages.Bytes()
}

// Notify has the committer call f whenever Written, Err or Warning has changed. f may use the log, but not close it.
func (l *Log) Notify(f func()) { l.notify.Store(&f) }

// indexGroups adds groups that have reached the disk to the index, and discards the segments that are no longer needed.
// The committer calls it.
func (l *Log) indexGroups(groups []*group) {
	d := l.d
	l.mu.Lock()
	x := l.index
	for _, g := range groups {
		if _, err := x.addGroup(d.head.base, int(g.off), g.start, g.payload()); err != nil && l.broken == nil {
			l.broken = err
		}
	}
	floor := x.stateSegment
	if len(x.runs) > 0 {
		floor = min(floor, x.runs[0].segment)
	}
	if l.convertingLocked() {
		floor = x.state.Base.Position
	}
	l.mu.Unlock()
	d.mu.Lock()
	d.discarding = max(d.discarding, floor)
	obsolete := len(d.segments) > 0 && d.segments[0].base < d.discarding
	d.mu.Unlock()
	if obsolete {
		d.wakeCleaner()
	}
}

// deleteSegments is the goroutine that deletes discarded segments. It also wakes the cleaner of the feed.
func (l *Log) deleteSegments() {
	d := l.d
	for {
		select {
		case <-d.kick:
		case <-d.stopCleaner:
			return
		}
		var before engine.Position
		obsolete := false
		if d.await(func() (done, failed bool) {
			before = d.dropped
			obsolete = len(d.segments) > 0 && d.segments[0].base < before
			return d.dropped >= d.discarding, false
		}) && obsolete {
			d.release(before, 0)
		}
		if f := l.feed.Load(); f != nil {
			f.d.wakeCleaner()
		}
	}
}

// Append stages an entry, which replaces all entries from its index on. commit is the current commit index.
func (l *Log) Append(e Entry, commit uint64) (mark engine.Position) {
	g := l.d.beginMessages(len(e.Data), int(min(groupTarget, l.d.segmentSize()/4))) // a group has to fit into a spare
	g.buf = appendEntry(g.buf, e, min(commit, e.Index))
	g.bodies += entryHeaderSize + len(e.Data) - e.overhead()
	return l.d.endRecord()
}

// SetState stages a new state, whose Meta must not be empty. The entries up to s.Base are discarded.
func (l *Log) SetState(s LogState) (mark engine.Position) { return l.stageState(logState, s) }

// Reset is like SetState, but discards all entries. If the disk is full, the changes that wait before it are skipped.
func (l *Log) Reset(s LogState) (mark engine.Position) {
	from := l.d.cut()
	mark = l.stageState(logReset, s)
	l.d.cut()
	l.d.mu.Lock()
	l.d.compaction = &compaction{from, mark}
	l.d.mu.Unlock()
	return mark
}

func (l *Log) stageState(kind byte, s LogState) engine.Position {
	g := l.d.beginRecord()
	before := len(g.buf)
	g.buf = appendState(g.buf, kind, s)
	g.bodies += len(g.buf) - before
	return l.d.endRecord()
}

// Flush starts to write the staged changes.
func (l *Log) Flush() { l.d.urge() }

// Staged returns the mark of the last staged change.
func (l *Log) Staged() engine.Position { return l.d.Staged() }

// Written returns the mark up to which all changes are on disk.
func (l *Log) Written() engine.Position { return l.d.Committed() }

// Err returns the reason why writes fail, an error that wraps [engine.ErrStoreFull], or nil. A full log still writes
// into its reserve.
func (l *Log) Err() error { return l.d.Err() }

// Cleaning reports whether the log's feed is in a cleaning step.
func (l *Log) Cleaning() bool {
	l.d.mu.Lock()
	defer l.d.mu.Unlock()
	return l.d.cleaning
}

// SetEssential lets the log use its last spare file, or stops that. It is for a cleaning step of another copy that cannot
// be committed without this one.
func (l *Log) SetEssential(essential bool) {
	l.d.mu.Lock()
	defer l.d.mu.Unlock()
	l.d.essential = essential
}

// State returns the state that is on disk. The caller must not modify its Meta.
func (l *Log) State() LogState {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.index.state
}

// Bounds returns the index of the base and the index of the last entry.
func (l *Log) Bounds() (base, last uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.index.state.Base.Index, l.index.last()
}

// Converting reports whether the log still depends on records from the time before [Disk.Convert]. Until the cleaner has
// rewritten them, its entries alone cannot be replayed.
func (l *Log) Converting() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.convertingLocked()
}

func (l *Log) convertingLocked() bool {
	return len(l.plain) > 0 && l.index.state.Base.Position < l.plain[len(l.plain)-1]
}

// Term returns the term of the base or of an entry. It reports false for any other index.
func (l *Log) Term(index uint64) (uint64, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if index < l.index.state.Base.Index || index > l.index.last() {
		return 0, false
	}
	return l.index.term(index), true
}

// BytesAfter estimates the size of the entries after index.
func (l *Log) BytesAfter(index uint64) int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	runs := l.index.runs[l.index.find(index+1):]
	if len(runs) == 0 {
		return 0
	}
	r := runs[0]
	before := uint64(r.to-r.from) * (max(index+1, r.first) - r.first) / (r.last - r.first + 1)
	return int64(runs[len(runs)-1].to-r.from) - int64(before)
}

// Entries reads entries from the files, from index lo up to but not including hi. It returns at least one, and stops
// before their data exceeds maxBytes.
func (l *Log) Entries(lo, hi, maxBytes uint64) (entries []Entry, err error) {
	size := uint64(0)
	err = l.each(lo, func(e Entry) bool {
		if size += uint64(len(e.Data)); size > maxBytes && len(entries) > 0 {
			return false
		}
		e.Data = bytes.Clone(e.Data)
		entries = append(entries, e)
		return e.Index+1 < hi
	})
	if err == nil && len(entries) == 0 {
		err = fmt.Errorf("read the log: entry %d does not exist", lo)
	}
	return entries, err
}

// each calls visit for the entries from index lo on, until it returns false.
func (l *Log) each(lo uint64, visit func(Entry) bool) error {
	var w window
	for more := true; more; {
		l.mu.Lock()
		var r run
		i, base, err := l.index.find(lo), l.index.state.Base.Index, l.broken
		if more = i < len(l.index.runs); more {
			r = l.index.runs[i]
		}
		l.mu.Unlock()
		if lo > base && more && err == nil {
			err = l.files.eachEntry(&w, r, lo, func(e Entry) bool {
				more = visit(e)
				return more
			})
		}
		if err != nil { // the file may have been deleted meanwhile
			base, _ = l.Bounds()
		}
		if lo <= base {
			return ErrDiscarded
		}
		if err != nil {
			return err
		}
		lo = r.last + 1
	}
	return nil
}

// Bytes returns the size of the log's segments.
func (l *Log) Bytes() int64 {
	l.d.mu.Lock()
	defer l.d.mu.Unlock()
	return l.d.used
}

// firstSegment returns the base of the oldest segment.
func (l *Log) firstSegment() engine.Position {
	l.d.mu.Lock()
	defer l.d.mu.Unlock()
	return l.d.segments[0].base
}

// addStats adds what the log knows to the statistics of its feed.
func (l *Log) addStats(s *engine.StoreStats) {
	d := l.d
	d.mu.Lock()
	defer d.mu.Unlock()
	s.Durability, s.Bytes, s.Segments = string(Fsync), d.used, len(d.segments)
	s.Syncs += d.stats.Syncs
	s.SyncTime += d.stats.SyncTime
	s.Faults += d.stats.Faults
}

// Close writes the staged changes and releases the directory.
func (l *Log) Close() error {
	if err := l.d.Close(); err != nil {
		return fmt.Errorf("%s: %w", filepath.Clean(l.d.o.Dir), err)
	}
	return nil
}
