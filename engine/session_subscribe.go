package engine

import (
	"cmp"
	"slices"
	"sort"
	"strings"
	"sync/atomic"

	"github.com/lacewing-mqtt/lacewing/engine/internal/ordered"
	"github.com/lacewing-mqtt/lacewing/engine/internal/permission"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// subTable holds the subscriptions of a session by name. It is a sorted slice up to fewSubs entries, and then a tree.
type subTable struct {
	len   atomic.Int32 // may be read without Session.subMu
	bytes atomic.Int32 // of their names and parts, in units of subNameUnit
	list  []*sub
	tree  *subTree
}

// subTree lets a session hold the tree in one word.
type subTree struct{ ordered.Map[string, *sub] }

const fewSubs = 64

// subNameUnit lets 32 bits count the names of a session's subscriptions.
const subNameUnit = 16

// partMemory is the approximate number of bytes that the router needs for a part of a wide filter.
const partMemory = 256

// count accounts for the subscription u, which may be nil, after it was added (d = 1) or before it is removed (d = -1).
func (t *subTable) count(u *sub, d int32) {
	if u == nil {
		return
	}
	size := len(u.name) + len(u.groupGrants())
	for filter := range u.parts().All() {
		size += len(filter) + partMemory
	}
	t.bytes.Add(d * int32((size+subNameUnit-1)/subNameUnit))
}

// nameBytes returns about the size of all names.
func (t *subTable) nameBytes() int64 { return int64(t.bytes.Load()) * subNameUnit }

func (t *subTable) find(name string) (int, bool) {
	i := sort.Search(len(t.list), func(i int) bool { return t.list[i].name >= name })
	return i, i < len(t.list) && t.list[i].name == name
}

func (t *subTable) get(name string) *sub {
	if t.tree != nil {
		u, _ := t.tree.Get(name)
		return u
	}
	if i, ok := t.find(name); ok {
		return t.list[i]
	}
	return nil
}

func (t *subTable) put(u *sub) {
	t.count(t.get(u.name), -1)
	t.count(u, 1)
	if t.tree == nil && len(t.list) >= fewSubs {
		t.tree = &subTree{new(ordered.Tree[string, *sub])}
		for _, o := range t.list {
			t.tree.Set(o.name, o, ordered.Weights{1})
		}
		t.list = nil
	}
	if t.tree != nil {
		t.tree.Set(u.name, u, ordered.Weights{1})
		t.len.Store(int32(t.tree.Len()))
		return
	}
	i, ok := t.find(u.name)
	if ok {
		t.list[i] = u
		return
	}
	t.list = append(t.list, nil)
	copy(t.list[i+1:], t.list[i:])
	t.list[i] = u
	t.len.Store(int32(len(t.list)))
}

func (t *subTable) remove(name string) {
	t.count(t.get(name), -1)
	if t.tree != nil {
		t.tree.Delete(name)
		t.len.Store(int32(t.tree.Len()))
		return
	}
	if i, ok := t.find(name); ok {
		copy(t.list[i:], t.list[i+1:])
		t.list[len(t.list)-1] = nil
		t.list = t.list[:len(t.list)-1]
		t.len.Store(int32(len(t.list)))
	}
}

// page returns up to limit subscriptions in name order, starting at offset.
func (t *subTable) page(offset, limit int) []*sub {
	if t.tree != nil {
		from, _, ok := t.tree.Seek(0, int64(offset))
		if !ok {
			return nil
		}
		var rows []*sub
		for _, u := range t.tree.Ascend(ordered.Any, from) {
			if len(rows) == limit {
				break
			}
			rows = append(rows, u)
		}
		return rows
	}
	if offset >= len(t.list) {
		return nil
	}
	return append([]*sub(nil), t.list[offset:min(len(t.list), offset+limit)]...)
}

func (t *subTable) all() []*sub { return t.page(0, int(t.len.Load())) }

// handleSubscribe handles SUBSCRIBE.
func (c *Conn) handleSubscribe(b *Batch, flags byte, body []byte) Next {
	b.counts[PacketsSubscribe]++
	var p packet.Subscribe
	if err := p.Decode(c.version, flags, body); err != nil {
		return c.fail(b, err)
	}
	c.traceFilters(b, &p)
	if c.link == nil && !b.e.links.catchUp.isComplete() {
		later := p // copy, so that p does not escape to the heap
		return c.subscribeAfterCatchUp(&later)
	}
	if len(p.Filters) > manyFilters && c.link == nil {
		many := p // likewise
		return c.offload(func(b *Batch) Next { return c.subscribeAll(b, &many) })
	}
	return c.subscribeAll(b, &p)
}

// subscribeAll handles the filters of a SUBSCRIBE and sends the SUBACK.
func (c *Conn) subscribeAll(b *Batch, p *packet.Subscribe) Next {
	return c.subscribeRest(b, p, subscribing{ack: packet.Suback{PacketID: p.PacketID}}) // [MQTT-3.8.4-2]
}

// subscribing holds the progress of a SUBSCRIBE, which may pause while access rules are fetched.
type subscribing struct {
	ack            packet.Suback
	failed, denied bool
	know           uint64            // the route version that the other nodes must have acknowledged
	at             subscribeProgress // progress of the first filter that has no reason code yet
}

// subscribeRest is subscribeAll for the filters that have no reason code yet.
//
// A filter may have to wait for an ACL source, for the cuts of a move, or for the position of a replay. The connection then pauses,
// and subscribeRest continues with the same filter, so x must have all progress. One SUBACK answers all filters, in their order.
func (c *Conn) subscribeRest(b *Batch, p *packet.Subscribe, x subscribing) Next {
	s, ack := c.session, &x.ack
	for _, f := range p.Filters[len(ack.Codes):] { // [MQTT-3.8.4-5] [MQTT-3.8.4-6]
		var code packet.ReasonCode
		var text string
		if c.link != nil {
			code = c.subscribeLink(b, p, f)
		} else {
			b.reply.routeVersion = 0
			code = c.subscribe(b, f, p.SubscriptionID, &x.at)
			x.know = max(x.know, b.reply.routeVersion)
			if code == packet.ServerBusy { // the other nodes cannot confirm the route
				if c.version != packet.V5 { // a 3.x client would read its only failure code as a denial, and not retry
					b.e.sessions.indexSubs(s)
					return c.endUnconfirmed(b)
				}
				b.counts[SubscriptionsRefused]++
				code, x.at.reason = packet.ImplementationSpecificError, subackRefusal
			}
			// The code is meaningless: an ACL source has yet to be asked, or has failed.
			if q := b.unknown; q != nil {
				if !q.HasFailed {
					return c.postponeSubscribe(b, *p, x)
				}
				b.unknown = nil
				if c.version != packet.V5 { // a 3.x client would read its only failure code as a denial, and not retry
					b.counts[SubscribeError]++
					b.e.sessions.indexSubs(s)
					return c.endUnknown(b, q)
				}
				b.countUnknown(q, "subscription rejected")
				code, text = unknownCode, unknownText
			}
			if x.at.awaitsCuts {
				return c.subscribeAfterCuts(b, *p, x)
			}
			if !code.Failed() && x.at.replay.isPending() {
				return c.postponeReplay(b, *p, x)
			}
			if text == "" && x.at.reason != "" {
				text = x.at.reason
				if c.problemInfo { // [MQTT-3.1.2-29]
					ack.Reason = cmp.Or(ack.Reason, text)
				}
			}
			text = cmp.Or(text, x.at.advice)
			if x.at.isSuspended && !code.Failed() {
				x.denied = true
				c.fireEvent(ClientEvent{Kind: SubscribeRefused, Code: packet.NotAuthorized, Topic: f.Filter, Text: suspensionText, IsGranted: true})
			}
			x.at = subscribeProgress{}
		}
		if code.Failed() {
			x.failed = true
			c.fireEvent(ClientEvent{Kind: SubscribeRefused, Code: code, Topic: f.Filter, Text: text})
		}
		x.denied = x.denied || code == packet.NotAuthorized
		if c.version == packet.V31 && code.Failed() { // MQTT 3.1 has no failure code
			code = packet.ReasonCode(f.QoS)
		}
		ack.Codes = append(ack.Codes, code) // [MQTT-3.9.3-1]
	}
	if x.failed {
		b.counts[SubscribeError]++
	}
	if x.denied {
		b.counts[SubscribeAuthError]++
	}
	b.e.sessions.indexSubs(s)
	c.session.trimAnswers(c)
	if x.denied && c.link == nil && c.zone.load().DenyActionCoversSubscribe && c.disconnectsOnDenial(b.e) {
		c.end(b, ending{reason: ReasonNotAllowed, code: packet.NotAuthorized})
		return Stop
	}
	answer := ack.Append(nil, c.version)
	if c.tooLarge(answer) { // [MQTT-3.9.2-1]
		ack.Reason = ""
		answer = ack.Append(nil, c.version)
	}
	if c.tooLarge(answer) {
		return c.fail(b, packet.PacketTooLarge)
	}
	// A SUBACK promises later messages, so it waits for the store and for the routes on the other nodes.
	w := wait{at: b.reply.staged, know: x.know, isVolatile: s.hasVolatileRoutes(), kind: packet.TypeSuback}
	if b.e.links.isUnconfirmed(&w) {
		b.counts[SubscriptionsUnconfirmed]++
	}
	c.mu.Lock()
	c.queueWait(b, w, answer) // [MQTT-3.8.4-1]
	waits := c.wait != nil
	c.mu.Unlock()
	if c.link != nil {
		c.sendNotice(b, p, x.failed, waits)
	}
	b.counts[PacketsSuback]++
	c.traceOut(b, packet.TypeSuback, p.PacketID, ack.Codes[0])
	if !waits { // otherwise releaseCommitted does this, because retained messages follow the SUBACK
		s.pump(b, c)
		s.feed(b)
	}
	return ReadOn
}

// checkFilter checks a subscription against the zone's limits. filter is sent without its share group or the start of its replay.
func (z *Zone) checkFilter(sent, filter string, shared bool) packet.ReasonCode {
	switch rest, local := topic.CutLocal(filter); {
	case !z.nameFits(filter), z.RejectExclusive && strings.HasPrefix(sent, "$exclusive/"), local && !topic.ValidFilter(rest):
		return packet.TopicFilterInvalid
	case z.RejectsCharacters(sent):
		return packet.TopicFilterInvalid
	case !z.WildcardSubscription && topic.HasWildcard(filter):
		return packet.WildcardSubsNotSupported
	case !z.SharedSubscription && shared:
		return packet.SharedSubsNotSupported
	}
	return packet.Success
}

// subscribe handles one filter of a SUBSCRIBE and returns its reason code. at records how far the hooks have run. If
// b.unknown is set afterwards, the authorization is still unknown and the code is meaningless. So is a success while at.replay is pending
// or at.awaitsCuts is set.
//
// After a wait, it is called again for the same filter. The checks are then repeated, but the hooks that have run are not. The
// subscription is added only after the last possible wait.
func (c *Conn) subscribe(b *Batch, f packet.Subscription, id uint32, at *subscribeProgress) packet.ReasonCode {
	z := c.zone.load()
	group, filter, shared, ok := topic.ParseShare(f.Filter)
	replay, filter, err := cutReplay(filter, shared)
	if err != nil {
		at.reason = err.Error()
		return packet.TopicFilterInvalid
	}
	at.replay = cmp.Or(at.replay, replay) // the request of an earlier call may have its position by now
	if !ok {
		return packet.TopicFilterInvalid
	}
	if code := z.checkFilter(f.Filter, filter, shared); code.Failed() {
		if z.RejectsCharacters(f.Filter) {
			at.reason = unportableFilterText
			c.reportRejectedText(b, c.zone.Load(), c.session.clientID, "subscription", f.Filter)
		}
		return code
	}
	x := Subscription{Filter: filter, Share: group, QoS: min(f.QoS, z.MaxQoS), // [MQTT-3.2.2-10]
		NoLocal: f.NoLocal, RetainAsPublished: f.RetainAsPublished, RetainHandling: f.RetainHandling, ID: id}
	if c.version != packet.V5 && c.bridge { // MQTT 3.x cannot ask for the options that a bridge needs
		x.RetainAsPublished, x.NoLocal = true, !shared
	}
	if shared && f.NoLocal { // [MQTT-3.8.3-4]
		return packet.UnspecifiedError
	}
	if c.mountpoint != "" {
		if len(c.mountpoint)+len(f.Filter) > packet.MaxString {
			return packet.TopicFilterInvalid
		}
		x.Filter = topic.MountFilter(c.mountpoint, filter)
		if !topic.ValidFilter(x.Filter) {
			return packet.TopicFilterInvalid
		}
	}
	bare, _ := topic.CutLocal(x.Filter)
	revision := b.e.revocation.revision.Load() // before the rules are checked; it is compared at the end
	name := func() string {
		if replay != nil {
			return replay.prefix + x.Name()
		}
		return x.Name()
	}
	refuse := func(denied string) packet.ReasonCode {
		if b.unknown == nil {
			c.recheckRefused(b, name())
		}
		c.logDeniedFilter(b, "subscription refused by the access rules", denied, f.QoS)
		return packet.NotAuthorized
	}
	denied := "" // the filter that the rules deny
	parts, ok := c.allowedFilter(b, bare, f.QoS)
	if !ok {
		if replay != nil && b.unknown == nil {
			at.reason = "the access rules deny the filter"
		}
		if b.unknown == nil && topic.HasWildcard(bare) && c.needsWideFilters(bare, f.QoS) {
			at.advice = "not authorized: " + WideFiltersHint
		}
		denied = bare
	}
	for _, implied := range b.e.impliedFilters(bare) { // a part is granted only together with its originals
		if denied == "" && parts == "" && !c.allowed(b, ActionSubscribe, implied, permission.OptionsOf(f.QoS, false)) {
			denied = implied
		}
	}
	// A suspended replay would hold a position, from which a later right would deliver what is denied now.
	if at.isSuspended = denied != ""; at.isSuspended && (!z.ACLSuspendFilters || replay != nil || b.unknown != nil) {
		return refuse(denied)
	}
	if hooks := b.e.hooks.Load(); len(hooks.subscribe) > 0 {
		info := c.describe()
		before := x.Filter
		next := 0
		if at.hooks == hooks { // if the hooks have changed during the wait, all of them run again
			next, x = at.next, at.sub
		}
		for ; next < len(hooks.subscribe); next++ {
			if code := hooks.subscribe[next](&info, &x); code.Failed() {
				if code == packet.NotAuthorized && c.aclLookupPending(b) {
					at.hooks, at.next, at.sub = hooks, next, x
				}
				return subackCode(code)
			}
		}
		// The hooks may have changed the subscription.
		if !x.QoS.Valid() || x.Filter != before && !topic.ValidFilter(x.Filter) {
			return packet.TopicFilterInvalid
		}
		if !isMounted(c.mountpoint, x.Filter) {
			at.reason = "a plugin has moved the filter out of the client's mountpoint"
			return packet.NotAuthorized
		}
		at.hooks, at.next, at.sub = hooks, next, x
		changed, _ := topic.CutLocal(x.Filter)
		if at.isSuspended && changed != bare { // later checks would judge another filter than the denied one
			return refuse(denied)
		}
		// The parts were granted for the original filter, and do not apply to another one.
		if parts != "" && changed != bare {
			if parts, ok = c.allowedFilter(b, changed, f.QoS); !ok {
				return refuse(changed)
			}
		}
	}
	if replay != nil {
		var code packet.ReasonCode
		code, at.reason = c.admitReplay(b, at.replay, &x, &parts)
		if code.Failed() || at.replay.isPending() {
			return code
		}
	} else if c.session.mustAwaitCutsFor(x) {
		at.awaitsCuts = true
		return packet.Success
	}
	u := newSub(c.session, x)
	u.storeParts(parts)
	if at.isSuspended {
		u.suspended.Store(true)
		c.recheckRefused(b, u.name)
		c.logDeniedFilter(b, "subscription granted, but suspended: the access rules deny it", denied, f.QoS)
	} else if topic.IsSys(bare) {
		b.e.sys.refresh(b.e)
	}
	if _, code := u.s.subscribe(b, c, u, at.replay); code.Failed() {
		return code
	}
	if (parts != "" || at.isSuspended) && b.e.hasSources() {
		c.session.scheduleCheck(laneRefresh) // it starts the polls
	}
	if b.e.revocation.revision.Load() != revision { // RecheckSubscriptions may have missed the new subscription
		c.session.markOutdated(byRules)
		c.session.scheduleCheck(laneUrgent)
	}
	if at.isSuspended { // an active subscription with this name has not been replaced
		x.QoS = min(x.QoS, cmp.Or(c.session.findSub(u.name), u).QoS)
	}
	return packet.ReasonCode(x.QoS) // [MQTT-3.8.4-7]
}

// subackCode maps code to a reason code that is valid in a SUBACK [MQTT-3.9.3-2].
func subackCode(code packet.ReasonCode) packet.ReasonCode {
	switch code {
	case packet.UnspecifiedError, packet.ImplementationSpecificError, packet.NotAuthorized, packet.TopicFilterInvalid,
		packet.PacketIdentifierInUse, packet.QuotaExceeded, packet.SharedSubsNotSupported,
		packet.SubscriptionIDsNotSupported, packet.WildcardSubsNotSupported:
		return code
	}
	return packet.UnspecifiedError
}

// unsubackCode is subackCode for UNSUBACK [MQTT-3.11.3-2].
func unsubackCode(code packet.ReasonCode) packet.ReasonCode {
	switch code {
	case packet.UnspecifiedError, packet.ImplementationSpecificError, packet.NotAuthorized, packet.TopicFilterInvalid, packet.PacketIdentifierInUse:
		return code
	}
	return packet.UnspecifiedError
}

// addSub adds the subscription x to s, replacing one with the same name [MQTT-3.8.4-3], and prepares the delivery of
// retained messages. It sets b.reply.routeVersion. The caller must call indexSubs and feed afterwards. ServerBusy means that the other nodes do
// not acknowledge new routes.
func (e *Engine) addSub(b *Batch, s *Session, x Subscription) (existed bool, code packet.ReasonCode) {
	return newSub(s, x).s.subscribe(b, nil, newSub(s, x), nil)
}

// subscribe is Engine.addSub for the new subscription u, on behalf of the connection c, which may be nil. It fails if another user has taken
// the session over. replay is set for a replay subscription.
//
// s.subMu is held from the first check until the router, the session and the store have u, so no other change sees a part of that.
// The hooks run afterward, unless u is suspended.
func (s *Session) subscribe(b *Batch, c *Conn, u *sub, replay *replayRequest) (existed bool, code packet.ReasonCode) {
	e, x := s.e, u.Subscription
	if replay == nil && s.isGroupMember() {
		granted, _ := e.sessions.subjectOf(s).findGroupGrants(u)
		u.storeGroupGrants(granted)
	}
	s.subMu.Lock()
	// A replaced connection may still have input. Its SUBSCRIBE counts only while the session belongs to the same user.
	if s.subState.has(subsClosed) || s.isStub() || (c != nil && s.conn.Load() != c && s.names().Username != c.username) {
		s.subMu.Unlock()
		return false, packet.UnspecifiedError
	}
	old := s.subs.get(u.name)
	existed = old != nil
	isRepeated, isSuspended := existed && old.Subscription == x, u.isSuspended()
	// Only a reconcile may suspend an active subscription, because its queued messages depend on that.
	if s.kind == kindLink && isRepeated || isSuspended && existed && !old.isSuspended() {
		s.subMu.Unlock()
		return true, packet.Success
	}
	if s.isPersistent() && e.cannotStore(s.kind == kindLink) && !isRepeated { // a client can repeat its subscriptions while the store is full
		s.subMu.Unlock()
		return false, packet.QuotaExceeded
	}
	if !existed && s.kind.has(isClient) {
		if replay == nil && e.links.refusesRoute(u) {
			s.subMu.Unlock()
			return false, packet.ServerBusy
		}
		z := s.policy()
		exceedsZone := z.MaxSubscriptions > 0 && s.subCount() >= z.MaxSubscriptions
		// The tenant's quota comes last, because reserveSubscription counts the subscription.
		if exceedsZone || e.hasMaxSubscriptions() || s.lacksRoomToSubscribe() || !e.sessions.reserveSubscription(b, s) {
			s.subMu.Unlock()
			return false, packet.QuotaExceeded
		}
	}
	if replay != nil && !s.attachReader(u, old, replay.position) {
		s.subMu.Unlock()
		return false, packet.UnspecifiedError
	}
	// [MQTT-3.3.1-9] [MQTT-3.3.1-10] [MQTT-3.3.1-11]
	isNew := !existed || old.isSuspended()
	wantsRetained := x.RetainHandling == packet.RetainSend || x.RetainHandling == packet.RetainSendIfNew && isNew
	feeds := s.kind.has(getsRetained) && replay == nil && x.Share == "" && wantsRetained && !isSuspended
	u.fedHere = feeds || (existed && old.fedHere)
	if feeds { // see feedAhead
		s.mu.Lock()
		s.setDetour(detourFeed, true)
		s.mu.Unlock()
	}
	if existed && old.parts() != u.parts() {
		s.subState.set(subsCoverQueue, false)
	}
	// The grant precedes the route, so that the first message finds the permissions.
	if !isSuspended {
		s.addGrant(u)
	}
	e.router.insert(u, old) // [MQTT-3.8.4-4]
	s.subs.put(u)
	s.noteStanding(u)
	s.subState.set(subsChanged, true)
	b.reply.routeVersion = e.links.require(u, existed)
	b.noteMember(u)
	feeds = feeds && e.retainer.mayHave(x.Filter)
	// Messages that are retained from now on reach u through routing.
	owed := feeds && s.isPersistent() && e.retainer.owes(u, s.policy())
	s.mu.Lock()
	if old != nil && old.feed != nil { // the retained messages that old has yet to get pass to u
		u.feed, old.feed.u = old.feed, u
	}
	if feeds {
		s.startFeed(u, owed)
	}
	s.setDetour(detourFeed, !s.feeds.Empty())
	if replay != nil {
		u.reader.unpause()
	}
	s.forgetBusy(old)
	s.putSub(b, u, old)
	s.mu.Unlock()
	if !existed {
		e.gaugeSub(u, 1)
		e.gaugeRoutes()
	}
	s.subMu.Unlock()
	if !s.kind.has(isClient) || isSuspended {
		return existed, packet.Success
	}

	for _, h := range e.hooks.Load().subscribed {
		h(s.names(), x, existed)
	}
	return existed, packet.Success
}

// hasMaxSubscriptions reports whether the node has reached Settings.MaxSubscriptions.
func (e *Engine) hasMaxSubscriptions() bool {
	limit := e.settings.Load().MaxSubscriptions
	return limit > 0 && e.gauges.subscriptions.count.Load() >= int64(limit)
}

// indexSubs updates the subscription count of s in the session table.
func (r *sessionTable) indexSubs(s *Session) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if cur, _ := r.tree.Get(s.clientID); cur == s {
		r.tree.SetWeights(s.clientID, s.weights())
	}
}

