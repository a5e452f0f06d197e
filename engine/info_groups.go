package engine

import (
	"maps"
	"slices"
	"time"
)

// GroupInfo describes a shared subscription and its members on this node.
type GroupInfo struct {
	Share, Filter   string
	Members, Online int
	Queue           int       // messages queued for the members, from any subscription
	Oldest          time.Time // when the oldest of those was queued; zero if there are none
	Sent            int64     // messages sent to the members on their current connections
}

// Groups returns the shared subscriptions of this node's clients, in no particular order. Its cost is proportional to
// the number of members.
func (e *Engine) Groups() []GroupInfo {
	groups := e.router.listGroups()
	var some []*Session
	out := make([]GroupInfo, 0, len(groups))
	for _, g := range groups {
		some = g.appendLocalSessions(some[:0])
		if len(some) == 0 {
			continue
		}
		x := GroupInfo{Share: g.name, Filter: g.node.filter, Members: len(some)}
		for _, s := range some {
			var v Vitals
			s.vitals(&v, false)
			if v.Connected {
				x.Online++
			}
			x.Queue += v.Queue
			x.Sent += v.Sent
			if v.Queue > 0 && (x.Oldest.IsZero() || v.Oldest.Before(x.Oldest)) {
				x.Oldest = v.Oldest
			}
		}
		out = append(out, x)
	}
	return out
}

func (r *router) listGroups() []*shareGroup {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Collect(maps.Keys(r.groups))
}

// appendLocalSessions appends the sessions of the members that are clients of this node.
func (g *shareGroup) appendLocalSessions(some []*Session) []*Session {
	g.node.mu.Lock()
	defer g.node.mu.Unlock()
	for i := range g.members {
		if m := &g.members[i]; !m.far && !m.u.moved {
			some = append(some, m.s)
		}
	}
	return some
}
