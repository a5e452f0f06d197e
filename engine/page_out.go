package engine

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"math/bits"
	"slices"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/message"
	"github.com/lacewing-mqtt/lacewing/engine/internal/pagefile"
	"github.com/lacewing-mqtt/lacewing/engine/internal/queue"
)

// This file writes pages. Paging out, merging, compaction and the copying of borrowed pages are one operation: select
// spans under their sessions' locks, write them to a new file without any lock, and replace those spans that have not
// changed meanwhile.

const (
	maxPageSize, minPageSize = 256 << 10, 192
	maxPageFile              = 8 << 20
	maxReadAhead             = 4 << 20
	minReadAhead             = 1 << 10
	maxKeptSlots             = 256
)

// pageSize returns the bytes of entries at which a page is full.
func (p *pager) pageSize() int64 {
	return min(max(cmp.Or(p.budget.Load()/256, minPageSize), minPageSize), maxPageSize)
}

// A page of shared messages may exceed the size of a page by sharedPageFactor, as long as it has at most sharedPageEntries. Its entries take
// a few bytes of the file, so a large broadcast would otherwise cost mostly the records of its pages, which stay in memory. One load
// takes that many shared messages, even with minReadAhead, so the page is read once.
const sharedPageFactor, sharedPageEntries = 8, minReadAhead / queue.SlotSize

// fitsPage reports whether a page may have that many entries with that size. shared says that other pages have the same messages.
func (w *pageWriter) fitsPage(entries int, bytes int64, shared bool) bool {
	return bytes <= w.size || shared && entries <= sharedPageEntries && bytes <= sharedPageFactor*w.size
}

// minPagedCost returns the bytes of memory below which the queue of s gets no new page, whose record would take about as much. A
// first page has to save more, up to 1 KiB, because the session then needs a loan to move. s.mu is held.
func (s *Session) minPagedCost() int64 {
	switch size := s.e.pager.pageSize(); {
	case !s.kind.has(isClient):
		return 1
	case s.queue.Paged().Pages == 0:
		return max(size/256, 1)
	default:
		return max(size/1024, 1)
	}
}

// fileSize returns the bytes at which a page file is full.
func (p *pager) fileSize() int64 {
	_, size := p.store.PageSpace()
	return min(cmp.Or(size, maxPageFile), maxPageFile, max(p.budget.Load()/4, 16*minPageSize))
}

// readAheadShare returns the bytes that each of some consumers may have in memory ahead of its window.
func readAheadShare(budget int64, consumers int) int64 {
	return min(max(budget/4/int64(max(consumers, 1)), minReadAhead), maxReadAhead)
}

// mustStay reports whether the queued delivery p can never be paged out. A Handover has to find its copies, and a restore could
// not order a page with deliveries that have overtaken others.
func mustStay(p *slot) bool {
	return p.Flags&(queue.Copied|queue.Lifted) != 0 || isImported(&p.Msg.Message)
}

// mayPageOut reports whether the queued delivery p can be paged out now. A page can be dropped unread, so it must not have a delivery
// whose PUBREL is owed. Those were in flight before a crash or a move, so they are few. s.mu is held.
func (s *Session) mayPageOut(p *slot, committed Position) bool {
	return !mustStay(p) && !s.owesRelease(p) && (s.persisted.Load() == nil || p.IsSettled(committed))
}

// isConsuming reports whether the front of the queue of s may be needed soon: by its client, by the consumer of its outbox, or by
// other members of its share groups. Dead letters are needed only while they are passed to another node. s.mu is held.
func (s *Session) isConsuming() bool {
	if s.kind == kindOutbox {
		return !s.hasDeadLetters() || s.outbox.via != nil
	}
	return s.conn.Load() != nil || s.shared.Load() > 0
}

