package engine

import (
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/permission"
	"github.com/lacewing-mqtt/lacewing/engine/internal/queue"
)

// A share group has no queue of its own. Its backlog waits in the queues of its members, called holders, where it is
// limited, persisted and moved like any other delivery. This file passes that backlog to the members that can send it.
//
// With the strategies random, round_robin and local, a group keeps this invariant on each node:
//
//	While a holder has an unsent message of the group, no connected member has room.
//
// A member without room is marked busy, and its session reports when it has room again. The member then takes messages
// from the front of the oldest holder. A new message joins the newest holder, so the backlog stays one FIFO queue, and
// each member gets its messages in order. Nodes tell each other when all their members are busy. A node with a backlog
// passes half of it at a time to a node that is not.
//
// While the group has a persistent member, only such members become holders, unless their queues are full. The strategies that keep
// an order have another invariant; see share_order.go.
//
// The invariants hold because every delivery and every pass happens under the group's mu. A pass also holds the locks
// of both sessions, so that a move, a backup or a compaction finds the message in exactly one of them.

// groupBacklog is the part of a share group that shareGroup.mu guards.
type groupBacklog struct {
	holders      []*sub         // members whose queues may have unsent messages of the group, oldest first
	owners       *keyOwners     // the members of a group that keeps an order
	sort         groupSort      // the progress of its backlog toward those members
	chosen       *sub           // the member that got the last message of a sticky group; nil after a change of the members
	ration       int            // how many messages the next pass may give to a node without a persistent member
	rationedAt   int64          // when such a node last got some
	passAt       int64          // see mayPassToNode
	applied      SharedStrategy // the strategy at the last balance
	generation   uint64         // the router's generation before the members were last read; see Session.blocksRevoked
	seen         uint32         // shareGroup.changes at the last balance
	holderOnline bool           // the newest holder was connected when it was last checked
	allBusy      bool           // a search found no ready member, and nothing has changed since
	onDisk       bool           // the backlog continues in pages, so new messages must join it even if a member has room
	hasIdle      bool           // a member with room has found no message in that backlog that it can take
	gotDeclined  bool           // another node has declined a message since the last pass to a node
	watched      bool           // the group is in shares.watched

	persistentHere      bool // a local member is persistent
	persistentElsewhere bool // none is, but another node has one
	persistentAnywhere  bool // either of those, or a node that is down had one; see share_temporary.go
}

// An offer is a delivery of a share group that the member may decline.
type offer struct {
	to     *sub
	need   need
	passed bool // the message comes from a member that has left, so it does not count as having arrived while offline
}

// need is what a member must have to accept an offer.
type need uint8

const (
	needSession need = iota // only a session; a full queue drops a message
	needRoom                // it can send the message now
	needSpace               // its queue is not full
	needNothing             // the message was within the limit of another queue, so this one may exceed its limit
)

// maxSpaceSearch is the number of members that are asked for space in their queues before a message is dropped.
const maxSpaceSearch = 64

// maxPassToNode limits the messages that one balance passes to another node.
const maxPassToNode = 8192

// maxBacklogSearch limits the product of a session's shared subscriptions and its queued messages in memory, because each group
// searches the queue. Beyond it, the session keeps its messages until it ends.
const maxBacklogSearch = 1 << 26

// hasUnsent reports whether the session of the member u has a message of its group that another member could take. s.mu is held.
func (s *Session) hasUnsent(u *sub) bool {
	return s.hasUnsentInMemory(u.group) || s.queue.Paged().Pages > 0 && s.queue.HasBehindHead(u.group.handle(), u.name)
}

func (s *Session) hasUnsentInMemory(g *shareGroup) bool {
	return int64(s.shared.Load())*int64(s.queue.InMemory()) <= maxBacklogSearch && s.queue.FirstOf(g.handle()) != nil
}

// hasPagesOf reports whether the backlog of the holder h continues in pages or behind them, and whether those can be read.
func (s *Session) hasPagesOf(h *sub) (paged, readable bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.queue.Paged().Pages == 0 || !s.queue.HasBehindHead(h.group.handle(), h.name) {
		return false, false
	}
	s.readAhead()
	return true, s.pages.failingAt == 0 || s.queue.FirstOf(h.group.handle()) != nil
}

