package engine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/list"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
)

// AuthLimits bounds the concurrency, queue length and waiting times of one Blocking authenticator, Blocking method or
// ACL source. A zero field takes its value from Settings.AuthLimits, or else from DefaultAuthLimits.
type AuthLimits struct {
	Concurrent   int           // maximum number of concurrent calls
	Queue        int           // maximum number of clients waiting for a call to start
	QueueTimeout time.Duration // maximum time that a client waits in the queue
	// Timeout is the maximum duration of a call. It is separate from QueueTimeout because, with a single deadline,
	// clients would reach the front of an overloaded queue with no time left for their call.
	Timeout time.Duration
	// TimeoutKey names the configuration key for Timeout in log messages. The default is auth.timeout.
	TimeoutKey string
}

// DefaultAuthLimits returns the default limits, which are sized for 50,000 clients that reconnect at once. With 64
// concurrent calls, they all log in within 4 s if a call takes 5 ms, or within 39 s if it takes 50 ms. The queue holds
// twice that many clients. Most client libraries give up after 30 s, so the queue timeout affects only those that do
// not. The call timeout is far above the latency of a healthy backend.
func DefaultAuthLimits() AuthLimits {
	return AuthLimits{Concurrent: 64, Queue: 100_000, QueueTimeout: time.Minute,
		Timeout: 10 * time.Second, TimeoutKey: "auth.timeout"}
}

// Limited is implemented by a Blocking authenticator, Blocking method or ACL source that has its own limits, for
// example to match its connection pool. The limits may change at any time. AuthLimits must not block.
type Limited interface{ AuthLimits() AuthLimits }

// A Screener is a Blocking Authenticator that can decide some logins without blocking, such as those without a
// password. Screen is called first and must not block. Authenticate is called only if known is false.
type Screener interface {
	Screen(r *ConnectRequest) (d Decision, known bool)
}

// or returns l with its zero fields taken from l2.
func (l AuthLimits) or(l2 AuthLimits) AuthLimits {
	return AuthLimits{
		Concurrent: cmp.Or(l.Concurrent, l2.Concurrent), Queue: cmp.Or(l.Queue, l2.Queue),
		QueueTimeout: cmp.Or(l.QueueTimeout, l2.QueueTimeout),
		Timeout:      cmp.Or(l.Timeout, l2.Timeout), TimeoutKey: cmp.Or(l.TimeoutKey, l2.TimeoutKey),
	}
}

// AuthWait reports the load on the Blocking authenticators and methods that have the same name.
type AuthWait struct {
	Name   string
	Asked  int // calls in progress, including those whose client has timed out or disconnected
	Queued int // clients in the queue
}

// AuthWaits returns the current load on each Blocking authenticator and method, sorted by name.
func (e *Engine) AuthWaits() []AuthWait {
	var pools []*authPool
	for _, l := range e.authenticators.get() {
		pools = append(pools, l.value.pool)
	}
	e.methods.mu.RLock()
	for _, m := range e.methods.m {
		pools = append(pools, m.pool)
	}
	e.methods.mu.RUnlock()
	return e.sumWaits(pools)
}

// sumWaits adds up the load of the pools by name. It skips nil pools.
func (e *Engine) sumWaits(pools []*authPool) (out []AuthWait) {
	e.suspended.mu.Lock()
	defer e.suspended.mu.Unlock()
	for _, d := range pools {
		if d == nil {
			continue
		}
		i, found := slices.BinarySearchFunc(out, d.name,
			func(w AuthWait, name string) int { return cmp.Compare(w.Name, name) })
		if !found {
			out = slices.Insert(out, i, AuthWait{Name: d.name})
		}
		out[i].Asked += d.busy
		out[i].Queued += d.waiting
	}
	return out
}

func (l AuthLimits) validate() error {
	if l.Concurrent < 0 || l.Queue < 0 || l.QueueTimeout < 0 || l.Timeout < 0 {
		return fmt.Errorf("%w: AuthLimits values must not be negative", ErrBadSetting)
	}
	return nil
}

