package engine

import (
	"cmp"
	"maps"
	"math/bits"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/lacewing-mqtt/lacewing/engine/internal/fair"
	"github.com/lacewing-mqtt/lacewing/engine/internal/linkproto"
	"github.com/lacewing-mqtt/lacewing/engine/internal/message"
	"github.com/lacewing-mqtt/lacewing/engine/internal/routesync"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// A node cannot reject a message from a peer, because its publisher has been acknowledged. It therefore tells its peers which of its
// routes refuse messages, and they reject the publishers. What was already sent is accepted.

// refusals tracks the sessions of this node that refuse messages, and announces their routes to the peers. A session stays watched
// until it accepts messages again. mu is a leaf lock that guards that set, so it is released while a session is asked.
type refusals struct {
	announcing task
	dueAt      atomic.Int64 // when the watched sessions are asked again; 0 if there is nothing to announce or withdraw
	room       atomic.Int64 // what the peers are told of Census.RoomForPeers
	peers      atomic.Int32 // the number of link sessions whose peer has refusing routes
	peerRoom   atomic.Int64 // the least room that a connected peer has announced, or 0

	mu      sync.Mutex
	watched map[*Session]int // the sessions that may refuse, each with the size of its last message
}

// peerRefusals has the refusing routes of a peer. They remain while it is down, so that no backlog builds up for them.
//
// mu guards the routes, and keeps refusals.peers in step with them. It is not held while the router is searched.
type peerRefusals struct {
	mu     sync.RWMutex
	routes map[string]refusal
	// filters has the unshared routes that refuse. This node's router lacks those that are parts of a wide filter.
	filters filterSet
}

// set changes the answer of a route. p.mu is held.
func (p *peerRefusals) set(route string, r refusal) {
	if p.routes[route] = r; r == accepting {
		delete(p.routes, route)
	}
	if _, _, shared, ok := topic.ParseShare(route); shared || !ok {
		return
	}
	p.filters.set(route, r == refusing)
}

// announced is what one side of a link has told the other.
type announced struct {
	routes map[string]refusal
	room   int64
}

// watch has the peers told if s refuses messages of the given size. The caller may hold s.mu.
func (r *refusals) watch(s *Session, size int) {
	if !s.e.links.on.Load() || s.kind == kindLink {
		return
	}
	r.mu.Lock()
	before, known := r.watched[s]
	if r.watched == nil {
		r.watched = map[*Session]int{}
	}
	r.watched[s] = max(before, size)
	r.mu.Unlock()
	if !known {
		r.announcing.start()
	}
}

// watchReceivers watches those receivers of a message from a peer that would have refused it.
func (b *Batch) watchReceivers(m *Message, en *topicEntry) {
	size := message.Size(m)
	check := func(s *Session) {
		if s.kind != kindLink && s.refusalToPeers(b, size) != accepting {
			b.e.links.refusals.watch(s, size)
		}
	}
	deliveries, groups := b.crossed(en)
	for _, d := range deliveries {
		check(d.s)
	}
	for _, g := range groups {
		for _, x := range g.firstMembers(maxShareScan) {
			check(x.s)
		}
	}
}

// firstMembers returns a copy of up to n members.
func (g *shareGroup) firstMembers(n int) members {
	g.node.mu.Lock()
	defer g.node.mu.Unlock()
	return slices.Clone(g.members[:min(len(g.members), n)])
}

// setRoom has the peers told of room. It is rounded down to a power of two, so that it rarely changes.
func (r *refusals) setRoom(e *Engine, room int64) {
	if room > 0 {
		room = 1 << (bits.Len64(uint64(room)) - 1)
	}
	if r.room.Swap(room) != room && e.links.on.Load() {
		r.announcing.start()
	}
}

// roomOfPeers returns the size beyond which a client must not grow what is copied to all nodes: retained messages and subscriptions.
func (r *refusals) roomOfPeers() int64 {
	if room := r.peerRoom.Load(); room > 0 {
		return room
	}
	return fair.Unlimited
}

// followSpace repeats the announcements that are due, and adapts the limits of the links to the store and to memory.
func (l *links) followSpace(now int64) {
	if !l.on.Load() {
		return
	}
	e, r := l.e, &l.refusals
	if due := r.dueAt.Load(); due != 0 && now >= due || due == 0 && r.room.Load() != 0 {
		r.announcing.start()
	}
	l.tickUsage(now)
	l.someDown.Store(e.tenants.exist() && !l.areAllConnected())
	if e.hasRefusingQueues() {
		l.outageLimit.Store(e.usableDisk() / 4 / int64(max(len(e.links.sessions()), 1)))
	}
	l.congestedAt.Store(min(maxLinkBacklog, l.limit.Load()/2, max(cmp.Or(e.pager.budget.Load(), maxLinkBacklog), 1<<20)))
}

// announceRefusals tells the peers what has changed.
func (l *links) announceRefusals() (unfinished bool) {
	r := &l.refusals
	began := l.e.time()
	b := l.e.borrowBatch()
	defer b.release()
	now := announced{refusingRoutes(r.ask(b)), r.room.Load()}
	l.sending.Lock()
	defer l.sending.Unlock()
	for _, c := range l.connected() {
		if c.link.routes.HasBegun() {
			c.sendRequest(b, now.changesSince(c.link.told), routesync.Request{})
			c.link.told = now
		}
	}
	r.planNext(began+10*(l.e.time()-began), now.room > 0)
	return false
}

// planNext sets when the watched sessions are asked again, unless there is nothing to announce or withdraw.
func (r *refusals) planNext(at int64, hasAnnouncedRoom bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.dueAt.Store(0)
	if len(r.watched) > 0 || hasAnnouncedRoom {
		r.dueAt.Store(at)
	}
}

// ask returns the watched sessions that still refuse messages, and forgets the others.
func (r *refusals) ask(b *Batch) map[*Session]refusal {
	r.mu.Lock()
	watched := maps.Clone(r.watched)
	r.mu.Unlock()
	answers := make(map[*Session]refusal, len(watched))
	for s, size := range watched {
		if answers[s] = s.refusalToPeers(b, size); answers[s] != accepting {
			continue
		}
		r.mu.Lock()
		delete(r.watched, s)
		r.mu.Unlock()
		if s.refusalToPeers(b, size) != accepting { // it has filled up again, while watch still took it for known
			r.watch(s, size)
		}
	}
	return answers
}

// refusingRoutes returns the routes of this node that do not accept messages, given the answers of the watched sessions.
func refusingRoutes(answers map[*Session]refusal) map[string]refusal {
	routes, seen := map[string]refusal{}, map[string]bool{}
	for s, answer := range answers {
		if answer == accepting {
			continue
		}
		for u := range s.eachActiveSub {
			name := Subscription{Filter: u.Filter, Share: u.Share}.Name()
			if u.node == nil || u.QoS == 0 || !crosses(u.Filter) {
				continue
			}
			if u.group == nil && u.isWide() { // refusing its whole route would stop the messages of the entire fleet
				for part := range u.parts().All() {
					if answer == refusing {
						routes[part], seen[part] = refusing, true
					}
				}
			} else if answer == refusing && (u.group == nil || u.group.strategy.Load().keepsOrder()) { // no other member could take its messages
				routes[name], seen[name] = refusing, true
			} else if !seen[name] {
				if seen[name] = true; u.node.leastRefusal(u, answers) != accepting {
					routes[name] = u.node.leastRefusal(u, answers)
				}
			}
		}
	}
	return routes
}

// leastRefusal returns the most accepting answer among the local subscribers behind the route of u.
func (n *filterNode) leastRefusal(u *sub, answers map[*Session]refusal) refusal {
	n.mu.Lock()
	defer n.mu.Unlock()
	list, least := n.subs(), refusing
	if u.group != nil {
		list = u.group.members
	} else if n.wide != nil {
		return accepting
	}
	for _, x := range list {
		if x.far || !x.crosses || x.suspended {
			continue
		}
		if least = min(least, answers[x.s]); least == accepting || x.qos == 0 {
			return accepting
		}
	}
	return least
}

// changesSince returns the requests that turn old into a.
func (a announced) changesSince(old announced) (names []string) {
	if a.room != old.room {
		names = append(names, linkproto.Room(a.room))
	}
	add := func(route string, r refusal) {
		if name, ok := linkproto.Refusal(route, byte(r)); ok {
			names = append(names, name)
		}
	}
	for route, r := range a.routes {
		if old.routes[route] != r {
			add(route, r)
		}
	}
	for route := range old.routes {
		if a.routes[route] == accepting {
			add(route, accepting)
		}
	}
	return names
}

// handleRefusal handles an announcement of the peer. It returns false if name is none.
func (c *Conn) handleRefusal(name string) bool {
	l := &c.l.e.links
	if room, ok := linkproto.ParseRoom(name); ok {
		l.setRoom(c, room)
		return true
	}
	route, answer, ok := linkproto.ParseRefusal(name)
	if ok {
		p := &c.session.link.refusals
		p.change(&l.refusals.peers, func() { p.set(route, min(refusal(answer), refusing)) })
	}
	return ok
}

// setRoom records the room that the peer of c has announced.
func (l *links) setRoom(c *Conn, room int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	c.link.room = room
	l.updateRoom()
}

// updateRoom recomputes peerRoom. l.mu is held.
func (l *links) updateRoom() {
	var least int64
	for _, c := range l.conns {
		if room := c.link.room; room > 0 && (least == 0 || room < least) {
			least = room
		}
	}
	l.refusals.peerRoom.Store(least)
}

// change calls edit, and updates the number of peers that have refusing routes.
func (p *peerRefusals) change(peers *atomic.Int32, edit func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.routes == nil {
		p.routes = map[string]refusal{}
	}
	before := min(len(p.routes), 1)
	edit()
	peers.Add(int32(min(len(p.routes), 1) - before))
}

// forget is for a link that has a new connection, on which the peer announces everything again, or that has ended.
func (p *peerRefusals) forget(peers *atomic.Int32) {
	p.change(peers, func() {
		for route := range p.routes {
			p.set(route, accepting)
		}
	})
}

// mayRefuse reports whether any link may refuse messages, for itself or for its peer.
func (l *links) mayRefuse() bool {
	return l.full.Load() > 0 || l.refusals.peers.Load() > 0 || l.someDown.Load()
}

// refusalOfLink is Session.refusal for the link session s, which also answers for its peer. The arguments are as for peerRefusals.answer.
func (s *Session) refusalOfLink(b *Batch, topic, group string, size int) (refusal, limit) {
	if s.link.full.Load() {
		return refusing, limitLink
	}
	if r, l := s.refusalOfQueue(topic, size); r != accepting {
		return r, l
	}
	return s.link.refusals.answer(b, s, topic, group), limitPeer
}

// answer returns the answer of the peer of the link session s to a message for the share group with the given route, or else
// for its ordinary subscribers of a topic.
func (p *peerRefusals) answer(b *Batch, s *Session, topic, group string) refusal {
	p.mu.RLock()
	worst, none := p.routes[group], len(p.routes) == 0
	p.mu.RUnlock()
	if group != "" || none {
		return worst
	}
	if p.filters.matches(topic) {
		return refusing
	}
	nodes := b.e.router.trie.Match([]byte(topic), nil)
	p.mu.RLock()
	open := nodes[:0]
	for _, node := range nodes {
		r := p.routes[node.filter]
		if worst = max(worst, r); r == accepting {
			open = append(open, node)
		}
	}
	p.mu.RUnlock()
	if worst == reluctant && slices.ContainsFunc(open, func(node *filterNode) bool { return node.hasRouteOf(s) }) {
		return accepting
	}
	return worst
}

// refusalOfLinks reports whether m would be rejected because of another node.
func (b *Batch) refusalOfLinks(m *Message, en *topicEntry) bool {
	b.route(en)
	return m.QoS > 0 && slices.ContainsFunc(en.links, func(d delivery) bool {
		return d.s.link.full.Load() || d.s.link.refusals.answer(b, d.s, m.Topic, "") == refusing
	})
}
