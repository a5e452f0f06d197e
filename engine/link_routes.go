package engine

import (
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine/internal/digest"
	"github.com/lacewing-mqtt/lacewing/engine/internal/linkproto"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// A node's routes are the distinct filters and share groups that its clients subscribe to. Each peer has a copy of them in
// its link session for that node (link_table.go). Changes are sent as SUBSCRIBE and UNSUBSCRIBE packets. Checksums detect a copy
// that differs, and link_transfer.go repairs it.

// routeChange is an added route, a removed route, or a new weight of a share group.
type routeChange struct {
	name       string
	exists     bool
	groupState // of a share group; a weight of 0 leaves the state unchanged
}

// noteRoute records that the route of u was added or removed. router.mu and u.node.mu are held.
func (l *links) noteRoute(u *sub, exists bool) {
	*u.required() = 0
	if !l.on.Load() {
		return
	}
	l.mu.Lock()
	l.changed = append(l.changed, routeChange{name: u.name, exists: exists})
	l.version++
	if l.routes.Change(u.name, exists); u.group == nil {
		l.parts.Change(u.name, exists)
	}
	l.mu.Unlock()
	l.pending.Store(true)
}

// noteRoutes starts recording route changes.
func (l *links) noteRoutes() {
	r := &l.e.router
	r.mu.Lock()
	defer r.mu.Unlock()
	if l.on.Load() {
		return
	}
	var sum digest.Set
	var parts digest.Parts
	r.rowsMu.RLock()
	for filter := range r.rows.Ascend(anyWeight, "") {
		if r.hasFilterRoute(filter) {
			sum.Change(filter, true)
			parts.Change(filter, true)
		}
	}
	r.rowsMu.RUnlock()
	for g := range r.groups {
		if g.here > 0 { // it changes only while r.mu is held
			sum.Change(g.subscription(), true)
		}
	}
	l.mu.Lock()
	l.routes, l.parts = sum, parts
	l.mu.Unlock()
	l.on.Store(true)
}

// hasFilterRoute reports whether this node has a route for a filter, not counting share groups. r.mu is held, so filterNode.plain
// cannot change.
func (r *router) hasFilterRoute(filter string) bool {
	node := r.trie.Get(filter)
	return node != nil && node.plain > 0
}

// hasRoute reports whether this node has the named route. r.mu is held.
func (r *router) hasRoute(name string) bool {
	group, filter, _, _ := topic.ParseShare(name)
	if group == "" {
		return r.hasFilterRoute(filter)
	}
	g := r.groupOf(filter, group)
	return g != nil && g.here > 0
}

// routeVersion returns the version that a peer must acknowledge to have all current routes, or 0 if there are no links.
func (l *links) routeVersion() uint64 {
	if !l.on.Load() {
		return 0
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.version
}

// sendRoutes sends the pending route changes to all peers. A newly connected peer is asked to compare checksums
// instead, and a peer whose copy differs gets the next chunk of its transfer.
func (l *links) sendRoutes(b *Batch) {
	e := l.e
	l.sending.Lock()
	defer l.sending.Unlock()
	if !l.pending.Swap(false) {
		return
	}
	var due map[*Conn]int
	l.mu.Lock()
	conns := l.conns // a later connection sets pending again when it is ready
	fresh := slices.ContainsFunc(conns, func(c *Conn) bool { return !c.link.begun })
	for _, c := range conns {
		if t := &c.link.transfer; t.due {
			if due == nil {
				due = map[*Conn]int{}
			}
			due[c], t.due = t.bytes, false
		}
	}
	l.mu.Unlock()
	var weights []routeChange
	var chunks map[*Conn]routeChunk
	if fresh || due != nil {
		e.router.mu.Lock() // what is read from the router and the pending changes must be one snapshot
		chunks = map[*Conn]routeChunk{}
		needsWeights := fresh
		for c, size := range due {
			chunks[c] = c.link.transfer.next(&e.router, size)
			needsWeights = needsWeights || chunks[c].last
		}
		if needsWeights {
			weights = e.router.weights()
		}
	}
	var awaited []string
	l.mu.Lock()
	changed, version, sum := l.changed, l.version, l.routes
	if l.changed = nil; fresh {
		awaited = l.awaitedRoutes()
	}
	l.mu.Unlock()
	if chunks != nil {
		awaited = slices.DeleteFunc(awaited, func(name string) bool { return !e.router.hasRoute(name) })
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
			c.sendRouteBatches(b, awaited, true, groupState{}, routeRequest{version: version})
			c.sendProbe(b, sum, version)
			c.compareRetained(b)
		default:
			c.sendRouteChanges(b, changed, version)
			if chunk, ok := chunks[c]; ok {
				c.sendChunk(b, chunk, weights, version)
			}
		}
	}
}

// sendProbe asks the peer whether its copy of the routes has the checksum sum. links.sending is held.
func (c *Conn) sendProbe(b *Batch, sum digest.Set, version uint64) {
	c.sendRouteRequest(b, []string{linkproto.RoutesEqual(sum)}, false, groupState{}, routeRequest{version: version, probe: true, complete: true})
}

// probeRoutes asks each peer to compare the checksum of this node's routes, unless changes are pending.
func (l *links) probeRoutes(b *Batch) {
	l.sending.Lock()
	defer l.sending.Unlock()
	l.mu.Lock()
	quiet, sum, version := len(l.changed) == 0, l.routes, l.version
	conns := slices.DeleteFunc(slices.Clone(l.conns), func(c *Conn) bool { return c.link.transfer.active })
	l.mu.Unlock()
	if !quiet {
		return
	}
	for _, c := range conns {
		if c.link.begun {
			c.sendProbe(b, sum, version)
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
		var last routeRequest
		if to == len(changed) {
			last.version = version
		}
		c.sendRouteBatches(b, names, changed[from].exists, changed[from].groupState, last)
		from = to
	}
}

// sendRouteBatches adds the named routes with the given state, or removes them, in as many requests as needed. last says what the
// answer to the last of them means. links.sending is held.
func (c *Conn) sendRouteBatches(b *Batch, names []string, exists bool, state groupState, last routeRequest) {
	for len(names) > 0 {
		n, size := 0, 0
		for n < len(names) && n < maxRoutesPerRequest && (n == 0 || size+len(names[n]) < maxRouteRequestBytes) {
			size += len(names[n])
			n++
		}
		var r routeRequest
		if n == len(names) {
			r = last
		}
		c.sendRouteRequest(b, names[:n], exists, state, r)
		names = names[n:]
	}
}

// sendRouteRequest sends one SUBSCRIBE with the given state if exists is set, and otherwise one UNSUBSCRIBE. r says what the answer
// means. links.sending is held.
func (c *Conn) sendRouteRequest(b *Batch, names []string, exists bool, state groupState, r routeRequest) {
	r.id, r.at = c.link.nextID(), b.now
	var p []byte
	if exists {
		s := packet.Subscribe{PacketID: r.id}
		state.encode(&s)
		for _, name := range names {
			s.Filters = append(s.Filters, packet.Subscription{Filter: name, QoS: 2, RetainAsPublished: true, RetainHandling: packet.RetainSendNever})
		}
		p = s.Append(nil, packet.V5)
	} else {
		u := packet.Unsubscribe{PacketID: r.id, Filters: names}
		p = u.Append(nil, packet.V5)
	}
	l := &b.e.links
	l.mu.Lock()
	c.link.requests = append(c.link.requests, r)
	l.mu.Unlock()
	c.send(b, p)
}

// nextID returns the packet identifier for a new request. links.sending is held.
func (k *linkConn) nextID() uint16 {
	if k.id++; k.id == 0 {
		k.id = 1
	}
	return k.id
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
	k.requests, k.halfOpen, k.answered = k.requests[1:], false, k.answered+1
	var askParts []byte
	// The peer's store is failing. Everything is retried on the next connection.
	if !a.mayFail && slices.ContainsFunc(codes, packet.ReasonCode.Failed) {
		l.mu.Unlock()
		c.end(b, ending{reason: ReasonBusy, code: packet.ServerBusy})
		return Stop
	}
	if a.confirms != nil {
		k.confirmed.note(a.confirms, codes)
	} else if a.probe && codes[0] != packet.Success {
		if k.up {
			b.e.log.Warn("node has an incorrect copy of this node's routes: repairing it", "id", k.peer)
		}
		if !k.transfer.active { // otherwise the probe is older than the transfer
			k.up, askParts = false, l.beginTransfer(c)
		}
	} else {
		k.known = max(k.known, a.version)
		if t := &k.transfer; a.chunk {
			t.due, t.bytes = true, nextChunkSize(t.bytes, b.now-a.at, minRouteChunk, maxRouteChunk)
			l.pending.Store(true)
		}
		if k.transfer.active = k.transfer.active && (a.probe || !a.complete); a.complete && !k.transfer.active && !k.up {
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
	if askParts != nil {
		c.sendSync(b, syncAskParts, askParts)
	}
	if a.paces {
		c.sendLeafSums(b)
	}
	b.e.Progress()
	return ReadOn
}

// handleRouteControl handles a reserved name in an UNSUBSCRIBE from the peer: a cut request, the start or end of a
// transfer, a checksum comparison, a refusal, the identifiers in flight, or a guest's request. handled is false for an ordinary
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
	if c.handleRefusal(name) || c.handleUsage(name) {
		return packet.Success, true
	}
	if ids, ok := linkproto.ParseInFlight(name); ok {
		c.forgetStaleIdentifiers(b, ids)
		return packet.Success, true
	}
	if b.e.guest != nil {
		c.handleChecksumAtGuest(b, name)
		return packet.Success, true
	}
	s := c.session
	switch differing, begins := linkproto.ParseRoutesBegin(name); {
	case begins:
		c.handleRoutesBegin(differing)
	case name == linkproto.CutsOwed, name == linkproto.NoCutsOwed:
		c.link.catchUp.owesCuts.Store(name == linkproto.CutsOwed)
	case name == linkproto.RoutesEnd:
		c.handleRoutesEnd(b)
	default:
		s.subMu.Lock()
		equal := name == linkproto.RoutesEqual(s.link.routes.sum)
		s.subMu.Unlock()
		if count, ok := linkproto.ParseRoutesEqual(name); ok {
			c.link.catchUp.expected.Store(count)
		}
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
	c.session.cutRoute(b, name)
	c.noteRouteSettled(name)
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

// subscribeLink handles the filter f of the SUBSCRIBE p from the peer.
func (c *Conn) subscribeLink(b *Batch, p *packet.Subscribe, f packet.Subscription) packet.ReasonCode {
	state := groupStateOf(p) // zero unless it is a share group
	x, ok := routeSubscription(f.Filter)
	if !ok {
		return packet.TopicFilterInvalid
	}
	if !c.keepsRoute(f.Filter, x) {
		return packet.ReasonCode(x.QoS)
	}
	if state.weight == 0 || !c.session.setMemberState(b, f.Filter, state) { // a change of state alone is not persisted
		if code := c.session.addRoute(b, x); code.Failed() {
			return code
		}
		if state.weight != 0 {
			c.session.setMemberState(b, f.Filter, state)
		}
	}
	c.noteRouteSettled(f.Filter)
	return packet.ReasonCode(x.QoS)
}
