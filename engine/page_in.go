package engine

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"slices"
	"sync"
	"time"
	"weak"

	"github.com/lacewing-mqtt/lacewing/engine/internal/message"
	"github.com/lacewing-mqtt/lacewing/engine/internal/pagefile"
	"github.com/lacewing-mqtt/lacewing/engine/internal/queue"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// This file turns the first pages of a queue back into ordinary deliveries.

const (
	maxLoaders = 4
	// maxLoad is the most memory that one step loads for a session, which bounds how long it holds the session's lock.
	maxLoad = 2 << 20
	// fullStoreLoad takes its place while the store is full, because the deliveries are then written into its reserve.
	fullStoreLoad = 64 << 10
)

// burstBytes is the size of unacknowledged messages that is normal during a burst.
const burstBytes = 64 << 10

// readAhead requests the next page of s if its consumer will need it soon. s.mu is held.
func (s *Session) readAhead() {
	if s.queue.Paged().Pages == 0 {
		return
	}
	l := s.queue.Head()
	if l.Pages() == nil {
		return
	}
	first, share := l.Pages()[0], s.e.pager.share.Load()
	// Unacknowledged messages take memory too, and cannot be paged out.
	unacknowledged := int64(s.window.Live()) * (first.Cost() - queue.DeliveryOverhead)
	if s.pages.loading || int64(l.Len())*first.Cost() >= share/2 || unacknowledged >= max(share, burstBytes) {
		return
	}
	// The messages in memory may be larger than those in the page. The next round would then page out what has been loaded.
	var head int64
	for sl, p := range s.queue.Walk {
		if p != nil {
			break
		}
		if head += int64(sl.Msg.Size() + queue.DeliveryOverhead); head >= share {
			return
		}
	}
	s.requestPage()
}

// requestPage has the first page of the queue loaded. s.mu is held.
func (s *Session) requestPage() {
	if s.queue.Paged().Pages == 0 || s.pages.loading {
		return
	}
	s.pages.loading = true
	s.e.pager.requestPage(s)
}

func (p *pager) requestPage(s *Session) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.want(s)
}

// A consumer without a connection calls readAhead after it has taken deliveries, or requestPage if it has reached a page.
func (q sessionEdit) readAhead()   { q.session.readAhead() }
func (q sessionEdit) requestPage() { q.session.requestPage() }

// want gives s to a loader. p.mu is held.
func (p *pager) want(s *Session) {
	p.wanted = append(p.wanted, s)
	if p.loaders < maxLoaders && p.e.workers.start(p.load) {
		p.loaders++
	}
}

// load is the goroutine of a loader.
func (p *pager) load() {
	for {
		p.mu.Lock()
		if len(p.wanted) == 0 || p.e.ctx.Err() != nil {
			p.wanted = nil
			p.loaders--
			p.mu.Unlock()
			return
		}
		s := p.wanted[0]
		p.wanted[0], p.wanted = nil, p.wanted[1:]
		p.mu.Unlock()
		if err := s.loadPages(p.e.ctx); err != nil {
			p.fail("cannot read queued messages from disk", fmt.Errorf("%s: %w", s.queueName(), err))
			p.mu.Lock()
			p.retries = append(p.retries, s)
			p.retryLater()
			p.mu.Unlock()
		}
	}
}

// loadLimit returns the memory that one step may load.
func (p *pager) loadLimit() int64 {
	if p.store.Err() != nil {
		return min(p.share.Load(), fullStoreLoad)
	}
	return min(p.share.Load(), maxLoad)
}