// takeBacklog visits the unsent messages that x looks for, in order, and reports whether none is left. If they continue in pages,
// it has those read, and the group is balanced again afterward. The group's mu and s.mu are held.
func (s *Session) takeBacklog(x backlogSearch, visit func(*slot) queue.Verdict) (complete bool) {
	for s.queue.TakeOf(x.group.handle(), visit) {
		if s.queue.Paged().Pages == 0 {
			return true
		}
		found, blocked, room := 0, false, s.e.pager.loadLimit()
		for l := range s.queue.Lanes {
			n, next := l.Lift(x.group.handle(), x.mayBeIn, func(p *slot) bool {
				wanted := room > 0 && x.wantsDelivery(p)
				if wanted {
					room -= int64(p.Msg.Size() + queue.DeliveryOverhead)
				}
				return wanted
			})
			found, blocked = found+n, blocked || next != nil
		}
		if found > 0 {
			continue
		}
		if blocked {
			s.requestSearch(x)
		}
		return !blocked
	}
	s.readAhead()
	return false
}

// requestSearch has the next pages that x needs read. Loading the first pages is preferred, because it rewrites none. The group's mu
// and s.mu are held.
func (s *Session) requestSearch(x backlogSearch) {
	s.e.shares.watch(s.e, x.group) // a load notifies only the groups that the session is still a member of
	s.readAhead()
	if !s.pages.loading && s.e.time() >= s.pages.searchAt {
		s.pages.search = &x
		s.requestPage()
	}
}

// An unfitDelivery has left s, and waits for the end of the round to be given to another member.
type unfitDelivery struct {
	s      *Session
	sl     slot
	reason string // why it ends if no member takes it
	// hiddenBy is the result of Session.newlyHiding for its topic.
	hiddenBy *permission.Permissions
}

// setAsideIfTooLarge removes the first delivery of the queue, whose message is that of k, if it exceeds the Maximum Packet Size of c
// and may change its member. s.mu is held.
func (s *Session) setAsideIfTooLarge(b *Batch, c *Conn, k *fanout) bool {
	p := s.queue.Front()
	if s.kind == kindLink || p.QoS == 0 || !p.Matches(p.Group) || !c.findsTooLarge(b, k, p) {
		return false
	}
	b.unfit = append(b.unfit, unfitDelivery{s: s, sl: s.queue.Pop(), reason: DropTooLarge})
	return true
}

// findsTooLarge reports whether the delivery p, whose message is that of k, exceeds the Maximum Packet Size of c.
func (c *Conn) findsTooLarge(b *Batch, k *fanout, p *slot) bool {
	return c.foresee(b, k, &delivery{ids: p.IDs}, p.QoS, len(k.m.Payload)) == FateTooLarge
}

// awaitsSort reports whether the queued delivery p of a share group may belong to another member. s.mu is held.
func (s *Session) awaitsSort(p *slot) bool {
	return s.pages != nil && p.Flags&queue.Kept == 0 && slices.Contains(s.pages.sorting, groupOf(p)) && p.Matches(p.Group)
}

// markSorting records whether g is sorting the queue of s. s.mu is held.
func (s *Session) markSorting(g *shareGroup, on bool) {
	if x := s.pages; x != nil {
		x.sorting = slices.DeleteFunc(x.sorting, func(other *shareGroup) bool { return other == g })
		if on {
			x.sorting = append(x.sorting, g)
		}
	}
}

// markSorting records that a sort of g begins, or that none is running. It then continues the deliveries that have waited.
func (q sessionEdit) markSorting(g *shareGroup, on bool) {
	s := q.session
	s.markSorting(g, on)
	if !on {
		s.afterPass(q.b)
		return
	}
	for p := range s.queue.All() {
		if p.Group == g.handle() {
			p.Flags &^= queue.Kept
		}
	}
}

// isStale reports whether g needs a balance before its next delivery. The newest holder's disconnect counts at once,
// because other members would otherwise get newer messages until it is reported. g.mu is held.
func (g *shareGroup) isStale() bool {
	n := len(g.holders)
	return g.seen != g.changes.Load() || g.applied == "" || n > 0 && g.holderOnline && !g.holders[n-1].s.isAttended()
}

// hasRoom reports whether s could send another message now. Persisted QoS 2 deliveries wait in the queue for their
// commit, so they count toward the window. s.mu is held.
func (s *Session) hasRoom(z *Zone) bool {
	c := s.conn.Load()
	if c == nil || s.unsent > 0 || s.queue.Len()+s.window.Live() >= s.openMax(c, z) {
		return false
	}
	if s.holdsBack() || s.permissions.Load().IsWaiting() {
		return false
	}
	if s.queue.Paged().Pages > 0 {
		return false
	}
	return s.queue.Len() == 0 || s.queue.Front().Seq != 0 && s.queue.Front().QoS == 2
}

