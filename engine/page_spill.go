package engine

import (
	"math"
	"slices"
	"sync/atomic"

	"github.com/lacewing-mqtt/lacewing/engine/internal/fair"
	"github.com/lacewing-mqtt/lacewing/engine/internal/spaceplan"
)

// The queues of clean sessions share an *allowance* of memory. Each keeps its newest messages in its share of that, and the older ones
// *spill* into pages. This file decides when and how much.
//
// Invariants:
//   - Only what exceeds a queue's share of memory is in pages. The store can therefore take all of its pages away at once, and the queue
//     still has what it would have had without a disk.
//   - The journal has the records of those pages, but neither the session nor any of its deliveries. No message or delivery therefore
//     waits for a commit or can be rejected by the store, and a restore finds only pages without a session, which it deletes.

const (
	// minCleanMemory is the size below which the pager ignores a queue.
	minCleanMemory = 4 << 10
	// unlimitedAllowance applies until SetMemoryUse is called.
	unlimitedAllowance = math.MaxInt64 / 16
)

// cleanQueues is the pager's state for those queues. Sizes are in bytes.
type cleanQueues struct {
	allowance atomic.Int64  // what the rest of the process leaves to them; see Engine.SetMemoryUse
	inMemory  atomic.Int64  // an estimate that only a round lowers
	measured  atomic.Int64  // inMemory at the end of the last round
	onDisk    atomic.Int64  // what their pages take of the store
	lastSeq   atomic.Uint64 // the last number that a page has given to one of their deliveries
}

// A cleanQueue is the measurement of one such queue. Its sizes are 0 if it cannot spill.
type cleanQueue struct {
	s        *Session
	memory   int64 // with its part of the messages that it shares
	unpaged  int64 // see Session.unpagedBytes
	hasPages bool
}

// cleanAllowance returns the memory that the clean queues may take together. However short memory is, they get as much as the
// persistent ones, so that a short burst writes nothing.
func (p *pager) cleanAllowance() int64 {
	least := p.budget.Load() / 2
	if p.e.memoryPressure() != MemoryNormal {
		return least
	}
	return max(p.clean.allowance.Load(), least)
}

// growClean adds to the memory of the clean queues, and reports whether they need a round. What the last round could not page out
// does not cause the next one.
func (p *pager) growClean(bytes int64) (isOverAllowance bool) {
	allowance := p.cleanAllowance()
	return p.clean.inMemory.Add(bytes) > max(allowance, p.clean.measured.Load()+allowance/16)
}

// checkCleanAllowance starts a round if the allowance has fallen below what the clean queues have.
func (p *pager) checkCleanAllowance() {
	if p.budget.Load() > 0 && p.clean.inMemory.Load() > p.cleanAllowance() {
		p.requestSpill()
	}
}

// requestSpill starts a round, unless that could write nothing.
func (p *pager) requestSpill() (isStarted bool) {
	if p.stuck.Load() || !p.hasRoomForSpills() {
		return false
	}
	p.isDue.Store(true)
	p.pagingOut.start()
	return true
}

// measureClean measures the queues of all tracked sessions that are not persisted, and corrects the estimate of their memory.
func (p *pager) measureClean(sessions []*Session) (queues []cleanQueue, total int64) {
	counted := p.clean.inMemory.Load()
	for _, s := range sessions {
		s.view(func(v sessionView) {
			q := v.measureClean()
			queues, total = append(queues, q), total+q.memory
		})
	}
	p.clean.inMemory.Add(total - counted)
	p.clean.measured.Store(total)
	return queues, total
}

// selectSpills divides the allowance among the queues of the given sessions, and returns those that exceed their share. readers is the
// number of queues that will have pages to read.
func (p *pager) selectSpills(sessions []*Session) (spilling []*Session, readers int) {
	queues, total := p.measureClean(sessions)
	// The queues grow by at least a sixteenth of the allowance between two rounds, because each round visits them all.
	share := int64(fair.Unlimited)
	if allowance := p.cleanAllowance(); total > allowance-allowance/16 {
		holders := make([]fair.Holder, len(queues))
		for i, q := range queues {
			holders[i].Size = q.memory
		}
		share = fair.Keep(allowance-allowance/8, []fair.Group{{Holders: holders}})[0]
	}
	for _, q := range queues {
		keep := min(q.unpaged, fallbackQueueBytes)
		if q.memory > share {
			keep = min(keep, int64(float64(q.unpaged)*float64(share)/float64(q.memory)))
		}
		exceedsShare := q.unpaged-keep >= minCleanMemory/4 // less would hardly pay for the record of a page
		if exceedsShare {
			q.s.view(func(v sessionView) { v.spillTo(keep) })
			spilling = append(spilling, q.s)
		}
		if exceedsShare || q.hasPages {
			readers++
		}
	}
	return spilling, readers
}

// spill writes the pages of the sessions that selectSpills has chosen from all.
func (p *pager) spill(spilling, all []*Session) (unfinished bool) {
	defer p.measureClean(all)
	for len(spilling) > 0 {
		w := p.newWriter()
		spilling = slices.DeleteFunc(spilling, func(s *Session) (complete bool) {
			if w.hasRoom(len(w.known) > 0) {
				_, complete = s.selectRuns(w)
			}
			return complete
		})
		if err := w.write(p.e.ctx); err != nil {
			p.fail("cannot move queued messages to disk", err)
			p.isDue.Store(true)
			return true
		}
		w.recycle()
		p.e.space.check() // a pass may have to make room for the next file
	}
	return false
}

// hasRoomForSpills reports whether the store takes further pages of clean sessions. While the durable holders leave them any room, they
// may exceed it far enough for a pass to drop the oldest ones. Dropping frees nothing while a backup holds the files.
func (p *pager) hasRoomForSpills() bool {
	e := p.e
	if e.durable.cannotCommit() || e.space.heldByBackup.Load() {
		return false
	}
	usable := e.usableDisk()
	return usable == 0 || e.usedDisk() < usable && spaceplan.SpillRoom(usable, e.durableDisk()) > 0
}

// keepsUpWithSpills reports whether a queue that spills needs no limit on its memory.
func (p *pager) keepsUpWithSpills() bool {
	return !p.stuck.Load() && p.e.memoryPressure() != MemoryCritical && p.hasRoomForSpills()
}
