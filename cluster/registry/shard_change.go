package registry

import (
	"maps"

	"github.com/lacewing-mqtt/lacewing/engine"
)

// shardChange is the change of one shard from the view old to v. Its methods are called with sh.mu held.
type shardChange struct {
	r       *Registry
	old, v  *homeView
	n       int // the number of the shard
	sh      *homeShard
	removed map[string]bool // the nodes that are no longer members

	// consecutive is false if this node was down or has skipped an epoch, so that its entries may be outdated.
	consecutive bool
	owner       string // in v
	owns        bool   // this node is the owner in v
	backsUp     bool   // this node is the backup owner in v
}

// updateShard moves shard n from the view old to v. It appends the reports for the shard's new owner to handOff.
// removed holds the nodes that are no longer members. The caller holds sh.mu.
func (r *Registry) updateShard(old, v *homeView, n int, sh *homeShard, removed map[string]bool, members []string, handOff []Report) []Report {
	self := r.o.Self
	c := shardChange{
		r: r, old: old, v: v, n: n, sh: sh, removed: removed,
		consecutive: v.isConsecutive(old, self), owner: v.owner(n), owns: v.owner(n) == self, backsUp: v.top[n][1] == self,
	}
	lostTrack := sh.forget(func(node string) bool { return removed[node] })
	c.settleConnecting()
	c.settleClaims()
	c.scheduleDueWills()
	handOff = c.relocateEntries(handOff)
	handOff = c.relocateWills(handOff)
	if v.tiebreaker != "" { // it has no sessions, and no pull would say so; the wills of its entries are scheduled by now
		lostTrack = sh.forget(func(node string) bool { return node == v.tiebreaker }) || lostTrack
	}
	c.choosePulls(members)
	if lostTrack {
		r.search(v, n)
	}
	return handOff
}

// settleConnecting drops the wills of connecting clients that this node no longer backs up. If the client's home has failed, its will
// becomes an entry, because the client may have received its CONNACK.
func (c *shardChange) settleConnecting() {
	for id, w := range c.sh.connecting {
		node, isUp := w.home.Value().node, c.v.isUp(w.home)
		if isUp && (c.owns || c.backsUp) && c.v.backupOwner(c.n, node) == c.r.o.Self {
			continue
		}
		hasFailed := !isUp && c.consecutive && !c.removed[node]
		if e, known := c.sh.entries[id]; hasFailed && (!known || e.fence.Before(w.fence)) {
			c.sh.put(id, homeEntry{fence: w.fence, home: w.home, will: w})
		}
		delete(c.sh.connecting, id)
	}
}

// settleClaims ends the claims of nodes that have failed or restarted, and all claims of a shard that this node does not own. A node that
// failed with an unsettled claim may have the session without having reported it.
func (c *shardChange) settleClaims() {
	for id, claim := range c.sh.claims {
		if c.owns && c.v.up[claim.node] == c.old.up[claim.node] {
			continue
		}
		incarnation, wasUp := c.old.incarnations[claim.node]
		e, known := c.sh.entries[id]
		switch {
		case !c.owns || !c.consecutive || c.removed[claim.node]:
			claim.orphaned = false
		case !wasUp || claim.orphaned:
		case !known:
			c.sh.put(id, presumedEntry(claim.grant.Fence, incarnation))
		case e.fence.Before(claim.grant.Fence):
			e.transient = false // the new session may be persistent
			c.sh.put(id, e)
			claim.orphaned = e.home.Value().node != claim.node && c.r.mayHaveCrashed(claim.node)
		}
		if !claim.orphaned {
			delete(c.sh.claims, id)
		}
	}
}

// scheduleDueWills takes the wills out of the entries whose homes are down, and schedules them.
func (c *shardChange) scheduleDueWills() {
	for id, e := range c.sh.entries {
		w := e.will
		if w == nil || c.v.isUp(e.home) {
			continue
		}
		if e.transient { // the will is due when the session ends [MQTT-3.1.2-8]
			w.w.Delay = 0
		}
		e.will, e.reported = nil, true
		c.sh.entries[id] = e
		if e.home.Value().node != c.r.o.Self { // the backup owner publishes the wills of this node's clients
			c.r.scheduleWill(c.sh, id, w)
		}
	}
}

