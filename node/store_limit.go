package node

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"math"
	"os"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine/store"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/atomicfile"
	"github.com/lacewing-mqtt/lacewing/node/internal/datadir"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// This file decides what auto means for store.max_bytes. The limit is the store's share of the disk. If that share shrinks, for example
// because the cluster grows, the limit follows it only as far as the store's content allows.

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

// storeLimit is the state of an automatic store.max_bytes.
type storeLimit struct {
	current   atomic.Int64 // 0, which means no limit, until the store has been loaded
	diskShare atomic.Int64 // see measureDiskShare; it is measured and reported to the other nodes even if the limit is not automatic
	segment   int64        // an upper bound on the size of the store's segments
}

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
func (n *Node) diskSpace() (free, size int64) {
	files := n.fs
	if files == nil {
		files = store.SystemFS()
	}
	if files, ok := files.(store.SpaceFS); ok {
		if free, size, err := files.Space(n.data.Path); err == nil {
			return free, size
		}
	}
	return 0, 0
}

// journalsOnDisk returns how many journals share the disk: this node's own, and the copies for other nodes.
func (n *Node) journalsOnDisk() int64 {
	if n.cluster == nil {
		return 1
	}
	copies, err := strconv.Atoi(n.replicationSettings().Copies)
	if err != nil {
		copies = min(len(n.meta.Members()), 5)
	}
	return int64(max(copies, 1))
}

// leastStoreShare returns the least value of store.max_bytes, if that many journals share the disk. It does not depend on the free space.
func (n *Node) leastStoreShare(cfg *config.Config, journals int64) int64 {
	bytes := cfg.Bytes("store.max_bytes")
	if _, size := n.diskSpace(); size > 0 && cfg.IsAuto("store.max_bytes") {
		return min(bytes, max(size/2/journals, minAutoStoreBytes))
	}
	return bytes
}

// measureDiskShare divides half of the space that is free, or that the stores on this disk already have, among that many journals.
func (n *Node) measureDiskShare(journals int64) int64 {
	free, size := n.diskSpace()
	stats, _ := n.engine.StoreStats() // the statistics are valid even if the store is failing
	usable := min(free+stats.Bytes+stats.Reserved+n.copiesBytes(), size)
	share := roundDown(usable/2/journals, diskShareStep)
	n.storeLimit.diskShare.Store(share)
	return share
}

// storeShare returns the value of an automatic store.max_bytes for an empty store, if that many journals share the disk.
func (n *Node) storeShare(cfg *config.Config, journals int64) int64 {
	ofCopies := int64(math.MaxInt64)
	if n.replicator != nil {
		ofCopies = n.replicator.DiskShareOfCopies()
	}
	return autoStoreShare(n.leastStoreShare(cfg, journals), min(n.measureDiskShare(journals), ofCopies), int64(n.memory.Limit()))
}

// autoStoreShare combines the bounds of an automatic limit. memoryLimit is 0 if it is unknown.
func autoStoreShare(least, ofDisks, memoryLimit int64) int64 {
	if memoryLimit > 0 && memoryLimit <= ofDisks/storeBytesPerMemory {
		ofDisks = memoryLimit * storeBytesPerMemory
	}
	return max(least, ofDisks)
}

// limitStore sets the limit in the options of the store.
func (n *Node) limitStore(cfg *config.Config, o *store.Options) {
	o.MaxBytes = n.leastStoreShare(cfg, n.journalsOnDisk())
	if cfg.IsAuto("store.max_bytes") {
		o.CurrentMaxBytes = n.storeLimit.current.Load
		n.storeLimit.segment = min(o.SegmentSize, o.MaxBytes/32)
	}
}

// startStoreLimit applies the limit to the loaded store, and keeps an automatic one up to date until ctx ends.
func (n *Node) startStoreLimit(ctx context.Context, cfg *config.Config) {
	last, isRecorded := readStoreLimit(n.data)
	if !isRecorded {
		last = n.leastStoreShare(cfg, 1)
	}
	limit := cfg.Bytes("store.max_bytes")
	if cfg.IsAuto("store.max_bytes") {
		n.engine.Backlog().SetProtectedBytes(limit) // only the free space allows more
		limit = firstStoreLimit(last, n.storeShare(cfg, n.journalsOnDisk()), n.measureStore())
		n.storeLimit.current.Store(limit)
	}
	if limit != last || !isRecorded {
		n.recordStoreLimit(limit) // also a configured one, which auto may follow
	}
	n.background.Go(func() { n.followStoreShare(ctx, cfg) })
}

// followStoreShare adapts the limit to the disk, the number of copies and the store's content, until ctx ends.
func (n *Node) followStoreShare(ctx context.Context, cfg *config.Config) {
	for {
		changed := n.meta.Watch(raftstore.Members)
		if journals := n.journalsOnDisk(); cfg.IsAuto("store.max_bytes") {
			n.updateStoreLimit(cfg, journals)
		} else {
			n.measureDiskShare(journals)
		}
		select {
		case <-changed:
		case <-n.engine.Scheduler().Next(storeLimitInterval):
		case <-ctx.Done():
			return
		}
	}
}

func (n *Node) updateStoreLimit(cfg *config.Config, journals int64) {
	last, share := n.storeLimit.current.Load(), n.storeShare(cfg, journals)
	limit := share
	if last > share {
		limit = nextStoreLimit(last, share, n.measureStore())
	}
	if limit != last {
		n.recordStoreLimit(limit)
		n.storeLimit.current.Store(limit)
		n.log.Info("store limit has changed", "limit_mb", limit>>20, "share_mb", share>>20, "journals", journals)
	}
	n.checkRoomForCopies(limit, share, journals)
}

func (n *Node) measureStore() storeContent {
	stats, _ := n.engine.StoreStats() // the statistics are valid even if the store is failing
	load, _, _ := n.engine.Backlog().FailoverSpace()
	return storeContent{live: max(stats.Live, load), files: stats.Bytes, segment: n.storeLimit.segment}
}

// checkRoomForCopies raises the alarm while a limit above the share leaves too little of the disk to the copies of other nodes' stores.
func (n *Node) checkRoomForCopies(limit, share, journals int64) {
	var missing int64
	if limit > share && journals > 1 {
		free, _ := n.diskSpace()
		stats, _ := n.engine.StoreStats() // the statistics are valid even if the store is failing
		copies := n.copiesBytes()
		// Another node's store may be above its share too, so a copy that has reached the share needs a margin.
		missing = limit + max((journals-1)*share, copies+copies/4) - (free + stats.Bytes + stats.Reserved + copies)
	}
	if missing <= 0 {
		n.engine.Alarms().Clear(alarm.StoreAboveShare.ID())
		return
	}
	n.engine.Alarms().Update(alarm.StoreAboveShare.New(fmt.Sprintf(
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
func (n *Node) recordStoreLimit(limit int64) {
	path := n.data.File(datadir.StoreLimitFile)
	if err := atomicfile.WriteFile(path, []byte(formatStoreLimit(limit)), 0o600); err != nil {
		n.log.Warn("cannot record the store limit", "err", errors.Join(err, os.RemoveAll(path)))
	}
}
