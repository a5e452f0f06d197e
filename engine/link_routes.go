package engine

import (
	"errors"
	"strconv"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine/internal/digest"
	"github.com/lacewing-mqtt/lacewing/engine/internal/linkproto"
	"github.com/lacewing-mqtt/lacewing/engine/internal/routesync"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
)

// A node's routes are the distinct filters and share groups that its clients subscribe to. Each peer has a copy of them in
// its link session for that node (link_table.go). Changes are sent as SUBSCRIBE and UNSUBSCRIBE packets. Package routesync
// decides what to send.

// noteRoute records that the route of u was added or removed. router.mu and u.node.mu are held.
func (l *links) noteRoute(u *sub, exists bool) {
	*u.required() = 0
	switch {
	case !l.on.Load():
	case exists && u.group == nil && u.s.hasVolatileRoutes():
		l.routes.NoteVolatile(u.name)
	default:
		l.routes.Note(u.name, exists, u.group != nil)
	}
}

// hasVolatileRoutes reports whether s is a clean session, whose routes need not survive the restart of another node.
func (s *Session) hasVolatileRoutes() bool { return s.kind.has(isClient) && s.persisted.Load() == nil }

// recordChanges gives l the present routes, and has it record their changes from now on.
func (r *router) recordChanges(l *links) {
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
	l.routes.Load(sum, parts)
	l.on.Store(true)
	l.e.scheduler.Wake()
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
	return l.routes.Version()
}

// sendRoutes sends the pending route changes to all peers.
func (l *links) sendRoutes(b *Batch) {
	l.sending.Lock()
	defer l.sending.Unlock()
	l.routes.Flush(routeNode{b})
}

// probeRoutes asks each peer to compare the checksum of this node's routes, unless changes are pending.
func (l *links) probeRoutes(b *Batch) {
	l.sending.Lock()
	defer l.sending.Unlock()
	l.routes.Probe(routeNode{b})
}

// sendRequest sends reserved names to the peer's handleRouteControl. links.sending is held.
func (c *Conn) sendRequest(b *Batch, names []string, r routesync.Request) {
	c.link.routes.Ask(routeNode{b}, names, r)
}

// routeNode implements [routesync.Node] during the round b.
type routeNode struct{ b *Batch }

func (n routeNode) Now() int64                  { return n.b.now }
func (n routeNode) LockRoutes()                 { n.b.e.router.mu.Lock() }
func (n routeNode) UnlockRoutes()               { n.b.e.router.mu.Unlock() }
func (n routeNode) Groups() []routesync.Change  { return n.b.e.router.weights() }
func (n routeNode) NoteBegun(p *routesync.Peer) { connOfRoutes(p).compareRetained(n.b) }

func (n routeNode) ScanFilters(after string, yield func(string) bool) {
	r := &n.b.e.router
	r.rowsMu.RLock()
	defer r.rowsMu.RUnlock()
	for filter := range r.rows.Ascend(anyWeight, after+"\x00") {
		if !yield(filter) {
			return
		}
	}
}

func (n routeNode) HasRoute(name string, isFilter bool) bool {
	if isFilter {
		return n.b.e.router.hasFilterRoute(name)
	}
	return n.b.e.router.hasRoute(name)
}

func (n routeNode) IsReady(p *routesync.Peer) bool { return connOfRoutes(p).isReady() }

func (n routeNode) Send(p *routesync.Peer, id uint16, names []string, exists bool, state any) {
	c := connOfRoutes(p)
	if !exists {
		u := packet.Unsubscribe{PacketID: id, Filters: names}
		c.sendToPeer(n.b, u.Append(nil, packet.V5))
		return
	}
	s := packet.Subscribe{PacketID: id}
	group, _ := state.(groupState) // the zero value leaves the state unchanged
	group.encode(&s)
	if notice, isVolatile := state.(routesync.Notice); isVolatile {
		s.User = []packet.UserProperty{{Name: noticeProperty, Value: strconv.FormatUint(uint64(notice), 36)}}
	}
	for _, name := range names {
		s.Filters = append(s.Filters, packet.Subscription{Filter: name, QoS: 2, RetainAsPublished: true, RetainHandling: packet.RetainSendNever})
	}
	c.sendToPeer(n.b, s.Append(nil, packet.V5))
}

func connOfRoutes(p *routesync.Peer) *Conn { return p.Conn.(peerConn).c }

