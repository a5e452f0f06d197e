package replica

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"go.etcd.io/raft/v3"
)

// Role is the part that a copy plays in its group.
type Role string

// The roles. A copy that is not a voter, as far as it knows, is a Learner.
const (
	Leader    Role = "leader"
	Follower  Role = "follower"
	Candidate Role = "candidate"
	Learner   Role = "learner"
)

// Status describes one copy on this node, and its group as that copy sees it.
type Status struct {
	Home string
	Own  bool // it is this node's own journal
	Role Role

	Term, Commit   uint64
	LastTerm, Last uint64 // of the last entry on disk; the greater pair belongs to the more recent copy

	Leader  string // node ID; "" if no leader is known
	Host    string // node ID of the owner, or of the last adopter
	Adopted bool

	Hosted     bool // an engine may commit on this node
	Complete   bool // the copy holds enough to be replayed
	NoRoom     bool // the copy has just refused a page file for lack of disk space
	Converting bool // the journal is still rewriting its plain segments, and has no other copies yet
	Quorum     bool // on the leader, a quorum has answered recently; elsewhere, the leader has been heard recently
	Settled    bool // on the host, the voters are exactly the nodes of SetCopies, and all of them know it but one of Reserve

	Bytes     int64 // size of the copy's segments
	DiskBytes int64 // the same with its page files and its reserve
	Err       error // why the copy has failed, is damaged, cannot write, or is full
	Dropped   int64 // messages that were dropped because a connection was too slow

	Copies []Copy // the members, sorted by node
}

// Copy is a member of a group. A node appears twice while a copy that it has lost is being replaced. Only the leader
// knows the fields from Match on.
type Copy struct {
	Node  string
	Voter bool
	Lost  bool // its node has answered that it no longer has this copy, or that the copy is unusable

	Match       uint64 // index of the last entry that it has on disk
	Lag         uint64 // entries behind the leader
	LagBytes    int64  // the same in bytes, estimated
	LastContact time.Time
	Owed        time.Duration // for how long an append has been unacknowledged, at least
	Active      bool          // it has answered within three heartbeats, and can write
	Current     bool          // it is active, has caught up, and is not damaged
	Vacant      bool          // its vote is reserved, and it has acknowledged nothing to this leader
	Uninformed  bool          // it may not know the latest change of the voters yet; if that made it a voter, it cannot campaign
}

func (g *group) status() Status {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.now = time.Now()
	c := g.config()
	s := Status{
		Home: g.home, Own: g.own, Role: Follower, Term: g.state.Term, Commit: g.commit,
		Leader: c.Nodes[g.leader], Host: c.Host, Adopted: g.adopted || c.Adopted,
		Converting: g.log.Converting(), Quorum: g.leaderAlive(), Bytes: g.log.Bytes(), Err: cmp.Or(g.stopped, g.damage, g.log.Err()), Dropped: g.dropped,
	}
	s.DiskBytes, s.NoRoom = g.log.DiskBytes(), g.within(g.noRoomAt, stallAfter)
	var first uint64
	first, s.Last = g.log.Bounds()
	s.LastTerm, _ = g.log.Term(s.Last)
	s.Complete = g.stopped == nil && first > 0 && s.Last >= g.needs
	switch {
	case g.role == raft.StateLeader:
		s.Role, s.Quorum = Leader, c.hasQuorum(g.active)
	case g.role != raft.StateFollower:
		s.Role = Candidate
	case !c.isVoter(g.Copy):
		s.Role = Learner
	}
	if j := g.host(); j != nil {
		s.Hosted, s.Settled, s.Quorum = true, j.settled, s.Quorum && !errors.Is(j.quorumErr, ErrNoQuorum)
	}
	progress := g.progress()
	for id, node := range c.Nodes {
		member := Copy{Node: node, Voter: c.isVoter(id)}
		member.Lost = slices.ContainsFunc(g.peers, func(p *peer) bool { return p.node == node && p.lost && (p.copy != id || p.link() == nil) })
		if p := progress[id]; s.Role == Leader {
			member.Match, member.Lag, member.LagBytes = p.Match, g.last-min(p.Match, g.last), g.log.BytesAfter(p.Match)
			member.Active, member.Current = g.active(id), g.current(id, p)
			member.Vacant = p.Match == 0 && id == reservedID(g.identity, node)
			if id == g.Copy {
				member.LastContact, member.Active, member.Current = g.now, !g.failing(), !g.failing()
			} else if peer := g.peerOf(id); peer != nil {
				member.LastContact, member.Current = peer.answeredAt, member.Current && peer.flags&flagDamaged == 0
				if peer.timed > p.Match {
					member.Owed = g.now.Sub(peer.timedAt)
				}
				j := g.host()
				member.Uninformed = j != nil && (j.barrierFor != g.history[len(g.history)-1].index || p.Match < j.barrier)
			}
		}
		s.Copies = append(s.Copies, member)
	}
	slices.SortFunc(s.Copies, func(a, b Copy) int { return cmp.Or(cmp.Compare(a.Node, b.Node), cmp.Compare(a.Match, b.Match)) })
	return s
}

// summary is the part of the status whose changes are reported to Options.Changed.
type summary struct {
	role                     raft.StateType
	term, leader, config     uint64
	hosted, settled, adopted bool
	quorumErr                error
}

func (g *group) reportChange() {
	s := summary{role: g.role, term: g.state.Term, leader: g.leader, config: g.history[len(g.history)-1].index, adopted: g.adopted}
	if j := g.host(); j != nil {
		s.hosted, s.settled, s.quorumErr = true, j.settled, j.quorumErr
	}
	if s != g.summary {
		g.summary = s
		g.n.o.Changed()
	}
}
