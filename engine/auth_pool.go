package engine

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/authpool"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
	"github.com/lacewing-mqtt/lacewing/internal/overload"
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
	for _, m := range e.methods.all() {
		pools = append(pools, m.pool)
	}
	return e.sumWaits(pools)
}

// sumWaits adds up the load of the pools by name. It skips nil pools.
func (e *Engine) sumWaits(pools []*authPool) (out []AuthWait) {
	for _, d := range pools {
		if d == nil {
			continue
		}
		i, found := slices.BinarySearchFunc(out, d.name,
			func(w AuthWait, name string) int { return cmp.Compare(w.Name, name) })
		if !found {
			out = slices.Insert(out, i, AuthWait{Name: d.name})
		}
		calls, queued := d.Load()
		out[i].Asked += calls
		out[i].Queued += queued
	}
	return out
}

func (l AuthLimits) validate() error {
	if l.Concurrent < 0 || l.Queue < 0 || l.QueueTimeout < 0 || l.Timeout < 0 {
		return fmt.Errorf("%w: AuthLimits values must not be negative", ErrBadSetting)
	}
	return nil
}

// authPool is the pool of one authenticator, auth method or ACL source. Each backend has its own, so a slow backend delays only the
// clients that need it.
//
// The pool fails closed. If a login cannot be queued or times out, the client is refused, and neither the next
// authenticator nor AllowAnonymous is tried. This holds even if the authenticator returns Ignore on cancellation.
type authPool struct {
	*authpool.Pool
	e         *Engine
	name      string
	step      overload.Step // Access for an ACL source, Claim for the claimGate, and otherwise Login
	limited   Limited       // nil unless the backend has its own limits
	unwatch   func()        // removes the pool from the monitor of admissions
	logLimits [authpool.CallTimeout + 1]loglimit.Limiter
}

// authPoolIfBlocking returns a new pool for a, or nil if a is not Blocking.
func (e *Engine) authPoolIfBlocking(name string, a any) *authPool {
	if bl, ok := a.(Blocking); !ok || !bl.Blocking() {
		return nil
	}
	return e.newAuthPool(name, a, overload.Login)
}

// newAuthPool returns a new pool for backend a.
func (e *Engine) newAuthPool(name string, a any, step overload.Step) *authPool {
	d := &authPool{e: e, name: name, step: step}
	d.limited, _ = a.(Limited)
	d.Pool = authpool.New(e.ctx, d)
	stage := &overload.Stage{Step: step, Name: "authentication by " + name, Load: d.load}
	switch step {
	case overload.Claim:
		stage.Name = "session claims and moves"
	case overload.Access:
		stage.Name = "access checks by " + name
	}
	d.unwatch = e.admission.monitor.Watch(stage)
	return d
}

// load counts the pool as congested also while its clients wait before their handshakes.
func (d *authPool) load() overload.Load {
	now := d.e.clock.Load()
	load := d.Overload(now)
	load.Congested = load.Congested || d.e.admission.isPacedBy(d, now)
	return load
}

func (d *authPool) limits() AuthLimits {
	l := d.e.settings.Load().AuthLimits.or(DefaultAuthLimits())
	if d.limited != nil {
		l = d.limited.AuthLimits().or(l)
	}
	return l
}

// Limits, Now and Go implement authpool.Host.
func (d *authPool) Limits() authpool.Limits {
	l := d.limits()
	return authpool.Limits{Concurrent: l.Concurrent, Queue: l.Queue, QueueTimeout: l.QueueTimeout, Timeout: l.Timeout}
}

func (d *authPool) Now() int64       { return d.e.time() }
func (d *authPool) Go(f func()) bool { return d.e.workers.start(f) }

// close is called when the backend is removed. It cancels running calls and ends the wait of every queued client.
// Logins are refused rather than passed down the chain, where they might be accepted as anonymous.
func (d *authPool) close() {
	d.unwatch()
	for chunk := range slices.Chunk(d.Close(), 1000) {
		b := d.e.borrowBatch()
		for _, job := range chunk {
			job.(*poolCall).runFallback(b)
		}
		b.release()
	}
}

