package engine

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/permission"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
	"github.com/lacewing-mqtt/lacewing/internal/overload"
)

// source is an entry of the authorization chain that queries an external server: a RuleSource or a TopicSource.
//
// Rules are fetched when a client first needs them, not at login, so clients can connect while the database is
// unreachable. The cost is one round trip at the first SUBSCRIBE, PUBLISH or delivery. Expired
// rules are fetched again in the same way, so an idle client costs nothing. Sources are queried sequentially, because
// the first one usually decides.
//
// The connection is suspended during a lookup, which preserves the order of its packets. The packet that caused the
// lookup is then handled again. The result applies to that packet even if it has already expired, which guarantees
// progress when caching is disabled. See access_failure.go for lookups that fail.
type source struct {
	rules     RuleSource // exactly one of rules and topics is set
	topics    TopicSource
	selective Selective  // nil if the source applies to all clients
	queries   QueryAware // may be nil
	pool      *authPool
	turns     accessTurns
	removed   atomic.Bool
	// unreachableAt is the Unix time in nanoseconds at which its server was last found unreachable, or 0 if it has answered since.
	unreachableAt atomic.Int64
	failures      loglimit.Limiter
	unknowns      loglimit.Limiter
}

// AddRuleSource adds s to the authorization chain and clears all cached decisions. The chain is ordered as described
// for AddAuthenticator. s may also implement Limited, Selective and QueryAware.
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
	s.queries, _ = a.(QueryAware)
	undo := addToChain(&e.authorizers, name, sequence, permission.Entry{Name: name, Source: s})
	e.CleanACLAll()
	e.noteNewSource()
	return func() {
		undo()
		e.CleanACLAll()
		s.removed.Store(true)
		s.pool.close()
	}
}

// sourceOf returns the source of an entry of the authorization chain, or nil.
func sourceOf(entry *permission.Entry) *source {
	s, _ := entry.Source.(*source)
	return s
}

func (e *Engine) hasSources() bool {
	return slices.ContainsFunc(e.authorizers.values(), func(entry permission.Entry) bool { return entry.Source != nil })
}

// AccessWaits is like AuthWaits, but for each RuleSource and TopicSource.
func (e *Engine) AccessWaits() []AuthWait {
	var pools []*authPool
	for _, entry := range e.authorizers.values() {
		if s := sourceOf(&entry); s != nil {
			pools = append(pools, s.pool)
		}
	}
	return e.sumWaits(pools)
}

// clientAccess holds what the ACL sources have returned for one client. It is guarded by the mu of the
// aclCache that points to it.
type clientAccess struct {
	answers  []answer        // sorted; see clientAccess.search
	verdicts []cachedVerdict // TopicSource results for the current packet; older results are in the decision cache
	outages  []outage        // at most one for each source
	answered []*source       // the sources that have answered for this connection
	cleaned  uint64          // number of CleanACL calls for this client
	changes  uint64          // number of changes of the lists among answers
	pending  *aclLookup
}

