package engine

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"math/bits"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/lacewing-mqtt/lacewing/engine/internal/linkproto"
	"github.com/lacewing-mqtt/lacewing/engine/internal/origin"
	"github.com/lacewing-mqtt/lacewing/engine/internal/queue"
	"github.com/lacewing-mqtt/lacewing/engine/internal/routesync"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// shareGroup is a shared subscription: each message goes to one of its members. Its fields are guarded by node.mu,
// unless noted.
//
// mu guards the backlog, and is held for each delivery and each pass, which keeps the invariants in share_balance.go and
// share_order.go. It is taken before node.mu and the locks of the members' sessions. A caller may hold a publish lock.
type shareGroup struct {
	identity    queue.Group // see handle
	node        *filterNode
	name        string
	index       int // position in groupTable.list
	members     members
	next        uint32 // next slot for round robin
	sticky      *sub
	here        int32          // number of local members that create a route
	required    routesync.Mark // see sub.required
	resident    int32          // how many of them are not forwarding stubs
	online      int32          // how many of them are connected
	weighted    []*sub         // members that are nodes with a weight above 1
	extraWeight int            // sum of their weights, minus 1 for each
	control     string         // if set, this is a pseudo group that names a control message; see controlGroup

	saturated, backlog bool       // see groupState; changed with mu held too
	announced          groupState // what the other nodes were last told

	strategy atomic.Pointer[SharedStrategy]
	changes  atomic.Uint32 // incremented when the members, their availability or the strategy change

	mu sync.Mutex
	groupBacklog
}

// newShareGroup completes g, which the caller has just created.
func newShareGroup(g *shareGroup) *shareGroup {
	g.identity.Owner = g
	return g
}

// handle returns what stands for g in a queue. g may be nil.
func (g *shareGroup) handle() *queue.Group {
	if g == nil {
		return nil
	}
	return &g.identity
}

// groupOf returns the share group of a delivery, or nil.
func groupOf(sl *slot) *shareGroup {
	if sl.Group == nil {
		return nil
	}
	return sl.Group.Owner.(*shareGroup)
}

// shares is the engine's state for all share groups. mu is a leaf lock that guards the groups that the next tick visits. Each is
// listed at most once.
type shares struct {
	strategies atomic.Pointer[map[string]SharedStrategy] // by group name
	sorts      atomic.Uint32                             // the number of the latest sort of any group

	mu      sync.Mutex
	watched []*shareGroup
}

// SetGroupStrategies sets the strategies of the named share groups. All other groups use Settings.SharedStrategy. The
// group of a $queue/ subscription has the name "$queue". If any strategy is invalid, nothing changes.
func (e *Engine) SetGroupStrategies(byGroup map[string]SharedStrategy) error {
	for name, s := range byGroup {
		if !s.valid() {
			return fmt.Errorf("%w: the strategy of the share group %q must be %s", ErrBadSetting, name, strategyNames)
		}
	}
	byGroup = maps.Clone(byGroup)
	e.shares.strategies.Store(&byGroup)
	e.router.applyStrategies(e)
	return nil
}

// strategyOf returns the strategy of the named group.
func (e *Engine) strategyOf(name string) *SharedStrategy {
	name = strings.TrimSuffix(name, "/") // only topic.QueueGroup has a slash
	if all := e.shares.strategies.Load(); all != nil {
		if s, ok := (*all)[name]; ok {
			return &s
		}
	}
	return &e.settings.Load().SharedStrategy
}

// applyStrategies gives the existing groups their current strategies.
func (r *router) applyStrategies(e *Engine) {
	b := e.borrowBatch()
	defer b.release()
	r.mu.Lock()
	defer r.mu.Unlock()
	for g := range r.groups {
		if s := e.strategyOf(g.name); *g.strategy.Swap(s) != *s {
			g.node.mu.Lock()
			g.changes.Add(1)
			r.announce(g)
			g.node.mu.Unlock()
		}
	}
}

// groupTable holds the share groups of one filter. It is guarded by node.mu.
type groupTable struct {
	list  []*shareGroup
	named map[string]*shareGroup // nil until there are more than fewGroups
}

// fewGroups is the number of groups up to which a linear search is used.
const fewGroups = 8