// gaugeRoutes updates the gauges of filters and routes.
func (e *Engine) gaugeRoutes() {
	e.gauges.topics.set(e.router.topics())
	e.gauges.routes.set(e.router.rowCount())
}

func newSub(s *Session, x Subscription) *sub {
	u := &sub{Subscription: x, name: x.Name(), s: s}
	if x.ID != 0 {
		u.ids = &[]uint32{x.ID}
	}
	return u
}

// insertSub adds a stored subscription that replaces no other to all tables. s.subMu is held.
func (s *Session) insertSub(u *sub) {
	s.restoreGrant(u)
	s.e.router.insert(u, nil)
	s.subs.put(u)
	s.noteStanding(u)
	s.e.gaugeSub(u, 1)
}

// dropSub removes the subscription u of s from all tables. s.subMu is held.
func (s *Session) dropSub(u *sub) {
	e := s.e
	if u.reader != nil {
		u.reader.ended.Store(true)
	}
	e.router.remove(u)
	s.subs.remove(u.name)
	s.endGrant(u)
	e.gaugeSub(u, -1)
	e.gaugeRoutes()
}

// gaugeSub updates the gauges after u was added (d = 1) or removed (d = -1). s.subMu is held.
func (e *Engine) gaugeSub(u *sub, d int64) {
	if k := u.s.link; k != nil {
		k.routes.sum.Change(u.name, d > 0)
		return
	}
	if !u.s.kind.has(isClient) {
		return
	}
	if u.reader != nil {
		e.streams.countReader(u.reader, d)
	}
	e.gauges.subscriptions.add(d)
	if u.Share != "" {
		e.gauges.shared.add(d)
	}
}

