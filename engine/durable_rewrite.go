package engine

import (
	"context"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/message"
	"github.com/lacewing-mqtt/lacewing/engine/internal/retained"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
)

// storeClient implements PageClient for the engine.
type storeClient struct{ e *Engine }

func (c storeClient) Progress()   { c.e.Progress() }
func (c storeClient) Live() int64 { return c.e.durable.live.Load() }

// Scheduler lets the store poll its disk together with the other housekeeping.
func (c storeClient) Scheduler() *periodic.Scheduler { return &c.e.scheduler }

func (c storeClient) LivePages() int64 { return c.e.pager.live.Load() - c.e.pager.elsewhere.Load() }

// Rewrite restages all live state that was staged at or before the given position: sessions with their contents, and
// retained and delayed messages. It works in chunks and holds no lock between them.
func (c storeClient) Rewrite(before Position) bool {
	e := c.e
	du := &e.durable
	select {
	case <-du.restored:
	case <-e.ctx.Done():
		return false
	}
	if e.guest != nil && !e.guest.releaseOmitted() {
		return false
	}
	du.rewritten.Store(uint64(before)) // must come first, so that concurrent deliveries see it
	e.forgetShared()
	for from := ""; e.ctx.Err() == nil; {
		some := e.sessions.chunkFrom(from)
		if len(some) == 0 {
			break
		}
		from = some[len(some)-1].clientID + "\x00"
		for _, s := range some {
			if c := s.conn.Load(); c != nil {
				c.rewriteRecord(before)
			}
			if !e.rewriteSession(s, before) {
				return false
			}
		}
	}
	for _, s := range e.moves.allStubs() {
		if !e.rewriteSession(s, before) {
			return false
		}
	}
	if e.pager.store != nil {
		e.pager.restage(before)
	}
	if !e.rewriteRetained(before, func(*retained.Entry) bool { return true }) {
		return false
	}
	e.retainer.rewriteTombstones(before)
	e.lostConns.rewrite()
	b := e.borrowBatch()
	e.delayed.rewrite(b, before)
	b.release()
	return e.durable.awaitEnding(e.ctx)
}

// awaitEnding waits until the removal of every session that has died so far is staged. Until then their wills and
// shared deliveries may depend on old records.
func (du *durability) awaitEnding(ctx context.Context) bool {
	du.mu.Lock()
	list := slices.Collect(maps.Keys(du.ending))
	du.mu.Unlock()
	return pollUntil(ctx, func() bool {
		du.mu.Lock()
		defer du.mu.Unlock()
		list = slices.DeleteFunc(list, func(number uint64) bool { return !du.ending[number] })
		return len(list) == 0
	})
}

// rewriteSession is Rewrite for one session. It waits for publications in progress, because restaged records are not
// part of any publication and would survive a crash on their own.
func (e *Engine) rewriteSession(s *Session, before Position) bool {
	routes := Position(math.MaxUint64)
	if s.kind == kindLink {
		routes = s.rewriteRoutes(before)
	}
	for {
		d := s.persisted.Load()
		if d == nil {
			return true
		}
		b := e.borrowBatch()
		done := s.rewrite(b, d, before, routes)
		b.release()
		if done {
			return true
		}
		select {
		case <-e.ctx.Done():
			return false
		case <-time.After(time.Millisecond):
		}
	}
}

// rewrite restages s and its contents if any of them were staged at or before the given position. It returns false if
// it must be retried. routes is the result of rewriteRoutes, if s is a link session.
func (s *Session) rewrite(b *Batch, d *persistedState, before, routes Position) (isDone bool) {
	s.subMu.Lock()
	defer s.subMu.Unlock()
	s.update(b, func(recordEdit) { isDone = s.restage(b, d, before, routes) })
	return isDone
}

// restage does the work of rewrite. s.subMu, sessions.mu and s.mu are held.
func (s *Session) restage(b *Batch, d *persistedState, before, routes Position) bool {
	e := b.e
	du := &e.durable
	if s.dead || s.persisted.Load() != d || d.oldest > before {
		return true
	}
	open := false
	s.eachStored(func(p *slot) { open = open || p.Msg != nil && p.Msg.EndedAt.Load() == 0 })
	if open {
		return false
	}
	oldest := min(du.store.Staged(), routes)
	s.putSession(b)
	for _, u := range s.subs.all() {
		du.store.PutSubscription(d.number, u.record())
	}
	for id, at := range s.rel.All() {
		du.store.PutRelease(d.number, id, e.timeline.Wall(at))
	}
	s.eachStored(func(p *slot) {
		if p.Msg != nil {
			if Position(p.Msg.StoredAt.Load()) <= before {
				e.putMessage(b, p.Msg, false)
			}
			oldest = min(oldest, Position(p.Msg.StoredAt.Load()-1))
		}
		du.store.PutDelivery(d.number, recordOf(p, b))
	})
	d.last = b.stage(du.store.Begun(d.number, d.mayHaveBegun()))
	d.oldest = oldest
	return true
}

// rewriteRetained is Rewrite for the retained messages that match.
func (e *Engine) rewriteRetained(before Position, match func(*retained.Entry) bool) bool {
	for found := range e.retainer.table.Chunks {
		b := e.borrowBatch()
		for _, r := range found {
			if match(r) {
				e.retainer.table.Restage(r, before, retainedJournal{b}.restage)
			}
		}
		b.release()
		if e.ctx.Err() != nil {
			return false
		}
	}
	return true
}

// persistDeadlines stages the records from which a restart computes deadlines. Messages that were staged after
// the given position are current.
func (q recordEdit) persistDeadlines(before Position) {
	s, b, e := q.session, q.b, q.b.e
	d := s.persisted.Load()
	if d == nil || s.dead {
		return
	}
	if s.conn.Load() == nil {
		s.putSession(b)
	}
	if c := e.sessions.occupant(s.clientID, s); c == nil || !c.hasHandler() { // otherwise the last message may not be staged yet
		for id, at := range s.rel.All() {
			d.last = e.durable.store.PutRelease(d.number, id, e.timeline.Wall(at))
		}
	}
	s.eachStored(func(p *slot) {
		m := p.Msg
		if m == nil || m.EndedAt.Load() == 0 || m.Outcome.Load() == message.Revoked && s.stream != nil {
			return
		}
		// A stream shows the times of its messages, and limits their age. Those from before the start keep their times.
		recorded := s.stream != nil && Position(m.EndedAt.Load()) > e.durable.started
		if (m.HasExpiry || recorded) && Position(m.StoredAt.Load()) <= before {
			e.putMessage(b, m, false)
		}
		if s.stream != nil {
			d.last = e.durable.store.PutDelivery(d.number, recordOf(p, b))
		}
	})
}

// ageRestored corrects the deadlines that count from before the start; see engine_time.go.
func (q recordEdit) ageRestored() {
	s, e := q.session, q.session.e
	d := s.persisted.Load()
	if d == nil || s.dead {
		return
	}
	if d.offlineSince != 0 {
		s.expireAt = e.recallPeriod(d.offlineSince, s.expiry, s.expireAt)
		if s.will != nil {
			s.willAt = e.recallPeriod(d.offlineSince, s.will.delay, s.willAt)
		}
		e.setTimer(&s.timer, e.time())
	}
	for p := range s.waiting {
		ageSlot(p)
		s.noteDeadline(p.Msg.ExpiresAt())
	}
	for p := range s.queue.AllPages() {
		if p.Restored {
			p.Age(p.Oldest - e.timeline.Recall(p.Oldest+p.RestoredSkew, p.Oldest))
			s.noteDeadline(p.Expires)
		}
	}
}
