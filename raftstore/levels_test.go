package raftstore

import (
	"context"
	"errors"
	"strconv"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"

	"github.com/lacewing-mqtt/lacewing/internal/featurelevel"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// beginJoin returns a leader that has done the first half of AddMember for m, so m has no row.
func beginJoin(t *testing.T) (leader *Store, m Member) {
	w := newWires()
	w.three(t)
	leader, m = w.leader(t, nil), Member{ID: "joining", Name: "n3", Address: "a:1", Level: featurelevel.Current}
	for _, other := range leader.Members() {
		other.Level = featurelevel.Current
		testkit.Must(t, leader.PutMember(t.Context(), other, false))
	}
	testkit.Must(t, leader.change(func(r *raft.Raft) raft.Future {
		return r.AddNonvoter(raft.ServerID(m.ID), raft.ServerAddress(m.ID), 0, changeWait)
	}))
	if leader.HasAllRows() {
		t.Fatal("the joining node has a row")
	}
	return leader, m
}

func TestRequireLevelWaitsForARow(t *testing.T) {
	for level, want := range map[int]error{featurelevel.Current: nil, featurelevel.Current - 1: ErrOlderNode} {
		testkit.Bubble(t, func(t *testing.T) {
			s, m := beginJoin(t)
			if err := s.RequireLevel(t.Context(), featurelevel.Current); !errors.Is(err, ErrUnknownLevel) {
				t.Errorf("without a row: got %v, want ErrUnknownLevel", err)
			}
			if got := s.JoinLevel(); got != featurelevel.Current {
				t.Errorf("a missing row lets a node of level %d join", got)
			}
			result := make(chan error)
			go func() { result <- s.RequireLevel(t.Context(), featurelevel.Current) }()
			synctest.Wait()
			m.Level = level
			testkit.Must(t, s.PutMember(t.Context(), m, true))
			if err := <-result; !errors.Is(err, want) || s.JoinLevel() != level {
				t.Errorf("with a row of level %d: got %v and the join level %d, want %v", level, err, s.JoinLevel(), want)
			}
		})
	}
}

func TestWritesAreUnaffectedByAMissingRow(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		s, _ := beginJoin(t)
		if seen := appendDuringChange(t, s); seen[len(seen)-1] != "ab" {
			t.Errorf("got the values %q, want no lost update", seen)
		}
		ban := Ban{As: BanIPAddress, Who: "198.51.100.0/24", Stored: 1, DropsWill: true}
		testkit.Must(t, s.PutBan(t.Context(), ban))
		if got, _ := s.View().Ban(ban.As, ban.Who); got != ban {
			t.Errorf("got %+v, want %+v", got, ban)
		}
	})
}

func TestJoinUnderConditionalWrites(t *testing.T) {
	w := newWires()
	stores := w.three(t)
	read := func(v View) string { return v.Config(Cluster)["k"] }
	joins, endJoins := context.WithCancel(t.Context())
	defer endJoins()
	counts := make(chan int, len(stores))
	for _, s := range stores {
		go func() {
			added := 0
			for ; joins.Err() == nil || added == 0; added++ {
				if err := Update(t.Context(), s, read, func(ctx context.Context, old string) error {
					n, _ := strconv.Atoi(old) // it is empty at first
					return s.SetConfig(ctx, Cluster, "k", strconv.Itoa(n+1))
				}); err != nil {
					t.Error(err)
					break
				}
			}
			counts <- added
		}()
	}
	var joined *Store
	for _, name := range []string{"n3", "n4"} {
		joined = w.open(t, Options{Wait: true})
		w.lead(t, nil, func(l *Store) error {
			return l.AddMember(t.Context(), Member{ID: joined.NodeID(), Name: name, Address: "a:1"}, "")
		})
	}
	endJoins()
	want := <-counts + <-counts + <-counts
	testkit.Eventually(t, "the new node has caught up", func() bool { return joined.Sync(t.Context()) })
	if got := read(joined.View()); got != strconv.Itoa(want) {
		t.Errorf("got the count %s, want %d", got, want)
	}
}
