package engine

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/bufpool"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// A pause delays the handling of a connection's packets, but not their reading. The end of the stream is the last packet.
//
// Invariant: one goroutine at a time parses a connection's input. Without a pause, that is the driver. Conn.suspend passes the role to whoever
// ends the wait, which handles Conn.tail and then the backlog. Meanwhile, the driver only adds to the backlog. The pause is over when the
// backlog is empty, so one pause can have many waits.

// pauseReason says what a paused connection waits for.
type pauseReason uint8

const (
	notWaiting     pauseReason = iota // its backlog is being handled, and does not grow meanwhile
	forCall                           // a blocking call or another goroutine; see Conn.startBlocking
	forNextRound                      // the next round of its event loop
	forMessageRate                    // a token for the PUBLISH in Conn.tail
	forByteRate                       // the payment of its byte debt
	forCongestion                     // the store's cleaner or a link
	forOutput                         // the client or the store, until its replies have drained
)

// blocksPacket reports whether a packet has arrived whole, or may have, and waits. The other reasons only keep further input from being handled.
func (r pauseReason) blocksPacket() bool { return r <= forMessageRate }

const (
	// pauseCheckInterval is how often a wait for a rate limit or a quorum is examined, because either may change.
	pauseCheckInterval = int64(250 * time.Millisecond)
	// keepAliveCheckInterval is the longest time for which a pause postpones the checks of Conn.fire.
	keepAliveCheckInterval = int64(10 * time.Second)
)

// A connPause is the state of one paused connection. The connection has it from the first wait until its backlog is empty, so input
// is handled in order.
//
// mu guards the wait and the backlog, to which the driver adds while another goroutine takes from it. It is not held while input is
// handled, and is taken before the lock of an auth pool.
type connPause struct {
	c     *Conn
	timer timer
	until int64 // when a timed wait ends; it belongs to the parser

	// heardAt takes the place of Conn.lastSeen, which follows the handling of packets and not their arrival.
	heardAt atomic.Int64

	mu            sync.Mutex
	reason        pauseReason
	call          *poolCall // what it waits for in an auth pool, or nil
	backlog       inputBacklog
	unheard       int           // the input since heardAt, which has completed no packet
	isHeld        bool          // the driver was told to stop reading
	outlivesClose bool          // the client has logged in, so its input is handled even if it closes the connection
	closed        *ending       // set when the driver has called Closed
	isOver        bool          // the pause or the connection has ended
	changed       chan struct{} // closed when the backlog grows or isOver is set; nil if nobody waits for that
}

// suspend begins a wait. The caller parses the input of c, has left the rest of it in c.tail, and then arranges for Conn.resume to be called.
// call is nil unless c waits in an auth pool. The result is for the driver, and is Stop if c has ended.
func (c *Conn) suspend(b *Batch, reason pauseReason, call *poolCall) (*connPause, Next) {
	c.flushAcks(b)
	p := c.pause.Load()
	if p == nil { // so this is the driver's goroutine
		p = &connPause{c: c}
		p.init(&b.e.readAhead)
		c.unpausedKiB = 0
	}
	found, wasHeld, isHeld, closed := p.beginWait(b, reason, call)

	c.attend(b, found)
	if closed != nil {
		c.end(b, *closed)
	}
	switch {
	case c.ended.Load(): // end may have run before there was a pause to cancel
		p.cancel()
		return p, Stop
	case isHeld:
		return p, Hold
	case wasHeld:
		c.t.Resume()
	}
	return p, readOnSuspended
}

func (p *connPause) init(budget *readAheadBudget) {
	p.timer.Owner, p.backlog.budget = p, budget
	p.backlog.setParsing(len(p.c.tail))
}

// beginWait makes p the pause of its connection, and records what that waits for. It returns what the unparsed input contains, whether the
// driver was and is to be held, and the end of the connection if that is due.
func (p *connPause) beginWait(b *Batch, reason pauseReason, call *poolCall) (found sighting, wasHeld, isHeld bool, closed *ending) {
	p.mu.Lock()
	defer p.mu.Unlock()
	c := p.c
	isFirst := c.pause.Swap(p) == nil
	p.reason, p.call = reason, call
	p.outlivesClose = c.session != nil && c.link == nil
	if c.hasLeft() {
		p.backlog.markEnded()
	}
	if p.isHeld || !p.backlog.isScanned() { // the node has not been listening
		p.heardAt.Store(b.now)
	}
	if c.session != nil && c.isNetworkClient() {
		found = p.backlog.beginScan(c.version, c.tail)
	}
	c.unhandled.Add(found.messages)
	wasHeld, isHeld = p.isHeld, p.room() <= 0
	p.isHeld = isHeld && (isFirst || wasHeld) // a driver that is reading stops when it brings input
	return found, wasHeld, isHeld, p.dueEnd()
}

// endWait undoes beginWait. The pause lasts until its backlog is empty.
func (p *connPause) endWait() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.reason, p.call = notWaiting, nil
}

