package engine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
)

// A session that an import, a handover or the restore of a backup creates needs a claim, like the session of a connecting client.

// claimImported is importedSession for a client that has no session on this node.
func (hm *homes) claimImported(ctx context.Context, h Homes, x *ImportedSession) (*Session, error) {
	ctx, cancel := context.WithTimeout(ctx, claimTimeout)
	defer cancel()
	for {
		cl, err := h.Claim(ctx, x.ClientID, true)
		if err != nil {
			return nil, fmt.Errorf("%w: %w", errNoRegistry, err)
		}
		if cl.Fence == (Fence{}) || cl.Holder == "" && hm.e.moves.movedTo(x.ClientID) == "" {
			s, err := hm.e.ensureSession(x, cl.Fence)
			if errors.Is(err, errClaimLost) {
				if err = errNoRegistry; periodic.Sleep(ctx, reclaimPause) {
					continue
				}
			}
			return s, err
		}
		h.Settle(x.ClientID, cl.Fence, false, Presence{})
		if !cl.Lost {
			return nil, nil
		}
		select { // a node that may have the session is marked down; it may have just started
		case <-time.After(200 * time.Millisecond):
		case <-ctx.Done():
			return nil, errNoRegistry
		}
	}
}

// claimSession makes this node the client's home, and returns its existing session or a new one.
func (h *Handover) claimSession(ctx context.Context) (*Session, error) {
	for {
		claim, code := h.e.homes.claim(ctx, &h.request)
		if code != packet.Success {
			return nil, code
		}
		s, err := h.e.ensureSession(&ImportedSession{ClientID: h.request.clientID, Username: h.username}, claim)
		if !errors.Is(err, errClaimLost) {
			return s, err
		}
		if !periodic.Sleep(ctx, reclaimPause) {
			return nil, ctx.Err()
		}
	}
}

// restoreClaims is the number of claims that a restore makes concurrently.
const restoreClaims = 128

// claimSessions claims the client IDs of the sessions among items. The caller must settle each nonzero fence, even after
// an error.
func (hm *homes) claimSessions(ctx context.Context, items []BackupItem) ([]Fence, error) {
	fences, h := make([]Fence, len(items)), hm.registry()
	if h == nil {
		return fences, nil
	}
	ctx, cancel := context.WithTimeout(ctx, claimTimeout)
	defer cancel()
	errs, running := make([]error, len(items)), make(chan struct{}, restoreClaims)
	var wg sync.WaitGroup
	for i := range items {
		if items[i].Kind != BackupSession {
			continue
		}
		running <- struct{}{}
		wg.Go(func() {
			defer func() { <-running }()
			for { // the registry is rebuilt after a restore of the metadata, and rejects claims meanwhile
				cl, err := h.Claim(ctx, items[i].Session.ClientID, true)
				fences[i] = cl.Fence
				if err == nil && cl.Fence != (Fence{}) {
					return
				}
				select {
				case <-time.After(50 * time.Millisecond):
				case <-ctx.Done():
					errs[i] = fmt.Errorf("register session %.80q: %w", items[i].Session.ClientID, cmp.Or(err, ctx.Err()))
					return
				}
			}
		})
	}
	wg.Wait()
	return fences, cmp.Or(append(errs, nil)...)
}

// addClaimed adds the items of a backup, each session under a claim if there is a registry.
func (r *Restore) addClaimed(ctx context.Context, items []BackupItem) error {
	for len(items) > 0 {
		added, err := r.claimAndAdd(ctx, items)
		if errors.Is(err, errClaimLost) {
			periodic.Sleep(ctx, reclaimPause)
			err = ctx.Err()
		}
		if err != nil {
			return err
		}
		items = items[added:]
	}
	return nil
}

// claimAndAdd adds items until one fails, and returns how many it has added. It leaves no claim unsettled.
func (r *Restore) claimAndAdd(ctx context.Context, items []BackupItem) (added int, err error) {
	e := r.e
	fences, err := e.homes.claimSessions(ctx, items)
	b := e.borrowBatch()
	for i := range items {
		if err == nil {
			if err = r.add(b, &items[i], fences[i]); err == nil {
				added++
			}
		}
		if items[i].Kind == BackupSession {
			e.homes.settle(items[i].Session.ClientID, fences[i], r.current, err == nil)
		}
	}
	b.fireHooks()
	b.release()
	e.gaugeRoutes()
	return added, err
}
