package engine

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"slices"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/linkproto"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// This file implements the new home's side of a session move, up to the commit. See MOVE.md.

// On the new home, sequence numbers jump ahead by the sum of these constants, so that forwarded deliveries sort before
// direct ones. moveSeqGap is a multiple of the number of packet identifiers. moveIDOffset shifts the identifiers by
// half of their range, so that the two kinds of deliveries rarely share one.
const (
	moveSeqGap   = 65535 << 16
	moveIDOffset = 32768
)

// fetch moves the client's session to this node, if it has one. It retries for a few seconds, because both nodes must
// agree on the cluster's members and learn of changes at different times.
func (e *Engine) fetch(ctx context.Context, h Homes, a *claimRequest, cl Claim) packet.ReasonCode {
	const maxTriesAfterError, maxTries = 5, 12
	for try := 1; try <= maxTries; try++ {
		code, again := e.tryFetch(ctx, h, a, cl)
		if !again || code != packet.Success && try >= maxTriesAfterError { // in these attempts the old home has already waited
			return code
		}
		select {
		case <-time.After(time.Duration(try) * 50 * time.Millisecond):
		case <-ctx.Done():
			return packet.ServerUnavailable
		}
	}
	e.log.Info("client refused: its home node keeps refusing the session move, probably because the nodes disagree on the cluster members", "clientid", a.clientID, "id", cl.Holder)
	return packet.ServerUnavailable
}

// tryFetch makes one attempt to move the session. again reports whether another attempt may succeed.
func (e *Engine) tryFetch(ctx context.Context, h Homes, a *claimRequest, cl Claim) (code packet.ReasonCode, again bool) {
	self := h.Self()
	node, st, code, err := e.beginMoveAtHome(ctx, h, a, cl)
	refused := func(err error) packet.ReasonCode {
		e.log.Info("client refused: cannot move its session from its home node", "clientid", a.clientID, "id", node, "err", err)
		return packet.ServerUnavailable
	}
	if code != packet.Success {
		return code, false
	}
	switch {
	case err != nil:
		return refused(err), errors.Is(err, errMove)
	case st.Rejected:
		return packet.NotAuthorized, false
	case st.Moved == self:
		return packet.Success, false // the session is already here, and the registry is out of date
	}
	if !a.adopt || st.Found {
		e.Discard(a.clientID, cl.Held)
	}
	if !st.Found || e.sessionOf(a.clientID) != nil {
		return packet.Success, false
	}
	nodes := e.moveNodes(self)
	if !slices.Contains(nodes, node) || len(nodes) > 64 {
		return refused(errors.New("this node has no link to the home node, or the cluster has more than 64 nodes")), false
	}
	s, code := e.install(a, cl, node, nodes, &st)
	if s == nil {
		return code, false
	}
	in := s.moving.Load().in
	defer in.resolving.Store(false)
	err = e.awaitRoutes(ctx, node, in.version)
	if err == nil { // the session must survive a crash here before the old home gives it up
		err = e.await(ctx, e.durable.store.Staged())
	}
	if err != nil {
		e.abandon(s)
		return refused(err), false
	}
	res, err := h.CommitMove(ctx, node, MoveCommit{ClientID: a.clientID, Fence: cl.Fence, To: self, Token: in.token, Nodes: nodes})
	switch {
	case err != nil: // the outcome is unknown, so the arrival stays until resolve finds out
		return refused(err), false
	case res.Done:
		e.commitArrival(s, res.Except)
		return packet.Success, false
	}
	e.abandon(s)
	return packet.Success, true // retry even if the session is gone: an earlier move may have taken it to another node
}

// errTooManyHops ends the search along a chain of stubs. Unlike errMove, it is not retried.
var errTooManyHops = errors.New("session not found after following 8 moves")

