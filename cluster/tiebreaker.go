package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"syscall"
	"time"

	"github.com/lacewing-mqtt/lacewing/cluster/replica"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// A member is a server or a tiebreaker. All members vote, store copies and relay routes and retained messages. For all other work the
// tiebreaker is the last in line, and nothing waits for it while the servers that are up are a quorum. See "A tiebreaker" in DESIGN.md.

// IsTiebreaker reports whether a member, which may be down, has that role.
func (c *Cluster) IsTiebreaker(id string) bool {
	if id == c.self {
		return c.o.Tiebreaker
	}
	m, _ := c.store.Load().MemberRecord(id)
	return m.Tiebreaker
}

// Servers returns the members that are not tiebreakers, whether they are up or not, sorted by name.
func (c *Cluster) Servers() []raftstore.Member {
	return slices.DeleteFunc(c.store.Load().Members(), func(m raftstore.Member) bool { return c.IsTiebreaker(m.ID) })
}

// compareRoles orders a server before a tiebreaker.
func compareRoles(aIsTiebreaker, bIsTiebreaker bool) int {
	switch {
	case aIsTiebreaker == bIsTiebreaker:
		return 0
	case aIsTiebreaker:
		return 1
	}
	return -1
}

// checkOnlyTiebreaker returns an error if m is a tiebreaker, and so is a member that m does not replace.
func checkOnlyTiebreaker(m raftstore.Member, members []raftstore.Member) error {
	for _, other := range members {
		if m.Tiebreaker && other.Tiebreaker && other.ID != m.ID && other.Name != m.Name {
			return fmt.Errorf("node %s cannot be a tiebreaker, because %s is one and a cluster has at most one; "+
				"remove cluster.role from one of the two, or remove the other from the cluster first", m.Name, other.Name)
		}
	}
	return nil
}

// CheckRole returns an error if this member has been restarted as a tiebreaker, and the cluster has one already.
func (c *Cluster) CheckRole(ctx context.Context) error {
	s := c.store.Load()
	check := func() error { return checkOnlyTiebreaker(c.ownRecord(), s.Members()) }
	if check() == nil || !s.Sync(ctx) { // the other one may have become a server
		return nil
	}
	return check()
}

// helloOf returns the hello with which a node has last introduced itself, or the zero value.
func (c *Cluster) helloOf(id string) Hello {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.processes[id]
}

// hasVacated reports whether this node is a tiebreaker that has passed on what it had as a server. It takes no sessions, so that is final.
func (c *Cluster) hasVacated() bool {
	if !c.o.Tiebreaker || c.vacated.Load() {
		return c.o.Tiebreaker
	}
	c.mu.Lock()
	own := c.own
	c.mu.Unlock()
	if own == nil {
		return false
	}
	// After an ordinary restart, its links may hold markers for a server that is down.
	withLinks := c.store.Load().View().Liveness().Tiebreaker != c.self
	if c.isEmpty(own.o.Engine, withLinks) {
		c.vacated.Store(true)
	}
	return c.vacated.Load()
}

// isEmpty reports whether a tiebreaker's engine has no sessions and nothing to publish, and optionally no messages on its links.
func (c *Cluster) isEmpty(e *engine.Engine, withLinks bool) bool {
	if c.o.RunsBridge() {
		return false
	}
	s := e.GuestStatus()
	return s.Sessions+s.Moves+s.Connections+s.Delayed == 0 && (!withLinks || s.Messages == 0)
}

// mayRetire reports whether this node may retire a guest that is done. A tiebreaker is spare afterward, so it must have passed on what
// the guest has left.
func (r *Replicator) mayRetire() bool {
	return !r.c.o.Tiebreaker || r.c.isEmpty(r.own.home.o.Engine, true)
}