// cutSub removes the named subscription and reports whether it existed. The caller must call indexSubs afterwards.
func (s *Session) cutSub(b *Batch, name string) bool {
	s.subMu.Lock()
	u := s.subs.get(name) // compared byte by byte [MQTT-3.10.4-1]
	if u == nil {
		s.subMu.Unlock()
		return false
	}
	s.dropBacklogOf(b, u)
	s.dropSub(u)
	s.trimPermissions()
	s.subState.set(subsChanged, true)
	s.subMu.Unlock()
	s.endSub(b, u)
	if !s.kind.has(isClient) {
		return true
	}
	for _, h := range s.e.hooks.Load().unsubscribed {
		h(s.names(), u.Subscription)
	}
	return true
}

// endSub removes a dropped subscription from the store and ends its feed of retained messages.
func (s *Session) endSub(b *Batch, u *sub) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if d := s.persisted.Load(); s.isPersistent() && !s.dead {
		d.last = b.stage(b.e.durable.store.EndSubscription(d.number, u.name))
		d.subs -= u.stored()
		b.e.durable.live.Add(-u.stored())
	}
	if u.feed != nil {
		s.endFeed(u)
	}
	if u.reader != nil {
		s.endReader(u.reader)
	}
	s.forgetBusy(u)
	b.noteMember(u)
}

