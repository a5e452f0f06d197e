package engine

import (
	"github.com/lacewing-mqtt/lacewing/engine/internal/routesync"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
)

// This file holds SUBACKs back until package routesync has confirmed their routes, and refuses subscriptions while it cannot.

// required returns the mark of the route of u, or nil if u has no route. u.node.mu guards the value.
func (u *sub) required() *routesync.Mark {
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
	return u.node.require(l, u, existed, at)
}

// require is links.require for a subscription of n. at is the mark of its route.
func (n *filterNode) require(l *links, u *sub, existed bool, at *routesync.Mark) uint64 {
	n.mu.Lock()
	defer n.mu.Unlock()
	bestEffort := u.QoS == 0 && l.cutOff.Load()
	return l.routes.Require(routesync.Subscription{Route: u.name, IsGroup: u.group != nil, Existed: existed, BestEffort: bestEffort}, at)
}

// confirmedVersion returns the route version that the other nodes have committed.
func (l *links) confirmedVersion() uint64 { return l.routes.Confirmed() }

// hasRoutesFor reports whether the other nodes have the routes that w waits for.
func (l *links) hasRoutesFor(w *wait) bool {
	return w.know == 0 || w.know <= l.routes.Confirmed() || w.isVolatile && w.know <= l.routes.Effective()
}

// isUnconfirmed reports whether the SUBACK w is sent without the nodes that are unreachable.
func (l *links) isUnconfirmed(w *wait) bool {
	return w.know != 0 && l.cutOff.Load() && (!l.catchUp.LacksLeader() || l.hasRoutesFor(w))
}

// refusesRoute reports whether the new subscription u must be refused, because its route cannot be confirmed.
func (l *links) refusesRoute(u *sub) bool {
	if !l.routes.IsRefusing() || !crosses(u.Filter) || (u.QoS == 0 && l.cutOff.Load()) {
		return false
	}
	node := l.e.router.trie.Get(u.Filter)
	if node == nil || u.Share != "" {
		return true
	}
	return !node.isConfirmed(&l.routes)
}

// isConfirmed reports whether the peers have acknowledged the route of n.
func (n *filterNode) isConfirmed(routes *routesync.Table) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return routes.IsConfirmed(n.required)
}

// tickSubacks updates the nodes that SUBACKs wait for, and refuses subscriptions while one of them makes no progress. e.stepping is
// held.
func (l *links) tickSubacks(v *ClusterView, now, stall int64) {
	e := l.e
	view := routesync.View{
		Awaited: map[string]string{}, Spare: v.Spare, Unleased: l.catchUp.LacksLeader(), Overdue: l.catchUp.IsLeaderOverdue(),
		Now: now, Gap: min(now-l.followedAt, int64(stallLimit)), Stall: stall,
	}
	l.followedAt = now
	if v.Incarnation == 0 { // the peers owe nothing to a node that is not marked up
		view.Gap = 0
	}
	for _, p := range v.Peers {
		if p.Up && !p.Guest && !v.CutOff {
			view.Awaited[p.ID] = p.Name
		}
	}
	stalled, recovered, advanced := l.routes.Follow(view)
	if advanced {
		e.Progress()
	}
	if e.isTiebreaker { // it has no subscribers to refuse
		stalled = nil
	}
	for _, name := range stalled {
		e.alarms.Raise(alarm.SubscriptionsRefused.NewFor(name, "The node is marked up, but does not acknowledge this node's subscriptions, "+
			"so its publishers would miss new subscribers. Check the network between the two nodes and the disk of that node, or stop it."))
	}
	for _, name := range recovered {
		e.alarms.Clear(alarm.SubscriptionsRefused.IDFor(name))
	}
	if l.routes.IsRefusing() {
		l.endWaitingSubscribers()
	}
}

// endWaitingSubscribers disconnects the clients whose SUBACK waits for other nodes. Their subscriptions exist already, so they
// cannot be refused any more.
func (l *links) endWaitingSubscribers() {
	b := l.e.borrowBatch()
	defer b.release()
	for _, c := range l.e.durable.waitingConns() {
		if c.hasDeferred(func(w wait) bool { return !l.hasRoutesFor(&w) }) {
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
