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

// AuthLimits bound how many clients an authenticator or a method that is Blocking is asked about, and how long they
// wait. A value of 0 is that of the settings, and there that of DefaultAuthLimits.
type AuthLimits struct {
	Concurrent   int           // clients that it is asked about at a time
	Queue        int           // further clients that wait for their turn
	QueueTimeout time.Duration // longest wait for the turn
	// Timeout is the longest wait for the answer, from then on. With one time for both, when more come than are
	// answered, everybody would come to the front with nothing left for the answer.
	Timeout time.Duration
	// TimeoutKey is the configuration key of Timeout, for the log; "": auth.timeout.
	TimeoutKey string
}

// DefaultAuthLimits gives the shipped limits, made for a fleet of 50 000 that comes back at once. 64 at a time are 12
// 800 logins a second with answers of 5 ms, 1280 with 50 ms: all are in after 4 or 39 s. The queue has room for twice
// the fleet, at less than 1 KB each. Client libraries mostly give up after 30 s, so a minute is for those that do not.
// 10 s are far above any healthy answer.
func DefaultAuthLimits() AuthLimits {
	return AuthLimits{Concurrent: 64, Queue: 100_000, QueueTimeout: time.Minute,
		Timeout: 10 * time.Second, TimeoutKey: "auth.timeout"}
}

// Limited is an authenticator or a method that is Blocking and has limits of its own, such as the size of its pool.
// They may change at any time; AuthLimits must not block.
type Limited interface{ AuthLimits() AuthLimits }

// A Screener is an Authenticator that is Blocking and knows of some clients without asking anybody: those without a
// password, say. Screen is called first, and must not block. Only clients that are not known wait for Authenticate.
type Screener interface {
	Screen(r *ConnectRequest) (d Decision, known bool)
}

// or fills what is 0 with what l2 has.
func (l AuthLimits) or(l2 AuthLimits) AuthLimits {
	return AuthLimits{
		Concurrent: cmp.Or(l.Concurrent, l2.Concurrent), Queue: cmp.Or(l.Queue, l2.Queue),
		QueueTimeout: cmp.Or(l.QueueTimeout, l2.QueueTimeout),
		Timeout:      cmp.Or(l.Timeout, l2.Timeout), TimeoutKey: cmp.Or(l.TimeoutKey, l2.TimeoutKey),
	}
}

// AuthWait is how many clients wait for the authenticators and methods of a name that are Blocking.
type AuthWait struct {
	Name   string
	Asked  int // clients that it is asked about, and calls that still run though their client is refused or gone
	Queued int // clients that wait for their turn
}

// AuthWaits tells how many clients wait for whom, by name.
func (e *Engine) AuthWaits() []AuthWait {
	var desks []*authPool
	for _, l := range e.authenticators.get() {
		desks = append(desks, l.value.pool)
	}
	e.methods.mu.RLock()
	for _, m := range e.methods.m {
		desks = append(desks, m.pool)
	}
	e.methods.mu.RUnlock()
	return e.waits(desks)
}

// waits adds up desks by name.
func (e *Engine) waits(desks []*authPool) (out []AuthWait) {
	e.suspended.mu.Lock()
	defer e.suspended.mu.Unlock()
	for _, d := range desks {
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
		return fmt.Errorf("%w: AuthLimits has a negative value", ErrBadSetting)
	}
	return nil
}

// authPool is where clients wait for one authenticator or method that is Blocking, or for one source of access rules. Each
// has its own, so a slow one delays nobody who has not to ask it: the connection walks the chain of authenticators,
// stops at the link that may block, and goes on behind it, maybe at another desk. Bans and RefuseClients are asked
// again when it has waited. A goroutine that is done with a client goes on with the next in the queue; one whose call
// does not heed its context keeps its place, so their number stays bounded.
//
// Who is refused here was not judged, so neither the next link nor AllowAnonymous is asked, even if the authenticator
// says Ignore when its context ends. e.halts.mu guards what is below it.
type authPool struct {
	e      *Engine
	name   string
	access bool    // it is one of access rules
	own    Limited // nil: it has no limits of its own
	lines  [numOverloadReasons]loglimit.Limiter
	ctx    context.Context // ends when it is taken away, and with the engine
	cancel context.CancelFunc

	busy    int // goroutines, each with one client
	waiting int // clients in the queue
	queue   list.List[*suspension]
	closed  bool
}

// authPoolIfBlocking gives the desk of a, nil if it does not block.
func (e *Engine) authPoolIfBlocking(name string, a any) *authPool {
	if bl, ok := a.(Blocking); !ok || !bl.Blocking() {
		return nil
	}
	return e.newAuthPool(name, a)
}

// newAuthPool gives the desk of a, which blocks.
func (e *Engine) newAuthPool(name string, a any) *authPool {
	d := &authPool{e: e, name: name}
	d.own, _ = a.(Limited)
	d.ctx, d.cancel = context.WithCancel(e.ctx)
	return d
}

func (d *authPool) limits() AuthLimits {
	l := d.e.settings.Load().AuthLimits.or(DefaultAuthLimits())
	if d.own != nil {
		l = d.own.AuthLimits().or(l)
	}
	return l
}

// overloadReason says why a client is refused that should have been asked about.
type overloadReason int

const (
	queueFull overloadReason = iota
	queueTimeout
	callTimeout
	numOverloadReasons
)

