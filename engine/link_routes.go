package engine

import (
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine/internal/linkproto"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// A node's routes are the distinct filters and share groups that its clients subscribe to. Each peer stores them as the
// subscriptions of its link session for that node. Changes are sent as SUBSCRIBE and UNSUBSCRIBE packets, and checksums
// detect copies that differ.

// routeChange is an added route, a removed route, or a new weight of a share group.
type routeChange struct {
	name       string
	exists     bool
	groupState // of a share group; a weight of 0 leaves the state unchanged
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

// noteRoute records that a route of this node was added or removed. router.mu is held.
func (l *links) noteRoute(name string, exists bool) {
	if !l.on.Load() {
		return
	}
	l.mu.Lock()
	l.changed = append(l.changed, routeChange{name: name, exists: exists})
	l.version++
	l.routes.Change(name, exists)
	l.mu.Unlock()
	l.pending.Store(true)
}

// noteRoutes starts recording route changes.
func (e *Engine) noteRoutes() {
	l := &e.links
	e.router.mu.Lock()
	defer e.router.mu.Unlock()
	if l.on.Load() {
		return
	}
	l.mu.Lock()
	for name := range e.router.routes {
		l.routes.Change(name, true)
	}
	l.mu.Unlock()
	l.on.Store(true)
}

// routes iterates over the routes of this node. r.mu is held.
func (r *router) routes(yield func(string) bool) {
	r.rowsMu.RLock()
	defer r.rowsMu.RUnlock()
	for filter := range r.rows.Ascend(anyWeight, "") {
		if !crosses(filter) {
			continue
		}
		node := r.trie.Get(filter)
		if node == nil {
			continue
		}
		node.mu.Lock()
		var names []string
		if node.plain > 0 {
			names = append(names, filter)
		}
		for _, g := range node.groups.all() {
			if g.here > 0 {
				names = append(names, Subscription{Filter: filter, Share: g.name}.Name())
			}
		}
		node.mu.Unlock()
		for _, name := range names {
			if !yield(name) {
				return
			}
		}
	}
}

// routeVersion returns the version that a peer must acknowledge to have all current routes, or 0 if there are no links.
func (e *Engine) routeVersion() uint64 {
	l := &e.links
	if !l.on.Load() {
		return 0
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.version
}

// sendRoutes sends the pending route changes to all peers. A newly connected peer is asked to compare checksums
// instead, and a peer whose copy differs gets all routes.
func (e *Engine) sendRoutes(b *Batch) {
	l := &e.links
	l.sending.Lock()
	defer l.sending.Unlock()
	if !l.pending.Swap(false) {
		return
	}
	l.mu.Lock()
	complete := slices.ContainsFunc(l.conns, func(c *Conn) bool { return c.link.resync })
	fresh := slices.ContainsFunc(l.conns, func(c *Conn) bool { return !c.link.begun })
	l.mu.Unlock()
	var all []string
	var weights []routeChange
	if complete || fresh {
		e.router.mu.Lock() // the full list and the pending changes must be one snapshot
		weights = e.router.weights()
	}
	if complete {
		for name := range e.router.routes {
			all = append(all, name)
		}
	}
	l.mu.Lock()
	changed, version, sum, conns := l.changed, l.version, l.routes, l.conns
	l.changed = nil
	var again []*Conn
	if complete {
		for _, c := range conns {
			if c.link.resync {
				c.link.resync = false
				again = append(again, c)
			}
		}
	}
	l.mu.Unlock()
	if complete || fresh {
		e.router.mu.Unlock()
	}
	for _, c := range conns {
		c.mu.Lock()
		ready := c.ready
		c.mu.Unlock()
		switch {
		case !ready:
		case !c.link.begun:
			c.link.begun = true
			c.sendRouteChanges(b, weights, 0)
			c.sendRouteRequest(b, nil, []string{linkproto.RoutesEqual(sum)}, version, true)
			c.compareRetained(b)
		case slices.Contains(again, c):
			c.sendRouteRequest(b, nil, []string{linkproto.RoutesBegin}, 0, false)
			c.sendRouteBatches(b, all, true, groupState{}, 0)
			c.sendRouteChanges(b, weights, 0)
			c.sendRouteRequest(b, nil, []string{linkproto.RoutesEnd}, version, true)
		case len(changed) > 0:
			c.sendRouteChanges(b, changed, version)
		}
	}
}

// probeRoutes asks each peer to compare the checksum of this node's routes, unless changes are pending.
func (e *Engine) probeRoutes(b *Batch) {
	l := &e.links
	l.sending.Lock()
	defer l.sending.Unlock()
	l.mu.Lock()
	quiet, sum, version, conns := len(l.changed) == 0, l.routes, l.version, l.conns
	l.mu.Unlock()
	if !quiet {
		return
	}
	for _, c := range conns {
		if c.link.begun {
			c.sendRouteRequest(b, nil, []string{linkproto.RoutesEqual(sum)}, version, true)
		}
	}
}

// Size limits of a route request.
const (
	maxRoutesPerRequest  = 1000
	maxRouteRequestBytes = 64 << 10
)

// sendRouteChanges sends route changes to the peer, in order. links.sending is held.
func (c *Conn) sendRouteChanges(b *Batch, changed []routeChange, version uint64) {
	for from := 0; from < len(changed); {
		to := from + 1
		for to < len(changed) && changed[to].exists == changed[from].exists && changed[to].groupState == changed[from].groupState {
			to++
		}
		names := make([]string, 0, to-from)
		for _, x := range changed[from:to] {
			names = append(names, x.name)
		}
		last := uint64(0)
		if to == len(changed) {
			last = version
		}
		c.sendRouteBatches(b, names, changed[from].exists, changed[from].groupState, last)
		from = to
	}
}

// sendRouteBatches adds the named routes with the given state, or removes them, in as many requests as needed.
// links.sending is held.
func (c *Conn) sendRouteBatches(b *Batch, names []string, exists bool, state groupState, version uint64) {
	for len(names) > 0 {
		n, size := 0, 0
		for n < len(names) && n < maxRoutesPerRequest && (n == 0 || size+len(names[n]) < maxRouteRequestBytes) {
			size += len(names[n])
			n++
		}
		last := uint64(0)
		if n == len(names) {
			last = version
		}
		if exists {
			c.sendWeightedRequest(b, names[:n], nil, state, last, false)
		} else {
			c.sendRouteRequest(b, nil, names[:n], last, false)
		}
		names = names[n:]
	}
}

// sendRouteRequest sends one SUBSCRIBE or UNSUBSCRIBE. If complete is true, a successful answer means that the peer has
// all routes of that version. links.sending is held.
func (c *Conn) sendRouteRequest(b *Batch, subscribe, unsubscribe []string, version uint64, complete bool) {
	c.sendWeightedRequest(b, subscribe, unsubscribe, groupState{}, version, complete)
}

// sendWeightedRequest is like sendRouteRequest, with a group state for the added routes. links.sending is held.
func (c *Conn) sendWeightedRequest(b *Batch, subscribe, unsubscribe []string, state groupState, version uint64, complete bool) {
	probe := complete && unsubscribe[0] != linkproto.RoutesEnd
	id := c.link.nextID()
	var p []byte
	if subscribe != nil {
		s := packet.Subscribe{PacketID: id}
		state.encode(&s)
		for _, name := range subscribe {
			s.Filters = append(s.Filters, packet.Subscription{Filter: name, QoS: 2, RetainAsPublished: true, RetainHandling: packet.RetainSendNever})
		}
		p = s.Append(nil, packet.V5)
	} else {
		u := packet.Unsubscribe{PacketID: id, Filters: unsubscribe}
		p = u.Append(nil, packet.V5)
	}
	c.sendRequest(b, routeRequest{id: id, probe: probe, complete: complete, version: version, at: b.now}, p)
}

// nextID returns the packet identifier for a new request. links.sending is held.
func (k *linkConn) nextID() uint16 {
	if k.id++; k.id == 0 {
		k.id = 1
	}
	return k.id
}

// sendRequest sends the packet p of the request r. links.sending is held.
func (c *Conn) sendRequest(b *Batch, r routeRequest, p []byte) {
	l := &b.e.links
	l.mu.Lock()
	c.link.requests = append(c.link.requests, r)
	l.mu.Unlock()
	c.send(b, p)
}

// handleRouteAck handles a SUBACK or UNSUBACK from the peer.
func (c *Conn) handleRouteAck(b *Batch, id uint16, codes []packet.ReasonCode) Next {
	l, k := &b.e.links, c.link
	l.mu.Lock()
	if len(k.requests) == 0 || k.requests[0].id != id {
		l.mu.Unlock()
		return c.fail(b, packet.ProtocolError)
	}
	a, wasUp := k.requests[0], k.up
	k.requests, k.halfOpen = k.requests[1:], false
	// The peer's store is failing. Everything is retried on the next connection.
	if slices.ContainsFunc(codes, packet.ReasonCode.Failed) {
		l.mu.Unlock()
		c.end(b, ending{reason: ReasonBusy, code: packet.ServerBusy})
		return Stop
	}
	if a.confirms != nil {
		k.confirmed.note(a.confirms, codes)
	} else if a.probe && codes[0] != packet.Success {
		k.resync = true
		l.pending.Store(true)
		if k.up {
			b.e.log.Warn("node has an incorrect copy of this node's routes: sending all routes again", "id", k.peer)
		}
	} else {
		k.known = max(k.known, a.version)
		if a.complete && !k.up {
			k.up = true
			b.e.moves.cutsPending.Store(true)
		}
	}
	if len(k.requests) == 0 || b.now-k.requests[0].at < l.subackWait.Load() {
		k.late = false
	}
	l.updateKnown()
	cameUp := k.up && !wasUp
	l.mu.Unlock()
	if cameUp {
		b.probeStubs(c.session)
	}
	b.e.Progress()
	return ReadOn
}

// handleRouteControl handles a reserved name in an UNSUBSCRIBE from the peer: a cut request, the start or end of a full
// route list, a checksum comparison, a refusal, the identifiers in flight, or a guest's request. handled is false for an ordinary
// route.
func (c *Conn) handleRouteControl(b *Batch, name string) (code packet.ReasonCode, handled bool) {
	if !strings.HasPrefix(name, LinkPrefix) {
		return 0, false
	}
	if code, handled := c.handleCutRequest(b, name); handled {
		return code, true
	}
	if code, handled := c.handleConfirmation(b, name); handled {
		return code, true
	}
	if c.handleRefusal(name) {
		return packet.Success, true
	}
	if ids, ok := linkproto.ParseInFlight(name); ok {
		c.forgetStaleIdentifiers(b, ids)
		return packet.Success, true
	}
	s := c.session
	switch {
	case name == linkproto.RoutesBegin:
		c.link.received = map[string]struct{}{}
	case name == linkproto.RoutesEnd:
		s.subMu.Lock()
		all := s.subs.all()
		s.subMu.Unlock()
		for _, u := range all {
			if _, exists := c.link.received[u.name]; !exists {
				b.e.cutSub(b, s, u.name)
			}
		}
		c.link.received = nil
		c.link.catchUp.hasRoutes.Store(true)
	default:
		s.subMu.Lock()
		equal := name == linkproto.RoutesEqual(s.link.routes)
		s.subMu.Unlock()
		if !equal {
			return packet.NoSubscriptionExisted, true
		}
		c.link.catchUp.hasRoutes.Store(true)
	}
	return packet.Success, true
}

// unsubscribeLink handles one filter of an UNSUBSCRIBE from the peer.
func (c *Conn) unsubscribeLink(b *Batch, name string) packet.ReasonCode {
	if code, handled := c.handleRouteControl(b, name); handled {
		return code
	}
	b.e.cutSub(b, c.session, name)
	if c.link.received != nil {
		delete(c.link.received, name)
	}
	return packet.Success
}

// handleAnswer handles the packet types that clients never send but peers do: SUBACK, UNSUBACK and PINGRESP.
func (c *Conn) handleAnswer(b *Batch, h packet.Header, body []byte) Next {
	switch h.Type {
	case packet.TypeSuback:
		var p packet.Suback
		if err := p.Decode(c.version, h.Flags, body); err != nil {
			return c.fail(b, err)
		}
		return c.handleRouteAck(b, p.PacketID, p.Codes)
	case packet.TypeUnsuback:
		var p packet.Unsuback
		if err := p.Decode(c.version, h.Flags, body); err != nil {
			return c.fail(b, err)
		}
		return c.handleRouteAck(b, p.PacketID, p.Codes)
	case packet.TypePingresp:
		c.link.catchUp.answers.Add(1)
		return ReadOn
	}
	return c.fail(b, packet.ProtocolError)
}

// subscribeLink handles one filter of a SUBSCRIBE from the peer. state is zero unless it is a share group.
func (c *Conn) subscribeLink(b *Batch, f packet.Subscription, state groupState) packet.ReasonCode {
	group, filter, _, ok := topic.ParseShare(f.Filter)
	if !ok || !crosses(filter) {
		return packet.TopicFilterInvalid
	}
	x := Subscription{Filter: filter, Share: group, QoS: f.QoS, RetainAsPublished: true, RetainHandling: packet.RetainSendNever}
	if state.weight == 0 || !c.session.setMemberState(b, f.Filter, state) { // a change of state alone is not persisted
		if _, code := b.e.addSub(b, c.session, x); code.Failed() {
			return code
		}
		c.session.setMemberState(b, f.Filter, state)
	}
	if c.link.received != nil {
		c.link.received[f.Filter] = struct{}{}
	}
	return packet.ReasonCode(x.QoS)
}
