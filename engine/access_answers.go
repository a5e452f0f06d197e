package engine

import (
	"cmp"
	"fmt"
	"hash/maphash"
	"math"
	"slices"
	"sync/atomic"

	"github.com/lacewing-mqtt/lacewing/engine/internal/permission"
)

// The answers of the ACL sources are kept in one place, the clientAccess of the login that they were fetched for. A packet uses an answer
// only while it is valid. Deliveries use the last one until a newer one replaces it, because a delivery never waits for a query.

// An answer is the last result of a source: the list of a RuleSource, or the verdict of a TopicSource on a filter.
type answer struct {
	permission.Answer
	source  *source
	request permission.Request // zero for a list
	query   uint64             // see source.hashQuery
	version uint64             // clientAccess.version when it was requested, or noVersion
	at      int64              // instant of its arrival; 0 if it is known to be outdated
	until   int64              // instant until which packets may use it
	skipped bool               // the source has failed open, and has never answered
	current bool               // the current packet waited for it, and uses it even if it has expired
}

// noVersion marks an answer that packets may use only instead of skipping its source.
const noVersion = math.MaxUint64

// withdraw leaves a only to the deliveries, until a refresh replaces it.
func (a *answer) withdraw() { a.version, a.at, a.until, a.current = noVersion, 0, 0, false }

// keyOf returns the request under which the answer of s to r is kept.
func (s *source) keyOf(r permission.Request) permission.Request {
	if s.rules != nil {
		return permission.Request{}
	}
	if !s.dependsOnOptions() {
		r.Options = 0
	}
	return r
}

// answerOf converts a successful result of s.
func (s *source) answerOf(r lookupResult) permission.Answer {
	return permission.Answer{IsList: s.rules != nil, Rules: r.rules, Verdict: r.verdict}
}

// hashQuery identifies the facts about c that s may base its answers on.
func (s *source) hashQuery(c *ClientInfo) uint64 {
	if s.queries != nil {
		return maphash.String(topicSeed, fmt.Sprintf("%q %t %s", c.Username, c.UnverifiedUsername, s.queries.QueryValues(c)))
	}
	return maphash.String(topicSeed, fmt.Sprintf("%q %t %t %v %v %q %q %q %q %d %q %q", c.Username, c.HasUsername, c.UnverifiedUsername,
		c.Peer.Addr(), c.Local, c.Zone, c.Listener, c.Protocol, c.Mountpoint, c.ProtoVer, *cmp.Or(c.PeerCert, &PeerCert{}), c.Attributes.Map()))
}

// search returns the position of an answer in h.answers. Sources are told apart by name, so an answer outlasts the restart of its
// plugin. The cache's mu is held.
func (h *clientAccess) search(s *source, key permission.Request) (int, bool) {
	return slices.BinarySearchFunc(h.answers, key, func(a answer, key permission.Request) int {
		return cmp.Or(cmp.Compare(a.request.Name, key.Name), cmp.Compare(a.request.Options, key.Options), cmp.Compare(a.source.pool.name, s.pool.name))
	})
}

// find returns the answer that is kept under key, or nil. The cache's mu is held.
func (h *clientAccess) find(s *source, key permission.Request) *answer {
	if i, found := h.search(s, key); found {
		return &h.answers[i]
	}
	return nil
}

// lists returns the answers of the RuleSources, which precede the others. The cache's mu is held.
func (h *clientAccess) lists() []answer {
	n := 0
	for n < len(h.answers) && h.answers[n].IsList {
		n++
	}
	return h.answers[:n]
}

// keep adds or replaces an answer. A source that was skipped does not replace what it has said before. The cache's mu is held.
func (h *clientAccess) keep(a answer) {
	switch i, found := h.search(a.source, a.request); {
	case !found:
		h.answers = slices.Insert(h.answers, i, a)
	case !a.skipped || h.answers[i].skipped:
		a.current = a.current || h.answers[i].current
		h.answers[i] = a
	}
	if a.IsList {
		h.changes++
	}
}

// newAnswer returns the answer that the successful or skipped lookup q has got. It calls the source, so no lock is held.
func (q *aclLookup) newAnswer(r lookupResult, now int64) answer {
	s := q.source
	a := answer{Answer: s.answerOf(r), source: s, request: s.keyOf(q.request), query: s.hashQuery(&q.client), version: q.version, at: now, until: now}
	if cfg := &s.pool.e.settings.Load().ACLCache; cfg.Enabled {
		a.until = cfg.end(now)
	}
	return a
}

// lastAnswers gives deliveries the last answers in a cache, however old they are.
type lastAnswers struct{ cache *atomic.Pointer[aclCache] }

// Answer implements permission.Answers.
func (l lastAnswers) Answer(entry *permission.Entry, _ *ClientInfo, r permission.Request) (permission.Answer, bool) {
	a, _, found := l.find(sourceOf(entry), r)
	return a.Answer, found
}

