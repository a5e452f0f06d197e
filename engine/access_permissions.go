package engine

import (
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine/internal/permission"
	"github.com/lacewing-mqtt/lacewing/engine/internal/queue"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
)

// This file derives Session.permissions from the subscriptions that are not suspended, and applies them to deliveries. The value is never
// stored. It is nil while all subscriptions are granted wholly, and no answer of a source can expire.

// dropWithheld is the reason for ending a delivery that the permissions hide. Batch.dropped does not count it as a drop.
const dropWithheld = "withheld"

// hides reports whether the rules are known to hide a topic from the client of s.
func (s *Session) hides(name string) bool { return s.permissions.Load().Hides(name) }

// mayHideTopics reports whether deny rules hide their topics from the wider filters of the client.
func (x *subject) mayHideTopics() bool { return !x.who.Exempt && !x.s.e.followsOriginal() }

// rulesVersion returns a number that changes with everything that a permission.Listing for c is made of.
func (c *Conn) rulesVersion() uint64 {
	return c.l.e.aclChanges.Load() + uint64(c.acl.Revision())
}

// hasWildcard reports whether u can receive a topic that was not checked at SUBSCRIBE.
func (u *sub) hasWildcard() bool { return topic.HasWildcard(u.bare()) }

// describeSub returns u for permission.Listing.Grant. Session.subMu is held.
func (x *subject) describeSub(u *sub) permission.Subscription {
	isWhole := !x.mayHideTopics() || !u.hasWildcard() || x.isExempt(u)
	return permission.Subscription{Name: u.name, Filter: u.bare(), QoS: u.QoS, Parts: u.parts(), Whole: isWhole, WasPartial: u.partial}
}

// wholeGrant returns the grant of u if no rule applies to it. A wide filter is still limited to its parts.
func wholeGrant(l *permission.Listing, u *sub) permission.Grant {
	g, _ := l.Grant(permission.Subscription{Name: u.name, Filter: u.bare(), QoS: u.QoS, Parts: u.parts(), Whole: true}, nil)
	return g
}

// grant returns the grant of u for a connected client, and the answers that it still depends on. Session.subMu is held.
func (x *subject) grant(l *permission.Listing, u *sub) (permission.Grant, []permission.Question) {
	g, missing := l.Grant(x.describeSub(u), x.answers)
	if !g.Denied && len(missing) == 0 {
		u.partial = g.Partial
	}
	return g, missing
}

// grantAll replaces the permissions of a connected client with ones for its active subscriptions, and for those that are about to be
// added. Deliveries wait if holds is set, or if answers are missing. Session.subMu is held.
func (x *subject) grantAll(added []*sub, holds bool, refreshAt int64) (missing []permission.Question) {
	s, old := x.s, x.s.permissions.Load()
	subs := append(s.activeSubs(), added...) // a later grant replaces an earlier one with its name
	if old.HasEndedGrants() {                // another goroutine may still deliver what an ended subscription has matched
		s.screen.Store(&screen{s.e.router.generation.Load(), screenOf(subs).filters})
	}
	p := permission.New(nil)
	if hasOlder := s.mayHaveUngranted(); x.mayHideTopics() && (hasOlder || slices.ContainsFunc(subs, (*sub).hasWildcard)) {
		version := x.conn.rulesVersion() // first, so that a concurrent change leaves the result outdated
		l := x.policy.List(x.who, x.answers)
		p = permission.New(l)
		for _, u := range subs {
			g, needed := x.grant(l, u)
			p, missing = p.With(g), append(missing, needed...)
		}
		if hasOlder {
			var needed []permission.Question
			p, needed = p.CoveringOlder(old)
			missing = append(missing, needed...)
		}
		p.Version, p.Number = version, s.e.shares.nextSort()
	}
	if p.Waits = holds || len(missing) > 0; !s.e.followsOriginal() {
		p.RefreshAt = refreshAt
	}
	s.permissions.Store(p.Reduced())
	return missing
}

