package engine

import (
	"context"
	"slices"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/periodic"
)

// This file forms batches of connecting clients. When a node is lost, more of them can arrive than the old home is able to serve.
//
// Invariant: a backlog of clients neither shortens the time that a batch has, nor raises the rate of requests to a busy old home.

const (
	// batchesPerNode is how many batches of connecting clients may be in progress with one node. Clients that connect
	// meanwhile form the next batch.
	batchesPerNode = 4
	// busyPause is the pause for each session of a batch of which the old home has offered none. It is probably reading a backlog, and
	// needs its CPUs for that.
	busyPause = 4 * time.Millisecond
)

// fetchQueue holds the connecting clients that wait for a batch from one node. It is guarded by moves.mu.
type fetchQueue struct {
	waiting []*fetchJob
	running int // goroutines in runFetchQueue
}

// fetchWithOthers is tryFetch as part of a batch of connecting clients. Background moves do not use this queue, so they
// cannot delay a client. ctx has a deadline.
func (m *moves) fetchWithOthers(ctx context.Context, h Homes, a *claimRequest, cl Claim) *fetchJob {
	j := &fetchJob{request: a, claim: cl, done: make(chan struct{})}
	j.deadline, _ = ctx.Deadline()
	m.mu.Lock()
	q := m.fetching[cl.Holder]
	if q == nil {
		if m.fetching == nil {
			m.fetching = map[string]*fetchQueue{}
		}
		q = &fetchQueue{}
		m.fetching[cl.Holder] = q
	}
	q.waiting = append(q.waiting, j)
	start := q.running < batchesPerNode
	if start {
		q.running++
	}
	m.mu.Unlock()
	if run := func() { m.runFetchQueue(h, cl.Holder, q) }; start && !m.e.workers.start(run) {
		run() // the engine is closing, so the jobs fail at once
	}
	<-j.done // the claim must not be settled while the move can still happen
	return j
}

// takeBatch removes the next batch from q, and the jobs whose deadline has passed. A batch ends at the first of its deadlines, so it takes
// the jobs with the most time left, and none that has less than half of that time.
func (q *fetchQueue) takeBatch(now time.Time) (batch, expired []*fetchJob) {
	q.waiting = slices.DeleteFunc(q.waiting, func(j *fetchJob) bool {
		if j.deadline.After(now) {
			return false
		}
		expired = append(expired, j)
		return true
	})
	if len(q.waiting) == 0 {
		return nil, expired
	}
	slices.SortStableFunc(q.waiting, func(a, b *fetchJob) int { return b.deadline.Compare(a.deadline) })
	earliest := now.Add(q.waiting[0].deadline.Sub(now) / 2)
	n := 1
	for n < min(len(q.waiting), MaxMoveBatch) && !q.waiting[n].deadline.Before(earliest) {
		n++
	}
	batch = slices.Clone(q.waiting[:n])
	q.waiting = slices.Delete(q.waiting, 0, n)
	return batch, expired
}

// runFetchQueue moves batches from q until it is empty.
func (m *moves) runFetchQueue(h Homes, node string, q *fetchQueue) {
	for {
		m.mu.Lock()
		jobs, expired := q.takeBatch(time.Now())
		if len(jobs) == 0 {
			if q.running--; q.running == 0 {
				delete(m.fetching, node)
			}
		}
		m.mu.Unlock()
		if len(expired) > 0 {
			m.fail(expired, node, context.DeadlineExceeded)
			finishJobs(expired)
		}
		if len(jobs) == 0 {
			return
		}
		ctx, cancel := context.WithDeadline(m.e.ctx, jobs[len(jobs)-1].deadline)
		if err := ctx.Err(); err != nil {
			m.fail(jobs, node, err)
		} else {
			m.fetchBatch(ctx, h, node, jobs)
		}
		cancel()
		allBusy := !slices.ContainsFunc(jobs, func(j *fetchJob) bool { return !j.busy })
		finishJobs(jobs)
		if allBusy {
			periodic.Sleep(m.e.ctx, time.Duration(len(jobs))*busyPause) // the next batch fails if the engine has closed
		}
	}
}

func finishJobs(jobs []*fetchJob) {
	for _, j := range jobs {
		close(j.done)
	}
}
