package engine

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"slices"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/linkproto"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
)

// This file implements the new home's side of a session move, up to the commit. See design/MOVE.md.

// On the new home, sequence numbers jump ahead by the sum of these constants, so that forwarded deliveries sort before
// direct ones. moveSeqGap is a multiple of the number of packet identifiers. moveIDOffset shifts the identifiers by
// half of their range, so that the two kinds of deliveries rarely share one.
const (
	moveSeqGap   = 65535 << 16
	moveIDOffset = 32768
)

// fetch moves the client's session to this node, if it has one. It retries for a few seconds, because both nodes must
// agree on the cluster's members and learn of changes at different times.
func (m *moves) fetch(ctx context.Context, h Homes, a *claimRequest, cl Claim) packet.ReasonCode {
	const maxTriesAfterError, maxTries = 5, 12
	for try := 1; try <= maxTries; try++ {
		code, again := m.tryFetch(ctx, h, a, cl, try == maxTriesAfterError)
		if !again || code != packet.Success && try >= maxTriesAfterError { // in these attempts the old home has already waited
			return code
		}
		select {
		case <-time.After(time.Duration(try) * 50 * time.Millisecond):
		case <-ctx.Done():
			return packet.ServerUnavailable
		}
	}
	m.e.log.Info("client refused: its home node keeps refusing the session move, probably because the nodes disagree on the cluster members", "clientid", a.clientID, "id", cl.Holder)
	return packet.ServerUnavailable
}

// tryFetch makes one attempt to move the session. again reports whether another attempt may succeed. alone keeps the move
// out of a batch, so that the old home can wait longer for it.
func (m *moves) tryFetch(ctx context.Context, h Homes, a *claimRequest, cl Claim, alone bool) (code packet.ReasonCode, again bool) {
	// When a node is lost, all its clients reconnect at once. Without replication they have nothing to fetch.
	if _, ok := h.(BatchHomes); ok && !alone && m.e.replicated.Load() && !a.adopt && cl.Holder != h.Self() {
		if j := m.fetchWithOthers(ctx, h, a, cl); !j.single {
			return j.code, j.again
		}
	}
	node, st, code, err := m.beginAtHome(ctx, h, a, cl)
	if code != packet.Success {
		return code, false
	}
	j := &fetchJob{request: a, claim: cl, state: st}
	if err != nil {
		m.fail([]*fetchJob{j}, node, err)
		return j.code, errors.Is(err, errMove)
	}
	m.complete(ctx, h, node, []*fetchJob{j})
	return j.code, j.again
}

// fail sets the outcome of moves from node that have failed because of err. jobs is not empty.
func (m *moves) fail(jobs []*fetchJob, node string, err error) {
	e := m.e
	for _, j := range jobs {
		j.code = packet.ServerUnavailable
	}
	if !e.replicated.Load() && len(jobs) == 1 {
		e.log.Info("client refused: cannot move its session from its home node", "clientid", jobs[0].request.clientID, "id", node, "err", err)
	} else if suppressed, ok := mayLog(&m.failedLog, e.time()); ok {
		e.log.Info("cannot move sessions from their home node", "sessions", len(jobs), "id", node, "err", err, loglimit.Key, suppressed)
	}
}

