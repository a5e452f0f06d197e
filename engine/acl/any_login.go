package acl

import (
	"slices"

	"github.com/lacewing-mqtt/lacewing/engine"
)

// ForAnyLogin implements engine.LoginDependent. In the rules that it returns, whatever depends on a client's address,
// certificate or attributes matches in an allow rule, and does not match in a deny rule.
func (r *Rules) ForAnyLogin() engine.Authorizer {
	out := &Rules{hasAllowRule: r.hasAllowRule}
	for _, u := range r.rules {
		allow := u.verdict == engine.Allow
		u.selector = withoutLogin(u.selector, allow)
		switch {
		case !slices.ContainsFunc(u.topics, dependsOnLogin):
		case allow:
			u.replays = slices.ContainsFunc(u.topics, func(p pattern) bool { return p.namesReplay() })
			u.topics = nil
		default:
			u.topics = slices.DeleteFunc(slices.Clone(u.topics), dependsOnLogin)
		}
		out.add(u)
	}
	return out
}

func dependsOnLogin(p pattern) bool {
	return slices.ContainsFunc(p.parts, func(x part) bool { return x.kind == attribute || x.kind == certCommonName })
}

// withoutLogin replaces each condition on the address or an attribute with one that always or never matches.
func withoutLogin(w selector, matches bool) selector {
	each := func(members []selector) (out []selector) {
		for _, m := range members {
			out = append(out, withoutLogin(m, matches))
		}
		return out
	}
	switch w := w.(type) {
	case network, having:
		if matches {
			return anyClient{}
		}
		return anyOf{}
	case allOf:
		return allOf(each(w))
	case anyOf:
		return anyOf(each(w))
	}
	return w
}

var _ engine.LoginDependent = (*Rules)(nil)
