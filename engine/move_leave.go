package engine

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/linkproto"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// This file implements the old home's side of a session move: BeginMove, CommitMove and the forwarding stub. See
// MOVE.md.

// moveWait limits how long a move waits for the previous move, or for other nodes to acknowledge routes.
const moveWait = 2 * time.Second

var errMove = errors.New("session cannot be moved at the moment")

// willLendTime is how long the old home postpones a will after BeginMove has copied it to the new home, so that only
// one of them publishes it. It is longer than any move.
const willLendTime = time.Minute

// BeginMove is the first step of a move on the old home. It disconnects the client and returns the session without its
// deliveries. The session stays on this node until CommitMove, unless r.End discards it. After an error, the caller may
// retry.
func (e *Engine) BeginMove(ctx context.Context, r MoveRequest) (MoveState, error) {
	if e.halted.Load() {
		return MoveState{}, errHalted
	}
	s, st, err := e.releaseSession(ctx, r)
	if s == nil {
		return st, err
	}
	if st, err = s.offer(ctx, r.To); err != nil {
		return st, err
	}
	return st, e.await(ctx, e.durable.store.Staged()) // the new home must not rely on state that a crash here could undo
}

// releaseSession checks r and disconnects its client. It returns the session to offer, or nil and the answer to r.
func (e *Engine) releaseSession(ctx context.Context, r MoveRequest) (_ *Session, st MoveState, err error) {
	if code := e.resolveArrival(ctx, r.ClientID); code != packet.Success {
		return nil, st, fmt.Errorf("%w: the outcome of its previous move is not known yet", errMove)
	}
	s := e.homed(r.ClientID)
	if s == nil {
		st.Moved = e.movedTo(r.ClientID)
		return nil, st, nil
	}
	s.mu.Lock()
	older := s.fence.Before(r.Fence)
	s.mu.Unlock()
	if !older {
		return nil, st, fmt.Errorf("%w: a newer claim owns it", errMove)
	}
	if e.rejects(r.ClientID, r.Claimant) {
		return nil, MoveState{Rejected: true}, nil
	}
	if err := e.disconnectFor(ctx, s, r.End); err != nil || r.End {
		return nil, st, err
	}
	return s, st, nil
}

// offer waits until the offline session s may move to the node to, and describes it.
func (s *Session) offer(ctx context.Context, to string) (st MoveState, err error) {
	e := s.e
	if s.stream != nil && !e.hasAllLinks() { // its new messages would be held back until that node returns
		return st, fmt.Errorf("%w: a stream moves only while all nodes are up", errMove)
	}
	if err := s.awaitUnblocked(ctx, to); err != nil {
		return st, err
	}
	if err := s.awaitOwnBacklog(ctx); err != nil {
		return st, err
	}
	s.subMu.Lock()
	e.sessions.mu.RLock()
	s.mu.Lock()
	d := s.persisted.Load()
	if !s.dead && s.conn.Load() == nil && d != nil {
		st = MoveState{
			Found: true, CleanStart: s.cleanStart, CreatedAt: s.createdAt, Expiry: s.expiry, Seq: d.seq, Zone: s.zone.Load().name,
		}
		st.Username, st.HasUsername = s.storedUser()
		now := e.time()
		if s.stream != nil {
			s.stream.offered, s.stream.offeredAt = st.Username, now
		}
		if s.expireAt != 0 {
			st.ExpireIn = max(1, s.expireAt-now)
		}
		w, at := s.will, s.willAt
		if h, held := e.held.of(s); held {
			w, at = h.w, h.at
		}
		if w != nil && !w.local {
			st.Will, st.WillIn = &StoredWill{Message: w.m, Delay: w.delay, Author: w.info}, max(1, at-now)
			d.willLentUntil = now + int64(willLendTime)
		}
		for _, u := range s.subs.all() {
			x := u.record()
			x.Owed = x.Owed || u.feed != nil
			st.Subscriptions = append(st.Subscriptions, *x)
		}
		for id, at := range s.rel.All() {
			st.Releases = append(st.Releases, StoredRelease{id, e.timeline.Wall(at)})
		}
	} else if !s.dead {
		err = fmt.Errorf("%w: its client has reconnected to its home node", errMove)
	}
	s.mu.Unlock()
	e.sessions.mu.RUnlock()
	s.subMu.Unlock()
	return st, err
}

