package engine

import (
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// Without replication, the registry has a copy of each will, and publishes it when the will's node is marked down. That node may only
// have been stalled or cut off, and must not publish the will again, least of all after the client's next messages. It therefore
// publishes such a will only while it knows that it is still marked up.
//
// The registry cancels a delayed will when its node returns in time. The node cannot tell exactly whether it has, so it keeps such a will.

// willCopies decides about the wills that the registry has a copy of.
type willCopies struct {
	e       *Engine
	upSince atomic.Uint64 // see ClusterView.UpSince
	unsure  atomic.Bool   // the node may have been marked down without knowing it
	sureAt  int64         // the last instant at which it was known to be marked up; guarded by e.stepping
}

// noteCopy records that the registry knows the will of c, if it has one, under the fence f. c.mu is held.
func (c *Conn) noteCopy(f Fence) {
	if w := c.will; w != nil && !w.local && !c.l.e.replicated.Load() {
		w.copiedIn, w.copyDelay = f.Epoch, min(w.delay, c.expiry)
	}
}

// isPublished reports whether the registry has published its copy of w.
func (k *willCopies) isPublished(w *will) bool { return k.mayBePublished(w, 0) }

// mayBePublished reports whether the registry may have published its copy of w, if the node was marked down for at most the given time.
func (k *willCopies) mayBePublished(w *will, outage time.Duration) bool {
	return w.copiedIn != 0 && w.copiedIn < k.upSince.Load() && time.Duration(w.copyDelay)*time.Second <= outage
}

// mustWait reports whether it is unknown who publishes w. If the client has connected here again, its messages wait for the will, so
// it is published even though it may then arrive twice.
func (k *willCopies) mustWait(w *will) bool {
	return w.copiedIn != 0 && w.copyDelay == 0 && k.unsure.Load() && k.e.connOf(w.clientID) == nil
}

// follow applies the current view. It disconnects the clients whose wills the registry may have published, so that they announce
// themselves again. e.stepping is held.
func (k *willCopies) follow(v *ClusterView, now int64) {
	was, outage := k.upSince.Load(), time.Duration(now-k.sureAt)
	if v.Confirmed && v.UpSince != 0 {
		k.sureAt = now
	}
	if v.UpSince != 0 || len(v.Peers) == 0 {
		k.upSince.Store(v.UpSince)
	}
	k.unsure.Store(len(v.Peers) >= 2 && (!v.Confirmed || v.UpSince == 0)) // a single peer is no quorum
	if was == 0 || v.UpSince <= was || k.e.replicated.Load() {
		return
	}
	how := ending{reason: ReasonBusy, code: packet.UseAnotherServer, detail: "the node was marked down, and another node may have published the will"}
	k.e.eachChunk(func(b *Batch, s *Session) {
		if c := s.conn.Load(); c != nil {
			if w := c.currentWill(); w != nil && k.mayBePublished(w, outage) {
				c.end(b, how)
			}
		}
	})
}