// noteSuspension stores that u has been suspended, reactivated or made provisional, and ends its feed or continues its replay.
func (s *Session) noteSuspension(b *Batch, u *sub, provisional bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	u.provisional = provisional
	if u.feed != nil {
		s.endFeed(u)
	}
	if u.reader != nil {
		u.reader.unpause()
	}
	s.putSub(b, u, u)
}

// noteParts stores the changed parts or group grants of u. before is the stored size that u had.
func (s *Session) noteParts(b *Batch, u *sub, before int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if d := s.persisted.Load(); s.isPersistent() && !s.dead {
		d.subs += u.stored() - before
		s.e.durable.live.Add(u.stored() - before)
	}
	s.putSub(b, u, u)
}

// endAssignments makes the subscriptions from an API those of the client, because they were meant for another user. s.subMu is held.
func (s *Session) endAssignments(b *Batch) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, u := range s.subs.all() {
		if u.assigned {
			u.assigned = false
			s.putSub(b, u, u)
		}
	}
}

// handleUnsubscribe handles UNSUBSCRIBE. Deliveries in progress are completed [MQTT-3.10.4-3].
func (c *Conn) handleUnsubscribe(b *Batch, flags byte, body []byte) Next {
	b.counts[PacketsUnsubscribe]++
	var p packet.Unsubscribe
	if err := p.Decode(c.version, flags, body); err != nil {
		b.counts[UnsubscribeError]++
		return c.fail(b, err)
	}
	c.traceUnsubscribe(b, &p)
	if c.session.mustAwaitCutsToRemove(p.Filters) {
		later := p // copy, so that p does not escape to the heap
		return c.changeAfterCuts(b, func(b *Batch) Next { return c.unsubscribeAll(b, &later) })
	}
	if len(p.Filters) > manyFilters && c.link == nil {
		many := p
		return c.offload(func(b *Batch) Next { return c.unsubscribeAll(b, &many) })
	}
	return c.unsubscribeAll(b, &p)
}

