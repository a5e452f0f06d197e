package engine

import (
	"context"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/list"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// suspensions are the connections that have another goroutine work for them, or wait for one: see Conn.handOver.
//
// A client that waits at a desk is still read until it says something: with TCP nobody would hear otherwise that it has
// gone, and the database would be asked about it. An end or DISCONNECT takes it out of the queue, or ends the context
// of the question. What else it says is kept, and served even if it has gone then: devices send CONNECT, PUBLISH and an
// end in one go.
type suspensions struct {
	mu sync.Mutex // a leaf but for wheel.mu; guards what all of them have
	of map[*Conn]*suspension
}

// suspension is a connection while it waits.
type suspension struct {
	c    *Conn  // nil: no connection waits, but a will or a plugin
	in   []byte // input that has come meanwhile
	held bool   // the driver was told to read nothing more

	// Of those that wait at a desk.
	pool     *authPool
	work     func(context.Context) func(*Batch) Next
	fallback func(*Batch) Next // what follows without an answer; nil: the client is refused
	lookup   *aclLookup        // nil unless the desk is that of a source
	state    waitState
	due      int64 // when the client is refused, ns since the epoch
	timer    timer
	ctx      context.Context
	cancel   context.CancelCauseFunc
	place    list.Node[*suspension] // in the queue of the desk
}

// suspendedCheckInterval is the time between two looks at a connection that waits.
const suspendedCheckInterval = 10 * time.Second

// waitState says how far it is with a client that waits for an authenticator.
type waitState byte

const (
	waitDone   waitState = iota // or there was none: whoever has set it goes on with the connection
	waitQueued                  // in the queue
	waitRunning
	waitBackoff // between two attempts of a question
)

// suspend notes that c waits from now on. reading says that the driver reads on.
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

// endWait ends the turn of q: nobody else goes on with its connection. e.halts.mu is held.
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

// finishCall ends the turn of q unless that was done already. valid says that the answer came in time.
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

// fire is called by the wheel when the time may be over.
func (q *suspension) fire(b *Batch) {
	p := &b.e.suspended
	p.mu.Lock()
	if q.state == waitDone {
		p.mu.Unlock()
		return
	}
	if b.now < q.due {
		b.e.wheel.Set(&q.timer, q.due)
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
	q.giveUp(b)
}

// giveUp goes on without an answer. Nobody else goes on with its connection.
func (q *suspension) giveUp(b *Batch) {
	if q.fallback == nil {
		q.c.unavailable(b)
	} else {
		q.resume(q.fallback)
	}
}

// resume does what follows the wait.
func (q *suspension) resume(then func(*Batch) Next) {
	if q.c != nil {
		q.c.resume(then)
		return
	}
	b := q.pool.e.borrowBatch()
	then(b)
	b.release()
}

// remove forgets a connection that has ended. What it waited for is not asked any more.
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

// takeInput gives the input that has come meanwhile. Without any the halt is over, and the driver goes on.
func (p *suspensions) takeInput(c *Conn, now int64) (in []byte, over bool) {
	c.lastSeen.Store(now) // nobody can blame it for silence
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

// bufferInput takes input of a connection that waits. It reports false if it does not wait any more.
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

// resume goes on with a connection that has waited, and with the input that has come meanwhile.
func (c *Conn) resume(then func(*Batch) Next) {
	e := c.l.e
	b := e.borrowBatch()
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
		next = c.read(b, in)
	}
}
