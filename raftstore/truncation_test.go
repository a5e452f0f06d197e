package raftstore

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// A former leader must delete the entry that it could not commit. It catches up even if the write that follows has failed.
func TestCatchUpAfterFailedWriteToTruncatedLog(t *testing.T) {
	w := newWires()
	s := w.three(t)[0]
	testkit.Must(t, s.Close())
	var full atomic.Bool
	s = w.open(t, Options{Dir: s.dir.path, wrapLog: func(l raft.LogStore) raft.LogStore { return fullLog{l, &full} }})
	r := s.run.Load()
	testkit.Eventually(t, "the leader has an entry that no other node has", func() bool {
		w.setCut(s.NodeID(), false)
		if !s.Leads() {
			_ = w.leader(t, nil).HandOver() // the next round tries again
			return false
		}
		w.setCut(s.NodeID(), true)
		before := r.raft.LastIndex()
		ctx, cancel := context.WithTimeout(t.Context(), s.o.Heartbeat)
		defer cancel()
		return s.PutBan(ctx, Ban{As: BanClientID, Who: "uncommitted"}) != nil && r.raft.LastIndex() > before
	})
	w.lead(t, s, func(l *Store) error { return l.PutBan(t.Context(), Ban{As: BanClientID, Who: "intruder"}) })

	full.Store(true)
	w.setCut(s.NodeID(), false)
	testkit.Eventually(t, "a write fails", func() bool { return s.WriteErr() != nil })
	full.Store(false)
	testkit.Eventually(t, "the former leader catches up", func() bool {
		_, banned := s.View().Ban(BanClientID, "intruder")
		return banned && s.WriteErr() == nil
	})
	s.verifyAndRepair(t.Context())
	if d := s.LastDamage(); d != nil {
		t.Errorf("intact metadata is reported as damaged: %+v", d)
	}
}