// complete copies and commits the sessions that node has offered, and sets the outcomes of jobs. A batch of one
// uses the token and the call that every release understands. A larger one must come from BeginMoves.
func (m *moves) complete(ctx context.Context, h Homes, node string, jobs []*fetchJob) {
	self := h.Self()
	jobs = slices.DeleteFunc(slices.Clone(jobs), func(j *fetchJob) bool { return !m.acceptOffer(j, self) })
	if len(jobs) == 0 {
		return
	}
	nodes := m.nodes(self)
	if !slices.Contains(nodes, node) || len(nodes) > 64 {
		m.fail(jobs, node, errors.New("this node has no link to the home node, or the cluster has more than 64 nodes"))
		return
	}
	var random [12]byte
	rand.Read(random[:]) // never fails
	name := hex.EncodeToString(random[:])
	var version uint64
	b := m.e.borrowBatch()
	for i, j := range jobs {
		in := &arrival{from: node, token: name, fence: j.claim.Fence}
		if len(jobs) > 1 {
			in.token = linkproto.BatchToken(name, i)
		}
		in.nodes = nodes
		in.self, _ = slices.BinarySearch(nodes, self)
		j.session, j.code = m.installArrival(b, j.request, in, &j.state)
		if j.session != nil {
			defer in.resolving.Store(false)
			j.token, version = in.token, in.version
		}
	}
	b.release()
	var commits []MoveCommit
	for _, j := range jobs {
		switch id, f := j.request.clientID, j.claim.Fence; {
		case j.session == nil:
		case isClaimValid(h, id, f): // checked after install, so a registry that loses the claim later sees the arrival
			commits = append(commits, MoveCommit{ClientID: id, Fence: f, To: self, Token: j.token, Nodes: nodes})
		default:
			m.abandon(j.session)
			j.session, j.code = nil, packet.ServerUnavailable
		}
	}
	jobs = slices.DeleteFunc(jobs, func(j *fetchJob) bool { return j.session == nil })
	if len(jobs) == 0 {
		return
	}
	at := m.e.durable.store.Staged()
	err := m.awaitRoutes(ctx, node, version)
	if err == nil { // the session must survive a crash here before the old home gives it up
		err = m.e.await(ctx, at)
	}
	if err != nil {
		for _, j := range jobs {
			m.abandon(j.session)
		}
		m.fail(jobs, node, err)
		return
	}
	results, err := callCommit(ctx, h, node, commits)
	if err != nil { // the outcome is unknown, so the arrivals stay until resolve finds out
		m.fail(jobs, node, err)
		return
	}
	var moved []confirmedArrival
	for i, j := range jobs {
		if results[i].Done {
			moved = append(moved, confirmedArrival{j.session, results[i].Except})
			continue
		}
		m.abandon(j.session)
		j.again = true // retry even if the session is gone: an earlier move may have taken it to another node
	}
	m.commitArrivals(node, moved)
}

// acceptOffer reports whether the session of j is to be copied. Otherwise it sets the outcome of j.
func (m *moves) acceptOffer(j *fetchJob, self string) bool {
	a, st := j.request, &j.state
	if st.Rejected {
		j.code = packet.NotAuthorized
		return false
	}
	if st.Moved == self { // the session is already here, and the registry is out of date
		return false
	}
	if !a.adopt || st.Found {
		m.e.Discard(a.clientID, j.claim.Held)
	}
	return st.Found && m.e.homed(a.clientID) == nil
}

// callCommit calls CommitMove or CommitMoves on node.
func callCommit(ctx context.Context, h Homes, node string, commits []MoveCommit) ([]MoveResult, error) {
	if len(commits) == 1 {
		res, err := h.CommitMove(ctx, node, commits[0])
		return []MoveResult{res}, err
	}
	results, err := h.(BatchHomes).CommitMoves(ctx, node, commits)
	if err == nil && len(results) != len(commits) {
		err = errAnswerCount
	}
	return results, err
}

// moveRequest returns the request for the session of a, which the node self has claimed with the fence f.
func (a *claimRequest) moveRequest(f Fence, self string) MoveRequest {
	return MoveRequest{ClientID: a.clientID, Fence: f, To: self, End: a.clean, Claimant: a.who}
}

// errTooManyHops ends the search along a chain of stubs. Unlike errMove, it is not retried.
var errTooManyHops = errors.New("session not found after following 8 moves")

