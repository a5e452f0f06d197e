package engine

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/backend"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// willState says what a will waits for. This file has all transitions:
//
//	armed, held                -> delayed    will.startDelay
//	delayed                    -> held       will.hold
//	armed                      -> recovered  waitingWills.enterRecovered
//	recovered                  -> due        waitingWills.release
//	armed, delayed             -> due        waitingWills.enter
//	due                        -> parked     waitingWills.park
//	parked                     -> due        Batch.endWill of the will before it
//	armed, recovered, due      -> ended      Batch.endWill
//
// A will that is recovered, due or parked is in the line of its client ID, which alone orders that client's wills. Any other will has a
// single owner, which cancels it by forgetting it.
type willState uint32

const (
	willArmed     willState = iota // it is new, or waits for the end of its connection
	willDelayed                    // it waits for the timer of its offline session
	willHeld                       // it was restored with its session, and another node may have published it
	willRecovered                  // it was restored without a session, and waits for the report of its lost connection
	willDue                        // it is being published, or waits for an access decision or for other nodes
	willParked                     // it is due, and waits only for an earlier will
	willEnded                      // it was published or dropped
)

func (w *will) state() willState { return willState(w.current.Load()) }

func (w *will) setState(next willState) { w.current.Store(uint32(next)) }

// isDue reports whether w, which may be nil, is due or parked.
func (w *will) isDue() bool {
	if w == nil {
		return false
	}
	state := w.state()
	return state == willDue || state == willParked
}

// startDelay leaves w to the timer of its offline session.
func (w *will) startDelay() { w.setState(willDelayed) }

// hold takes w from the timer of a session that is being restored.
func (w *will) hold() { w.setState(willHeld) }

// endWill lets the later wills and messages of its client ID pass w, which may be nil.
func (b *Batch) endWill(w *will) {
	if w == nil {
		return
	}
	if next := b.e.waitingWills.leave(w); next != nil {
		b.resumeWill(next)
	}
}

// maxWaitingWills limits the line of one client ID. Further wills that have to wait are dropped, and counted.
const maxWaitingWills = 64

// waitingWills holds the line of each client ID. Only the first due will of a line may be published, and no line is empty. mu is a
// leaf lock that guards the lines.
type waitingWills struct {
	clients atomic.Int32 // the lines that have a due will
	mu      sync.Mutex
	of      map[string]*willLine
}

// willLine holds the wills of one client ID, oldest first. A recovered will has its place, but holds nothing up: its release needs a claim,
// which may in turn wait for the due wills.
type willLine struct {
	wills []*will
	empty chan struct{} // closed when no will is due any more; nil while none is
}

// firstDue returns the will whose turn it is, or nil. l may be nil.
func (l *willLine) firstDue() *will {
	if l == nil || l.empty == nil {
		return nil
	}
	if i := slices.IndexFunc(l.wills, (*will).isDue); i >= 0 {
		return l.wills[i]
	}
	return nil
}

// lineOf returns the line of a client ID, and creates it if necessary. t.mu is held.
func (t *waitingWills) lineOf(clientID string) *willLine {
	l := t.of[clientID]
	if l == nil {
		if t.of == nil {
			t.of = map[string]*willLine{}
		}
		l = new(willLine)
		t.of[clientID] = l
	}
	return l
}

// makeDue makes a will in the line l due. t.mu is held.
func (t *waitingWills) makeDue(l *willLine, w *will) {
	w.setState(willDue)
	if l.empty == nil {
		l.empty = make(chan struct{})
		t.clients.Add(1)
	}
}

// enter makes w due, and adds it to its line unless it is there already. It returns false if the line is full.
func (t *waitingWills) enter(w *will) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	l := t.lineOf(w.clientID)
	if !slices.Contains(l.wills, w) {
		if len(l.wills) >= maxWaitingWills {
			return false
		}
		l.wills = append(l.wills, w)
	}
	t.makeDue(l, w)
	return true
}

// enterRecovered adds the will of a lost connection to its line.
func (t *waitingWills) enterRecovered(w *will) {
	t.mu.Lock()
	defer t.mu.Unlock()
	w.setState(willRecovered)
	l := t.lineOf(w.clientID)
	l.wills = append(l.wills, w)
}

// release makes the recovered wills of a client ID due, up to the one of the lost connection last, or all if that has no record. It
// returns them in order, and the caller finishes their connections.
func (t *waitingWills) release(last *lostConnection) (released []*will) {
	t.mu.Lock()
	defer t.mu.Unlock()
	l := t.of[last.client.ClientID]
	if l == nil {
		return nil
	}
	for _, w := range l.wills {
		if w.state() == willRecovered && (last.record == nil || w.record.Number <= last.record.Number) {
			t.makeDue(l, w)
			released = append(released, w)
		}
	}
	return released
}

