package raftstore

import (
	"errors"
	"log/slog"
	"runtime"
	"time"

	"github.com/hashicorp/raft"
	bbolt "go.etcd.io/bbolt/errors"
)

// retryingStore retries writing a vote or term until the disk accepts it. Raft would panic on such an error, but a node
// with a full disk should keep serving its clients. Metadata writes are rejected meanwhile.
type retryingStore struct {
	raft.StableStore
	log   *slog.Logger
	guard *diskGuard
}

// SetUint64 implements [raft.StableStore].
func (s *retryingStore) SetUint64(key []byte, val uint64) error {
	s.retry(func() error { return s.StableStore.SetUint64(key, val) })
	return nil
}

// Set implements [raft.StableStore].
func (s *retryingStore) Set(key, val []byte) error {
	s.retry(func() error { return s.StableStore.Set(key, val) })
	return nil
}

// retry calls try until it succeeds. If the database has been closed, it ends the calling goroutine: that goroutine
// handles a late request from another node, and must neither confirm an unwritten vote nor panic.
func (s *retryingStore) retry(try func() error) {
	for wait := 50 * time.Millisecond; ; wait = min(2*wait, 2*time.Second) {
		err := s.guard.note(&s.guard.voteErr, try())
		if err == nil {
			return
		}
		if errors.Is(err, bbolt.ErrDatabaseNotOpen) {
			runtime.Goexit()
		}
		s.log.Error("cannot write raft's vote to disk: rejecting metadata changes", "err", err)
		time.Sleep(wait)
	}
}
