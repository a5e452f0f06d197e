package acl

import (
	"slices"

	"github.com/lacewing-mqtt/lacewing/engine"
)

// TrustsClientIDs reports whether a rule grants a right by the client ID alone. Any user can then get that right by choosing the ID,
// unless IDs are bound to logins.
func (r *Rules) TrustsClientIDs() bool {
	return slices.ContainsFunc(r.rules, func(u rule) bool {
		if u.verdict != engine.Allow {
			return false
		}
		if u.selector == selector(anyClient{}) {
			return slices.ContainsFunc(u.topics, variesOnlyByClientID)
		}
		return selectsByClientID(u.selector)
	})
}

// selectsByClientID reports whether the right client ID suffices to match s.
func selectsByClientID(s selector) bool {
	switch s := s.(type) {
	case named:
		return s.clientID
	case matching:
		return s.clientID
	case anyOf:
		return slices.ContainsFunc(s, selectsByClientID)
	case allOf:
		return len(s) > 0 && !slices.ContainsFunc(s, func(s selector) bool { return !selectsByClientID(s) })
	}
	return false
}

func variesOnlyByClientID(p pattern) bool {
	hasOther := slices.ContainsFunc(p.parts, func(x part) bool { return x.kind != literal && x.kind != clientID })
	return !hasOther && slices.ContainsFunc(p.parts, func(x part) bool { return x.kind == clientID })
}
