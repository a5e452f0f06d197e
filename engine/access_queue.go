package engine

import (
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/backend"
	"github.com/lacewing-mqtt/lacewing/engine/internal/list"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
)

// accessQueue fetches the answers that outdated sessions need, and reconciles them. It has at most one job for each session.
type accessQueue struct {
	mu    sync.Mutex // only wheel.mu is taken under it
	jobs  map[*Session]*accessJob
	lanes [len(accessLanes)]struct {
		waiting list.List[*accessJob]
		workers int
	}
}

// An accessLane has its own workers, so that no kind of job waits behind a less urgent one. A lower value is more urgent.
type accessLane uint8

const (
	laneUrgent  accessLane = iota // a connected client gets no messages until the sources have answered
	laneRetry                     // likewise, after a failure
	laneCleared                   // an operator has asked for new answers
	laneRefresh                   // an answer has expired
	lanePoll                      // a subscription is suspended
	noLane
)

// accessLanes leaves room in the auth pools for the clients' own packets. The lanes that nobody waits for make fewer than 1,000
// queries per second each.
var accessLanes = [noLane]struct {
	workers int
	pause   time.Duration // after each query
}{
	laneUrgent: {workers: 16}, laneRetry: {workers: 16}, laneCleared: {workers: 16},
	laneRefresh: {2, 2 * time.Millisecond}, lanePoll: {2, 2 * time.Millisecond},
}

// maxPollInterval bounds the time between two queries about a suspended subscription.
const maxPollInterval = time.Minute

// An accessJob waits in a lane, runs, or waits for its timer. accessQueue.mu guards its fields.
type accessJob struct {
	s         *Session
	place     list.Node[*accessJob]
	lane      accessLane // of its next run, or noLane
	isRunning bool
	queuedAt  time.Time
	done      chan struct{} // closed after its next run; nil if nobody waits for that

	timer     timer
	timerLane accessLane
	createdAt int64
	backoff   time.Duration
}

// scheduleCheck schedules a check of s. Session.mu may be held.
func (s *Session) scheduleCheck(lane accessLane) {
	q := &s.e.revocation.queue
	q.mu.Lock()
	defer q.mu.Unlock()
	q.schedule(s, lane)
}

// scheduleAwaitedCheck is scheduleCheck with a channel that is closed after the check.
func (s *Session) scheduleAwaitedCheck(lane accessLane) <-chan struct{} {
	q := &s.e.revocation.queue
	q.mu.Lock()
	defer q.mu.Unlock()
	j := q.schedule(s, lane)
	if j.done == nil {
		j.done = make(chan struct{})
	}
	return j.done
}

// schedule makes the job of s run in lane, unless it waits in a more urgent one. q.mu is held.
func (q *accessQueue) schedule(s *Session, lane accessLane) *accessJob {
	j := q.jobs[s]
	if j == nil {
		if q.jobs == nil {
			q.jobs = map[*Session]*accessJob{}
		}
		j = &accessJob{s: s, lane: noLane, createdAt: s.e.time()}
		j.timer.Owner, q.jobs[s] = j, j
	}
	if lane >= j.lane {
		return j
	}
	if j.lane != noLane {
		q.lanes[j.lane].waiting.Remove(&j.place)
	}
	if j.lane, j.queuedAt = lane, time.Now(); !j.isRunning {
		q.push(j)
	}
	return j
}

// push appends j to its lane, and starts a worker if the lane may have another. q.mu is held.
func (q *accessQueue) push(j *accessJob) {
	e, lane, l := j.s.e, j.lane, &q.lanes[j.lane]
	l.waiting.Push(&j.place, j)
	if l.workers < accessLanes[lane].workers && e.workers.start(func() { q.work(e, lane) }) {
		l.workers++
	}
}

// fire implements timerOwner.
func (j *accessJob) fire(*Batch) {
	q := &j.s.e.revocation.queue
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.jobs[j.s] == j {
		q.schedule(j.s, j.timerLane)
	}
}