// beginMoveAtHome calls BeginMove on the client's home node and returns that node and its answer. The registry may be
// out of date, so it follows stubs, and asks all other nodes as a last resort. A code other than Success refuses the
// client.
func (e *Engine) beginMoveAtHome(ctx context.Context, h Homes, a *claimRequest, cl Claim) (node string, st MoveState, code packet.ReasonCode, err error) {
	self := h.Self()
	node = cl.Holder
	r := MoveRequest{ClientID: a.clientID, Fence: cl.Fence, To: self, End: a.clean, Claimant: a.who}
	if node != self {
		st, err = h.BeginMove(ctx, node, r)
	}
	asked := []string{self, node}
	for hops := 0; err == nil && !a.adopt; hops++ {
		if st.Moved == self && e.sessionOf(a.clientID) == nil {
			st.Moved = e.movedTo(a.clientID) // the session has since left this node too
		}
		if st.Moved == "" || st.Moved == self {
			break
		}
		if hops == 8 {
			return node, st, packet.Success, errTooManyHops
		}
		node = st.Moved
		st, err = h.BeginMove(ctx, node, r)
		asked = append(asked, node)
	}
	if err == nil && !st.Found && !st.Rejected && st.Moved == "" && !a.clean && !a.adopt {
		var silent string
		if node, silent, st = e.searchHome(ctx, h, r, asked); silent != "" {
			code = e.waitForHome(a.clientID, silent, true)
		}
	}
	return node, st, code, err
}

// searchHome calls BeginMove on all nodes that were not asked yet. It is needed when the node that the registry names
// has no session: the session has either ended, or it has moved and the nodes that should have reported this have
// crashed. If no node has the session, silent is a node that did not answer, or "".
func (e *Engine) searchHome(ctx context.Context, h Homes, r MoveRequest, asked []string) (node, silent string, st MoveState) {
	for _, node := range e.moveNodes(h.Self()) {
		if slices.Contains(asked, node) {
			continue
		}
		st, err := h.BeginMove(ctx, node, r)
		if err != nil {
			silent = node
		} else if st.Found || st.Rejected {
			e.log.Info("session found on a different node than the registry reported", "clientid", r.ClientID, "id", node)
			return node, "", st
		}
	}
	return "", silent, MoveState{}
}

// install creates and stages the uncommitted copy of a session that arrives from node. The copy has its subscriptions,
// but accepts a node's messages only after that node's cut. The caller must clear arrival.resolving.
func (e *Engine) install(a *claimRequest, cl Claim, node string, nodes []string, st *MoveState) (*Session, packet.ReasonCode) {
	store := e.durable.store
	b := e.borrowBatch()
	defer b.release()
	var random [12]byte
	rand.Read(random[:]) // never fails
	in := &arrival{from: node, token: hex.EncodeToString(random[:]), fence: cl.Fence, base: st.Seq + moveSeqGap + moveIDOffset, lastForwardedSeq: st.Seq}
	in.nodes = nodes
	in.self, _ = slices.BinarySearch(nodes, e.registry().Self())
	in.resolving.Store(true)
	s := e.sessionFrom(b, a, st)
	s.moving.Store(&moving{in: in})
	r := &e.sessions
	s.subMu.Lock()
	r.mu.Lock()
	_, exists := r.tree.Get(a.clientID)
	limit := e.settings.Load().MaxSessions
	if exists || store == nil || store.Err() != nil || e.closing.Load() || e.memoryPressure() == MemoryCritical ||
		limit > 0 && int(r.tree.Total(dimSession)) >= limit {
		b.counts[SessionsRefused]++
		r.mu.Unlock()
		s.subMu.Unlock()
		return nil, packet.QuotaExceeded
	}
	s.mu.Lock()
	e.makePersistent(s)
	d := s.persisted.Load()
	d.seq, d.idsMayCollide = in.base, true
	s.putSession(b)
	for _, rel := range st.Releases {
		s.rel = s.rel.Put(rel.ID, e.timeline.Past(rel.At, b.now))
		d.last = b.stage(store.PutRelease(d.number, rel.ID, rel.At))
	}
	s.mu.Unlock()
	if !s.cleanStart {
		r.persistent++
	}
	e.indexSession(s)
	r.mu.Unlock()
	s.installSubscriptions(b, st.Subscriptions)
	s.subMu.Unlock()
	e.gaugeRoutes()
	e.indexSubs(s)
	if s.expireAt != 0 {
		e.wheel.Set(&s.timer, s.expireAt)
	}
	if s.willAt != 0 {
		e.wheel.Set(&s.timer, s.willAt)
	}
	in.version = e.routeVersion()
	e.moves.mu.Lock()
	if e.moves.arriving == nil {
		e.moves.arriving = map[string]*Session{}
	}
	e.moves.arriving[in.token] = s
	e.moves.mu.Unlock()
	return s, packet.Success
}

