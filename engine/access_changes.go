package engine

import (
	"context"
	"hash/maphash"
	"slices"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/permission"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	"github.com/lacewing-mqtt/lacewing/internal/fold"
	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
)

// This file has the events that make sessions outdated. Each marks them, and leaves the rest to Session.reconcile.

// revocation is the state for withdrawing access from clients that already have it.
type revocation struct {
	revision   atomic.Pointer[revision] // nil until the rules have changed
	queue      accessQueue
	exemptions chain[func(*ClientInfo, Subscription) bool]

	hasInvalidRules atomic.Bool // the node's own rules cannot be read, and deny everything

	followsGroups, omitsGroupGrants atomic.Bool // see access_groups.go

	inDoubt       callback[func() bool] // see SetLoginDoubt
	loginCheck    callback[LoginCheck]
	logins        atomic.Uint64 // number of calls to RecheckLogins and RecheckLogin
	willCheck     callback[WillCheck]
	demotionCheck callback[func(*ClientInfo) bool]
	spellings     spellingIndex

	checksBehind, backlogDropped eventAlarm

	subscriptions, clients                  atomic.Int64 // see Revocations
	suspensions, reactivations, disconnects loglimit.Limiter
	withholdings, refusals, removals        loglimit.Limiter
}

// revision is the last change of the node's own access rules.
type revision struct {
	at int64 // wall time
}

// Revocations counts what was withdrawn from clients since the engine was created.
type Revocations struct {
	Subscriptions int64 // suspended because the access rules deny them
	Clients       int64 // disconnected by the LoginCheck
}

// Revocations returns the current counts.
func (e *Engine) Revocations() Revocations {
	return Revocations{e.revocation.subscriptions.Load(), e.revocation.clients.Load()}
}

// ReviseAccess tells the engine that rules, an entry of the authorization chain, has changed at the given time, or
// that Settings.ACLNoMatch, Zone.EnableACL or Zone.ACLWideFilters has. It clears all cached decisions. Call RecheckSubscriptions to apply
// the change to the connected clients. After a restart, call ReviseAccess with the time of the last change, which the restored sessions may
// have missed.
//
// If rules is nil, they cannot be read and deny everything. No subscription is then suspended until the next call.
func (e *Engine) ReviseAccess(rules Authorizer, changed time.Time) {
	e.CleanACLAll()
	r := &revision{changed.UnixNano()}
	e.revocation.hasInvalidRules.Store(rules == nil)
	if e.revocation.revision.Store(r); rules == nil {
		return
	}
	e.eachClientSession(e.ctx, func(s *Session) {
		isConnected := s.conn.Load() != nil
		if isConnected || s.createdAt < r.at {
			s.markOutdated(byRules)
		}
		if !isConnected { // at once, because the messages that an offline session misses are lost
			s.recheck()
		}
	})
}

// RecheckSubscriptions suspends the subscriptions of connected clients that the rules of the last ReviseAccess deny, and reactivates
// those that they allow again. If that depends on an ACL source that fails, or if the engine refuses clients, the client's messages wait
// instead. The error is that of ctx; a later call does the remaining work.
func (e *Engine) RecheckSubscriptions(ctx context.Context) error {
	return e.recheckSessions(ctx, nil, func(s *Session) bool { return s.conn.Load() != nil && s.isOutdated(byRules) })
}

// recheckSessions rechecks the sessions for which isDue returns true, and waits for one attempt at the urgent answers. If usernames is
// not nil, it may skip other users.
func (e *Engine) recheckSessions(ctx context.Context, usernames []string, isDue func(*Session) bool) error {
	var pending []<-chan struct{}
	recheck := func(s *Session) {
		if ctx.Err() == nil && s.recheck() {
			pending = append(pending, s.e.revocation.queue.addAwaited(s))
		}
	}
	var offline []*Session // these come last, because a connected client receives what it has lost until its turn
	e.eachSessionOfUsers(ctx, usernames, func(s *Session) {
		switch {
		case !isDue(s):
		case s.conn.Load() == nil:
			offline = append(offline, s)
		default:
			recheck(s)
		}
	})
	for _, s := range offline {
		recheck(s)
	}
	for _, done := range pending {
		select {
		case <-done:
		case <-ctx.Done():
		case <-e.ctx.Done():
		}
	}
	return ctx.Err()
}

// recheck reconciles s, and leaves the rest to the accessQueue. It reports whether a connected client waits for that.
func (s *Session) recheck() (isUrgent bool) {
	queuesAll := s.conn.Load() == nil && s.permissions.Load().Listing() == nil && !s.needsCheck() // it cannot gain anything
	if queuesAll && !s.dependsOnGroups() {
		return false
	}
	b := s.e.borrowBatch()
	defer b.release()
	return s.scheduleRest(s.reconcile(b, &check{since: b.now}))
}