// Vacate passes a tiebreaker's sessions and delayed messages to the servers, until ctx ends. It has sessions only if it was a server
// before, and gets delayed messages from its guests.
func (d *Drain) Vacate(ctx context.Context) {
	hadSessions := !d.c.hasVacated()
	if hadSessions {
		d.c.o.Always.Info("moving sessions to the servers, because this node has become a tiebreaker", "sessions", d.Remaining().Sessions)
	}
	for warnAt := time.Now().Add(d.c.StallTimeout()); ctx.Err() == nil && !d.c.hasVacated(); {
		d.engine.GiveDelayed(d.delayedTarget())
		_, err := d.moveSessions(ctx, d.engine.RedirectClients)
		if err != nil && ctx.Err() == nil && time.Now().After(warnAt) {
			warnAt = time.Now().Add(time.Minute)
			d.c.log.Warn("the tiebreaker still has sessions", "sessions", d.Remaining().Sessions, "err", err)
		}
		periodic.Sleep(ctx, drainInterval)
	}
	if hadSessions && ctx.Err() == nil {
		d.c.o.Always.Info("all sessions have moved to the servers")
	}
	for periodic.Sleep(ctx, periodic.Until(d.c.o.Heartbeat)) {
		d.engine.GiveDelayed(d.delayedTarget())
	}
}

// findTiebreaker returns Liveness.Tiebreaker for the table that follows was, and marks the processes in up as up. hasVacated is
// about this node. The caller holds c.mu.
//
// A process that is up answers for itself, because a member record can be older than a change of the role.
func (c *Cluster) findTiebreaker(members []raftstore.Member, was raftstore.Liveness, up map[string]string, hasVacated bool) (id string) {
	for _, m := range members {
		p, isVacated := c.peers[m.ID], false
		hasAnswered := p != nil && p.state.Boot != nil && *p.state.Boot == up[m.ID]
		switch {
		case !m.HasRow():
			return ""
		case m.ID == c.self && up[m.ID] != "":
			isVacated = hasVacated
		case hasAnswered:
			isVacated = p.state.Vacated
		case up[m.ID] == "" || up[m.ID] == was.Up[m.ID].Boot:
			isVacated = m.ID == was.Tiebreaker
		}
		if isVacated && (id == "" || m.ID == was.Tiebreaker) {
			id = m.ID
		}
	}
	return id
}

// applyTiebreaker completes the view of a server whose cluster has a tiebreaker. table is by home.
func (c *Cluster) applyTiebreaker(v *engine.ClusterView, meta raftstore.View, table raftstore.Liveness) {
	servers, hostsGuest := 0, false
	for home, life := range table.Up {
		if !life.Guest && home != table.Tiebreaker {
			servers++
		}
		hostsGuest = hostsGuest || life.Guest && meta.TiebreakerHosts(home)
	}
	if servers >= quorumOf(len(c.store.Load().Members())) {
		if !hostsGuest { // otherwise it publishes the guest's wills
			v.Spare = table.Tiebreaker
		}
		return
	}
	// The tiebreaker may lack routes that only an earlier home of this node has acknowledged, until that home is retired. The node
	// then has to get them from the adopter of their home.
	mayBeOwn := func(row raftstore.Home) bool { return row.Owner == c.self || !c.isMember(row.Owner) }
	if slices.ContainsFunc(meta.Homes(), func(row raftstore.Home) bool { return row.Adopted && !row.Retired && mayBeOwn(row) }) {
		for i, p := range v.Peers {
			row, _ := meta.Home(p.ID)
			v.Peers[i].Starting = p.Starting || !p.Up && row.Replicated() && row.Owner != meta.Liveness().Tiebreaker
		}
	}
}

// isInServersGrace reports whether this node is a tiebreaker, and a server may still be waiting for the owner of a home. A server does
// that if it has not heard from the owner since its own start; see graceFor.
func (r *Replicator) isInServersGrace(row raftstore.Home, vac *vacancy, now time.Time) bool {
	if !r.c.o.Tiebreaker || row.Adopted || !r.c.isMember(row.Owner) {
		return false
	}
	grace := r.c.o.Replication().RestartGrace
	r.c.mu.Lock()
	defer r.c.mu.Unlock()
	owner := r.c.peers[row.Owner]
	for _, p := range r.c.peers {
		hasMissedOwner := owner != nil && p.bootSeen.After(owner.lastSeen)
		if hasMissedOwner && min(now.Sub(p.bootSeen), now.Sub(vac.since)) < grace {
			return true
		}
	}
	return false
}