// loadPages turns the first pages of s back into deliveries, or does a step of its search. After an error the request stands, and
// has to be repeated.
func (s *Session) loadPages(ctx context.Context) error {
	e := s.e
	limit := e.pager.loadLimit()
	var pages []*queue.PageCopy
	s.mu.Lock()
	search := s.pages.search
	if s.queue.Len() > 0 {
		pages = s.nextPages(search, limit)
	}
	s.mu.Unlock()
	reader := pageReaders.Get().(*pageReader)
	defer pageReaders.Put(reader)
	contents := reader.read(ctx, &e.pager, pages)
	var err error
	if len(pages) > 0 {
		err = contents[0].err
	}
	switch {
	case errors.Is(err, ErrPageLost):
		s.losePage(pages[0].Of, err)
		pages, err = nil, nil
	case err != nil && s.hasGivenUp(pages[0].Source):
		s.losePages(func(p *page) bool { return p.Source.File == 0 && p.Source.Origin == pages[0].Source.Origin }, errOriginGivenUp)
		pages, err = nil, nil
	}

	var sifted *siftedPages
	if search != nil && err == nil {
		sifted, err = search.sift(ctx, pages, contents)
		defer sifted.close()
	}

	b, groups := e.borrowBatch(), e.groupsOf(contents)
	var foreign []slot
	s.subMu.Lock()
	s.mu.Lock()
	s.pages.loading, s.pages.search = err != nil && search == nil, nil
	if err != nil && search != nil { // its group repeats it, so that the queue's own consumer is not held up meanwhile
		s.pages.searchAt = b.now + int64(retryInterval)
	}
	switch {
	case err != nil:
		s.pages.failingAt = cmp.Or(s.pages.failingAt, b.now)
	case search != nil:
		s.pages.failingAt, foreign = 0, s.liftEntries(b, sifted, groups)
	default:
		s.pages.failingAt, foreign = 0, s.restoreEntries(b, pages, contents, groups, limit)
	}
	s.resumeConsumers(b)
	s.mu.Unlock()
	s.subMu.Unlock()
	if len(foreign) > 0 {
		s.discardDeliveries(b, foreign, DropDenied)
		b.fireHooks()
	}
	b.release()
	if len(foreign) > 0 && e.pager.awaitRound(ctx) == nil { // the next page probably has more
		s.mu.Lock()
		s.readAhead()
		s.mu.Unlock()
	}
	if err != nil && search != nil {
		e.pager.fail("cannot take the messages of a share group out of a queue on disk", fmt.Errorf("%s: %w", s.queueName(), err))
		return nil
	}
	return err
}

// maxSiftedPages bounds the pages in one step of a search, because each is looked up in its lane.
const maxSiftedPages = 64

// nextPages returns the pages to read next, which are in one lane: the first ones, or the first that x has to search if it is not
// nil. s.mu is held.
func (s *Session) nextPages(x *backlogSearch, limit int64) (pages []*queue.PageCopy) {
	size := int64(0)
	for l := range s.queue.Lanes {
		for _, p := range l.Pages() {
			if x != nil && !x.mayBeIn(p) {
				continue
			}
			if size += p.Cost() * int64(p.Count); len(pages) > 0 && size > limit || x != nil && len(pages) == maxSiftedPages {
				break
			}
			pages = append(pages, new(queue.CopyPage(p)))
		}
		if x == nil || len(pages) > 0 {
			break
		}
	}
	return pages
}

// groupsOf returns the share groups that the entries are for, by name. A group without members is nil.
func (e *Engine) groupsOf(contents []pageContent) map[string]*shareGroup {
	groups := map[string]*shareGroup{}
	for _, c := range contents {
		for i := range c.entries {
			if name := c.entries[i].Share; len(name) > 0 {
				if _, known := groups[string(name)]; !known {
					groups[string(name)] = e.router.groupNamed(string(name))
				}
			}
		}
	}
	return groups
}

var errOriginGivenUp = errors.New("the node that has them has been down for longer than cluster.takeover.wait_home")

// resumeConsumers continues whatever waits for the front of the queue of s. s.subMu and s.mu are held.
func (s *Session) resumeConsumers(b *Batch) {
	editOf(b, s).pump()
	if o := s.outbox; o != nil {
		o.signal()
		if o.via != nil && !s.pages.loading {
			s.e.workers.start(func() { o.passOn() })
		}
	}
	if s.shared.Load() > 0 {
		for _, u := range s.subs.all() {
			b.noteMember(u)
		}
	}
}