// room returns how many more bytes the driver may read. p.mu is held.
//
// A login is read only in an auth pool, and only until input arrives. The back end is thus not queried for a client that has left, while a
// device that sends CONNECT and PUBLISH and closes without waiting is served.
func (p *connPause) room() int {
	isBrief := p.reason == notWaiting || p.reason == forNextRound
	isCutOff := p.c.activity.Load()&inputCutOff != 0
	switch {
	case p.backlog.isScanned() && !isBrief && !isCutOff:
		return p.backlog.room()
	case p.call != nil && p.backlog.size == 0:
		return minBacklog
	}
	return 0
}

// hasInput reports whether the pause delays any input. p.mu is held.
func (p *connPause) hasInput() bool {
	return !p.isOver && (p.reason.blocksPacket() || len(p.backlog.chunks) > 0)
}

// dueEnd returns the end of the stream if it has arrived and nothing precedes it. p.mu is held.
func (p *connPause) dueEnd() *ending {
	if p.hasInput() {
		return nil
	}
	return p.closed
}

// hasPausedInput reports whether a pause delays any input of c.
func (c *Conn) hasPausedInput() bool {
	p := c.pause.Load()
	return p != nil && p.delaysInput()
}

func (p *connPause) delaysInput() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.hasInput()
}

// readAhead adds input to the backlog. It returns false if the pause is over, so that the driver has to handle the input.
func (p *connPause) readAhead(b *Batch, in []byte) (Next, bool) {
	c := p.c
	p.mu.Lock()
	if p.isOver {
		p.mu.Unlock()
		return Stop, c.ended.Load()
	}
	isGivingUp := p.backlog.size == 0 && len(in) > 1 && packet.Type(in[0]>>4) == packet.TypeDisconnect
	if isGivingUp && p.call != nil && p.call.login && p.call.ticket.Cancel() {
		p.mu.Unlock()
		b.counts[PacketsReceived]++
		b.counts[PacketsDisconnectReceived]++
		c.end(b, ending{reason: ReasonNormal})
		return Stop, true
	}
	var found sighting
	if len(in) > 0 {
		found = p.backlog.add(in)
		c.unhandled.Add(found.messages)
		if p.unheard += len(in); found.packets > 0 || p.unheard >= uploadStep {
			p.unheard = 0
			p.heardAt.Store(b.now)
		}
		p.isHeld = p.room() <= 0
		p.notify()
	}
	isHeld := p.isHeld
	p.mu.Unlock()
	c.attend(b, found)
	if isHeld {
		return Hold, true
	}
	return ReadOn, true
}

// attend acts on those packets of a backlog that do not wait for their turn. No lock is held.
func (c *Conn) attend(b *Batch, found sighting) {
	for range found.pings {
		c.answerPing(b)
	}
	if found.cancelsWill {
		c.activity.Or(willCancelled)
	}
	if found.disconnects {
		c.markLeft(b)
	}
}

// lastHeard returns the instant from which the keep-alive counts, or false if the client's packets may be unread or it has gone already.
func (p *connPause) lastHeard() (at int64, isListening bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.heardAt.Load(), p.backlog.isScanned() && !p.isHeld && p.closed == nil
}

// noteAlive restarts the keep-alive.
func (c *Conn) noteAlive(now int64) {
	c.lastSeen.Store(now)
	if p := c.pause.Load(); p != nil {
		p.heardAt.Store(now)
	}
}

// timeOut closes a connection whose keep-alive has expired [MQTT-3.1.2-24] [MQTT-3.1.2-22]. As after a close by the client, the end and the
// will follow the input that has been read.
func (c *Conn) timeOut(b *Batch) {
	x := ending{reason: ReasonKeepAlive, code: packet.KeepAliveTimeout}
	if !c.postponeClose(x) {
		c.end(b, x)
		return
	}
	c.markLeft(b)
	c.mu.Lock()
	c.queueDisconnect(b, x)
	c.mu.Unlock()
	c.flush(b)
	c.discardOutput(b)
	c.t.Close()
}

// isReadAhead reports whether the packet that is being handled has passed the scan of a backlog.
func (c *Conn) isReadAhead() bool {
	p := c.pause.Load()
	return p != nil && p.hasScanned()
}

func (p *connPause) hasScanned() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.backlog.isScanned()
}

// postponeClose puts the end of the stream behind the input that is paused, and reports whether there is any.
func (c *Conn) postponeClose(x ending) bool {
	p := c.pause.Load()
	return p != nil && p.postponeClose(x)
}

func (p *connPause) postponeClose(x ending) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.outlivesClose || !p.hasInput() {
		return false
	}
	if p.closed == nil {
		p.closed = &x
	}
	return true
}

// notify wakes awaitInput. p.mu is held.
func (p *connPause) notify() {
	if p.changed != nil {
		close(p.changed)
		p.changed = nil
	}
}