// authPool runs the blocking calls of one authenticator, auth method or ACL source, with bounded concurrency and a
// bounded queue. Each backend has its own pool, so a slow backend delays only the clients that need it. A worker that
// finishes a call takes the next client from the queue. A call that ignores its context keeps its worker, so the number
// of goroutines stays bounded.
//
// The pool fails closed. If a login cannot be queued or times out, the client is refused, and neither the next
// authenticator nor AllowAnonymous is tried. This holds even if the authenticator returns Ignore on cancellation.
type authPool struct {
	e         *Engine
	name      string
	access    bool    // the backend is an ACL source
	limited   Limited // nil unless the backend has its own limits
	logLimits [numOverloadReasons]loglimit.Limiter
	ctx       context.Context // canceled when the backend is removed or the engine closes
	cancel    context.CancelFunc

	// The remaining fields are guarded by e.suspended.mu.
	busy    int // running workers, each with one call
	waiting int // clients in the queue
	queue   list.List[*suspension]
	closed  bool
}

// authPoolIfBlocking returns a new pool for a, or nil if a is not Blocking.
func (e *Engine) authPoolIfBlocking(name string, a any) *authPool {
	if bl, ok := a.(Blocking); !ok || !bl.Blocking() {
		return nil
	}
	return e.newAuthPool(name, a)
}

// newAuthPool returns a new pool for backend a.
func (e *Engine) newAuthPool(name string, a any) *authPool {
	d := &authPool{e: e, name: name}
	d.limited, _ = a.(Limited)
	d.ctx, d.cancel = context.WithCancel(e.ctx)
	return d
}

func (d *authPool) limits() AuthLimits {
	l := d.e.settings.Load().AuthLimits.or(DefaultAuthLimits())
	if d.limited != nil {
		l = d.limited.AuthLimits().or(l)
	}
	return l
}

// overloadReason is the reason why a pool produced no result for a client.
type overloadReason int

const (
	queueFull overloadReason = iota
	queueTimeout
	callTimeout
	numOverloadReasons
)

var errCallTimeout = errors.New("request timed out")

// submit schedules work for q. A retried ACL lookup first waits for its backoff. The context passed to work is canceled
// when the connection ends or the call times out.
func (d *authPool) submit(b *Batch, q *suspension, work func(context.Context) func(*Batch) Next) Next {
	if q.lookup == nil || q.lookup.backoff == 0 {
		return d.enqueue(b, q, work)
	}
	d.e.suspended.mu.Lock()
	defer d.e.suspended.mu.Unlock()
	q.pool, q.work, q.state, q.due = d, work, waitBackoff, b.now+int64(q.lookup.backoff)
	d.e.setTimer(&q.timer, q.due)
	return Hold
}

// enqueue adds q to the queue and starts a worker if the limit allows. If the queue is full or the pool is closed, it
// refuses the client or runs the fallback.
func (d *authPool) enqueue(b *Batch, q *suspension, work func(context.Context) func(*Batch) Next) Next {
	l, p := d.limits(), &d.e.suspended
	p.mu.Lock()
	free := d.busy < l.Concurrent
	if d.closed || !free && d.waiting >= l.Queue {
		closed := d.closed
		p.mu.Unlock()
		if !closed {
			d.reportOverload(b, q, queueFull)
		}
		if q.fallback == nil {
			return q.c.refuseUnavailable(b)
		}
		// Use another goroutine, because the connection may have a lot of buffered input and the driver has other
		// connections to serve.
		if !d.e.workers.start(func() { q.resume(q.fallback) }) {
			return q.abortOnClose(b)
		}
		return Hold
	}
	q.pool, q.work, q.state, q.due = d, work, waitQueued, b.now+int64(l.QueueTimeout)
	d.push(q)
	d.e.setTimer(&q.timer, q.due)
	var first *suspension
	if free {
		d.busy++
		first = d.pop(b.now, l)
	}
	p.mu.Unlock()
	if free {
		d.start(first)
	}
	return Hold
}

// start starts a worker for q. The caller has already counted it in d.busy.
func (d *authPool) start(q *suspension) {
	if d.e.workers.start(func() { d.serve(q) }) {
		return
	}
	p := &d.e.suspended
	p.mu.Lock()
	d.busy--
	p.mu.Unlock()
	if first, _ := q.finishCall(); first { // the engine is closing
		b := d.e.borrowBatch()
		q.abortOnClose(b)
		b.release()
	}
}

// abortOnClose ends the wait of q because the engine is closing.
func (q *suspension) abortOnClose(b *Batch) Next {
	if q.c == nil {
		return q.fallback(b)
	}
	return q.c.refuseShuttingDown(b)
}