// disconnectFor closes the connection of s because its client has connected to another node, and discards s if end is
// set. It then waits like awaitPublished.
func (e *Engine) disconnectFor(ctx context.Context, s *Session, end bool) error {
	if c := s.conn.Load(); c != nil {
		c.awaitOffloaded(ctx)
	}
	if c := s.conn.Load(); c != nil || end {
		b := e.borrowBatch()
		if c != nil {
			c.end(b, ending{reason: ReasonTakenOver, code: packet.SessionTakenOver, endSession: end})
		}
		if end {
			e.drop(b, s, ReasonTakenOver)
		}
		b.release()
	}
	return s.awaitPublished(ctx)
}

// awaitPublished waits until the QoS 2 message that the client was publishing when its connection closed, if any, has
// been routed.
func (s *Session) awaitPublished(ctx context.Context) error {
	for {
		s.mu.Lock()
		done := s.publishFinished()
		s.mu.Unlock()
		if done {
			return nil
		}
		if err := pause(ctx); err != nil {
			return err
		}
	}
}

// pause sleeps for one polling interval, or until ctx is done.
func pause(ctx context.Context) error { return sleep(ctx, time.Millisecond) }

func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// awaitUnblocked waits until the previous move of s allows another one: no deliveries are held back, and the node to
// has made its cut.
func (s *Session) awaitUnblocked(ctx context.Context, to string) error {
	if s.moving.Load() == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, moveWait)
	defer cancel()
	for {
		s.mu.Lock()
		mv := s.moving.Load()
		waits := mv != nil && mv.in != nil && (mv.in.holdsBack() || !mv.in.hasCut(to))
		s.mu.Unlock()
		if !waits {
			return nil
		}
		if pause(ctx) != nil {
			return fmt.Errorf("%w: its previous move is still in progress", errMove)
		}
	}
}

// awaitOwnBacklog waits until the messages that the client of s has published cannot be overtaken any more.
func (s *Session) awaitOwnBacklog(ctx context.Context) error {
	s.mu.Lock()
	epoch := s.backlogEpoch
	s.mu.Unlock()
	if s.e.isBacklogDelivered(s.clientID, epoch) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, moveWait)
	defer cancel()
	return s.e.awaitBacklog(ctx, s.clientID, epoch)
}

// hasCut reports whether node has made its cut. This is also true for a node that does not take part in the move.
func (a *arrival) hasCut(node string) bool {
	bit := a.bitOf(node)
	return a.direct.Load()&bit == bit
}

// CommitMove is the second step of a move on the old home. It hands the session over to r.To and leaves a forwarding
// stub. It may be repeated, also concurrently, and always gives the same answer for a token. After an error, the
// outcome is unknown.
func (e *Engine) CommitMove(ctx context.Context, r MoveCommit) (MoveResult, error) {
	results, err := e.CommitMoves(ctx, []MoveCommit{r})
	if len(results) == 0 {
		return MoveResult{}, err
	}
	return results[0], err
}

