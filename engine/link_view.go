package engine

import (
	"slices"
	"strings"
	"time"
)

// ClusterView is what the engine needs to know about the other nodes in order to decide whom it waits for.
type ClusterView struct {
	// Incarnation is 0 while this node is not marked up. It changes whenever the other nodes may have stopped waiting for this one.
	Incarnation uint64
	// UpSince is the Fence.Epoch since which this node has been marked up, or 0.
	UpSince uint64
	// Confirmed says that the view is current: the node cannot have been marked down without knowing it.
	Confirmed bool
	// ConfirmedFor is how long that remains true.
	ConfirmedFor time.Duration
	// CutOff says that the node has no quorum, and serves its clients without the nodes that it cannot reach. A replicated engine
	// does so only at QoS 0.
	CutOff bool
	// HoldFor, unless it is 0, says that a disturbance explains why other nodes make no progress. Requests then wait that long
	// for them, and the engine keeps their clients alive.
	HoldFor time.Duration
	// Spare is the ID of a peer that has no clients, while the other peers that are up make a quorum with this node. Nothing waits for it.
	Spare string
	// Peers are all other nodes, whether they are up or down.
	Peers []ClusterPeer
}

// isLeased reports whether the node is marked up, and knows that.
func (v *ClusterView) isLeased() bool { return v.Confirmed && v.Incarnation != 0 }

// ClusterPeer is another node in a [ClusterView].
type ClusterPeer struct {
	ID   string // see LinkOptions.Peer
	Name string // for messages to the operator
	Up   bool   // it is marked up
	// Guest says that it runs on the journal of a lost node. It has subscribers, but no publishers.
	Guest bool
	// Starting says that it is not up yet, and that a node that catches up must wait for it nevertheless.
	Starting bool
}

// clusterSource holds the arguments of FollowCluster.
type clusterSource struct {
	view  func() ClusterView
	stall int64
}

// FollowCluster makes the engine wait for other nodes according to view, which it calls at each tick, and which must be safe for
// concurrent use. Call it once, before the engine gets links or clients.
//
// The engine then refuses clients until it has caught up with the nodes that are up; see [Engine.CheckCaughtUp]. A SUBACK waits
// until all of those nodes know the subscription. When one of them has made no progress for the time stall, the engine refuses the
// requests that wait for it, and raises an alarm.
func (e *Engine) FollowCluster(view func() ClusterView, stall time.Duration) {
	e.stepping.Lock()
	defer e.stepping.Unlock()
	l := &e.links
	l.source.Store(&clusterSource{view, int64(stall)})
	l.catchUp.Restart()
	l.tickWaits(e.time())
}

// view returns the current view. Without FollowCluster, all nodes that have a link session count as up.
func (l *links) view() ClusterView {
	if source := l.source.Load(); source != nil {
		return source.view()
	}
	v := ClusterView{Confirmed: true, Incarnation: 1}
	for _, s := range l.sessions() {
		id := strings.TrimPrefix(s.clientID, LinkPrefix)
		v.Peers = append(v.Peers, ClusterPeer{ID: id, Name: id, Up: true})
	}
	return v
}

// stallTimeout returns how long a request waits for other nodes that make no progress.
func (l *links) stallTimeout() int64 {
	if source := l.source.Load(); source != nil {
		return max(source.stall, l.holdFor.Load())
	}
	return int64(claimTimeout)
}

// tickWaits applies the current view to the publishers and the subscribers that wait for other nodes. e.stepping is held.
func (l *links) tickWaits(now int64) {
	source := l.source.Load()
	if source == nil && !l.on.Load() {
		return
	}
	v := l.view()
	if len(v.Peers) > 0 && !l.on.Load() {
		l.e.router.recordChanges(l)
	}
	l.cutOff.Store(v.CutOff)
	l.holdFor.Store(int64(v.HoldFor))
	stall := int64(0)
	if source != nil {
		stall = l.stallTimeout()
		l.e.homes.copies.follow(&v, now)
		l.e.cluster.unclaimed.follow(&v) // before the lease releases the messages of those connections
	}
	l.catchUp.tick(&v, now, stall)
	if source != nil {
		l.tickSubacks(&v, now, stall)
	}
}

// isSpareLink reports whether the link session s leads to the node in ClusterView.Spare.
func (s *Session) isSpareLink() bool {
	return s.e.links.routes.Spare() == strings.TrimPrefix(s.clientID, LinkPrefix)
}

// connOfPeer returns the newest of conns that leads to a peer, or nil. An older one is about to be closed.
func connOfPeer(conns []*Conn, peer string) *Conn {
	for _, c := range slices.Backward(conns) {
		if c.link.peer == peer {
			return c
		}
	}
	return nil
}

// connected returns the current link connections. The caller must not change the slice.
func (l *links) connected() []*Conn {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.conns
}
