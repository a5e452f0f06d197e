package engine

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/linkproto"
	"github.com/lacewing-mqtt/lacewing/engine/internal/pagefile"
	"github.com/lacewing-mqtt/lacewing/engine/internal/queue"
)

// A move forwards only the records of a session's pages. Their content stays on the old home as a loan. The new home reads
// a borrowed page from there when its consumer reaches it, and copies the others in the background.
//
// The invariant is that a lender keeps a page for as long as any state that the borrower could restart from refers to it.
// The lender therefore asks, and only once the borrower has committed all transfers of the loan. The borrower commits its
// state before it answers. A lost answer or a crash only delays the end of the loan, because each answer lists all loans
// that are still in use.

// A loan holds the pages of a session that has moved away. It is guarded by pager.mu.
type loan struct {
	borrower string
	pages    map[uint64]*page // by ID
	link     *Session         // the link session that has the transfers
	sent     uint64           // their highest sequence number there
}

// record returns the stored form of l. It applies only if the session's removal is stored too.
func (l *loan) record() StoredPage { return StoredPage{Data: []byte(l.borrower)} }

const (
	// maxBorrowedRead is the size of the pages from which a request asks for no more.
	maxBorrowedRead = 2 << 20
	// maxServedReads is how many such requests a lender answers at a time. Each takes several times that size in memory, and all other
	// nodes ask a guest at once.
	maxServedReads = 2
)

var (
	errOriginDown = errors.New("the previous home node, which has the messages, is down")
	errOriginGone = fmt.Errorf("%w: the previous home node, which had the messages, has left the cluster", ErrPageLost)
	errPinned     = errors.New("borrowed pages are being read")
	errNotLent    = fmt.Errorf("%w on the previous home node", ErrPageLost)
)

// addLoan registers a loan. p.mu is held.
func (p *pager) addLoan(owner uint64, borrower string, pages []*page) *loan {
	l := &loan{borrower: borrower, pages: make(map[uint64]*page, len(pages))}
	for _, x := range pages {
		l.pages[x.ID] = x
		p.stats.LentMessages += int(x.Count)
	}
	p.loans[owner] = l
	p.stats.Lent += len(pages)
	p.lending.start()
	return l
}

// takeBack removes the given pages of a loan. p.mu is held.
func (p *pager) takeBack(owner uint64, ids []uint64) {
	l := p.loans[owner]
	for some := range slices.Chunk(ids, maxPagesPerChange) {
		var gone []*page
		for _, id := range some {
			if x := l.pages[id]; x != nil {
				gone = append(gone, x)
				p.stats.LentMessages -= int(x.Count)
				delete(l.pages, id)
			}
		}
		p.stats.Lent -= len(gone)
		p.stagePages(&PageChange{Session: owner}, nil, gone)
	}
}

// endLoan removes a loan. Its record goes last, or a restart would hand its pages on as an orphan's. p.mu is held.
func (p *pager) endLoan(owner uint64) {
	p.takeBack(owner, slices.Collect(maps.Keys(p.loans[owner].pages)))
	p.store.ChangePages(&PageChange{Session: owner, Remove: []uint64{0}})
	delete(p.loans, owner)
}

// lentFiles returns the files that have pages of loans or orphans, which a compaction cannot move. p.mu is held.
func (p *pager) lentFiles() map[*pagefile.Source]bool {
	files := map[*pagefile.Source]bool{}
	for _, l := range p.loans {
		for _, x := range l.pages {
			files[x.Source] = true
		}
	}
	for _, o := range p.orphans {
		for _, x := range o.pages {
			files[x.Source] = true
		}
	}
	return files
}

// unfinished returns the number of loans and orphans, which other nodes or sessions still depend on.
func (p *pager) unfinished() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.loans) + len(p.orphans)
}

// nodeGone ends the loans to peer, which has left the cluster, and gives up the pages that it has.
func (p *pager) nodeGone(peer string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for owner, l := range p.loans {
		if l.borrower == peer {
			p.endLoan(owner)
		}
	}
	for _, src := range p.borrowed {
		src.Lost = src.Lost || src.Origin == peer
	}
}

// sourceOf returns the source for pages that are borrowed as ref says. p.mu is held.
func (p *pager) sourceOf(ref pagefile.LoanRef) *pagefile.Source {
	if p.borrowed[ref] == nil {
		p.borrowed[ref] = &pagefile.Source{LoanRef: ref, Since: p.e.time()}
	}
	return p.borrowed[ref]
}

