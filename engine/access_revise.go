package engine

import (
	"context"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
)

// Most deliveries are not checked against the access rules, so a change of the rules has to revisit the existing
// subscriptions. Each change is a revision, and each session records the last revision that it was checked against.
//
// The check needs facts from the client's login, such as its address and whether it is a superuser. An offline session is therefore
// checked when its client resumes it, before anything is delivered. A mistake in the rules that is corrected until then costs it nothing.

// revocation is the state for withdrawing access from clients that already have it.
type revocation struct {
	revision     atomic.Pointer[revision] // nil until ReviseAccess is called
	revisions    atomic.Uint32
	isPaused     atomic.Bool // the last ReviseAccess had no rules
	hasSuspended atomic.Bool // a subscription has been suspended
	refreshes    refreshQueue
	exemptions   chain[func(*ClientInfo, Subscription) bool]

	inDoubt    callback[func() bool] // see SetLoginDoubt
	loginCheck callback[LoginCheck]
	logins     atomic.Uint64 // number of calls to RecheckLogins and RecheckLogin
	willCheck  callback[WillCheck]
	spellings  spellingIndex

	subscriptions, clients                  atomic.Int64 // see Revocations
	suspensions, reactivations, disconnects loglimit.Limiter
	withholdings, refusals                  loglimit.Limiter

	makeTurns sync.Once
	turns     chan struct{} // holds a token for each running Conn.askOnce
}

// revision is one change of the access rules.
type revision struct {
	number uint32 // starts at 1
	rules  Authorizer
	at     int64 // wall time of the change
}

// concerns reports whether s may have subscriptions that were authorized before r. r may be nil.
func (r *revision) concerns(s *Session) bool {
	if r == nil {
		return false
	}
	checked := s.revised.Load()
	return checked < r.number && (checked != 0 || s.createdAt < r.at)
}

// markRevised records that s complies with r.
func (s *Session) markRevised(r *revision) {
	for checked := s.revised.Load(); checked < r.number && !s.revised.CompareAndSwap(checked, r.number); {
		checked = s.revised.Load()
	}
}

// Revocations counts what was withdrawn from clients since the engine was created.
type Revocations struct {
	Subscriptions int64 // suspended because the access rules changed
	Clients       int64 // disconnected by the LoginCheck
}

// Revocations returns the current counts.
func (e *Engine) Revocations() Revocations {
	return Revocations{e.revocation.subscriptions.Load(), e.revocation.clients.Load()}
}

// ReviseAccess tells the engine that rules, an entry of the authorization chain, has changed at the given time, or
// that Settings.ACLNoMatch or Zone.EnableACL has. It clears all cached decisions. From then on, a session that is older
// than the change is checked before its client resumes it. Call RecheckSubscriptions to check the connected clients.
//
// A subscription is suspended only if rules does not allow it and the whole chain denies it, so ACL sources are not
// queried for subscriptions that the change cannot affect. After a restart, call ReviseAccess with the time of the last
// change. If rules is nil, no subscription is suspended until the next call.
func (e *Engine) ReviseAccess(rules Authorizer, changed time.Time) {
	e.CleanACLAll()
	e.revocation.isPaused.Store(rules == nil)
	var r *revision
	if rules != nil {
		r = &revision{e.revocation.revisions.Add(1), rules, changed.UnixNano()}
	}
	e.revocation.revision.Store(r)
	if r != nil { // at once, because the messages that an offline session misses are lost
		e.reviewSuspended()
	}
}

// ExemptSubscriptions keeps the subscriptions for which exempt returns true when the access rules change, until remove
// is called. It is for plugins that subscribe clients regardless of the rules, so nothing is withheld from those subscriptions
// either. exempt must not block or call the engine.
func (e *Engine) ExemptSubscriptions(exempt func(c *ClientInfo, s Subscription) bool) (remove func()) {
	return addToChain(&e.revocation.exemptions, "", 0, exempt)
}

