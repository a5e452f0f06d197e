package engine

import (
	"cmp"
	"slices"

	"github.com/lacewing-mqtt/lacewing/engine/internal/permission"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// This file derives Session.permissions from the subscriptions, and no other file changes them. The value is never stored. It is nil while
// all subscriptions are granted wholly, and no answer of a source can expire.

// updatePermissions is the only writer of s.permissions. derive gets the present value, which may be nil, and returns the next one.
//
// All callers but endDrainedCheck hold s.subMu. That one runs beside them, so derive may be called again.
func (s *Session) updatePermissions(derive func(old *permission.Permissions) *permission.Permissions) {
	for {
		old := s.permissions.Load()
		if next := derive(old); next == old || s.permissions.CompareAndSwap(old, next) {
			return
		}
	}
}

// holdDeliveries makes all deliveries of s wait for the next reconcile. s.subMu is held.
func (s *Session) holdDeliveries() {
	s.noteQueuedUnder(s.permissions.Load())
	s.updatePermissions(func(*permission.Permissions) *permission.Permissions { return &permission.Permissions{Waits: true} })
}

// mayHideTopics reports whether deny rules hide their topics from the wider filters of the client.
func (x *subject) mayHideTopics() bool { return !x.who.Exempt && x.scrutiny.hidesTopics }

// rulesVersion returns a number that changes with everything that a permission.Listing for c is made of.
func (c *Conn) rulesVersion() uint64 {
	return c.l.e.aclChanges.Load() + uint64(c.acl.Revision())
}

// hasWildcard reports whether u can receive a topic that was not checked at SUBSCRIBE.
func (u *sub) hasWildcard() bool { return topic.HasWildcard(u.bare()) }

// describeSub returns u for permission.Listing.Grant. Session.subMu is held.
func (x *subject) describeSub(u *sub) permission.Subscription {
	isWhole := !x.mayHideTopics() || !u.hasWildcard() || x.isExempt(u)
	return permission.Subscription{Name: u.name, Filter: u.bare(), QoS: u.QoS, Parts: u.parts(), Whole: isWhole, WasPartial: u.partial}
}

// wholeGrant returns the grant of u if no rule applies to it. A wide filter is still limited to its parts.
func wholeGrant(l *permission.Listing, u *sub) permission.Grant {
	g, _ := l.Grant(permission.Subscription{Name: u.name, Filter: u.bare(), QoS: u.QoS, Parts: u.parts(), Whole: true}, nil)
	return g
}

// grant returns the grant of u for a connected client, and the answers that it still depends on. Session.subMu is held.
func (x *subject) grant(l *permission.Listing, u *sub) (permission.Grant, []permission.Question) {
	g, missing := l.Grant(x.describeSub(u), x.answers)
	if !g.Denied && len(missing) == 0 {
		u.partial = g.Partial
	}
	return g, missing
}

// grantAll returns the permissions of a connected client for its active subscriptions, and for those that are about to be added.
// They take the exported fields of like, and also wait if answers are missing. Session.subMu is held.
func (x *subject) grantAll(old *permission.Permissions, added []*sub, like permission.Permissions) (_ *permission.Permissions, missing []permission.Question) {
	s := x.s
	subs := append(s.activeSubs(), added...) // a later grant replaces an earlier one with its name
	if old.HasEndedGrants() {                // another goroutine may still deliver what an ended subscription has matched
		s.screen.Store(&screen{s.e.router.generation.Load(), screenOf(subs).filters})
	}
	p, hasOlder := permission.New(nil), s.mayHaveUngranted()
	var suspended []*sub
	if hasOlder && s.subState.has(subsNeedCheck) {
		isAdded := map[string]bool{}
		for _, u := range added {
			isAdded[u.name] = true
		}
		suspended = slices.DeleteFunc(s.subs.all(), func(u *sub) bool { return !u.isSuspended() || isAdded[u.name] })
	}
	// Only a wildcard can match a topic that was not checked at SUBSCRIBE. An older message may have no subscription at all.
	mayHide := x.mayHideTopics() && (hasOlder || slices.ContainsFunc(subs, (*sub).hasWildcard))
	if mayHide || len(suspended) > 0 {
		version := x.conn.rulesVersion() // first, so that a concurrent change leaves the result outdated
		l := permission.WithoutRules().Listing()
		if mayHide {
			l = x.policy.List(x.who, x.answers)
		}
		p = permission.New(l)
		for _, u := range subs {
			g, needed := x.grant(l, u)
			p, missing = p.With(g), append(missing, needed...)
		}
		for _, u := range suspended {
			p = p.WithSuspended(u.bare())
		}
		if hasOlder {
			var needed []permission.Question
			p, needed = p.CoveringOlder(old)
			missing = append(missing, needed...)
		}
		p.Version, p.Number = version, s.e.shares.nextSort()
	}
	p.Waits, p.Spared = like.Waits || len(missing) > 0, like.Spared
	if x.scrutiny.polls {
		p.RefreshAt = like.RefreshAt
	}
	if p.MayWithhold() {
		s.noteQueuedUnder(old)
	}
	if !p.Waits {
		s.subState.set(subsUnchecked, false)
	}
	return p.Reduced(), missing
}

// grantJudged gives a connected client the permissions that p has planned, and returns the answers that they lack. allowed has the
// subscriptions that are about to become active. Session.subMu is held.
func (p *plan) grantJudged(allowed []*sub) (missing []permission.Question) {
	p.s.updatePermissions(func(old *permission.Permissions) (next *permission.Permissions) {
		next, missing = p.grantAll(old, allowed, permission.Permissions{Waits: p.holds, RefreshAt: p.refreshAt, Spared: p.spared})
		return next
	})
	return missing
}

// grantAgain is grantAll between two calls of reconcile, whose results it keeps. Session.subMu is held.
func (x *subject) grantAgain(old *permission.Permissions, added []*sub, refreshAt int64) *permission.Permissions {
	like := *cmp.Or(old, &permission.Permissions{})
	like.RefreshAt = earliest(refreshAt, like.RefreshAt)
	next, missing := x.grantAll(old, added, like)
	if len(missing) > 0 {
		x.s.scheduleCheck(laneUrgent) // it waits for Session.subMu
	}
	return next
}

// addGrant extends the permissions of s to u, before u gets any message. s.subMu is held.
func (s *Session) addGrant(u *sub) {
	c := s.conn.Load()
	if c == nil { // the next login judges u
		s.restoreGrant(u)
		return
	}
	mayHide := c.ofClient() && !c.bypassesRules() && s.e.scrutinyFor(0).hidesTopics
	needsCheck := mayHide && (u.hasWildcard() || s.e.hasSources())
	if !needsCheck && s.permissions.Load().Listing() == nil {
		return
	}
	x := c.subject()
	s.updatePermissions(func(old *permission.Permissions) *permission.Permissions { return x.grantOneMore(old, u) })
	if state := s.stall(); state != notStalled { // u may match kept messages
		s.changeStall(state, stallNoticed)
		s.scheduleCheck(laneUrgent)
	}
}

// grantOneMore returns old with a grant for u. Session.subMu is held.
func (x *subject) grantOneMore(old *permission.Permissions, u *sub) *permission.Permissions {
	var next permission.Permissions
	if old != nil {
		next = *old
	}
	if x.scrutiny.polls && !x.who.Exempt {
		next.RefreshAt = earliest(next.RefreshAt, x.refreshTimeOf(u))
	}

	// One more grant is enough if the listed rules are current, or if neither the other subscriptions nor u need any.
	switch l := old.Listing(); {
	case l == nil:
		if x.isGrantedWholly(u) {
			return next.Reduced()
		}
	case old.Version == x.conn.rulesVersion() && !old.IsWasteful(x.s.subCount()+1):
		if g, missing := x.grant(l, u); len(missing) == 0 {
			return next.With(g)
		}
	}
	return x.grantAgain(old, []*sub{u}, next.RefreshAt)
}

// restoreGrant limits a session that was restored, imported or moved here to the stored parts of its wide filters, and records its
// suspensions, until its client returns. u is about to be added. s.subMu is held, or s is not yet shared.
func (s *Session) restoreGrant(u *sub) {
	s.subState.set(subsUnchecked, true)
	s.updatePermissions(func(p *permission.Permissions) *permission.Permissions {
		if p.Listing() == nil && !u.isWide() && !u.isSuspended() {
			return p
		}
		if p.Listing() == nil {
			p = permission.WithoutRules()
			p.Number = s.e.shares.nextSort()
			for _, earlier := range s.activeSubs() {
				p = p.With(wholeGrant(p.Listing(), earlier))
			}
		}
		if u.isSuspended() {
			return p.WithSuspended(u.bare())
		}
		return p.With(wholeGrant(p.Listing(), u))
	})
}

// widenOffline lets an offline session also queue what p has allowed. Session.subMu is held.
func (p *plan) widenOffline() {
	s, listing := p.s, p.policy.List(p.who, p.answers)
	now := permission.New(listing)
	for _, u := range p.subs {
		if u.to == subSuspended {
			now = now.WithSuspended(u.bare())
		}
		if !u.isQueuingOffline() {
			continue
		}
		described := p.describeSub(u.sub)
		described.Parts = u.toParts
		g, missing := listing.Grant(described, p.answers)
		if len(missing) > 0 || !u.isAllowed {
			described.Whole = true
			g, _ = listing.Grant(described, nil)
		}
		now = now.With(g)
	}
	now.Number = s.e.shares.nextSort()
	s.updatePermissions(func(old *permission.Permissions) *permission.Permissions {
		departure := old.Departure()
		if departure.Listing() == nil || departure.Waits { // it has queued all that its filters match
			departure = permission.New(listing)
			for _, u := range s.activeSubs() {
				departure = departure.With(wholeGrant(listing, u))
			}
		}
		lost := map[string]Parts{}
		for _, u := range p.subs {
			if u.hasLostGroupGrant && u.to == subSuspended {
				departure = departure.Without(u.name)
			} else if u.lostTopics != "" {
				lost[u.name] = u.lostTopics
			}
		}
		next := now.Or(departure.WithoutTopics(lost))
		next.Spared = departure.Spared
		return next
	})
}

// isGrantedWholly reports whether no rule hides a topic from u. Session.subMu is held.
func (x *subject) isGrantedWholly(u *sub) bool {
	if !u.hasWildcard() {
		return true
	}
	isWhole := func(policy *permission.Policy) bool {
		g, missing := policy.List(x.who, x.answers).Grant(x.describeSub(u), x.answers)
		return !g.Partial && len(missing) == 0
	}
	// Groups only allow, so they cannot make a grant partial. Their rules may be too many to list for each filter.
	others := x.policy.WithoutGroups(&x.info)
	return others != nil && isWhole(others) || isWhole(&x.policy)
}

// refreshTimeOf returns the instant at which the first answer about u expires, or 0. It calls no rules, so Session.subMu may be held.
func (x *subject) refreshTimeOf(u *sub) int64 {
	j := x.newJudge()
	for i := range x.policy.Entries {
		if entry := &x.policy.Entries[i]; entry.Source != nil {
			c, r, _ := x.policy.Translate(&x.info, u.request())
			if entry.Source.Concerns(c, r.Action) {
				j.Answer(entry, c, r)
			}
		}
	}
	if j.found.missing { // an earlier entry has decided, or the subscription is from an API
		return x.s.e.expiryOf(j.now)
	}
	return j.found.refreshAt
}

// endGrant removes the grant of a subscription that has ended or is suspended. s.subMu is held.
func (s *Session) endGrant(u *sub) {
	s.subState.set(subsCoverQueue, false)
	s.updatePermissions(func(p *permission.Permissions) *permission.Permissions { return p.Without(u.name) })
}

// trimPermissions rebuilds the permissions of s once half of their grants have ended, which may end them. s.subMu is held.
func (s *Session) trimPermissions() {
	if c := s.conn.Load(); c != nil && s.permissions.Load().IsWasteful(s.subCount()) {
		x := c.subject()
		s.updatePermissions(func(old *permission.Permissions) *permission.Permissions { return x.grantAgain(old, nil, 0) })
	}
}

// mayHaveUngranted reports whether s may have or still get undelivered messages that no active subscription matches. s.subMu is held.
func (s *Session) mayHaveUngranted() bool {
	if s.subState.has(subsCoverQueue) {
		return false
	}
	st := s.status()
	isEmpty := st.queued+st.inflight == 0 && st.moving == nil
	s.subState.set(subsCoverQueue, isEmpty)
	return !isEmpty
}

// endDrainedCheck ends the check of deliveries if only older messages have needed it. s has nothing left to send, but the unacknowledged
// messages of a suspended subscription must not be sent again. s.mu is held.
func (s *Session) endDrainedCheck(unacknowledged int) {
	if s.permissions.Load().Listing() == nil || s.moving.Load() != nil {
		return
	}
	if access := s.access.Load(); access != nil && access.queuedUnder.Load() != nil {
		access.queuedUnder.Store(nil)
	}
	s.updatePermissions(func(p *permission.Permissions) *permission.Permissions {
		if p.HasSuspended() && unacknowledged > 0 {
			return p
		}
		return p.Drained()
	})
}
