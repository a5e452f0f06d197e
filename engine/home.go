package engine

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/overload"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
)

// Fence orders the claims to a client ID across the cluster: a later claim has a greater fence. A session that was
// never claimed has the zero Fence.
type Fence struct {
	Epoch, Count uint64
}

// Before reports whether f was issued before g.
func (f Fence) Before(g Fence) bool {
	return f.Epoch < g.Epoch || f.Epoch == g.Epoch && f.Count < g.Count
}

// IsPresumed reports whether f stands for a session that a node may have, but has not reported. Such a fence precedes all issued ones.
func (f Fence) IsPresumed() bool { return f.Epoch == 0 && f.Count != 0 }

// Claim is the registry's answer to a claim for a client ID.
type Claim struct {
	Fence Fence // the new fence; zero if the client is served without the registry (see Homes.Claim)
	// Holder is the ID of the node that has the session, or "" if there is no session or this node has it. Held is the
	// session's fence. It is zero if there is no session or it was never claimed. See also [Fence.IsPresumed].
	Holder string
	Held   Fence
	// Lost reports that Holder is down, so the session cannot be fetched. If Held is zero, it is unknown whether Holder
	// has a session for the client.
	Lost bool
}

// Presence is what other nodes need to know about a client in case its home node fails.
type Presence struct {
	Will   *StoredWill // nil if the client has no will
	WillAt int64       // when the will is due, in Unix nanoseconds; 0 while the client is connected
	// Transient says that the session ends with its connection, and that the journal has no will, so the client need not wait for
	// this node to return.
	Transient bool
}

// Homes is the cluster's client registry. It records the home node of each client, so that a client ID has at most one
// session and one connection in the cluster. Its methods are safe for concurrent use. See also [BatchHomes] and
// [ClaimChecker].
type Homes interface {
	// Self returns the ID of this node.
	Self() string
	// Claim starts to make this node the client's home. Other claims for the client ID wait until Settle is called.
	// durable is true if the client asks for a persistent session or wants to resume one. Claim blocks for a few
	// seconds at most. An error means that the client cannot be served now. A Claim with a zero Fence means that it is
	// to be served without the registry.
	Claim(ctx context.Context, clientID string, durable bool) (Claim, error)
	// Announce tells the node that takes over if this one fails about a client's will, or about a persistent session
	// that is new on this node (p.Will is nil then), before the client is accepted. It waits until that node knows or
	// ctx ends. Settle or Forget follows.
	Announce(ctx context.Context, clientID string, f Fence, p Presence)
	// Settle ends a claim. If taken is true, this node is now the client's home; otherwise the home is unchanged. It
	// does not block.
	Settle(clientID string, f Fence, taken bool, p Presence)
	// Renew reports that the client's Presence has changed. It does not block.
	Renew(clientID string, f Fence, p Presence)
	// Forget reports that the session with fence f has ended on this node. It does not block.
	Forget(clientID string, f Fence)

	// Moved reports that this node has handed the client's session over to another node under fence f. The old home
	// reports this because the new home may crash before it settles its claim. It does not block.
	Moved(clientID string, f Fence, to string)

	// BeginMove and CommitMove call the Engine methods of the same names on the node with the given ID.
	BeginMove(ctx context.Context, node string, r MoveRequest) (MoveState, error)
	CommitMove(ctx context.Context, node string, r MoveCommit) (MoveResult, error)
}

// ClaimChecker is a [Homes] that can lose a claim before it is settled, for example with the node that granted it.
type ClaimChecker interface {
	// IsClaimValid reports whether other claims for the client ID still wait for the one with fence f. If the claim is lost
	// later, the registry finds its outcome through [Engine.ClaimsFrom] and [Engine.MovedFrom]. It must not block or call the
	// engine, which may hold a lock.
	IsClaimValid(clientID string, f Fence) bool
}

func isClaimValid(h Homes, clientID string, f Fence) bool {
	checker, ok := h.(ClaimChecker)
	return !ok || checker.IsClaimValid(clientID, f)
}

