package engine

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
)

// A batch moves many sessions between the same two nodes with the calls, commits and cuts of one move. Each session
// still has its own claim, token, state and outcome, so recovery does not know about batches. See design/MOVE.md.

// MaxMoveBatch is the largest number of sessions in a batch.
const MaxMoveBatch = 256

// ErrNoBatches is wrapped by the error of BatchHomes.BeginMoves if the other node does not support batches. The engine
// then moves the sessions one by one.
var ErrNoBatches = errors.New("the node cannot move sessions in batches")

var errBatchSize = fmt.Errorf("a batch must not have more than %d sessions", MaxMoveBatch)

// BatchHomes is a [Homes] that can move sessions in batches.
type BatchHomes interface {
	// BeginMoves and CommitMoves call the Engine methods of the same names on the node with the given ID.
	BeginMoves(ctx context.Context, node string, rs []MoveRequest) ([]MoveOffer, error)
	CommitMoves(ctx context.Context, node string, rs []MoveCommit) ([]MoveResult, error)
}

// MoveOffer is the answer to one request of BeginMoves.
type MoveOffer struct {
	MoveState
	Busy bool // the session cannot move at the moment, and MoveState is empty; the caller may retry
}

const (
	// batchWait limits how long a batch waits for its slowest claims or sessions. They are left for another batch.
	batchWait = 200 * time.Millisecond
	// maxOfferBytes is the size above which an answer to BeginMoves gets no further sessions.
	maxOfferBytes = 4 << 20
	// singleWidth is how many single moves AdoptAll makes at a time if it cannot use a batch.
	singleWidth = 16
)

// BeginMoves is [Engine.BeginMove] for up to MaxMoveBatch sessions. It returns one offer for each request.
func (e *Engine) BeginMoves(ctx context.Context, rs []MoveRequest) ([]MoveOffer, error) {
	if len(rs) > MaxMoveBatch {
		return nil, errBatchSize
	}
	if e.halted.Load() || e.durable.store == nil {
		return nil, errMove
	}
	soon, cancel := context.WithTimeout(ctx, batchWait)
	defer cancel()
	jobs := make([]*offerJob, len(rs))
	for i, r := range rs {
		jobs[i] = &offerJob{request: r}
	}
	sooner, cancelSooner := context.WithTimeout(soon, batchWait/2) // a busy connection must not use up the time of the others
	defer cancelSooner()
	e.moves.releaseAll(sooner, jobs)
	e.moves.offerAll(soon, jobs)
	offers := make([]MoveOffer, len(jobs))
	for i, j := range jobs {
		offers[i] = MoveOffer{MoveState: j.state, Busy: j.err != nil}
	}
	return offers, e.await(ctx, e.moves.offeredTo(jobs))
}

// size returns the approximate size of st in bytes.
func (st *MoveState) size() int {
	n := sizeSession + len(st.Username) + sizeDelivery*len(st.Releases)
	if st.Will != nil {
		n += int(storedSize(&st.Will.Message))
	}
	for i := range st.Subscriptions {
		x := &st.Subscriptions[i]
		n += sizeSession + len(x.Filter) + len(x.Share) + len(x.Given) + len(x.Parts) + len(x.GroupGrants)
	}
	return n
}

// fetchJob is one session that this node is moving here.
type fetchJob struct {
	request *claimRequest
	claim   Claim
	state   MoveState // the old home's offer
	session *Session  // the uncommitted copy
	token   string    // of its move

	// The outcome; see tryFetch.
	code   packet.ReasonCode
	again  bool
	busy   bool // the old home cannot offer the session at the moment
	single bool // a batch cannot handle the case, and has changed nothing here

	// For a job in a fetchQueue.
	deadline time.Time
	done     chan struct{}
}

// fetchBatch makes one attempt to move the sessions of jobs from node, and sets their outcomes.
func (m *moves) fetchBatch(ctx context.Context, h Homes, node string, jobs []*fetchJob) {
	rs := make([]MoveRequest, len(jobs))
	for i, j := range jobs {
		rs[i] = j.request.moveRequest(j.claim.Fence, h.Self())
	}
	callCtx, cancel := m.whileHeard(ctx, node) // if it is down, the clients must be free to ask its adopter
	offers, err := h.(BatchHomes).BeginMoves(callCtx, node, rs)
	cancel()
	if err == nil && len(offers) != len(jobs) {
		err = errAnswerCount
	}
	if errors.Is(err, ErrNoBatches) {
		for _, j := range jobs {
			j.single = true
		}
		return
	}
	if err != nil {
		m.fail(jobs, node, err)
		return
	}
	var offered []*fetchJob
	for i, j := range jobs {
		switch o, a := &offers[i], j.request; {
		case o.Busy:
			j.code, j.again, j.busy = packet.ServerUnavailable, true, true
		case !a.adopt && !o.Rejected && (o.Moved != "" || (!o.Found && a.mustSearch(j.claim))): // the session has to be searched for
			j.single = true
		default:
			j.state = o.MoveState
			offered = append(offered, j)
		}
	}
	m.complete(ctx, h, node, offered)
}

