package engine

import (
	"sync"
	"sync/atomic"

	"github.com/lacewing-mqtt/lacewing/engine/internal/ordered"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// sub is one subscription of a session. Its options never change: another SUBSCRIBE to the filter replaces it.
type sub struct {
	Subscription
	name string // as the client wrote it, behind the mountpoint
	s    *Session
	feed *retainedFeed // of retained messages; guarded by Session.mu
	ids  *[]uint32     // the identifier as deliveries want it; nil without one

	node  *filterNode
	group *shareGroup // nil for an ordinary subscription
	pos   int32       // in node.subs() or group.members; guarded by node.mu
	// weight is how many members of the group the node has whose subscription it is; 0 is one. Guarded by node.mu.
	weight int32
	// offline says that a member's client is not connected, or that a node has no connected member. Guarded by node.mu.
	offline bool
}

// member is a subscription in the list of its filter or share group, with what match wants to know of it: the
// subscription itself is memory that no cache holds (BenchmarkManyTopics).
type member struct {
	u       *sub
	s       *Session
	qos     packet.QoS
	noLocal bool
	rap     bool
	ids     bool // it has an identifier
	far     bool // it is that of another node
	crosses bool // it gets messages of other nodes
}

// members is a list of subscriptions, each of which knows its place.
type members []member

// put adds u, or puts it in the place of old. node.mu is held.
func (l *members) put(u, old *sub) {
	m := member{u: u, s: u.s, qos: u.QoS, noLocal: u.NoLocal, rap: u.RetainAsPublished, ids: u.ids != nil, far: u.s.link != nil, crosses: crosses(u.Filter)}
	if old != nil {
		u.pos = old.pos
		(*l)[u.pos] = m
		return
	}
	u.pos = int32(len(*l))
	*l = append(*l, m)
}

// remove takes u out. node.mu is held.
func (l *members) remove(u *sub) {
	last := len(*l) - 1
	(*l)[u.pos] = (*l)[last]
	(*l)[u.pos].u.pos = u.pos
	(*l)[last] = member{}
	*l = (*l)[:last]
	if cap(*l) > 64 && cap(*l) > 4*last {
		*l = append(make(members, 0, 2*last), *l...)
	}
}

// delivery gives what m alone comes to.
func (m *member) delivery() delivery {
	d := delivery{s: m.s, qos: m.qos, noLocal: m.noLocal, rap: m.rap}
	if m.ids {
		d.ids = m.u.ids
	}
	return d
}

// filterNode is what the trie holds for a filter: everybody who subscribed to it. Most have one subscriber, and then
// all that match needs of them lies between filter and alone, in two lines of the processor's cache.
type filterNode struct {
	filter string // without $local/

	mu     sync.Mutex
	many   *members    // who subscribed, unless only does
	groups *groupTable // nil without any
	only   [1]member   // the one subscriber; empty if there are none, or many
	// alone is the Generation of the trie when no filter with wildcards was found to match the topic that the filter
	// equals.
	alone atomic.Uint64

	local  int32 // how many of the clients' subs and members of groups have the prefix $local/
	global int32 // the others
	plain  int32 // how many of the clients' subs other nodes are told of
	far    int32 // how many of subs and members of groups are those of other nodes
}

// subs gives the subscriptions that belong to no group. n.mu is held.
func (n *filterNode) subs() members {
	switch {
	case n.many != nil:
		return *n.many
	case n.only[0].s == nil:
		return n.only[:0]
	}
	return n.only[:]
}

// put adds u to them, or puts it in the place of old. n.mu is held.
func (n *filterNode) put(u, old *sub) {
	l := n.subs()
	l.put(u, old)
	if n.many != nil {
		*n.many = l
	} else if len(l) > 1 {
		many := l
		n.many, n.only[0] = &many, member{}
	}
}

// remove takes u out of them. n.mu is held.
func (n *filterNode) remove(u *sub) {
	l := n.subs()
	l.remove(u)
	if len(l) == 0 {
		n.many = nil
	} else if n.many != nil {
		*n.many = l
	}
}

// Key gives the filter.
func (n *filterNode) Key() string { return n.filter }

// foreign reports whether nobody but other nodes wants the filter. n.mu is held.
func (n *filterNode) foreign() bool { return n.local+n.global == 0 }

// router finds the subscriptions of a topic.
type router struct {
	trie topic.Trie[filterNode, *filterNode]
	// generation changes after each change of a subscription; results of match are current as long as it does not.
	generation atomic.Uint64
	mu         sync.Mutex               // excludes changes
	foreign    int                      // filters that nobody but other nodes wants; guarded by mu
	groups     map[*shareGroup]struct{} // all of them; guarded by mu
	links      *links

	rowsMu sync.RWMutex // taken after mu
	rows   ordered.Tree[string, struct{}]
}

// row adds or removes a row of the table of routes. r.mu is held.
func (r *router) row(filter string, there bool) {
	r.rowsMu.Lock()
	defer r.rowsMu.Unlock()
	if there {
		r.rows.Set(filter, struct{}{}, ordered.Weights{1})
	} else {
		r.rows.Delete(filter)
	}
}

func (r *router) rowCount() int64 {
	r.rowsMu.RLock()
	defer r.rowsMu.RUnlock()
	return int64(r.rows.Len())
}

// insert adds n, or puts it in the place of old, which has the same name and session.
func (r *router) insert(n, old *sub) {
	filter, local := topic.CutLocal(n.Filter)
	r.mu.Lock()
	defer r.mu.Unlock()
	node, _ := r.trie.GetOrInsert(filter, func() *filterNode { return &filterNode{filter: filter} })
	n.node = node
	node.mu.Lock()
	if n.Share != "" {
		n.group = node.groupOf(n.Share)
		if len(n.group.members) == 0 {
			r.addGroup(n.group)
		}
		n.group.members.put(n, old)
	} else {
		node.put(n, old)
	}
	if old != nil {
		if g := n.group; g != nil && g.sticky == old {
			g.sticky = n
		}
		n.offline = old.offline
		if old.weight > 1 {
			n.group.weigh(old, 1)
			n.group.weigh(n, old.weight)
		}
	} else {
		r.count(n, local, 1)
	}
	node.mu.Unlock()
	r.generation.Add(1)
}

// remove takes o out, which is in.
func (r *router) remove(o *sub) {
	_, local := topic.CutLocal(o.Filter)
	r.mu.Lock()
	defer r.mu.Unlock()
	node := o.node
	node.mu.Lock()
	if g := o.group; g == nil {
		node.remove(o)
	} else {
		g.members.remove(o)
		g.weigh(o, 1)
		if g.sticky == o {
			g.sticky = nil
		}
		if len(g.members) == 0 {
			node.dropGroup(g)
			delete(r.groups, g)
		}
	}
	r.count(o, local, -1)
	empty := node.foreign() && node.far == 0
	node.mu.Unlock()
	if empty {
		r.trie.Delete(node.filter)
	}
	r.generation.Add(1)
}

// addGroup notes a new group. r.mu is held.
func (r *router) addGroup(g *shareGroup) {
	if r.groups == nil {
		r.groups = map[*shareGroup]struct{}{}
	}
	r.groups[g] = struct{}{}
}

// count notes that u has come, d = 1, or goes, d = -1: in the table of routes and, for other nodes, in the routes of
// this one. r.mu and node.mu are held.
func (r *router) count(u *sub, local bool, d int32) {
	node := u.node
	before := node.foreign() && node.far > 0
	switch {
	case u.s.link != nil:
		node.far += d
	case local:
		if node.local += d; node.local == max(d, 0) {
			r.row(u.Filter, d > 0)
		}
	default:
		if node.global += d; node.global == max(d, 0) {
			r.row(u.Filter, d > 0)
		}
	}
	if here := u.counter(); here != nil {
		if *here += d; *here == max(d, 0) {
			r.links.noteRoute(u.name, d > 0)
		}
		if u.group != nil {
			r.countMember(u, d)
		}
	}
	if after := node.foreign() && node.far > 0; after && !before {
		r.foreign++
	} else if before && !after {
		r.foreign--
	}
}

// groupOf gives the share group of that filter and name, or nil.
func (r *router) groupOf(filter, name string) *shareGroup {
	node := r.trie.Get(filter)
	if node == nil {
		return nil
	}
	node.mu.Lock()
	defer node.mu.Unlock()
	return node.groups.get(name)
}

// topics is how many filters clients have subscribed to, without $local/.
func (r *router) topics() int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return int64(r.trie.Len() - r.foreign)
}

