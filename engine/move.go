package engine

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/linkproto"
	"github.com/lacewing-mqtt/lacewing/engine/internal/queue"
	"github.com/lacewing-mqtt/lacewing/engine/internal/routesync"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
)

// A persistent session moves to the node that its client connects to, without losing, repeating or reordering messages.
// design/MOVE.md describes the protocol, its terms and the recovery from crashes; read it before you change these files.
//
// This file has the state of both ends, with the cut and the recovery after a restart. move_fetch.go and move_arrive.go implement
// the new home, and move_leave.go the old home.

// moves holds the engine's state for session moves.
//
// mu is a leaf lock that guards the indexes of arrivals and stubs, and the queues of connecting clients. Each stub is in both stubs
// and stubsOf. The state of one move belongs to its session. The publish locks are taken before the locks of share groups and
// sessions, and a step that holds all of them falls between two publications.
type moves struct {
	e           *Engine
	on          atomic.Bool   // QoS 1 and 2 messages are routed under a publish lock
	broadcasts  publishLock   // a broadcast holds it in place of one of the locks
	locks       []publishLock // one for each counter shard; see Engine.makeShards
	cutsPending atomic.Bool   // requestCuts may have work to do
	resolving   atomic.Bool   // resolveAll is in progress
	resolvedAt  int64         // when resolveAll last started; used by Advance only
	refused     refusedMoves  // guarded by all publish locks together
	stubPasses  stubPasses
	failedLog   loglimit.Limiter
	stalledLog  loglimit.Limiter
	shared      sharedMessages
	ownBudget   moveBudget // see budget

	mu            sync.Mutex
	arriving      map[string]*Session    // sessions with an arrival, by move token
	stubs         map[string]*Session    // forwarding stubs, by move token
	stubsOf       map[string][]*Session  // forwarding stubs, by client ID
	fetching      map[string]*fetchQueue // by node: connecting clients that wait for a batch
	lastForwarded map[string]int64       // by node: when its last transfer for any session arrived
}

// noteForwarded records that a transfer has arrived from node.
func (m *moves) noteForwarded(node string, now int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.lastForwarded == nil {
		m.lastForwarded = map[string]int64{}
	}
	m.lastForwarded[node] = now
}

// addArrival registers a session that is moving here.
func (m *moves) addArrival(token string, s *Session) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.arriving == nil {
		m.arriving = map[string]*Session{}
	}
	m.arriving[token] = s
}

func (m *moves) removeArrival(token string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.arriving, token)
}

// addStub registers the forwarding stub of a session that has moved away.
func (m *moves) addStub(token string, s *Session) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.stubs == nil {
		m.stubs, m.stubsOf = map[string]*Session{}, map[string][]*Session{}
	}
	m.stubs[token] = s
	m.stubsOf[s.clientID] = append(m.stubsOf[s.clientID], s)
}

// removeStub unregisters a stub. m.mu is held.
func (m *moves) removeStub(token string) {
	s := m.stubs[token]
	if s == nil {
		return
	}
	delete(m.stubs, token)
	rest := slices.DeleteFunc(m.stubsOf[s.clientID], func(o *Session) bool { return o == s })
	m.stubsOf[s.clientID] = rest
	if len(rest) == 0 {
		delete(m.stubsOf, s.clientID)
	}
}

// publishLock is held for reading while a QoS 1 or 2 message is routed. The padding gives it its own cache line.
type publishLock struct {
	sync.RWMutex
	_ cacheLinePad
}

// lockPublications waits for the QoS 1 and 2 messages that are being routed, and blocks new ones until
// unlockPublications.
func (m *moves) lockPublications() {
	m.broadcasts.Lock() // first, so that the event loops continue during that wait
	for i := range m.locks {
		m.locks[i].Lock()
	}
}

func (m *moves) unlockPublications() {
	for i := range m.locks {
		m.locks[i].Unlock()
	}
	m.broadcasts.Unlock()
}

