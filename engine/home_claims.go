package engine

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// homes is what the engine has around the registry of the cluster.
type homes struct {
	registry atomic.Pointer[Homes] // nil: there is none
	wait     atomic.Int64          // how long a client is refused whose home is lost, ns

	mu        sync.Mutex       // a leaf
	downSince map[string]int64 // by node: when the first client began to wait for it in its current outage
}

// claimTimeout bounds a claim.
const claimTimeout = 10 * time.Second

// SetHomes sets the registry of the cluster, which is asked about every client that connects from then on. nil: there
// is none.
func (e *Engine) SetHomes(h Homes) {
	if h == nil {
		e.homes.registry.Store(nil)
		return
	}
	e.moves.on.Store(true)
	e.homes.registry.Store(&h)
}

// SetWaitHome sets how long a client is refused whose session is on a node that is lost, until it gets a new one.
func (e *Engine) SetWaitHome(d time.Duration) { e.homes.wait.Store(int64(d)) }

// registry is the registry, or nil.
func (e *Engine) registry() Homes {
	if h := e.homes.registry.Load(); h != nil {
		return *h
	}
	return nil
}

// claimHome makes this node the home of the client that connects, off this goroutine, and goes on with it.
func (c *Conn) claimHome(b *Batch, hs *handshake) Next {
	e, id := b.e, hs.req.ClientID
	a := claimRequest{clientID: id, clean: hs.connect.CleanStart, durable: c.expiry > 0 || !hs.connect.CleanStart, zone: c.zone, who: c.claimant()}
	persistent := c.expiry > 0
	return c.runBlocking(nil, func(ctx context.Context) func(*Batch) Next {
		claim, code := e.claim(ctx, &a)
		if code == packet.Success {
			c.announce(ctx, hs, claim, persistent && !a.resumesHere)
		}
		return func(b *Batch) Next {
			if code == packet.NotAuthorized {
				return c.refuseOtherUser(b, hs)
			}
			if code != packet.Success {
				return c.refuse(b, code)
			}
			hs.claim = claim
			return c.openSession(b, hs)
		}
	})
}

// announceTimeout bounds how long a CONNACK waits for another node to know the will of a client.
const announceTimeout = time.Second

// announce makes sure that another node knows what it needs if this node dies right after the CONNACK: the client's
// will, and that its persistent session is here, if the session is new on this node.
func (c *Conn) announce(ctx context.Context, hs *handshake, f Fence, newSession bool) {
	h := c.l.e.registry()
	if h == nil || f == (Fence{}) {
		return
	}
	c.mu.Lock()
	w := c.will
	c.mu.Unlock()
	var p Presence
	if w != nil && !w.local {
		p.Will = &StoredWill{Message: w.m, Delay: w.delay}
		if c.l.e.hasAccessRules() {
			info := c.describeAdmitted(hs)
			info.WillTopic = w.m.Topic
			p.Will.Author = &info
		}
	} else if hs.announced = newSession; !newSession {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, announceTimeout)
	defer cancel()
	h.Announce(ctx, hs.req.ClientID, f, p)
}

// claim asks the registry for a client. A fence that is not zero has to be settled. NotAuthorized says that another
// node has a session of another user, which rejects the client.
func (e *Engine) claim(ctx context.Context, a *claimRequest) (Fence, packet.ReasonCode) {
	id := a.clientID
	h := e.registry()
	if h == nil {
		return Fence{}, packet.Success
	}
	ctx, cancel := context.WithTimeout(ctx, claimTimeout)
	defer cancel()
	cl, err := h.Claim(ctx, id, a.durable)
	if err != nil {
		e.log.Debug("client cannot be registered", "clientid", id, "err", err)
		return Fence{}, packet.ServerUnavailable
	}
	e.log.Debug("client is registered", "clientid", id, "fence", cl.Fence, "holder", cl.Holder, "held", cl.Held, "lost", cl.Lost)
	if cl.Fence == (Fence{}) {
		return Fence{}, packet.Success
	}
	if s := e.sessionOf(id); s != nil && cl.Holder == "" && cl.Held != (Fence{}) {
		a.resumesHere = s.persisted.Load() != nil
	}
	if code := e.followClaim(ctx, h, a, cl); code != packet.Success {
		h.Settle(id, cl.Fence, false, Presence{})
		return Fence{}, code
	}
	return cl.Fence, packet.Success
}

// claimRequest is a client that asks for its session.
type claimRequest struct {
	clientID       string
	clean, durable bool
	zone           *zoneRef  // of its connection
	who            *Claimant // nil for an import or an adoption
	resumesHere    bool      // set by Engine.claim: the registry knows of a persistent session on this node
	adopt          bool      // it does not itself: see Engine.Adopt
}

// settle ends the claim of c, which has got its session or not.
func (c *Conn) settle(b *Batch, hs *handshake, taken bool) {
	f := hs.claim
	h := b.e.registry()
	if h == nil || f == (Fence{}) {
		return
	}
	id, s := hs.req.ClientID, c.session
	if !taken {
		if s = b.e.movedHere(id, f); s == nil {
			h.Settle(id, f, false, Presence{})
			if hs.announced && b.e.sessionOf(id) == nil {
				h.Forget(id, f)
			}
			return
		}
	}
	s.settle(h, f)
}

// settle ends a claim by which this node has got s.
func (s *Session) settle(h Homes, f Fence) {
	h.Settle(s.clientID, f, true, s.presence())
	s.retractIfDead(h, f)
}

// retractIfDead follows each report that s is here. No lock is held over such a report, so that of its end may have
// come first.
func (s *Session) retractIfDead(h Homes, f Fence) {
	s.mu.Lock()
	dead := s.dead
	s.mu.Unlock()
	if dead {
		h.Forget(s.clientID, f)
	}
}

