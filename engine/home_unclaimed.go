package engine

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
)

// A node without a quorum accepts clients without a claim, so nothing orders such a connection with the client's other ones. It never gets a
// claim: when the quorum returns, the node closes it, and the client returns in the ordinary way.
//
// A client may have left by then. The node therefore remembers the last unclaimed connection of each client ID until some claim for that ID
// succeeds, and concludes what the connection could not: it ends the session that a clean start has replaced, and releases a retained will.

const (
	maxUnclaimed  = 1 << 16 // beyond this number, the connections that have ended are forgotten
	maxConcluding = 256     // claims in progress at a time

	linkPollInterval = 50 * time.Millisecond // each of those may wait for a link
)

// reconnectToClaim ends an unclaimed connection. Its will is dropped, because the client may have a newer connection.
var reconnectToClaim = ending{
	reason: ReasonBusy, code: packet.ServerBusy, noWill: true, lateWill: true,
	detail: "the client was accepted without a quorum, and has to connect again now that the quorum has returned",
}

// unclaimed holds the connections that were accepted without a claim. It has only the last one of each client ID, which may have
// ended. mu is a leaf lock that guards the map.
type unclaimed struct {
	e          *Engine
	n          atomic.Int32 // the length of of
	concluding atomic.Int32
	outvoted   atomic.Bool // the other nodes are enough for a quorum of their own

	remainingLog loglimit.Limiter

	mu sync.Mutex
	of map[string]*unclaimedConn // by client ID
}

type unclaimedConn struct {
	c       *Conn
	started atomic.Bool // conclude has been started
	// concluded is shared with the wills of the client's unclaimed connections. Those that still wait when it is set are dropped.
	concluded *atomic.Bool
}

// noteOpen records the claim, which may be zero, under which c has got its session. sessions.mu is held.
func (u *unclaimed) noteOpen(c *Conn, claim Fence) {
	// Only a client of a cluster with a registry can lack a claim.
	if claim != (Fence{}) || !c.ofClient() || u.e.homes.registry() == nil || u.e.links.source.Load() == nil {
		return
	}
	x := &unclaimedConn{c: c, concluded: new(atomic.Bool)}
	// Until the conclusion begins, it covers the wills of all unclaimed connections of the client.
	if previous := u.get(c.session.clientID); previous != nil && !previous.started.Load() {
		x.concluded = previous.concluded
	}
	c.limitWill(x.concluded)
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.of == nil {
		u.of = map[string]*unclaimedConn{}
	}
	u.of[c.session.clientID] = x
	u.n.Store(int32(len(u.of)))
}