// MoveRequest asks a client's home node for its session.
type MoveRequest struct {
	ClientID string
	Fence    Fence     // of the requesting node's claim
	To       string    // ID of the requesting node
	End      bool      // discard the session, because the client asked for a clean start
	Claimant *Claimant // the connecting client; nil for an import or an adoption
}

// MoveState describes a session that is about to move. Its deliveries follow over the link after the commit.
type MoveState struct {
	Found    bool   // the node has a persistent session for the client, and has disconnected it
	Moved    string // ID of the node that the session has already moved to, or ""
	Rejected bool   // the session belongs to another user and is unchanged; see Zone.RejectOtherUser
	Username string
	// HasUsername, CleanStart, CreatedAt, Expiry and Seq have the same meaning as in StoredSession.
	HasUsername, CleanStart bool
	CreatedAt               int64
	Expiry                  uint32
	Seq                     uint64
	Zone                    string
	ExpireIn                int64       // nanoseconds until the offline session expires; if 0, Expiry applies
	Will                    *StoredWill // a will whose delay has not elapsed, or nil
	WillIn                  int64       // nanoseconds until the will is due
	BlockedFor              int64       // nanoseconds since StoredSession.BlockedAt, or 0
	Subscriptions           []StoredSubscription
	Releases                []StoredRelease
	Size                    int64 // the bytes that the new home must have room for, unless the client is connecting; 0 if unknown
}

// MoveCommit asks a client's home node to hand the session over.
type MoveCommit struct {
	ClientID string
	Fence    Fence
	To       string
	Token    string   // identifies the move; random text without slashes or commas
	Nodes    []string // sorted IDs of To and of all nodes that it has links to
}

// MoveResult is the answer to CommitMove. If Done is false, the move was refused and has to start again with BeginMove.
type MoveResult struct {
	Done bool // the session now belongs to MoveCommit.To
	// Except lists the nodes that have not made their cut for the session's previous move. The new home requests their
	// next cut only after the old home has reported that they have.
	Except []string
}

// homes holds the engine's state for the cluster's client registry. mu is a leaf lock that guards only the outages. A node has an
// entry from the first client that waits for it until it is reachable again.
type homes struct {
	e       *Engine
	current atomic.Pointer[homesRef] // nil without a cluster
	wait    atomic.Int64             // see SetWaitHome; nanoseconds
	trails  trails
	copies  willCopies

	mu        sync.Mutex
	downSince map[string]int64 // by node: when the first client began to wait for it in its current outage
}

// homesRef hides the methods of a registry from atomic.Pointer, for which every importer of the engine would compile them again.
type homesRef struct{ registry Homes }

// claimTimeout limits the duration of a claim, including the session move.
const claimTimeout = 10 * time.Second

// SetHomes sets the cluster's client registry, which is then consulted for every connecting client. A nil registry
// turns this off.
func (e *Engine) SetHomes(h Homes) {
	if h == nil {
		e.homes.current.Store(nil)
		return
	}
	e.moves.on.Store(true)
	e.homes.current.Store(&homesRef{h})
}

// SetWaitHome sets how long clients are asked to retry while their home node is down. After that time they get an empty
// session. A replicated engine ignores it.
func (e *Engine) SetWaitHome(d time.Duration) { e.homes.wait.Store(int64(d)) }

// registry returns the client registry, or nil.
func (hm *homes) registry() Homes {
	if h := hm.current.Load(); h != nil {
		return h.registry
	}
	return nil
}

