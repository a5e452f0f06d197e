package engine

import (
	"cmp"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/fair"
	"github.com/lacewing-mqtt/lacewing/engine/internal/queue"
)

// This file has the pass that measures all holders, asks package fair for their shares, and limits those above them.

// A holder is something that takes space: a session, or the retained or delayed messages of one publisher.
type holder struct {
	footprint
	kind, name string   // see Holder
	s          *Session // nil for messages
	limited    bool
}

// A holderGroup is the clients of a tenant or a mountpoint, all other clients, or one stream, connector or link.
type holderGroup struct {
	name    string
	clients bool
	tenant  *tenant // set if it has a storage quota
	atQuota bool
	holders []holder
	// Sessions without their content, and the messages of small publishers, each count as one holder. Otherwise a client could
	// evade the rule by changing its ID.
	sessions, messages      footprint
	retained, retainedBytes int64
	groupLimits
}

// all yields the holders of g, including its two crowds.
func (g *holderGroup) all(yield func(*footprint) bool) {
	for i := range g.holders {
		if !yield(&g.holders[i].footprint) {
			return
		}
	}
	_ = yield(&g.sessions) && yield(&g.messages)
}

func (g *holderGroup) sum() (f footprint) {
	for x := range g.all {
		f.add(*x)
	}
	return f
}

// A census is the result of measuring.
type census struct {
	groups        []*holderGroup
	byName        map[string]*holderGroup // the groups of clients
	total         footprint
	retained      amount
	smallestQuota int64
	judged        bool // the holders that have reached their share are marked
}

// clientGroup returns the group of clients with the given name, and adds it if necessary.
func (c *census) clientGroup(name string) *holderGroup {
	g := c.byName[name]
	if g == nil {
		g = &holderGroup{name: name, clients: true}
		c.byName[name], c.groups = g, append(c.groups, g)
	}
	return g
}

// takeCensus measures all holders. No lock other than sp.mu is held.
func (sp *space) takeCensus() *census {
	e, c := sp.e, &census{byName: map[string]*holderGroup{}}
	c.clientGroup("")
	for _, t := range e.tenants.all() {
		g := c.clientGroup(t.topics)
		if quota := t.definition.Load().MaxStorage; quota > 0 && e.guest == nil {
			g.tenant, c.smallestQuota = t, min(cmp.Or(c.smallestQuota, quota), quota)
		}
	}
	for some := e.sessionsFrom(""); len(some) > 0; some = e.sessionsFrom(some[len(some)-1].clientID + "\x00") {
		for _, s := range some {
			h := holder{s: s}
			h.kind, h.name = s.holderName()
			var group string
			s.view(func(v sessionView) {
				if h.footprint, group = v.footprint(), v.group(); s.kind == kindLink {
					c.divideLink(v, &h)
				}
			})
			if !s.kind.has(isClient) {
				c.groups = append(c.groups, &holderGroup{name: group, holders: []holder{h}})
				continue
			}
			g := c.clientGroup(group)
			g.holders = append(g.holders, h)
			g.sessions.add(s.ownFootprint())
		}
	}
	c.retained = c.addMessages(&sp.retained, HolderRetained, e.retainer.persists(e.retainer.options.Load()))
	c.addMessages(&sp.delayed, HolderDelayed, true)
	for _, g := range c.groups {
		c.total.add(g.sum())
	}
	return c
}

// divideLink gives the tenants their parts of h, which is a link. The quota of the node that is down will cover those messages.
func (c *census) divideLink(v sessionView, h *holder) {
	for prefix, f := range h.s.queuedForTenants(v) {
		h.disk, h.memory, h.messages = max(h.disk-f.disk, 0), max(h.memory-f.memory, 0), max(h.messages-f.messages, 0)
		h.fixed, f.moved = h.disk, f.disk
		g := c.clientGroup(prefix)
		g.holders = append(g.holders, holder{footprint: f, kind: h.kind, name: h.name})
	}
}

// crowdFraction is the denominator of the part of a pool below which a publisher is no holder of its own.
const crowdFraction = 256