// declines reports whether s lacks what the offer of sl needs. s.mu and the group's mu are held.
func (s *Session) declines(o offer, sl *slot, z *Zone) bool {
	if o.need == needSession || o.need == needNothing || s.kind == kindLink || s.hasRoom(z) {
		return false
	}
	return s.markBusy(o) || s.isFull(&s.queue, z, sl.Msg.Size(), sl.QoS)
}

// markBusy records that s has no room for the offer, and reports whether that ends the offer. s.mu and the group's mu
// are held.
func (s *Session) markBusy(o offer) (declined bool) {
	if s.kind == kindLink { // the other node reports on its members
		return false
	}
	if !o.to.busy && (o.need == needRoom || o.need == needSpace) {
		o.to.busy = true
		if s.busyIn == nil {
			s.busyIn = new([]*sub)
		}
		*s.busyIn = append(*s.busyIn, o.to)
		s.noteBlocked()
	}
	return o.need == needRoom
}

// offer offers the message of k to a member, and reports whether it was accepted. The group's mu is held.
func (b *Batch) offer(k *fanout, o offer) bool {
	u := o.to
	if k.crossed && u.s.kind == kindLink {
		b.e.noteHandedOn(k, u.group)
	}
	d := u.delivery()
	k.offer = o
	taken := u.s.deliver(b, k, &d, u.group, "")
	k.offer = offer{}
	return taken
}

// offerToReady delivers the message of k to a member that can send it now, if there is one. A message from another node
// is not sent back for that. g.mu is held.
func (b *Batch) offerToReady(k *fanout, g *shareGroup, f memberFilter) bool {
	f.ready, f.localOnly = true, k.crossed
	// What the members of such a node have no room for would return when they disconnect, so it gets the backlog in rations.
	f.noVolatileNodes = g.persistentHere && k.m.QoS > 0 && len(g.holders) > 0
	prefersLocal := g.applied == SharedLocal && !f.noNodes
	f.noNodes = f.noNodes || prefersLocal
	for !g.allBusy {
		u, _ := g.pick(b, k.m, &f)
		if u == nil && prefersLocal {
			prefersLocal, f.noNodes = false, false
			continue
		}
		if u == nil {
			g.allBusy = !k.crossed && len(f.not) == 0 && !f.narrowed
			return false
		}
		if b.offer(k, offer{to: u, need: needRoom}) {
			return true
		}
		if !u.busy { // its session has ended
			f.not = append(f.not, u.s)
		}
	}
	return false
}

// addToBacklog queues the message of k for a member whose queue is not full, if there is one. It prefers persistent members. g.mu is
// held.
func (b *Batch) addToBacklog(k *fanout, g *shareGroup, f memberFilter) bool {
	f.notFull = true
	if k.m.QoS > 0 && (g.persistentHere || g.persistentElsewhere && !k.crossed) {
		onDisk := f
		onDisk.persistent = true
		if b.queueForMember(k, g, onDisk) {
			return true
		}
	}
	return b.queueForMember(k, g, f)
}

// queueForMember is addToBacklog for the members that f admits.
func (b *Batch) queueForMember(k *fanout, g *shareGroup, f memberFilter) bool {
	for tried := range maxSpaceSearch {
		u, rank := g.choose(b, k, f)
		if h := g.newestHolder(k, &f, rank); h != nil {
			u = h
		} else if tried > 0 && k.crossed && (u == nil || u.s.kind == kindLink) {
			if f.persistent {
				return false
			}
			// The local queues are full. Only a node that has not said so may get the message, or it would circle.
			b.saturate(g)
			f.onlyNodes, f.noStubs, f.ready = true, true, true
			if u, _ = g.pick(b, k.m, &f); u == nil {
				u = g.offlineNode(&f)
			}
		}
		if u == nil {
			return false
		}
		if b.offer(k, offer{to: u, need: needSpace}) {
			b.noteBacklog(g, u)
			return true
		}
		f.not = append(f.not, u.s)
	}
	return false
}

