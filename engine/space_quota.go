package engine

import (
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/fair"
)

// This file applies a tenant's max_storage. It divides the quota by the same rule as the store, but counts everything that the
// tenant makes this node hold, whether that is in the store, in memory or still on another node.

// tenantStorage is what the last pass has measured for a tenant with a storage quota. It is immutable.
type tenantStorage struct {
	fair.Holder       // without the retained messages
	retained    int64 // every node has a copy, so each counts them itself
	moved       int64 // an increase is data that has come from another node, and was not published here
}

// charged returns what f counts for a quota.
func (f *footprint) charged() fair.Holder {
	return fair.Holder{Size: f.disk + f.elsewhere + f.volatile, Fixed: f.fixed + f.pinned}
}

// divideQuota limits the group of a tenant to its storage quota, and takes away what exceeds it.
func (sp *space) divideQuota(g *holderGroup, next map[string]ceiling, mayDrop bool) {
	t, d, now := g.tenant, g.tenant.definition.Load(), sp.e.time()
	if t.unmeasured {
		t.unmeasured = false
		if sp.e.links.on.Load() && !d.ClusterScope && g.recoverMoves(d.MaxStorage) {
			t.awaitsReports = now + 2*moveCreditTime
		}
	}
	o, sum := t.otherNodes(), g.sum()
	all := sum.charged()
	mayDrop = mayDrop && (o.nodes > 1 || now >= t.awaitsReports)
	own := &tenantStorage{fair.Holder{Size: all.Size - g.retainedBytes, Fixed: all.Fixed - g.retainedBytes}, g.retainedBytes, sum.moved + t.handedOver.Load()}
	t.stored.Store(own)
	var peers []fair.Holder
	for _, u := range o.reports {
		peers = append(peers, fair.Holder{Size: u[quotaStorage], Fixed: u[usageFixed]})
	}
	// Retained messages cannot be dropped, so they always leave an eighth of a limit to the rest.
	room := func(limit int64, peers []fair.Holder) int64 {
		return own.retained + max(fair.Room(max(limit-own.retained, limit/8), peers), 1)
	}
	onNode, inCluster := o.limits(d, quotaStorage)
	stop := room(inCluster, peers)
	key, used := g.name+"*", ceiling{all.Size + o.sum[quotaStorage], own.moved + o.sum[usageMoved], o.epoch}
	if before, known := sp.ceilings[key]; !known || before.epoch != o.epoch || t.credit.limit != inCluster {
		t.credit = moveCredit{limit: inCluster, moved: used.moved, openUntil: now + 2*moveCreditTime}
	}
	total := t.credit.restrict(sp.ceiling(key, inCluster, used, next), used.moved, o.complete, now)
	keep := room(total, nil)
	if o.confirmed[quotaStorage] {
		keep = max(room(total, peers), own.retained+total/8/o.nodes)
	}
	if !d.ClusterScope { // a session brings its part of the previous node's quota along
		onNode += sum.moved
		stop, keep = min(stop, room(onNode, nil)), min(keep, room(sp.ceiling(g.name, onNode, ceiling{bytes: all.Size, moved: own.moved}, next), nil))
	}

	x := []fair.Group{{Quota: stop}}
	for f := range g.all {
		x[0].Holders = append(x[0].Holders, f.charged())
	}
	level := fair.Stop(unlimitedDisk, x)[0]
	g.disk = resourceLimit{level: level, sessions: g.sessions.charged().Size+sizeSession > level, messages: g.messages.charged().Size >= level}
	g.atQuota = g.disk.sessions || g.disk.messages
	x[0].Quota = keep
	keep = fair.Keep(unlimitedDisk, x)[0]
	for i := range g.holders {
		h := &g.holders[i]
		has := h.charged()
		if excess := has.Size - max(keep, has.Fixed); excess > 0 && mayDrop {
			h.s.dropOldest(excess, true)
			h.s.view(func(v sessionView) { h.footprint = v.footprint() })
			h.limited, g.atQuota = true, true
		}
		if size := h.charged().Size; size >= level && size > 0 {
			h.stopped, g.atQuota = h.s == nil || h.mayRefuse, true
			h.limited = h.limited || h.stopped
		}
	}
}

// recoverMoves is called at the first pass after a start, because the store does not record which queues have come from other nodes.
// If g is further above its quota for each node than publishing can take it, all of its queues count as moved, and the result is true.
func (g *holderGroup) recoverMoves(quota int64) bool {
	if sum := g.sum(); sum.charged().Size-quota <= quota/8 {
		return false
	}
	for i := range g.holders {
		if h := &g.holders[i]; h.s != nil {
			h.s.view(func(v sessionView) {
				v.countAsMoved()
				h.footprint = v.footprint()
			})
		}
	}
	return true
}

// moveCreditTime is the least time for which a move raises the ceiling of the cluster. The most is twice as long.
const moveCreditTime = int64(15 * time.Second)

// A moveCredit keeps moves from raising a tenant's ceiling in the cluster for good. A move between two reporting nodes adds no data.
// It needs room only while both nodes count the session.
type moveCredit struct {
	limit     int64    // the limit for which it was begun
	base      int64    // the highest ceiling until openUntil
	openUntil int64    // until then, data may arrive that no report has included
	moved     int64    // ceiling.moved at the last pass
	recent    [2]int64 // the bytes that have moved in the current period and in the one before
	periodEnd int64
}

// restrict returns the part of a ceiling that the tenant may keep. complete is otherNodes.complete.
func (m *moveCredit) restrict(ceiling, moved int64, complete bool, now int64) int64 {
	if now >= m.periodEnd {
		m.recent, m.periodEnd = [2]int64{0, m.recent[0]}, now+moveCreditTime
	}
	m.recent[0], m.moved = m.recent[0]+max(moved-m.moved, 0), moved
	if !complete {
		m.openUntil = now + 2*moveCreditTime
	}
	if now < m.openUntil {
		m.base = max(m.base, ceiling)
	}
	return min(ceiling, m.base+min(m.recent[0]+m.recent[1], m.base))
}

// exceedsQuota reports whether the tenant of a topic has no room for a publisher to have that many retained or delayed messages.
// Unlike the levels of a pass, this is exact at each request, so no burst can take the eighth that is left for queues.
func (sp *space) exceedsQuota(topic string, x amount) bool {
	t := sp.e.tenants.ofTopic(topic)
	if t == nil {
		return false
	}
	quota := min(t.definition.Load().MaxStorage, unlimitedDisk)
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
		sp.e.pager.start(&sp.measuring)
	}
}
