package raftstore

import (
	"context"
	"errors"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

var errChanged = errors.New("changed")

// setIf replaces the value of the key k if it is still old.
func setIf(ctx context.Context, s *Store, old, next string) error {
	return s.SetConfig(WithCondition(ctx, func(v View) error {
		if v.Config(Cluster)["k"] != old {
			return errChanged
		}
		return nil
	}), Cluster, "k", next)
}

func TestConditionalWritesLoseNoUpdate(t *testing.T) {
	stores := newWires().three(t)
	const each = 5
	var counters, others sync.WaitGroup
	var isDone atomic.Bool
	for _, s := range stores {
		for range 3 { // a steady flow of other writes
			others.Go(func() {
				for !isDone.Load() {
					_ = s.SetConfig(t.Context(), Cluster, "other", "x") // only the traffic matters
				}
			})
		}
		counters.Go(func() {
			for added := 0; added < each; {
				old := s.View().Config(Cluster)["k"]
				n, _ := strconv.Atoi(old) // it is empty at first
				if err := setIf(t.Context(), s, old, strconv.Itoa(n+1)); err == nil {
					added++
				} else if !errors.Is(err, errChanged) {
					t.Error(err)
					return
				}
			}
		})
	}
	counters.Wait()
	isDone.Store(true)
	others.Wait()
	for _, s := range stores {
		testkit.Eventually(t, "it has caught up", func() bool { return s.Sync(t.Context()) })
		if got, want := s.View().Config(Cluster)["k"], strconv.Itoa(each*len(stores)); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestWriteBetweenCheckAndCommandIsNoticed(t *testing.T) {
	s := open(t, Options{})
	checks := 0
	err := s.SetConfig(WithCondition(t.Context(), func(v View) error {
		if checks++; checks == 1 {
			testkit.Must(t, s.SetConfig(t.Context(), Cluster, "k", "theirs"))
		}
		if v.Config(Cluster)["k"] != "" {
			return errChanged
		}
		return nil
	}), Cluster, "k", "mine")
	if got := reopen(t, s).View().Config(Cluster)["k"]; !errors.Is(err, errChanged) || got != "theirs" {
		t.Errorf("got %v and, after a replay of the log, the value %q; want the other write to stay", err, got)
	}
}

func TestConditionalWriteWhoseResponseIsLost(t *testing.T) {
	w := newWires()
	stores := w.three(t)
	follower := stores[0]
	if follower == w.leader(t, nil) {
		follower = stores[1]
	}
	var lost atomic.Bool
	w.mu.Lock()
	w.carry = func(_ []byte, apply func() (Applied, error)) (Applied, error) {
		a, err := apply()
		if err == nil && outcome(a.Outcome) == done && !lost.Swap(true) {
			return Applied{}, ErrNoLeader
		}
		return a, err
	}
	w.mu.Unlock()
	if err := setIf(t.Context(), follower, "", "x"); err != nil {
		t.Errorf("got %v, want the write to recognize its own change", err)
	}
}

// The count of a pinned command wraps around in a young cluster, and is 0 at one point.
func TestPinAtEveryRequestCount(t *testing.T) {
	for _, clock := range []uint64{1, recentRequests - 1, recentRequests + 1, 1 << 40} {
		entry, err := encodeRequest(cmdSetConfig, clock-recentRequests, setConfig{Key: "k", Max: 1})
		testkit.Must(t, err)
		_, now, _ := apply(&state{clock: clock}, entry)
		_, later, _ := apply(&state{clock: clock + 1}, entry)
		if now != done || later != forgotten || !isPinned(entry, clock) {
			t.Errorf("count %d: got the outcomes %d and %d, pinned %t", clock, now, later, isPinned(entry, clock))
		}
	}
	s := open(t, Options{})
	var fill sync.WaitGroup
	for range recentRequests - s.View().s.clock {
		fill.Go(func() { _ = s.SetConfig(t.Context(), Cluster, "other", "x") }) // see below
	}
	fill.Wait()
	for s.View().s.clock < recentRequests { // a busy machine may have made some writes time out
		testkit.Must(t, s.SetConfig(t.Context(), Cluster, "other", "x"))
	}
	if since, err := s.pin(t.Context(), &condition{check: func(View) error { return nil }}); since != 1 || err != nil {
		t.Errorf("got %d, %v; want 1, because 0 would not pin the command", since, err)
	}
}

func TestLocks(t *testing.T) {
	s, ctx, start := open(t, Options{}), t.Context(), time.Unix(2e9, 0)
	lock := func(name, id string, second int) Lock {
		at := start.Add(time.Duration(second) * time.Second)
		return Lock{Name: name, ID: id, Since: at, Expires: at.Add(time.Minute)}
	}
	take := func(l Lock) error { _, err := s.TakeLock(ctx, l); return err }
	for i, c := range []struct{ got, want error }{
		{take(lock("apply", "a", 0)), nil},
		{take(lock("apply", "b", 59)), ErrExists},
		{s.RenewLock(ctx, lock("apply", "a", 30)), nil},
		{take(lock("apply", "b", 89)), ErrExists},
		{take(lock("apply", "b", 90)), nil},
		{s.RenewLock(ctx, lock("apply", "a", 91)), ErrNotFound},
		{s.ReleaseLock(ctx, "apply", "a"), ErrNotFound},
		{s.ReleaseLock(ctx, "apply", "b"), nil},
		{s.RenewLock(ctx, lock("apply", "b", 92)), ErrNotFound},
	} {
		if !errors.Is(c.got, c.want) {
			t.Errorf("step %d: got %v, want %v", i, c.got, c.want)
		}
	}
	for i := range MaxLocks {
		testkit.Must(t, take(lock(strconv.Itoa(i), "a", 0)))
	}
	if full, expired := take(lock("more", "a", 1)), take(lock("more", "a", 60)); !errors.Is(full, ErrLimit) || expired != nil {
		t.Errorf("got %v with a full table and %v after its locks have expired", full, expired)
	}
	if n := len(s.View().Locks()); n != MaxLocks || s.HasOwn() {
		t.Errorf("got %d locks, and HasOwn %t; a lock must not keep a node from joining a cluster", n, s.HasOwn())
	}
}
