package raftstore

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lacewing-mqtt/lacewing/internal/atomicfile"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
)

// Raft learns the commit index only from a leader, so a node that starts without a quorum would see nothing after its
// last snapshot. The commit hint, a file next to the log, records an index that is known to be committed. Entries up to
// it can never change, so the node shows their result until raft has caught up.
//
// Invariant: the hint covers an entry before any reader sees that entry, so a process that is killed forgets nothing that it has shown.
// Only the sync is delayed, because each write would otherwise wait for the disk twice.

// commitHintInterval is the least time between two syncs of the commit hint.
const commitHintInterval = time.Second

const commitHintName = "committed"

func (s *Store) commitHintFile() string { return filepath.Join(s.raftDir(), commitHintName) }

// commitHint writes the commit hint of one raft instance.
type commitHint struct {
	path string
	node string // the ID of this node
	disk *diskGuard

	mu     sync.Mutex    // orders the writes, and is not held during a sync
	index  uint64        // guarded by mu
	file   *os.File      // guarded by mu: open from a write until the next sync
	synced atomic.Uint64 // the index that is durable
}

// hintContent is the decoded file. That starts with the index, which is all that releases up to 0.7.0 read and overwrite. A checked part
// follows: the index again, the node's ID, and a CRC32C of both. If such a release has overwritten the index, that part is out of date but still true.
type hintContent struct {
	index   uint64
	isBare  bool   // the file has no checked part
	checked uint64 // 0 if that part is missing or damaged
	node    string // "" likewise
}

func encodeHint(index uint64, node string) []byte {
	b := binary.BigEndian.AppendUint64(nil, index)
	b = append(binary.BigEndian.AppendUint64(b, index), node...)
	return binary.BigEndian.AppendUint32(b, crc32.Checksum(b[8:], castagnoli))
}

func decodeHint(b []byte) (h hintContent) {
	if len(b) < 8 {
		return h
	}
	h = hintContent{index: binary.BigEndian.Uint64(b), isBare: len(b) == 8}
	if end := len(b) - 4; end >= 16 && crc32.Checksum(b[8:end], castagnoli) == binary.BigEndian.Uint32(b[end:]) {
		h.checked = binary.BigEndian.Uint64(b[8:])
		h.node = string(b[16:end])
		h.index = max(h.index, h.checked)
	}
	return h
}

// readCommitHint returns the zero value for a file that is missing or damaged.
func readCommitHint(path string) (hintContent, error) {
	b, err := readUnlessDamaged(path)
	return decodeHint(b), err
}

// committed returns an index that the log must reach. An index without a checksum counts only if it is plausible for a log that ends at last.
func (h hintContent) committed(last uint64) uint64 {
	const plausible = 1 << 16 // raft takes several snapshots within that many entries
	if h.isBare && h.index < last+plausible {
		return h.index
	}
	return h.checked
}

// HasLostEntries reports whether the log ended before a committed entry when the store was opened. The node must then not rely on its
// metadata until it has caught up with a leader.
func (s *Store) HasLostEntries() bool { return s.lostEntries }

// record raises the hint to the index of a committed entry.
func (h *commitHint) record(index uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if index <= h.index {
		return
	}
	h.index = index
	// A committed entry applies even if the disk fails. The next sync writes the hint again, and reports the error.
	_ = h.write()
}

// sync makes the hint durable.
func (h *commitHint) sync() error {
	h.mu.Lock()
	index := h.index
	if index == h.synced.Load() {
		h.mu.Unlock()
		return nil
	}
	err := h.write()
	f := h.file
	h.file = nil
	h.mu.Unlock()
	if f == nil {
		return err
	}
	if err = errors.Join(err, f.Sync(), f.Close(), atomicfile.SyncDir(filepath.Dir(h.path))); err == nil {
		h.synced.Store(index)
	}
	return err
}

// write updates the file in place, which a crash cannot tear at this size. The caller holds mu.
func (h *commitHint) write() (err error) {
	if h.file == nil {
		if err := h.disk.checkFile(); err != nil { // a directory that has replaced ours has a different log
			return err
		}
		if h.file, err = os.OpenFile(h.path, os.O_WRONLY|os.O_CREATE, 0o600); err != nil {
			return err
		}
	}
	content := encodeHint(h.index, h.node)
	_, err = h.file.WriteAt(content, 0)
	return err
}