// addMessages adds the accounts of a ledger, and returns their sum.
func (c *census) addMessages(l *ledger, kind string, stored bool) amount {
	total, _, _ := l.of(owner{})
	l.each(func(o owner, a account) {
		g := c.clientGroup(cmp.Or(o.group, mountpointIn(c.byName, a.topic)))
		f := footprint{memory: a.memory(), messages: a.n}
		if stored {
			f.disk, f.fixed = a.disk(), a.disk()
		} else {
			f.volatile, f.pinned = a.disk(), a.disk()
		}
		if kind == HolderRetained {
			g.retained, g.retainedBytes = g.retained+a.n, g.retainedBytes+a.disk()
		}
		if f.memory < total.memory()/crowdFraction {
			g.messages.add(f)
		} else {
			g.holders = append(g.holders, holder{footprint: f, kind: kind, name: o.clientID})
		}
	})
	return total
}

// mountpointIn returns the longest key of groups that ends in a slash and begins a topic, or "".
func mountpointIn[G any](groups map[string]*G, topic string) string {
	for i := len(topic); i >= 0 && len(groups) > 1; {
		if i = strings.LastIndexByte(topic[:i], '/'); groups[topic[:i+1]] != nil {
			return topic[:i+1]
		}
	}
	return ""
}

// measure is one pass. It sets the limits for the given memory pressure. sp.mu is held.
func (sp *space) measure(pressure MemoryPressure) {
	e := sp.e
	began, used, usable := e.time(), e.usedDisk(), e.usableDisk()
	c := sp.takeCensus()
	used = min(used, e.usedDisk())
	for _, g := range c.groups {
		g.groupLimits = noLimits
	}

	var step int64
	var interval time.Duration
	if usable > 0 && (used >= watchedDisk(usable) || sp.short && used >= watchedDisk(usable)/8*7 || sp.nearlyFull.Load()) {
		step, interval = max(diskStep(usable), 1), time.Second
	}
	sp.short = interval > 0
	if quota := c.smallestQuota; quota > 0 {
		step, interval = min(cmp.Or(step, quota), max(quota/16, 1)), cmp.Or(interval, 5*time.Second)
		if e.links.on.Load() { // other nodes depend on the result
			interval = time.Second
		}
	}
	for _, t := range e.tenants.all() {
		if g := c.byName[t.topics]; g == nil || g.tenant == nil {
			t.stored.Store(nil)
		}
	}
	if e.hold.Load() != nil && e.refusesClients() || interval == 0 { // a restore applies no limits
		sp.ceilings, sp.held = nil, nil
		sp.pressed.Store(false)
	} else {
		sp.divideDisk(c, cmp.Or(usable, unlimitedDisk), used)
	}
	limits := &spaceLimits{groups: make(map[string]*groupLimits, len(c.byName)), retained: fair.Unlimited}
	if pressure != MemoryNormal {
		interval = 100 * time.Millisecond
		limits.retained = c.retained.memory() + c.divideMemory(pressure)
	}
	limits.connections = pressure == MemoryCritical && c.hasManySessions()
	for _, g := range c.groups {
		limits.groups[g.name] = new(g.groupLimits)
		g.bindSessions(pressure)
	}
	if interval == 0 {
		limits = nil
	}
	sp.limits.Store(limits)
	sp.report(c)
	e.links.refusals.setRoom(e, c.roomForPeers())
	sp.schedule(e.usedDisk(), step, interval, time.Duration(e.time()-began))
}

// unlimitedDisk stands for the capacity of a store without a limit.
const unlimitedDisk = 1 << 50

// A ceiling is the size down to which the holders under a limit drop messages.
type ceiling struct {
	bytes int64
	moved int64 // how much had come from other nodes when it was set
	epoch int64 // it is void once this changes
}

// ceiling returns the ceiling for holders that now have used.bytes. They pay only for what is published to them: whatever they had
// when the limit began to apply, and whatever has moved here, may stay. Planned work and failovers thus drop nothing.
func (sp *space) ceiling(key string, limit int64, used ceiling, next map[string]ceiling) int64 {
	n := used.bytes + diskStep(limit)
	if before, ok := sp.ceilings[key]; ok && before.epoch == used.epoch {
		n = min(n, before.bytes+max(used.moved-before.moved, 0))
	}
	used.bytes = max(n, limit)
	next[key] = used
	return used.bytes
}

