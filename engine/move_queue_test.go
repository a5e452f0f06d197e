package engine

import (
	"slices"
	"testing"
	"time"
)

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
