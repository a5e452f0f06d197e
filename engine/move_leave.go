package engine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/linkproto"
	"github.com/lacewing-mqtt/lacewing/engine/internal/queue"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// This file implements the old home's side of a session move: BeginMove, CommitMove and the forwarding stub. See
// design/MOVE.md.

// moveWait limits how long a move waits for the previous move, or for other nodes that make no progress.
const moveWait = 2 * time.Second

var errMove = errors.New("session cannot be moved at the moment")

var (
	errInputPending = fmt.Errorf("%w: the messages of its previous connection are still being processed", errMove)
	errReconnected  = fmt.Errorf("%w: its client has reconnected to its home node", errMove)
)

// willLendTime is how long the old home postpones a will after BeginMove has copied it to the new home, so that only
// one of them publishes it. It is longer than any move.
const willLendTime = time.Minute

// BeginMove is the first step of a move on the old home. It disconnects the client and returns the session without its
// deliveries. The session stays on this node until CommitMove, unless r.End discards it. Even then, it returns only
// when the client's messages and will have reached the other nodes. After an error, the caller may retry.
func (e *Engine) BeginMove(ctx context.Context, r MoveRequest) (MoveState, error) {
	if e.halted.Load() {
		return MoveState{}, errHalted
	}
	j := &offerJob{request: r}
	jobs := []*offerJob{j}
	e.moves.releaseAll(ctx, jobs)
	e.moves.offerAll(ctx, jobs)
	if j.err != nil || e.durable.store == nil {
		return j.state, j.err
	}
	if j.session == nil { // without replication, a clean start does not depend on this store
		e.durable.store.Want(e.durable.store.Staged())
		return j.state, e.homes.trails.awaitEnd(ctx, r.ClientID)
	}
	return j.state, e.await(ctx, e.moves.offeredTo(jobs))
}

// offeredTo returns the position that must be committed before the jobs are answered.
//
// Invariant: a crash cannot undo anything that an offer describes, or repeat a message of the client's trail. For a session that has
// been at rest, that needs no commit, however busy the other sessions are.
func (m *moves) offeredTo(jobs []*offerJob) (at Position) {
	e := m.e
	hasRestoredBacklog := e.links.mayHaveRestoredBacklog()
	for _, j := range jobs {
		s := j.session
		isSimple := s != nil && s.kind.has(isClient) && s.status().paged == 0 && e.homes.trails.get(s.clientID) == nil
		if !isSimple || hasRestoredBacklog || e.guest != nil {
			return e.durable.store.Staged()
		}
		s.view(func(v sessionView) { at = max(at, v.restsAt()) })
	}
	return max(at, Position(e.homes.trails.endedAt.Load()))
}

// offerJob is one session that another node has asked for. A single move is a batch of one job.
type offerJob struct {
	request  MoveRequest
	session  *Session // nil if there is none to offer
	occupant *Conn    // the connection that has to finish first, or nil
	state    MoveState
	err      error // the session cannot move at the moment

	// Set by startPaging if the queue is long.
	round   uint64
	pagedBy time.Time
}

// isPending reports whether j has a session that may still be offered.
func (j *offerJob) isPending() bool { return j.session != nil && j.err == nil }

// releaseAll disconnects the clients of all jobs before any is offered, so that they wait for the same backlog.
func (m *moves) releaseAll(ctx context.Context, jobs []*offerJob) {
	for _, j := range jobs {
		j.session, j.state, j.err = m.findRequested(ctx, j.request)
		if j.err == nil && !j.state.Rejected {
			j.occupant = m.e.sessions.occupant(j.request.ClientID, j.session)
		}
		if c := j.occupant; c != nil {
			c.Do(func(b *Batch) { c.beginTakeover(b, takenOver) })
		}
	}
	for _, j := range jobs {
		switch {
		case !j.occupant.awaitFinish(ctx):
			j.session, j.err = nil, errInputPending
		case j.session != nil && j.request.End:
			b := m.e.borrowBatch()
			m.e.drop(b, j.session, ReasonTakenOver)
			b.release()
			j.session = nil
		}
	}
}

// offerAll completes the answers of the jobs that releaseAll has prepared. Long queues come last, because they wait for the pager.
func (m *moves) offerAll(ctx context.Context, jobs []*offerJob) {
	m.e.links.awaitIntake(ctx, jobs)
	b := m.e.borrowBatch()
	for _, j := range jobs {
		if j.isPending() {
			j.session.queueCorrections(b)
		}
	}
	b.release()
	m.startPaging(ctx, jobs)
	size := 0
	for _, j := range slices.SortedStableFunc(slices.Values(jobs), func(a, b *offerJob) int { return cmp.Compare(a.round, b.round) }) {
		switch {
		case j.err != nil || j.state.Rejected:
		case j.session == nil:
			j.err = m.e.homes.trails.await(ctx, j.request.ClientID)
		case size > maxOfferBytes:
			j.err = errMove
		default:
			if j.err = m.prepareOffer(ctx, j, size == 0); j.err == nil {
				j.state, j.err = j.session.offer()
				size += j.state.size()
			}
		}
	}
}

