package engine

import (
	"iter"
	"math"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/backend"
	"github.com/lacewing-mqtt/lacewing/engine/internal/permission"
)

// sessionAccess has what few sessions need. It is apart from Session, which would otherwise outgrow its size class.
type sessionAccess struct {
	left     backend.Cache // has the answers of the sources while the client is offline
	withheld atomic.Int64  // messages whose topics the rules have hidden
	denied   atomic.Int64  // undelivered messages that the rules have taken from the client

	backlogState
	lastWithheld atomic.Pointer[string] // the clipped topic of the last withheld message
}

func (s *Session) ensureAccess() *sessionAccess {
	if s.access.Load() == nil {
		s.access.CompareAndSwap(nil, new(sessionAccess))
	}
	return s.access.Load()
}

// noAnswers stands for the answers of offline sessions while there is no source. It stays empty.
var noAnswers backend.Cache

// leftAnswers returns where the answers for s are kept while its client is offline.
func (s *Session) leftAnswers() *backend.Cache {
	if s.access.Load() == nil && !s.e.hasSources() {
		return &noAnswers
	}
	return &s.ensureAccess().left
}

// leaveAnswers leaves the answers of c, which has ended, to its offline session.
func (c *Conn) leaveAnswers() {
	if _, answers := c.acl.Len(); answers > 0 {
		c.acl.Bequeath(&c.session.ensureAccess().left)
	}
}

// inheritAnswers gives c the answers for an earlier login that it would have asked for with the same values. A login that bypasses the
// rules gets none. It would never renew them, and would pass them on however old they are.
func (c *Conn) inheritAnswers(earlier *backend.Cache) {
	var client *ClientInfo
	if _, answers := earlier.Len(); answers > 0 && !c.bypassesRules() {
		client = new(c.describe())
	}
	c.acl.Inherit(earlier, client)
}

// A subject is the client of a session, as well as it is known, together with the rules that it is judged by.
type subject struct {
	s          *Session
	conn       *Conn // nil if the client is offline
	isComplete bool  // info has the facts of a login, and not only the names and the zone
	info       ClientInfo
	who        permission.Principal
	policy     permission.Policy
	scrutiny   scrutiny
	answers    *backend.Cache // as permission.Answers, it gives the last answers, however old they are
}

// subject describes the client of c, which has a session.
func (c *Conn) subject() *subject {
	x := &subject{s: c.session, conn: c, isComplete: true, policy: c.l.e.policy(), scrutiny: c.l.e.scrutinyFor(0), answers: &c.acl}
	c.describeTo(&x.info)
	x.who = permission.Principal{Client: &x.info, Rules: c.login().rules, Exempt: c.bypassesRules(), WideFilters: c.l.e.grantsWideFilters(c.zone.load())}
	return x
}

func (c *Conn) bypassesRules() bool { return c.login().superuser || !c.zone.load().EnableACL }

// subjectOf describes the client of s.
func (r *sessionTable) subjectOf(s *Session) *subject {
	e := r.e
	r.mu.RLock()
	c, l := s.conn.Load(), s.lastLogin
	if c != nil {
		r.mu.RUnlock()
		return c.subject()
	}
	x := &subject{s: s, isComplete: l != nil, policy: e.offlinePolicy(), scrutiny: e.scrutinyFor(0), answers: s.leftAnswers()}
	info, t := &x.info, e.tenants.of(s.clientID)
	*info = ClientInfo{ClientID: s.clientID, Username: s.username, HasUsername: s.hasUsername, Zone: s.zone.Load().name}
	info.Mountpoint, info.Tenant = s.mountpoint(), t.nameOrEmpty()
	verified, _, _ := s.knownLogin()
	r.mu.RUnlock()
	if l == nil {
		info.UnverifiedUsername = e.distrustsUsername(info.Username, verified, t, s.policy())
		x.who = e.principalOf(info, nil)
		return x
	}
	info.Peer, info.PeerCert = netip.AddrPortFrom(l.peer, 0), l.cert
	l.describeTo(e, info)
	x.who = e.principalOf(info, l.rules)
	return x
}

// answerCache returns where the answers for the present client of s are kept.
func (s *Session) answerCache() *backend.Cache {
	if c := s.conn.Load(); c != nil {
		return &c.acl
	}
	return s.leftAnswers()
}

// isExempt reports whether the client has the subscription u regardless of the rules.
func (x *subject) isExempt(u *sub) bool {
	return x.who.Exempt || slices.ContainsFunc(x.s.e.revocation.exemptions.values(), func(exempt func(*ClientInfo, Subscription) bool) bool {
		return exempt(&x.info, u.Subscription)
	})
}

// A judge decides requests of a subject with the last answers of the sources, and notes what is wrong with those. It queries no source.
type judge struct {
	*subject
	now         int64            // the instant for which answers must be valid
	newerThan   int64            // older answers count as expired
	unreachable map[*source]bool // the sources that have failed during this check
	used        map[string]bool  // the filters and topics whose verdicts were needed
	found       finding          // of the requests that are being decided
}

