package engine

import (
	"context"
	"errors"
	"math"
	"slices"
	"time"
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
func (l *streamLimit) removes(offset uint64, at int64, bytes int) bool {
	return offset < l.before || at < l.older || l.bytes > 0 && int64(bytes) > l.bytes
}

// trimStep is the number of messages in memory that are removed per acquisition of the session's lock.
const trimStep = 4096

// trimStream removes the oldest messages of a stream, and returns their number.
func (s *Session) trimStream(ctx context.Context, limit streamLimit) (removed int64, err error) {
	s.mu.Lock()
	limit.before = min(limit.before, s.queue.lastOffset()+1) // a purge must end although messages keep arriving
	s.mu.Unlock()
	var first *pageCopy // the first page, if the limit lies within it
	var content pageContent
	for n := 0; !limit.reached; removed += int64(n) {
		if first != nil {
			content = s.readStreamPage(ctx, first)
			s.e.pager.unpinPages(first)
			if content.err != nil && !errors.Is(content.err, ErrPageLost) {
				return removed, content.err
			}
		}
		if n, first, err = s.trimOnce(&limit, first, content); err != nil {
			return removed, err
		}
	}
	return removed, nil
}

// trimOnce does one step of trimStream. read is nil, or the page whose content is given. If the step needs the content of a page,
// it returns that page, pinned.
func (s *Session) trimOnce(limit *streamLimit, read *pageCopy, content pageContent) (removed int, unread *pageCopy, err error) {
	e, q := s.e, &s.queue
	b := e.borrowBatch()
	defer b.release()
	e.sessions.mu.RLock()
	defer e.sessions.mu.RUnlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.isReadable() {
		return 0, nil, errStreamMoving
	}
	if e.durable.store.Refused() > 0 { // a revoked message would keep the later ones from being paged out
		s.discard(b, func(p *slot) bool { return p.m.outcome.Load() == commitRevoked })
	}
	if q.n == 0 || !limit.removes(q.firstSeq(), q.oldest(), q.bytes) {
		limit.reached = true
		return 0, nil, nil
	}
	pages, tail := q.streamParts()
	if len(pages) == 0 {
		for bytes := q.bytes; removed < min(tail.n, trimStep) && limit.removes(tail.at(removed).seq, tail.at(removed).at, bytes); removed++ {
			bytes -= tail.at(removed).m.queued()
		}
		s.noteRemoved(b, tail.at(removed-1).seq)
		for range removed {
			s.dropFront(b)
		}
		limit.reached = removed < trimStep
		return removed, nil, nil
	}
	if gone := s.pagesBeyond(limit); len(gone) > 0 {
		s.noteRemoved(b, gone[len(gone)-1].last)
		for _, p := range gone {
			removed += int(p.count)
			q.skipEntries(p, p.count, p.bytes)
		}
		s.stagePages(&PageChange{}, nil, gone)
		return removed, nil, nil
	}
	p := pages[0]
	if read == nil || read.of != p || !read.isCurrent() || content.err != nil {
		return 0, e.pager.pinPage(p), nil
	}
	var v bodyView
	entries, size := content.entries, 0
	for ; removed < len(entries); removed++ {
		x := &entries[removed]
		if !limit.removes(x.seq, p.oldest+(x.at-entries[0].at)*int64(time.Millisecond), q.bytes-size) {
			break
		}
		_ = v.read(x.body) // pager.read has checked it
		size += len(v.topic) + len(v.payload) + len(v.properties)
	}
	limit.reached = removed < len(entries)
	if removed == 0 {
		return 0, nil, nil
	}
	s.noteRemoved(b, entries[removed-1].seq)
	q.skipEntries(p, int32(removed), int32(size))
	if p.gone {
		s.stagePages(&PageChange{}, nil, []*page{p})
	} else {
		p.startAt(b, entries[removed:])
		p.index = p.index.narrowed(entries[removed:])
		s.stagePages(&PageChange{}, []*page{p}, nil)
	}
	return removed, nil, nil
}

// pagesBeyond returns the first pages of a stream that the limit removes as a whole. s.mu is held.
func (s *Session) pagesBeyond(limit *streamLimit) []*page {
	pages, _ := s.queue.streamParts()
	n, bytes := 0, s.queue.bytes
	for ; n < min(len(pages), maxPagesPerChange); n++ {
		newest := int64(math.MaxInt64) // only the next page bounds the age of a page's last message
		if n+1 < len(pages) {
			newest = pages[n+1].oldest
		}
		if bytes -= int(pages[n].bytes); !limit.removes(pages[n].last, newest, bytes+1) {
			break
		}
	}
	return slices.Clone(pages[:n])
}

// noteRemoved stages that messages up to offset are being removed. It precedes the removal, so that no crash hides a gap from
// readers. sessions.mu and s.mu are held.
func (s *Session) noteRemoved(b *Batch, offset uint64) {
	if offset > s.stream.Removed {
		s.stream.Removed = offset
		s.putSession(b)
	}
}