// A poolCall is one attempt of a blocking call. It implements authpool.Job.
type poolCall struct {
	pool     *authPool
	c        *Conn // the suspended connection; nil for a lookup on behalf of a will or a plugin
	login    bool  // c has no session yet
	work     func(context.Context) func(*Batch) Next
	fallback func(*Batch) Next // runs if the call cannot be made or times out; nil refuses the client
	lookup   *attempt          // set if the pool belongs to an ACL source
	attempt  loginAttempt      // set for the first call of a login in this pool
	ticket   *authpool.Ticket
	timer    timer
}

// newCall prepares a call of work. The context passed to it is canceled when the call times out.
func (d *authPool) newCall(c *Conn, work func(context.Context) func(*Batch) Next, fallback func(*Batch) Next, lookup *attempt) *poolCall {
	q := &poolCall{pool: d, c: c, login: c != nil && c.session == nil, work: work, fallback: fallback, lookup: lookup}
	begun := true // as for wills and plugins, which never give up
	switch {
	case c != nil && lookup != nil:
		begun = lookup.IsRepeated || c.hadAccessTurn
	case q.login && c.hs.lastPool != d:
		begun = false
		q.attempt = c.loginAttempt(d.step)
		c.hs.lastPool = d
	}
	q.ticket, q.timer.Owner = d.NewTicket(q, begun, q.attempt.clientID), q
	return q
}

// submit schedules q. A retried ACL lookup first waits for its backoff.
func (q *poolCall) submit(b *Batch) {
	if q.lookup == nil || q.lookup.Backoff == 0 {
		q.enqueue(b)
		return
	}
	q.ticket.Delay(b.now + int64(q.lookup.Backoff))
}

// enqueue adds q to its pool. If the queue is full or the pool is closed, it refuses the client or runs the fallback.
func (q *poolCall) enqueue(b *Batch) {
	q.replaceEarlierAttempt(b)
	why := q.ticket.Enqueue(b.now)
	if why == authpool.QueueFull {
		q.pool.reportOverload(b, q, why)
	}
	switch {
	case why == 0:
	case q.fallback == nil:
		q.c.refuseUnavailable(b)
	// Use another goroutine, because the connection may have a lot of buffered input and the driver has other connections to serve.
	case !q.pool.Go(func() { q.resume(q.fallback) }):
		q.abortOnClose(b)
	}
}

func (q *poolCall) Call(ctx context.Context) func() {
	then := q.work(ctx)
	if q.pool.step != overload.Access {
		q.pool.e.admission.noteAnswer(q.pool)
	}
	return func() {
		q.resume(then)
		if q.login && q.c.ended.Load() {
			q.ticket.NoteFruitless()
		}
	}
}

func (q *poolCall) Fail(why authpool.Failure) {
	switch {
	case why == authpool.Stopping:
		b := q.pool.e.borrowBatch()
		q.abortOnClose(b)
		b.release()
	case q.fallback != nil:
		q.resume(q.fallback)
	default:
		q.resume(q.c.refuseUnavailable)
	}
}

func (q *poolCall) SetTimer(at int64) {
	if at == 0 {
		q.pool.e.wheel.Stop(&q.timer)
	} else {
		q.pool.e.setTimer(&q.timer, at)
	}
}

// fire retries a lookup after its backoff, or times out a queued or running call.
func (q *poolCall) fire(b *Batch) {
	switch why, ready := q.ticket.Expire(b.now); {
	case ready:
		q.enqueue(b)
	case why != 0:
		if q.lookup != nil && why == authpool.CallTimeout {
			q.lookup.timedOut = true
		}
		q.pool.reportOverload(b, q, why)
		q.runFallback(b)
	}
}

// abortOnClose ends the wait of q because the engine is closing.
func (q *poolCall) abortOnClose(b *Batch) {
	if q.c == nil {
		q.fallback(b)
		return
	}
	q.c.refuseShuttingDown(b)
}

// runFallback continues without a result. The caller has ended the wait.
func (q *poolCall) runFallback(b *Batch) {
	if q.fallback == nil {
		q.c.refuseUnavailable(b)
	} else {
		q.resume(q.fallback)
	}
}