// divideDisk sets the groups' limits for the quotas and the store, and takes away what exceeds them.
func (sp *space) divideDisk(c *census, usable, used int64) {
	displaced, mayDrop := sp.displaced.Load(), true
	if sp.pressed.Swap(false) && sp.e.isBoundByStoreLimit() { // everyone is being rejected, so the largest must now pay in full
		sp.ceilings = map[string]ceiling{"": {bytes: usable}}
	} else if sp.e.draining.Load() { // the queues are about to leave, and their moves need some room
		sp.ceilings, mayDrop = nil, false
	}
	ceilings, held := map[string]ceiling{}, map[*Session]int64{}
	for _, g := range c.groups {
		if g.tenant != nil {
			sp.divideQuota(g, ceilings, mayDrop)
		}
	}
	groups := make([]fair.Group, len(c.groups))
	for i, g := range c.groups {
		x := &groups[i]
		x.Holders = make([]fair.Holder, 0, len(g.holders)+2)
		for f := range g.all {
			if displaced && g.clients { // other files would only take the space that a queue gave up
				f.fixed = f.disk
			}
			x.Holders = append(x.Holders, fair.Holder{Size: f.disk, Fixed: f.fixed})
		}
		if len(g.holders) == 1 && g.holders[0].kind == HolderStream {
			h := &g.holders[0]
			before, known := sp.held[h.s]
			if x.History, x.Holders, x.Held = true, x.Holders[:1], before; !known {
				x.Held = h.disk
			}
		}
	}
	// Nobody here can free the rest, such as tombstones and the pages of sessions that have moved away.
	rest := used - c.total.disk
	if rest > diskStep(usable) {
		groups, rest = append(groups, fair.Group{Holders: []fair.Holder{{Size: rest, Fixed: rest}}}), 0
	}
	stop := fair.Stop(usable-rest, groups)
	keep := fair.Keep(sp.ceiling("", usable-sp.copyRoom.update(sp), ceiling{bytes: used}, ceilings)-rest, groups)
	var dropped int64 // by clients
	for i, g := range c.groups {
		if displaced && g.clients {
			continue
		}
		g.disk = resourceLimit{min(g.disk.level, stop[i]), g.disk.sessions || g.sessions.disk >= stop[i], g.disk.messages || g.messages.disk >= stop[i]}
		for k := range g.holders {
			h := &g.holders[k]
			if excess := h.disk - max(keep[i], h.fixed); excess > 0 && (mayDrop || !g.clients) {
				freed := h.s.giveWay(excess)
				if h.limited, h.disk = true, h.disk-freed; g.clients {
					dropped += freed
				}
			}
			if groups[i].History {
				held[h.s] = h.disk
			} else if h.disk >= stop[i] && h.disk > 0 && (h.fixed == h.disk || h.mayRefuse) {
				h.limited, h.stopped = true, true
			}
		}
	}
	// The next pass drops down to the lower ceiling.
	ceilings[""] = ceiling{bytes: ceilings[""].bytes - sp.copyRoom.widen(dropped, usable)}
	sp.ceilings, sp.held = ceilings, held
}

// giveWay drops about that many bytes of the oldest messages of s, and returns how many it has freed.
func (s *Session) giveWay(bytes int64) (freed int64) {
	if s.kind != kindStream {
		return s.dropOldest(bytes, false)
	}
	var limit streamLimit
	s.view(func(v sessionView) { limit.before, freed = v.offsetAfter(bytes) })
	if _, err := s.trimStream(s.e.ctx, limit); err != nil {
		if !errors.Is(err, errStreamMoving) {
			s.e.streams.logFailure("cannot shorten a stream", s.streamName(), err)
		}
		return 0
	}
	return freed
}

// Under memory pressure, every holder may still grow to one of these sizes, so that small clients keep working.
const (
	leastMemoryHigh     = 64 << 10
	leastMemoryCritical = 4 << 10
	// leastCrowd is the memory below which many small holders cannot be the cause of the pressure.
	leastCrowd = 256 << 10
)

// divideMemory sets the groups' limits for memory, and returns the bytes by which they may grow. What the holders have is not taken
// away. They divide the space up to the next level of pressure, so only the smaller ones still grow.
func (c *census) divideMemory(pressure MemoryPressure) (growth int64) {
	growth, least, crowd := c.total.memory/8, int64(leastMemoryHigh), c.total.memory/4
	if pressure == MemoryCritical {
		growth, least, crowd = c.total.memory/32, leastMemoryCritical, c.total.memory/8
	}
	crowd = max(crowd, leastCrowd)
	groups := make([]fair.Group, len(c.groups))
	for i, g := range c.groups {
		for f := range g.all {
			groups[i].Holders = append(groups[i].Holders, fair.Holder{Size: f.memory})
		}
	}
	for i, level := range fair.Keep(growth, groups) {
		g := c.groups[i]
		g.memory = resourceLimit{level: max(min(level, growth), least), sessions: g.sessions.memory >= crowd, messages: g.messages.memory >= crowd}
		g.modest = tenantPrefixOf(g.name) != "" && g.sum().memory < max(growth, leastCrowd)
		for k := range g.holders {
			h := &g.holders[k]
			h.closed = h.memory >= g.memory.level
		}
	}
	return max(growth, least)
}