// grantAgain is grantAll between two calls of reconcile, whose results it keeps. Session.subMu is held.
func (x *subject) grantAgain(added []*sub, refreshAt int64) {
	old := x.s.permissions.Load()
	if old != nil {
		refreshAt = earliest(refreshAt, old.RefreshAt)
	}
	if len(x.grantAll(added, old.IsWaiting(), refreshAt)) > 0 {
		x.s.scheduleCheck(laneUrgent)
	}
}

// addGrant extends the permissions of s to u, before u gets any message. s.subMu is held.
func (s *Session) addGrant(u *sub) {
	c, old := s.conn.Load(), s.permissions.Load()
	l := old.Listing()
	if c == nil { // the next login judges u
		s.restoreGrant(u)
		return
	}
	if !c.ofClient() || c.bypassesRules() || s.e.followsOriginal() || l == nil && !u.hasWildcard() && !s.e.hasSources() {
		return
	}
	x, next := c.subject(), permission.Permissions{}
	if old != nil {
		next = *old
	}
	next.RefreshAt = earliest(next.RefreshAt, x.refreshTimeOf(u))

	// One more grant is enough if the listed rules are current, or if neither the other subscriptions nor u need any.
	isCurrent := l == nil || old.Version == c.rulesVersion() && !old.IsWasteful(int(s.subs.len.Load())+1)
	if isCurrent && l != nil {
		if g, missing := x.grant(l, u); len(missing) == 0 {
			s.permissions.Store(next.With(g))
			return
		}
	} else if isCurrent && x.isGrantedWholly(u) {
		s.permissions.Store(next.Reduced())
		return
	}
	x.grantAgain([]*sub{u}, next.RefreshAt)
}

// isGrantedWholly reports whether no rule hides a topic from u. Session.subMu is held.
func (x *subject) isGrantedWholly(u *sub) bool {
	if !u.hasWildcard() {
		return true
	}
	g, missing := x.grant(x.policy.List(x.who, x.answers), u)
	return !g.Partial && len(missing) == 0
}

// refreshTimeOf returns the instant at which the first answer about u expires, or 0. It calls no rules, so Session.subMu may be held.
func (x *subject) refreshTimeOf(u *sub) int64 {
	j := x.newJudge()
	for i := range x.policy.Entries {
		if entry := &x.policy.Entries[i]; entry.Source != nil {
			c, r, _ := x.policy.Translate(&x.info, u.request())
			if entry.Source.Concerns(c, r.Action) {
				j.Answer(entry, c, r)
			}
		}
	}
	if j.found.missing { // an earlier entry has decided, or the subscription is from an API
		return x.s.e.expiryOf(j.now)
	}
	return j.found.refreshAt
}

// endGrant removes the grant of a subscription that has ended or is suspended. s.subMu is held.
func (s *Session) endGrant(u *sub) {
	s.subState.set(subsCoverQueue, false)
	if p := s.permissions.Load(); p.Listing() != nil {
		s.permissions.Store(p.Without(u.name))
	}
}

// trimPermissions rebuilds the permissions of s once half of their grants have ended, which may end them. s.subMu is held.
func (s *Session) trimPermissions() {
	if c := s.conn.Load(); c != nil && s.permissions.Load().IsWasteful(int(s.subs.len.Load())) {
		c.subject().grantAgain(nil, 0)
	}
}

