package engine

import (
	"context"
	"errors"
	"math"
	"slices"
	"sync"

	"github.com/lacewing-mqtt/lacewing/engine/internal/message"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// deferred queues the outgoing packets that wait for a store commit: acknowledgements, in order, and the packets that
// must not overtake them [MQTT-4.6.0-2] [MQTT-4.6.0-3]. A connection has one only while a packet is waiting. It is
// guarded by Conn.mu.
type deferred struct {
	buf  []byte // encoded packets
	list []wait
	head int // index in list of the first waiting packet
	off  int // offset of that packet in buf

	last     Position // the highest position that a packet has waited for
	requests int      // how many of the waiting packets are from sendToPeer
}

// spareDeferred holds empty queues. A publisher that waits for its acknowledgments needs a new one for each commit.
var spareDeferred = sync.Pool{New: func() any { return new(deferred) }}

// wait describes one deferred packet. The packet is sent when the store has committed position at. A SUBACK also waits
// until the other nodes know the new routes.
type wait struct {
	at         Position
	know       uint64            // route version that the other nodes must have acknowledged
	round      uint64            // the round of paging out that must have ended
	end        int               // offset in buf at which the packet ends
	kind       packet.Type       // PUBACK and PUBREC can become rejections; CONNACK and SUBACK start deliveries
	code       packet.ReasonCode // set if the message is rejected
	id         uint16
	isVolatile bool        // the other nodes need not have committed the routes
	isRequest  bool        // see sendToPeer
	m          *refMessage // for a PUBREC, a reference to the message if it can still be revoked
}

// queueAt queues a packet that must wait until the store has committed position at. c.mu is held.
func (c *Conn) queueAt(b *Batch, at Position, p []byte) { c.queueWait(b, wait{at: at}, p) }

// sendAt locks c.mu and queues a packet as queueAt does.
func (c *Conn) sendAt(b *Batch, at Position, p []byte) {
	c.mu.Lock()
	c.queueWait(b, wait{at: at}, p)
	c.mu.Unlock()
}

// sendToPeer sends a request or a sync packet on a link. These packets keep their order, but depend on no commit, so they pass the
// deferred answers. Otherwise each new route would wait for the messages that the link has just brought.
func (c *Conn) sendToPeer(b *Batch, p []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.wait == nil || (c.ready && c.wait.requests == 0) {
		c.queue(b, p)
		return
	}
	c.wait.requests++
	c.queueWait(b, wait{isRequest: true}, p)
}

// queueWait appends p to the output. It defers p instead if the conditions in w are not yet met or earlier packets are
// still deferred. c.mu is held.
func (c *Conn) queueWait(b *Batch, w wait, p []byte) {
	if c.dead {
		return
	}
	isFirst := c.wait == nil
	if isFirst {
		isCommitted := w.at == 0 || w.at <= b.e.durable.store.Committed()
		if isCommitted && b.e.links.hasRoutesFor(&w) && (w.round == 0 || w.round <= b.e.pager.rounds.Load()) {
			c.queue(b, p)
			c.afterSend(w.kind)
			return
		}
		c.wait = spareDeferred.Get().(*deferred)
		b.e.durable.listPending(c)
	}
	q := c.wait
	q.last = max(q.last, w.at)
	b.wanted = max(b.wanted, q.last) // the packet also waits for the earlier ones
	if isFirst && c.mayShareCommit(b, w) {
		b.sharing.hasWaiter = true
	} else if c.link == nil {
		b.pressing = true
	}
	// releaseCommitted may have run before this packet was registered.
	if w.know != 0 && b.e.links.hasRoutesFor(&w) || w.round != 0 && b.e.pager.rounds.Load() >= w.round {
		b.e.Progress()
	}
	q.buf = append(q.buf, p...)
	w.end = len(q.buf)
	if w.m != nil {
		w.m.Ref()
	}
	q.list = append(q.list, w)
}

// listPending makes releaseCommitted send the deferred packets of c.
func (du *durability) listPending(c *Conn) {
	du.mu.Lock()
	defer du.mu.Unlock()
	du.pending = append(du.pending, c)
}

// listCaller makes releaseCommitted answer w.
func (du *durability) listCaller(w caller) {
	du.mu.Lock()
	defer du.mu.Unlock()
	du.callers = append(du.callers, w)
}

// answer sends the acknowledgement described by w to the client whose input is being parsed. Acknowledgements that need
// no commit are collected in b.acks and queued together, under one lock (BenchmarkPairs). No lock other than Session.mu
// is held.
func (c *Conn) answer(b *Batch, w wait, code packet.ReasonCode) {
	if b.e.traces.Load() != nil { // saves a call
		c.traceOut(b, w.kind, w.id, code)
	}
	if w.at == 0 && w.round == 0 && (b.ackConn == nil || b.ackConn == c) {
		b.ackConn = c
		b.acks = packet.AppendAck(b.acks, c.version, w.kind, w.id, code)
		b.ackCount++
		return
	}
	b.bytes = packet.AppendAck(b.bytes[:0], c.version, w.kind, w.id, code)
	c.mu.Lock()
	c.queueAcks(b)
	c.queueWait(b, w, b.bytes)
	c.mu.Unlock()
}

// flushAcks queues the acknowledgements that answer has collected. It must be called before any other response to c.
func (c *Conn) flushAcks(b *Batch) {
	if b.ackConn == c {
		c.mu.Lock()
		c.queueAcks(b)
		c.mu.Unlock()
	}
}

// queueAcks does the work of flushAcks. c.mu is held.
func (c *Conn) queueAcks(b *Batch) {
	if b.ackConn != c {
		return
	}
	if c.wait == nil {
		c.queueMany(b, b.acks, b.ackCount)
	} else {
		for p := b.acks; len(p) > 0; {
			size := 2 + int(p[1])
			c.queueWait(b, wait{kind: packet.Type(p[0] >> 4), id: uint16(p[2])<<8 | uint16(p[3])}, p[:size])
			p = p[size:]
		}
	}
	b.ackConn, b.acks, b.ackCount = nil, b.acks[:0], 0
}

// afterSend marks the connection as ready once its CONNACK is in the output. c.mu is held.
func (c *Conn) afterSend(kind packet.Type) {
	if kind == packet.TypeConnack && !c.ended.Load() {
		c.ready = true
		if c.link != nil { // the other node now needs this node's routes
			c.l.e.links.routes.Wake()
		}
	}
}

// hasDeferred reports whether a deferred packet of c matches.
func (c *Conn) hasDeferred(matches func(wait) bool) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.wait != nil && slices.ContainsFunc(c.wait.list[c.wait.head:], matches)
}

