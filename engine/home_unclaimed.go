package engine

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// A node without a quorum accepts clients without a claim. Such a client may have a rival: a session with its ID on another node, from
// before the outage or from the other side of a partition. When the quorum returns, the node makes the claim, and the later connection wins.
//
// Fences cannot order the two, and wall clocks may differ. The rival's node therefore says how long its client has been connected. The
// time that this answer takes counts for the rival, so an older connection never replaces a newer session. In doubt, the unclaimed
// connection is closed: a client that still uses it connects again, and is then the later one.

const (
	maxLateClaims  = 1024 // in progress at a time
	lateClaimPause = 100 * time.Millisecond
)

// unclaimed holds the connections that were accepted without a claim.
type unclaimed struct {
	e      *Engine
	n      atomic.Int32 // the length of of
	leased atomic.Bool  // claims are possible

	mu      sync.Mutex            // a leaf lock; also guards each lateClaim
	of      map[string]*lateClaim // by client ID
	running int
}

// lateClaim is the claim that a connection still needs.
type lateClaim struct {
	c         *Conn // immutable
	running   bool
	published bool  // a message of c has been routed, so the rival's will would come too late
	discard   Fence // see PostponeDiscard
}

// noteOpen records the claim, which may be zero, under which c has got its session. sessions.mu is held.
func (u *unclaimed) noteOpen(c *Conn, claim Fence) {
	if claim != (Fence{}) || !c.ofClient() || u.e.homes.registry() == nil || u.e.links.source.Load() == nil {
		return
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.of == nil {
		u.of = map[string]*lateClaim{}
	}
	x := &lateClaim{c: c}
	if previous := u.of[c.session.clientID]; previous != nil {
		x.discard = previous.discard
	}
	u.of[c.session.clientID] = x
	u.n.Store(int32(len(u.of)))
}

// has reports whether c, the connection of a client ID, still needs its claim.
func (u *unclaimed) has(clientID string, c *Conn) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	x := u.of[clientID]
	return x != nil && x.c == c
}

// PostponeDiscard reports whether the client is connected without a claim, so that the fence f does not show which session is newer.
// The engine then calls [Engine.Discard] itself, unless its connection turns out to be the later one.
func (e *Engine) PostponeDiscard(clientID string, f Fence) bool {
	u := &e.cluster.unclaimed
	u.mu.Lock()
	defer u.mu.Unlock()
	x := u.of[clientID]
	if x != nil && x.discard.Before(f) {
		x.discard = f
	}
	return x != nil
}

// admitMessage reports whether c may publish now. Once its claim is possible, its messages wait for it, and so follow the rival's will.
func (u *unclaimed) admitMessage(c *Conn) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	x := u.of[c.session.clientID]
	if x == nil || x.c != c {
		return true
	}
	if x.running || u.leased.Load() {
		return false
	}
	x.published = true
	return true
}

// publishAfterClaim suspends the current message, whose topic is name, for a moment. It is then checked again.
func (c *Conn) publishAfterClaim(b *Batch, p *packet.Publish, name string) Next {
	return c.publishAfter(b, p, name, func(ctx context.Context) { _ = sleep(ctx, lateClaimPause) }) // publishAfter notices a shutdown
}

// follow starts the claims that the view allows, and forgets the connections that have ended. e.stepping is held.
func (u *unclaimed) follow(v *ClusterView) {
	leased := v.isLeased() || len(v.Peers) == 0
	if u.leased.Store(leased); u.n.Load() == 0 {
		return
	}
	var due []*lateClaim
	u.mu.Lock()
	for _, x := range u.of {
		if u.running == maxLateClaims {
			break
		}
		if !x.running && (leased || x.c.ended.Load()) {
			x.running = true
			u.running++
			due = append(due, x)
		}
	}
	u.mu.Unlock()
	for _, x := range due {
		u.e.workers.start(func() { u.finish(x, u.claim(x)) }) // it fails only while the engine closes
	}
}

// finish ends the work on x. Unless x is decided, it waits for the next lease.
func (u *unclaimed) finish(x *lateClaim, decided bool) {
	id := x.c.session.clientID
	u.mu.Lock()
	x.running = false
	u.running--
	decided = decided && u.of[id] == x
	if decided {
		delete(u.of, id)
		u.n.Store(int32(len(u.of)))
	}
	discard := x.discard
	u.mu.Unlock()
	if decided {
		u.e.Discard(id, discard) // a session that has won has a higher fence by now
	}
}

