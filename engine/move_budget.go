package engine

import (
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/linkproto"
)

// A transfer waits in a link's queue, which is in memory. This file keeps the transfers of a node few.
//
// Invariant: a move forwards the records of pages and a bounded number of deliveries, and it begins only while the transfers of all
// moves from its node take less than one budget. Nothing else waits for the budget: the markers that end a move travel behind the
// transfers and behind the backlog of other links. See "Memory" in design/MOVE.md.

const (
	// transferCost is about the memory that a transfer takes besides its message, in bytes.
	transferCost = 640
	// sizeLentPage is about the size of a page's record in a transfer, which also names the lender and the origin.
	sizeLentPage = 2 * sizePage
	// A queue with more than maxForwarded deliveries in memory, or with more than longTail bytes, is paged out before it moves.
	maxForwarded = 64
	// A connecting client with up to fewDeliveries, and up to as many pages, does not wait for the budget. Their transfers take about as
	// much as its connection.
	fewDeliveries = 8

	// The budget is half of the memory for queues, within these limits.
	minMoveBudget, maxMoveBudget = 2 << 20, 16 << 20
	// transferRun is the size in which delivered transfers return to the budget.
	transferRun = 128 << 10

	// offerLifetime is how long an offer keeps its part of the budget. The new home does not report that it has abandoned a move.
	offerLifetime = int64(2 * moveWait)
	// maxPagingWait is how long a move waits for the pager. After that, the whole queue is forwarded.
	maxPagingWait = claimTimeout / 2
)

var (
	errMoveBudget = fmt.Errorf("%w: the messages of other sessions that have moved are still being forwarded", errMove)
	errPaging     = fmt.Errorf("%w: its queue is being written to disk", errMove)
)

// moveBudget counts the memory of the transfers on a node. A guest uses its host's.
//
// mu guards the accounts and the reservations. Bytes stay charged until their link has delivered them or has ended. A caller may
// hold Session.mu. awaitRound starts a task of the pager under mu.
type moveBudget struct {
	mu        sync.Mutex
	links     map[*Session]*transferAccount // by link session
	requested map[*Session]*requestedMove
	peak      int64
}

// transferAccount has the transfers of one link, and those that its offers may still add.
type transferAccount struct {
	runs     []chargedRun // oldest first
	bytes    int64        // of the runs
	reserved int64
}

// chargedRun is consecutive transfers on a link.
type chargedRun struct {
	last  uint64 // sequence number
	bytes int64
}

// requestedMove is a session that another node has asked for, and that has not departed yet.
type requestedMove struct {
	until int64 // when it is forgotten

	round   uint64 // the forced round that pages its queue, or 0
	pagedBy time.Time

	account  *transferAccount // has its reservation, or is nil
	reserved int64
}

// TransferStats describes the memory that a node uses to forward the messages of moving sessions. All values are in bytes, and include
// the node's guests.
type TransferStats struct {
	Bytes  int64 // queued for connected nodes, or reserved for moves that have begun
	Peak   int64 // the highest value of Bytes since the start
	Budget int64 // the value of Bytes from which further moves wait
}

// TransferStats returns the current statistics.
func (e *Engine) TransferStats() TransferStats {
	stats := e.moves.budget().stats()
	stats.Budget = e.moves.budgetSize()
	return stats
}

func (k *moveBudget) stats() TransferStats {
	k.settle()
	k.mu.Lock()
	defer k.mu.Unlock()
	return TransferStats{Bytes: k.used(), Peak: k.peak}
}

func (m *moves) budget() *moveBudget {
	if g := m.e.guest; g != nil {
		return &g.host.moves.ownBudget
	}
	return &m.ownBudget
}

func (m *moves) budgetSize() int64 {
	if queues := m.e.pager.budget.Load(); queues > 0 {
		return min(max(queues/2, minMoveBudget), maxMoveBudget)
	}
	return maxMoveBudget
}

// used returns the bytes that count. The transfers for a node that is down do not, because they would stop all other moves. k.mu is held.
func (k *moveBudget) used() (bytes int64) {
	for link, a := range k.links {
		if link.conn.Load() != nil {
			bytes += a.bytes + a.reserved
		}
	}
	return bytes
}

// accountOf returns the account of a link session. k.mu is held.
func (k *moveBudget) accountOf(link *Session) *transferAccount {
	if k.links[link] == nil {
		if k.links == nil {
			k.links = map[*Session]*transferAccount{}
		}
		k.links[link] = &transferAccount{}
	}
	return k.links[link]
}

// costOfTransfer returns the memory that a transfer of m takes. m may be nil.
func costOfTransfer(m *refMessage) int64 {
	if m == nil {
		return transferCost
	}
	return transferCost + int64(m.Size())/m.Sharers()
}

// charge counts transfers that the locked link session has just queued, up to the sequence number last.
func (k *moveBudget) charge(link *Session, last uint64, bytes int64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	a := k.accountOf(link)
	if len(a.runs) == 0 || a.runs[len(a.runs)-1].bytes >= transferRun {
		a.runs = append(a.runs, chargedRun{})
		k.peak = max(k.peak, k.used())
	}
	run := &a.runs[len(a.runs)-1]
	run.last = last
	run.bytes += bytes
	a.bytes += bytes
}

