package raftstore

import (
	"bytes"
	"errors"
	"io"
	"os"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// A node can take a snapshot while the leader sends one with the same index. In the bubble, creating a file takes no time.
func TestSimultaneousSnapshotsDoNotShareFiles(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		snapshots, err := openSnapshots(t.TempDir(), hclog.NewNullLogger())
		testkit.Must(t, err)
		var sinks [2]raft.SnapshotSink
		for i := range sinks {
			sinks[i], err = snapshots.Create(raft.SnapshotVersionMax, 7, 2, raft.Configuration{}, 1, nil)
			testkit.Must(t, err)
		}
		for _, sink := range sinks {
			testkit.Must(t, sink.Close())
		}
		if list, err := snapshots.List(); err != nil || len(list) != len(sinks) {
			t.Errorf("got %d snapshots and the error %v, want %d", len(list), err, len(sinks))
		}
	})
}

// The transport drops most late snapshots, but not one that arrives in a new term.
func TestRestoreNeverGoesBack(t *testing.T) {
	var data bytes.Buffer
	w := newStreamWriter(&data)
	new(state).write(w)
	testkit.Must(t, w.end())
	f := newFSM()
	restore := func(index uint64) error {
		return f.Restore(indexedReader{io.NopCloser(bytes.NewReader(data.Bytes())), index})
	}
	testkit.Must(t, restore(10))
	if err := restore(9); err == nil || f.index() != 10 {
		t.Errorf("got %v at index %d, want an error at index 10", err, f.index())
	}
}

func TestFailedSnapshotCountsUntilItIsApplied(t *testing.T) {
	dir := t.TempDir()
	snapshots, err := openSnapshots(dir, hclog.NewNullLogger())
	testkit.Must(t, err)
	sink, err := snapshots.Create(raft.SnapshotVersionMax, 7, 2, raft.Configuration{}, 1, nil)
	testkit.Must(t, err)
	testkit.Must(t, os.RemoveAll(dir))
	if sink.Close() == nil {
		t.Fatal("a snapshot was written to a deleted directory")
	}
	if behind, current := snapshots.errAfter(6), snapshots.errAfter(7); !errors.Is(behind, ErrDisk) || current != nil {
		t.Errorf("got %v at index 6 and %v at index 7, want ErrDisk and nil", behind, current)
	}
}
