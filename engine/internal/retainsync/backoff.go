package retainsync

import (
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/hashtree"
)

const minRefusalPause, maxRefusalPause = 10 * time.Second, 10 * time.Minute

// leafBackoff holds the pause of a leaf that cannot converge.
type leafBackoff struct {
	until int64
	pause time.Duration
}

// refuseLeaf records that a leaf cannot converge because of a local limit. Its comparisons back off exponentially.
func (k *Peer) refuseLeaf(now int64, leaf uint16) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.refused == nil {
		k.refused = map[uint16]leafBackoff{}
	}
	x := k.refused[leaf]
	if x.until > now {
		return
	}
	x.pause = min(max(2*x.pause, minRefusalPause), maxRefusalPause)
	x.until = now + int64(x.pause)
	k.refused[leaf] = x
}

// acceptLeaves ends the backoff of the selected leaves, which are equal or can converge again.
func (k *Peer) acceptLeaves(which func(leaf uint16) bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for leaf := range k.refused {
		if which(leaf) {
			delete(k.refused, leaf)
		}
	}
}

// pausedLeaves returns a bit set of the bucket's leaves that are in backoff.
func (k *Peer) pausedLeaves(bucket int, now int64) (bits uint64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if len(k.refused) == 0 {
		return 0
	}
	for i := range hashtree.BucketLeaves {
		if x, ok := k.refused[uint16(bucket*hashtree.BucketLeaves+i)]; ok && x.until > now {
			bits |= 1 << i
		}
	}
	return bits
}

// Retry ends the backoff of all leaves.
func (k *Peer) Retry() { k.acceptLeaves(func(uint16) bool { return true }) }
