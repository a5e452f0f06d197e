package raftstore

import (
	"errors"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/raftstore/internal/tree"
)

// damagingLog calls a function after each write, before raft can apply the entries.
type damagingLog struct {
	raft.LogStore
	damage func()
}

func (l damagingLog) StoreLogs(entries []*raft.Log) error {
	defer l.damage()
	return l.LogStore.StoreLogs(entries)
}

func TestFollowerAppliesAnEntryThatWasDamagedOnDisk(t *testing.T) {
	w, dir := newWires(), t.TempDir()
	leader := w.open(t, Options{})
	follower := w.open(t, Options{Dir: dir, Wait: true, wrapLog: func(logs raft.LogStore) raft.LogStore {
		return damagingLog{logs, func() { overwrite(t, filepath.Join(dir, "raft", logFile), replacing("value 777", "value 677")) }}
	}})
	for _, s := range []*Store{leader, follower} {
		w.lead(t, nil, func(l *Store) error {
			return l.AddMember(t.Context(), Member{ID: s.NodeID(), Name: s.NodeID(), Address: "a:1"}, "")
		})
		testkit.Eventually(t, "the node follows", func() bool { return s.Sync(t.Context()) })
	}
	w.lead(t, nil, func(l *Store) error { return l.SetConfig(t.Context(), Cluster, "key", "value 777") })
	hasValue := func() bool {
		got, _ := tree.Get(follower.fsm.view().config, pairKey(Cluster, "key"))
		return got == "value 777"
	}
	testkit.Eventually(t, "the follower has applied the entry", hasValue)
	testkit.Eventually(t, "the follower has repaired its log", func() bool {
		follower.verifyAndRepair(t.Context())
		return follower.LastDamage() != nil && follower.LastDamage().RepairErr == nil
	})
	if !hasValue() {
		t.Error("the repair has lost the entry")
	}
}

func TestAppliedEntriesLeaveMemory(t *testing.T) {
	s := open(t, Options{})
	testkit.Must(t, s.SetConfig(t.Context(), Cluster, "key", "value"))
	l := s.run.Load().unapplied
	testkit.Eventually(t, "no entry is in memory", func() bool {
		l.mu.Lock()
		defer l.mu.Unlock()
		return len(l.entries) == 0
	})
}

func TestHeaderDamagedAfterItsCheckIsRepaired(t *testing.T) {
	s := open(t, Options{})
	testkit.Must(t, s.SetConfig(t.Context(), Cluster, "before", "value"))
	r := s.run.Load()
	// This call has passed the check of the header, and hangs as it would on bbolt's lock.
	var late sync.WaitGroup
	checked := make(chan struct{})
	late.Go(func() {
		err := r.logs.use(func() error {
			close(checked)
			<-t.Context().Done()
			return nil
		})
		if !errors.Is(err, errDamagedPage) {
			t.Errorf("the late call returned %v, want %v", err, errDamagedPage)
		}
	})
	<-checked
	err := r.logs.use(func() error {
		overwrite(t, r.disk.path, erasingHeader(0, 1))
		_, err := r.logs.BoltStore.LastIndex()
		return err
	})
	if !errors.Is(err, errLockedLog) {
		t.Errorf("got %v, want %v", err, errLockedLog)
	}
	late.Wait()
	testkit.Eventually(t, "the damage is reported", func() bool { return s.LastDamage() != nil })
	testkit.Must(t, s.LastDamage().RepairErr)
	testkit.Must(t, s.AwaitLeader(t.Context(), time.Minute))
	testkit.Must(t, s.SetConfig(t.Context(), Cluster, "after", "value"))
	if got := tree.Len(reopen(t, s).fsm.view().config); got != 2 {
		t.Errorf("got %d settings, want 2", got)
	}
}

// An entry of an earlier release has no checksum that would reveal its damage.
func TestUnusableEntriesStopTheStartWithAdvice(t *testing.T) {
	for name, change := range map[string]func(checkedLog) error{
		"missing entry": func(l checkedLog) error { return l.DeleteRange(2, 2) },
		"unknown type":  func(l checkedLog) error { return l.BoltStore.StoreLog(&raft.Log{Index: 2, Term: 2, Type: 99}) },
		"garbled members": func(l checkedLog) error {
			return l.BoltStore.StoreLog(&raft.Log{Index: 2, Term: 2, Type: raft.LogConfiguration, Data: []byte{0xc1}})
		},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			s := open(t, Options{Dir: dir})
			testkit.Must(t, s.SetConfig(t.Context(), Cluster, "key", "value"))
			testkit.Must(t, s.Close())
			logs, err := openLogs(s.raftDir())
			testkit.Must(t, err)
			testkit.Must(t, errors.Join(change(logs), logs.Close()))
			if s, err := Open(Options{Dir: dir}); !errors.Is(err, ErrDamaged) {
				if err == nil {
					s.Close()
				}
				t.Fatalf("got %v, want %v", err, ErrDamaged)
			}
		})
	}
}
