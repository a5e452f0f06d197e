package engine

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/linkproto"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// A session moves to another node while messages for it are on their way from every node. The registry of the cluster
// (Homes) gives a fence, and says who has the session. The new home then
//
// 1. has the old one end the connection and say what the session is (BeginMove), once no publication of the client is
//    in progress, and all of it is committed;
// 2. makes the session, unsure and deaf, subscribes, and waits until every node that is up knows the routes, and its
//    own store has the session;
// 3. has the old home give it up (CommitMove). What is left there is a forwarding stub under a new number, in no table
//    of clients: what it has is put into the queue of the link to the new home, in order, with number and state, and
//    from then on it passes on what still comes. The record that ends the old number is staged last, and nothing goes
//    out before it is kept: a crash leaves the session there or here, whole;
// 4. lets the client in, and asks every node for its cut.
//
// A cut decides which messages go by way of the old home and which straight. The node that publishes puts one marker
// into the queues of both links, while none of its own publications of QoS 1 and 2 is being routed. Before the marker
// the stub takes a message and the new home ignores it; behind it the other way round. Links keep the order and deliver
// once, so nothing is compared or remembered, and messages carry no serial number for the few that move. What comes
// straight waits behind what comes by way of the stub, until that has said that the node's marker has reached it too
// (linkproto.NodeDone). If the old home is away it waits as long as clients wait for a home (SetWaitHome), 10 s at
// least; then only the order is given up. Until then the session does not move again. A stub ends when all markers have
// come.
//
// A session that is not sure is nobody's: the registry is not told of it, and only a claim after its own ends it. Where
// the registry names a node that has no such session, all others are asked before the client gets a new one: two of the
// three that know of a move may have died.
//
// What is stored of a move stands in the record of the session, so both ends go on after a crash: an unsure session
// asks the old home, which repeats the answer; the cut of this node is made again before anybody can publish; the first
// marker of a node counts. What has waited goes out when it is committed that it need not wait (arrival.open, free): a
// crash would put it back behind the others, although the client may have it. Deliveries of the new home have numbers
// 2^32 ahead, so that what comes by way of the old one stays before them and keeps its number, and so its packet
// identifier: also what has waited in a queue, since a home that has crashed does not know how much of that had gone
// out (TestMoveBehindCrash). Where two open deliveries have one identifier, the later waits until the end of the
// earlier is committed (TestIdentifierOfTwo).
//
// Several moves at a time: a node that is away may not have made its cut for the first move when the session goes on.
// It moves all the same, unless the new home is that node, and the stubs form a chain. CommitMove names the nodes that
// are late (Except); the new home asks them only when the stub before it says that they have made the cut of the move
// before (linkproto.NodeReady), so a node makes the cuts in the order of the moves. A stub that is still an arrival
// keeps what comes straight behind what comes by the way before it, on disk too, and passes it on then.
//
// Retained messages that a subscription is still owed are not passed on: BeginMove says behind which name they begin,
// and the new home gives them from its own table. An older node neither says nor hears that.

// publishLocks is how many locks the publications of QoS 1 and 2 are spread over.
const publishLocks = 8

// moves is what the engine has around sessions that move between nodes.
type moves struct {
	on          atomic.Bool // publications of QoS 1 and 2 hold a publish lock
	locks       [publishLocks]publishLock
	cutsPending atomic.Bool  // nodes may have to be asked for cuts
	resolving   atomic.Bool  // resolveAll is in progress
	resolvedAt  int64        // used by Advance only: when it began last
	refused     refusedMoves // guarded by all of locks

	mu            sync.Mutex            // a leaf
	arriving      map[string]*Session   // by the token of the move
	stubs         map[string]*Session   // the stubs of sessions that have moved away, likewise
	stubsOf       map[string][]*Session // the same by client id
	lastForwarded map[string]int64      // when a node has passed something on for any session last
}

// noteForwarded notes that a node has passed something on.
func (m *moves) noteForwarded(node string, now int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.lastForwarded == nil {
		m.lastForwarded = map[string]int64{}
	}
	m.lastForwarded[node] = now
}

// addStub notes what is left of a session that has moved away.
func (m *moves) addStub(token string, s *Session) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.stubs == nil {
		m.stubs, m.stubsOf = map[string]*Session{}, map[string][]*Session{}
	}
	m.stubs[token] = s
	m.stubsOf[s.clientID] = append(m.stubsOf[s.clientID], s)
}

