package raftstore

import (
	"errors"
	"os"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// fullLog is a log store on a disk that can be full.
type fullLog struct {
	raft.LogStore
	full *atomic.Bool
}

func (l fullLog) StoreLogs(entries []*raft.Log) error {
	if l.full.Load() {
		return syscall.ENOSPC
	}
	return l.LogStore.StoreLogs(entries)
}

// A single node that starts on a full disk serves all of its metadata, names the disk when it rejects a write, and
// recovers without a restart.
func TestStartOnFullDisk(t *testing.T) {
	s := open(t, Options{})
	testkit.Must(t, s.PutBan(t.Context(), Ban{As: BanClientID, Who: "intruder"}))
	testkit.Must(t, s.Close())
	testkit.Must(t, os.Remove(s.commitHintFile())) // it lags behind the log after a power loss

	var full atomic.Bool
	full.Store(true)
	s = open(t, Options{Dir: s.dir.path, wrapLog: func(l raft.LogStore) raft.LogStore { return fullLog{l, &full} }})
	if _, banned := s.View().Ban(BanClientID, "intruder"); !banned || !s.Sync(t.Context()) {
		t.Errorf("the view is incomplete; it has the ban: %v", banned)
	}
	write := func() error { return s.SetConfig(t.Context(), Cluster, "key", "value") }
	for _, err := range []error{write(), s.AwaitLeader(t.Context(), restartWait)} {
		if !errors.Is(err, ErrDisk) || !errors.Is(err, syscall.ENOSPC) || strings.Contains(err.Error(), "leader") {
			t.Errorf("got %v, want an error that names the disk", err)
		}
	}
	full.Store(false)
	testkit.Retry(t, write)
	full.Store(true)
	if err := write(); !errors.Is(err, ErrDisk) {
		t.Errorf("disk filled while running: got %v, want %v", err, ErrDisk)
	}
}

func TestDeletedDirectoryRejectsWrites(t *testing.T) {
	s := open(t, Options{})
	testkit.Must(t, os.Rename(s.raftDir(), s.raftDir()+".moved"))
	if err := s.SetConfig(t.Context(), Cluster, "key", "value"); !errors.Is(err, ErrDisk) || !strings.Contains(err.Error(), "deleted") {
		t.Errorf("got %v, want an error that names the deletion", err)
	}
}

// A member whose log is full cannot apply a removal, but has the cluster apply it.
func TestRemovalsPassThroughAFullMember(t *testing.T) {
	w := newWires()
	w.three(t)
	var full atomic.Bool
	leader := w.leader(t, nil)
	var s *Store
	for _, other := range w.stores {
		if other != leader {
			s = other
		}
	}
	testkit.Must(t, s.Close())
	s = w.open(t, Options{Dir: s.dir.path, WriteWait: time.Second, wrapLog: func(l raft.LogStore) raft.LogStore { return fullLog{l, &full} }})
	testkit.Retry(t, func() error { return s.PutBan(t.Context(), Ban{As: BanClientID, Who: "forgiven"}) })
	full.Store(true)
	testkit.Retry(t, func() error { return s.PutBan(t.Context(), Ban{As: BanClientID, Who: "intruder"}) })
	if _, banned := w.leader(t, s).View().Ban(BanClientID, "intruder"); !banned {
		t.Error("the leader lacks the ban")
	}
	if err := s.DeleteUser(t.Context(), "nobody"); !errors.Is(err, ErrNotFound) {
		t.Errorf("got %v, want the leader's result %v", err, ErrNotFound)
	}
	if err := s.SetConfig(t.Context(), Cluster, "key", "value"); !errors.Is(err, ErrDisk) {
		t.Errorf("a change that the caller may read back: got %v, want %v", err, ErrDisk)
	}
}