// awaitPublications waits for the messages that are being routed, and for the steps of moves that are in progress.
func (m *moves) awaitPublications() {
	m.lockPublications()
	m.unlockPublications()
}

// moving is the move state of a session: an arrival, a departure, or both in a chained move. It is replaced as a whole,
// with sessions.mu and Session.mu held.
type moving struct {
	in  *arrival
	out *departure
}

// nodeSet lists the nodes that take part in a move. A subset is a bit mask, in which bit i stands for nodes[i].
type nodeSet struct {
	nodes []string // node IDs, sorted, at most 64
	self  int      // index of this node
}

// bit returns the bit of a peer, or of this node if peer is empty. It returns 0 for a node that is not in the set.
func (o *nodeSet) bit(peer string) uint64 {
	i := o.self
	if peer != "" {
		var ok bool
		if i, ok = slices.BinarySearch(o.nodes, peer); !ok {
			return 0
		}
	}
	return 1 << i
}

func (o *nodeSet) all() uint64 { return 1<<len(o.nodes) - 1 }

// arrival is the state of a move on the new home.
type arrival struct {
	size int64 // see MoveState.Size; immutable
	nodeSet
	from         string        // node ID of the old home
	token        string        // identifies the move
	fence        Fence         // of the claim that started the move
	base         uint64        // direct deliveries have greater sequence numbers, forwarded ones do not
	version      uint64        // the route version that includes the session's subscriptions
	restored     bool          // the arrival was loaded from the store
	ofStream     bool          // the session is a stream
	committed    atomic.Bool   // the old home has confirmed the move
	changed      atomic.Bool   // the subscriptions may differ from the stub's; see move_arrive.go
	direct       atomic.Uint64 // nodes whose marker has arrived; changed with Session.mu held
	drained      atomic.Uint64 // nodes for which NodeDone has arrived; changed with Session.mu held
	deferredCuts atomic.Uint64 // nodes that still owe their cut of the previous move; changed with Session.mu held

	// Guarded by Session.mu.
	ready            uint64      // nodes for which NodeReady or NodeDone has arrived
	lastForwarded    int64       // when the last transfer arrived; 0 after a restart
	lastForwardedSeq uint64      // highest sequence number of a forwarded delivery
	heldBack         queue.Queue // direct deliveries that wait for the forwarded ones
	open             uint64      // deliveries up to this number were not held back, so a restart must not hold them back
	orderAbandoned   bool        // the old home is down or silent, so nothing is held back any more

	resolving atomic.Bool // a goroutine is driving this move or asking for its outcome

	cutsRequested uint64 // nodes that were asked for their cut; guarded by links.sending
	downSince     int64  // since when the link to the old home is down, or 0; used by Advance only
}

// blocked reports whether direct deliveries must wait, because some node has switched to the direct path while its
// earlier messages may still be on the forwarded path. Session.mu is held.
//
// The offsets of a stream must ascend, and direct deliveries have the higher numbers. They therefore wait for all nodes.
func (a *arrival) blocked() bool {
	if a.ofStream {
		return a.drained.Load() != a.all()
	}
	return !a.orderAbandoned && a.direct.Load()&^a.drained.Load() != 0
}

// lastOldSeq returns the last sequence number that the old home reported in BeginMove.
func (a *arrival) lastOldSeq() uint64 { return a.base - moveSeqGap - moveIDOffset }

// isUncommitted reports whether s is arriving and the old home has not confirmed the move. The old home may then still
// own the session.
func (s *Session) isUncommitted() bool {
	mv := s.moving.Load()
	return mv != nil && mv.in != nil && !mv.in.committed.Load()
}

// isStub reports whether s has moved to another node, and only forwards messages there.
func (s *Session) isStub() bool {
	mv := s.moving.Load()
	return mv != nil && mv.out != nil
}

// isStub reports whether the session has become a stub. Its fence is then the new home's, and must not be reported as this node's.
func (st *sessionStatus) isStub() bool { return st.moving != nil && st.moving.out != nil }