// removeStub undoes addStub. m.mu is held.
func (m *moves) removeStub(token string) {
	s := m.stubs[token]
	if s == nil {
		return
	}
	delete(m.stubs, token)
	rest := slices.DeleteFunc(m.stubsOf[s.clientID], func(o *Session) bool { return o == s })
	if m.stubsOf[s.clientID] = rest; len(rest) == 0 {
		delete(m.stubsOf, s.clientID)
	}
}

// publishLock is a lock on a cache line of its own.
type publishLock struct {
	sync.RWMutex
	_ [40]byte
}

// lockPublications waits for the publications in progress and keeps others from beginning until unlockPublications.
func (m *moves) lockPublications() {
	for i := range m.locks {
		m.locks[i].Lock()
	}
}

func (m *moves) unlockPublications() {
	for i := range m.locks {
		m.locks[i].Unlock()
	}
}

// moving says that a session is on its way: here, from here, or both. It is replaced as a whole with sessions.mu and
// Session.mu held.
type moving struct {
	in  *arrival
	out *departure
}

// origins are the nodes whose cut a move waits for, as bits.
type nodeSet struct {
	nodes []string // identities, sorted, at most 64
	self  int      // of them
}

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

// arrival is the coming of a session from another node.
type arrival struct {
	nodeSet
	from         string        // the home so far
	token        string        // of the move
	fence        Fence         // of the claim
	base         uint64        // deliveries of this node's own have greater numbers than those that were begun there
	version      uint64        // of the routes that the nodes have to know
	restored     bool          // it was loaded from the store
	committed    atomic.Bool   // the old home has given it up
	direct       atomic.Uint64 // nodes whose messages come straight from now on; changed with Session.mu held
	drained      atomic.Uint64 // nodes of which nothing comes by way of the old home any more; likewise
	deferredCuts atomic.Uint64 // nodes whose cut of the move before has to come first; likewise

	// Guarded by Session.mu.
	ready            uint64 // nodes of which that has been heard
	lastForwarded    int64  // when something came by way of the old home last; 0: not in this process
	lastForwardedSeq uint64 // number of what has come by way of the old home last
	heldBack         ring   // messages that came straight, and wait for those by way of the old home
	open             uint64 // those with numbers up to that have not to wait, whatever is heard: they may have gone out
	orderAbandoned   bool   // the old home is away, or says nothing: nothing waits for it

	resolving atomic.Bool // somebody asks the old home

	cutsRequested uint64 // nodes that were asked for their cut; guarded by links.sending
	downSince     int64  // since when the old home is away; used by Advance only
}

// blocked reports whether what came straight has to wait. Session.mu is held.
func (a *arrival) blocked() bool { return !a.orderAbandoned && a.direct.Load()&^a.drained.Load() != 0 }

// holdsBack reports whether what comes straight goes behind: also while something is there that need not wait any more, and
// that unblock has still to give out. Session.mu is held.
func (a *arrival) holdsBack() bool { return a.heldBack.n > 0 || a.blocked() }

// lastOldSeq is the last number that the session had given a delivery when it left the old home.
func (a *arrival) lastOldSeq() uint64 { return a.base - moveSeqGap - moveIDOffset }

// isUncommitted reports whether the old home of s may still have it.
func (s *Session) isUncommitted() bool {
	mv := s.moving.Load()
	return mv != nil && mv.in != nil && !mv.in.committed.Load()
}

// complete reports whether the move is over.
func (a *arrival) complete() bool {
	return a.committed.Load() && a.direct.Load() == a.all() && a.drained.Load() == a.all()
}

// departure is the leaving of a session to another node. What is left here is a forwarding stub: in no table of
// clients, it passes on what it gets.
type departure struct {
	nodeSet
	to        string
	token     string
	oldNumber uint64        // number of the session in the store before it left
	passed    atomic.Uint64 // nodes that send nothing more by way of here; changed with Session.mu held
	link      *Session      // of the node to

	// Guarded by Session.mu: what the new home was told.
	reportedDone uint64 // nodes of which nothing more comes by way of here
	deferredCuts uint64 // nodes of which it has still to hear that the cut of the move before is made
}

// accepts reports whether a message of that node, "" for this one, is the session's business here.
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

// bitOf gives the bit of a node by its identity.
func (o *nodeSet) bitOf(node string) uint64 {
	if node == "" {
		return 0
	}
	return o.bit(node)
}

// cut makes the cut of a move for this node: from is the old home, requested by the new one, whose session is given.
func (e *Engine) cut(b *Batch, from string, to *Session, token string) {
	old := e.linkSessionOf(from)
	e.moves.lockPublications()
	b.sendMarker(token, old, to)
	e.moves.unlockPublications()
}