// claimHome makes this node the home of the connecting client, on another goroutine, and then continues the handshake.
func (c *Conn) claimHome(b *Batch, hs *handshake) Next {
	e, id := b.e, hs.req.ClientID
	a := c.newClaim(id, hs.connect.CleanStart, c.expiry > 0 || !hs.connect.CleanStart)
	persistent := c.expiry > 0
	a.conn, a.login = c, hs
	a.slot = e.admission.claims.take(b.now)
	return c.runBlocking(nil, func(ctx context.Context) func(*Batch) Next {
		defer e.admission.claims.release(a.slot)
		if hs.reclaims {
			periodic.Sleep(ctx, reclaimPause) // the claim fails if ctx has ended
		}
		claim, code := e.homes.claimAwaitingAdoption(ctx, c, &a)
		if c.isAbandoned(ctx, hs, a.hadSession) {
			return func(b *Batch) Next {
				hs.claim = claim
				c.settle(b, hs, false)
				return c.endAbandoned(b)
			}
		}
		announced := code != packet.Success || c.announce(ctx, hs, claim, persistent && !a.resumesHere)
		return func(b *Batch) Next {
			if !announced {
				hs.claim, hs.why = claim, "another node does not acknowledge the client's will or session"
				c.settle(b, hs, false)
				return c.refuse(b, packet.ServerUnavailable)
			}
			if code == packet.NotAuthorized {
				return c.refuseOtherUser(b, hs)
			}
			if code != packet.Success {
				return c.refuse(b, code)
			}
			hs.claim, hs.hadSession = claim, hs.hadSession || a.hadSession
			hs.wasPersistent = a.resumesHere
			if c.bannedAs(id, c.username) || c.bannedFolded(hs) { // the ban has arrived during the wait
				c.settle(b, hs, false)
				return c.refuse(b, packet.Banned)
			}
			return c.openSession(b, hs)
		}
	})
}

// announceTimeout is how long a client waits for Homes.Announce before it is refused. A failed node is marked down sooner.
const announceTimeout = 5 * time.Second

// announce makes sure that another node knows what it needs if this node dies right after the CONNACK: the client's
// will, and that its persistent session is here, if the session is new on this node. With replication, the journal has the will, and the
// other node only has to know that. It returns false if that has failed.
func (c *Conn) announce(ctx context.Context, hs *handshake, f Fence, newSession bool) bool {
	h := c.l.e.homes.registry()
	if h == nil || f == (Fence{}) {
		return true
	}
	c.mu.Lock()
	w := c.will
	c.mu.Unlock()
	var p Presence
	hasWill := w != nil && !w.local // a local will is never published by another node
	if hasWill && !c.l.e.replicated.Load() {
		p.Will = &StoredWill{Message: w.m, Delay: w.delay}
		if c.l.e.hasAccessRules() {
			info := c.describeAdmitted(hs)
			info.WillTopic = w.m.Topic
			p.Will.Author = &info
		}
	} else {
		hs.announced = newSession || hasWill
		if !hs.announced {
			return true
		}
	}
	ctx, cancel := context.WithTimeout(ctx, announceTimeout)
	defer cancel()
	h.Announce(ctx, hs.req.ClientID, f, p)
	return ctx.Err() == nil
}

// claim claims a client ID in the registry and fetches the client's session if another node has it. The caller must
// settle a nonzero fence. NotAuthorized means that the session belongs to another user and its zone rejects this
// client.
func (hm *homes) claim(ctx context.Context, a *claimRequest) (Fence, packet.ReasonCode) {
	id := a.clientID
	a.mayRetry = false
	h := hm.registry()
	if h == nil {
		return Fence{}, packet.Success
	}
	ctx, cancel := context.WithTimeout(ctx, claimTimeout)
	defer cancel()
	for {
		cl, err := h.Claim(ctx, id, a.durable)
		if err != nil {
			hm.e.log.Debug("cannot claim client ID in the registry", "clientid", id, "err", err)
			return Fence{}, packet.ServerUnavailable
		}
		hm.e.log.Debug("client ID claimed in the registry", "clientid", id, "fence", cl.Fence, "holder", cl.Holder, "held", cl.Held, "lost", cl.Lost)
		if cl.Fence == (Fence{}) {
			return Fence{}, packet.Success
		}
		a.hadSession = a.hadSession || cl.Held != (Fence{})
		if s := hm.e.homed(id); s != nil && cl.Holder == "" && cl.Held != (Fence{}) {
			a.resumesHere = s.isPersistent()
		}
		isAbandoned := a.conn != nil && cl.Holder != "" && a.conn.isAbandoned(ctx, a.login, true)
		if isAbandoned || hm.isOvertaken(ctx, a, cl) {
			h.Settle(id, cl.Fence, false, Presence{})
			return Fence{}, packet.ServerUnavailable
		}
		code := hm.followClaim(ctx, h, a, cl)
		// A lost claim does not justify a new session, because the old one may have moved while it was searched for.
		valid := isClaimValid(h, id, cl.Fence)
		if code == packet.Success && (valid || hm.movedHere(id, cl.Fence) != nil) {
			hm.trails.reportLost(id)
			return cl.Fence, packet.Success
		}
		h.Settle(id, cl.Fence, false, Presence{})
		if valid {
			a.mayRetry = true
			return Fence{}, code
		}
		if !periodic.Sleep(ctx, reclaimPause) {
			return Fence{}, packet.ServerUnavailable
		}
	}
}

