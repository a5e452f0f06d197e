package engine

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/lacewing-mqtt/lacewing/engine/internal/queue"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
)

// A gate withholds the topics that deny rules hide from the filters of a session. A session has none while the rules grant all its
// subscriptions wholly. design/ACCESS.md states the invariant.
type gate struct {
	e       *Engine
	chain   listedChain
	version uint64          // Conn.rulesVersion when the chain was listed
	missing []missingAnswer // while it is not empty, messages are queued unchecked, and none is sent
	// draining means that no subscription is partial, so the gate ends when the older messages have been sent.
	draining bool
	search   uint32       // identifies the gate in a backlogSearch
	limit    atomic.Int32 // the rules from this index on hide nothing
	logged   atomic.Bool  // a withheld message has been logged
	removed  int          // the number of subscriptions that have ended; guarded by Session.subMu
	// isWidened marks the gate that widenGate has given an offline session, which also admits what earlier admits. earlier may be nil.
	isWidened bool
	earlier   *gate

	mu     sync.RWMutex       // a leaf lock
	grants map[string][]grant // by the name of the subscription
}

// A grant is a filter, as the rules see it, with the number of rules that apply to its topics.
type grant struct {
	filter string
	before int // 0 if the filter is granted wholly
	sub    *sub
}

// dropWithheld is the reason for ending a delivery that a gate hides. Batch.dropped does not count it as a drop.
const dropWithheld = "withheld"

func (g *gate) isWaiting() bool { return g != nil && len(g.missing) > 0 }

// hides reports whether the rules are known to hide a topic from the client of s.
func (s *Session) hides(name string) bool {
	g := s.gate.Load()
	return g != nil && g.hides(name)
}

func (g *gate) hides(name string) bool {
	rule, _ := g.deciding(name).hidingRule(name)
	return rule >= 0
}

// hidingRule returns the index of the rule that hides a topic or the original that it is a copy of, or -1. denied is the topic that
// the rule matches.
func (g *gate) hidingRule(name string) (rule int, denied string) {
	if g.isWaiting() {
		return -1, ""
	}
	if rule, denied = g.check(name); rule < 0 {
		for _, original := range g.e.impliedFilters(name) {
			if rule, denied = g.check(original); rule >= 0 {
				break
			}
		}
	}
	return rule, denied
}

// check is hidingRule for one topic. A topic that no rule denies costs one pass over the rules, and no lock (BenchmarkGatedDelivery).
func (g *gate) check(name string) (rule int, own string) {
	_, own, _ = g.e.forRules(g.chain.client, name) // Conn.mayReceive keeps out the topics of other tenants
	if rule = g.chain.firstDenial(int(g.limit.Load()), own, AnyQoS); rule < 0 {
		return -1, own
	}
	g.mu.RLock()
	defer g.mu.RUnlock()
	for _, grants := range g.grants {
		for _, x := range grants {
			if topic.Match(x.filter, own) && g.chain.firstDenial(x.before, own, x.sub.QoS) < 0 {
				return -1, own
			}
		}
	}
	return rule, own
}

// put adds the grants of a subscription.
func (g *gate) put(name string, grants []grant) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.grants == nil {
		g.grants = map[string][]grant{}
	}
	g.grants[name] = grants
	for _, x := range grants {
		g.limit.Store(max(g.limit.Load(), int32(x.before)))
	}
}

// isGated reports whether the deliveries of c may need a gate.
func (c *Conn) isGated() bool {
	return c.ofClient() && !c.superuser && c.zone.load().EnableACL && !c.l.e.settings.Load().ACLWholeFilters
}

// rulesVersion returns a number that changes with everything that Session.listChain reads.
func (c *Conn) rulesVersion() uint64 {
	version := c.l.e.aclChanges.Load()
	if a, h := accessOf(&c.acl); h != nil {
		a.mu.Lock()
		defer a.mu.Unlock()
		version += h.changes
	}
	return version
}

// newGate returns a gate without grants for c, which is the connection of s. s.subMu is held.
func (s *Session) newGate(c *Conn) *gate {
	g := &gate{e: s.e, version: c.rulesVersion()} // first, so that a concurrent change leaves the gate outdated
	g.chain = s.listChain(c)
	return g
}

// wholeGrants returns the grants of u if no rule applies to them.
func (g *gate) wholeGrants(u *sub) (grants []grant) {
	for k := range u.checks {
		if _, filter, ok := g.e.forRules(g.chain.client, k.name); ok && k.action == ActionSubscribe {
			grants = append(grants, grant{filter: filter, sub: u})
		}
	}
	return grants
}