// trimAnswers forgets the verdicts on filters that c has no subscription to, once they outnumber the others.
func (c *Conn) trimAnswers() {
	const spare = 32
	s := c.session
	if _, answers := c.acl.Len(); answers <= 2*int(s.subs.len.Load())+spare {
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

// mayHaveUngranted reports whether s may have or still get undelivered messages that no active subscription matches. s.subMu is held.
func (s *Session) mayHaveUngranted() bool {
	if s.subState.has(subsCoverQueue) {
		return false
	}
	st := s.status()
	isEmpty := st.queued+st.inflight == 0 && st.moving == nil
	s.subState.set(subsCoverQueue, isEmpty)
	return !isEmpty
}

// endDrainedCheck ends the check of deliveries if only older messages have needed it. s has no backlog, and s.mu is held.
func (s *Session) endDrainedCheck() {
	if p := s.permissions.Load(); p.Listing() != nil && s.moving.Load() == nil {
		s.permissions.CompareAndSwap(p, p.Drained())
	}
}

// refreshIfExpired schedules a refresh if a delivery at now relies on an expired answer. s.mu may be held.
func (s *Session) refreshIfExpired(p *permission.Permissions, now int64) {
	if p.RefreshAt != 0 && now >= p.RefreshAt && !s.isOutdated(byExpiry) {
		s.markOutdated(byExpiry)
		s.scheduleCheck(laneRefresh)
	}
}

// isHiddenSharedDelivery reports whether p is a delivery of a share group that s may not receive, and that may pass to another member.
func (s *Session) isHiddenSharedDelivery(p *slot) bool {
	begun := p.QoS == 2 && p.Flags&queue.Sent != 0 // [MQTT-4.8.2-5]
	return p.Group != nil && p.QoS > 0 && !begun && s.hides(p.Msg.Topic)
}

// withhold counts a message that the permissions of s hide, and schedules the log line for the client's first one.
func (b *Batch) withhold(s *Session, name string) {
	b.counts[MessagesWithheld]++
	p := s.permissions.Load()
	if p != nil { // a source may have allowed the topic since
		s.refreshIfExpired(p, b.now)
	}
	access := s.ensureAccess()
	if last, clipped := access.lastWithheld.Load(), clipName(name); last == nil || *last != clipped {
		access.lastWithheld.Store(new(strings.Clone(clipped)))
	}
	if access.withheld.Add(1) == 1 {
		if suppressed, ok := mayLog(&b.e.revocation.withholdings, b.now); ok {
			b.withheld = append(b.withheld, firstWithheld{s, p, string([]byte(name)), suppressed}) // name may be in a read buffer
		}
	}
}

// firstWithheld waits until no lock is held, to be logged.
type firstWithheld struct {
	s           *Session
	permissions *permission.Permissions
	topic       string
	suppressed  int64
}

func (b *Batch) logWithheld() {
	for _, x := range b.withheld {
		b.e.log.Warn("message withheld: an access rule denies its topic", "clientid", x.s.clientID, "username", x.s.names().Username,
			"topic", clipName(x.topic), "rule", x.permissions.HidingRule(x.topic), loglimit.Key, x.suppressed)
	}
	b.withheld = nil
}

// WithholdingRule names the access rule that hides a topic from the subscriptions of a client on this node, or returns "".
func (e *Engine) WithholdingRule(clientID, topic string) string {
	if s := e.sessionOf(clientID); s != nil {
		return s.permissions.Load().HidingRule(topic)
	}
	return ""
}

// refuseFilter logs the first filter that the access rules deny c, because an MQTT 3 client often ignores the return code.
func (c *Conn) refuseFilter(b *Batch, filter string, qos packet.QoS) packet.ReasonCode {
	if b.unknown != nil || c.loggedRefusal {
		return packet.NotAuthorized
	}
	if suppressed, ok := mayLog(&b.e.revocation.refusals, b.now); ok {
		c.loggedRefusal = true
		b.e.log.Warn("subscription refused by the access rules", "clientid", c.session.clientID, "username", c.username,
			"filter", clipName(filter), "rule", c.subject().nameRefusal(filter, qos), loglimit.Key, suppressed)
	}
	return packet.NotAuthorized
}

// nameRefusal names what has just denied a filter. No lock is held.
func (x *subject) nameRefusal(filter string, qos packet.QoS) string {
	r := permission.Request{Name: filter, Action: ActionSubscribe, Options: permission.OptionsOf(qos, false)}
	var last *permission.Entry
	d := x.policy.Decide(x.who, r, x.newJudge(), func(entry *permission.Entry, _ Verdict) { last = entry })
	c, r, _ := x.policy.Translate(&x.info, r)
	switch d.Stage {
	case permission.OutOfScope:
		return "the filter is outside the client's tenant"
	case permission.ByLogin:
		return permission.NameDenial(x.who.Rules, "the rules of the client's login", c, r.Name)
	case permission.ByEntry:
		rules := last.Rules
		if last.Source != nil {
			a, _ := x.answers.Answer(last, c, r)
			rules = a.Rules
		}
		return permission.NameDenial(rules, last.Name, c, r.Name)
	}
	return "no rule allows the filter (mqtt.acl_nomatch)"
}