// reclaimPause is the pause before a lost claim is made again, so that retries do not load a registry whose owners are changing.
const reclaimPause = 20 * time.Millisecond

// errClaimLost means that a session was not created, and that its client ID has to be claimed again.
var errClaimLost = errors.New("the registry has lost the claim")

// isClaimLost reports whether the registry has forgotten the claim under which a session is about to be created. sessions.mu
// is held until that session is in the table, so a registry that loses the claim later finds the session.
func (hm *homes) isClaimLost(clientID string, claim Fence) bool {
	return claim != (Fence{}) && !isClaimValid(hm.registry(), clientID, claim)
}

// claimRequest describes the client for which a claim is made.
type claimRequest struct {
	clientID       string
	clean, durable bool
	zone           *zoneRef  // zone of the client's connection
	who            *Claimant // nil for an import or an adoption
	resumesHere    bool      // set by homes.claim: the registry knows of a persistent session on this node
	hadSession     bool      // set by homes.claim: the registry knows of a session on any node
	mayRetry       bool      // set by homes.claim: the claim was granted, but the session was not available
	adopt          bool      // the client is offline; see Engine.Adopt

	conn  *Conn          // nil unless the client is connecting
	login *handshake     // likewise
	slot  *overload.Slot // of the claimGate; likewise
}

// newClaim describes the connecting client of c.
func (c *Conn) newClaim(clientID string, clean, durable bool) claimRequest {
	return claimRequest{clientID: clientID, clean: clean, durable: durable, zone: c.zone.Load(), who: c.claimant()}
}

// settle ends the claim of c. taken reports whether c got its session.
func (c *Conn) settle(b *Batch, hs *handshake, taken bool) {
	f := hs.claim
	hs.claim = Fence{}
	h := b.e.homes.registry()
	if h == nil || f == (Fence{}) {
		return
	}
	id, s := hs.req.ClientID, c.session
	if !taken {
		if s = b.e.homes.movedHere(id, f); s == nil {
			h.Settle(id, f, false, Presence{})
			if hs.announced && b.e.homed(id) == nil {
				h.Forget(id, f)
			}
			return
		}
	}
	s.settle(h, f)
}

// settle ends the claim with which this node got s.
func (s *Session) settle(h Homes, f Fence) {
	var p Presence
	s.update(nil, func(r recordEdit) { p = r.presence() })
	h.Settle(s.clientID, f, true, p)
	s.retractIfDead(h, f)
}

// settle ends the claim with fence f, if there is one. If taken is set, this node has got the session s with it.
func (hm *homes) settle(clientID string, f Fence, s *Session, taken bool) {
	switch h := hm.registry(); {
	case h == nil || f == Fence{}:
	case taken:
		s.settle(h, f)
	default:
		h.Settle(clientID, f, false, Presence{})
	}
}

// retractIfDead must follow every report that s is on this node. Reports are made without a lock, so the report that s
// has ended may have overtaken it.
func (s *Session) retractIfDead(h Homes, f Fence) {
	if s.status().dead {
		s.e.homes.trails.forget(h, s.clientID, f)
	}
}

// movedHere returns the session that the claim with fence f has moved to this node, or nil. The client need not be
// connected.
func (hm *homes) movedHere(clientID string, f Fence) *Session {
	s := hm.e.homed(clientID)
	if s == nil {
		return nil
	}
	if st := s.status(); st.dead || st.isStub() || st.fence != f {
		return nil
	}
	return s
}

// renewPresence tells the registry that the will of s has changed. No lock is held.
func (hm *homes) renewPresence(s *Session) {
	h := hm.registry()
	if h == nil {
		return
	}
	var st sessionStatus
	var p Presence
	s.update(nil, func(r recordEdit) { st, p = r.status(), r.presence() })
	if f := st.fence; !st.dead && !st.isStub() && f != (Fence{}) {
		h.Renew(s.clientID, f, p)
		s.retractIfDead(h, f)
	}
}