// recoveredBefore returns the lost connection of a will that precedes w in its line, or nil.
func (t *waitingWills) recoveredBefore(w *will) *lostConnection {
	t.mu.Lock()
	defer t.mu.Unlock()
	if l := t.of[w.clientID]; l != nil {
		for _, earlier := range slices.Backward(l.wills[:max(slices.Index(l.wills, w), 0)]) {
			if earlier.lost != nil {
				return earlier.lost
			}
		}
	}
	return nil
}

// isBehind reports whether an earlier will of the same client ID is due.
func (t *waitingWills) isBehind(w *will) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	first := t.of[w.clientID].firstDue()
	return first != nil && first != w
}

// park is isBehind for a will in its line. If it returns true, w is resumed when its turn has come.
func (t *waitingWills) park(w *will) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.of[w.clientID].firstDue() == w {
		return false
	}
	w.setState(willParked)
	return true
}

// leave ends w, and removes it from its line if it is in one. It returns the parked will whose turn it is now, or nil.
func (t *waitingWills) leave(w *will) (next *will) {
	t.mu.Lock()
	defer t.mu.Unlock()
	w.setState(willEnded)
	l := t.of[w.clientID]
	if l == nil {
		return nil
	}
	l.wills = slices.DeleteFunc(l.wills, func(x *will) bool { return x == w })
	if len(l.wills) == 0 {
		delete(t.of, w.clientID)
	}
	switch first := l.firstDue(); {
	case first == nil && l.empty != nil:
		close(l.empty)
		l.empty = nil
		t.clients.Add(-1)
	case first != nil && first.state() == willParked:
		first.setState(willDue)
		return first
	}
	return nil
}

// pending returns a channel that is closed when no will of the client ID is due any more, or nil if none is.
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

// await waits until no will of the client ID is due any more, or until ctx ends.
func (t *waitingWills) await(ctx context.Context, clientID string) {
	if empty := t.pending(clientID); empty != nil {
		select {
		case <-empty:
		case <-ctx.Done():
		}
	}
}

// A will that is due may have to wait for an ACL source, or for the routes of other nodes. It keeps both of its guarantees meanwhile.
//
// It stays persisted. A persistent session that is offline keeps it in its record, so that a restart or an adoption treats it like
// any other will. If that session ends or gets a connection, or if there is none, the will gets a connection record that is not
// Connected. That record is staged before the end of the previous one, and a restore that finds both keeps only the previous one.
//
// It stays in order. From the end of its connection until it is published or dropped, the later messages and wills of its client ID wait, and the session does not
// move to another node.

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
	receipt := b.beginWillReceipt(s, w)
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
	var number uint64
	if w.record != nil {
		number = w.record.Number
	}
	receipt := b.beginReceipt(willReceipt, number, Fence{})
	b.continueWill(w)
	b.endReceipt(receipt)
}

// continueWill takes a due will as far as it can get without waiting.
func (b *Batch) continueWill(w *will) {
	e := b.e
	inLine := e.waitingWills.enter(w)
	isPostponed := inLine && b.mustPostponeWill(w)
	q, done := b.tryWill(w, isPostponed)
	b.receipt = 0 // it must not mark another message if the will has not been published
	switch {
	case done:
	case q != nil && q.HasFailed:
		if inLine && e.closing.Load() { // all lookups fail during a shutdown, so leave the will to the next start
			if isStored := b.keepWill(w); isStored {
				return
			}
		}
		b.countUnknown(q, "will dropped")
		b.dropUnknown(&w.m)
	case !inLine:
		b.dropUnknown(&w.m)
	default:
		b.keepWill(w)
		if q != nil {
			b.runDetached(q, &w.acl, func(b *Batch) { b.resumeWill(w) })
		} else if !e.waitingWills.park(w) && !e.links.catchUp.holdWill(w) {
			if !isPostponed || !b.postpone(inLane, func(b *Batch) { b.resumeWill(w) }) {
				b.resumeWill(w)
			}
		}
		return
	}
	e.cluster.endWill(w)
	if w.lost != nil {
		e.lostConns.remove(w.lost)
	} else if w.record != nil {
		e.lostConns.endRecord(w.record)
	}
	b.endWill(w)
}