// handleCutRequest handles what an UNSUBSCRIBE of a node says about a move. handled is false for something else.
func (c *Conn) handleCutRequest(b *Batch, name string) (code packet.ReasonCode, handled bool) {
	from, token, is, ok := linkproto.ParseCutRequest(name)
	if !is {
		return 0, false
	}
	if !ok {
		return packet.TopicFilterInvalid, true
	}
	if store := b.e.durable.store; store.Err() != nil {
		return packet.QuotaExceeded, true
	}
	b.e.cut(b, from, c.session, token)
	return packet.Success, true
}

// requestCuts asks nodes for the cuts that moves to this one wait for.
func (e *Engine) requestCuts(b *Batch) {
	m, l := &e.moves, &e.links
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
	l.sending.Lock()
	defer l.sending.Unlock()
	l.mu.Lock()
	quiet := len(l.changed) == 0
	conns := slices.Clone(l.conns)
	ready := make([]bool, len(conns))
	known := make([]uint64, len(conns))
	for i, c := range conns {
		ready[i], known[i] = c.link.up && !c.link.resync, c.link.known
	}
	l.mu.Unlock()
	if !quiet { // routes first
		m.cutsPending.Store(true)
		return
	}
	for i, c := range conns {
		if !ready[i] || !c.link.begun {
			continue
		}
		var names []string
		for _, a := range list {
			bit := a.bitOf(c.link.peer)
			if bit == 0 || c.link.peer == a.from || (a.direct.Load()|a.deferredCuts.Load()|a.cutsRequested)&bit != 0 {
				continue
			}
			if known[i] < a.version {
				m.cutsPending.Store(true)
				continue
			}
			a.cutsRequested |= bit
			names = append(names, linkproto.CutRequest(a.from, a.token))
		}
		c.sendRouteBatches(b, names, false, 0, 0)
	}
}

// resetCutRequests has a node asked again for cuts: it may not have got the question.
func (e *Engine) resetCutRequests(peer string) {
	m := &e.moves
	e.links.sending.Lock()
	m.mu.Lock()
	for _, s := range m.arriving {
		if mv := s.moving.Load(); mv != nil && mv.in != nil {
			mv.in.cutsRequested &^= mv.in.bitOf(peer)
		}
	}
	pending := len(m.arriving) > 0
	m.mu.Unlock()
	e.links.sending.Unlock()
	if pending {
		m.cutsPending.Store(true)
	}
}

// minOldHomeWait is how long the old home of a session is away at least until what comes straight does not wait for it any
// more: the order of the messages is lost then. It is longer where clients wait longer for a home that is away, see
// SetWaitHome.
const minOldHomeWait = int64(10 * time.Second)

// silentHomeWait is how much longer it is until then if the old home is there and nothing comes by way of it: a home before
// it may be away.
const silentHomeWait = int64(10 * time.Second)

// busyHomeWait is how much longer again it is at most while the old home passes on for other sessions: they share one link,
// and what is for this one may wait behind all that.
const busyHomeWait = int64(5 * time.Minute)

// overdue reports whether the old home is waited for no longer. passing is when it has passed anything on last.
// Session.mu is held.
func (a *arrival) overdue(now, timeout, lastForwarded int64) bool {
	lastActive := min(max(a.lastForwarded, lastForwarded), a.lastForwarded+busyHomeWait)
	return a.downSince != 0 && now-a.downSince >= timeout || now-lastActive >= timeout+silentHomeWait
}

