package replica

import (
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
)

// election is what a group knows about who leads and who wants to. Raft holds the elections; this file decides when.
//
// A copy campaigns only for a Journal that is waiting on its node, or at the request of another copy. That request, a
// claim, is for a copy whose log is too short to win. The copy that receives it becomes the leader, brings the claimant
// up to date, and hands the leadership over. A leader that runs an engine ignores claims.
type election struct {
	leaderAt      time.Time // of the last message from the leader
	votedAt       time.Time
	lastWriteTime time.Duration // of this copy's log
	usedTerm      uint64        // the last term in which an engine ran here

	// adopted means that another copy has reported a committed adoption, or has been forced to go on without this one.
	adopted bool

	claimant  uint64
	claimedAt time.Time
}

// campaign is the state of a Journal that waits for the leadership.
type campaign struct {
	openedAt time.Time
	retryAt  time.Time
	attempts int      // elections in which this copy has stood or voted
	refusers []uint64 // voters that have rejected the last campaign
	adopting uint64   // the term in which the adoption has been proposed
}

// leaderAlive reports whether another copy leads, is connected, and has been heard recently.
func (g *group) leaderAlive() bool {
	if g.leader == raft.None || g.leader == g.Copy || !g.within(g.leaderAt, silentAfter) {
		return false
	}
	p := g.peerOf(g.leader)
	return p != nil && p.link() != nil
}

// leads reports whether this copy is the leader and has applied all entries of earlier terms.
func (g *group) leads() bool { return g.role == raft.StateLeader && g.appliedTerm == g.state.Term }

// seek takes the next step towards the leadership for j.
func (g *group) seek(j *Journal) {
	switch {
	case !j.guest && (g.adopted || g.config().Adopted):
		j.end(ErrAdopted)
	case g.role != raft.StateLeader:
		g.campaign(j)
	case g.usedTerm == g.state.Term:
		// Each engine gets a term of its own. Raft has no call to step down, but does so on any news of a higher term.
		_ = g.raft.Step(&pb.Message{Type: pb.MsgHeartbeatResp.Enum(), From: new(g.Copy), Term: new(g.state.Term + 1)})
		g.votedAt = time.Time{}
	case !g.leads() || g.raft.BasicStatus().LeadTransferee != raft.None:
	case j.guest && j.adopting != g.state.Term:
		if g.raft.Propose(control{Adopter: g.n.o.Node}.data()) == nil {
			j.adopting = g.state.Term
		}
	case !j.guest || g.adoptedTerm == g.state.Term:
		j.begin()
	}
}

// campaign starts an election or sends a claim, if the last attempt has had its time.
func (g *group) campaign(j *Journal) {
	if g.now.Before(j.retryAt) {
		return
	}
	wait := g.heartbeats(1) / ticksPerHeartbeat
	switch c := g.config(); {
	case g.leaderAlive():
		g.sendClaim(g.leader, !j.guest)
	case g.isElecting(1 + min(j.attempts, 2*stallAfter)/2): // the disks of other copies may be slow
	case !c.isVoter(g.Copy) && len(c.Nodes) > 0: // it may have been promoted without knowing
		members := slices.Collect(maps.Keys(c.Nodes))
		g.sendClaim(members[rand.N(len(members))], !j.guest)
	case len(j.refusers) > 0:
		g.sendClaim(j.refusers[rand.N(len(j.refusers))], !j.guest)
		j.refusers, wait = nil, g.heartbeats(1)/2
	default:
		if g.role == raft.StateCandidate {
			j.attempts++
		}
		_ = g.raft.Campaign() // it never fails
	}
	j.retryAt = g.now.Add(wait/2 + rand.N(wait))
}

// isElecting reports whether the round in which this copy has last voted may still succeed. It gets the given number of heartbeats, and
// the time for the writes of a candidate and a voter, each of which may wait for an earlier write.
func (g *group) isElecting(heartbeats int) bool {
	return g.now.Sub(g.votedAt) < g.heartbeats(heartbeats)+min(4*g.lastWriteTime, g.heartbeats(stallAfter))
}

// observe notes what a message says about the leadership, before raft gets it.
func (g *group) observe(m *pb.Message, flags flags) {
	j := g.seeker()
	switch m.GetType() {
	case pb.MsgApp, pb.MsgHeartbeat, pb.MsgSnap:
		if m.GetTerm() < g.state.Term {
			return
		}
		g.leaderAt, g.votedAt = g.now, time.Time{}
		// What arrives at first may have been sent before the host ended.
		if j != nil && j.guest && flags&flagHosted != 0 && !g.within(j.openedAt, 1) {
			j.end(ErrHosted)
		}
	case pb.MsgPreVoteResp:
		if j != nil && m.GetReject() && m.GetTerm() <= g.state.Term && !slices.Contains(j.refusers, m.GetFrom()) {
			j.refusers = append(j.refusers, m.GetFrom())
		}
	}
}

// noteAdopted records that the owner can no longer run this home.
func (g *group) noteAdopted() {
	g.adopted = true
	if j := g.journal; j != nil && !j.guest {
		j.end(ErrAdopted)
	}
}

// receiveClaim handles the request of another copy to be given the leadership.
func (g *group) receiveClaim(from uint64, c claim) {
	if c.Owner && (g.adopted || g.config().Adopted) {
		return // the flags of every frame tell the owner
	}
	if j := g.seeker(); j != nil && j.guest && c.Owner && j.adopting == 0 {
		j.end(ErrHosted)
	}
	if j := g.journal; j != nil && j.cause == nil {
		return
	}
	if g.leaderAlive() && c.Term < g.state.Term {
		return // the claim is out of date
	}
	g.claimant, g.claimedAt = from, g.now
	switch {
	case g.leaderAlive() && g.leader != from:
		// The claimant may be unable to reach the leader. A campaign would end with the leader's next heartbeat.
		g.sendClaim(g.leader, false)
	case g.role != raft.StateLeader && !g.isElecting(2):
		_ = g.raft.Campaign() // it never fails
	}
}

// handOver passes the leadership to a claimant, once this copy has it.
func (g *group) handOver() {
	if g.claimant == raft.None || !g.leads() {
		return
	}
	if g.within(g.claimedAt, idleAfter) && g.config().isVoter(g.claimant) {
		g.raft.TransferLeader(g.claimant)
	}
	g.claimant = raft.None
}