// waitingConns returns the connections that have deferred packets.
func (du *durability) waitingConns() []*Conn {
	du.answering.Lock() // releaseCommitted takes the list while it works
	defer du.answering.Unlock()
	du.mu.Lock()
	defer du.mu.Unlock()
	return slices.Clone(du.pending)
}

// size returns the number of deferred bytes. q may be nil.
func (q *deferred) size() int {
	if q == nil {
		return 0
	}
	return len(q.buf) - q.off
}

// trim compacts q if that frees at least half of it.
func (q *deferred) trim() {
	if 2*q.head >= len(q.list) && 2*q.off >= len(q.buf) {
		q.compact()
	}
}

// compact discards the packets that have been sent. It is needed because the queue never becomes empty under load.
func (q *deferred) compact() {
	q.buf = q.buf[:copy(q.buf, q.buf[q.off:])]
	q.list = slices.Delete(q.list, 0, q.head)
	for i := range q.list {
		q.list[i].end -= q.off
	}
	q.head, q.off = 0, 0
}

// refuse removes and returns the acknowledgements for messages that the store failed to write, up to the given
// position. Packets that cannot become rejections stay queued. The order within each packet type is preserved
// [MQTT-4.6.0-2] [MQTT-4.6.0-3].
func (q *deferred) refuse(refused Position) (out []wait) {
	q.compact()
	list, size, from := q.list[:0], 0, 0
	pubrecQueued := false // an earlier PUBREC stays queued, so later ones must stay too
	for _, w := range q.list {
		p := q.buf[from:w.end]
		from = w.end
		if w.at != 0 && w.at <= refused && (w.kind == packet.TypePuback || w.kind == packet.TypePubrec && w.m != nil && !pubrecQueued) {
			out = append(out, w)
			continue
		}
		pubrecQueued = pubrecQueued || w.kind == packet.TypePubrec
		size += copy(q.buf[size:], p)
		w.end = size
		list = append(list, w)
	}
	clear(q.list[len(list):])
	q.list, q.buf = list, q.buf[:size]
	return out
}