// A pageLoad turns entries into deliveries at the head of their lane. The deliveries of groups that the session has left are staged
// too, but not queued, and the caller passes them to the other members. The session's subMu and mu are held while it is used.
type pageLoad struct {
	entryReader
	s      *Session
	groups map[string]*shareGroup // see groupsOf
	screen *screen                // Session.pageScreen, once it has been needed

	change  PageChange
	loaded  []*refMessage
	foreign []slot
	entries int
	cost    int64
	sharing bool // it holds the lock of pager.loaded
}

var pageLoads = sync.Pool{New: func() any { return new(pageLoad) }}

// beginLoad returns a load into the queue of s, which the caller has to finish. s.subMu and s.mu are held.
func (s *Session) beginLoad(b *Batch, groups map[string]*shareGroup) *pageLoad {
	s.clearLoaded()
	l := pageLoads.Get().(*pageLoad)
	l.s = s
	l.groups = groups
	l.entryReader = entryReader{b: b, group: func(name string) *shareGroup {
		if u := s.subs.get(name); u != nil {
			return u.group
		}
		return nil
	}}
	return l
}

// add loads the entry x of p, and returns the size of its message. The delivery gets the given flags.
func (l *pageLoad) add(p *page, x *pagefile.Entry, flags uint8) (size int) {
	s, b := l.s, l.b
	sl := l.bareSlot(x)
	m := l.readMessage(x)
	if p.Restored && !p.Fixed { // the message gets back the time that the earlier process has stored
		state := message.StateOf(m)
		m.At = time.Unix(0, message.Received(m)+p.RestoredSkew)
		state.Skew, state.Restored = p.RestoredSkew, &b.e.timeline
	}
	existed := false
	if l.mayShare(p, x) {
		sl.Msg, existed = l.shareMessage(m)
	} else {
		sl.Msg = l.copyMessage(m)
	}
	size = sl.Msg.Size()
	l.entries++
	if existed {
		l.cost += queue.SlotSize
	} else {
		l.cost += int64(size + queue.DeliveryOverhead)
	}
	var former *shareGroup
	if sl.Group == nil && sl.QoS > 0 && x.MayChangeMember() {
		former = l.groups[string(x.Share)]
	}
	screened := p.Flags&queue.PageScreened != 0
	if screened && l.screen == nil {
		l.screen = s.pageScreen()
	}
	if former != nil {
		sl.Group = former.handle()
	} else if screened && !l.screen.covers(sl.Msg.Topic) {
		b.dropped(s, sl.Msg, DropDenied)
		sl.Msg.Unref()
		return size
	}
	if s.persisted.Load() == nil {
		sl.Seq = 0
	}
	if sl.Seq != 0 {
		isStaged := sl.Msg.StoredAt.Load() != 0
		b.e.durable.assignNumber(sl.Msg)
		l.change.Load = append(l.change.Load, LoadedDelivery{*recordOf(&sl, b), b.e.onCurrentClock(&sl.Msg.Message), isStaged})
		l.loaded = append(l.loaded, sl.Msg)
	}
	if former != nil && (screened || !slices.Contains(s.pages.sorting, former)) { // a sort passes them on in order
		l.foreign = append(l.foreign, sl)
		return size
	}
	sl.Flags |= queue.Loaded
	sl.Flags |= flags
	s.queue.PushLoaded(p, &sl)
	s.noteDeadline(sl.Msg.ExpiresAt())
	return size
}

// finish stages the deliveries together with the changes to their pages, and returns those for other members.
func (l *pageLoad) finish(put, gone []*page) (foreign []slot) {
	defer l.recycle()
	if l.entries == 0 {
		return nil
	}
	l.s.noteLoaded(l.loaded, l.b.stage(l.s.stagePages(&l.change, put, gone)))
	l.endSharing()
	l.b.e.pager.notePagedIn(l.entries, l.cost)
	return l.foreign
}