// forgetPresence tells the registry that s has ended. No lock is held.
func (hm *homes) forgetPresence(s *Session) {
	h := hm.registry()
	if h == nil {
		return
	}
	// A session that expires as it arrives is replaced under the same claim. The report would remove its successor's entry.
	st := s.status()
	if st.isStub() || st.fence == (Fence{}) || hm.movedHere(s.clientID, st.fence) != nil {
		return
	}
	hm.trails.forget(h, s.clientID, st.fence)
	if successor := hm.movedHere(s.clientID, st.fence); successor != nil { // it was created meanwhile
		hm.renewPresence(successor)
	}
}

// Discard ends the client's session if its fence is older than f, because the client has a newer session on another
// node. It reports whether it did. A connected client is disconnected with reason 0x8E, and the will is not published.
func (e *Engine) Discard(clientID string, f Fence) bool {
	s := e.homed(clientID)
	if s == nil || e.halted.Load() {
		return false
	}
	b := e.borrowBatch()
	defer b.release()
	var has Fence
	older, superseded := false, false
	s.edit(b, func(q sessionEdit) {
		has = q.status().fence
		if s.isUncommitted() {
			has = s.moving.Load().in.fence // an uncommitted session has no fence of its own yet
		}
		older = has.Before(f)
		if superseded = older && s.isPersistent() && !s.isUncommitted(); superseded {
			q.supersede() // before the connection ends, because that already drops the messages
		}
	})
	if !older {
		return false
	}
	if superseded {
		e.losses.logDiscard(clientID, has, f)
	}
	if c := s.conn.Load(); c != nil && e.cluster.unclaimed.has(clientID, c) { // it may be the later connection, and has to return
		c.end(b, reconnectToClaim)
	} else if c != nil {
		c.end(b, ending{reason: ReasonTakenOver, code: packet.SessionTakenOver, noWill: true, lateWill: true, endSession: true})
	}
	s.edit(b, sessionEdit.dropWill)
	e.drop(b, s, ReasonTakenOver)
	return true
}

// PublishWill publishes the will of a client whose home node has failed. Access rules and hooks apply as they would
// have on that node.
func (e *Engine) PublishWill(clientID string, w StoredWill) {
	b := e.borrowBatch()
	defer b.release()
	w.Message = *w.Message.Clone()
	e.publishWill(b, clientID, nil, restoredWill(&w))
}

// followClaim acts on the registry's answer: it fetches the session from its home node, asks the client to retry while
// that node is down, or lets the client continue on this node. A code other than Success refuses the client.
func (hm *homes) followClaim(ctx context.Context, h Homes, a *claimRequest, cl Claim) packet.ReasonCode {
	e := hm.e
	id := a.clientID
	if code := e.moves.resolveArrival(ctx, id); code != packet.Success {
		// The old home may never answer. Its answer is not needed if a later claim has moved the session to a node that
		// is up.
		if cl.Holder == "" || cl.Lost || !e.Discard(id, cl.Held) {
			return code
		}
	}
	maybe := cl.Lost && cl.Held == (Fence{}) // it is unknown whether the holder has a session
	if cl.Holder == "" || maybe {
		if e.homed(id) != nil {
			return packet.Success
		}
		if to := e.moves.movedTo(id); to != "" { // the registry has missed a move
			cl.Lost = maybe && cl.Holder == to
			cl.Holder, maybe = to, false
		} else if cl.Holder == "" && cl.Held != (Fence{}) { // the registry names this node, but the session is not here
			cl.Holder = h.Self()
		}
	}
	if cl.Holder == "" || maybe && (a.clean || hm.wait.Load() == 0 && !e.replicated.Load()) {
		return packet.Success // an old session, if any, is discarded when its node returns
	}
	if cl.Lost {
		if !a.clean { // a clean start has no use for the old session
			if code := hm.waitForHome(id, cl.Holder, maybe); code != packet.Success {
				return code
			}
		}
		e.Discard(id, cl.Held)
		return packet.Success
	}
	hm.noteReachable(cl.Holder)
	return e.moves.fetch(ctx, h, a, cl)
}

