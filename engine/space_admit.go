package engine

import (
	"fmt"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/lacewing-mqtt/lacewing/engine/internal/fair"
	"github.com/lacewing-mqtt/lacewing/engine/internal/message"
	"github.com/lacewing-mqtt/lacewing/engine/internal/queue"
	"github.com/lacewing-mqtt/lacewing/engine/internal/spaceplan"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// This file applies the limits of the last pass to what clients ask for. A node that has room leaves each function at its first check.

// limitsOf returns the limits of a group. One that has appeared since the last pass gets those of the clients without a group.
func (sp *space) limitsOf(group string) *spaceplan.GroupLimits {
	l := sp.limits.Load()
	if l == nil {
		return &spaceplan.NoLimits
	}
	if g := l.Groups[group]; g != nil {
		return g
	}
	return l.Groups[""]
}

// isShort reports whether any receiver of a message may refuse it.
func (e *Engine) isShort() bool {
	return e.space.limits.Load() != nil || e.hasRefusingQueues() || e.links.mayRefuse()
}

// hasRefusingQueues reports whether any zone or tenant rejects messages for a full queue.
func (e *Engine) hasRefusingQueues() bool {
	return e.zones.refusing.Load() || e.tenants.refusing.Load()
}

// lacksRoom returns the limit at which the QoS 1 or 2 message m has to be rejected because of its receivers, if any.
func (b *Batch) lacksRoom(m *Message, en *topicEntry) limit {
	if m.QoS == 0 || !b.e.isShort() {
		return ""
	}
	l := b.refusalOfReceivers(m, en)
	if l == "" && m.Retain {
		l = b.e.retainer.lacksRoom(m, true)
	}
	b.e.countRejection(l, m.Topic)
	return l
}

// countRejection counts a request for a topic or mountpoint that is rejected at the limit l, which may be none.
func (e *Engine) countRejection(l limit, topic string) {
	if l == limitMemory {
		e.count(MemoryRejected)
	} else if t := e.tenants.ofTopic(topic); t != nil && (l == limitShare || l == limitPeer && t.definition.Load().MaxStorage > 0) {
		t.rejected.Add(1)
	}
}

// refusalOfReceivers asks the subscribers of m. An acknowledgment covers all of them, so one that refuses decides for all.
func (b *Batch) refusalOfReceivers(m *Message, en *topicEntry) (why limit) {
	b.route(en)
	size := message.Size(m)
	var worst refusal
	wanted := m.Retain || b.derives(en)
	note := func(r refusal, l limit) {
		if wanted = wanted || r == accepting; r > worst {
			worst, why = r, l
		}
	}
	ask := func(d delivery, route string) (refusal, limit) {
		z := d.s.policy()
		if d.effectiveQoS(z, m) == 0 {
			return accepting, ""
		}
		if d.s.kind != kindLink {
			return d.s.refusalAfterYield(b, size)
		}
		return d.s.refusalOfLink(b, m.Topic, route, size)
	}
	for _, d := range en.deliveries {
		if !d.skipsOwn(d.s.policy(), m.From) {
			note(ask(d, ""))
		}
	}
	for _, d := range en.links {
		note(ask(d, ""))
	}
	for _, g := range en.groups {
		least, reason := refusing, limit("")
		if !g.refusesMessage(b, m, func(d delivery) bool {
			r, l := ask(d, g.subscription())
			if r <= least {
				least, reason = r, l
			}
			return r != accepting
		}) {
			least = accepting
		}
		note(least, reason)
	}
	if worst == reluctant && wanted {
		return ""
	}
	return why
}

// retainedGranule is the unit in which a retained message grows, so that a value of varying length can always be replaced.
const retainedGranule = 64

// lacksRoom returns the limit that keeps m from being retained, if any. A message that replaces one of the same size always has room.
// own says that m was published on this node.
func (r *retainer) lacksRoom(m *Message, own bool) limit {
	sp := &r.e.space
	if !own && r.e.memoryPressure() != MemoryCritical { // it has been acknowledged; see Census.RoomForPeers
		return ""
	}
	limits, room := sp.limits.Load(), int64(fair.Unlimited)
	if own && replicated(m) {
		room = r.e.links.refusals.roomOfPeers()
	}
	o := r.options.Load()
	if limits == nil && room == fair.Unlimited || len(m.Payload) == 0 || m.Sys || o == nil {
		return ""
	}
	growth := amountOf(m)
	if old := r.table.Get(m.Topic); old != nil {
		if message.Size(m)/retainedGranule <= old.Msg.Size()/retainedGranule {
			return ""
		}
		if old.Msg.From == m.From {
			growth = growth.plus(amountOf(&old.Msg.Message).negated())
		}
	}
	who := ownerOf(m)
	total, _, has := sp.retained.of(who)
	if has = has.plus(growth); has.memory() > room {
		return limitPeer
	} else if limits != nil && total.memory() > limits.Retained {
		return limitMemory
	}
	return sp.lacksRoomFor(who.group, m.Topic, has, own && r.persists(o))
}

// lacksRoomFor returns the limit that keeps a publisher from having that many retained or delayed messages, if any. group is "" if
// only their topic is known.
func (sp *space) lacksRoomFor(group, topic string, x amount, stored bool) limit {
	limits := sp.limits.Load()
	if limits == nil {
		return ""
	}
	if group == "" {
		group = mountpointIn(limits.Groups, topic)
	}
	g := sp.limitsOf(group)
	if g.Memory.Messages || x.memory() > g.Memory.Level {
		return limitMemory
	}
	if stored && (g.Disk.Messages || x.disk() > g.Disk.Level) || sp.exceedsQuota(topic, x) {
		return limitShare
	}
	return ""
}

// lacksRoomToSubscribe reports whether the subscriptions of the client s have reached its share of this or another node.
func (s *Session) lacksRoomToSubscribe() bool {
	sp := &s.e.space
	bytes := s.subscriptionBytes()
	if bytes >= s.e.links.refusals.roomOfPeers() {
		return true
	}
	if sp.limits.Load() == nil {
		return false
	}
	var g *spaceplan.GroupLimits
	s.view(func(v sessionView) { g = sp.limitsOf(v.group()) })
	return bytes >= g.Memory.Level || s.persisted.Load() != nil && int64(s.subs.len.Load())*sizeSubscription+s.subs.nameBytes() >= g.Disk.Level
}

// lacksRoomForSession reports whether the client c is refused because it needs a further session.
func (c *Conn) lacksRoomForSession() bool {
	sp := &c.l.e.space
	limits := sp.limits.Load()
	if limits == nil {
		return false
	}
	g := sp.limitsOf(groupOfMountpoint(c.mountpoint))
	if c.expiry == 0 {
		return limits.Connections && !g.Modest
	}
	if g.Disk.Sessions {
		c.l.e.countRejection(limitShare, c.mountpoint)
	}
	return g.Disk.Sessions || g.Memory.Sessions || c.l.e.memoryPressure() == MemoryCritical && !g.Modest
}

// rejectAt counts a message that the program cannot add at the limit l, and returns the error for it.
func (e *Engine) rejectAt(l limit) error {
	e.countRejection(l, "")
	if l == limitMemory {
		return ErrNoMemory
	}
	return fmt.Errorf("%w: %s", ErrQuota, l)
}

// groupOfClient returns the group of a client of this node, or "".
func (e *Engine) groupOfClient(clientID string) (group string) {
	if s := e.sessionOf(clientID); s != nil {
		s.view(func(v sessionView) { group = v.group() })
	}
	return group
}

// The code below connects a tenant's max_storage to package spaceplan, and checks it between two passes.

// addQuotas gives the groups of c their storage quotas.
func (sp *space) addQuotas(c *spaceplan.Census) {
	for _, t := range sp.e.tenants.all() {
		g, d := c.ByName[t.topics], t.definition.Load()
		if g == nil || d.MaxStorage <= 0 || sp.e.guest != nil {
			t.space.ClearStored()
			continue
		}
		o := t.otherNodes()
		q := &spaceplan.Quota{
			Tenant: &t.space, Max: d.MaxStorage, ClusterScope: d.ClusterScope, HandedOver: t.handedOver.Load(),
			PeersSize: o.sum[quotaStorage], PeersMoved: o.sum[usageMoved],
			Nodes: o.nodes, Epoch: o.epoch, Complete: o.complete, Confirmed: o.confirmed[quotaStorage],
		}
		q.OnNode, q.InCluster = o.limits(d, quotaStorage)
		for _, u := range o.reports {
			q.Peers = append(q.Peers, fair.Holder{Size: u[quotaStorage], Fixed: u[usageFixed]})
			q.PeersClean = append(q.PeersClean, fair.Holder{Size: u[usageClean]})
		}
		g.Quota = q
	}
}

// exceedsQuota reports whether the tenant of a topic has no room for a publisher to have that many retained or delayed messages.
// Unlike the levels of a pass, this is exact at each request, so no burst can take the eighth that is left for queues.
func (sp *space) exceedsQuota(topic string, x amount) bool {
	t := sp.e.tenants.ofTopic(topic)
	if t == nil {
		return false
	}
	quota := min(t.definition.Load().MaxStorage, spaceplan.UnlimitedDisk)
	if quota == 0 {
		return false
	}
	_, retained, _ := sp.retained.of(owner{group: t.topics})
	_, delayed, _ := sp.delayed.of(owner{group: t.topics})
	return !fair.Admits(quota-quota/8, retained.plus(delayed).disk(), 0, x.disk())
}

// noteVolatile starts a pass early if a client of t gets many messages that the store does not see. The caller may hold Session.mu.
func (sp *space) noteVolatile(t *tenant, size int, now int64) {
	if quota := t.definition.Load().MaxStorage; quota > 0 && t.volatile.Add(int64(size)) > quota/16 && now >= sp.restsUntil.Load() {
		t.volatile.Store(0)
		sp.measuring.start()
	}
}

// A ledger records who has put how much into a pool that belongs to no session: retained messages, delayed messages or replays.
// mu is a leaf lock that guards the amounts. The accounts and the groups each add up to total, and none of them is zero.
type ledger struct {
	refusedAt, reportedAt atomic.Int64 // see notePoolLimit

	mu       sync.Mutex
	total    amount
	groups   map[string]*amount
	accounts map[owner]*account
}

// An owner is a client, with its group as far as that is known at the time.
type owner struct{ group, clientID string }

type account struct {
	amount
	topic string // of its first message, for finding its mountpoint
}

// An amount is a number of items and the size of their content.
type amount struct{ n, bytes int64 }

func amountOf(m *Message) amount { return amount{1, int64(message.Size(m))} }

func (a amount) plus(b amount) amount { return amount{a.n + b.n, a.bytes + b.bytes} }
func (a amount) negated() amount      { return amount{-a.n, -a.bytes} }

// disk and memory return the real size of that many messages.
func (a amount) disk() int64   { return a.bytes + a.n*sizeMessage }
func (a amount) memory() int64 { return a.bytes + a.n*queue.DeliveryOverhead }

// add adds x, which may be negative, to an account.
func (l *ledger) add(o owner, topic string, x amount) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.accounts == nil {
		l.accounts, l.groups = map[owner]*account{}, map[string]*amount{}
	}
	l.total = l.total.plus(x)
	a := l.accounts[o]
	if a == nil {
		a = &account{topic: topic}
		l.accounts[o] = a
	}
	if a.amount = a.plus(x); a.amount == (amount{}) {
		delete(l.accounts, o)
	}
	g := l.groups[o.group]
	if g == nil {
		g = new(amount)
		l.groups[o.group] = g
	}
	if *g = g.plus(x); *g == (amount{}) {
		delete(l.groups, o.group)
	}
}