// delivery is one session of a match result, with what its matching subscriptions come to.
type delivery struct {
	s   *Session
	ids *[]uint32 // subscription identifiers [MQTT-3.3.4-3] [MQTT-3.3.4-4]
	// self holds in place of this one for the publisher's own session, when some but not all subscriptions are
	// no-local.
	self    *delivery
	qos     packet.QoS
	noLocal bool // not to the publisher's own session [MQTT-3.8.3-3]
	rap     bool // retain as published
	own     bool // nobody else has ids: more may go behind them
}

// match fills en with the current subscriptions of its topic.
func (r *router) match(b *Batch, en *topicEntry) {
	b.name = append(b.name[:0], en.topic...)
	if g := r.generation.Load(); en.generation != g {
		en.generation, en.exact = g, r.trie.Exact(b.name, topic.Hash(b.name))
	}
	en.empty()
	nodes := r.nodes(b, en.exact)
	several := len(nodes) > 1
	for _, node := range nodes {
		node.mu.Lock()
		subs := node.subs()
		for i := range subs {
			m := &subs[i]
			if m.far || en.crossed && !m.crosses {
				en.far(m)
			} else if several {
				b.overlap(en, m)
			} else {
				en.deliveries = append(en.deliveries, m.delivery())
			}
		}
		en.groups = append(en.groups, node.groups.all()...)
		node.mu.Unlock()
	}
	if several {
		b.forgetSeen()
	}
	clear(nodes)
	b.nodes = nodes[:0]
}

