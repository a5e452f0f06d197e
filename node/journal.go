package node

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/store"
)

// StoreDir is the subdirectory of the data directory that holds persisted sessions and messages.
const StoreDir = "store"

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
		Dir:          n.data.file(StoreDir),
		Durability:   store.Durability(cfg.String("store.durability")),
		SyncInterval: cfg.Duration("store.sync_interval"),
		SegmentSize:  cfg.Bytes("store.segment_size"),
		Logger:       n.log,
		FS:           n.fs,
	}
	n.limitStore(cfg, &o)
	if change != nil {
		change(&o)
	}
	if err := n.forgetSessions(cfg); err != nil {
		return n.data.unusable(err)
	}
	isVolatile := cfg.Bool("store.volatile")
	if !isVolatile && n.data.has(accessStampFile) { // it is written after the store has been loaded
		if err := store.ExpectJournal(o, n.meta.NodeID()); err != nil {
			return n.data.unusable(err)
		}
	}
	if target, err := os.Readlink(o.Dir); err == nil && isVolatile { // a reboot removes the directories of a tmpfs
		if !filepath.IsAbs(target) {
			target = n.data.path + string(filepath.Separator) + target // Join would resolve .. without regard to links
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
			return n.data.unusable(err)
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

// loadError converts an error from loading the store to a StartError.
func (d dataDir) loadError(err error) error {
	if errors.Is(err, fs.ErrPermission) {
		return d.unusable(err)
	}
	if damage, ok := errors.AsType[*store.DamageError](err); ok {
		return &StartError{What: damage.Error(), Code: ExitData}
	}
	if errors.Is(err, store.ErrNewer) {
		return &StartError{What: "the message store was written by a newer version: run that version, or move the store directory away to start without its sessions and messages", Err: err, Code: ExitData}
	}
	return &StartError{What: "cannot read the message store", Err: err, Code: ExitData}
}
