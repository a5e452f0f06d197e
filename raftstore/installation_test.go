package raftstore

import (
	"bytes"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestOriginOfAnInstallation(t *testing.T) {
	ctx := t.Context()
	want := func(when string, s *Store, upgraded bool) {
		t.Helper()
		if got := s.View().Upgraded(); got != upgraded {
			t.Errorf("%s: upgraded is %t, want %t", when, got, upgraded)
		}
	}
	backup := func(s *Store) *bytes.Buffer {
		var b bytes.Buffer
		testkit.Must(t, s.Backup(&b))
		return &b
	}

	fresh := open(t, Options{})
	testkit.Must(t, fresh.RecordOrigin(ctx, false))
	testkit.Must(t, fresh.CreateUser(ctx, "admin", "public", ""))
	testkit.Must(t, fresh.RecordOrigin(ctx, true))
	want("after a node with an old directory has joined", fresh, false)
	if fresh.HasOwn() {
		t.Error("the record would keep the node from joining a cluster")
	}

	old := open(t, Options{})
	testkit.Must(t, old.CreateUser(ctx, "admin", "public", ""))
	want("before the record is written", old, true)
	oldBackup := backup(old)
	testkit.Must(t, old.RecordOrigin(ctx, false))
	want("after a node with a new directory has written the record", old, true)

	testkit.Must(t, old.Restore(backup(fresh)))
	want("after restoring a new installation", old, false)
	testkit.Must(t, fresh.Restore(oldBackup))
	want("after restoring an old backup", fresh, true)
}
