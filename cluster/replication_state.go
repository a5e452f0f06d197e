package cluster

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/gate"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// ReplicationSettings are the cluster.replication keys that can change while the node runs.
type ReplicationSettings struct {
	Copies       string // AutoCopies, "1", "3" or "5"
	RestartGrace time.Duration
	ReplaceAfter time.Duration
}

// Replication describes the homes of the cluster and their copies, as one node sees them.
type Replication struct {
	Setting string       // the effective value of cluster.replication.copies
	Copies  int          // the number of copies that each home should have
	Homes   []HomeStatus // all homes, including unreplicated ones, sorted by owner
	// SafeToStop reports whether every home keeps a quorum of current copies if this node stops now. If not, Reasons
	// says why, in full sentences.
	SafeToStop bool
	Reasons    []string
	passing    []string // the Reasons that can end while the node waits; a quorum of one or two always needs this node
	// Adoptions and Retirements count the homes that this node has adopted and retired since it started.
	Adoptions, Retirements int64
}

// HomeStatus describes one home. Nodes are given by name, or by ID if the name is unknown.
type HomeStatus struct {
	ID, Owner       string
	Host            string // "" while the home awaits adoption
	Term            uint64
	State           HomeState
	Local           bool // this node is the host; only the host knows the lag of the copies
	Copies          []CopyStatus
	UnderReplicated bool
}

// HomeState says whether a home's sessions are available.
type HomeState string

// The states of a home.
const (
	HomeServing  HomeState = "serving"  // its owner runs it
	HomeDown     HomeState = "down"     // its owner is down
	HomeAdopting HomeState = "adopting" // its owner has lost it, and no guest is serving yet
	HomeAdopted  HomeState = "adopted"  // a guest is handing its sessions out
)

// CopyStatus describes one copy of a home's journal.
type CopyStatus struct {
	Node, Rack string
	Role       CopyRole
	Up         bool
	Lag        uint64 // log entries behind the leader; see HomeStatus.Local
}

// CopyRole is the role of a copy in its Raft group.
type CopyRole string

// The roles of a copy.
const (
	CopyLeader  CopyRole = "leader"
	CopyVoter   CopyRole = "voter"
	CopyLearner CopyRole = "learner"
)

// Replication returns the state of all homes. It reads only what this node knows, and does not block.
func (c *Cluster) Replication() Replication { return c.replication(nil, nil) }

// ConfirmedReplication is like Replication, but has each member write to its disk before it says that the node is safe to
// stop, because heartbeats show a failure only after some time. That takes at most two heartbeat intervals.
func (c *Cluster) ConfirmedReplication(ctx context.Context) Replication {
	if r := c.Replication(); !r.SafeToStop || len(c.otherMembers()) == 0 {
		return r
	}
	return c.replication(c.findSilent(ctx))
}

// findSilent returns the members that are up but cannot be counted on, because they fail to write or are about to stop. It also
// returns the states of those that have told them, because a drain can be newer than the last heartbeat.
func (c *Cluster) findSilent(ctx context.Context) (silent map[string]bool, states map[string]gate.State) {
	ctx, cancel := context.WithTimeout(ctx, (downAfter-1)*c.o.Heartbeat)
	defer cancel()
	var calls sync.WaitGroup
	var mu sync.Mutex
	silent, states = map[string]bool{}, map[string]gate.State{}
	for _, m := range c.store.Load().Members() {
		if m.ID != c.self && !c.isAlive(m.ID) {
			continue
		}
		calls.Go(func() {
			var theirs notes
			var err error
			if m.ID != c.self {
				theirs, err = c.exchangeNotes(ctx, m.ID)
			}
			if err == nil {
				err = c.confirmMember(ctx, m)
			}
			mu.Lock()
			defer mu.Unlock()
			silent[m.ID] = err != nil || theirs.Stop == leaving
			states[m.ID] = theirs.State
		})
	}
	calls.Wait()
	return silent, states
}

