package engine

import (
	"context"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/bufpool"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/bytesize"
)

// Conn.activity has these flags. The bits below them count the goroutines that are handling the connection's input, or its end.
const (
	inputCutOff     = 1 << (16 + iota) // a takeover has begun, so further input ends the connection
	inputInvalid                       // see Conn.TakeInvalid
	connFinished                       // the connection has ended, and no goroutine acts for it any more
	clientLeft                         // see Conn.markLeft
	willCancelled                      // a normal DISCONNECT waits in the backlog
	reportPostponed                    // the connection has ended, and its last handler has to call Conn.reportEnd

	activeHandlers = inputCutOff - 1
)

// beginHandling keeps c from finishing until endHandling, and returns c.activity. The caller checks c.ended afterward.
func (c *Conn) beginHandling() int32 { return c.activity.Add(1) }

// endHandling undoes beginHandling. No lock of a session or connection is held.
func (c *Conn) endHandling() {
	if c.activity.Add(-1)&activeHandlers == 0 && c.ended.Load() {
		c.finish()
	}
}

func (c *Conn) hasHandler() bool { return c.activity.Load()&activeHandlers != 0 }

// isIdle reports whether c has handled all the input that its driver had passed to it before the call.
func (c *Conn) isIdle() bool { return !c.hasHandler() && !c.hasPausedInput() }

// markLeft stops the deliveries to a client whose connection is known to end after its remaining input. Share groups pass over it, and
// nothing else changes. No lock is held.
func (c *Conn) markLeft(b *Batch) {
	c.mu.Lock()
	isNews := !c.hasLeft() && !c.closing && c.ofClient()
	if isNews {
		c.activity.Or(clientLeft)
		b.e.readAhead.left.Add(1)
	}
	hadDeliveries := c.ready
	c.mu.Unlock()
	if p := c.pause.Load(); p != nil && isNews {
		p.markEnded()
	}
	if isNews && hadDeliveries {
		c.session.updateMemberships(b)
	}
}

// markEnded notes that no input follows the backlog.
func (p *connPause) markEnded() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.backlog.markEnded()
}

func (c *Conn) hasLeft() bool { return c.activity.Load()&clientLeft != 0 }

// takesDeliveries reports whether messages may be written to the output. c.mu is held.
func (c *Conn) takesDeliveries() bool { return c.ready && !c.dead && !c.hasLeft() }

// A backlog may take a sixteenth of the budget that is still free. Large backlogs therefore leave room for later ones, and all approach the
// same size as they are handled and refilled.
const (
	maxBacklog     = 1 << 20
	minBacklog     = 4 << 10 // whatever the budget is
	backlogDivisor = 16

	maxReadAheadMemory = 64 << 20
	// maxChunk is the size of a driver's largest read, so a backlog is handled in the same steps as other input.
	maxChunk = 256 << 10
)

// The backlogs of clients that have left may take this multiple of the budget besides it. What has been read cannot be given back, so
// only less reading limits them beyond that.
const endedBacklogFactor = 2

// readAheadBudget accounts for the backlogs of all connections.
type readAheadBudget struct {
	limit int64
	used  atomic.Int64 // by the clients that are connected
	ended atomic.Int64 // by those that have left, which need no PINGRESP
	left  atomic.Int64 // connections whose clients have left; see Conn.markLeft

	fullAt int64 // when tick has last found it used up, or 0; guarded by Engine.stepping
}

// free returns the bytes that are left for connected clients.
func (r *readAheadBudget) free() int64 {
	return r.limit - r.used.Load() - max(r.ended.Load()-endedBacklogFactor*r.limit, 0)
}

// share returns the size up to which a backlog may grow now.
func (r *readAheadBudget) share() int {
	return int(min(max(r.free()/backlogDivisor, minBacklog), maxBacklog))
}

// tick raises the alarm while less than an eighth of the budget is free. e.stepping is held.
func (r *readAheadBudget) tick(e *Engine, now int64) {
	switch isFull := r.free() < r.limit/8; {
	case isFull && (r.fullAt == 0 || now-r.fullAt >= int64(10*time.Second)):
		r.fullAt = now
		e.alarms.Update(alarm.ReadAheadFull.New(fmt.Sprintf("paused clients have sent %s that the node has not handled yet, and clients that have left %s; "+
			"a paused client may get its PINGRESP late, and reconnect", bytesize.Format(r.used.Load()), bytesize.Format(r.ended.Load()))))
	case !isFull && r.fullAt != 0 && now-r.fullAt > int64(alarm.ReadAheadFull.Lifetime):
		r.fullAt = 0
		e.alarms.Clear(alarm.ReadAheadFull.ID())
	}
}

