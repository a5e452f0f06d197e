package permission

import (
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// The rights of an access group change hands, so they reach less far than others. They end for an offline session too, and they do not
// include the history of a topic.

// GroupAware is an Authorizer that has access groups. Its methods must not block or call the engine.
type GroupAware interface {
	// IsMember returns false only if no group applies to a username.
	IsMember(username string) bool
	// IsSuperuser reports whether a stored user has that flag, which a restored session lacks.
	IsSuperuser(username string) bool
	// SplitGroups returns the allow rules of the groups, and all other rules. The former are a RuleLister whose rules are FilterListers.
	SplitGroups() (groups, others Authorizer)
}

// Groups returns the first entry that has access groups, and its index. The entry is nil if there is none.
func (p *Policy) Groups() (GroupAware, int) {
	for i, e := range p.Entries {
		if groups, ok := e.Rules.(GroupAware); ok {
			return groups, i
		}
	}
	return nil, -1
}

// WithoutGroups returns p without the access groups of a client, or nil if it has none.
func (p *Policy) WithoutGroups(c *ClientInfo) *Policy {
	groups, at := p.Groups()
	if groups == nil || !groups.IsMember(c.Username) {
		return nil
	}
	others := *p
	others.Entries = slices.Clone(p.Entries)
	_, others.Entries[at].Rules = groups.SplitGroups()
	return &others
}

// GroupGrants returns what the groups of a client allow of a filter, whatever the other rules say. That is the filter itself if one group
// allows all of it. possible has the further parts that they may allow, depending on a value that the client lacks.
func (p *Policy) GroupGrants(who Principal, filter string) (granted, possible Parts) {
	groups, _ := p.Groups()
	if groups == nil || who.Exempt || !groups.IsMember(who.Client.Username) {
		return "", ""
	}
	c, own, ok := p.Scope.ForRules(who.Client, filter)
	prefix, isSuffix := strings.CutSuffix(filter, own)
	if !ok || !isSuffix {
		return "", ""
	}
	rules, _ := groups.SplitGroups()
	if rules.Authorize(c, ActionSubscribe, own) == Allow {
		return Parts(filter), ""
	}
	var certain, uncertain []string
	for _, rule := range rules.(RuleLister).AppendRules(nil, c) {
		for _, other := range filtersOf(rule, c) {
			if !topic.Overlap(own, other) {
				continue
			}
			switch part := intersect(own, other); {
			case !topic.ValidFilter(prefix + part):
			case rule.Decide(c, part, AnyQoS) == Allow:
				certain = append(certain, prefix+part)
			default:
				uncertain = append(uncertain, prefix+part)
			}
		}
	}
	return NewParts(certain), NewParts(uncertain)
}

// LimitReplay returns the parts of u whose history the client may read from start on. The rules have granted u, and have not denied
// its replay.
//
// What only a group allows needs a rule that allows the replay. If that leaves nothing, missingRule is the topic of such a rule.
func (p *Policy) LimitReplay(who Principal, u Subscription, start string, answers Answers) (parts Parts, missingRule string) {
	others := p.WithoutGroups(who.Client)
	r, parts := Request{u.Filter, ActionSubscribe, OptionsOf(u.QoS, false)}, u.Parts
	hasRule := func(filter string) bool {
		d := p.Decide(who, Request{Name: ReplayName(start, filter), Action: ActionReplay}, answers, nil)
		return d.Verdict == Allow && d.Stage != ByDefault
	}
	if others == nil || hasRule(r.Name) {
		return parts, ""
	}
	refuse := func(filter string) (Parts, string) {
		_, own, _ := p.Scope.ForRules(who.Client, filter)
		return "", ReplayName("+", own)
	}
	var ofOthers Parts
	if others.Decide(who, r, answers, nil).Verdict != Allow {
		ofOthers = others.Parts(who, r, answers)
		kept := slices.DeleteFunc(parts.List(), func(part string) bool { return !hasRule(part) })
		switch replayed := NewParts(append(kept, ofOthers.List()...)); {
		case replayed == "":
			return refuse(r.Name)
		case ofOthers == "":
			return replayed, ""
		default:
			parts = replayed
		}
	}

	// A group can also be an exception to a deny rule that hides topics from the filter. Parts cannot leave those out.
	permissionsOf := func(policy *Policy, parts Parts) *Permissions {
		l := policy.List(who, answers)
		g, _ := l.Grant(Subscription{Filter: u.Filter, QoS: u.QoS, Parts: parts, Whole: u.Whole}, answers)
		return New(l).With(g)
	}
	with, without := permissionsOf(p, parts), permissionsOf(others, ofOthers)
	for _, filter := range ofOthers.AppendOr(nil, r.Name) {
		exposed := without.Withheld(filter, with)
		if len(exposed) == MaxWithholdings { // there may be more
			return refuse(filter)
		}
		if i := slices.IndexFunc(exposed, func(w Withholding) bool { return !hasRule(w.Filter) }); i >= 0 {
			return refuse(exposed[i].Filter)
		}
	}
	return parts, ""
}