// tickMoves asks for cuts, and gives up waiting for old homes that are away. e.stepping is held.
func (e *Engine) tickMoves(now int64) {
	m := &e.moves
	list := e.arrivals()
	if len(list) == 0 {
		return
	}
	e.links.mu.Lock()
	up := map[string]bool{}
	for _, c := range e.links.conns {
		up[c.link.peer] = true
	}
	e.links.mu.Unlock()
	m.mu.Lock()
	lastForwarded := maps.Clone(m.lastForwarded)
	m.mu.Unlock()
	b := e.borrowBatch()
	defer b.release()
	uncommitted, abandoned := false, 0
	timeout := max(minOldHomeWait, e.homes.wait.Load())
	for _, s := range list {
		mv := s.moving.Load()
		if mv == nil || mv.in == nil {
			continue
		}
		uncommitted = uncommitted || !mv.in.committed.Load()
		if up[mv.in.from] {
			mv.in.downSince = 0
		} else if mv.in.downSince == 0 {
			mv.in.downSince = now
		}
		e.sessions.mu.RLock()
		s.mu.Lock()
		if !mv.in.blocked() || mv.in.lastForwarded == 0 {
			mv.in.lastForwarded = now
		} else if mv.in.overdue(now, timeout, lastForwarded[mv.in.from]) {
			mv.in.orderAbandoned = true
			abandoned++
			s.putSession(b)
			s.unblock(b)
			s.reportProgress(b)
		}
		s.mu.Unlock()
		e.sessions.mu.RUnlock()
	}
	if abandoned > 0 {
		e.log.Warn("sessions wait no longer for their old home: what still comes from there is out of order", "sessions", abandoned)
	}
	e.requestCuts(b)
	if uncommitted && e.registry() != nil && now-m.resolvedAt >= int64(time.Second) && m.resolving.CompareAndSwap(false, true) {
		m.resolvedAt = now
		if !e.workers.start(func() { defer m.resolving.Store(false); e.resolveAll(list) }) {
			m.resolving.Store(false)
		}
	}
}

// nodeGone has no move wait any more for a node that has lost its session here, or is no member.
func (e *Engine) nodeGone(b *Batch, peer string) {
	m, in, out := &e.moves, e.arrivals(), e.stubs()
	for _, s := range in {
		e.sessions.mu.RLock()
		s.mu.Lock()
		if mv := s.moving.Load(); mv != nil && mv.in != nil && !s.dead {
			bit := mv.in.bitOf(peer)
			mv.in.deferredCuts.Store(mv.in.deferredCuts.Load() &^ bit)
			if mv.in.from == peer { // nothing more comes from there
				mv.in.drained.Store(mv.in.all())
				mv.in.deferredCuts.Store(0)
				m.cutsPending.Store(true)
			}
			mv.in.direct.Store(mv.in.direct.Load() | bit)
			mv.in.drained.Store(mv.in.drained.Load() | bit)
			s.putSession(b)
		}
		s.mu.Unlock()
		e.sessions.mu.RUnlock()
		e.advanceArrival(b, s)
	}
	for _, s := range out {
		mv := s.moving.Load()
		switch {
		case mv == nil || mv.out == nil:
		case mv.out.to == peer:
			e.endStub(b, s)
		case mv.out.bitOf(peer) != 0:
			e.noteCutPassed(b, s, mv.out, mv.out.bitOf(peer))
		}
	}
}

// movedTo gives the node that a client's session has moved to, as far as this one knows.
func (e *Engine) movedTo(clientID string) (node string) {
	newest := uint64(0)
	e.moves.mu.Lock()
	defer e.moves.mu.Unlock()
	for _, s := range e.moves.stubsOf[clientID] {
		mv, d := s.moving.Load(), s.persisted.Load()
		if mv != nil && mv.out != nil && d != nil && d.number > newest {
			node, newest = mv.out.to, d.number
		}
	}
	return node
}

// MovedFrom calls yield for every client from a client id on, in order, that another node knows more of, until that
// says false: its session has moved there and may still have messages on their way here, or was to come from there, and
// it is not known whether it was given up. It gives the fence that it moved under, and the node.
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
	for _, s := range e.stubs() {
		s.mu.Lock()
		mv, f := s.moving.Load(), s.fence
		s.mu.Unlock()
		if mv != nil && mv.out != nil {
			note(s, row{mv.out.to, f})
		}
	}
	for _, s := range e.arrivals() {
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

// stubs gives what is left of sessions that have moved away.
func (e *Engine) stubs() []*Session {
	e.moves.mu.Lock()
	defer e.moves.mu.Unlock()
	return slices.Collect(maps.Values(e.moves.stubs))
}

// arrivals gives the sessions that have come from other nodes, or may, and wait for something still.
func (e *Engine) arrivals() []*Session {
	e.moves.mu.Lock()
	defer e.moves.mu.Unlock()
	return slices.Collect(maps.Values(e.moves.arriving))
}

// moveNodes is this node and all that it has sessions of, in order.
func (e *Engine) moveNodes(self string) []string {
	nodes := []string{self}
	for _, l := range e.Links() {
		nodes = append(nodes, l.Peer)
	}
	slices.Sort(nodes)
	return nodes
}

// Moves counts the sessions that are coming from other nodes, and what is left of those that have gone to others.
func (e *Engine) Moves() (coming, left int) {
	e.moves.mu.Lock()
	defer e.moves.mu.Unlock()
	return len(e.moves.arriving), len(e.moves.stubs)
}
