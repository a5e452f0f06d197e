package engine

import (
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/backend"
	"github.com/lacewing-mqtt/lacewing/engine/internal/list"
)

// accessQueue runs the checks of outdated sessions in the background. It has at most one job for each session.
//
// A job first passes the line for judging, which queries no source and is therefore never slow. If it lacks answers, it then takes
// turns in the line of their source (access_line.go). It ends when nothing is missing, or waits for a timer and begins again.
type accessQueue struct {
	mu       sync.Mutex // guards the jobs and all lines; only wheel.mu is taken under it
	jobs     map[*Session]*accessJob
	judging  accessLine
	scanning accessLine // for progress.scans, which reads from disk
}

// An accessLane is the urgency of a job. A lower value is more urgent.
type accessLane uint8

const (
	laneUrgent  accessLane = iota // a connected client gets no messages until the sources have answered
	laneSoon                      // likewise after a failure, or an operator has asked for new answers
	laneRefresh                   // an answer has expired
	lanePoll                      // a subscription is suspended
	laneHung                      // the job's last query has timed out
	noLane
)

const (
	// maxPollInterval bounds the time between two queries about a suspended subscription.
	maxPollInterval = time.Minute
	// maxCheckRounds bounds the rounds of queries in one check, in case the rules change as fast as the answers arrive.
	maxCheckRounds = 8
)

// An accessJob waits in a line, runs, or waits for its timer. accessQueue.mu guards its fields, except that check belongs to the
// goroutine that runs it.
type accessJob struct {
	s     *Session
	check check
	lane  accessLane // of its check, or noLane while it waits for its timer
	again accessLane // of an event that has arrived while it was running, or noLane

	line      *accessLine // in which it waits, or nil
	place     list.Node[*accessJob]
	placeLane accessLane
	queuedAt  int64
	isRunning bool

	// These are closed at the end of a check. A run that has begun before a caller has arrived does not count for that caller.
	awaited, awaitedNext []chan struct{}

	timer       timer
	timerLane   accessLane
	pollingFrom int64 // the instant of the last event that makes a change of the sources likely
	backoff     time.Duration
}

// scheduleCheck schedules a check of s. Session.mu and Conn.mu may be held.
func (s *Session) scheduleCheck(lane accessLane) { s.e.revocation.queue.add(s, lane) }

func (q *accessQueue) add(s *Session, lane accessLane) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.schedule(s, lane)
}

// addAwaited schedules an urgent check of s, and returns a channel that is closed after it.
func (q *accessQueue) addAwaited(s *Session) <-chan struct{} {
	done := make(chan struct{})
	q.mu.Lock()
	defer q.mu.Unlock()
	j := q.jobOf(s)
	j.awaitedNext = append(j.awaitedNext, done)
	q.schedule(s, laneUrgent)
	return done
}

// jobOf returns the job of s, which it creates if necessary. q.mu is held.
func (q *accessQueue) jobOf(s *Session) *accessJob {
	j := q.jobs[s]
	if j == nil {
		if q.jobs == nil {
			q.jobs = map[*Session]*accessJob{}
		}
		j = &accessJob{s: s, lane: noLane, again: noLane, pollingFrom: s.e.time()}
		j.timer.Owner, q.jobs[s] = j, j
	}
	return j
}

// schedule has s judged again, and makes its check at least as urgent as lane. q.mu is held.
func (q *accessQueue) schedule(s *Session, lane accessLane) {
	j := q.jobOf(s)
	switch {
	case j.isRunning:
		j.again = min(j.again, lane)
	// Each turn begins by judging the session, so a waiting job keeps its place. An urgent event may need no query, and must not wait for one.
	case j.line == nil || lane < j.lane || lane == laneUrgent && j.line != &q.judging:
		if j.lane == noLane {
			j.check = check{cache: j.check.cache, hasHung: j.check.hasHung, isPoll: lane == lanePoll}
		}
		j.lane = min(j.lane, lane)
		q.enter(&q.judging, j, j.lane)
	}
}