// CommitMoves is [Engine.CommitMove] for up to MaxMoveBatch sessions. It returns one result for each request.
func (e *Engine) CommitMoves(ctx context.Context, rs []MoveCommit) ([]MoveResult, error) {
	h, du := e.registry(), &e.durable
	if len(rs) > MaxMoveBatch {
		return nil, errBatchSize
	}
	if h == nil || du.store == nil || e.halted.Load() {
		return nil, errMove
	}
	self := h.Self()
	nodes := e.moveNodes(self)
	results := make([]MoveResult, len(rs))
	var stubs []*Session
	var departed []*MoveCommit
	var at Position
	if err := e.lockForDepartures(ctx); err != nil {
		return nil, err
	}
	b := e.borrowBatch()
	for i := range rs {
		s, res, end := e.decideMove(b, rs[i], self, nodes)
		results[i] = res
		if s != nil {
			stubs, departed, at = append(stubs, s), append(departed, &rs[i]), end
		}
	}
	b.cutDepartures(stubs)
	e.moves.unlockPublications()
	for _, s := range stubs {
		e.wheel.Stop(&s.timer)
		e.pruneStub(b, s)
	}
	b.release()
	if len(stubs) == 0 {
		if slices.ContainsFunc(results, func(res MoveResult) bool { return res.Done }) { // an earlier call committed the move
			return results, e.await(ctx, du.store.Staged())
		}
		return results, nil
	}
	// Do not use ctx: if the new home dies now, the registry needs these reports all the more.
	if err := e.await(e.ctx, at); err != nil {
		return results, err
	}
	for _, r := range departed {
		e.log.Debug("session moved to another node", "clientid", r.ClientID, "id", r.To)
		h.Moved(r.ClientID, r.Fence, r.To)
	}
	return results, nil
}

// sharesCut reports whether the stub with the state m gets its reports and this node's marker together with others of its
// batch. In a chained move, they depend on the state of the individual session.
func (m *moving) sharesCut() bool { return m.in == nil && linkproto.InBatch(m.out.token) }

// cutDepartures makes the old home's cut for those stubs whose departure has left it to the batch. A crash can preserve
// a departure without this cut, so a restart repeats it. All publish locks are held.
func (b *Batch) cutDepartures(stubs []*Session) {
	tokens, self := map[*Session][]string{}, ""
	for _, s := range stubs {
		if mv := s.moving.Load(); mv.sharesCut() && mv.out.link != nil {
			tokens[mv.out.link], self = append(tokens[mv.out.link], mv.out.token), mv.out.nodes[mv.out.self]
		}
	}
	for link, tokens := range tokens {
		for _, list := range linkproto.JoinTokens(tokens) {
			b.sendNodeDone(link, list, self)
			b.sendMarker(list, link)
		}
	}
}

// passCuts handles the marker of peer on the given stubs. Stubs of a batch report it together. Only the goroutine of the
// peer's link can give them further messages from that peer, so the report may precede the change of their state.
func (e *Engine) passCuts(b *Batch, stubs []*Session, peer string) {
	tokens, reported := map[*Session][]string{}, make([]bool, len(stubs))
	for i, s := range stubs {
		if mv := s.moving.Load(); mv.sharesCut() && mv.out.bitOf(peer)&^mv.out.passed.Load() != 0 {
			tokens[mv.out.link], reported[i] = append(tokens[mv.out.link], mv.out.token), true
		}
	}
	for link, tokens := range tokens {
		for _, list := range linkproto.JoinTokens(tokens) {
			b.sendNodeDone(link, list, peer)
		}
	}
	for i, s := range stubs {
		out := s.moving.Load().out
		if reported[i] {
			s.mu.Lock()
			out.reportedDone |= out.bitOf(peer)
			s.mu.Unlock()
		}
		e.noteCutPassed(b, s, out, out.bitOf(peer))
	}
}

// decideMove commits or refuses a move, or repeats the earlier answer for its token. The answer must never change: the
// new home discards its copy after a refusal, so a later departure would lose the session. If this call made the
// session a stub, left is that session and at is the store position to wait for. All publish locks are held.
func (e *Engine) decideMove(b *Batch, r MoveCommit, self string, nodes []string) (left *Session, res MoveResult, at Position) {
	m := &e.moves
	m.mu.Lock()
	s := m.stubs[r.Token]
	m.mu.Unlock()
	if s != nil {
		if mv := s.moving.Load(); mv != nil && mv.out != nil {
			s.mu.Lock()
			res = MoveResult{Done: true, Except: mv.in.pendingCuts(r.Nodes)}
			s.mu.Unlock()
		}
		return nil, res, 0
	}
	s, link := e.homed(r.ClientID), e.linkSessionOf(r.To)
	if s != nil && link != nil && len(nodes) <= 64 && slices.Equal(nodes, r.Nodes) && e.durable.store.Err() == nil &&
		!m.refused.has(r.Token) {
		if res, at = s.depart(b, r, link, self); res.Done {
			return s, res, at
		}
	}
	m.refused.add(r.Token, b.now)
	return nil, res, 0
}

