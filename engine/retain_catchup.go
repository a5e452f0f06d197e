package engine

import (
	"errors"
	"fmt"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/hashtree"
)

// A node has the retained messages of a peer once a whole comparison has ended and everything that it requested in that comparison
// has arrived. Later changes are sent as they happen, so the checksums need never be equal. Only the initiator sees the end of a
// comparison, so both nodes take the start of the next one for it, and the second one follows the first at once.

// firstComparisons is the number of comparisons on a new link that take place in any case.
const firstComparisons = 2

// oldPeerSilence is how long a node of a release before 0.5.0 may start no comparison. It starts none while its retainer is off or its
// store is full, and would otherwise keep this node waiting forever.
const oldPeerSilence = int64(15 * time.Second)

// retainedCatchUp tracks whether this node has the retained messages that a peer had when their link opened. It is guarded by
// linkRetained.mu.
type retainedCatchUp struct {
	complete    bool
	comparisons int                 // how many have started
	wanted      map[uint64]struct{} // what the current comparison has requested and not received, by the hash of the topic
	awaited     map[uint64]struct{} // the same for the last comparison that has ended
	ended       bool                // awaited is valid
	partial     bool                // the current comparison has left entries to the next one
	unstored    bool                // the store had no room for some
	leaf        int                 // the last leaf that was compared
	arrived     int
	activeAt    int64 // when the link opened, or a comparison last advanced
}

// begin notes the start of a comparison, and so the end of the previous one.
func (k *retainedCatchUp) begin(now int64) {
	if k.comparisons > 0 && !k.partial {
		k.awaited, k.ended = k.wanted, true
	}
	k.comparisons++
	k.wanted, k.partial, k.activeAt = nil, false, now
	k.update()
}

// want notes the entries that this node requests from a leaf.
func (k *retainedCatchUp) want(now int64, leaf int, hashes []uint64) {
	if k.complete {
		return
	}
	if k.wanted == nil {
		k.wanted = map[uint64]struct{}{}
	}
	for _, hash := range hashes {
		k.wanted[hash] = struct{}{}
	}
	k.leaf, k.activeAt = max(k.leaf, leaf), now
}

// receive notes the arrival of a requested entry.
func (k *retainedCatchUp) receive(now int64, hash uint64) {
	delete(k.wanted, hash)
	delete(k.awaited, hash)
	k.arrived, k.activeAt = k.arrived+1, now
	k.update()
}

// noteUnstored notes that the store could not take an entry. If it only lacked its quorum, a later comparison must find the entry again.
func (k *retainedCatchUp) noteUnstored(lackedQuorum bool) {
	switch {
	case k.complete:
	case lackedQuorum:
		k.partial, k.ended, k.awaited = true, false, nil
	default:
		k.unstored = true
	}
}

// awaitsQuorum reports whether the store's error will end by itself, so that the catch-up must not give up.
func (e *Engine) awaitsQuorum(err error) bool {
	return errors.Is(err, ErrNoQuorum) && !e.links.cutOff.Load()
}

func (k *retainedCatchUp) update() {
	if k.ended && len(k.awaited) == 0 {
		k.complete, k.wanted, k.awaited = true, nil, nil
	}
}

// hasRetained reports whether this node need not wait for the retained messages of the peer of c any more.
func (c *Conn) hasRetained() bool {
	if !c.link.retains {
		return true
	}
	e, k := c.l.e, &c.link.retained
	k.mu.Lock()
	x := &k.catchUp
	silent := !x.complete && !c.link.catchesUp && !c.initiatesSync() && e.time()-x.activeAt >= oldPeerSilence
	x.complete = x.complete || silent
	complete, unstored := x.complete, x.complete && x.unstored
	x.unstored = x.unstored && !complete
	k.mu.Unlock()
	if silent || unstored {
		e.count(RetainedIncomplete)
		e.log.Warn("serving without some retained messages of another node: a store is full, or that node has its retainer off", "peer_node", c.link.name)
	}
	return complete
}

// describeRetained says how far this node is with the retained messages of the peer of c.
func (c *Conn) describeRetained(name string) string {
	k := &c.link.retained
	k.mu.Lock()
	defer k.mu.Unlock()
	x := &k.catchUp
	return fmt.Sprintf("the retained messages of node %s (%.2f%% done, %d have arrived)",
		c.qualifyPeer(name), 100*float64(x.leaf)/hashtree.Leaves, x.arrived)
}

// startsCatchUp reports whether the first comparisons on the link of c have not all started yet.
func (c *Conn) startsCatchUp() bool {
	k := &c.link.retained
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.catchUp.comparisons < firstComparisons
}

// owesSecondComparison reports whether all that the first comparison has found so far has been exchanged.
func (k *linkRetained) owesSecondComparison() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.catchUp.comparisons == 1 && len(k.catchUp.wanted)+len(k.order) == 0
}
