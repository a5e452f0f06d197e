package engine

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"
	"weak"

	"github.com/lacewing-mqtt/lacewing/engine/internal/pagefile"
	"github.com/lacewing-mqtt/lacewing/engine/internal/queue"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
)

// Backlog moves the queues of sessions and outboxes to disk when they outgrow their memory. It does nothing
// unless the engine's store is a [PageStore]. Its methods are safe for concurrent use.
type Backlog struct{ p *pager }

// Backlog returns the engine's Backlog.
func (e *Engine) Backlog() Backlog { return Backlog{&e.pager} }

// SetMemory sets the bytes of memory that those queues may use together; see Options.QueueMemory. With 0, no further
// messages move to disk.
func (k Backlog) SetMemory(bytes int64) {
	if p := k.p; p.store != nil && p.budget.Swap(max(bytes, 0)) != bytes {
		p.share.Store(readAheadShare(bytes, 1))
		p.pagingOut.start()
	}
}

// BacklogStats is a snapshot of a Backlog.
type BacklogStats struct {
	Memory    int64 // the value of SetMemory
	Pages     int   // including the borrowed and the lent ones
	Borrowed  int   // pages that are still on the previous home node of their session
	Lent      int   // pages that other nodes have not copied yet
	Files     int
	FileBytes int64
	LiveBytes int64 // the part of FileBytes that is in use

	LentMessages      int   // in the lent pages
	PagedOut, PagedIn int64 // messages that have moved to disk, and back
	WrittenBytes      int64 // to page files, including rewrites
	Failures          int64 // failed attempts to read or write pages
}

// Stats returns the current statistics.
func (k Backlog) Stats() BacklogStats {
	p := k.p
	p.mu.Lock()
	defer p.mu.Unlock()
	s := p.stats
	s.Memory, s.Files, s.LiveBytes = p.budget.Load(), len(p.files), p.live.Load()-p.elsewhere.Load()
	return s
}

// Turnover returns a number that changes while the engine or one of its guests moves messages to or from disk, or lends
// them to other nodes. All of that makes garbage.
func (k Backlog) Turnover() (n int64) {
	for _, e := range append(k.p.e.cluster.guestEngines(), k.p.e) {
		s := e.Backlog().Stats()
		n += s.PagedOut + s.PagedIn + int64(s.LentMessages)
	}
	return n
}

// pager is the engine's state around pages. Its goroutines run only while they have work.
//
// mu guards the sources of pages, the loans and the lists of sessions. The pages themselves belong to the queues of their sessions.
// A file is deleted only when it has no pages and nothing pins it. A caller may hold Session.mu and sharedMessages.mu, and the
// store's mutex is taken under mu.
type pager struct {
	e     *Engine
	store PageStore // nil if the store has no pages

	budget    atomic.Int64
	inMemory  atomic.Int64  // upper bound on the bytes that could be paged out; a round corrects it
	share     atomic.Int64  // bytes that each consumer may read ahead
	rounds    atomic.Uint64 // finished rounds of paging out
	stuck     atomic.Bool   // the last round could not write
	isDue     atomic.Bool   // the next round runs even if memory is not short; see scheduleRound
	live      atomic.Int64  // bytes of page files that are in use
	elsewhere atomic.Int64  // the part of live that is borrowed

	// A forced round also pages the long queues of offline sessions, however little memory is in use. done is the value that wanted had
	// when the last finished round began.
	forced struct{ wanted, done atomic.Uint64 }

	backupGarbage atomic.Int64 // bytes of page files that only backups keep

	clean   cleanQueues
	loaded  loadedMessages
	serving chan struct{} // has an element for each request of a borrower that is being answered

	pagingOut, tidying, lending task
	timer                       timer // see fire
	lendingDue                  int64 // the end of a long pause of lending; only that task uses it
	failureLog, lossLog         loglimit.Limiter

	mu       sync.Mutex
	sessions map[*Session]struct{} // those that may have a queue in memory, and all that have pages
	files    map[uint64]*pagefile.Source
	borrowed map[pagefile.LoanRef]*pagefile.Source
	loans    map[uint64]*loan // by the number that the session had
	orphans  []*orphan
	unused   []*pagefile.Source // files without pages
	wanted   []*Session         // sessions that wait for a page
	retries  []*Session         // the same, after a failure
	loaders  int                // goroutines that serve wanted
	pins     int                // readers of copied pages; nothing is deleted or given back to a lender meanwhile
	backups  map[*backupPin]struct{}
	payloads map[uint64]weak.Pointer[refMessage] // by hash; see sharePayload
	stats    BacklogStats

	// Scratch space of stagePages.
	change       PageChange
	descriptions arena[byte]
}

