package engine

import (
	"cmp"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/spaceplan"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
)

// An MQTT 3 client and the client of a gateway cannot ask for a session expiry. With Zone.ExtendSessions, their sessions are *open-ended*:
// they last as long as an MQTT 5 session may, unless the node is short of room.
//
// Invariant: only an open-ended session is reclaimed, and only after its client has been offline for reclaimAfter. Such sessions must
// together hold more than an eighth of the store or of the memory, and that resource must be within an eighth of its first drop or
// rejection. The queues of clean sessions do not count toward that.
//
// The expiry interval itself marks such a session; see durable_store.go.

const (
	secondsPerDay = 24 * 60 * 60
	reclaimAfter  = 7 * secondsPerDay // in seconds
)

// openEndedExpiry returns the interval for a client that cannot choose one, or 0 if its session is not open-ended. Abandoned sessions
// must not use up a stated limit on sessions, subscriptions or storage.
func (c *Conn) openEndedExpiry(z *Zone) uint32 {
	days := uint32(min(z.MaxSessionExpiry/time.Second, packet.SessionNeverExpires) / secondsPerDay)
	if !z.ExtendSessions || days*secondsPerDay <= reclaimAfter || c.l.e.settings.Load().MaxSessions > 0 {
		return 0
	}
	if c.tenant != nil {
		if d := c.tenant.definition.Load(); d.MaxSessions > 0 || d.MaxSubscriptions > 0 || d.MaxStorage > 0 {
			return 0
		}
	}
	return markOpenEnded(days)
}

// reclaimableAt returns the instant from which a session with the given deadline may be reclaimed, which can precede the start. ok is
// false if it is connected, or not open-ended.
func reclaimableAt(expiry uint32, expireAt int64) (at int64, ok bool) {
	return expireAt - int64(expiry-reclaimAfter)*int64(time.Second), expireAt != 0 && isOpenEnded(expiry)
}

// firstExpiryCheck returns the instant at which the timer of an offline session has to fire first, or 0.
func firstExpiryCheck(expiry uint32, expireAt int64) int64 {
	if at, ok := reclaimableAt(expiry, expireAt); ok {
		return max(at, 1)
	}
	return expireAt
}

// jobsInterval is how often the unacknowledged jobs of a reclaimable session look for another member of their share group.
const jobsInterval = int64(time.Minute)

// passJobs gives the unacknowledged messages of the share groups of the offline session s to other members. No lock is held.
func (s *Session) passJobs(b *Batch) {
	s.subMu.Lock()
	subs := s.subs.all()
	s.subMu.Unlock()
	for _, u := range subs {
		if u.group != nil && u.group.hasOtherMember(s) {
			s.passInflight(b, u.group)
		}
	}
}

// A reclaimable is a session that may be reclaimed.
type reclaimable struct {
	s            *Session
	since        int64
	disk, memory int64
}

// reclaimer ends reclaimable sessions.
type reclaimer struct {
	task     task
	found    []reclaimable // by the last census; guarded by space.mu
	wasBusy  bool          // the task was running when that census began; guarded by space.mu
	orphaned int64         // the bytes in the pages of ended sessions at that time; guarded by space.mu
	selected atomic.Pointer[[]reclaimable]
	lastAt   atomic.Int64 // when it has last ended a session, or 0 if the alarm is not raised
	count    atomic.Int64 // sessions since the alarm was raised

	memory struct {
		limit atomic.Int64
		// By how much the last measurement, and both of the last two, have exceeded the level at which sessions end. One measurement
		// can include a burst, or queues that had just moved to disk.
		lastExcess, excess atomic.Int64
		checkAt            atomic.Int64 // the earliest instant at which an excess starts another pass
	}
}

// memoryCheckInterval limits the passes of a node that stays close to memory pressure.
const memoryCheckInterval = int64(5 * time.Second)