// all returns the groups. The slice is valid until the next change.
func (t *groupTable) all() []*shareGroup {
	if t == nil {
		return nil
	}
	return t.list
}

// get returns the group with that name, or nil.
func (t *groupTable) get(name string) *shareGroup {
	if t == nil {
		return nil
	}
	if t.named != nil {
		return t.named[name]
	}
	for _, g := range t.list {
		if g.name == name {
			return g
		}
	}
	return nil
}

// groupOf returns the group with that name, and creates it if necessary. n.mu is held.
func (n *filterNode) groupOf(name string) *shareGroup {
	t := n.groups
	if g := t.get(name); g != nil {
		return g
	}
	if t == nil {
		t = &groupTable{}
		n.groups = t
	}
	g := newShareGroup(&shareGroup{node: n, name: name, index: len(t.list)})
	t.list = append(t.list, g)
	switch {
	case t.named != nil:
		t.named[name] = g
	case len(t.list) > fewGroups:
		t.named = make(map[string]*shareGroup, len(t.list))
		for _, g := range t.list {
			t.named[g.name] = g
		}
	}
	return g
}

// dropGroup removes an empty group. n.mu is held.
func (n *filterNode) dropGroup(g *shareGroup) {
	t := n.groups
	last := len(t.list) - 1
	if last == 0 {
		n.groups = nil
		return
	}
	t.list[last].index = g.index
	t.list[g.index], t.list[last] = t.list[last], nil
	t.list = t.list[:last]
	if t.named != nil {
		delete(t.named, g.name)
	}
}

// maxShareScan is how many members pick examines to find an available one. If a group has more consecutive offline
// members, one of them occasionally gets a message queued.
const maxShareScan = 256

// maxShareDraws is how many random members pick tries before it scans the members in order.
const maxShareDraws = 8

// available reports whether a member can deliver a message now. node.mu is held.
func (u *sub) available() bool { return u.isAttended() && (u.s.kind != kindLink || !u.offline) }

// isAttended reports whether a member counts as connected.
func (u *sub) isAttended() bool { return u.s.isAttended() && !u.isSuspended() }

// A memberRank says how suitable a member is for a message. A lower rank is preferred.
type memberRank uint8

const (
	rankAvailable memberRank = iota // it delivers the message now
	rankOffline                     // it queues the message
	rankMoved                       // it forwards the message to its new home; see design/MOVE.md
	rankNone                        // there is no member
)

// rank returns the rank of a member. node.mu is held.
func (u *sub) rank() memberRank {
	switch {
	case u.available():
		return rankAvailable
	case u.moved:
		return rankMoved
	}
	return rankOffline
}

// memberFilter excludes members from a choice.
type memberFilter struct {
	not       []*Session // sessions that must not get the message
	localOnly bool       // only local members that accept messages from other nodes
	noStubs   bool       // no member with rankMoved
	noNodes   bool       // no other node
	onlyNodes bool       // only other nodes
	notFull   bool       // no node whose members are all offline with full queues
	ready     bool       // only available members that are not known to lack room

	persistent      bool   // only members that keep a backlog on disk
	noVolatileNodes bool   // no node that lacks such a member
	size            int    // only members that accept this packetSize
	topic           string // only members that may receive this topic, unless it is empty

	narrowed bool // set by admits once one of those four has excluded a member
	declined bool // set by admits once the topic or a suspension has excluded a member
}

// admits reports whether m may be chosen. node.mu and the group's mu are held.
func (f *memberFilter) admits(m *sub) bool {
	switch {
	case m.isSuspended():
		f.declined = true
	case f.ready && (m.busy || m.saturated || !m.available()):
	case f.notFull && m.saturated && m.offline:
	case f.noNodes && m.s.kind == kindLink, f.onlyNodes && m.s.kind != kindLink:
	case f.localOnly && m.counter() == nil, f.noStubs && m.moved:
	case f.persistent && !m.isPersistent(), f.noVolatileNodes && m.s.kind == kindLink && !m.persistent, f.size > m.sizeLimit():
		f.narrowed = true
	case f.topic != "" && m.hides(f.topic):
		f.narrowed, f.declined = true, true
	default:
		return !slices.Contains(f.not, m.s)
	}
	return false
}