// newHome returns the ID of the node that the forwarding stub s forwards to.
func (s *Session) newHome() string { return s.moving.Load().out.to }

// awaitMove waits until s is no longer moving, but at most for moveWait.
func (s *Session) awaitMove(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, moveWait)
	defer cancel()
	pollUntil(ctx, func() bool { return s.moving.Load() == nil })
}

// complete reports whether the move is committed and every node has switched to the direct path and been drained.
func (a *arrival) complete() bool {
	return a.committed.Load() && a.direct.Load() == a.all() && a.drained.Load() == a.all()
}

// departure is the state of a move on the old home. A session with a departure is a forwarding stub: it is not in the
// session table, and it forwards the messages that it receives to the new home.
type departure struct {
	nodeSet
	to        string
	token     string
	oldNumber uint64        // the session's number in the store before it became a stub
	passed    atomic.Uint64 // nodes whose marker has arrived; changed with Session.mu held
	link      *Session      // link session of the new home

	// Progress reports to the new home. Guarded by Session.mu.
	reportedDone uint64 // nodes for which NodeDone was sent
	deferredCuts uint64 // nodes for which NodeReady is still to be sent
}

// accepts reports whether the session takes a message that was published on peer, or on this node if peer is empty. An
// arrival takes it only after that node's marker, and a stub only before, so exactly one of them does.
func (m *moving) accepts(peer string) bool {
	if in := m.in; in != nil {
		if bit := in.bit(peer); bit != 0 && in.direct.Load()&bit == 0 {
			return false
		}
	}
	if out := m.out; out != nil {
		bit := out.bit(peer)
		return bit != 0 && out.passed.Load()&bit == 0
	}
	return true
}

// bitOf is like bit, but returns 0 for an empty node ID.
func (o *nodeSet) bitOf(node string) uint64 {
	if node == "" {
		return 0
	}
	return o.bit(node)
}

// cut makes this node's cut for a move. from is the node ID of the old home, and to is the link session of the new
// home.
func (m *moves) cut(b *Batch, from string, to *Session, token string) {
	old := m.e.links.sessionOf(from)
	m.lockPublications()
	b.sendMarker(token, old, to)
	m.unlockPublications()
}

// handleCutRequest handles a cut request, which arrives as a filter in an UNSUBSCRIBE on a link. handled is false if
// name is not a cut request.
func (c *Conn) handleCutRequest(b *Batch, name string) (code packet.ReasonCode, handled bool) {
	from, token, is, ok := linkproto.ParseCutRequest(name)
	if !is {
		return 0, false
	}
	if !ok {
		return packet.TopicFilterInvalid, true
	}
	if b.e.storeFails() {
		return packet.QuotaExceeded, true
	}
	b.e.moves.cut(b, from, c.session, token)
	return packet.Success, true
}

// requestCuts sends the outstanding cut requests of all committed arrivals.
func (m *moves) requestCuts(b *Batch) {
	if !m.cutsPending.Swap(false) {
		return
	}
	m.mu.Lock()
	list := make([]*arrival, 0, len(m.arriving))
	for _, s := range m.arriving {
		if mv := s.moving.Load(); mv != nil && mv.in != nil && mv.in.committed.Load() {
			list = append(list, mv.in)
		}
	}
	m.mu.Unlock()
	m.e.links.requestCutsFor(b, list)
}

