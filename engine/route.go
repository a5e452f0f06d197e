package engine

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/lacewing-mqtt/lacewing/engine/internal/ordered"
	"github.com/lacewing-mqtt/lacewing/engine/internal/routesync"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// sub is one subscription of a session. Its options are immutable; a new SUBSCRIBE for the filter replaces it.
type sub struct {
	Subscription
	name   string // Subscription.Name, including the mountpoint
	s      *Session
	feed   *retainedFeed // pending retained messages, or nil; guarded by Session.mu
	reader *reader       // set for a replay subscription, which is not in the router
	ids    *[]uint32     // the subscription identifier in the form that deliveries use, or nil

	// granted has the parts of a wide filter, or is nil; see access.go. Changed with Session.subMu held.
	granted atomic.Pointer[Parts]
	// byGroups has the group grants, or is nil; see access_groups.go. Changed like granted.
	byGroups atomic.Pointer[Parts]

	node  *filterNode
	group *shareGroup // nil for an ordinary subscription
	pos   int32       // index in node.subs(), node.wide.all or group.members; guarded by node.mu
	// weight is the number of group members that another node's subscription stands for; 0 means one. Guarded by
	// node.mu.
	weight int32
	// offline says that a member's client is not connected, or that a node has no connected member. Guarded by node.mu.
	offline bool
	// moved says that a member is a forwarding stub, or that a node has no other members. Guarded by node.mu.
	moved bool
	// saturated, backlog, persistent and maxPacket are the fields of a node's groupState. Guarded by node.mu.
	saturated, backlog, persistent bool
	// busy says that the member had no room for a message, and holds that it is in group.holders. Guarded by group.mu.
	busy, holds bool
	// fedHere says that the subscription has asked this process for its retained messages, so it is known which ones it has got.
	fedHere   bool
	maxPacket uint32
	// partial says that the access rules were hiding topics from the filter when they last granted it. Guarded by Session.subMu.
	partial bool
	// provisional says that the next login has to check the filter; see subProvisional. Changed with Session.subMu and mu held.
	provisional bool
	// assigned says that an operator has made the subscription, so a login does not suspend it. Changed like provisional.
	assigned bool
	// wasAllowed says that the rules have allowed it for the present login. Guarded by Session.subMu.
	wasAllowed bool
	// suspended says that the access rules deny the filter; see access_suspend.go. Changed with Session.subMu and node.mu held.
	suspended atomic.Bool
	// keys identifies a node's connected members in a group that hashes, in the form of groupState.members. Guarded by
	// node.mu.
	keys *string
}

// member is a subscription's entry in the list of its filter or share group. It duplicates the fields that matching
// needs, because reading the subscription itself would be a cache miss (BenchmarkManyTopics).
type member struct {
	u         *sub // nil for the route of another node, unless that is a share group; see link_table.go
	s         *Session
	qos       packet.QoS
	noLocal   bool
	rap       bool // Retain As Published
	ids       bool // the subscription has an identifier
	far       bool // the subscription belongs to another node
	crosses   bool // the subscription receives messages from other nodes
	suspended bool
}

// members is a list of subscriptions. Each subscription records its index in sub.pos.
type members []member

// put adds u, replacing old if that is not nil. node.mu is held.
func (l *members) put(u, old *sub) {
	m := member{u: u, s: u.s, qos: u.QoS, noLocal: u.NoLocal, rap: u.RetainAsPublished, ids: u.ids != nil, far: u.s.kind == kindLink, crosses: crosses(u.Filter)}
	m.suspended = u.isSuspended()
	if old != nil {
		u.pos = old.pos
		(*l)[u.pos] = m
		return
	}
	u.pos = int32(len(*l))
	*l = append(*l, m)
}

// move copies the member at the index from to the index to. node.mu is held.
func (l members) move(from, to int) {
	if l[to] = l[from]; l[to].u != nil {
		l[to].u.pos = int32(to)
	}
}

// removeAt removes the member at the index i, and puts the last one in its place. node.mu is held.
func (l *members) removeAt(i int) {
	last := len(*l) - 1
	if i != last {
		l.move(last, i)
	}
	(*l)[last] = member{}
	*l = (*l)[:last]
	if cap(*l) > 64 && cap(*l) > 4*last {
		*l = append(make(members, 0, 2*last), *l...)
	}
}

