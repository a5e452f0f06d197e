package engine

import (
	"context"
	"slices"

	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// A client may leave while a mistake in the rules suspends its subscription or hides a topic. Its session must queue again once the rules
// are corrected. Only a login has all facts that the rules need, so such a subscription is provisional: it queues messages, and is checked
// like a suspended one before its client gets any of them.

// reviewOffline lets the offline session s queue what the rules now allow its client, as far as x describes that client. It never
// makes s queue less than when the client left. It returns false if the authorization of a suspended subscription is unknown.
func (x *subject) reviewOffline(ctx context.Context, s *Session, wait bool) bool {
	if s.gate.Load() == nil && len(s.doubtedSubs()) == 0 {
		return true
	}
	e := x.e
	if !x.complete {
		e.sessions.mu.RLock()
		verified, _, _ := s.knownLogin()
		e.sessions.mu.RUnlock()
		x.info.UnverifiedUsername = e.distrustsUsername(x.info.Username, verified, e.tenants.of(s.clientID), s.policy())
	}
	s.subMu.Lock()
	subs := s.subs.all()
	s.subMu.Unlock()
	r, granted, isSettled := e.revocation.revision.Load(), map[*sub]bool{}, true
	for _, u := range subs {
		if u.reader != nil && u.isSuspended() { // a replay keeps its position
			continue
		}
		allow, known := x.maySubscribe(ctx, u, wait && u.isSuspended())
		switch {
		case known:
			granted[u] = allow
		case u.isSuspended():
			isSettled = false
		case r != nil:
			granted[u] = u.isAllowed(func(k accessCheck) bool { return x.allowedBy(r.rules, k.action, k.name) })
		}
	}

	b := e.borrowBatch()
	defer b.release()
	s.subMu.Lock()
	defer s.subMu.Unlock()
	if s.conn.Load() != nil || s.subState.has(subsClosed) || s.isStub() {
		return true
	}
	revived := slices.DeleteFunc(s.subs.all(), func(u *sub) bool { return !u.isSuspended() || !granted[u] })
	x.widenGate(s, revived, granted)
	for _, u := range revived {
		s.setStanding(b, u, subProvisional)
	}
	return isSettled
}

// widenGate gives the offline session s a gate that admits what its previous gate admitted, and what the rules now allow through the
// granted subscriptions. Those in revived are about to become provisional. s.subMu is held.
func (x *subject) widenGate(s *Session, revived []*sub, granted map[*sub]bool) {
	old, active := s.gate.Load(), s.activeSubs()
	needsOld := slices.ContainsFunc(active, func(u *sub) bool { return u.provisional && !granted[u] })
	if len(revived) == 0 && (old == nil || needsOld) {
		return
	}
	answers := &sourceAnswers{} // a copy, because the answers for x must not apply to a login
	if s.answers != nil {
		answers.rules, answers.verdicts = slices.Clone(s.answers.rules), s.answers.verdicts
	}
	for _, r := range x.fetchedRules() {
		answers.keepRules(r)
	}
	g := &gate{e: s.e, search: s.e.shares.nextSort(), isWidened: true, earlier: old}
	if old != nil && old.isWidened && !needsOld {
		g.earlier = old.earlier
	}
	g.chain = s.e.listChain(x.info, x.loginRules, func() *sourceAnswers { return answers })
	hidesNothing := x.bypassesRules() || s.e.settings.Load().ACLWholeFilters
	for _, u := range slices.Concat(active, revived) {
		wasWhole := g.earlier == nil && !u.isSuspended() && !(u.provisional && granted[u])
		if !wasWhole && !granted[u] {
			continue
		}
		grants := g.wholeGrants(u)
		if !wasWhole && !hidesNothing && !s.e.isExempt(g.chain.client, u) {
			for i := range grants {
				if p := g.chain.place(u, grants[i].filter, answers); p.partial {
					grants[i].before = p.before
				}
			}
		}
		g.put(u.name, grants)
	}
	s.gate.Store(g)
}

// deciding returns the gate that judges a topic: g, or the one that g has widened.
func (g *gate) deciding(name string) *gate {
	if old := g.earlier; old != nil && old.hasGrantFor(name) && (!old.hides(name) || !g.matchesGrant(name)) {
		return old.deciding(name)
	}
	return g
}

// hasGrantFor is matchesGrant for g and the gates that it has widened.
func (g *gate) hasGrantFor(name string) bool {
	return g != nil && (g.matchesGrant(name) || g.earlier.hasGrantFor(name))
}

func (g *gate) matchesGrant(name string) bool {
	_, own, _ := g.e.forRules(g.chain.client, name)
	g.mu.RLock()
	defer g.mu.RUnlock()
	for _, grants := range g.grants {
		if slices.ContainsFunc(grants, func(x grant) bool { return topic.Match(x.filter, own) }) {
			return true
		}
	}
	return false
}

// reviewSuspended is reviewOffline for all offline sessions that have a suspended subscription. It queries no source.
func (e *Engine) reviewSuspended() {
	if !e.revocation.hasSuspended.Load() {
		return
	}
	e.eachClientSession(e.ctx, func(s *Session) {
		if s.conn.Load() != nil || !slices.ContainsFunc(s.doubtedSubs(), (*sub).isSuspended) {
			return
		}
		if x := e.subjectOf(s); x.conn == nil {
			x.reviewOffline(e.ctx, s, false)
		}
	})
}

// suspendProvisional suspends the subscriptions that became provisional after the login of c had checked them. c has not got its CONNACK.
func (c *Conn) suspendProvisional() {
	s := c.session
	if unchecked := slices.DeleteFunc(s.doubtedSubs(), (*sub).isSuspended); len(unchecked) > 0 {
		x := &subject{e: s.e, info: c.describe()}
		x.suspend(s, unchecked, func(string) bool { return false })
		s.e.reviseLater(s)
	}
}
