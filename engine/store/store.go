// Package store persists an engine's sessions, queues, and retained and delayed messages. It has two implementations of
// [engine.Store]: [Disk], a journal on disk, and [Memory], for tests.
//
// The engine stages changes in memory. A Disk appends them to segment files, many changes with one write and one sync,
// and loads these files only at startup. To reclaim space, it has the engine stage its live data again and then deletes
// the oldest segments. Long queues are in [PageFiles] instead. In a cluster, a Disk can instead pass its changes to a consensus library through a [Feed], and
// each copy stores them in a [Log]. DESIGN.md describes the file format and the guarantees.
package store

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
)

// Durability selects when a change counts as committed.
type Durability string

const (
	// Fsync commits a change once it is on disk. Neither a crash nor a power loss loses a committed change.
	Fsync Durability = "fsync"
	// Interval commits a change once the operating system has it, and syncs within SyncInterval. A power loss can lose
	// the changes of that interval.
	Interval Durability = "interval"
	// Off commits a change once the operating system has it. A power loss can lose anything in the current segment.
	Off Durability = "off"
)

// Defaults and bounds of Options.
const (
	DefaultSegmentSize   = 32 << 20
	DefaultSyncInterval  = time.Second
	DefaultRetryInterval = 250 * time.Millisecond

	// MinMaxBytes is the smallest valid MaxBytes.
	MinMaxBytes = 1 << 20

	minSegmentSize = 4 << 10
	maxSegmentSize = 1 << 30

	// markerDelay is how long after the last commit an idle store writes a marker.
	markerDelay = 100 * time.Millisecond
	// headerInterval is the least time between two updates of the segment header, unless the journal is replicated.
	headerInterval = 5 * time.Second
	// maxUnsynced is the number of unsynced bytes at which Interval syncs early.
	maxUnsynced = 32 << 20
	// backlogWarning is the number of unwritten bytes above which a warning is logged.
	backlogWarning = 256 << 20
)

// Options configure a Disk. Only Dir is required.
type Options struct {
	Dir          string        // used by the store alone; the lock file is Dir + ".lock"
	Durability   Durability    // default Fsync
	SyncInterval time.Duration // for Interval, and for retained messages that nobody waits for; default DefaultSyncInterval
	SegmentSize  int64         // the largest, in bytes; default DefaultSegmentSize; reduced to fit MaxBytes and a small disk
	MaxBytes     int64         // limit on disk usage, at least MinMaxBytes; 0 means no limit
	Logger       *slog.Logger  // default: nothing is logged

	// CurrentMaxBytes, if set, returns a limit that can change while the store is open. MaxBytes then only sizes the segments.
	// It must not block.
	CurrentMaxBytes func() int64

	RetryInterval time.Duration    // between attempts after a failed write; default DefaultRetryInterval
	Now           func() time.Time // wall clock for the timestamps in the files; default time.Now
	FS            FS
	// FailPoint, if set, lets tests intervene at named points: "boot", "append", "written", "synced", "committed"
	// (before anything is acknowledged), "roll", "rewrite", "discard", "unlink" and "close".
	FailPoint func(name string)
}

// maxBytes returns the limit that applies now, or 0 for none.
func (o *Options) maxBytes() int64 {
	if o.CurrentMaxBytes != nil {
		return o.CurrentMaxBytes()
	}
	return o.MaxBytes
}

