package engine

import (
	"context"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// suspensions tracks the suspended connections. A connection is suspended while it waits for a blocking call (see
// Conn.runBlocking) or for its publish rate limit. Its input is buffered meanwhile, and the goroutine that ends the
// wait continues to parse it.
//
// A connection that waits in an auth pool is still read until more input arrives. Otherwise a closed TCP connection
// would go unnoticed, and the backend would be queried for a client that has left. End of stream or DISCONNECT removes
// the client from the pool. Any other input is buffered and handled even if the client then closes
// the connection, because some devices send CONNECT and PUBLISH and close without waiting.
type suspensions struct {
	mu sync.Mutex // guards the map and every suspension; taken before the lock of an auth pool
	of map[*Conn]*suspension
}

// suspension is the state of one suspended connection.
type suspension struct {
	in    []byte    // input that arrived during the suspension
	held  bool      // the driver was told to stop reading
	call  *poolCall // what it waits for in an auth pool, or nil
	where placement // where its message waits to be published, or publishNow if it waits for something else

	changed chan struct{} // closed when in grows or the connection ends; nil if nobody waits for that
}

func (q *suspension) notify() {
	if q.changed != nil {
		close(q.changed)
		q.changed = nil
	}
}

// suspendedCheckInterval is how often the timer of a suspended connection fires, so that its idle and keep-alive checks
// continue after the suspension.
const suspendedCheckInterval = 10 * time.Second

// suspend marks c as suspended. call may be nil. reading means that the driver continues to read. again reports whether c was
// already suspended, in which case its suspension is reused.
func (p *suspensions) suspend(c *Conn, call *poolCall, reading bool, where placement) (again bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if q := p.of[c]; q != nil {
		q.call, q.where = call, where
		return true
	}
	if p.of == nil {
		p.of = map[*Conn]*suspension{}
	}
	p.of[c] = &suspension{held: !reading, call: call, where: where}
	c.suspended.Store(true)
	return false
}

// isPostponed reports whether c only waits for its turn in an event loop or a lane.
func (p *suspensions) isPostponed(c *Conn) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	q := p.of[c]
	return q != nil && q.where != publishNow
}

// remove drops the suspension of a connection that has ended, and ends its wait.
func (p *suspensions) remove(c *Conn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if q := p.of[c]; q != nil {
		if q.call != nil {
			q.call.ticket.Cancel()
		}
		q.notify()
		delete(p.of, c)
	}
}

// awaitInput lets the driver read until more than n bytes are buffered for the suspended connection c, and returns them without taking
// them. open is false if the connection or ctx ends first.
func (p *suspensions) awaitInput(ctx context.Context, c *Conn, n int) (in []byte, open bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for q := p.of[c]; q != nil && ctx.Err() == nil; q = p.of[c] {
		if len(q.in) > n {
			return q.in, true
		}
		changed, held := make(chan struct{}), q.held
		q.changed, q.held = changed, false
		p.mu.Unlock()
		if held {
			c.t.Resume()
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
		p.mu.Lock()
	}
	return nil, false
}

// takeInput returns the input that was buffered during the suspension of c. If there is none, it ends the suspension and tells the driver to read again.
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
	if !q.held && len(in) > 1 && packet.Type(in[0]>>4) == packet.TypeDisconnect && q.call != nil && q.call.login && q.call.ticket.Cancel() {
		p.mu.Unlock()
		b.counts[PacketsReceived]++
		b.counts[PacketsDisconnectReceived]++
		c.end(b, ending{reason: ReasonNormal})
		return Stop, true
	}
	defer p.mu.Unlock()
	if len(in) > 0 {
		q.in, q.held = append(q.in, in...), true
		q.notify()
	}
	if q.held {
		return Hold, true
	}
	return ReadOn, true
}

// resume continues a suspended connection on the calling goroutine. It calls then and parses the buffered input, until
// the input is exhausted, the connection is suspended again, or it ends.
func (c *Conn) resume(then func(*Batch) Next) {
	b := c.l.e.borrowBatch()
	defer b.release()
	c.resumeOn(b, then)
}

// resumeOn is resume within the round of b.
func (c *Conn) resumeOn(b *Batch, then func(*Batch) Next) {
	c.beginHandling()
	defer c.endHandling()
	b.reply, b.hasRoutes = replyWait{}, false // the response must not depend on the Batch's last user
	next := then(b)
	if next == Hold {
		next = c.startBlocking(b)
	}
	if next == ReadOn && len(c.tail) > 0 {
		next = c.readResumed(b, nil)
	}
	for next == ReadOn {
		in, over := b.e.suspended.takeInput(c, b.now)
		if over {
			break
		}
		next = c.readBuffered(b, in)
	}
	b.fireHooks()
}

// readBuffered parses input that has arrived during a suspension.
func (c *Conn) readBuffered(b *Batch, in []byte) Next {
	if c.limits != nil { // Feed buffered these bytes without charging them
		c.limits.chargeBytes(b.now, len(in))
	}
	return c.readResumed(b, in)
}

// readResumed parses c.tail and then in, on behalf of Feed.
func (c *Conn) readResumed(b *Batch, in []byte) Next {
	if c.link == nil {
		return c.read(b, in)
	}
	b.counts[BytesReceived] += int64(len(in)) // feedLink subtracts them
	return c.feedLink(b, in)
}