// findRequested checks r. It returns the session that r asks for, or nil and the answer to r.
func (m *moves) findRequested(ctx context.Context, r MoveRequest) (_ *Session, st MoveState, err error) {
	if code := m.resolveArrival(ctx, r.ClientID); code != packet.Success {
		return nil, st, fmt.Errorf("%w: the outcome of its previous move is not known yet", errMove)
	}
	s := m.e.homed(r.ClientID)
	if s == nil {
		st.Moved = m.movedTo(r.ClientID)
		return nil, st, nil
	}
	if !s.status().fence.Before(r.Fence) {
		return nil, st, fmt.Errorf("%w: a newer claim owns it", errMove)
	}
	// Without replication, a member may run a release that names no claimant for a connecting client.
	if isBackground := r.Claimant == nil && !r.End && m.e.replicated.Load(); isBackground && s.conn.Load() != nil {
		return nil, st, errReconnected
	}
	if m.e.Rejects(r.ClientID, r.Claimant) {
		return nil, MoveState{Rejected: true}, nil
	}
	m.e.homes.trails.reportLost(r.ClientID)
	if g := m.e.guest; g != nil && r.End {
		g.keepHeldWill(s)
	}
	return s, st, nil
}

// prepareOffer waits until the offline session of j may move. Only the first offer of a batch waits for the budget, because the others
// might wait for the batch's own reservations.
func (m *moves) prepareOffer(ctx context.Context, j *offerJob, isFirst bool) error {
	e, s := m.e, j.session
	if s.kind.has(hasOffsets) && !e.links.areAllConnected() { // its new messages would be held back until that node returns
		return fmt.Errorf("%w: a stream moves only while all nodes are up", errMove)
	}
	if err := s.awaitUnblocked(ctx, j.request.To); err != nil {
		return err
	}
	if err := e.homes.trails.await(ctx, s.clientID); err != nil {
		return err
	}
	if err := m.awaitPaging(ctx, j); err != nil {
		return err
	}
	return m.reserve(ctx, j, isFirst)
}

// offer describes s for its new home. If s cannot move after all, its reservation ends.
func (s *Session) offer() (st MoveState, err error) {
	e := s.e
	defer func() {
		if !st.Found {
			e.moves.budget().release(s)
		}
	}()
	s.subMu.Lock()
	defer s.subMu.Unlock()
	s.update(nil, func(r recordEdit) {
		now := e.time()
		switch x := r.snapshot(now); {
		case r.hasEnded():
		case x == nil || s.conn.Load() != nil:
			err = errReconnected
		case r.status().willWaits:
			err = errWillWaits
		default:
			st = MoveState{
				Found: true, Username: x.Username, HasUsername: x.HasUsername, CleanStart: x.CleanStart, CreatedAt: x.CreatedAt, Zone: x.Zone,
				Expiry: x.Expiry, ExpireIn: x.expireIn, Seq: x.Seq, Will: x.Will, WillIn: x.willIn, Subscriptions: x.Subscriptions, Releases: x.Releases,
			}
			if at := s.blockedAt(); at != 0 {
				st.BlockedFor = s.packWait(max(now-at, waitUnit))
			}
			s.subState.set(subsChanged, false)
			if f := r.footprint(); e.guest == nil { // the queues of a lost node have no other place
				st.Size = f.Disk + f.Elsewhere
			}
			if x.Will != nil {
				r.lendWill(now + int64(willLendTime))
			}
			if s.stream != nil {
				s.stream.offered, s.stream.offeredAt = x.Username, now
			}
		}
	})
	return st, err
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
		if st := s.status(); st.moving == nil || st.moving.in == nil || !st.holdsBack && st.moving.in.hasCut(to) {
			return nil
		}
		if pause(ctx) != nil {
			return fmt.Errorf("%w: its previous move is still in progress", errMove)
		}
	}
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
	h, du := e.homes.registry(), &e.durable
	if len(rs) > MaxMoveBatch {
		return nil, errBatchSize
	}
	if h == nil || du.store == nil || e.halted.Load() {
		return nil, errMove
	}
	self := h.Self()
	nodes := e.moves.nodes(self)
	results := make([]MoveResult, len(rs))
	var stubs []*Session
	var departed []*MoveCommit
	var at Position
	if err := e.moves.lockForDepartures(ctx); err != nil {
		return nil, err
	}
	b := e.borrowBatch()
	for i := range rs {
		s, res, end := e.moves.decide(b, rs[i], self, nodes)
		results[i] = res
		if s != nil {
			stubs, departed, at = append(stubs, s), append(departed, &rs[i]), end
		}
	}
	b.cutDepartures(stubs)
	e.moves.unlockPublications()
	for _, s := range stubs {
		e.wheel.Stop(&s.timer)
		s.pruneStub(b)
		e.moves.releaseFromUnlinked(b, s)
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
func (m *moves) passCuts(b *Batch, stubs []*Session, peer string) {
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
			s.view(func(sessionView) { out.reportedDone |= out.bitOf(peer) })
		}
		m.noteCutPassed(b, s, out, out.bitOf(peer))
	}
}