// handleRouteAck handles a SUBACK or UNSUBACK from the peer.
func (c *Conn) handleRouteAck(b *Batch, id uint16, codes []packet.ReasonCode) Next {
	l, k := &b.e.links, c.link
	answer, err := k.routes.HandleAnswer(id, codes, b.now, l.subackWait.Load())
	if errors.Is(err, routesync.ErrRefused) {
		c.end(b, ending{reason: ReasonBusy, code: packet.ServerBusy})
		return Stop
	}
	if err != nil {
		return c.fail(b, packet.ProtocolError)
	}
	if answer.Incorrect {
		b.e.log.Warn("node has an incorrect copy of this node's routes: repairing it", "id", k.peer)
	}
	if answer.CameUp {
		b.e.moves.cutsPending.Store(true)
		b.probeStubs(c.session)
		b.e.links.requestIntakeMarker(b, c)
	}
	if answer.AskParts != nil {
		c.sendSync(b, syncAskParts, answer.AskParts)
	}
	switch tag := answer.Tag.(type) {
	case *confirmation:
		l.noteConfirmed(c, tag, codes)
	case leafSumsPace:
		k.retained.SendLeafSums(retainedNode{c, b})
	}
	b.e.Progress()
	return ReadOn
}

// noteConfirmed records the answer of the peer of c to the request of a guest.
func (l *links) noteConfirmed(c *Conn, q *confirmation, codes []packet.ReasonCode) {
	l.mu.Lock()
	defer l.mu.Unlock()
	c.link.confirmed.note(q, codes)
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
	if c.handleRefusal(name) || b.e.links.handleUsage(c, name) || c.handleAudience(name) {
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
	switch differing, begins := linkproto.ParseRoutesBegin(name); {
	case begins:
		c.handleRoutesBegin(differing)
	case name == linkproto.CutsOwed, name == linkproto.NoCutsOwed:
		c.link.catchUp.OwesCuts.Store(name == linkproto.CutsOwed)
	case name == linkproto.RoutesEnd:
		c.handleRoutesEnd(b)
	default:
		equal := c.session.confirmRoutes(b, name)
		if count, ok := linkproto.ParseRoutesEqual(name); ok {
			c.link.catchUp.Expected.Store(count)
		}
		if !equal {
			return packet.NoSubscriptionExisted, true
		}
		c.link.catchUp.HasRoutes.Store(true)
	}
	return packet.Success, true
}

// confirmRoutes reports whether the routes of the link session s have a checksum. It makes the reply wait until they are stored.
func (s *Session) confirmRoutes(b *Batch, checksum string) bool {
	s.subMu.Lock()
	defer s.subMu.Unlock()
	b.stage(s.link.routes.staged)
	return checksum == linkproto.RoutesEqual(s.link.routes.sum)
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
		c.link.catchUp.Answers.Add(1)
		return ReadOn
	}
	return c.fail(b, packet.ProtocolError)
}

// subscribeLink handles the filter f of the SUBSCRIBE p from the peer.
func (c *Conn) subscribeLink(b *Batch, p *packet.Subscribe, f packet.Subscription) packet.ReasonCode {
	if _, isVolatile := noticeOf(p); !isVolatile {
		b.pressing = true
	}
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

// noticeProperty marks a SUBSCRIBE on a link that has a routesync.Notice. Its value comes back in a sync packet. A peer that ignores it only
// delays the SUBACKs.
const noticeProperty = "notice"

// syncNotice is the kind of that packet.
const syncNotice = 'n'

func noticeOf(p *packet.Subscribe) (notice string, ok bool) {
	if len(p.User) == 1 && p.User[0].Name == noticeProperty {
		return p.User[0].Value, true
	}
	return "", false
}

// sendNotice tells the peer that its SUBSCRIBE p is in effect, if it has asked for that and the SUBACK is deferred. A notice covers all earlier
// requests too, so there is none after a refusal.
func (c *Conn) sendNotice(b *Batch, p *packet.Subscribe, isRefused, isDeferred bool) {
	k := c.link
	k.hasRefusedRoute = k.hasRefusedRoute || isRefused
	if notice, ok := noticeOf(p); ok && isDeferred && !k.hasRefusedRoute {
		c.sendSync(b, syncNotice, []byte(notice))
	}
}

func (c *Conn) handleNotice(b *Batch, body []byte) Next {
	version, err := strconv.ParseUint(string(body), 36, 64)
	if err != nil || c.link.routes.HandleNotice(routesync.Notice(version)) != nil {
		return c.fail(b, packet.ProtocolError)
	}
	b.e.Progress()
	return ReadOn
}

// A SUBACK waits until package routesync has confirmed its routes. While that is not possible, subscriptions are refused.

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