// refusedMoves remembers the tokens of refused moves for at least willLendTime, which is longer than a call can be in
// flight. It needs no size limit, because only cluster members send tokens.
type refusedMoves struct {
	current, previous map[string]bool
	since             int64 // when current was started
}

func (r *refusedMoves) has(token string) bool { return r.current[token] || r.previous[token] }

func (r *refusedMoves) add(token string, now int64) {
	if r.current == nil || now-r.since >= int64(willLendTime) {
		r.current, r.previous, r.since = map[string]bool{}, r.current, now
	}
	r.current[token] = true
}

// pendingCuts returns the nodes that have not yet made their cut for a, which may be nil.
func (a *arrival) pendingCuts(nodes []string) (out []string) {
	for _, n := range nodes {
		if a != nil && !a.hasCut(n) {
			out = append(out, n)
		}
	}
	return out
}

// depart turns s into a stub and forwards its deliveries, unless the move has to be refused. All publish locks are
// held.
func (s *Session) depart(b *Batch, r MoveCommit, link *Session, self string) (res MoveResult, at Position) {
	e := b.e
	store := e.durable.store
	s.subMu.Lock()
	defer s.subMu.Unlock()
	e.sessions.mu.Lock()
	defer e.sessions.mu.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	old := s.persisted.Load()
	if s.dead || old == nil || !s.fence.Before(r.Fence) || s.stream != nil && !s.stream.isAsOffered() {
		return res, 0
	}
	if s.queue.paged.pages > 0 && e.pager.budget.Load() == 0 { // the new home may run a release without pages
		return res, 0
	}
	// A node that has not opened its end of a new link would send its marker only to the new home, which would then wait
	// forever. A link that opens after this check finds the stub, and releases it.
	if e.links.hasHalfOpen() {
		return res, 0
	}
	mv := s.moving.Load()
	if s.conn.Load() != nil || mv != nil && (mv.out != nil || !mv.in.committed.Load() || mv.in.holdsBack() || !mv.in.hasCut(r.To)) {
		return res, 0
	}
	next := &moving{}
	out := &departure{to: r.To, token: r.Token, oldNumber: old.number, link: link}
	out.nodes = r.Nodes
	out.self, _ = slices.BinarySearch(out.nodes, self)
	if mv != nil {
		next.in = mv.in
		res.Except = mv.in.pendingCuts(r.Nodes)
	}
	for _, n := range res.Except {
		out.deferredCuts |= out.bitOf(n)
	}
	out.passed.Store(out.bit(""))
	next.out = out
	s.moving.Store(next)
	if s.stream != nil {
		s.stream.signal()
	}

	// The stub is stored as a new session. A restart ignores it and its transfers unless the end of the old session,
	// which is staged last, was committed too.
	d := &persistedState{number: e.durable.sessions.Add(1), seq: old.seq, begun: old.begun, oldest: store.Staged(), subs: old.subs}
	s.persisted.Store(d)
	s.fence = r.Fence // MovedFrom reports this fence
	s.will, s.willAt, s.expireAt = nil, 0, 0
	e.held.drop(s)
	s.rel = nil
	s.feeds.Clear()
	s.putSession(b)
	for _, u := range s.subs.all() {
		u.feed = nil
		d.last = b.stage(store.PutSubscription(d.number, u.record()))
	}
	link.mu.Lock()
	from := link.newest()
	s.forwardAll(b, out, old.number)
	if next.sharesCut() { // see cutDepartures
		out.reportedDone = out.bit("")
	} else {
		s.reportProgressLocked(b, next)
		b.sendControl(func(k *fanout) { link.acceptControl(b, k, linkproto.Marker.Name(out.token)) })
	}
	at = b.stage(store.EndSession(old.number))
	d.last = at
	link.delayUntilCommitted(from, at) // send nothing until the whole departure is committed
	link.mu.Unlock()
	old.dropBarriers()

	e.sessions.tree.Delete(s.clientID)
	if !s.cleanStart {
		e.sessions.persistent--
	}
	e.gaugeSessions()
	e.moves.addStub(out.token, s)
	res.Done = true
	return res, at
}

