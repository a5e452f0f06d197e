package replica

import (
	"errors"
	"fmt"
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/lacewing-mqtt/lacewing/engine/store"
)

// This file lets the owner of a journal with two voters replace the other one. See "Two voters" in DESIGN.md.

var errDispensable = errors.New("the other copies may have gone on without this one")

// CanDropPartner reports whether DropPartner would accept the node's own journal once it is closed.
func (n *Node) CanDropPartner(home string) bool {
	g := n.group(home)
	if g == nil {
		return false
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.isIndispensable()
}

// DropPartner is like Force, but loses nothing. It fails unless this is the owner's copy, and one of exactly two voters. The caller
// should Confine the journal.
func (n *Node) DropPartner(home string) error { return n.force(home, true) }

// isIndispensable reports whether this is the owner's copy, and every quorum that the group has or may have reached includes it. It then has all
// committed entries, and no other copy can commit or be elected without it.
func (g *group) isIndispensable() bool {
	c := g.config()
	isIntact := g.stopped == nil && g.damage == nil && g.log.Err() == nil && g.log.Written() == g.log.Staged()
	isPair := len(c.Voters) == 2 && len(c.Outgoing) == 0 && c.isVoter(g.Copy)
	if !g.own || g.adopted || c.Adopted || !isIntact || !isPair {
		return false
	}
	// The other voter may know that entries are committed which this copy has not applied.
	for next := g.applied + 1; next <= g.last; {
		entries, err := g.log.Entries(next, g.last+1, maxMessageSize)
		if err != nil || slices.ContainsFunc(entries, c.mayShiftQuorum) {
			return false
		}
		next += uint64(len(entries))
	}
	return true
}

// mayShiftQuorum reports whether an entry changes the voters or is an adoption. An entry that cannot be decoded counts as one.
func (c *config) mayShiftQuorum(e store.Entry) bool {
	switch {
	case pb.EntryType(e.Type) == pb.EntryConfChangeV2:
		var cc pb.ConfChangeV2
		return proto.Unmarshal(e.Data, &cc) != nil || slices.ContainsFunc(cc.GetChanges(), func(k *pb.ConfChangeSingle) bool {
			return k.GetType() == pb.ConfChangeAddNode || c.isVoter(k.GetNodeId())
		})
	case e.IsBatch() || len(e.Data) == 0:
		return false
	}
	control, err := parseControl(e.Data)
	return err != nil || control.Adopter != ""
}

// Confine keeps the node's own journal from becoming ready and from committing its engine's changes, until Journal.Release. It still
// follows SetCopies. Call it before Own.
func (n *Node) Confine(home string) error {
	g := n.group(home)
	if g == nil {
		return fmt.Errorf("confine %s: %w", home, ErrNoCopy)
	}
	return g.do(func() { g.confined = true })
}

// Release undoes Node.Confine.
func (j *Journal) Release() error {
	g := j.group.Load()
	return g.do(func() {
		if g.confined && g.host() == j {
			j.feed.SetErr(g.log.Err())
			close(j.ready)
		}
		g.confined = false
	})
}
