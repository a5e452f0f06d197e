package engine

import (
	"math"
	"math/bits"
	"slices"
)

// This file says which members of a share group can take a message, and which can keep it on disk.

// isPersistent reports whether a backlog survives a crash while the member u holds it. A node stands for its members. node.mu is held.
func (u *sub) isPersistent() bool {
	if u.s.kind == kindLink && (!u.persistent || u.s.conn.Load() == nil) {
		return false
	}
	return u.QoS > 0 && !u.moved && !u.isSuspended() && u.s.isPersistent()
}

// notePersistentMembers updates g.persistentHere, g.persistentElsewhere and g.persistentAnywhere. g.mu is held.
func (g *shareGroup) notePersistentMembers(e *Engine) {
	g.persistentHere, g.persistentElsewhere, g.persistentAnywhere = false, false, false
	if e.durable.store == nil {
		return
	}
	g.node.mu.Lock()
	defer g.node.mu.Unlock()
	for i := 0; i < len(g.members) && !g.persistentHere; i++ {
		m := &g.members[i]
		if m.u.isPersistent() {
			g.persistentHere, g.persistentElsewhere = !m.far, m.far
		}
		g.persistentAnywhere = g.persistentAnywhere || g.persistentHere || m.u.persistent
	}
}

// lists reports whether u is a current subscription of g. node.mu is held.
func (g *shareGroup) lists(u *sub) bool {
	return int(u.pos) < len(g.members) && g.members[u.pos].u == u
}

// hasMember is lists for a caller that does not hold node.mu. A subscription that its session has replaced still counts.
func (g *shareGroup) hasMember(u *sub) bool {
	g.node.mu.Lock()
	defer g.node.mu.Unlock()
	return g.lists(u) || slices.ContainsFunc(g.members, func(m member) bool { return m.s == u.s })
}

// packetSize returns the size of m as an MQTT 5 PUBLISH with QoS 1, without a topic alias or a subscription identifier.
func packetSize(m *Message) int {
	withLength := func(n int) int { return n + max((bits.Len(uint(n))+6)/7, 1) }
	properties := len(m.Properties)
	if m.HasExpiry {
		properties += 5
	}
	return 1 + withLength(2+len(m.Topic)+2+withLength(properties)+len(m.Payload))
}

// sizeLimit returns the highest packetSize that the member u is sure to accept. An offline member has no known limit. node.mu is held
// if u is a node.
func (u *sub) sizeLimit() int {
	if u.s.kind == kindLink && u.maxPacket > 0 {
		return int(u.maxPacket)
	}
	c := u.s.conn.Load()
	if c == nil || u.s.kind == kindLink || c.maxPacket == 0 {
		return math.MaxInt32
	}
	limit := int(min(c.maxPacket, math.MaxInt32))
	if c.aliasMaxOut > 0 {
		limit -= 3 + 2 // and each of the two lengths may grow
	}
	if u.ids != nil {
		limit -= 5 + 2
	}
	return max(limit, 1)
}

// describeMembers returns the fields persistent and maxPacket of the state of g, which has a connected member. node.mu is held.
func (g *shareGroup) describeMembers() (persistent bool, maxPacket uint32) {
	if g.here > maxNamedMembers { // each change would visit them all
		return true, 0
	}
	limit := 0
	for i := range g.members {
		if u := g.members[i].u; u.counter() != nil && !u.moved {
			persistent = persistent || u.isPersistent()
			if !u.offline {
				limit = max(limit, u.sizeLimit())
			}
		}
	}
	if limit == math.MaxInt32 {
		limit = 0
	}
	return persistent, uint32(limit)
}

// change calls f with the locks that guard the state of g, and announces the result.
func (r *router) change(g *shareGroup, f func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	g.node.mu.Lock()
	defer g.node.mu.Unlock()
	f()
	r.announce(g)
}

// countMember updates the weight of a group that the local member u has joined (d = 1) or left (d = -1). r.mu, node.mu
// and the session's subMu are held.
func (r *router) countMember(u *sub, d int32) {
	g := u.group
	if d > 0 {
		u.offline = !u.isAttended()
		if g.here == 1 {
			g.announced = groupState{weight: 1} // what a new route implies
		}
	}
	if !u.offline {
		g.online += d
	}
	if !u.moved {
		g.resident += d
	}
	r.announce(g)
}

// updateMemberships updates the share groups of s after its client or its node has connected or disconnected. No lock
// is held.
func (s *Session) updateMemberships(b *Batch) {
	if s.shared.Load() == 0 {
		return
	}
	s.subMu.Lock()
	defer s.subMu.Unlock()
	for _, u := range s.subs.all() {
		if g := u.group; g != nil {
			s.e.router.change(g, func() { g.updateAttendance(u) })
			b.noteMember(u)
		}
	}
}

// updateAttendance records whether the member u counts as connected. node.mu is held.
func (g *shareGroup) updateAttendance(u *sub) {
	g.changes.Add(1)
	offline := !u.isAttended()
	if u.counter() == nil || u.offline == offline {
		return
	}
	if u.offline = offline; offline {
		g.online--
	} else {
		g.online++
	}
}

// markMoved records that the session of the local member u has become a forwarding stub, or has ended. The session's subMu
// is held.
func (r *router) markMoved(u *sub) {
	r.change(u.group, func() {
		u.moved = true
		u.group.resident--
		u.group.changes.Add(1)
	})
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

// maxNamedMembers is the number of connected members up to which a node names them. Each change sends the whole list.
const maxNamedMembers = 1024
