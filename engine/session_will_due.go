package engine

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// A will that is due may have to wait for an ACL source, or for the routes of other nodes. It keeps both of its guarantees meanwhile.
//
// It stays persisted. A persistent session that is offline keeps it in its record, so that a restart or an adoption treats it like
// any other will. If that session ends or gets a connection, or if there is none, the will gets a connection record that is not
// Connected. That record is staged before the end of the previous one, and a restore that finds both keeps only the previous one.
//
// It stays in order. From the end of its connection until it is published or dropped, the later messages and wills of its client ID wait, and the session does not
// move to another node.

// maxWaitingWills limits the waiting wills of one client ID. Further ones are dropped, and counted.
const maxWaitingWills = 64

// waitingWills holds the wills that are due and have to wait.
type waitingWills struct {
	clients atomic.Int32 // the length of of
	mu      sync.Mutex   // a leaf lock
	of      map[string]*willLine
}

// willLine holds the waiting wills of one client ID, oldest first.
type willLine struct {
	wills []*will
	empty chan struct{} // closed when the last one has left
}

// enter adds w to its line, unless it is there already. It returns false if the line is full.
func (t *waitingWills) enter(w *will) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	l := t.of[w.clientID]
	if l == nil {
		if t.of == nil {
			t.of = map[string]*willLine{}
		}
		l = &willLine{empty: make(chan struct{})}
		t.of[w.clientID] = l
		t.clients.Add(1)
	}
	if slices.Contains(l.wills, w) {
		return true
	}
	if len(l.wills) == maxWaitingWills {
		return false
	}
	l.wills = append(l.wills, w)
	return true
}