// sessionPages is the pager's state of one session. It is guarded by Session.mu.
type sessionPages struct {
	owner     uint64         // the session's number in the records of its pages
	loadedAt  Position       // the deliveries with queue.Loaded may be sent once this is committed
	failingAt int64          // since when its next page cannot be read, or 0
	search    *backlogSearch // what the loader is to look for in place of the next page, or nil
	searchAt  int64          // when a search that has failed may be repeated
	sorting   []*shareGroup  // the groups that have not finished sorting its queue; see share_order.go
	peak      int64          // of a clean session: the most unpagedBytes since the last round
	spillTo   int64          // likewise: the unpagedBytes that the current round leaves in memory, or 0 if it leaves all
	listed    bool           // it is in pager.sessions
	loading   bool           // its next page has been requested
	hasGrown  bool           // a delivery has entered its queue since the restore
	pinned    bool           // its queue has messages that must stay in memory; see mustStay
}

func (p *pager) init(e *Engine, store Store, budget int64) {
	p.e, p.timer.Owner = e, p
	p.clean.allowance.Store(unlimitedAllowance)
	p.loaded.timer.Owner = &p.loaded
	p.store, _ = store.(PageStore)
	p.sessions, p.files, p.borrowed, p.loans = map[*Session]struct{}{}, map[uint64]*pagefile.Source{}, map[pagefile.LoanRef]*pagefile.Source{}, map[uint64]*loan{}
	p.backups = map[*backupPin]struct{}{}
	p.serving = make(chan struct{}, maxServedReads)
	p.pagingOut.init(e, p.pageOut)
	p.tidying.init(e, p.tidy)
	p.lending.init(e, p.serveLoans)
	if p.store != nil {
		p.budget.Store(max(budget, 0))
	}
	p.share.Store(readAheadShare(budget, 1))
}

func (p *pager) retryLater() { p.e.setTimer(&p.timer, p.e.time()+int64(retryInterval)) }

// fire repeats the loads that have failed, and starts the round that scheduleRound has asked for.
func (p *pager) fire(*Batch) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.isDue.Load() {
		p.pagingOut.start()
	}
	for _, s := range p.retries {
		p.want(s)
	}
	p.retries = nil
}

// mayPage reports whether the queue of s can grow on disk. s.mu is held.
func (s *Session) mayPage() bool {
	if s.persisted.Load() == nil {
		return s.spills() || s.e.memoryPressure() != MemoryNormal && s.maySpill()
	}
	return s.e.pager.budget.Load() > 0 && s.kind.has(canPage) && (s.outbox == nil || s.outbox.pageable)
}

// growsOnDisk reports whether the pager can take the new deliveries of s out of memory. s.mu is held.
func (s *Session) growsOnDisk() bool {
	return s.mayPage() && !s.awaitsHandover() && (s.persisted.Load() != nil || s.e.pager.keepsUpWithSpills())
}

// awaitsHandover reports whether the queue of s stays in memory, because a Handover would have to find its copies there. A queue that
// already has pages continues on disk: duplicates do less harm than a limit. s.mu is held.
func (s *Session) awaitsHandover() bool {
	e := s.e
	if e.guest != nil {
		e = e.guest.host
	}
	return s.isImportedOnly() && s.queue.Paged().Pages == 0 && e.HasPredecessor()
}

