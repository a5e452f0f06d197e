package raftstore

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lacewing-mqtt/lacewing/raftstore/internal/tree"
)

// Backup writes all metadata in the format that [Store.Restore] reads. The output includes the key to the API key
// secrets, so protect it like the data directory.
func (s *Store) Backup(w io.Writer) error { return s.BackupWithSettings(w, nil) }

func (s *Store) backup(w io.Writer, st state) error { return writeBackup(w, s.newBackupRecord(), st) }

func (s *Store) newBackupRecord() backupRecord {
	names := map[string]string{}
	for _, m := range s.Members() {
		names[m.ID] = m.Name
	}
	return backupRecord{Node: s.NodeID(), SealKey: s.dir.seal.Load().key, Time: time.Now().Unix(), Members: names}
}

func writeBackup(w io.Writer, from backupRecord, st state) error {
	out := newStreamWriter(w)
	out.record(recBackup, from)
	st.members, st.key, st.marks, st.homes = tree.Map[Member]{}, clusterKey{}, Liveness{}, nil // these describe the cluster, not its data
	st.recent, st.recentAge = tree.Map[request]{}, tree.Map[string]{}
	st.write(out)
	if err := out.end(); err != nil {
		return fmt.Errorf("write backup: %w", err)
	}
	return nil
}

// restoreWait is the timeout of a restore.
const restoreWait = 60 * time.Second

// Restore replaces all metadata with a backup. A backup that is damaged, truncated or from a newer release changes
// nothing. Each member gets the rows of the backup's node with its ID or its name, or else those of the node that wrote
// the backup. Errors: [ErrInvalid], [ErrNewer], [ErrNoLeader], [ErrNotLeader].
func (s *Store) Restore(r io.Reader) error { return s.restore(r, false) }

// restoringName is a pseudo-plugin. Its state is true while a full restore is incomplete.
const restoringName = "$restoring"

// BeginRestore is [Store.Restore] as the first part of a full restore. In the same step, it makes
// [View.RestoreIncomplete] true until [Store.EndRestore].
func (s *Store) BeginRestore(r io.Reader) error { return s.restore(r, true) }

// EndRestore records that a full restore is complete, or that an admin has accepted its result. Error: [ErrNoLeader].
func (s *Store) EndRestore(ctx context.Context) error {
	if err := s.do(ctx, cmdPluginState, pluginState{Cluster, restoringName, false, s.limits.Plugins + 1}); err != nil {
		return err
	}
	return s.endSalvage()
}

// RestoreIncomplete reports whether a full restore has begun and not ended.
func (v View) RestoreIncomplete() bool {
	incomplete, _ := tree.Get(v.s.states, pairKey(Cluster, restoringName))
	return incomplete
}

// HasBegunRestore reports whether a full restore has ever begun or been accepted on this cluster.
func (v View) HasBegunRestore() bool {
	_, recorded := tree.Get(v.s.states, pairKey(Cluster, restoringName))
	return recorded
}

