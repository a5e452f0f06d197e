package registry

import (
	"context"
	"errors"

	"github.com/lacewing-mqtt/lacewing/engine"
)

// BeginMove implements [engine.Homes].
func (r *Registry) BeginMove(ctx context.Context, node string, m engine.MoveRequest) (engine.MoveState, error) {
	// A clean start has no need for a node that is down. Without replication, the client's will waits for the end of this claim.
	if m.End || !r.o.Home(node).Replicated() {
		var cancel context.CancelFunc
		ctx, cancel = context.WithCancel(ctx)
		defer cancel()
		go r.cancelWhenDown(ctx, node, cancel)
	}
	return r.o.Calls.BeginMove(ctx, node, m)
}

func (r *Registry) cancelWhenDown(ctx context.Context, node string, cancel func()) {
	for v := r.view.Load(); v.up[node].Since != 0; v = r.view.Load() {
		select {
		case <-ctx.Done():
			return
		case <-v.superseded:
		}
	}
	cancel()
}

// CommitMove implements [engine.Homes].
func (r *Registry) CommitMove(ctx context.Context, node string, m engine.MoveCommit) (engine.MoveResult, error) {
	return r.o.Calls.CommitMove(ctx, node, m)
}

// BeginMoves implements [engine.BatchHomes].
func (r *Registry) BeginMoves(ctx context.Context, home string, moves []engine.MoveRequest) ([]engine.MoveOffer, error) {
	calls, ok := r.o.Calls.(engine.BatchHomes)
	if !ok {
		return nil, engine.ErrNoBatches
	}
	return calls.BeginMoves(ctx, home, moves)
}

// CommitMoves implements [engine.BatchHomes].
func (r *Registry) CommitMoves(ctx context.Context, home string, moves []engine.MoveCommit) ([]engine.MoveResult, error) {
	calls, ok := r.o.Calls.(engine.BatchHomes)
	if !ok {
		return nil, engine.ErrNoBatches
	}
	return calls.CommitMoves(ctx, home, moves)
}

// PageCalls is implemented by [Calls] that can copy page files. Batches of moves need [engine.BatchHomes] in the same way.
type PageCalls interface {
	CallPages(ctx context.Context, home string, request []byte) ([]byte, error)
}

// CallPages implements [engine.PageHomes].
func (r *Registry) CallPages(ctx context.Context, home string, request []byte) ([]byte, error) {
	calls, ok := r.o.Calls.(PageCalls)
	if !ok {
		return nil, errors.ErrUnsupported
	}
	return calls.CallPages(ctx, home, request)
}

// The engine finds these interfaces by type assertion.
var (
	_ engine.BatchHomes = (*Registry)(nil)
	_ engine.PageHomes  = (*Registry)(nil)
)
