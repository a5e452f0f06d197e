package engine

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine/internal/pagefile"
	"github.com/lacewing-mqtt/lacewing/engine/internal/queue"
)

// An outbox of dead letters has only QoS 2 messages, and no consumer. An operator reads and removes them in any order, so this file
// reaches them in their pages, without loading those into the queue.

// DeadLetterPrefix, followed by the name of an outbox, names the outbox with its dead letters. Both have one share of the store,
// in which the oldest dead letters give way first.
const DeadLetterPrefix = "dead/"

func (s *Session) hasDeadLetters() bool {
	return strings.HasPrefix(s.clientID, outboxPrefix+DeadLetterPrefix)
}

// The size at which a batch of [Outbox.Batches] ends. A batch of pages ends at the end of a page.
const batchEntries, batchBytes = 1024, 1 << 20

// Batches yields copies of the dead letters whose sequence numbers are above after, oldest first. It leaves out those that are
// added meanwhile. Nothing is locked while the caller has a batch. It ends after an error.
func (o *Outbox) Batches(ctx context.Context, after uint64) iter.Seq2[[]OutboxEntry, error] {
	return func(yield func([]OutboxEntry, error) bool) {
		var last uint64
		o.s.view(func(v sessionView) { last = v.newest() })
		for from := after; from < last; {
			var entries []OutboxEntry
			var pages []*queue.PageCopy
			o.s.view(func(v sessionView) { entries, pages = o.nextBatch(v, from) })
			if len(entries)+len(pages) == 0 {
				return
			}
			contents, err := o.readPages(ctx, pages)
			o.s.e.pager.unpinPages(pages...)
			if err != nil {
				yield(nil, err)
				return
			}
			entries = slices.DeleteFunc(o.appendEntries(entries, contents), func(x OutboxEntry) bool { return x.Seq <= from || x.Seq > last })
			if len(pages) > 0 {
				from = pages[len(pages)-1].Last
			} else if len(entries) > 0 {
				from = entries[len(entries)-1].Seq
			} else {
				return
			}
			if len(entries) > 0 && !yield(entries, nil) {
				return
			}
		}
	}
}

// nextBatch returns what follows a sequence number: either entries from memory, or pages that the caller has to unpin.
func (o *Outbox) nextBatch(v sessionView, after uint64) (entries []OutboxEntry, pages []*queue.PageCopy) {
	count, size := 0, 0
	for sl, p := range v.walk {
		isOtherKind := p != nil && len(entries) > 0 || p == nil && len(pages) > 0
		switch {
		case p != nil && p.Last <= after, p == nil && sl.Seq <= after:
		case isOtherKind || count >= batchEntries || size >= batchBytes:
			return entries, pages
		case p != nil:
			pages = append(pages, o.s.e.pager.pinPage(p))
			count, size = count+int(p.Count), size+int(p.Bytes)
		default:
			x := o.entry(sl)
			entries = append(entries, OutboxEntry{x.Seq, *x.Clone()})
			count, size = count+1, size+sl.Msg.Size()
		}
	}
	return entries, pages
}

// readPages reads pinned pages. One that is lost is dropped and reported, and has no entries.
func (o *Outbox) readPages(ctx context.Context, pages []*queue.PageCopy) ([]pageContent, error) {
	if err := ctx.Err(); err != nil || len(pages) == 0 {
		return nil, err
	}
	contents := o.s.e.pager.read(ctx, pages)
	for i, c := range contents {
		if errors.Is(c.err, ErrPageLost) {
			o.s.losePage(pages[i].Of, c.err)
			contents[i].entries = nil
		} else if c.err != nil {
			return nil, fmt.Errorf("read dead letters from disk: %w", c.err)
		}
	}
	return contents, nil
}

// appendEntries appends the entries of pages, which share the memory of contents.
func (o *Outbox) appendEntries(entries []OutboxEntry, contents []pageContent) []OutboxEntry {
	r := entryReader{b: o.s.e.borrowBatch(), group: remoteGroup}
	defer r.b.release()
	var m refMessage
	for _, c := range contents {
		for i := range c.entries {
			sl := r.bareSlot(&c.entries[i])
			m.Message, sl.Msg = *r.readMessage(&c.entries[i]), &m
			entries = append(entries, o.entry(&sl))
		}
	}
	return entries
}

// Remove is [Outbox.Delete] for dead letters, also those in pages. It reads all pages with one of the entries at once, so pass it
// those of one batch.
func (o *Outbox) Remove(ctx context.Context, seqs ...uint64) (n int, err error) {
	s := o.s
	has := func(seq uint64) bool {
		_, found := slices.BinarySearch(seqs, seq)
		return found
	}
	for again := len(seqs) > 0; again && err == nil; {
		var pages []*queue.PageCopy
		b := s.e.borrowBatch()
		s.edit(b, func(q sessionEdit) {
			n += q.discard(func(sl *slot) bool { return has(sl.Seq) })
			for p := range q.pages {
				if i, _ := slices.BinarySearch(seqs, p.First); i == len(seqs) {
					break
				} else if seqs[i] <= p.Last {
					pages = append(pages, s.e.pager.pinPage(p))
				}
			}
		})
		b.release()
		var removed int
		removed, again, err = o.removeFromPages(ctx, pages, has)
		s.e.pager.unpinPages(pages...)
		n += removed
	}
	return n, err
}

// removeFromPages replaces pages by ones without the unwanted entries. changed means that the pager has replaced one of them first.
func (o *Outbox) removeFromPages(ctx context.Context, pages []*queue.PageCopy, unwanted func(seq uint64) bool) (n int, changed bool, err error) {
	contents, err := o.readPages(ctx, pages)
	if len(contents) == 0 {
		return 0, false, err
	}
	s, w := o.s, o.s.e.pager.newWriter()
	defer w.recycle()
	w.size, w.skew = 2*maxPageSize, contents[0].skew // as in a rewrite
	var whole []*queue.PageCopy
	var removed []int // for each span
	for i, p := range pages {
		all := contents[i].entries
		switch rest := slices.DeleteFunc(all, func(x pagefile.Entry) bool { return unwanted(x.Seq) }); len(rest) {
		case len(all):
		case 0:
			whole = append(whole, p)
		default:
			sp := selectedSpan{s: s, Priority: p.Priority, Before: p.Of, Pages: []queue.PageCopy{*p}}
			w.encode(&sp, []pageContent{{entries: rest}})
			w.spans, removed = append(w.spans, sp), append(removed, len(all)-len(rest))
		}
	}
	b := s.e.borrowBatch()
	s.edit(b, func(q sessionEdit) { n, changed = q.discardCopiedPages(whole) })
	b.release()
	file, err := w.writeFile(ctx)
	if file == nil {
		return n, changed, err
	}
	defer w.releaseFile(file)
	var scratch arena[uint64]
	for i := range w.spans {
		if s.replaceSpan(&w.spans[i], file, &scratch) {
			n += removed[i]
		} else {
			changed = true
		}
	}
	return n, changed, nil
}

// AwaitPaging waits until the store has committed all earlier changes, and the queues are within their memory again. Call it
// between the batches of a long series of [Outbox.Transfer].
func (o *Outbox) AwaitPaging(ctx context.Context) error {
	if err := o.Sync(ctx); err != nil {
		return err
	}
	return o.s.e.pager.awaitRound(ctx)
}