func (u *sub) delivery() delivery {
	return delivery{s: u.s, ids: u.ids, qos: u.QoS, noLocal: u.NoLocal, rap: u.RetainAsPublished}
}

// nodes gives the filters that match the topic in b.name, in b.nodes. exact is the one that equals it, or nil. That one
// notes if there are no others: then a message to one of many topics costs one lookup (BenchmarkManyTopics).
func (r *router) nodes(b *Batch, exact *filterNode) []*filterNode {
	if exact == nil {
		return r.trie.Wild(b.name, b.nodes[:0])
	}
	nodes := append(b.nodes[:0], exact)
	wilds := r.trie.Generation()
	if exact.alone.Load() == wilds {
		return nodes
	}
	if nodes = r.trie.Wild(b.name, nodes); len(nodes) == 1 {
		exact.alone.Store(wilds)
	}
	return nodes
}

// forgetSeen empties b.seen. To clear a map costs as much as it has ever held, so one that was large goes.
func (b *Batch) forgetSeen() {
	b.mostSeen = max(b.mostSeen, len(b.seen))
	if b.mostSeen > 64 && len(b.seen) < b.mostSeen/8 {
		b.seen, b.mostSeen = map[*Session]int32{}, 0
		return
	}
	clear(b.seen)
}

// overlap adds m to the deliveries of en, or to that of its session if there is one: a session gets one copy with the
// highest QoS and all identifiers [MQTT-3.3.5-1] [MQTT-3.3.4-2] [MQTT-3.3.4-4].
func (b *Batch) overlap(en *topicEntry, m *member) {
	i, there := b.seen[m.s]
	if !there {
		b.seen[m.s] = int32(len(en.deliveries))
		en.deliveries = append(en.deliveries, m.delivery())
		return
	}
	d := &en.deliveries[i]
	n := m.delivery()
	switch {
	case d.noLocal && !n.noLocal:
		self := n
		d.self = &self
	case !d.noLocal && n.noLocal && d.self == nil:
		d.own = false
		self := *d
		d.self = &self
	case d.self != nil && !n.noLocal:
		d.self.merge(n)
	}
	noLocal := d.noLocal && n.noLocal
	d.merge(n)
	d.noLocal = noLocal
}

// forPublisher gives what holds if the message is from that client.
func (d *delivery) forPublisher(from string) *delivery {
	if d.self != nil && d.s.clientID == from {
		return d.self
	}
	return d
}

func (d *delivery) merge(n delivery) {
	d.qos = max(d.qos, n.qos)
	d.rap = d.rap || n.rap
	if n.ids == nil {
		return
	}
	if d.ids == nil {
		d.ids = n.ids
		return
	}
	if !d.own {
		ids := append(make([]uint32, 0, 4), *d.ids...)
		d.ids, d.own = &ids, true
	}
	*d.ids = append(*d.ids, *n.ids...)
}