// requestCutsFor sends the outstanding cut requests of the given committed arrivals. A node is asked only after it has
// acknowledged the session's routes, because it could not send direct messages otherwise.
func (l *links) requestCutsFor(b *Batch, list []*arrival) {
	m := &l.e.moves
	if l.routes.IsPending() {
		l.sendRoutes(b)
	}
	l.sending.Lock()
	defer l.sending.Unlock()
	if l.routes.HasUnsent() { // route changes have to be sent first
		m.cutsPending.Store(true)
		return
	}
	for _, c := range l.connected() {
		routes := c.link.routes.Status()
		if !routes.Up || !c.link.routes.HasBegun() {
			continue
		}
		tokens := map[string][]string{} // by old home
		for _, a := range list {
			bit := a.bitOf(c.link.peer)
			if bit == 0 || c.link.peer == a.from || (a.direct.Load()|a.deferredCuts.Load()|a.cutsRequested)&bit != 0 {
				continue
			}
			if routes.Known < a.version {
				m.cutsPending.Store(true)
				continue
			}
			a.cutsRequested |= bit
			tokens[a.from] = append(tokens[a.from], a.token)
		}
		var names []string
		for from, tokens := range tokens {
			for _, list := range linkproto.JoinTokens(tokens) {
				names = append(names, linkproto.CutRequest(from, list))
			}
		}
		c.sendRequest(b, names, routesync.Request{})
	}
}

// resetCutRequests makes requestCuts ask peer again, because requests may have been lost with its connection.
func (m *moves) resetCutRequests(peer string) {
	var pending bool
	m.e.links.betweenRequests(func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		for _, s := range m.arriving {
			if mv := s.moving.Load(); mv != nil && mv.in != nil {
				mv.in.cutsRequested &^= mv.in.bitOf(peer)
			}
		}
		pending = len(m.arriving) > 0
	})
	if pending {
		m.cutsPending.Store(true)
	}
}

// betweenRequests calls f while no request is being sent on any link.
func (l *links) betweenRequests(f func()) {
	l.sending.Lock()
	defer l.sending.Unlock()
	f()
}

// minOldHomeWait is the minimum time for which held-back deliveries wait for an old home that is down. After that they
// are released, and messages that are forwarded later arrive out of order. SetWaitHome can extend it.
const minOldHomeWait = int64(10 * time.Second)

// silentHomeWait is added to that time if the old home is up but forwards nothing. In a chained move, it may itself be
// waiting for an earlier home that is down.
const silentHomeWait = int64(10 * time.Second)

// busyHomeWait is the most that is added again while the old home forwards for other sessions. They share one link, so
// this session's transfers may be queued behind theirs.
const busyHomeWait = int64(5 * time.Minute)

// overdue reports whether to stop waiting for the old home. lastForwarded is when its last transfer for any session
// arrived. Session.mu is held.
func (a *arrival) overdue(now, timeout, lastForwarded int64) bool {
	lastActive := min(max(a.lastForwarded, lastForwarded), a.lastForwarded+busyHomeWait)
	return a.downSince != 0 && now-a.downSince >= timeout || now-lastActive >= timeout+silentHomeWait
}

