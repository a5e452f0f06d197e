package raftstore

import (
	"errors"
	"io"

	"github.com/lacewing-mqtt/lacewing/raftstore/internal/tree"
)

// The leader stops replicating to a node that it removes, but its last batch can include the deletion of that node's rows. They hold the
// states and settings of its authentication plugins, so the metadata that remains is more open than the cluster.

func (s *state) hasMember(id string) bool {
	_, has := tree.Get(s.members, id)
	return has
}

// HasLostOwnRows reports whether this node was removed from its cluster, and has applied the deletion of its own rows.
func (s *Store) HasLostOwnRows() bool {
	return !s.fsm.view().hasMember(s.NodeID()) && !s.IsMember() && len(s.servers()) > 0
}

// BackupAsMember is [Store.Backup] for a node that may have been removed. The backup includes the node's own rows.
func (s *Store) BackupAsMember(w io.Writer) error {
	if st := s.fsm.view(); st.hasMember(s.NodeID()) {
		return s.backup(w, *st)
	}
	if before := s.fsm.beforeRemoval.Load(); before != nil {
		return s.backup(w, *before.state)
	}
	return errors.New("the plugin states and settings of this node were deleted with its membership")
}
