package raftstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"sync/atomic"

	"github.com/hashicorp/raft"
	bbolt "go.etcd.io/bbolt/errors"

	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
)

// diskGuard remembers why the last write to raft's log or vote failed. Raft itself only steps down, which callers could
// not tell from a failed election.
type diskGuard struct {
	path string      // of raft.db
	info fs.FileInfo // of raft.db when it was opened
	file *os.File    // owned by bbolt

	reserved atomic.Int64 // the bytes of the file that have disk blocks

	logErr, voteErr atomic.Pointer[error]
	repairing       atomic.Bool // see guardedLog.FirstIndex

	truncated atomic.Bool   // the end of the log has been deleted, and nothing has been stored since
	astray    chan struct{} // capacity 1; signals that raft's last index is no longer that of the log
}

func newDiskGuard(path string, file *os.File) (*diskGuard, error) {
	info, err := os.Stat(path)
	g := &diskGuard{path: path, info: info, file: file, astray: make(chan struct{}, 1)}
	g.reserve()
	return g, err
}

// logReserve is the disk space that raft.db owns beyond its end. It takes a few thousand changes, such as bans, after other
// files have filled the disk.
const logReserve = 4 << 20

// reserve allocates logReserve if that is possible. A write that lacks space reports it.
func (g *diskGuard) reserve() {
	info, err := g.file.Stat()
	if err != nil {
		return
	}
	if size := info.Size() + logReserve; size > g.reserved.Load() && allocate(g.file, size) == nil {
		g.reserved.Store(size)
	}
}

// err returns an [ErrDisk] while writes fail, and nil otherwise.
func (g *diskGuard) err() error {
	for _, last := range [...]*atomic.Pointer[error]{&g.logErr, &g.voteErr} {
		if err := last.Load(); err != nil {
			return diskError{*err}
		}
	}
	return nil
}

// note records the result of a write in last, and returns it.
func (g *diskGuard) note(last *atomic.Pointer[error], err error) error {
	switch {
	case err == nil:
		last.Store(nil)
	case !errors.Is(err, bbolt.ErrDatabaseNotOpen): // that is a shutdown, not a fault of the disk
		last.Store(&err)
	}
	return err
}

// checkFile returns an error if raft.db is no longer the file that was opened. Writes to a deleted file would succeed,
// and be lost at the next start.
func (g *diskGuard) checkFile() error {
	info, err := os.Stat(g.path)
	if errors.Is(err, fs.ErrNotExist) || err == nil && !os.SameFile(info, g.info) {
		return fmt.Errorf("%s was deleted or replaced while the node was running", g.path)
	}
	return err
}

// WriteErr returns an [ErrDisk] if the last write to raft's database has failed, or the leader's snapshot cannot be stored.
func (s *Store) WriteErr() error {
	r := s.run.Load()
	return cmp.Or(r.disk.err(), r.snapshots.errAfter(s.AppliedIndex()))
}

// CheckLogFile returns an error if raft's database has been deleted, replaced or so damaged that the node cannot store metadata.
func (s *Store) CheckLogFile() error {
	r := s.run.Load()
	_, err := r.logs.LastIndex() // reads the pages that the next append needs
	if err = cmp.Or(err, r.disk.err()); errors.Is(err, errDamagedPage) {
		return err
	}
	return r.disk.checkFile()
}

// guardedLog is a log store that reports to a diskGuard.
type guardedLog struct {
	raft.LogStore
	guard *diskGuard
}

// FirstIndex implements [raft.LogStore]. During a repair it leaves raft nothing to compact, because a snapshot fails if the
// compaction meets a damaged page.
func (l guardedLog) FirstIndex() (uint64, error) {
	if l.guard.repairing.Load() {
		return maxIndex, nil
	}
	return l.LogStore.FirstIndex()
}

// DeleteRange implements [raft.LogStore].
func (l guardedLog) DeleteRange(first, last uint64) error {
	end, _ := l.LogStore.LastIndex() // after an error, the deletion counts as a truncation
	err := l.LogStore.DeleteRange(first, last)
	if err == nil && last >= end {
		l.guard.truncated.Store(true)
	}
	return err
}

// StoreLog implements [raft.LogStore].
func (l guardedLog) StoreLog(entry *raft.Log) error { return l.StoreLogs([]*raft.Log{entry}) }

// StoreLogs implements [raft.LogStore].
func (l guardedLog) StoreLogs(entries []*raft.Log) error {
	err := l.guard.checkFile()
	if err == nil {
		err = l.LogStore.StoreLogs(entries)
		l.guard.reserve()
	}
	if l.guard.truncated.Swap(false) && err != nil {
		select {
		case l.guard.astray <- struct{}{}:
		default:
		}
	}
	return l.guard.note(&l.guard.logErr, err)
}

// reloadLog restarts raft on its files, and retries that until ctx ends. Raft deletes the entries that conflict with the leader's
// before it stores those. If that write fails, it keeps its old last index, and would reject every later append.
func (s *Store) reloadLog(ctx context.Context) {
	s.log.Warn("restarting raft, because a write has failed after its log was truncated")
	log := loglimit.Logger(s.log, 1, errorLogInterval)
	for {
		err := s.restart(false, false, nil)
		if err == nil || errors.Is(err, ErrClosed) {
			return
		}
		log.Error("cannot restart raft", "err", err)
		if !periodic.Sleep(ctx, s.o.Heartbeat) {
			return
		}
	}
}

// diskError is an [ErrDisk]. It also matches [ErrNoLeader], because callers treat both alike: they retry later.
type diskError struct{ cause error }

func (e diskError) Error() string {
	return fmt.Sprintf("%v: %v; check the disk that holds the data directory", ErrDisk, e.cause)
}

func (e diskError) Unwrap() []error { return []error{ErrDisk, ErrNoLeader, e.cause} }

// serveReadOnly reports whether this node is the only member and cannot write. If so, it makes sure that the view has
// all entries of the log. Raft applies them only after it has committed a new entry, but the only member is its own
// quorum, so every entry on its disk is certain to be committed.
func (s *Store) serveReadOnly(r *instance) bool {
	if !r.single || r.disk.err() == nil {
		return false
	}
	r.readOnly.Do(func() {
		_, r.readOnlyErr = s.showLog(r.logs, *s.fsm.current.Load(), maxIndex)
	})
	return r.readOnlyErr == nil
}
