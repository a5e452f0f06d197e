package raftstore

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestCheck(t *testing.T) {
	s := open(t, Options{})
	testkit.Must(t, s.PutBan(t.Context(), Ban{As: BanClientID, Who: "in the snapshot"}))
	_, err := s.run.Load().takeSnapshot()
	testkit.Must(t, err)
	testkit.Must(t, s.PutBan(t.Context(), Ban{As: BanClientID, Who: "in the log"}))
	if _, err := Check(s.dir.path); !errors.Is(err, ErrInUse) {
		t.Errorf("running node: got %v, want %v", err, ErrInUse)
	}
	testkit.Must(t, s.Close())
	if r, err := Check(s.dir.path); err != nil || len(r.Damage) > 0 || r.Snapshots != 1 || r.Entries == 0 {
		t.Fatalf("intact directory: got %+v, %v", r, err)
	}
	var empty func([]byte) []byte
	for _, c := range []struct {
		file   string
		change func([]byte) []byte
	}{
		{"raft/raft.db", replacing("in the log", "in the fog")},
		{"raft/raft.db", erasePages},
		{"raft/raft.db", empty},
		{"raft/snapshots/*/state.bin", replacing("in the snapshot", "in the slapshot")},
		{"raft/snapshots/*/meta.json", replacing(`"Index":`, `"Index":1`)},
		{"seal.key", empty},
		{"node_id", empty},
		{"format", empty},
	} {
		dir := t.TempDir()
		testkit.Must(t, os.CopyFS(dir, os.DirFS(s.dir.path)))
		if path := filepath.Join(dir, c.file); c.change == nil {
			testkit.Must(t, os.Truncate(path, 0))
		} else {
			overwrite(t, path, c.change)
		}
		name, _, _ := strings.Cut(c.file, "*")
		if r, err := Check(dir); err != nil || len(r.Damage) != 1 || !strings.HasPrefix(r.Damage[0], name) {
			t.Errorf("%s: got %+v, %v", c.file, r, err)
		}
	}
}