// beginAtHome calls BeginMove on the client's home node and returns that node and its answer. The registry may be
// out of date, so it follows stubs, and asks all other nodes as a last resort. A code other than Success refuses the
// client.
func (m *moves) beginAtHome(ctx context.Context, h Homes, a *claimRequest, cl Claim) (node string, st MoveState, code packet.ReasonCode, err error) {
	self := h.Self()
	node = cl.Holder
	r := a.moveRequest(cl.Fence, self)
	if node != self {
		st, err = h.BeginMove(ctx, node, r)
	}
	asked := []string{self, node}
	for hops := 0; err == nil && !a.adopt; hops++ {
		if st.Moved == self && m.e.homed(a.clientID) == nil {
			st.Moved = m.movedTo(a.clientID) // the session has since left this node too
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
	if err == nil && !st.Found && !st.Rejected && st.Moved == "" && a.mustSearch(cl) {
		var silent string
		if node, silent, st = m.searchHome(ctx, h, r, asked); silent != "" && !a.clean {
			code = m.e.homes.waitForHome(a.clientID, silent, true)
		}
	}
	return node, st, code, err
}

// mustSearch reports whether all nodes are asked if the holder offers no session. That is the usual answer to a clean start, which
// therefore searches only if the registry has merely presumed the holder.
func (a *claimRequest) mustSearch(cl Claim) bool {
	return !a.adopt && (!a.clean || cl.Held.IsPresumed())
}

// searchHome calls BeginMove on all nodes that were not asked yet. It is needed when the node that the registry names
// has no session: the session has either ended, or it has moved and the nodes that should have reported this have
// crashed. If no node has the session, silent is a node that did not answer, or "".
func (m *moves) searchHome(ctx context.Context, h Homes, r MoveRequest, asked []string) (node, silent string, st MoveState) {
	for _, node := range m.nodes(h.Self()) {
		if slices.Contains(asked, node) || node == m.findSpare() {
			continue
		}
		st, err := h.BeginMove(ctx, node, r)
		if err != nil {
			silent = node
		} else if st.Found || st.Rejected {
			m.e.log.Info("session found on a different node than the registry reported", "clientid", r.ClientID, "id", node)
			return node, "", st
		}
	}
	return "", silent, MoveState{}
}

// installArrival creates and stages the uncommitted copy of a session with the arrival in. The copy has its subscriptions, but
// accepts a node's messages only after that node's cut. The caller must clear in.resolving.
func (m *moves) installArrival(b *Batch, a *claimRequest, in *arrival, st *MoveState) (*Session, packet.ReasonCode) {
	e := m.e
	kind := kindOf(a.clientID)
	in.base, in.lastForwardedSeq, in.ofStream = st.Seq+moveSeqGap+moveIDOffset, st.Seq, kind.has(hasOffsets)
	in.resolving.Store(true)
	in.size = st.Size
	if a.adopt && st.Size > smallSession {
		fits, release := e.space.adoptions.reserve(e, a.clientID, st.Size)
		defer release()
		if !fits {
			return nil, packet.QuotaExceeded
		}
	}
	x := &sessionSeed{zone: a.zone, arrival: in,
		ClientID: a.clientID, CreatedAt: st.CreatedAt, Username: st.Username, HasUsername: st.HasUsername, CleanStart: st.CleanStart,
		Zone: st.Zone, Expiry: st.Expiry, Seq: in.base, Will: st.Will, Subscriptions: st.Subscriptions, Releases: st.Releases,
	}
	if x.zone == nil || st.Zone == importedZone {
		x.zone = e.storedZone(st.Zone)
	}
	if st.Expiry != packet.SessionNeverExpires || st.ExpireIn > 0 { // an imported session has a deadline but no interval
		x.expireAt = b.now + cmp.Or(max(st.ExpireIn, 0), int64(st.Expiry)*int64(time.Second))
	}
	if st.Will != nil {
		x.willAt = b.now + st.WillIn
	}
	if st.BlockedFor > 0 {
		x.BlockedAt = e.blockedAtOf(st.BlockedFor, b.now)
	}
	e.space.noteAdopted(e.links.sessionOf(in.from), int64(st.size()))
	s, err := e.install(b, x, func() error {
		if store := e.durable.store; store == nil || store.Err() != nil || e.closing.Load() || e.memoryPressure() == MemoryCritical ||
			kind.has(isClient) && e.sessions.isAtLimit() {
			return ErrQuota
		}
		return nil
	})
	if err != nil {
		b.counts[SessionsRefused]++
		if errors.Is(err, ErrExists) || e.closing.Load() || e.durable.lacksQuorum() { // no limit was reached, and a retry can succeed
			return nil, packet.ServerUnavailable
		}
		return nil, packet.QuotaExceeded
	}
	in.version = e.links.routeVersion()
	m.addArrival(in.token, s)
	return s, packet.Success
}

// awaitRoutes waits until the old home has acknowledged the given route version, because its departure is its cut. Third nodes send
// through the stub until they have the routes too. It gives up when the old home has acknowledged nothing for moveWait.
func (m *moves) awaitRoutes(ctx context.Context, oldHome string, version uint64) error {
	answers, since := uint64(0), time.Now()
	for {
		if c := connOfPeer(m.e.links.connected(), oldHome); c != nil {
			routes := c.link.routes.Status()
			if routes.Has(version) {
				return nil
			}
			if routes.Answered != answers {
				answers, since = routes.Answered, time.Now()
			}
		}
		if time.Since(since) >= moveWait || pause(ctx) != nil {
			return errors.New("the home node did not acknowledge the session's routes in time")
		}
	}
}

// confirmedArrival is a session whose move the old home has confirmed. except lists the nodes that still owe their cut
// of the previous move.
type confirmedArrival struct {
	s      *Session
	except []string
}

// commitArrivals makes the sessions that have come from the node from their clients' sessions, and makes this node's cut.
// The caller has set arrival.resolving for each.
func (m *moves) commitArrivals(from string, list []confirmedArrival) {
	e := m.e
	if len(list) == 0 {
		return
	}
	old := e.links.sessionOf(from)
	arrivals, tokens := make([]*arrival, len(list)), make([]string, len(list))
	b := e.borrowBatch()
	defer b.release()
	m.lockPublications()
	for i, x := range list {
		s := x.s
		in := s.moving.Load().in
		arrivals[i], tokens[i] = in, in.token
		bits := uint64(0)
		for _, n := range x.except {
			bits |= in.bitOf(n)
		}
		s.update(b, func(r recordEdit) {
			in.deferredCuts.Store(bits &^ in.ready)
			in.direct.Store(in.direct.Load() | in.bit(""))
			in.lastForwarded = b.now
			in.committed.Store(true)
			r.setFence(in.fence)
			r.save()
		})
	}
	for _, tokens := range linkproto.JoinTokens(tokens) {
		b.sendMarker(tokens, old)
	}
	m.unlockPublications()
	m.e.links.requestCutsFor(b, arrivals)
	if len(list) == 1 {
		e.log.Info("session moved to this node", "clientid", list[0].s.clientID, "id", from)
	} else {
		e.log.Info("sessions moved to this node", "sessions", len(list), "id", from)
	}
}

// resolveArrival determines the outcome of the client's uncommitted arrival, if it has one. Such an arrival remains
// after a crash or a lost reply. It returns ServerUnavailable if the outcome is still unknown.
func (m *moves) resolveArrival(ctx context.Context, clientID string) packet.ReasonCode {
	s := m.e.homed(clientID)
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
	if !m.resolve(ctx, s) {
		return packet.ServerUnavailable
	}
	return packet.Success
}

// resolve repeats CommitMove for the uncommitted session s, and commits or abandons s according to the answer. It
// reports whether the outcome is now known. The caller has set arrival.resolving.
func (m *moves) resolve(ctx context.Context, s *Session) bool {
	h, mv := m.e.homes.registry(), s.moving.Load()
	if mv == nil || mv.in == nil || mv.in.committed.Load() {
		return true
	}
	if h == nil || s.status().dead { // for a dead copy, CommitMove would hand the session over to nobody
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
	case err != nil && m.e.links.sessionOf(in.from) == nil: // the old home has left the cluster and will never answer
		m.abandon(s)
	case err != nil:
		return false
	case res.Done:
		m.commitArrivals(in.from, []confirmedArrival{{s, res.Except}})
		s.settle(h, in.fence)
	default:
		m.abandon(s)
	}
	return true
}

// resolveAll calls resolve for each uncommitted arrival that no other goroutine is working on.
func (m *moves) resolveAll(list []*Session) {
	for _, s := range list {
		mv := s.moving.Load()
		if mv == nil || mv.in == nil || mv.in.committed.Load() || !mv.in.resolving.CompareAndSwap(false, true) {
			continue
		}
		ctx, cancel := context.WithTimeout(m.e.ctx, claimTimeout)
		m.resolve(ctx, s)
		cancel()
		mv.in.resolving.Store(false)
	}
}

// abandon removes the uncommitted copy of a session whose move has failed. It publishes no will and calls no hooks.
func (m *moves) abandon(s *Session) {
	e := m.e
	b := e.borrowBatch()
	defer b.release()
	if !e.sessions.killIf(b, s, isOffline) {
		return
	}
	e.wheel.Stop(&s.timer)
	s.closeSubs(func(*sub) bool { return true })
	if mv := s.moving.Load(); mv != nil && mv.in != nil {
		m.removeArrival(mv.in.token)
	}
	s.empty(b, false)          // the old home also got every message, except those of share groups
	s.edit(b, sessionEdit.end) // last, so that after a crash each redispatched message is in at least one session
}

// forgetMove tells the old home to end its stub, if s has ended before its arrival was complete.
func (b *Batch) forgetMove(s *Session) {
	mv := s.moving.Load()
	if mv == nil || mv.in == nil {
		return
	}
	b.e.moves.removeArrival(mv.in.token)
	if l := b.e.links.sessionOf(mv.in.from); l != nil {
		b.sendEnded(l, mv.in.token)
	}
}