func (o *Options) setDefaults() error {
	if o.Dir == "" {
		return errors.New("no store directory is configured")
	}
	switch o.Durability {
	case "":
		o.Durability = Fsync
	case Fsync, Interval, Off:
	default:
		return fmt.Errorf("unknown durability %q: use %s, %s or %s", o.Durability, Fsync, Interval, Off)
	}
	if o.MaxBytes != 0 && o.MaxBytes < MinMaxBytes {
		return fmt.Errorf("the store's size limit of %d bytes is too small: use at least %d", o.MaxBytes, MinMaxBytes)
	}
	if o.SegmentSize == 0 {
		o.SegmentSize = DefaultSegmentSize
	}
	o.SegmentSize = min(max(o.SegmentSize, minSegmentSize), maxSegmentSize)
	if o.MaxBytes > 0 {
		o.SegmentSize = min(o.SegmentSize, max(o.MaxBytes/32, min(o.MaxBytes/8, minScaledSegment)))
	}
	if o.SyncInterval <= 0 {
		o.SyncInterval = DefaultSyncInterval
	}
	if o.RetryInterval <= 0 {
		o.RetryInterval = DefaultRetryInterval
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.Now == nil {
		o.Now = time.Now
	}
	if o.FS == nil {
		o.FS = systemFS{}
	}
	if o.FailPoint == nil {
		o.FailPoint = func(string) {}
	}
	return nil
}

// Disk is a store in a directory.
type Disk struct {
	*journal
	o      Options
	lock   io.Closer
	client engine.StoreClient

	committed, refused atomic.Uint64
	failed             atomic.Pointer[error] // the result of Err
	warning            atomic.Pointer[error] // the result of Warning
	congested          atomic.Bool           // see Congested
	loading            atomic.Bool           // the engine is still fetching the loaded state

	feed atomic.Pointer[Feed] // set if a Log stores the changes; the writer and the segments are then unused

	watchedDir *watched

	home      string   // see SetHome
	recovery  Recovery // set by Load
	corrected bool     // see HasCorrections

	pages       *PageFiles   // shared with the Disk of a Log
	unusedPages []uint64     // see resumePages
	size        atomic.Int64 // see segmentSize
	stale       atomic.Bool  // see remeasure

	wake            chan struct{} // wakes the committer
	kick            chan struct{} // wakes the cleaner
	stopCommitter   chan struct{} // closed to stop the committer
	stopCleaner     chan struct{} // closed to stop the cleaner
	tasks           sync.WaitGroup
	cleaner         sync.WaitGroup
	handOver        chan chan error // asks the committer to end, because the journal becomes a Log
	loadOptions     engine.LoadOptions
	loaded, started bool
	unclean         bool // Close does not record a graceful shutdown
	closing         sync.Once
	closed          error

	writer // owned by the committer after Start
	space  // likewise

	backlogLog   loglimit.Limiter
	ownScheduler periodic.Scheduler // for a client that has none

	mu         sync.Mutex      // guards the fields below; only journal.mu may be locked while it is held
	segments   []segment       // ordered by base; the last one is being written
	used       int64           // sum of their sizes
	syncTo     engine.Position // the cleaner needs a sync up to here, whatever the durability
	synced     engine.Position // reached so far
	discarding engine.Position // the cleaner needs a header that discards everything before this
	dropped    engine.Position // reached so far
	changed    chan struct{}   // closed and replaced when something changes that the cleaner waits for
	stats      engine.StoreStats

	overhead   int64           // sum of segment.overhead
	spares     []spare         // by size
	lastSpare  uint64          // highest number in the name of a spare
	unwritten  int64           // allocated bytes at the end of the current segment
	slack      int64           // bytes until the store is full; negative if it is
	diskSlack  int64           // the same for the disk alone
	roomEnd    engine.Position // up to here, staged records fit on the disk, including the reserve
	lastResort int64           // size of the largest file that an essential write can get
	settleTo   engine.Position // see isSettling
	mustRoll   bool            // see RewriteJournal
	freed      bool            // the cleaner has freed segments since the last measurement
	lastStep   bool            // see finishStep
	cleaning   bool            // a cleaning step is in progress
	failing    bool            // the last write failed
	stuck      bool            // it failed for lack of space
	pressed    bool            // another copy of the log is short of space
	essential  bool            // see Log.SetEssential
	compaction *compaction     // requested by the cleaner
	triedLive  int64           // live bytes at the last compaction since the store got stuck; -1 if there was none
}

// segment is a file of the journal.
type segment struct {
	name     string
	base     engine.Position
	size     int64 // bytes in use
	overhead int64 // bytes of the records other than messages
	version  uint16
}

// plain reports whether s holds records directly, and not as entries of a Log.
func (s segment) plain() bool { return s.version < logVersion }

var _ engine.Store = (*Disk)(nil)

// Open locks the store's directory, and creates it if necessary. It reads nothing; call Load next. The error wraps
// [ErrInUse] if the directory is already locked.
func Open(o Options) (*Disk, error) {
	if err := o.setDefaults(); err != nil {
		return nil, err
	}
	lock, err := o.FS.Lock(lockName(o.Dir))
	if err != nil {
		if merr := o.FS.MkdirAll(filepath.Dir(o.Dir)); merr != nil {
			return nil, fmt.Errorf("open the store: %w", merr)
		}
		if lock, err = o.FS.Lock(lockName(o.Dir)); err != nil {
			return nil, fmt.Errorf("open the store: %w", err)
		}
	}
	if _, err = finishRepair(o.FS, filepath.Clean(o.Dir)); err == nil {
		err = o.FS.MkdirAll(o.Dir)
	}
	if err == nil { // otherwise a power loss could lose the whole directory
		err = o.FS.SyncDir(filepath.Dir(o.Dir))
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("open the store: %w", err), lock.Close())
	}
	d := open(o, lock)
	if d.watchedDir, err = d.watch(o.Dir); err != nil {
		return nil, errors.Join(fmt.Errorf("open the store: %w", err), lock.Close())
	}
	d.fitDisk()
	d.size.Store(d.sizeFor(0))
	return d, nil
}