// grantsOf returns the grants of u, and the answers that they still depend on. c is the connection of the session, whose subMu is held.
func (g *gate) grantsOf(c *Conn, u *sub) (grants []grant, partial bool, missing []missingAnswer) {
	s := u.s
	if grants = g.wholeGrants(u); !u.hasWildcard() || g.e.isExempt(g.chain.client, u) {
		return grants, false, nil
	}
	denied := false
	for i := 0; i < len(grants); i++ {
		x := &grants[i]
		p := g.chain.place(u, x.filter, s.answers)
		if p.missing != nil {
			if v, known := c.currentVerdict(p.missing, x.filter); known {
				s.answersFor(c).keepVerdict(u.name, v)
				i-- // place the filter again
			} else {
				missing = append(missing, missingAnswer{p.missing, u, x.filter})
			}
			continue
		}
		denied = denied || p.denied
		switch {
		case p.denied && u.partial: // losing its grant must not reveal what was hidden
			x.before, partial = len(g.chain.rules), true
		case p.partial:
			x.before, partial = p.before, true
		}
	}
	if !denied && len(missing) == 0 {
		u.partial = partial
	}
	return grants, partial, missing
}

// gateSub extends the gate of s to u, before u gets any message. s.subMu is held.
func (s *Session) gateSub(u *sub) {
	if s.answers != nil {
		delete(s.answers.verdicts, u.name)
	}
	c, g := s.conn.Load(), s.gate.Load()
	switch {
	case c == nil: // the subscription is judged when the client returns
		if g != nil {
			g.put(u.name, g.wholeGrants(u))
		}
	case !c.isGated(), g == nil && !u.hasWildcard():
	case g == nil:
		if _, partial, missing := s.newGate(c).grantsOf(c, u); partial || len(missing) > 0 {
			s.rebuildGate(u, false)
		}
	case g.version != c.rulesVersion():
		s.rebuildGate(u, false)
	case g.isWaiting(): // the gate is rebuilt when the answers have come
	default:
		if grants, partial, missing := g.grantsOf(c, u); len(missing) > 0 || partial && g.draining {
			s.rebuildGate(u, false)
		} else {
			g.put(u.name, grants)
		}
	}
}

// ungateSub removes the grants of a subscription that has ended. s.subMu is held.
func (s *Session) ungateSub(u *sub) {
	if s.answers != nil {
		delete(s.answers.verdicts, u.name)
	}
	if g := s.gate.Load(); g != nil {
		g.mu.Lock()
		defer g.mu.Unlock()
		delete(g.grants, u.name)
		g.removed++
	}
}

// trimGate rebuilds the gate of s once half of its subscriptions have ended, which may end it. s.subMu is held.
func (s *Session) trimGate() {
	if g := s.gate.Load(); g != nil && g.removed >= int(s.subs.len.Load()) {
		s.rebuildGate(nil, false)
	}
}

// updateGate applies the current rules to the deliveries of s, if its client is connected.
func (s *Session) updateGate() {
	s.subMu.Lock()
	defer s.subMu.Unlock()
	s.rebuildGate(nil, false)
}

// gateResumed is updateGate for a client that has just resumed s, and has not got its CONNACK.
func (s *Session) gateResumed(c *Conn) {
	s.subMu.Lock()
	defer s.subMu.Unlock()
	if s.answers != nil {
		a := s.answersFor(c)
		a.rules = slices.DeleteFunc(a.rules, func(r namedRules) bool { return !r.known })
	}
	s.e.sessions.mu.RLock()
	isNewHere := s.lastLogin == nil
	s.e.sessions.mu.RUnlock()
	s.rebuildGate(nil, isNewHere)
}