// scheduleRest hands what a reconcile has left to the accessQueue. It reports whether a connected client waits for that.
func (s *Session) scheduleRest(left progress) (isUrgent bool) {
	switch isUrgent = left.holds || left.resumes; {
	case isUrgent:
		s.scheduleCheck(laneUrgent)
	case len(left.questions) > 0 && (s.conn.Load() == nil || s.isOutdated(byClearedCache)):
		s.scheduleCheck(laneSoon)
	case !left.isSettled() || left.polls:
		s.scheduleCheck(laneRefresh)
	}
	return isUrgent
}

// recheckOnDriver is Session.recheck while c handles a packet. If the check could delay the other connections of the driver, it is left to
// the accessQueue, and so are the deliveries after a login. See check.isInline.
func (s *Session) recheckOnDriver(b *Batch, c *Conn, isInline bool) {
	s.subMu.Lock()
	size := s.subCount()
	if s.subState.has(subsNeedCheck) && s.mayHaveUngranted() {
		size += s.status().queued
	}
	isLarge := size > manyFilters
	if isLarge && s.isOutdated(byNewLogin) && s.conn.Load() == c {
		s.holdDeliveries()
	}
	s.subMu.Unlock()
	if isLarge {
		s.scheduleCheck(laneUrgent)
	} else {
		s.scheduleRest(s.reconcile(b, &check{since: b.now, isInline: isInline}))
	}
}

// resumeCauses returns why s is outdated when c resumes it. sessions.mu is held.
func (c *Conn) resumeCauses(s *Session) causes {
	r := s.e.revocation.revision.Load()
	missedChange := s.lastLogin == nil && r != nil && s.createdAt < r.at // it was restored, or has moved here
	if missedChange || c.mayImpersonate(s) {
		return byNewLogin | byRules
	}
	return byNewLogin
}

// recheckResumed limits the session that c has resumed to the rights of c, which has not got its CONNACK.
func (c *Conn) recheckResumed(b *Batch) {
	if access := c.session.access.Load(); access != nil {
		if !c.session.isOutdated(byClearedCache) { // an operator has said that those are wrong
			c.inheritAnswers(&access.left) // a will of the earlier connection may still need them
		}
		access.left.Reset()
	}
	c.session.recheckOnDriver(b, c, true)
}

// recheckReauthenticated limits the session of c to the rights of its new login.
func (c *Conn) recheckReauthenticated(b *Batch) {
	c.inheritAnswers(&c.acl) // the attributes may have changed
	c.session.markOutdated(byNewLogin)
	c.session.recheckOnDriver(b, c, false)
}

// recheckFetched applies the rules that a packet of c has fetched to its subscriptions.
func (c *Conn) recheckFetched(b *Batch) {
	s := c.session
	if s.subCount() == 0 && s.permissions.Load() == nil || !b.e.scrutinyFor(0).polls {
		return
	}
	s.markOutdated(0)
	c.session.recheckOnDriver(b, c, false)
}

// recheckRefused rechecks the named subscription of c, if it exists, because the rules have denied a SUBSCRIBE that repeats it.
func (c *Conn) recheckRefused(b *Batch, name string) {
	s := c.session
	if s.noteAllowed(name) {
		s.markOutdated(0)
		c.session.recheckOnDriver(b, c, true)
	}
}

// noteAllowed ends the exception that the named subscription has if it is from an API. It reports whether that subscription is active.
func (s *Session) noteAllowed(name string) (isActive bool) {
	s.subMu.Lock()
	defer s.subMu.Unlock()
	u := s.subs.get(name)
	if u == nil || u.isSuspended() {
		return false
	}
	u.wasAllowed = true
	return true
}

// recheckArrived has the kept messages of s examined again at the end of its move, which may have brought more pages. s.mu is held.
func (s *Session) recheckArrived() {
	if s.changeStall(stallHarmless, stallNoticed) {
		s.scheduleCheck(laneUrgent)
	}
}

// catchUpRevocations applies what was revoked while the client was logging in, when the checks of all connections could
// not find it yet.
func (c *Conn) catchUpRevocations(b *Batch, hs *handshake) {
	if how := c.l.eviction.Load(); how != nil {
		c.end(b, *how)
	}
	if b.e.revocation.logins.Load() != hs.logins || c.bannedAs(c.session.clientID, c.username) { // the first check for bans precedes hs.logins
		c.recheckLogin(b)
	}
}

// RefreshAccess clears all cached decisions, and checks all subscriptions against new answers of the ACL sources. Connected clients
// are checked in the background, and the others when they return. While a source fails, its last answers apply.
func (e *Engine) RefreshAccess() {
	e.CleanACLAll()
	if e.hasSources() {
		e.eachClientSession(e.ctx, func(s *Session) { s.refresh("") })
	}
}

