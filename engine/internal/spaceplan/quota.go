package spaceplan

import (
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/fair"
)

// This file applies a tenant's max_storage. It divides the quota by the same rule as the store, but counts everything that the
// tenant makes this node hold, whether that is in the store, in memory or still on another node.

// Quota is a tenant's storage quota during one pass, and what the other nodes have reported about it. Sizes are in bytes.
type Quota struct {
	Tenant            *Tenant
	Max               int64 // as configured
	ClusterScope      bool  // Max applies to the cluster, and not to each node
	OnNode, InCluster int64 // the limits that follow from Max
	HandedOver        int64 // all delayed messages that other nodes have handed over

	Peers                 []fair.Holder // the Storage of each other node
	PeersSize, PeersMoved int64         // the sums of their Storage.Size and Storage.Moved
	PeersClean            []fair.Holder // the Storage.Clean of each other node
	Nodes                 int64         // the most nodes that have reported at one time, including this one
	Epoch                 int64         // changes when the sums cannot be compared with earlier ones
	Complete              bool          // all nodes have reported
	Confirmed             bool          // the cluster has been above the quota for so long that no report is outdated
}

// Tenant is what the passes remember about a tenant.
type Tenant struct {
	// Unmeasured says that it has had a storage quota from the beginning, and no pass has applied that yet.
	Unmeasured bool

	stored        atomic.Pointer[Storage]
	awaitsReports int64 // until then, it drops nothing unless another node has reported
	credit        moveCredit
}

// Storage is what a pass has measured for a tenant with a storage quota. It is immutable.
type Storage struct {
	fair.Holder       // without the retained messages and the clean sessions
	Clean       int64 // what the clean sessions have
	Retained    int64 // every node has a copy, so each counts them itself
	Moved       int64 // an increase is data that has come from another node, and was not published here
}

// Stored returns the last measurement, or nil. It may be called during a pass.
func (t *Tenant) Stored() *Storage { return t.stored.Load() }

// ClearStored discards the measurement of a tenant that has no storage quota.
func (t *Tenant) ClearStored() { t.stored.Store(nil) }

// divideQuota limits the group of a tenant to its storage quota, and takes away what exceeds it.
func (p *Planner) divideQuota(g *Group, s *State, next map[string]ceiling, mayDrop bool) {
	q, t := g.Quota, g.Quota.Tenant
	if t.Unmeasured {
		t.Unmeasured = false
		if s.Clustered && !q.ClusterScope && g.recoverMoves(q.Max) {
			t.awaitsReports = s.Now + 2*moveCreditTime
		}
	}
	mayDrop = mayDrop && (q.Nodes > 1 || s.Now >= t.awaitsReports)
	// Both rooms come from the sizes before any drop. If a durable queue has to drop messages, nothing is left for clean ones either way.
	stop, keep := p.quotaRoom(g, s.Now, next)
	cleanStop, cleanKeep := p.cleanQuotaRoom(g, next)
	level := g.applyQuota(false, stop, keep, mayDrop)
	g.CleanQuota = g.applyQuota(true, cleanStop, cleanKeep, mayDrop)
	g.Disk = Limit{Level: level, Sessions: g.Sessions.Charged().Size+s.SessionSize > level, Messages: g.Messages.Charged().Size >= level}
	g.AtQuota = g.AtQuota || g.Disk.Sessions || g.Disk.Messages
}

// applyQuota limits the holders of one rank, which together must refuse to grow at stop, and may have keep. It returns their level.
func (g *Group) applyQuota(isClean bool, stop, keep int64, mayDrop bool) (level int64) {
	var holders []fair.Holder
	for f := range g.all {
		if f.Clean == isClean {
			holders = append(holders, f.Charged())
		}
	}
	level = fair.Stop(UnlimitedDisk, []fair.Group{{Holders: holders, Quota: stop}})[0]
	keep = fair.Keep(UnlimitedDisk, []fair.Group{{Holders: holders, Quota: keep}})[0]
	for i := range g.Holders {
		h := &g.Holders[i]
		if h.Clean != isClean {
			continue
		}
		has := h.Charged()
		if excess := has.Size - max(keep, has.Fixed); excess > 0 && mayDrop {
			h.Footprint = h.Queue.DropForQuota(excess)
			h.LosesMessages = true
			g.AtQuota = true
		}
		if size := h.Charged().Size; size >= level && size > 0 {
			h.AtDiskLimit = h.Queue == nil || h.MayRefuse
			h.LosesMessages = h.LosesMessages || h.AtDiskLimit
			g.AtQuota = true
		}
	}
	return level
}

