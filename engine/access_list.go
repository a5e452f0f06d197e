package engine

import (
	"cmp"
	"slices"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// This file finds the position in the authorization chain at which a filter is granted. access_gate.go applies the rules before it.

// A RuleLister is an Authorizer whose deny rules also hide their topics from wider filters. Its methods and those of its rules are
// called with engine locks held, so they must not call the engine.
type RuleLister interface {
	// AppendRules appends the rules that can decide a subscription of c, in the order in which they are checked.
	AppendRules(rules []TopicRule, c *ClientInfo) []TopicRule
}

// A TopicRule is an immutable rule for the subscriptions of the client that it was listed for.
type TopicRule interface {
	// Decide returns the verdict for a topic or filter, or Ignore if the rule does not match. qos may be AnyQoS.
	Decide(c *ClientInfo, name string, qos packet.QoS) Verdict
	// MayDeny returns false only if the rule denies no topic that the filter matches.
	MayDeny(c *ClientInfo, filter string, qos packet.QoS) bool
}

// AnyQoS stands for an unknown QoS. A condition on the QoS then matches in a deny rule, and does not match in an allow rule.
const AnyQoS packet.QoS = 3

// sourceAnswers are the last answers of the ACL sources for the client of a session. They never expire, and are indexed by the
// names of the sources, so they also outlast the restart of a plugin. Session.subMu guards them.
type sourceAnswers struct {
	username string
	rules    []namedRules
	verdicts map[string][]filterVerdict // by the name of the subscription; only those that a gate has needed
}

type namedRules struct {
	source string
	rules  Authorizer // nil if the source has no rules for the client
	known  bool       // false if the source was skipped, which lasts only for one connection
}

type filterVerdict struct {
	source, filter string
	verdict        Verdict
}

// answersFor returns the answers of s, after discarding those for another user. s.subMu is held.
func (s *Session) answersFor(c *Conn) *sourceAnswers {
	if s.answers == nil || s.answers.username != c.username {
		s.answers = &sourceAnswers{username: c.username}
	}
	return s.answers
}

func (a *sourceAnswers) findRules(source string) int {
	return slices.IndexFunc(a.rules, func(r namedRules) bool { return r.source == source })
}

// keepRules records the result of a RuleSource. A source that was skipped does not replace its earlier answer.
func (a *sourceAnswers) keepRules(r fetchedRules) {
	switch i := a.findRules(r.source.pool.name); {
	case i < 0:
		a.rules = append(a.rules, namedRules{r.source.pool.name, r.rules, r.known})
	case r.known:
		a.rules[i].rules, a.rules[i].known = r.rules, true
	}
}

// keepVerdict records the result of a TopicSource for the named subscription.
func (a *sourceAnswers) keepVerdict(name string, v cachedVerdict) {
	if a.verdicts == nil {
		a.verdicts = map[string][]filterVerdict{}
	}
	a.verdicts[name] = append(a.verdicts[name], filterVerdict{v.source.pool.name, v.key.topic, v.verdict})
}

// verdict returns the verdict of a TopicSource for a filter of the named subscription. a may be nil.
func (a *sourceAnswers) verdict(name string, s *source, filter string) (v Verdict, known bool) {
	if a != nil {
		for _, x := range a.verdicts[name] {
			if x.source == s.pool.name && x.filter == filter {
				return x.verdict, true
			}
		}
	}
	return Ignore, false
}

// listedChain is the authorization chain of one client as a single list of rules. It is immutable.
type listedChain struct {
	client *ClientInfo // as the rules see it
	rules  []TopicRule
	parts  []chainPart
}

// A chainPart is the login, or an entry of the authorization chain.
type chainPart struct {
	name   string
	end    int        // its rules end at this index, and begin at the end of the previous part
	list   Authorizer // nil if it has no rules
	source *source    // a TopicSource, or a RuleSource that has not answered
}

// takeAnswers gives s the rules that its connection c has fetched. Each answer is taken once, so that it cannot replace a later one
// from a refresh. s.subMu is held.
func (s *Session) takeAnswers(c *Conn) {
	a, h := accessOf(&c.acl)
	if h == nil || s.conn.Load() != c {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	for i := range h.rules {
		if r := &h.rules[i]; !r.taken && !r.source.removed.Load() {
			r.taken = true
			s.answersFor(c).keepRules(*r)
		}
	}
}

// listChain lists the rules of c, which is the connection of s. It queries no source. s.subMu is held.
func (s *Session) listChain(c *Conn) listedChain {
	s.takeAnswers(c)
	return s.e.listChain(c.describe(), c.loginRules(), func() *sourceAnswers { return s.answersFor(c) })
}

// listChain lists the rules of a client. login may be nil. answers is called only if a source concerns the client.
func (e *Engine) listChain(info ClientInfo, login Authorizer, answers func() *sourceAnswers) (x listedChain) {
	x.client, _, _ = e.forRules(&info, info.Mountpoint+"#")
	add := func(name string, list Authorizer, unlisted *source) {
		if lister, ok := list.(RuleLister); ok {
			x.rules = lister.AppendRules(x.rules, x.client)
		}
		x.parts = append(x.parts, chainPart{name, len(x.rules), list, unlisted})
	}
	if login != nil {
		add("the rules of the client's login", login, nil)
	}
	for _, l := range e.authorizers.get() {
		source := l.value.source
		if source == nil {
			add(l.name, l.value.Authorizer, nil)
		} else if !source.concerns(x.client, ActionSubscribe) {
			continue
		} else if i := answers().findRules(source.pool.name); i >= 0 && source.rules != nil {
			add(l.name, answers().rules[i].rules, nil)
		} else {
			add(l.name, nil, source)
		}
	}
	return x
}

// A placing is the position at which a listedChain decides a filter.
type placing struct {
	before  int     // the number of rules that precede the decision
	partial bool    // one of them may deny a topic that the filter matches
	denied  bool    // the decision is a denial, and no source can have granted the filter earlier
	missing *source // if not nil, the other fields depend on its answer
}

// place returns the placing of a filter of u. A TopicSource is needed only if a later rule would hide something.
func (x *listedChain) place(u *sub, filter string, answers *sourceAnswers) (p placing) {
	var unasked *source
	for _, part := range x.parts {
		for ; p.before < part.end; p.before++ {
			rule := x.rules[p.before]
			if v := rule.Decide(x.client, filter, u.QoS); v != Ignore {
				p.denied = v == Deny && unasked == nil
				return p
			}
			if rule.MayDeny(x.client, filter, u.QoS) {
				if p.partial = true; unasked != nil {
					return placing{missing: unasked}
				}
			}
		}
		switch s := part.source; {
		case s == nil:
		case s.rules != nil:
			return placing{missing: cmp.Or(unasked, s)}
		default:
			if v, known := answers.verdict(u.name, s, filter); !known {
				unasked = cmp.Or(unasked, s)
			} else if v != Ignore {
				p.denied = v == Deny && unasked == nil
				return p
			}
		}
	}
	return p
}

// firstDenial returns the index of the first of n rules that matches a topic, or -1 unless that rule denies it.
func (x *listedChain) firstDenial(n int, name string, qos packet.QoS) int {
	for i, rule := range x.rules[:n] {
		switch rule.Decide(x.client, name, qos) {
		case Allow:
			return -1
		case Deny:
			return i
		}
	}
	return -1
}

// firstUnlisted returns the number of rules before the first source without known rules, and that source or nil.
func (x *listedChain) firstUnlisted() (before int, s *source) {
	for _, part := range x.parts {
		if part.source != nil {
			return part.end, part.source
		}
	}
	return len(x.rules), nil
}

// describe names the rule with index i, which denies a topic. No lock is held.
func (x *listedChain) describe(i int, name string) string {
	return x.parts[slices.IndexFunc(x.parts, func(p chainPart) bool { return i < p.end })].describe(x.client, name)
}

func (p *chainPart) describe(c *ClientInfo, name string) string {
	if namer, ok := p.list.(RuleNamer); ok && p.list.Authorize(c, ActionSubscribe, name) == Deny { // the rules may have changed
		return cmp.Or(namer.RuleFor(c, ActionSubscribe, name), p.name)
	}
	return p.name
}

// currentVerdict returns what a TopicSource has answered for a filter of the SUBSCRIBE that c is handling.
func (c *Conn) currentVerdict(s *source, filter string) (v cachedVerdict, known bool) {
	a, h := accessOf(&c.acl)
	if h == nil {
		return v, false
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, v := range h.verdicts {
		if v.source == s && v.key.action == ActionSubscribe && v.key.topic == filter {
			return v, true
		}
	}
	return v, false
}

// refusingRule names what has just denied a filter of c. No lock is held.
func (c *Conn) refusingRule(filter string, qos packet.QoS) string {
	s := c.session
	s.subMu.Lock()
	x := s.listChain(c)
	s.subMu.Unlock()
	_, filter, ok := s.e.forRules(x.client, filter)
	if !ok {
		return "the filter is outside the client's tenant"
	}
	key := aclKey{topic: filter, action: ActionSubscribe, options: optionsOf(qos, false)}
	for _, part := range x.parts {
		if v, _ := c.currentVerdict(part.source, filter); v.verdict == Deny || part.list != nil && verdictFor(part.list, x.client, key) == Deny {
			return part.describe(x.client, filter)
		}
	}
	return "no rule allows the filter (mqtt.acl_nomatch)"
}

// hasWildcard reports whether u can receive a topic that was not checked at SUBSCRIBE.
func (u *sub) hasWildcard() bool { return topic.HasWildcard(u.bare()) }
