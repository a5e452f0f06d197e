package raftstore

import (
	"errors"
	"log/slog"
	"runtime"
	"time"

	"github.com/hashicorp/raft"
	bbolt "go.etcd.io/bbolt/errors"
)

// steadyStore does not give up on a vote or term that the disk refuses: raft
// would end the process, and a node whose disk is full serves its clients on.
// Writes are refused meanwhile, as there is no leader.
type steadyStore struct {
	raft.StableStore
	log   *slog.Logger
	guard *diskGuard
}

// SetUint64 stores a number, however often the disk refuses.
func (s *steadyStore) SetUint64(key []byte, val uint64) error {
	s.until(func() error { return s.StableStore.SetUint64(key, val) })
	return nil
}

// Set stores a value, however often the disk refuses.
func (s *steadyStore) Set(key, val []byte) error {
	s.until(func() error { return s.StableStore.Set(key, val) })
	return nil
}

// until ends the goroutine of its caller if the file is closed: what another node
// sent before may still be in hand then, and neither an answer nor an end of the
// process would be right.
func (s *steadyStore) until(try func() error) {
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