// Backlogs describes the input that paused clients have sent, and that the engine has read but not yet handled.
type Backlogs struct {
	Bytes int64
	Ended int64 // connections that the client has closed or disconnected, and that end after their backlog
}

// Backlogs returns the current backlogs.
func (e *Engine) Backlogs() Backlogs {
	return Backlogs{Bytes: e.readAhead.used.Load() + e.readAhead.ended.Load(), Ended: e.readAhead.left.Load()}
}

// ReadLimit returns how many bytes the driver should read next. It is small only while backlogs use up Options.ReadAheadMemory, or while
// that of c is nearly full. It has the same calling rules as [Conn.Feed].
//
// Any read can become a backlog. While the budget is short, a connection therefore earns larger reads with the input that did not pause it.
func (c *Conn) ReadLimit() int {
	if !c.ofClient() {
		return math.MaxInt
	}
	if p := c.pause.Load(); p != nil {
		return p.readLimit()
	}
	return c.l.e.readAhead.share() + int(c.unpausedKiB)<<10
}

func (p *connPause) readLimit() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return max(p.room(), minBacklog/4)
}

// An inputBacklog is the input that has been read during a pause.
type inputBacklog struct {
	budget  *readAheadBudget
	chunks  [][]byte // from bufpool, oldest first
	parsing int      // the size of the piece that the parser has
	size    int      // of that piece and the chunks
	scanner packetScanner
	isEnded bool // its client has left
}

func (q *inputBacklog) grow(n int) {
	q.size += n
	if q.isEnded {
		q.budget.ended.Add(int64(n))
	} else {
		q.budget.used.Add(int64(n))
	}
}

// markEnded returns the backlog's part of the budget to the connected clients.
func (q *inputBacklog) markEnded() {
	size := q.size
	q.grow(-size)
	q.isEnded = true
	q.grow(size)
}

func (q *inputBacklog) setParsing(n int) {
	q.grow(n - q.parsing)
	q.parsing = n
}

func (q *inputBacklog) room() int { return q.budget.share() - q.size }

// add appends a copy of in, and scans it.
func (q *inputBacklog) add(in []byte) (found sighting) {
	last := len(q.chunks) - 1
	if last < 0 || len(q.chunks[last])+len(in) > maxChunk {
		q.chunks, last = append(q.chunks, nil), last+1
	}
	q.chunks[last] = bufpool.Append(q.chunks[last], in, 0)
	q.grow(len(in))
	if q.isScanned() {
		q.scanner.scan(in, &found)
	}
	return found
}

// take removes the oldest chunk, or its first limit bytes. The result replaces the parser's previous piece, and the caller returns it to
// bufpool.
func (q *inputBacklog) take(limit int) []byte {
	chunk := q.chunks[0]
	if len(chunk) > limit {
		chunk, q.chunks[0] = bufpool.Append(nil, chunk[:limit], 0), chunk[limit:]
	} else {
		q.chunks[0], q.chunks = nil, q.chunks[1:]
	}
	q.grow(-len(chunk))
	q.setParsing(len(chunk))
	return chunk
}

func (q *inputBacklog) discard() {
	q.grow(-q.size)
	q.chunks, q.parsing = nil, 0
}

// beginScan scans tail, which starts with a packet, and the chunks that follow it. Further calls do nothing, because add scans from now on.
func (q *inputBacklog) beginScan(v packet.Version, tail []byte) (found sighting) {
	if !q.isScanned() {
		q.scanner.version = v
		q.scanner.scan(tail, &found)
		for _, chunk := range q.chunks {
			q.scanner.scan(chunk, &found)
		}
	}
	return found
}

func (q *inputBacklog) isScanned() bool { return q.scanner.version != 0 }

// A packetScanner follows the packet boundaries in a stream that arrives in pieces.
type packetScanner struct {
	version   packet.Version
	header    [5]byte // the part of the current fixed header that has arrived
	headerLen int
	current   packet.Header
	missing   int  // bytes of the current packet's body
	firstByte byte // of that body, once it has arrived
	isDone    bool // the parser will stop here, at a DISCONNECT or an invalid header
}

// A sighting counts the packets that a scan has seen the end of.
type sighting struct {
	messages    int32
	pings       int
	packets     int
	disconnects bool
	cancelsWill bool // that DISCONNECT is a normal one [MQTT-3.14.4-3]
}

