package listen

import (
	"cmp"
	"io"
	"net"
	"os"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/transport"
)

// streamConn adapts a connection on an event loop to net.Conn, for gateways that use blocking I/O. The event loop never
// blocks on it. At most one goroutine may read at a time, and at most one may write.
type streamConn struct {
	t    engine.Transport
	info engine.ConnInfo

	readable, writable chan struct{} // capacity 1; wake a blocked Read or Write to check the state again

	mu            sync.Mutex
	in            []byte // received but not read yet
	paused        bool   // the event loop has stopped reading, because in is full
	ended         bool   // the connection has ended, so no more input will arrive
	err           error  // why it ended; nil for a normal close
	closed        bool   // Close was called
	readDeadline  time.Time
	writeDeadline time.Time
}

// maxStreamInput is the number of unread bytes at which the event loop stops reading.
const maxStreamInput = 64 << 10

var (
	_ net.Conn           = (*streamConn)(nil)
	_ transport.Endpoint = (*streamConn)(nil)
)

func newStreamConn(t engine.Transport, info engine.ConnInfo) *streamConn {
	return &streamConn{t: t, info: info, readable: make(chan struct{}, 1), writable: make(chan struct{}, 1)}
}

func wake(wakeup chan struct{}) {
	select {
	case wakeup <- struct{}{}:
	default: // a wake-up is already pending
	}
}

// Feed implements transport.Endpoint.
func (c *streamConn) Feed(_ *engine.Batch, p []byte) engine.Next {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.in = append(c.in, p...)
	wake(c.readable)
	if c.paused = len(c.in) >= maxStreamInput; c.paused {
		return engine.Hold
	}
	return engine.ReadOn
}

// Writable implements transport.Endpoint.
func (c *streamConn) Writable(*engine.Batch) { wake(c.writable) }

// Closed implements transport.Endpoint.
func (c *streamConn) Closed(_ *engine.Batch, err error) {
	c.mu.Lock()
	c.ended, c.err = true, err
	c.mu.Unlock()
	wake(c.readable)
	wake(c.writable)
}

// Read implements net.Conn.
func (c *streamConn) Read(p []byte) (int, error) {
	for {
		c.mu.Lock()
		n := copy(p, c.in)
		if c.in = c.in[n:]; len(c.in) == 0 {
			c.in = nil
		}
		resume := c.paused && len(c.in) < maxStreamInput/2
		if resume {
			c.paused = false
		}
		ended, err, closed, deadline := c.ended, c.err, c.closed, c.readDeadline
		c.mu.Unlock()
		switch {
		case resume:
			c.t.Resume()
		case closed:
			return 0, net.ErrClosed
		}
		switch {
		case n > 0 || len(p) == 0:
			return n, nil
		case ended:
			return 0, cmp.Or(err, io.EOF)
		}
		if err := waitForWakeup(c.readable, deadline); err != nil {
			return 0, err
		}
	}
}

// Write implements net.Conn.
func (c *streamConn) Write(p []byte) (n int, err error) {
	for {
		c.mu.Lock()
		ended, closed, deadline := c.ended, c.closed, c.writeDeadline
		c.mu.Unlock()
		if ended || closed {
			return n, net.ErrClosed
		}
		k, err := c.t.Write([][]byte{p[n:]})
		if n += k; err != nil || n == len(p) {
			return n, err
		}
		if err := waitForWakeup(c.writable, deadline); err != nil {
			return n, err
		}
	}
}

// waitForWakeup blocks until a wake-up arrives or the deadline passes. A zero deadline means none.
func waitForWakeup(wakeup chan struct{}, deadline time.Time) error {
	if deadline.IsZero() {
		<-wakeup
		return nil
	}
	timer := time.NewTimer(time.Until(deadline))
	defer timer.Stop()
	select {
	case <-wakeup:
		return nil
	case <-timer.C:
		return os.ErrDeadlineExceeded
	}
}

// Close implements net.Conn. Data that Write has accepted is still sent.
func (c *streamConn) Close() error {
	c.mu.Lock()
	was := c.closed
	c.closed = true
	c.mu.Unlock()
	if !was {
		c.t.Close()
		wake(c.readable)
		wake(c.writable)
	}
	return nil
}

// LocalAddr and RemoteAddr implement net.Conn.
func (c *streamConn) LocalAddr() net.Addr  { return net.TCPAddrFromAddrPort(c.info.Local) }
func (c *streamConn) RemoteAddr() net.Addr { return net.TCPAddrFromAddrPort(c.info.Peer) }

// SetDeadline, SetReadDeadline and SetWriteDeadline implement net.Conn.
func (c *streamConn) SetDeadline(t time.Time) error {
	c.setDeadlines(&t, &t)
	return nil
}

func (c *streamConn) SetReadDeadline(t time.Time) error {
	c.setDeadlines(&t, nil)
	return nil
}

func (c *streamConn) SetWriteDeadline(t time.Time) error {
	c.setDeadlines(nil, &t)
	return nil
}

func (c *streamConn) setDeadlines(read, write *time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if read != nil {
		c.readDeadline = *read
		wake(c.readable) // a blocked call must see the new deadline
	}
	if write != nil {
		c.writeDeadline = *write
		wake(c.writable)
	}
}
