package impl

import (
	"container/list"
	"crypto/tls"
	"net"
	"net/http"
	"sync"
)

// ConnLimiter limits the number of connections to one HTTP listener. At the limit, a new connection evicts the
// connection that has been idle the longest. A connection that is still sending its header counts as idle, so a client
// cannot lock others out by holding connections open. If every connection is serving a request, the new connection
// waits.
//
// To use it, wrap the server's listener with Listener and set http.Server.ConnState to ConnState.
type ConnLimiter struct {
	max int // 0 means no limit

	mu      sync.Mutex
	changed sync.Cond // signaled when a connection becomes idle or closes, or the listener closes
	open    map[net.Conn]*list.Element
	idle    list.List // of net.Conn, the longest idle first
	evicted int64
	closed  bool
}

// NewConnLimiter returns a ConnLimiter for at most max connections. Zero means no limit.
func NewConnLimiter(max int) *ConnLimiter {
	g := &ConnLimiter{max: max, open: make(map[net.Conn]*list.Element)}
	g.changed.L = &g.mu
	return g
}

// Listener wraps l so that it obeys the limit.
func (g *ConnLimiter) Listener(l net.Listener) net.Listener { return &limitedListener{l, g} }

// Open returns the number of open connections.
func (g *ConnLimiter) Open() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return len(g.open)
}

// Evicted returns how many connections were closed to make room for new ones.
func (g *ConnLimiter) Evicted() int64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.evicted
}

// ConnState tracks the state of the server's connections.
func (g *ConnLimiter) ConnState(c net.Conn, s http.ConnState) {
	g.mu.Lock()
	defer g.mu.Unlock()
	el, known := g.open[c]
	if known && el != nil {
		g.idle.Remove(el)
		g.open[c] = nil
	}
	switch s {
	case http.StateNew:
		g.open[c] = g.idle.PushBack(c)
	case http.StateIdle:
		if known { // otherwise it was evicted
			g.open[c] = g.idle.PushBack(c)
		}
	case http.StateClosed, http.StateHijacked:
		delete(g.open, c)
	}
	g.changed.Signal()
}

// waitForSlot blocks until there is room for another connection. It returns false if the listener was closed.
func (g *ConnLimiter) waitForSlot() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	for g.max > 0 && len(g.open) >= g.max && !g.closed {
		oldest := g.idle.Front()
		if oldest == nil {
			g.changed.Wait()
			continue
		}
		c := g.idle.Remove(oldest).(net.Conn)
		delete(g.open, c)
		g.evicted++
		// Bypass the TLS close, which could block sending its alert to a peer that does not read.
		if t, ok := c.(*tls.Conn); ok {
			c = t.NetConn()
		}
		_ = c.Close() // the server notices on its next read
	}
	return !g.closed
}

func (g *ConnLimiter) close() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.closed = true
	g.changed.Signal()
}

// limitedListener returns a connection from Accept only when there is room for it.
type limitedListener struct {
	net.Listener
	limiter *ConnLimiter
}

// Accept implements [net.Listener].
func (l *limitedListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	if !l.limiter.waitForSlot() {
		return nil, closeLate(c)
	}
	return c, nil
}

// closeLate closes a connection that was accepted while the listener was closing.
func closeLate(c net.Conn) error {
	_ = c.Close() // nothing was written to it
	return net.ErrClosed
}

// Close implements [net.Listener].
func (l *limitedListener) Close() error {
	l.limiter.close()
	return l.Listener.Close()
}

var _ net.Listener = (*limitedListener)(nil)