// scan adds the packets that end in p to found.
func (s *packetScanner) scan(p []byte, found *sighting) {
	for len(p) > 0 && !s.isDone {
		if s.missing == 0 {
			had := s.headerLen
			s.headerLen += copy(s.header[had:], p)
			h, n, err := packet.ParseHeader(s.version, s.header[:s.headerLen])
			if err != nil {
				s.isDone = err != packet.ErrIncomplete
				return
			}
			s.current, s.missing, s.headerLen, p = h, h.Remaining, 0, p[n-had:]
		}
		n := min(s.missing, len(p))
		if n > 0 && s.missing == s.current.Remaining {
			s.firstByte = p[0]
		}
		if s.missing, p = s.missing-n, p[n:]; s.missing > 0 {
			return
		}
		found.packets++
		switch h := s.current; h.Type {
		case packet.TypePublish:
			found.messages++
		case packet.TypePingreq:
			if s.isDone = h.Flags != 0 || h.Remaining != 0; !s.isDone {
				found.pings++
			}
		case packet.TypeDisconnect:
			isNormal := h.Remaining == 0 || s.version == packet.V5 && packet.ReasonCode(s.firstByte) == packet.NormalDisconnection
			found.disconnects, found.cancelsWill, s.isDone = true, isNormal && h.Flags == 0, true
		}
	}
}

// countsDiscarded reports whether the parser has to add the messages that it discards to c.unhandled. A scan adds them in advance.
func (c *Conn) countsDiscarded() bool {
	return c.session != nil && c.isNetworkClient() && !c.isReadAhead()
}

// discardInput counts the messages in rest, which follows the last packet of a connection that has ended.
func (c *Conn) discardInput(rest []byte) {
	if c.countsDiscarded() {
		var found sighting
		(&packetScanner{version: c.version}).scan(rest, &found)
		c.unhandled.Add(found.messages)
	}
}

// countUnhandled counts the messages as dropped that c has read, but will never handle. It has finished.
func (c *Conn) countUnhandled() {
	if n := c.unhandled.Swap(0); n > 0 {
		c.Do(func(b *Batch) { b.countDrops(DropConnectionEnded, int(n)) })
	}
}

// manyFilters is the largest number of topic filters, in one packet or one ending session, that is processed on the
// driver's goroutine. That takes a few milliseconds. Larger sets get their own goroutine, so that they do not delay the
// driver's other connections.
const manyFilters = 1000

// offload arranges for work to finish handling the current packet on a separate goroutine. The connection is paused
// meanwhile.
func (c *Conn) offload(work func(*Batch) Next) Next {
	return c.offloadAfter(func(context.Context) {}, work)
}

// offloadAfter is offload for work that has to wait for a blocking call.
func (c *Conn) offloadAfter(call func(context.Context), work func(*Batch) Next) Next {
	hs := c.hs
	if hs == nil {
		c.hs = &handshake{}
	}
	c.hs.work = func(ctx context.Context) func(*Batch) Next {
		call(ctx)
		return func(b *Batch) Next {
			c.hs = hs
			return work(b)
		}
	}
	return Hold
}

// A publishStep continues with b.msg, which has passed the access rules and the Publish hooks.
type publishStep func(*Conn, *Batch, *packet.Publish, *topicEntry) Next

// offloadPublish passes b.msg to step on a separate goroutine.
func (c *Conn) offloadPublish(b *Batch, p *packet.Publish, step publishStep) Next {
	r := &b.e.links.catchUp
	var err error
	await := func(ctx context.Context) { err = r.awaitRoutes(ctx) }
	return c.offloadAfter(await, c.setAside(b, p, func(c *Conn, b *Batch, p *packet.Publish, en *topicEntry) Next {
		if err != nil {
			c.endBehind(b)
			return c.dropAbandoned(b, p)
		}
		d := &b.derivation
		d.offloaded, d.mayWait, d.publisher = true, true, c
		defer func() { d.offloaded, d.mayWait, d.publisher = false, false, nil }()
		return step(c, b, p, en)
	}))
}

// offloadHooks passes b.msg to the Publish hooks from index first, once it has their turn, and then routes it.
func (c *Conn) offloadHooks(b *Batch, p *packet.Publish, hooks []func(*Message) (bool, packet.ReasonCode), first int, await Turn) Next {
	return c.offloadPublish(b, p, func(c *Conn, b *Batch, p *packet.Publish, en *topicEntry) Next {
		release := sync.OnceFunc(await())
		defer release()
		if b.derivation.isOrphaned() {
			return c.dropAbandoned(b, p)
		}
		en, next := c.runPublishHooks(b, p, en, hooks, first)
		release() // validations and rules wait for the same budget
		switch {
		case en == nil:
			return next
		case b.derivation.isOrphaned():
			return c.dropAbandoned(b, p)
		}
		return c.screenAndRoute(b, p, en)
	})
}