// isTiebreakerHome reports whether a home belongs to a tiebreaker that has no sessions, so that no client waits for its adoption. That
// adoption fails while the tiebreaker runs and lacks only its link to the leader.
func (r *Replicator) isTiebreakerHome(home string) bool {
	return home == r.s.View().HomeLiveness().Tiebreaker
}

// hasFullCopy reports whether a copy on this node lacks disk space.
func (r *Replicator) hasFullCopy() bool {
	return slices.ContainsFunc(r.copies.Status(), func(st replica.Status) bool {
		return st.NoRoom || errors.Is(st.Err, engine.ErrDiskFull) || errors.Is(st.Err, syscall.ENOSPC)
	})
}

// findBrokenLinks returns the running members whose link to a running member has been broken for some time.
func (c *Cluster) findBrokenLinks(id string) []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.arbiter.unreachableFrom(id, nil, time.Now().Add(-downAfter*c.o.Heartbeat))
}

// isCutOffFromTiebreaker reports whether this node is a server whose link to the running tiebreaker has been broken for some time.
func (c *Cluster) isCutOffFromTiebreaker() bool {
	tiebreaker := c.store.Load().View().Liveness().Tiebreaker
	return tiebreaker != "" && slices.Contains(c.findBrokenLinks(c.self), tiebreaker)
}

// leavesToServers reports whether a tiebreaker must not adopt a home yet. It does so only when a server has been up, and the adoption has
// stalled nevertheless. Without a server, the sessions would have nowhere to go.
func (r *Replicator) leavesToServers(vac *vacancy, stalledFor time.Duration, now time.Time) bool {
	up := r.s.View().Liveness().Up
	if !slices.ContainsFunc(r.c.Servers(), func(m raftstore.Member) bool { return up[m.ID].Boot != "" && r.c.isAlive(m.ID) }) {
		vac.serverless = now
	}
	return min(stalledFor, now.Sub(vac.serverless)) <= alarmHeartbeats*r.c.o.Heartbeat
}

// passLeadership makes a server the leader in place of a tiebreaker.
func (c *Cluster) passLeadership(members []raftstore.Member, v raftstore.View) {
	s := c.store.Load()
	if !c.o.Tiebreaker || !s.Leads() || time.Since(c.passedAt) < c.StallTimeout() {
		return
	}
	heirs := c.findHeirs(members, v)
	i := slices.IndexFunc(heirs, func(m raftstore.Member) bool { return c.canWrite(m.ID) && c.caughtUp(m.ID) })
	if i < 0 || !c.campaigning.CompareAndSwap(false, true) {
		return
	}
	c.passedAt = time.Now() // nothing is written during an attempt, so one that fails is not repeated at once
	c.background.Go(func() {
		defer c.campaigning.Store(false)
		if err := s.HandOverTo(heirs[i].ID); err != nil {
			c.log.Debug("cannot transfer the leadership", "err", err)
			return
		}
		c.log.Info("leadership transferred to a server", "peer_node", heirs[i].Name)
	})
}

// findHeirs returns the servers that may lead: those that are marked up, are staying, and reach all members that serve. It returns none
// while a member is about to be marked down, which a new leader would delay.
func (c *Cluster) findHeirs(members []raftstore.Member, v raftstore.View) (heirs []raftstore.Member) {
	c.mu.Lock()
	defer c.mu.Unlock()
	running, up := c.runningNodes(members, v), v.Liveness().Up
	for id := range up {
		if _, runs := running[id]; !runs || c.isExcluded(id) {
			return nil
		}
	}
	for _, m := range members {
		p := c.peers[m.ID]
		if p == nil || m.Tiebreaker || !m.Voter || up[m.ID].Boot == "" {
			continue
		}
		isConnected := p.isReached() && c.arbiter.unreachableFrom(m.ID, c.exclusions.nodes, time.Now()) == nil
		if isConnected && p.state.Boot != nil && !p.announcedShutdown {
			heirs = append(heirs, m)
		}
	}
	return heirs
}