// serve is the worker loop. It makes the call for q and continues its connection, and then does the same for each
// queued client.
func (d *authPool) serve(q *suspension) {
	for ; q != nil; q = d.next() {
		var then func(*Batch) Next
		if q.ctx.Err() == nil {
			then = q.work(q.ctx)
		}
		switch first, valid := q.finishCall(); {
		case !first: // the client has disconnected or timed out
		case valid:
			q.resume(then)
		case q.fallback != nil:
			q.resume(q.fallback)
		default:
			q.resume(q.c.refuseUnavailable)
		}
	}
}

// next dequeues the next client for a worker. It returns nil if the worker should exit.
func (d *authPool) next() *suspension {
	l, now, p := d.limits(), d.e.time(), &d.e.suspended
	p.mu.Lock()
	if d.queue.Empty() || d.busy > l.Concurrent {
		d.busy--
		p.mu.Unlock()
		return nil
	}
	q := d.pop(now, l)
	var more *suspension // for an additional worker, if the limit was raised
	if !d.queue.Empty() && d.busy < l.Concurrent {
		d.busy++
		more = d.pop(now, l)
	}
	p.mu.Unlock()
	if more != nil {
		d.start(more)
	}
	return q
}

// push appends q to the queue. e.suspended.mu is held.
func (d *authPool) push(q *suspension) {
	d.queue.Push(&q.node, q)
	d.waiting++
}

// unlink removes q from the queue. e.suspended.mu is held.
func (d *authPool) unlink(q *suspension) {
	d.queue.Remove(&q.node)
	d.waiting--
}

// pop dequeues the first client and starts its call timeout. e.suspended.mu is held.
func (d *authPool) pop(now int64, l AuthLimits) *suspension {
	q := d.queue.First()
	d.unlink(q)
	q.state, q.due = waitRunning, now+int64(l.Timeout)
	q.ctx, q.cancel = context.WithCancelCause(d.ctx)
	d.e.setTimer(&q.timer, q.due)
	return q
}

// close is called when the backend is removed. It cancels running calls and ends the wait of every queued client.
// Logins are refused rather than passed down the chain, where they might be accepted as anonymous.
func (d *authPool) close() {
	p := &d.e.suspended
	var list []*suspension
	p.mu.Lock()
	d.closed = true
	for q := d.queue.First(); q != nil; q = d.queue.First() {
		q.endWait()
		list = append(list, q)
	}
	p.mu.Unlock()
	d.cancel()
	for len(list) > 0 {
		chunk := list[:min(len(list), 1000)]
		list = list[len(chunk):]
		b := d.e.borrowBatch()
		for _, q := range chunk {
			q.runFallback(b)
		}
		b.release()
	}
}

// reportOverload counts and logs a call that was not made or that timed out.
func (d *authPool) reportOverload(b *Batch, q *suspension, why overloadReason) {
	l := d.limits()
	count, key, reason := AuthTimeout, "auth.queue_timeout", "timed out in the queue"
	switch why {
	case queueFull:
		count, key, reason = AuthQueueFull, "auth.max_queue_len", "queue is full"
	case callTimeout:
		key, reason = l.TimeoutKey, "request timed out"
	}
	if d.access {
		count += AccessQueueFull - AuthQueueFull
	}
	b.counts[count]++
	suppressed, ok := mayLog(&d.logLimits[why], b.now)
	switch {
	case !ok:
	case q.c == nil:
		d.e.log.Error("access rules for a will or plugin could not be fetched: source is too slow", "reason", reason,
			"source", d.name, "key", key, loglimit.Key, suppressed)
	case d.access:
		d.e.log.Error("access rules could not be fetched: source is too slow", "reason", reason,
			"source", d.name, "key", key, "clientid", q.c.clientID(),
			"peer", q.c.info.Peer, "listener", q.c.l.name(), loglimit.Key, suppressed)
	default:
		d.e.log.Error("client refused: authenticator is too slow", "reason", reason,
			"authenticator", d.name, "key", key, "clientid", q.c.clientID(),
			"peer", q.c.info.Peer, "listener", q.c.l.name(), loglimit.Key, suppressed)
	}
}

// refuseUnavailable ends a connection whose login or re-authentication could not be checked.
func (c *Conn) refuseUnavailable(b *Batch) Next {
	if c.session == nil {
		return c.refuse(b, packet.ServerUnavailable)
	}
	c.hs = nil
	c.end(b, ending{reason: ReasonBusy, code: packet.ServerBusy}) // 0x88 is not valid in DISCONNECT
	return Stop
}