// pageableBytes returns how much of the unpagedBytes of s a round may page out now. s.mu is held.
func (s *Session) pageableBytes() int64 {
	switch {
	case s.dead || s.awaitsHandover():
	case s.isImportedOnly() && !s.pages.hasGrown && s.queue.Paged().Pages == 0: // a restore precedes SetPredecessor
	case s.persisted.Load() != nil:
		if s.mayPage() {
			return math.MaxInt64
		}
	case s.pages.spillTo > 0 && s.e.pager.hasRoomForSpills():
		return s.unpagedBytes() - s.pages.spillTo
	}
	return 0
}

// eachRun calls visit for each run of deliveries that could be paged out now, until it returns false. A run is a range of
// indexes in a part of the queue. s.mu is held.
func (s *Session) eachRun(visit func(part *queue.Lane, before *page, from, to int, cost int64) bool) {
	left := s.pageableBytes()
	if left <= 0 {
		return
	}
	committed, keep, read := s.e.durable.store.Committed(), int64(0), uint64(0)
	if s.isConsuming() {
		keep = 2 * s.e.pager.share.Load()
	}
	if s.outbox != nil {
		read = s.outbox.read
	}
	for part, before := range s.queue.Parts {
		part.CloseHoles()
		from, cost, promised := 0, int64(0), false
		for i := 0; i <= part.Len(); i++ {
			if i < part.Len() {
				p := part.At(i)
				needed := before == nil && (keep > 0 || p.Seq != 0 && p.Seq <= read)
				if needed {
					keep -= p.Cost()
				} else if left > 0 && s.mayPageOut(p, committed) {
					left -= int64(p.Msg.Size() + queue.DeliveryOverhead)
					cost, promised = cost+p.Cost(), promised || p.QoS > 0
					continue
				}
			}
			// QoS 0 messages are paged only with others, so that a full queue can still drop the oldest of them.
			if promised && !visit(part, before, from, i, cost) {
				return
			}
			if left <= 0 {
				return
			}
			if s.kind.has(hasOffsets) && i < part.Len() { // its pages must precede all its deliveries in memory
				return
			}
			from, cost, promised = i+1, 0, false
		}
	}
}

// pageOut is one round of paging out. If enough memory is in use, it pages the largest queues until little is left.
// Otherwise it pages only long tails, and in a forced round the long queues of offline sessions. The queues of clean sessions follow,
// in files of their own.
func (p *pager) pageOut() (unfinished bool) {
	defer p.e.Progress() // acknowledgments may be waiting for the round
	defer p.rounds.Add(1)
	defer func() { p.stuck.Store(unfinished) }()
	wanted := p.forced.wanted.Load()
	defer p.forced.done.Store(wanted)
	isDue, isForced := p.isDue.Swap(false), wanted != p.forced.done.Load()
	budget, counted, total, consumers := p.budget.Load(), p.inMemory.Load(), int64(0), 0
	isQuiet := counted < budget/2 && !isForced
	if budget == 0 || isQuiet && !isDue {
		return false
	}
	tracked := p.tracked()
	all := make([]pageCandidate, 0, len(tracked))
	var clean []*Session
	for _, s := range tracked {
		c := s.measureForPaging(isForced, isQuiet)
		if c.isClean {
			clean = append(clean, s)
			continue
		}
		if c.isConsuming {
			consumers++
		}
		if !c.isShort {
			all, total = append(all, c), total+c.cost
		}
	}
	spilling, readers := p.selectSpills(clean)
	p.share.Store(readAheadShare(budget, consumers+readers))
	p.inMemory.Add(total - counted)
	floor := budget / 16
	if isForced {
		floor = 0
	}
	if total < budget/4 || isQuiet {
		all, floor = slices.DeleteFunc(all, func(c pageCandidate) bool { return !c.longTail }), 0
	}
	// Queues of a similar size have the same order in each round, so a merge reads the earlier files sequentially.
	slices.SortFunc(all, func(a, b pageCandidate) int {
		return cmp.Or(bits.Len64(uint64(b.cost))-bits.Len64(uint64(a.cost)), cmp.Compare(a.number, b.number))
	})
	keepSlots := p.slotsToKeep(len(all))
	if keepSlots > 0 {
		p.scheduleRound(p.e.time()) // it releases the buffers if the burst has ended
	}
	for len(all) > 0 && total > floor {
		w, selected := p.newWriter(), int64(0)
		w.keepSlots = keepSlots
		for i := 0; i < len(all) && total-selected > floor && w.hasRoom(len(w.known) > 0); i++ {
			cost, complete := all[i].s.selectRuns(w)
			selected += cost
			if complete {
				all[i].s = nil
			}
		}
		all = slices.DeleteFunc(all, func(c pageCandidate) bool { return c.s == nil })
		if err := w.write(p.e.ctx); err != nil {
			p.fail("cannot move queued messages to disk", err)
			return true
		}
		total -= selected
		p.inMemory.Add(-w.freed)
		w.recycle()
	}
	return len(spilling) > 0 && p.spill(spilling, clean)
}

