package engine

import (
	"cmp"
	"errors"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/queue"
	"github.com/lacewing-mqtt/lacewing/engine/internal/spaceplan"
)

// The files space*.go apply one rule to a shortage of disk or memory: the largest space holder is limited first. design/SPACE.md
// describes it. This file decides when the holders are measured, and makes that pass.

// space decides when the holders of disk and memory are measured, and has the limits of the last pass. Those are immutable, so a
// message checks them without a lock.
//
// mu guards the planner, and is held for a whole pass, which locks the sessions one by one. A caller must hold no lock that a
// publication takes.
type space struct {
	e      *Engine
	limits atomic.Pointer[spaceplan.Limits] // nil while there is plenty of room
	memory atomic.Int32                     // a MemoryPressure

	retained, delayed, replays ledger

	nearlyFull atomic.Bool  // the store warns, or is full
	congested  atomic.Bool  // see isStoreCongested
	pressed    atomic.Bool  // the full store has had no room for a message since the last pass
	missing    atomic.Int64 // bytes that the store lacks for copying its borrowed pages
	adopted    atomic.Int64 // see noteAdopted
	overdrawn  atomic.Int64 // bytes that the full store has accepted from other nodes

	protected atomic.Int64 // see Backlog.SetProtectedBytes

	heldByBackup atomic.Bool // the store is short, and dropping messages frees nothing; see checkBackups

	// A pass is due when the bytes in use leave this range, or at dueAt. Unless they exceed urgent, it waits until restsUntil.
	low, high, urgent atomic.Int64
	dueAt, restsUntil atomic.Int64

	measuring task
	usage     atomic.Pointer[Usage] // of the last pass, or nil
	adoptions adoptions
	reclaimer reclaimer

	mu         sync.Mutex
	planner    spaceplan.Planner
	freshUntil int64 // until then, Usage does not measure again
}

func (sp *space) init(e *Engine) {
	sp.e, e.delayed.ledger = e, &sp.delayed
	sp.measuring.init(e, func() (unfinished bool) {
		sp.mu.Lock()
		defer sp.mu.Unlock()
		sp.measure(e.memoryPressure())
		return false
	})
	sp.reclaimer.task.init(e, sp.reclaimer.endSelected)
	sp.high.Store(math.MaxInt64)
}

// usableDisk returns the bytes that the store's holders share, or 0 if there is no limit. It is a little above the level at which
// the store warns, so that the alarm comes first. The rest is for garbage, and for what arrives between two passes.
func (e *Engine) usableDisk() int64 {
	if e.pager.store == nil {
		return 0
	}
	capacity, fileSize := e.pager.store.PageSpace()
	spare := max(capacity/5, 2*fileSize)
	return max(capacity-spare+spare/8, (capacity+3)/4)
}

// diskCapacity returns the bytes at which the store is full, or 0 if there is no limit.
func (e *Engine) diskCapacity() int64 {
	if e.pager.store == nil {
		return 0
	}
	capacity, _ := e.pager.store.PageSpace()
	return capacity
}

// isBoundByStoreLimit reports whether the store's own limit decides its capacity. If the disk does, other files may be the cause.
func (e *Engine) isBoundByStoreLimit() bool {
	if e.pager.store == nil {
		return false
	}
	capacity, fileSize := e.pager.store.PageSpace()
	limit := e.pager.store.Stats().MaxBytes
	return limit > 0 && capacity+2*fileSize >= limit
}

// SetProtectedBytes makes the largest queues give way if other files fill the disk, until the store holds no more than bytes. It is for
// a store whose limit assumes that the disk's free space stays free. With 0, which is the default, they only stop growing.
func (k Backlog) SetProtectedBytes(bytes int64) { k.p.e.space.protected.Store(bytes) }

// protectedDisk reports whether the largest queues drop messages to make room in a full store, and the size at which that ends.
func (sp *space) protectedDisk() (bytes int64, givesWay bool) {
	if sp.e.isBoundByStoreLimit() {
		return 0, true
	}
	bytes = sp.protected.Load()
	return bytes, bytes > 0 && sp.e.durableDisk() > bytes
}

// minSharedDisk is the least usable size that the clients share on a disk that other files have filled.
const minSharedDisk = 256 << 20

// isCrowdedOut reports whether other files have left the store so little that the disk is as good as full. Dropping messages would then
// only postpone the rejections for a moment.
func (sp *space) isCrowdedOut() bool { return sp.e.isDisplaced() && sp.e.usableDisk() < minSharedDisk }

