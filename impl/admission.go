package impl

import (
	"context"
	"net/http"
	"runtime"
	"time"

	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/internal/caller"
	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
	"github.com/lacewing-mqtt/lacewing/internal/overload"
)

const (
	// maxQueueWait and requestTimeout together stay below the SDKs' timeout of 30 seconds.
	maxQueueWait = 10 * time.Second
	// spareScrapes is how many requests for /metrics may exceed the limit, so that a busy node does not appear to be down.
	spareScrapes = 4
)

// errOverloaded has the kind that every API reports with 503 and Retry-After.
var errOverloaded = &admin.Error{
	Kind: admin.Retryable, Code: admin.Overloaded, Message: "the node has too many requests, so this one was not carried out: send it again later",
}

// serveInTurn serves a request when the [Limiter] of its listener permits that, or responds with 503.
func (s *Server) serveInTurn(k Kind, api *restAPI, w http.ResponseWriter, r *http.Request) {
	if c, limited := r.Context().Value(limitedConnKey{}).(*limitedConn); limited {
		isOpen, isCrowded := c.markBusy()
		if !isOpen { // the caller could not learn the result
			panic(http.ErrAbortHandler)
		}
		defer c.markIdle()
		if isCrowded { // unlike an eviction, this cannot cross the caller's next request
			w.Header().Set("Connection", "close")
		}
		if !isHealthCheck(r) {
			t := c.limiter.awaitTurn(r)
			if t == nil {
				if !s.applyCORS(k, w, r) {
					s.refuse(w, api, errOverloaded)
				}
				return
			}
			c.turn = t
			defer c.endRequest(r.Context())
			if t.yields {
				runtime.Gosched()
			}
		}
	}
	_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(bodyTimeout)) // only test writers lack deadlines
	s.serve(k, api, w, r)
}

func isHealthCheck(r *http.Request) bool {
	switch r.URL.Path {
	case "/livez", "/readyz", "/readyz/role", "/readyz/changes", "/status":
		return true
	}
	return false
}

// markBusy protects the connection from eviction, if it is still open. isCrowded means that the listener is at its
// connection limit.
func (c *limitedConn) markBusy() (isOpen, isCrowded bool) {
	l := c.limiter
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.idle.Release(&c.slot), len(l.conns) >= l.maxConns
}

func (c *limitedConn) markIdle() {
	l := c.limiter
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.conns[c.conn] != nil { // otherwise it was hijacked
		l.idle.Take(&c.slot, l.now())
	}
}

// beginWait passes the turn of the connection's request on, and lets the request hold only its connection. Half of the listener's
// connections may do that. It returns false if the caller has its share of those already.
func (c *limitedConn) beginWait(ctx context.Context, who caller.Actor) bool {
	if c.turn == nil {
		return true
	}
	l := c.limiter
	l.mu.Lock()
	if c.unpark = l.parked.Take(who, l.maxConns/2); c.unpark == nil {
		l.stats.Rejected++
	}
	l.mu.Unlock()
	if c.unpark == nil {
		return false
	}
	l.endTurn(ctx, c.turn)
	c.turn = nil
	return true
}

// endRequest releases the turn of a finished request, or its place among the waiting ones.
func (c *limitedConn) endRequest(ctx context.Context) {
	if c.turn != nil {
		c.limiter.endTurn(ctx, c.turn)
	} else {
		c.unpark()
	}
	c.turn, c.unpark = nil, nil
}

// A turn is a request's claim to one of the places in which requests are served.
type turn struct {
	request overload.Request
	granted chan struct{} // nil if the request did not have to wait
	waited  time.Duration
	// yields lets other connections reach the queue first. Requests that never block would otherwise pile up in Go's
	// scheduler, where a health check cannot overtake them (BenchmarkCallers).
	yields bool
}

// awaitTurn returns nil if the request must be rejected.
func (l *Limiter) awaitTurn(r *http.Request) *turn {
	t := l.requestTurn(r.URL.Path == "/metrics")
	if t != nil && t.granted != nil {
		select {
		case <-t.granted:
			return t
		case <-r.Context().Done():
		case <-time.After(maxQueueWait):
		}
		if l.withdraw(r.Context(), t) {
			t = nil
		}
	}
	if t == nil {
		if suppressed, ok := l.warnings.Allow(time.Minute); ok {
			l.log.Warn("HTTP request rejected: too many requests are in progress", "max_clients", l.maxRequests, loglimit.Key, suppressed)
		}
	}
	return t
}

// requestTurn grants or queues a turn. It returns nil if the queue is full.
func (l *Limiter) requestTurn(isScrape bool) *turn {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.serving < l.maxRequests, isScrape && l.serving < l.maxRequests+spareScrapes:
		l.serving++
		return &turn{yields: len(l.conns) > l.maxRequests}
	case l.serving+l.parked.Taken()+l.queue.Len() >= l.maxConns-max(l.maxConns/8, minSpareConns):
		l.stats.Rejected++
		return nil
	}
	t := &turn{granted: make(chan struct{}), yields: true}
	t.request.Value = t
	l.queue.Push(&t.request, l.now())
	l.stats.Delayed++
	return t
}

// withdraw takes a turn out of the queue. It returns false if the turn has been granted in the meantime.
func (l *Limiter) withdraw(ctx context.Context, t *turn) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.queue.Remove(&t.request) {
		return false
	}
	if ctx.Err() != nil {
		l.shedder.NoteLeft(l.now(), t.request.Waited(l.now()))
	}
	l.stats.Rejected++
	return true
}

// endTurn passes the place of a finished request on.
func (l *Limiter) endTurn(ctx context.Context, t *turn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := l.now()
	if ctx.Err() != nil { // net/http notices that a caller has left only after the body has been read
		l.shedder.NoteLeft(now, t.waited)
	}
	if !l.shedder.IsActive(now) { // nobody gives up, so the oldest requests are still useful
		l.queue.Compensate(&t.request)
	}
	if l.serving > l.maxRequests || l.queue.Len() == 0 {
		l.serving--
		return
	}
	next := l.queue.Pop(now).Value.(*turn)
	next.waited = next.request.Waited(now)
	close(next.granted)
}