// pick chooses one of the members with the best rank that f admits, for the message m. It returns nil if there is
// none. A node counts once for each of its connected members. g.mu is held.
//
// The strategy proposes a member. If that one is not available, a scan from its position finds the first that is, or else the best
// of the others.
func (g *shareGroup) pick(b *Batch, m *Message, f *memberFilter) (*sub, memberRank) {
	g.node.mu.Lock()
	defer g.node.mu.Unlock()
	strategy := g.applied
	if strategy.hashes() {
		return g.owners.of(m, f)
	}
	n := len(g.members)
	if n == 0 {
		return nil, rankNone
	}
	slots := n + g.extraWeight
	if f.localOnly || f.noNodes {
		slots = n // nodes are not eligible, so their weights do not count
	}
	start := 0
	switch strategy {
	case SharedRoundRobin:
		start = int(g.next % uint32(slots))
		for range len(g.weighted) { // skip all slots of an unavailable node at once
			m, left := g.at(start)
			if left == 0 { // it is a member's own slot, which the scan handles
				break
			}
			if f.admits(m) && m.available() {
				g.next = uint32(start) + 1
				g.sticky = m
				return m, rankAvailable
			}
			start = (start + left) % slots
		}
		g.next = uint32(start) + 1
		m, _ := g.at(start)
		start = int(m.pos)
	case SharedSticky:
		if g.sticky != nil && f.admits(g.sticky) && g.sticky.available() {
			return g.sticky, rankAvailable
		}
		fallthrough
	default:
		// Draw again if the member is unavailable. Taking the next member would give that one a double share.
		for range maxShareDraws {
			m, _ := g.at(int(b.random() % uint32(slots)))
			start = int(m.pos)
			if f.admits(m) && m.available() {
				g.sticky = m
				return m, rankAvailable
			}
		}
	}
	var best *sub
	bestRank := rankNone
	// The scan exceeds maxShareScan only while it has found no eligible member at all.
	for i := 0; i < n && (i < maxShareScan || best == nil); i++ {
		m := g.members[(start+i)%n].u
		if !f.admits(m) {
			continue
		}
		rank := m.rank()
		if rank == rankAvailable {
			if strategy == SharedRoundRobin {
				g.next += uint32(i) // or this member would also get the turns of those that were skipped
			}
			g.sticky = m
			return m, rankAvailable
		}
		if rank < bestRank {
			best, bestRank = m, rank
		}
	}
	if strategy == SharedSticky && best != nil { // keep the backlog in one queue
		if owner, rank := g.owners.of(nil, f); owner != nil {
			return owner, rank
		}
	}
	return best, bestRank
}

// choose is pick for the message of k. A message from another node goes to a local member, unless those have left or
// disconnected while it was on its way. g.mu is held.
func (g *shareGroup) choose(b *Batch, k *fanout, f memberFilter) (*sub, memberRank) {
	f.localOnly = k.crossed
	u, rank := g.pick(b, k.m, &f)
	if rank != rankAvailable && k.crossed && !f.declined { // see share_declined.go
		f.localOnly = false
		if other, otherRank := g.pick(b, k.m, &f); otherRank < rank {
			return other, otherRank
		}
	}
	return u, rank
}

// deliver delivers the message of k to one of the members of g that f admits [MQTT-4.8.2-3].
func (g *shareGroup) deliver(b *Batch, k *fanout, f memberFilter) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return b.deliverSharedLocked(k, g, f)
}

