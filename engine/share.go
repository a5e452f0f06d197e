package engine

import (
	"hash/maphash"
	"slices"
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
	resident    int32  // how many of them are not forwarding stubs
	online      int32  // how many of them are connected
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

// A memberRank says how suitable a member is for a message. A lower rank is preferred.
type memberRank uint8

const (
	rankAvailable memberRank = iota // it delivers the message now
	rankOffline                     // it queues the message
	rankMoved                       // it forwards the message to its new home; see MOVE.md
	rankNone                        // there is no member
)

// rank returns the rank of a member. node.mu is held.
func (u *sub) rank() memberRank {
	switch {
	case u.available():
		return rankAvailable
	case u.moved:
		return rankMoved
	}
	return rankOffline
}

// memberFilter excludes members from a choice.
type memberFilter struct {
	not       []*Session // sessions that must not get the message
	localOnly bool       // only local members that accept messages from other nodes
	noStubs   bool       // no member with rankMoved
}

// admits reports whether m may be chosen. node.mu is held.
func (f *memberFilter) admits(m *sub) bool {
	return !slices.Contains(f.not, m.s) && !(f.localOnly && m.counter() == nil) && !(f.noStubs && m.moved)
}

// pick chooses one of the members with the best rank that f admits, for a message from the given publisher. It returns
// nil if there is none. A node counts once for each of its connected members.
func (g *shareGroup) pick(b *Batch, strategy SharedStrategy, from string, f *memberFilter) (*sub, memberRank) {
	g.node.mu.Lock()
	defer g.node.mu.Unlock()
	n := len(g.members)
	if n == 0 {
		return nil, rankNone
	}
	slots := n + g.extraWeight
	if f.localOnly {
		slots = n // nodes are not eligible, so their weights do not count
	}
	start := 0
	switch strategy {
	case SharedRoundRobin:
		start = int(g.next % uint32(slots))
		for range len(g.weighted) { // skip all slots of an unavailable node at once
			m, left := g.at(start)
			if left == 0 {
				break
			}
			if f.admits(m) && m.available() {
				g.next = uint32(start) + 1
				g.sticky = m
				return m, rankAvailable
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
		if g.sticky != nil && f.admits(g.sticky) && g.sticky.available() {
			return g.sticky, rankAvailable
		}
		fallthrough
	default:
		// Draw again if the member is unavailable. Taking the next member would give that one a double share.
		for range maxShareDraws {
			m, _ := g.at(int(b.random() % uint32(slots)))
			if start = int(m.pos); f.admits(m) && m.available() {
				g.sticky = m
				return m, rankAvailable
			}
		}
	}
	var best *sub
	bestRank := rankNone
	for i := 0; i < n && (i < maxShareScan || best == nil); i++ {
		m := g.members[(start+i)%n].u
		if !f.admits(m) {
			continue
		}
		rank := m.rank()
		if rank == rankAvailable {
			if strategy == SharedRoundRobin {
				g.next += uint32(i)
			}
			g.sticky = m
			return m, rankAvailable
		}
		if rank < bestRank {
			best, bestRank = m, rank
		}
	}
	return best, bestRank
}

// deliverShared delivers the message of k to one of the members of g that f admits [MQTT-4.8.2-3].
func (b *Batch) deliverShared(k *fanout, g *shareGroup, f memberFilter) bool {
	strategy := b.e.settings.Load().SharedStrategy
	for {
		f.localOnly = k.crossed
		u, rank := g.pick(b, strategy, k.m.From, &f)
		if rank != rankAvailable && k.crossed { // the local members left or disconnected while the message was on its way
			f.localOnly = false
			if other, otherRank := g.pick(b, strategy, k.m.From, &f); otherRank < rank {
				u = other
			}
		}
		if u == nil {
			return false
		}
		if len(f.not) > 0 || k.crossed && u.s.link != nil {
			b.e.noteHandedOn(k, g)
		}
		d := u.delivery()
		if u.s.deliver(b, k, &d, g, "") {
			return true
		}
		f.not = append(f.not, u.s) // the session ended after it was chosen
	}
}

// redispatch delivers an unacknowledged message of a shared subscription to another member. If there is none, the
// message is dropped with the given reason.
func (b *Batch) redispatch(s *Session, sl slot, reason string) {
	if sl.m.expired(b.now) {
		b.dropped(s, sl.m, DropExpired)
		return
	}
	k := &b.fanout
	k.begin(b, &sl.m.Message, !sl.m.uncounted())
	k.ref, k.generation = sl.m.ref(), b.e.router.generation.Load()
	k.stored = sl.seq != 0 // the delivery of s still keeps it in the store
	// The group of the slot is outdated if it has been empty since the message was queued.
	g := b.e.router.groupOf(sl.group.node.filter, sl.group.name)
	if g != nil && b.deliverShared(k, g, memberFilter{not: []*Session{s}}) {
		b.counts[SharedRedelivered]++
	} else {
		b.dropped(s, sl.m, reason)
	}
	k.end()
}