// decide commits or refuses a move, or repeats the earlier answer for its token. The answer must never change: the
// new home discards its copy after a refusal, so a later departure would lose the session. If this call made the
// session a stub, left is that session and at is the store position to wait for. All publish locks are held.
func (m *moves) decide(b *Batch, r MoveCommit, self string, nodes []string) (left *Session, res MoveResult, at Position) {
	m.mu.Lock()
	s := m.stubs[r.Token]
	m.mu.Unlock()
	if s != nil {
		if mv := s.moving.Load(); mv != nil && mv.out != nil {
			s.view(func(sessionView) { res = MoveResult{Done: true, Except: mv.in.pendingCuts(r.Nodes)} })
		}
		return nil, res, 0
	}
	s, link := m.e.homed(r.ClientID), m.e.links.sessionOf(r.To)
	if s != nil && link != nil && len(r.Nodes) <= 64 && m.areSameNodes(nodes, r.Nodes) && !m.e.storeFails() &&
		!m.refused.has(r.Token) {
		defer m.budget().release(s)
		if res, at = s.depart(b, r, link, self); res.Done {
			return s, res, at
		}
	}
	m.refused.add(r.Token, b.now)
	return nil, res, 0
}

// areSameNodes reports whether two homes agree on the members. They may differ in a spare node, because a home that was created while
// its link to that node was broken has no link session for it.
func (m *moves) areSameNodes(own, theirs []string) bool {
	if slices.Equal(own, theirs) {
		return true
	}
	spare := m.findSpare()
	isSpare := func(node string) bool { return node == spare }
	return slices.Equal(slices.DeleteFunc(slices.Clone(own), isSpare), slices.DeleteFunc(slices.Clone(theirs), isSpare))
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
	out := &departure{nodes: r.Nodes, to: r.To, token: r.Token, link: link}
	out.self, _ = slices.BinarySearch(out.nodes, self)
	out.passed.Store(out.bit(""))
	next := &moving{out: out}
	plan := func(v sessionView) *moving {
		st := v.status()
		if !s.mayDepart(&st, r) {
			return nil
		}
		if res.Done = true; st.moving != nil {
			next.in = st.moving.in
			res.Except = next.in.pendingCuts(r.Nodes)
		}
		for _, n := range res.Except {
			out.deferredCuts |= out.bitOf(n)
		}
		return next
	}
	at = s.handOver(b, r.Fence, plan, func(link sessionEdit) {
		if next.sharesCut() { // see cutDepartures
			out.reportedDone = out.bit("")
			return
		}
		next.sendReports(link, s)
		b.sendControl(func(k *fanout) { appendControl(link, k, linkproto.Marker.Name(out.token)) })
	})
	return res, at
}

// mayDepart reports whether the locked session s with the status st can make the move r.
func (s *Session) mayDepart(st *sessionStatus, r MoveCommit) bool {
	if st.conn != nil || st.willWaits || !st.fence.Before(r.Fence) || s.stream != nil && !s.stream.isAsOffered() {
		return false
	}
	if s.subState.has(subsChanged) { // the new home's copy lacks the change
		return false
	}
	if st.paged > 0 && s.e.pager.budget.Load() == 0 { // paging is turned off, so no other node is given pages
		return false
	}
	// A node that has not opened its end of a new link would send its marker only to the new home, which would then wait
	// forever. A link that opens after this check finds the stub, and releases it.
	if s.e.links.hasHalfOpen() {
		return false
	}
	mv := st.moving
	return mv == nil || mv.out == nil && mv.in.committed.Load() && !st.holdsBack && mv.in.hasCut(r.To)
}

// transferKind returns how the new home continues the delivery p.
func transferKind(p *slot) linkproto.TransferKind {
	switch {
	case p.State == queue.WaitComp:
		return linkproto.Recorded
	case p.Flags&queue.Sent != 0 && !(p.State == queue.Queued && p.Group != nil && p.Matches(p.Group)):
		return linkproto.Sent
	}
	return linkproto.Queued
}

