package permission

import (
	"cmp"
	"slices"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// A Listing is the chain of one client as a single list of rules. It is immutable.
type Listing struct {
	client *ClientInfo // as the rules see it
	scope  Scope
	rules  []TopicRule
	parts  []part

	isComplete bool // see IsComplete
	deniesRest bool // it is complete, and a topic that no rule matches is denied
}

// A part is the login, or an entry of the chain.
type part struct {
	name     string
	end      int        // its rules end at this index, and begin at the end of the previous part
	list     Authorizer // nil if it has no rules
	unlisted *Entry     // a source that is asked about each topic, or that has not answered
	isSource bool
	isOpaque bool // it may decide topics that its listed rules do not name
}

// List lists the rules of a client.
func (p *Policy) List(who Principal, answers Answers) *Listing {
	l := &Listing{scope: p.Scope, isComplete: true}
	l.client, _, _ = p.Scope.ForRules(who.Client, who.Client.Mountpoint+"#")
	add := func(name string, list Authorizer, unlisted *Entry, isSource bool) {
		lister, isListed := list.(RuleLister)
		if isListed {
			l.rules = lister.AppendRules(l.rules, l.client)
		}
		isOpaque := unlisted != nil || !isListed && list != nil
		l.isComplete = l.isComplete && !isOpaque
		l.parts = append(l.parts, part{name, len(l.rules), list, unlisted, isSource, isOpaque})
	}
	if who.Rules != nil {
		add("the rules of the client's login", who.Rules, nil, false)
	}
	for i := range p.Entries {
		switch e := &p.Entries[i]; {
		case e.Source == nil:
			add(e.Name, e.Rules, nil, false)
		case e.Source.Concerns(l.client, ActionSubscribe):
			if a, known := answers.Answer(e, l.client, Request{Action: ActionSubscribe}); known {
				add(e.Name, a.Rules, nil, true)
			} else {
				add(e.Name, nil, e, true)
			}
		}
	}
	hasAllowList := func() bool {
		return slices.ContainsFunc(l.parts, func(x part) bool { return Confines(x.list, l.client) })
	}
	l.deniesRest = l.isComplete && p.DecideUnmatched(ActionSubscribe, hasAllowList).Verdict == Deny
	return l
}

// IsComplete reports whether l has every rule of the client, and can thus judge any topic without a query.
func (l *Listing) IsComplete() bool { return l.isComplete }

// A Subscription is what a Listing needs to know to grant one.
type Subscription struct {
	Name   string
	Filter string // without the prefix of a shared, local or replay subscription
	QoS    packet.QoS
	Parts  Parts
	// Whole means that no rule hides a topic from it, or from its parts.
	Whole bool
	// WasPartial is Grant.Partial of its previous grant.
	WasPartial bool
}

// A Grant says which topics of a subscription are delivered. A suspended subscription has none.
type Grant struct {
	Partial bool // a rule may hide one of its topics
	Denied  bool // a rule denies its filter, so it is about to be suspended or has come from an API

	name    string
	filter  string // as in Subscription, like parts; empty if the grant has ended
	parts   Parts
	lost    Parts // see Permissions.WithoutTopics
	qos     packet.QoS
	filters []grantedFilter
}

// A grantedFilter is a filter, as the rules see it, with the number of rules that apply to its topics. With 0, it is granted wholly.
type grantedFilter struct {
	filter string
	before int
	parts  Parts
}

// A Question is a query to a source that a result depends on.
type Question struct {
	Entry   *Entry
	Client  *ClientInfo
	Request Request
}

// Grant finds the rules that precede the decision about each filter of u. The grant is valid only if no answer is missing.
func (l *Listing) Grant(u Subscription, answers Answers) (g Grant, missing []Question) {
	if u.Parts != "" {
		return l.grantParts(u)
	}
	g = Grant{name: u.Name, filter: u.Filter, qos: u.QoS}
	for _, name := range append([]string{u.Filter}, l.scope.Originals(u.Filter)...) {
		_, filter, ok := l.scope.ForRules(l.client, name)
		if !ok {
			continue
		}
		granted, r := grantedFilter{filter: filter}, Request{filter, ActionSubscribe, OptionsOf(u.QoS, false)}
		if !u.Whole {
			p := l.place(r, answers)
			switch g.Denied = g.Denied || p.denied; {
			case p.missing != nil:
				missing = append(missing, Question{p.missing, l.client, r})
			case p.denied && u.WasPartial: // losing its grant must not reveal what was hidden
				granted.before, g.Partial = len(l.rules), true
			case p.partial:
				granted.before, g.Partial = p.before, true
			}
		}
		g.filters = append(g.filters, granted)
	}
	return g, missing
}

// A placing is the position at which a Listing decides a filter.
type placing struct {
	before  int    // the number of rules that precede the decision
	partial bool   // one of them may deny a topic that the filter matches
	denied  bool   // the decision is a denial, and no source can have granted the filter earlier
	missing *Entry // if not nil, the other fields depend on its answer
}

// place returns the placing of a filter. A source that is asked about each topic is needed only if a later rule would hide something.
func (l *Listing) place(r Request, answers Answers) (p placing) {
	qos, _ := r.Options.Unpack()
	var unasked *Entry
	for _, part := range l.parts {
		for ; p.before < part.end; p.before++ {
			rule := l.rules[p.before]
			if v := rule.Decide(l.client, r.Name, qos); v != Ignore {
				p.denied = v == Deny && unasked == nil
				return p
			}
			if rule.MayDeny(l.client, r.Name, qos) {
				if p.partial = true; unasked != nil {
					return placing{missing: unasked}
				}
			}
		}
		switch e := part.unlisted; {
		case e == nil:
		case e.Source.ListsRules():
			return placing{missing: cmp.Or(unasked, e)}
		default:
			if a, known := answers.Answer(e, l.client, r); !known {
				unasked = cmp.Or(unasked, e)
			} else if a.Verdict != Ignore {
				p.denied = a.Verdict == Deny && unasked == nil
				return p
			}
		}
	}
	return p
}

// firstMatch returns the index and the verdict of the first of n rules that matches a topic, or n and Ignore.
func (l *Listing) firstMatch(n int, name string, qos packet.QoS) (int, Verdict) {
	for i, rule := range l.rules[:n] {
		if v := rule.Decide(l.client, name, qos); v != Ignore {
			return i, v
		}
	}
	return n, Ignore
}

// firstUnlisted returns the number of rules before the first source without known rules, and that source or nil.
func (l *Listing) firstUnlisted() (before int, e *Entry) {
	for _, part := range l.parts {
		if part.unlisted != nil {
			return part.end, part.unlisted
		}
	}
	return len(l.rules), nil
}

// describe names the rule with index i, which denies a topic.
func (l *Listing) describe(i int, name string) string {
	at := slices.IndexFunc(l.parts, func(p part) bool { return i < p.end })
	if at < 0 {
		return "no rule allows the topic (mqtt.acl_nomatch)"
	}
	return NameDenial(l.parts[at].list, l.parts[at].name, l.client, name)
}

// NameDenial names the rule of list that denies a subscription to name. It returns otherwise if list cannot, or has changed since.
func NameDenial(list Authorizer, otherwise string, c *ClientInfo, name string) string {
	if namer, ok := list.(RuleNamer); ok && list.Authorize(c, ActionSubscribe, name) == Deny {
		return cmp.Or(namer.RuleFor(c, Request{Name: name, Action: ActionSubscribe}), otherwise)
	}
	return otherwise
}
