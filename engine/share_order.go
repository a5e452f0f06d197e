package engine

import (
	"slices"
	"strconv"

	"github.com/lacewing-mqtt/lacewing/engine/internal/queue"
)

// A share group that keeps an order has this invariant on each node:
//
//	The unsent messages of a key are in the queue of the key's member, followed by those in at most one unsorted holder.
//
// After a change of the members, a sort passes the backlog to the members that it now belongs to. A backlog in memory is sorted
// before the next message is accepted. One in pages takes as long as reading them. Meanwhile, new messages join the unsorted holder
// of their key, and that holder sends only what the sort has found to be its own. A further change waits until the sort has ended,
// because a key could otherwise be in three queues.
//
// The session of a temporary member can end at any time. While no persistent member is connected, the backlog therefore stays with an
// offline one, which remains unsorted, and the temporary members take their messages as they have room. All members do that in a
// full store. Such a sort queues nothing, so it can start again at any time.

// groupSort is the state of a sort. It is guarded by shareGroup.mu.
type groupSort struct {
	number   uint32
	owners   *keyOwners        // where the messages go
	unsorted []*sub            // the holders that may have messages of other members
	behind   map[*Session]bool // the members whose messages those may have
	keeper   *sub              // the offline member that keeps the backlog of temporary ones, or nil

	due      bool // the members have changed, and the sort has not begun
	eager    bool // a persistent client is connected, so messages are queued for their members
	deferred bool // the members have changed since it began
	demoted  bool // temporary members have no keys, because a backlog is in pages
}

// nextSort returns the number for a new sort.
func (x *shares) nextSort() uint32 { return max(x.sorts.Add(1)&^queue.SizeSort, 1) }

func (x *groupSort) isRunning() bool { return len(x.unsorted) > 0 }

// isBehind reports whether an unsorted holder may have messages of u. g.mu is held.
func (g *shareGroup) isBehind(u *sub) bool {
	return g.sort.isRunning() && (g.applied == SharedSticky || g.sort.behind[u.s])
}

// applyMembers follows a change of the members or the strategy of g, unless that has to wait for a sort. g.mu is held.
func (b *Batch) applyMembers(g *shareGroup) {
	x, strategy := &g.sort, *g.strategy.Load()
	if x.isRunning() && x.eager && strategy == g.applied && !b.e.isStoreFull() && g.hasAllOwners() {
		x.deferred = true
		return
	}
	old, before := *x, g.owners
	*x, g.owners, g.applied = groupSort{}, nil, strategy
	g.chosen = nil // the backlog may pass to another member
	g.dropHolders(func(h *sub) bool { return h.s.isDrained(h, g) })
	if strategy.keepsOrder() {
		g.owners = g.listOwners()
		g.planSort(before, old.behind)
	}
	for _, h := range old.unsorted {
		// A connected holder must not send the messages of others before the next sort has begun.
		if !x.due || !h.holds {
			h.s.edit(b, func(q sessionEdit) { q.markSorting(g, false) })
		}
	}
	b.announceBacklog(g)
}

// hasAllOwners reports whether all members that the running sort passes messages to can still queue them. g.mu is held.
func (g *shareGroup) hasAllOwners() bool {
	g.node.mu.Lock()
	defer g.node.mu.Unlock()
	present := make(map[*Session]bool, len(g.members))
	for i := range g.members {
		u := g.members[i].u
		present[u.s] = u.available() || u.s.kind != kindLink && u.isPersistent()
	}
	return !slices.ContainsFunc(g.sort.owners.list, func(o keyOwner) bool { return o.rank == rankAvailable && !present[o.u.s] })
}

