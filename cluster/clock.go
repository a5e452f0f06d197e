package cluster

import "time"

// timing is what one heartbeat shows about the network and the other node's clock.
type timing struct {
	roundTrip time.Duration
	answered  time.Time
	peerMicro int64 // the other node's wall clock at its answer, or 0
}

// clockOffset says how far the clock of another node is ahead.
type clockOffset struct {
	known  bool
	offset time.Duration
}

// update takes a heartbeat into account. The other node has read its clock at some time during the round trip, so the offset
// changes only as far as the heartbeat proves it wrong. A congested link thus does not look like a wrong clock.
func (k *clockOffset) update(t timing, wall time.Time) {
	if t.peerMicro == 0 {
		return
	}
	least := time.UnixMicro(t.peerMicro).Sub(wall) + time.Since(t.answered)
	k.offset = min(max(k.offset, least), least+t.roundTrip)
	k.known = true
}

// wallTime reads this node's wall clock.
func (c *Cluster) wallTime() time.Time { return time.Now() }
