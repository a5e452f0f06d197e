package engine

import (
	"hash/maphash"
	"math"
	"sync"
	"sync/atomic"

	"github.com/lacewing-mqtt/lacewing/engine/internal/permission"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// aclKey identifies a cached decision.
type aclKey struct {
	topic   string
	hash    uint32 // hash of topic
	action  Action
	options permission.Options
}

func newACLKey(topic string, action Action) aclKey {
	return aclKey{topic: topic, hash: uint32(maphash.String(topicSeed, topic)), action: action}
}

// aclCache caches the access control decisions of one connection that have needed a source or expensive rules. It is a list, which is
// compact for the many clients that use few topics, and gains a map index when it grows.
type aclCache struct {
	mu   sync.Mutex
	list []aclEntry
	// hashes holds the hash of each list entry while there is no index. A client that publishes to many topics scans
	// all of them for every message, so they are packed into two CPU cache lines (BenchmarkDecisions).
	hashes     []uint32
	index      map[aclKey]int32 // nil while the list has at most maxUnindexed entries
	byOptions  bool             // the chain depends on options, so the keys have options
	ownOptions bool             // the client has had OptionAware rules, which implies byOptions
	next       int32            // index of the oldest entry, which is evicted next when the list is full
	// The entries are valid while Engine.aclChanges equals changes, and beyond that as decided by catchUp.
	changes uint64
	epoch   uint32
	logins  uint32        // number of logins that have emptied it
	cleared atomic.Uint32 // incremented when entries are invalidated, which ends the permits that were made from them

	published recentTopics // for dry runs: the allowed topics that have no entry

	access atomic.Pointer[clientAccess] // data from ACL sources; nil if there is none
}

type aclEntry struct {
	aclKey
	allow bool
	until int64 // instant at which the entry expires
}

// A permit is a Batch's copy of the last decision that allowed something. The messages of one read often have the same
// topic, and the permit saves them the lock and the rules. It lasts no longer than the round, so it needs no expiry.
type permit struct {
	cache   *aclCache // nil if there is no permit
	topic   string
	action  Action
	options permission.Options
	cleared uint32 // aclCache.cleared
	changes uint64 // Engine.aclChanges
}

const maxUnindexed = 32

// maxCachedTopicLen is the length in bytes of the longest topic whose decision is cached. It bounds the memory that a
// client can occupy.
const maxCachedTopicLen = 4096

// find returns the entry for key, or nil. a.mu is held.
func (a *aclCache) find(key aclKey) *aclEntry {
	if a.index != nil {
		if i, ok := a.index[key]; ok {
			return &a.list[i]
		}
		return nil
	}
	for i, h := range a.hashes {
		if h == key.hash && a.list[i].aclKey == key {
			return &a.list[i]
		}
	}
	return nil
}

// put adds or replaces an entry. If the cache already has size entries, it evicts the oldest. a.mu is held.
func (a *aclCache) put(en aclEntry, size int) {
	if old := a.find(en.aclKey); old != nil {
		*old = en
		return
	}
	if len(a.list) > size { // the configured size was reduced
		a.empty()
	}
	i := len(a.list)
	if i < size {
		a.list = append(a.list, en)
	} else {
		i = int(a.next)
		a.next = int32((i + 1) % size)
		if a.index != nil {
			delete(a.index, a.list[i].aclKey)
		}
		a.list[i] = en
	}
	switch {
	case a.index != nil:
		a.index[en.aclKey] = int32(i)
	case i < len(a.hashes):
		a.hashes[i] = en.hash
	case i < maxUnindexed:
		a.hashes = append(a.hashes, en.hash)
	default:
		a.hashes = nil
		a.index = make(map[aclKey]int32, len(a.list))
		for i := range a.list {
			a.index[a.list[i].aclKey] = int32(i)
		}
	}
}

// forget expires the entries for a topic. a.mu is held.
func (a *aclCache) forget(topic string) {
	a.cleared.Add(1)
	for i := range a.list {
		if a.list[i].topic == topic {
			a.list[i].until = 0
		}
	}
}

// empty removes all entries. a.mu is held.
func (a *aclCache) empty() {
	a.cleared.Add(1)
	a.list, a.hashes, a.index, a.next = nil, nil, nil, 0
}

// allowed reports whether the client may perform the action on the topic. It checks the superuser flag, the zone's
// EnableACL, the cache, the chain and Settings.ACLNoMatch, in that order. If an ACL source has to be queried first or
// has failed, allowed returns false and sets b.unknown to the lookup.
func (c *Conn) allowed(b *Batch, action Action, topic string, options permission.Options) bool {
	e := b.e
	if c.bypassesRules() {
		return true
	}
	settings := e.settings.Load()
	cache := c.acl.Load()
	cfg := &settings.ACLCache
	cached := cfg.Enabled && cfg.Size > 0
	if p := &b.permit; p.cache == cache && cache != nil && cached && p.action == action && p.options == options &&
		p.cleared == cache.cleared.Load() && p.changes == e.aclChanges.Load() && p.topic == topic {
		return true
	}
	if cache == nil && len(e.authorizers.get()) == 0 {
		return (settings.ACLNoMatch == Allow && (c.tenant != nil || !e.tenants.reserves(topic))) || action == ActionReplay
	}
	if cached && cache == nil {
		cache = cacheOf(&c.acl)
	}
	next := permit{cache: cache, topic: topic, action: action, options: options, changes: e.aclChanges.Load()}
	if cached {
		cache.mu.Lock()
		if cache.changes != next.changes {
			cache.catchUp(e, c, next.changes)
		}
		next.cleared = cache.cleared.Load()
		allow, found := cache.lookUp(&next, b.now)
		cache.mu.Unlock()
		if found {
			if allow {
				b.permit = next
			}
			return allow
		}
	}
	if b.described != c { // reused, because a client with many topics misses the cache each time (BenchmarkManyTopics)
		c.describeTo(&b.info)
		b.described = c
	}
	b.answers = packetAnswers{cache: &c.acl, now: b.now, until: math.MaxInt64}
	loginRules := c.login().rules
	d := e.decide(permission.Principal{Client: &b.info, Rules: loginRules}, permission.Request{Name: topic, Action: action, Options: options}, &b.answers)
	if d.Stage == permission.Unanswered {
		b.unknown = b.answers.lookup
		return false
	}
	if d.Stage == permission.Unlisted && action == ActionPublish {
		e.noteUnmatched(&b.info, topic)
	}
	allow := d.Verdict == Allow
	b.counts[AccessChecks]++
	if !cached || len(topic) > maxCachedTopicLen {
		return allow
	}
	policy := e.policy()
	isCheap := !b.answers.isUsed && policy.HasCheapRules(loginRules)
	cache.mu.Lock()
	defer cache.mu.Unlock()
	switch {
	case !isCheap && cache.changes == next.changes:
		cache.put(aclEntry{cache.keyOf(&next), allow, min(b.answers.until, cfg.end(b.now))}, cfg.Size)
	case isCheap && allow:
		if b.permit = next; action == ActionPublish {
			cache.published.add(topic, options)
		}
	}
	return allow
}

// keyOf returns the key for the request of p. a.mu is held.
func (a *aclCache) keyOf(p *permit) aclKey {
	key := newACLKey(p.topic, p.action)
	if a.byOptions {
		key.options = p.options
	}
	return key
}

// lookUp returns the cached decision for the request of p. a.mu is held.
func (a *aclCache) lookUp(p *permit, now int64) (allow, found bool) {
	if len(a.list) == 0 { // it saves most clients the hash
		return false, false
	}
	en := a.find(a.keyOf(p))
	return en != nil && en.allow, en != nil && now < en.until
}

// end returns the instant at which a decision made at now expires.
func (c *ACLCache) end(now int64) int64 {
	if c.TTL == 0 {
		return math.MaxInt64
	}
	return now + int64(c.TTL)
}

// cacheOf returns the cache in p, creating it if necessary.
func cacheOf(p *atomic.Pointer[aclCache]) *aclCache {
	if p.Load() == nil {
		p.CompareAndSwap(nil, new(aclCache))
	}
	return p.Load()
}

// Authorized reports whether client c may perform the action on the topic, using the same checks as for the client's
// own packets. It is for plugins that replace the topic that a client sent, such as topic rewriting and delayed
// publishing. The prefix of a shared or local subscription is removed from a filter before the check.
//
// Authorized never blocks, because hooks run on the driver's goroutine. It returns false if a RuleSource or TopicSource
// has to be queried first. If the caller is a Publish or Subscribe hook and then returns NotAuthorized, the engine
// queries the source and calls the hook again. Other callers should use WhenAuthorized.
func (e *Engine) Authorized(c *ClientInfo, action Action, topic string) bool {
	if action == ActionSubscribe {
		topic = bareFilter(topic)
	}
	return e.authorized(c, permission.Request{Name: topic, Action: action})
}

// AuthorizedToRedirect is [Engine.Authorized] for publishing to a topic with the QoS and the retain flag of m.
func (e *Engine) AuthorizedToRedirect(c *ClientInfo, m *Message, topic string) bool {
	return e.authorized(c, permission.Request{Name: topic, Action: ActionPublish, Options: permission.OptionsOf(m.QoS, m.Retain)})
}

func (e *Engine) authorized(c *ClientInfo, r permission.Request) bool {
	b := e.borrowBatch()
	defer b.release()
	conn := e.connOf(c.ClientID)
	// After a takeover by another user, the old user's will and the new user's packets have the same client ID.
	if w := e.willsInProgress.of(c.ClientID); w != nil && (conn == nil || conn.username != c.Username || conn.username == w.info.Username) {
		allow, q := e.permitted(w.info, w.loginRules(), &w.acl, r, b.now)
		if q != nil {
			q.markPending(&w.acl)
		}
		return allow
	}
	if conn != nil {
		allow := conn.allowed(b, r.Action, r.Name, r.Options)
		if q := b.unknown; q != nil {
			b.unknown = nil
			q.markPending(&conn.acl)
		}
		return allow
	}
	var noCache atomic.Pointer[aclCache]
	allow, _ := e.permitted(c, nil, &noCache, r, b.now)
	return allow
}

// bareFilter removes the prefixes of a shared or local subscription from a filter.
func bareFilter(s string) string {
	if _, filter, _, ok := topic.ParseShare(s); ok {
		s = filter
	}
	s, _ = topic.CutLocal(s)
	return s
}

// AddAuthorizer adds a to the authorization chain and clears all cached decisions. The chain is ordered as described
// for AddAuthenticator. Calling remove takes a out of the chain again.
func (e *Engine) AddAuthorizer(name string, sequence int, a Authorizer) (remove func()) {
	undo := addToChain(&e.authorizers, name, sequence, permission.Entry{Name: name, Rules: a})
	e.CleanACLAll()
	return func() {
		undo()
		e.CleanACLAll()
	}
}

// CleanACL clears a connected client's cached decisions for exactly the given topic, and the rules that sources have
// returned for the client. If a subscription overlaps the topic, the subscriptions are checked again, as by RefreshAccess.
// It returns ErrNotFound if the client is not connected.
func (e *Engine) CleanACL(id, topic string) error {
	c := e.connOf(id)
	if c == nil {
		return ErrNotFound
	}
	if cache := c.acl.Load(); cache != nil {
		cache.mu.Lock()
		cache.forget(topic)
		if h := cache.access.Load(); h != nil {
			h.cleaned++
		}
		cache.mu.Unlock()
	}
	if e.hasSources() {
		c.session.refresh(topic)
	}
	return nil
}

// CleanACLAll clears the cached decisions and the results of ACL sources for all clients.
func (e *Engine) CleanACLAll() {
	e.aclEpoch.Add(1)
	e.aclChanges.Add(1)
}