// isDisplaced reports whether other files take most of the store's disk.
func (e *Engine) isDisplaced() bool {
	store, ok := e.durable.store.(interface{ IsDisplaced() bool })
	return ok && store.IsDisplaced()
}

// usedDisk returns the live bytes in this node's store.
func (e *Engine) usedDisk() int64 {
	return e.durable.live.Load() + e.pager.live.Load() - e.pager.elsewhere.Load()
}

// durableDisk is usedDisk without the pages of clean sessions, which give way to everything else.
func (e *Engine) durableDisk() int64 { return e.usedDisk() - e.pager.clean.onDisk.Load() }

// expectedDisk is durableDisk with the borrowed pages that the store has yet to copy.
func (e *Engine) expectedDisk() int64 { return e.durableDisk() + e.pager.elsewhere.Load() }

// missingDisk returns by how much a store of the given size is too large for planned work, which must not cause drops or rejections.
func (e *Engine) missingDisk(size int64) int64 {
	usable := e.usableDisk()
	if usable == 0 {
		return 0
	}
	return size - (usable - usable/8)
}

// noteBorrowed updates sp.missing.
func (sp *space) noteBorrowed() {
	e, missing := sp.e, int64(0)
	if e.pager.elsewhere.Load() > 0 {
		missing = max(e.missingDisk(e.expectedDisk()), 0)
	}
	sp.missing.Store(missing)
}

// noteAdopted is called before a move adds bytes to the store. If they come from a guest, they have no other place, and raise the size
// down to which queues drop. link may be nil.
func (sp *space) noteAdopted(link *Session, bytes int64) {
	if link != nil && link.link.guest.Load() {
		sp.adopted.Add(bytes)
	}
}

// noteStore follows the store's state. err and warning may be nil.
func (sp *space) noteStore(err, warning error) {
	full := errors.Is(err, ErrStoreFull)
	if !full {
		sp.overdrawn.Store(0)
	}
	if now := full || warning != nil; sp.nearlyFull.Swap(now) != now {
		sp.dueAt.Store(1)
	}
	sp.check()
}

// isStoreCongested reports whether the store is behind in collecting its garbage, or in committing. A link has no window that would
// limit the latter, and the store measures only what it has written.
func (e *Engine) isStoreCongested() bool {
	store, ok := e.durable.store.(interface{ Congested() bool })
	if !ok || e.pager.store == nil {
		return false
	}
	capacity, fileSize := e.pager.store.PageSpace()
	return store.Congested() || int64(e.durable.uncommitted()) > min(max(capacity/16, 2*fileSize, 4<<20), maxUncommitted)
}

// checkBackups keeps the garbage that backups pin from filling the store. It may take a third of the spare space. Beyond that, the
// largest queues reject messages instead of dropping them. If it takes another third all the same, the backups lose their files.
func (sp *space) checkBackups() {
	e, held := sp.e, false
	if garbage := e.pager.backupGarbage.Load(); garbage > 0 {
		capacity, _ := e.pager.store.PageSpace()
		usable := e.usableDisk()
		// Live data can exceed the usable size for other reasons, and those alone must not end a backup.
		third, excess := (capacity-usable)/3, garbage+min(e.usedDisk()-usable, garbage)
		if held = third > 0 && excess > third; held && excess > 2*third {
			e.pager.revokeBackupPins()
		}
	}
	if held != sp.heldByBackup.Load() {
		sp.heldByBackup.Store(held)
		sp.dueAt.Store(1)
	}
}

// check starts a pass if one is due.
func (sp *space) check() {
	e := sp.e
	if e.guest != nil { // its queues do not stay in its store
		return
	}
	if now := e.isStoreCongested(); now != sp.congested.Load() {
		sp.congested.Store(now)
	}
	sp.checkBackups()
	used, now, due := e.usedDisk(), e.clock.Load(), sp.dueAt.Load()
	if due == 0 { // there was plenty of room
		if usable := e.usableDisk(); used <= sp.high.Load() && (usable == 0 || used < spaceplan.WatchedDisk(usable)) {
			return
		}
	} else if now < due && sp.low.Load() <= used && used <= sp.high.Load() && !sp.pressed.Load() {
		return
	}
	if used > sp.urgent.Load() || e.time() >= sp.restsUntil.Load() {
		sp.measuring.start()
	}
}

