package replica

import "time"

// The changes that arrive during one commit normally form the next, which saves syncs. If a commit mostly waits for the network, that
// would add up to a round trip to each acknowledgment. The leader then keeps several proposals in flight, evenly spaced.
//
// This cannot affect safety: raft commits entries in order, and advance reports only a prefix of the batches to the engine.
const (
	maxProposals = 8 // in one round trip
	// minProposalGap keeps a fast disk from causing more commits than the latency is worth.
	minProposalGap = 2 * time.Millisecond
)

// pipeline is the part of a group that spaces its proposals.
type pipeline struct {
	roundTrip time.Duration // to the nearest quorum
	writeTime time.Duration // of this copy's log; a moving average
	gapTimer  *time.Timer
	gapEndsAt time.Time // when gapTimer fires
}

// measureQuorum updates g.roundTrip.
func (g *group) measureQuorum() {
	if g.n.o.RoundTrip == nil {
		return
	}
	c := g.config()
	timeTo := func(id uint64) time.Duration {
		if id == g.Copy {
			return 0
		}
		return g.n.o.RoundTrip(c.Nodes[id])
	}
	g.roundTrip = 0
	for _, farthest := range c.Voters {
		limit := timeTo(farthest)
		isNear := func(id uint64) bool { return g.active(id) && timeTo(id) <= limit }
		if (g.roundTrip == 0 || limit < g.roundTrip) && c.hasQuorum(isNear) {
			g.roundTrip = limit
		}
	}
}

func (g *group) noteWriteTime(took time.Duration) { g.writeTime += (took - g.writeTime) / 8 }

// mayPropose reports whether a proposal may follow those that are in flight. If it is only too early, the group runs again in time.
func (g *group) mayPropose(inFlight int) bool {
	if inFlight == 0 {
		return true
	}
	gap := max(g.roundTrip/maxProposals, g.writeTime, minProposalGap)
	if g.roundTrip < 2*gap || inFlight >= 2*maxProposals {
		return false
	}
	at := g.proposedAt.Add(gap)
	if !g.now.Before(at) {
		return true
	}
	switch {
	case g.gapEndsAt.After(g.now):
		return false
	case g.gapTimer == nil:
		g.gapTimer = time.AfterFunc(at.Sub(g.now), func() { _ = g.do(func() {}) }) // a group that has stopped proposes nothing
	default:
		g.gapTimer.Reset(at.Sub(g.now))
	}
	g.gapEndsAt = at
	return false
}
