package engine

import (
	"context"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
)

// source is a link of the chain of access rules that has to ask somebody else.
//
// Rules are fetched when a client needs them first, and not at its login. After a restart 100 000 clients come back
// with their sessions: most of them only listen, and superusers need no rules, so the database has half of the work,
// and none that a refused login would waste; while it is away clients connect all the same. The price is the time of
// one answer at the first SUBSCRIBE or PUBLISH. Rules are fetched again in the same way, so an idle client costs
// nothing. Sources are asked one after the other, as mostly the first one decides.
//
// The packet in hand is handled again with the answer, which holds for that packet whatever the time is by then: so it
// comes to an end also where nothing is cached. What lies behind it waits, and order stays. access_failure.go has what
// happens without an answer.
type source struct {
	rules     RuleSource  // one of the two
	topics    TopicSource // or nil
	selective Selective   // nil: it is asked about every client
	pool      *authPool
	gone      atomic.Bool
	failures  loglimit.Limiter
	unknowns  loglimit.Limiter
}

// AddRuleSource adds a link to the chain of access rules, in the order of AddAuthorizer, and empties the caches of
// decisions. It may be Limited, and Selective. When it is removed the contexts of its questions end, and those who wait
// are held against the other links.
func (e *Engine) AddRuleSource(name string, sequence int, s RuleSource) (remove func()) {
	return e.addSource(name, sequence, &source{rules: s}, s)
}

// AddTopicSource is AddRuleSource for a TopicSource.
func (e *Engine) AddTopicSource(name string, sequence int, s TopicSource) (remove func()) {
	return e.addSource(name, sequence, &source{topics: s}, s)
}

func (e *Engine) addSource(name string, sequence int, s *source, a any) (remove func()) {
	s.pool = e.newAuthPool(name, a)
	s.pool.access = true
	s.selective, _ = a.(Selective)
	undo := e.authorizers.add(name, sequence, accessEntry{source: s})
	e.CleanACLAll()
	return func() {
		undo()
		e.CleanACLAll()
		s.gone.Store(true)
		s.pool.close()
	}
}

// AccessWaits is AuthWaits for the sources of access rules.
func (e *Engine) AccessWaits() []AuthWait {
	var desks []*authPool
	for _, l := range e.authorizers.get() {
		if s := l.value.source; s != nil {
			desks = append(desks, s.pool)
		}
	}
	return e.waits(desks)
}

// clientAccess is what sources have said about one client. The mu of its cache guards it.
type clientAccess struct {
	loginRules Authorizer // that came with the login, as the next two; nil: none
	attributes *Attributes
	lease      *lease // nil: the login holds for good
	rules      []fetchedRules
	answers    []cachedVerdict // about topics of the packet in hand: the cache of decisions has what came of older ones
	outages    []outage        // at most one for each source
	cleaned    uint64          // times that CleanACL was called
	pending    *aclLookup
}

// fetchedRules is the rules that a source has given.
type fetchedRules struct {
	source  *source
	rules   Authorizer // nil: it has none for the client
	known   bool       // it has answered; otherwise it is skipped because it fails open
	version uint64     // see heard.version
	until   int64      // ns since the epoch
	inHand  bool       // the packet in hand has waited for them and goes by them, whatever the time is
}

type cachedVerdict struct {
	source  *source
	key     aclKey
	verdict Verdict
	until   int64
}

// version changes whenever what sources have said is to be forgotten.
func (h *clientAccess) version(e *Engine) uint64 { return e.aclEpoch.Load() + h.cleaned }

// ensureAccess gives the heard of a.
func (a *aclCache) ensureAccess() *clientAccess {
	if a.access.Load() == nil {
		a.access.CompareAndSwap(nil, new(clientAccess))
	}
	return a.access.Load()
}

// accessOf is what is in p, or nil.
func accessOf(p *atomic.Pointer[aclCache]) (*aclCache, *clientAccess) {
	if a := p.Load(); a != nil {
		return a, a.access.Load()
	}
	return nil, nil
}

// granted asks the rules that came with the login.
func (a *aclCache) granted(c *ClientInfo, key aclKey) Verdict {
	a.mu.Lock()
	rights := a.access.Load().loginRules
	a.mu.Unlock()
	if rights == nil {
		return Ignore
	}
	return rights.Authorize(c, key.action, key.topic)
}