// lender forwards the pages of a session that is moving away. The session's mu is held.
type lender struct {
	s       *Session
	link    sessionEdit
	out     *departure
	owner   uint64
	pages   []*page
	pending []byte // the records of the pages that have not been forwarded yet
}

// maxTransferBytes is the size at which a transfer takes no more records of pages.
const maxTransferBytes = 64 << 10

// add forwards x, at the latest with the next call of flush.
func (l *lender) add(b *Batch, x *page) {
	self := l.out.nodes[l.out.self]
	ref := pagefile.LoanRef{Lender: self, Origin: self, LenderLoan: l.owner, OriginLoan: l.owner}
	if x.Source.File == 0 {
		ref.Origin, ref.OriginLoan = x.Source.Origin, x.Source.OriginLoan
	} else {
		x.OriginFile = uint32(x.Source.File)
	}
	l.pages, l.pending = append(l.pages, x), b.e.describePage(binary.AppendUvarint(l.pending, x.ID), x, ref)
	if len(l.pending) >= maxTransferBytes {
		l.flush(b)
	}
}

func (l *lender) flush(b *Batch) {
	if len(l.pending) == 0 {
		return
	}
	b.sendControl(func(k *fanout) {
		k.m.Payload = l.pending
		l.out.forwardOn(l.link, l.s, k, linkproto.Transfer{Kind: linkproto.Pages})
	})
	l.pending = l.pending[:0]
}

// finish forwards the last pages, and stages the loan. The pages in put are stored for the first time.
func (l *lender) finish(b *Batch, put []*page) {
	l.flush(b)
	if len(l.pages) == 0 {
		return
	}
	for _, x := range l.pages {
		x.Detach()
	}
	b.e.pager.stageLoan(b, l, put)
}

// stageLoan records that the pages of l are lent.
func (p *pager) stageLoan(b *Batch, l *lender, put []*page) {
	p.mu.Lock()
	defer p.mu.Unlock()
	loan := p.addLoan(l.owner, l.out.to, l.pages)
	loan.link, loan.sent = l.out.link, l.link.newest()
	b.stage(p.stagePages(&PageChange{Session: l.owner, Put: []StoredPage{loan.record()}}, put, nil))
}

// handleLentPages handles a transfer with the records of pages, and reports whether it was valid.
func (m *moves) handleLentPages(b *Batch, token string, records []byte, from qos2Packet) bool {
	e := m.e
	var pages []*page
	c := pagefile.Fields{Rest: records}
	for len(c.Rest) > 0 {
		x, ref := b.readPage(&c, c.Uint())
		c.Require(x.ID != 0 && ref.Lender != "")
		x.Source, pages = &pagefile.Source{LoanRef: ref}, append(pages, x)
	}
	if c.Bad || e.pager.store == nil || len(pages) == 0 {
		return false
	}
	if s := m.arrivingSession(token); s == nil || !s.takeLentPages(b, pages, from) {
		o := &orphan{owner: e.durable.sessions.Add(1), pages: pages}
		from.stageWith(b, func(c *PageChange) Position { return e.pager.stageOrphan(c, o) })
	}
	return true
}

// stageOrphan stores the pages of o with the change c, and takes them over.
func (p *pager) stageOrphan(c *PageChange, o *orphan) Position {
	p.mu.Lock()
	defer p.mu.Unlock()
	c.Session = o.owner
	defer p.addOrphan(o)
	return p.stagePages(c, o.pages, nil)
}

// takeLentPages adds borrowed pages to the queue of s. It returns false if s has ended.
func (s *Session) takeLentPages(b *Batch, pages []*page, from qos2Packet) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	mv := s.noteTransfer(editOf(b, s))
	switch {
	case mv == nil:
		return false
	case mv.out != nil:
		s.lendOn(b, mv.out, pages)
		from.stageWith(b, b.e.pager.store.ChangePages)
		return true
	}
	s.track()
	from.stageWith(b, func(c *PageChange) Position { return s.stagePages(c, pages, nil) })
	for _, x := range pages {
		s.appendPage(x)
		s.enqueued += int64(x.Count)
		mv.in.lastForwardedSeq = max(mv.in.lastForwardedSeq, x.Last)
	}
	s.setDetour(detourBacklog, true)
	if s.conn.Load() != nil {
		s.readAhead()
	}
	return true
}

