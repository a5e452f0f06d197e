package retainsync

import "time"

// A node has the retained messages of a peer once a whole comparison has ended and everything that it requested in that comparison
// has arrived. Later changes are sent as they happen, so the checksums need never be equal. Only the initiator sees the end of a
// comparison, so both nodes take the start of the next one for it, and the second one follows the first at once.

// firstComparisons is the number of comparisons on a new link that take place in any case.
const firstComparisons = 2

// oldPeerSilence is how long a node of a release before 0.5.0 may start no comparison. It starts none while its retainer is off or its
// store is full, and would otherwise keep this node waiting forever.
const oldPeerSilence = int64(15 * time.Second)

// catchUp tracks whether this node has the retained messages that a peer had when their link opened. It is guarded by
// Peer.mu.
type catchUp struct {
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
func (k *catchUp) begin(now int64) {
	if k.comparisons > 0 && !k.partial {
		k.awaited, k.ended = k.wanted, true
	}
	k.comparisons++
	k.wanted, k.partial, k.activeAt = nil, false, now
	k.update()
}

// want notes the entries that this node requests from a leaf.
func (k *catchUp) want(now int64, leaf int, hashes []uint64) {
	if k.complete {
		return
	}
	if k.wanted == nil {
		k.wanted = map[uint64]struct{}{}
	}
	for _, hash := range hashes {
		k.wanted[hash] = struct{}{}
	}
	k.leaf = max(k.leaf, leaf)
	k.activeAt = now
}

// receive notes the arrival of a requested entry.
func (k *catchUp) receive(now int64, hash uint64) {
	delete(k.wanted, hash)
	delete(k.awaited, hash)
	k.arrived++
	k.activeAt = now
	k.update()
}

// noteUnstored notes that the store could not take an entry. If it only lacked its quorum, a later comparison must find the entry again.
func (k *catchUp) noteUnstored(lackedQuorum bool) {
	switch {
	case k.complete:
	case lackedQuorum:
		k.partial, k.ended, k.awaited = true, false, nil
	default:
		k.unstored = true
	}
}

func (k *catchUp) update() {
	if k.ended && len(k.awaited) == 0 {
		k.complete, k.wanted, k.awaited = true, nil, nil
	}
}

// startsCatchUp reports whether the first comparisons have not all started yet.
func (k *Peer) startsCatchUp() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.catchUp.comparisons < firstComparisons
}

// OwesSecondComparison reports whether all that the first comparison has found so far has been exchanged.
func (k *Peer) OwesSecondComparison() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.initiates && k.catchUp.comparisons == 1 && len(k.catchUp.wanted)+len(k.order) == 0
}

// CheckComplete reports whether this node need not wait for the retained messages of the other node any more. old says that the other
// node runs a release before 0.5.0. gaveUp is set once if some messages are missing nevertheless.
func (k *Peer) CheckComplete(now int64, old bool) (complete, gaveUp bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	x := &k.catchUp
	silent := old && !k.initiates && now-x.activeAt >= oldPeerSilence
	if !x.complete && !silent {
		return false, false
	}
	gaveUp = !x.complete || x.unstored
	x.complete = true
	x.unstored = false
	return true, gaveUp
}

// IsCaughtUp reports whether no catch-up waits for the changes that this node requests.
func (k *Peer) IsCaughtUp() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.catchUp.complete
}

// Progress returns the last leaf that the catch-up has compared, and how many requested changes have arrived.
func (k *Peer) Progress() (leaf, arrived int) {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.catchUp.leaf, k.catchUp.arrived
}

// NoteHeld keeps the time for which this node holds the comparisons back from counting as silence of the other node.
func (k *Peer) NoteHeld(now int64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.catchUp.activeAt = now
}

// MayLackDeletions reports whether the first comparisons have not all ended yet.
func (k *Peer) MayLackDeletions() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.catchUp.comparisons <= firstComparisons
}