// forwardAll forwards all inflight and queued deliveries of s, in order, and removes them from s. Its pages become
// a loan with the given number. s.mu and the link session's mu are held.
func (s *Session) forwardAll(b *Batch, out *departure, number uint64) {
	du := &b.e.durable
	pass := func(p *slot) {
		kind := linkproto.Queued
		switch {
		case p.state == slotFree:
			return
		case p.state == slotWaitComp:
			kind = linkproto.Recorded
		case p.flags&slotSent != 0 && !(p.state == slotQueued && p.group != nil && p.matches(p.group)):
			kind = linkproto.Sent
		}
		s.forwardDelivery(b, out, p, kind)
		if p.seq != 0 {
			du.live.Add(-sizeDelivery)
			if p.m != nil {
				du.dropUse(p.m)
			}
		}
		if p.m != nil {
			p.m.unref()
		}
	}
	for i := range s.window.n {
		pass(s.window.at(i))
	}
	l := lender{s: s, out: out, owner: number}
	for sl, p := range s.queue.walk {
		if p != nil {
			l.add(b, p)
			continue
		}
		l.flush(b)
		pass(sl)
	}
	l.finish(b, nil)
	s.untrack()
	s.window, s.queue = window{}, queue{}
	s.unsent, s.comp = 0, 0
	if s.alarmed {
		s.alarmed = false
		b.events = append(b.events, event{kind: evQueueAlarm, s: s})
	}
}

// forwardDelivery forwards one delivery. s.mu and the link session's mu are held.
func (s *Session) forwardDelivery(b *Batch, out *departure, p *slot, kind linkproto.TransferKind) {
	var k *fanout
	if p.m == nil {
		k = b.beginControl()
	} else {
		k = &b.fanout
		k.begin(b, &p.m.Message, !p.m.uncounted())
		k.ref = p.m.ref()
		k.stored = p.seq != 0
	}
	s.forwardLocked(b, out, k, out.transfer(p, kind))
	if p.m == nil {
		k.closePublication(b, nil, 0)
	}
	k.end()
}

// pruneStub removes the node-local and the replay subscriptions of a new or restored stub, because they receive nothing from other
// nodes. The stub stays in its share groups as the last choice, for the nodes that do not know the new home yet.
func (e *Engine) pruneStub(b *Batch, s *Session) {
	s.subMu.Lock()
	defer s.subMu.Unlock()
	for _, u := range s.subs.all() {
		if crosses(u.Filter) && u.reader == nil {
			if u.group != nil {
				e.router.markMoved(u)
			}
			continue
		}
		e.dropSub(s, u)
		s.mu.Lock()
		if d := s.persisted.Load(); d != nil && !s.dead {
			d.last = b.stage(e.durable.store.EndSubscription(d.number, u.name))
			d.subs -= u.stored()
			e.durable.live.Add(-u.stored())
		}
		s.mu.Unlock()
	}
}

// forwardHeldBack forwards the deliveries that a stub in a chained move has held back. s.mu is held.
func (s *Session) forwardHeldBack(b *Batch, mv *moving) {
	link := mv.out.link
	link.mu.Lock()
	defer link.mu.Unlock()
	from := link.newest()
	for mv.in.heldBack.n > 0 {
		sl := mv.in.heldBack.pop()
		s.forwardDelivery(b, mv.out, &sl, linkproto.Queued)
		s.endDelivery(b, sl.seq, sl.m)
		sl.m.unref()
	}
	mv.in.heldBack.trim(0)
	if d := s.persisted.Load(); d != nil {
		link.delayUntilCommitted(from, d.last)
	}
}