// lendOn passes borrowed pages on from the stub s. That is needed only if s stopped waiting for its previous home and moved
// again. A crash before the caller has staged the transfer's packet identifier repeats the pages. s.mu is held.
func (s *Session) lendOn(b *Batch, out *departure, pages []*page) {
	out.link.edit(b, func(link sessionEdit) {
		l, sent := lender{s: s, link: link, out: out, owner: b.e.durable.sessions.Add(1)}, link.newest()
		for _, x := range pages {
			l.add(b, x)
		}
		l.finish(b, pages)
		link.delayUntilCommitted(sent, b.reply.staged)
	})
}

// stageWith calls stage with a change that records the packet identifier of the transfer, so that the link repeats the
// transfer only if that change is lost.
func (from qos2Packet) stageWith(b *Batch, stage func(*PageChange) Position) {
	c := &PageChange{Release: StoredRelease{from.id, b.wall()}}
	if l := from.session; l != nil {
		l.mu.Lock()
		defer l.mu.Unlock()
		if d := l.persisted.Load(); d != nil && !l.dead {
			c.Publisher = d.number
			defer func() { d.last = b.reply.staged }()
		}
	}
	b.stage(stage(c))
}

// readBorrowed reads the pages with the given indexes from their origin into out.
func (r *pageReader) readBorrowed(ctx context.Context, p *pager, origin string, pages []*queue.PageCopy, indexes []int, out []pageContent) {
	for len(indexes) > 0 {
		request, n := []byte{requestRead}, 0
		var previous *queue.PageCopy
		for size := int64(0); n < len(indexes) && size < maxBorrowedRead; n++ {
			x := pages[indexes[n]]
			request = binary.AppendUvarint(binary.AppendUvarint(request, x.Source.OriginLoan), x.ID)
			size += readSize(x, previous)
			previous = x
		}
		answer, err := p.e.callNode(ctx, origin, request)
		c, places := pagefile.Fields{Rest: answer}, make([]pagefile.Extent, n)
		for i := range places {
			places[i] = pagefile.Extent{Offset: uint32(c.Int32()), Length: uint32(c.Int32())}
		}
		if err == nil && c.Bad {
			err = pagefile.ErrFields
		}
		for i, place := range places {
			content := &out[indexes[i]]
			switch {
			case err != nil && p.isLost(pages[indexes[i]].Source):
				content.err = errOriginGone
			case err != nil:
				content.err = fmt.Errorf("read a page from node %s: %w", origin, err)
			case place.Length == 0:
				content.err = errNotLent
			default:
				content.entries, content.err = pagefile.ReadPage(r.roomFor(pages[indexes[i]], len(c.Rest)), c.Rest, place)
			}
		}
		indexes = indexes[n:]
	}
}

func (p *pager) isLost(src *pagefile.Source) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return src.Lost
}

// An answerBuffer has the memory that serveRead needs. It has a pool of its own, because a pool's buffers all grow to the size that its
// largest user needs.
type answerBuffer struct {
	reader pageReader
	file   pagefile.Builder
	added  map[pagefile.BodyKey]pagefile.BodyID // the shared bodies that the file has
}

var answerBuffers = sync.Pool{New: func() any { return &answerBuffer{added: map[pagefile.BodyKey]pagefile.BodyID{}} }}

func (a *answerBuffer) recycle() {
	a.file.Reset()
	clear(a.added)
	answerBuffers.Put(a)
}