// known gives what s has said about c, whose cache is in p. It holds before until. q is the question if s has to be
// asked.
func (s *source) known(p *atomic.Pointer[aclCache], c *ClientInfo, key aclKey, now int64) (
	v Verdict, until int64, q *aclLookup) {
	if s.selective != nil && !s.selective.Concerns(c) {
		return Ignore, math.MaxInt64, nil
	}
	a := cacheOf(p)
	h := a.ensureAccess()
	a.mu.Lock()
	version := h.version(s.pool.e)
	for _, r := range h.rules {
		if r.source != s || !r.inHand && (now >= r.until || r.version != version) {
			continue
		}
		a.mu.Unlock()
		if r.rules != nil {
			v = r.rules.Authorize(c, key.action, key.topic)
		}
		return v, r.until, nil
	}
	for _, r := range h.answers {
		if r.source == s && r.key == key {
			a.mu.Unlock()
			return r.verdict, r.until, nil
		}
	}
	q = &aclLookup{source: s, client: *c, key: key, version: version, since: now}
	h.recentOutage(q, now)
	a.mu.Unlock()
	return Ignore, 0, q
}

// aclLookup is what a source has to be asked about a client.
type aclLookup struct {
	source  *source
	client  ClientInfo
	key     aclKey
	version uint64 // of heard, when it was asked

	since    int64         // when the wait began, ns since the epoch
	pause    time.Duration // before the next attempt; 0 before the first
	once     bool          // a failed attempt is not repeated
	timedOut bool          // the last attempt outlasted AuthLimits.Timeout
	failed   bool          // it is not to be asked: the authorization is unknown
}

type lookupResult struct {
	rules   Authorizer
	verdict Verdict
	err     error
}

// withoutReply stands for an answer that did not come.
func (q *aclLookup) withoutReply() lookupResult {
	if q.timedOut {
		return lookupResult{err: errTimedOut}
	}
	return lookupResult{err: errNotAttempted}
}

// call may block until ctx ends.
func (q *aclLookup) call(ctx context.Context) (r lookupResult) {
	if s := q.source; s.rules != nil {
		r.rules, r.err = s.rules.FetchRules(ctx, &q.client)
	} else {
		r.verdict, r.err = s.topics.AskTopic(ctx, &q.client, q.key.action, q.key.topic)
	}
	return r
}