// mustPostponeWill reports whether w has too many receivers to be published in the current round.
func (b *Batch) mustPostponeWill(w *will) bool {
	return !b.e.closing.Load() && b.placeLocally(b.lookupString(w.m.Topic)) != publishNow
}

// tryWill publishes w, or finds that it is not allowed. If done is false, w needs the lookup q, or without one has to wait for an
// earlier will, for the routes of other nodes, or because it is postponed.
func (b *Batch) tryWill(w *will, isPostponed bool) (q *backend.Lookup, done bool) {
	e, m := b.e, &w.m
	if len(m.Topic) > packet.MaxString || !topic.ValidName(m.Topic) || e.cluster.isWillPublished(w) {
		return nil, true
	}
	if !e.allowsWill(w) {
		b.denyWill(w, "the client is banned, or its user was deleted")
		return nil, true
	}
	if w.info != nil {
		info := w.info
		if w.restored && info.Attributes == nil {
			info = new(*info)
			info.Attributes = e.AttributesByName(info)
		}
		if e.isDemoted(w) {
			info = new(*info)
			info.Superuser = false
		}
		allow, q := e.permitted(info, w.loginRules(), &w.acl, w.request(), b.now)
		if q != nil {
			return q, false
		}
		if !allow {
			b.denyWill(w, "the access rules deny its topic")
			return nil, true
		}
	}
	if isPostponed || e.waitingWills.isBehind(w) || e.cluster.holdsWill(w) {
		return nil, false
	}
	if w.tooLate != nil && w.tooLate.Load() { // it is set before the hold ends
		e.dropLateWill(w.clientID)
		return nil, true
	}
	if w.info != nil && len(e.hooks.Load().publish) > 0 {
		defer e.willsInProgress.add(w.clientID, w)()
	}
	own := *m // a record of the will may be staged meanwhile
	b.setReceived(&own)
	dateWill(&own)
	b.willOf = cmp.Or(w.connection, b.wall()/int64(time.Microsecond))
	_, err := b.inject(&own, true)
	if b.willOf = 0; err != nil {
		if q := w.acl.TakePending(); q != nil && err == packet.NotAuthorized {
			return q, false
		}
		e.log.Debug("will rejected", "clientid", w.clientID, "topic", m.Topic, "err", err)
	}
	return nil, true
}

// denyWill counts a will that is not published, and reports it like a refused PUBLISH. Its device would otherwise seem online forever,
// without a trace.
func (b *Batch) denyWill(w *will, why string) {
	b.e.log.Debug("will denied", "clientid", w.clientID, "topic", w.m.Topic, "reason", why)
	b.counts[PublishAuthError]++
	client := ClientName{w.clientID, w.m.Username, w.m.HasUsername}
	for _, h := range b.e.hooks.Load().happened {
		h(ClientEvent{Kind: PublishRefused, Client: client, Code: packet.NotAuthorized, Topic: w.m.Topic, Text: "the will was not published: " + why})
	}
}

// keepWill persists a will that has to wait, and reports whether the store has it.
func (b *Batch) keepWill(w *will) bool {
	if w.record != nil {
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
	w.record = x
	du.live.Add(sizeSession)
	e.lostConns.putRecord(b, x)
	return true
}

// putRecord lists and stages a connection record in one step, so that a rewrite cannot miss it.
func (l *lostConnections) putRecord(b *Batch, x *StoredSession) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.addRecord(x)
	b.stage(l.e.durable.store.PutSession(x.Number, x))
}

// isWaitingWill reports whether x is the record of a will whose connection has already been reported as ended.
func (x *StoredSession) isWaitingWill() bool {
	return x.isConnRecord() && !x.Connected && !x.isReceipt()
}

// dropRepeatedWills discards the record of a waiting will whose previous record still has that will.
func (r *restorer) dropRepeatedWills(sessions []*StoredSession) {
	type connection struct {
		clientID string
		identity Fence
		at       int64 // a will that has moved here with its session has the fence of the next connection
	}
	connectionOf := func(x *StoredSession) connection {
		return connection{x.ClientID, willIdentity(x.Fence, &x.Will.Message), x.Will.Message.At.UnixMicro()}
	}
	recorded := map[connection]*StoredSession{}
	for _, x := range sessions {
		if x.Will != nil && x.isWaitingWill() && connectionOf(x).identity != (Fence{}) {
			recorded[connectionOf(x)] = x
		}
	}
	for _, x := range sessions {
		if x.Will == nil || x.isWaitingWill() {
			continue
		}
		if repeated := recorded[connectionOf(x)]; repeated != nil {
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
			c.acl.FinishPacket()
		}
		return next
	})
}