// movedHere gives the session that has moved here for a claim, if it has, although the client has not stayed for it.
func (e *Engine) movedHere(clientID string, f Fence) *Session {
	s := e.sessionOf(clientID)
	if s == nil {
		return nil
	}
	e.sessions.mu.RLock()
	defer e.sessions.mu.RUnlock()
	if s.dead || s.fence != f {
		return nil
	}
	return s
}

// presence is what others have to know of s.
func (s *Session) presence() (p Presence) {
	s.e.sessions.mu.RLock()
	defer s.e.sessions.mu.RUnlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.presenceLocked()
}

// presenceLocked is presence with sessions.mu and s.mu held.
func (s *Session) presenceLocked() (p Presence) {
	p.Transient = s.expiry == 0
	if w, author := s.willOf(); w != nil {
		p.Will, p.WillAt = &StoredWill{Message: w.m, Delay: w.delay, Author: author}, s.e.timeline.Wall(s.willAt)
	}
	return p
}

// willOf is the will of s, or of its connection, and who leaves it. s.mu is held.
func (s *Session) willOf() (*will, *ClientInfo) {
	c := s.conn.Load()
	w := s.will
	if c != nil {
		c.mu.Lock()
		w = c.will
		c.mu.Unlock()
	}
	if w == nil || w.local {
		return nil, nil
	}
	author := w.info
	if author == nil && c != nil && s.e.hasAccessRules() {
		info := c.describe()
		author = &info
	}
	return w, author
}

// renewPresence tells the registry that the will of s has changed. No lock is held.
func (e *Engine) renewPresence(s *Session) {
	h := e.registry()
	if h == nil {
		return
	}
	e.sessions.mu.RLock()
	s.mu.Lock()
	f, p, dead := s.fence, s.presenceLocked(), s.dead
	s.mu.Unlock()
	e.sessions.mu.RUnlock()
	if !dead && f != (Fence{}) {
		h.Renew(s.clientID, f, p)
		s.retractIfDead(h, f)
	}
}

// forgetPresence tells the registry that s has ended. No lock is held.
func (e *Engine) forgetPresence(s *Session) {
	h := e.registry()
	if h == nil || s.link != nil {
		return
	}
	s.mu.Lock()
	f := s.fence
	s.mu.Unlock()
	if f != (Fence{}) {
		h.Forget(s.clientID, f)
	}
}

// Discard ends the session of a client that lives elsewhere since: one whose fence was given before f. Its connection
// is told 0x8E, and its will is nobody's any more. It reports whether there was one.
func (e *Engine) Discard(clientID string, f Fence) bool {
	b := e.borrowBatch()
	defer b.release()
	s := e.sessionOf(clientID)
	if s == nil {
		return false
	}
	s.mu.Lock()
	has := s.fence
	if s.isUncommitted() {
		has = s.moving.Load().in.fence // that of its last home says nothing about it
	}
	older := has.Before(f)
	if older && s.persisted.Load() != nil && !s.isUncommitted() {
		s.superseded = true // before the connection ends, because that already drops the messages
	}
	s.mu.Unlock()
	if !older {
		return false
	}
	if c := s.conn.Load(); c != nil {
		c.end(b, ending{reason: ReasonTakenOver, code: packet.SessionTakenOver, noWill: true, endSession: true})
	}
	s.mu.Lock()
	s.will, s.willAt = nil, 0
	s.mu.Unlock()
	e.drop(b, s, ReasonTakenOver)
	return true
}

// PublishWill publishes the will of a client whose node has died: as its own node would have, rules and hooks included.
func (e *Engine) PublishWill(clientID string, w StoredWill) {
	b := e.borrowBatch()
	defer b.release()
	w.Message = *w.Message.Clone()
	e.publishWill(b, &Session{e: e, clientID: clientID}, restoredWill(&w))
}

// followClaim says whether a client may come in although the registry names another node, if it does. What this node
// has of it is from before.
func (e *Engine) followClaim(ctx context.Context, h Homes, a *claimRequest, cl Claim) packet.ReasonCode {
	id := a.clientID
	if code := e.resolveArrival(ctx, id); code != packet.Success {
		// The old home may have left for good. Its word is not needed where a later claim has the session at a node that is up.
		if cl.Holder == "" || cl.Lost || !e.Discard(id, cl.Held) {
			return code
		}
	}
	maybe := cl.Lost && cl.Held == (Fence{}) // nobody knows whether the holder has a session
	if cl.Holder == "" || maybe {
		if e.sessionOf(id) != nil {
			return packet.Success
		}
		if to := e.movedTo(id); to != "" { // the registry has not heard of a move
			cl.Lost = maybe && cl.Holder == to
			cl.Holder, maybe = to, false
		} else if cl.Holder == "" && cl.Held != (Fence{}) { // it has gone, and the registry has not heard of it
			cl.Holder = h.Self()
		}
	}
	if cl.Holder == "" || maybe && (a.clean || e.homes.wait.Load() == 0) {
		return packet.Success // what there may be is discarded when its node is back
	}
	if cl.Lost {
		if !a.clean { // a clean start has no use for the old session
			if code := e.waitForHome(id, cl.Holder, maybe); code != packet.Success {
				return code
			}
		}
		e.Discard(id, cl.Held)
		return packet.Success
	}
	e.homes.noteReachable(cl.Holder)
	return e.fetch(ctx, h, a, cl)
}

// String gives the fence as logs show it.
func (f Fence) String() string { return fmt.Sprintf("%d.%d", f.Epoch, f.Count) }
