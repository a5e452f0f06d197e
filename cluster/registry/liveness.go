package registry

import (
	"maps"
	"slices"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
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
		if v.up[node] != l && !removed[node] && r.mayHaveCrashed(node) {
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

// updateShard moves shard n from the view old to v. It appends the reports for the shard's new owner to handOff.
// removed holds the nodes that are no longer members. The caller holds sh.mu.
func (r *Registry) updateShard(old, v *homeView, n int, sh *homeShard, removed map[string]bool, members []string, handOff []Report) []Report {
	self := r.o.Self
	// If this node was down or has skipped an epoch, its entries may be outdated.
	consecutive := v.isConsecutive(old, self)
	owns, owned := v.owner(n) == self, consecutive && old.owner(n) == self
	backsUp := v.top[n][1] == self
	owner := v.owner(n)
	lostTrack := sh.forget(func(node string) bool { return removed[node] })
	for id, w := range sh.connecting {
		e, known := sh.entries[id]
		switch {
		case v.isUp(w.home) && (owns || backsUp) && v.backupOwner(n, w.home.Value().node) == self:
			continue
		case !v.isUp(w.home) && consecutive && !removed[w.home.Value().node] && (!known || e.fence.Before(w.fence)): // the client may have received its CONNACK
			sh.put(id, homeEntry{fence: w.fence, home: w.home, will: w})
		}
		delete(sh.connecting, id)
	}
	for id, c := range sh.claims {
		if owns && v.up[c.node] == old.up[c.node] {
			continue
		}
		// A node that failed with an unsettled claim may have the session without having reported it.
		inc, wasUp := old.incarnations[c.node]
		e, known := sh.entries[id]
		switch {
		case !owns || !consecutive || removed[c.node]:
			c.orphaned = false
		case !wasUp || c.orphaned:
		case !known:
			sh.put(id, presumedEntry(c.grant.Fence, inc))
		case e.fence.Before(c.grant.Fence):
			e.transient = false // the new session may be persistent
			sh.put(id, e)
			c.orphaned = e.home.Value().node != c.node && r.mayHaveCrashed(c.node)
		}
		if !c.orphaned {
			delete(sh.claims, id)
		}
	}
	for id, e := range sh.entries {
		home := e.home.Value()
		up := v.isUp(e.home)
		if !up && e.will != nil {
			w := e.will
			if e.transient { // the will is due when the session ends [MQTT-3.1.2-8]
				w.w.Delay = 0
			}
			e.will, e.reported = nil, true
			sh.entries[id] = e
			if home.node != self { // the backup owner publishes the wills of this node's clients
				r.scheduleWill(sh, id, w)
			}
		}
		switch {
		case up && !consecutive:
			delete(sh.entries, id) // it will be pulled again
		case owns || backsUp && home.node == owner:
		case up:
			delete(sh.entries, id)
		default:
			p := Report{Kind: ReportRelocated, ClientID: id, Fence: e.fence, Home: home.node, Since: home.since, Boot: home.boot}
			p.Presence.Transient = e.transient
			// Send the will in the same report. The owner could not tell a separate one from a duplicate of a will that
			// it has published.
			if w := sh.wills[id]; w != nil && w.home == e.home && w.at > r.instant() {
				p.Presence.Will, p.Presence.WillAt = &w.w, r.clock.Wall(w.at)
				delete(sh.wills, id)
			}
			handOff = append(handOff, p)
			delete(sh.entries, id)
		}
	}
	if !owns {
		for id, w := range sh.wills {
			if w.at > r.instant() {
				l := w.home.Value()
				handOff = append(handOff, Report{Kind: ReportRelocated, ClientID: id, Fence: w.fence, Presence: engine.Presence{Will: &w.w, WillAt: r.clock.Wall(w.at)}, Home: l.node, Since: l.since, Boot: l.boot})
				delete(sh.wills, id)
			}
		}
	}
	// Decide which nodes to pull sessions from.
	switch {
	case owns && !owned:
		// As the backup owner, this node already knows all clients of the previous owner.
		known := ""
		if consecutive && old.top[n][1] == self && !sh.awaiting[old.owner(n)] {
			known = old.owner(n)
		}
		sh.fresh, sh.awaiting = true, map[string]bool{}
		for node := range v.up {
			sh.awaiting[node] = true
		}
		sh.unsure, sh.doubted = make(map[string]bool, len(members)), nil
		for _, node := range members {
			if node != known {
				sh.unsure[node] = true
			}
		}
	case owns, backsUp:
		if !owns {
			sh.unsure = nil
		}
		resync := backsUp && (!consecutive || old.top[n][1] != self || old.owner(n) != owner)
		for node := range sh.awaiting {
			if _, up := v.up[node]; !up || backsUp && node != owner {
				delete(sh.awaiting, node)
			}
		}
		for node, l := range v.up {
			if (owns || node == owner) && (resync || old.up[node] != l) {
				if sh.awaiting == nil {
					sh.awaiting = map[string]bool{}
				}
				sh.awaiting[node] = true
			}
		}
		sh.fresh = sh.fresh && owns && len(sh.awaiting) > 0
	default:
		sh.awaiting, sh.unsure, sh.fresh = nil, nil, false
	}
	if lostTrack {
		r.search(v, n)
	}
	return handOff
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
