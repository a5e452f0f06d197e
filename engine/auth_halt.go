package engine

import (
	"context"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/list"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// halts are the connections that have another goroutine work for them, or wait for one: see Conn.handOver.
//
// A client that waits at a desk is still read until it says something: with TCP nobody would hear otherwise that it has
// gone, and the database would be asked about it. An end or DISCONNECT takes it out of the queue, or ends the context
// of the question. What else it says is kept, and served even if it has gone then: devices send CONNECT, PUBLISH and an
// end in one go.
type halts struct {
	mu sync.Mutex // a leaf but for wheel.mu; guards what all of them have
	of map[*Conn]*halt
}

// halt is a connection while it waits.
type halt struct {
	c    *Conn  // nil: no connection waits, but a will or a plugin
	in   []byte // input that has come meanwhile
	held bool   // the driver was told to read nothing more

	// Of those that wait at a desk.
	desk     *desk
	work     func(context.Context) func(*Batch) Next
	unasked  func(*Batch) Next // what follows without an answer; nil: the client is refused
	question *question         // nil unless the desk is that of a source
	state    turn
	due      int64 // when the client is refused, ns since the epoch
	timer    timer
	ctx      context.Context
	cancel   context.CancelCauseFunc
	place    list.Node[*halt] // in the queue of the desk
}

// haltLook is the time between two looks at a connection that waits.
const haltLook = 10 * time.Second

// turn says how far it is with a client that waits for an authenticator.
type turn byte

const (
	turnOver  turn = iota // or there was none: whoever has set it goes on with the connection
	turnWaits             // in the queue
	turnAsks
	turnPauses // between two attempts of a question
)

// halt notes that c waits from now on. reading says that the driver reads on.
func (p *halts) halt(c *Conn, reading bool) (q *halt, again bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if q := p.of[c]; q != nil {
		return q, true
	}
	if p.of == nil {
		p.of = map[*Conn]*halt{}
	}
	q = &halt{c: c, held: !reading}
	q.timer.Owner = q
	p.of[c] = q
	c.halted.Store(true)
	return q, false
}

// endTurn ends the turn of q: nobody else goes on with its connection. e.halts.mu is held.
func (q *halt) endTurn() {
	if q.state == turnWaits {
		q.desk.unlink(q)
	}
	q.state = turnOver
	q.desk.e.wheel.Stop(&q.timer)
	if q.cancel != nil {
		q.cancel(context.Canceled)
		q.cancel = nil
	}
}

// answered ends the turn of q unless that was done already. valid says that the answer came in time.
func (q *halt) answered() (first, valid bool) {
	p := &q.desk.e.halts
	p.mu.Lock()
	defer p.mu.Unlock()
	if q.state != turnAsks {
		return false, false
	}
	valid = q.ctx.Err() == nil
	q.endTurn()
	return true, valid
}

// fire is called by the wheel when the time may be over.
func (q *halt) fire(b *Batch) {
	p := &b.e.halts
	p.mu.Lock()
	if q.state == turnOver {
		p.mu.Unlock()
		return
	}
	if b.now < q.due {
		b.e.wheel.Set(&q.timer, q.due)
		p.mu.Unlock()
		return
	}
	if q.state == turnPauses {
		q.endTurn()
		p.mu.Unlock()
		q.desk.queueUp(b, q, q.work)
		return
	}
	why := queueSlow
	if q.state == turnAsks {
		why = noAnswer
		q.cancel(errNoAnswer)
		if q.question != nil {
			q.question.timedOut = true
		}
	}
	q.endTurn()
	p.mu.Unlock()
	q.desk.tell(b, q, why)
	q.giveUp(b)
}

// giveUp goes on without an answer. Nobody else goes on with its connection.
func (q *halt) giveUp(b *Batch) {
	if q.unasked == nil {
		q.c.unavailable(b)
	} else {
		q.goOn(q.unasked)
	}
}

// goOn does what follows the wait.
func (q *halt) goOn(then func(*Batch) Next) {
	if q.c != nil {
		q.c.carryOn(then)
		return
	}
	b := q.desk.e.borrow()
	then(b)
	b.giveBack()
}

// leave forgets a connection that has ended. What it waited for is not asked any more.
func (p *halts) leave(c *Conn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if q := p.of[c]; q != nil {
		if q.state != turnOver {
			q.endTurn()
		}
		delete(p.of, c)
	}
}

// rest gives the input that has come meanwhile. Without any the halt is over, and the driver goes on.
func (p *halts) rest(c *Conn, now int64) (in []byte, over bool) {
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
	c.halted.Store(false)
	held := q.held
	p.mu.Unlock()
	if held {
		c.t.Resume()
	}
	return nil, true
}

// hear takes input of a connection that waits. It reports false if it does not wait any more.
func (c *Conn) hear(b *Batch, in []byte) (Next, bool) {
	p := &b.e.halts
	p.mu.Lock()
	q := p.of[c]
	if q == nil {
		p.mu.Unlock()
		return ReadOn, false
	}
	if !q.held && q.state != turnOver && len(in) > 1 && packet.Type(in[0]>>4) == packet.TypeDisconnect &&
		c.session == nil {
		q.endTurn()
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

// carryOn goes on with a connection that has waited, and with the input that has come meanwhile.
func (c *Conn) carryOn(then func(*Batch) Next) {
	e := c.l.e
	b := e.borrow()
	next := then(b)
	if next == Hold {
		next = c.launch(b)
	}
	if next == ReadOn && len(c.tail) > 0 {
		next = c.read(b, nil)
	}
	for {
		now := b.now
		b.giveBack()
		if next != ReadOn {
			return
		}
		in, over := e.halts.rest(c, now)
		if over {
			return
		}
		b = e.borrow()
		next = c.read(b, in)
	}
}
