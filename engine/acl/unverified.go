package acl

import (
	"fmt"
	"slices"

	"github.com/lacewing-mqtt/lacewing/engine"
)

// TieToUsername is for rules that were looked up by a username. Their allow rules then match only if that name is verified, except for
// those that are also in forAnyone, which may be nil. Like Add, it must not be called while the rules are in use.
func (r *Rules) TieToUsername(forAnyone *Rules) {
	common := map[string]bool{}
	if forAnyone != nil {
		for _, u := range forAnyone.rules {
			common[fmt.Sprintf("%#v", u)] = true
		}
	}
	for i, u := range r.rules {
		r.rules[i].isTied = u.verdict == engine.Allow && (len(common) == 0 || !common[fmt.Sprintf("%#v", u)])
	}
}

// selects reports whether the rule applies to client c.
func (u *rule) selects(c *engine.ClientInfo) bool {
	return !(u.isTied && c.UnverifiedUsername) && u.selector.is(c)
}

// NeedsVerifiedUsername reports whether an allow rule selects clients by username, or has the username in a topic. r may be nil.
func (r *Rules) NeedsVerifiedUsername() bool {
	insertsUsername := func(p pattern) bool {
		return slices.ContainsFunc(p.parts, func(x part) bool { return x.kind == username })
	}
	return r != nil && slices.ContainsFunc(r.rules, func(u rule) bool {
		return u.verdict == engine.Allow && (namesUser(u.selector) || slices.ContainsFunc(u.topics, insertsUsername))
	})
}

func namesUser(s selector) bool {
	switch s := s.(type) {
	case named:
		return !s.clientID
	case matching:
		return !s.clientID
	case anyOf:
		return slices.ContainsFunc(s, namesUser)
	case allOf:
		return slices.ContainsFunc(s, namesUser)
	}
	return false
}
