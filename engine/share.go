package engine

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/lacewing-mqtt/lacewing/engine/internal/linkproto"
	"github.com/lacewing-mqtt/lacewing/engine/internal/queue"
	"github.com/lacewing-mqtt/lacewing/engine/internal/routesync"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// shareGroup is a shared subscription: each message goes to one of its members. Its fields are guarded by node.mu,
// unless noted.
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

	mu sync.Mutex // orders the group's deliveries, and guards the fields below; see share_balance.go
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

// shares is the engine's state for all share groups.
type shares struct {
	strategies atomic.Pointer[map[string]SharedStrategy] // by group name
	sorts      atomic.Uint32                             // the number of the latest sort of any group

	mu      sync.Mutex // a leaf lock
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
			if left == 0 {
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
	for i := 0; i < n && (i < maxShareScan || best == nil); i++ {
		m := g.members[(start+i)%n].u
		if !f.admits(m) {
			continue
		}
		rank := m.rank()
		if rank == rankAvailable {
			if strategy == SharedRoundRobin {
				g.next += uint32(i)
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
