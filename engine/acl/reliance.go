package acl

import (
	"net/netip"
	"slices"

	"github.com/lacewing-mqtt/lacewing/engine"
)

// TrustsClientIDs reports whether a rule grants a right by the client ID alone.
func (r *Rules) TrustsClientIDs() bool { return r.GrantsByName(engine.NameClientID) }

// GrantsByName implements engine.NameDependent. r may be nil.
func (r *Rules) GrantsByName(chosen engine.Names) bool {
	return r != nil && slices.ContainsFunc(r.rules, func(u rule) bool {
		if u.verdict != engine.Allow {
			return false
		}
		return selectsByName(u.selector, chosen) || slices.ContainsFunc(u.topics, func(p pattern) bool { return variesOnlyByName(p, chosen) })
	})
}

// selectsByName reports whether the right choice of names suffices to match s.
func selectsByName(s selector, chosen engine.Names) bool {
	suffices := func(s selector) bool { return selectsByName(s, chosen) }
	switch s := s.(type) {
	case named:
		return chosen&engine.NamesOf(!s.clientID, s.clientID) != 0
	case matching:
		return chosen&engine.NamesOf(!s.clientID, s.clientID) != 0
	case anyOf:
		return slices.ContainsFunc(s, suffices)
	case allOf:
		needsMore := slices.ContainsFunc(s, func(s selector) bool { return s != selector(anyClient{}) && !suffices(s) })
		return !needsMore && slices.ContainsFunc(s, suffices)
	}
	return false
}

// variesOnlyByName reports whether p has a chosen name, and no other placeholder that tells clients apart.
func variesOnlyByName(p pattern, chosen engine.Names) (varies bool) {
	for _, x := range p.parts {
		switch {
		case chosen&engine.NamesOf(x.kind == username, x.kind == clientID) != 0:
			varies = true
		case x.kind != literal && x.kind != zoneName:
			return false
		}
	}
	return varies
}

// TrustedNetworks returns the networks in the allow rules whose topics have no fixed beginning.
func (r *Rules) TrustedNetworks() (all []netip.Prefix) {
	for _, u := range r.rules {
		isWide := u.topics == nil || slices.ContainsFunc(u.topics, func(p pattern) bool { return p.head == "" })
		if u.verdict == engine.Allow && isWide {
			all = appendNetworks(all, u.selector)
		}
	}
	return all
}

func appendNetworks(all []netip.Prefix, selectors ...selector) []netip.Prefix {
	for _, s := range selectors {
		switch s := s.(type) {
		case network:
			all = append(all, s.prefix)
		case anyOf:
			all = appendNetworks(all, s...)
		case allOf:
			all = appendNetworks(all, s...)
		}
	}
	return all
}