// sessionFrom returns a new session with the properties and the will in st. It stages nothing.
func (e *Engine) sessionFrom(b *Batch, a *claimRequest, st *MoveState) *Session {
	s := &Session{e: e, clientID: a.clientID, createdAt: st.CreatedAt, username: st.Username, hasUsername: st.HasUsername, cleanStart: st.CleanStart, expiry: st.Expiry}
	s.timer.Owner = s
	zone := a.zone
	if zone == nil || st.Zone == importedZone {
		zone = e.storedZone(st.Zone)
	}
	s.zone.Store(zone)
	if st.Expiry != packet.SessionNeverExpires {
		s.expireAt = b.now + int64(st.Expiry)*int64(time.Second)
		if st.ExpireIn > 0 {
			s.expireAt = b.now + st.ExpireIn
		}
	}
	if w := st.Will; w != nil {
		s.will, s.willAt = restoredWill(w), b.now+st.WillIn
	}
	return s
}

// installSubscriptions adds and stages the subscriptions of the new session s. s.subMu is held.
func (s *Session) installSubscriptions(b *Batch, list []StoredSubscription) {
	for i := range list {
		x := &list[i]
		u := &sub{Subscription: x.Subscription, name: x.Name(), s: s}
		if x.ID != 0 {
			u.ids = &[]uint32{x.ID}
		}
		if s.subs.get(u.name) != nil {
			continue
		}
		s.mu.Lock()
		s.resumeFeed(u, x)
		s.putSub(b, u, nil)
		s.mu.Unlock()
		s.e.router.insert(u, nil)
		s.subs.put(u)
		s.e.gaugeSub(u, 1)
	}
}

// awaitRoutes waits until node and all other nodes that are up have acknowledged the given route version.
func (e *Engine) awaitRoutes(ctx context.Context, node string, version uint64) error {
	ctx, cancel := context.WithTimeout(ctx, moveWait)
	defer cancel()
	l := &e.links
	for {
		l.mu.Lock()
		knows := slices.ContainsFunc(l.conns, func(c *Conn) bool { return c.link.peer == node && c.link.up && c.link.known >= version })
		l.mu.Unlock()
		if knows && l.knownByAll.Load() >= version {
			return nil
		}
		if pause(ctx) != nil {
			return errors.New("other nodes did not acknowledge the session's routes in time")
		}
	}
}

// commitArrival makes s the client's session after the old home has confirmed the move, and makes this node's cut.
// except lists the nodes that still owe their cut of the previous move.
func (e *Engine) commitArrival(s *Session, except []string) {
	mv := s.moving.Load()
	if mv == nil || mv.in == nil || mv.in.committed.Load() {
		return
	}
	in := mv.in
	old := e.linkSessionOf(in.from)
	b := e.borrowBatch()
	defer b.release()
	e.moves.lockPublications()
	e.sessions.mu.Lock()
	s.mu.Lock()
	bits := uint64(0)
	for _, n := range except {
		bits |= in.bitOf(n)
	}
	in.deferredCuts.Store(bits &^ in.ready)
	in.direct.Store(in.direct.Load() | in.bit(""))
	in.lastForwarded = b.now
	in.committed.Store(true)
	s.fence = in.fence
	s.putSession(b)
	s.mu.Unlock()
	e.sessions.mu.Unlock()
	b.sendMarker(in.token, old)
	e.moves.unlockPublications()
	e.moves.cutsPending.Store(true)
	e.requestCuts(b)
	e.log.Info("session moved to this node", "clientid", s.clientID, "id", in.from)
}

