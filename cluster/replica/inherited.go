package replica

// The copies of an adopted home are deleted within seconds, so a node that returns later has no log to compare its own with. The caller
// therefore keeps the index of the last batch that the adopter has inherited. Every batch that was committed before the adoption is at or
// before that index, unless a copy has lost entries.

// LastBatch returns an index after which this node's copy of a home has no committed batch, or 0 if that is unknown.
func (n *Node) LastBatch(home string) (index uint64) {
	if g := n.group(home); g != nil {
		_ = g.do(func() { index, _ = g.findLastBatch() }) // the index of a group that has stopped is unknown
	}
	return index
}

// CheckInherited fails this node's copy of a home with [ErrContradicted] if it has committed batches that the adopter lacked. inherited is
// the result of [Node.LastBatch] on the adopter.
func (n *Node) CheckInherited(home string, inherited uint64) {
	g := n.group(home)
	if g == nil || inherited == 0 {
		return
	}
	_ = g.do(func() { // a group that has stopped has been reported
		if g.config().Adopted { // it has followed the adopter
			return
		}
		if index, found := g.findLastBatch(); found && index > inherited {
			g.fail(ErrContradicted)
		}
	})
}

// findLastBatch returns the index of the last committed batch. If that cannot be read, it returns an upper bound and false.
func (g *group) findLastBatch() (index uint64, found bool) {
	base := g.state.Base.Index
	if g.lastBatch > base {
		return g.lastBatch, true
	}
	_, written := g.log.Bounds() // later entries have been applied by this process, so they are not batches
	for index = min(g.applied, written); index > base; index-- {
		if entries, err := g.log.Entries(index, index+1, 0); err != nil || entries[0].IsBatch() {
			return index, err == nil
		}
	}
	return base, false
}

// storeCommit stages the commit index, which the files otherwise learn only with the next entry. An owner restarts before it compares its
// journal with what the adopter has inherited.
func (g *group) storeCommit() {
	if g.own && g.stopped == nil && g.log.Err() == nil && g.applied > g.log.State().Commit {
		g.state.Commit = g.applied
		g.log.SetState(g.state)
	}
}
