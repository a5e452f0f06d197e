// Package storelimit decides what auto means for store.max_bytes and store.queue_memory. The limit is the store's share of the disk. If that
// share shrinks, for example because the cluster grows, the limit follows it only as far as the store's content allows.
package storelimit

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"log/slog"
	"os"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/store"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/atomicfile"
	"github.com/lacewing-mqtt/lacewing/node/internal/datadir"
)

const (
	// minAutoStoreBytes is the least that auto means. On a smaller disk, its free space is the limit.
	minAutoStoreBytes = 1 << 30
	// storeLimitStep is the unit in which a limit falls toward its share, so that it is rarely written.
	storeLimitStep = 64 << 20
	// diskShareStep is the unit of the share that follows the free space, so that the writes of other programs rarely change it.
	diskShareStep = 1 << 30
	// storeBytesPerMemory keeps the records of the store's pages, which stay in memory, to a small part of the memory limit.
	storeBytesPerMemory = 100
	// storeLimitInterval is the time between two checks of the limit.
	storeLimitInterval = 5 * time.Second
)

// Options are what a Limit needs of its node.
type Options struct {
	Config *config.Config // its keys for the store need a restart
	Dir    datadir.Dir
	FS     store.FS // nil for the operating system's
	Log    *slog.Logger

	Journals      func() int64           // how many journals share the disk: the node's own, and the copies for other nodes
	CopiesBytes   func() int64           // the disk space of those copies
	ShareOfCopies func() int64           // the least DiskShare of the nodes that have a copy of this store
	MemoryLimit   func() uint64          // 0 if it is unknown; not called before Start
	WatchMembers  func() <-chan struct{} // the channel is closed when the members of the cluster change
}

// A Limit is the size limit of one node's store. Call Configure before the store opens, Start when it is loaded, and then Run.
type Limit struct {
	o      Options
	engine *engine.Engine

	current   atomic.Int64
	diskShare atomic.Int64
	segment   int64 // an upper bound on the size of the store's segments
}

// New returns the limit of a store that is not open yet.
func New(o Options) *Limit { return &Limit{o: o} }

// Current returns the automatic limit. It is 0 before Start, and if store.max_bytes has a number.
func (l *Limit) Current() int64 { return l.current.Load() }

// DiskShare returns the space that each journal on this disk may take. Other nodes need it even if the limit here is not automatic.
func (l *Limit) DiskShare() int64 { return l.diskShare.Load() }

// storeContent is what a limit must leave room for, in bytes.
type storeContent struct {
	live    int64 // including the pages that are still to be copied from other nodes
	files   int64 // including garbage
	segment int64
}

// neededLimit returns a limit under which the content is far from every level at which messages are dropped or rejected. The store is then
// less than half full.
func (c storeContent) neededLimit() int64 {
	needed := max(2*c.live, c.files+c.files/4) + 6*c.segment
	return roundUp(needed, storeLimitStep)
}

func roundDown(n, step int64) int64 { return n / step * step }
func roundUp(n, step int64) int64   { return roundDown(n+step-1, step) }

// nextStoreLimit returns the limit that follows last. It rises above last only to the share.
func nextStoreLimit(last, share int64, c storeContent) int64 {
	return max(share, min(last, c.neededLimit()))
}

// firstStoreLimit is nextStoreLimit for a start. Content that cannot have been written under the last limit shows that the record of
// that limit is missing or outdated. Applying it would drop acknowledged messages.
func firstStoreLimit(last, share int64, c storeContent) int64 {
	if c.live > last-c.segment {
		last = c.neededLimit()
	}
	return nextStoreLimit(last, share, c)
}

// diskSpace returns the free space and the size of the data directory's file system, which has the copies of other nodes' stores. Both are
// 0 if they are unknown. A store on a smaller disk of its own keeps its limit, and rejects messages when that disk is full.
func (l *Limit) diskSpace() (free, size int64) {
	files := l.o.FS
	if files == nil {
		files = store.SystemFS()
	}
	if files, ok := files.(store.SpaceFS); ok {
		if free, size, err := files.Space(l.o.Dir.Path); err == nil {
			return free, size
		}
	}
	return 0, 0
}

// leastStoreShare returns the least value of store.max_bytes, if that many journals share the disk. It does not depend on the free space.
func (l *Limit) leastStoreShare(journals int64) int64 {
	bytes := l.o.Config.Bytes("store.max_bytes")
	if _, size := l.diskSpace(); size > 0 && l.o.Config.IsAuto("store.max_bytes") {
		return min(bytes, max(size/2/journals, minAutoStoreBytes))
	}
	return bytes
}

// measureDiskShare divides half of the space that is free, or that the stores on this disk already have, among that many journals.
func (l *Limit) measureDiskShare(journals int64) int64 {
	free, size := l.diskSpace()
	stats, _ := l.engine.StoreStats() // the statistics are valid even if the store is failing
	usable := min(free+stats.Bytes+stats.Reserved+l.o.CopiesBytes(), size)
	share := roundDown(usable/2/journals, diskShareStep)
	l.diskShare.Store(share)
	return share
}

// storeShare returns the value of an automatic store.max_bytes for an empty store, if that many journals share the disk.
func (l *Limit) storeShare(journals int64) int64 {
	ofCopies := l.o.ShareOfCopies()
	return autoStoreShare(l.leastStoreShare(journals), min(l.measureDiskShare(journals), ofCopies), int64(l.o.MemoryLimit()))
}

// autoStoreShare combines the bounds of an automatic limit. memoryLimit is 0 if it is unknown.
func autoStoreShare(least, ofDisks, memoryLimit int64) int64 {
	if memoryLimit > 0 && memoryLimit <= ofDisks/storeBytesPerMemory {
		ofDisks = memoryLimit * storeBytesPerMemory
	}
	return max(least, ofDisks)
}