// A pageCandidate describes the queue of a session for one round of paging out.
type pageCandidate struct {
	s      *Session
	number uint64
	cost   int64 // of the deliveries that could be paged out

	isClean     bool // it is not persisted, so it is spilled instead; the other fields are then unset
	isConsuming bool
	isShort     bool // a page would save too little
	longTail    bool
}

// measureForPaging describes the queue of s. It also releases spare buffers, and has the pager forget an empty queue.
func (s *Session) measureForPaging(isForced, isQuiet bool) pageCandidate {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.persisted.Load() == nil && s.queue.Len() > 0 {
		return pageCandidate{isClean: true}
	}
	c := pageCandidate{s: s, number: s.pages.owner}
	c.longTail = s.hasLongTail() || isForced && sessionView{s}.hasLongQueue()
	if s.queue.Len() == 0 {
		s.untrack()
	} else {
		c.isConsuming = s.isConsuming()
	}
	s.eachRun(func(_ *queue.Lane, _ *page, _, _ int, cost int64) bool {
		c.cost += cost
		return true
	})
	c.isShort = c.cost < s.minPagedCost()
	s.queue.TrimTails(isQuiet)
	return c
}

// slotsToKeep returns the size of the buffer that each queue of a round keeps. The queues of a broadcast fill up again at once, and new
// buffers for each round would be most of its garbage. Buffers double, so a full budget needs up to twice its size.
func (p *pager) slotsToKeep(queues int) int {
	e := p.e.hostEngine()
	if queues == 0 || e.memoryPressure() != MemoryNormal {
		return 0
	}
	return int(min(2*p.budget.Load()/queue.SlotSize/int64(queues), maxKeptSlots))
}

// pageWriter writes one page file.
type pageWriter struct {
	*pager
	skew       int64 // the timeline's when the writer began
	size       int64 // of a page
	room       int64 // estimated bytes that may still be selected
	sharedRoom int64 // the same for the entries whose messages the file already has
	keepSlots  int   // see queue.Span
	spans      []selectedSpan
	freed      int64 // bytes of memory

	file    pagefile.Builder
	reader  pageReader                           // of the old pages
	known   map[*refMessage]*writtenMessage      // the messages with several deliveries
	copied  map[pagefile.BodyKey]*writtenMessage // the shared messages of the old pages that are in memory
	indexer pagefile.Indexer
	x       pagefile.Entry // scratch space
	message Message        // likewise

	runs    arena[slot]
	copies  arena[queue.PageCopy]
	written arena[writtenMessage]
}

// writtenMessage is what a page needs to know about a message. With it, a further delivery of the message costs only its entry.
type writtenMessage struct {
	body         pagefile.BodyID // 0 until the file has it
	size         int32
	expires      int64
	restored     bool
	restoredSkew int64
}

func describeWritten(m *Message) writtenMessage {
	return writtenMessage{
		size: int32(message.Size(m)), expires: message.ExpiresAt(m),
		restored: message.StateOf(m).Restored != nil, restoredSkew: m.At.UnixNano() - message.Received(m),
	}
}

// maxSpans bounds the memory of a writer, which needs more for a small page than the page takes in the file.
const maxSpans = 16 << 10

var pageWriters = sync.Pool{New: func() any { return new(pageWriter) }}

