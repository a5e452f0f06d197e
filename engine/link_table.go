package engine

import (
	"slices"
	"sync/atomic"

	"github.com/lacewing-mqtt/lacewing/engine/internal/digest"
	"github.com/lacewing-mqtt/lacewing/engine/internal/ordered"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// Every node has the routes of all others, so most of its routes are copies. The store has each as a subscription of the link session.
// In memory, only a share group is one. All other routes have the same options and no state, and need only an entry in the router and
// their filter in a routeTable.

// routeTable is this node's copy of a peer's routes. It is guarded by the link session's subMu.
type routeTable struct {
	sum     digest.Set                    // of all routes
	parts   digest.Parts                  // of filters
	filters ordered.Map[string, struct{}] // the routes that are not share groups; nil until there is one
	staged  Position                      // after the record of the newest filter
	count   atomic.Int64                  // of filters; may be read without the lock
	bytes   atomic.Int64                  // their memory; likewise
}

// routeMemory is the memory of a route in a routeTable and in the router, without its filter.
const routeMemory = 140

// routeSubscription returns the subscription of a link session for the named route. ok is false if that is no valid route.
func routeSubscription(name string) (x Subscription, ok bool) {
	group, filter, _, ok := topic.ParseShare(name)
	return Subscription{Filter: filter, Share: group, QoS: 2, RetainAsPublished: true, RetainHandling: packet.RetainSendNever}, ok && crosses(filter)
}

// routeOf returns the subscription as which the route of the link session s for a filter is stored.
func (s *Session) routeOf(filter string) sub {
	x, _ := routeSubscription(filter)
	return sub{Subscription: x, name: filter, s: s}
}

// routeCount returns the number of routes of the link session s.
func (s *Session) routeCount() int { return s.subCount() + int(s.link.routes.count.Load()) }

// addRoute adds and stages a route of the link session s, unless it exists. x comes from routeSubscription.
func (s *Session) addRoute(b *Batch, x Subscription) packet.ReasonCode {
	if x.Share != "" {
		_, code := b.e.addSub(b, s, x)
		return code
	}
	s.subMu.Lock()
	defer s.subMu.Unlock()
	if s.subState.has(subsClosed) {
		return packet.UnspecifiedError
	}
	if node := s.e.router.trie.Get(x.Filter); node != nil && node.hasRouteOf(s) {
		b.stage(s.link.routes.staged) // it may have come for a clean session, and not be committed yet
		return packet.Success
	}
	if s.isPersistent() && s.e.cannotStore(true) {
		return packet.QuotaExceeded
	}
	s.insertRoute(x.Filter)
	s.link.routes.staged = s.putRoute(b, x.Filter)
	return packet.Success
}

// insertRoute adds a filter that the link session s lacks to its table and to the router. s.subMu is held.
func (s *Session) insertRoute(filter string) {
	t := &s.link.routes
	if t.filters == nil {
		t.filters = new(ordered.Tree[string, struct{}])
	}
	t.filters.Set(s.e.router.insertRoute(s, filter), struct{}{}, ordered.Weights{1})
	t.account(filter, 1)
}

// removeRoute undoes insertRoute, and reports whether s had the route. s.subMu is held.
func (s *Session) removeRoute(filter string) (existed bool) {
	t := &s.link.routes
	if t.filters != nil {
		_, existed = t.filters.Delete(filter)
	}
	if existed {
		s.e.router.removeRoute(s, filter)
		t.account(filter, -1)
	}
	return existed
}

// account books a filter that was added (d = 1) or removed (d = -1).
func (t *routeTable) account(filter string, d int64) {
	t.sum.Change(filter, d > 0)
	t.parts.Change(filter, d > 0)
	t.count.Add(d)
	t.bytes.Add(d * int64(routeMemory+len(filter)))
}

// cutRoute removes the named route of the link session s, also from the store.
func (s *Session) cutRoute(b *Batch, name string) {
	s.subMu.Lock()
	removed := s.removeRoute(name)
	if removed {
		s.endSub(b, new(s.routeOf(name)))
	}
	s.subMu.Unlock()
	if !removed {
		s.cutSub(b, name)
	}
}

// filtersAfter returns up to limit filters that are greater than after, in order.
func (t *routeTable) filtersAfter(after string, limit int) (some []string) {
	if t.filters == nil {
		return nil
	}
	for filter := range t.filters.Ascend(anyWeight, after+"\x00") {
		if some = append(some, filter); len(some) == limit {
			break
		}
	}
	return some
}

// routesAfter is filtersAfter for the names of all routes of the link session s. s.subMu is held.
func (s *Session) routesAfter(after string, limit int) []string {
	names := s.link.routes.filtersAfter(after, limit)
	for _, u := range s.subs.after(after, limit, nil) {
		names = append(names, u.name)
	}
	slices.Sort(names)
	return names[:min(len(names), limit)]
}

// eachFilter passes the filters of the link session s to f, a few at a time, until f returns false. It holds s.subMu only during a
// call, so that the link keeps working.
func (s *Session) eachFilter(f func(some []string) bool) {
	for after, more := "", true; more; {
		s.subMu.Lock()
		some := s.link.routes.filtersAfter(after, manyFilters)
		if more = len(some) > 0 && f(some); more {
			after = some[len(some)-1]
		}
		s.subMu.Unlock()
	}
}

// dropRoutes is dropSubs for the filters of the closed link session s.
func (s *Session) dropRoutes() {
	drop := func() {
		s.eachFilter(func(some []string) bool {
			for _, filter := range some {
				s.removeRoute(filter)
			}
			return true
		})
	}
	if s.routeCount() <= manyFilters || !s.e.workers.start(drop) {
		drop()
	}
}

// The members of a filterNode that stand for other nodes have no sub, and so no recorded position. They precede all others.

// routeIndex returns the position of the link session s among the unshared subscribers, or -1, and the number of other nodes
// there. n.mu is held.
func (n *filterNode) routeIndex(s *Session) (at, routes int) {
	at = -1
	for l := n.subs(); routes < len(l) && l[routes].far; routes++ {
		if l[routes].s == s {
			at = routes
		}
	}
	return at, routes
}

// hasRouteOf reports whether the link session s has the filter of n as a route.
func (n *filterNode) hasRouteOf(s *Session) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	at, _ := n.routeIndex(s)
	return at >= 0
}

// insertRoute makes the link session s a subscriber of a filter, and returns the router's copy of that string.
func (r *router) insertRoute(s *Session, filter string) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	node, _ := r.trie.GetOrInsert(filter, func() *filterNode { return &filterNode{filter: filter} })
	node.mu.Lock()
	_, routes := node.routeIndex(s)
	l := append(node.subs(), member{})
	l.move(routes, len(l)-1)
	l[routes] = member{s: s, qos: 2, rap: true, far: true, crosses: true}
	node.setSubs(l)
	if node.far++; node.far == 1 && node.foreign() {
		r.foreign++
	}
	node.mu.Unlock()
	r.generation.Add(1)
	return node.filter
}

// removeRoute undoes insertRoute.
func (r *router) removeRoute(s *Session, filter string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	node := r.trie.Get(filter)
	node.mu.Lock()
	at, routes := node.routeIndex(s)
	l := node.subs()
	l.move(routes-1, at)
	l.removeAt(routes - 1)
	node.setSubs(l)
	node.far--
	empty := node.foreign() && node.far == 0
	node.mu.Unlock()
	if empty {
		r.foreign--
		r.trie.Delete(filter)
	}
	r.generation.Add(1)
}
