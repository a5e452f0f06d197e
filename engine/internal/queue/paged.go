package queue

import (
	"iter"
	"math/bits"
	"slices"
)

// A lane with pages is its own ring, called the head, followed by each page and the deliveries in that page's next:
//
//	head | page | page, next | page | page, next
//
// Deliveries leave from the head and enter the last page's next, called the tail. Other nexts are rare. All functions
// in this file need the session's mu.

// pageList holds the pages of a lane, in order. It is never empty.
type pageList struct {
	list []*Page
	tail *Lane // the next of the last page, or nil if it has to be looked up; it saves a broadcast two cache misses for each queue
}

// PageCounts are the parts of a queue's counters that are in pages.
type PageCounts struct {
	Pages, Shared int32 // all pages, and those with PageShared
	Messages      int
	Bytes         int64
}

func (l *Lane) Pages() []*Page {
	if l.paged == nil {
		return nil
	}
	return l.paged.list
}

// after returns the deliveries that follow p, or the head if p is nil.
func (l *Lane) after(p *Page) *Lane {
	if p == nil {
		return l
	}
	if p.next == nil {
		p.next = &Lane{priority: l.priority, slots: Ring{buf: make([]Slot, 2)}} // with many queues, each tail gets only a message or two
	}
	return p.next
}

// Following returns the number of deliveries between p and the next page.
func (p *Page) Following() int {
	if p.next == nil {
		return 0
	}
	return p.next.Len()
}

// tail returns the part of l that new deliveries enter.
func (l *Lane) tail() *Lane {
	if l.paged == nil {
		return l
	}
	if l.paged.tail == nil {
		l.paged.tail = l.after(l.paged.list[len(l.paged.list)-1])
	}
	return l.paged.tail
}

// IndexOf returns the index of a page of l. Most changes are at one of the ends.
func (l *Lane) IndexOf(p *Page) int {
	list := l.Pages()
	for i, j := 0, len(list)-1; i <= j; i, j = i+1, j-1 {
		if list[i] == p {
			return i
		}
		if list[j] == p {
			return j
		}
	}
	panic("engine: the page is not in its lane")
}

// absorb moves the deliveries of other, which may be nil, to the end of l.
func (l *Lane) absorb(other *Lane) {
	if other == nil {
		return
	}
	for i := range other.slots.n {
		if p := other.slots.At(i); p.Msg != nil {
			l.slots.push(p)
		}
	}
	l.qos0 += other.qos0
}

// Parts yields the parts of q that are in memory, in order, each with the page that precedes it in its lane.
func (q *Queue) Parts(yield func(part *Lane, before *Page) bool) {
	for l := range q.Lanes {
		list := l.Pages()
		if last := len(list) - 1; last > 0 && l.Len()+list[last].Following() == q.InMemory() {
			list = list[last:] // as usual, nothing lies between the pages, which can be many
		}
		if !yield(l, nil) {
			return
		}
		for _, p := range list {
			if p.next != nil && !yield(p.next, p) {
				return
			}
		}
	}
}

// Walk yields every element of q in order, which is either a delivery or a page.
func (q *Queue) Walk(yield func(*Slot, *Page) bool) {
	slots := func(l *Lane) bool {
		for i := 0; l != nil && i < l.slots.n; i++ {
			if p := l.slots.At(i); p.Msg != nil && !yield(p, nil) {
				return false
			}
		}
		return true
	}
	for l := range q.Lanes {
		if !slots(l) {
			return
		}
		for _, p := range l.Pages() {
			if !yield(nil, p) || !slots(p.next) {
				return
			}
		}
	}
}

// AllPages yields the pages of q in order.
func (q *Queue) AllPages() iter.Seq[*Page] {
	return func(yield func(*Page) bool) {
		for l := range q.Lanes {
			for _, p := range l.Pages() {
				if !yield(p) {
					return
				}
			}
		}
	}
}

// StreamParts returns the pages of a stream's queue, and the deliveries that follow them.
func (q *Queue) StreamParts() ([]*Page, *Ring) { return q.first.Pages(), &q.first.tail().slots }

// HasPages reports whether the lane of a priority has pages.
func (q *Queue) HasPages(priority int) bool {
	for l := range q.Lanes {
		if int(l.priority) == priority {
			return l.paged != nil
		}
	}
	return false
}

// InMemory returns the number of deliveries that are not in pages.
func (q *Queue) InMemory() int { return q.n - q.paged.Messages }