// selectedSpan is a span with its session, and the pages that it has become.
type selectedSpan struct {
	queue.Span
	s        *Session
	cost     int64
	fresh    []*page
	fromFile int // in a rewrite: the same for the pages of one old file
}

func (p *pager) newWriter() *pageWriter {
	w, size := pageWriters.Get().(*pageWriter), p.fileSize()
	w.pager, w.size, w.room, w.sharedRoom = p, p.pageSize(), size, size
	w.known = map[*refMessage]*writtenMessage{}
	w.copied = map[pagefile.BodyKey]*writtenMessage{}
	w.skew = p.e.timeline.Skew()
	return w
}

// recycle passes the buffers of w on to a later writer.
func (w *pageWriter) recycle() {
	w.runs = emptied(w.runs)
	w.copies = emptied(w.copies)
	w.written = emptied(w.written)
	w.file.Reset()
	*w = pageWriter{spans: emptied(w.spans), file: w.file, reader: w.reader, runs: w.runs, copies: w.copies, written: w.written}
	pageWriters.Put(w)
}

// hasRoom reports whether the file can take another span. shared says that it probably has the span's messages already.
func (w *pageWriter) hasRoom(shared bool) bool {
	if shared {
		return w.sharedRoom > 0
	}
	return w.room > 0 && len(w.spans) < maxSpans
}

// maxSharing bounds the size of the messages in all entries of a file, as a multiple of its own size. A rewrite reads a shared
// message again in each step.
const maxSharing = 128 * maxReadSharing

// takeRoom reserves room for the delivery p, and reports whether there was any. first says that it begins a span.
func (w *pageWriter) takeRoom(p *slot, first bool) bool {
	m := p.Msg
	size := int64(m.Size() + pagefile.EntryOverhead)
	shared := w.known[m] != nil
	switch {
	case first && !w.hasRoom(shared):
		return false
	case shared:
		w.sharedRoom -= max(size/maxSharing, pagefile.EntryOverhead)
	case w.room <= 0:
		return false
	default:
		w.room -= size
		if m.Uses.Load() > 1 || p.Sharers() > 1 {
			w.known[m] = &carve(&w.written, 1)[0]
		}
	}
	return true
}

// selectRuns selects the deliveries of s that can be paged out. complete is false if the file has no room for all of them.
func (s *Session) selectRuns(w *pageWriter) (selected int64, complete bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	complete = true
	s.eachRun(func(part *queue.Lane, before *page, from, to int, _ int64) bool {
		sp, bytes := selectedSpan{s: s, Priority: part.Priority(), Before: before, KeepSlots: w.keepSlots}, int64(0)
		for i := from; i < to; i++ {
			p := part.At(i)
			size := int64(p.Msg.Size() + pagefile.EntryOverhead)
			complete = w.takeRoom(p, i == from)
			if !complete {
				break
			}
			if sp.Run == nil {
				sp.Run = carve(&w.runs, min(to-from, int(max(w.room, 0)/size)+len(w.known)+1))[:0]
			}
			sp.Run, sp.cost, bytes = append(sp.Run, *p), sp.cost+p.Cost(), bytes+size
			p.Msg.Ref()
		}
		if len(sp.Run) == 0 {
			return false
		}
		if from == 0 && before != nil {
			sp.Pages = w.mergeable(s.queue.Lane(int(part.Priority())), before, len(sp.Run), bytes)
		}
		w.spans, selected = append(w.spans, sp), selected+sp.cost
		return complete
	})
	return selected, complete
}

