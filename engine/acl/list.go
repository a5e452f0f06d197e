package acl

import (
	"slices"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// AppendRules implements engine.RuleLister. r may be nil.
func (r *Rules) AppendRules(rules []engine.TopicRule, c *engine.ClientInfo) []engine.TopicRule {
	add := func(u *rule) {
		if u.subscr && u.selects(c) {
			rules = append(rules, u)
		}
	}
	switch {
	case r == nil:
	case r.index == nil:
		for i := range r.rules {
			add(&r.rules[i])
		}
	default:
		var numbers []int32
		for _, list := range r.index.listsFor(c) {
			numbers = append(numbers, list.numbers...)
		}
		slices.Sort(numbers)
		for _, number := range slices.Compact(numbers) {
			add(&r.rules[number])
		}
	}
	return rules
}

// appliesTo reports whether the rule's condition on the QoS of a subscription holds.
func (u *rule) appliesTo(qos packet.QoS) bool {
	if qos == engine.AnyQoS {
		return u.verdict == engine.Deny || !u.except.restricts(engine.ActionSubscribe)
	}
	return !u.except.qos[qos]
}

// Decide implements engine.TopicRule.
func (u *rule) Decide(c *engine.ClientInfo, name string, qos packet.QoS) engine.Verdict {
	if u.appliesTo(qos) && u.hasTopic(c, name) {
		return u.verdict
	}
	return engine.Ignore
}

// MayDeny implements engine.TopicRule.
func (u *rule) MayDeny(c *engine.ClientInfo, filter string, qos packet.QoS) bool {
	if u.verdict != engine.Deny || !u.appliesTo(qos) {
		return false
	}
	return u.topics == nil || slices.ContainsFunc(u.topics, func(p pattern) bool {
		if p.equal && topic.HasWildcard(p.text) { // no topic equals it
			return false
		}
		p.overlap = true
		return p.matches(c, filter)
	})
}

// AppendDenials is like AppendRules, for rules that are used only to deny. Their allow rules are exceptions to their own deny rules.
func (r *Rules) AppendDenials(rules []engine.TopicRule, c *engine.ClientInfo) []engine.TopicRule {
	return append(rules, denials(r.AppendRules(nil, c)))
}

// denials is a list of rules that acts as one deny rule.
type denials []engine.TopicRule

// Decide implements engine.TopicRule.
func (d denials) Decide(c *engine.ClientInfo, name string, qos packet.QoS) engine.Verdict {
	for _, u := range d {
		switch u.Decide(c, name, qos) {
		case engine.Allow:
			return engine.Ignore
		case engine.Deny:
			return engine.Deny
		}
	}
	return engine.Ignore
}

// MayDeny implements engine.TopicRule.
func (d denials) MayDeny(c *engine.ClientInfo, filter string, qos packet.QoS) bool {
	return slices.ContainsFunc(d, func(u engine.TopicRule) bool { return u.MayDeny(c, filter, qos) })
}

var _ engine.RuleLister = (*Rules)(nil)