// maySpill reports whether s is a clean session whose queue can continue on disk; see page_spill.go. s.mu is held.
func (s *Session) maySpill() bool {
	hasPromises := s.queue.Len() > int(s.queue.QoS0())
	return hasPromises && s.e.pager.budget.Load() > 0 && s.isClean() && s.policy().hasAutoBytes()
}

// spills reports whether such a queue has pages, or is so long that it soon will. It then rejects no message. s.mu is held.
func (s *Session) spills() bool {
	q := &s.queue
	isLong := q.Paged().Pages > 0 || q.Bytes() >= fallbackQueueBytes/2 || s.unpagedBytes() >= fallbackQueueBytes
	return isLong && s.maySpill()
}

// noteCleanQueued is noteQueued for a session that is not persisted. Only a new peak of its queue counts as growth, so the backlog of a
// subscriber that keeps up causes no rounds. s.mu is held.
func (s *Session) noteCleanQueued(b *Batch, sl *slot) {
	size := s.unpagedBytes()
	if size < minCleanMemory || s.pages != nil && size <= s.pages.peak || !s.maySpill() {
		return
	}
	s.track().peak = size
	p := &s.e.pager
	holders := max(sl.Msg.Refs()-1, 1) // without the publication, which has not ended yet
	isOverAllowance := p.growClean(int64(sl.Msg.Memory())/int64(holders) + queue.DeliveryOverhead)
	if (isOverAllowance || size > fallbackQueueBytes+fallbackQueueBytes/8) && p.requestSpill() {
		b.reply.awaitsRound = true
	}
}

// measureClean returns what the queue of a session that is not persisted has in memory.
func (v sessionView) measureClean() cleanQueue {
	s := v.session
	q := cleanQueue{s: s, hasPages: s.queue.Paged().Pages > 0}
	if s.maySpill() {
		q.memory, q.unpaged = v.queueFootprint().Memory, s.unpagedBytes()
	}
	s.pages.peak, s.pages.spillTo = s.unpagedBytes(), 0
	return q
}

// spillTo lets the current round page the oldest messages of a clean session, until its unpagedBytes have fallen to keep.
func (v sessionView) spillTo(keep int64) { v.session.pages.spillTo = max(keep, 1) }

// track lists s with the pager, and returns its state. s.mu is held.
func (s *Session) track() *sessionPages {
	if s.pages == nil {
		s.pages = &sessionPages{}
		if d := s.persisted.Load(); d != nil {
			s.pages.owner = d.number
		} else { // it spills, or gets pages from its previous home but has stopped being persistent
			s.pages.owner = s.e.durable.sessions.Add(1)
		}
	}
	if !s.pages.listed {
		s.pages.listed = true
		s.e.pager.track(s)
	}
	return s.pages
}

func (p *pager) track(s *Session) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.sessions[s] = struct{}{}
}

func (p *pager) untrack(s *Session) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.sessions, s)
}

// untrack undoes track for a session without a queue. s.mu is held.
func (s *Session) untrack() {
	if s.pages != nil && s.pages.listed {
		s.pages.listed, s.pages.peak, s.pages.spillTo = false, 0, 0
		s.e.pager.untrack(s)
	}
}

// noteQueued tells the pager of a delivery that has entered the queue of s. s.mu is held.
func (s *Session) noteQueued(b *Batch, sl *slot) {
	p := &s.e.pager
	if p.store == nil || !s.kind.has(canPage) {
		return
	}
	if s.persisted.Load() == nil {
		if sl.QoS > 0 {
			s.noteCleanQueued(b, sl)
		}
		return
	}
	x := s.track()
	x.pinned = x.pinned && s.queue.Len() > 1 || mustStay(sl)
	if p.grow(sl.Cost()) {
		b.reply.awaitsRound = true
	}
	if sl.QoS > 0 && s.hasLongTail() {
		p.scheduleRound(b.now)
	}
}