// tick does the periodic work of arrivals: it stops waiting for overdue old homes, sends cut requests, and retries
// uncommitted moves once per second. e.stepping is held.
//
// An arrival gives up the order of its messages only if nobody is certain to forward the rest. With replication, and for a stream,
// it keeps waiting.
func (m *moves) tick(now int64) {
	e := m.e
	m.sweepShared(now)
	m.ownBudget.tick(now)
	list := m.arrivals()
	if spare := m.findSpare(); spare != "" {
		m.skipCuts(spare, list)
	}
	if len(list) == 0 {
		return
	}
	up := map[string]bool{}
	for _, c := range e.links.connected() {
		up[c.link.peer] = true
	}
	// The loop locks sessions, which is not allowed under m.mu, so it works on a copy.
	m.mu.Lock()
	lastForwarded := maps.Clone(m.lastForwarded)
	m.mu.Unlock()
	b := e.borrowBatch()
	defer b.release()
	uncommitted, abandoned, stalled := false, 0, 0
	timeout := max(minOldHomeWait, e.homes.wait.Load())
	for _, s := range list {
		mv := s.moving.Load()
		if mv == nil || mv.in == nil { // the move has ended since the list was made
			continue
		}
		uncommitted = uncommitted || !mv.in.committed.Load()
		if up[mv.in.from] {
			mv.in.downSince = 0
		} else if mv.in.downSince == 0 {
			mv.in.downSince = now
		}
		s.update(b, func(r recordEdit) {
			switch {
			case !mv.in.blocked() || mv.in.lastForwarded == 0: // only the time for which it is blocked counts, and none before a restart
				mv.in.lastForwarded = now
			case e.replicated.Load() || mv.in.ofStream: // the old home or its guest will forward the rest, so the wait has no limit
				if now-mv.in.lastForwarded >= backlogGrace {
					stalled++
				}
			case mv.in.overdue(now, timeout, lastForwarded[mv.in.from]):
				mv.in.orderAbandoned = true
				abandoned++
				r.save() // before the release, so that a restart does not hold back what the client may have received
				r.releaseHeldBack()
				s.reportProgress(r.sessionEdit)
			}
		})
	}
	if abandoned > 0 {
		e.losses.abandonOrder()
		e.log.Warn("stopped waiting for the previous home node of moved sessions: its remaining messages will arrive out of order", "sessions", abandoned)
	}
	if stalled > 0 {
		if suppressed, ok := mayLog(&m.stalledLog, now); ok {
			e.log.Warn("messages for moved sessions are held back: earlier messages have not arrived through the previous home node",
				"sessions", stalled, loglimit.Key, suppressed)
		}
	}
	m.requestCuts(b)
	// Resolving calls other nodes, so it runs on a goroutine of its own, and only one at a time.
	isRetryDue := uncommitted && e.homes.registry() != nil && now-m.resolvedAt >= int64(time.Second)
	if isRetryDue && m.resolving.CompareAndSwap(false, true) {
		m.resolvedAt = now
		if !e.workers.start(func() { defer m.resolving.Store(false); m.resolveAll(list) }) {
			m.resolving.Store(false)
		}
	}
}

// findSpare returns the node whose cut no move needs, or "". A guest has no view of the cluster, and goes by that of its host.
func (m *moves) findSpare() string {
	if g := m.e.guest; g != nil {
		return g.host.links.routes.Spare()
	}
	return m.e.links.routes.Spare()
}

// skipCuts completes the moves without the cut of a spare node, which has no messages. Its links may be slow or broken for any time.
// An arrival waits until its stub has skipped the cut, because nothing else would end that stub.
func (m *moves) skipCuts(spare string, arrivals []*Session) {
	b := m.e.borrowBatch()
	defer b.release()
	for _, s := range m.allStubs() {
		if mv := s.moving.Load(); mv != nil && mv.out != nil && mv.out.bitOf(spare)&^mv.out.passed.Load() != 0 {
			m.noteCutPassed(b, s, mv.out, mv.out.bitOf(spare))
		}
	}
	for _, s := range arrivals {
		if mv := s.moving.Load(); mv != nil && mv.in != nil && mv.in.bitOf(spare)&mv.in.drained.Load()&^mv.in.direct.Load() != 0 {
			m.noteDirect(b, s, mv.in.token, spare)
		}
	}
}

// nodeGone stops all moves from waiting for peer, which has left the cluster.
func (m *moves) nodeGone(b *Batch, peer string) {
	m.e.pager.nodeGone(peer)
	m.releaseArrivals(b, peer, m.arrivals())
	m.releaseStubs(b, peer)
}

// linkRestarted continues the moves after the link to peer has lost its queues. Unlike nodeGone, it still has a third
// node make its cut. The old home's link to that node may be intact, in which case its stub waits for the marker and
// forwards until then.
func (m *moves) linkRestarted(b *Batch, peer string) {
	m.releaseArrivals(b, peer, slices.DeleteFunc(m.arrivals(), func(s *Session) bool {
		mv := s.moving.Load()
		return mv == nil || mv.in == nil || mv.in.from != peer
	}))
	m.releaseStubs(b, peer)
}

