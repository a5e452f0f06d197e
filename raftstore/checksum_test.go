package raftstore

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestDamagedEntryIsRefused(t *testing.T) {
	dir := t.TempDir()
	s := open(t, Options{Dir: dir})
	testkit.Must(t, s.SetConfig(t.Context(), Cluster, "key", "value 777"))
	testkit.Must(t, s.Close())
	path := filepath.Join(dir, "raft", "raft.db")
	data, err := os.ReadFile(path)
	testkit.Must(t, err)
	testkit.WriteFile(t, path, bytes.ReplaceAll(data, []byte("value 777"), []byte("value 677")))
	if s, err := Open(Options{Dir: dir}); !errors.Is(err, ErrDamaged) {
		if err == nil {
			s.Close()
		}
		t.Fatalf("got %v, want %v", err, ErrDamaged)
	}
}

func TestDamagedFilesAreRefused(t *testing.T) {
	cut := func(size int) func([]byte) []byte { return func(b []byte) []byte { return b[:size] } }
	for _, c := range []struct {
		name, file string
		change     func([]byte) []byte
	}{
		{"empty log", "raft/raft.db", cut(0)},
		{"log without its header", "raft/raft.db", cut(100)},
		{"truncated log", "raft/raft.db", cut(2*os.Getpagesize() + 100)},
		{"erased pages", "raft/raft.db", erasePages},
		{"keys out of order", "raft/raft.db", replacing("\x00\x00\x00\x02\x86", "\x00\x00\x01\x02\x86")}, // index 2, and the start of its entry
		{"empty key", "seal.key", cut(0)},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := t.TempDir()
			s := open(t, Options{Dir: dir})
			testkit.Must(t, s.SetConfig(t.Context(), Cluster, "key", strings.Repeat("x", 2000))) // the log gets a page of its own
			testkit.Must(t, s.Close())
			path := filepath.Join(dir, c.file)
			data, err := os.ReadFile(path)
			testkit.Must(t, err)
			testkit.WriteFile(t, path, c.change(data))
			if s, err := Open(Options{Dir: dir}); !errors.Is(err, ErrDamaged) {
				if err == nil {
					s.Close()
				}
				t.Fatalf("got %v, want %v", err, ErrDamaged)
			}
		})
	}
}

func TestMissingFilesAreRefused(t *testing.T) {
	for _, c := range []struct {
		files string
		used  bool
	}{
		{"raft/raft.db raft/snapshots", false},
		{"raft/raft.db raft/committed", false},
		{"raft", true},
		{"raft/*", true},
		{"raft/snapshots/*/state.bin", false},
		{"seal.key", false},
	} {
		dir := directoryWithSnapshot(t)
		for pattern := range strings.FieldsSeq(c.files) {
			paths, err := filepath.Glob(filepath.Join(dir, pattern))
			testkit.Must(t, err)
			for _, path := range paths {
				testkit.Must(t, os.RemoveAll(path))
			}
		}
		for range 2 { // the first attempt must not create what is missing
			wantCannotStart(t, "without "+c.files, Options{Dir: dir, Used: c.used})
		}
	}
}

func TestEmptySnapshotsAreRefused(t *testing.T) {
	dir := directoryWithSnapshot(t)
	paths, err := filepath.Glob(filepath.Join(dir, "raft/snapshots/*/state.bin"))
	testkit.Must(t, err)
	for _, path := range paths {
		testkit.Must(t, os.Truncate(path, 0))
	}
	wantCannotStart(t, "with empty snapshots", Options{Dir: dir})
}

func TestInterruptedForgetIsNotDamage(t *testing.T) {
	dir := directoryWithSnapshot(t)
	testkit.Must(t, os.Rename(filepath.Join(dir, "raft"), filepath.Join(dir, "raft.old")))
	if s := open(t, Options{Dir: dir, Used: true}); !isMissing(s.forgottenDir()) {
		t.Error("the forgotten files still exist")
	}
}

func directoryWithSnapshot(t *testing.T) string {
	s := open(t, Options{Dir: t.TempDir()})
	testkit.Must(t, s.SetConfig(t.Context(), Cluster, "key", "value"))
	_, err := s.run.Load().takeSnapshot()
	testkit.Must(t, errors.Join(err, s.Close()))
	return s.dir.path
}

func wantCannotStart(t *testing.T, what string, o Options) {
	t.Helper()
	s, err := Open(o)
	if err == nil {
		s.Close()
	}
	if !errors.Is(err, ErrDamaged) {
		t.Errorf("%s: got %v, want %v", what, err, ErrDamaged)
	}
}

func TestEntryWithoutChecksumIsRead(t *testing.T) {
	logs, err := openLogs(t.TempDir())
	testkit.Must(t, err)
	defer logs.Close()
	testkit.Must(t, logs.BoltStore.StoreLog(&raft.Log{Index: 1, Term: 1, Data: []byte("old")}))
	testkit.Must(t, logs.StoreLog(&raft.Log{Index: 2, Term: 1, Data: []byte("new")}))
	for index, want := range map[uint64]string{1: "old", 2: "new"} {
		var entry raft.Log
		if err := logs.GetLog(index, &entry); err != nil || string(entry.Data) != want || entry.Extensions != nil {
			t.Errorf("entry %d: got %+v, %v", index, entry, err)
		}
	}
}
