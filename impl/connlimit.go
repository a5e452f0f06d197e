package impl

import (
	"context"
	"crypto/tls"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
	"github.com/lacewing-mqtt/lacewing/internal/overload"
)

const (
	// connsPerRequest is how many connections a listener keeps for each request that it can serve, if the node has room.
	connsPerRequest = 16
	// minSpareConns is the least number of connections that requests cannot occupy, so that health checks get in.
	minSpareConns = 64
	// idleGrace is the time that a connection has for sending a request before a new connection can evict it.
	idleGrace = time.Second
	// roomLifetime is how long a measurement of the node's room for connections is used.
	roomLifetime = time.Second
)

// Limiter applies the policy of package overload to one HTTP listener. This file limits its connections, and admission.go
// its requests. DESIGN.md explains both.
type Limiter struct {
	maxRequests int
	room        func() int
	log         *slog.Logger
	epoch       time.Time
	warnings    loglimit.Limiter
	closedConn  chan struct{} // wakes Accept; a signal is dropped if one is pending

	mu         sync.Mutex // guards the fields below
	conns      map[net.Conn]*limitedConn
	maxConns   int
	measuredAt time.Time      // of maxConns
	idle       overload.Slots // the connections that have no request waiting or in progress
	queue      overload.Queue
	shedder    overload.Shedder
	serving    int
	parked     admin.Places // the requests that have given back their turn; see beginWait
	stats      LimiterStats // only the counters
}

// LimiterStats describes the load of an HTTP listener.
type LimiterStats struct {
	Connections, Waiting int
	Delayed, Rejected    int64 // requests
	Evicted              int64 // connections
}

// limitedConn is an open connection. It has at most one request at a time, because the listeners speak only HTTP/1.
type limitedConn struct {
	limiter *Limiter
	conn    net.Conn
	slot    overload.Slot
	turn    *turn  // of the request in progress, unless it waits; only that request uses it
	unpark  func() // releases the place of that request while it waits
}

type limitedConnKey struct{}

// NewLimiter returns a Limiter that serves maxRequests requests at a time. room returns the number of connections that
// the node can afford for the listener.
func NewLimiter(maxRequests int, room func() int, log *slog.Logger) *Limiter {
	maxRequests = min(maxRequests, 1<<24) // its multiples must not overflow
	return &Limiter{
		maxRequests: maxRequests, room: room, log: log, epoch: time.Now(), closedConn: make(chan struct{}, 1),
		conns: map[net.Conn]*limitedConn{}, idle: overload.Slots{Grace: idleGrace},
	}
}

// Listener wraps the socket of the server that is passed to [Limiter.Attach].
func (l *Limiter) Listener(socket net.Listener) net.Listener {
	ctx, cancel := context.WithCancel(context.Background())
	return &limitedListener{Listener: socket, limiter: l, closed: ctx.Done(), cancel: cancel}
}

// Attach makes a server report its connections.
func (l *Limiter) Attach(server *http.Server) {
	server.ConnContext = func(ctx context.Context, conn net.Conn) context.Context {
		return context.WithValue(ctx, limitedConnKey{}, l.add(conn))
	}
	server.ConnState = func(conn net.Conn, state http.ConnState) {
		if state == http.StateClosed || state == http.StateHijacked {
			l.remove(conn)
		}
	}
}

// Stats returns the current load.
func (l *Limiter) Stats() LimiterStats {
	l.mu.Lock()
	defer l.mu.Unlock()
	stats := l.stats
	stats.Connections = len(l.conns)
	stats.Waiting = l.queue.Len()
	return stats
}

func (l *Limiter) now() int64 { return int64(time.Since(l.epoch)) }

func (l *Limiter) add(conn net.Conn) *limitedConn {
	l.mu.Lock()
	defer l.mu.Unlock()
	c := &limitedConn{limiter: l, conn: conn, slot: overload.Slot{Value: conn}}
	l.conns[conn] = c
	l.idle.Take(&c.slot, l.now())
	return c
}

func (l *Limiter) remove(conn net.Conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if c := l.conns[conn]; c != nil { // otherwise it was evicted
		l.idle.Release(&c.slot)
		delete(l.conns, conn)
	}
	select {
	case l.closedConn <- struct{}{}:
	default:
	}
}

// makeRoom returns 0 if there is room for another connection, and otherwise the time after which to try again. The caller
// must close the evicted connection, if there is one.
func (l *Limiter) makeRoom() (evicted net.Conn, wait time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if time.Since(l.measuredAt) >= roomLifetime {
		l.maxConns = max(min(connsPerRequest*l.maxRequests, l.room()), l.maxRequests+minSpareConns)
		l.measuredAt = time.Now()
	}
	busy := len(l.conns) - l.idle.Len()
	l.idle.Resize(max(l.maxConns-busy, minSpareConns))
	now := l.now()
	slot := l.idle.Evict(now)
	if slot == nil {
		return nil, l.idle.Wait(now)
	}
	evicted = slot.Value.(net.Conn)
	delete(l.conns, evicted)
	l.stats.Evicted++
	return evicted, 0
}

// limitedListener returns a connection from Accept only when there is room for it.
type limitedListener struct {
	net.Listener
	limiter *Limiter
	closed  <-chan struct{}
	cancel  func()
}

// Accept implements [net.Listener].
func (l *limitedListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	for {
		evicted, wait := l.limiter.makeRoom()
		// Bypass the TLS close, which could block sending its alert to a peer that does not read.
		if secure, ok := evicted.(*tls.Conn); ok {
			evicted = secure.NetConn()
		}
		if evicted != nil {
			_ = evicted.Close() // the server notices on its next read
		}
		if wait == 0 {
			return conn, nil
		}
		select {
		case <-l.limiter.closedConn:
		case <-time.After(wait):
		case <-l.closed:
			_ = conn.Close() // nothing was written to it
			return nil, net.ErrClosed
		}
	}
}

// Close implements [net.Listener].
func (l *limitedListener) Close() error {
	l.cancel()
	return l.Listener.Close()
}