// joinPagedBacklog queues the message of k behind a backlog that continues in pages. g.mu is held.
func (b *Batch) joinPagedBacklog(k *fanout, g *shareGroup, f memberFilter) bool {
	if !g.onDisk {
		return false
	}
	if g.hasIdle { // no acknowledgment will make that member look again
		b.e.shares.watch(b.e, g)
	}
	h := g.newestHolder(k, &f, rankOffline)
	return h != nil && b.offer(k, offer{to: h, need: needSpace})
}

// offlineNode returns a node whose members are all offline and that f admits regardless of readiness, or nil. g.mu is
// held.
func (g *shareGroup) offlineNode(f *memberFilter) *sub {
	g.node.mu.Lock()
	defer g.node.mu.Unlock()
	f.ready = false
	for i := range g.members {
		if u := g.members[i].u; u.offline && f.admits(u) {
			return u
		}
	}
	return nil
}

// saturate tells the other nodes to avoid this one, until tickShares finds room again. g.mu is held.
func (b *Batch) saturate(g *shareGroup) {
	if !g.saturated {
		b.e.router.change(g, func() { g.saturated = true })
	}
	b.e.shares.watch(b.e, g)
}

// announceBacklog tells the other nodes whether a client here holds messages of a group that keeps an order. While no
// member is connected, they send their messages here too, so that a key keeps one queue. g.mu is held.
func (b *Batch) announceBacklog(g *shareGroup) {
	if !b.e.links.on.Load() {
		return
	}
	backlog := g.applied.keepsOrder() && slices.ContainsFunc(g.holders, func(h *sub) bool { return h.s.kind != kindLink })
	if backlog != g.backlog {
		b.e.router.change(g, func() { g.backlog = backlog })
	}
}

// newestHolder returns the holder that the message of k should join, if that is a client with at least the given rank.
// g.mu is held.
func (g *shareGroup) newestHolder(k *fanout, f *memberFilter, rank memberRank) *sub {
	if len(g.holders) == 0 {
		return nil
	}
	g.node.mu.Lock()
	defer g.node.mu.Unlock()
	i := len(g.holders) - 1
	for f.persistent && i > 0 && !g.holders[i].isPersistent() {
		i--
	}
	h := g.holders[i]
	if !g.lists(h) || h.s.kind == kindLink || h.rank() > rank || !f.admits(h) || k.crossed && h.counter() == nil {
		return nil
	}
	return h
}

// noteBacklog records that a message had to be queued for u. g.mu is held.
func (b *Batch) noteBacklog(g *shareGroup, u *sub) {
	connected := u.s.isAttended()
	if connected && !u.busy { // another node, or a member that had room after all
		return
	}
	g.addHolder(u)
	if !b.e.links.on.Load() {
		return
	}
	if u.s.kind != kindLink && (connected || g.allBusy && g.hasConnectedMember()) {
		b.saturate(g)
	}
	b.e.shares.watch(b.e, g)
}

// addHolder makes u the newest holder, unless it is a holder already. g.mu is held, or the engine is being restored.
func (g *shareGroup) addHolder(u *sub) {
	if !u.holds {
		u.holds = true
		g.holders, g.holderOnline = append(g.holders, u), true
	}
}

// renewHolder makes u a holder if its session has unsent messages of g. It takes the place of an earlier subscription of
// that session. g.mu is held.
func (g *shareGroup) renewHolder(u *sub) {
	var holds bool
	u.s.view(func(sessionView) { holds = u.s.hasUnsent(u) })
	if !holds {
		return
	}
	if i := slices.IndexFunc(g.holders, func(h *sub) bool { return h.s == u.s }); i >= 0 && !u.holds {
		g.holders[i].holds, u.holds = false, true
		g.holders[i] = u
	}
	if !u.holds && g.applied.keepsOrder() { // its messages have to be sorted
		g.changes.Add(1)
	}
	g.addHolder(u)
	g.dropHolders(func(h *sub) bool { return h.s == u.s && h != u })
}

// isAwaited reports whether a share group waits for s to have room. s.mu is held.
func (s *Session) isAwaited() bool { return s.busyIn != nil && len(*s.busyIn) > 0 }

// forgetBusy removes a subscription that has ended from s.busyIn. s.mu is held.
func (s *Session) forgetBusy(u *sub) {
	if u != nil && u.group != nil {
		if s.busyIn != nil {
			*s.busyIn = slices.DeleteFunc(*s.busyIn, func(x *sub) bool { return x == u })
		}
	}
}