// drop releases the messages that the deferred packets refer to. The connection's mu is held.
func (q *deferred) drop() {
	for i := q.head; i < len(q.list); i++ {
		if m := q.list[i].m; m != nil {
			m.Unref()
		}
	}
}

// releaseCommitted acts on the store's progress. It sends the deferred packets whose data is committed, rejects the
// messages that the store failed to write, and resumes the deliveries and callers that were waiting.
func (du *durability) releaseCommitted(e *Engine) {
	if du.store == nil {
		return
	}
	du.answering.Lock()
	defer du.answering.Unlock()
	du.mu.Lock()
	conns, sessions, callers := du.pending, du.blocked, du.callers
	du.pending, du.blocked, du.callers = nil, nil, nil
	du.mu.Unlock()
	if len(conns)+len(sessions)+len(callers) == 0 {
		return
	}
	refused := du.store.Refused() // read first, so that a commit between the two reads takes precedence
	committed := du.store.Committed()
	b := e.borrowBatch()
	var later []*Conn
	for _, c := range conns {
		if c.releaseDeferred(b, committed, refused) {
			later = append(later, c)
		}
		if len(b.touched) >= manyTouched {
			b.writeTouched()
		}
	}
	for _, s := range sessions {
		s.resumeCommitted(b)
		if len(b.touched) >= manyTouched {
			b.writeTouched()
		}
	}
	b.release()
	var calls []caller
	for _, w := range callers {
		switch {
		case w.at <= committed:
			w.done <- nil
		case w.at <= refused:
			w.done <- packet.QuotaExceeded
		default:
			calls = append(calls, w)
		}
	}
	if len(later)+len(calls) > 0 {
		du.mu.Lock()
		du.pending = append(du.pending, later...)
		du.callers = append(du.callers, calls...)
		du.mu.Unlock()
	}
}

// releaseDeferred sends the deferred packets that are ready, and reports whether any remain. No lock other than
// durability.answering is held.
//
// Packets leave in order, so one that is not ready holds back all later ones. The acknowledgements up to the position refused become
// rejections if the store has not committed them.
func (c *Conn) releaseDeferred(b *Batch, committed, refused Position) (more bool) {
	if refused > committed { // the next connection must not find the packet ID of a message that is revoked here
		c.beginHandling()
		defer c.endHandling()
	}
	c.mu.Lock()
	q := c.wait
	if q == nil || c.dead || c.ended.Load() {
		if q != nil {
			q.drop()
			c.wait = nil
		}
		c.mu.Unlock()
		return false
	}
	from := q.off
	ready := c.ready
	packets := 0
	subscribed := false
	round := b.e.pager.rounds.Load()
	for q.head < len(q.list) {
		w := &q.list[q.head]
		isReady := w.at <= committed && b.e.links.hasRoutesFor(w) && w.round <= round
		if !isReady {
			break
		}
		c.afterSend(w.kind)
		if w.isRequest {
			q.requests--
		}
		subscribed = subscribed || w.kind == packet.TypeSuback
		if w.m != nil {
			w.m.Unref()
			w.m = nil
		}
		q.off = w.end
		q.head++
		packets++
	}
	if packets > 0 {
		c.queueMany(b, q.buf[from:q.off], packets)
	}
	// Deliveries begin if the CONNACK was among the packets.
	pump := c.ready && !ready
	if pump && c.keepAlive > 0 { // if the timer fired during the wait, it was set again only for the idle timeout
		c.noteAlive(b.now)
		c.setTimeout(b.now, b.now+c.keepAliveTimeout())
	}
	var refusals []wait
	if refused > committed {
		refusals = q.refuse(refused)
		// An MQTT 3.x client is disconnected and resends all unacknowledged messages. Revoke the later ones as well, or
		// they would be delivered before the rejected ones.
		if len(refusals) > 0 && c.version != packet.V5 {
			refusals = append(refusals, q.refuse(math.MaxUint64)...)
		}
	}
	more = q.head < len(q.list)
	if more {
		q.trim()
	} else {
		c.wait = nil
		*q = deferred{buf: q.buf[:0], list: q.list[:0]}
		spareDeferred.Put(q)
	}
	c.mu.Unlock()
	// The remaining steps take Session.mu, which precedes c.mu in the lock order.
	if len(refusals) > 0 && !c.rejectUnstored(b, refusals) {
		return false
	}
	if pump || subscribed {
		c.session.pump(b, c)
	}
	if subscribed { // retained messages follow the SUBACK
		c.session.feed(b)
	}
	return more
}