// PersistView returns when the current view survives a power loss, even if the node then finds no leader. That otherwise takes
// about a second.
func (s *Store) PersistView() error {
	if s.IsEmpty() { // the file would mark the directory as used
		return nil
	}
	if err := s.run.Load().hint.sync(); err != nil {
		return fmt.Errorf("sync the raft commit hint: %w", err)
	}
	return nil
}

// commitHintLoop syncs the commit hint after entries have been applied, and drops them from memory, until ctx ends.
func (s *Store) commitHintLoop(ctx context.Context) {
	for periodic.Sleep(ctx, commitHintInterval) {
		applied := s.fsm.next()
		s.restartMu.Lock()
		select {
		case <-s.stopped:
		default:
			s.persistProgress()
			s.run.Load().unapplied.release(0, s.fsm.index())
		}
		s.restartMu.Unlock()
		select {
		case <-ctx.Done():
		case <-applied:
		}
	}
}

// persistProgress updates the file that describes the applied entries. The caller holds restartMu.
func (s *Store) persistProgress() {
	if err := s.PersistView(); err != nil && !s.IsAlone() { // a single node starts without a hint
		s.log.Error("cannot record the committed metadata: a restart without a quorum may forget recent bans and users", "err", err)
	}
}

// showCommitted shows the newest snapshot in list, with the log applied up to the commit hint.
func (s *Store) showCommitted(logs raft.LogStore, snapshots raft.SnapshotStore, list []*raft.SnapshotMeta, hint uint64) (err error) {
	if hint == 0 {
		return nil
	}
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
	s.fsm.replay, err = s.showLog(logs, indexedState{st, after}, hint)
	return err
}

// maxIndex is beyond every entry of the log.
const maxIndex = math.MaxUint64

// showLog applies the entries after a state and up to an index, and shows the result until raft has caught up.
func (s *Store) showLog(logs raft.LogStore, from indexedState, last uint64) (replay, error) {
	p, st := replay{snapshot: from}, from.state
	err := eachLog(logs, from.index+1, func(l *raft.Log) bool {
		if l.Index > last {
			return false
		}
		if l.Type == raft.LogCommand {
			st, _, _ = apply(st, l.Data)
			p.commands, p.result = append(p.commands, l), st
		}
		return true
	})
	if err == nil && len(p.commands) > 0 { // otherwise the snapshot that raft restores is enough
		s.fsm.showAhead(st, p.commands[len(p.commands)-1].Index)
	}
	return p, err
}

// replay is what showLog has read and applied. Raft passes the same snapshot and commands to the state machine, which takes their
// result from here. A start would otherwise take twice the time, and hold two copies of the tables.
//
// The index of the hint may be wrong, so the result is used only after raft has committed every one of the commands.
type replay struct {
	snapshot indexedState // zero once raft has restored it
	commands []*raft.Log
	skipped  int // how many of the commands raft has passed
	result   *state
}

// skipReplayed reports whether an entry is the next command of the replay. If so, it counts as applied.
func (f *fsm) skipReplayed(l *raft.Log) bool {
	p := &f.replay
	if p.skipped == len(p.commands) || p.commands[p.skipped].Index != l.Index || p.commands[p.skipped].Term != l.Term {
		return false
	}
	p.skipped++
	if p.skipped < len(p.commands) {
		f.advance(f.current.Load().state, l.Index, 0) // readers see the result, which has a higher index
		return true
	}
	f.advance(p.result, l.Index, 0)
	for _, command := range p.commands {
		f.countBytes(int64(len(command.Data)))
	}
	f.replay = replay{}
	return true
}

// abandonReplay applies the commands that have been skipped.
func (f *fsm) abandonReplay() {
	for _, l := range f.replay.commands[:f.replay.skipped] {
		now := *f.current.Load()
		now.state, _, _ = apply(now.state, l.Data)
		f.current.Store(&now)
	}
	f.replay = replay{}
}