// noteMember schedules a balance of the group of u, if it has one, after u has joined, left, connected or disconnected.
func (b *Batch) noteMember(u *sub) {
	if u.group != nil {
		b.members = append(b.members, u)
	}
}

// balanceGroups handles b.unfit, b.members and b.ready. No lock of a group or a session is held.
func (b *Batch) balanceGroups() {
	for i := 0; i < len(b.unfit); i++ {
		x := b.unfit[i]
		name, withheld := strings.Clone(x.sl.Msg.Topic), b.counts[MessagesWithheld]
		if x.s.discardDeliveries(b, []slot{x.sl}, x.reason); b.counts[MessagesWithheld] > withheld { // no member has taken it
			b.noteHidden(x.s, x.hiddenBy, name)
		}
	}
	if len(b.unfit) > 0 {
		b.unfit = nil
		b.fireHooks()
	}
	for i := 0; i < len(b.members); i++ {
		b.members[i].group.memberChanged(b, b.members[i])
	}
	for i := 0; i < len(b.ready); i++ {
		b.ready[i].group.memberReady(b, b.ready[i])
	}
	clear(b.members)
	clear(b.ready)
	b.members, b.ready = b.members[:0], b.ready[:0]
}

// memberChanged balances g after its member u has joined, connected or disconnected.
func (g *shareGroup) memberChanged(b *Batch, u *sub) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.renewHolder(u)
	if len(g.holders) > 0 || g.backlog || g.sort.isRunning() { // otherwise the next message does it
		b.balance(g, true)
	}
}

// memberReady balances g after its busy member u has got room.
func (g *shareGroup) memberReady(b *Batch, u *sub) {
	g.mu.Lock()
	defer g.mu.Unlock()
	u.busy, g.allBusy = false, false
	if !g.applied.keepsOrder() || g.sort.isRunning() {
		b.balance(g, false)
	}
}

// watch makes tickShares visit g. g.mu is held.
func (x *shares) watch(e *Engine, g *shareGroup) {
	if g.watched {
		return
	}
	g.watched = true
	x.mu.Lock()
	defer x.mu.Unlock()
	x.watched = append(x.watched, g)
	e.resumeTicks()
}

// takeWatched returns the groups that the next tick visits, and empties that list.
func (x *shares) takeWatched() []*shareGroup {
	x.mu.Lock()
	defer x.mu.Unlock()
	groups := x.watched
	x.watched = nil
	return groups
}

// tickShares does what no event triggers: it passes backlogs to other nodes, repeats postponed balances, and withdraws
// the state saturated. A group's state therefore changes at most twice per tick, however much its load varies.
func (e *Engine) tickShares() {
	groups := e.shares.takeWatched()
	if len(groups) == 0 {
		return
	}
	b := e.borrowBatch()
	defer b.release()
	for _, g := range groups {
		g.tick(b)
	}
}

func (g *shareGroup) tick(b *Batch) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.watched = false
	b.balance(g, true)
	if g.saturated && g.isSaturated() {
		b.e.shares.watch(b.e, g)
	} else if g.saturated {
		b.e.router.change(g, func() { g.saturated = false })
	}
}

// isSaturated reports whether all connected local members are busy, or without any, all local queues are full. g.mu is
// held.
func (g *shareGroup) isSaturated() bool {
	g.node.mu.Lock()
	defer g.node.mu.Unlock()
	f := memberFilter{ready: g.online > 0, localOnly: true, noStubs: true}
	return g.resident > 0 && !g.applied.keepsOrder() && !slices.ContainsFunc(g.members, func(m member) bool {
		return f.admits(m.u) && (f.ready || m.s.hasSpace())
	})
}

// hasSpace reports whether the queue of s is below its limit.
func (s *Session) hasSpace() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return !s.isFull(&s.queue, s.policy(), 0, 1)
}

