package registry

import (
	"maps"
	"slices"
	"time"

	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// applyLiveness switches to a new liveness table: it updates all shards, reroutes queued reports and starts the pulls.
func (r *Registry) applyLiveness(m raftstore.Liveness) {
	r.viewMu.Lock()
	defer r.viewMu.Unlock()
	old, v := r.view.Load(), newHomeView(m)
	if old == nil {
		old = newHomeView(raftstore.Liveness{})
	} else if v.epoch == old.epoch && maps.Equal(v.up, old.up) {
		return
	}
	v.follow(old, r.o.Self)
	v.downAt = maps.Collect(maps.All(old.downAt))
	maps.DeleteFunc(v.downAt, func(_ string, at time.Time) bool { return r.now().Sub(at) >= willGrace })
	for node, l := range old.up {
		if v.up[node] != l {
			v.downAt[node] = r.now()
		}
	}
	r.view.Store(v)
	close(old.superseded)
	if v.epoch == 0 || v.epoch <= old.epoch { // the node has left its cluster, so all state is obsolete
		r.reset()
	}
	if v.epoch == 0 {
		return
	}
	members := r.o.Members()
	removed := map[string]bool{}
	var crashed []string // replicated homes that may have failed before they reported all of their sessions
	for node, l := range old.up {
		_, up := v.up[node]
		removed[node] = !up && !slices.Contains(members, node)
		if v.up[node] != l && !removed[node] && node != old.tiebreaker && r.mayHaveCrashed(node) {
			crashed = append(crashed, node)
		}
	}
	var handOff []Report // reports for the new owners
	for n := range r.shards {
		sh := &r.shards[n]
		sh.mu.Lock()
		handOff = r.updateShard(old, v, n, sh, removed, members, handOff)
		if v.owner(n) == r.o.Self {
			sh.doubt(crashed, r.now())
		}
		delete(sh.unsure, v.tiebreaker) // it has no sessions
		sh.epoch = v.epoch
		sh.mu.Unlock()
	}
	r.mu.Lock()
	for _, b := range r.outboxes {
		handOff = append(handOff, b.reroute(v)...)
	}
	r.mu.Unlock()
	for _, p := range handOff {
		r.sendReport(p)
	}
	r.startPulls(v)
	if old.epoch > 0 {
		r.log.Info("registry shards reassigned", "epoch", v.epoch, "up", len(v.up))
	}
}

// mayHaveCrashed reports whether a home that has gone down is replicated, and was not stopped gracefully.
func (r *Registry) mayHaveCrashed(node string) bool {
	row := r.o.Home(node)
	return row.Replicated() && row.GraceMillis == 0
}

// reset clears all shards and outboxes.
func (r *Registry) reset() {
	for n := range r.shards {
		sh := &r.shards[n]
		sh.mu.Lock()
		sh.entries, sh.claims, sh.wills, sh.connecting, sh.awaiting, sh.unsure, sh.fresh = nil, nil, nil, nil, nil, nil, false
		sh.due.Store(0)
		sh.mu.Unlock()
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, b := range r.outboxes {
		b.clear()
	}
}

// forget drops what the shard knows about removed nodes, which are responsible for their own clients and wills. It reports
// whether such a node may have had a persistent session. The caller holds sh.mu.
func (sh *homeShard) forget(isRemoved func(node string) bool) (lostTrack bool) {
	maps.DeleteFunc(sh.claims, func(_ string, c *homeClaim) bool { return c.orphaned && isRemoved(c.node) })
	for node := range sh.unsure {
		if isRemoved(node) {
			delete(sh.unsure, node)
			lostTrack = true
		}
	}
	for id, e := range sh.entries {
		if isRemoved(e.home.Value().node) {
			delete(sh.entries, id)
			lostTrack = lostTrack || !e.transient
		}
	}
	return lostTrack
}

// forgetRemovedNodes drops the entries and the outboxes of nodes that are no longer members.
func (r *Registry) forgetRemovedNodes() {
	r.viewMu.Lock()
	defer r.viewMu.Unlock()
	v := r.view.Load()
	members := r.o.Members()
	isRemoved := func(node string) bool { // one that is still up is left to the next view
		_, up := v.up[node]
		return !up && !slices.Contains(members, node)
	}
	r.dropOutboxes(isRemoved)
	searches := false
	for n := range r.shards {
		sh := &r.shards[n]
		sh.mu.Lock()
		if sh.forget(isRemoved) {
			r.search(v, n)
			searches = true
		}
		maps.DeleteFunc(sh.doubted, func(node string, _ time.Time) bool { return !sh.unsure[node] })
		sh.mu.Unlock()
	}
	if searches {
		r.startPulls(v)
	}
}
