package raftstore

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// snapshotStore is raft's store of snapshot files, with unique names, and with readers that know their log index.
type snapshotStore struct {
	raft.SnapshotStore
	createMu sync.Mutex
	failure  atomic.Pointer[snapshotFailure] // the latest one
}

// snapshotFailure is the reason why the snapshot at an index could not be written.
type snapshotFailure struct {
	index uint64
	err   error
}

// openSnapshots opens the snapshot store, and deletes the partial snapshots of a crash, which raft would keep forever.
// Raft must not be running.
func openSnapshots(path string, hlog hclog.Logger) (*snapshotStore, error) {
	dir := filepath.Join(path, "snapshots")
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for _, e := range entries {
		if strings.HasSuffix(e.Name(), ".tmp") {
			if err := os.RemoveAll(filepath.Join(dir, e.Name())); err != nil {
				return nil, err
			}
		}
	}
	files, err := raft.NewFileSnapshotStoreWithLogger(path, 2, hlog)
	return &snapshotStore{SnapshotStore: files}, err
}

// Create implements [raft.SnapshotStore]. Raft names a snapshot after its term, its index and the current millisecond. No two
// calls may share a millisecond, or a local snapshot and one from the leader could be written to the same files.
func (s *snapshotStore) Create(version raft.SnapshotVersion, index, term uint64, members raft.Configuration, membersIndex uint64, t raft.Transport) (raft.SnapshotSink, error) {
	s.createMu.Lock()
	defer s.createMu.Unlock()
	time.Sleep(time.Millisecond)
	note := func(err error) error {
		if err != nil {
			s.failure.Store(&snapshotFailure{index, err})
		}
		return err
	}
	sink, err := s.SnapshotStore.Create(version, index, term, members, membersIndex, t)
	if err != nil {
		return nil, note(err)
	}
	return guardedSink{sink, note}, nil
}

// errAfter returns an [ErrDisk] if a snapshot with changes after the given index could not be written. The node's own
// snapshots never count, because it does not need them to follow the leader.
func (s *snapshotStore) errAfter(applied uint64) error {
	if f := s.failure.Load(); f != nil && f.index > applied {
		return diskError{f.err}
	}
	return nil
}

// guardedSink passes the result of each write through note.
type guardedSink struct {
	raft.SnapshotSink
	note func(error) error
}

// Write implements [raft.SnapshotSink].
func (s guardedSink) Write(p []byte) (int, error) {
	n, err := s.SnapshotSink.Write(p)
	return n, s.note(err)
}

// Close implements [raft.SnapshotSink].
func (s guardedSink) Close() error { return s.note(s.SnapshotSink.Close()) }

// indexedReader carries a snapshot's last log index, which raft does not pass to the state machine.
type indexedReader struct {
	io.ReadCloser
	index uint64
}

// Open implements [raft.SnapshotStore].
func (s *snapshotStore) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	meta, r, err := s.SnapshotStore.Open(id)
	if err != nil {
		return nil, nil, err
	}
	return meta, indexedReader{r, meta.Index}, nil
}

// indexOf returns the last log index of a snapshot that raft passes to Restore.
func indexOf(r io.ReadCloser) uint64 {
	if w, is := r.(raft.ReadCloserWrapper); is {
		r = w.WrappedReadCloser()
	}
	s, _ := r.(indexedReader)
	return s.index
}
