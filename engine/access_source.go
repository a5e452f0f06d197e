package engine

import (
	"context"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
	"github.com/lacewing-mqtt/lacewing/internal/overload"
)

// source is an entry of the authorization chain that queries an external server: a RuleSource or a TopicSource.
//
// Rules are fetched when a client first needs them, not at login. Many clients that reconnect after a restart only
// receive messages, and superusers need no rules, so this spares the database many queries. It also lets clients
// connect while the database is unreachable. The cost is one round trip at the first SUBSCRIBE or PUBLISH. Expired
// rules are fetched again in the same way, so an idle client costs nothing. Sources are queried sequentially, because
// the first one usually decides.
//
// The connection is suspended during a lookup, which preserves the order of its packets. The packet that caused the
// lookup is then handled again. The result applies to that packet even if it has already expired, which guarantees
// progress when caching is disabled. See access_failure.go for lookups that fail.
type source struct {
	rules     RuleSource // exactly one of rules and topics is set
	topics    TopicSource
	selective Selective // nil if the source applies to all clients
	pool      *authPool
	turns     accessTurns
	removed   atomic.Bool
	failures  loglimit.Limiter
	unknowns  loglimit.Limiter
}

// AddRuleSource adds s to the authorization chain and clears all cached decisions. The chain is ordered as described
// for AddAuthenticator. s may also implement Limited and Selective.
//
// Calling remove cancels the source's running calls. Clients that were waiting for it are checked against the rest of
// the chain.
func (e *Engine) AddRuleSource(name string, sequence int, s RuleSource) (remove func()) {
	return e.addSource(name, sequence, &source{rules: s}, s)
}

// AddTopicSource is like AddRuleSource, but for a TopicSource.
func (e *Engine) AddTopicSource(name string, sequence int, s TopicSource) (remove func()) {
	return e.addSource(name, sequence, &source{topics: s}, s)
}

func (e *Engine) addSource(name string, sequence int, s *source, a any) (remove func()) {
	s.pool = e.newAuthPool(name, a, overload.Access)
	s.selective, _ = a.(Selective)
	undo := addToChain(&e.authorizers, name, sequence, accessEntry{source: s})
	e.CleanACLAll()
	e.restoreGates()
	return func() {
		undo()
		e.CleanACLAll()
		s.removed.Store(true)
		s.pool.close()
	}
}

// AccessWaits is like AuthWaits, but for each RuleSource and TopicSource.
func (e *Engine) AccessWaits() []AuthWait {
	var pools []*authPool
	for _, l := range e.authorizers.get() {
		if s := l.value.source; s != nil {
			pools = append(pools, s.pool)
		}
	}
	return e.sumWaits(pools)
}

// clientAccess holds what the login and the ACL sources have returned for one client. It is guarded by the mu of the
// aclCache that points to it.
type clientAccess struct {
	loginRules Authorizer // Decision.Rules of the login; may be nil
	attributes *Attributes
	lease      *lease // nil if the login does not expire
	rules      []fetchedRules
	verdicts   []cachedVerdict // TopicSource results for the current packet; older results are in the decision cache
	outages    []outage        // at most one for each source
	answered   []*source       // the sources that have answered for this connection
	cleaned    uint64          // number of CleanACL calls for this client
	changes    uint64          // number of changes of loginRules and rules
	skipped    bool            // a source has failed open
	pending    *aclLookup
}

// fetchedRules is the result of a RuleSource for one client.
type fetchedRules struct {
	source  *source
	rules   Authorizer // nil if the source has no rules for the client
	known   bool       // false if the source failed and is being skipped (fail open)
	version uint64     // see clientAccess.version
	until   int64      // instant at which the rules expire
	current bool       // the current packet waited for these rules, and uses them even if they have expired
	taken   bool       // the session has them; see Session.takeAnswers
}

// cachedVerdict is the result of a TopicSource for one action and topic.
type cachedVerdict struct {
	source  *source
	key     aclKey
	verdict Verdict
	until   int64
}

// version returns a number that changes whenever the results of ACL sources are invalidated.
func (h *clientAccess) version(e *Engine) uint64 { return e.aclEpoch.Load() + h.cleaned }

// ensureAccess returns the clientAccess of a, creating it if necessary.
func (a *aclCache) ensureAccess() *clientAccess {
	if a.access.Load() == nil {
		a.access.CompareAndSwap(nil, new(clientAccess))
	}
	return a.access.Load()
}