// balance restores the invariant of g. toNodes allows it to pass a backlog to other nodes. g.mu is held.
//
// The invariant is described at the top of this file, and in share_order.go for a group that keeps an order. A backlog that cannot
// move now stays with its holder.
func (b *Batch) balance(g *shareGroup, toNodes bool) {
	e := b.e
	g.generation, g.onDisk, g.hasIdle = e.router.generation.Load(), false, false
	// The members, their availability or the strategy have changed, or this is the first balance.
	if now := g.changes.Load(); now != g.seen || g.applied == "" {
		g.seen, g.allBusy = now, false
		g.notePersistentMembers(e)
		b.applyMembers(g)
		b.storeTemporaryHolders(g)
	}
	if len(g.holders) == 0 && !g.sort.isRunning() {
		return
	}
	g.holderOnline = false // keeps the deliveries below from starting another balance
	defer func() { g.holderOnline = len(g.holders) > 0 && g.holders[len(g.holders)-1].s.isAttended() }()
	// The messages of an ended session go first, so that no newer one overtakes them. That may add holders.
	for i := 0; i < len(g.holders); i++ {
		if s := g.holders[i].s; !s.isAttended() {
			b.evacuate(g, s)
		}
	}
	servesNoClients := e.guest != nil || e.closing.Load() || e.halted.Load()
	if servesNoClients || !g.hasAvailableMember() {
		return
	}
	// A full store frees space only if its messages are consumed, so they still pass to the members that have room.
	full := e.isStoreFull()
	if store := e.durable.store; store != nil && store.Err() != nil {
		e.shares.watch(e, g)
		if !full {
			return
		}
	}
	if g.applied.keepsOrder() {
		b.continueSort(g, full)
		return
	}
	var served []*Session
	g.dropHolders(func(h *sub) bool {
		if g.onDisk { // an older holder has pages, which the backlog of h must not overtake
			return false
		}
		if b.relieve(g, h) {
			return true
		}
		mayRehouse := !g.onDisk && !full // relieve has updated g.onDisk
		return mayRehouse && b.rehouse(g, h, toNodes) || toNodes && g.passToNode(b, h, &served)
	})
	// The ticks try again while another node could take the rest, and during a backup.
	if len(g.holders) > 0 && (e.links.on.Load() && g.hasNodes() || e.hold.Load() != nil) {
		e.shares.watch(e, g)
	}
}

// isStoreFull reports whether the store works, but has reached its limit.
func (e *Engine) isStoreFull() bool {
	return e.durable.store != nil && errors.Is(e.durable.store.Err(), ErrStoreFull)
}

// hasConnectedMember reports whether a client on this node is connected, and takes messages from other nodes too.
func (g *shareGroup) hasConnectedMember() bool {
	g.node.mu.Lock()
	defer g.node.mu.Unlock()
	return g.online > 0
}

func (g *shareGroup) hasAvailableMember() bool {
	g.node.mu.Lock()
	defer g.node.mu.Unlock()
	return slices.ContainsFunc(g.members, func(m member) bool { return m.u.available() })
}

// hasNodes reports whether other nodes may have members of g.
func (g *shareGroup) hasNodes() bool {
	g.node.mu.Lock()
	defer g.node.mu.Unlock()
	return g.node.far > 0
}

// dropHolders removes the holders for which done returns true. done may add holders. g.mu is held.
func (g *shareGroup) dropHolders(done func(h *sub) bool) {
	for i := 0; i < len(g.holders); {
		if h := g.holders[i]; done(h) {
			h.holds = false
			g.holders = slices.Delete(g.holders, i, i+1)
		} else {
			i++
		}
	}
}

// isDrained reports whether the holder h needs no help with its messages of g. A connected node never does, because it
// takes them at once and balances them itself.
func (s *Session) isDrained(h *sub, g *shareGroup) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return !s.hasUnsent(h) || s.kind == kindLink && s.conn.Load() != nil || !g.applied.keepsOrder() && s.hasRoom(s.policy())
}

// relieve passes as much of the backlog of h to local members as they have room for. It reports whether nothing is left. g.mu is held.
func (b *Batch) relieve(g *shareGroup, h *sub) (drained bool) {
	if h.s.isDrained(h, g) {
		return true
	}
	f := memberFilter{not: []*Session{h.s}, noNodes: true, ready: true}
	for {
		u, _ := g.pick(b, nil, &f)
		if u == nil {
			break
		}
		if h.s.passRun(b, h, offer{to: u, need: needRoom}, queue.MaxOpen) {
			return true
		}
		if !u.busy {
			f.not, g.hasIdle = append(f.not, u.s), true
		}
	}
	_, g.onDisk = h.s.hasPagesOf(h) // members take it from there, which saves writing it again
	return false
}