// postponeRouting repeats step for b.msg where Batch.place has put it.
func (c *Conn) postponeRouting(b *Batch, p *packet.Publish, where placement, step publishStep) Next {
	b.counts[PublishesPostponed]++
	again := c.setAside(b, p, func(c *Conn, b *Batch, p *packet.Publish, en *topicEntry) Next {
		if p.QoS > 0 && !b.e.links.catchUp.mayAcknowledge() { // the routes have become uncertain during the wait
			return c.offloadPublish(b, p, step)
		}
		return step(c, b, p, en)
	})
	if pace := &b.e.links.pace; where == afterPeers {
		return c.offloadAfter(func(ctx context.Context) { _ = pace.await(ctx, c) }, again) // route asks again
	}
	next := c.offload(again)
	c.hs.placement = where
	return next
}

// setAside returns a function that passes b.msg to step after a suspension. As in postponePublish, a QoS 2 packet ID is released meanwhile.
func (c *Conn) setAside(b *Batch, p *packet.Publish, step publishStep) func(*Batch) Next {
	if p.QoS == 2 {
		c.session.forgetQoS2(p.PacketID)
	}
	c.unhandled.Add(1)
	in, m, staged := *p, b.msg.Clone(), b.reply.staged
	in.Topic, in.Payload, in.Properties = nil, nil, nil // these point into the read buffer
	return func(b *Batch) (next Next) {
		if c.ended.Load() {
			b.counts[PublishError]++
			return Stop
		}
		c.unhandled.Add(-1)
		defer func() {
			if next != Hold { // a hook may need another lookup
				c.acl.FinishPacket()
			}
		}()
		defer c.flushAcks(b)
		b.in, b.msg, b.reply.staged = in, *m, staged
		if in.QoS == 2 {
			if _, code := c.session.recordQoS2(b, c, in.PacketID, c.zone.load()); code != packet.Success {
				return c.fail(b, code)
			}
		}
		return step(c, b, &b.in, b.lookupString(m.Topic))
	}
}

// divert handles a message that cannot be routed now, because derive has returned l.
func (c *Conn) divert(b *Batch, p *packet.Publish, l limit) Next {
	switch l {
	case limitOffload:
		return c.offloadPublish(b, p, (*Conn).route)
	case limitAbandoned:
		return c.dropAbandoned(b, p)
	}
	return c.rejectAtLimit(b, p, l)
}

// dropAbandoned drops b.msg, whose connection has ended while it was offloaded. It has not been acknowledged, and must not follow the will.
func (c *Conn) dropAbandoned(b *Batch, p *packet.Publish) Next {
	if p.QoS == 2 {
		c.session.forgetQoS2(p.PacketID)
	}
	c.unhandled.Add(1)
	b.counts[PublishError]++
	return Stop
}

// refuseShuttingDown ends a connection whose blocking call cannot start because the engine is closing.
func (c *Conn) refuseShuttingDown(b *Batch) Next {
	if c.session == nil {
		return c.refuse(b, packet.ServerShuttingDown)
	}
	c.end(b, ending{reason: ReasonShutdown, code: packet.ServerShuttingDown})
	return Stop
}

// A busy driver reads each connection once before it reads any again. Thousands of publishers then add to a queue while its
// consumer gets one window. The driver is therefore asked to serve such a consumer between its other reads. The publishers slow
// down by the time that the deliveries take. Nobody waits for the consumer, so one that is really slow delays nobody.

// prioritizer is a Transport whose driver can serve it ahead of other connections.
type prioritizer interface {
	// Prioritize requests that for at least the given time, or ends it if the time is 0.
	Prioritize(time.Duration)
}

const (
	// priorityLease is how long a consumer keeps its priority after it was last behind.
	priorityLease = time.Second
	// A consumer is behind from this length or size of its queue.
	behindLen, behindBytes = 64, 1 << 20
)

// requestPriority begins or renews the priority of c, whose session s has more messages than it can send.
func (c *Conn) requestPriority(b *Batch, s *Session) {
	if c.priorityUntil.Load()-b.now > int64(priorityLease/2) || c.isMostlyPublisher() {
		return
	}
	c.priorityUntil.Store(b.now + int64(priorityLease))
	b.events = append(b.events, event{kind: evBehind, s: s})
}

// isMostlyPublisher reports whether c has sent more than two messages for each acknowledgment. Priority would speed up its flood.
func (c *Conn) isMostlyPublisher() bool {
	messages := c.received.messages.Load()
	return messages > behindLen+2*(c.received.packets.Load()-messages)
}

// expirePriority ends a priority that was not renewed. If a renewal races with this, the next renewal restores the priority.
func (c *Conn) expirePriority(now int64) {
	if until := c.priorityUntil.Load(); now > until && c.priorityUntil.CompareAndSwap(until, 0) {
		c.prioritize(0)
	}
}

// prioritize passes a request to the driver. No lock is held.
func (c *Conn) prioritize(d time.Duration) {
	if t, ok := c.t.(prioritizer); ok {
		t.Prioritize(d)
	}
}