// countPage updates the counters when p enters (sign 1) or leaves (sign -1) the queue.
func (q *Queue) countPage(p *Page, sign int) {
	q.n += sign * int(p.Count)
	q.bytes += int64(sign) * int64(p.Bytes)
	q.paged.Messages += sign * int(p.Count)
	q.paged.Bytes += int64(sign) * int64(p.Bytes)
	q.paged.Pages += int32(sign)
	if p.Flags&PageShared != 0 {
		q.paged.Shared += int32(sign)
	}
	p.Gone = sign < 0
}

// PushPage adds p to the end of its lane.
func (q *Queue) PushPage(p *Page) {
	l := q.Lane(int(p.Priority))
	if l.paged == nil {
		l.paged = &pageList{}
	}
	l.paged.list = append(l.paged.list, p)
	l.paged.tail = nil
	q.countPage(p, 1)
}

// SkipEntries removes the first n entries of the first page of a lane, which have the given size. It removes the page
// with its last entry.
func (q *Queue) SkipEntries(p *Page, n, bytes int32) {
	q.countPage(p, -1)
	p.Skip, p.Count, p.Bytes = p.Skip+n, p.Count-n, max(p.Bytes-bytes, 0)
	if p.Count > 0 {
		q.countPage(p, 1)
		return
	}
	l := q.Lane(int(p.Priority))
	l.absorb(p.next)
	list := l.paged.list
	p.next, list[0], l.paged.list = nil, nil, list[1:]
	if len(list) == 1 {
		l.paged = nil
	}
	if q.n == 0 {
		q.more = nil
	}
}

// ReserveLoaded makes room for n deliveries from the first page of a lane, if that lane's head is empty.
func (q *Queue) ReserveLoaded(from *Page, n int) {
	if l := q.Lane(int(from.Priority)); l.slots.n == 0 && n > len(l.slots.buf) {
		l.slots = Ring{buf: make([]Slot, 1<<bits.Len(uint(n-1)))}
	}
}

// PushLoaded adds a delivery from the first page of a lane to that lane's head.
func (q *Queue) PushLoaded(from *Page, s *Slot) {
	l := q.Lane(int(from.Priority))
	l.slots.push(s)
	q.count(l, s, 1)
}

// ClearLoaded clears Loaded in the heads of all lanes.
func (q *Queue) ClearLoaded() {
	for l := range q.Lanes {
		for i := range l.slots.n {
			l.slots.At(i).Flags &^= Loaded
		}
	}
}

// RemovePages removes and returns the pages for which gone returns true.
func (q *Queue) RemovePages(gone func(*Page) bool) (removed []*Page) {
	for l := range q.Lanes {
		if l.paged == nil {
			continue
		}
		l.paged.tail = nil
		var kept *Page
		l.paged.list = slices.DeleteFunc(l.paged.list, func(p *Page) bool {
			if !gone(p) {
				kept = p
				return false
			}
			if p.next != nil {
				l.after(kept).absorb(p.next)
			}
			q.countPage(p, -1)
			p.next, removed = nil, append(removed, p)
			return true
		})
		if kept == nil {
			l.paged = nil
		}
	}
	if q.n == 0 {
		q.more = nil
	}
	return removed
}

// A Span is a part of a lane that new pages are to replace: some adjacent pages, then a run of deliveries. One of the two
// may be empty.
type Span struct {
	Priority int32
	Pages    []PageCopy
	Before   *Page  // the page that the run follows, or nil if the run is in the head
	Run      []Slot // with references of their own
	// KeepSlots is the largest buffer that the queue keeps for its next deliveries once the run has left it.
	KeepSlots int
}

// PageCopy is a page with its state at some moment, which can be read without a lock.
type PageCopy struct {
	Page
	Of *Page
}

func CopyPage(p *Page) PageCopy { return PageCopy{*p, p} }

// IsCurrent reports whether the page is still queued and has the same entries.
func (c *PageCopy) IsCurrent() bool {
	return !c.Of.Gone && c.Of.Skip == c.Skip && c.Of.Flags == c.Flags && c.Of.RestoredSkew == c.RestoredSkew
}