// resume calls then and, if q has a connection, continues with its buffered input.
func (q *poolCall) resume(then func(*Batch) Next) {
	if q.c != nil {
		q.c.resume(then)
		return
	}
	b := q.pool.e.borrowBatch()
	then(b)
	b.release()
}

// reportOverload counts and logs a call that was not made or that timed out.
func (d *authPool) reportOverload(b *Batch, q *poolCall, why authpool.Failure) {
	l := d.limits()
	count, key, reason := AuthTimeout, "auth.queue_timeout", "timed out in the queue"
	switch why {
	case authpool.QueueFull:
		count, key, reason = AuthQueueFull, "auth.max_queue_len", "queue is full"
	case authpool.CallTimeout:
		key, reason = l.TimeoutKey, "request timed out"
	}
	if d.step == overload.Access {
		count += AccessQueueFull - AuthQueueFull
	}
	b.counts[count]++
	suppressed, ok := mayLog(&d.logLimits[why], b.now)
	switch {
	case !ok:
	case q.c == nil:
		d.e.log.Error("access rules for a will or plugin could not be fetched: source is too slow", "reason", reason,
			"source", d.name, "key", key, loglimit.Key, suppressed)
	case d.step == overload.Claim:
		d.e.log.Error("client refused: too many sessions are being claimed or moved", "reason", reason,
			"key", key, "clientid", q.c.clientID(), "peer", q.c.info.Peer, "listener", q.c.l.name(), loglimit.Key, suppressed)
	case d.step == overload.Access:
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

// A client may log in again while its earlier attempt still waits in an auth pool. The broker does not
// always notice that a client has given up: the FIN can be lost, or can wait behind unread packets.

// loginAttempt identifies a login, so that its retry can be recognized.
type loginAttempt struct {
	clientID, username string
	password           [sha256.Size]byte // hashed, so that the time of a comparison reveals nothing
	replaceable        bool              // the client has a password or is authenticated, so its name alone cannot end the attempt
}

func (c *Conn) loginAttempt(step overload.Step) loginAttempt {
	r := &c.hs.req
	return loginAttempt{r.ClientID, r.Username, sha256.Sum256(r.Password), len(r.Password) > 0 || step > overload.Login}
}

// replaceEarlierAttempt refuses an overdue login that q repeats. That login would cost a call, only to be taken over. The
// credentials must be equal, so that nobody can end another client's attempt.
func (q *poolCall) replaceEarlierAttempt(b *Batch) {
	if !q.attempt.replaceable {
		return
	}
	earlier, _ := q.pool.Overdue(q.attempt.clientID, b.now).(*poolCall)
	if earlier == nil || earlier.attempt != q.attempt {
		return
	}
	if earlier.ticket.Cancel() {
		earlier.c.refuseReplaced(b)
	}
}

// isOvertaken reports whether a clearly later connection of the client has logged in first. A pool starts the calls of one
// client ID in order, but they can end in any order.
func (c *Conn) isOvertaken(clientID string) bool {
	current := c.l.e.connOf(clientID)
	return current != nil && current.requestedAt > c.requestedAt+int64(overload.LongWait)
}

// staleLogin is the wait for a login or a home node after which a client may have given up and connected to another node.
const staleLogin = time.Second

// isOvertaken is Conn.isOvertaken for a connection on the node that the claim cl names. If that node does not tell, the takeover
// proceeds as usual.
func (hm *homes) isOvertaken(ctx context.Context, a *claimRequest, cl Claim) bool {
	if a.conn == nil || cl.Lost {
		return false
	}
	waited := time.Duration(hm.e.time() - a.conn.requestedAt)
	if waited < staleLogin {
		return false
	}
	if cl.Holder == "" {
		return a.conn.isOvertaken(a.clientID)
	}
	ctx, cancel := context.WithTimeout(ctx, staleLogin)
	defer cancel()
	rival, err := hm.askRival(ctx, cl.Holder, rivalRequest{ClientID: a.clientID, Claimant: a.who})
	return err == nil && rival.Age > 0 && rival.Age < waited
}

func (c *Conn) refuseReplaced(b *Batch) Next {
	c.hs.why = replacedLoginText
	return c.refuse(b, packet.ServerUnavailable)
}

const replacedLoginText = "the client connected again while this login was waiting"
