package replica

import (
	"cmp"
	"maps"
	"slices"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
	"google.golang.org/protobuf/proto"

	"github.com/lacewing-mqtt/lacewing/engine/store"
)

// placement is where a Journal's copies should be.
type placement struct {
	wanted  []string // node IDs, including this node; nil until SetCopies
	absent  string   // one of them, until it answers; see Journal.Reserve
	settled bool

	// barrier is an empty entry after the configuration change barrierFor. A follower stores the commit index with
	// each entry, so one that has the barrier applies that change even after a restart.
	barrier, barrierFor uint64
}

func change(kind pb.ConfChangeType, id uint64) *pb.ConfChangeSingle {
	return &pb.ConfChangeSingle{Type: kind.Enum(), NodeId: new(id)}
}

// progress returns what the leader knows about each member.
func (g *group) progress() map[uint64]tracker.Progress {
	all := map[uint64]tracker.Progress{}
	g.raft.WithProgress(func(id uint64, _ raft.ProgressType, p tracker.Progress) { all[id] = p })
	return all
}

// active reports whether a member has answered the leader recently and can write.
func (g *group) active(id uint64) bool {
	if id == g.Copy {
		return true
	}
	p := g.peerOf(id)
	return p != nil && g.within(p.answeredAt, silentAfter) && p.flags&flagFailing == 0
}

// current reports whether a member is active and has everything that was committed a moment ago.
func (g *group) current(id uint64, p tracker.Progress) bool {
	return g.active(id) && p.State == tracker.StateReplicate && p.Match >= max(g.tickCommit[0], g.needs, 1) && g.hasPages(id)
}

// replaced reports whether the node of a member now has another copy, because it has lost that one.
func (g *group) replaced(id uint64) bool {
	node := g.config().Nodes[id]
	if node == g.n.o.Node {
		return id != g.Copy
	}
	return slices.ContainsFunc(g.peers, func(p *peer) bool { return p.node == node && p.copy != raft.None && p.copy != id })
}

// reconcile proposes the next change that brings the members closer to the wanted ones.
func (g *group) reconcile(j *Journal) {
	c := g.config()
	j.settled = false
	if j.wanted == nil || g.log.Converting() || g.lastChange > g.applied || len(c.Outgoing) > 0 {
		return
	}
	stays := func(id uint64) bool { return slices.Contains(j.wanted, c.Nodes[id]) && !g.replaced(id) }
	for _, id := range c.Learners {
		if !stays(id) {
			g.proposeChange("removing a learner", c.Nodes[id], nil, change(pb.ConfChangeRemoveNode, id))
			return
		}
	}
	for _, node := range j.wanted {
		if node == g.n.o.Node {
			continue
		}
		if p := g.peer(node); p.link() == nil {
			g.dial(p)
		} else if !c.isMember(p.copy) {
			g.proposeChange("adding a learner", node, map[uint64]string{p.copy: node}, change(pb.ConfChangeAddLearnerNode, p.copy))
			return
		}
	}
	progress := g.progress()
	ready := slices.DeleteFunc(slices.Clone(c.Learners), func(id uint64) bool { return id == g.replacing || !g.current(id, progress[id]) })
	obsolete := slices.DeleteFunc(slices.Clone(c.Voters), stays)
	slices.SortStableFunc(obsolete, func(a, b uint64) int { return cmp.Compare(progress[a].Match, progress[b].Match) })
	var added map[uint64]string
	if id, found := g.absentVoter(j, ready); found {
		ready, added = append(ready, id), map[uint64]string{id: j.absent}
	}
	if g.changeVoters(len(j.wanted), ready, obsolete, added) {
		return
	}
	if last := g.history[len(g.history)-1].index; j.barrierFor != last {
		if g.raft.Propose(nil) == nil {
			j.barrier, j.barrierFor = g.last+1, last
		}
		return
	}
	isUninformed := func(id uint64) bool { return progress[id].Match < j.barrier || !g.hasPages(id) }
	if slices.ContainsFunc(c.Voters, func(id uint64) bool { return c.Nodes[id] == j.absent && g.active(id) }) {
		j.absent = ""
	}
	j.settled = len(obsolete)+len(c.Learners) == 0 && len(c.Voters) == len(j.wanted) &&
		!slices.ContainsFunc(c.Voters, func(id uint64) bool { return c.Nodes[id] != j.absent && isUninformed(id) })
}