// Replace puts fresh in the place of sp, and reports whether sp was still queued as it had been selected. The caller
// takes over the queue's references to the messages of the run.
func (q *Queue) Replace(sp *Span, fresh []*Page) bool {
	if q.n == 0 || slices.ContainsFunc(sp.Pages, func(c PageCopy) bool { return !c.IsCurrent() }) {
		return false
	}
	l, before := q.Lane(int(sp.Priority)), sp.Before
	if before != nil && before.Gone { // if it has been loaded, the run is in the head now
		before = nil
	}
	at := 0
	if before != nil {
		at = l.IndexOf(before) + 1
	}
	from := at - len(sp.Pages)
	for i := range sp.Pages {
		p := sp.Pages[i].Of
		if from < 0 || l.paged.list[from+i] != p || p != before && p.next != nil && p.next.slots.n > 0 {
			return false
		}
	}
	var rest *Lane
	if len(sp.Run) == 0 {
		rest = before.next
	} else if part := l.after(before); part.hasRun(sp.Run, len(sp.Pages) > 0) {
		keep := sp.KeepSlots
		if at < len(l.Pages()) { // no delivery will follow the fresh pages
			keep = 0
		}
		rest = q.cutRun(part, sp.Run, keep)
	} else {
		return false
	}
	for i := range sp.Pages {
		q.countPage(sp.Pages[i].Of, -1)
		sp.Pages[i].Of.next = nil
	}
	for _, p := range fresh {
		q.countPage(p, 1)
	}
	fresh[len(fresh)-1].next = rest
	if l.paged == nil {
		l.paged = &pageList{}
	}
	if len(sp.Pages) == 0 && before != nil && before.next.slots.n == 0 {
		before.next = nil
	}
	l.paged.list = slices.Replace(l.paged.list, from, at, fresh...)
	l.paged.tail = nil
	return true
}

// findRun returns the index in l of the deliveries in run, or -1. l has no holes.
func (l *Lane) findRun(run []Slot) int {
search:
	for i := 0; i+len(run) <= l.slots.n; i++ {
		for j := range run {
			if p, x := l.slots.At(i+j), &run[j]; p.Msg != x.Msg || p.Seq != x.Seq || (p.Flags^x.Flags)&^(Loaded|Kept) != 0 {
				continue search
			}
		}
		return i
	}
	return -1
}

// hasRun reports whether l has the deliveries in run, and with atStart, whether they are its first ones.
func (l *Lane) hasRun(run []Slot, atStart bool) bool {
	if l.search != nil {
		l.compact(func(*Slot) bool { return false })
	}
	i := l.findRun(run)
	return i == 0 || i > 0 && !atStart
}

// cutRun removes run from l, and returns the deliveries that followed it, or nil. If l begins with the run and has a buffer of at
// most keep slots, the result takes that buffer over, even if it is empty.
func (q *Queue) cutRun(l *Lane, run []Slot, keep int) (rest *Lane) {
	i, old := l.findRun(run), l.slots
	for j := range run {
		q.count(l, old.At(i+j), -1)
	}
	if i == 0 && len(old.buf) <= keep {
		for range run {
			old.pop()
		}
		rest = &Lane{priority: l.priority, slots: old, qos0: l.qos0}
		l.slots = Ring{}
		l.qos0 = 0
		return rest
	}
	for j := i + len(run); j < old.n; j++ {
		if rest == nil {
			rest = &Lane{priority: l.priority}
		}
		if rest.slots.push(old.At(j)).QoS == 0 {
			rest.qos0, l.qos0 = rest.qos0+1, l.qos0-1
		}
	}
	l.slots = Ring{} // a new ring, because the old one may be large
	for j := range i {
		l.slots.push(old.At(j))
	}
	return rest
}

// TrimTails releases the buffers of the empty tails. With shrink, the other tails get the smallest buffer that holds them.
func (q *Queue) TrimTails(shrink bool) {
	for l := range q.Lanes {
		list := l.Pages()
		if len(list) == 0 {
			continue
		}
		if last := list[len(list)-1]; last.Following() == 0 {
			last.next, l.paged.tail = nil, nil
		} else if r := &last.next.slots; shrink && 2*r.n <= len(r.buf) {
			r.resize(1 << bits.Len(uint(r.n-1)))
		}
	}
}

// LastOffset returns the highest offset in a stream's queue, or 0.
func (q *Queue) LastOffset() uint64 {
	switch pages, tail := q.StreamParts(); {
	case tail.n > 0:
		return tail.At(tail.n - 1).Seq
	case len(pages) > 0:
		return pages[len(pages)-1].Last
	}
	return 0
}