// deliverSharedLocked is shareGroup.deliver with g.mu held.
func (b *Batch) deliverSharedLocked(k *fanout, g *shareGroup, f memberFilter) bool {
	if g.isStale() {
		b.balance(g, false)
	}
	passed := len(f.not) > 0
	if passed {
		b.e.noteHandedOn(k, g)
	}
	f.size, f.topic = packetSize(k.m), k.m.Topic
	marked := k.takeDeclined()
	if marked {
		f.noNodes, g.gotDeclined = true, true
	}
	if !g.applied.keepsOrder() && (b.joinPagedBacklog(k, g, f) || b.offerToReady(k, g, f) || b.addToBacklog(k, g, f)) {
		return true
	}
	for sortedFor := rankNone; ; {
		u, rank := g.choose(b, k, f)
		if u == nil && f.size > 0 && !k.tooLarge { // the limits are estimates, so a member decides, and counts the message
			f.size, f.noNodes = 0, f.noNodes || k.crossed
			continue
		}
		if u == nil {
			return b.passOrWithhold(k, g, f.not, marked)
		}
		// A sticky group can choose a member whose connect has not been reported yet, and one can connect during this balance.
		if g.applied == SharedSticky && u != g.chosen {
			if rank < sortedFor && len(g.holders) > 0 && !passed {
				sortedFor = rank
				g.changes.Add(1)
				b.balance(g, false)
				continue
			}
			g.chosen = u
		}
		if g.applied.keepsOrder() && b.deliverBehindSort(k, g, u, &f) {
			return true
		}
		if b.offer(k, offer{to: u, passed: passed}) {
			g.addHolder(u)
			if !g.backlog && !u.s.isAttended() {
				b.announceBacklog(g)
			}
			return true
		}
		f.not = append(f.not, u.s) // the session ended after it was chosen
		b.evacuate(g, u.s)
	}
}

// refusesMessage reports whether every member that could get m refuses it.
func (g *shareGroup) refusesMessage(b *Batch, m *Message, refuses func(delivery) bool) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.isStale() {
		b.balance(g, false)
	}
	if g.applied.keepsOrder() {
		u, _ := g.pick(b, m, &memberFilter{size: packetSize(m), topic: m.Topic})
		if u != nil && g.isBehind(u) {
			u = cmp.Or(g.unsortedHolderOf(m, nil), u)
		}
		return u != nil && refuses(u.delivery())
	}
	g.node.mu.Lock()
	defer g.node.mu.Unlock()
	return slices.ContainsFunc(g.members, func(x member) bool { return !x.suspended }) &&
		!slices.ContainsFunc(g.members, func(x member) bool { return !x.suspended && !refuses(x.delivery()) })
}

// redispatch delivers an unacknowledged message of a shared subscription to another member. If there is none, it
// drops the message with the given reason and returns false.
func (b *Batch) redispatch(s *Session, sl slot, reason string) bool {
	// The group of the slot is outdated if it has been empty since the message was queued.
	was := groupOf(&sl)
	g := cmp.Or(b.e.router.groupOf(was.node.filter, was.name), was)
	return g.redispatch(b, s, sl, reason)
}

func (g *shareGroup) redispatch(b *Batch, s *Session, sl slot, reason string) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return b.redispatchLocked(&b.fanout, g, s, sl, reason)
}

// redispatchLocked is redispatch to the group g, whose mu is held. It uses k for the message.
func (b *Batch) redispatchLocked(k *fanout, g *shareGroup, s *Session, sl slot, reason string) bool {
	if sl.Msg.IsExpired(b.now) {
		b.dropped(s, sl.Msg, DropExpired)
		return true
	}
	k.begin(b, &sl.Msg.Message, !isUncounted(&sl.Msg.Message))
	k.ref, k.generation = sl.Msg.Ref(), b.e.router.generation.Load()
	k.stored = sl.Seq != 0 // the delivery of s still keeps it in the store
	k.tooLarge = reason == DropTooLarge
	defer func() {
		k.tooLarge = false
		k.end()
	}()
	isRemote := g.strategy.Load() == nil // see remoteGroup
	// Its own member would decline a denied message, which would then count as withheld.
	hasNoTaker := isRemote || reason == DropDenied && !g.hasOtherMember(s)
	if hasNoTaker || !b.deliverSharedLocked(k, g, memberFilter{not: []*Session{s}}) {
		b.dropped(s, sl.Msg, reason)
		return false
	}
	b.counts[SharedRedelivered]++
	return true
}

// evacuate redispatches the messages of g that s has, if s has ended. Whoever first notices the end calls it, so that no
// newer message overtakes them. g.mu is held.
func (b *Batch) evacuate(g *shareGroup, s *Session) {
	if !g.hasOtherMember(s) { // terminate drops the messages
		return
	}
	var k *fanout
	s.evacuate(b, g, func(sl slot) {
		if k == nil {
			k = new(fanout) // the caller may be delivering a message itself
		}
		b.redispatchLocked(k, g, s, sl, DropSessionEnded)
	})
}

