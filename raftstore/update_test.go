package raftstore

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// appendDuringChange appends "b" to the key k, while another writer sets it to "a" once. It returns the values that it has read.
func appendDuringChange(t *testing.T, s *Store) (seen []string) {
	t.Helper()
	read := func(v View) string { return v.Config(Cluster)["k"] }
	testkit.Must(t, Update(t.Context(), s, read, func(ctx context.Context, old string) error {
		if seen = append(seen, old); len(seen) == 1 {
			testkit.Must(t, s.SetConfig(t.Context(), Cluster, "k", "a"))
		}
		return s.SetConfig(ctx, Cluster, "k", old+"b")
	}))
	return append(seen, read(s.View()))
}

func TestUpdateRepeatsAfterAChange(t *testing.T) {
	s := open(t, Options{})
	if got, want := appendDuringChange(t, s), []string{"", "a", "ab"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	rule, calls := Row(View.Rule, "missing"), 0
	err := Update(t.Context(), s, rule, func(context.Context, *Rule) error {
		if calls++; calls > 1 {
			t.Fatal("a write that has failed was repeated")
		}
		return errChanged
	})
	if !errors.Is(err, errChanged) || rule(s.View()) != nil {
		t.Errorf("got %v, want the error of the write", err)
	}
	found := Row(func(View, string) (int, bool) { return 7, true }, "")(s.View())
	if found == nil || *found != 7 {
		t.Errorf("got %v, want the row", found)
	}
}

// A check on a stale record could refuse a valid change, and an unconditional write would undo the newer one.
func TestUpdateReadsAcknowledgedWrites(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		w := newWires()
		var slowID atomic.Value
		w.wrap = func(t Transport) Transport { return delayedAppends{t, &slowID} }
		stores := w.three(t)
		leader := w.leader(t, nil)
		follower := stores[(slices.Index(stores, leader)+1)%len(stores)]
		slowID.Store(follower.NodeID())
		testkit.Must(t, leader.SetConfig(t.Context(), Cluster, "k", "a"))
		read := func(v View) string { return v.Config(Cluster)["k"] }
		if read(follower.View()) != "" {
			t.Fatal("the follower is not behind")
		}
		testkit.Must(t, Update(t.Context(), follower, read, func(_ context.Context, old string) error {
			if old != "a" {
				t.Errorf("got %q, want the acknowledged value", old)
			}
			return nil
		}))
	})
}

// delayedAppends delays the log entries for the follower whose ID is in slowID.
type delayedAppends struct {
	Transport
	slowID *atomic.Value
}

func (t delayedAppends) AppendEntries(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if len(args.Entries) > 0 && t.slowID.Load() == string(id) {
		time.Sleep(50 * time.Millisecond)
	}
	return t.Transport.AppendEntries(id, target, args, resp)
}