// resolveArrival determines the outcome of the client's uncommitted arrival, if it has one. Such an arrival remains
// after a crash or a lost reply. It returns ServerUnavailable if the outcome is still unknown.
func (e *Engine) resolveArrival(ctx context.Context, clientID string) packet.ReasonCode {
	s := e.sessionOf(clientID)
	if s == nil {
		return packet.Success
	}
	mv := s.moving.Load()
	if mv == nil || mv.in == nil || mv.in.committed.Load() {
		return packet.Success
	}
	for !mv.in.resolving.CompareAndSwap(false, true) {
		if pause(ctx) != nil {
			return packet.ServerUnavailable
		}
	}
	defer mv.in.resolving.Store(false)
	if !e.resolve(ctx, s) {
		return packet.ServerUnavailable
	}
	return packet.Success
}

// resolve repeats CommitMove for the uncommitted session s, and commits or abandons s according to the answer. It
// reports whether the outcome is now known. The caller has set arrival.resolving.
func (e *Engine) resolve(ctx context.Context, s *Session) bool {
	h, mv := e.registry(), s.moving.Load()
	if mv == nil || mv.in == nil || mv.in.committed.Load() {
		return true
	}
	s.mu.Lock()
	dead := s.dead
	s.mu.Unlock()
	if h == nil || dead { // for a dead copy, CommitMove would hand the session over to nobody
		return false
	}
	in := mv.in
	r := MoveCommit{ClientID: s.clientID, Fence: in.fence, To: h.Self(), Token: in.token, Nodes: in.nodes}
	if in.restored {
		// The crash may have interrupted install, so the session may lack subscriptions. With the zero fence, the old
		// home confirms a move that it has already committed, and refuses to commit one now.
		r.Fence = Fence{}
	}
	res, err := h.CommitMove(ctx, in.from, r)
	switch {
	case err != nil && e.linkSessionOf(in.from) == nil: // the old home has left the cluster and will never answer
		e.abandon(s)
	case err != nil:
		return false
	case res.Done:
		e.commitArrival(s, res.Except)
		s.settle(h, in.fence)
	default:
		e.abandon(s)
	}
	return true
}

// resolveAll calls resolve for each uncommitted arrival that no other goroutine is working on.
func (e *Engine) resolveAll(list []*Session) {
	for _, s := range list {
		mv := s.moving.Load()
		if mv == nil || mv.in == nil || mv.in.committed.Load() || !mv.in.resolving.CompareAndSwap(false, true) {
			continue
		}
		ctx, cancel := context.WithTimeout(e.ctx, claimTimeout)
		e.resolve(ctx, s)
		cancel()
		mv.in.resolving.Store(false)
	}
}

// abandon removes the uncommitted copy of a session whose move has failed. It publishes no will and calls no hooks.
func (e *Engine) abandon(s *Session) {
	b := e.borrowBatch()
	defer b.release()
	e.sessions.mu.Lock()
	s.mu.Lock()
	finished := !s.dead && s.conn.Load() == nil
	if finished {
		s.dead = true
		e.unregister(s)
	}
	s.mu.Unlock()
	e.sessions.mu.Unlock()
	if !finished {
		return
	}
	e.wheel.Stop(&s.timer)
	s.subMu.Lock()
	s.closed = true
	for _, u := range s.subs.all() {
		e.dropSub(s, u)
	}
	s.subMu.Unlock()
	if mv := s.moving.Load(); mv != nil && mv.in != nil {
		e.moves.mu.Lock()
		delete(e.moves.arriving, mv.in.token)
		e.moves.mu.Unlock()
	}
	s.mu.Lock()
	s.unpersist(b)
	s.mu.Unlock()
}

// forgetMove tells the old home to end its stub, if s has ended before its arrival was complete.
func (b *Batch) forgetMove(s *Session) {
	mv := s.moving.Load()
	if mv == nil || mv.in == nil {
		return
	}
	m := &b.e.moves
	m.mu.Lock()
	delete(m.arriving, mv.in.token)
	m.mu.Unlock()
	if l := b.e.linkSessionOf(mv.in.from); l != nil {
		k := b.beginControl()
		l.mu.Lock()
		l.accept(b, k, &slot{m: k.refMessage(), qos: 2, at: b.now, group: controlGroup(linkproto.Ended.Name(mv.in.token))}, l.policy())
		l.mu.Unlock()
		k.closePublication(b, nil, 0)
		k.end()
	}
}