// recheckLookups is how many sessions RecheckSubscriptions lets wait for ACL sources at a time. It is low enough to
// leave room in the auth pools for the clients' own packets.
const recheckLookups = 16

// RecheckSubscriptions suspends the subscriptions of connected clients that the rules of the last ReviseAccess deny, and reactivates
// those that they allow again. A client whose authorization is unknown, because an ACL source has failed, is disconnected and keeps its
// session. The error is that of ctx; a later call does the remaining work.
func (e *Engine) RecheckSubscriptions(ctx context.Context) error {
	r := e.revocation.revision.Load()
	if r == nil {
		return nil
	}
	return e.recheck(ctx, r, nil, func(s *Session) bool { return s.revised.Load() < r.number })
}

// recheck checks the connected clients against r, and reviews the offline sessions, if due returns true for them.
// If usernames is not nil, it may skip other users.
func (e *Engine) recheck(ctx context.Context, r *revision, usernames []string, due func(*Session) bool) error {
	var waiting sync.WaitGroup
	slots := make(chan struct{}, recheckLookups)
	e.eachSessionOfUsers(ctx, usernames, func(s *Session) {
		if !due(s) || s.conn.Load() == nil && s.gate.Load() == nil && len(s.doubtedSubs()) == 0 {
			return
		}
		x := e.subjectOf(s)
		if x.conn == nil {
			if !x.reviewOffline(ctx, s, false) {
				e.enqueueRefresh(s, "")
			}
			return
		}
		if x.revise(ctx, s, r, false) {
			return
		}
		slots <- struct{}{}
		waiting.Go(func() {
			x.reviseOrDisconnect(ctx, s, r)
			<-slots
		})
	})
	waiting.Wait()
	return ctx.Err()
}

