package acl

import (
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	"github.com/lacewing-mqtt/lacewing/internal/tenantname"
)

// This file compares rules with whole filters, for reports and warnings. It decides no request.

// Grants returns the indexes of the allow rules that may give c some topic of a filter. It ignores which clients a rule selects, and a
// placeholder for which c has no value matches any level. isClosed means that a deny rule for all clients then takes the rest of the filter.
// r may be nil.
func (r *Rules) Grants(c *engine.ClientInfo, action engine.Action, filter string) (indexes []int, isClosed bool) {
	if r == nil {
		return nil, false
	}
	for i := range r.rules {
		switch u := &r.rules[i]; {
		case !u.hasAction(action):
		case u.verdict == engine.Allow && u.mayOverlap(c, filter):
			indexes = append(indexes, i)
		case u.verdict == engine.Deny && u.deniesAllOf(c, action, filter):
			return indexes, true
		}
	}
	return indexes, false
}

// SoleUsername returns the only username to which the allow rule with the given index can give some topic of a filter, or "" if there may
// be several. The filter is one of tenant, which may be empty.
func (r *Rules) SoleUsername(index int, tenant, filter string) (sole string) {
	u := &r.rules[index]
	if n, isNamed := u.selector.(named); isNamed && !n.clientID {
		return n.name
	}
	for _, p := range u.topics {
		if !overlaps(p.looseFilter(&engine.ClientInfo{}), filter) {
			continue
		}
		name := p.usernameIn(filter)
		if name == "" || sole != "" && name != sole {
			return ""
		}
		sole = name
	}
	if sole == "" {
		return ""
	}
	return tenantname.Add(tenant, sole)
}

// usernameIn returns the text that a filter has in the place of a username in p, or "" if the filter leaves it open.
func (p *pattern) usernameIn(filter string) string {
	const usernameMark = "\x00" // no topic has it
	var text strings.Builder
	for _, x := range p.parts {
		switch x.kind {
		case literal:
			text.WriteString(x.text)
		case username:
			text.WriteString(usernameMark)
		default:
			text.WriteString(unknownMark)
		}
	}
	own, wanted := strings.Split(text.String(), "/"), strings.Split(filter, "/")
	for i := 0; i < min(len(own), len(wanted)) && !p.slashes; i++ {
		before, after, hasUsername := strings.Cut(own[i], usernameMark)
		name, hasPrefix := strings.CutPrefix(wanted[i], before)
		name, hasSuffix := strings.CutSuffix(name, after)
		if hasUsername && hasPrefix && hasSuffix && !topic.HasWildcard(name) {
			return name
		}
	}
	return ""
}

func (u *rule) hasAction(action engine.Action) bool {
	return action == engine.ActionPublish && u.publish || action != engine.ActionPublish && u.subscr
}

func (u *rule) mayOverlap(c *engine.ClientInfo, filter string) bool {
	return u.topics == nil || slices.ContainsFunc(u.topics, func(p pattern) bool {
		isExcluded := p.noSys && topic.IsSys(filter) || p.noDollar && filter[0] == '$'
		return !isExcluded && overlaps(p.looseFilter(c), filter)
	})
}

func (u *rule) deniesAllOf(c *engine.ClientInfo, action engine.Action, filter string) bool {
	if _, isForAll := u.selector.(anyClient); !isForAll || u.except.restricts(action) {
		return false
	}
	return u.topics == nil || slices.ContainsFunc(u.topics, func(p pattern) bool {
		lacksValue := slices.ContainsFunc(p.parts, func(x part) bool {
			text, _ := x.value(c)
			return x.kind != literal && (text == "" || topic.HasWildcard(text))
		})
		isOnlyText := p.equal && topic.HasWildcard(p.text)
		return !lacksValue && !isOnlyText && topic.Covers(p.looseFilter(c), filter)
	})
}

// looseFilter returns the filter of p, with + for each level whose value c lacks.
func (p *pattern) looseFilter(c *engine.ClientInfo) string {
	if p.parts == nil {
		return p.text
	}
	return p.fillLoosely(c)
}

// A Denial is a deny rule.
type Denial struct {
	Index int
	rule  *rule
}

// Denials returns the deny rules. r may be nil.
func (r *Rules) Denials() (all []Denial) {
	for i := 0; r != nil && i < len(r.rules); i++ {
		if r.rules[i].verdict == engine.Deny {
			all = append(all, Denial{i, &r.rules[i]})
		}
	}
	return all
}

// IsCatchAll reports whether the rule denies every topic, as the last rule of many files does.
func (d Denial) IsCatchAll() bool {
	isOpen := d.rule.topics == nil || slices.ContainsFunc(d.rule.topics, func(p pattern) bool { return p.text == "#" && !p.equal })
	return isOpen && d.rule.except == exceptions{}
}

// Selects reports whether the rule applies to a client.
func (d Denial) Selects(c *engine.ClientInfo) bool { return d.rule.selects(c) }

// Conflicts reports whether the rule may deny c a request that the allow rule of other with the given index grants. It ignores which
// clients the rules select.
func (d Denial) Conflicts(c *engine.ClientInfo, other *Rules, index int) bool {
	deny, allow := d.rule, &other.rules[index]
	differInRetain := deny.except.unretained && allow.except.retained || deny.except.retained && allow.except.unretained
	sharesAction := deny.subscr && allow.subscr || deny.publish && allow.publish && !differInRetain
	return allow.verdict == engine.Allow && sharesAction && (deny.topics == nil || slices.ContainsFunc(deny.topics, func(p pattern) bool {
		filter := p.looseFilter(c)
		if p.equal && topic.HasWildcard(filter) { // it denies only that subscription
			return allow.hasTopic(c, filter)
		}
		return filter != "" && allow.mayOverlap(c, filter)
	}))
}