// planSort prepares the sort for the new g.owners. before is the previous value, or nil, and wasBehind belongs to its sort. g.mu is
// held.
//
// It moves no message. It decides whether a sort is due, who keeps the backlog meanwhile, and whose new messages have to wait for
// it.
func (g *shareGroup) planSort(before *keyOwners, wasBehind map[*Session]bool) {
	x, list := &g.sort, g.owners.list
	for _, o := range list {
		// A sort needs a backlog, and a member that can take it.
		x.due = x.due || o.rank == rankAvailable && len(g.holders) > 0
		isPersistentClient := o.persistent && o.u.s.kind != kindLink
		if !isPersistentClient {
			continue
		}
		x.eager = x.eager || o.rank == rankAvailable
		if o.rank != rankAvailable && (x.keeper == nil || o.u.holds) { // preferably one that has a backlog already
			x.keeper = o.u
		}
	}
	if x.eager || x.keeper != nil && x.keeper.s.e.pager.budget.Load() == 0 { // without pages, an offline queue is short
		x.keeper = nil
	}
	if !x.due {
		return
	}
	// If a persistent client is connected, a backlog in pages goes only to persistent members. The temporary ones get no keys.
	paged := x.eager && g.hasPagedBacklog()
	available := map[*Session]bool{}
	for i := range list {
		if o := &list[i]; o.rank == rankAvailable && paged && !o.persistent {
			o.rank, x.demoted = rankMoved, true
		} else if o.rank == rankAvailable {
			available[o.u.s] = true
		}
	}
	// If members have only joined, the other clients gain no keys, and their new messages need not wait.
	isUnavailable := func(h *sub) bool { return !available[h.s] }
	onlyJoined := before != nil && before.strategy == g.applied && !slices.ContainsFunc(g.holders, isUnavailable)
	x.behind = available
	for i := 0; onlyJoined && i < len(before.list); i++ {
		if o := &before.list[i]; o.rank == rankAvailable && o.u.s.kind != kindLink && !wasBehind[o.u.s] {
			delete(x.behind, o.u.s)
		}
	}
}

func (g *shareGroup) hasPagedBacklog() bool {
	return slices.ContainsFunc(g.holders, func(h *sub) bool {
		paged, _ := h.s.hasPagesOf(h)
		return paged
	})
}

// beginSort lists the holders that may have messages of other members. g.mu is held.
func (b *Batch) beginSort(g *shareGroup) {
	x := &g.sort
	x.due, x.number, x.owners = false, b.e.shares.nextSort(), g.owners
	sticky := g.applied == SharedSticky
	if sticky {
		x.owners = g.stickyOwner(b)
	}
	for _, h := range g.holders {
		connected := h.s.isAttended()
		hasRivals := slices.ContainsFunc(x.owners.list, func(o keyOwner) bool { return o.rank == rankAvailable && o.u.s != h.s })
		if hasRivals && !(connected && (sticky && g.hasMember(h) || h.s.kind == kindLink)) {
			x.unsorted = append(x.unsorted, h)
		}
		h.s.edit(b, func(q sessionEdit) { q.markSorting(g, slices.Contains(x.unsorted, h)) })
	}
}

// stickyOwner chooses the member of a sticky group, and returns it as the only owner. A connected holder is preferred, because it has
// the oldest messages. g.mu is held.
func (g *shareGroup) stickyOwner(b *Batch) *keyOwners {
	if i := slices.IndexFunc(g.holders, func(h *sub) bool { return h.s.kind != kindLink && h.s.isAttended() }); i >= 0 {
		g.node.mu.Lock()
		if h := g.holders[i]; g.lists(h) && (g.sticky == nil || !g.sticky.holds || !g.sticky.available()) {
			g.sticky = h
		}
		g.node.mu.Unlock()
	}
	u, _ := g.pick(b, nil, &memberFilter{persistent: g.sort.demoted})
	return g.owners.only(u)
}

// only returns the owners without all but u.
func (o *keyOwners) only(u *sub) *keyOwners {
	return &keyOwners{o.strategy, slices.DeleteFunc(slices.Clone(o.list), func(x keyOwner) bool { return x.u != u })}
}