func (g *shareGroup) hasOtherMember(s *Session) bool {
	g.node.mu.Lock()
	defer g.node.mu.Unlock()
	return slices.ContainsFunc(g.members, func(m member) bool { return m.s != s })
}

// leaveGroups evacuates the dead session s from all its groups, before it stops being a member.
func (s *Session) leaveGroups(b *Batch) {
	if s.shared.Load() == 0 {
		return
	}
	s.announceLeaving(b)
	for _, u := range s.listSubs() {
		if g := u.group; g != nil {
			g.evacuate(b, s)
		}
	}
}

func (g *shareGroup) evacuate(b *Batch, s *Session) {
	g.mu.Lock()
	defer g.mu.Unlock()
	b.evacuate(g, s)
}

// subscription returns the filter with which members subscribe to g, or the control message name for a pseudo group.
func (g *shareGroup) subscription() string {
	if g.control != "" {
		return g.control
	}
	return Subscription{Filter: g.node.filter, Share: g.name}.Name()
}

// remoteGroup returns a placeholder group for a restored link delivery whose subscription no longer exists. The peer
// still has to be told which group or control message the delivery is for.
func remoteGroup(share string) *shareGroup {
	if linkproto.IsControl(share) {
		return controlGroup(share)
	}
	name, filter, _, _ := topic.ParseShare(share)
	return newShareGroup(&shareGroup{node: &filterNode{filter: filter}, name: name})
}

// controlGroup returns a pseudo share group that marks a delivery as the control message with that name.
func controlGroup(name string) *shareGroup { return newShareGroup(&shareGroup{control: name}) }

// The code below says which members of a share group can take a message, and which can keep it on disk.

// isPersistent reports whether a backlog survives a crash while the member u holds it. A node stands for its members. node.mu is held.
func (u *sub) isPersistent() bool {
	if u.s.kind == kindLink && (!u.persistent || u.s.conn.Load() == nil) {
		return false
	}
	return u.QoS > 0 && !u.moved && !u.isSuspended() && u.s.isPersistent()
}

// notePersistentMembers updates g.persistentHere, g.persistentElsewhere and g.persistentAnywhere. g.mu is held.
func (g *shareGroup) notePersistentMembers(e *Engine) {
	g.persistentHere, g.persistentElsewhere, g.persistentAnywhere = false, false, false
	if e.durable.store == nil {
		return
	}
	g.node.mu.Lock()
	defer g.node.mu.Unlock()
	for i := 0; i < len(g.members) && !g.persistentHere; i++ {
		m := &g.members[i]
		if m.u.isPersistent() {
			g.persistentHere, g.persistentElsewhere = !m.far, m.far
		}
		g.persistentAnywhere = g.persistentAnywhere || g.persistentHere || m.u.persistent
	}
}

// lists reports whether u is a current subscription of g. node.mu is held.
func (g *shareGroup) lists(u *sub) bool {
	return int(u.pos) < len(g.members) && g.members[u.pos].u == u
}

// hasMember is lists for a caller that does not hold node.mu. A subscription that its session has replaced still counts.
func (g *shareGroup) hasMember(u *sub) bool {
	g.node.mu.Lock()
	defer g.node.mu.Unlock()
	return g.lists(u) || slices.ContainsFunc(g.members, func(m member) bool { return m.s == u.s })
}

// packetSize returns the size of m as an MQTT 5 PUBLISH with QoS 1, without a topic alias, a subscription identifier or an origin.
func packetSize(m *Message) int {
	withLength := func(n int) int { return n + max((bits.Len(uint(n))+6)/7, 1) }
	properties := len(origin.Rest(m.Properties))
	if m.HasExpiry {
		properties += 5
	}
	return 1 + withLength(2+len(m.Topic)+2+withLength(properties)+len(m.Payload))
}

