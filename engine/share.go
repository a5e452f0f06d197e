package engine

import (
	"hash/maphash"
)

// shareGroup is a shared subscription: each message goes to one of its members. Its fields are guarded by node.mu.
type shareGroup struct {
	node        *filterNode
	name        string
	index       int // position in groupTable.list
	members     members
	next        uint32 // next slot for round robin
	sticky      *sub
	here        int32  // number of local members that create a route
	online      int32  // how many of those are connected
	weighted    []*sub // members that are nodes with a weight above 1
	extraWeight int    // sum of their weights, minus 1 for each
	control     string // if set, this is a pseudo group that names a control message; see controlGroup
}

// groupTable holds the share groups of one filter. It is guarded by node.mu.
type groupTable struct {
	list  []*shareGroup
	named map[string]*shareGroup // nil until there are more than fewGroups
}

// fewGroups is the number of groups up to which a linear search is used.
const fewGroups = 8

// all returns the groups. The slice is valid until the next change.
func (t *groupTable) all() []*shareGroup {
	if t == nil {
		return nil
	}
	return t.list
}

// get returns the group with that name, or nil.
func (t *groupTable) get(name string) *shareGroup {
	if t == nil {
		return nil
	}
	if t.named != nil {
		return t.named[name]
	}
	for _, g := range t.list {
		if g.name == name {
			return g
		}
	}
	return nil
}

// groupOf returns the group with that name, and creates it if necessary. n.mu is held.
func (n *filterNode) groupOf(name string) *shareGroup {
	t := n.groups
	if g := t.get(name); g != nil {
		return g
	}
	if t == nil {
		t = &groupTable{}
		n.groups = t
	}
	g := &shareGroup{node: n, name: name, index: len(t.list)}
	t.list = append(t.list, g)
	switch {
	case t.named != nil:
		t.named[name] = g
	case len(t.list) > fewGroups:
		t.named = make(map[string]*shareGroup, len(t.list))
		for _, g := range t.list {
			t.named[g.name] = g
		}
	}
	return g
}

// dropGroup removes an empty group. n.mu is held.
func (n *filterNode) dropGroup(g *shareGroup) {
	t := n.groups
	last := len(t.list) - 1
	if last == 0 {
		n.groups = nil
		return
	}
	t.list[last].index = g.index
	t.list[g.index], t.list[last] = t.list[last], nil
	t.list = t.list[:last]
	if t.named != nil {
		delete(t.named, g.name)
	}
}

var shareSeed = maphash.MakeSeed()

// maxShareScan is how many members pick examines to find an available one. If a group has more consecutive offline
// members, one of them occasionally gets a message queued.
const maxShareScan = 256

// maxShareDraws is how many random members pick tries before it scans the members in order.
const maxShareDraws = 8

// available reports whether a member can deliver a message now. node.mu is held.
func (u *sub) available() bool { return u.s.conn.Load() != nil && (u.s.link == nil || !u.offline) }

// pick chooses a member other than not for a message from the given publisher, and reports whether it is available.
// It prefers available members, and otherwise returns one whose session will queue the message, or nil. A node counts
// once for each of its connected members. here restricts the choice to local members that accept forwarded messages.
func (g *shareGroup) pick(b *Batch, strategy SharedStrategy, from string, not *Session, here bool) (_ *sub, available bool) {
	g.node.mu.Lock()
	defer g.node.mu.Unlock()
	n := len(g.members)
	if n == 0 {
		return nil, false
	}
	slots := n + g.extraWeight
	if here {
		slots = n // nodes are not eligible, so their weights do not count
	}
	may := func(m *sub) bool { return m.s != not && !(here && m.counter() == nil) }
	start := 0
	switch strategy {
	case SharedRoundRobin:
		start = int(g.next % uint32(slots))
		for range len(g.weighted) { // skip all slots of an unavailable node at once
			m, left := g.at(start)
			if left == 0 {
				break
			}
			if may(m) && m.available() {
				g.next = uint32(start) + 1
				g.sticky = m
				return m, true
			}
			start = (start + left) % slots
		}
		g.next = uint32(start) + 1
		m, _ := g.at(start)
		start = int(m.pos)
	case SharedHash:
		m, _ := g.at(int(maphash.String(shareSeed, from) % uint64(slots)))
		start = int(m.pos)
	case SharedSticky:
		if g.sticky != nil && may(g.sticky) && g.sticky.available() {
			return g.sticky, true
		}
		fallthrough
	default:
		// Draw again if the member is unavailable. Taking the next member would give that one a double share.
		for range maxShareDraws {
			m, _ := g.at(int(b.random() % uint32(slots)))
			if start = int(m.pos); may(m) && m.available() {
				g.sticky = m
				return m, true
			}
		}
	}
	var offline *sub
	for i := range min(n, maxShareScan) {
		m := g.members[(start+i)%n].u
		if !may(m) {
			continue
		}
		if m.available() {
			if strategy == SharedRoundRobin {
				g.next += uint32(i)
			}
			g.sticky = m
			return m, true
		}
		if offline == nil {
			offline = m
		}
	}
	return offline, false
}