// relocateEntries drops the entries that this node no longer keeps. The new owner cannot pull those of a home that is down, so their
// reports are appended to handOff.
func (c *shardChange) relocateEntries(handOff []Report) []Report {
	for id, e := range c.sh.entries {
		isUp := c.v.isUp(e.home)
		isOutdated := isUp && !c.consecutive // it will be pulled again
		isResponsible := c.owns || c.backsUp && e.home.Value().node == c.owner
		if isResponsible && !isOutdated {
			continue
		}
		if !isUp {
			handOff = append(handOff, c.relocateEntry(id, e))
		}
		delete(c.sh.entries, id)
	}
	return handOff
}

// relocateEntry returns the report that passes an entry on. It takes the client's delayed will along, because the owner could not tell a
// separate report from a duplicate of a will that it has published.
func (c *shardChange) relocateEntry(id string, e homeEntry) Report {
	home := e.home.Value()
	p := Report{Kind: ReportRelocated, ClientID: id, Fence: e.fence, Home: home.node, Since: home.since, Boot: home.boot}
	p.Presence.Transient = e.transient
	if w := c.sh.wills[id]; w != nil && w.home == e.home && w.at > c.r.instant() {
		p.Presence.Will, p.Presence.WillAt = &w.w, c.r.clock.Wall(w.at)
		delete(c.sh.wills, id)
	}
	return p
}

// relocateWills appends the remaining wills that are not yet due to handOff, unless this node owns the shard.
func (c *shardChange) relocateWills(handOff []Report) []Report {
	if c.owns {
		return handOff
	}
	for id, w := range c.sh.wills {
		if w.at <= c.r.instant() {
			continue
		}
		home := w.home.Value()
		handOff = append(handOff, Report{
			Kind: ReportRelocated, ClientID: id, Fence: w.fence, Home: home.node, Since: home.since, Boot: home.boot,
			Presence: engine.Presence{Will: &w.w, WillAt: c.r.clock.Wall(w.at)},
		})
		delete(c.sh.wills, id)
	}
	return handOff
}

// choosePulls decides which nodes to pull sessions from.
func (c *shardChange) choosePulls(members []string) {
	owned := c.consecutive && c.old.owner(c.n) == c.r.o.Self
	switch {
	case c.owns && !owned:
		c.pullFromAll(members)
	case c.owns || c.backsUp:
		c.pullFromChanged()
	default:
		c.sh.awaiting, c.sh.unsure, c.sh.fresh = nil, nil, false
	}
}

// backedUp reports whether this node has been the backup owner until now.
func (c *shardChange) backedUp() bool { return c.consecutive && c.old.top[c.n][1] == c.r.o.Self }

// pullFromAll makes a new owner wait for the sessions of all nodes.
func (c *shardChange) pullFromAll(members []string) {
	sh := c.sh
	known := "" // as the backup owner, this node already knows all clients of the previous owner
	if previous := c.old.owner(c.n); c.backedUp() && !sh.awaiting[previous] {
		known = previous
	}
	sh.fresh, sh.awaiting = true, map[string]bool{}
	for node := range c.v.sources {
		sh.awaiting[node] = true
	}
	sh.unsure, sh.doubted = make(map[string]bool, len(members)), nil
	for _, node := range members {
		if node != known {
			sh.unsure[node] = true
		}
	}
}

// pullFromChanged makes the owner wait for the nodes that have come up or restarted. The backup owner waits only for the owner, and also does
// so if either of the two is new in its role.
func (c *shardChange) pullFromChanged() {
	sh := c.sh
	if !c.owns {
		sh.unsure = nil
	}
	maps.DeleteFunc(sh.awaiting, func(node string, _ bool) bool {
		_, isPulled := c.v.sources[node]
		return !isPulled || c.backsUp && node != c.owner
	})
	resync := c.backsUp && (!c.backedUp() || c.old.owner(c.n) != c.owner)
	for node, l := range c.v.sources {
		isSource := c.owns || node == c.owner
		if isSource && (resync || c.old.up[node] != l) {
			if sh.awaiting == nil {
				sh.awaiting = map[string]bool{}
			}
			sh.awaiting[node] = true
		}
	}
	sh.fresh = sh.fresh && c.owns && len(sh.awaiting) > 0
}