// eachClientSession calls visit for the session of each client, with no lock held, until ctx is done.
func (e *Engine) eachClientSession(ctx context.Context, visit func(*Session)) {
	for from := ""; ; {
		some := e.sessionsFrom(from)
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

// lastLogin is what the access rules need to know about an offline client, apart from its names and its zone.
type lastLogin struct {
	requestedAt int64 // see Conn.requestedAt

	peer                                  netip.Addr
	superuser, foldUsername, foldClientID bool
	leftForShutdown                       bool // see Engine.AnnounceShutdown
	unverified                            bool
	verified                              Names
	account                               Account
	cert                                  *PeerCert // without DER
	attributes                            *Attributes
	rules                                 Authorizer // Decision.Rules
}

// summarizeLogin returns the lastLogin of a connection that is ending. It takes only leaf locks.
func (c *Conn) summarizeLogin() *lastLogin {
	l := &lastLogin{peer: c.info.Peer.Addr(), superuser: c.superuser, foldUsername: c.foldUsername, foldClientID: c.foldClientID}
	if cert := c.info.PeerCert; cert != nil {
		l.cert = &PeerCert{CommonName: cert.CommonName, Subject: cert.Subject}
	}
	l.attributes, l.rules, l.requestedAt = c.attributes(), c.loginRules(), c.requestedAt
	l.verified, l.unverified, l.account = c.verified, c.unverified, c.account
	return l
}

// loginRules returns the rules that came with the client's login, or nil.
func (c *Conn) loginRules() Authorizer {
	a, h := accessOf(&c.acl)
	if h == nil {
		return nil
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	return h.loginRules
}

// subject is a client whose existing access is being checked. It has its own cache for the results of ACL sources, so
// that the check does not disturb a packet that the connection is handling.
type subject struct {
	e          *Engine
	info       ClientInfo
	acl        atomic.Pointer[aclCache]
	conn       *Conn      // nil if the client is offline or is still logging in
	complete   bool       // info has the facts of a login, and not only the names and the zone
	loginRules Authorizer // may be nil
	// reprieve is the result of revise for a client that is still logging in.
	reprieve reprieve
	// selects, if set, chooses the active subscriptions that revise checks, instead of those that the revision does not allow.
	selects   func(*sub) bool
	isRefresh bool                   // see access_refresh.go
	verdicts  map[verdictKey]Verdict // what the TopicSources have answered
	claimant  *Claimant              // set for a client that is still logging in
}

func (e *Engine) newSubject(info ClientInfo, loginRules Authorizer) *subject {
	x := &subject{e: e, info: info, loginRules: loginRules, complete: true}
	if loginRules != nil {
		cacheOf(&x.acl).ensureAccess().loginRules = loginRules
	}
	return x
}

// subjectOf describes the client of s as well as it is known.
func (e *Engine) subjectOf(s *Session) *subject {
	e.sessions.mu.RLock()
	c, l := s.conn.Load(), s.lastLogin
	info := ClientInfo{ClientID: s.clientID, Username: s.username, HasUsername: s.hasUsername, Zone: s.zone.Load().name}
	info.Mountpoint, info.Tenant = s.mountpoint(), e.tenants.of(s.clientID).nameOrEmpty()
	e.sessions.mu.RUnlock()
	switch {
	case c != nil:
		x := e.newSubject(c.describe(), c.loginRules())
		x.conn = c
		return x
	case l == nil:
		return &subject{e: e, info: info}
	}
	info.Peer, info.Superuser, info.PeerCert, info.Attributes = netip.AddrPortFrom(l.peer, 0), l.superuser, l.cert, l.attributes
	info.FoldUsername, info.FoldClientID = l.foldUsername, l.foldClientID
	info.UnverifiedUsername = l.unverified && e.settings.Load().VerifyUsernames
	return e.newSubject(info, l.rules)
}

// bypassesRules reports whether no access rules apply to the client.
func (x *subject) bypassesRules() bool {
	z, ok := x.e.Zone(x.info.Zone)
	return x.info.Superuser || ok && !z.EnableACL
}

// allowedBy reports whether rules, as the only entry of the chain, would allow the action.
func (x *subject) allowedBy(rules Authorizer, action Action, name string) bool {
	v := x.e.Evaluate(rules, &x.info, action, name)
	if v == Ignore {
		v = x.e.noMatch(action, func() bool { return confines(rules, &x.info) || hasOwnAllowList(&x.acl, &x.info) })
	}
	return v == Allow
}

// suspects returns the active subscriptions of s that rules does not allow and that are not exempt. A subscription to copies is
// always a suspect, because the ACL sources may never have been asked about the originals.
func (x *subject) suspects(s *Session, rules Authorizer) []*sub {
	if x.bypassesRules() {
		return nil
	}
	s.subMu.Lock()
	subs := s.activeSubs()
	s.subMu.Unlock()
	return slices.DeleteFunc(subs, func(u *sub) bool {
		isAllowed := u.isAllowed(func(k accessCheck) bool { return x.allowedBy(rules, k.action, k.name) })
		return isAllowed && !u.matchesCopies() || x.e.isExempt(&x.info, u)
	})
}

// isExempt reports whether a plugin gives client c the subscription u regardless of the rules.
func (e *Engine) isExempt(c *ClientInfo, u *sub) bool {
	return slices.ContainsFunc(e.revocation.exemptions.get(), func(l chainEntry[func(*ClientInfo, Subscription) bool]) bool {
		return l.value(c, u.Subscription)
	})
}

// may evaluates the whole chain. known is false if an ACL source has failed, or would have to be queried and
// wait is false.
func (x *subject) may(ctx context.Context, k accessCheck, options accessOptions, wait bool) (allow, known bool) {
	for {
		allow, q := x.e.permittedWith(&x.info, &x.acl, k.action, k.name, options, x.e.time())
		if q == nil {
			x.noteVerdicts()
			forgetVerdicts(&x.acl)
			return allow, !x.isRefresh || !hasSkippedSource(&x.acl)
		}
		if q.failed || !wait {
			return false, false
		}
		done := make(chan struct{})
		b := x.e.borrowBatch()
		q.runDetached(b, &x.acl, func(*Batch) { close(done) })
		b.release()
		select {
		case <-done:
		case <-ctx.Done():
			return false, false
		}
	}
}

// maySubscribe is may for all checks of u.
func (x *subject) maySubscribe(ctx context.Context, u *sub, wait bool) (allow, known bool) {
	if x.e.isExempt(&x.info, u) {
		return true, true
	}
	for k := range u.checks {
		if allow, known = x.may(ctx, k, optionsOf(u.QoS, false), wait); !allow || !known {
			break
		}
	}
	return allow, known
}

// revise suspends the subscriptions of s that r denies, and reactivates those that are allowed again. r may be nil. It returns false,
// and changes no subscription, if the authorization of any is unknown or if s is leaving this node.
func (x *subject) revise(ctx context.Context, s *Session, r *revision, wait bool) bool {
	if x.conn != nil {
		s.updateGate()
	}
	var denied, suspects []*sub
	if x.selects != nil {
		s.subMu.Lock()
		suspects = slices.DeleteFunc(s.activeSubs(), func(u *sub) bool { return !x.selects(u) })
		s.subMu.Unlock()
	} else if r != nil {
		suspects = x.suspects(s, r.rules)
	}
	x.reprieve = reprieve{revision: r}
	doubted := s.doubtedSubs()
	suspects = slices.DeleteFunc(suspects, func(u *sub) bool {
		_, isDoubted := slices.BinarySearchFunc(doubted, u, compareSubs)
		return isDoubted
	})
	for i, u := range slices.Concat(suspects, doubted) {
		switch allow, known := x.maySubscribe(ctx, u, wait); {
		case !known:
			return false
		case !allow && !u.isSuspended():
			denied = append(denied, u)
		case i >= len(suspects) && allow:
			x.reprieve.subs = append(x.reprieve.subs, u)
		}
	}
	if x.claimant != nil && x.e.Rejects(s.clientID, x.claimant) { // the owner has logged in meanwhile, so Engine.open refuses the client
		x.reprieve.subs = nil
		return true
	}
	if len(denied) > 0 && s.isStub() { // the new home node checks it
		return false
	}
	if x.isRefresh && s.conn.Load() != x.conn { // the answers are for an earlier login
		return false
	}
	if x.conn != nil {
		x.adoptAnswers(s)
	}
	if c := x.conn; c != nil && len(x.reprieve.subs) > 0 && s.conn.Load() == c {
		b := x.e.borrowBatch()
		s.reactivate(b, x.reprieve)
		s.pump(b, c) // continues a replay
		b.release()
	}
	if x.conn != nil && s.conn.Load() != x.conn { // the client has left during the check
		x.e.reviseLater(s)
	}
	if len(denied) > 0 {
		slices.SortFunc(denied, compareSubs)
		x.suspend(s, denied, func(name string) bool {
			allow, _ := x.may(ctx, accessCheck{ActionSubscribe, name}, 0, wait)
			return allow
		})
		if x.e.revocation.revision.Load() != r { // the check for a later revision may have found them still active
			x.e.reviseLater(s)
		}
	}
	if r != nil && !x.isRefresh && !x.info.Superuser { // the next login may not be a superuser's
		s.markRevised(r)
	}
	return true
}

// reviseOrDisconnect is revise for a connected client, and waits for ACL sources. If there is no answer, it disconnects
// the client, because the client must not keep receiving and its messages must not be dropped on a guess.
func (x *subject) reviseOrDisconnect(ctx context.Context, s *Session, r *revision) {
	if x.revise(ctx, s, r, true) || ctx.Err() != nil {
		return
	}
	b := x.e.borrowBatch()
	defer b.release()
	x.conn.end(b, ending{reason: ReasonAccessUnknown, code: unknownCode, text: unknownText})
}

// sessionToRevise returns the session that the client is about to resume if it may have denied or suspended subscriptions, and
// otherwise nil. Another user's session gets the stricter check of session_recheck.go instead. A client that the session rejects
// must not change it.
func (c *Conn) sessionToRevise(b *Batch, hs *handshake) *Session {
	if hs.connect.CleanStart || !c.ofClient() {
		return nil
	}
	r, s := b.e.revocation.revision.Load(), b.e.sessionOf(hs.req.ClientID)
	if s == nil || !sameUser(s.names().Username, c.username) || b.e.Rejects(s.clientID, c.claimant()) {
		return nil
	}
	if hs.revised != s && (len(s.doubtedSubs()) > 0 || c.mayImpersonate(s)) {
		return s
	}
	if r == nil || s.revised.Load() >= r.number {
		return nil
	}
	isDue := r.concerns(s) || b.e.subjectOf(s).complete // only a restored or moved session is judged by its age
	if isDue && (s.subs.len.Load() > manyFilters || len(b.e.newSubject(c.describeAdmitted(hs), c.loginRules()).suspects(s, r.rules)) > 0) {
		if hs.revised == s && hs.reprieve.revision == r { // a superuser's check is not recorded
			return nil
		}
		return s
	}
	s.markRevised(r)
	return nil
}

// reviseBeforeResume checks the subscriptions of s, and then calls findSession again. The check can be slow,
// so the claim to the client ID is released meanwhile.
func (c *Conn) reviseBeforeResume(b *Batch, hs *handshake, s *Session) Next {
	c.settle(b, hs, false)
	x := b.e.newSubject(c.describeAdmitted(hs), c.loginRules())
	x.claimant = c.claimant()
	if c.mayImpersonate(s) { // any subscription may have been granted to the verified owner of the username
		x.selects = func(*sub) bool { return true }
	}
	return c.runBlocking(nil, func(ctx context.Context) func(*Batch) Next {
		// If the session has just moved here, messages that are still to arrive would miss the check.
		s.awaitMove(ctx)
		why := ""
		if s.moving.Load() != nil {
			why = "the session must be checked against changed access rules, and is still moving between nodes"
		} else if !x.revise(ctx, s, x.e.revocation.revision.Load(), true) {
			why = "the session must be checked against changed access rules, and " + unknownText
		}
		return func(b *Batch) Next {
			hs.why, hs.revised, hs.reprieve = why, s, x.reprieve
			if why != "" {
				return c.refuse(b, packet.ServerUnavailable)
			}
			return c.findSession(b, hs)
		}
	})
}

// catchUpRevocations applies what was revoked while the client was logging in, when the checks of all sessions could
// not find its connection yet.
func (c *Conn) catchUpRevocations(b *Batch, hs *handshake, resumed bool) {
	v := &b.e.revocation
	if how := c.l.eviction.Load(); how != nil {
		c.end(b, *how)
	}
	if v.logins.Load() != hs.logins || c.bannedAs(c.session.clientID, c.username) { // the first check for bans precedes hs.logins
		c.recheckLogin(b)
	}
	if resumed {
		c.session.refreshIfStale()
	}
	switch r := v.revision.Load(); {
	case r == nil:
	case !resumed:
		c.session.markRevised(r)
	case r.concerns(c.session):
		b.e.reviseLater(c.session)
	}
}

// reviseLater checks one session in the background, whether or not it was checked before.
func (e *Engine) reviseLater(s *Session) {
	e.workers.start(func() {
		r, x := e.revocation.revision.Load(), e.subjectOf(s)
		if r == nil {
			return
		}
		if x.conn != nil {
			x.reviseOrDisconnect(e.ctx, s, r)
		} else {
			s.revised.Store(0) // leaves it to the client's return
			x.reviewOffline(e.ctx, s, true)
		}
	})
}