// notePagedIn counts n deliveries that have returned to memory, where they cost the given number of bytes.
func (p *pager) notePagedIn(n int, cost int64) {
	p.grow(cost)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.stats.PagedIn += int64(n)
}

// recycle passes the buffers of l on to a later load.
func (l *pageLoad) recycle() {
	*l = pageLoad{change: PageChange{Load: emptied(l.change.Load)}, loaded: emptied(l.loaded)}
	pageLoads.Put(l)
}

// restoreEntries loads entries that take up to limit bytes of memory from the given pages, as far as those are still the first of
// their lane. It returns the deliveries for other members. s.subMu and s.mu are held.
func (s *Session) restoreEntries(b *Batch, pages []*queue.PageCopy, contents []pageContent, groups map[string]*shareGroup, limit int64) (foreign []slot) {
	if len(pages) == 0 || pages[0].Of.Gone {
		return nil
	}
	l := s.beginLoad(b, groups)
	count := 0
	for i := range contents {
		count += len(contents[i].entries)
	}
	s.queue.ReserveLoaded(pages[0].Of, min(count, int(limit/queue.SlotSize)))
	var put, gone []*page
	for i, old := range pages {
		p := old.Of
		if contents[i].err != nil || contents[i].skew != b.e.timeline.Skew() || p.Gone || s.queue.Lane(int(p.Priority)).Pages()[0] != p || l.cost >= limit {
			break
		}
		entries, n, size := contents[i].entries[p.Skip-old.Skip:], 0, 0
		for ; n < len(entries) && l.cost < limit; n++ {
			size += l.add(p, &entries[n], 0)
		}
		s.queue.SkipEntries(p, int32(n), int32(size))
		if p.Gone {
			gone = append(gone, p)
		} else {
			startPageAt(p, b, entries[n:])
			put = append(put, p)
		}
	}
	return l.finish(put, gone)
}

// liftEntries loads the entries that a search has found, and replaces their pages with those that have the other entries. It stops at
// a page that has changed, and returns the deliveries for other members. s.subMu and s.mu are held.
func (s *Session) liftEntries(b *Batch, found *siftedPages, groups map[string]*shareGroup) (foreign []slot) {
	l, x := s.beginLoad(b, groups), found.search
	var put, gone []*page
	for i := range found.pages {
		part := &found.pages[i]
		sp := &found.writer.spans[i]
		p := sp.Before
		if !sp.Pages[0].IsCurrent() || found.writer.skew != b.e.timeline.Skew() {
			break
		}
		// The group's earlier deliveries come first.
		if _, next := s.queue.Lane(int(p.Priority)).Lift(x.group.handle(), x.mayBeIn, x.wantsDelivery); next != p {
			break
		}
		if len(part.wanted) == 0 {
			p.MarkSorted(part.others, x.name, x.sort)
			continue
		}
		for j := range part.wanted {
			l.add(p, &part.wanted[j], queue.Lifted)
		}
		if len(sp.fresh) == 0 {
			s.queue.RemovePages(func(other *page) bool { return other == p })
		} else {
			s.queue.Replace(&sp.Span, sp.fresh) // it succeeds, because the page is current
		}
		for _, fresh := range sp.fresh {
			fresh.Source = found.file
			fresh.MarkSorted(nil, x.name, x.sort)
			s.noteDeadline(fresh.Expires)
		}
		put, gone = append(put, sp.fresh...), append(gone, p)
	}
	return l.finish(put, gone)
}

// startPageAt updates the bounds of p after its first entries have been loaded, so that a restore sorts it after them.
func startPageAt(p *page, b *Batch, rest []pagefile.Entry) {
	p.Oldest = b.e.timeline.Past(rest[0].At*int64(time.Millisecond), b.now)
	if i := slices.IndexFunc(rest, func(x pagefile.Entry) bool { return x.Seq != 0 }); i >= 0 {
		p.First = rest[i].Seq
	} else {
		p.First, p.Last = 0, 0
	}
}