// unsubscribeAll handles the filters of an UNSUBSCRIBE and sends the UNSUBACK.
func (c *Conn) unsubscribeAll(b *Batch, p *packet.Unsubscribe) Next {
	ack := packet.Unsuback{PacketID: p.PacketID} // [MQTT-3.10.4-5]
	failed := false
	for _, filter := range p.Filters { // [MQTT-3.10.4-6]
		var code packet.ReasonCode
		if c.link != nil {
			code = c.unsubscribeLink(b, filter)
		} else {
			code = c.unsubscribe(b, filter)
		}
		failed = failed || code.Failed()
		ack.Codes = append(ack.Codes, code) // [MQTT-3.11.3-1]
	}
	if failed {
		b.counts[UnsubscribeError]++
	}
	b.e.sessions.indexSubs(c.session)
	answer := ack.Append(nil, c.version)
	if c.tooLarge(answer) {
		return c.fail(b, packet.PacketTooLarge)
	}
	c.sendAt(b, b.reply.staged, answer) // [MQTT-3.10.4-4]
	b.counts[PacketsUnsuback]++
	c.traceOut(b, packet.TypeUnsuback, p.PacketID, ack.Codes[0])
	return ReadOn
}

func (c *Conn) unsubscribe(b *Batch, name string) packet.ReasonCode {
	group, filter, _, ok := topic.ParseShare(name)
	if !ok {
		return packet.TopicFilterInvalid
	}
	prefix := "" // of a replay subscription
	if replay, plain, _ := cutReplay(filter, group != ""); replay != nil {
		prefix, filter = replay.prefix, plain
	}
	x := Subscription{Filter: topic.MountFilter(c.mountpoint, filter), Share: group}
	if hooks := b.e.hooks.Load().unsubscribe; len(hooks) > 0 {
		info := c.describe()
		for _, g := range hooks {
			if code := g(&info, &x); code.Failed() {
				return unsubackCode(code)
			}
		}
	}
	if !c.session.cutSub(b, prefix+x.Name()) {
		return packet.NoSubscriptionExisted
	}
	return packet.Success
}