// settle returns the delivered transfers to the budget. No lock is held.
func (k *moveBudget) settle() {
	k.mu.Lock()
	k.peak = max(k.peak, k.used())
	links := slices.Collect(maps.Keys(k.links))
	k.mu.Unlock()
	for _, link := range links {
		link.view(func(v sessionView) {
			k.mu.Lock()
			defer k.mu.Unlock()
			a, isGone := k.accountOf(link), v.hasEnded() || link.e.halted.Load()
			for len(a.runs) > 0 && (isGone || v.hasDelivered(a.runs[0].last)) {
				a.bytes -= a.runs[0].bytes
				a.runs = a.runs[1:]
			}
			if a.bytes+a.reserved == 0 {
				delete(k.links, link)
			}
		})
	}
}

// tick forgets the requests that no move has followed.
func (k *moveBudget) tick(now int64) {
	k.mu.Lock()
	for s, r := range k.requested {
		if now >= r.until {
			k.forget(s)
		}
	}
	k.mu.Unlock()
	k.settle()
}

// renew notes that s has been asked for. k.mu is held.
func (k *moveBudget) renew(s *Session) *requestedMove {
	if k.requested[s] == nil {
		if k.requested == nil {
			k.requested = map[*Session]*requestedMove{}
		}
		k.requested[s] = &requestedMove{}
	}
	r := k.requested[s]
	r.until = s.e.time() + offerLifetime
	return r
}

// forget ends the request for s, if there is one. k.mu is held.
func (k *moveBudget) forget(s *Session) {
	if r := k.requested[s]; r != nil && r.account != nil {
		r.account.reserved -= r.reserved
	}
	delete(k.requested, s)
}

// release ends the reservation of s, which departs or is not offered after all.
func (k *moveBudget) release(s *Session) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.forget(s)
}

// tryReserve reserves bytes for the move of s over a link, unless the transfers have reached the limit. The size of s does not decide, so
// a queue that exceeds the whole budget moves too.
func (k *moveBudget) tryReserve(s, link *Session, bytes, limit int64) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	if r := k.requested[s]; r != nil && r.account != nil { // an earlier offer has not been committed
		k.forget(s)
	}
	if k.used() >= limit {
		return false
	}
	if bytes > 0 {
		r := k.renew(s)
		r.account, r.reserved = k.accountOf(link), bytes
		r.account.reserved += bytes
	}
	return true
}

// reserve waits until the move of j may begin. Background moves get only half of the budget, which leaves the rest to connecting clients.
// Without mayWait it makes one attempt.
func (m *moves) reserve(ctx context.Context, j *offerJob, mayWait bool) error {
	s, link := j.session, m.e.links.sessionOf(j.request.To)
	if link == nil { // CommitMove refuses the move
		return nil
	}
	var deliveries, pages int
	var bytes int64
	s.view(func(v sessionView) { deliveries, pages, bytes = v.transfers() })
	k, limit := m.budget(), m.budgetSize()
	switch {
	case j.request.Claimant == nil:
		limit /= 2
	case max(deliveries, pages) <= fewDeliveries:
		limit = math.MaxInt64
	}
	if k.tryReserve(s, link, bytes, limit) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, moveWait)
	defer cancel()
	for k.settle(); !k.tryReserve(s, link, bytes, limit); k.settle() {
		if !mayWait || pause(ctx) != nil {
			return errMoveBudget
		}
	}
	return nil
}

// startPaging has the long queues of the jobs paged out. One round takes all long queues of offline sessions, so that the messages
// that they share are written once, and later batches need no round.
func (m *moves) startPaging(ctx context.Context, jobs []*offerJob) {
	var long []*offerJob
	var at Position
	for _, j := range jobs {
		if !j.isPending() {
			continue
		}
		j.session.view(func(v sessionView) {
			if v.hasLongQueue() {
				long, at = append(long, j), max(at, v.restsAt())
			}
		})
	}
	if len(long) == 0 {
		return
	}
	_ = m.e.await(ctx, at) // QoS 2 messages that are not committed stay in memory, and are forwarded
	nextRound := sync.OnceValue(func() uint64 { return m.e.pager.forced.wanted.Add(1) })
	for _, j := range long {
		j.round, j.pagedBy = m.budget().awaitRound(j.session, nextRound)
	}
	m.e.pager.pagingOut.start()
}

// awaitRound returns the round of the pager that the move of s waits for, and until when. A repeated request waits for the same round, or
// new messages could keep the session here forever.
func (k *moveBudget) awaitRound(s *Session, nextRound func() uint64) (round uint64, until time.Time) {
	k.mu.Lock()
	defer k.mu.Unlock()
	r := k.renew(s)
	if r.round == 0 {
		r.round, r.pagedBy = nextRound(), time.Now().Add(maxPagingWait)
	}
	return r.round, r.pagedBy
}

// awaitPaging waits for the round that startPaging has begun for j. A queue that cannot be paged still moves.
func (m *moves) awaitPaging(ctx context.Context, j *offerJob) error {
	p := &m.e.pager
	isOver := func() bool { return p.forced.done.Load() >= j.round || time.Now().After(j.pagedBy) }
	if !pollUntil(ctx, isOver) {
		return errPaging
	}
	return nil
}

// chargeRestored counts the transfers that the links had before a restart.
func (m *moves) chargeRestored() {
	for _, link := range m.e.links.sessions() {
		link.view(func(v sessionView) {
			bytes := int64(0)
			for p := range v.front {
				if g := groupOf(p); g != nil && isTransfer(g.control) {
					bytes += costOfTransfer(p.Msg)
				}
			}
			if bytes > 0 {
				m.budget().charge(link, v.newest(), bytes)
			}
		})
	}
}

func isTransfer(control string) bool {
	kind, _ := linkproto.ParseControl(control)
	return kind == linkproto.ToSession
}