// sizeLimit returns the highest packetSize that the member u is sure to accept. An offline member has no known limit. node.mu is held
// if u is a node.
func (u *sub) sizeLimit() int {
	if u.s.kind == kindLink && u.maxPacket > 0 {
		return int(u.maxPacket)
	}
	c := u.s.conn.Load()
	if c == nil || u.s.kind == kindLink || c.maxPacket == 0 {
		return math.MaxInt32
	}
	limit := int(min(c.maxPacket, math.MaxInt32))
	if c.aliasMaxOut > 0 {
		limit -= 3 + 2 // and each of the two lengths may grow
	}
	if u.ids != nil {
		limit -= 5 + 2
	}
	return max(limit, 1)
}

// describeMembers returns the fields persistent and maxPacket of the state of g, which has a connected member. node.mu is held.
func (g *shareGroup) describeMembers() (persistent bool, maxPacket uint32) {
	if g.here > maxNamedMembers { // each change would visit them all
		return true, 0
	}
	limit := 0
	for i := range g.members {
		if u := g.members[i].u; u.counter() != nil && !u.moved {
			persistent = persistent || u.isPersistent()
			if !u.offline {
				limit = max(limit, u.sizeLimit())
			}
		}
	}
	if limit == math.MaxInt32 {
		limit = 0
	}
	return persistent, uint32(limit)
}

// change calls f with the locks that guard the state of g, and announces the result.
func (r *router) change(g *shareGroup, f func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	g.node.mu.Lock()
	defer g.node.mu.Unlock()
	f()
	r.announce(g)
}

// countMember updates the weight of a group that the local member u has joined (d = 1) or left (d = -1). r.mu, node.mu
// and the session's subMu are held.
func (r *router) countMember(u *sub, d int32) {
	g := u.group
	if d > 0 {
		u.offline = !u.isAttended()
		if g.here == 1 {
			g.announced = groupState{weight: 1} // what a new route implies
		}
	}
	if !u.offline {
		g.online += d
	}
	if !u.moved {
		g.resident += d
	}
	r.announce(g)
}

// updateMemberships updates the share groups of s after its client or its node has connected or disconnected. No lock
// is held.
func (s *Session) updateMemberships(b *Batch) {
	if s.shared.Load() == 0 {
		return
	}
	s.subMu.Lock()
	defer s.subMu.Unlock()
	for _, u := range s.subs.all() {
		if g := u.group; g != nil {
			s.e.router.change(g, func() { g.updateAttendance(u) })
			b.noteMember(u)
		}
	}
}

// updateAttendance records whether the member u counts as connected. node.mu is held.
func (g *shareGroup) updateAttendance(u *sub) {
	g.changes.Add(1)
	offline := !u.isAttended()
	if u.counter() == nil || u.offline == offline {
		return
	}
	if u.offline = offline; offline {
		g.online--
	} else {
		g.online++
	}
}

// markMoved records that the session of the local member u has become a forwarding stub, or has ended. The session's subMu
// is held.
func (r *router) markMoved(u *sub) {
	r.change(u.group, func() {
		u.moved = true
		u.group.resident--
		u.group.changes.Add(1)
	})
}

// weigh sets the weight of the member u. Only nodes have weights above 1. g.node.mu is held.
func (g *shareGroup) weigh(u *sub, weight int32) {
	before := max(u.weight, 1)
	if weight == before {
		return
	}
	g.extraWeight += int(weight - before)
	u.weight = weight
	if i := slices.Index(g.weighted, u); i < 0 {
		g.weighted = append(g.weighted, u)
	} else if weight == 1 {
		g.weighted = slices.Delete(g.weighted, i, i+1)
	}
}

// at returns the member that owns a slot. The first slots are one per member, in order. After them, each weighted
// member has a run of weight-1 slots. left is the number of slots remaining in such a run, including this one, and 0
// for the first kind of slot. g.node.mu is held.
func (g *shareGroup) at(slot int) (m *sub, left int) {
	if slot < len(g.members) {
		return g.members[slot].u, 0
	}
	slot -= len(g.members)
	for _, m := range g.weighted {
		rest := int(m.weight) - 1
		if slot < rest {
			return m, rest - slot
		}
		slot -= rest
	}
	return g.members[0].u, 0 // unreachable, because extraWeight is the total length of the runs
}

// maxNamedMembers is the number of connected members up to which a node names them. Each change sends the whole list.
const maxNamedMembers = 1024