// mergeable returns the pages up to last that a following run of the given size should be merged with. With many queues,
// a round gives each only a few messages. No merged page is more than a quarter of the result, so a message is copied
// only when its page grows fourfold.
func (w *pageWriter) mergeable(l *queue.Lane, last *page, entries int, bytes int64) (merged []queue.PageCopy) {
	list := l.Pages()[:l.IndexOf(last)+1]
	from, largest, shared := len(list), int64(0), true
	for i, p := range slices.Backward(list) {
		bytes, largest = bytes+p.Size(), max(largest, p.Size())
		entries, shared = entries+int(p.Count), shared && p.SharesMessages()
		if !w.fitsPage(entries, bytes, shared) || p.Source.File == 0 || p.Fixed || p.Restored || p.Flags&queue.PageScreened != 0 || p != last && p.Following() > 0 {
			break
		}
		if 4*largest <= bytes {
			from = i
		}
	}
	merged = carve(&w.copies, len(list)-from)
	for i, p := range list[from:] {
		merged[i] = queue.CopyPage(p)
		if p.SharesMessages() {
			w.sharedRoom -= int64(p.Weight)
		} else {
			w.room -= int64(p.Weight)
		}
	}
	return merged
}

// readStep is the size of the old pages that a writer has in memory at a time.
const readStep = 2 << 20

// encodeSpans builds the file. It leaves out the pages that cannot be read, and further merges and old files once the file
// is large. The error is that of a span with nothing else to write.
func (w *pageWriter) encodeSpans(ctx context.Context) error {
	w.file.Data = slices.Grow(w.file.Data, int(max(w.fileSize()-min(w.room, w.sharedRoom), 0)+w.size))
	var old []*queue.PageCopy
	for rest := w.spans; len(rest) > 0; {
		old = old[:0]
		n := 0
		var previous *queue.PageCopy
		for size := int64(0); n < len(rest) && size < readStep && rest[n].fromFile == rest[0].fromFile; n++ {
			if len(rest[n].Run) > 0 && int64(len(w.file.Data)) > 2*w.fileSize() {
				rest[n].Pages = nil
			}
			for i := range rest[n].Pages {
				x := &rest[n].Pages[i]
				old = append(old, x)
				size += readSize(x, previous)
				previous = x
			}
		}
		clear(w.copied) // the reader reuses its memory
		contents := w.reader.read(ctx, w.pager, old)
		for i := range rest[:n] {
			sp := &rest[i]
			mine := contents[:len(sp.Pages)]
			contents = contents[len(sp.Pages):]
			if j := slices.IndexFunc(mine, func(c pageContent) bool { return c.err != nil }); j >= 0 {
				if err := mine[j].err; errors.Is(err, ErrPageLost) {
					sp.s.losePage(sp.Pages[j].Of, err)
				} else if len(sp.Run) == 0 {
					return err // the next ones would probably fail too, and each attempt can take long
				}
				sp.Pages, mine = nil, nil
			}
			w.encode(sp, mine)
		}
		if n < len(rest) && rest[n].fromFile != rest[0].fromFile && int64(len(w.file.Data)) > w.fileSize()/2 {
			break // the next old file might not fit
		}
		rest = rest[n:]
	}
	return nil
}

// weigh divides the size of the file among the fresh pages.
func (w *pageWriter) weigh() {
	weights := w.file.Weights()
	for i := range w.spans {
		for _, p := range w.spans[i].fresh {
			p.Weight, weights = weights[0], weights[1:]
		}
	}
}

// write writes the selected spans, and replaces them in their queues.
func (w *pageWriter) write(ctx context.Context) error {
	defer func() {
		for i := range w.spans {
			unrefAll(w.spans[i].Run)
		}
	}()
	unread := w.encodeSpans(ctx)
	src, err := w.writeFile(ctx)
	if src == nil {
		return cmp.Or(err, unread)
	}
	paged := 0
	var ended arena[uint64]
	// From last to first, because replacing a run moves the deliveries after it to another part of the queue.
	for i := len(w.spans) - 1; i >= 0; i-- {
		if sp := &w.spans[i]; len(sp.fresh) > 0 && sp.s.replaceSpan(sp, src, &ended) {
			paged, w.freed = paged+len(sp.Run), w.freed+sp.cost
			unrefAll(sp.Run)
		}
	}
	w.mu.Lock()
	w.stats.PagedOut += int64(paged)
	w.mu.Unlock()
	w.releaseFile(src)
	return unread
}

