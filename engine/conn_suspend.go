package engine

import (
	"context"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/list"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// suspensions tracks the suspended connections. A connection is suspended while it waits for a blocking call (see
// Conn.runBlocking) or for its publish rate limit. Its input is buffered meanwhile, and the goroutine that ends the
// wait continues to parse it.
//
// A connection that waits in an auth pool is still read until more input arrives. Otherwise a closed TCP connection
// would go unnoticed, and the backend would be queried for a client that has left. End of stream or DISCONNECT removes
// the client from the queue or cancels its call. Any other input is buffered and handled even if the client then closes
// the connection, because some devices send CONNECT and PUBLISH and close without waiting.
type suspensions struct {
	mu sync.Mutex // guards the map and every suspension and authPool; only wheel.mu may be taken under it
	of map[*Conn]*suspension
}

// suspension is the state of one suspended connection, or of an ACL lookup that has no connection.
type suspension struct {
	c    *Conn  // nil for a lookup on behalf of a will or a plugin
	in   []byte // input that arrived during the suspension
	held bool   // the driver was told to stop reading

	// The remaining fields are used only in an auth pool.
	pool     *authPool
	work     func(context.Context) func(*Batch) Next
	fallback func(*Batch) Next // runs if the call cannot be made or times out; nil refuses the client
	lookup   *aclLookup        // set if the pool belongs to an ACL source
	state    waitState
	due      int64 // instant at which the current state times out
	timer    timer
	ctx      context.Context
	cancel   context.CancelCauseFunc
	node     list.Node[*suspension] // entry in the pool's queue
}

// suspendedCheckInterval is how often the timer of a suspended connection fires, so that its idle and keep-alive checks
// continue after the suspension.
const suspendedCheckInterval = 10 * time.Second

// waitState is the progress of a suspension through an auth pool.
type waitState byte

const (
	waitDone    waitState = iota // not waiting; the goroutine that sets this state continues the connection
	waitQueued                   // in the pool's queue
	waitRunning                  // the call is in progress
	waitBackoff                  // between two attempts of an ACL lookup
)

// suspend marks c as suspended. reading means that the driver continues to read. again reports whether c was already
// suspended, in which case its suspension is reused.
func (p *suspensions) suspend(c *Conn, reading bool) (q *suspension, again bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if q := p.of[c]; q != nil {
		return q, true
	}
	if p.of == nil {
		p.of = map[*Conn]*suspension{}
	}
	q = &suspension{c: c, held: !reading}
	q.timer.Owner = q
	p.of[c] = q
	c.suspended.Store(true)
	return q, false
}

// endWait takes q out of its pool and cancels its call. The caller becomes responsible for continuing the connection.
// e.suspended.mu is held.
func (q *suspension) endWait() {
	if q.state == waitQueued {
		q.pool.unlink(q)
	}
	q.state = waitDone
	q.pool.e.wheel.Stop(&q.timer)
	if q.cancel != nil {
		q.cancel(context.Canceled)
		q.cancel = nil
	}
}

// finishCall ends the wait after q's call has returned. first is false if a timeout or a disconnect had already ended
// it. valid reports whether the call returned before its context was canceled.
func (q *suspension) finishCall() (first, valid bool) {
	p := &q.pool.e.suspended
	p.mu.Lock()
	defer p.mu.Unlock()
	if q.state != waitRunning {
		return false, false
	}
	valid = q.ctx.Err() == nil
	q.endWait()
	return true, valid
}

// fire handles the timer of q: it retries a lookup after its backoff, or times out a queued or running call.
func (q *suspension) fire(b *Batch) {
	p := &b.e.suspended
	p.mu.Lock()
	if q.state == waitDone {
		p.mu.Unlock()
		return
	}
	if b.now < q.due {
		b.e.setTimer(&q.timer, q.due)
		p.mu.Unlock()
		return
	}
	if q.state == waitBackoff {
		q.endWait()
		p.mu.Unlock()
		q.pool.enqueue(b, q, q.work)
		return
	}
	why := queueTimeout
	if q.state == waitRunning {
		why = callTimeout
		q.cancel(errCallTimeout)
		if q.lookup != nil {
			q.lookup.timedOut = true
		}
	}
	q.endWait()
	p.mu.Unlock()
	q.pool.reportOverload(b, q, why)
	q.runFallback(b)
}

// runFallback continues without a result. The caller has ended the wait.
func (q *suspension) runFallback(b *Batch) {
	if q.fallback == nil {
		q.c.refuseUnavailable(b)
	} else {
		q.resume(q.fallback)
	}
}

// resume calls then and, if q has a connection, continues with its buffered input.
func (q *suspension) resume(then func(*Batch) Next) {
	if q.c != nil {
		q.c.resume(then)
		return
	}
	b := q.pool.e.borrowBatch()
	then(b)
	b.release()
}

// remove drops the suspension of a connection that has ended, and cancels its call.
func (p *suspensions) remove(c *Conn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if q := p.of[c]; q != nil {
		if q.state != waitDone {
			q.endWait()
		}
		delete(p.of, c)
	}
}

// takeInput returns the input that was buffered during the suspension. If there is none, it ends the suspension and
// tells the driver to read again.
func (p *suspensions) takeInput(c *Conn, now int64) (in []byte, over bool) {
	c.lastSeen.Store(now) // time spent suspended does not count against the keep-alive
	c.mu.Lock()
	if !c.ready {
		c.connectedAt = now
	}
	c.mu.Unlock()
	p.mu.Lock()
	q := p.of[c]
	if q == nil {
		p.mu.Unlock()
		return nil, true
	}
	if in, q.in = q.in, nil; len(in) > 0 {
		p.mu.Unlock()
		return in, false
	}
	delete(p.of, c)
	c.suspended.Store(false)
	held := q.held
	p.mu.Unlock()
	if held {
		c.t.Resume()
	}
	return nil, true
}

// bufferInput buffers the input of a suspended connection. It returns false if the suspension has already ended.
func (c *Conn) bufferInput(b *Batch, in []byte) (Next, bool) {
	p := &b.e.suspended
	p.mu.Lock()
	q := p.of[c]
	if q == nil {
		p.mu.Unlock()
		return ReadOn, false
	}
	if !q.held && q.state != waitDone && len(in) > 1 && packet.Type(in[0]>>4) == packet.TypeDisconnect &&
		c.session == nil {
		q.endWait()
		p.mu.Unlock()
		b.counts[PacketsReceived]++
		b.counts[PacketsDisconnectReceived]++
		c.end(b, ending{reason: ReasonNormal})
		return Stop, true
	}
	defer p.mu.Unlock()
	if len(in) > 0 {
		q.in, q.held = append(q.in, in...), true
	}
	if q.held {
		return Hold, true
	}
	return ReadOn, true
}

// resume continues a suspended connection on the calling goroutine. It calls then and parses the buffered input, until
// the input is exhausted, the connection is suspended again, or it ends.
func (c *Conn) resume(then func(*Batch) Next) {
	e := c.l.e
	b := e.borrowBatch()
	b.staged = 0 // the response must not wait for what the Batch's last user has staged
	next := then(b)
	if next == Hold {
		next = c.startBlocking(b)
	}
	if next == ReadOn && len(c.tail) > 0 {
		next = c.read(b, nil)
	}
	for {
		now := b.now
		b.release()
		if next != ReadOn {
			return
		}
		in, over := e.suspended.takeInput(c, now)
		if over {
			return
		}
		b = e.borrowBatch()
		if c.limits != nil { // Feed buffered these bytes without charging them
			c.limits.chargeBytes(b.now, len(in))
		}
		next = c.read(b, in)
	}
}