// rehouse passes the backlog of h to the queues of other local members: to connected ones if h is offline or has left, and with all,
// also to persistent ones if h is not persistent. It reports whether nothing is left. g.mu is held.
func (b *Batch) rehouse(g *shareGroup, h *sub, all bool) (drained bool) {
	persistent, absent := h.s.isPersistent(), !h.s.isAttended() || !g.hasMember(h)
	if !absent && (persistent || !all || !g.persistentHere) {
		return false
	}
	f := memberFilter{not: []*Session{h.s}, noNodes: true, persistent: persistent || g.persistentHere} // what waits must be on disk
	for !drained && len(f.not) <= maxSpaceSearch {
		u, rank := g.pick(b, nil, &f)
		if u == nil || rank != rankAvailable && (persistent || !g.persistentHere) {
			break
		}
		f.not = append(f.not, u.s)
		drained = h.s.passRun(b, h, offer{to: u, need: needSpace}, -1)
		b.noteBacklog(g, u)
	}
	return drained
}

// passToNode passes a part of the backlog of h to a node that has room and is not yet in served. It leaves half if h is
// connected, because the other node may be the slower one. It reports whether nothing is left. g.mu is held.
func (g *shareGroup) passToNode(b *Batch, h *sub, served *[]*Session) (drained bool) {
	u, _ := g.pick(b, nil, &memberFilter{not: *served, onlyNodes: true, ready: true})
	if u == nil || !crosses(h.Filter) || !g.mayPassToNode(b.now) {
		return false
	}
	*served = append(*served, u.s)
	n := h.s.countPassable()
	g.node.mu.Lock()
	rationed := !u.persistent && h.isPersistent()
	g.node.mu.Unlock()
	if rationed {
		n = min(n, g.nextRation(b.now))
	}
	return h.s.passRun(b, h, offer{to: u, need: needRoom}, min(n, maxPassToNode))
}

// countPassable returns how many of its queued messages s would pass to another node.
func (s *Session) countPassable() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	n, c := s.queue.Len(), s.conn.Load()
	if c == nil || n == 0 {
		return n
	}
	// What only waits for its commit stays. Two nodes could otherwise pass it back and forth before either sends it.
	if p := s.queue.Front(); p != nil && p.Seq != 0 && p.QoS == 2 {
		n -= min(n, max(s.openMax(c, s.policy())-s.window.Live(), 0))
	}
	return (n + 1) / 2
}

// A node that has room again within rationPeriod gets twice as many messages, and any other half as many.
const rationPeriod = int64(500 * time.Millisecond)

// nextRation returns how many messages may pass to a node without a persistent member. That is about what its members
// consume in a second. g.mu is held.
func (g *shareGroup) nextRation(now int64) int {
	if now-g.rationedAt < rationPeriod {
		g.ration *= 2
	} else {
		g.ration /= 2
	}
	g.ration, g.rationedAt = min(max(g.ration, 1), maxPassToNode), now
	return g.ration
}

// passRun passes up to n messages from the front of the backlog of h until the member declines, or all of them if n is
// negative. It skips those that the member cannot take, and reports whether nothing is left. The group's mu is held.
func (s *Session) passRun(b *Batch, h *sub, o offer, n int) (drained bool) {
	to, g := o.to.s, h.group
	if s == to {
		return false
	}
	limit := g.sizeLimitOf(o.to)
	// Sessions have no lock order, so never wait for one while holding the other.
	for s.mu.Lock(); !to.mu.TryLock(); s.mu.Lock() {
		s.mu.Unlock()
		to.awaitLock()
	}
	defer s.mu.Unlock()
	defer to.mu.Unlock()
	search := searchUpTo(h, limit).within(to.permissions.Load())
	drained = s.takeBacklog(search, func(p *slot) queue.Verdict {
		switch {
		case n == 0 || b.e.hold.Load() != nil:
			return queue.Stopped
		case !search.wantsDelivery(p):
			return queue.Ignored
		case p.QoS == 0 && to.conn.Load() == nil:
			return queue.Skipped
		case !s.pass(b, p, o):
			return queue.Stopped
		}
		n--
		return queue.Taken
	})
	to.considerGrowth(b.now, s)
	s.afterPass(b)
	return drained && (search.sort == 0 || !s.hasUnsent(h))
}

// sizeLimitOf is sub.sizeLimit for a member of g.
func (g *shareGroup) sizeLimitOf(u *sub) int {
	g.node.mu.Lock()
	defer g.node.mu.Unlock()
	return u.sizeLimit()
}

