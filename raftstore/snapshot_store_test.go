package raftstore

import (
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