// hasManySessions reports whether the sessions of all groups together are a cause of critical memory pressure.
func (c *census) hasManySessions() bool {
	var sum int64
	for _, g := range c.groups {
		sum += g.sessions.memory
	}
	return sum >= max(c.total.memory/8, leastCrowd)
}

// roomForPeers returns the size beyond which a client of another node must not grow what is copied to this one, or 0 for no limit.
func (c *census) roomForPeers() (room int64) {
	for _, g := range c.byName {
		if g.tenant == nil { // each node applies the quotas itself
			room = max(room, min(g.disk.level, g.memory.level), 1)
		}
	}
	if room == fair.Unlimited {
		return 0
	}
	return room
}

// bindSessions passes the limits of g to those of its sessions that have reached them.
func (g *holderGroup) bindSessions(pressure MemoryPressure) {
	for i := range g.holders {
		h := &g.holders[i]
		if h.s == nil || !h.stopped && !h.closed && h.s.bound.Load() == nil {
			continue
		}
		h.s.view(func(v sessionView) { v.bind(h.stopped, h.closed && pressure != MemoryNormal, &g.groupLimits) })
		if h.stopped {
			h.s.e.links.refusals.watch(h.s, 0)
		}
	}
}

// footprint is what a holder takes, in bytes. A message that several holders share is divided among them.
type footprint struct {
	disk      int64
	fixed     int64 // the part of disk that cannot be dropped
	elsewhere int64 // in pages that are still on another node
	memory    int64
	messages  int64

	volatile int64 // messages that are only in memory
	pinned   int64 // the part of volatile and elsewhere that cannot be dropped
	moved    int64 // the part of its size for a quota that belongs to another node's quota, because it has come from there

	mayRefuse bool // it rejects messages at its level, instead of only dropping old ones
	stopped   bool // it has reached the level of its group on disk
	closed    bool // the same for memory
}

func (f *footprint) add(x footprint) {
	f.disk, f.fixed, f.memory, f.messages = f.disk+x.disk, f.fixed+x.fixed, f.memory+x.memory, f.messages+x.messages
	f.elsewhere, f.volatile, f.pinned, f.moved = f.elsewhere+x.elsewhere, f.volatile+x.volatile, f.pinned+x.pinned, f.moved+x.moved
}

// The memory of a session with its connection, and of a subscription and a replay without their filters, in bytes.
const sessionMemory, subscriptionMemory, replayMemory = 1536, 350, 1300

// ownFootprint returns what s takes without its subscriptions and messages.
func (s *Session) ownFootprint() footprint {
	f := footprint{memory: sessionMemory}
	if s.persisted.Load() != nil {
		f.disk, f.fixed = sizeSession, sizeSession
	}
	return f
}

// subscriptionBytes returns the memory of the subscriptions of s.
func (s *Session) subscriptionBytes() int64 {
	bytes := int64(s.subs.len.Load())*subscriptionMemory + s.subs.nameBytes()
	if s.kind == kindLink {
		bytes += s.link.routes.bytes.Load()
	}
	return bytes
}

// slotFootprint returns a delivery's part of what it and its message take.
func slotFootprint(p *slot) (f footprint) {
	if f.memory = queue.SlotSize; p.Msg != nil {
		f.memory += int64(p.Msg.Memory()+queue.DeliveryOverhead-queue.SlotSize) / int64(max(p.Msg.Refs(), 1))
	}
	if p.Seq != 0 {
		if f.disk = sizeDelivery; p.Msg != nil {
			f.disk += storedSize(&p.Msg.Message) / p.Msg.Sharers()
		}
	} else {
		f.volatile = f.memory
	}
	return f
}

// byPriority returns pages in the order in which they are dropped.
func byPriority(q *queue.Queue) []*page {
	return slices.SortedStableFunc(q.AllPages(), func(x, y *page) int { return cmp.Compare(x.Priority, y.Priority) })
}
