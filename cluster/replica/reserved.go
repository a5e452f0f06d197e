package replica

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
)

// This file gives a vote to a node that is down, before that node has a copy. See "A reserved vote" in DESIGN.md.

// reservedID returns the raft ID that a group reserves for a node. It is in the range of randomID.
func reservedID(group identity, node string) uint64 {
	sum := sha256.Sum256(fmt.Appendf(nil, "%d %d %s", group.Group, group.Generation, node))
	return binary.LittleEndian.Uint64(sum[:])>>1 | 1
}

// Reserve lets a journal with one voter grow to three without waiting for one of the nodes of SetCopies. That node gets its vote at
// once, and its copy when it returns. The journal must have been passed to SetCopies.
func (j *Journal) Reserve(node string) error {
	g := j.group.Load()
	if g == nil {
		return fmt.Errorf("reserve a vote for %s: %w", node, ErrNoCopy)
	}
	return g.do(func() { j.absent = node })
}

// absentVoter returns the copy that must be promoted together with the ready learners although it is not ready, if there is one.
func (g *group) absentVoter(j *Journal, ready []uint64) (id uint64, found bool) {
	c := g.config()
	lacksOnlyAbsent := len(j.wanted) == 3 && len(c.Voters) == 1 && len(ready) == 1 && c.Nodes[ready[0]] != j.absent
	if !lacksOnlyAbsent || !slices.Contains(j.wanted, j.absent) {
		return 0, false
	}
	if i := slices.IndexFunc(c.Learners, func(id uint64) bool { return c.Nodes[id] == j.absent }); i >= 0 {
		return c.Learners[i], true
	}
	return reservedID(g.identity, j.absent), true
}

// takeReservedVote creates the copy that a group has reserved for this node, unless the node has ever done so. A second copy with that
// raft ID would not know what the first has promised.
func (n *Node) takeReservedVote(group identity) error {
	group.Copy = reservedID(group, n.o.Node)
	if g := n.group(group.Home); n.o.VotesDir == "" || g != nil && g.Copy == group.Copy {
		return nil
	}
	if err := n.enter(); err != nil {
		return err
	}
	defer n.leave()
	if _, err := n.fs.ReadFile(n.voteRecord(group)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	// The leader may have created a copy just before this node failed, and not have added it to the group.
	if g := n.group(group.Home); g != nil && g.Group == group.Group && !g.own && !g.inUse() && g.status().Last == 0 {
		_ = n.remove(g) // it is being replaced
		if err := n.deleteDir(n.copyDir(group.Home)); err != nil {
			return err
		}
	}
	if _, err := n.fs.List(n.copyDir(group.Home)); !errors.Is(err, fs.ErrNotExist) || n.group(group.Home) != nil {
		return ignoreMissing(err)
	}
	_, err := n.createCopy(group)
	return err
}

func (n *Node) voteRecord(id identity) string {
	return filepath.Join(n.o.VotesDir, fmt.Sprintf("%016x", id.Copy))
}

// recordVote durably creates an empty file in Options.VotesDir, if the copy has a reserved ID. That happens after the copy exists, so that a
// crash cannot forfeit the vote, and before the copy takes part in its group.
func (n *Node) recordVote(id identity) error {
	if n.o.VotesDir == "" || id.Copy != reservedID(id, n.o.Node) {
		return nil
	}
	if err := n.fs.MkdirAll(n.o.VotesDir); err != nil {
		return err
	}
	f, err := n.fs.Create(n.voteRecord(id))
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close(), n.fs.SyncDir(n.o.VotesDir), n.fs.SyncDir(filepath.Dir(n.o.VotesDir)))
}