// String formats the fence for logs.
func (f Fence) String() string { return fmt.Sprintf("%d.%d", f.Epoch, f.Count) }

// ClaimsFrom calls yield for each client session on this node in client ID order, starting at from, until yield returns
// false. It passes the session's fence, its [Presence], and whether its will is held. The fence is zero if the session
// was never claimed. A session that has ended is listed while its messages or its will are on their way to other nodes.
func (e *Engine) ClaimsFrom(from string, yield func(clientID string, f Fence, p Presence, held bool) bool) {
	type row struct {
		id   string
		f    Fence
		p    Presence
		held bool
	}
	for {
		some := e.sessions.chunkFrom(from)
		rows := make([]row, 0, len(some))
		for _, s := range some {
			if !s.kind.has(hasHome) {
				continue
			}
			s.update(nil, func(r recordEdit) {
				if st := r.status(); !st.dead && !st.isStub() && !s.isUncommitted() {
					_, held := e.held.of(s)
					rows = append(rows, row{s.clientID, st.fence, r.presence(), held && !e.held.private})
				}
			})
		}
		// The trails are read last, because a session that ends becomes one.
		const maxListed = 1000
		last, ended := "", e.homes.trails.list(from, maxListed)
		if len(some) > 0 {
			last = some[len(some)-1].clientID
		}
		if len(ended) == maxListed && (last == "" || ended[maxListed-1].clientID < last) {
			last = ended[maxListed-1].clientID
		}
		for _, x := range ended {
			if x.fence != (Fence{}) {
				rows = append(rows, row{id: x.clientID, f: x.fence, p: Presence{Transient: !e.replicated.Load()}})
			}
		}
		slices.SortStableFunc(rows, func(a, b row) int { return strings.Compare(a.id, b.id) })
		for _, r := range slices.CompactFunc(rows, func(a, b row) bool { return a.id == b.id }) {
			if last != "" && r.id > last {
				break
			}
			if !yield(r.id, r.f, r.p, r.held) {
				return
			}
		}
		if last == "" {
			return
		}
		from = last + "\x00"
	}
}

// Fences order claims, but not the CONNECTs that have waited for one, and wall clocks may differ. A node therefore asks for the age of the
// rival, which is the client's connection on another node.

// age returns the time since the CONNECT of c arrived.
func (c *Conn) age() time.Duration { return time.Duration(c.l.e.time() - c.requestedAt) }

// rivalRequest asks a node about its session for a client ID that the caller has claimed.
type rivalRequest struct {
	ClientID string
	Claimant *Claimant
}

// rivalState is the answer to a rivalRequest.
type rivalState struct {
	Exists   bool
	Age      time.Duration // of its connection; 0 if it has none, or if the claimant may not take it over
	EndedAge time.Duration `json:",omitempty"` // of the last connection of an offline session; 0 if unknown
}

func (hm *homes) askRival(ctx context.Context, node string, q rivalRequest) (rival rivalState, err error) {
	request, _ := json.Marshal(q) // these types cannot fail
	answer, err := hm.e.callNode(ctx, node, append([]byte{requestRival}, request...))
	if err != nil {
		return rival, err
	}
	err = json.Unmarshal(answer, &rival)
	return rival, err
}

// serveRival answers askRival.
func (hm *homes) serveRival(request []byte) ([]byte, error) {
	var q rivalRequest
	if err := json.Unmarshal(request, &q); err != nil {
		return nil, fmt.Errorf("request about a session: %w", err)
	}
	e := hm.e
	s := e.homed(q.ClientID)
	rival := rivalState{Exists: s != nil || e.moves.movedTo(q.ClientID) != ""}
	if s == nil || e.Rejects(q.ClientID, q.Claimant) {
		return json.Marshal(rival)
	}
	c, last := e.sessions.clientOf(s)
	if c != nil {
		rival.Age = c.age()
	} else if last != nil {
		rival.EndedAge = time.Duration(e.time() - last.requestedAt)
	}
	return json.Marshal(rival)
}