// whileHeard returns a context that ends when nothing has arrived on the link to node for moveWait. A call to a node that is up can
// take longer than that if a session is large.
func (m *moves) whileHeard(ctx context.Context, node string) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	c := connOfPeer(m.e.links.connected(), node)
	received := func() int64 {
		if c == nil {
			return 0
		}
		return c.received.bytes.Load()
	}
	const step = moveWait / 10
	bytes, since := received(), time.Now()
	timer := time.AfterFunc(step, func() {
		for ctx.Err() == nil && time.Since(since) < moveWait {
			if n := received(); n != bytes {
				bytes, since = n, time.Now()
			}
			periodic.Sleep(ctx, step) // the loop sees the end of ctx
		}
		cancel()
	})
	return ctx, func() {
		timer.Stop()
		cancel()
	}
}

var errAnswerCount = errors.New("the node did not give one answer for each session")

// AdoptAll is [Engine.Adopt] for many clients. It uses batches if the registry is a [BatchHomes]. It returns the clients
// for which the caller should retry.
func (e *Engine) AdoptAll(ctx context.Context, clientIDs []string, from string) (left []string) {
	clientIDs = slices.DeleteFunc(slices.Clone(clientIDs), func(id string) bool {
		tooLarge := e.MissingRoom(id) > 0
		if tooLarge {
			left = append(left, id)
		}
		return tooLarge
	})
	for ids := range slices.Chunk(clientIDs, MaxMoveBatch) {
		h, done := e.homes.registry(), make([]bool, len(ids))
		if _, ok := h.(BatchHomes); !ok {
			inParallel(len(ids), singleWidth, func(i int) { done[i] = e.Adopt(ctx, ids[i], from) == nil })
		} else if e.homes.mayAdopt() && ctx.Err() == nil {
			e.moves.adoptBatch(ctx, h, ids, from, done)
		}
		for i, id := range ids {
			if !done[i] {
				left = append(left, id)
			}
		}
	}
	return left
}

// adoptBatch adopts one batch, and sets done[i] if ids[i] needs no further attempt.
func (m *moves) adoptBatch(ctx context.Context, h Homes, ids []string, from string, done []bool) {
	e := m.e
	claims := m.claimAll(h, ids)
	ctx, cancel := context.WithTimeout(ctx, claimTimeout)
	defer cancel()
	all := make([]*fetchJob, len(ids))
	var jobs []*fetchJob
	for i, cl := range claims {
		if cl.Fence == (Fence{}) {
			continue
		}
		j := &fetchJob{request: &claimRequest{clientID: ids[i], durable: true, adopt: true}, claim: cl}
		all[i] = j
		if !e.homes.isAt(&j.claim, ids[i], from) {
			continue
		}
		if s := e.homed(ids[i]); s != nil && s.isUncommitted() { // resolveAll is asking for its outcome
			j.code = packet.ServerUnavailable
			continue
		}
		jobs = append(jobs, j)
	}
	if len(jobs) > 0 {
		m.fetchBatch(ctx, h, from, jobs)
	}
	jobs = slices.DeleteFunc(jobs, func(j *fetchJob) bool { return !j.single })
	inParallel(len(jobs), singleWidth, func(i int) { jobs[i].code = m.fetch(ctx, h, jobs[i].request, jobs[i].claim) })
	width := len(all) // concurrent announcements share calls to the registry
	if e.replicated.Load() {
		width = 1
	}
	inParallel(len(all), width, func(i int) {
		if j := all[i]; j != nil {
			done[i] = e.homes.settleAdoption(ctx, h, ids[i], j.claim.Fence) || j.code == packet.Success && !j.again
		}
	})
}

// claimAll claims the client IDs concurrently, so that they share calls to the registry. A claim that fails, or that
// takes batchWait longer than the one before it, has the zero Fence: its client is probably connecting somewhere. A late
// claim is settled in the background, because a canceled one could stay granted.
func (m *moves) claimAll(h Homes, ids []string) []Claim {
	type answer struct {
		i     int
		claim Claim
	}
	answers, late := make(chan answer), make(chan struct{})
	defer close(late)
	ctx, cancel := context.WithTimeout(m.e.ctx, claimTimeout)
	var wg sync.WaitGroup
	for i, id := range ids {
		wg.Go(func() {
			cl, err := h.Claim(ctx, id, true)
			if err != nil {
				cl = Claim{}
			}
			select {
			case answers <- answer{i, cl}:
			case <-late:
				if cl.Fence != (Fence{}) {
					h.Settle(id, cl.Fence, false, Presence{})
				}
			}
		})
	}
	if !m.e.workers.start(func() { wg.Wait(); cancel() }) {
		cancel()
	}
	claims := make([]Claim, len(ids))
	timeout := time.NewTimer(claimTimeout)
	defer timeout.Stop()
	for range ids {
		select {
		case a := <-answers:
			claims[a.i] = a.claim
			timeout.Reset(batchWait)
		case <-timeout.C:
			return claims
		case <-ctx.Done():
			return claims
		}
	}
	return claims
}

// inParallel calls f with the numbers below n, on up to width goroutines, and waits for them.
func inParallel(n, width int, f func(i int)) {
	var wg sync.WaitGroup
	for k := range min(n, width) {
		wg.Go(func() {
			for i := k; i < n; i += width {
				f(i)
			}
		})
	}
	wg.Wait()
}

// The code below forms batches of connecting clients. When a node is lost, more of them can arrive than the old home is able to serve.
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
