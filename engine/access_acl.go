package engine

import (
	"hash/maphash"
	"math"
	"sync"
	"sync/atomic"

	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// aclKey is what a decision is about.
type aclKey struct {
	topic  string
	hash   uint32 // of topic
	action Action
}

func newACLKey(topic string, action Action) aclKey {
	return aclKey{topic, uint32(maphash.String(topicSeed, topic)), action}
}

// aclCache holds decisions of the access rules for one connection: a list, which is small for clients with few topics,
// and an index of it once it is long. It is empty while there are no decisions.
type aclCache struct {
	mu   sync.Mutex
	list []aclEntry
	// hashes are those of the list while there is no index. They lie together, in two lines of the processor's cache:
	// who publishes to many topics looks through all of them in vain each time (BenchmarkDecisions).
	hashes []uint32
	index  map[aclKey]int32 // nil while the list has at most fewDecisions
	next   int              // of a full list, the entry that goes next: the oldest
	epoch  uint64           // of the engine when the entries were made

	access atomic.Pointer[clientAccess] // of sources; nil: nothing
}

type aclEntry struct {
	aclKey
	allow bool
	until int64 // ns since the epoch: it holds before that
}

const fewDecisions = 32

// longDecision is the longest topic, bytes, whose decision is remembered: a client chooses how long its topics are.
const longDecision = 4096

// find gives the entry of key, or nil. mu is held.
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

// put adds an entry or renews it; of more than size the oldest goes. mu is held.
func (a *aclCache) put(en aclEntry, size int) {
	if old := a.find(en.aclKey); old != nil {
		*old = en
		return
	}
	if len(a.list) > size { // the size has become smaller
		a.empty()
	}
	i := len(a.list)
	if i < size {
		a.list = append(a.list, en)
	} else {
		i = a.next
		a.next = (i + 1) % size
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
	case i < fewDecisions:
		a.hashes = append(a.hashes, en.hash)
	default:
		a.hashes = nil
		a.index = make(map[aclKey]int32, len(a.list))
		for i := range a.list {
			a.index[a.list[i].aclKey] = int32(i)
		}
	}
}

// forget makes the decision about key be asked anew. mu is held.
func (a *aclCache) forget(key aclKey) {
	if en := a.find(key); en != nil {
		en.until = 0
	}
}

// empty forgets everything. mu is held.
func (a *aclCache) empty() { a.list, a.hashes, a.index, a.next = nil, nil, nil, 0 }

// accessEntry is one link of the chain of access rules.
type accessEntry struct {
	Authorizer         // nil for a source
	source     *source // nil for an Authorizer
}

// allowed asks whether the client may do that: superuser, zone, cache, chain, ACLNoMatch. Where a source has to be
// asked first, or has failed, it says no, and b.unknown is the question.
func (c *Conn) allowed(b *Batch, action Action, topic string) bool {
	e := b.e
	if c.superuser || !c.zone.load().EnableACL {
		return true
	}
	links := e.authorizers.get()
	settings := e.settings.Load()
	cache := c.acl.Load()
	if len(links) == 0 && cache == nil {
		return settings.ACLNoMatch == Allow
	}
	cfg := &settings.ACLCache
	cached := cfg.Enabled && cfg.Size > 0
	if cached && cache == nil {
		cache = cacheOf(&c.acl)
	}
	key := newACLKey(topic, action)
	epoch := e.aclEpoch.Load()
	if cached {
		cache.mu.Lock()
		if cache.epoch != epoch {
			cache.empty()
			cache.epoch = epoch
		}
		if en := cache.find(key); en != nil && b.now < en.until {
			allow := en.allow
			cache.mu.Unlock()
			return allow
		}
		cache.mu.Unlock()
	}
	if b.described != c { // BenchmarkManyTopics: who publishes to many topics is asked about each
		c.describeTo(&b.info)
		b.described = c
	}
	allow, until, q := e.walk(links, &c.acl, &b.info, key, b.now)
	if q != nil {
		b.unknown = q
		return false
	}
	if cached && len(topic) <= longDecision {
		cache.mu.Lock()
		if cache.epoch == epoch {
			cache.put(aclEntry{key, allow, min(until, cfg.end(b.now))}, cfg.Size)
		}
		cache.mu.Unlock()
	}
	return allow
}

// end is when a decision of now is over.
func (c *ACLCache) end(now int64) int64 {
	if c.TTL == 0 {
		return math.MaxInt64
	}
	return now + int64(c.TTL)
}

// cacheOf gives the cache in p, which it makes if there is none.
func cacheOf(p *atomic.Pointer[aclCache]) *aclCache {
	if p.Load() == nil {
		p.CompareAndSwap(nil, new(aclCache))
	}
	return p.Load()
}

// walk asks the chain about c, whose cache is in p. The answer holds before until. q is a question that has to be
// answered first.
func (e *Engine) walk(links []chainEntry[accessEntry], p *atomic.Pointer[aclCache], c *ClientInfo, key aclKey, now int64) (
	allow bool, until int64, q *aclLookup) {
	until = math.MaxInt64
	v := Ignore
	if cache := p.Load(); cache != nil && cache.access.Load() != nil {
		v = cache.granted(c, key)
	}
	for i := 0; i < len(links) && v == Ignore; i++ {
		l := &links[i].value
		if l.source == nil {
			v = l.Authorize(c, key.action, key.topic)
			continue
		}
		var end int64
		if v, end, q = l.source.known(p, c, key, now); q != nil {
			return false, 0, q
		}
		until = min(until, end)
	}
	if v == Ignore {
		v = e.settings.Load().ACLNoMatch
	}
	return v == Allow, until, nil
}

// permitted is allowed for somebody who need not be connected any more, without a cache of decisions. p has what
// sources have said.
func (e *Engine) permitted(c *ClientInfo, p *atomic.Pointer[aclCache], action Action, topic string, now int64) (
	allow bool, q *aclLookup) {
	if c.Superuser {
		return true, nil
	}
	if z, ok := e.Zone(c.Zone); ok && !z.EnableACL {
		return true, nil
	}
	allow, _, q = e.walk(e.authorizers.get(), p, c, newACLKey(topic, action), now)
	return allow, q
}

// Authorized asks the access rules about a topic that a plugin puts in the place of the one that the client named
// (rewrite, delayed publish): superuser, zone, cache, chain and ACLNoMatch, as for a packet of the client. A filter may
// have the prefixes of a shared or local subscription, which the rules do not see.
//
// It does not wait. Where a source has to be asked first it says no; if that was to a Publish or Subscribe hook, which
// refuses with NotAuthorized then, the source is asked and the hook called once more. Others use WhenAuthorized. If
// hooks ran on a goroutine where they could wait, each message would go there and back.
func (e *Engine) Authorized(c *ClientInfo, action Action, topic string) bool {
	if action == ActionSubscribe {
		topic = bareFilter(topic)
	}
	b := e.borrowBatch()
	defer b.release()
	conn := e.connOf(c.ClientID)
	// After a takeover by another user, the will of one and the packets of the other have the same client ID.
	if w := e.willsInProgress.of(c.ClientID); w != nil && (conn == nil || conn.username != c.Username || conn.username == w.info.Username) {
		allow, q := e.permitted(w.info, &w.acl, action, topic, b.now)
		if q != nil {
			q.markPending(&w.acl)
		}
		return allow
	}
	if conn != nil {
		allow := conn.allowed(b, action, topic)
		if q := b.unknown; q != nil {
			b.unknown = nil
			q.markPending(&conn.acl)
		}
		return allow
	}
	var nothing atomic.Pointer[aclCache]
	allow, _ := e.permitted(c, &nothing, action, topic, b.now)
	return allow
}

// bareFilter takes the prefixes of a shared or local subscription off.
func bareFilter(s string) string {
	if _, filter, _, ok := topic.ParseShare(s); ok {
		s = filter
	}
	s, _ = topic.CutLocal(s)
	return s
}

// AddAuthorizer adds a link to the chain of authorizers, in the same order, and empties the caches of decisions.
func (e *Engine) AddAuthorizer(name string, sequence int, a Authorizer) (remove func()) {
	undo := e.authorizers.add(name, sequence, accessEntry{Authorizer: a})
	e.CleanACLAll()
	return func() {
		undo()
		e.CleanACLAll()
	}
}

// CleanACL forgets the cached decisions of a connected client for exactly that topic, and the rules that sources have
// given for it. ErrNotFound without such a client.
func (e *Engine) CleanACL(id, topic string) error {
	c := e.connOf(id)
	if c == nil {
		return ErrNotFound
	}
	if cache := c.acl.Load(); cache != nil {
		cache.mu.Lock()
		defer cache.mu.Unlock()
		cache.forget(newACLKey(topic, ActionPublish))
		cache.forget(newACLKey(topic, ActionSubscribe))
		if h := cache.access.Load(); h != nil {
			h.cleaned++
		}
	}
	return nil
}

// CleanACLAll forgets all cached decisions, and what sources have said.
func (e *Engine) CleanACLAll() { e.aclEpoch.Add(1) }