// roundDelay limits the scheduled rounds, which visit all queues.
const roundDelay = time.Second

// scheduleRound has a round run soon, even if memory is not short. It pages the long tails, and trims the buffers of the other queues.
func (p *pager) scheduleRound(now int64) {
	if !p.isDue.Swap(true) {
		p.e.setTimer(&p.timer, now+int64(roundDelay))
	}
}

// longTail is the bytes of memory above which a tail is paged out.
const longTail = 1 << 20

// hasLongTail reports whether many deliveries follow the pages of an offline client in a cluster. A move would forward and
// store them before the client got its first page. s.mu is held.
func (s *Session) hasLongTail() bool {
	return s.queue.Paged().Pages > 0 && s.e.links.on.Load() && s.unpagedBytes() > longTail &&
		s.kind.has(isClient) && !s.isConsuming() && !s.pages.pinned
}

// unpagedBytes returns the memory that the queue of s would take if it shared no message. s.mu is held.
func (s *Session) unpagedBytes() int64 {
	q := &s.queue
	return q.Bytes() - q.Paged().Bytes + int64(q.InMemory())*queue.DeliveryOverhead
}

// hasLongQueue reports whether the queue of an offline session is paged out before it moves. Without replication, a loan is
// lost if its lender stays down, so a move does not cause the first page of a queue.
func (v sessionView) hasLongQueue() bool {
	s := v.session
	limit := maxForwarded
	if s.queue.Paged().Pages > 0 { // it needs a loan anyway
		limit = fewDeliveries
	} else if !s.e.replicated.Load() {
		return false
	}
	isLong := s.queue.InMemory() > limit || s.unpagedBytes() > longTail
	return isLong && s.kind.has(hasHome) && s.conn.Load() == nil && s.mayPage()
}

// awaitForcedRound waits for a forced round that begins after the call, or until ctx ends.
func (p *pager) awaitForcedRound(ctx context.Context) {
	round := p.forced.wanted.Add(1)
	p.pagingOut.start()
	pollUntil(ctx, func() bool { return p.forced.done.Load() >= round })
}

// minStallMemory is the least memory in use at which publishers are slowed down.
const minStallMemory = 4 << 20

// grow adds to the memory in use, and reports whether the pager has fallen behind.
func (p *pager) grow(bytes int64) (behind bool) {
	n, budget := p.inMemory.Add(bytes), p.budget.Load()
	if budget == 0 || n < budget/2 {
		return false
	}
	p.pagingOut.start()
	return n > max(budget, minStallMemory) && !p.stuck.Load()
}

// tracked returns the listed sessions.
func (p *pager) tracked() []*Session {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.AppendSeq(make([]*Session, 0, len(p.sessions)), maps.Keys(p.sessions))
}

// retain counts a page that has been stored. p.mu is held.
func (p *pager) retain(x *page) {
	if x.Source.File == 0 {
		x.Source = p.sourceOf(x.Source.LoanRef)
		p.lending.start()
	}
	p.countPage(x, 1)
}

// release undoes retain once the removal of x has been staged. p.mu is held.
func (p *pager) release(x *page) {
	p.countPage(x, -1)
	switch src := x.Source; {
	case src.File != 0:
		p.checkFile(src)
	case src.Pages == 0:
		delete(p.borrowed, src.LoanRef)
	default:
		src.Released = append(src.Released, x.ID)
	}
}

