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
	return u.QoS > 0 && !u.moved && u.s.isPersistent()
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
