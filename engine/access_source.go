package engine

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/backend"
	"github.com/lacewing-mqtt/lacewing/engine/internal/permission"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
	"github.com/lacewing-mqtt/lacewing/internal/overload"
)

// A source is the engine's side of a RuleSource or a TopicSource: it makes the attempts of each lookup. It implements backend.Host.
//
// Rules are fetched when a client first needs them, not at login, so clients can connect while the database is
// unreachable. The cost is one round trip at the first SUBSCRIBE, PUBLISH or delivery. Expired
// rules are fetched again in the same way, so an idle client costs nothing. Sources are queried sequentially, because
// the first one usually decides.
//
// The connection is suspended during a lookup, which preserves the order of its packets. The packet that caused the
// lookup is then handled again. A lookup does not occupy the auth pool between its attempts, so a client whose query always fails does
// not delay others.
type source struct {
	pool  *authPool
	turns accessTurns
	line  accessLine // of the checks that wait for it; guarded by accessQueue.mu

	successes atomic.Uint64 // the number of calls that it has answered
	// silentChecks counts the checks that have hung since then. A query that began before the last success does not count.
	silentChecks atomic.Int32

	failures loglimit.Limiter
	unknowns loglimit.Limiter
}

// AddRuleSource adds s to the authorization chain and clears all cached decisions. The chain is ordered as described
// for AddAuthenticator. s may also implement Limited, Selective and QueryAware.
//
// Calling remove cancels the source's running calls. Clients that were waiting for it are checked against the rest of
// the chain.
func (e *Engine) AddRuleSource(name string, sequence int, s RuleSource) (remove func()) {
	return e.addSource(name, sequence, backend.NewRuleSource(e.newSource(name, s), name, s))
}

// AddTopicSource is like AddRuleSource, but for a TopicSource.
func (e *Engine) AddTopicSource(name string, sequence int, s TopicSource) (remove func()) {
	return e.addSource(name, sequence, backend.NewTopicSource(e.newSource(name, s), name, s))
}

func (e *Engine) newSource(name string, server any) *source {
	s := &source{pool: e.newAuthPool(name, server, overload.Access)}
	s.line.source = s
	return s
}

func (e *Engine) addSource(name string, sequence int, s *backend.Source) (remove func()) {
	undo := addToChain(&e.authorizers, name, sequence, permission.Entry{Name: name, Source: s})
	e.CleanACLAll()
	e.noteNewSource()
	return func() {
		undo()
		e.CleanACLAll()
		s.Remove()
		sourceOf(s).pool.close()
	}
}

// sourceOf returns the engine's side of a source of the authorization chain, or nil for nil.
func sourceOf(s permission.Source) *source {
	if s == nil {
		return nil
	}
	return s.(*backend.Source).Host().(*source)
}

func (e *Engine) hasSources() bool {
	return slices.ContainsFunc(e.authorizers.values(), func(entry permission.Entry) bool { return entry.Source != nil })
}

// AccessWaits is like AuthWaits, but for each RuleSource and TopicSource.
func (e *Engine) AccessWaits() []AuthWait {
	var pools []*authPool
	for _, entry := range e.authorizers.values() {
		if s := sourceOf(entry.Source); s != nil {
			pools = append(pools, s.pool)
		}
	}
	return e.sumWaits(pools)
}

// Now, Epoch, ValidUntil, Timeout and IsClosing implement backend.Host.
func (s *source) Now() int64             { return s.pool.e.time() }
func (s *source) Epoch() uint64          { return s.pool.e.aclEpoch.Load() }
func (s *source) Timeout() time.Duration { return s.pool.limits().Timeout }
func (s *source) IsClosing() bool        { return s.pool.e.closing.Load() }

func (s *source) ValidUntil(at int64) int64 {
	if cfg := &s.pool.e.settings.Load().ACLCache; cfg.Enabled {
		return cfg.end(at)
	}
	return at
}

// An attempt is one call of a lookup in the auth pool of its source.
type attempt struct {
	*backend.Lookup
	isCheck  bool // see IsBackgroundCheck
	timedOut bool // set before the fallback of the call runs
}

// call queries the source. It may block until ctx is done.
func (a *attempt) call(ctx context.Context) backend.Result {
	s, began := sourceOf(a.Source), time.Now()
	if a.isCheck {
		ctx = context.WithValue(ctx, backgroundCheckKey{}, true)
	}
	r := a.Call(ctx)
	s.turns.failing.Store(r.Err != nil)
	if r.Err == nil {
		s.turns.callTime.Store(int64(time.Since(began)))
		s.successes.Add(1)
		s.silentChecks.Store(0)
	}
	return r
}

// withoutReply returns the result of an attempt that has timed out or was never made.
func (a *attempt) withoutReply() backend.Result {
	if a.timedOut {
		return backend.Result{Err: backend.ErrTimedOut}
	}
	return backend.Result{Err: backend.ErrNotAttempted}
}