// A finding is the result of a judge for the requests of one subscription or topic.
type finding struct {
	allowed    bool               // with the last answers; a source that has none is skipped
	denied     permission.Request // unless allowed
	parts      Parts              // if only those of a wide filter are allowed
	usesSource bool
	missing    bool            // a source has no answer
	skipped    bool            // a source has no answer, and fails open
	invalid    bool            // a source has replaced its answer with rules that cannot be read
	failed     bool            // an answer is missing or outdated, and its source has failed
	question   *backend.Lookup // the first query that would replace a missing or outdated answer, or nil
	refreshAt  int64           // the instant at which the first of the answers expires, or 0
}

// isKnown reports whether every source has contributed to f.allowed.
func (f finding) isKnown() bool { return !f.missing && !f.skipped }

// isFinal reports whether f.allowed rests on the best answers that can be had now.
func (f finding) isFinal() bool { return f.isKnown() && f.question == nil }

func (x *subject) newJudge() *judge { return &judge{subject: x, now: x.s.e.time()} }

// decide returns the finding for requests that must all be allowed.
func (j *judge) decide(requests iter.Seq[permission.Request]) finding {
	j.found = finding{allowed: true}
	for r := range requests {
		if j.found.allowed = j.policy.Decide(j.who, r, j, nil).Verdict == Allow; !j.found.allowed {
			j.found.denied = r
			break
		}
	}
	return j.found
}

// decideSub returns the finding for a subscription.
func (j *judge) decideSub(u *sub) finding {
	if j.isExempt(u) {
		return finding{allowed: true}
	}
	if f := j.decideFilter(u); !f.allowed || u.reader == nil {
		return f
	}
	parts, refusal := j.limitReplay(u.request(), u.replayRequest(), j.found.parts, j)
	if j.found.parts = parts; refusal != "" {
		j.found.allowed, j.found.denied = false, u.replayRequest()
	}
	return j.found
}

// decideFilter decides the requests of u, whose filter may be granted in parts.
func (j *judge) decideFilter(u *sub) finding {
	if f := j.decide(u.requests); f.allowed || f.denied != u.request() {
		return f
	}
	if parts := j.policy.Parts(j.who, u.request(), j.answers); parts != "" {
		if u.reader != nil && j.policy.Decide(j.who, u.replayRequest(), j, nil).Verdict != Allow {
			j.found.denied = u.replayRequest()
		} else {
			j.found.allowed, j.found.parts = true, parts
		}
	}
	return j.found
}

// decideTopic returns the finding for the topic of a message that no subscription grants.
func (j *judge) decideTopic(name string) finding { return j.decide(j.s.e.topicRequests(name)) }

// topicRequests yields what the access rules must allow for such a message.
func (e *Engine) topicRequests(name string) iter.Seq[permission.Request] {
	return func(yield func(permission.Request) bool) {
		for _, name := range e.withOriginals(name) {
			if !yield(permission.Request{Name: name, Action: ActionSubscribe}) {
				return
			}
		}
	}
}

// Answer implements permission.Answers. It lets the decision go on without a missing answer.
func (j *judge) Answer(entry *permission.Entry, c *ClientInfo, r permission.Request) (permission.Answer, bool) {
	a, state, at := j.answers.Inspect(entry, r)
	isMissing := state == backend.Missing
	if r.Name == "" && !entry.Source.ListsRules() { // only a list can answer, and the source has none to ask for
		return a, !isMissing
	}
	if !isMissing && !a.IsList {
		if j.used == nil {
			j.used = map[string]bool{}
		}
		j.used[r.Name] = true
	}
	expiry := int64(1) // long ago
	if at != 0 {
		expiry = j.s.e.expiryOf(at)
	}
	f := &j.found
	f.usesSource, f.refreshAt = true, earliest(f.refreshAt, expiry)
	f.missing, f.skipped = f.missing || isMissing, f.skipped || state == backend.Skipped
	f.invalid = f.invalid || state == backend.Invalid
	switch isValid := state == backend.Current && j.now < expiry && at >= j.newerThan; {
	case isValid:
	case j.unreachable[sourceOf(entry.Source)]:
		f.failed = true
	case f.question == nil:
		f.question = j.answers.NewLookup(entry, c, r)
	}
	return a, true
}

// refreshInterval returns how long deliveries use an answer before they have it renewed. Unlike packets, they do not depend on
// whether the cache is enabled, because a query for each message would overload the source.
func (e *Engine) refreshInterval() time.Duration {
	if ttl := e.settings.Load().ACLCache.TTL; ttl != 0 {
		return max(ttl, time.Second)
	}
	return math.MaxInt64
}

// expiryOf returns the instant at which an answer from the given instant has to be renewed.
func (e *Engine) expiryOf(at int64) int64 {
	return at + min(int64(e.refreshInterval()), math.MaxInt64-at)
}

// earliest returns the earlier of two instants, of which 0 means never.
func earliest(a, b int64) int64 {
	if a == 0 || b != 0 && b < a {
		return b
	}
	return a
}

// trimAnswers forgets the verdicts on filters that c has no subscription to, once they outnumber the others.
func (s *Session) trimAnswers(c *Conn) {
	const spare = 32
	if _, answers := c.acl.Len(); answers <= 2*s.subCount()+spare {
		return
	}
	x, filters := c.subject(), map[string]bool{}
	s.subMu.Lock()
	defer s.subMu.Unlock()
	for _, u := range s.subs.all() {
		for r := range u.requests {
			_, r, _ = x.policy.Translate(&x.info, r)
			filters[r.Name] = true
		}
	}
	c.acl.Trim(func(filter string) bool { return filters[filter] })
}
