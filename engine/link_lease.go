package engine

import (
	"math"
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
	missing int64        // for how long, not counting stalls; used by Advance only
}

// follow applies a view that was read after the instant now. gap is the time since the last call. e.stepping is held.
func (k *leaderLease) follow(v *ClusterView, replicated bool, now, gap, stall int64) {
	until, missing := int64(math.MaxInt64), int64(0)
	switch {
	case !replicated || len(v.Peers) == 0:
	case v.isLeased():
		until = now + max(int64(v.ConfirmedFor), minLeaderLease)
	default:
		until, missing = math.MinInt64, k.missing+gap
	}
	k.missing = missing
	k.until.Store(until)
	k.overdue.Store(missing > stall)
}

// isMissing reports whether the last view had no lease.
func (k *leaderLease) isMissing() bool { return k.until.Load() == math.MinInt64 }