// delivery returns the delivery for m as a session's only matching subscription.
func (m *member) delivery() delivery {
	d := delivery{s: m.s, qos: m.qos, noLocal: m.noLocal, rap: m.rap}
	if m.ids {
		d.ids = m.u.ids
	}
	return d
}

// filterNode is the trie's value for a filter, and holds all its subscribers. Most filters have one subscriber. In that
// case matching reads only the fields from filter to alone, which fit in two cache lines.
//
// mu guards the subscribers, the share groups and their members. A node is in the trie while it has any of those. Whoever adds or
// removes one holds router.mu too, whereas matching takes only mu. A caller may also hold shareGroup.mu and Session.subMu, but not
// Session.mu.
type filterNode struct {
	filter string // without $local/

	mu     sync.Mutex
	many   *members    // the subscribers, if they do not fit in only
	groups *groupTable // nil if there are no share groups
	wide   *wideSubs   // the subscribers whose filter is granted in parts, or nil
	only   [1]member   // the single subscriber; empty if there are none or many is set
	// alone caches that no wildcard filter matches the topic that equals this filter. It holds the trie's Generation at
	// the time of that check.
	alone atomic.Uint64

	local  int32 // client subscriptions, shared or not, with the prefix $local/
	global int32 // all other client subscriptions
	plain  int32 // unshared client subscriptions that are announced to other nodes
	far    int32 // subscriptions of other nodes, shared or not
	hidden int32 // the part of local and global that belongs to outboxes and streams

	required routesync.Mark // see sub.required
}

// subs returns the unshared subscriptions that are not wide. n.mu is held.
func (n *filterNode) subs() members {
	switch {
	case n.many != nil:
		return *n.many
	case n.only[0].s == nil:
		return n.only[:0]
	}
	return n.only[:]
}

// setSubs records the result of subs after a member was added to it or removed from it. n.mu is held.
func (n *filterNode) setSubs(l members) {
	switch {
	case len(l) == 0:
		n.many = nil
	case n.many != nil:
		*n.many = l
	case len(l) > 1:
		many := l
		n.many, n.only[0] = &many, member{}
	}
}

// Key returns the filter.
func (n *filterNode) Key() string { return n.filter }

// foreign reports whether the filter has no local subscribers. n.mu is held.
func (n *filterNode) foreign() bool { return n.local+n.global == 0 }

// router finds the subscriptions that match a topic.
//
// mu serializes the changes, and matching does not take it. A caller may hold Session.subMu and links.sending, but not filterNode.mu
// or Session.mu. rowsMu guards only the route table, so listing the routes does not take mu.
type router struct {
	trie routeTrie
	// generation is incremented after every change of a subscription, which invalidates cached match results.
	generation atomic.Uint64
	mu         sync.Mutex
	foreign    int                      // filters with only remote subscribers; guarded by mu
	groups     map[*shareGroup]struct{} // all share groups; guarded by mu

	links *links

	rowsMu sync.RWMutex // taken after mu
	rows   ordered.Map[string, struct{}]
}