// refresh schedules a check of s against new answers, if a subscription overlaps filter or that is empty.
func (s *Session) refresh(filter string) {
	s.subMu.Lock()
	isConcerned := slices.ContainsFunc(s.subs.all(), func(u *sub) bool { return filter == "" || topic.Overlap(u.bare(), filter) })
	s.subMu.Unlock()
	if !isConcerned {
		return
	}
	if s.markOutdated(byClearedCache); s.conn.Load() != nil || s.needsCheck() {
		s.scheduleCheck(laneSoon)
	}
}

// noteNewSource makes the existing subscriptions depend on a source that has been added. Their next delivery has it queried.
func (e *Engine) noteNewSource() {
	if e.scrutinyFor(0).polls {
		e.eachClientSession(e.ctx, func(s *Session) {
			s.markOutdated(0)
			s.recheck()
		})
	}
}

// ExemptSubscriptions keeps the subscriptions for which exempt returns true when the access rules change, until remove
// is called. It is for plugins that subscribe clients regardless of the rules, so nothing is withheld from those subscriptions
// either. exempt must not block or call the engine.
func (e *Engine) ExemptSubscriptions(exempt func(c *ClientInfo, s Subscription) bool) (remove func()) {
	return addToChain(&e.revocation.exemptions, "", 0, exempt)
}

// eachClientSession calls visit for the session of each client, with no lock held, until ctx is done.
func (e *Engine) eachClientSession(ctx context.Context, visit func(*Session)) {
	for from := ""; ; {
		some := e.sessions.chunkFrom(from)
		for _, s := range some {
			if ctx.Err() != nil {
				return
			}
			if s.kind.has(isClient) {
				visit(s)
			}
		}
		if len(some) == 0 {
			return
		}
		from = some[len(some)-1].clientID + "\x00"
	}
}

// refreshIfExpired schedules a refresh if a delivery at now relies on an expired answer. s.mu may be held.
func (s *Session) refreshIfExpired(p *permission.Permissions, now int64) {
	if p.RefreshAt != 0 && now >= p.RefreshAt && !s.isOutdated(byExpiry) {
		s.markOutdated(byExpiry)
		s.scheduleCheck(laneRefresh)
	}
}

// Rules that belong to single users change often, so such a change must not disturb the other clients. Usernames are
// hashed into slots, each with a counter. A change increments its slot's counter and then Engine.aclChanges. The next
// check of each connection notices the latter, and empties its cache only if its own slot has changed.

// userSlots holds the counters. With 100,000 clients, a change clears about 25 caches.
type userSlots [4096]atomic.Uint32

// of returns the counter of all spellings of a username.
func (u *userSlots) of(username string) *atomic.Uint32 {
	return &u[maphash.String(topicSeed, fold.Name(username))%uint64(len(u))]
}

// CleanACLOfUser clears the cached decisions of the clients that have the given username or another spelling of it. It
// takes constant time, and may also clear those of a few other clients.
func (e *Engine) CleanACLOfUser(username string) {
	e.userEpochs.of(username).Add(1)
	e.aclChanges.Add(1)
}

// describeRules returns a number that changes with the rules that concern c, and whether any depend on the options of a request.
func (c *Conn) describeRules() (epoch uint32, byOptions bool) {
	e := c.l.e
	policy := e.policy()
	return uint32(e.aclEpoch.Load()) + e.userEpochs.of(c.username).Load(), policy.DependsOnOptions()
}

// ReviseUsers is like ReviseAccess followed by RecheckSubscriptions, for a change of rules that concerns only the
// usernames for which changed returns true. Unless among is nil, each of them is a spelling of one of its names, and the
// other sessions cost no time. It does not clear cached decisions. changed must not block.
func (e *Engine) ReviseUsers(ctx context.Context, rules Authorizer, among []string, changed func(username string) bool) error {
	e.revocation.revision.Store(&revision{at: time.Now().UnixNano()}) // for the sessions that arrive from other nodes
	return e.recheckSessions(ctx, among, func(s *Session) bool {
		isConcerned := changed(s.names().Username)
		if isConcerned {
			s.markOutdated(byRules)
		}
		return isConcerned
	})
}

// eachSessionOfUsers is like eachClientSession. Unless usernames is nil, it may skip the sessions of other users.
func (e *Engine) eachSessionOfUsers(ctx context.Context, usernames []string, visit func(*Session)) {
	some, isIndexed := e.sessionsOfUsers(usernames)
	if usernames == nil || !isIndexed {
		e.eachClientSession(ctx, visit)
		return
	}
	for _, s := range some {
		if ctx.Err() != nil {
			return
		}
		visit(s)
	}
}