// forwardDelivery forwards one delivery of the locked stub s.
func (out *departure) forwardDelivery(link sessionEdit, s *Session, p *slot, kind linkproto.TransferKind) {
	b := link.b
	var k *fanout
	if p.Msg == nil {
		k = b.beginControl()
	} else {
		k = &b.fanout
		k.begin(b, &p.Msg.Message, !isUncounted(&p.Msg.Message))
		k.ref = p.Msg.Ref()
		k.stored = p.Seq != 0
	}
	out.forwardOn(link, s, k, transferOf(p, kind))
	if p.Msg == nil {
		qos2Packet{}.closePublication(b, k)
	}
	k.end()
}

// pruneStub removes the node-local and the replay subscriptions of a new or restored stub, because they receive nothing from other
// nodes. The stub stays in its share groups as the last choice, for the nodes that do not know the new home yet.
func (s *Session) pruneStub(b *Batch) {
	s.subMu.Lock()
	defer s.subMu.Unlock()
	for _, u := range s.subs.all() {
		if crosses(u.Filter) && u.reader == nil {
			if u.group != nil {
				s.e.router.markMoved(u)
			}
			continue
		}
		s.dropSub(u)
		s.endSub(b, u)
	}
}

// sendReports sends the reports that are due to the new home: NodeDone when the stub has forwarded everything
// from a node, and NodeReady when a node has made its cut for the previous move. The stub s is locked.
func (m *moving) sendReports(link sessionEdit, s *Session) {
	b, in, out := link.b, m.in, m.out
	send := func(kind linkproto.TransferKind, node string) {
		b.sendControl(func(k *fanout) { out.forwardOn(link, s, k, linkproto.Transfer{Kind: kind, Name: node}) })
	}
	for i, node := range out.nodes {
		bit, before := uint64(1)<<i, uint64(0)
		if in != nil {
			before = in.bitOf(node)
		}
		switch {
		case out.reportedDone&bit != 0:
		case out.passed.Load()&bit != 0 && (in == nil || in.drained.Load()&before == before && !in.hasHeldBack()):
			out.reportedDone |= bit
			send(linkproto.NodeDone, node)
		case out.deferredCuts&bit != 0 && (in == nil || in.direct.Load()&before == before):
			out.deferredCuts &^= bit
			send(linkproto.NodeReady, node)
		}
	}
}

// reportProgress calls sendReports if s, which q edits, is a stub.
func (s *Session) reportProgress(q sessionEdit) {
	if mv := s.moving.Load(); mv != nil && mv.out != nil && mv.out.link != nil && !q.hasEnded() {
		mv.out.link.edit(q.b, func(link sessionEdit) { mv.sendReports(link, s) })
	}
}

// noteCutPassed records that the marker of the node with that bit has reached the stub s, reports the progress, and
// ends the stub after the last marker. It is idempotent. With a zero bit it only does the last two steps.
func (m *moves) noteCutPassed(b *Batch, s *Session, out *departure, bit uint64) {
	finished := false
	s.update(b, func(r recordEdit) {
		if r.hasEnded() {
			return
		}
		out.passed.Store(out.passed.Load() | bit)
		s.reportProgress(r.sessionEdit) // staged before the session record, so a crash repeats the report instead of losing it
		finished = out.passed.Load() == out.all() && s.moving.Load().in == nil
		if !finished {
			r.save()
		}
	})
	if finished {
		m.endStub(b, s)
	}
}

// handleSessionEnded ends a stub because its session has ended on the new home.
func (m *moves) handleSessionEnded(b *Batch, token, peer string) {
	m.mu.Lock()
	s := m.stubs[token]
	m.mu.Unlock()
	if s == nil {
		return
	}
	if mv := s.moving.Load(); mv != nil && mv.out != nil && mv.out.to == peer {
		b.forgetMove(s)
		m.endStub(b, s)
	}
}

// endStub removes a stub from the router and the store.
func (m *moves) endStub(b *Batch, s *Session) {
	mv := s.moving.Load()
	m.mu.Lock()
	if mv != nil && mv.out != nil {
		m.removeStub(mv.out.token)
	}
	if mv != nil && mv.in != nil {
		delete(m.arriving, mv.in.token)
	}
	m.mu.Unlock()
	s.dropSubs()
	s.edit(b, func(q sessionEdit) {
		if !q.hasEnded() {
			q.dropHeldBack(func(*slot) bool { return true })
			q.end()
		}
	})
	m.e.wheel.Stop(&s.timer)
}

var errWillWaits = fmt.Errorf("%w: its will has not been published yet", errMove)
