package engine

import (
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/message"
	"github.com/lacewing-mqtt/lacewing/engine/internal/pagefile"
	"github.com/lacewing-mqtt/lacewing/engine/internal/queue"
)

// This file removes the oldest messages of a stream.

// streamLimit says which of the oldest messages to remove.
type streamLimit struct {
	before uint64 // those with a lower offset
	older  int64  // those that were queued before this instant
	bytes  int64  // if it is not 0, as many as it takes to get down to this size

	reached bool // a step has stopped at the limit; another one would only chase new messages
}

// removes reports whether the limit removes the oldest message of a stream with the given size.
func (l *streamLimit) removes(offset uint64, at int64, bytes int64) bool {
	return offset < l.before || at < l.older || l.bytes > 0 && bytes > l.bytes
}

// trimStep is the number of messages in memory that are removed per acquisition of the session's lock.
const trimStep = 4096

// trimStream removes the oldest messages of a stream, and returns their number.
func (s *Session) trimStream(ctx context.Context, limit streamLimit) (removed int64, err error) {
	s.view(func(v sessionView) {
		_, last := v.offsets()
		limit.before = min(limit.before, last+1) // a purge must end although messages keep arriving
	})
	var first *queue.PageCopy // the first page, if the limit lies within it
	var content pageContent
	for n := 0; !limit.reached; removed += int64(n) {
		if first != nil {
			content = new(pageReader).readStreamPage(ctx, s, first)
			s.e.pager.unpinPages(first)
			if content.err != nil && !errors.Is(content.err, ErrPageLost) {
				return removed, content.err
			}
		}
		b := s.e.borrowBatch()
		s.update(b, func(r recordEdit) { n, first, err = s.trimOnce(r, &limit, first, content) })
		b.release()
		if err != nil {
			return removed, err
		}
	}
	return removed, nil
}

// trimOnce does one step of trimStream. read is nil, or the page whose content is given. If the step needs the content of a page,
// it returns that page, pinned.
func (s *Session) trimOnce(r recordEdit, limit *streamLimit, read *queue.PageCopy, content pageContent) (removed int, unread *queue.PageCopy, err error) {
	e := s.e
	if !s.isReadable(r.sessionView) {
		return 0, nil, errStreamMoving
	}
	if e.durable.store.Refused() > 0 { // a revoked message would keep the later ones from being paged out
		r.discard(func(p *slot) bool { return p.Msg.Outcome.Load() == message.Revoked })
	}
	n, total := r.queueSize()
	if first, _ := r.offsets(); n == 0 || !limit.removes(first, r.oldest(), total) {
		limit.reached = true
		return 0, nil, nil
	}
	pages, tail := r.streamParts()
	if len(pages) == 0 {
		for bytes := total; removed < min(tail.Len(), trimStep) && limit.removes(tail.At(removed).Seq, tail.At(removed).At, bytes); removed++ {
			bytes -= int64(tail.At(removed).Msg.Size())
		}
		s.stream.noteRemoved(r, tail.At(removed-1).Seq)
		r.removeFirst(removed, func(*slot) bool { return true })
		limit.reached = removed < trimStep
		return removed, nil, nil
	}
	if gone := limit.pagesBeyond(pages, total); len(gone) > 0 {
		s.stream.noteRemoved(r, gone[len(gone)-1].Last)
		return r.dropFirstPages(gone), nil, nil
	}
	p := pages[0]
	if read == nil || read.Of != p || !read.IsCurrent() || content.err != nil {
		return 0, e.pager.pinPage(p), nil
	}
	var v pagefile.Body
	entries, size := content.entries, 0
	for ; removed < len(entries); removed++ {
		x := &entries[removed]
		if !limit.removes(x.Seq, p.Oldest+(x.At-entries[0].At)*int64(time.Millisecond), total-int64(size)) {
			break
		}
		_ = v.Read(x.Body) // pager.read has checked it
		size += len(v.Topic) + len(v.Payload) + len(v.Properties)
	}
	limit.reached = removed < len(entries)
	if removed == 0 {
		return 0, nil, nil
	}
	s.stream.noteRemoved(r, entries[removed-1].Seq)
	r.dropEntries(p, int32(removed), int32(size), entries[removed:])
	return removed, nil, nil
}

// pagesBeyond returns the first pages of a stream of the given size that the limit removes as a whole.
func (l *streamLimit) pagesBeyond(pages []*page, bytes int64) []*page {
	n := 0
	for ; n < min(len(pages), maxPagesPerChange); n++ {
		newest := int64(math.MaxInt64) // only the next page bounds the age of a page's last message
		if n+1 < len(pages) {
			newest = pages[n+1].Oldest
		}
		if bytes -= int64(pages[n].Bytes); !l.removes(pages[n].Last, newest, bytes+1) {
			break
		}
	}
	return slices.Clone(pages[:n])
}

// noteRemoved stages that messages up to offset are being removed. It precedes the removal, so that no crash hides a gap from
// readers.
func (st *stream) noteRemoved(r recordEdit, offset uint64) {
	if offset > st.Removed {
		st.Removed = offset
		r.save()
	}
}
