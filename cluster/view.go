package cluster

import (
	"cmp"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// This file tells the node's engine whom it has to wait for. See "Waiting for other nodes" in DESIGN.md.

// CatchUpWait is how long the publishers of a node that was stalled wait for the other nodes' routes, if the node has not been marked
// down. It is enough to open the links again.
const CatchUpWait = 3 * time.Second

// StallTimeout returns how long another node may make no progress before the requests that wait for it are refused. A node that has
// failed is marked down sooner, even if it was the leader.
func (c *Cluster) StallTimeout() time.Duration { return alarmHeartbeats * c.o.Heartbeat }

// viewState is what Home.View remembers between calls.
type viewState struct {
	mu sync.Mutex
	// A node that is a cluster of its own has missed nothing when others join it. It is their founder, and keeps its incarnation until
	// it is marked down.
	isFounder, wasAlone bool
	foundations         uint64    // how often it has become a founder
	founded             uint64    // the epoch since which the founder is marked up, or 0
	leaderSeen          time.Time // zero until there has been a leader
}

// View returns the argument of [engine.Engine.FollowCluster] for the node's own home.
func (h *Home) View() engine.ClusterView {
	c, s := h.c, h.c.store.Load()
	meta, homes := s.View(), s.HomeIDs()
	table := meta.HomeLiveness()
	left := c.leaseLeft(table.Epoch)
	v := engine.ClusterView{Confirmed: left > 0, ConfirmedFor: left}
	if h.o.Engine.Replicated() && c.isDisturbed() {
		v.HoldFor = c.holdLimit()
	}
	up := 0
	for _, id := range homes {
		if id == h.o.ID {
			continue
		}
		row, _ := meta.Home(id)
		life, isUp := table.Up[id]
		v.Peers = append(v.Peers, engine.ClusterPeer{ID: id, Name: c.nameOf(cmp.Or(row.Owner, id)), Up: isUp, Guest: life.Guest})
		if isUp && !life.Guest {
			up++
		}
	}
	// A subscription is known to a quorum. After a restart of the whole cluster, fewer nodes may all have missed it.
	if up+1 < quorumOf(len(s.Members())) {
		for i, p := range v.Peers {
			v.Peers[i].Starting = !p.Up && c.isStarting(meta.HostOf(p.ID))
		}
	}
	var own raftstore.Incarnation
	if life := table.Up[h.o.ID]; life.Boot == c.boot {
		own = life
	}
	since := own.Since
	switch {
	case table.Tiebreaker == "":
	case table.Tiebreaker != h.o.ID:
		c.applyTiebreaker(&v, meta, table)
	case since != 0: // the servers may not have waited for it in the last epoch
		since = table.Epoch
	}
	h.view.mu.Lock()
	defer h.view.mu.Unlock()
	isMember := s.IsMember()
	v.UpSince = own.Since
	v.Incarnation = h.view.incarnation(isMember, len(v.Peers) == 0, s.Leads(), since)
	if s.HasLeader() || h.view.leaderSeen.IsZero() && c.hadLeader.Load() {
		h.view.leaderSeen = time.Now()
	}
	// A home that has never had a link knows no subscription at all, so it does not serve on its own.
	v.CutOff = time.Since(h.view.leaderSeen) > downAfter*c.o.Heartbeat && isMember && !v.Confirmed && len(h.o.Engine.Links()) > 0
	return v
}

// incarnation returns engine.ClusterView.Incarnation. since is the epoch since which the node has been marked up, or 0.
func (x *viewState) incarnation(isMember, isAlone, leads bool, since uint64) uint64 {
	switch {
	case !isMember, !isAlone && x.wasAlone && !leads: // it has joined another cluster
		x.isFounder = false
	case isAlone && !x.isFounder:
		x.isFounder, x.foundations = true, x.foundations+1
	}
	if x.wasAlone = isAlone; isAlone || x.founded == 0 {
		x.founded = since
	}
	if x.isFounder = x.isFounder && since == x.founded; x.isFounder {
		return 1<<63 | x.foundations // no epoch is that high
	}
	return since
}

// isStarting reports whether a member responds without being ready.
func (c *Cluster) isStarting(id string) bool { return c.isAlive(id) && c.mayBeStarting(id) }
