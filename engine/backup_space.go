package engine

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/message"
)

// This file keeps a restore from outrunning the store's cleaner. Paging writes each message twice, and leaves the first copy as garbage.

// batchFraction is the denominator of the part of the store that one batch may take. A store that is not congested has room for that.
const batchFraction = 32

// batchLen returns how many of the items to add before the store is checked again. They do not include the end of a round.
func (r *Restore) batchLen(items []BackupItem) int {
	limit, size := r.e.Backlog().Capacity()/batchFraction, int64(0)
	for i := range items {
		if items[i].Kind == BackupRoundEnd || limit > 0 && size >= limit {
			return i
		}
		if size += journalDelivery; items[i].Message != nil {
			size += journalMessage + int64(message.Size(items[i].Message))
		}
	}
	return len(items)
}

// awaitSpace waits while the store is congested or full, and its cleaner makes progress. It fails unless the store then takes messages.
//
// The cleaner cannot pass the open publications of a round. Congestion therefore has to wait for the end of the round, and a full store
// interrupts the round.
func (r *Restore) awaitSpace(ctx context.Context) error {
	e := r.e
	err := e.durable.store.Err()
	inRound := slices.ContainsFunc(r.messages, func(m *refMessage) bool { return m.Number.Load() != 0 })
	if inRound && errors.Is(err, ErrStoreFull) {
		if err := r.interruptRound(ctx); err != nil {
			return err
		}
		inRound = false
	}
	store, _ := e.durable.store.(interface{ Congested() bool }) // space.congested can lag behind the last batch
	isDone := func() bool {
		if err = e.durable.store.Err(); err != nil {
			return !errors.Is(err, ErrStoreFull)
		}
		congested := store != nil && store.Congested()
		r.stalled = r.stalled && congested
		return !congested || r.stalled
	}
	if !inRound && !isDone() {
		r.stalled = !e.awaitCleaner(ctx, isDone)
	}
	if err != nil {
		return fmt.Errorf("%w: %w", ErrStore, err)
	}
	return ctx.Err()
}

// interruptRound ends the publications of the round. Its remaining deliveries share new copies of the numbered messages.
func (r *Restore) interruptRound(ctx context.Context) error {
	b := r.e.borrowBatch()
	copies := make([]*refMessage, len(r.messages))
	for i, m := range r.messages {
		copies[i] = adoptMessage(b, &m.Message)
	}
	b.release()
	if err := r.endRound(ctx); err != nil {
		return err
	}
	r.messages = copies
	return nil
}

// awaitCleaner reports whether done returns true before the store has made no progress for freeSpaceWait. The cleaner frees nothing
// while it rewrites live data, so that counts as progress until it has been through the whole journal.
func (e *Engine) awaitCleaner(ctx context.Context, done func() bool) (ok bool) {
	first := e.durable.store.Stats()
	smallest, rewritten, progressAt := first.Bytes, first.Rewrites, time.Now()
	pollUntil(ctx, func() bool {
		st := e.durable.store.Stats()
		if st.Bytes < smallest || st.Rewrites > rewritten && rewritten-first.Rewrites < first.Bytes-first.PageBytes {
			smallest, rewritten, progressAt = min(smallest, st.Bytes), st.Rewrites, time.Now()
		}
		ok = done()
		return ok || time.Since(progressAt) >= freeSpaceWait
	})
	return ok
}
