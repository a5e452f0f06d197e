package engine

import (
	"cmp"
	"math"
	"math/bits"
	"slices"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// On other nodes, a node is a single member of a share group. Its weight there is the number of its connected members,
// so that every connected member of the cluster is equally likely to get a message. The weight is sent as the
// subscription identifier of the SUBSCRIBE that announces the route. It is not persisted, but sent again on each
// connection of the link.
//
// A subscription identifier cannot be zero, so a node without a connected member sends the weight 1 and the user
// property offlineProperty. Its value is movedValue if all its members are forwarding stubs. Earlier releases ignore the
// property and treat the node as one connected member.

// offlineProperty marks the share groups of a SUBSCRIBE as having no connected member.
const offlineProperty = "offline"

// movedValue is the value of that property if the node's members have all moved to other nodes.
const movedValue = "moved"

// These weights stand for the two forms of that property in a routeChange.
const (
	offlineWeight = math.MaxUint32
	movedWeight   = math.MaxUint32 - 1
)

// maxWeight limits the weight that a peer can announce.
const maxWeight = 1 << 20

// roundedWeight returns the weight for a number of members. Above 16 it is rounded down to four significant bits, so
// that a large group does not send a route change for every member that joins.
func roundedWeight(members int32) uint32 {
	n := uint32(max(members, 1))
	if drop := bits.Len32(n) - 4; n > 16 && drop > 0 {
		n = n >> drop << drop
	}
	return min(n, maxWeight)
}

// announcedWeight returns the weight that other nodes are told for g. node.mu is held.
func (g *shareGroup) announcedWeight() uint32 {
	switch {
	case g.online > 0:
		return roundedWeight(g.online)
	case g.resident > 0:
		return offlineWeight
	}
	return movedWeight
}

// weightOf returns the weight in a SUBSCRIBE of another node, or 0 if it has none.
func weightOf(p *packet.Subscribe) uint32 {
	i := slices.IndexFunc(p.User, func(u packet.UserProperty) bool { return u.Name == offlineProperty })
	switch {
	case i < 0:
		return p.SubscriptionID
	case p.User[i].Value == movedValue:
		return movedWeight
	}
	return offlineWeight
}

// setWeight is the inverse of weightOf.
func setWeight(p *packet.Subscribe, weight uint32) {
	switch weight {
	case offlineWeight:
		p.SubscriptionID, p.User = 1, []packet.UserProperty{{Name: offlineProperty}}
	case movedWeight:
		p.SubscriptionID, p.User = 1, []packet.UserProperty{{Name: offlineProperty, Value: movedValue}}
	default:
		p.SubscriptionID = weight
	}
}

// countMember updates the weight of a group that the local member u has joined (d = 1) or left (d = -1). r.mu, node.mu
// and the session's subMu are held.
func (r *router) countMember(u *sub, d int32) {
	g := u.group
	before := g.announcedWeight()
	u.s.shared.Add(d) // before the connection is read, so that updateMemberships cannot miss u
	if d > 0 {
		u.offline = u.s.conn.Load() == nil
		if g.here == 1 {
			before = 1 // what a new route implies
		}
	}
	if !u.offline {
		g.online += d
	}
	if !u.moved {
		g.resident += d
	}
	if now := g.announcedWeight(); now != before && g.here > 0 {
		r.links.noteWeight(u.name, now)
	}
}

// updateMemberships updates the weights of the share groups of s after its client has connected or disconnected. No
// lock is held.
func (r *router) updateMemberships(s *Session) {
	if s.shared.Load() == 0 {
		return
	}
	s.subMu.Lock()
	defer s.subMu.Unlock()
	offline := s.conn.Load() == nil
	for _, u := range s.subs.all() {
		g := u.group
		if g == nil || !crosses(u.Filter) {
			continue
		}
		r.mu.Lock()
		g.node.mu.Lock()
		if before := g.announcedWeight(); u.offline != offline {
			if u.offline = offline; offline {
				g.online--
			} else {
				g.online++
			}
			if now := g.announcedWeight(); now != before {
				r.links.noteWeight(u.name, now)
			}
		}
		g.node.mu.Unlock()
		r.mu.Unlock()
	}
}

// markMoved records that the session of the local member u has become a forwarding stub. The session's subMu is held.
func (r *router) markMoved(u *sub) {
	r.mu.Lock()
	defer r.mu.Unlock()
	g := u.group
	g.node.mu.Lock()
	defer g.node.mu.Unlock()
	before := g.announcedWeight()
	u.moved = true
	g.resident--
	if now := g.announcedWeight(); now != before {
		r.links.noteWeight(u.name, now)
	}
}

// noteWeight records a new weight of a share group, to be sent to the peers. router.mu is held.
func (l *links) noteWeight(name string, weight uint32) {
	if !l.on.Load() {
		return
	}
	l.mu.Lock()
	l.changed = append(l.changed, routeChange{name: name, exists: true, weight: weight})
	l.version++
	l.mu.Unlock()
	l.pending.Store(true)
}

// weights returns the weights of all local groups, sorted by weight, for a node whose link has reconnected. That node
// may remember outdated ones. r.mu is held.
func (r *router) weights() []routeChange {
	var all []routeChange
	for g := range r.groups {
		g.node.mu.Lock()
		if g.here > 0 {
			all = append(all, routeChange{name: g.subscription(), exists: true, weight: g.announcedWeight()})
		}
		g.node.mu.Unlock()
	}
	slices.SortFunc(all, func(a, b routeChange) int { return cmp.Compare(a.weight, b.weight) })
	return all
}

// setMemberWeight sets the weight of the named shared subscription of the link session s, and reports whether that
// subscription exists. A weight of 0 changes nothing.
func (s *Session) setMemberWeight(name string, weight uint32) bool {
	s.subMu.Lock()
	defer s.subMu.Unlock()
	u := s.subs.get(name)
	if u == nil || u.group == nil {
		return false
	}
	if weight == 0 {
		return true
	}
	u.node.mu.Lock()
	u.moved = weight == movedWeight
	if u.offline = u.moved || weight == offlineWeight; u.offline {
		weight = 1
	}
	u.group.weigh(u, int32(min(weight, maxWeight)))
	u.node.mu.Unlock()
	return true
}

// weigh sets the weight of the member u. Only nodes have weights above 1. g.node.mu is held.
func (g *shareGroup) weigh(u *sub, weight int32) {
	before := max(u.weight, 1)
	if weight == before {
		return
	}
	g.extraWeight += int(weight - before)
	u.weight = weight
	if i := slices.Index(g.weighted, u); i < 0 {
		g.weighted = append(g.weighted, u)
	} else if weight == 1 {
		g.weighted = slices.Delete(g.weighted, i, i+1)
	}
}

// at returns the member that owns a slot. The first slots are one per member, in order. After them, each weighted
// member has a run of weight-1 slots. left is the number of slots remaining in such a run, including this one, and 0
// for the first kind of slot. g.node.mu is held.
func (g *shareGroup) at(slot int) (m *sub, left int) {
	if slot < len(g.members) {
		return g.members[slot].u, 0
	}
	slot -= len(g.members)
	for _, m := range g.weighted {
		rest := int(m.weight) - 1
		if slot < rest {
			return m, rest - slot
		}
		slot -= rest
	}
	return g.members[0].u, 0 // unreachable, because extraWeight is the total length of the runs
}