// schedule sets the conditions for the next pass. step is the change of the store that needs one, or 0 if none does. interval is the
// longest time until then, or 0. took is the duration of the last pass, which visits all sessions and must not keep a CPU busy.
func (sp *space) schedule(used, step int64, interval, took time.Duration) {
	if step == 0 {
		step = math.MaxInt64 / 8
	}
	sp.low.Store(used - step)
	sp.high.Store(used + step)
	sp.urgent.Store(used + 2*step)
	now, due := sp.e.time(), int64(0)
	if interval > 0 {
		due = now + int64(max(interval, 20*took))
	}
	sp.restsUntil.Store(now + int64(4*took))
	sp.dueAt.Store(due)
	if due != 0 {
		sp.e.tickBy(due)
	}
}

// overdraw reports whether the store takes size more bytes from another node. A full store takes them from its reserve, because their
// publisher has been acknowledged, and refusing them would close the link for everyone.
func (e *Engine) overdraw(size int64) bool {
	err := e.durable.store.Err()
	if !errors.Is(err, ErrStoreFull) {
		return err == nil
	}
	if size == 0 {
		return true
	}
	e.space.pressed.Store(true)
	reserve := int64(minReserve)
	if p := e.pager.store; p != nil {
		_, fileSize := p.PageSpace()
		reserve = max(reserve, fileSize/2) // the store keeps two files free, and needs one for cleaning
	}
	return e.space.overdrawn.Add(size) <= reserve
}

// minReserve is the reserve of a store that does not say how large its files are.
const minReserve = 64 << 10

// cannotStore reports whether a new session or subscription is refused because of the store. A link gets them from the reserve.
func (e *Engine) cannotStore(ofLink bool) bool {
	return e.durable.store != nil && (e.storeFails() || !ofLink && e.durable.store.Err() != nil)
}

// storeFails reports whether the store cannot even take the small records that keep links working and let sessions leave.
func (e *Engine) storeFails() bool { return !e.overdraw(0) }

// A pass measures all holders, and applies the limits that package spaceplan derives from the result.

type footprint = spaceplan.Footprint

// takeCensus measures all holders. No lock other than sp.mu is held.
func (sp *space) takeCensus() *spaceplan.Census {
	e, c := sp.e, spaceplan.NewCensus()
	now := e.time()
	sp.reclaimer.beginCensus()
	for _, t := range e.tenants.all() {
		c.ClientGroup(t.topics)
	}
	for some := e.sessions.chunkFrom(""); len(some) > 0; some = e.sessions.chunkFrom(some[len(some)-1].clientID + "\x00") {
		for _, s := range some {
			h := spaceplan.Holder{Queue: plannedQueue{s}}
			h.Kind, h.Name = s.holderName()
			var group string
			s.view(func(v sessionView) {
				h.Footprint, group = v.footprint(), v.group()
				sp.reclaimer.note(s, v, &h.Footprint, now)
				if s.kind == kindLink {
					s.divideLink(v, c, &h)
				}
			})
			if s.kind == kindOutbox {
				g := c.ConnectorGroup(group)
				g.Holders = append(g.Holders, h)
				continue
			}
			if !s.kind.has(isClient) {
				c.Groups = append(c.Groups, &spaceplan.Group{Name: group, Stream: h.Kind == HolderStream, Holders: []spaceplan.Holder{h}})
				continue
			}
			g := c.ClientGroup(group)
			g.Holders = append(g.Holders, h)
			g.Sessions.Add(s.ownFootprint())
		}
	}
	retained := addMessages(c, &sp.retained, HolderRetained, e.retainer.persists(e.retainer.options.Load()))
	c.RetainedMemory = retained.memory()
	addMessages(c, &sp.delayed, HolderDelayed, true)
	for _, g := range c.Groups {
		g.Tenant = tenantPrefixOf(g.Name) != ""
	}
	return c
}

// divideLink gives the tenants their parts of h, which is the link s. The quota of the node that is down will cover those messages.
func (s *Session) divideLink(v sessionView, c *spaceplan.Census, h *spaceplan.Holder) {
	for prefix, f := range s.queuedForTenants(v) {
		h.Disk = max(h.Disk-f.Disk, 0)
		h.Memory = max(h.Memory-f.Memory, 0)
		h.Messages = max(h.Messages-f.Messages, 0)
		h.Fixed = h.Disk
		f.Moved = f.Disk
		g := c.ClientGroup(prefix)
		g.Holders = append(g.Holders, spaceplan.Holder{Footprint: f, Kind: h.Kind, Name: h.Name})
	}
}

// smallPublisherFraction is the denominator of the part of a pool below which a publisher is no holder of its own.
const smallPublisherFraction = 256