// accessOf returns the cache in p and its clientAccess. Either may be nil.
func accessOf(p *atomic.Pointer[aclCache]) (*aclCache, *clientAccess) {
	if a := p.Load(); a != nil {
		return a, a.access.Load()
	}
	return nil, nil
}

// granted evaluates the rules that came with the login.
func (a *aclCache) granted(c *ClientInfo, key aclKey) Verdict {
	a.mu.Lock()
	rules := a.access.Load().loginRules
	a.mu.Unlock()
	if rules == nil {
		return Ignore
	}
	return verdictFor(rules, c, key)
}

// concerns reports whether s has to be queried for an action of client c.
func (s *source) concerns(c *ClientInfo, action Action) bool {
	return (action != ActionReplay || s.rules != nil) && (s.selective == nil || s.selective.Concerns(c))
}

// cachedResult returns the verdict of s for client c, whose cache is in p, and the instant at which it expires. If s
// has to be queried first, it returns the lookup in q instead.
func (s *source) cachedResult(p *atomic.Pointer[aclCache], c *ClientInfo, key aclKey, now int64) (
	v Verdict, until int64, q *aclLookup) {
	if !s.concerns(c, key.action) {
		return Ignore, math.MaxInt64, nil
	}
	a := cacheOf(p)
	h := a.ensureAccess()
	a.mu.Lock()
	version := h.version(s.pool.e)
	for _, r := range h.rules {
		if r.source != s || !r.current && (now >= r.until || r.version != version) {
			continue
		}
		a.mu.Unlock()
		if r.rules != nil {
			v = verdictFor(r.rules, c, key)
		}
		return v, r.until, nil
	}
	for _, r := range h.verdicts {
		if r.source == s && r.key == key {
			a.mu.Unlock()
			return r.verdict, r.until, nil
		}
	}
	q = &aclLookup{source: s, client: *c, key: key, version: version, since: now, repeated: slices.Contains(h.answered, s)}
	h.recentOutage(q, now)
	a.mu.Unlock()
	return Ignore, 0, q
}

// aclLookup is one query to an ACL source, with its retry state.
type aclLookup struct {
	source  *source
	client  ClientInfo
	key     aclKey
	version uint64 // clientAccess.version when the lookup was created

	since    int64         // instant at which the lookup was created
	backoff  time.Duration // delay before the next attempt; 0 for the first
	repeated bool          // the source has answered for this connection before
	once     bool          // do not retry after a failure
	timedOut bool          // the last attempt exceeded AuthLimits.Timeout
	failed   bool          // make no attempt; the authorization is unknown
}

type lookupResult struct {
	rules   Authorizer
	verdict Verdict
	err     error
}

// withoutReply returns the result of an attempt that timed out or was never made.
func (q *aclLookup) withoutReply() lookupResult {
	if q.timedOut {
		return lookupResult{err: errTimedOut}
	}
	return lookupResult{err: errNotAttempted}
}

// call queries the source. It may block until ctx is done.
func (q *aclLookup) call(ctx context.Context) (r lookupResult) {
	began := time.Now()
	if s := q.source; s.rules != nil {
		r.rules, r.err = s.rules.FetchRules(ctx, &q.client)
	} else {
		r.verdict, r.err = s.topics.AskTopic(context.WithValue(ctx, optionsKey{}, q.key.options), &q.client, q.key.action, q.key.topic)
	}
	if r.err == nil {
		q.source.turns.callTime.Store(int64(time.Since(began)))
	}
	q.source.turns.failing.Store(r.err != nil)
	return r
}

// record stores the result of an attempt in the cache in p. It reports whether the lookup should be retried.
func (q *aclLookup) record(b *Batch, p *atomic.Pointer[aclCache], r lookupResult) (again bool) {
	q.timedOut = false
	if r.err != nil {
		return q.noteFailure(b, p, r.err)
	}
	s, e := q.source, b.e
	now := e.time()
	until := now
	if cfg := &e.settings.Load().ACLCache; cfg.Enabled {
		until = cfg.end(now)
	}
	a := cacheOf(p)
	h := a.ensureAccess()
	a.mu.Lock()
	defer a.mu.Unlock()
	h.endOutage(s)
	if !slices.Contains(h.answered, s) {
		h.answered = slices.DeleteFunc(h.answered, func(old *source) bool { return old.removed.Load() })
		h.answered = append(h.answered, s)
	}
	if s.rules != nil {
		a.noteRules(r.rules)
		h.storeRules(fetchedRules{source: s, rules: r.rules, known: true, version: q.version, until: until, current: true})
		return false
	}
	if q.version != h.version(e) { // the cache was cleared during the call
		until = now
	}
	h.verdicts = append(h.verdicts, cachedVerdict{s, q.key, r.verdict, until})
	return false
}

