package engine

import (
	"slices"

	"github.com/lacewing-mqtt/lacewing/engine/internal/backend"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// Session.reconcile brings the permissions of a session into line with its present login and the present rules. An event that may
// change those only marks the session as outdated, with its cause. design/ACCESS.md has the invariants.

// causes says why a session is outdated. It is the low byte of Session.outdated, whose other bits count the changes of that word.
type causes uint32

const (
	byNewLogin     causes = 1 << iota // the client has resumed the session, or has authenticated again
	byRules                           // the node's own rules have changed
	byClearedCache                    // an operator wants new answers from the sources
	byExpiry                          // an answer has expired, or its query has failed

	allCauses causes = 0xFF
)

const outdatedStep = 0x100

func (c causes) has(any causes) bool { return c&any != 0 }

// markOutdated makes the next reconcile of s consider why, and makes one that is in progress start again.
func (s *Session) markOutdated(why causes) {
	for old := s.outdated.Load(); !s.outdated.CompareAndSwap(old, old+outdatedStep|uint32(why)); {
		old = s.outdated.Load()
	}
}

func (s *Session) isOutdated(why causes) bool { return causes(s.outdated.Load()).has(why) }

// A scrutiny is what the causes of a check and the defaults of the node demand of the judging, which reads neither of those.
type scrutiny struct {
	hidesTopics bool // a deny rule hides its topics from wider filters

	polls            bool // the sources are asked again without an event, when an answer has expired or a subscription is suspended
	renewsAnswers    bool // they are asked even about a subscription that their outdated answers allow
	asksAboutDenials bool // they are asked about a subscription that seems to be denied

	provesLogin bool // deliveries wait until the sources have confirmed every subscription
	isNewLogin  bool // what an earlier login was allowed counts for nothing
	hasNewRules bool // deliveries wait for the sources if the node's own rules deny a subscription
	endsExcuses bool // a subscription from an API has to pass the rules too
}

// scrutinyFor translates the causes of a check, which may be 0.
func (e *Engine) scrutinyFor(why causes) scrutiny {
	// EMQ and EMQX hide no topics, and never ask about an existing subscription. With their defaults, only an explicit change does.
	isStrict := !e.settings.Load().ACLWholeFilters
	return scrutiny{
		hidesTopics:      isStrict,
		polls:            isStrict,
		renewsAnswers:    why.has(byClearedCache) || isStrict && why.has(byExpiry|byNewLogin),
		asksAboutDenials: why.has(byRules) || isStrict,
		provesLogin:      isStrict && why.has(byNewLogin),
		isNewLogin:       why.has(byNewLogin),
		hasNewRules:      why.has(byRules),
		endsExcuses:      why.has(byRules | byClearedCache),
	}
}

// A check is a series of calls of reconcile, between which the accessQueue fetches answers.
type check struct {
	since    int64 // the instant at which it began
	isPoll   bool  // suspended and wide subscriptions need answers from after that instant
	isInline bool  // the connection's own packet has caused it, and sends the messages and applies the deny action itself

	cache       *backend.Cache   // of the login that it is for
	unreachable map[*source]bool // the sources whose last answers apply
	rounds      int              // how often it has got all answers that it lacked
	hasHung     bool             // the last query for this login has timed out
	hasNews     bool             // it has found a new denial, or a wait has begun
	hasScanned  bool             // see progress.scans
}

// progress is what a reconcile has left to do.
type progress struct {
	questions []*backend.Lookup
	holds     bool  // deliveries wait
	resumes   bool  // one of the questions may end a suspension
	retries   bool  // a source has failed, or the node cannot judge yet
	polls     bool  // no event will say when a suspension ends, when a wide filter gains a part, or when a stall ends
	scans     bool  // the pages behind kept messages have to be searched
	dueAt     int64 // the instant from which kept messages may be dropped, or 0
}

func (p *progress) isSettled() bool { return len(p.questions) == 0 && !p.holds && !p.retries }

// follow schedules what the finding f still needs.
func (p *progress) follow(f finding) {
	if f.question != nil {
		p.questions = append(p.questions, f.question)
	}
	p.retries = p.retries || f.failed
}

// A subReview is a subscription with the state that its review began from, and the result.
type subReview struct {
	*sub
	from, to            standing
	assigned, isAllowed bool // as in sub
	toParts             Parts
	toGroupGrants       Parts
	hasLostGroupGrant   bool
	// lostTopics are ended group grants that the subscription still matches. Only the present rules say whether it queues them offline.
	lostTopics Parts
}

func (u subReview) isChanged() bool { return u.to != u.from || u.toParts != u.parts() }

// isQueuingOffline reports whether the review of an offline session lets u queue messages.
func (u subReview) isQueuingOffline() bool { return u.isAllowed || u.to == subProvisional }

// A plan is the result of judging a session. Nothing has been changed yet.
type plan struct {
	progress
	*judge
	why       causes
	subs      []subReview
	refreshAt int64
	spared    map[string]bool // see Permissions.Spared
	// confirmedFor is Session.blockedAt if the wait is over, and all denials have been obtained since then. Otherwise it is 0.
	confirmedFor int64
	hasActive    bool // a subscription is not suspended
	// mayHaveUngranted means that the session may have undelivered messages that no active subscription matches.
	mayHaveUngranted bool
}

// reconcile judges s with the last answers of the sources, and applies the result. It neither blocks nor queries a source. No lock is held.
func (s *Session) reconcile(b *Batch, k *check) progress {
	for {
		// The rules are code of plugins, so they run without a lock, on a copy of the state. If an event or another reconcile has
		// changed the session meanwhile, the plan is discarded.
		state := s.outdated.Load()
		p := s.e.sessions.subjectOf(s).plan(causes(state)&allCauses, k)
		change, isFinal := p.apply(b, state)
		p.report(b, k, change)
		if !isFinal {
			continue
		}
		wasBlocked := s.blockedAt() != 0
		if p.conn != nil && (change.hasLost || wasBlocked || s.stall() != notStalled) {
			p.reviewBacklog(b, change.hasGained)
		}
		k.hasNews = k.hasNews || change.hasLost || !wasBlocked && p.dueAt != 0
		return p.progress
	}
}

// plan judges the subscriptions and the undelivered messages of the session.
func (x *subject) plan(why causes, k *check) *plan {
	s := x.s
	x.scrutiny = s.e.scrutinyFor(why)
	p := &plan{judge: x.newJudge(), why: why}
	p.now, p.unreachable = k.since, k.unreachable
	s.subMu.Lock()
	for _, u := range s.subs.all() {
		p.subs = append(p.subs, subReview{
			sub: u, from: u.standing(), to: u.standing(), toParts: u.parts(), toGroupGrants: u.groupGrants(), assigned: u.assigned, isAllowed: u.wasAllowed,
		})
	}
	p.mayHaveUngranted = s.mayHaveUngranted()
	s.subMu.Unlock()

	// A denial needs an answer from after the wait to drop messages, and one from after the start of a poll to be of any use to that.
	var deniedSince int64
	if at := s.blockedAt(); at != 0 && x.conn != nil && k.since >= at+int64(BacklogWait) && !s.e.lacksRules() {
		p.confirmedFor, deniedSince = at, at+int64(BacklogWait)
	}
	if k.isPoll && x.scrutiny.polls {
		deniedSince = k.since
	}
	for i := range p.subs {
		u := &p.subs[i]
		p.newerThan = 0
		mayKeepMessages := u.from == subSuspended || u.isWide()
		if mayKeepMessages {
			p.newerThan = deniedSince
		}
		f, wasHolding := p.decideSub(u.sub), p.holds
		if mayKeepMessages {
			p.needConfirmed(f)
		}
		switch {
		case u.from == subSuspended:
			p.reviewSuspended(u, f)
		case x.conn == nil: // only the next login has all facts, so this takes nothing from an offline session
			u.isAllowed = f.allowed
			if f.allowed && p.mayWidenOffline(f) {
				u.toParts = u.toParts.Union(f.parts)
			}
		default:
			p.reviewActive(u, f)
		}
		p.reviewGroupGrants(u, f)
		if hasOnlyAllowed := u.to == subSuspended || f.isFinal() && f.parts != "" && u.toParts == f.parts; u.hasLostGroupGrant && hasOnlyAllowed {
			p.holds = wasHolding
		}
		p.hasActive = p.hasActive || u.to != subSuspended
	}
	if x.conn != nil && p.mayHaveUngranted {
		p.reviewEnded(deniedSince)
		p.spareAllowedTopics()
	}
	return p
}

// needConfirmed keeps the plan from dropping messages unless f rests on new answers. A source that fails confirms nothing.
func (p *plan) needConfirmed(f finding) {
	if !f.isFinal() || f.failed {
		p.confirmedFor = 0
	}
}

// mayWidenOffline reports whether an offline session may queue more of a wide filter because of f. A session that was restored lacks the
// rules of its login, which may deny the rest of the filter. It gains only parts, and only from a change of the rules.
func (p *plan) mayWidenOffline(f finding) bool {
	return f.isKnown() && (p.isComplete || f.parts != "" && p.scrutiny.hasNewRules)
}

// reviewSuspended ends the suspension of u if the rules allow it again.
func (p *plan) reviewSuspended(u *subReview, f finding) {
	isOffline := p.conn == nil
	u.isAllowed = false
	switch {
	case isOffline && u.reader != nil: // a replay keeps its position, so it misses nothing until the login
	case isOffline && f.allowed && f.isKnown(): // it may queue at once, because the login checks it again
		u.to, u.isAllowed = subProvisional, true
		if f.parts != "" || p.mayWidenOffline(f) {
			u.toParts = f.parts
		}
	case f.allowed && f.isFinal() && !f.invalid:
		u.to, u.toParts, u.isAllowed = subActive, f.parts, true
		p.polls = p.polls || f.parts != "" && f.usesSource
		p.refreshAt = earliest(p.refreshAt, f.refreshAt)
		p.follow(f)
	default:
		// No delivery will ever start a refresh for it, so a source that may allow it is polled.
		p.follow(f)
		p.resumes = p.resumes || !isOffline && f.question != nil
		p.polls = p.polls || f.usesSource && p.scrutiny.polls
	}
}

// reviewActive suspends u, a subscription of a connected client, if the rules deny it.
//
// Only a final denial suspends. In doubt, the subscription keeps its state, and p.holds may stop the deliveries until the sources
// have answered. The function changes only p and u; plan.apply carries the result out.
func (p *plan) reviewActive(u *subReview, f finding) {
	e, demands := p.s.e, p.scrutiny
	p.refreshAt = earliest(p.refreshAt, f.refreshAt)

	// An operator has assigned it in spite of the rules. It follows them only when they change.
	wasAllowed := u.isAllowed && !demands.isNewLogin
	isExcused := u.assigned && !wasAllowed && !demands.endsExcuses

	// Losing a part of the filter costs new messages too, so it counts as a denial until it is certain.
	losesPart := u.toParts.Union(f.parts) != f.parts
	if losesPart && (isExcused || !f.isFinal() || e.lacksRules()) {
		f.allowed = false
	}
	// Once the rules have certainly allowed an assigned subscription, it has no excuse at a later denial.
	u.isAllowed = wasAllowed || f.allowed && f.isFinal()

	// The sources may never have been asked about the originals of copies.
	mayCopyDenied := demands.hasNewRules && f.missing && u.matchesCopies()
	isUnproven := u.from == subProvisional || demands.provesLogin || mayCopyDenied || f.invalid
	isInDoubt := !f.allowed && !isExcused && demands.asksAboutDenials
	// No delivery of a topic outside the parts will start a refresh, so the sources of a wide filter are polled.
	isPolled := f.allowed && f.usesSource && (f.parts != "" || u.isWide() && !f.isFinal())
	p.polls = p.polls || isPolled
	mayAsk := isUnproven || isInDoubt || demands.renewsAnswers || isPolled
	if mayAsk {
		p.follow(f)
	}

	switch {
	case f.allowed || isExcused:
		// Nothing is sent until the sources have confirmed this login, or have failed and left their last answers.
		isUnconfirmed := f.question != nil || f.invalid || f.missing && !isExcused
		p.holds = p.holds || isUnproven && isUnconfirmed
		if !isUnconfirmed {
			u.to = subActive
		}
		if f.allowed && !f.missing { // the parts change only if no answer is missing
			u.toParts = f.parts
		}
	case e.lacksRules():
		// The chain may deny everything as a precaution, which is no reason to suspend anything. A denial that follows a change of
		// the rules, or that a source has had a say in, may be meant, so the deliveries wait.
		mayBeWithdrawn := demands.hasNewRules || f.usesSource && f.isKnown()
		p.holds = p.holds || mayBeWithdrawn || demands.isNewLogin || u.matchesCopies()
		p.retries = true
	case f.isFinal():
		u.to, u.isAllowed = subSuspended, false
		p.polls = p.polls || f.usesSource && demands.polls // the source may allow it again without an event
	case mayAsk:
		// An outdated answer suspends nothing while its source can replace it, and a missing one never does. Deliveries stop
		// only if the denial is new, and not merely because the source has not been asked yet.
		p.holds = p.holds || isUnproven || demands.hasNewRules || f.isKnown()
	}
}

// reviewEnded renews the listed rules, by which Permissions.CoveringOlder judges the messages of subscriptions that have ended. They must
// be those of this login, and newer than deniedSince if they deny something.
func (p *plan) reviewEnded(deniedSince int64) {
	isStalled := p.s.stall() != notStalled || p.s.blockedAt() != 0
	if !p.mayHideTopics() || !p.scrutiny.provesLogin && !isStalled {
		return
	}
	p.found, p.newerThan = finding{}, deniedSince
	p.policy.List(p.who, p.judge)
	p.follow(p.found)
	p.needConfirmed(p.found)
	p.holds = p.holds || p.found.invalid || p.scrutiny.provesLogin && (p.found.question != nil || p.found.missing)
}

// spareAllowedTopics finds the messages in memory that the client has only through a suspended subscription, but whose own topic is
// allowed. All others of that subscription are kept, so no delivery has to wait for this.
func (p *plan) spareAllowedTopics() {
	var suspended, active []*sub
	for _, u := range p.subs {
		if u.to == subSuspended {
			suspended = append(suspended, u.sub)
		} else {
			active = append(active, u.sub)
		}
	}
	if len(suspended) == 0 || p.s.e.lacksRules() {
		return
	}
	gone, granted, replayed := screenOf(suspended), grantedScreen(active), replayedBy(suspended)
	p.newerThan, p.spared = 0, map[string]bool{}
	for _, name := range p.s.contentNames() {
		if topic.HasWildcard(name) || !gone.covers(name) || granted.covers(name) || replayed.covers(name) {
			continue
		}
		f := p.decideTopic(name)
		if !f.allowed && f.isKnown() { // a backlog can have many topics, so only its filter is asked about again
			continue
		}
		p.follow(f)
		p.needConfirmed(f)
		p.resumes = p.resumes || f.question != nil
		if f.allowed && f.isFinal() {
			p.spared[name], p.refreshAt = true, earliest(p.refreshAt, f.refreshAt)
		}
	}
}

// A change is what applying a plan has done.
type change struct {
	suspended   []*sub
	reactivated []*sub
	hasLost     bool // a subscription has been suspended, or has lost a part
	hasGained   bool // a subscription is allowed again, or has gained a part
	wakes       bool // deliveries that were blocked may be able to continue
}

// apply carries out p, unless the session has changed since it had the given state. isFinal is false if it has to be judged again.
func (p *plan) apply(b *Batch, state uint32) (c change, isFinal bool) {
	s := p.s
	s.subMu.Lock()
	defer s.subMu.Unlock()
	if s.subState.has(subsClosed) || s.isStub() { // it has ended, or its new home judges it
		p.progress, p.conn = progress{}, nil
		return c, true
	}
	if s.outdated.Load() != state || s.conn.Load() != p.conn {
		return c, false
	}
	// A SUBSCRIBE or an UNSUBSCRIBE may have replaced a subscription meanwhile, and has then made its own decision.
	p.subs = slices.DeleteFunc(p.subs, func(u subReview) bool { return s.subs.get(u.name) != u.sub })
	remaining := p.why
	if p.conn == nil {
		p.applyOffline(b, &c)
	} else {
		wasBlocked := s.permissions.Load().IsWaiting() || s.stall() != notStalled
		p.applyConnected(b, &c)
		c.wakes = wasBlocked && !p.holds || len(c.reactivated) > 0
		remaining = p.remainingCauses()
	}
	for _, u := range p.subs {
		s.setGroupGrants(b, u.sub, u.toGroupGrants)
	}
	return c, s.outdated.CompareAndSwap(state, (state+outdatedStep)&^uint32(allCauses)|uint32(remaining))
}

// applyConnected changes the subscriptions and replaces the permissions of a connected client. Session.subMu is held.
func (p *plan) applyConnected(b *Batch, c *change) {
	s := p.s
	// A provisional subscription has been suspended before, so its denial is not new.
	c.hasLost = slices.ContainsFunc(p.subs, func(u subReview) bool {
		return u.from == subActive && u.to == subSuspended || u.toParts.Union(u.parts()) != u.toParts
	})
	c.hasGained = slices.ContainsFunc(p.subs, func(u subReview) bool {
		return u.from != subActive && u.to == subActive || u.parts().Union(u.toParts) != u.parts()
	})
	if c.hasLost {
		s.extendWait(b, p.scrutiny.isNewLogin)
		p.confirmedFor = 0 // the plan has not had the new denial repeated
	} else if slices.ContainsFunc(p.subs, subReview.isChanged) { // the pages may have allowed messages now
		s.changeStall(stallHarmless, stallNoticed)
	}
	for _, u := range p.subs {
		s.setParts(b, u.sub, u.toParts)
		u.wasAllowed = u.isAllowed
		switch {
		case u.to == u.from:
		case u.to == subSuspended:
			c.suspended = append(c.suspended, u.sub)
		default:
			c.reactivated = append(c.reactivated, u.sub)
		}
	}
	// The order ensures that the router never matches a subscription whose grant the permissions lack.
	s.suspend(b, c.suspended)
	for _, q := range p.grantJudged(c.reactivated) {
		p.found = finding{}
		p.Answer(q.Entry, q.Client, q.Request)
		p.follow(p.found)
		p.holds, p.retries = true, p.retries || p.found.question == nil
	}
	for _, u := range c.reactivated {
		s.setStanding(b, u, subActive)
	}
	if p.isSettled() {
		// A verdict that this check did not need would never be renewed. One that a SUBSCRIBE has just added is asked for again.
		p.answers.Trim(func(filter string) bool { return p.used[filter] })
	}
}

// remainingCauses returns the causes that later calls of reconcile still have to consider.
func (p *plan) remainingCauses() causes {
	switch {
	case p.holds:
		return p.why
	case p.s.e.lacksRules() && p.isSettled():
		return p.why &^ byExpiry // so that the next expiry is noticed
	case p.s.e.lacksRules():
		return p.why
	case p.isSettled():
		return 0
	}
	// The last answers have been applied, so newer ones are no reason to stop the deliveries again.
	return p.why&byClearedCache | byExpiry
}

// applyOffline lets an offline session also queue what the rules now allow. Apart from its group grants, it never queues less than when
// its client left, so a mistake in the rules that is corrected before the client returns costs it nothing. Session.subMu is held.
func (p *plan) applyOffline(b *Batch, c *change) {
	s, old := p.s, p.s.permissions.Load()
	revives := slices.ContainsFunc(p.subs, func(u subReview) bool { return u.isChanged() && !u.hasLostGroupGrant })
	losesGrant := slices.ContainsFunc(p.subs, func(u subReview) bool { return u.to == subProvisional && !u.isAllowed })
	if !p.applyLostGroupGrants(b, c) && !revives && (old.Listing() == nil || losesGrant) {
		return
	}
	p.widenOffline() // first, so that the router never matches what the permissions lack
	for _, u := range p.subs {
		if u.isQueuingOffline() {
			s.setParts(b, u.sub, u.toParts)
		}
		if u.to != u.standing() {
			s.setStanding(b, u.sub, u.to)
		}
	}
	// A session without its login may only seem to be allowed. A device that keeps changing nodes must not wait again each time.
	if revives && (p.isComplete || p.scrutiny.hasNewRules) {
		var x backlogSurvey
		if s.blockedAt() != 0 {
			s.view(func(v sessionView) { x = v.surveyBacklog(s.permissions.Load(), b.now) })
		}
		if x.kept == 0 {
			s.endWait(b)
		}
	}
}

// lacksRules reports whether the chain may deny everything as a precaution, or may lack the sources of plugins that do not run yet.
func (e *Engine) lacksRules() bool {
	return e.revocation.hasInvalidRules.Load() || e.refusesClients() || e.closing.Load()
}
