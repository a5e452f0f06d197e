package cluster

import (
	"net"
	"sync"
)

// fixedAddr is the address of a listener that has no socket.
type fixedAddr string

// Network implements [net.Addr].
func (fixedAddr) Network() string { return "cluster" }

// String implements [net.Addr].
func (a fixedAddr) String() string { return string(a) }

// connQueue is a [net.Listener] for connections that the mux has already accepted. It is unbuffered.
type connQueue struct {
	addr fixedAddr
	in   chan net.Conn
	done chan struct{}
	once sync.Once
}

func newConnQueue(addr fixedAddr) *connQueue {
	return &connQueue{addr: addr, in: make(chan net.Conn), done: make(chan struct{})}
}

// push blocks until Accept takes the connection. It closes the connection if the queue is closed.
func (q *connQueue) push(conn net.Conn) {
	select {
	case q.in <- conn:
	case <-q.done:
		conn.Close()
	}
}

// Accept implements [net.Listener].
func (q *connQueue) Accept() (net.Conn, error) {
	select {
	case conn := <-q.in:
		return conn, nil
	case <-q.done:
		return nil, net.ErrClosed
	}
}

// Close implements [net.Listener].
func (q *connQueue) Close() error {
	q.once.Do(func() { close(q.done) })
	return nil
}

// Addr implements [net.Listener].
func (q *connQueue) Addr() net.Addr { return q.addr }

// wake signals a goroutine that waits on a channel with a buffer of one.
func wake(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default: // a wakeup is already pending
	}
}