// addMessages adds the accounts of a ledger, and returns their sum.
func addMessages(c *spaceplan.Census, l *ledger, kind string, stored bool) amount {
	total, _, _ := l.of(owner{})
	l.each(func(o owner, a account) {
		g := c.ClientGroup(cmp.Or(o.group, mountpointIn(c.ByName, a.topic)))
		f := footprint{Memory: a.memory(), Messages: a.n}
		if stored {
			f.Disk, f.Fixed = a.disk(), a.disk()
		} else {
			f.Volatile, f.Pinned = a.disk(), a.disk()
		}
		if kind == HolderRetained {
			g.Retained += a.n
			g.RetainedBytes += a.disk()
		}
		if f.Memory < total.memory()/smallPublisherFraction {
			g.Messages.Add(f)
		} else {
			g.Holders = append(g.Holders, spaceplan.Holder{Footprint: f, Kind: kind, Name: o.clientID})
		}
	})
	return total
}

// mountpointIn returns the longest key of groups that ends in a slash and begins a topic, or "".
func mountpointIn[G any](groups map[string]*G, topic string) string {
	for i := len(topic); i >= 0 && len(groups) > 1; {
		if i = strings.LastIndexByte(topic[:i], '/'); groups[topic[:i+1]] != nil {
			return topic[:i+1]
		}
	}
	return ""
}

// measure is one pass. It sets the limits for the given memory pressure. sp.mu is held.
func (sp *space) measure(pressure MemoryPressure) {
	e := sp.e
	wasCrowdedOut := sp.isCrowdedOut() // other files may come or go during the pass, and usable must not be seen without its cause
	began, used, usable := e.time(), e.durableDisk(), e.usableDisk()
	c := sp.takeCensus()
	sp.addQuotas(c)
	pressed := sp.pressed.Swap(false)
	protected, givesWay := sp.protectedDisk()
	state := &spaceplan.State{
		Now:            e.time(),
		Usable:         usable,
		Used:           min(used, e.durableDisk()),
		Spilled:        e.pager.clean.onDisk.Load(),
		SessionSize:    sizeSession,
		Adopted:        sp.adopted.Load(),
		NearlyFull:     sp.nearlyFull.Load(),
		Displaced:      wasCrowdedOut || sp.isCrowdedOut(),
		WasFull:        pressed,
		Rejecting:      pressed && givesWay,
		Protected:      protected,
		Draining:       e.draining.Load(),
		Restoring:      e.hold.Load() != nil && e.refusesClients(),
		Clustered:      e.links.on.Load(),
		MemoryHigh:     pressure != MemoryNormal,
		MemoryCritical: pressure == MemoryCritical,
	}
	limits, next := sp.planner.Plan(c, state)
	sp.reclaimSessions(c, state)
	for _, g := range c.Groups {
		bindSessions(g)
	}
	sp.limits.Store(limits)
	sp.report(c)
	e.links.refusals.setRoom(e, c.RoomForPeers())
	sp.schedule(e.usedDisk(), next.Step, next.Interval, time.Duration(e.time()-began))
}

// plannedQueue implements [spaceplan.Queue].
type plannedQueue struct{ s *Session }

func (q plannedQueue) DropForQuota(bytes int64) (left footprint) {
	q.s.dropOldest(bytes, true)
	q.s.view(func(v sessionView) { left = v.footprint() })
	return left
}

func (q plannedQueue) CountAsMoved() (f footprint) {
	q.s.view(func(v sessionView) {
		v.countAsMoved()
		f = v.footprint()
	})
	return f
}

func (q plannedQueue) Evict(bytes int64) (freed int64) {
	s := q.s
	if s.kind != kindStream {
		return s.dropOldest(bytes, false)
	}
	var limit streamLimit
	s.view(func(v sessionView) { limit.before, freed = v.offsetAfter(bytes) })
	if _, err := s.trimStream(s.e.ctx, limit); err != nil {
		if !errors.Is(err, errStreamMoving) {
			s.e.streams.logFailure("cannot shorten a stream", s.streamName(), err)
		}
		return 0
	}
	return freed
}

// bindSessions passes the limits of g to those of its sessions that have reached them.
func bindSessions(g *spaceplan.Group) {
	for i := range g.Holders {
		h := &g.Holders[i]
		q, isSession := h.Queue.(plannedQueue)
		if !isSession {
			continue
		}
		if h.AtDiskLimit || h.AtMemoryLimit || q.s.bound.Load() != nil {
			q.s.view(func(v sessionView) { v.bind(h.AtDiskLimit, h.AtMemoryLimit, &g.GroupLimits) })
		}
		if h.AtDiskLimit {
			q.s.e.links.refusals.watch(q.s, 0)
		}
	}
}

