package raftstore

import (
	"context"
	"encoding/binary"
	"math"
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lacewing-mqtt/lacewing/internal/atomicfile"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
)

// Raft learns the commit index only from a leader, so a node that starts without a quorum would see nothing after its
// last snapshot. The commit hint, a file next to the log, records an index that is known to be committed. Entries up to
// it can never change, so the node shows their result until raft has caught up.

// commitHintInterval is the least time between two updates of the commit hint.
const commitHintInterval = time.Second

const commitHintName = "committed"

func (s *Store) commitHintFile() string { return filepath.Join(s.raftDir(), commitHintName) }

// commitHintLoop updates the commit hint after entries have been applied, and drops them from memory, until ctx ends.
func (s *Store) commitHintLoop(ctx context.Context) {
	for periodic.Sleep(ctx, commitHintInterval) {
		applied := s.fsm.next()
		s.restartMu.Lock()
		select {
		case <-s.stopped:
		default:
			r := s.run.Load()
			s.writeCommitHint(r)
			r.unapplied.release(0, s.fsm.index())
		}
		s.restartMu.Unlock()
		select {
		case <-ctx.Done():
		case <-applied:
		}
	}
}

// writeCommitHint writes the current commit index. A stale or missing hint only makes the next start show older
// metadata. The caller holds restartMu.
func (s *Store) writeCommitHint(r *instance) {
	if s.View().UsesHomes() {
		_ = s.dir.raiseFormat(homesFormat) // the next call tries again, and only an error message depends on it
	}
	at := r.raft.CommitIndex()
	if at <= r.hinted {
		return
	}
	err := r.disk.checkFile() // a directory that has replaced ours has a different log
	if err == nil {
		err = atomicfile.WriteFile(s.commitHintFile(), binary.BigEndian.AppendUint64(nil, at), 0o600)
	}
	if err != nil {
		s.log.Debug("cannot write the raft commit hint", "err", err)
		return
	}
	r.hinted = at
}

// showCommitted shows the newest snapshot in list, with the log applied up to the commit hint.
func (s *Store) showCommitted(logs raft.LogStore, snapshots raft.SnapshotStore, list []*raft.SnapshotMeta) error {
	b, err := os.ReadFile(s.commitHintFile())
	if err != nil || len(b) != 8 {
		return nil // there is no hint
	}
	hint := binary.BigEndian.Uint64(b)
	st, after := &state{}, uint64(0)
	if len(list) > 0 {
		meta, r, err := snapshots.Open(list[0].ID)
		if err != nil {
			return nil // raft falls back to the previous snapshot
		}
		st, _, err = readStream(r)
		r.Close() // read-only, so the error does not matter
		if err != nil {
			return nil // as above
		}
		after = meta.Index
	}
	return s.showLog(logs, st, after, hint)
}

// maxIndex is beyond every entry of the log.
const maxIndex = math.MaxUint64

// showLog applies the entries after one index and up to another to st, and shows the result until raft has caught up.
func (s *Store) showLog(logs raft.LogStore, st *state, after, last uint64) error {
	at := uint64(0)
	err := eachLog(logs, after+1, func(l *raft.Log) bool {
		if l.Index > last {
			return false
		}
		if l.Type == raft.LogCommand {
			st, _, _ = apply(st, l.Data)
			at = l.Index
		}
		return true
	})
	if err != nil || at == 0 { // without later entries, the snapshot that raft restores is enough
		return err
	}
	s.fsm.showAhead(st, at)
	return nil
}
