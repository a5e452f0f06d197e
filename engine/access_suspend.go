package engine

import (
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
)

// A subscription that the access rules no longer allow is suspended. It keeps its route and its record, so that it can work again at
// once. Meanwhile it matches no message, has no grant in the gate, and counts as offline in its share group. A replay keeps its position.

// A standing is what the access rules have made of a subscription.
type standing uint8

const (
	subActive standing = iota
	subSuspended
	subProvisional // see access_offline.go
)

func (u *sub) isSuspended() bool { return u.suspended.Load() }

// isDoubted reports whether u is suspended or provisional, so that each login checks it. The session's subMu or mu is held.
func (u *sub) isDoubted() bool { return u.isSuspended() || u.provisional }

// activeSubs returns the subscriptions of s that are not suspended. s.subMu is held.
func (s *Session) activeSubs() []*sub { return slices.DeleteFunc(s.subs.all(), (*sub).isSuspended) }

func (s *Session) doubtedSubs() []*sub {
	s.subMu.Lock()
	defer s.subMu.Unlock()
	if !s.subState.has(subsDoubted) {
		return nil
	}
	subs := slices.DeleteFunc(s.subs.all(), func(u *sub) bool { return !u.isDoubted() })
	s.subState.set(subsDoubted, len(subs) > 0)
	return subs
}

// setStanding changes the state of u in the router and in the store. s.subMu is held.
func (s *Session) setStanding(b *Batch, u *sub, to standing) {
	s.e.router.setSuspended(u, to == subSuspended)
	s.noteSuspension(b, u, to == subProvisional)
	s.noteDoubted(u)
	s.subState.set(subsChanged, true)
	b.noteMember(u)
}

// noteDoubted updates the flags that spare the search for doubted subscriptions. s.subMu is held.
func (s *Session) noteDoubted(u *sub) {
	if u.isDoubted() {
		s.subState.set(subsDoubted, true)
		s.e.revocation.hasSuspended.Store(true)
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
		u.node.subs()[u.pos].suspended = on
		u.node.mu.Unlock()
	}
	r.generation.Add(1)
}

// suspend suspends the denied subscriptions of s. It drops the undelivered messages that the client has only through them and whose
// topic is not allowed, so that those do not block other messages.
func (x *subject) suspend(s *Session, denied []*sub, allowed func(topic string) bool) {
	e := x.e
	b := e.borrowBatch()
	stopped, kept := s.stopSubs(b, denied)
	b.release()
	if len(stopped) == 0 {
		return
	}
	gone, replayed, drop := screenOf(stopped), replayedBy(stopped), map[string]bool{}
	reprieved, isDenied := screenOf(x.reprieve.subs), func(name string) bool { return !allowed(name) }
	for _, name := range s.contentNames() {
		if !topic.HasWildcard(name) && gone.covers(name) && !kept.covers(name) && !reprieved.covers(name) {
			drop[name] = replayed.covers(name) || slices.ContainsFunc(e.withOriginals(name), isDenied)
		}
	}
	b = e.borrowBatch() // a new round, because allowed may have waited
	defer b.release()
	messages := s.removeMessages(b, true, func(name string) bool { return drop[name] })
	e.revocation.subscriptions.Add(int64(len(stopped)))

	client, hooks := ClientName{s.clientID, x.info.Username, x.info.HasUsername}, e.hooks.Load()
	const text = "subscription suspended because the access rules changed"
	for _, u := range stopped {
		for _, h := range hooks.happened {
			h(ClientEvent{Kind: SubscribeRefused, Client: client, Code: packet.NotAuthorized, Topic: u.name, Text: text})
		}
	}
	b.fireHooks()
	if suppressed, ok := mayLog(&e.revocation.suspensions, b.now); ok {
		e.log.Warn("access rules changed: suspended unauthorized subscriptions", "clientid", s.clientID,
			"username", x.info.Username, "subscriptions", len(stopped), "dropped_messages", messages, loglimit.Key, suppressed)
	}
	switch c := x.conn; {
	case c == nil:
	case c.disconnectsOnDenial(e):
		c.end(b, ending{reason: ReasonNotAllowed, code: packet.NotAuthorized, text: text})
	default:
		s.pump(b, c) // a dropped message may have blocked the queue
	}
}

func compareSubs(a, b *sub) int { return strings.Compare(a.name, b.name) }

// stopSubs suspends the active subscriptions that have the names of those in denied, which is sorted by name. It returns
// them, and a screen with the filters that remain active.
func (s *Session) stopSubs(b *Batch, denied []*sub) (stopped []*sub, kept *screen) {
	s.subMu.Lock()
	defer s.subMu.Unlock()
	if s.subState.has(subsClosed) {
		return nil, nil
	}
	kept = &screen{generation: ^uint64(0)}
	for _, u := range s.activeSubs() {
		if _, found := slices.BinarySearchFunc(denied, u, compareSubs); found {
			stopped = append(stopped, u)
		} else {
			kept.filters = append(kept.filters, u.bare())
		}
	}
	s.screen.Store(kept)
	for _, u := range stopped {
		s.setStanding(b, u, subSuspended)
		s.ungateSub(u)
	}
	s.screen.Store(&screen{b.e.router.generation.Load(), kept.filters})
	s.trimGate()
	return stopped, kept
}

// A reprieve lists the suspended and provisional subscriptions that the rules allow again.
type reprieve struct {
	subs     []*sub
	revision *revision // under which they were checked; may be nil
}

// reactivate ends the suspension of the subscriptions in x. The client of s is the one that they were checked for.
func (s *Session) reactivate(b *Batch, x reprieve) {
	if len(x.subs) == 0 {
		return
	}
	s.subMu.Lock()
	for _, u := range x.subs {
		if !s.subState.has(subsClosed) && !s.isStub() && s.subs.get(u.name) == u && u.isDoubted() {
			s.gateSub(u)
			s.setStanding(b, u, subActive)
		}
	}
	s.subMu.Unlock()
	v := &s.e.revocation
	if suppressed, ok := mayLog(&v.reactivations, b.now); ok {
		s.e.log.Info("suspended subscriptions are allowed again", "clientid", s.clientID, "subscriptions", len(x.subs), loglimit.Key, suppressed)
	}
	if v.revision.Load() != x.revision {
		s.e.reviseLater(s)
	}
}
