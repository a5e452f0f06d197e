package backend

import (
	"hash/maphash"
	"sync"
	"sync/atomic"

	"github.com/lacewing-mqtt/lacewing/engine/internal/permission"
)

// A Cache has the answers of the sources for one login, and the decisions that have needed a source or expensive rules. The zero value is
// empty, and takes one word. It is safe for concurrent use. Its lock is a leaf, so the caller may hold any other.
type Cache struct{ p atomic.Pointer[content] }

// content is what a Cache points to. A will and an offline session share it with the connection that has ended.
type content struct {
	mu        sync.Mutex // guards all fields but cleared
	decisions decisions
	published recentTopics // for dry runs: the allowed topics that have no decision
	answers   *answers     // nil until a source has been reached

	// The decisions are valid while the caller's count of changes equals changes, and beyond that while its epoch does.
	changes    uint64
	epoch      uint32
	cleared    atomic.Uint32 // see Cache.Generation
	revision   uint32        // see Cache.Revision
	byOptions  bool          // the chain depends on options, so the keys of decisions have options
	ownOptions bool          // the client has had OptionAware rules, which implies byOptions
}

// lock returns the locked content of c, which it creates if necessary.
func (c *Cache) lock() *content {
	if c.p.Load() == nil {
		c.p.CompareAndSwap(nil, new(content))
	}
	x := c.p.Load()
	if x == nil { // Reset has interfered, so nobody will read this one
		x = new(content)
	}
	x.mu.Lock()
	return x
}

// ifUsed calls f with the locked content of c, if it has any.
func (c *Cache) ifUsed(f func(*content)) {
	if x := c.p.Load(); x != nil {
		x.mu.Lock()
		defer x.mu.Unlock()
		f(x)
	}
}

// Reset empties c, but not the caches that share its content.
func (c *Cache) Reset() { c.p.Store(nil) }

// Generation returns a number that changes whenever decisions are invalidated. It takes no lock.
func (c *Cache) Generation() uint32 {
	if x := c.p.Load(); x != nil {
		return x.cleared.Load()
	}
	return 0
}

// Revision returns a number that grows with each login and each list of rules that c has seen.
func (c *Cache) Revision() (revision uint32) {
	c.ifUsed(func(x *content) { revision = x.revision })
	return revision
}

// Len returns the number of decisions and of answers.
func (c *Cache) Len() (decisions, answers int) {
	c.ifUsed(func(x *content) {
		if decisions = len(x.decisions.list); x.answers != nil {
			answers = len(x.answers.last)
		}
	})
	return decisions, answers
}

// NoteLogin ends the decisions, because the client has a new login with the given rules, which may be nil.
func (c *Cache) NoteLogin(rules permission.Authorizer) {
	if rules == nil && c.p.Load() == nil {
		return
	}
	x := c.lock()
	defer x.mu.Unlock()
	x.revision++
	x.noteRules(rules)
	x.clearDecisions()
}

// LookUp returns the decision about r, if there is one that is valid at now, and the [Cache.Generation] that it has seen.
//
// changes counts all changes of the rules. If it differs from the last call, describeRules is called with the lock held. The decisions
// end if its epoch differs too. byOptions says that decisions depend on the options of a request.
func (c *Cache) LookUp(r permission.Request, now int64, changes uint64, describeRules func() (epoch uint32, byOptions bool)) (allow, found bool, generation uint32) {
	x := c.lock()
	if x.changes != changes {
		x.changes = changes
		if epoch, byOptions := describeRules(); x.epoch != epoch {
			x.epoch, x.byOptions = epoch, x.ownOptions || byOptions
			x.clearDecisions()
		}
	}
	if len(x.decisions.list) > 0 { // it saves most clients the hash
		if d := x.decisions.find(x.keyOf(r)); d != nil {
			allow, found = d.allow, now < d.until
		}
	}
	generation = x.cleared.Load()
	x.mu.Unlock()
	return allow, found, generation
}

// Remember keeps a decision until the given instant, unless the rules have changed since the LookUp with that count of changes. The
// oldest decision goes if there are size of them.
func (c *Cache) Remember(r permission.Request, allow bool, until int64, changes uint64, size int) {
	x := c.lock()
	defer x.mu.Unlock()
	if x.changes != changes {
		return
	}
	if len(x.decisions.list) > size { // the configured size was reduced
		x.clearDecisions()
	}
	x.decisions.put(decision{x.keyOf(r), allow, until}, size)
}

// NotePublished records the topic of an allowed message whose decision is not kept.
func (c *Cache) NotePublished(r permission.Request) {
	x := c.lock()
	x.published.add(r.Name, r.Options)
	x.mu.Unlock()
}

// Published returns what the client was recently allowed to publish.
func (c *Cache) Published() (published []permission.Request) {
	c.ifUsed(func(x *content) {
		published = x.published.list()
		for _, d := range x.decisions.list {
			if d.allow && d.action == permission.ActionPublish {
				published = append(published, permission.Request{Name: d.topic, Action: d.action, Options: d.options})
			}
		}
	})
	return published
}

// Clear ends the decisions about exactly one topic, and makes all answers outdated.
func (c *Cache) Clear(topic string) {
	c.ifUsed(func(x *content) {
		x.cleared.Add(1)
		for i := range x.decisions.list {
			if d := &x.decisions.list[i]; d.topic == topic {
				d.until = 0
			}
		}
		if x.answers != nil {
			x.answers.cleared++
		}
	})
}

// Bequeath lets heir share the answers of c, whose connection has ended. It reports whether a source has been reached.
func (c *Cache) Bequeath(heir *Cache) (hasReachedSource bool) {
	c.ifUsed(func(x *content) {
		if hasReachedSource = x.answers != nil; hasReachedSource {
			x.clearDecisions() // only a connection needs them
			x.published = nil
			x.answers.outages = nil // a will gets its own full set of retries
			heir.p.Store(x)
		}
	})
	return hasReachedSource
}

func (x *content) clearDecisions() {
	x.cleared.Add(1)
	x.decisions = decisions{}
}

// noteRules makes the decisions tell options apart if the client's own rules do.
func (x *content) noteRules(rules permission.Authorizer) {
	if !x.ownOptions && permission.HasOptionRules(rules) {
		x.ownOptions, x.byOptions = true, true
		x.clearDecisions()
	}
}

func (x *content) keyOf(r permission.Request) decisionKey {
	key := decisionKey{topic: r.Name, hash: uint32(maphash.String(seed, r.Name)), action: r.Action}
	if x.byOptions {
		key.options = r.Options
	}
	return key
}