// record keeps a reply in p. It reports whether the source is to be asked again.
func (q *aclLookup) record(b *Batch, p *atomic.Pointer[aclCache], r lookupResult) (again bool) {
	if q.timedOut = false; r.err != nil {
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
	if s.rules != nil {
		h.storeAnswer(fetchedRules{source: s, rules: r.rules, known: true, version: q.version, until: until, inHand: true})
		return false
	}
	if q.version != h.version(e) { // somebody wants it asked anew
		until = now
	}
	h.answers = append(h.answers, cachedVerdict{s, q.key, r.verdict, until})
	return false
}

// storeAnswer replaces the rules of a source. The mu of the cache is held.
func (h *clientAccess) storeAnswer(r fetchedRules) {
	h.rules = slices.DeleteFunc(h.rules, func(old fetchedRules) bool { return old.source == r.source || old.source.gone.Load() })
	h.rules = append(h.rules, r)
}

// forgetAnswers drops the answers about single topics, which are searched one by one.
func forgetAnswers(p *atomic.Pointer[aclCache]) {
	if a, h := accessOf(p); h != nil {
		a.mu.Lock()
		h.answers = nil
		a.mu.Unlock()
	}
}

// handled ends what holds for the packet in hand alone.
func handled(p *atomic.Pointer[aclCache]) {
	a, h := accessOf(p)
	if h == nil {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	h.answers = nil
	for i := range h.rules {
		h.rules[i].inHand = false
	}
	for i := range h.outages {
		h.outages[i].inHand = false
	}
}

// markPending notes a question that a hook had. Who has called the hook sees to it that it is asked.
func (q *aclLookup) markPending(p *atomic.Pointer[aclCache]) {
	a := cacheOf(p)
	h := a.ensureAccess()
	a.mu.Lock()
	h.pending = q
	a.mu.Unlock()
}

// pendingLookup takes the question that a hook had, or nil.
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

// aclLookupPending reports whether a hook has refused only because a source has to be asked first; b.unknown is the question
// then.
func (c *Conn) aclLookupPending(b *Batch) bool {
	b.unknown = pendingLookup(&c.acl)
	return b.unknown != nil
}

// startLookup has the connection wait for the answer to b.unknown, and then go on with then, which handles the packet in
// hand once more.
func (c *Conn) startLookup(b *Batch, then func(*Batch) Next) Next {
	q := b.unknown
	b.unknown = nil
	c.sendAnswers(b)
	hs := c.hs
	goOn := func(r lookupResult) func(*Batch) Next {
		return func(b *Batch) Next {
			c.hs = hs
			if c.ended.Load() {
				return Stop
			}
			if r.err != nil && b.e.closing.Load() { // its source is not to blame, and the client can come again
				return c.refuseWork(b)
			}
			if q.record(b, &c.acl, r) {
				b.unknown = q
				return c.startLookup(b, then)
			}
			b.staged = 0
			next := then(b)
			c.sendAnswers(b)
			if next != Hold { // else there is one more question
				handled(&c.acl)
			}
			return next
		}
	}
	if hs == nil {
		c.hs = &handshake{}
	}
	c.hs.pool, c.hs.lookup = q.source.pool, q
	c.hs.work = func(ctx context.Context) func(*Batch) Next { return goOn(q.call(ctx)) }
	c.hs.fallback = func(b *Batch) Next { return goOn(q.withoutReply())(b) }
	return Hold
}

// postpone has the message in hand, to the topic name, wait for the answer to b.unknown. next is the hook that goes on
// with it then. Its identifier is free meanwhile: a client that comes back before, and sends it again, is not told that
// the broker has it.
func (c *Conn) postpone(b *Batch, p *packet.Publish, name string, next int) Next {
	if p.QoS == 2 {
		s := c.session
		s.mu.Lock()
		if s.conn.Load() == c {
			s.rel.Remove(p.PacketID)
		}
		s.mu.Unlock()
	}
	if b.unknown.failed {
		return c.failPublish(b, p)
	}
	in, m, hooks := *p, b.msg.Clone(), b.e.hooks.Load()
	in.Topic, in.Payload, in.Properties = nil, nil, nil // they lie in the read buffer
	return c.startLookup(b, func(b *Batch) Next {
		if in.QoS == 2 {
			c.publishing.Store(true)
			defer c.publishing.Store(false)
		}
		if b.e.hooks.Load() != hooks {
			next = 0
		}
		b.in, b.msg = in, *m
		b.name = append(b.name[:0], name...)
		return c.authorizeAndRoute(b, &b.in, c.zone.load(), b.lookup(b.name), next)
	})
}

// subscribeProgress is how far the hooks have come with a subscription when one of them had a question.
type subscribeProgress struct {
	hooks *hookSet
	next  int
	sub   Subscription
}

// postponeSubscribe is postpone for a SUBSCRIBE, of which x is done. Its filters lie where they may stay.
func (c *Conn) postponeSubscribe(b *Batch, p packet.Subscribe, x subscribing) Next {
	staged := b.staged
	return c.startLookup(b, func(b *Batch) Next {
		b.staged = staged
		return c.subscribeRest(b, &p, x)
	})
}

// willsInProgress is the wills that are being published, by client id, while there are rules: hooks ask about clients that
// have gone.
type willsInProgress struct {
	n  atomic.Int32
	mu sync.Mutex // a leaf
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

// add says that w is being published until done is called.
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

// lookUpForWill has w wait for the answer to q, or drops it if q has failed. It reports whether w is done with. What the store
// has of it stays until then.
func (e *Engine) lookUpForWill(b *Batch, s *Session, w *will, q *aclLookup) (done bool) {
	if q.failed {
		b.countUnknown(q, "will dropped")
		b.dropUnknown(&w.m)
		return true
	}
	q.runDetached(b, &w.acl, func(b *Batch) {
		if e.publishWill(b, s, w) {
			e.restage(b, s)
		}
	})
	return false
}

// runDetached has q answered without a connection that waits for it, notes the outcome in p, and calls then.
func (q *aclLookup) runDetached(b *Batch, p *atomic.Pointer[aclCache], then func(*Batch)) {
	goOn := func(b *Batch, r lookupResult) Next {
		if q.record(b, p, r) {
			q.runDetached(b, p, then)
		} else {
			then(b)
		}
		return Stop
	}
	unasked := func(b *Batch) Next { return goOn(b, q.withoutReply()) }
	if b.e.closing.Load() { // nobody is asked any more
		unasked(b)
		return
	}
	h := &suspension{fallback: unasked, lookup: q}
	h.timer.Owner = h
	q.source.pool.submit(b, h, func(ctx context.Context) func(*Batch) Next {
		r := q.call(ctx)
		return func(b *Batch) Next { return goOn(b, r) }
	})
}

// WhenAuthorized is Authorized for who can wait: then is called once with the answer, before it returns if that is
// known, and otherwise on another goroutine when the sources have been asked. An unknown authorization is not allowed.
func (e *Engine) WhenAuthorized(c *ClientInfo, action Action, topic string, then func(allowed bool)) {
	e.CheckAccess(c, action, topic, func(code packet.ReasonCode) { then(code == packet.Success) })
}

// CheckAccess is WhenAuthorized with the code that an MQTT 5 client would get: Success, NotAuthorized, or QuotaExceeded
// if the authorization is unknown and the client should try again later.
func (e *Engine) CheckAccess(c *ClientInfo, action Action, topic string, then func(packet.ReasonCode)) {
	who := *c
	if action == ActionSubscribe {
		topic = bareFilter(topic)
	}
	e.checkAccess(&who, new(atomic.Pointer[aclCache]), action, topic, then)
}

// checkAccess is CheckAccess. own has what sources have said about a client that is not connected.
func (e *Engine) checkAccess(
	c *ClientInfo, own *atomic.Pointer[aclCache], action Action, topic string, then func(packet.ReasonCode)) {
	b := e.borrowBatch()
	defer b.release()
	var allowed bool
	var q *aclLookup
	if conn := e.connOf(c.ClientID); conn != nil {
		own = &conn.acl
		allowed = conn.allowed(b, action, topic)
		q, b.unknown = b.unknown, nil
	} else {
		allowed, q = e.permitted(c, own, action, topic, b.now)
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
		q.runDetached(b, own, func(*Batch) { e.checkAccess(c, own, action, topic, then) })
		return
	}
	handled(own)
	then(code)
}

// AccessStep is what one link of the chain of access rules has said.
type AccessStep struct {
	Name    string // of the link; "" for the rules that came with the login, and at the end for ACLNoMatch
	Verdict Verdict
	Took    time.Duration
	Err     error  // of a source; Verdict is Ignore if it fails open, and otherwise Deny
	Rule    string // that decides, where the link can say so
}

// A RuleNamer is an Authorizer that can say by which of its rules it decides.
type RuleNamer interface {
	RuleFor(c *ClientInfo, action Action, topic string) string
}

// ExplainAccess asks the chain of access rules as for a packet of c, but every source anew, and says what each link has
// answered up to the one that decides. It may block until ctx ends. There are no steps where no rule is asked: a
// superuser, or a zone without them.
func (e *Engine) ExplainAccess(ctx context.Context, c *ClientInfo, action Action, topic string) (
	allowed bool, steps []AccessStep) {
	if action == ActionSubscribe {
		topic = bareFilter(topic)
	}
	if c.Superuser {
		return true, nil
	}
	if z, ok := e.Zone(c.Zone); ok && !z.EnableACL {
		return true, nil
	}
	key := newACLKey(topic, action)
	say := func(name string, v Verdict, began time.Time, err error) bool {
		steps = append(steps, AccessStep{Name: name, Verdict: v, Took: e.now().Sub(began), Err: err})
		return v != Ignore
	}
	if conn := e.connOf(c.ClientID); conn != nil && conn.username == c.Username {
		if a, h := accessOf(&conn.acl); h != nil {
			if v := a.granted(c, key); v != Ignore {
				say("", v, e.now(), nil)
				return v == Allow, steps
			}
		}
	}
	for _, l := range e.authorizers.get() {
		began := e.now()
		var v Verdict
		var err error
		if s := l.value.source; s == nil {
			v = l.value.Authorize(c, action, topic)
		} else if s.selective == nil || s.selective.Concerns(c) {
			v, err = s.evaluate(ctx, c, key)
		}
		if say(l.name, v, began, err) {
			if r, ok := l.value.Authorizer.(RuleNamer); ok {
				steps[len(steps)-1].Rule = r.RuleFor(c, action, topic)
			}
			return v == Allow, steps
		}
	}
	v := e.settings.Load().ACLNoMatch
	say("", v, e.now(), nil)
	return v == Allow, steps
}

// evaluate asks s now.
func (s *source) evaluate(ctx context.Context, c *ClientInfo, key aclKey) (Verdict, error) {
	ctx, cancel := context.WithTimeout(ctx, s.pool.limits().Timeout)
	defer cancel()
	q := aclLookup{source: s, client: *c, key: key}
	r := q.call(ctx)
	switch {
	case r.err != nil && (s.failsOpen(r.err) || ctx.Err() == context.DeadlineExceeded && s.failsOpen(errTimedOut)):
		return Ignore, r.err
	case r.err != nil:
		return Deny, r.err
	case r.rules != nil:
		return r.rules.Authorize(c, key.action, key.topic), nil
	}
	return r.verdict, nil
}