// work runs the jobs of a lane until it is empty.
func (q *accessQueue) work(e *Engine, lane accessLane) {
	l := &q.lanes[lane]
	q.mu.Lock()
	defer q.mu.Unlock()
	for !l.waiting.Empty() && e.ctx.Err() == nil && !e.closing.Load() {
		j := l.waiting.First()
		l.waiting.Remove(&j.place)
		queuedAt, done := j.queuedAt, j.done
		j.lane, j.isRunning, j.done = noLane, true, nil
		q.mu.Unlock()
		left := j.s.completeCheck(lane, queuedAt)
		if done != nil {
			close(done)
		}
		q.mu.Lock()
		q.finish(j, left)
	}
	l.workers--
}

// finish schedules the next run of j, or deletes it. q.mu is held.
func (q *accessQueue) finish(j *accessJob, left progress) {
	e := j.s.e
	e.wheel.Stop(&j.timer)
	switch j.isRunning = false; {
	case j.lane != noLane:
		q.push(j)
	case !left.isSettled():
		if j.timerLane = laneRefresh; left.holds || left.resumes {
			j.timerLane = laneRetry
		}
		j.backoff = backend.NextBackoff(j.backoff)
		e.setTimer(&j.timer, e.time()+int64(j.backoff))
	case left.polls:
		// A short gap in a table thus ends soon, and a right that is gone for good costs few queries.
		age := time.Duration(e.time() - j.createdAt)
		j.timerLane, j.backoff = lanePoll, 0
		e.setTimer(&j.timer, e.time()+int64(min(max(age/4, time.Second), e.refreshInterval(), maxPollInterval)))
	default:
		delete(q.jobs, j.s)
	}
}

// maxCheckRounds bounds the rounds of queries in one run of a job, in case the rules change as fast as the answers arrive.
const maxCheckRounds = 8

// completeCheck reconciles s, and fetches the answers that it needs, until none is left or the sources have failed.
func (s *Session) completeCheck(lane accessLane, queuedAt time.Time) (left progress) {
	e := s.e
	k := &check{since: e.time(), isPoll: lane == lanePoll, unreachable: map[*source]bool{}}
	for range maxCheckRounds {
		cache := s.answerCache() // first, so that no answer for one login can reach the cache of a later one
		b := e.borrowBatch()
		left = s.reconcile(b, k)
		b.release()
		switch {
		case s.answerCache() != cache:
			continue
		case len(left.questions) == 0:
			return left
		}
		listed := map[*source]bool{} // one list answers all questions to its source
		for _, q := range left.questions {
			source := sourceOf(q.Source)
			if k.unreachable[source] || listed[source] {
				continue
			}
			listed[source] = q.Source.ListsRules()
			// If the source has been found unreachable while the job waited, a fleet must not wait for one timeout after another.
			shed := source.unreachableAt.Load() > queuedAt.UnixNano()
			r := backend.Result{Err: ErrUnreachable}
			if !shed {
				r = source.await(q)
			}
			cache.Renew(q, r)
			k.unreachable[source] = r.Err != nil
			if pause := accessLanes[lane].pause; pause > 0 && !shed {
				periodic.Sleep(e.ctx, pause)
			}
		}
	}
	return left
}

// await makes one attempt at q in the auth pool, and waits for the result.
func (s *source) await(q *backend.Lookup) backend.Result {
	e, done := s.pool.e, make(chan backend.Result, 1)
	b := e.borrowBatch()
	b.submit(q, func(b *Batch, r backend.Result) {
		if r.Err != nil {
			s.logFailure(b, q, r.Err)
		}
		if r.Err == backend.ErrTimedOut {
			s.noteResult(r.Err)
		}
		done <- r
	})
	b.release()
	select {
	case r := <-done:
		return r
	case <-e.ctx.Done():
		return backend.Result{Err: backend.ErrNotAttempted}
	}
}