// redistribute passes the unsent messages of s that x looks for to the members that they belong to, and reports whether none is left.
// offerTo returns the offer for such a member. The group's mu is held.
func (s *Session) redistribute(b *Batch, x backlogSearch, offerTo func(*sub) offer) (sorted bool) {
	g := x.group
	for {
		var locked *Session     // a session that could not be locked
		var declined []*Session // their later messages stay too, to keep their order
		s.mu.Lock()
		throttled := s.queue.Paged().Pages > 0
		sorted = s.dead || s.takeBacklog(x, func(p *slot) queue.Verdict {
			u := x.newOwner(&p.Msg.Message)
			if u == nil {
				p.Flags |= queue.Kept
				return queue.Ignored
			}
			p.Flags &^= queue.Kept
			if slices.Contains(declined, u.s) {
				return queue.Skipped
			}
			if !u.s.mu.TryLock() {
				locked = u.s
				return queue.Stopped
			}
			defer u.s.mu.Unlock()
			o := offerTo(u)
			if o.need == needRoom && u.busy || throttled && u.s.isBehindSort(o) || !s.pass(b, p, o) {
				if o.need != needRoom || !u.busy { // no event will say when it can take more
					b.e.shares.watch(b.e, g)
				}
				declined = append(declined, u.s)
				return queue.Skipped
			}
			if u.s.kind == kindLink || u.s.queue.Len() > 0 {
				g.addHolder(u)
			}
			return queue.Taken
		})
		s.markSorting(g, !sorted)
		s.afterPass(b)
		s.mu.Unlock()
		if locked == nil {
			return sorted
		}
		locked.awaitLock()
	}
}

// minLinkShare is the least size of the queue up to which a sort fills a link with messages from pages.
const minLinkShare = 1 << 20

// isBehindSort reports whether s would need too much memory for the offer of another message from a page. s.mu is held.
func (s *Session) isBehindSort(o offer) bool {
	p := &s.e.pager
	if s.kind == kindLink {
		return s.queue.Bytes()+int64(s.queue.Len())*queue.DeliveryOverhead > max(p.budget.Load()/8, minLinkShare)
	}
	return o.need == needNothing && p.inMemory.Load() > max(p.budget.Load(), minStallMemory) && p.grow(0)
}

// awaitLock returns once s.mu has been free.
func (s *Session) awaitLock() {
	s.mu.Lock()
	defer s.mu.Unlock()
}

// afterPass continues the deliveries of s after some have left its queue. s.mu is held.
func (s *Session) afterPass(b *Batch) {
	s.clearQueueAlarm(b, s.policy())
	if c := s.conn.Load(); c != nil && s.kind != kindLink {
		s.pumpLocked(b, c)
	}
}

// pass offers the queued delivery p of s to another member. If it returns true, the delivery has ended,
// and the caller must remove it from the queue. The group's mu and the locks of both sessions are held.
//
// The new delivery is staged before the end of the old one, so a crash can leave both but never neither. A new QoS 2
// delivery is not sent until both are committed, so the restore can drop one of the two.
func (s *Session) pass(b *Batch, p *slot, o offer) bool {
	u, to := o.to, o.to.s
	if s.dead || to.dead || to.isStub() {
		return false
	}
	if p.Msg.IsExpired(b.now) {
		b.dropped(s, p.Msg, DropExpired)
		s.endDelivery(b, p)
		return true
	}
	k, z, d, before := &b.passed, to.policy(), u.delivery(), sessionView{to}.newest()
	k.begin(b, &p.Msg.Message, !isUncounted(&p.Msg.Message))
	k.ref, k.stored, k.offer, k.generation = p.Msg, p.Seq != 0, o, u.group.generation
	sl := slot{Msg: p.Msg, IDs: d.ids, Group: u.group.handle(), At: b.now, QoS: d.effectiveQoS(z, k.m), Flags: queue.RetainFlag(k.m.Retain && d.rap)}
	taken := !to.blocksRevoked(k) && to.accept(b, k, &sl, z)
	if taken {
		if to.kind != kindLink {
			k.takeDeclined() // if the member passes it on, it has to visit all nodes again
		}
		b.e.noteHandedOn(k, u.group)
		s.endDelivery(b, p)
		if p.Seq != 0 && sl.QoS == 2 {
			to.delayUntilCommitted(before, b.stage(s.storedTo()))
		}
		b.counts[SharedRedelivered]++
	}
	k.ref, k.offer = nil, offer{}
	return taken
}