// replication implements [Cluster.Replication]. It counts the silent members as unable to write, and the given states take
// precedence over those in the heartbeats.
//
// SafeToStop is true only if no check finds a reason against it, and a state that cannot be confirmed is such a reason.
func (c *Cluster) replication(silent map[string]bool, states map[string]gate.State) Replication {
	s := c.store.Load()
	out := Replication{Setting: c.o.Replication().Copies, Adoptions: c.adoptions.Load(), Retirements: c.retirements.Load()}
	if s == nil {
		out.Reasons = []string{"The node is starting."}
		return out
	}
	v, members := s.View(), s.Members()
	out.Copies, _ = copiesFor(out.Setting, len(members))
	// A member that is up helps a quorum only if it can also write.
	racks, up, writable := map[string]string{}, map[string]bool{}, map[string]bool{}
	for _, m := range members {
		racks[m.ID], up[m.ID] = m.Rack, m.ID == c.self || c.isAlive(m.ID)
		writable[m.ID] = c.canWrite(m.ID) && !c.hasExited(m.ID) && !silent[m.ID]
	}
	serving := v.HomeLiveness()
	for _, id := range s.HomeIDs() {
		row, found := v.Home(id)
		if !found { // a home without a row has one copy, on its owner
			row = raftstore.Home{ID: id, Owner: id, Host: id, Copies: []raftstore.Copy{{Node: id, Voter: true}}}
		}
		h := HomeStatus{ID: id, Owner: c.nameOf(row.Owner), Term: row.Term, State: HomeServing, Local: row.Host == c.self}
		if row.Host != "" {
			h.Host = c.nameOf(row.Host)
		}
		switch _, isUp := serving.Up[id]; {
		case row.Adopted && isUp:
			h.State = HomeAdopted
		case row.Adopted:
			h.State = HomeAdopting
		// The metadata marks the home down, or this node does not reach its owner and no broken link explains that.
		case !isUp && serving.Epoch > 0, !up[row.Owner] && !c.isBehindBrokenLink(row.Owner):
			h.State = HomeDown
		}
		var current []string // the voters that are up to date and can write
		lag := c.lagOf(row)
		for _, k := range row.Copies {
			status := CopyStatus{Node: c.nameOf(k.Node), Rack: racks[k.Node], Role: CopyLearner, Up: up[k.Node], Lag: lag[k.Node]}
			if k.Node == row.Host {
				status.Role = CopyLeader
			} else if k.Voter {
				status.Role = CopyVoter
			}
			if k.Voter && writable[k.Node] && !k.Behind {
				current = append(current, k.Node)
			}
			h.Copies = append(h.Copies, status)
		}
		h.UnderReplicated = out.Copies > 1 && len(current) < out.Copies
		out.Homes = append(out.Homes, h)
		if reason := c.stopHazard(row, current); reason != "" && len(members) > 1 {
			mayPass := len(row.Voters()) > 2 // a quorum of one or two voters always needs this node
			out.addReason(reason, mayPass)
		}
	}
	slices.SortFunc(out.Homes, func(a, b HomeStatus) int { return cmp.Or(cmp.Compare(a.Owner, b.Owner), cmp.Compare(a.ID, b.ID)) })
	if !keepsMetadataQuorum(members, writable, c.self) {
		out.addReason("The other nodes would not have a quorum for the metadata.", true)
	}
	if reason := c.describeUncertainty(members, silent); reason != "" {
		out.addReason(reason, c.canWrite(c.self) && !silent[c.self])
	}
	if reason := c.describeServiceHazard(c.Servers(), states); reason != "" {
		out.addReason(reason, false)
	}
	out.SafeToStop = len(out.Reasons) == 0
	return out
}

func (r *Replication) addReason(reason string, passing bool) {
	r.Reasons = append(r.Reasons, reason)
	if passing {
		r.passing = append(r.passing, reason)
	}
}

// describeUncertainty says why this node's metadata may not show the current state of the copies, or returns "".
func (c *Cluster) describeUncertainty(members []raftstore.Member, silent map[string]bool) string {
	s := c.store.Load()
	leader, epoch := s.Leader(), s.View().Liveness().Epoch
	switch {
	case len(members) < 2:
		return ""
	case c.isSelfExcluded():
		return "The state of the copies cannot be confirmed, because this node has stepped aside and sees only a part of the cluster."
	case !c.canWrite(c.self) || silent[c.self]:
		return "The state of the copies cannot be confirmed, because the disk of this node does not respond."
	case c.diskWaitOf(leader) >= stalledAfter:
		return fmt.Sprintf("The state of the copies cannot be confirmed, because the disk of the leader %s does not respond.", c.nameOf(leader))
	case silent[leader]:
		return fmt.Sprintf("The state of the copies cannot be confirmed, because the leader %s or its disk does not respond, that disk is full, or the leader is stopping.", c.nameOf(leader))
	case leader == "" || epoch > 0 && !c.HoldsLease(epoch):
		return "The state of the copies cannot be confirmed, because this node is not in contact with a leader."
	}
	return ""
}

// lagOf returns the lag of a home's copies by node, if this node is the host.
func (c *Cluster) lagOf(row raftstore.Home) map[string]uint64 {
	r := c.replicator.Load()
	if r == nil || row.Host != c.self {
		return nil
	}
	lag := map[string]uint64{}
	for _, k := range r.statusOf(row.ID).Copies {
		lag[k.Node] = k.Lag
	}
	return lag
}

// stopHazard says why a home would become unavailable without this node, or returns "". current lists the voters that
// are up to date.
func (c *Cluster) stopHazard(row raftstore.Home, current []string) string {
	voters := row.Voters()
	others := len(current)
	if slices.Contains(current, c.self) {
		others--
	}
	switch {
	case !slices.Contains(voters, c.self) || others >= quorumOf(len(voters)):
		return ""
	case len(voters) == 1 && c.isDrained():
		return ""
	case len(voters) == 1:
		return "This node has the only copy of its sessions."
	}
	return fmt.Sprintf("The sessions of %s would have only %d of the %d current copies that a quorum needs.", c.nameOf(row.Owner), others, quorumOf(len(voters)))
}

// isDrained reports whether the node's own engine has no sessions and accepts none.
func (c *Cluster) isDrained() bool {
	c.mu.Lock()
	own := c.own
	c.mu.Unlock()
	if own == nil || !own.o.Engine.Draining() {
		return false
	}
	_, sessions := own.o.Engine.Sessions(0, 0)
	return sessions == 0
}

// keepsMetadataQuorum reports whether the metadata voters other than self that can write are a quorum. A single node has
// no other node to keep running.
func keepsMetadataQuorum(members []raftstore.Member, writable map[string]bool, self string) bool {
	voters, others := 0, 0
	for _, m := range members {
		if m.Voter {
			voters++
		}
		if m.Voter && m.ID != self && writable[m.ID] {
			others++
		}
	}
	return len(members) < 2 || others >= quorumOf(voters)
}