// ViewBackup returns the metadata in a backup, with the keys of the cluster that wrote it. Errors: [ErrInvalid], [ErrNewer].
func ViewBackup(r io.Reader) (View, error) {
	st, from, err := readBackup(r)
	if err != nil {
		return View{}, err
	}
	seal, err := newSealer(from.SealKey)
	if err != nil {
		return View{}, fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	return View{s: st, seal: seal}, nil
}

// VerifyBackup reads a metadata backup to its end, and returns when it was made. Errors: [ErrInvalid], [ErrNewer].
func VerifyBackup(r io.Reader) (time.Time, error) {
	_, from, err := readBackup(r)
	if err != nil {
		return time.Time{}, err
	}
	return time.Unix(from.Time, 0).UTC(), nil
}

func readBackup(r io.Reader) (*state, *backupRecord, error) {
	st, from, err := readStream(r)
	if err != nil {
		return nil, nil, fmt.Errorf("%w: the backup %w", ErrInvalid, err)
	}
	if from == nil {
		return nil, nil, invalid("the file is not a metadata backup")
	}
	if err := st.checkSecrets(from.SealKey); err != nil {
		return nil, nil, invalid("the backup cannot be restored: %v", err)
	}
	return st, from, nil
}

func (s *Store) restore(r io.Reader, full bool) error {
	st, from, err := readBackup(r)
	if err != nil {
		return err
	}
	return s.install(st, from, full)
}

// install replaces all metadata with the state of another node.
func (s *Store) install(st *state, from *backupRecord, full bool) error {
	if err := firstOf(s.localizeTenants(st, full), s.localize(st, from)); err != nil {
		return fmt.Errorf("restore backup: %w", err)
	}
	if full {
		st.states = tree.Put(st.states, pairKey(Cluster, restoringName), true)
	}
	var b bytes.Buffer
	out := newStreamWriter(&b)
	st.write(out)
	if err := out.end(); err != nil {
		return fmt.Errorf("restore backup: %w", err)
	}
	meta := &raft.SnapshotMeta{Version: raft.SnapshotVersionMax, Size: int64(b.Len())}
	run := s.run.Load()
	if err := run.raft.Restore(meta, &b, restoreWait); err != nil {
		return translate(err)
	}
	return s.awaitLeases(context.Background(), run, run.raft.CommitIndex())
}

// localize adapts a backup's state to this node: it encrypts the secrets with this node's key, and gives the rows of
// the backup's nodes to the members.
func (s *Store) localize(st *state, from *backupRecord) error {
	now := s.fsm.view()
	st.members, st.key, st.marks, st.homes = now.members, now.key, now.marks, now.homes
	st.marks.Epoch += marksAhead
	// The restored state has no request history. Advance the count, so that a retry of an earlier request is rejected
	// instead of being applied again.
	st.clock = now.clock + requestsAhead
	st.remember("restore", done)
	keepAuditLog(st, now)
	theirs, err := newSealer(from.SealKey)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	r := restoration{store: s, current: s.View(), next: st, from: from, theirs: theirs}
	for _, k := range recordKinds {
		if err := k.restore(r, k); err != nil {
			return err
		}
	}
	if err := s.localizeRules(st, theirs); err != nil {
		return err
	}
	for _, a := range all(st.apps) {
		secret, err := theirs.open(a.Sealed, a.ID)
		if err != nil {
			return fmt.Errorf("%w: secret of API key %q: %w", ErrInvalid, a.ID, err)
		}
		a.Sealed = s.dir.seal.Load().seal(secret, a.ID)
		st.apps = tree.Put(st.apps, a.ID, a)
	}
	s.localizeAccess(st)
	s.localizeStreams(st)
	s.localizeSchemas(st)
	st.config = reassigned(st.config, from, s.NodeID(), s.Members())
	st.states = reassigned(st.states, from, s.NodeID(), s.Members())
	st.plugins = reassigned(st.plugins, from, s.NodeID(), s.Members())
	return nil
}

// A restore advances the epoch and the request count by more than concurrent writes can, so that neither goes backward.
const (
	marksAhead    = 16
	requestsAhead = 1 << 20
)

// Generation changes with every restore, and otherwise once in about a million writes.
func (v View) Generation() uint64 { return v.s.clock / requestsAhead }

func all[V any](t tree.Map[V]) []V {
	rows, _ := page(t, 0, -1)
	return rows
}

// predecessor returns the node of the backup whose rows a member takes over. Every member gets one, because a node
// without the states of the authentication plugins would accept clients that the others reject.
func (b *backupRecord) predecessor(m Member) string {
	if _, same := b.Members[m.ID]; same {
		return m.ID
	}
	for id, name := range b.Members {
		if name != "" && name == m.Name {
			return id
		}
	}
	return b.Node
}

// reassigned replaces the rows of a backup's nodes with rows for the members. An earlier release's backup does not list
// its nodes, so only the rows of the node that wrote it move, to self.
func reassigned[V any](t tree.Map[V], from *backupRecord, self string, members []Member) tree.Map[V] {
	if from.Members == nil {
		return renamed(t, from.Node, self)
	}
	var out tree.Map[V]
	tree.Walk(t, 0, func(k string, v V) bool {
		node, rest := splitKey(k)
		if _, wasMember := from.Members[node]; !wasMember && node != from.Node {
			out = tree.Put(out, k, v)
		}
		for _, m := range members {
			if from.predecessor(m) == node {
				out = tree.Put(out, pairKey(m.ID, rest), v)
			}
		}
		return true
	})
	return out
}

// renamed moves all rows of one node to another.
func renamed[V any](t tree.Map[V], from, to string) tree.Map[V] {
	if from == to {
		return t
	}
	tree.Walk(t, 0, func(k string, v V) bool {
		if node, rest := splitKey(k); node == from {
			t = tree.Put(tree.Delete(t, k), pairKey(to, rest), v)
		}
		return true
	})
	return t
}
