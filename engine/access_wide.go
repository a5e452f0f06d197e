package engine

import (
	"github.com/lacewing-mqtt/lacewing/engine/internal/permission"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// With Zone.ACLWideFilters, a filter that the rules deny as a whole is granted in the parts that allow rules overlap. The subscription
// keeps those parts. They limit what it matches (route_wide.go), and they are stored and move with it.

// Parts are the granted parts of a wide filter. The zero value means that the whole filter is granted.
type Parts = permission.Parts

// NewParts returns the Parts with the given topic filters, which it sorts.
func NewParts(filters []string) Parts { return permission.NewParts(filters) }

// parts returns the granted parts of u.
func (u *sub) parts() Parts {
	if p := u.granted.Load(); p != nil {
		return *p
	}
	return ""
}

func (u *sub) isWide() bool { return u.granted.Load() != nil }

// hides reports whether a share group must not give a topic to its member u. The parts apply even while the permissions wait.
func (u *sub) hides(name string) bool { return u.parts().Excludes(name) || u.s.hides(name) }

// storeParts sets the parts of u, which is not in the router.
func (u *sub) storeParts(parts Parts) {
	if parts == "" {
		u.granted.Store(nil)
	} else {
		u.granted.Store(new(parts))
	}
}

// grantsWideFilters reports whether the clients of z can have wide filters.
func (e *Engine) grantsWideFilters(z *Zone) bool {
	return z.ACLWideFilters && e.scrutinyFor(0).hidesTopics
}

// WideFiltersHint is the advice for a refused filter that Zone.ACLWideFilters would grant in parts.
const WideFiltersHint = "the rules allow only a part of this filter; to grant that part, turn on acl_wide_filters in the client's zone"

// needsWideFilters reports whether Zone.ACLWideFilters would grant parts of the filter of a denied request.
func (x *subject) needsWideFilters(r permission.Request, answers permission.Answers) bool {
	who := x.who
	who.WideFilters = true
	return !x.who.WideFilters && x.scrutiny.hidesTopics && x.policy.Parts(who, r, answers) != ""
}

// needsWideFilters is subject.needsWideFilters for a filter of a SUBSCRIBE.
func (c *Conn) needsWideFilters(filter string, qos packet.QoS) bool {
	x := c.subject()
	return x.needsWideFilters(permission.Request{Name: filter, Action: ActionSubscribe, Options: permission.OptionsOf(qos, false)}, x.answers)
}

// allowedFilter is Conn.allowed for the filter of a SUBSCRIBE, which may be granted in parts.
func (c *Conn) allowedFilter(b *Batch, filter string, qos packet.QoS) (parts Parts, ok bool) {
	r := permission.Request{Name: filter, Action: ActionSubscribe, Options: permission.OptionsOf(qos, false)}
	if c.allowed(b, r.Action, r.Name, r.Options) {
		return "", true
	}
	if b.unknown != nil || !topic.HasWildcard(filter) || !b.e.grantsWideFilters(c.zone.load()) {
		return "", false
	}
	x := c.subject()
	parts = x.policy.Parts(x.who, r, x.answers)
	return parts, parts != ""
}

// setParts changes the parts of u in the router and in the store. The caller replaces the permissions. s.subMu is held.
func (s *Session) setParts(b *Batch, u *sub, parts Parts) {
	if parts == u.parts() {
		return
	}
	before := u.stored()
	s.subs.count(u, -1)
	s.e.router.setParts(u, parts)
	s.noteParts(b, u, before)
	s.subs.count(u, 1)
	s.subState.set(subsChanged, true)
	s.subState.set(subsCoverQueue, false)
}

// excludes reports whether an active, unshared subscription of s matches a topic that is outside its parts.
func (s *Session) excludes(name string) bool {
	s.subMu.Lock()
	defer s.subMu.Unlock()
	for _, u := range s.activeSubs() {
		if u.group == nil && u.reader == nil && topic.Match(u.bare(), name) && u.parts().Excludes(name) {
			return true
		}
	}
	return false
}