// releaseArrivals stops the given arrivals from waiting for peer.
func (m *moves) releaseArrivals(b *Batch, peer string, arrivals []*Session) {
	for _, s := range arrivals {
		s.update(b, func(r recordEdit) {
			mv := s.moving.Load()
			if mv == nil || mv.in == nil || r.hasEnded() {
				return
			}
			bit := mv.in.bitOf(peer)
			mv.in.deferredCuts.Store(mv.in.deferredCuts.Load() &^ bit)
			if mv.in.from == peer { // nothing more will be forwarded
				mv.in.drained.Store(mv.in.all())
				mv.in.deferredCuts.Store(0)
				m.cutsPending.Store(true)
			}
			mv.in.direct.Store(mv.in.direct.Load() | bit)
			mv.in.drained.Store(mv.in.drained.Load() | bit)
			r.save()
		})
		m.advanceArrival(b, s)
	}
}

// releaseStubs ends the stubs that forward to peer, and stops the others from waiting for its marker.
func (m *moves) releaseStubs(b *Batch, peer string) {
	for _, s := range m.allStubs() {
		m.releaseStub(b, s, peer)
	}
}

func (m *moves) releaseStub(b *Batch, s *Session, peer string) {
	switch mv := s.moving.Load(); {
	case mv == nil || mv.out == nil:
	case mv.out.to == peer:
		m.endStub(b, s)
	case mv.out.bitOf(peer) != 0:
		m.noteCutPassed(b, s, mv.out, mv.out.bitOf(peer))
	}
}

// releaseFromUnlinked is releaseStub for the peers that have no link session. nodeGone misses a stub that is registered just after it,
// and a crash can preserve the end of a link session without what nodeGone has staged.
func (m *moves) releaseFromUnlinked(b *Batch, s *Session) {
	mv := s.moving.Load()
	if mv == nil || mv.out == nil {
		return
	}
	for i, peer := range mv.out.nodes {
		if m.isUnlinked(&mv.out.nodeSet, i) {
			m.releaseStub(b, s, peer)
		}
	}
}

// isUnlinked reports whether the node of a move with the index i is a peer without a link session. No session is locked.
func (m *moves) isUnlinked(o *nodeSet, i int) bool {
	return i != o.self && m.e.links.sessionOf(o.nodes[i]) == nil
}

// movedTo returns the node that the client's newest stub forwards to, or "" if there is no stub.
func (m *moves) movedTo(clientID string) (node string) {
	newest := uint64(0)
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, s := range m.stubsOf[clientID] {
		mv, d := s.moving.Load(), s.persisted.Load()
		if mv != nil && mv.out != nil && d != nil && d.number > newest {
			node, newest = mv.out.to, d.number
		}
	}
	return node
}

// MovedFrom lists the clients whose session may be on another node because of an unfinished move: those with a stub
// here, and those with an uncommitted arrival. It calls yield with the fence of the move and the other node, in client
// ID order starting at from, until yield returns false.
func (e *Engine) MovedFrom(from string, yield func(clientID string, f Fence, node string) bool) {
	type row struct {
		node string
		f    Fence
	}
	last := map[string]row{}
	note := func(s *Session, r row) {
		if was, exists := last[s.clientID]; s.clientID >= from && (!exists || was.f.Before(r.f)) {
			last[s.clientID] = r
		}
	}
	for _, s := range e.moves.allStubs() {
		if st := s.status(); st.isStub() {
			note(s, row{st.moving.out.to, st.fence})
		}
	}
	for _, s := range e.moves.arrivals() {
		if mv := s.moving.Load(); mv != nil && mv.in != nil && !mv.in.committed.Load() {
			note(s, row{mv.in.from, mv.in.fence})
		}
	}
	for _, id := range slices.Sorted(maps.Keys(last)) {
		if r := last[id]; !yield(id, r.f, r.node) {
			return
		}
	}
}

// allStubs returns all forwarding stubs.
func (m *moves) allStubs() []*Session {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Collect(maps.Values(m.stubs))
}

// arrivals returns all sessions with an unfinished arrival.
func (m *moves) arrivals() []*Session {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Collect(maps.Values(m.arriving))
}

