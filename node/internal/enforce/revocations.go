package enforce

import (
	"context"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/certname"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// revocations disconnects the clients of new bans and of withdrawn credentials. It looks a banned client ID up. All other revocations need a
// scan of all connections, which they share.
type revocations struct {
	engine *engine.Engine
	meta   *raftstore.Store
	// wanted and awaited ask for a scan. Only awaited ends the pause between two scans. A signal is dropped if one is waiting.
	wanted, awaited chan struct{}

	bansMu sync.Mutex
	bans   raftstore.View // guarded by bansMu: its bans have been applied

	mu       sync.Mutex
	covered  uint64        // guarded by mu: the log index at the beginning of the latest scan
	finished chan struct{} // guarded by mu: closed at the end of the latest scan
	next     chan struct{} // guarded by mu: closed at the end of the next scan
}

func newRevocations(e *engine.Engine, meta *raftstore.Store) *revocations {
	return &revocations{
		engine: e, meta: meta, bans: meta.View(), wanted: make(chan struct{}, 1), awaited: make(chan struct{}, 1), next: make(chan struct{}),
	}
}

// applyBans disconnects the clients of the new bans on client IDs, and requests a scan for the other new bans.
func (r *revocations) applyBans() {
	r.bansMu.Lock()
	defer r.bansMu.Unlock()
	view := r.meta.View()
	view.NewBans(r.bans, func(b raftstore.Ban) {
		switch {
		case !b.MayDisconnect():
		case b.As == raftstore.BanClientID:
			r.engine.RecheckLogin(b.Who)
			if id := certname.FromEarlier(b.Who); id != b.Who {
				r.engine.RecheckLogin(id)
			}
		default:
			r.requestScan()
		}
	})
	r.bans = view
}

func (r *revocations) requestScan() { signal(r.wanted) }

// awaitScan waits for the end of a scan that has seen the log up to index. The node must have applied that entry.
func (r *revocations) awaitScan(ctx context.Context, index uint64) error {
	r.mu.Lock()
	done := r.finished
	if done == nil || r.covered < index {
		done = r.next
		signal(r.awaited)
	}
	r.mu.Unlock()
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// scanLoop runs the scans until ctx ends.
func (r *revocations) scanLoop(ctx context.Context) {
	for {
		select {
		case <-r.wanted:
		case <-r.awaited:
		case <-ctx.Done():
			return
		}
		began := time.Now()
		done := r.beginScan()
		if r.engine.RecheckLogins(ctx) != nil {
			return
		}
		close(done)
		select { // a script that deletes users one by one must not keep a CPU busy
		case <-time.After(min(3*time.Since(began), time.Second)):
		case <-r.awaited:
			r.requestScan()
		case <-ctx.Done():
		}
	}
}

// beginScan takes over all requests so far, and returns the channel to close at the end of the scan.
func (r *revocations) beginScan() chan struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, requests := range []chan struct{}{r.wanted, r.awaited} {
		select {
		case <-requests:
		default:
		}
	}
	r.covered, r.finished, r.next = r.meta.ViewIndex(), r.next, make(chan struct{})
	return r.finished
}

// ApplyBans disconnects the clients of the latest bans on client IDs.
func (e *Enforcer) ApplyBans() { e.revocations.applyBans() }

// AwaitScan waits until all connections have been checked against the metadata up to a log index, which the node has applied.
func (e *Enforcer) AwaitScan(ctx context.Context, index uint64) error {
	return e.revocations.awaitScan(ctx, index)
}
