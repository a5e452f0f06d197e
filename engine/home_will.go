package engine

import (
	"sync/atomic"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// Without replication, the registry has a copy of each will, and publishes it when the will's node is marked down. That node may only
// have been stalled or cut off, and must not publish the will again, least of all after the client's next messages. It therefore
// publishes such a will only while it knows that it is still marked up.
//
// This concerns wills without a delay. The registry cancels a delayed will when its node returns in time.

// willCopies decides about the wills that the registry has a copy of.
type willCopies struct {
	e       *Engine
	upSince atomic.Uint64 // see ClusterView.UpSince
	unsure  atomic.Bool   // the node may have been marked down without knowing it
}

// noteCopy records that the registry knows the will of c, if it has one, under the fence f. c.mu is held.
func (c *Conn) noteCopy(f Fence) {
	if w := c.will; w != nil && !w.local && (w.delay == 0 || c.expiry == 0) && !c.l.e.replicated.Load() {
		w.copiedIn = f.Epoch
	}
}

// isPublished reports whether the registry has published its copy of w.
func (k *willCopies) isPublished(w *will) bool {
	return w.copiedIn != 0 && w.copiedIn < k.upSince.Load()
}

// mustWait reports whether it is unknown who publishes w. If the client has connected here again, its messages wait for the will, so
// it is published even though it may then arrive twice.
func (k *willCopies) mustWait(w *will) bool {
	return w.copiedIn != 0 && k.unsure.Load() && k.e.connOf(w.clientID) == nil
}

// follow applies the current view. It disconnects the clients whose wills the registry has published, so that they announce
// themselves again. e.stepping is held.
func (k *willCopies) follow(v *ClusterView) {
	was := k.upSince.Load()
	if v.UpSince != 0 || len(v.Peers) == 0 {
		k.upSince.Store(v.UpSince)
	}
	k.unsure.Store(len(v.Peers) >= 2 && (!v.Confirmed || v.UpSince == 0)) // a single peer is no quorum
	if was == 0 || v.UpSince <= was || k.e.replicated.Load() {
		return
	}
	how := ending{reason: ReasonBusy, code: packet.UseAnotherServer, detail: "the node was marked down, and another node has published the will"}
	k.e.eachChunk(func(b *Batch, s *Session) {
		if c := s.conn.Load(); c != nil {
			c.mu.Lock()
			w := c.will
			c.mu.Unlock()
			if w != nil && k.isPublished(w) {
				c.end(b, how)
			}
		}
	})
}
