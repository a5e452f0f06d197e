package engine

import (
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
)

// A SUBACK promises that a message which is published afterward, on any node, reaches the subscriber. It therefore waits until each
// node that is marked up has acknowledged the route. A node that is marked down catches up before it publishes again (see
// link_catchup.go). If a node does neither, new subscriptions are refused.
//
// A new subscription does not wait for the transfer of all routes. Its route is sent on its own, and again on each new connection
// until it is confirmed. A peer that has acknowledged a version therefore has all routes up to that version for which a SUBACK waits.

// subacks is the state of the SUBACKs that wait for other nodes.
type subacks struct {
	confirmed atomic.Uint64 // a SUBACK may be sent if it needs at most this route version
	refusing  atomic.Bool   // a node that is marked up makes no progress

	// Guarded by links.mu.
	awaited  map[string]*awaitedPeer // by ID: the nodes that are marked up and have publishers
	departed map[string]bool         // the nodes whose last link has ended with their shutdown
	unleased bool                    // the node lacks its leaderLease, so it does not know whom to wait for
	floor    uint64                  // the highest version that has been confirmed
	routes   []awaitedRoute          // the routes that SUBACKs wait for, in the order of their versions

	tickedAt int64 // used by Advance only
}

type awaitedRoute struct {
	name    string
	version uint64
}

// awaitedPeer tracks whether a node makes progress with this node's routes.
type awaitedPeer struct {
	name    string
	conn    *Conn  // at the last tick
	age     int64  // of conn, not counting stalls of this node
	known   uint64 // what it had acknowledged then
	answers int64  // its answers to pings and messages until then
	silent  int64  // time without progress, not counting stalls of this node
	alarmed bool
}

// settledLink is the age from which the answers to pings count as progress. A node that cannot store routes answers some, and then
// closes the link.
const settledLink = int64(2 * time.Second)

// required returns where the route of u records the lower half of the version that its SUBACKs need, or 0 if none has needed one. It
// returns nil if u has no route. u.node.mu guards the value.
func (u *sub) required() *uint32 {
	switch {
	case u.reader != nil || u.counter() == nil:
		return nil
	case u.group != nil:
		return &u.group.required
	}
	return &u.node.required
}

// require makes sure that the peers will acknowledge the route of the subscription u, and returns the version that its SUBACK
// needs. existed says that u replaces a subscription. The session's subMu is held, so the route cannot be withdrawn meanwhile.
func (l *links) require(u *sub, existed bool) uint64 {
	if !l.on.Load() {
		return 0
	}
	at := u.required()
	if at == nil {
		return 0
	}
	u.node.mu.Lock()
	defer u.node.mu.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	k := &l.subacks
	refusing := k.refusing.Load()
	switch {
	case u.QoS == 0 && k.unleased && l.cutOff.Load(): // it promises no delivery, and keeps the node useful to its own clients
		return k.floor
	case *at == 0 && existed && refusing: // it has been restored, or has come with its session
		return 0
	case *at != 0 && (u.group == nil || refusing): // a share group otherwise waits for its new weight too
		return l.version - uint64(uint32(l.version)-*at) // after a wraparound this is too recent, which is safe
	case *at != 0:
		return l.version
	}
	if k.confirmed.Load() != math.MaxUint64 {
		if l.hasIncompletePeer() { // it may lack a route that is not new here
			l.changed = append(l.changed, routeChange{name: u.name, exists: true})
			l.version++
			l.pending.Store(true)
		}
		k.routes = append(k.routes, awaitedRoute{u.name, l.version})
	}
	*at = uint32(l.version)
	return l.version
}

// confirmedVersion returns the route version up to which SUBACKs may be sent.
func (l *links) confirmedVersion() uint64 { return l.subacks.confirmed.Load() }

// isUnconfirmed reports whether a SUBACK that needs the given route version is sent without the nodes that are unreachable.
func (l *links) isUnconfirmed(version uint64) bool {
	return version != 0 && l.cutOff.Load() && (!l.catchUp.leader.isMissing() || version <= l.confirmedVersion())
}

// hasIncompletePeer reports whether a peer may lack some of the routes that have been sent. l.mu is held.
func (l *links) hasIncompletePeer() bool {
	return slices.ContainsFunc(l.conns, func(c *Conn) bool { return !c.link.up })
}

// refusesRoute reports whether the new subscription u must be refused, because its route cannot be confirmed.
func (l *links) refusesRoute(u *sub) bool {
	if !l.subacks.refusing.Load() || !crosses(u.Filter) || (u.QoS == 0 && l.cutOff.Load()) {
		return false
	}
	node := l.e.router.trie.Get(u.Filter)
	if node == nil || u.Share != "" {
		return true
	}
	node.mu.Lock()
	defer node.mu.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	return node.required == 0 || l.version-uint64(uint32(l.version)-node.required) > l.subacks.floor
}

// awaitedRoutes returns the routes that a new connection must get first. router.mu and l.mu are held.
func (l *links) awaitedRoutes() (names []string) {
	for _, x := range l.subacks.routes {
		names = append(names, x.name)
	}
	return names
}