// lockName returns the path of the lock file. It lies next to the directory, because the directory may be missing or
// replaced while the lock is held.
func lockName(dir string) string { return filepath.Clean(dir) + ".lock" }

// open creates a Disk from options that have their defaults.
func open(o Options, lock io.Closer) *Disk {
	d := &Disk{
		o: o, lock: lock,
		wake: make(chan struct{}, 1), kick: make(chan struct{}, 1), stopCommitter: make(chan struct{}), stopCleaner: make(chan struct{}),
		changed: make(chan struct{}), triedLive: -1, handOver: make(chan chan error),
	}
	d.version, d.pages = formatVersion, newPageFiles(o.FS, o.Dir)
	d.pages.admit = d.admitPageFile
	d.pages.checkDir = func() error { return d.writing().checkDirectory() }
	d.size.Store(o.SegmentSize)
	opened := time.Now()
	d.journal = &journal{now: func() int64 { return int64(time.Since(opened)) }, awake: d.scheduleCommit}
	d.stats.Durability = string(o.Durability)
	return d
}

// Start starts the committer and the cleaner. It first commits a boot record, if the disk allows: without one, a crash
// soon afterwards would look like the graceful shutdown before it.
func (d *Disk) Start(c engine.StoreClient) {
	if !d.loaded || d.started {
		panic("store: Start must be called once, after Load")
	}
	d.client, d.started = noop{}, true
	d.journal.mu.Lock()
	d.timer = time.AfterFunc(lazyWriteDelay, d.checkDue)
	d.journal.mu.Unlock()
	d.stageKind(kindBoot)
	d.o.FailPoint("boot")
	defer d.recordHome()
	if f := d.feed.Load(); f != nil {
		f.start(c)
		return
	}
	d.booting = true
	d.round(false)
	d.booting = false
	for _, id := range d.unusedPages {
		if d.durable == d.end && !d.faulty { // otherwise the next start deletes it
			_ = d.pages.Remove(id) // likewise
		}
	}
	d.client = c
	if d.Err() != nil || d.Warning() != nil {
		c.Progress()
	}
	d.wakeCommitter() // the committer has to set its timer
	d.tasks.Add(1)
	d.cleaner.Go(d.clean)
	go d.commit()
}

func (d *Disk) wakeCommitter() {
	select {
	case d.wake <- struct{}{}:
	default:
	}
}

// Committed returns the position up to which all changes are committed.
func (d *Disk) Committed() engine.Position { return engine.Position(d.committed.Load()) }

// Refused returns the position up to which uncommitted changes must be reported as rejected.
func (d *Disk) Refused() engine.Position { return engine.Position(d.refused.Load()) }

// Err returns the reason why the store accepts no new messages, or nil.
func (d *Disk) Err() error {
	if err := d.failed.Load(); err != nil {
		return *err
	}
	return nil
}

// Stats returns the current counters.
func (d *Disk) Stats() engine.StoreStats {
	d.mu.Lock()
	s := d.stats
	s.Bytes, s.Segments = d.used, len(d.segments)
	d.mu.Unlock()
	if f := d.feed.Load(); f != nil {
		f.log.addStats(&s)
	}
	w := d.writing()
	w.mu.Lock()
	s.Reserved = w.spareBytes() + w.unwritten
	w.mu.Unlock()
	s.MaxBytes, s.PageBytes = d.o.maxBytes(), d.pages.Bytes()
	s.Bytes += s.PageBytes
	s.Committed = d.Committed()
	s.Staged, _ = d.deferredFrom() // deferred records would make the disk look stalled
	if d.started {
		s.Live = d.client.Live() + livePages(d.client)
	}
	return s
}

// Close commits all staged changes and stops the background goroutines. It returns an error if the last changes could
// not be committed.
func (d *Disk) Close() error {
	d.closing.Do(func() {
		if f := d.feed.Load(); f != nil {
			d.closed = f.close()
			return
		}
		if d.started {
			d.o.FailPoint("close")
			d.finishStep()
			close(d.stopCleaner)
			d.stopStaging(!d.unclean)
			close(d.stopCommitter)
			d.tasks.Wait()
			d.cleaner.Wait()
			if d.timer != nil { // the Disk of a Log has none
				d.timer.Stop()
			}
		} else if d.file != nil {
			_ = d.file.Close() // nothing was written, so the error does not matter
		}
		d.watchedDir.close()
		d.watchedFile.close()
		err := d.Err()
		if err != nil && !errors.Is(err, engine.ErrStoreFull) {
			d.closed = fmt.Errorf("close the store: %w", err)
		}
		d.failed.Store(&errClosed)
		d.closed = errors.Join(d.closed, d.lock.Close())
	})
	return d.closed
}
