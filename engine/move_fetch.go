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

// The new home of a session that moves: how it asks for the session.

// moveGap is how far the numbers that a session has at its new home are ahead of those from the old one, and moveTurn
// by how much their packet identifiers differ from what would follow, so that they rarely meet.
const (
	moveSeqGap   = 65535 << 16
	moveIDOffset = 32768
)

// fetch takes the session of a client over from its home, if there is one. The two have to agree on what nodes there are,
// and each learns in its own time that one has come or gone: so it is tried for some seconds.
func (e *Engine) fetch(ctx context.Context, h Homes, a *claimRequest, cl Claim) packet.ReasonCode {
	const maxTriesAfterError, maxTries = 5, 12
	for try := 1; try <= maxTries; try++ {
		code, again := e.tryFetch(ctx, h, a, cl)
		if !again || code != packet.Success && try >= maxTriesAfterError { // the home has waited itself then
			return code
		}
		select {
		case <-time.After(time.Duration(try) * 50 * time.Millisecond):
		case <-ctx.Done():
			return packet.ServerUnavailable
		}
	}
	e.log.Info("client refused: the node that has its session knows other nodes than this one", "clientid", a.clientID, "id", cl.Holder)
	return packet.ServerUnavailable
}

func (e *Engine) tryFetch(ctx context.Context, h Homes, a *claimRequest, cl Claim) (code packet.ReasonCode, again bool) {
	self := h.Self()
	node, st, code, err := e.beginMoveAtHome(ctx, h, a, cl)
	refused := func(err error) packet.ReasonCode {
		e.log.Info("client refused: its session is on a node that does not give it up", "clientid", a.clientID, "id", node, "err", err)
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
		return packet.Success, false // and the registry has not heard of it
	}
	if !a.adopt || st.Found {
		e.Discard(a.clientID, cl.Held)
	}
	if !st.Found || e.sessionOf(a.clientID) != nil {
		return packet.Success, false
	}
	nodes := e.moveNodes(self)
	if !slices.Contains(nodes, node) || len(nodes) > 64 {
		return refused(errors.New("there is no link to it")), false
	}
	s, code := e.install(a, cl, node, nodes, &st)
	if s == nil {
		return code, false
	}
	in := s.moving.Load().in
	defer in.resolving.Store(false)
	err = e.awaitRoutes(ctx, node, in.version)
	if err == nil { // this node may end as soon as the old home has given the session up
		err = e.await(ctx, e.durable.store.Staged())
	}
	if err != nil {
		e.abandon(s)
		return refused(err), false
	}
	res, err := h.CommitMove(ctx, node, MoveCommit{ClientID: a.clientID, Fence: cl.Fence, To: self, Token: in.token, Nodes: nodes})
	switch {
	case err != nil: // it may have been done; see resolve
		return refused(err), false
	case res.Done:
		e.commitArrival(s, res.Except)
		return packet.Success, false
	}
	e.abandon(s)
	return packet.Success, true // also if it has gone: another node may have it, which had asked for it before
}

// errHops is errMove, and not to be tried again.
var errTooManyHops = errors.New(errMove.Error())

// beginMoveAtHome has the home of a client say what its session is, wherever that has gone since the registry has heard of it.
// node is that home. A code other than Success refuses the client.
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
			st.Moved = e.movedTo(a.clientID) // it has gone on from here since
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

// searchHome asks all nodes but those that were asked already for a session that its home in the eyes of the registry
// does not have: it has ended, or moved while the registry was not told, since one of those that should have done so
// has died. silent is a node that did not answer and could have it, if none has.
func (e *Engine) searchHome(ctx context.Context, h Homes, r MoveRequest, asked []string) (node, silent string, st MoveState) {
	for _, node := range e.moveNodes(h.Self()) {
		if slices.Contains(asked, node) {
			continue
		}
		st, err := h.BeginMove(ctx, node, r)
		if err != nil {
			silent = node
		} else if st.Found || st.Rejected {
			e.log.Info("the session of a client was found on a node that the registry does not name", "clientid", r.ClientID, "id", node)
			return node, "", st
		}
	}
	return "", silent, MoveState{}
}

// install makes the session of a client that comes from node: it gets the messages of no node before it is resolved.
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

// sessionFrom makes a session that is as st says, but for what the store has to know of.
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

// takeSubscriptions gives s, which is new, its subscriptions. s.subMu is held.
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

// awaitRoutes waits until every node that is up, and that one, knows the routes of version.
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
			return errors.New("it does not acknowledge routes")
		}
	}
}

// commitArrival makes s the session of its client: the old home has given it up. except are nodes whose cut of
// the move before has to come first.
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
	e.log.Info("session taken over", "clientid", s.clientID, "id", in.from)
}

// resolveArrival finds out about the session of a client that was on its way here when this node ended, or lost the
// answer.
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

// resolve asks the old home of s whether it has given it up: that makes s the session of its client, or ends it. It
// reports whether that is known now. The caller has set resolving.
func (e *Engine) resolve(ctx context.Context, s *Session) bool {
	h, mv := e.registry(), s.moving.Load()
	if mv == nil || mv.in == nil || mv.in.committed.Load() {
		return true
	}
	s.mu.Lock()
	dead := s.dead
	s.mu.Unlock()
	if h == nil || dead { // to ask again for a session that was not given up would have it given up to nobody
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
	case err != nil && e.linkSessionOf(in.from) == nil: // it is no member any more, and will never say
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

// resolveAll finds out about arrivals of which a crash, or a lost answer, has left open whether they came about.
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

// abandon ends a session that was to come here and does not.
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

// forgetMove tells the old home of a session that has ended while it came from there that nothing has to be passed on.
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
