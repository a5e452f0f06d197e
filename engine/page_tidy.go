package engine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/lacewing-mqtt/lacewing/engine/internal/pagefile"
	"github.com/lacewing-mqtt/lacewing/engine/internal/queue"
)

// This file frees the space of pages that are no longer needed, and connects pages to the journal's restore and rewrite.

// An orphan holds the pages of a session that has ended, until they are removed. Those with queue.PageShared are read first, so
// that the session's share groups get their messages. pages is guarded by pager.mu.
type orphan struct {
	s     *Session // nil if it has ended on another node, or before a restart
	owner uint64
	pages []*page
}

// orphanPages takes over the pages that have left the queue of the dead session s, and returns the number of messages that
// certainly go to no other session. s.mu is held.
func (s *Session) orphanPages(pages []*page) (dropped int) {
	s.untrack()
	if len(pages) == 0 {
		return 0
	}
	o := &orphan{s: s, owner: s.pages.owner, pages: pages}
	for _, p := range o.pages {
		if p.Flags&queue.PageShared == 0 {
			dropped += int(p.Count)
		}
	}
	s.e.pager.takeOrphan(o)
	return dropped
}

// takeOrphan takes over pages that are already stored.
func (p *pager) takeOrphan(o *orphan) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.addOrphan(o)
}

// addOrphan has o removed. p.mu is held.
func (p *pager) addOrphan(o *orphan) {
	p.orphans = append(p.orphans, o)
	p.tidying.start()
}

// copyOrphans returns the orphans' pages that may have messages of share groups.
func (p *pager) copyOrphans() (q queueCopy) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, o := range p.orphans {
		for _, x := range o.pages {
			if x.Flags&queue.PageShared != 0 {
				c := queue.CopyPage(x)
				c.Flags &^= queue.PageScreened // other members have their own access rules
				q.pages = append(q.pages, placedPage{PageCopy: c})
			}
		}
	}
	return q
}

// countOrphaned returns the number of messages in those pages.
func (p *pager) countOrphaned() (messages int) {
	for _, x := range p.copyOrphans().pages {
		messages += int(x.Count)
	}
	return messages
}

// orphanedBytes returns the size of the orphans' pages that count toward Engine.durableDisk.
func (p *pager) orphanedBytes() (bytes int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, o := range p.orphans {
		for _, x := range o.pages {
			if !x.Volatile {
				bytes += int64(x.Weight)
			}
		}
	}
	return bytes
}

// tidy does one step of each kind of work that nobody waits for.
func (p *pager) tidy() (unfinished bool) {
	unfinished = p.endOrphans()
	for _, step := range []func(context.Context) error{p.deleteFiles, p.compact} {
		if err := step(p.e.ctx); err != nil {
			p.fail("cannot free the disk space of delivered messages", err)
			unfinished = true
		}
	}
	return unfinished
}

