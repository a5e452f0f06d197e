package node

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"strconv"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/store"
	"github.com/lacewing-mqtt/lacewing/node/internal/datadir"
	"github.com/lacewing-mqtt/lacewing/node/internal/storelimit"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// StoreDir is the subdirectory of the data directory that holds persisted sessions and messages.
const StoreDir = datadir.StoreDir

// journal is the message store, which may be replicated.
type journal interface {
	engine.Store
	io.Closer

	// These are methods of store.Disk.
	SetHome(id string)
	Recovery() store.Recovery
	ConfirmRecovery(context.Context) error
	HasCorrections() bool
	VerifyJournal(pace func(bytes int) error) error
	VerifyCachedJournal(context.Context) error
	RewriteJournal(context.Context) error
}

// openJournal opens the message store. The engine loads its content later.
func (n *Node) openJournal(ctx context.Context, cfg *config.Config, change func(*store.Options)) error {
	o := store.Options{
		Dir:          n.data.File(StoreDir),
		Durability:   store.Durability(cfg.String("store.durability")),
		SyncInterval: cfg.Duration("store.sync_interval"),
		SegmentSize:  cfg.Bytes("store.segment_size"),
		Logger:       n.log,
		FS:           n.fs,
	}
	n.storeLimit = n.newStoreLimit(cfg)
	n.storeLimit.Configure(&o)
	if change != nil {
		change(&o)
	}
	if err := n.forgetSessions(cfg); err != nil {
		return n.data.Unusable(err)
	}
	isVolatile := cfg.Bool("store.volatile")
	if !isVolatile && n.data.Has(datadir.AccessStampFile) { // it is written after the store has been loaded
		if err := store.ExpectJournal(o, n.meta.NodeID()); err != nil {
			return n.data.Unusable(err)
		}
	}
	if target, err := os.Readlink(o.Dir); err == nil && isVolatile { // a reboot removes the directories of a tmpfs
		if !filepath.IsAbs(target) {
			target = n.data.Path + string(filepath.Separator) + target // Join would resolve .. without regard to links
		}
		_ = os.MkdirAll(target, 0o700) // opening the store reports a target that is still missing
	}
	var err error
	if n.cluster == nil {
		n.journal, err = store.Open(o)
	} else {
		err = n.openReplicator(ctx, o)
	}
	if err != nil {
		n.journal = nil // not a nil pointer in an interface
		if errors.Is(err, fs.ErrPermission) || errors.Is(err, fs.ErrExist) {
			return n.data.Unusable(err)
		}
		return &StartError{What: "cannot open the message store", Err: err, Code: ExitData}
	}
	if isVolatile {
		n.log.Warn("store.volatile = true: the node starts without its sessions and messages if their files are gone")
	} else {
		n.journal.SetHome(n.homeID())
	}
	switch o.Durability {
	case store.Interval:
		n.log.Warn("store.durability = interval: a power failure can lose the messages acknowledged within the last sync interval", "sync_interval", o.SyncInterval)
	case store.Off:
		n.log.Warn("store.durability = off: a power failure can lose any acknowledged message")
	}
	return nil
}

func (n *Node) newStoreLimit(cfg *config.Config) *storelimit.Limit {
	return storelimit.New(storelimit.Options{
		Config: cfg, Dir: n.data, FS: n.fs, Log: n.log, Journals: n.journalsOnDisk, CopiesBytes: n.copiesBytes,
		ShareOfCopies: func() int64 {
			if n.replicator == nil {
				return math.MaxInt64
			}
			return n.replicator.DiskShareOfCopies()
		},
		MemoryLimit:  func() uint64 { return n.memory.Limit() }, // n.memory is set later
		WatchMembers: func() <-chan struct{} { return n.meta.Watch(raftstore.Members) },
	})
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

// forgetSessions empties the store of a node whose mosquitto.conf turns persistence off. A cluster needs the copies in a member's store.
func (n *Node) forgetSessions(cfg *config.Config) error {
	if m := cfg.Mosquitto(); m == nil || !m.IsVolatile || !cfg.Bool("store.volatile") || !isStandalone(cfg) {
		return nil
	}
	return os.RemoveAll(n.data.File(StoreDir))
}

// followQueueMemory resizes the engine's budget for queues with the memory limit and the cluster.
func (n *Node) followQueueMemory(ctx context.Context) {
	for {
		changed := n.meta.Watch(raftstore.Members)
		n.engine.Backlog().SetMemory(n.queueMemory)
		select {
		case <-changed:
		case <-n.memory.Resized():
			n.log.Info("memory limit has changed", "memory", describeMemory(n.memory.Limit()))
		case <-ctx.Done():
			return
		}
		n.queueMemory = n.storeLimit.QueueMemory(n.memory.Limit())
	}
}

// copiesBytes returns the disk space of the copies that this node stores for other nodes.
func (n *Node) copiesBytes() int64 {
	if n.replicator == nil {
		return 0
	}
	return n.replicator.CopiesBytes()
}
