package acl

import (
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine"
)

// This file tells predictions what the rules refer to. It decides no request.

// Filters implements engine.FilterLister.
func (u *rule) Filters(c *engine.ClientInfo) (filters []string) {
	if u.topics == nil {
		return []string{"#"}
	}
	for _, p := range u.topics {
		filters = append(filters, p.looseFilter(c))
	}
	return filters
}

// fillLoosely returns the filter of a pattern with placeholders. A level whose value is missing or has a wildcard becomes +.
func (p *pattern) fillLoosely(c *engine.ClientInfo) string {
	var filter strings.Builder
	for _, x := range p.parts {
		text, _ := x.value(c)
		if x.kind != literal && (text == "" || strings.ContainsAny(text, "+#")) {
			text = unknownMark
		}
		filter.WriteString(text)
	}
	levels := strings.Split(filter.String(), "/")
	for i, level := range levels {
		if strings.Contains(level, unknownMark) {
			levels[i] = "+"
		}
	}
	return strings.Join(levels, "/")
}

// Filters implements engine.FilterLister.
func (d denials) Filters(c *engine.ClientInfo) (filters []string) {
	for _, u := range d {
		filters = append(filters, u.(*rule).Filters(c)...)
	}
	return filters
}

// Needs implements engine.FactDependent. r may be nil.
func (r *Rules) Needs(c *engine.ClientInfo, action engine.Action, name string, missing engine.Facts, verdict engine.Verdict) (needed engine.Facts) {
	if r == nil {
		return 0
	}
	for i := range r.rules {
		u := &r.rules[i]
		if action == engine.ActionPublish && !u.publish || action != engine.ActionPublish && !u.subscr {
			continue
		}
		ofClient, ofTopic := factsOf(u.selector, c, missing), u.factsOfTopics(c, name)&missing
		mayMatch := (ofClient != 0 || u.selects(c)) && (ofTopic != 0 || u.hasTopic(c, name))
		switch matches := u.covers(c, action, name); {
		case !mayMatch:
		case ofClient|ofTopic != 0 && (matches || u.verdict != verdict):
			needed |= ofClient | ofTopic
		case matches && !u.except.restricts(action):
			return needed
		}
	}
	return needed
}

// factsOf returns the missing facts that decide whether s selects c.
func factsOf(s selector, c *engine.ClientInfo, missing engine.Facts) engine.Facts {
	// A list is settled by a member that needs no missing fact, and has the given result.
	ofList := func(list []selector, settling bool) (facts engine.Facts) {
		for _, member := range list {
			needed := factsOf(member, c, missing)
			if needed == 0 && member.is(c) == settling {
				return 0
			}
			facts |= needed
		}
		return facts
	}
	switch s := s.(type) {
	case allOf:
		return ofList(s, false)
	case anyOf:
		return ofList(s, true)
	case network:
		return missing & engine.FactAddress
	case having:
		return missing & engine.FactLogin
	}
	if namesUser(s) {
		return missing & engine.FactUsername
	}
	return 0
}

// factsOfTopics returns the facts in the placeholders of those topics of u that some values would make match name.
func (u *rule) factsOfTopics(c *engine.ClientInfo, name string) (facts engine.Facts) {
	for _, p := range u.topics {
		if p.parts == nil || !overlaps(p.fillLoosely(c), name) {
			continue
		}
		if slices.ContainsFunc(p.parts, func(x part) bool { return x.kind == username }) {
			facts |= engine.FactUsername
		}
		if slices.ContainsFunc(p.parts, func(x part) bool { return x.kind == attribute || x.kind == certCommonName }) {
			facts |= engine.FactLogin
		}
	}
	return facts
}

var (
	_ engine.FactDependent = (*Rules)(nil)
	_ engine.FilterLister  = (*rule)(nil)
)