// updateConfirmed recomputes which SUBACKs may be sent. responsive is the version that all responsive peers have. l.mu is held.
func (l *links) updateConfirmed(responsive uint64) {
	k := &l.subacks
	if k.confirmed.Load() == math.MaxUint64 {
		k.floor = l.version
	}
	least := responsive
	for id := range k.awaited {
		if c := l.connTo(id); c != nil {
			least = min(least, c.link.known)
		} else if !k.departed[id] {
			least = 0
		}
	}
	if k.unleased {
		least = 0
	}
	least = max(least, k.floor)
	k.floor = min(least, l.version)
	k.confirmed.Store(least)
	n := 0
	for n < len(k.routes) && k.routes[n].version <= least {
		n++
	}
	clear(k.routes[:n])
	if k.routes = k.routes[n:]; len(k.routes) == 0 {
		k.routes = nil
	}
}

// noteDeparture records that the peer of c has ended its link because it shuts down, after which it acknowledges no message.
func (l *links) noteDeparture(c *Conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.subacks.departed[c.link.peer] = true
}

// isAwaited reports whether a peer is marked up, and has not announced its shutdown.
func (l *links) isAwaited(peer string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.subacks.awaited[peer] != nil && !l.subacks.departed[peer]
}

// mayBePublishing reports whether a peer may acknowledge messages without catching up first. SUBACKs wait for such a peer. l.mu is held.
func (l *links) mayBePublishing(peer string) bool {
	k, c := &l.subacks, l.connTo(peer)
	responsive := c != nil && c.link.up && !c.link.late && !c.session.link.guest.Load()
	return responsive || k.unleased || (k.awaited[peer] != nil && !k.departed[peer])
}

// tickSubacks updates the nodes that SUBACKs wait for, and refuses subscriptions while one of them makes no progress. e.stepping is
// held.
func (l *links) tickSubacks(v *ClusterView, now, stall int64) {
	k, e := &l.subacks, l.e
	gap := min(now-k.tickedAt, int64(stallLimit))
	k.tickedAt = now
	var raise, cleared []string
	refusing := l.catchUp.leader.overdue.Load()
	l.mu.Lock()
	k.unleased = l.catchUp.leader.isMissing()
	for _, p := range v.Peers {
		if p.Up && !p.Guest && !v.CutOff && k.awaited[p.ID] == nil {
			k.awaited[p.ID] = &awaitedPeer{name: p.Name}
		}
	}
	for id, p := range k.awaited {
		if v.CutOff || !slices.ContainsFunc(v.Peers, func(x ClusterPeer) bool { return x.ID == id && x.Up && !x.Guest }) {
			delete(k.awaited, id)
			delete(k.departed, id)
			p.silent = 0
		} else if p.silent += gap; p.progresses(l.connTo(id), l.version, now, gap) || k.departed[id] {
			p.silent = 0
		}
		stalled := p.silent >= stall
		if stalled && !p.alarmed {
			raise = append(raise, p.name)
		} else if p.alarmed && !stalled {
			cleared = append(cleared, p.name)
		}
		p.alarmed, refusing = stalled, refusing || stalled
	}
	k.refusing.Store(refusing)
	before := k.confirmed.Load()
	l.updateKnown()
	advanced := k.confirmed.Load() > before
	l.mu.Unlock()
	if advanced {
		e.Progress()
	}
	for _, name := range raise {
		e.alarms.Raise(alarm.SubscriptionsRefused.NewFor(name, "The node is marked up, but does not acknowledge this node's subscriptions, "+
			"so its publishers would miss new subscribers. Check the network between the two nodes and the disk of that node, or stop it."))
	}
	for _, name := range cleared {
		e.alarms.Clear(alarm.SubscriptionsRefused.IDFor(name))
	}
	if refusing {
		l.endWaitingSubscribers()
	}
}

// progresses reports whether the peer has all routes up to version, or has come closer since the last tick. c is its connection or
// nil. links.mu is held.
func (p *awaitedPeer) progresses(c *Conn, version uint64, now, gap int64) bool {
	if p.age += gap; c != p.conn {
		p.conn, p.age = c, 0
	}
	if c == nil {
		return false
	}
	// A peer answers a ping or a message only after it has stored the routes that preceded it.
	k := &c.link.catchUp
	known, answers := c.link.known, k.answers.Load()+k.acks.Load()
	progress := known > p.known || p.age >= settledLink && (answers != p.answers || k.isInBurst(now) || c.link.up && known == version)
	p.known, p.answers = max(p.known, known), answers
	return progress
}

// endWaitingSubscribers disconnects the clients whose SUBACK waits for other nodes. Their subscriptions exist already, so they
// cannot be refused any more.
func (l *links) endWaitingSubscribers() {
	confirmed := l.subacks.confirmed.Load()
	b := l.e.borrowBatch()
	defer b.release()
	for _, c := range l.e.durable.waitingConns() {
		if c.hasDeferred(func(w wait) bool { return w.know > confirmed }) {
			c.endUnconfirmed(b)
		}
	}
}

// endUnconfirmed disconnects a client whose subscription the other nodes do not acknowledge.
func (c *Conn) endUnconfirmed(b *Batch) Next {
	b.counts[SubscriptionsRefused]++
	c.end(b, ending{reason: ReasonBusy, code: packet.ServerBusy, detail: subackRefusal})
	return Stop
}