// The memory of a session with its connection, and of a subscription and a replay without their filters, in bytes.
const sessionMemory, subscriptionMemory, replayMemory = 1536, 350, 1300

// ownFootprint returns what s takes without its subscriptions and messages.
func (s *Session) ownFootprint() footprint {
	f := footprint{Memory: sessionMemory}
	if s.persisted.Load() != nil {
		f.Disk, f.Fixed = sizeSession, sizeSession
	}
	return f
}

// subscriptionBytes returns the memory of the subscriptions of s.
func (s *Session) subscriptionBytes() int64 {
	bytes := int64(s.subs.len.Load())*subscriptionMemory + s.subs.nameBytes()
	if s.kind == kindLink {
		bytes += s.link.routes.bytes.Load()
	}
	return bytes
}

// slotFootprint returns a delivery's part of what it and its message take.
func slotFootprint(p *slot) (f footprint) {
	f.Memory = queue.SlotSize
	if p.Msg != nil {
		f.Memory += int64(p.Msg.Memory()+queue.DeliveryOverhead-queue.SlotSize) / int64(max(p.Msg.Refs(), 1))
	}
	if p.Seq != 0 {
		f.Disk = sizeDelivery
		if p.Msg != nil {
			f.Disk += storedSize(&p.Msg.Message) / p.Msg.Sharers()
		}
	} else {
		f.Volatile = f.Memory
	}
	return f
}

// byPriority returns pages in the order in which they are dropped.
func byPriority(q *queue.Queue) []*page {
	return slices.SortedStableFunc(q.AllPages(), func(x, y *page) int { return cmp.Compare(x.Priority, y.Priority) })
}

// MemoryPressure reports how close the process is to its memory limit. The engine does not measure the process; the program
// that runs it calls SetMemoryPressure.
type MemoryPressure int32

// The levels of memory pressure. A rejected QoS 1 or 2 message gets the same response as when the store is full: reason
// code 0x97, or a disconnect in MQTT 3.x. A QoS 0 message is dropped only for the affected sessions. Wills are never
// rejected.
const (
	// MemoryNormal restricts nothing.
	MemoryNormal MemoryPressure = iota
	// MemoryHigh keeps the largest users of memory from growing: their queues, subscriptions, and retained and delayed
	// messages. Together, the others can grow by an eighth. It also rejects imported queues.
	MemoryHigh
	// MemoryCritical lowers that to a thirty-second. It also rejects new persistent sessions, and all new clients if their
	// number is a cause. A tenant that holds little memory is exempt from both.
	MemoryCritical
)

// SetMemoryPressure restricts what may grow from now on. It measures all sessions, and must not be called from a hook.
func (e *Engine) SetMemoryPressure(p MemoryPressure) {
	e.space.setMemoryPressure(p)
}

func (sp *space) setMemoryPressure(p MemoryPressure) {
	e := sp.e
	sp.mu.Lock()
	defer sp.mu.Unlock()
	if p < e.memoryPressure() { // the limits must exist for as long as the pressure
		sp.memory.Store(int32(p))
	}
	sp.measure(p)
	sp.memory.Store(int32(p))
	e.pager.checkCleanAllowance()
}

// MemoryUse is a measurement of the process. Sizes are in bytes.
type MemoryUse struct {
	Live  int64 // without garbage
	High  int64 // the value of Live from which the program reports [MemoryHigh]
	Limit int64
}

// SetMemoryUse lets the engine free memory before there is any pressure: the queues of clean sessions move to disk, and old sessions
// may end (see Zone.ExtendSessions). Call it after each garbage collection, and not with an older measurement. Without it, those queues
// move only under pressure or at 64 MiB each, and no session ends for lack of memory.
func (e *Engine) SetMemoryUse(u MemoryUse) {
	p := &e.pager
	others := u.Live - p.clean.inMemory.Load()
	room := u.High - u.High/8 - others
	p.clean.allowance.Store(min(room, u.Limit/8*3)) // the rest is for what grows until the next collection
	p.checkCleanAllowance()
	e.space.reclaimer.noteMemory(u.Limit, -room)
}

func (e *Engine) memoryPressure() MemoryPressure { return MemoryPressure(e.space.memory.Load()) }
