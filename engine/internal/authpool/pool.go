// Package authpool runs the blocking calls of one authenticator or source of access rules, with bounded concurrency and a bounded
// queue.
//
// A worker that finishes a call takes the next job in the order of [overload.Queue]. Each wait ends exactly once: with the result of
// its call, with a [Failure], or by [Ticket.Cancel]. A call keeps its worker until it returns. Only its timeout and the closing of the
// pool cancel it, because a back end goes on working on a canceled request, and would get more than the pool allows.
// Times are instants in nanoseconds on the caller's clock.
package authpool

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/overload"
)

// Limits bound a pool.
type Limits struct {
	Concurrent, Queue     int
	QueueTimeout, Timeout time.Duration // of the wait for a worker, and of the call
}

// A Host is what a pool needs from the program. Its methods are called with no lock held.
type Host interface {
	Limits() Limits // they may change at any time
	Now() int64
	// Go calls f on a new goroutine, or returns false if the program is stopping.
	Go(f func()) bool
}

// A Job is a call, and whoever waits for it.
type Job interface {
	// Call may block until ctx is done. The worker calls the result, unless the wait has ended otherwise.
	Call(ctx context.Context) (then func())
	// Fail ends the wait with Canceled or Stopping. The other failures are returned to the caller that causes them.
	Fail(Failure)
	// SetTimer asks for a call of Ticket.Expire at the given instant, or for none after 0. The pool is locked.
	SetTimer(at int64)
}

// A Failure is the reason why a job gets no result. The zero value is none.
type Failure uint8

const (
	QueueFull Failure = 1 + iota
	QueueTimeout
	CallTimeout
	Closed   // the pool was closed before the call
	Canceled // the pool was closed during the call, so its result must not be trusted
	Stopping // no worker could be started
)

// ErrTimeout is the cause with which the context of a call is canceled after Limits.Timeout.
var ErrTimeout = errors.New("request timed out")

// impatienceMemory is how long the pool expects further jobs to give up after one has.
const impatienceMemory = 10 * time.Second

// Pool is safe for concurrent use.
type Pool struct {
	host   Host
	ctx    context.Context
	cancel context.CancelFunc

	mu          sync.Mutex // guards the fields below, and those of all tickets
	busy        int        // running workers, each with one call
	queue       overload.Queue
	abandoned   int64 // jobs that were refused or left the queue without a call
	noticed     int64 // abandoned at the last pop
	patientFrom int64 // the instant from which no job counts as having given up recently
	closed      bool
}

// New returns a pool whose calls are canceled when ctx is done.
func New(ctx context.Context, host Host) *Pool {
	p := &Pool{host: host}
	p.ctx, p.cancel = context.WithCancel(ctx)
	return p
}

// A Ticket is one wait of a job.
type Ticket struct {
	pool    *Pool
	job     Job
	state   state
	due     int64 // when the current state ends
	ctx     context.Context
	cancel  context.CancelCauseFunc
	request overload.Request
}

type state uint8

const (
	idle    state = iota // not waiting; whoever sets this state continues the job
	delayed              // before its turn to enter the queue
	queued
	running
	unawaited // the call continues, but its wait has ended
)

// NewTicket returns a ticket that is not waiting yet. [overload.Request] explains begun and key.
func (p *Pool) NewTicket(job Job, begun bool, key string) *Ticket {
	t := &Ticket{pool: p, job: job}
	t.request = overload.Request{Value: t, Begun: begun, Key: key}
	return t
}

// Overdue returns the latest job with the given key that has been queued for long, or nil.
func (p *Pool) Overdue(key string, now int64) Job {
	p.mu.Lock()
	defer p.mu.Unlock()
	if r := p.queue.Overdue(key, now); r != nil {
		return r.Value.(*Ticket).job
	}
	return nil
}

// Overload returns the state of the queue.
func (p *Pool) Overload(now int64) overload.Load {
	p.mu.Lock()
	defer p.mu.Unlock()
	return overload.Load{Waiting: p.queue.Len(), Abandoned: p.abandoned, Congested: p.queue.Wait(now) > overload.LongWait}
}

// Load returns the number of calls in progress, including those that nobody waits for any more, and the length of the queue.
func (p *Pool) Load() (calls, queued int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.busy, p.queue.Len()
}

// Close cancels the running calls, and returns the jobs of the queue, whose wait ends with Closed.
func (p *Pool) Close() (queued []Job) {
	now := p.host.Now()
	p.mu.Lock()
	p.closed = true
	for p.queue.Len() > 0 {
		t := p.queue.Pop(now).Value.(*Ticket)
		t.endWait()
		queued = append(queued, t.job)
	}
	p.mu.Unlock()
	p.cancel()
	return queued
}

// Delay makes t wait until the given instant without occupying the pool. Expire then reports that it is ready.
func (t *Ticket) Delay(until int64) {
	t.pool.mu.Lock()
	defer t.pool.mu.Unlock()
	t.enter(delayed, until)
}