// cachedVerdict is the result of a TopicSource for one action and topic.
type cachedVerdict struct {
	source  *source
	request permission.Request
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

// Concerns implements permission.Source.
func (s *source) Concerns(c *ClientInfo, action Action) bool {
	return (action != ActionReplay || s.rules != nil) && (s.selective == nil || s.selective.Concerns(c))
}

// ListsRules implements permission.Source.
func (s *source) ListsRules() bool { return s.rules != nil }

// packetAnswers gives one decision of a packet or a will the valid answers in a cache.
type packetAnswers struct {
	cache  *atomic.Pointer[aclCache]
	now    int64
	until  int64      // lowered to the instant at which the first of the answers expires
	lookup *aclLookup // set if a source has to be queried first
	isUsed bool       // the decision has reached a source
}

// Answer implements permission.Answers.
func (p *packetAnswers) Answer(entry *permission.Entry, c *ClientInfo, r permission.Request) (permission.Answer, bool) {
	s, a := sourceOf(entry), cacheOf(p.cache)
	p.isUsed = true
	h := a.ensureAccess()
	a.mu.Lock()
	defer a.mu.Unlock()
	version := h.version(s.pool.e)
	for _, list := range h.lists() {
		if list.source == s && (list.current || p.now < list.until && list.version == version) {
			p.until = min(p.until, list.until)
			return list.Answer, true
		}
	}
	for _, v := range h.verdicts {
		if v.source == s && v.request == r {
			p.until = min(p.until, v.until)
			return permission.Answer{Verdict: v.verdict}, true
		}
	}
	p.lookup = &aclLookup{source: s, client: *c, request: r, version: version, since: p.now, repeated: slices.Contains(h.answered, s)}
	h.recentOutage(p.lookup, p.now)
	return permission.Answer{}, false
}

// aclLookup is one query to an ACL source, with its retry state.
type aclLookup struct {
	source  *source
	client  ClientInfo
	request permission.Request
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
		r.verdict, r.err = s.topics.AskTopic(context.WithValue(ctx, optionsKey{}, q.request.Options), &q.client, q.request.Action, q.request.Name)
	}
	if r.err == nil {
		q.source.turns.callTime.Store(int64(time.Since(began)))
	}
	q.source.noteResult(r.err)
	return r
}

// noteResult records the state of the server after a call.
func (s *source) noteResult(err error) {
	s.turns.failing.Store(err != nil)
	if err == nil {
		s.unreachableAt.Store(0)
	} else if errors.Is(err, ErrUnreachable) {
		s.unreachableAt.Store(time.Now().UnixNano())
	}
}

// record stores the result of an attempt in the cache in p. It reports whether the lookup should be retried.
func (q *aclLookup) record(b *Batch, p *atomic.Pointer[aclCache], r lookupResult) (again bool) {
	q.timedOut = false
	if r.err != nil {
		return q.noteFailure(b, p, r.err)
	}
	s, e := q.source, b.e
	result := q.newAnswer(r, e.time())
	a := cacheOf(p)
	h := a.ensureAccess()
	a.mu.Lock()
	defer a.mu.Unlock()
	h.endOutage(s)
	if !slices.Contains(h.answered, s) {
		h.answered = slices.DeleteFunc(h.answered, func(old *source) bool { return old.removed.Load() })
		h.answered = append(h.answered, s)
	}
	if q.version != h.version(e) { // the cache was cleared during the call
		result.until = result.at
	}
	a.noteRules(r.rules)
	h.keepForPacket(q, result)
	return false
}

// keepForPacket keeps the result of q for the current packet, and for deliveries if they can depend on it. The cache's mu is held.
func (h *clientAccess) keepForPacket(q *aclLookup, result answer) {
	if result.current = result.IsList; !result.IsList {
		h.verdicts = append(h.verdicts, cachedVerdict{q.source, q.request, result.Verdict, result.until})
	}
	if result.IsList || q.request.Action == ActionSubscribe {
		h.keep(result)
	}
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
	for i := range h.lists() {
		h.answers[i].current = false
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
				c.recheckFetched(b)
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
	q.submit(b, func(b *Batch, r lookupResult) {
		if q.record(b, p, r) {
			q.runDetached(b, p, then)
		} else {
			then(b)
		}
	})
}

// submit makes one attempt at q in the auth pool of its source, and then calls then.
func (q *aclLookup) submit(b *Batch, then func(*Batch, lookupResult)) {
	fallback := func(b *Batch) Next { then(b, q.withoutReply()); return Stop }
	if b.e.closing.Load() { // no new calls start during a shutdown
		fallback(b)
		return
	}
	work := func(ctx context.Context) func(*Batch) Next {
		r := q.call(ctx)
		return func(b *Batch) Next { then(b, r); return Stop }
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
		allowed, q = e.permitted(c, nil, cache, permission.Request{Name: topic, Action: action}, b.now)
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
