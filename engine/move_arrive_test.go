package engine

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// TestBehindInOrder publishes between the word of the old home that nothing more comes by way of it, and what follows
// from that: other goroutines may do so. What has waited goes out first.
func TestBehindInOrder(t *testing.T) {
	w := newWorld(t)
	c := w.connect(packet.V5, "c")
	c.subscribe("a", 1)
	s := w.e.sessionOf("c")
	in := &arrival{nodes: []string{"old", "self"}, self: 1, from: "old", token: "t"}
	in.committed.Store(true)
	in.direct.Store(in.all())
	s.moving.Store(&moving{in: in})
	publish := func(text string) {
		t.Helper()
		if _, err := w.e.Publish(&Message{Topic: "a", Payload: []byte(text), QoS: 1}); err != nil {
			t.Fatal(err)
		}
	}
	publish("1")
	c.silent()
	s.mu.Lock()
	in.drained.Store(in.all())
	s.mu.Unlock()
	publish("2")
	b := w.e.borrowBatch()
	w.e.moves.advanceArrival(b, s)
	b.release()
	c.expect("a", "1", 1)
	c.expect("a", "2", 1)
	if s.moving.Load() != nil {
		t.Error("the move is not over")
	}
}

// The order is given up for an old home that is away or silent, and not for one that is busy with other sessions.
func TestOverdue(t *testing.T) {
	const s = int64(1e9)
	for name, c := range map[string]struct {
		now, lost, lastForwarded int64
		want                     bool
	}{
		"heard lately":     {now: 20 * s},
		"silent":           {now: 21 * s, want: true},
		"busy":             {now: 100 * s, lastForwarded: 99 * s},
		"busy, then quiet": {now: 100 * s, lastForwarded: 80 * s, want: true},
		"busy for ever":    {now: 400 * s, lastForwarded: 400 * s, want: true},
		"away":             {now: 12 * s, lost: 2 * s, lastForwarded: 2 * s, want: true},
	} {
		if got := (&arrival{lastForwarded: s, downSince: c.lost}).overdue(c.now, minOldHomeWait, c.lastForwarded); got != c.want {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}

// A pager that hangs must not keep a session on its node forever.
func TestMoveWaitsForThePagerOnlyUntilItsDeadline(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		m := &moves{e: &Engine{}}
		j := &offerJob{round: 1, pagedBy: time.Now().Add(maxPagingWait)}
		ctx, cancel := context.WithTimeout(t.Context(), claimTimeout)
		defer cancel()
		if err := m.awaitPaging(ctx, j); err != nil || time.Now().Before(j.pagedBy) {
			t.Errorf("got %v at %v, want success after %v", err, time.Now(), j.pagedBy)
		}
	})
}

// A batch ends at its first deadline. If the oldest client were always in it, an overloaded node would finish no batch at all.
func TestBatchHasTimeLeft(t *testing.T) {
	now := time.Now()
	for _, tc := range []struct {
		name                          string
		waiting, batch, expired, left []int // the seconds until their deadlines
	}{
		{name: "similar deadlines", waiting: []int{8, 9, 10}, batch: []int{10, 9, 8}},
		{name: "old clients behind new ones", waiting: []int{1, 2, 6, 10}, batch: []int{10, 6}, left: []int{2, 1}},
		{name: "only old clients", waiting: []int{1, 2}, batch: []int{2, 1}},
		{name: "expired clients", waiting: []int{-1, 0, 3}, batch: []int{3}, expired: []int{-1, 0}},
		{name: "only expired clients", waiting: []int{0}, expired: []int{0}},
		{name: "more than a batch", waiting: slices.Repeat([]int{9}, MaxMoveBatch+1), batch: slices.Repeat([]int{9}, MaxMoveBatch), left: []int{9}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			var q fetchQueue
			for _, seconds := range tc.waiting {
				q.waiting = append(q.waiting, &fetchJob{deadline: now.Add(time.Duration(seconds) * time.Second)})
			}
			check := func(what string, jobs []*fetchJob, want []int) {
				var got []int
				for _, j := range jobs {
					got = append(got, int(j.deadline.Sub(now)/time.Second))
				}
				if !slices.Equal(got, want) {
					t.Errorf("%s: got %v, want %v", what, got, want)
				}
			}
			batch, expired := q.takeBatch(now)
			check("batch", batch, tc.batch)
			check("expired", expired, tc.expired)
			check("left", q.waiting, tc.left)
		})
	}
}
