package engine

import (
	"fmt"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/backend"
	"github.com/lacewing-mqtt/lacewing/engine/internal/list"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
)

// accessQueue runs the checks of outdated sessions in the background. It has at most one job for each session.
//
// A job first passes the line for judging, which queries no source and is therefore never slow. If it lacks answers, it then takes
// turns in the line of their source. It ends when nothing is missing, or waits for a timer and begins again.
//
// mu guards the jobs and all lines, including those of the sources. A caller may hold Session.mu and Conn.mu.
type accessQueue struct {
	mu       sync.Mutex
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

// An accessLine has the jobs that wait for one source, or only to be judged, and limits how many of them run. accessQueue.mu guards it.
//
// The checks get three quarters of the source's pool, and the rest is left to logins and packets. The lanes other than laneUrgent get
// half of the pool together, so that a client that resumes its session finds a place at once. Within those limits, the lane with the
// fewest running jobs goes next, so that none starves.
type accessLine struct {
	source     *source // nil if its jobs query none
	concurrent int     // the size of the source's pool
	lanes      [noLane]struct {
		waiting     list.List[*accessJob]
		running     int
		nextQueryAt time.Time // see accessLine.pace
	}
}

const (
	// judgingConcurrency stands for the size of a pool in a line without a source.
	judgingConcurrency = 8
	// queryInterval keeps each of the two lanes that nobody waits for below 1,000 queries per second.
	queryInterval = 1050 * time.Microsecond
	// turnLength is how long a job may begin further queries before it gives up its place.
	turnLength = 100 * time.Millisecond
	// minSilentChecks is the least number of clients whose queries must hang in a row before a source counts as failing for all. With a
	// large pool, it is the size of the pool, which takes more than one round of checks.
	minSilentChecks = 32
	// A wait of acl_cache_ttl, within these bounds, means that the checks are behind.
	minCheckDelay, maxCheckDelay = 10 * time.Second, time.Minute
)

// checkPlaces returns how many checks may use a pool of the given size at a time.
func checkPlaces(concurrent int) int { return max(concurrent*3/4, 1) }

// enter moves j to the end of a lane of l. q.mu is held.
func (q *accessQueue) enter(l *accessLine, j *accessJob, lane accessLane) {
	j.leaveLine()
	j.line, j.placeLane, j.queuedAt = l, lane, j.s.e.time()
	l.lanes[lane].waiting.Push(&j.place, j)
	q.fill(j.s.e, l)
}

func (j *accessJob) leaveLine() {
	if j.line != nil {
		j.line.lanes[j.placeLane].waiting.Remove(&j.place)
		j.line = nil
	}
}

// fill starts the jobs of l for which there is a place. q.mu is held.
func (q *accessQueue) fill(e *Engine, l *accessLine) {
	for lane := l.nextLane(); lane != noLane && !e.closing.Load(); lane = l.nextLane() {
		waiting := &l.lanes[lane].waiting
		j := waiting.First()
		// Clients whose queries hang tend to arrive together, so the other end shows sooner whether the source still answers anybody.
		if lane == laneUrgent && l.source != nil && l.source.silentChecks.Load() > 0 {
			j = waiting.Last()
		}
		if !e.workers.start(func() { q.run(l, lane, j) }) {
			return
		}
		l.noteDelay(e, j)
		j.leaveLine()
		j.isRunning, j.awaited, j.awaitedNext = true, append(j.awaited, j.awaitedNext...), nil
		l.lanes[lane].running++
	}
}

// nextLane returns the lane whose job may start now, or noLane.
func (l *accessLine) nextLane() accessLane {
	concurrent := l.concurrent
	if l.source == nil {
		concurrent = judgingConcurrency
	}
	running := 0
	for i := range l.lanes {
		running += l.lanes[i].running
	}
	if running >= checkPlaces(concurrent) {
		return noLane
	}
	hasBackgroundPlace := running-l.lanes[laneUrgent].running < max(concurrent/2, 1)
	next, othersWait := noLane, false
	for lane := range noLane {
		x := &l.lanes[lane]
		if x.waiting.Empty() {
			continue
		}
		// A job that has hung will probably hold its place for a whole timeout again, so those that have not go first.
		isHeldBack := lane == laneHung && x.running > 0 && (othersWait || x.running >= concurrent/4)
		othersWait = true
		mayStart := lane == laneUrgent || hasBackgroundPlace && !isHeldBack
		if mayStart && (next == noLane || x.running < l.lanes[next].running) {
			next = lane
		}
	}
	return next
}

// takeTurn asks the source of l its questions, until turnLength has passed or one has failed. isOutage reports that the source has now
// been found to fail for all clients. No lock is held.
func (l *accessLine) takeTurn(lane accessLane, k *check, questions []*backend.Lookup) (isOutage bool) {
	s, began := l.source, time.Now()
	for _, q := range questions {
		if sourceOf(q.Source) != s {
			continue
		}
		if time.Since(began) >= turnLength {
			return false
		}
		l.pace(lane)
		successes, askedAt := s.successes.Load(), time.Now()
		r := s.await(q)
		if r.Err == backend.ErrNotAttempted { // the client has not been asked about, so its last answers do not apply
			k.rounds = maxCheckRounds
			return false
		}
		k.cache.Renew(q, r)
		k.hasHung = r.Err == backend.ErrTimedOut || r.Err != nil && time.Since(askedAt) >= s.Timeout()/10
		if r.Err != nil {
			k.giveUpOn(s)
			// A quick failure needs no verdict on the source, because every client soon gets its own.
			isNewEvidence := k.hasHung && lane != laneHung && s.successes.Load() == successes
			return isNewEvidence && int(s.silentChecks.Add(1)) >= max(s.pool.limits().Concurrent, minSilentChecks)
		}
		if q.Source.ListsRules() { // one list answers all questions
			break
		}
	}
	k.rounds++
	return false
}

// pace waits until the lane may make its next query.
func (l *accessLine) pace(lane accessLane) {
	if lane != laneRefresh && lane != lanePoll {
		return
	}
	e := l.source.pool.e
	periodic.Sleep(e.ctx, e.revocation.queue.reserveQuery(l, lane))
}

// reserveQuery returns how long a lane of l has to wait for its next query, and counts that query.
func (q *accessQueue) reserveQuery(l *accessLine, lane accessLane) time.Duration {
	q.mu.Lock()
	defer q.mu.Unlock()
	x := &l.lanes[lane]
	wait := max(time.Until(x.nextQueryAt), 0)
	x.nextQueryAt = time.Now().Add(wait + queryInterval)
	return wait
}

// skipUrgent lets the last answers apply to the clients that still wait for a place in l, because its source fails for all
// clients. A fleet would otherwise wait for one timeout after another. q.mu is held.
func (q *accessQueue) skipUrgent(l *accessLine) {
	for waiting := &l.lanes[laneUrgent].waiting; !waiting.Empty(); {
		j := waiting.First()
		j.check.giveUpOn(l.source)
		q.enter(&q.judging, j, laneUrgent)
	}
}

// giveUpOn makes the last answers of s apply for the rest of k.
func (k *check) giveUpOn(s *source) {
	if k.unreachable == nil {
		k.unreachable = map[*source]bool{}
	}
	k.unreachable[s] = true
}

// await makes one attempt at q in the auth pool, and waits for the result.
func (s *source) await(q *backend.Lookup) backend.Result {
	e, done := s.pool.e, make(chan backend.Result, 1)
	b := e.borrowBatch()
	b.submit(&attempt{Lookup: q, isCheck: true}, func(b *Batch, r backend.Result) {
		if r.Err != nil {
			s.logFailure(b, q, r.Err)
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

// noteDelay raises the alarm if j, which is about to run, has waited for too long. A job that has hung is left to the source's own alarm.
func (l *accessLine) noteDelay(e *Engine, j *accessJob) {
	delay := time.Duration(e.time() - j.queuedAt)
	isBehind := delay > min(max(e.refreshInterval(), minCheckDelay), maxCheckDelay)
	if isBehind && l.source != nil && j.placeLane != laneHung {
		e.revocation.checksBehind.note(e, func() string {
			return fmt.Sprintf("A check of subscriptions has waited %v for %s, so withdrawn rights end late", delay.Round(time.Second), l.source.pool.name)
		})
	}
}

// AccessCheckDelay returns how long the oldest check of subscriptions has been waiting for its turn at a source. A withdrawn right
// ends that much later than Settings.ACLCache.TTL says.
func (e *Engine) AccessCheckDelay() (delay time.Duration) {
	return e.revocation.queue.longestWait(e)
}

func (q *accessQueue) longestWait(e *Engine) (delay time.Duration) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, entry := range e.authorizers.values() {
		for lane, s := laneUrgent, sourceOf(entry.Source); s != nil && lane < laneHung; lane++ {
			if j := s.line.lanes[lane].waiting.First(); j != nil {
				delay = max(delay, time.Duration(e.time()-j.queuedAt))
			}
		}
	}
	return delay
}
