package raftstore

import (
	"context"

	"github.com/lacewing-mqtt/lacewing/raftstore/internal/tree"
)

// aclFileScope is a pseudo-node in the table of plugin states. Its rows say which nodes
// use an ACL file. A node is recorded by its ID and by its name, because a new disk changes the ID and a new container may change the name.
const aclFileScope = "$acl_file"

// UsesACLFile reports whether the node with the given ID or name is recorded as using an ACL file.
func (v View) UsesACLFile(id, name string) bool {
	byID, _ := tree.Get(v.s.states, pairKey(aclFileScope, id))
	byName, _ := tree.Get(v.s.states, pairKey(aclFileScope, name))
	return byID || byName
}

// SetUsesACLFile records whether a node uses an ACL file. It writes nothing if that is recorded already. Errors: [ErrNoLeader], [ErrLimit].
func (s *Store) SetUsesACLFile(ctx context.Context, id, name string, uses bool) error {
	for _, node := range []string{id, name} {
		if recorded, _ := tree.Get(s.fsm.view().states, pairKey(aclFileScope, node)); recorded == uses {
			continue
		}
		if err := s.do(ctx, cmdPluginState, pluginState{aclFileScope, node, uses, s.limits.Plugins + 1}); err != nil {
			return err
		}
	}
	return nil
}

// reassignACLFiles records that the members need an ACL file if their predecessors in the backup used one.
func (r restoration) reassignACLFiles(recordKind) error {
	for _, m := range r.store.Members() {
		if id := r.from.predecessor(m); (View{s: r.next}).UsesACLFile(id, r.from.Members[id]) {
			r.next.states = tree.Put(r.next.states, pairKey(aclFileScope, m.ID), true)
		}
	}
	return nil
}