// get returns the last unclaimed connection of a client ID, or nil.
func (u *unclaimed) get(clientID string) *unclaimedConn {
	if u.n.Load() == 0 {
		return nil
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.of[clientID]
}

// has reports whether c, the connection of a client ID, was accepted without a claim.
func (u *unclaimed) has(clientID string, c *Conn) bool {
	x := u.get(clientID)
	return x != nil && x.c == c
}

// forget removes x, which may be nil, if its connection has ended. That releases its will.
func (u *unclaimed) forget(x *unclaimedConn) {
	if x == nil || !x.c.ended.Load() {
		return
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	if id := x.c.session.clientID; u.of[id] == x {
		delete(u.of, id)
		u.n.Store(int32(len(u.of)))
	}
}

// holdsWill reports whether w could replace the retained status of a connection that a quorum of other nodes has accepted.
func (u *unclaimed) holdsWill(w *will) bool {
	x := u.get(w.clientID)
	isOfUnclaimed := x != nil && x.concluded == w.tooLate // see limitWill
	return isOfUnclaimed && w.m.Retain && u.outvoted.Load() && u.e.connOf(w.clientID) == nil
}

// follow closes and concludes the connections if the view allows claims. e.stepping is held.
func (u *unclaimed) follow(v *ClusterView) {
	u.outvoted.Store(len(v.Peers) >= 2) // a single peer is no quorum
	mayClaim := v.isLeased() || len(v.Peers) == 0
	h := u.e.homes.registry()
	if n := u.n.Load(); n == 0 || (!mayClaim && n <= maxUnclaimed) {
		return
	}
	for _, x := range u.list(mayClaim) {
		if !mayClaim { // the table is full, so it gives up the ended connections, and an alarm reports that
			u.e.losses.abandonOrder()
			u.forget(x)
			continue
		}
		x.c.closeUnclaimed(h)
		if u.concluding.Load() < maxConcluding { // a later call concludes the others
			x.started.Store(true)
			u.concluding.Add(1)
			u.e.workers.start(func() { u.conclude(h, x) }) // it fails only while the engine closes
		}
	}
}

// list returns the connections that are still to be concluded, with or without the open ones.
func (u *unclaimed) list(withOpen bool) (some []*unclaimedConn) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, x := range u.of {
		if !x.started.Load() && (withOpen || x.c.ended.Load()) {
			some = append(some, x)
		}
	}
	return some
}

// closeUnclaimed makes the client of c connect again. h may be nil.
func (c *Conn) closeUnclaimed(h Homes) {
	if c.ended.Load() {
		return
	}
	if s := c.session; h != nil && s.isPersistent() { // the client must find its session through any node
		h.Renew(s.clientID, s.status().fence, Presence{})
	}
	c.Do(func(b *Batch) { c.end(b, reconnectToClaim) })
}

// conclude claims the client ID of x, whose connection has ended. Its wills are published only during that claim, and only if
// the client has no later connection. h may be nil.
func (u *unclaimed) conclude(h Homes, x *unclaimedConn) {
	defer u.concluding.Add(-1)
	defer u.forget(x)
	if h == nil {
		return
	}
	hm, id := &u.e.homes, x.c.session.clientID
	ctx, cancel := context.WithTimeout(u.e.ctx, claimTimeout)
	defer cancel()
	cl, err := hm.claimWithLink(ctx, h, id)
	defer hm.settle(id, cl.Fence, nil, false) // no session is opened under this claim
	isOffline := false
	if err == nil && cl.Fence != (Fence{}) {
		isOffline, err = hm.endEarlierSession(ctx, h, x.c, cl)
	}
	if err != nil && x.c.cleanStart && !u.e.closing.Load() {
		u.logRemaining(id, err)
	}
	// Forgetting x releases its wills. The claim lasts until they are published and delivered, so that they precede a new
	// connection.
	if isOffline {
		u.forget(x)
		u.e.waitingWills.await(ctx, id)
		_ = hm.trails.await(ctx, id) // a published will that is slower than this keeps its timestamp
	}
	x.concluded.Store(true) // the wills that still wait are dropped
}

// logRemaining reports that the earlier session of a client could not be ended.
func (u *unclaimed) logRemaining(clientID string, err error) {
	if suppressed, ok := mayLog(&u.remainingLog, u.e.time()); ok {
		u.e.log.Warn("an earlier session may remain: its client made a clean start without a quorum, and the session's node cannot be asked",
			"clientid", clientID, "err", err, loglimit.Key, suppressed)
	}
}

// claimWithLink claims a client ID for a clean start, at a time when the holder of its session can be asked. The quorum usually returns
// before all links do. The claim is released during the wait, so that the client can connect meanwhile.
func (hm *homes) claimWithLink(ctx context.Context, h Homes, id string) (Claim, error) {
	for {
		cl, err := h.Claim(ctx, id, false)
		if err != nil || cl.Holder == "" || cl.Lost || hm.e.links.isPeerUp(cl.Holder) {
			return cl, err
		}
		hm.settle(id, cl.Fence, nil, false)
		for !hm.e.links.isPeerUp(cl.Holder) {
			if !periodic.Sleep(ctx, linkPollInterval) {
				return Claim{}, ctx.Err()
			}
		}
	}
}

// endEarlierSession ends the session that the claim cl names, if c has made a clean start since that session's last CONNECT. It returns false
// if the client may have a connection on another node. The time that the answer takes counts against c, so a later session never ends.
func (hm *homes) endEarlierSession(ctx context.Context, h Homes, c *Conn, cl Claim) (isOffline bool, err error) {
	if cl.Holder == "" || cl.Lost { // no other node has a session that could be asked about
		return true, nil
	}
	id := c.session.clientID
	rival, err := hm.askRival(ctx, cl.Holder, rivalRequest{ClientID: id, Claimant: c.claimant()})
	if err != nil {
		return false, err
	}
	// The nodes compare ages, and not times, so their clocks need not agree. An unknown age is 0, which ends nothing.
	isReplaced := c.cleanStart && hm.e.homed(id) == nil && max(rival.Age, rival.EndedAge) > c.age()
	if !isReplaced {
		isConnected := rival.Age != 0
		return !isConnected, nil
	}
	_, err = h.BeginMove(ctx, cl.Holder, MoveRequest{ClientID: id, Fence: cl.Fence, To: h.Self(), End: true, Claimant: c.claimant()})
	return err == nil, err
}
