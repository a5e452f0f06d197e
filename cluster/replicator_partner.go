package cluster

import (
	"context"
	"slices"

	"github.com/lacewing-mqtt/lacewing/cluster/replica"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// A home that begins while a node is down has two voters: its owner and a partner. This file replaces a partner that is down. See
// "A home with two voters" in DESIGN.md.

// otherVoters returns the other nodes whose copies vote, as far as the local copy knows.
func (r *Replicator) otherVoters(st replica.Status) (nodes []string) {
	for _, k := range st.Copies {
		if k.Voter && k.Node != r.c.self {
			nodes = append(nodes, k.Node)
		}
	}
	return nodes
}

// hasLostPartner reports whether the node's own home has one other voter, which is down, and a third node could take its place.
func (r *Replicator) hasLostPartner(ctx context.Context, home string) bool {
	lost := func() bool {
		v, others := r.s.View(), r.otherVoters(r.statusOf(home))
		if len(others) != 1 {
			return false
		}
		partner := others[0]
		row, found := v.Home(home)
		isThird := func(node string) bool { return node != r.c.self && node != partner }
		// A third voter in the row could mean that this node has been rolled back.
		isPair := found && !row.Adopted && !slices.ContainsFunc(row.Voters(), isThird)
		_, isUp := v.Liveness().Up[partner]
		hasSuccessor := slices.ContainsFunc(r.s.Members(), func(m raftstore.Member) bool { return isThird(m.ID) && r.c.isAlive(m.ID) })
		return isPair && !isUp && !r.c.isAlive(partner) && hasSuccessor && r.copies.CanDropPartner(home)
	}
	return lost() && r.s.Sync(ctx) && r.s.IsMember() && lost()
}

// replacePartner removes a lost partner from the node's own journal, which is not open yet. It confines that journal, also if a restart has
// interrupted the replacement, so that nothing is acknowledged with one copy.
func (r *Replicator) replacePartner(ctx context.Context, home string) error {
	if r.hasLostPartner(ctx, home) {
		if err := r.copies.DropPartner(home); err != nil { // the copy is unchanged, or does not open
			r.logFailure("cannot replace the other copy of this node's sessions", home, err)
		} else {
			r.c.log.Warn("replacing the other copy of this node's sessions", "reason", errPartner)
			return r.copies.Confine(home)
		}
	}
	st := r.statusOf(home)
	row, _ := r.s.View().Home(home)
	isListed := func(node string) bool { return slices.Contains(row.Voters(), node) }
	isInterrupted := st.Own && st.Generation > 0 && slices.ContainsFunc(row.Voters(), r.isOtherMember) && !slices.ContainsFunc(r.otherVoters(st), isListed)
	if isInterrupted && st.Complete {
		return r.copies.Confine(home)
	}
	return nil
}

// informedVoters returns the other nodes that have a current copy of a hosted journal, and know that it votes.
func (r *Replicator) informedVoters(st replica.Status) (nodes []string) {
	for _, k := range st.Copies {
		if k.Node != r.c.self && k.Voter && k.Current && !k.Uninformed {
			nodes = append(nodes, k.Node)
		}
	}
	return nodes
}

// maintainConfined gives a confined journal another voter, records that in the metadata, and then releases the journal. Until then the row
// keeps the lost partner, so the other nodes go on treating the home as replicated.
func (r *Replicator) maintainConfined(ctx context.Context, h *hosted, row raftstore.Home) error {
	st := r.statusOf(h.id)
	if _, possible := copiesFor(r.c.o.Replication().Copies, len(r.s.Members())); possible == 1 {
		return h.journal.Release()
	}
	if err := r.setCopies(h, r.placeCopies(ctx, h, st)); err != nil {
		return err
	}
	informed := r.informedVoters(st)
	if len(informed) == 0 {
		return nil
	}
	row.Host, row.Term = r.c.self, h.journal.Term()
	for _, k := range st.Copies {
		row.Copies = append(row.Copies, raftstore.Copy{Node: k.Node, Voter: k.Voter, Behind: k.Node != r.c.self && !slices.Contains(informed, k.Node)})
	}
	if err := r.s.PutHome(ctx, row); err != nil {
		return err
	}
	return h.journal.Release()
}
