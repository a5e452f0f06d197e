package raftstore

import (
	"bytes"
	"fmt"
	"io"
	"time"

	"github.com/hashicorp/raft"
)

// Backup writes all metadata in the format that [Store.Restore] reads. The output includes the key to the API key
// secrets, so protect it like the data directory.
func (s *Store) Backup(w io.Writer) error {
	out := newStreamWriter(w)
	out.record(recBackup, backupRecord{Node: s.NodeID(), SealKey: s.dir.seal.Load().key, Time: time.Now().Unix()})
	st := *s.fsm.view()
	st.members, st.key, st.marks, st.homes = tree[Member]{}, clusterKey{}, Liveness{}, nil // these describe the cluster, not its data
	st.recent, st.recentAge = tree[request]{}, tree[string]{}
	st.write(out)
	if err := out.end(); err != nil {
		return fmt.Errorf("write backup: %w", err)
	}
	return nil
}

// restoreWait is the timeout of a restore.
const restoreWait = 60 * time.Second

// Restore replaces all metadata with a backup. A backup that is damaged, truncated or from a newer release changes
// nothing. The rows of the node that wrote the backup become this node's. Errors: [ErrInvalid], [ErrNewer],
// [ErrNoLeader], [ErrNotLeader].
func (s *Store) Restore(r io.Reader) error {
	st, from, err := readStream(r)
	if err != nil {
		return fmt.Errorf("%w: the backup %w", ErrInvalid, err)
	}
	if from == nil {
		return invalid("the file is not a metadata backup")
	}
	if err := s.localize(st, from); err != nil {
		return fmt.Errorf("restore backup: %w", err)
	}
	var b bytes.Buffer
	out := newStreamWriter(&b)
	st.write(out)
	if err := out.end(); err != nil {
		return fmt.Errorf("restore backup: %w", err)
	}
	meta := &raft.SnapshotMeta{Version: raft.SnapshotVersionMax, Size: int64(b.Len())}
	if err := s.run.Load().raft.Restore(meta, &b, restoreWait); err != nil {
		return translate(err)
	}
	return nil
}

// localize adapts a backup's state to this node: it encrypts the secrets with this node's key, and moves the rows of
// the backup's node to this node's scope.
func (s *Store) localize(st *state, from *backupRecord) error {
	now := s.fsm.view()
	st.members, st.key, st.marks, st.homes = now.members, now.key, now.marks, now.homes
	st.marks.Epoch += marksAhead
	// The restored state has no request history. Advance the count, so that a retry of an earlier request is rejected
	// instead of being applied again.
	st.clock = now.clock + requestsAhead
	st.remember("restore", done)
	theirs, err := newSealer(from.SealKey)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	for _, a := range all(st.apps) {
		secret, err := theirs.open(a.Sealed, a.ID)
		if err != nil {
			return fmt.Errorf("%w: secret of API key %q: %w", ErrInvalid, a.ID, err)
		}
		a.Sealed = s.dir.seal.Load().seal(secret, a.ID)
		st.apps = st.apps.put(a.ID, a)
	}
	st.config = renamed(st.config, from.Node, s.NodeID())
	st.states = renamed(st.states, from.Node, s.NodeID())
	st.plugins = renamed(st.plugins, from.Node, s.NodeID())
	return s.localizeImports(st, theirs)
}

// A restore advances the epoch and the request count by more than concurrent writes can, so that neither goes backward.
const (
	marksAhead    = 16
	requestsAhead = 1 << 20
)

func all[V any](t tree[V]) []V {
	rows, _ := page(t, 0, -1)
	return rows
}

// renamed moves all rows of one node to another.
func renamed[V any](t tree[V], from, to string) tree[V] {
	if from == to {
		return t
	}
	t.walk(0, func(k string, v V) bool {
		if node, rest := splitKey(k); node == from {
			t = t.drop(k).put(pairKey(to, rest), v)
		}
		return true
	})
	return t
}
