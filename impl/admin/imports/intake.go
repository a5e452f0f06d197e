package imports

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

const (
	writers      = 128              // concurrent writes, so that they share commits
	maxNamed     = 5                // most items of one kind that a response names
	batchTimeout = 80 * time.Second // timeout for one batch
)

// intake imports users, API keys, bans, sessions and messages into one node, one batch at a time. It stores a receipt for
// each item, so that repeating an import does not undo changes made here since.
type intake struct {
	engine *engine.Engine
	store  *raftstore.Store

	mu     sync.Mutex
	ledger ledger // guarded by mu
}

// takeOptions are for the imports that a node does by itself.
type takeOptions struct {
	userScope string // sets the receipts of users apart from those of other imports
	// isTakeover says that the node admits no client until the import has succeeded. A lack of memory then fails the whole
	// batch, because another start can import it.
	isTakeover  bool
	pagesQueues bool // see shouldPageQueues
}

// take imports a batch and returns once it is on disk. volatile says that a restart deletes the retained messages, so
// that their absence does not show that somebody cleared them.
func (in *intake) take(ctx context.Context, items *api.ImportBatch, volatile bool, o takeOptions) (api.ImportTallies, error) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if !admin.CatchUp(ctx, in.store.Sync) {
		return nil, raftstore.ErrNoLeader
	}
	// Finish even if the caller disconnects, so that no item is left without its receipt.
	ctx = context.WithoutCancel(ctx)
	if err := in.store.BeginImport(ctx); err != nil {
		return nil, err
	}
	view := in.store.View()
	in.ledger.read(view)
	b := &batch{
		engine: in.engine, store: in.store, receipts: in.ledger.receipts, secret: view.Derive("import receipts"),
		again: items.Again, volatile: volatile, takeOptions: o, tallies: api.ImportTallies{},
	}
	work, cancel := context.WithTimeout(ctx, batchTimeout)
	defer cancel()
	each(work, items.Users, b.user)
	each(work, items.AccessLists, b.accessList)
	each(work, items.Applications, b.application)
	each(work, items.Bans, b.ban)
	each(work, items.Sessions, b.session)
	each(work, items.Admins, b.admin)
	for plugin, names := range items.SourceUsers {
		if plugin == userRules {
			b.countRemovedLists(names)
		} else {
			b.countRemovedUsers(plugin, names)
		}
	}
	for _, m := range items.Retained {
		b.retained(m)
	}
	for _, d := range items.Delayed {
		b.delayed(d)
	}
	if err := in.engine.Sync(work); err != nil {
		return nil, fmt.Errorf("store sessions and messages: %w", err)
	}
	if len(b.page) > 0 {
		if err := in.store.AddReceipts(ctx, b.page); err != nil {
			return nil, fmt.Errorf("store import receipts: %w", err)
		}
	}
	if o.isTakeover && b.lacksMemory {
		return nil, engine.ErrNoMemory
	}
	return b.tallies, nil
}

// batch is the state of one call to take.
type batch struct {
	engine   *engine.Engine
	store    *raftstore.Store
	receipts map[identity]receipt // from earlier batches
	secret   []byte
	again    bool
	volatile bool // see take
	takeOptions

	mu          sync.Mutex
	tallies     api.ImportTallies // guarded by mu
	lacksMemory bool              // guarded by mu
	page        []byte            // guarded by mu: the new receipts
}

// errKept means that an item was skipped, because it has expired or this node has a newer or local version of it.
var errKept = errors.New("skipped: the item has expired or was changed here")

// count records the outcome for n items. A nil err means that the node now has them.
func (b *batch) count(kind, name string, n int, err error) {
	if n == 0 {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.lacksMemory = b.lacksMemory || errors.Is(err, engine.ErrNoMemory)
	t := b.tallies[kind]
	switch {
	case err == nil:
		t.Here += n
	case errors.Is(err, errKept):
		t.Kept += n
		if len(t.KeptNames) < maxNamed {
			t.KeptNames = append(t.KeptNames, fmt.Sprintf("%.100s", name))
		}
	case len(t.Faults) < maxNamed:
		t.Faults = append(t.Faults, fmt.Sprintf("%.100s: %.300v", name, err))
	}
	b.tallies[kind] = t
}

func each[T any](ctx context.Context, items []T, take func(context.Context, T)) {
	var next atomic.Int64
	var wg sync.WaitGroup
	for range min(writers, len(items)) {
		wg.Go(func() {
			for i := next.Add(1); i <= int64(len(items)); i = next.Add(1) {
				take(ctx, items[i-1])
			}
		})
	}
	wg.Wait()
}
