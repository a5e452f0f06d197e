package engine

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/ordered"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
)

// A connection that has ended leaves a trail on its node: messages on their way to other nodes, a will that is not published yet, or
// after a crash a lost connection that is not reported yet. The client's next connection must not overtake any of that.
//
// Invariant: while a client ID has a trail, the registry names this node as its home, even if the session has ended. A claim on
// another node therefore leads to BeginMove, which answers only when the trail has ended. A claim on this node need not wait for the
// links, because its messages follow the old ones on them.

const (
	// trailTime is how long a trail stays if no client waits for it. Many connections then share one backlog epoch.
	trailTime = int64(time.Second)
	// maxTrails limits the trails of published messages. Beyond it, their order is abandoned.
	maxTrails = 1 << 20
	// trailsPerTick is how many trails one tick examines.
	trailsPerTick = 5000
)

var errTrail = fmt.Errorf("%w: the will or the messages of its previous connection have not reached the other nodes", errMove)

// trails holds the trails by client ID. mu is a leaf lock that guards the index and the cursor. A trail in the index is immutable,
// and a change replaces it, so a caller can examine one without the lock.
type trails struct {
	e *Engine
	n atomic.Int64 // the length of of
	// endedAt is a position after the links' records of the trails that have ended. A crash before its commit repeats their messages.
	endedAt atomic.Uint64

	mu     sync.Mutex
	of     trailIndex
	cursor string // where the next sweep begins
}

// trailIndex is an ordered.Tree. If Engine reached that type, each importer would compile its methods again.
type trailIndex interface {
	Get(clientID string) (*trail, bool)
	Set(clientID string, x *trail, w ordered.Weights) bool
	Delete(clientID string) (*trail, bool)
	Len() int
	Ascend(dim int, from string) iter.Seq2[string, *trail]
}

func (t *trails) init(e *Engine) { t.e, t.of = e, new(ordered.Tree[string, *trail]) }

// A trail is immutable, so that it can be examined without a lock and removed only if nothing has been added meanwhile.
type trail struct {
	fence   Fence             // of the latest session, or zero
	epoch   uint64            // the backlog epoch of the last message, or 0; see link_backlog.go
	at      int64             // when it last changed
	endsAt  Position          // a crash before this is committed brings the client's session back
	hasQoS0 bool              // some of its messages had QoS 0
	lost    []*lostConnection // not yet reported
}