// nodes returns the sorted IDs of this node and of all nodes that it has a link session for.
func (m *moves) nodes(self string) []string {
	nodes := []string{self}
	for _, l := range m.e.links.sessions() {
		nodes = append(nodes, strings.TrimPrefix(l.clientID, LinkPrefix))
	}
	slices.Sort(nodes)
	return nodes
}

// Moves returns the number of unfinished arrivals and the number of forwarding stubs on this node. A session whose
// pages are still being handed over counts as a further stub.
func (e *Engine) Moves() (arrivals, stubs int) {
	handedOver := e.pager.unfinished()
	arrivals, stubs = e.moves.count()
	return arrivals, stubs + handedOver
}

func (m *moves) count() (arrivals, stubs int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.arriving), len(m.stubs)
}

// The code below converts the state of a move to and from its stored form, and resumes moves after a restart.

// records returns the stored form of m.
func (m *moving) records() (a *StoredArrival, d *StoredDeparture) {
	if in := m.in; in != nil {
		a = &StoredArrival{
			From: in.from, Token: in.token, Fence: in.fence, Nodes: in.nodes, Self: in.self, Base: in.base, Sure: in.committed.Load(),
			Marked: in.direct.Load(), Done: in.drained.Load(), Later: in.deferredCuts.Load(), Open: in.open, Free: in.orderAbandoned,
		}
	}
	if out := m.out; out != nil {
		d = &StoredDeparture{To: out.to, Token: out.token, Nodes: out.nodes, Self: out.self, Was: out.oldNumber, Passed: out.passed.Load()}
	}
	return a, d
}

// addRestored registers the arrival and the departure of the restored session s, if it has them.
func (m *moves) addRestored(s *Session) {
	mv := s.moving.Load()
	if mv != nil && mv.in != nil {
		m.addArrival(mv.in.token, s)
	}
	if mv != nil && mv.out != nil {
		m.addStub(mv.out.token, s)
	}
}

// resume continues the moves that a restart has interrupted. It runs before any client can publish.
func (m *moves) resume(b *Batch) {
	m.chargeRestored()
	stubs := m.allStubs()
	for _, s := range stubs {
		out := s.moving.Load().out
		out.link = m.e.links.sessionOf(out.to)
		s.pruneStub(b)
	}
	b.cutDepartures(stubs)
	for _, s := range stubs {
		mv := s.moving.Load()
		if mv.out.link == nil {
			m.endStub(b, s)
			continue
		}
		s.edit(b, func(q sessionEdit) {
			mv.dropForwarded(q)
			q.releaseHeldBack()
		})
		m.noteCutPassed(b, s, mv.out, 0)
		m.releaseFromUnlinked(b, s)
	}
	list := m.arrivals()
	for _, s := range list {
		// Repeat this node's cut. If the earlier marker was not committed, no later message was either. If it was, the
		// old home ignores the second one.
		if mv := s.moving.Load(); mv.in.committed.Load() {
			b.sendMarker(mv.in.token, m.e.links.sessionOf(mv.in.from))
			m.cutsPending.Store(true)
		}
		m.advanceArrival(b, s) // the last report may have been committed without its consequences
	}
	if len(list) > 0 {
		m.on.Store(true)
	}
}

// dropForwarded removes the held-back deliveries of a restored stub that are already in the link's queue. A crash in
// forwardHeldBack can leave a delivery in both places.
func (m *moving) dropForwarded(stub sessionEdit) {
	if m.in == nil || !m.in.hasHeldBack() {
		return
	}
	forwarded := map[*refMessage]bool{}
	m.out.link.view(func(link sessionView) {
		for p := range link.front {
			if p.Group != nil && linkproto.IsTransferOf(groupOf(p).control, m.out.token) {
				forwarded[p.Msg] = true
			}
		}
	})
	stub.dropHeldBack(func(p *slot) bool { return forwarded[p.Msg] })
}