// Configure sets the limit in the options of the store.
func (l *Limit) Configure(o *store.Options) {
	o.MaxBytes = l.leastStoreShare(l.o.Journals())
	if l.o.Config.IsAuto("store.max_bytes") {
		o.CurrentMaxBytes = l.current.Load
		l.segment = min(o.SegmentSize, o.MaxBytes/32)
	}
}

// Start applies the limit to the loaded store of e.
func (l *Limit) Start(e *engine.Engine) {
	l.engine = e
	last, isRecorded := readStoreLimit(l.o.Dir)
	if !isRecorded {
		last = l.leastStoreShare(1)
	}
	limit := l.o.Config.Bytes("store.max_bytes")
	if l.o.Config.IsAuto("store.max_bytes") {
		l.engine.Backlog().SetProtectedBytes(limit) // only the free space allows more
		limit = firstStoreLimit(last, l.storeShare(l.o.Journals()), l.measureStore())
		l.current.Store(limit)
	}
	if limit != last || !isRecorded {
		l.recordStoreLimit(limit) // also a configured one, which auto may follow
	}
}

// Run adapts the limit to the disk, the number of copies and the store's content, until ctx ends.
func (l *Limit) Run(ctx context.Context) {
	for {
		changed := l.o.WatchMembers()
		if journals := l.o.Journals(); l.o.Config.IsAuto("store.max_bytes") {
			l.updateStoreLimit(journals)
		} else {
			l.measureDiskShare(journals)
		}
		select {
		case <-changed:
		case <-l.engine.Scheduler().Next(storeLimitInterval):
		case <-ctx.Done():
			return
		}
	}
}

func (l *Limit) updateStoreLimit(journals int64) {
	last, share := l.current.Load(), l.storeShare(journals)
	limit := share
	if last > share {
		limit = nextStoreLimit(last, share, l.measureStore())
	}
	if limit != last {
		l.recordStoreLimit(limit)
		l.current.Store(limit)
		l.o.Log.Info("store limit has changed", "limit_mb", limit>>20, "share_mb", share>>20, "journals", journals)
	}
	l.checkRoomForCopies(limit, share, journals)
}

func (l *Limit) measureStore() storeContent {
	stats, _ := l.engine.StoreStats() // the statistics are valid even if the store is failing
	load, _, _ := l.engine.Backlog().FailoverSpace()
	return storeContent{live: max(stats.Live, load), files: stats.Bytes, segment: l.segment}
}

// checkRoomForCopies raises the alarm while a limit above the share leaves too little of the disk to the copies of other nodes' stores.
func (l *Limit) checkRoomForCopies(limit, share, journals int64) {
	var missing int64
	if limit > share && journals > 1 {
		free, _ := l.diskSpace()
		stats, _ := l.engine.StoreStats() // the statistics are valid even if the store is failing
		copies := l.o.CopiesBytes()
		// Another node's store may be above its share too, so a copy that has reached the share needs a margin.
		missing = limit + max((journals-1)*share, copies+copies/4) - (free + stats.Bytes + stats.Reserved + copies)
	}
	if missing <= 0 {
		l.engine.Alarms().Clear(alarm.StoreAboveShare.ID())
		return
	}
	l.engine.Alarms().Update(alarm.StoreAboveShare.New(fmt.Sprintf(
		"the store keeps a limit of %d MB for its queued messages, although its share of the disk is %d MB, so the disk lacks %d MB for the copies "+
			"of other nodes' stores; enlarge the disk, or reconnect or delete the consumers that \"lacewing ctl top --by disk\" lists",
		limit>>20, share>>20, (missing-1)>>20+1)))
}

// formatStoreLimit returns the content of datadir.StoreLimitFile. It has a checksum, because a damaged digit could lower the limit.
func formatStoreLimit(limit int64) string {
	digits := strconv.FormatInt(limit, 10)
	return fmt.Sprintf("%s %08x\n", digits, crc32.ChecksumIEEE([]byte(digits)))
}

// readStoreLimit returns the recorded limit, unless its file is missing or damaged.
func readStoreLimit(d datadir.Dir) (limit int64, ok bool) {
	content, err := os.ReadFile(d.File(datadir.StoreLimitFile))
	if err == nil {
		_, err = fmt.Sscan(string(content), &limit)
	}
	return limit, err == nil && string(content) == formatStoreLimit(limit)
}

// recordStoreLimit writes datadir.StoreLimitFile. If that fails, it removes the file, because an outdated limit is worse than none.
func (l *Limit) recordStoreLimit(limit int64) {
	path := l.o.Dir.File(datadir.StoreLimitFile)
	if err := atomicfile.WriteFile(path, []byte(formatStoreLimit(limit)), 0o600); err != nil {
		l.o.Log.Warn("cannot record the store limit", "err", errors.Join(err, os.RemoveAll(path)))
	}
}

// QueueMemory returns the value of store.queue_memory for a node with the given memory limit, which may be 0. Messages in
// memory are in the journal, whose garbage would otherwise fill a small store or a small disk.
func (l *Limit) QueueMemory(memoryLimit uint64) int64 {
	bytes := l.o.Config.Bytes("store.queue_memory")
	if !l.o.Config.IsAuto("store.queue_memory") {
		return bytes
	}
	if memoryLimit > 0 {
		bytes = int64(min(uint64(bytes), memoryLimit/16)) // with its buffers and an adoption, paging takes four times the budget
	}
	_, diskSize := l.diskSpace()
	for _, limit := range []int64{l.leastStoreShare(l.o.Journals()), diskSize} {
		if limit > 0 {
			bytes = min(bytes, limit/32)
		}
	}
	return bytes
}
