package acl

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine"
)

// AllowedFilters returns the topic filters in the allow rules that select a client, with their placeholders filled in. own has those that
// contain one of the client's names, and shared has the others. A deny rule may take precedence over any of them. r may be nil.
func AllowedFilters(r *Rules, c *engine.ClientInfo) (own, shared []string) {
	if r == nil {
		return nil, nil
	}
	for _, u := range r.rules {
		if u.verdict != engine.Allow || !u.selects(c) {
			continue
		}
		for _, p := range u.topics {
			switch filter, isOwn := p.fillFor(c); {
			case filter == "":
			case isOwn:
				own = append(own, filter)
			default:
				shared = append(shared, filter)
			}
		}
	}
	return own, shared
}

// fillFor returns the filter of p for a client, or "" if the client lacks a value. isOwn reports whether it has one of the client's names.
func (p *pattern) fillFor(c *engine.ClientInfo) (filter string, isOwn bool) {
	if p.parts == nil {
		user, _ := (&part{kind: username}).value(c)
		id, _ := (&part{kind: clientID}).value(c)
		isName := func(level string) bool { return level != "" && (level == user || level == id) }
		return p.text, slices.ContainsFunc(strings.Split(p.text, "/"), isName)
	}
	for _, x := range p.parts {
		text, _ := x.value(c)
		if x.kind != literal && text == "" || x.kind == username && c.UnverifiedUsername {
			return "", false
		}
		filter += text
		isOwn = isOwn || x.kind == username || x.kind == clientID || x.kind == certCommonName
	}
	return filter, isOwn
}

// AllowedNetworks returns the networks in all allow rules.
func AllowedNetworks(r *Rules) (all []netip.Prefix) {
	for _, u := range r.rules {
		if u.verdict == engine.Allow {
			all = appendNetworks(all, u.selector)
		}
	}
	return all
}
