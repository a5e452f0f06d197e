package engine

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
)

// An ACL source does not report its changes. When an operator clears the cache, a refresh therefore checks the existing subscriptions
// against new answers. It runs in the background, and changes nothing in a session until the sources have answered.

// refreshQueue holds the sessions that wait for a refresh. One goroutine works through it in rounds.
type refreshQueue struct {
	mu        sync.Mutex          // no lock of a session is taken under it
	filters   map[*Session]string // the subscriptions that overlap the filter are checked; "" selects all
	isRunning bool
}

// RefreshAccess clears all cached decisions, and checks all subscriptions against new answers of the ACL sources. Connected clients
// are checked in the background, and the others after they have returned. While a source fails, its last answers apply.
func (e *Engine) RefreshAccess() {
	e.CleanACLAll()
	if e.hasSources() {
		e.eachClientSession(e.ctx, func(s *Session) { e.refreshLater(s, "") })
	}
}

func (e *Engine) hasSources() bool {
	return slices.ContainsFunc(e.authorizers.get(), func(l chainEntry[accessEntry]) bool { return l.value.source != nil })
}

// refreshLater schedules a refresh of the subscriptions of s that overlap filter, or of all if it is empty.
func (e *Engine) refreshLater(s *Session, filter string) {
	if s.subs.len.Load() > 0 && (!s.markStale() || len(s.doubtedSubs()) > 0) {
		e.enqueueRefresh(s, filter)
	}
}

// markStale leaves a refresh to the return of the client of s. It returns false if that client is connected.
func (s *Session) markStale() bool {
	s.subMu.Lock()
	defer s.subMu.Unlock()
	isOffline := s.conn.Load() == nil
	if isOffline {
		s.subState.set(subsStale, true)
	}
	return isOffline
}

func (e *Engine) enqueueRefresh(s *Session, filter string) {
	q := &e.revocation.refreshes
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.filters == nil {
		q.filters = map[*Session]string{}
	}
	if other, waits := q.filters[s]; waits && other != filter {
		filter = ""
	}
	q.filters[s] = filter
	q.isRunning = q.isRunning || e.workers.start(e.runRefreshes)
}

// refreshIfStale schedules the refresh that s has missed while its client was offline.
func (s *Session) refreshIfStale() {
	s.subMu.Lock()
	isStale := s.subState.has(subsStale)
	s.subState.set(subsStale, false)
	s.subMu.Unlock()
	if isStale {
		s.e.refreshLater(s, "")
	}
}

// runRefreshes empties the refreshQueue. A refresh that fails is repeated in the next round, after a pause.
func (e *Engine) runRefreshes() {
	q := &e.revocation.refreshes
	for backoff := minBackoff; ; {
		q.mu.Lock()
		round := q.filters
		hasWork := len(round) > 0 && e.ctx.Err() == nil && !e.closing.Load()
		q.filters, q.isRunning = nil, hasWork
		q.mu.Unlock()
		if !hasWork {
			return
		}
		var running sync.WaitGroup
		var hasFailed atomic.Bool
		slots := make(chan struct{}, recheckLookups)
		for s, filter := range round {
			slots <- struct{}{}
			running.Go(func() {
				if !e.refresh(s, filter) {
					hasFailed.Store(true)
					e.refreshLater(s, filter)
				}
				<-slots
			})
		}
		if running.Wait(); hasFailed.Load() {
			periodic.Sleep(e.ctx, backoff)
			backoff = min(2*backoff, maxBackoff)
		}
	}
}

// lacksRules reports whether the chain may deny everything as a precaution, which is no reason to drop messages.
func (e *Engine) lacksRules() bool { return e.revocation.isPaused.Load() || e.refusesClients() }

// refresh checks the subscriptions of s that overlap filter. It returns false if it has to be repeated.
func (e *Engine) refresh(s *Session, filter string) bool {
	x := e.subjectOf(s)
	switch {
	case s.status().dead:
		return true
	case e.lacksRules() || e.closing.Load():
		return false
	case x.conn == nil:
		return s.markStale() && x.reviewOffline(e.ctx, s, true)
	}
	x.selects = func(u *sub) bool { return filter == "" || topic.Overlap(u.bare(), filter) }
	x.isRefresh = true
	return x.revise(e.ctx, s, e.revocation.revision.Load(), true) && s.conn.Load() == x.conn
}

// hasSkippedSource reports whether a source has ever failed open for the client whose cache is in p.
func hasSkippedSource(p *atomic.Pointer[aclCache]) bool {
	a, h := accessOf(p)
	if h == nil {
		return false
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	return h.skipped
}

// A verdictKey identifies the answer of a TopicSource for a filter.
type verdictKey struct{ source, filter string }

// noteVerdicts copies the answers of the TopicSources to x.verdicts, before the cache forgets them.
func (x *subject) noteVerdicts() {
	a, h := accessOf(&x.acl)
	if h == nil {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, v := range h.verdicts {
		if x.verdicts == nil {
			x.verdicts = map[verdictKey]Verdict{}
		}
		x.verdicts[verdictKey{v.source.pool.name, v.key.topic}] = v.verdict
	}
}

// fetchedRules returns what the RuleSources have answered for x.
func (x *subject) fetchedRules() []fetchedRules {
	a, h := accessOf(&x.acl)
	if h == nil {
		return nil
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.Clone(h.rules)
}

// adoptAnswers replaces the last answers of s with those that the check of its connected client has got, and applies them.
func (x *subject) adoptAnswers(s *Session) {
	if hasSkippedSource(&x.acl) {
		return
	}
	fetched := x.fetchedRules()
	s.subMu.Lock()
	defer s.subMu.Unlock()
	if len(fetched)+len(x.verdicts) == 0 || s.conn.Load() != x.conn {
		return
	}
	s.takeAnswers(x.conn) // the connection's answers are older
	answers := s.answersFor(x.conn)
	for _, r := range fetched {
		answers.keepRules(r)
	}
	for _, verdicts := range answers.verdicts {
		for i, old := range verdicts {
			if v, isNew := x.verdicts[verdictKey{old.source, old.filter}]; isNew {
				verdicts[i].verdict = v
			}
		}
	}
	s.rebuildGate(nil, false)
}

// suspendRefused suspends the named subscription of c, if it exists, because the rules have denied a SUBSCRIBE that repeats it.
func (c *Conn) suspendRefused(b *Batch, name string, qos packet.QoS) {
	e, s := b.e, c.session
	s.subMu.Lock()
	u := s.subs.get(name)
	s.subMu.Unlock()
	if u == nil || u.isSuspended() {
		return
	}
	x := &subject{e: e, info: c.describe()} // without conn, because the SUBSCRIBE itself applies acl_deny_action and resumes the deliveries
	switch {
	case e.isExempt(&x.info, u):
	case u.QoS != qos || hasSkippedSource(&c.acl) || e.lacksRules(): // the refusal proves nothing about u
		e.refreshLater(s, u.bare())
	default:
		x.suspend(s, []*sub{u}, func(name string) bool {
			allow, _ := e.permitted(&x.info, &c.acl, ActionSubscribe, name, b.now)
			return allow
		})
	}
}
