package raftstore

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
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

func TestEmptiedLogIsRefused(t *testing.T) {
	dir := t.TempDir()
	testkit.Must(t, open(t, Options{Dir: dir}).Close())
	testkit.Must(t, os.Truncate(filepath.Join(dir, "raft", "raft.db"), 0))
	if s, err := Open(Options{Dir: dir}); !errors.Is(err, ErrDamaged) {
		if err == nil {
			s.Close()
		}
		t.Fatalf("got %v, want %v", err, ErrDamaged)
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