// awaitInput lets the driver read until the backlog has more than n bytes, and returns a copy of it. open is false if the connection or ctx
// ends first.
func (p *connPause) awaitInput(ctx context.Context, n int) (in []byte, open bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for !p.isOver && ctx.Err() == nil {
		if in = slices.Concat(p.backlog.chunks...); len(in) > n {
			return in, true
		}
		changed, wasHeld := make(chan struct{}), p.isHeld
		p.changed, p.isHeld = changed, false
		p.mu.Unlock()
		if wasHeld {
			p.c.t.Resume()
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
		p.mu.Lock()
	}
	return nil, false
}

// cancel ends the wait of a connection that has ended, and discards its backlog.
func (p *connPause) cancel() {
	p.c.l.e.wheel.Stop(&p.timer)
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.call != nil {
		p.call.ticket.Cancel()
	}
	p.isOver = true
	p.backlog.discard()
	p.notify()
}

// resume ends a wait on the calling goroutine. It calls then and handles the backlog, until that is empty or another wait begins.
func (c *Conn) resume(then func(*Batch) Next) {
	b := c.l.e.borrowBatch()
	defer b.release()
	c.resumeOn(b, then)
}

// resumeOn is resume within the round of b.
func (c *Conn) resumeOn(b *Batch, then func(*Batch) Next) {
	c.beginHandling()
	defer c.endHandling()
	p := c.pause.Load()
	b.reply, b.hasRoutes = replyWait{}, false // the response must not depend on the Batch's last user
	next := then(b)                           // it can take long, so it is a part of the wait
	switch next {
	case Hold:
		next = c.startBlocking(b)
	case ReadOn:
		p.endWait()
	}
	if next == ReadOn && len(c.tail) > 0 {
		next = c.handleInput(b, nil)
	}
	for next == ReadOn {
		next = p.handleChunk(b)
	}
	b.fireHooks()
}

// resumeAside ends a wait that blocks no packet. A backlog gets its own goroutine, because the caller serves other connections too.
func (p *connPause) resumeAside(b *Batch) {
	p.mu.Lock()
	if len(p.backlog.chunks) == 0 {
		p.finish(b)
		return
	}
	p.mu.Unlock()
	b.e.workers.start(func() { p.c.resume(readOn) }) // if the engine is closing, it ends the connection
}

func readOn(*Batch) Next { return ReadOn }

// handleChunk handles the oldest chunk of the backlog. If there is none, it ends the pause and returns Stop.
func (p *connPause) handleChunk(b *Batch) Next {
	p.mu.Lock()
	if len(p.backlog.chunks) == 0 {
		p.finish(b)
		return Stop
	}
	chunk := p.backlog.take(p.c.chunkSize())
	p.mu.Unlock()
	defer bufpool.Put(chunk)
	if !p.c.ofClient() {
		b.counts[BytesReceived] += int64(len(chunk)) // feedLink subtracts them
	}
	return p.c.handleInput(b, chunk)
}

// finish ends a pause whose backlog is empty, and returns the input to the driver. It is called with p.mu held, and unlocks it.
func (p *connPause) finish(b *Batch) {
	c, closed, wasHeld := p.c, p.closed, p.isHeld
	if p.isOver {
		p.mu.Unlock()
		return
	}
	if wasHeld || !p.backlog.isScanned() { // the node has not been listening, which must not count against the client
		p.heardAt.Store(b.now)
	}
	c.lastSeen.Store(p.heardAt.Load())
	c.restartIdleTimeout(b.now)
	p.isOver = true
	p.backlog.discard()
	c.pause.Store(nil)
	p.mu.Unlock()
	switch {
	case closed != nil:
		c.end(b, *closed)
	case wasHeld:
		c.t.Resume()
	}
}

// pauseUntil begins a timed wait.
func (c *Conn) pauseUntil(b *Batch, reason pauseReason, until int64) Next {
	b.counts[RateHolds]++
	p, next := c.suspend(b, reason, nil)
	if next != Stop {
		p.until = until
		p.setTimer(b, reason)
	}
	return next
}

func (p *connPause) setTimer(b *Batch, reason pauseReason) {
	interval := pauseCheckInterval
	if reason == forCongestion {
		interval = 1 // the next tick
	}
	b.e.setTimer(&p.timer, min(p.until, b.now+interval))
}

// fire examines a timed wait. What a rate limit lets pass is little, so the timer's goroutine handles it.
func (p *connPause) fire(b *Batch) {
	c := p.c
	p.mu.Lock()
	reason, isOver := p.reason, p.isOver
	p.mu.Unlock()
	isDue := b.now >= p.until
	switch {
	case isOver:
	case reason == forCongestion && c.link == nil && b.e.isBackedUp():
		b.e.setTimer(&p.timer, b.now+pauseCheckInterval)
	case reason == forCongestion && (isDue || !c.mustYield()):
		c.pause.Load().resumeAside(b)
	case reason != forCongestion && (isDue || c.limits.outdated(c)):
		c.resume(readOn)
	default:
		p.setTimer(b, reason)
	}
}