// dropSubs removes all subscriptions of the dead session s and prevents new ones. If there are many, they are removed
// in the background, and receive nothing in the meantime.
func (s *Session) dropSubs() {
	s.subMu.Lock()
	s.subState.set(subsClosed, true)
	subs := s.subs.all()
	s.subMu.Unlock()
	if s.kind == kindLink {
		s.dropRoutes()
	}
	drop := func() {
		for len(subs) > 0 {
			some := subs[:min(len(subs), manyFilters)]
			subs = subs[len(some):]
			s.subMu.Lock()
			for _, u := range some {
				if s.subs.get(u.name) == u { // otherwise it was removed in the meantime
					s.dropSub(u)
				}
			}
			s.subMu.Unlock()
		}
	}
	if len(subs) <= manyFilters || !s.e.workers.start(drop) {
		drop()
	}
}

// groupNamed returns the share group of the named subscription of s, or nil.
func (s *Session) groupNamed(name string) *shareGroup {
	s.subMu.Lock()
	defer s.subMu.Unlock()
	if u := s.subs.get(name); u != nil {
		return u.group
	}
	return nil
}

// subackRefusal explains the refusal of a subscription to its client.
const subackRefusal = "another node of the cluster does not acknowledge new subscriptions"

// subCount returns the number of subscriptions. It needs no lock.
func (s *Session) subCount() int { return int(s.subs.len.Load()) }

