package replica

import (
	"errors"
	"hash/crc32"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
)

// This file finds copies that disagree about committed entries. Raft does not check that, because it cannot happen unless a
// node has been rolled back to an earlier state.

// maxSums is the number of entries in a fingerprint.
const maxSums = 8

// fingerprint has the checksums of the last committed entries of a copy. Nodes that were rolled back can use a term twice,
// so two entries with the same index and term may still differ.
type fingerprint struct {
	First uint64   `json:"first"` // index of the entry with the first checksum
	Sums  []uint32 `json:"sums"`
}

// fingerprint reads the files, and does not need the lock.
func (g *group) fingerprint() fingerprint {
	commit := g.log.State().Commit
	return g.checksums(commit+1-min(commit, maxSums), commit+1)
}

// checksums returns the checksums of those committed entries from lo up to but not including hi that can be read.
func (g *group) checksums(lo, hi uint64) fingerprint {
	base, _ := g.log.Bounds()
	f := fingerprint{First: max(lo, base+1)}
	for next, end := f.First, min(hi, g.log.State().Commit+1); next < end; {
		entries, err := g.log.Entries(next, end, maxMessageSize)
		if err != nil { // they have been discarded, or are damaged, which verifyLoop reports
			break
		}
		for _, e := range entries {
			f.Sums = append(f.Sums, crc32.Update(uint32(e.Term), crc32.IEEETable, e.Data))
			next++
		}
	}
	return f
}

// differsFrom reports whether this copy has committed other entries than those of a fingerprint. Both ends of a connection
// ask that, because only the copy that has committed more can tell. It reads the files, and does not need the lock.
func (g *group) differsFrom(other fingerprint) bool {
	own := g.checksums(other.First, other.First+uint64(len(other.Sums)))
	for i, sum := range own.Sums {
		if sum != other.Sums[own.First-other.First+uint64(i)] {
			return true
		}
	}
	return false
}

// contradicts reports whether m comes from a leader whose log differs from the entries that this copy has as committed.
func (g *group) contradicts(p *peer, m *pb.Message) bool {
	kind := m.GetType()
	switch {
	case m.GetTerm() < g.state.Term || kind != pb.MsgApp && kind != pb.MsgHeartbeat && kind != pb.MsgSnap:
		return false
	case p.differs || p.flags&flagDiffers != 0:
		return true
	case kind != pb.MsgApp || m.GetIndex() > g.commit:
		return false
	}
	committed := g.commit                 // the files learn of a commit only with the next entry
	if g.log.Written() < g.log.Staged() { // they may still have entries that were replaced
		committed = g.log.State().Commit
	}
	differs := func(index, term uint64) bool {
		if index > committed {
			return false
		}
		own, known := g.log.Term(index)
		return known && own != term
	}
	for _, e := range m.GetEntries() {
		if differs(e.GetIndex(), e.GetTerm()) {
			return true
		}
	}
	return differs(m.GetIndex(), m.GetLogTerm())
}

// isContradicted reports whether the group has stopped with ErrContradicted. It takes the lock.
func (g *group) isContradicted() bool { return errors.Is(g.failure(), ErrContradicted) }

// isRolledBack reports whether m shows that this copy has lost entries. A heartbeat commits only what its receiver has
// acknowledged.
func (g *group) isRolledBack(m *pb.Message) bool {
	return m.GetType() == pb.MsgHeartbeat && m.GetTerm() >= g.state.Term && m.GetCommit() > g.last
}

// limitCommit removes the commit index from a heartbeat, unless this copy has that entry from the heartbeat's sender. A copy that was rolled
// back may have stale entries where it had acknowledged others. An append carries the index too, and proves that the logs match.
func (g *group) limitCommit(m *pb.Message) {
	if m.GetCommit() <= g.commit {
		return
	}
	if term, known := g.log.Term(m.GetCommit()); !known || term != m.GetTerm() {
		m.Commit = nil
	}
}

// isAhead reports whether m shows that a follower has committed entries beyond the end of this leader's log.
func (g *group) isAhead(m *pb.Message) bool {
	return m.GetType() == pb.MsgAppResp && !m.GetReject() && g.role == raft.StateLeader && m.GetTerm() == g.state.Term && m.GetIndex() > g.last
}