// of returns the content of the pool, and the parts that belong to the group of o and to o.
func (l *ledger) of(o owner) (total, group, own amount) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if a := l.accounts[o]; a != nil {
		own = a.amount
	}
	if g := l.groups[o.group]; g != nil {
		group = *g
	}
	return l.total, group, own
}

// each calls f for all accounts, with the ledger locked.
func (l *ledger) each(f func(owner, account)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for o, a := range l.accounts {
		f(o, *a)
	}
}

// admits reports whether o may add to a pool with the given limits, of which 0 means none. A tenant gets at most a quarter.
func (l *ledger) admits(o owner, limit amount) bool {
	total, group, own := l.of(o)
	if o.group == "" {
		group = amount{}
	}
	within := func(limit, total, group, own int64) bool {
		return limit == 0 || fair.Admits(limit, total, group, own) && (tenantPrefixOf(o.group) == "" || 4*group < limit)
	}
	return within(limit.n, total.n, group.n, own.n) && within(limit.bytes, total.bytes, group.bytes, own.bytes)
}

// tenantPrefixOf returns the part of a topic or mountpoint that names its tenant, or "".
func tenantPrefixOf(name string) string {
	if rest, ok := strings.CutPrefix(name, topic.TenantPrefix); ok {
		if i := strings.IndexByte(rest, '/'); i >= 0 {
			return name[:len(topic.TenantPrefix)+i+1]
		}
	}
	return ""
}

// ownerOf returns the owner of a retained message.
func ownerOf(m *Message) owner { return owner{tenantPrefixOf(m.Topic), m.From} }