// noteMemory records a measurement of the process. excess is negative while there is room.
func (r *reclaimer) noteMemory(limit, excess int64) {
	e, m := r.task.e, &r.memory
	if r.task.isRunning() { // the measurement includes the sessions that are ending
		excess = 0
	}
	excess = min(m.lastExcess.Swap(excess), excess)
	m.limit.Store(limit)
	m.excess.Store(excess)
	if now := e.time(); excess > 0 && now >= m.checkAt.Load() {
		m.checkAt.Store(now + memoryCheckInterval)
		e.space.measuring.start()
	}
}

// beginCensus prepares for the calls of note. The bytes of a session count as used until it has ended and the pager has removed its pages.
// No further session may end for those bytes. space.mu is held.
func (r *reclaimer) beginCensus() {
	r.found, r.wasBusy = nil, r.task.isRunning()
	r.orphaned = r.task.e.pager.orphanedBytes()
}

// note adds s, which v views, to r.found if it is reclaimable. f is its footprint. space.mu is held.
func (r *reclaimer) note(s *Session, v sessionView, f *footprint, now int64) {
	if at, ok := v.reclaimableAt(); ok && at <= now {
		r.found = append(r.found, reclaimable{s, at, f.Disk + sizeSession, f.Memory + sessionMemory})
	}
}

// selectOldest has those of all ended that have been offline longest, until they make up the given bytes.
func (r *reclaimer) selectOldest(all []reclaimable, disk, memory int64) {
	slices.SortFunc(all, func(a, b reclaimable) int { return cmp.Compare(a.since, b.since) })
	n := 0
	for ; n < len(all) && (disk > 0 || memory > 0); n++ {
		disk, memory = disk-all[n].disk, memory-all[n].memory
	}
	r.memory.lastExcess.Store(0) // further sessions end only for new measurements
	r.memory.excess.Store(0)
	r.selected.Store(new(all[:n]))
	r.task.start() // the hooks must not be called during a pass
}

// reclaimSessions follows a pass with the census c. sp.mu is held.
func (sp *space) reclaimSessions(c *spaceplan.Census, state *spaceplan.State) {
	e, r := sp.e, &sp.reclaimer
	all := r.found
	r.found = nil
	if r.wasBusy || len(all) == 0 || state.Draining || e.hold.Load() != nil {
		return
	}
	// The sessions give up no more than they hold beyond an eighth, and no more than is missing.
	var disk, memory int64
	for _, x := range all {
		disk, memory = disk+x.disk, memory+x.memory
	}
	if disk -= e.diskCapacity() / 8; disk > 0 {
		disk = min(disk, sp.planner.Shortage(c, state)-r.orphaned)
	}
	memory = min(memory-r.memory.limit.Load()/8, r.memory.excess.Load())
	if disk > 0 || memory > 0 {
		r.selectOldest(all, disk, memory)
	}
}

// endSelected is the work of the task.
func (r *reclaimer) endSelected() (unfinished bool) {
	e := r.task.e
	selected := r.selected.Swap(nil)
	if selected == nil {
		return false
	}
	before := r.count.Load()
	for some := range slices.Chunk(*selected, timersPerRound) {
		b := e.borrowBatch()
		for _, x := range some {
			if e.ctx.Err() == nil && e.sessions.killIf(b, x.s, func(r recordEdit) bool { return r.isReclaimable(b.now) }) {
				b.counts[SessionsDropped]++
				r.count.Add(1)
				x.s.terminate(b, ReasonExpired)
			}
		}
		b.release()
	}
	if n := r.count.Load(); n > before {
		r.lastAt.Store(e.time())
		e.alarms.Update(alarm.SessionsReclaimed.New(fmt.Sprintf("the node has ended %d sessions of MQTT 3 clients or gateways that had been offline for "+
			"more than seven days, because such sessions held over an eighth of the store or the memory while it was filling up; "+
			"raise store.max_bytes or node.memory_limit, or find the program that leaves them", n)))
	}
	return false
}

// tick clears the alarm.
func (r *reclaimer) tick(now int64) {
	if at := r.lastAt.Load(); at != 0 && now-at > int64(alarm.SessionsReclaimed.Lifetime) && r.lastAt.CompareAndSwap(at, 0) {
		r.count.Store(0)
		r.task.e.alarms.Clear(alarm.SessionsReclaimed.ID())
	}
}