// serveRead answers requestRead. A page that is lost has the length 0.
func (p *pager) serveRead(ctx context.Context, c *pagefile.Fields) (places []byte, err error) {
	select {
	case p.serving <- struct{}{}: // the holders read only this node's own files, so they wait for no other lender
		defer func() { <-p.serving }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	var pages []*queue.PageCopy
	var found []bool
	p.mu.Lock()
	for len(c.Rest) > 0 {
		l, id := p.loans[c.Uint()], c.Uint()
		ok := l != nil && l.pages[id] != nil && l.pages[id].Source.File != 0
		found = append(found, ok)
		if ok {
			x := queue.CopyPage(l.pages[id])
			x.Skip, x.Count = 0, x.Skip+x.Count // the borrower skips them itself
			pages = append(pages, &x)
		}
	}
	p.mu.Unlock()
	if c.Bad {
		return nil, fmt.Errorf("request for pages: %w", pagefile.ErrFields)
	}
	buffers := answerBuffers.Get().(*answerBuffer)
	defer buffers.recycle()
	file, added := &buffers.file, buffers.added
	contents := buffers.reader.read(ctx, p, pages)
	for _, ok := range found {
		offset := file.BeginPage()
		if ok {
			if err := contents[0].err; err != nil && !errors.Is(err, ErrPageLost) {
				return nil, err
			}
			for i := 0; contents[0].err == nil && i < len(contents[0].entries); i++ {
				x := &contents[0].entries[i]
				known := added[x.BodyKey()]
				if body := file.Add(x, known); known == 0 && x.Flags&pagefile.EntryRef != 0 {
					added[x.BodyKey()] = body
				}
			}
			contents = contents[1:]
		}
		places = binary.AppendUvarint(binary.AppendUvarint(places, uint64(offset)), uint64(uint32(len(file.Data))-offset))
	}
	return append(places, file.Data...), nil
}

// serveHeld answers requestHeld. A loan that a backup needs stays in use with all its pages, even if no queue has them any more.
func (p *pager) serveHeld(ctx context.Context, lender string) (answer []byte, err error) {
	p.mu.Lock()
	if p.pins > 0 {
		p.mu.Unlock()
		return nil, errPinned
	}
	pinned := p.pinnedLoans(lender)
	for loan := range pinned {
		answer = binary.AppendUvarint(binary.AppendUvarint(answer, loan), 0)
	}
	for _, src := range p.borrowed {
		if src.Lender != lender || pinned[src.LenderLoan] {
			continue
		}
		answer = binary.AppendUvarint(binary.AppendUvarint(answer, src.LenderLoan), uint64(len(src.Released)))
		for _, id := range src.Released {
			answer = binary.AppendUvarint(answer, id)
		}
		src.Released = nil
	}
	p.mu.Unlock()
	// The change is empty. Its commit also proves that no guest has taken this engine's place.
	return answer, p.e.await(ctx, p.store.ChangePages(&PageChange{}))
}

// pausePerLoan lengthens the pause between two calls of serveLoans, each of which visits all loans.
const pausePerLoan = 20 * time.Microsecond

// serveLoans copies some borrowed pages, and asks the borrowers which of this node's pages they still need.
func (p *pager) serveLoans() (unfinished bool) {
	e := p.e
	if e.time() < p.lendingDue {
		return true
	}
	copied := p.copyBorrowed()
	for began := time.Now(); copied && time.Since(began) < retryInterval; {
		copied = p.copyBorrowed()
	}
	type asked struct {
		owner uint64
		*loan
	}
	byBorrower := map[string][]asked{}
	p.mu.Lock()
	for owner, l := range p.loans {
		byBorrower[l.borrower] = append(byBorrower[l.borrower], asked{owner, l})
	}
	unfinished = len(p.loans)+len(p.borrowed) > 0
	if copied { // go on without a pause
		unfinished = false
		p.lending.start()
	} else if pause := pausePerLoan * time.Duration(len(p.loans)+len(p.borrowed)); pause > retryInterval {
		p.lendingDue = e.time() + int64(pause)
	}
	p.mu.Unlock()
	for borrower, loans := range byBorrower {
		complete := map[uint64]bool{}
		for _, l := range loans {
			l.link.view(func(v sessionView) {
				if v.hasEnded() || v.hasDelivered(l.sent) {
					complete[l.owner] = true
				}
			})
		}
		if len(complete) == 0 {
			continue
		}
		if answer, err := p.e.callNode(e.ctx, borrower, []byte{requestHeld}); err == nil { // a node that is down is reported elsewhere
			p.settleLoans(borrower, complete, answer)
		}
	}
	return unfinished
}

// settleLoans applies a borrower's answer to requestHeld. It had all transfers of the loans in complete before it was asked.
func (p *pager) settleLoans(borrower string, complete map[uint64]bool, answer []byte) {
	released := map[uint64][]uint64{}
	c := pagefile.Fields{Rest: answer}
	for len(c.Rest) > 0 {
		owner := c.Uint()
		delete(complete, owner)
		for n := c.Uint(); n > 0 && !c.Bad; n-- {
			released[owner] = append(released[owner], c.Uint())
		}
	}
	if c.Bad {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for owner, ids := range released {
		if l := p.loans[owner]; l != nil && l.borrower == borrower {
			p.takeBack(owner, ids)
		}
	}
	for owner := range complete {
		if p.loans[owner] != nil {
			p.endLoan(owner)
		}
	}
}

// Sessions keep sharing their messages only if their pages are copied together. Copying therefore waits until no session
// has arrived from the same origin for copyDelay, but for at most maxCopyDelay.
const copyDelay, maxCopyDelay = int64(time.Second), int64(20 * time.Second)

// copyBorrowed copies borrowed pages into one file of this node, and reports whether it has copied any. An engine that is
// handing its sessions over leaves that to their next home, and one whose store is nearly full reads them when it needs them.
// The exception is the loan of a small session from another node's own home, which such a store accepts in a drain.
func (p *pager) copyBorrowed() bool {
	e := p.e
	// All three maps are by origin. The first one says whether a loan is lost, until the second loop replaces that with the decision
	// to copy.
	origins, arriving, overdue, now := map[string]bool{}, map[string]bool{}, map[string]bool{}, e.time()
	small := map[*pagefile.Source]bool{}
	p.mu.Lock()
	before := p.stats.Borrowed
	for _, src := range p.borrowed {
		if src.Live <= smallSession {
			small[src] = true
		}
		origins[src.Origin] = origins[src.Origin] || src.Lost
		arriving[src.Origin] = arriving[src.Origin] || now-src.Since < copyDelay
		overdue[src.Origin] = overdue[src.Origin] || now-src.Since > maxCopyDelay
	}
	p.mu.Unlock()
	if before == 0 || e.draining.Load() || e.ctx.Err() != nil {
		return false
	}
	lacksRoom := e.space.nearlyFull.Load() || e.missingDisk(e.durableDisk()) > 0
	if lacksRoom && (len(small) == 0 || e.durable.store.Err() != nil) {
		return false
	}
	for origin, lost := range origins {
		needsNoLink := lost || origin == e.id
		hasWaited := !arriving[origin] || overdue[origin] // see copyDelay
		origins[origin] = (needsNoLink || e.links.isPeerUp(origin)) && hasWaited
		// Without room, only the exception remains: the origin must be a node, and not a guest.
		if link := e.links.sessionOf(origin); lacksRoom && (link == nil || link.link.guest.Load()) {
			origins[origin] = false
		}
	}
	if !slices.Contains(slices.Collect(maps.Values(origins)), true) {
		return false
	}
	w := p.newWriter()
	defer w.recycle()
	isWanted := func(x *page) bool {
		isBorrowed := x.Source.File == 0
		return isBorrowed && origins[x.Source.Origin] && (!lacksRoom || small[x.Source])
	}
	if err := w.rewrite(e.ctx, isWanted); err != nil {
		p.fail("cannot copy queued messages from their previous home node", err)
		return false
	}
	return len(w.spans) > 0
}

// hasGivenUp reports whether s has waited long enough for a node that is down and that no guest will replace.
func (s *Session) hasGivenUp(src *pagefile.Source) bool {
	e := s.e
	if src.File != 0 || e.replicated.Load() || e.links.isPeerUp(src.Origin) {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.pages.failingAt != 0 && e.time()-s.pages.failingAt >= max(minOldHomeWait, e.homes.wait.Load())
}

// restoreLoans takes the lent pages out of r, and gives up the loans from and to nodes that have no link session.
func (p *pager) restoreLoans(r restoredPages) {
	links, newest := map[string]*Session{}, map[*Session]uint64{}
	for _, l := range p.e.links.sessions() {
		links[l.clientID[len(LinkPrefix):]], newest[l] = l, l.status().newest
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for owner, borrower := range r.borrowers {
		p.addLoan(owner, borrower, r.of[owner])
		if l := links[borrower]; l == nil {
			p.endLoan(owner)
		} else {
			p.loans[owner].link, p.loans[owner].sent = l, newest[l]
		}
		delete(r.of, owner)
	}
	for _, src := range p.borrowed {
		src.Lost = links[src.Origin] == nil && src.Origin != p.e.id
	}
}

// restageLoans stages the record of each loan again, and passes its pages to stage. p.mu is held.
func (p *pager) restageLoans(stage func(owner uint64, pages []*page)) {
	for owner, l := range p.loans {
		p.store.ChangePages(&PageChange{Session: owner, Put: []StoredPage{l.record()}})
		stage(owner, slices.Collect(maps.Values(l.pages)))
	}
}
