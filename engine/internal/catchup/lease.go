package catchup

import (
	"sync/atomic"
	"time"
)

// SUBACKs stop waiting for a node as soon as the leader has marked it down, and that node may learn of it much later. Its journal does not
// stop it: it may still commit through a third node, and a message without a known subscriber needs no commit. A replicated engine
// therefore acknowledges messages and subscriptions only while the leader has promised not to mark it down.

// minLeaderLease lasts until the next tick, however short the heartbeat interval is. With the default interval, the leader's promise
// has this margin.
const minLeaderLease = int64(250 * time.Millisecond)

// leaderLease is that promise. An engine without replication always has it, because it prefers to stay available.
type leaderLease struct {
	until   atomic.Int64 // the instant at which it expires
	overdue atomic.Bool  // it has been missing for the stall timeout, so nobody waits any more
	missing int64        // for how long, not counting stalls; used by Tick only
}

// follow applies a view. gap is the time since the last call.
func (k *leaderLease) follow(v *View, gap int64) {
	until, missing := int64(Forever), int64(0)
	switch {
	case !v.Replicated || len(v.Peers) == 0:
	case v.isLeased():
		until = v.AsOf + max(int64(v.ConfirmedFor), minLeaderLease)
	default:
		until, missing = expired, k.missing+gap
	}
	k.missing = missing
	k.until.Store(until)
	k.overdue.Store(missing > v.Stall)
}

// LacksLeader reports whether the last view had no promise of the leader.
func (r *Tracker) LacksLeader() bool { return r.leader.until.Load() == expired }

// IsLeaderOverdue reports whether that promise has been missing for the stall timeout.
func (r *Tracker) IsLeaderOverdue() bool { return r.leader.overdue.Load() }