// noteLoaded accounts for deliveries of s that a PageChange has staged at the given position, with their messages. s.mu is held.
func (s *Session) noteLoaded(messages []*refMessage, at Position) {
	du := &s.e.durable
	s.pages.loadedAt = at
	for _, m := range messages {
		if storedAt := Position(m.StoredAt.Load()); storedAt != 0 { // it is shared, and can be older than all records of s
			d := s.persisted.Load()
			d.oldest = min(d.oldest, storedAt-1)
		} else {
			m.StoredAt.Store(uint64(at))
			m.EndedAt.Store(uint64(at))
		}
		du.addUse(m)
	}
	du.live.Add(sizeDelivery * int64(len(messages)))
}

// clearLoaded clears queue.Loaded in the heads of the lanes of s if those deliveries are committed, so that they need not wait for the
// next ones. s.mu is held.
func (s *Session) clearLoaded() {
	if s.pages == nil || s.pages.loadedAt > s.e.durable.store.Committed() {
		return
	}
	s.queue.ClearLoaded()
}

// awaitsLoad reports whether a delivery with queue.Loaded has to wait for its commit. Until then, a crash would return it
// to its page, and it would be sent again as if for the first time. s.mu is held.
func (s *Session) awaitsLoad(b *Batch) bool {
	d := s.persisted.Load()
	if d == nil || s.pages == nil || s.pages.loadedAt <= b.e.durable.store.Committed() {
		return false
	}
	b.wanted = max(b.wanted, s.pages.loadedAt)
	b.e.durable.listBlocked(b, s, d)
	b.e.checkCommitted(s.pages.loadedAt)
	return true
}

// entryReader turns entries into deliveries.
type entryReader struct {
	b     *Batch
	group func(name string) *shareGroup

	message Message // the previous entry's, like the other fields
	last    pagefile.Entry
	ids     *[]uint32
	of      *shareGroup
}

// slot returns x as a queued delivery, which owns a reference to its message.
func (r *entryReader) slot(x *pagefile.Entry) slot {
	sl := r.bareSlot(x)
	sl.Msg = r.copyMessage(r.readMessage(x))
	return sl
}

// readMessage decodes the message of x. The result aliases x, and is valid until the next call.
func (r *entryReader) readMessage(x *pagefile.Entry) *Message {
	m := &r.message
	_ = pagefile.ReadBody(x.Body, m) // pager.read has checked it
	message.StateOf(m).Skew = m.At.UnixNano() - r.b.e.timeline.Past(m.At.UnixNano(), r.b.now)
	return m
}

// copyMessage returns a copy of m with one reference.
func (r *entryReader) copyMessage(m *Message) *refMessage {
	if len(m.Payload) >= largePayload {
		return r.b.e.pager.sharePayload(m)
	}
	return message.NewRef(m, &r.b.spares)
}

// bareSlot is slot without the message.
func (r *entryReader) bareSlot(x *pagefile.Entry) slot {
	b := r.b
	if !bytes.Equal(x.IDs, r.last.IDs) {
		r.ids = x.SubscriptionIDs()
	}
	if !bytes.Equal(x.Share, r.last.Share) {
		r.of = nil
		if len(x.Share) > 0 {
			r.of = r.group(string(x.Share))
		}
	}
	r.last = *x
	return slot{
		IDs: r.ids, Group: r.of.handle(), Seq: x.Seq, QoS: packet.QoS(x.Flags & pagefile.QoSBits), At: b.e.timeline.Past(x.At*int64(time.Millisecond), b.now),
		Flags: flagIf(x.Flags&pagefile.EntryRetain != 0, queue.Retain) | flagIf(x.Flags&pagefile.EntrySent != 0, queue.Sent),
	}
}