// Enqueue adds t to the queue, and starts a worker if the limit allows. It can fail with QueueFull or Closed.
func (t *Ticket) Enqueue(now int64) Failure {
	p := t.pool
	l := p.host.Limits()
	p.mu.Lock()
	switch {
	case p.closed:
		p.mu.Unlock()
		return Closed
	case p.busy >= l.Concurrent && p.queue.Len() >= l.Queue:
		p.abandoned++
		p.mu.Unlock()
		return QueueFull
	}
	p.queue.Push(&t.request, now)
	t.enter(queued, now+int64(l.QueueTimeout))
	first := p.popForNewWorker(now, l)
	p.mu.Unlock()
	p.start(first)
	return 0
}

// Expire handles the timer of t. It can end the wait with QueueTimeout or CallTimeout. ready reports the end of a Delay, after which
// the caller must call Enqueue.
func (t *Ticket) Expire(now int64) (f Failure, ready bool) {
	t.pool.mu.Lock()
	defer t.pool.mu.Unlock()
	switch {
	case t.state == idle:
		return 0, false
	case now < t.due:
		t.job.SetTimer(t.due)
		return 0, false
	case t.state == delayed:
		ready = true
	case t.state == queued:
		f = QueueTimeout
	case t.state == unawaited:
		t.cancel(ErrTimeout)
	default:
		f = CallTimeout
		t.cancel(ErrTimeout)
	}
	t.endWait()
	return f, ready
}

// Cancel ends the wait of t, but not its call. It returns false if t was not waiting.
func (t *Ticket) Cancel() bool {
	t.pool.mu.Lock()
	defer t.pool.mu.Unlock()
	switch t.state {
	case idle, unawaited:
		return false
	case running:
		t.state = unawaited
	default:
		t.endWait()
	}
	return true
}

// NoteFruitless records that the call of t has admitted nobody, as with a wrong password.
func (t *Ticket) NoteFruitless() {
	t.pool.mu.Lock()
	defer t.pool.mu.Unlock()
	t.pool.queue.Compensate(&t.request)
}

// finish follows the call of t. awaited reports that t was still waiting, and valid that nothing had canceled the call either.
func (t *Ticket) finish() (awaited, valid bool) {
	t.pool.mu.Lock()
	defer t.pool.mu.Unlock()
	awaited = t.state == running
	valid = awaited && t.ctx.Err() == nil
	t.endWait()
	return awaited, valid
}

// enter changes the state of t. The pool is locked.
func (t *Ticket) enter(s state, due int64) {
	t.state, t.due = s, due
	t.job.SetTimer(due)
}

// endWait takes t out of the pool. The pool is locked.
func (t *Ticket) endWait() {
	if t.cancel != nil {
		t.cancel(context.Canceled)
	}
	if t.pool.queue.Remove(&t.request) {
		t.pool.abandoned++
	}
	t.enter(idle, 0)
}

// pop starts the call timeout of the next ticket of the queue, and returns it. p.mu is held.
func (p *Pool) pop(now int64, l Limits) *Ticket {
	t := p.queue.Pop(now).Value.(*Ticket)
	if p.abandoned != p.noticed {
		p.noticed, p.patientFrom = p.abandoned, now+int64(impatienceMemory)
	}
	if now >= p.patientFrom { // the oldest jobs can still use their answers
		p.queue.Compensate(&t.request)
	}
	t.ctx, t.cancel = context.WithCancelCause(p.ctx)
	t.enter(running, now+int64(l.Timeout))
	return t
}

// popForNewWorker counts another worker and returns its first ticket, or returns nil if none is needed or allowed. p.mu is held.
func (p *Pool) popForNewWorker(now int64, l Limits) *Ticket {
	if p.queue.Len() == 0 || p.busy >= l.Concurrent {
		return nil
	}
	p.busy++
	return p.pop(now, l)
}

// start starts the worker for a result of popForNewWorker.
func (p *Pool) start(t *Ticket) {
	if t == nil || p.host.Go(func() { p.serve(t) }) {
		return
	}
	p.mu.Lock()
	p.busy--
	p.mu.Unlock()
	if awaited, _ := t.finish(); awaited {
		t.job.Fail(Stopping)
	}
}

// serve is the loop of a worker.
func (p *Pool) serve(t *Ticket) {
	for ; t != nil; t = p.next() {
		var then func()
		if t.ctx.Err() == nil {
			then = t.job.Call(t.ctx)
		}
		if awaited, valid := t.finish(); valid {
			then()
		} else if awaited {
			t.job.Fail(Canceled)
		}
	}
}

// next returns the next ticket for a worker, or nil if the worker must end.
func (p *Pool) next() *Ticket {
	l, now := p.host.Limits(), p.host.Now()
	p.mu.Lock()
	if p.queue.Len() == 0 || p.busy > l.Concurrent {
		p.busy--
		p.mu.Unlock()
		return nil
	}
	t := p.pop(now, l)
	more := p.popForNewWorker(now, l) // if the limit has been raised
	p.mu.Unlock()
	p.start(more)
	return t
}