// writeFile stores the encoded spans as a file, which stays at least until releaseFile is called. It returns nil if there are none.
func (w *pageWriter) writeFile(ctx context.Context) (*pagefile.Source, error) {
	w.weigh()
	if len(w.file.Data) == 0 {
		return nil, nil
	}
	if w.skew != w.e.timeline.Skew() { // its times are from both sides of the step
		return nil, errors.New("write a page file: the system clock has changed meanwhile")
	}
	id, err := w.store.WritePageFile(ctx, w.file.Data)
	if err != nil {
		return nil, fmt.Errorf("write a page file: %w", err)
	}
	src := &pagefile.Source{File: id, Size: int64(len(w.file.Data)), Pages: 1}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.files[id] = src
	w.stats.FileBytes += src.Size
	w.stats.WrittenBytes += src.Size
	return src, nil
}

func (w *pageWriter) releaseFile(src *pagefile.Source) {
	w.mu.Lock()
	defer w.mu.Unlock()
	src.Pages--
	w.checkFile(src)
}

// encode appends the entries of the pages of sp and then its run to the file, and sets sp.fresh.
func (w *pageWriter) encode(sp *selectedSpan, contents []pageContent) {
	for i, c := range contents {
		for j := range c.entries {
			w.copyEntry(sp, &c.entries[j], sp.Pages[i].Flags&queue.PageScreened)
		}
	}
	for i := range sp.Run {
		w.addDelivery(sp, &sp.Run[i])
	}
	if n := len(sp.fresh); n > 0 {
		w.indexer.Finish(sp.fresh[n-1].Index, &w.file)
	}
}

// copyEntry appends the entry x of an old page, whose flags the new page inherits.
func (w *pageWriter) copyEntry(sp *selectedSpan, x *pagefile.Entry, flags uint8) {
	shared := x.Flags&pagefile.EntryRef != 0 && !sp.s.kind.has(hasOffsets) // the index of a stream needs each message
	if shared {
		if known := w.copied[x.BodyKey()]; known != nil {
			w.add(sp, x, known, flags)
			return
		}
	}
	m := &w.message
	_ = pagefile.ReadBody(x.Body, m) // read has checked it
	message.StateOf(m).Skew = w.e.timeline.Skew()
	written := describeWritten(m)
	w.add(sp, x, &written, flags)
	w.index(sp, m)
	if shared {
		w.copied[x.BodyKey()] = new(written)
	}
}

// addDelivery appends an entry for the queued delivery p.
func (w *pageWriter) addDelivery(sp *selectedSpan, p *slot) {
	e, x := w.e, &w.x
	x.Flags = byte(p.QoS) | flagIf(p.Flags&queue.Retain != 0, pagefile.EntryRetain) | flagIf(p.Flags&queue.Sent != 0, pagefile.EntrySent)
	if x.Seq = p.Seq; p.Seq == 0 && p.QoS > 0 { // the format needs ascending numbers, which a load discards
		x.Seq = w.clean.lastSeq.Add(1)
	}
	x.At = e.timeline.Wall(p.At) / int64(time.Millisecond)
	x.IDs = x.IDs[:0]
	if p.IDs != nil {
		for _, id := range *p.IDs {
			x.IDs = binary.AppendUvarint(x.IDs, uint64(id))
		}
	}
	x.Share = x.Share[:0]
	if p.Group != nil {
		x.Share = append(x.Share, groupOf(p).subscription()...)
	}
	isStream := sp.s.kind.has(hasOffsets) // only the page of a stream can keep the time that an earlier process has stored
	written := w.known[p.Msg]
	if written == nil || isStream {
		written = &writtenMessage{}
	}
	if written.body == 0 {
		m := e.onCurrentClock(&p.Msg.Message)
		if state := message.StateOf(m); state.Restored != nil && state.Skew != w.skew && !isStream {
			m = e.withCurrentAge(m)
		}
		x.Body = pagefile.AppendBody(x.Body[:0], m)
		*written = describeWritten(&p.Msg.Message)
	}
	w.add(sp, x, written, 0)
	w.index(sp, &p.Msg.Message)
}