var errCallTimeout = errors.New("no answer within the time")

// submit has q wait for its turn, and work done then, with a context that ends with the connection, or when the time is
// over.
func (d *authPool) submit(b *Batch, q *suspension, work func(context.Context) func(*Batch) Next) Next {
	if q.lookup == nil || q.lookup.pause == 0 {
		return d.enqueue(b, q, work)
	}
	d.e.suspended.mu.Lock()
	defer d.e.suspended.mu.Unlock()
	q.pool, q.work, q.state, q.due = d, work, waitBackoff, b.now+int64(q.lookup.pause)
	d.e.wheel.Set(&q.timer, q.due)
	return Hold
}

// enqueue is enter without the pause that precedes a repeated question.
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
			return q.c.unavailable(b)
		}
		// its driver has others to serve, and much more may lie behind it
		if !d.e.workers.start(func() { q.resume(q.fallback) }) {
			return q.abortOnClose(b)
		}
		return Hold
	}
	q.pool, q.work, q.state, q.due = d, work, waitQueued, b.now+int64(l.QueueTimeout)
	d.push(q)
	d.e.wheel.Set(&q.timer, q.due)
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

// start has a goroutine ask about q, for which busy has its place already.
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

// abortOnClose ends the wait of q while the engine closes.
func (q *suspension) abortOnClose(b *Batch) Next {
	if q.c == nil {
		return q.fallback(b)
	}
	return q.c.refuseWork(b)
}

// serve asks about q and then about those who wait, one after the other.
func (d *authPool) serve(q *suspension) {
	for ; q != nil; q = d.next() {
		var then func(*Batch) Next
		if q.ctx.Err() == nil {
			then = q.work(q.ctx)
		}
		switch answered, valid := q.finishCall(); {
		case !answered: // the client has left, or was refused meanwhile
		case valid:
			q.resume(then)
		case q.fallback != nil:
			q.resume(q.fallback)
		default:
			q.resume(q.c.unavailable)
		}
	}
}

// next gives the client whose turn it is; nil: the goroutine is not needed any more.
func (d *authPool) next() *suspension {
	l, now, p := d.limits(), d.e.time(), &d.e.suspended
	p.mu.Lock()
	if d.queue.Empty() || d.busy > l.Concurrent {
		d.busy--
		p.mu.Unlock()
		return nil
	}
	q := d.pop(now, l)
	var more *suspension // the limit was raised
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

// push puts q at the end of the queue. e.halts.mu is held, as for the next two.
func (d *authPool) push(q *suspension) {
	d.queue.Push(&q.place, q)
	d.waiting++
}

// unlink takes q out of the queue.
func (d *authPool) unlink(q *suspension) {
	d.queue.Remove(&q.place)
	d.waiting--
}

// pop begins the turn of the first in the queue.
func (d *authPool) pop(now int64, l AuthLimits) *suspension {
	q := d.queue.First()
	d.unlink(q)
	q.state, q.due = waitRunning, now+int64(l.Timeout)
	q.ctx, q.cancel = context.WithCancelCause(d.ctx)
	d.e.wheel.Set(&q.timer, q.due)
	return q
}

// close refuses all who wait: another may decide about them when they come again, but not nobody. It is called when the
// authenticator is taken away.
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
		some := list[:min(len(list), 1000)]
		list = list[len(some):]
		b := d.e.borrowBatch()
		for _, q := range some {
			q.giveUp(b)
		}
		b.release()
	}
}

// reportOverload counts a client that could not be asked about, and tells the operator.
func (d *authPool) reportOverload(b *Batch, q *suspension, why overloadReason) {
	l := d.limits()
	count, key, text := AuthTimeout, "auth.queue_timeout", "its turn has not come within the time"
	switch why {
	case queueFull:
		count, key, text = AuthQueueFull, "auth.max_queue_len", "too many wait"
	case callTimeout:
		key, text = l.TimeoutKey, "there was no answer within the time"
	}
	if d.access {
		count += AccessQueueFull - AuthQueueFull
	}
	b.counts[count]++
	suppressed, ok := mayLog(&d.lines[why], b.now)
	switch {
	case !ok:
	case q.c == nil:
		d.e.log.Error("access rules for a will or a plugin are not known: their source is too slow: "+text,
			"source", d.name, "key", key, loglimit.Key, suppressed)
	case d.access:
		d.e.log.Error("access rules of a client are not known: their source is too slow: "+text,
			"source", d.name, "key", key, "clientid", q.c.clientID(),
			"peer", q.c.info.Peer, "listener", q.c.l.name(), loglimit.Key, suppressed)
	default: // nobody else decides about it, and it is not let in as anonymous
		d.e.log.Error("client refused: an authenticator is too slow: "+text, "authenticator", d.name, "key", key,
			"clientid", q.c.clientID(), "peer", q.c.info.Peer, "listener", q.c.l.name(), loglimit.Key, suppressed)
	}
}

// unavailable ends a connection because nobody can say whether its client may connect, or stay.
func (c *Conn) unavailable(b *Batch) Next {
	if c.session == nil {
		return c.refuse(b, packet.ServerUnavailable)
	}
	c.hs = nil
	c.end(b, ending{reason: ReasonBusy, code: packet.ServerBusy}) // DISCONNECT has no 0x88
	return Stop
}