// get returns the trail of a client, or nil.
func (t *trails) get(clientID string) *trail {
	if t.n.Load() == 0 {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	x, _ := t.of.Get(clientID)
	return x
}

// change replaces the trail of a client with a changed copy, or creates it.
func (t *trails) change(clientID string, f Fence, change func(*trail)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	var x trail
	if old, ok := t.of.Get(clientID); ok {
		x = *old
	}
	if x.at = t.e.time(); x.fence.Before(f) {
		x.fence = f
	}
	change(&x)
	t.of.Set(clientID, &x, ordered.Weights{})
	t.n.Store(int64(t.of.Len()))
}

// notePublished adds what has been published for a client so far to its trail. f is the fence of its session, or zero.
func (t *trails) notePublished(clientID string, f Fence, hasQoS0 bool) {
	l := &t.e.links
	if !l.on.Load() {
		return
	}
	if t.n.Load() >= maxTrails && t.get(clientID) == nil {
		t.e.losses.abandonOrder()
		return
	}
	if hasQoS0 {
		l.hasQoS0.Store(true) // before the epoch is read; see links.closeEpoch
	}
	t.change(clientID, f, func(x *trail) {
		x.epoch = l.epoch.Load()
		x.hasQoS0 = x.hasQoS0 || hasQoS0
	})
}

// noteEnd adds the end of a stored session, which has just been staged, to its client's trail. An adopter that found the session
// without its end would have to discard it in favor of the client's next one, and would report that as a loss.
func (t *trails) noteEnd(s *Session) {
	st := s.status()
	if !t.e.replicated.Load() || st.isStub() || st.fence == (Fence{}) || t.n.Load() >= maxTrails {
		return
	}
	store := t.e.durable.store
	at := store.Staged()
	t.change(s.clientID, st.fence, func(x *trail) { x.endsAt = max(x.endsAt, at) })
	store.Want(at)
}

// awaitEnd waits until a crash can no longer bring back a session of the client that has ended.
func (t *trails) awaitEnd(ctx context.Context, clientID string) error {
	if x := t.get(clientID); x != nil {
		return t.e.await(ctx, x.endsAt)
	}
	return nil
}

// noteWill is notePublished for a will that has just been published or dropped.
func (t *trails) noteWill(w *will) { t.notePublished(w.clientID, Fence{}, w.m.QoS == 0) }

// isInTrail reports whether the registry has known the connection. The record of a waiting will may lack the fence that shows this.
func (lost *lostConnection) isInTrail() bool {
	return lost.fence != (Fence{}) || lost.record != nil && lost.record.isWaitingWill()
}

// addLost adds a lost connection that the registry knows to its client's trail.
func (t *trails) addLost(lost *lostConnection) {
	if !lost.isInTrail() {
		return
	}
	f := lost.fence
	if x := lost.record; x != nil && x.Arrival != nil { // the registry names the guest that has handed it over
		f = Fence{}
	}
	t.change(lost.client.ClientID, f, func(x *trail) { x.lost = append(slices.Clip(x.lost), lost) })
}

// endLost removes a lost connection that has been reported, dropped or handed over.
func (t *trails) endLost(lost *lostConnection) {
	if !lost.isInTrail() {
		return
	}
	t.change(lost.client.ClientID, Fence{}, func(x *trail) {
		x.lost = slices.DeleteFunc(slices.Clone(x.lost), func(other *lostConnection) bool { return other == lost })
		if lost.token != "" { // TakeWill is queued
			x.epoch = t.e.links.epoch.Load()
		}
	})
}

// reportLost reports the lost connections of a client at once, and releases the will of an unclaimed one. The caller acts for a claim,
// so that the client has no newer connection.
func (t *trails) reportLost(clientID string) {
	u := &t.e.cluster.unclaimed
	u.forget(u.get(clientID))
	if x := t.get(clientID); x != nil {
		for _, lost := range x.lost {
			t.e.lostConns.reportNow(lost)
		}
	}
	if g := t.e.guest; g != nil {
		g.host.homes.trails.reportLost(clientID)
	}
}

// hasEnded reports whether a new connection of the client on another node can overtake nothing. x is its trail, or nil.
func (t *trails) hasEnded(clientID string, x *trail) bool {
	if (x != nil && len(x.lost) > 0) || !t.isDelivered(clientID, x) {
		return false
	}
	if t.e.guest == nil {
		return true
	}
	host := t.e.guest.host // it publishes a guest's wills
	if x := host.homes.trails.get(clientID); x != nil {
		return host.homes.trails.hasEnded(clientID, x)
	}
	return !host.IsForwardingFor(clientID)
}

// isDelivered reports whether the other nodes have all that this engine has published for the client. x is its trail, or nil.
func (t *trails) isDelivered(clientID string, x *trail) bool {
	e := t.e
	// A will is added to the trail before it stops waiting.
	if e.waitingWills.pending(clientID) != nil || t.get(clientID) != x {
		return false
	}
	epoch := uint64(0)
	if e.links.restored && kindOf(clientID) != kindStream { // a stream publishes nothing
		epoch = restoredEpoch
	}
	if x != nil {
		epoch = max(epoch, x.epoch)
	}
	return e.links.isBacklogDelivered(clientID, epoch)
}

// IsForwardingFor reports whether the will or the messages of a connection that has ended are still on their way to other nodes.
// A lost connection does not count: its report needs a claim, and the registry grants none while this is true for a will.
func (e *Engine) IsForwardingFor(clientID string) bool {
	t := &e.homes.trails
	x := t.get(clientID)
	return (x != nil && !t.isDelivered(clientID, x)) || e.waitingWills.pending(clientID) != nil
}

// await waits for the end of a client's trail, on behalf of a claim.
func (t *trails) await(ctx context.Context, clientID string) error {
	hasEnded := func() bool {
		t.reportLost(clientID)
		return t.hasEnded(clientID, t.get(clientID))
	}
	if hasEnded() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, moveWait)
	defer cancel()
	if !pollUntil(ctx, hasEnded) {
		return errTrail
	}
	return nil
}

