package raftstore

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// snapshotStore is raft's store of snapshot files, with unique names, and with readers that know their log index.
type snapshotStore struct {
	raft.SnapshotStore
	createMu sync.Mutex
}

// openSnapshots opens the snapshot store, and deletes the partial snapshots of a crash, which raft would keep forever.
// Raft must not be running.
func openSnapshots(path string, hlog hclog.Logger) (raft.SnapshotStore, error) {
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
	return s.SnapshotStore.Create(version, index, term, members, membersIndex, t)
}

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