// cleanQuotaRoom is quotaRoom for the clean sessions, and follows it. They get what the durable holders leave, but at least an eighth of
// the quota on top. Otherwise one forgotten queue would leave a healthy subscriber no room for a burst.
func (p *Planner) cleanQuotaRoom(g *Group, next map[string]ceiling) (stop, keep int64) {
	q, own := g.Quota, g.Quota.Tenant.Stored()
	durable := own.Size + own.Retained
	here := durable + own.Clean
	everywhere := here + q.PeersSize
	for _, peer := range q.PeersClean {
		everywhere += peer.Size
	}
	room := func(limit int64) int64 { return fair.Room(limit-durable-q.PeersSize, q.PeersClean) }
	total := p.ceiling(g.Name+"*clean", q.InCluster, ceiling{bytes: everywhere, epoch: q.Epoch}, next)
	stop, keep = room(q.InCluster), room(total)
	if !q.ClusterScope {
		onNode := q.OnNode + sumOf(g.durable).Moved
		kept := p.ceiling(g.Name+"clean", onNode, ceiling{bytes: here}, next)
		stop, keep = min(stop, onNode-durable), min(keep, kept-durable)
	}
	least := max(q.InCluster/8/q.Nodes, 1)
	return max(stop, least), max(keep, least)
}

// quotaRoom records the Storage of a tenant. It returns the size on this node at which its durable holders must refuse to grow, and
// the size that they may keep.
func (p *Planner) quotaRoom(g *Group, now int64, next map[string]ceiling) (stop, keep int64) {
	q, t := g.Quota, g.Quota.Tenant
	sum, withClean := sumOf(g.durable), g.Sum()
	all := sum.Charged()
	own := &Storage{
		Size: all.Size - g.RetainedBytes, Fixed: all.Fixed - g.RetainedBytes,
		Clean:    withClean.Charged().Size - all.Size,
		Retained: g.RetainedBytes,
		Moved:    sum.Moved + q.HandedOver,
	}
	t.stored.Store(own)
	// Retained messages cannot be dropped, so they always leave an eighth of a limit to the rest.
	room := func(limit int64, peers []fair.Holder) int64 {
		return own.Retained + max(fair.Room(max(limit-own.Retained, limit/8), peers), 1)
	}
	key := g.Name + "*"
	used := ceiling{bytes: all.Size + q.PeersSize, moved: own.Moved + q.PeersMoved, epoch: q.Epoch}
	if before, known := p.ceilings[key]; !known || before.epoch != q.Epoch || t.credit.limit != q.InCluster {
		t.credit = moveCredit{limit: q.InCluster, moved: used.moved, openUntil: now + 2*moveCreditTime}
	}
	total := p.ceiling(key, q.InCluster, used, next)
	total = t.credit.restrict(total, used.moved, q.Complete, now)
	stop, keep = room(q.InCluster, q.Peers), room(total, nil)
	if q.Confirmed {
		keep = max(room(total, q.Peers), own.Retained+total/8/q.Nodes)
	}
	if !q.ClusterScope { // a session brings its part of the previous node's quota along
		onNode := q.OnNode + sum.Moved
		kept := p.ceiling(g.Name, onNode, ceiling{bytes: all.Size, moved: own.Moved}, next)
		stop = min(stop, room(onNode, nil))
		keep = min(keep, room(kept, nil))
	}
	return stop, keep
}

// recoverMoves is called at the first pass after a start, because the store does not record which queues have come from other nodes.
// If g is further above its quota for each node than publishing can take it, all of its queues count as moved, and the result is true.
func (g *Group) recoverMoves(quota int64) bool {
	if sum := sumOf(g.durable); sum.Charged().Size-quota <= quota/8 {
		return false
	}
	for i := range g.Holders {
		if h := &g.Holders[i]; h.Queue != nil {
			h.Footprint = h.Queue.CountAsMoved()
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

// restrict returns the part of a ceiling that the tenant may keep. complete is Quota.Complete.
func (m *moveCredit) restrict(ceiling, moved int64, complete bool, now int64) int64 {
	if now >= m.periodEnd {
		m.recent = [2]int64{0, m.recent[0]}
		m.periodEnd = now + moveCreditTime
	}
	m.recent[0] += max(moved-m.moved, 0)
	m.moved = moved
	if !complete {
		m.openUntil = now + 2*moveCreditTime
	}
	if now < m.openUntil {
		m.base = max(m.base, ceiling)
	}
	return min(ceiling, m.base+min(m.recent[0]+m.recent[1], m.base))
}
