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
		n += sizeSession + len(x.Filter) + len(x.Share) + len(x.Given) + len(x.Parts)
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