// changeVoters promotes learners that are ready and removes obsolete voters, in one joint change. It reports whether it
// has proposed one. added names the nodes of the new voters that are not learners.
func (g *group) changeVoters(wanted int, ready, obsolete []uint64, added map[uint64]string) bool {
	c := g.config()
	if len(c.Voters)-len(obsolete)+len(ready) < wanted {
		// A node is missing. Swap what can be swapped, and grow only by pairs: one more voter tolerates no more losses.
		swaps := min(len(ready), len(obsolete))
		ready, obsolete = ready[:swaps+(len(ready)-swaps)&^1], obsolete[:swaps]
	}
	voters := append(slices.DeleteFunc(slices.Clone(c.Voters), func(id uint64) bool { return slices.Contains(obsolete, id) }), ready...)
	keepsVote := func(id uint64) bool { return g.active(id) && id != g.replacing } // a released copy stops at any moment
	if len(ready)+len(obsolete) == 0 || !isMajority(voters, keepsVote) || !g.keepsPages(voters) {
		return false
	}
	var changes []*pb.ConfChangeSingle
	var nodes []string
	for _, id := range ready {
		changes = append(changes, change(pb.ConfChangeAddNode, id))
	}
	for _, id := range obsolete {
		changes = append(changes, change(pb.ConfChangeRemoveNode, id))
	}
	for _, id := range voters {
		nodes = append(nodes, cmp.Or(c.Nodes[id], added[id]))
	}
	g.proposeChange("changing the voters", nodes, added, changes...)
	return true
}

// proposeChange proposes a configuration change. If raft drops it, the next tick finds the same work to do.
func (g *group) proposeChange(what string, nodes any, added map[uint64]string, changes ...*pb.ConfChangeSingle) {
	cc := &pb.ConfChangeV2{Changes: changes}
	if added != nil {
		cc.Context = encode(added)
	}
	if g.raft.ProposeConfChange(cc) == nil {
		g.logger.Info("changing the copies of a journal", "step", what, "nodes", nodes)
	}
}

// force stops the group, and stages committed entries that leave this copy as the only member.
func (g *group) force() error {
	g.mu.Lock()
	defer g.mu.Unlock()
	switch {
	case g.stopped != nil:
		return g.stopped
	case g.journal != nil:
		return store.ErrInUse
	case g.state.Base.Index == 0 || g.last < g.needs:
		return ErrIncomplete
	case len(g.writes) > 0 || g.log.Written() < g.log.Staged():
		return cmp.Or(g.log.Err(), store.ErrInUse)
	}
	members, joint := maps.Clone(g.config().Nodes), len(g.config().Outgoing) > 0
	// The changes that are not applied yet become committed too.
	for next := g.applied + 1; next <= g.last; {
		entries, err := g.log.Entries(next, g.last+1, maxMessageSize)
		if err != nil {
			return err
		}
		for _, e := range entries {
			var cc pb.ConfChangeV2
			next++
			if pb.EntryType(e.Type) != pb.EntryConfChangeV2 {
				continue
			}
			if err := proto.Unmarshal(e.Data, &cc); err != nil {
				return err
			}
			_, joint = cc.EnterJoint()
			for _, c := range cc.GetChanges() {
				members[c.GetNodeId()] = ""
			}
		}
	}
	enter := &pb.ConfChangeV2{
		Transition: pb.ConfChangeTransitionJointExplicit.Enum(), Context: encode(map[uint64]string{g.Copy: g.n.o.Node}),
		Changes: []*pb.ConfChangeSingle{change(pb.ConfChangeAddNode, g.Copy)},
	}
	for id := range members {
		if id != g.Copy {
			enter.Changes = append(enter.Changes, change(pb.ConfChangeRemoveNode, id))
		}
	}
	leave := &pb.ConfChangeV2{}
	steps := []*pb.ConfChangeV2{leave, enter, leave}
	if !joint {
		steps = steps[1:]
	}
	var entries []store.Entry
	for i, cc := range steps {
		data, err := proto.Marshal(cc)
		if err != nil {
			return err
		}
		entries = append(entries, store.Entry{Term: g.state.Term + forcedTerms, Index: g.last + 1 + uint64(i), Type: uint8(pb.EntryConfChangeV2), Data: data})
	}
	g.stop(ErrClosed)
	id := g.identity
	id.Generation++
	g.state.Term, g.state.Vote, g.state.Meta = g.state.Term+forcedTerms, raft.None, encode(meta{id, g.history[0].config, g.needs})
	g.log.SetState(g.state)
	for _, e := range entries {
		g.log.Append(e, e.Index)
	}
	return nil
}

// forcedTerms is how far Force raises the term. The other copies may have seen terms that this one has not, and callers
// fence with the term.
const forcedTerms = 1000