// storeRules replaces the cached rules of a source. The cache's mu is held.
func (h *clientAccess) storeRules(r fetchedRules) {
	h.rules = slices.DeleteFunc(h.rules, func(old fetchedRules) bool { return old.source == r.source || old.source.removed.Load() })
	h.rules = append(h.rules, r)
	h.changes++
}

// forgetVerdicts drops the TopicSource results. They are searched linearly, so they must not accumulate.
func forgetVerdicts(p *atomic.Pointer[aclCache]) {
	if a, h := accessOf(p); h != nil {
		a.mu.Lock()
		h.verdicts = nil
		a.mu.Unlock()
	}
}

// finishPacket discards the lookup results and failures that apply only to the current packet.
func finishPacket(p *atomic.Pointer[aclCache]) {
	a, h := accessOf(p)
	if h == nil {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	h.verdicts = nil
	for i := range h.rules {
		h.rules[i].current = false
	}
	for i := range h.outages {
		h.outages[i].current = false
	}
}

// markPending records a lookup that a hook needed in Engine.Authorized. The caller of the hook then starts it.
func (q *aclLookup) markPending(p *atomic.Pointer[aclCache]) {
	a := cacheOf(p)
	h := a.ensureAccess()
	a.mu.Lock()
	h.pending = q
	a.mu.Unlock()
}

// pendingLookup removes and returns the lookup that markPending recorded, or nil.
func pendingLookup(p *atomic.Pointer[aclCache]) (q *aclLookup) {
	a, h := accessOf(p)
	if h == nil {
		return nil
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	q, h.pending = h.pending, nil
	return q
}

// aclLookupPending reports whether a hook refused only because an ACL source has to be queried first. If so, it sets
// b.unknown to the lookup.
func (c *Conn) aclLookupPending(b *Batch) bool {
	b.unknown = pendingLookup(&c.acl)
	return b.unknown != nil
}

// startLookup suspends the connection until the lookup in b.unknown has completed or finally failed. It then calls
// then, which handles the current packet again.
func (c *Conn) startLookup(b *Batch, then func(*Batch) Next) Next {
	q := b.unknown
	b.unknown = nil
	hs := c.hs
	proceed := func(r lookupResult) func(*Batch) Next {
		return func(b *Batch) Next {
			c.hs = hs
			if c.ended.Load() {
				return Stop
			}
			if r.err != nil && b.e.closing.Load() { // a shutdown is not a failure of the source; the client can reconnect
				return c.refuseShuttingDown(b)
			}
			if q.record(b, &c.acl, r) {
				b.unknown = q
				return c.startLookup(b, then)
			}
			if q.source.rules != nil && c.session != nil {
				c.session.updateGate()
			}
			b.reply = replyWait{}
			next := then(b)
			c.flushAcks(b)
			if next != Hold { // Hold means that the packet needs another lookup
				finishPacket(&c.acl)
			}
			return next
		}
	}
	if hs == nil {
		c.hs = &handshake{}
	}
	c.hs.pool, c.hs.lookup = q.source.pool, q
	c.hs.work = func(ctx context.Context) func(*Batch) Next { return proceed(q.call(ctx)) }
	c.hs.fallback = func(b *Batch) Next { return proceed(q.withoutReply())(b) }
	return Hold
}

// postponePublish suspends the current message, whose topic is name, until the lookup in b.unknown completes. next is
// the index of the Publish hook at which to continue. A QoS 2 packet ID is released meanwhile, so that a client that
// reconnects and resends the message is not told that the broker already has it.
func (c *Conn) postponePublish(b *Batch, p *packet.Publish, name string, next int) Next {
	if p.QoS == 2 {
		c.forgetQoS2(p.PacketID)
	}
	if b.unknown.failed {
		return c.failPublish(b, p)
	}
	return c.startLookup(b, c.continuePublish(b, p, name, next))
}

// continuePublish returns a function that handles the current message again after a suspension.
func (c *Conn) continuePublish(b *Batch, p *packet.Publish, name string, next int) func(*Batch) Next {
	in, m, hooks := *p, b.msg.Clone(), b.e.hooks.Load()
	in.Topic, in.Payload, in.Properties = nil, nil, nil // these point into the read buffer
	c.unhandled.Add(1)
	return func(b *Batch) Next {
		c.unhandled.Add(-1)
		if b.e.hooks.Load() != hooks {
			next = 0
		}
		b.in, b.msg = in, *m
		return c.authorizeAndRoute(b, &b.in, c.zone.load(), b.lookupString(name), next)
	}
}

// subscribeProgress records the Subscribe hook at which to continue after a lookup.
type subscribeProgress struct {
	hooks *hookSet
	next  int
	sub   Subscription

	replay *replayRequest // set for a replay subscription
	reason string         // why that has failed

	awaitsCuts bool // the session is still arriving, so the filter has to wait
}

// postponeSubscribe is like postponePublish, but for a SUBSCRIBE whose progress is x. Decoding has already copied
// its filters out of the read buffer.
func (c *Conn) postponeSubscribe(b *Batch, p packet.Subscribe, x subscribing) Next {
	staged := b.reply.staged
	return c.startLookup(b, func(b *Batch) Next {
		b.reply.staged = staged
		return c.subscribeRest(b, &p, x)
	})
}

// willsInProgress holds the wills that are passing through the Publish hooks, by client ID. It lets Engine.Authorized
// find the access rules of a client that has already disconnected.
type willsInProgress struct {
	n  atomic.Int32
	mu sync.Mutex // no other lock is taken under it
	m  map[string]*will
}

func (p *willsInProgress) of(id string) *will {
	if p.n.Load() == 0 {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.m[id]
}

// add registers w until done is called.
func (p *willsInProgress) add(id string, w *will) (done func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.m == nil {
		p.m = map[string]*will{}
	}
	p.m[id] = w
	p.n.Store(int32(len(p.m)))
	return func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		if p.m[id] == w {
			delete(p.m, id)
		}
		p.n.Store(int32(len(p.m)))
	}
}

// runDetached performs q without suspending a connection. It stores the outcome in the cache in p and then calls then.
func (q *aclLookup) runDetached(b *Batch, p *atomic.Pointer[aclCache], then func(*Batch)) {
	proceed := func(b *Batch, r lookupResult) Next {
		if q.record(b, p, r) {
			q.runDetached(b, p, then)
		} else {
			then(b)
		}
		return Stop
	}
	fallback := func(b *Batch) Next { return proceed(b, q.withoutReply()) }
	if b.e.closing.Load() { // no new calls start during a shutdown
		fallback(b)
		return
	}
	work := func(ctx context.Context) func(*Batch) Next {
		r := q.call(ctx)
		return func(b *Batch) Next { return proceed(b, r) }
	}
	q.source.pool.newCall(nil, work, fallback, q).submit(b)
}

// WhenAuthorized is like Authorized, but waits for ACL sources. It calls then exactly once: before returning if no
// source has to be queried, and otherwise later, on another goroutine. If a source fails and the authorization is
// unknown, allowed is false.
func (e *Engine) WhenAuthorized(c *ClientInfo, action Action, topic string, then func(allowed bool)) {
	e.CheckAccess(c, action, topic, func(code packet.ReasonCode) { then(code == packet.Success) })
}

// CheckAccess is like WhenAuthorized, but reports the reason code that an MQTT 5 client would get: Success,
// NotAuthorized, or QuotaExceeded if the authorization is unknown and the client should try again later.
func (e *Engine) CheckAccess(c *ClientInfo, action Action, topic string, then func(packet.ReasonCode)) {
	client := *c
	if action == ActionSubscribe {
		topic = bareFilter(topic)
	}
	e.checkAccess(&client, new(atomic.Pointer[aclCache]), action, topic, then)
}

// checkAccess implements CheckAccess. cache collects the results of ACL sources if the client is not connected.
func (e *Engine) checkAccess(
	c *ClientInfo, cache *atomic.Pointer[aclCache], action Action, topic string, then func(packet.ReasonCode)) {
	b := e.borrowBatch()
	defer b.release()
	var allowed bool
	var q *aclLookup
	if conn := e.connOf(c.ClientID); conn != nil {
		cache = &conn.acl
		allowed = conn.allowed(b, action, topic, 0)
		q, b.unknown = b.unknown, nil
	} else {
		allowed, q = e.permitted(c, cache, action, topic, b.now)
	}
	code := packet.NotAuthorized
	switch {
	case allowed:
		code = packet.Success
	case q == nil:
	case q.failed:
		b.countUnknown(q, "request refused")
		code = unknownCode
	default:
		q.runDetached(b, cache, func(*Batch) { e.checkAccess(c, cache, action, topic, then) })
		return
	}
	finishPacket(cache)
	then(code)
}

// AccessStep is the result of one entry of the authorization chain, as reported by ExplainAccess.
type AccessStep struct {
	Name    string // name of the entry; empty for the login's rules (first step) and ACLNoMatch (last step)
	Verdict Verdict
	Took    time.Duration
	Err     error  // error from a source; Verdict is then Ignore if the source fails open, and otherwise Deny
	Rule    string // the deciding rule, if the entry is a RuleNamer; or why an AllowList denies
}

// A RuleNamer is an Authorizer that can report which of its rules decides a request.
type RuleNamer interface {
	RuleFor(c *ClientInfo, action Action, topic string) string
}

// ExplainAccess evaluates the authorization chain as for a packet from c, bypassing all caches. It returns one step for
// each entry up to the one that decides. There are no steps for a superuser or in a zone with access rules disabled. It
// may block until ctx is done.
func (e *Engine) ExplainAccess(ctx context.Context, c *ClientInfo, action Action, topic string) (
	allowed bool, steps []AccessStep) {
	if allowed, steps = e.explainChain(ctx, c, action, topic); allowed || !c.UnverifiedUsername {
		return allowed, steps
	}
	trusted := *c
	trusted.UnverifiedUsername = false
	if wouldAllow, _ := e.explainChain(ctx, &trusted, action, topic); wouldAllow {
		last := &steps[len(steps)-1]
		last.Rule = strings.TrimPrefix(last.Rule+"; the username has this right, but the login has not verified it", "; ")
	}
	return false, steps
}

func (e *Engine) explainChain(ctx context.Context, c *ClientInfo, action Action, topic string) (allowed bool, steps []AccessStep) {
	if action == ActionSubscribe {
		topic = bareFilter(topic)
	}
	if c.Superuser {
		return true, nil
	}
	if z, ok := e.Zone(c.Zone); ok && !z.EnableACL {
		return true, nil
	}
	if c, topic, allowed = e.forAction(c, action, topic); !allowed {
		return false, []AccessStep{{Name: "tenants", Verdict: Deny, Rule: "the topic is outside the client's tenant"}}
	}
	key := newACLKey(topic, action)
	addStep := func(name string, v Verdict, began time.Time, err error) bool {
		steps = append(steps, AccessStep{Name: name, Verdict: v, Took: e.now().Sub(began), Err: err})
		return v != Ignore
	}
	var consulted []Authorizer
	if conn := e.connOf(c.ClientID); conn != nil && conn.username == c.Username {
		if a, h := accessOf(&conn.acl); h != nil {
			consulted = append(consulted, conn.loginRules())
			if v := a.granted(c, key); v != Ignore {
				addStep("", v, e.now(), nil)
				return v == Allow, steps
			}
		}
	}
	for _, l := range e.authorizers.get() {
		began := e.now()
		var v Verdict
		var err error
		rules := l.value.Authorizer
		if s := l.value.source; s == nil {
			v = verdictOf(rules, c, action, topic)
		} else if s.concerns(c, action) {
			v, rules, err = s.evaluate(ctx, c, key)
		}
		consulted = append(consulted, rules)
		if addStep(l.name, v, began, err) {
			if r, ok := l.value.Authorizer.(RuleNamer); ok {
				steps[len(steps)-1].Rule = r.RuleFor(c, action, topic)
			}
			return v == Allow, steps
		}
	}
	if action == ActionReplay { // ACLNoMatch does not apply
		return true, steps
	}
	last := e.ExplainNoMatch(c, action, consulted...)
	return last.Verdict == Allow, append(steps, last)
}

// evaluate queries s directly, without its auth pool or a cache. It also returns the rules of a RuleSource.
func (s *source) evaluate(ctx context.Context, c *ClientInfo, key aclKey) (Verdict, Authorizer, error) {
	ctx, cancel := context.WithTimeout(ctx, s.pool.limits().Timeout)
	defer cancel()
	q := aclLookup{source: s, client: *c, key: key}
	r := q.call(ctx)
	switch {
	case r.err != nil && (s.failsOpen(r.err) || ctx.Err() == context.DeadlineExceeded && s.failsOpen(errTimedOut)):
		return Ignore, nil, r.err
	case r.err != nil:
		return Deny, nil, r.err
	case r.rules != nil:
		return verdictOf(r.rules, c, key.action, key.topic), r.rules, nil
	}
	return r.verdict, nil, nil
}