// claim gives the connection of x a fence or closes it. It returns false if the quorum is lost again first.
func (u *unclaimed) claim(x *lateClaim) (decided bool) {
	ctx, cancel := context.WithTimeout(u.e.ctx, claimTimeout)
	defer cancel()
	for {
		h := u.e.homes.registry()
		if h == nil || x.c.ended.Load() {
			return true
		}
		err := u.tryClaim(ctx, h, x)
		switch {
		case err == nil:
			return true
		case !u.leased.Load() || u.e.closing.Load():
			return false
		case sleep(ctx, lateClaimPause) != nil:
			detail := "the client was accepted without a quorum, and its ID cannot be claimed: " + err.Error()
			x.c.Do(func(b *Batch) {
				x.c.end(b, ending{reason: ReasonBusy, code: packet.ServerBusy, detail: detail, noWill: true, lateWill: true})
			})
			return true
		}
	}
}

// tryClaim is one attempt of claim.
func (u *unclaimed) tryClaim(ctx context.Context, h Homes, x *lateClaim) error {
	c, s := x.c, x.c.session
	cl, err := h.Claim(ctx, s.clientID, false)
	if err != nil {
		return err
	}
	taken := false
	defer func() { u.e.homes.settle(s.clientID, cl.Fence, s, taken) }()
	if cl.Holder != "" {
		if err := u.contest(ctx, h, x, cl); err != nil {
			return err
		}
	}
	if cl.Fence == (Fence{}) || !isClaimValid(h, s.clientID, cl.Fence) {
		return errClaimLost
	}
	b := u.e.borrowBatch()
	defer b.release()
	s.update(b, func(r recordEdit) {
		if taken = s.conn.Load() == c; taken {
			r.setFence(cl.Fence)
			r.save()
		}
	})
	if taken {
		c.mu.Lock()
		c.noteCopy(cl.Fence)
		c.mu.Unlock()
		c.updateRecord(b)
	}
	return nil
}

// contest ends either the session of x or its rival, which the claim cl names.
func (u *unclaimed) contest(ctx context.Context, h Homes, x *lateClaim, cl Claim) error {
	if cl.Lost {
		return errors.New("a node that may have a newer session is down")
	}
	e, c := u.e, x.c
	q := rivalRequest{ClientID: c.session.clientID, Claimant: c.claimant()}
	rival, err := u.askRival(ctx, cl.Holder, q)
	if err != nil || c.ended.Load() {
		return err
	}
	if rival.Exists && rival.Age <= c.age() {
		e.Discard(q.ClientID, cl.Fence)
		return nil
	}
	// Unlike a takeover, Discard drops the will, and counts the messages of a persistent session as lost.
	if x.published || !c.cleanStart { // published does not change while x is running
		q.Discard = cl.Fence
		if _, err := u.askRival(ctx, cl.Holder, q); err != nil {
			return err
		}
	}
	st, err := h.BeginMove(ctx, cl.Holder, MoveRequest{ClientID: q.ClientID, Fence: cl.Fence, To: h.Self(), End: true, Claimant: q.Claimant})
	if st.Rejected {
		e.Discard(q.ClientID, cl.Fence)
	}
	return err
}

// age returns the time since the CONNECT of c arrived. Attempts that wait can be accepted in any order.
func (c *Conn) age() time.Duration { return time.Duration(c.l.e.time() - c.requestedAt) }

// rivalRequest asks a node about its session for a client ID that the caller has claimed. Earlier releases answer with an error.
type rivalRequest struct {
	ClientID string
	Claimant *Claimant
	Discard  Fence // a session with a lower fence is discarded
}

// rivalState is the answer to a rivalRequest.
type rivalState struct {
	Exists bool
	Age    time.Duration // of its connection; 0 if it has none, or if the claimant may not take it over
}

func (u *unclaimed) askRival(ctx context.Context, node string, q rivalRequest) (rival rivalState, err error) {
	request, _ := json.Marshal(q) // these types cannot fail
	answer, err := u.e.callNode(ctx, node, append([]byte{requestRival}, request...))
	if err != nil {
		return rival, err
	}
	err = json.Unmarshal(answer, &rival)
	return rival, err
}

// serveRival answers askRival.
func (u *unclaimed) serveRival(request []byte) ([]byte, error) {
	var q rivalRequest
	if err := json.Unmarshal(request, &q); err != nil {
		return nil, fmt.Errorf("request about a session: %w", err)
	}
	e := u.e
	rival := rivalState{Exists: e.homed(q.ClientID) != nil || e.moves.movedTo(q.ClientID) != ""}
	if c := e.connOf(q.ClientID); c != nil && !e.rejects(q.ClientID, q.Claimant) {
		rival.Age = c.age()
		e.Discard(q.ClientID, q.Discard)
	}
	return json.Marshal(rival)
}