// endOrphans removes the pages of the orphans whose sessions have left the store.
func (p *pager) endOrphans() (unfinished bool) {
	p.mu.Lock()
	all := slices.Clone(p.orphans)
	p.mu.Unlock()
	for _, o := range all {
		if o.s != nil && o.s.persisted.Load() != nil || !p.endOrphan(o) {
			unfinished = true
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.orphans = slices.DeleteFunc(p.orphans, func(o *orphan) bool { return len(o.pages) == 0 })
	return unfinished
}

// endOrphan removes the pages of o in order, and reports whether none is left. Only its caller changes o.pages.
func (p *pager) endOrphan(o *orphan) bool {
	for len(o.pages) > 0 {
		n := slices.IndexFunc(o.pages[:min(len(o.pages), maxPagesPerChange)], func(x *page) bool { return x.Flags&queue.PageShared != 0 })
		switch {
		case n < 0:
			n = min(len(o.pages), maxPagesPerChange)
			fallthrough
		case n > 0:
			p.countDropped(o.s, o.pages[:n])
		case p.handOn(o):
			n = 1
		default:
			return false
		}
		p.mu.Lock()
		p.stagePages(&PageChange{Session: o.owner}, nil, o.pages[:n])
		o.pages = o.pages[n:]
		p.mu.Unlock()
	}
	return true
}

// countDropped counts the messages in pages of the ended session s, which is nil if that was before a restart.
func (p *pager) countDropped(s *Session, pages []*page) {
	b := p.e.borrowBatch()
	defer b.release()
	for _, x := range pages {
		b.droppedUnread(s, int(x.Count), DropSessionEnded)
	}
}

// handOn passes the share groups' messages in the first page of o to other members, and drops the rest. It returns false
// if that has to wait.
func (p *pager) handOn(o *orphan) bool {
	e := p.e
	if e.ctx.Err() != nil || e.hold.Load() != nil || e.storeFails() || p.awaitRound(e.ctx) != nil {
		return false
	}
	p.mu.Lock()
	x := queue.CopyPage(o.pages[0])
	p.mu.Unlock()
	c := p.read(e.ctx, []*queue.PageCopy{&x})[0]
	b := e.borrowBatch()
	defer b.release()
	if errors.Is(c.err, ErrPageLost) {
		p.reportLoss(b, "a share group", x.Count, c.err)
		return true
	} else if c.err != nil {
		p.fail("cannot read queued messages from disk", c.err)
		return false
	}
	r := entryReader{b: b, group: e.router.groupNamed}
	for i := range c.entries {
		sl := r.slot(&c.entries[i])
		sl.Seq = 0
		if sl.Group != nil && sl.QoS > 0 && (sl.QoS == 1 || sl.Flags&queue.Sent == 0) { // [MQTT-4.8.2-5]
			b.redispatch(o.s, sl, DropSessionEnded)
		} else {
			b.dropped(o.s, sl.Msg, DropSessionEnded)
		}
		sl.Msg.Unref()
	}
	b.fireHooks()
	return true
}

// awaitRound slows a producer down while paging out has fallen behind.
func (p *pager) awaitRound(ctx context.Context) error {
	for p.grow(0) {
		if err := pause(ctx); err != nil {
			return err
		}
	}
	return nil
}

// deleteFiles deletes the files without pages, once a crash can no longer bring one back.
func (p *pager) deleteFiles(ctx context.Context) error {
	p.mu.Lock()
	unused, pinned := p.deletableFiles(), p.pins > 0
	p.mu.Unlock()
	if len(unused) == 0 || pinned {
		return nil
	}
	var files []uint64
	for _, src := range unused {
		files = append(files, src.File)
	}
	if err := p.e.Sync(ctx); err != nil {
		return fmt.Errorf("wait for the message store: %w", err)
	}
	if err := p.store.RemovePageFiles(ctx, files); err != nil {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, src := range unused {
		delete(p.files, src.File)
		p.stats.FileBytes -= src.Size
	}
	p.unused = slices.DeleteFunc(p.unused, func(src *pagefile.Source) bool { return p.files[src.File] == nil })
	return nil
}

// deletableFiles returns the files without pages that no backup needs. p.mu is held.
func (p *pager) deletableFiles() []*pagefile.Source {
	return slices.DeleteFunc(slices.Clone(p.unused), func(src *pagefile.Source) bool { return src.Backups > 0 })
}

// excessGarbage returns the unused bytes in page files beyond those that are not worth a compaction. Less is tolerated as
// the store fills up, so that garbage never makes it full. p.mu is held.
func (p *pager) excessGarbage() int64 {
	live := p.live.Load() - p.elsewhere.Load()
	tolerated := live/2 + 2*p.fileSize()
	if capacity, _ := p.store.PageSpace(); capacity > 0 {
		tolerated = min(tolerated, max((capacity-p.e.usedDisk())/4, capacity/32))
	}
	return p.stats.FileBytes - p.backupGarbage.Load() - live - tolerated
}

// compact writes the pages of the emptiest files into a new one, if there is too much garbage.
func (p *pager) compact(ctx context.Context) error {
	chosen := map[*pagefile.Source]bool{}
	p.mu.Lock()
	if p.pins == 0 && p.e.guest == nil && len(p.deletableFiles()) == 0 && p.excessGarbage() > 0 {
		lent := p.lentFiles()
		files := slices.SortedFunc(maps.Values(p.files), func(a, b *pagefile.Source) int { return cmp.Compare(a.Live*b.Size, b.Live*a.Size) })
		for room := p.fileSize(); len(files) > 0 && room > 0 && files[0].Live < files[0].Size-files[0].Size/16; files = files[1:] {
			if src := files[0]; !lent[src] && src.Backups == 0 {
				chosen[src], room = true, room-src.Live
			}
		}
	}
	p.mu.Unlock()
	if len(chosen) == 0 {
		return nil
	}
	w := p.newWriter()
	defer w.recycle()
	return w.rewrite(ctx, func(x *page) bool { return chosen[x.Source] })
}

// maxRewrittenFiles bounds the pages that one rewrite selects.
const maxRewrittenFiles = 8

// rewrite writes queued pages for which wanted returns true into one new file, beginning at the ends of their queues. It takes
// all or none of those in an old file, so that the messages that they share stay shared.
func (w *pageWriter) rewrite(ctx context.Context, wanted func(*page) bool) error {
	w.size = 2 * maxPageSize // a page is not split, even if it was written with a larger budget
	var files []queue.FileKey
	for _, s := range w.tracked() {
		files = s.selectPages(w, wanted, files)
	}
	slices.SortFunc(w.spans, func(a, b selectedSpan) int {
		return cmp.Or(cmp.Compare(a.fromFile, b.fromFile), cmp.Compare(a.Pages[0].Offset, b.Pages[0].Offset), cmp.Compare(a.Pages[0].Oldest, b.Pages[0].Oldest))
	})
	return w.write(ctx)
}

// selectPages selects the wanted pages of s that are in the given files. It adds to those files while there is room.
func (s *Session) selectPages(w *pageWriter, wanted func(*page) bool, files []queue.FileKey) []queue.FileKey {
	s.mu.Lock()
	defer s.mu.Unlock()
	for l := range s.queue.Lanes {
		for _, p := range slices.Backward(l.Pages()) {
			if !wanted(p) {
				continue
			}
			i := slices.Index(files, p.FileKey())
			if i < 0 && len(files) < maxRewrittenFiles && w.hasRoom(false) {
				i, files = len(files), append(files, p.FileKey())
			}
			if i >= 0 {
				w.room = max(w.room-p.Size(), 0)
				sp := queue.Span{Priority: p.Priority, Before: p, Pages: append(carve(&w.copies, 1)[:0], queue.CopyPage(p))}
				w.spans = append(w.spans, selectedSpan{s: s, Span: sp, fromFile: i})
			}
		}
	}
	return files
}

// restage is Rewrite for the records of pages and loans. It visits the holders in the order in which a page can pass
// through them, so that it misses none.
func (p *pager) restage(before Position) {
	old := func(all []*page) []*page {
		return slices.DeleteFunc(all, func(x *page) bool { return x.StoredAt > before })
	}
	for _, s := range p.tracked() {
		s.restagePages(old)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	stage := func(owner uint64, pages []*page) {
		for some := range slices.Chunk(old(pages), maxPagesPerChange) {
			p.stagePages(&PageChange{Session: owner}, some, nil)
		}
	}
	p.restageLoans(stage)
	for _, o := range p.orphans {
		stage(o.owner, slices.Clone(o.pages))
	}
}

// restagePages stages the records of those queued pages again that selectOld returns.
func (s *Session) restagePages(selectOld func([]*page) []*page) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for some := range slices.Chunk(selectOld(slices.Collect(s.queue.AllPages())), maxPagesPerChange) {
		s.stagePages(&PageChange{}, some, nil)
	}
}

// restoredPages holds the stored pages during a restore.
type restoredPages struct {
	of        map[uint64][]*page // by session number, in the order of their sequence numbers
	borrowers map[uint64]string  // of the loans
}

// restorePages decodes the stored pages. It stages nothing.
func (p *pager) restorePages(b *Batch, stored []StoredPage) (r restoredPages, err error) {
	if len(stored) > 0 && p.store == nil {
		return r, errors.New("the store has pages, but cannot read them")
	}
	r = restoredPages{map[uint64][]*page{}, map[uint64]string{}}
	p.mu.Lock()
	defer p.mu.Unlock()
	for i := range stored {
		x := &stored[i]
		if x.ID == 0 {
			r.borrowers[x.Session] = string(x.Data)
			continue
		}
		c := pagefile.Fields{Rest: x.Data}
		pg, from := b.readPageRecord(&c, x.ID)
		if c.Bad || (x.File == 0) == (from.Lender == "") {
			return r, fmt.Errorf("page %x of session %d: %w", x.ID, x.Session, pagefile.ErrFields)
		}
		pg.Offset, pg.Length, pg.StoredAt = uint32(x.Offset), uint32(x.Length), x.Position
		switch {
		case x.File == 0:
			pg.Source = p.sourceOf(from)
		case p.files[x.File] != nil:
			pg.Source = p.files[x.File]
		default:
			pg.Source = &pagefile.Source{File: x.File, Size: x.FileSize}
			p.files[x.File] = pg.Source
			p.stats.FileBytes += x.FileSize
		}
		p.countPage(pg, 1)
		r.of[x.Session] = append(r.of[x.Session], pg)
	}
	for _, list := range r.of {
		slices.SortFunc(list, func(a, b *page) int { return cmp.Compare(a.First, b.First) })
	}
	return r, nil
}

// takePages returns the pages of the restored session s. Those without sequence numbers have no place in the order, and
// only QoS 0 messages, so they are dropped.
func (r *restoredPages) takePages(b *Batch, s *Session, number uint64) []*page {
	list := r.of[number]
	if len(list) == 0 {
		return nil
	}
	s.track()
	var c PageChange
	if _, lent := r.borrowers[number]; lent { // the move was not committed
		c.Remove = []uint64{0}
	}
	delete(r.of, number)
	delete(r.borrowers, number)
	n := 0
	for ; n < len(list) && list[n].First == 0; n++ {
		b.counts[MessagesDropped] += int64(list[n].Count)
	}
	if n+len(c.Remove) > 0 {
		s.stagePages(&c, nil, list[:n])
	}
	return list[n:]
}

// finishRestore turns the pages without a session into loans and orphans, and starts the background work.
func (p *pager) finishRestore(r restoredPages) {
	if p.store == nil {
		return
	}
	p.restoreLoans(r)
	p.mu.Lock()
	defer p.mu.Unlock()
	for owner, pages := range r.of {
		p.addOrphan(&orphan{owner: owner, pages: pages})
	}
	if len(p.sessions) > 0 {
		p.pagingOut.start()
		p.lending.start()
	}
}