// continueSort passes on what it can without waiting. full says that the store is full. g.mu is held.
func (b *Batch) continueSort(g *shareGroup, full bool) {
	x := &g.sort
	began := x.due
	if began {
		b.beginSort(g)
	}
	x.unsorted = slices.DeleteFunc(x.unsorted, func(h *sub) bool {
		search := searchAll(h)
		search.sort, search.owners = x.number, x.owners
		stays := h.s.kind != kindLink && h.s.isPersistent()
		return search.holder.redistribute(b, search, func(u *sub) offer {
			if stays && u.s.kind != kindLink && (full || !x.eager && !u.s.isPersistent()) {
				return offer{to: u, need: needRoom}
			}
			return offer{to: u, need: needNothing}
		})
	})
	if began && x.keeper != nil && !full {
		b.moveToKeeper(g)
	}
	g.dropHolders(func(h *sub) bool { return h.s.isDrained(h, g) })
	b.announceBacklog(g)
	if !x.isRunning() {
		x.behind = nil
	}
	if x.deferred && full || !x.isRunning() && (x.deferred || x.demoted && !g.hasPagedBacklog()) {
		g.changes.Add(1)
		b.balance(g, false)
	}
}

// moveToKeeper passes what temporary members have queued to the keeper. g.mu is held.
func (b *Batch) moveToKeeper(g *shareGroup) {
	keeper := g.sort.keeper
	if slices.ContainsFunc(g.sort.unsorted, func(h *sub) bool { return h.s != keeper.s }) { // new messages might join another holder
		return
	}
	for _, h := range g.holders {
		if h.s.kind == kindLink || h.s.isPersistent() || h.QoS == 0 || h.s.isDrained(h, g) {
			continue
		}
		if paged, _ := h.s.hasPagesOf(h); !paged { // a pass would end at its first page
			h.s.passRun(b, h, offer{to: keeper, need: needNothing}, -1)
			b.leaveWithKeeper(g, h)
		}
	}
	if g.sort.isRunning() {
		b.e.shares.watch(b.e, g) // the members are not marked as busy yet
	}
}

// leaveWithKeeper records that the keeper has messages of the temporary member u. g.mu is held.
func (b *Batch) leaveWithKeeper(g *shareGroup, u *sub) {
	x := &g.sort
	if x.owners == nil {
		x.owners = g.owners
	}
	if g.applied == SharedSticky && !x.isRunning() {
		x.owners = g.owners.only(u)
	}
	if !x.isRunning() {
		x.number, x.unsorted = b.e.shares.nextSort(), append(x.unsorted, x.keeper)
		x.keeper.s.edit(b, func(q sessionEdit) { q.markSorting(g, true) })
	}
	if x.behind == nil {
		x.behind = map[*Session]bool{}
	}
	x.behind[u.s] = true
	g.addHolder(x.unsorted[0])
}

// unsortedHolderOf returns the unsorted holder that has the key of m if any has it, or nil. Each key was with the member that had the
// highest score for it, and that member also has the highest among the holders. g.mu is held.
func (g *shareGroup) unsortedHolderOf(m *Message, not []*Session) (holder *sub) {
	hash, best := g.owners.hashOf(m), uint64(0)
	for _, h := range g.sort.unsorted {
		if score := mix(hash ^ memberID(h.s.clientID)); score >= best && h.s.kind != kindLink && !slices.Contains(not, h.s) {
			holder, best = h, score
		}
	}
	return holder
}

// deliverBehindSort delivers the message of k, which belongs to u, unless it can simply be queued for u. g.mu is held.
func (b *Batch) deliverBehindSort(k *fanout, g *shareGroup, u *sub, f *memberFilter) bool {
	x := &g.sort
	if x.keeper != nil && !x.due && !g.isBehind(u) && k.m.QoS > 0 && u.QoS > 0 && !u.s.isPersistent() && len(f.not) == 0 {
		if b.offer(k, offer{to: u, need: needRoom}) {
			return true
		}
		if u.busy {
			b.leaveWithKeeper(g, u)
		}
	}
	if !g.isBehind(u) {
		return false
	}
	h := g.unsortedHolderOf(k.m, f.not)
	// QoS 0 has an order of its own, and an offline holder might drop it.
	if h == nil || k.m.QoS == 0 && h.s.conn.Load() == nil || !b.offer(k, offer{to: h}) {
		return false
	}
	g.addHolder(h)
	if !x.eager && !u.busy {
		b.balance(g, false)
	}
	return true
}

