package engine

import (
	"log/slog"
	"math"
	"slices"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
)

// A subscription that the access rules no longer allow is suspended. It keeps its route and its record, so that it can work again at
// once. Meanwhile it matches no message, has no grant, and counts as offline in its share group. A replay keeps its position.

// A standing is what the access rules have made of a subscription.
type standing uint8

const (
	subActive standing = iota
	subSuspended
	// subProvisional is for an offline session whose suspended subscription the rules seem to allow again. It queues messages, and
	// the next login checks it before any delivery.
	subProvisional
)

func (u *sub) isSuspended() bool { return u.suspended.Load() }

// needsCheck reports whether u is suspended or provisional. The session's subMu or mu is held.
func (u *sub) needsCheck() bool { return u.isSuspended() || u.provisional }

// standing returns the state of u. The session's subMu or mu is held.
func (u *sub) standing() standing {
	switch {
	case u.isSuspended():
		return subSuspended
	case u.provisional:
		return subProvisional
	}
	return subActive
}

// activeSubs returns the subscriptions of s that are not suspended. s.subMu is held.
func (s *Session) activeSubs() []*sub { return slices.DeleteFunc(s.subs.all(), (*sub).isSuspended) }

// needsCheck reports whether s has a suspended or provisional subscription.
func (s *Session) needsCheck() bool {
	s.subMu.Lock()
	defer s.subMu.Unlock()
	needs := s.subState.has(subsNeedCheck) && slices.ContainsFunc(s.subs.all(), (*sub).needsCheck)
	s.subState.set(subsNeedCheck, needs)
	return needs
}

// setStanding changes the state of u in the router and in the store. s.subMu is held.
func (s *Session) setStanding(b *Batch, u *sub, to standing) {
	s.e.router.setSuspended(u, to == subSuspended)
	s.noteSuspension(b, u, to == subProvisional)
	s.noteStanding(u)
	s.subState.set(subsChanged, true)
	b.noteMember(u)
}

// noteStanding updates the flag that spares the search for subscriptions that need a check. s.subMu is held.
func (s *Session) noteStanding(u *sub) {
	if u.needsCheck() {
		s.subState.set(subsNeedCheck, true)
	}
}

// setSuspended changes what u matches. The session's subMu is held.
func (r *router) setSuspended(u *sub, on bool) {
	switch g := u.group; {
	case u.reader != nil:
		u.suspended.Store(on)
	case g != nil:
		r.change(g, func() {
			u.suspended.Store(on)
			g.members[u.pos].suspended = on
			g.updateAttendance(u)
		})
	default:
		u.node.mu.Lock()
		u.suspended.Store(on)
		u.node.memberOf(u).suspended = on
		u.node.mu.Unlock()
	}
	r.generation.Add(1)
}

// suspend suspends active subscriptions of s. s.subMu is held.
func (s *Session) suspend(b *Batch, denied []*sub) {
	if len(denied) == 0 {
		return
	}
	// Other goroutines may still deliver what those have matched. The first screen covers the time until the router has changed.
	isDenied := map[*sub]bool{}
	for _, u := range denied {
		isDenied[u] = true
	}
	kept := screenOf(slices.DeleteFunc(s.activeSubs(), func(u *sub) bool { return isDenied[u] })).filters
	s.screen.Store(&screen{math.MaxUint64, kept})
	for _, u := range denied {
		s.setStanding(b, u, subSuspended)
		s.endGrant(u)
	}
	s.screen.Store(&screen{s.e.router.generation.Load(), kept})
}

const suspensionText = "subscription suspended because the access rules deny it"

// report counts and logs the change c, and acts on the connection. No lock is held.
func (p *plan) report(b *Batch, k *check, c change) {
	s, e, v := p.s, b.e, &b.e.revocation
	client := ClientName{s.clientID, p.info.Username, p.info.HasUsername}
	v.subscriptions.Add(int64(len(c.suspended)))
	for _, u := range c.suspended {
		for _, h := range e.hooks.Load().happened {
			h(ClientEvent{Kind: SubscribeRefused, Client: client, Code: packet.NotAuthorized, Topic: u.name, Text: suspensionText})
		}
	}
	log := func(limiter *loglimit.Limiter, level slog.Level, message, key string, n int) {
		if n == 0 {
			return
		}
		if suppressed, ok := mayLog(limiter, b.now); ok {
			e.log.Log(e.ctx, level, message, "clientid", s.clientID, "username", client.Username, key, n, loglimit.Key, suppressed)
		}
	}
	log(&v.suspensions, slog.LevelWarn, "subscriptions suspended: the access rules deny them", "subscriptions", len(c.suspended))
	log(&v.reactivations, slog.LevelInfo, "suspended subscriptions are allowed again", "subscriptions", c.reactivated)
	switch {
	case p.conn == nil || k.isInline:
	case len(c.suspended) > 0 && !p.scrutiny.isNewLogin && p.conn.disconnectsOnDenial(e):
		p.conn.end(b, ending{reason: ReasonNotAllowed, code: packet.NotAuthorized, text: suspensionText})
	case c.wakes:
		s.pump(b, p.conn)
	}
}
