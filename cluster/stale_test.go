package cluster

import (
	"syscall"
	"testing"
	"time"
)

func TestStaleness(t *testing.T) {
	var s staleness
	now := time.Now()
	for _, step := range []struct {
		name  string
		after time.Duration
		seen  metadataProgress
		want  bool
	}{
		{"all disks are full", 0, metadataProgress{5, 5, false, false, syscall.ENOSPC}, false},
		{"the others go on", 0, metadataProgress{5, 7, false, false, syscall.ENOSPC}, true},
		{"it has a part of what it missed", 0, metadataProgress{6, 7, true, true, nil}, true},
		{"it has caught up", 0, metadataProgress{7, 7, true, true, nil}, false},
		{"a change after a quiet hour", time.Hour, metadataProgress{7, 9, true, true, nil}, false},
		{"it lags but advances", stuckAfter, metadataProgress{8, 10, true, true, nil}, false},
		{"it has no quorum", time.Hour, metadataProgress{8, 10, false, false, nil}, false},
		{"a leader is back", time.Hour, metadataProgress{8, 10, true, true, nil}, false},
		{"it does not advance", stuckAfter, metadataProgress{8, 10, true, true, nil}, true},
		{"it loses the leader too", time.Hour, metadataProgress{8, 10, false, false, nil}, true},
		{"it restarts and reaches no other node", time.Hour, metadataProgress{8, 0, false, false, nil}, true},
		{"the leader has not answered yet", 0, metadataProgress{8, 0, true, false, nil}, true},
		{"it is the only member", 0, metadataProgress{8, 0, true, true, nil}, false},
	} {
		now = now.Add(step.after)
		if s.update(step.seen, now); s.stale != step.want {
			t.Fatalf("%s: stale is %v, want %v", step.name, s.stale, step.want)
		}
	}
}