// forget tells the registry that the session with the fence f has ended, but not before its trail has.
func (t *trails) forget(h Homes, clientID string, f Fence) {
	willWaits := t.e.waitingWills.pending(clientID) != nil
	if !willWaits && t.get(clientID) == nil {
		h.Forget(clientID, f)
		return
	}
	if !willWaits && !t.e.replicated.Load() { // otherwise a crash would publish the will, even after a normal DISCONNECT
		h.Renew(clientID, f, Presence{Transient: true})
	}
	t.change(clientID, f, func(*trail) {})
}

// A namedTrail is a trail with its client ID.
type namedTrail struct {
	clientID string
	*trail
}

// list returns up to limit trails in the order of their client IDs, beginning at from.
func (t *trails) list(from string, limit int) (some []namedTrail) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for id, x := range t.of.Ascend(anyWeight, from) {
		if len(some) == limit {
			break
		}
		some = append(some, namedTrail{id, x})
	}
	return some
}

// tick removes some of the trails that have ended.
func (t *trails) tick() {
	switch {
	case t.n.Load() == 0:
	case t.e.draining.Load():
		t.sweep(t.e.time())
	default:
		t.sweep(t.e.time() - trailTime)
	}
}

// sweep examines the next trails that have not changed since the instant before, and removes those that have ended.
func (t *trails) sweep(before int64) {
	t.mu.Lock()
	from := t.cursor
	t.mu.Unlock()
	some, next := t.list(from, trailsPerTick), ""
	if len(some) == trailsPerTick {
		next = some[len(some)-1].clientID
	}
	t.mu.Lock()
	t.cursor = next
	t.mu.Unlock()
	h := t.e.homes.registry()
	for _, x := range some {
		if x.endsAt != 0 && x.endsAt > t.e.durable.store.Committed() {
			continue
		}
		if x.at > before || !t.hasEnded(x.clientID, x.trail) || !t.remove(x) || h == nil || x.fence == (Fence{}) {
			continue
		}
		if s := t.e.homed(x.clientID); s == nil || s.status().fence != x.fence {
			h.Forget(x.clientID, x.fence)
		}
	}
	if at := t.endedAt.Load(); at != 0 {
		t.e.durable.store.Want(Position(at))
	}
}

// remove removes a trail unless it has changed, and reports whether it did.
func (t *trails) remove(x namedTrail) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if current, _ := t.of.Get(x.clientID); current != x.trail {
		return false
	}
	if store := t.e.durable.store; store != nil {
		t.endedAt.Store(uint64(store.Staged()))
	}
	t.of.Delete(x.clientID)
	t.n.Store(int64(t.of.Len()))
	return true
}

// awaitAll waits before a shutdown until all trails have ended, or until none has for moveWait. What remains is delivered after the
// restart.
func (t *trails) awaitAll(ctx context.Context) {
	least, since := t.n.Load(), time.Now()
	for {
		t.sweep(t.e.time())
		n := t.n.Load()
		if n == 0 {
			return
		}
		if n < least {
			least, since = n, time.Now()
		}
		if time.Since(since) >= moveWait || !periodic.Sleep(ctx, 5*time.Millisecond) {
			t.e.log.Warn("the last messages and wills of some clients have not reached all nodes: they are sent after the restart", "clients", n)
			return
		}
	}
}