// reportProgressLocked sends the reports that are due to the new home: NodeDone when the stub has forwarded everything
// from a node, and NodeReady when a node has made its cut for the previous move. s.mu and the link session's mu are
// held.
func (s *Session) reportProgressLocked(b *Batch, mv *moving) {
	in, out := mv.in, mv.out
	send := func(kind linkproto.TransferKind, node string) {
		b.sendControl(func(k *fanout) { s.forwardLocked(b, out, k, linkproto.Transfer{Kind: kind, Name: node}) })
	}
	for i, node := range out.nodes {
		bit, before := uint64(1)<<i, uint64(0)
		if in != nil {
			before = in.bitOf(node)
		}
		switch {
		case out.reportedDone&bit != 0:
		case out.passed.Load()&bit != 0 && (in == nil || in.drained.Load()&before == before && in.heldBack.n == 0):
			out.reportedDone |= bit
			send(linkproto.NodeDone, node)
		case out.deferredCuts&bit != 0 && (in == nil || in.direct.Load()&before == before):
			out.deferredCuts &^= bit
			send(linkproto.NodeReady, node)
		}
	}
}

// reportProgress locks the link session and calls reportProgressLocked, if s is a stub. s.mu is held.
func (s *Session) reportProgress(b *Batch) {
	if mv := s.moving.Load(); mv != nil && mv.out != nil && mv.out.link != nil && !s.dead {
		mv.out.link.mu.Lock()
		s.reportProgressLocked(b, mv)
		mv.out.link.mu.Unlock()
	}
}

// noteCutPassed records that the marker of the node with that bit has reached the stub s, reports the progress, and
// ends the stub after the last marker. It is idempotent. With a zero bit it only does the last two steps.
func (e *Engine) noteCutPassed(b *Batch, s *Session, out *departure, bit uint64) {
	e.sessions.mu.RLock()
	s.mu.Lock()
	if s.dead {
		s.mu.Unlock()
		e.sessions.mu.RUnlock()
		return
	}
	out.passed.Store(out.passed.Load() | bit)
	s.reportProgress(b) // staged before the session record, so a crash repeats the report instead of losing it
	finished := out.passed.Load() == out.all() && s.moving.Load().in == nil
	if !finished {
		s.putSession(b)
	}
	s.mu.Unlock()
	e.sessions.mu.RUnlock()
	if finished {
		e.endStub(b, s)
	}
}

// handleSessionEnded ends a stub because its session has ended on the new home.
func (e *Engine) handleSessionEnded(b *Batch, token, peer string) {
	e.moves.mu.Lock()
	s := e.moves.stubs[token]
	e.moves.mu.Unlock()
	if s == nil {
		return
	}
	if mv := s.moving.Load(); mv != nil && mv.out != nil && mv.out.to == peer {
		b.forgetMove(s)
		e.endStub(b, s)
	}
}

// endStub removes a stub from the router and the store.
func (e *Engine) endStub(b *Batch, s *Session) {
	mv := s.moving.Load()
	e.moves.mu.Lock()
	if mv != nil && mv.out != nil {
		e.moves.removeStub(mv.out.token)
	}
	if mv != nil && mv.in != nil {
		delete(e.moves.arriving, mv.in.token)
	}
	e.moves.mu.Unlock()
	e.dropSubs(s)
	s.mu.Lock()
	if !s.dead {
		if mv != nil && mv.in != nil {
			for mv.in.heldBack.n > 0 {
				sl := mv.in.heldBack.pop()
				s.endDelivery(b, sl.seq, sl.m)
				sl.m.unref()
			}
		}
		s.dead = true
		s.unpersist(b)
	}
	s.mu.Unlock()
	e.wheel.Stop(&s.timer)
}
