package engine

import (
	"github.com/lacewing-mqtt/lacewing/engine/internal/fair"
	"github.com/lacewing-mqtt/lacewing/engine/internal/spaceplan"
)

// This file connects a tenant's max_storage to package spaceplan, and checks it between two passes.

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