// fire implements timerOwner.
func (j *accessJob) fire(*Batch) {
	j.s.e.revocation.queue.addDue(j)
}

// addDue schedules a job whose timer has fired, unless it has ended or is waiting already.
func (q *accessQueue) addDue(j *accessJob) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.jobs[j.s] == j && j.lane == noLane {
		q.schedule(j.s, j.timerLane)
	}
}

// run takes the turn of j in a lane of l, and passes j on. No lock is held.
func (q *accessQueue) run(l *accessLine, lane accessLane, j *accessJob) {
	k := &j.check
	left := j.s.reconcileInBackground(k)
	isOutage := false
	if l.source != nil {
		isOutage = l.takeTurn(lane, k, left.questions)
		left = j.s.reconcileInBackground(k)
	} else if l == &q.scanning && left.scans {
		j.s.searchPages()
		k.hasScanned = true
		left = j.s.reconcileInBackground(k)
	}

	var next *accessLine
	concurrent := 0
	if len(left.questions) > 0 && k.rounds < maxCheckRounds {
		s := sourceOf(left.questions[0].Source)
		next, concurrent = &s.line, s.pool.limits().Concurrent // before the lock, because it calls a plugin
	} else if left.scans && !k.hasScanned {
		next = &q.scanning
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	again := j.again
	j.isRunning, j.again = false, noLane
	l.lanes[lane].running--
	if left.holds {
		j.lane = min(j.lane, laneSoon)
	}
	if next == nil {
		q.finish(j, left)
	}
	switch {
	// The next turn begins by judging too. Only an urgent event may put it off, because the judging itself can cause a refresh, which
	// would then never reach the source.
	case next != nil && again != laneUrgent:
		j.lane, next.concurrent = min(j.lane, again), concurrent
		q.enter(next, j, j.laneForQueries())
	case again != noLane:
		q.schedule(j.s, again)
	}
	q.fill(j.s.e, l)
	if isOutage {
		q.skipUrgent(l)
	}
}

// laneForQueries returns the lane in which j waits for a source.
func (j *accessJob) laneForQueries() accessLane {
	if j.check.hasHung {
		return laneHung
	}
	return j.lane
}

// finish ends the check of j, and sets the timer for the next one or deletes j. q.mu is held.
func (q *accessQueue) finish(j *accessJob, left progress) {
	e := j.s.e
	for _, done := range j.awaited {
		close(done)
	}
	now := e.time()
	if j.lane == laneUrgent || j.check.hasNews {
		j.pollingFrom = now
	}
	j.lane, j.awaited = noLane, nil
	e.wheel.Stop(&j.timer)
	var delay time.Duration
	switch {
	case !left.isSettled():
		j.timerLane = laneRefresh
		if left.holds || left.resumes {
			j.timerLane = laneSoon
		}
		j.backoff = backend.NextBackoff(j.backoff)
		delay = j.backoff
	case left.polls:
		// A short gap in a table thus ends soon, and a right that is gone for good costs few queries.
		j.timerLane, j.backoff = lanePoll, 0
		delay = min(max(time.Duration(now-j.pollingFrom)/8, time.Second), e.refreshInterval(), maxPollInterval)
	default:
		if len(j.awaitedNext) == 0 {
			delete(q.jobs, j.s)
		}
		return
	}
	at := now + int64(delay)
	if left.dueAt > j.check.since && left.dueAt <= at { // the first check after the wait need not queue behind the polls
		at, j.timerLane = left.dueAt, laneSoon
	}
	e.setTimer(&j.timer, at)
}

// reconcileInBackground is reconcile for a job. It begins k again if the client has another login meanwhile, so that neither an answer
// nor a failure for one login counts for a later one.
func (s *Session) reconcileInBackground(k *check) progress {
	for {
		if cache := s.answerCache(); cache != k.cache {
			*k = check{cache: cache}
		}
		if k.since == 0 {
			k.since = s.e.time()
		}
		b := s.e.borrowBatch()
		left := s.reconcile(b, k)
		b.release()
		if s.answerCache() == k.cache {
			return left
		}
	}
}