// isBehind reports whether an earlier will of the same client ID is waiting. If so, and if park is set, leave will return w when
// its turn has come.
func (t *waitingWills) isBehind(w *will, park bool) bool {
	if t.clients.Load() == 0 {
		return false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	l := t.of[w.clientID]
	behind := l != nil && l.wills[0] != w
	w.parked = behind && park
	return behind
}

// leave removes w from its line, if it is in one. It returns the parked will whose turn it is now, or nil.
func (t *waitingWills) leave(w *will) (next *will) {
	if t.clients.Load() == 0 {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	l := t.of[w.clientID]
	if l == nil {
		return nil
	}
	if l.wills = slices.DeleteFunc(l.wills, func(x *will) bool { return x == w }); len(l.wills) == 0 {
		close(l.empty)
		delete(t.of, w.clientID)
		t.clients.Add(-1)
	} else if l.wills[0].parked {
		next, l.wills[0].parked = l.wills[0], false
	}
	return next
}

// pending returns a channel that is closed when no will of the client ID waits any more, or nil if none does.
func (t *waitingWills) pending(clientID string) <-chan struct{} {
	if t.clients.Load() == 0 {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if l := t.of[clientID]; l != nil {
		return l.empty
	}
	return nil
}

// await waits until no will of the client ID waits any more, and returns false if ctx ends first.
func (t *waitingWills) await(ctx context.Context, clientID string) bool {
	empty := t.pending(clientID)
	if empty == nil {
		return true
	}
	select {
	case <-empty:
		return true
	case <-ctx.Done():
		return false
	}
}

// publishWill publishes a due will of a client if the access rules allow that, and otherwise drops it. If it has to wait, it is
// persisted and handled later. In each case, the caller then stages the end of the record that had the will. s is the client's
// session, or nil.
func (e *Engine) publishWill(b *Batch, clientID string, s *Session, w *will) {
	w.clientID, w.session = clientID, s
	if s != nil && w.connection == 0 {
		w.connection = s.status().fence.connection()
	}
	b.continueWill(w)
}

// publishDueWill is publishWill for a will that has just been taken from s, which continues.
func (e *Engine) publishDueWill(b *Batch, s *Session, w *will) {
	receipt := b.beginWillReceipt(s)
	e.publishWill(b, s.clientID, s, w)
	s.update(b, recordEdit.save) // after publishing, so that a crash in between cannot lose the will
	b.endReceipt(receipt)
	e.homes.renewPresence(s)
}

// resumeWill is another attempt for a will that has waited.
func (b *Batch) resumeWill(w *will) {
	if b.e.halted.Load() { // the will belongs to the next engine on this journal
		return
	}
	if s := w.session; s != nil && s.takeWaiting(w) {
		b.e.publishDueWill(b, s, w)
		return
	}
	receipt := b.beginReceipt(willReceipt, w.record, Fence{})
	b.continueWill(w)
	b.endReceipt(receipt)
}

// continueWill takes a due will as far as it can get without waiting.
func (b *Batch) continueWill(w *will) {
	e := b.e
	q, done := b.tryWill(w)
	b.receipt = 0 // it must not mark another message if the will has not been published
	switch {
	case done:
	case q != nil && q.failed && e.closing.Load() && b.keepWill(w): // lookups fail now, so leave the will to the next start
		return
	case q != nil && q.failed:
		b.countUnknown(q, "will dropped")
		b.dropUnknown(&w.m)
	case !e.waitingWills.enter(w):
		b.dropUnknown(&w.m)
	default:
		b.keepWill(w)
		if q != nil {
			q.runDetached(b, &w.acl, func(b *Batch) { b.resumeWill(w) })
		} else if !e.waitingWills.isBehind(w, true) && !e.links.catchUp.holdWill(w) {
			b.resumeWill(w)
		}
		return
	}
	if w.endRecord != nil {
		w.endRecord()
	}
	e.cluster.endWill(w)
	b.leaveLine(w)
}

// leaveLine lets the later wills and messages of its client ID pass w, which may be nil.
func (b *Batch) leaveLine(w *will) {
	if w == nil {
		return
	}
	if next := b.e.waitingWills.leave(w); next != nil {
		b.resumeWill(next)
	}
}

// tryWill publishes w, or finds that it is not allowed. If done is false, w needs the lookup q, or without one has to wait for an
// earlier will or for the routes of other nodes.
func (b *Batch) tryWill(w *will) (q *aclLookup, done bool) {
	e, m := b.e, &w.m
	if len(m.Topic) > packet.MaxString || !topic.ValidName(m.Topic) || e.cluster.isWillPublished(w) {
		return nil, true
	}
	if w.info != nil {
		allow, q := e.permittedWith(w.info, &w.acl, ActionPublish, m.Topic, optionsOf(m.QoS, m.Retain), b.now)
		if q != nil {
			return q, false
		}
		if !allow {
			e.log.Debug("will denied by access rules", "clientid", w.clientID, "topic", m.Topic)
			b.counts[PublishAuthError]++
			return nil, true
		}
	}
	if e.waitingWills.isBehind(w, false) || e.cluster.holdsWill(w) {
		return nil, false
	}
	if w.info != nil && len(e.hooks.Load().publish) > 0 {
		defer e.willsInProgress.add(w.clientID, w)()
	}
	own := *m // a record of the will may be staged meanwhile
	b.setReceived(&own)
	b.willOf = cmp.Or(w.connection, b.wall()/int64(time.Microsecond))
	_, err := b.inject(&own, true)
	if b.willOf = 0; err != nil {
		if q := pendingLookup(&w.acl); q != nil && err == packet.NotAuthorized {
			return q, false
		}
		e.log.Debug("will rejected", "clientid", w.clientID, "topic", m.Topic, "err", err)
	}
	return nil, true
}

// keepWill persists a will that has to wait, and reports whether the store has it.
func (b *Batch) keepWill(w *will) bool {
	if w.record != 0 {
		return true
	}
	kept, f := false, Fence{}
	if w.session != nil {
		kept, f = w.session.keepWaiting(b, w)
	}
	return kept || b.recordWill(w, f)
}

// recordWill gives a waiting will a connection record, and reports whether the store has accepted it. f is the fence of the will's
// connection, or zero.
func (b *Batch) recordWill(w *will, f Fence) bool {
	e, du := b.e, &b.e.durable
	if du.store == nil || w.local || du.isOverrun() {
		return false
	}
	x := &StoredSession{Number: du.sessions.Add(1), ClientID: w.clientID, Fence: f, Will: &StoredWill{Message: w.m, Author: w.info}}
	w.record, w.endRecord = x.Number, func() { e.lostConns.endRecord(x) }
	du.live.Add(sizeSession)
	l := &e.lostConns
	l.mu.Lock()
	defer l.mu.Unlock()
	l.addRecord(x)
	b.stage(du.store.PutSession(x.Number, x))
	return true
}

// isWaitingWill reports whether x is the record of a will whose connection has already been reported as ended.
func (x *StoredSession) isWaitingWill() bool {
	return x.isConnRecord() && !x.Connected && !x.isReceipt()
}

// dropRepeatedWills discards the record of a waiting will whose previous record still has that will. A fence identifies a connection,
// and so its will. Without a registry there are no fences, and a crash can repeat any will.
func (r *restorer) dropRepeatedWills(sessions []*StoredSession) {
	type connection struct {
		clientID string
		fence    Fence
	}
	recorded := map[connection]*StoredSession{}
	for _, x := range sessions {
		if x.isWaitingWill() && x.Fence != (Fence{}) {
			recorded[connection{x.ClientID, x.Fence}] = x
		}
	}
	for _, x := range sessions {
		if repeated := recorded[connection{x.ClientID, x.Fence}]; repeated != nil && x.Will != nil && !x.isWaitingWill() {
			repeated.Will = nil // lostConnections.finish ends the record
			r.e.durable.store.PutSession(repeated.Number, repeated)
		}
	}
}

// publishAfterWill suspends the connection until the wills of its client ID have been published, and then continues with the current
// message, whose topic is name.
func (c *Conn) publishAfterWill(b *Batch, p *packet.Publish, name string) Next {
	e := b.e
	return c.publishAfter(b, p, name, func(ctx context.Context) { e.waitingWills.await(ctx, c.session.clientID) })
}

// publishAfter suspends the current message, whose topic is name, during a blocking call. No hook has seen the message yet.
func (c *Conn) publishAfter(b *Batch, p *packet.Publish, name string, call func(context.Context)) Next {
	e, then := b.e, c.continuePublish(b, p, name, 0)
	c.flushAcks(b)
	return c.offloadAfter(call, func(b *Batch) Next {
		if c.ended.Load() {
			return Stop
		}
		if e.closing.Load() {
			return c.refuseShuttingDown(b)
		}
		next := then(b)
		c.flushAcks(b)
		if next != Hold {
			finishPacket(&c.acl)
		}
		return next
	})
}

// lineUpWill makes the next connection wait for the will of c, which another goroutine may be about to publish. sessions.mu is held.
func (c *Conn) lineUpWill() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.will != nil {
		c.l.e.waitingWills.enter(c.will)
	}
}