func (p *pager) countPage(x *page, sign int) {
	x.Source.Pages += sign
	x.Source.Live += int64(sign) * int64(x.Weight)
	p.live.Add(int64(sign) * int64(x.Weight))
	p.e.durable.live.Add(int64(sign) * sizePage)
	p.stats.Pages += sign
	if x.Volatile {
		p.clean.onDisk.Add(int64(sign) * storedBytes(x))
	}
	if x.Source.Backups > 0 {
		p.backupGarbage.Add(-int64(sign) * int64(x.Weight))
	}
	if x.Source.File == 0 {
		p.stats.Borrowed += sign
		p.elsewhere.Add(int64(sign) * int64(x.Weight))
	}
}

// checkFile has a file deleted if it has no pages, and the files compacted if they have too much garbage. p.mu is held.
func (p *pager) checkFile(src *pagefile.Source) {
	if src.Pages == 0 {
		p.unused = append(p.unused, src)
	}
	if src.Pages == 0 || p.excessGarbage() > 0 {
		p.tidying.start()
	}
}

// stagePages stages c together with the new records of the pages in put and the removal of those in gone. The holder of
// these pages is locked, and so is p.mu.
func (p *pager) stagePages(c *PageChange, put, gone []*page) Position {
	records, ids := append(p.change.Put, c.Put...), append(p.change.Remove, c.Remove...)
	for _, x := range put {
		records = append(records, p.e.pageRecord(carve(&p.descriptions, sizePage)[:0], x))
	}
	for _, x := range gone {
		ids = append(ids, x.ID)
	}
	p.change = *c
	p.change.Put, p.change.Remove = records, ids
	at := p.store.ChangePages(&p.change)
	p.change = PageChange{Put: emptied(records), Remove: ids[:0]}
	p.descriptions = emptied(p.descriptions)
	for _, x := range put {
		if x.StoredAt == 0 {
			p.retain(x)
		}
		x.StoredAt = at
	}
	for _, x := range gone {
		p.release(x)
	}
	return at
}

// stagePages is pager.stageChange for pages in the queue of s. s.mu is held.
func (s *Session) stagePages(c *PageChange, put, gone []*page) Position {
	c.Session = s.pages.owner
	if s.persisted.Load() == nil {
		for _, x := range put {
			x.Volatile = x.Volatile || x.StoredAt == 0 // countPage needs the same value until the page is released
		}
	}
	at := s.e.pager.stageChange(c, put, gone)
	if d := s.persisted.Load(); d != nil {
		d.last = at
		if len(gone) > 0 {
			d.removed.add(wholePage, at, s.e.durable.store.Committed())
		}
	}
	return at
}

// stageChange is stagePages for a caller that does not hold p.mu.
func (p *pager) stageChange(c *PageChange, put, gone []*page) Position {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.stagePages(c, put, gone)
}

// fail reports an attempt to read or write pages that will be repeated.
func (p *pager) fail(what string, err error) {
	if p.e.ctx.Err() != nil {
		return
	}
	p.mu.Lock()
	p.stats.Failures++
	p.mu.Unlock()
	if suppressed, ok := mayLog(&p.failureLog, p.e.time()); ok {
		p.e.log.Warn(what, "err", err, loglimit.Key, suppressed)
	}
}

// reportLoss counts and reports the messages of a page that cannot be read any more.
func (p *pager) reportLoss(b *Batch, owner string, messages int32, err error) {
	b.counts[MessagesDropped] += int64(messages)
	b.counts[MessagesLost] += int64(messages)
	p.e.alarms.Raise(alarm.StorePages.New(fmt.Sprintf("messages that were queued on disk for %s cannot be read: %v; restore a backup if you need them", owner, err)))
	if suppressed, ok := mayLog(&p.lossLog, p.e.time()); ok {
		p.e.log.Error("queued messages lost: their page cannot be read", "queue", owner, "messages", messages, "err", err, loglimit.Key, suppressed)
	}
}

// queueName names the queue of s for an operator.
func (s *Session) queueName() string {
	switch s.kind {
	case kindOutbox:
		return "connector " + s.outbox.Name()
	case kindStream:
		return "stream " + s.streamName()
	}
	return fmt.Sprintf("client %.80q", s.clientID)
}
