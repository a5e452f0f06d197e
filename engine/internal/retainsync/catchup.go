package retainsync

// A node has the retained messages of a peer once a whole comparison has ended and everything that it requested in that comparison
// has arrived. Later changes are sent as they happen, so the checksums need never be equal. Only the initiator sees the end of a
// comparison, so both nodes take the start of the next one for it, and the second one follows the first at once.

// firstComparisons is the number of comparisons on a new link that take place in any case.
const firstComparisons = 2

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
}

// begin notes the start of a comparison, and so the end of the previous one.
func (k *catchUp) begin() {
	if k.comparisons > 0 && !k.partial {
		k.awaited, k.ended = k.wanted, true
	}
	k.comparisons++
	k.wanted, k.partial = nil, false
	k.update()
}

// want notes the entries that this node requests from a leaf.
func (k *catchUp) want(leaf int, hashes []uint64) {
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
}

// receive notes the arrival of a requested entry.
func (k *catchUp) receive(hash uint64) {
	delete(k.wanted, hash)
	delete(k.awaited, hash)
	k.arrived++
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

// CheckComplete reports whether this node need not wait for the retained messages of the other node any more.
// gaveUp is set once if some messages are missing nevertheless.
func (k *Peer) CheckComplete() (complete, gaveUp bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	x := &k.catchUp
	if !x.complete {
		return false, false
	}
	gaveUp = x.unstored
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

// MayLackDeletions reports whether the first comparisons have not all ended yet.
func (k *Peer) MayLackDeletions() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.catchUp.comparisons <= firstComparisons
}