// index adds m, which is the message of the last entry, to the index of its page if that belongs to a stream.
func (w *pageWriter) index(sp *selectedSpan, m *Message) {
	if sp.s.kind.has(hasOffsets) {
		p := sp.fresh[len(sp.fresh)-1]
		p.Index = w.indexer.Add(p.Index, w.e.onCurrentClock(m))
	}
}

// add appends the entry x with the message m to the last fresh page of sp, or to a new one. It sets m.body.
//
// A restore orders pages and deliveries by their sequence numbers. Those of a page must therefore ascend, and come from
// one range: a move interleaves the forwarded deliveries with direct ones, whose numbers are far higher.
func (w *pageWriter) add(sp *selectedSpan, x *pagefile.Entry, m *writtenMessage, flags uint8) {
	var p *page
	if n := len(sp.fresh); n > 0 {
		p = sp.fresh[n-1]
	}
	full := p != nil && !w.fitsPage(int(p.Count)+1, p.Size()+pagefile.EntryOverhead+int64(m.size), m.body != 0)
	restored, restoredSkew := m.restored, m.restoredSkew
	fixed := restored && sp.s.kind.has(hasOffsets)
	if len(sp.Run) == 0 {
		restored, restoredSkew, fixed = sp.Pages[0].Restored, sp.Pages[0].RestoredSkew, sp.Pages[0].Fixed
	}
	if p == nil || full || p.Restored != restored || x.Seq != 0 && p.Last != 0 && (x.Seq <= p.Last || x.Seq-p.Last > moveSeqGap/2) {
		if p != nil {
			w.indexer.Finish(p.Index, &w.file)
		}
		p = &page{ID: newPageID(), Offset: w.file.BeginPage(), Priority: sp.Priority, Oldest: w.e.timeline.FromWall(x.At * int64(time.Millisecond)), Expires: 1}
		p.Restored, p.RestoredSkew, p.Fixed = restored, restoredSkew, fixed
		if !fixed {
			p.Skew = w.skew
		}
		sp.fresh = append(sp.fresh, p)
	}
	p.RestoredSkew = max(p.RestoredSkew, restoredSkew) // in doubt, all are as young as the newest
	m.body = w.file.Add(x, m.body)
	p.Length, p.Count, p.Bytes = uint32(len(w.file.Data))-p.Offset, p.Count+1, p.Bytes+m.size
	p.First, p.Last = cmp.Or(p.First, x.Seq), max(p.Last, x.Seq)
	p.Flags |= flags | flagIf(len(x.Share) > 0, queue.PageShared)
	p.NoteEntry(x)
	wasSent := x.Flags&pagefile.EntrySent != 0 // see mayAwaitRelease
	if m.expires == 0 || p.Expires == 0 || wasSent {
		p.Expires = 0
	} else {
		p.Expires = max(p.Expires, m.expires)
	}
}

// replaceSpan puts the fresh pages of sp, which are in the file src, in the place of the span. It reports false if the
// span has changed.
func (s *Session) replaceSpan(sp *selectedSpan, src *pagefile.Source, scratch *arena[uint64]) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	d := s.persisted.Load()
	if s.dead || !s.queue.Replace(&sp.Span, sp.fresh) {
		return false
	}
	du := &s.e.durable
	*scratch = emptied(*scratch)
	c := &PageChange{End: carve(scratch, len(sp.Run))[:0]}
	for i := range sp.Run {
		p := &sp.Run[i]
		if p.Seq == 0 {
			continue
		}
		c.End = append(c.End, p.Seq)
		du.dropUse(p.Msg)
		if i, ok := d.barrierOf(p.Seq); ok {
			d.removeBarrier(i)
		}
	}
	du.live.Add(-sizeDelivery * int64(len(c.End)))
	gone := make([]*page, 0, 16) // on the stack
	for i := range sp.Pages {
		gone = append(gone, sp.Pages[i].Of)
	}
	for _, p := range sp.fresh {
		p.Source = src
		s.noteDeadline(p.Expires)
	}
	s.stagePages(c, sp.fresh, gone)
	if s.isConsuming() { // the consumer may have reached the span meanwhile
		s.readAhead()
	}
	return true
}