// listSubs returns the subscriptions, sorted by name.
func (s *Session) listSubs() []*sub {
	s.subMu.Lock()
	defer s.subMu.Unlock()
	return s.subs.all()
}

// findSub returns the named subscription, or nil.
func (s *Session) findSub(name string) *sub {
	s.subMu.Lock()
	defer s.subMu.Unlock()
	return s.subs.get(name)
}

// appendSubsAfter appends up to n subscriptions whose names follow name.
func (s *Session) appendSubsAfter(subs []*sub, name string, n int) []*sub {
	s.subMu.Lock()
	defer s.subMu.Unlock()
	return s.subs.after(name, n, subs)
}

// eachActiveSub yields the subscriptions that are not suspended. They cannot change during the loop.
func (s *Session) eachActiveSub(yield func(*sub) bool) {
	s.subMu.Lock()
	defer s.subMu.Unlock()
	slices.Values(s.activeSubs())(yield)
}

// closeSubs prevents new subscriptions, and removes those for which drops returns true.
func (s *Session) closeSubs(drops func(*sub) bool) {
	s.subMu.Lock()
	defer s.subMu.Unlock()
	s.subState.set(subsClosed, true)
	for _, u := range s.subs.all() {
		if drops(u) {
			s.dropSub(u)
		}
	}
}