// A group that hashes gives a key to the member with the highest score for it (rendezvous hashing). A score depends only
// on the key and the member's client ID. All nodes therefore agree on a key's member, and a key changes its member only
// if that member leaves or a new one takes the key. The functions below are part of the protocol between nodes.

// keyOwner is a candidate for the keys of a group. Another node appears once for each of its connected members.
type keyOwner struct {
	u    *sub
	id   uint64
	rank memberRank

	sizeLimit  int
	persistent bool
}

// keyOwners assigns keys to members. It is immutable.
type keyOwners struct {
	strategy SharedStrategy
	list     []keyOwner
}

// hashText is 64-bit FNV-1a.
func hashText(s string) uint64 {
	h := uint64(14695981039346656037)
	for i := range len(s) {
		h = (h ^ uint64(s[i])) * 1099511628211
	}
	return h
}

// mix is the finalizer of SplitMix64.
func mix(x uint64) uint64 {
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

func memberID(clientID string) uint64 { return mix(hashText(clientID)) }

// listOwners returns the members of g as candidates for its keys. g.mu is held.
func (g *shareGroup) listOwners() *keyOwners {
	g.node.mu.Lock()
	defer g.node.mu.Unlock()
	list := make([]keyOwner, 0, len(g.members))
	for i := range g.members {
		u := g.members[i].u
		x := keyOwner{u, memberID(u.s.clientID), u.rank(), u.sizeLimit(), u.isPersistent()}
		if u.keys == nil || len(*u.keys) < 16 { // a client, or a node that does not name its members
			for range min(max(u.weight, 1), maxNamedMembers) {
				list = append(list, x)
				x.id = mix(x.id + 1)
			}
			continue
		}
		for ids := *u.keys; len(ids) >= 16; ids = ids[16:] {
			x.id, _ = strconv.ParseUint(ids[:16], 16, 64) // a malformed ID only skews the distribution
			list = append(list, x)
		}
	}
	// While no member is connected, the keys stay with the members that have a backlog, so that each key has one queue.
	if slices.ContainsFunc(list, func(x keyOwner) bool { return x.rank == rankOffline && (x.u.holds || x.u.backlog) }) {
		for i := range list {
			if x := &list[i]; x.rank == rankOffline && !x.u.holds && !x.u.backlog {
				x.rank = rankMoved
			}
		}
	}
	return &keyOwners{g.applied, list}
}

// hashOf returns the hash of the key of m.
func (o *keyOwners) hashOf(m *Message) uint64 {
	switch o.strategy {
	case SharedHash:
		return hashText(m.From)
	case SharedHashTopic:
		return hashText(m.Topic)
	}
	return hashText("") // all messages of a sticky group have the same key
}

// of returns the member for the key of m, among those with the best rank. If f is nil, those are the members that can take m.
// Otherwise they are those that f admits, and the group's mu and node.mu are held.
func (o *keyOwners) of(m *Message, f *memberFilter) (owner *sub, rank memberRank) {
	hash, best, size := o.hashOf(m), uint64(0), 0
	if f == nil {
		size = packetSize(m)
	}
	rank = rankNone
	for i := range o.list {
		x := &o.list[i]
		if score := mix(hash ^ x.id); (x.rank < rank || x.rank == rank && score > best) && size <= x.sizeLimit && f.admitsFor(x.u, m) {
			owner, rank, best = x.u, x.rank, score
		}
	}
	return owner, rank
}

// admitsFor is admits, or for a nil filter, reports whether u may receive m.
func (f *memberFilter) admitsFor(u *sub, m *Message) bool {
	if f == nil {
		return !u.isSuspended() && !u.hides(m.Topic)
	}
	return f.admits(u)
}