// largePayload is the size from which a payload is worth not copying. The sessions that load the same one share its memory, as they
// did before it was paged out.
const largePayload = 32 << 10

// maxSharedPayloads bounds the table of those payloads.
const maxSharedPayloads = 4096

var payloadSeed = maphash.MakeSeed()

// sharePayload returns a copy of m. It has the payload of a loaded message if that is the same and still in memory.
func (p *pager) sharePayload(m *Message) *refMessage {
	hash, own := maphash.Bytes(payloadSeed, m.Payload), &refMessage{Message: *m}
	p.mu.Lock()
	other := p.payloads[hash].Value()
	p.mu.Unlock()
	own.Properties = bytes.Clone(m.Properties)
	if other != nil && bytes.Equal(other.Payload, m.Payload) {
		own.Payload = other.Payload
	} else {
		own.Payload = bytes.Clone(m.Payload)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.payloads == nil || len(p.payloads) >= maxSharedPayloads {
		p.payloads = map[uint64]weak.Pointer[refMessage]{}
	}
	p.payloads[hash] = weak.Make(own)
	return own.Ref()
}

// screenPages marks the pages, because some of their messages are denied. Reading them all would delay the client, so a marked page is
// checked when it is loaded, and only the messages that match spared are delivered.
func (q sessionEdit) screenPages(spared *screen) {
	s, b := q.session, q.b
	if s.queue.Paged().Pages == 0 {
		return
	}
	s.ensureAccess().pageScreen.Store(spared)
	var marked []*page
	for p := range s.queue.AllPages() {
		if p.Flags&queue.PageScreened == 0 {
			p.Flags |= queue.PageScreened
			marked = append(marked, p)
		}
	}
	for some := range slices.Chunk(marked, maxPagesPerChange) {
		b.stage(s.stagePages(&PageChange{}, some, nil))
	}
	if s.queue.Paged().Shared > 0 { // other members may have to take over
		s.readAhead()
	}
}

// maxPagesPerChange bounds a change whose pages need not be staged in one step.
const maxPagesPerChange = 1000

// pageScreen returns the filters whose messages survive in the screened pages of s. The mark is stored without them, so after a restart or
// a move they are those of the active subscriptions. s.subMu is held.
func (s *Session) pageScreen() *screen {
	if access := s.access.Load(); access != nil && access.pageScreen.Load() != nil {
		return access.pageScreen.Load()
	}
	return grantedScreen(s.activeSubs())
}

// discardPages permanently removes the pages for which unwanted returns true, and returns the number of their messages.
// s.mu is held.
func (s *Session) discardPages(b *Batch, unwanted func(*page) bool) (messages int) {
	if s.queue.Paged().Pages == 0 {
		return 0
	}
	gone := s.queue.RemovePages(unwanted)
	for _, p := range gone {
		messages += int(p.Count)
	}
	for some := range slices.Chunk(gone, maxPagesPerChange) {
		s.stagePages(&PageChange{}, nil, some)
	}
	if c := s.conn.Load(); c != nil && len(gone) > 0 {
		s.pumpLocked(b, c)
	}
	s.clearQueueAlarm(b, s.policy())
	return messages
}

// dropPagedMessage drops the oldest message of p, the first page of a lane, without reading it. s.mu is held.
func (s *Session) dropPagedMessage(b *Batch, p *page) {
	s.dropped++
	b.droppedUnread(s, 1, DropQueueFull)
	editOf(b, s).dropEntries(p, 1, p.Bytes/p.Count, nil)
}

// dropEntries permanently removes the first n entries of p, the first page of a lane, which have the given size. rest is the
// remaining entries, or nil if they have not been read.
func (q sessionEdit) dropEntries(p *page, n, bytes int32, rest []pagefile.Entry) {
	s := q.session
	s.queue.SkipEntries(p, n, bytes)
	if p.Gone {
		s.stagePages(&PageChange{}, nil, []*page{p})
		return
	}
	if rest != nil {
		startPageAt(p, q.b, rest)
		if p.Index != nil {
			p.Index = new(p.Index.Narrowed(rest).Shifted(-p.Shift(s.e.timeline.Skew())))
		}
	}
	s.stagePages(&PageChange{}, []*page{p}, nil)
}

// dropFirstPages permanently removes the given first pages of a lane, and returns the number of their messages.
func (q sessionEdit) dropFirstPages(pages []*page) (messages int) {
	for _, p := range pages {
		messages += int(p.Count)
		q.session.queue.SkipEntries(p, p.Count, p.Bytes)
	}
	q.session.stagePages(&PageChange{}, nil, pages)
	return messages
}

// losePage drops a page that cannot be read any more, unless it has left the queue of s meanwhile.
func (s *Session) losePage(p *page, err error) {
	s.losePages(func(x *page) bool { return x == p }, err)
}

// losePages drops the pages of s for which unreadable returns true.
func (s *Session) losePages(unreadable func(*page) bool, err error) {
	b := s.e.borrowBatch()
	defer b.release()
	var n int
	s.update(b, func(q recordEdit) {
		n = s.discardPages(b, func(p *page) bool {
			lost := unreadable(p)
			if lost && s.stream != nil {
				s.stream.noteLost(q, p.Last)
			}
			return lost
		})
		s.dropped += int64(n)
	})
	if n > 0 {
		s.e.pager.reportLoss(b, s.queueName(), int32(n), err)
	}
}

// queueCopy is the content of a queue at one moment. Its pages can be read for as long as they are pinned.
type queueCopy struct {
	slots   []slot // with references of their own
	pages   []placedPage
	allowed *screen // for pages with queue.PageScreened
}

// placedPage is a copied page and the number of slots that precede it.
type placedPage struct {
	queue.PageCopy
	index int
}

func (q *queueCopy) addSlot(p *slot) {
	if p.State == queue.Free || p.Msg != nil && p.Msg.Outcome.Load() == message.Revoked {
		return
	}
	q.slots = append(q.slots, *p)
	if p.Msg != nil {
		p.Msg.Ref()
	}
}

// addQueue adds the elements of from after its first skip deliveries, which are in memory, until it has added limit
// deliveries.
func (q *queueCopy) addQueue(from *queue.Queue, skip, limit int) {
	for sl, p := range from.Walk {
		switch {
		case skip > 0:
			skip--
		case limit <= 0:
			return
		case p != nil:
			q.pages, limit = append(q.pages, placedPage{queue.CopyPage(p), len(q.slots)}), limit-int(p.Count)
		default:
			q.addSlot(sl)
			limit--
		}
	}
}

// each calls visit for each delivery, in order, until it returns false. A delivery from a page is valid only during the
// call, and its share group is good only for its name. repeated says that its page file has the message for several pages.
func (q *queueCopy) each(ctx context.Context, e *Engine, visit func(sl *slot, repeated bool) bool) error {
	next := 0
	slots := func(to int) bool {
		for ; next < to; next++ {
			if !visit(&q.slots[next], false) {
				return false
			}
		}
		return true
	}
	b := e.NewBatch()
	r := entryReader{b: b, group: remoteGroup}
	for i := range q.pages {
		p := &q.pages[i]
		if !slots(p.index) {
			return nil
		}
		c := e.pager.read(ctx, []*queue.PageCopy{&p.PageCopy})[0]
		if c.err != nil {
			return fmt.Errorf("read queued messages from disk: %w", c.err)
		}
		b.begin()
		for j := range c.entries {
			sl := r.slot(&c.entries[j])
			more := p.Flags&queue.PageScreened != 0 && !q.allowed.covers(sl.Msg.Topic) || visit(&sl, c.entries[j].Flags&pagefile.EntryRef != 0)
			b.spares.Unref(sl.Msg)
			if !more {
				return nil
			}
		}
	}
	slots(len(q.slots))
	return nil
}