// rebuildGate derives the gate of s from the rules of its connection. An offline session keeps its gate. added is a subscription that
// is about to be added, or nil. isNewHere says that s was restored or has moved here, so nothing has checked its queue. s.subMu is held.
func (s *Session) rebuildGate(added *sub, isNewHere bool) {
	c, old := s.conn.Load(), s.gate.Load()
	if c == nil {
		return
	}
	if !c.isGated() {
		s.gate.Store(nil)
		return
	}
	subs := s.activeSubs()
	if added != nil {
		subs = append(slices.DeleteFunc(subs, func(u *sub) bool { return u.name == added.name }), added)
	}
	if old != nil && old.removed > 0 { // another goroutine may still deliver what an ended subscription has matched
		kept := &screen{generation: s.e.router.generation.Load()}
		for _, u := range subs {
			kept.filters = append(kept.filters, u.bare())
		}
		s.screen.Store(kept)
	}
	hasOlder := (old != nil || isNewHere) && s.mayHaveUnsent()
	if !hasOlder && !slices.ContainsFunc(subs, (*sub).hasWildcard) {
		s.gate.Store(nil)
		return
	}

	g := s.newGate(c)
	g.draining, g.search = true, s.e.shares.nextSort()
	for _, u := range subs {
		grants, partial, missing := g.grantsOf(c, u)
		g.put(u.name, grants)
		g.draining, g.missing = g.draining && !partial, append(g.missing, missing...)
	}
	if hasOlder {
		g.coverOlder(old)
	}
	if g.limit.Load() == 0 && !g.isWaiting() {
		g = nil
	} else if old != nil {
		g.logged.Store(old.logged.Load())
	}
	s.gate.Store(g)
	if g.isWaiting() {
		c.fetchAnswers()
	}
}

// coverOlder makes g check the queued messages whose subscriptions have ended. It is not known what has granted those, so the
// rules after a service apply only if the previous gate had a partial subscription. old may be nil.
func (g *gate) coverOlder(old *gate) {
	before, unlisted := g.chain.firstUnlisted()
	if unlisted != nil && unlisted.rules != nil {
		g.missing = append(g.missing, missingAnswer{source: unlisted})
	}
	for ; old != nil; old = old.earlier {
		if oldBefore, _ := old.chain.firstUnlisted(); int(old.limit.Load()) > oldBefore {
			before = len(g.chain.rules)
		}
	}
	g.limit.Store(max(g.limit.Load(), int32(before)))
}

// mayHaveUnsent reports whether s has messages that its connection has not sent, or may still get some from another node.
func (s *Session) mayHaveUnsent() (may bool) {
	s.view(func(v sessionView) { may = v.hasUnsent() || s.moving.Load() != nil })
	return may
}

// endDrainedGate ends a gate that was left only for older messages. s has no backlog, and s.mu is held.
func (s *Session) endDrainedGate() {
	if g := s.gate.Load(); g != nil && g.draining && !g.isWaiting() && s.moving.Load() == nil {
		s.gate.CompareAndSwap(g, nil)
	}
}

// isHiddenSharedDelivery reports whether p is a delivery of a share group that s may not receive, and that may pass to another member.
func (s *Session) isHiddenSharedDelivery(p *slot) bool {
	begun := p.QoS == 2 && p.Flags&queue.Sent != 0 // [MQTT-4.8.2-5]
	return p.Group != nil && p.QoS > 0 && !begun && s.hides(p.Msg.Topic)
}

// withhold counts a message that the gate of s hides, and schedules the log line for the client's first one.
func (b *Batch) withhold(s *Session, name string) {
	b.counts[MessagesWithheld]++
	if g := s.gate.Load(); g != nil && !g.logged.Load() {
		if suppressed, ok := mayLog(&b.e.revocation.withholdings, b.now); ok && !g.logged.Swap(true) {
			b.withheld = append(b.withheld, firstWithheld{g, string([]byte(name)), suppressed}) // name may be in a read buffer
		}
	}
}

// firstWithheld waits until no lock is held, to be logged.
type firstWithheld struct {
	gate       *gate
	topic      string
	suppressed int64
}

func (b *Batch) logWithheld() {
	for _, x := range b.withheld {
		c := x.gate.chain.client
		b.e.log.Warn("message withheld: an access rule denies its topic", "clientid", c.ClientID, "username", c.Username,
			"topic", clipName(x.topic), "rule", x.gate.describe(x.topic), loglimit.Key, x.suppressed)
	}
	b.withheld = nil
}

// describe names the rule that hides a topic, or returns "". g may be nil. No lock is held.
func (g *gate) describe(name string) string {
	if g == nil {
		return ""
	}
	g = g.deciding(name)
	if rule, denied := g.hidingRule(name); rule >= 0 {
		return g.chain.describe(rule, denied)
	}
	return ""
}

// WithholdingRule names the access rule that hides a topic from the subscriptions of a client on this node, or returns "".
func (e *Engine) WithholdingRule(clientID, topic string) string {
	if s := e.sessionOf(clientID); s != nil {
		return s.gate.Load().describe(topic)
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
			"filter", clipName(filter), "rule", c.refusingRule(filter, qos), loglimit.Key, suppressed)
	}
	return packet.NotAuthorized
}