// rejectUnstored rejects messages that could not be stored. An MQTT 5 client gets reason code 0x97. An MQTT 3.x client
// or another node is disconnected instead, and keeps its unacknowledged messages. rejectUnstored reports whether the
// connection is still open.
func (c *Conn) rejectUnstored(b *Batch, list []wait) bool {
	for i, w := range list {
		if w.m != nil && !w.m.Decide(message.Revoked) { // the write succeeded after all, and a subscriber has the message
			w.m.Unref()
			continue
		}
		list[i].code = packet.QuotaExceeded
		b.counts[PublishError]++
		if w.m == nil {
			continue
		}
		c.session.edit(b, func(q sessionEdit) { q.endRelease(w.id) })
		w.m.Unref()
	}
	if c.version != packet.V5 || c.link != nil {
		c.end(b, ending{reason: ReasonBusy})
		return false
	}
	c.mu.Lock()
	for _, w := range list {
		b.bytes = packet.AppendAck(b.bytes[:0], c.version, w.kind, w.id, w.code)
		c.queue(b, b.bytes)
	}
	c.mu.Unlock()
	return true
}

// caller is a goroutine that waits in Engine.await.
type caller struct {
	at   Position
	done chan error // has capacity 1
}

// await blocks until the store has committed position at.
func (e *Engine) await(ctx context.Context, at Position) error {
	du := &e.durable
	if e.halted.Load() { // the store may have ignored the caller's change, and at would then precede it
		return errHalted
	}
	if at <= du.store.Committed() {
		return nil
	}
	w := caller{at, make(chan error, 1)}
	du.listCaller(w)
	du.store.Want(at)
	e.Progress() // the commit may have happened before w was registered
	select {
	case err := <-w.done:
		return err
	case <-e.stopped:
		return errHalted
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Progress notifies the engine that the store has committed or refused more records. It does not block.
func (e *Engine) Progress() {
	select {
	case e.durable.progress <- struct{}{}:
	default: // a notification is already pending
	}
}

// Disconnecting a fleet does more harm than a short disturbance. A replicated journal that cannot commit therefore holds at first: its Err stays
// nil, so messages wait for their acknowledgments as they do for a slow disk. The code below limits what accumulates meanwhile, and
// Conn.answerPing keeps the waiting clients from giving up.

// holdingStore is a Store that can hold.
type holdingStore interface {
	// Holding returns the error that Err will return unless the quorum returns in time, or nil. It is as cheap as Err.
	Holding() error
}

// holdCause returns why the store holds, or nil.
func (du *durability) holdCause() error {
	if store, ok := du.store.(holdingStore); ok {
		return store.Holding()
	}
	return nil
}

// cannotCommit reports whether the store holds, is full or fails.
func (du *durability) cannotCommit() bool {
	return du.store != nil && (du.holdCause() != nil || du.store.Err() != nil)
}

// IsHolding reports whether the engine delays acknowledgments because its journal has no quorum, but still keeps its clients.
func (e *Engine) IsHolding() bool { return e.durable.holdCause() != nil }

// isBackedUp reports whether the clients that add to the journal are paused until it commits again.
func (e *Engine) isBackedUp() bool { return e.space.congested.Load() && e.IsHolding() }

// hasGivenUp reports whether the store has no quorum and has stopped holding.
func (du *durability) hasGivenUp() bool {
	return du.store != nil && errors.Is(du.store.Err(), ErrNoQuorum)
}