// recordResult keeps the result of an attempt for the packet that waits for it, and reports whether q has to be attempted again.
func (b *Batch) recordResult(cache *backend.Cache, q *backend.Lookup, r backend.Result) (retries bool) {
	if r.Err != nil {
		sourceOf(q.Source).logFailure(b, q, r.Err)
	}
	retries, isSkipped := cache.Record(q, r)
	if isSkipped {
		b.counts[AccessFailOpen]++
	}
	return retries
}

// aclLookupPending reports whether a hook refused only because an ACL source has to be queried first. If so, it sets
// b.unknown to the lookup.
func (c *Conn) aclLookupPending(b *Batch) bool {
	b.unknown = c.acl.TakePending()
	return b.unknown != nil
}

// startLookup suspends the connection until the lookup in b.unknown has completed or finally failed. It then calls
// then, which handles the current packet again.
func (c *Conn) startLookup(b *Batch, then func(*Batch) Next) Next {
	q := b.unknown
	b.unknown = nil
	hs, a := c.hs, &attempt{Lookup: q}
	proceed := func(r backend.Result) func(*Batch) Next {
		return func(b *Batch) Next {
			c.hs = hs
			if c.ended.Load() {
				return Stop
			}
			if r.Err != nil && b.e.closing.Load() { // a shutdown is not a failure of the source; the client can reconnect
				return c.refuseShuttingDown(b)
			}
			if b.recordResult(&c.acl, q, r) {
				b.unknown = q
				return c.startLookup(b, then)
			}
			if q.Source.ListsRules() && c.session != nil {
				c.recheckFetched(b)
			}
			b.reply = replyWait{}
			next := then(b)
			c.flushAcks(b)
			if next != Hold { // Hold means that the packet needs another lookup
				c.acl.FinishPacket()
			}
			return next
		}
	}
	if hs == nil {
		c.hs = &handshake{}
	}
	c.hs.pool, c.hs.lookup = sourceOf(q.Source).pool, a
	c.hs.work = func(ctx context.Context) func(*Batch) Next { return proceed(a.call(ctx)) }
	c.hs.fallback = func(b *Batch) Next { return proceed(a.withoutReply())(b) }
	return Hold
}

// postponePublish suspends the current message, whose topic is name, until the lookup in b.unknown completes. next is
// the index of the Publish hook at which to continue. A QoS 2 packet ID is released meanwhile, so that a client that
// reconnects and resends the message is not told that the broker already has it.
func (c *Conn) postponePublish(b *Batch, p *packet.Publish, name string, next int) Next {
	if p.QoS == 2 {
		c.session.forgetQoS2(p.PacketID)
	}
	if b.unknown.HasFailed {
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
	advice string         // for the event of a refused filter, and not for the client

	awaitsCuts  bool // the session is still arriving, so the filter has to wait
	isSuspended bool // the rules deny the filter, so it is granted only under Zone.ACLSuspendFilters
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
//
// mu is a leaf lock that guards the map. n is its length, so a lookup usually takes no lock.
type willsInProgress struct {
	n  atomic.Int32
	mu sync.Mutex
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

// runDetached performs q without suspending a connection. It stores the outcome in the cache, and then calls then.
func (b *Batch) runDetached(q *backend.Lookup, cache *backend.Cache, then func(*Batch)) {
	b.submit(&attempt{Lookup: q}, func(b *Batch, r backend.Result) {
		if b.recordResult(cache, q, r) {
			b.runDetached(q, cache, then)
		} else {
			then(b)
		}
	})
}

// submit makes the attempt a, and then calls then.
func (b *Batch) submit(a *attempt, then func(*Batch, backend.Result)) {
	fallback := func(b *Batch) Next { then(b, a.withoutReply()); return Stop }
	if b.e.closing.Load() { // no new calls start during a shutdown
		fallback(b)
		return
	}
	work := func(ctx context.Context) func(*Batch) Next {
		r := a.call(ctx)
		return func(b *Batch) Next { then(b, r); return Stop }
	}
	sourceOf(a.Source).pool.newCall(nil, work, fallback, a).submit(b)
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
	e.checkAccess(&client, new(backend.Cache), action, topic, then)
}

// checkAccess implements CheckAccess. cache collects the results of ACL sources if the client is not connected.
func (e *Engine) checkAccess(
	c *ClientInfo, cache *backend.Cache, action Action, topic string, then func(packet.ReasonCode)) {
	b := e.borrowBatch()
	defer b.release()
	var allowed bool
	var q *backend.Lookup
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
	case q.HasFailed:
		b.countUnknown(q, "request refused")
		code = unknownCode
	default:
		b.runDetached(q, cache, func(*Batch) { e.checkAccess(c, cache, action, topic, then) })
		return
	}
	cache.FinishPacket()
	then(code)
}