// find returns the last answer of s to r, and the version that a new answer would have.
func (l lastAnswers) find(s *source, r permission.Request) (_ answer, version uint64, found bool) {
	cache, h := accessOf(l.cache)
	if h == nil {
		return answer{}, s.pool.e.aclEpoch.Load(), false
	}
	key := s.keyOf(r)
	cache.mu.Lock()
	defer cache.mu.Unlock()
	// The stand-in of a plugin that restarts is a TopicSource with the plugin's name, so the last answer may be a list.
	if a := cmp.Or(h.find(s, key), h.find(s, permission.Request{})); a != nil {
		return *a, h.version(s.pool.e), true
	}
	return answer{}, h.version(s.pool.e), false
}

// keepVerdicts deletes the answers of the TopicSources for which isNeeded returns false.
func keepVerdicts(p *atomic.Pointer[aclCache], isNeeded func(filter string) bool) {
	if cache, h := accessOf(p); h != nil {
		cache.mu.Lock()
		defer cache.mu.Unlock()
		h.answers = slices.DeleteFunc(h.answers, func(a answer) bool { return !a.IsList && !isNeeded(a.request.Name) })
	}
}

// copyAnswers returns the answers in the cache in p.
func copyAnswers(p *atomic.Pointer[aclCache]) []answer {
	cache, h := accessOf(p)
	if h == nil {
		return nil
	}
	cache.mu.Lock()
	defer cache.mu.Unlock()
	return slices.Clone(h.answers)
}

// countAnswers returns the number of answers in the cache in p.
func countAnswers(p *atomic.Pointer[aclCache]) int {
	cache, h := accessOf(p)
	if h == nil {
		return 0
	}
	cache.mu.Lock()
	defer cache.mu.Unlock()
	return len(h.answers)
}

// leaveAnswers leaves the answers of c, which has ended, to its offline session.
func (c *Conn) leaveAnswers() {
	if countAnswers(&c.acl) == 0 {
		return
	}
	cache := c.acl.Load()
	cache.mu.Lock()
	cache.empty() // only a connection needs decisions
	cache.published = nil
	cache.mu.Unlock()
	c.session.ensureAccess().left.Store(cache)
}

// inheritAnswers gives c the answers for an earlier login that it would have asked for with the same values. They apply only if their
// source fails. A login that bypasses the rules would never renew them, and would pass them on however old they are.
func (c *Conn) inheritAnswers(earlier []answer) {
	if len(earlier) == 0 || c.bypassesRules() {
		return
	}
	info, queries := c.describe(), map[*source]uint64{}
	earlier = slices.DeleteFunc(earlier, func(a answer) bool {
		if _, isKnown := queries[a.source]; !isKnown {
			queries[a.source] = a.source.hashQuery(&info)
		}
		return a.skipped || a.query != queries[a.source]
	})
	cache := cacheOf(&c.acl)
	h := cache.ensureAccess()
	cache.mu.Lock()
	defer cache.mu.Unlock()
	for _, a := range earlier {
		if h.find(a.source, a.request) == nil {
			a.withdraw()
			cache.noteRules(a.Rules)
			h.keep(a)
		}
	}
}

// takeAnswers removes and returns the answers in the cache in p.
func takeAnswers(p *atomic.Pointer[aclCache]) (answers []answer) {
	if cache, h := accessOf(p); h != nil {
		cache.mu.Lock()
		defer cache.mu.Unlock()
		answers, h.answers = h.answers, nil
	}
	return answers
}

// renew makes one attempt at q in the background, and keeps the answer in the cache in p. It returns false if the source has failed. A
// failure leaves the connection's packets alone, which have their own retries.
func (q *aclLookup) renew(p *atomic.Pointer[aclCache], shed bool) bool {
	s, e := q.source, q.source.pool.e
	r := lookupResult{err: ErrUnreachable}
	if !shed {
		r = q.attempt()
	}
	isSkipped := s.failsOpen(r.err)
	if r.err != nil && !isSkipped {
		return false
	}
	if isSkipped {
		r = lookupResult{}
	}
	a := q.newAnswer(r, e.time())
	if a.skipped = isSkipped; isSkipped {
		a.until = 0
	}
	cache := cacheOf(p)
	h := cache.ensureAccess()
	cache.mu.Lock()
	defer cache.mu.Unlock()
	if old := h.find(s, a.request); !isSkipped && old != nil && (a.IsList || old.Verdict != a.Verdict) {
		cache.empty() // the decisions may contradict the new answer
	}
	cache.noteRules(a.Rules)
	h.keep(a)
	return !isSkipped
}

// attempt calls the source once in its auth pool, and waits for the result.
func (q *aclLookup) attempt() lookupResult {
	e, done := q.source.pool.e, make(chan lookupResult, 1)
	b := e.borrowBatch()
	q.submit(b, func(b *Batch, r lookupResult) {
		if r.err != nil {
			q.logFailure(b, r.err)
		}
		if r.err == errTimedOut {
			q.source.noteResult(r.err)
		}
		done <- r
	})
	b.release()
	select {
	case r := <-done:
		return r
	case <-e.ctx.Done():
		return lookupResult{err: errNotAttempted}
	}
}