// row adds a filter to the route table or removes it. r.mu is held.
func (r *router) row(filter string, exists bool) {
	r.rowsMu.Lock()
	defer r.rowsMu.Unlock()
	if exists {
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

// insert adds the subscription n. If old is not nil, it has the same name and session, and n replaces it.
func (r *router) insert(n, old *sub) {
	if n.reader != nil {
		return
	}
	filter, local := topic.CutLocal(n.Filter)
	r.mu.Lock()
	defer r.mu.Unlock()
	node, _ := r.trie.GetOrInsert(filter, func() *filterNode { return &filterNode{filter: filter} })
	n.node = node
	node.mu.Lock()
	audience := node.audience()
	if n.Share != "" {
		n.group = node.groupOf(n.Share)
		if len(n.group.members) == 0 {
			r.addGroup(n.group)
			n.group.strategy.Store(n.s.e.strategyOf(n.Share))
		}
		n.group.changes.Add(1)
		n.group.members.put(n, old)
	} else {
		node.attach(n, old)
	}
	if old != nil {
		if g := n.group; g != nil && g.sticky == old {
			g.sticky = n
		}
		n.offline, n.moved, n.saturated, n.backlog, n.keys = old.offline, old.moved, old.saturated, old.backlog, old.keys
		if old.weight > 1 {
			n.group.weigh(old, 1)
			n.group.weigh(n, old.weight)
		}
		if old.isSuspended() && !n.isSuspended() {
			n.countSysReader(1)
		}
		if n.group != nil && old.isSuspended() {
			n.group.updateAttendance(n)
			r.announce(n.group)
		}
	} else {
		r.count(n, local, 1)
	}
	r.links.pace.noteSubscribers(node.filter, audience, node.audience())
	node.mu.Unlock()
	r.generation.Add(1)
}

// remove removes the subscription o, which must be present.
func (r *router) remove(o *sub) {
	if o.reader != nil {
		return
	}
	_, local := topic.CutLocal(o.Filter)
	r.mu.Lock()
	defer r.mu.Unlock()
	node := o.node
	node.mu.Lock()
	audience := node.audience()
	if g := o.group; g == nil {
		node.detach(o)
	} else {
		g.members.removeAt(int(o.pos))
		g.changes.Add(1)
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
	r.links.pace.noteSubscribers(node.filter, audience, node.audience())
	empty := node.foreign() && node.far == 0
	node.mu.Unlock()
	if empty {
		r.trie.Delete(node.filter)
	}
	r.generation.Add(1)
}

// addGroup registers a new share group. r.mu is held.
func (r *router) addGroup(g *shareGroup) {
	if r.groups == nil {
		r.groups = map[*shareGroup]struct{}{}
	}
	r.groups[g] = struct{}{}
}

// count updates the route table, and the routes announced to other nodes, after u was added (d = 1) or removed (d =
// -1). r.mu and node.mu are held.
func (r *router) count(u *sub, local bool, d int32) {
	node := u.node
	before := node.foreign() && node.far > 0
	switch {
	case u.s.kind == kindLink:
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
	if !u.isSuspended() {
		u.countSysReader(d)
	}
	if u.s.kind != kindLink && !u.s.kind.has(isClient) {
		node.hidden += d
	}
	if u.group != nil {
		u.s.shared.Add(d) // before the connection is read, so that updateMemberships cannot miss u
	}
	if here := u.counter(); here != nil {
		if *here += d; *here == max(d, 0) {
			r.links.noteRoute(u, d > 0)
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

// groupOf returns the share group with the given filter and name, or nil.
func (r *router) groupOf(filter, name string) *shareGroup {
	node := r.trie.Get(filter)
	if node == nil {
		return nil
	}
	node.mu.Lock()
	defer node.mu.Unlock()
	return node.groups.get(name)
}

// groupNamed is groupOf for the full name of a shared subscription.
func (r *router) groupNamed(subscription string) *shareGroup {
	name, filter, _, _ := topic.ParseShare(subscription)
	return r.groupOf(filter, name)
}

// topics returns the number of filters that clients have subscribed to, ignoring the prefix $local/.
func (r *router) topics() int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return int64(r.trie.Len() - r.foreign)
}

// delivery is one session in a match result, with the combined options of its matching subscriptions.
type delivery struct {
	s   *Session
	ids *[]uint32 // subscription identifiers [MQTT-3.3.4-3] [MQTT-3.3.4-4]
	// self replaces this delivery when the session itself is the publisher. It is set if only some of the subscriptions
	// are No Local.
	self    *delivery
	qos     packet.QoS
	noLocal bool // skip the session's own messages [MQTT-3.8.3-3]
	rap     bool // Retain As Published
	own     bool // ids is not shared, so it may be appended to
}

// match fills en with the subscriptions that currently match its topic.
// It leaves en unmatched if a filter has more subscribers than limit.
func (r *router) match(b *Batch, en *topicEntry, limit int) {
	b.name = append(b.name[:0], en.topic...)
	if g := r.generation.Load(); en.generation != g {
		en.generation, en.exact = g, r.trie.Exact(b.name, topic.Hash(b.name))
	}
	en.empty()
	nodes := r.nodes(b, en.exact)
	if topic.MayBeHidden(en.topic) {
		nodes = slices.DeleteFunc(nodes, func(n *filterNode) bool { return topic.Hidden(n.filter, en.topic) })
	}
	several := len(nodes) > 1
	en.matched, en.remote = true, 0
	if !en.crossed {
		en.remote = r.links.pace.countRemote(nodes)
	}
	if several && r.links.pace.hasLocal.Load() {
		moveLargestLast(nodes)
	}
	for n, node := range nodes {
		node.mu.Lock()
		subs := node.subs()
		if node.wide != nil {
			b.wideMatches = node.wide.appendMatches(append(b.wideMatches[:0], subs...), b.name)
			subs = b.wideMatches
		}
		if len(subs) > limit {
			node.mu.Unlock()
			en.matched = false
			break
		}
		en.deliveries = slices.Grow(en.deliveries, len(subs))
		for i := range subs {
			m := &subs[i]
			if m.far || en.crossed && !m.crosses {
				en.far(m)
			} else if m.suspended {
				continue
			} else if several {
				b.overlap(en, m, n == len(nodes)-1)
			} else {
				en.deliveries = append(en.deliveries, m.delivery())
			}
		}
		en.groups = append(en.groups, node.groups.all()...)
		if node.wide != nil {
			clear(subs)
		}
		node.mu.Unlock()
	}
	if several {
		b.forgetSeen()
	}
	clear(nodes)
	b.nodes = nodes[:0]
}

// moveLargestLast saves overlap from indexing the subscribers of a whole fleet.
func moveLargestLast(nodes []*filterNode) {
	largest, most := 0, 0
	for i, node := range nodes {
		if n := node.countSubs(); n >= most {
			largest, most = i, n
		}
	}
	last := len(nodes) - 1
	nodes[largest], nodes[last] = nodes[last], nodes[largest]
}

func (n *filterNode) countSubs() int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return len(n.subs())
}

func (u *sub) delivery() delivery {
	return delivery{s: u.s, ids: u.ids, qos: u.QoS, noLocal: u.NoLocal, rap: u.RetainAsPublished}
}

// nodes returns the filters that match the topic in b.name, using b.nodes as the buffer. exact is the filter that
// equals the topic, or nil. It caches whether it is the only match, so that most messages cost a single lookup
// (BenchmarkManyTopics).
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

// forgetSeen empties b.seen. Clearing a map takes time in proportion to its peak size, so an oversized map is replaced.
func (b *Batch) forgetSeen() {
	b.mostSeen = max(b.mostSeen, len(b.seen))
	if b.mostSeen > 64 && len(b.seen) < b.mostSeen/8 {
		b.seen, b.mostSeen = map[*Session]int32{}, 0
		return
	}
	clear(b.seen)
}

// overlap adds m to the deliveries of en, merging it with an existing delivery to the same session. A session receives
// one copy, with the highest QoS and all subscription identifiers [MQTT-3.3.5-1] [MQTT-3.3.4-2] [MQTT-3.3.4-4].
// isLast says that no further filter matches.
func (b *Batch) overlap(en *topicEntry, m *member, isLast bool) {
	i, exists := b.seen[m.s]
	if !exists {
		if !isLast {
			b.seen[m.s] = int32(len(en.deliveries))
		}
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

// forPublisher returns the delivery that applies to a message from the given client.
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

// crosses reports whether subscriptions to filter are announced to other nodes. The filter must not have a shared
// subscription prefix.
func crosses(filter string) bool {
	_, local := topic.CutLocal(filter)
	return !local && !isSys(filter)
}

// counter returns the count of local subscribers behind the route of u, or nil if u creates no route. node.mu is held.
func (u *sub) counter() *int32 {
	if u.s.kind == kindLink || !crosses(u.Filter) {
		return nil
	}
	if u.group != nil {
		return &u.group.here
	}
	return &u.node.plain
}

func (r *router) init() { r.trie, r.rows = newRouteTrie(), new(ordered.Tree[string, struct{}]) }

// wideSubs holds the unshared subscriptions of a filterNode that are granted in parts. It indexes them by their parts, so a fleet on #
// costs a message only the devices that may read it (BenchmarkWideFilters). It is guarded by filterNode.mu.
type wideSubs struct {
	all       members
	byPart    partTrie
	announced int32 // those that count in filterNode.plain
}

// partNode holds the subscriptions that have the same part.
type partNode struct {
	filter string
	first  *sub              // may be nil
	others map[*sub]struct{} // most parts belong to one device, and need no map
}

// Key returns the filter.
func (p *partNode) Key() string { return p.filter }

// attach adds the unshared subscription u, replacing old if that is not nil. n.mu is held.
func (n *filterNode) attach(u, old *sub) {
	if old != nil && (old.isWide() || u.isWide()) {
		n.detach(old)
		old = nil
	}
	if !u.isWide() {
		l := n.subs()
		l.put(u, old)
		n.setSubs(l)
		return
	}
	if n.wide == nil {
		n.wide = &wideSubs{byPart: newPartTrie()}
	}
	w := n.wide
	if w.all.put(u, nil); u.counter() != nil {
		w.announced++
	}
	for filter := range u.parts().All() {
		switch p, _ := w.byPart.GetOrInsert(filter, func() *partNode { return &partNode{filter: filter} }); {
		case p.first == nil:
			p.first = u
		case p.others == nil:
			p.others = map[*sub]struct{}{u: {}}
		default:
			p.others[u] = struct{}{}
		}
	}
}

// detach removes the unshared subscription u. n.mu is held.
func (n *filterNode) detach(u *sub) {
	if !u.isWide() {
		l := n.subs()
		l.removeAt(int(u.pos))
		n.setSubs(l)
		return
	}
	w := n.wide
	if w.all.removeAt(int(u.pos)); len(w.all) == 0 {
		n.wide = nil
		return
	}
	if u.counter() != nil {
		w.announced--
	}
	for filter := range u.parts().All() {
		p := w.byPart.Get(filter)
		if delete(p.others, u); p.first == u {
			p.first = nil
		}
		if p.first == nil && len(p.others) == 0 {
			w.byPart.Delete(filter)
		}
	}
}

// memberOf returns the entry of the unshared subscription u. n.mu is held.
func (n *filterNode) memberOf(u *sub) *member {
	if u.isWide() {
		return &n.wide.all[u.pos]
	}
	return &n.subs()[u.pos]
}

// audience returns how many of the subscriptions in n.plain receive every topic of the filter. n.mu is held.
func (n *filterNode) audience() int32 {
	if n.wide == nil {
		return n.plain
	}
	return n.plain - n.wide.announced
}

// appendMatches appends the members that have a part which matches a topic, each once. w may be nil.
func (w *wideSubs) appendMatches(to members, name []byte) members {
	if w == nil {
		return to
	}
	var room [4]*partNode
	parts, start := w.byPart.Match(name, room[:0]), len(to)
	for _, p := range parts {
		if p.first != nil {
			to = append(to, w.all[p.first.pos])
		}
		for u := range p.others {
			to = append(to, w.all[u.pos])
		}
	}
	if len(parts) < 2 {
		return to
	}
	found := to[start:]
	slices.SortFunc(found, func(a, b member) int { return cmp.Compare(a.u.pos, b.u.pos) })
	return to[:start+len(slices.Compact(found))]
}

// setParts changes the parts of u. Its route stays, so other nodes notice nothing. The session's subMu is held.
func (r *router) setParts(u *sub, parts Parts) {
	if u.reader != nil || u.group != nil { // a reader checks each message, and a share group asks the permissions
		u.storeParts(parts)
		return
	}
	node := u.node
	r.mu.Lock()
	defer r.mu.Unlock()
	node.mu.Lock()
	before := node.audience()
	node.detach(u)
	u.storeParts(parts)
	node.attach(u, nil)
	r.links.pace.noteSubscribers(node.filter, before, node.audience())
	node.mu.Unlock()
	r.generation.Add(1)
}
