package node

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

// streamConn is a connection on an event loop as a net.Conn: the loop waits for nobody, and whoever reads and writes here waits
// for the loop. One goroutine at a time reads, and one writes.
type streamConn struct {
	t    engine.Transport
	info engine.ConnInfo

	readable, writable chan struct{} // tokens: it is worth another look

	mu     sync.Mutex
	in     []byte    // under mu: read by nobody yet
	held   bool      // under mu: the loop reads nothing
	ended  bool      // under mu: there is nothing behind in
	err    error     // under mu: why; nil for an orderly end
	closed bool      // under mu: by Close
	readBy time.Time // under mu: deadlines
	sendBy time.Time
}

// streamInput is how many bytes may wait to be read before the loop stops reading.
const streamInput = 64 << 10

var (
	_ net.Conn           = (*streamConn)(nil)
	_ transport.Endpoint = (*streamConn)(nil)
)

func newStreamConn(t engine.Transport, info engine.ConnInfo) *streamConn {
	return &streamConn{t: t, info: info, readable: make(chan struct{}, 1), writable: make(chan struct{}, 1)}
}

func signal(token chan struct{}) {
	select {
	case token <- struct{}{}:
	default: // there is one
	}
}

// Feed implements transport.Endpoint.
func (c *streamConn) Feed(_ *engine.Batch, p []byte) engine.Next {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.in = append(c.in, p...)
	signal(c.readable)
	if c.held = len(c.in) >= streamInput; c.held {
		return engine.Hold
	}
	return engine.ReadOn
}

// Writable implements transport.Endpoint.
func (c *streamConn) Writable(*engine.Batch) { signal(c.writable) }

// Closed implements transport.Endpoint.
func (c *streamConn) Closed(_ *engine.Batch, err error) {
	c.mu.Lock()
	c.ended, c.err = true, err
	c.mu.Unlock()
	signal(c.readable)
	signal(c.writable)
}

// Read implements net.Conn.
func (c *streamConn) Read(p []byte) (int, error) {
	for {
		c.mu.Lock()
		n := copy(p, c.in)
		if c.in = c.in[n:]; len(c.in) == 0 {
			c.in = nil
		}
		resume := c.held && len(c.in) < streamInput/2
		if resume {
			c.held = false
		}
		ended, err, closed, by := c.ended, c.err, c.closed, c.readBy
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
		if err := await(c.readable, by); err != nil {
			return 0, err
		}
	}
}

// Write implements net.Conn.
func (c *streamConn) Write(p []byte) (n int, err error) {
	for {
		c.mu.Lock()
		ended, closed, by := c.ended, c.closed, c.sendBy
		c.mu.Unlock()
		if ended || closed {
			return n, net.ErrClosed
		}
		k, err := c.t.Write([][]byte{p[n:]})
		if n += k; err != nil || n == len(p) {
			return n, err
		}
		if err := await(c.writable, by); err != nil {
			return n, err
		}
	}
}

// await waits for a token, until by at most.
func await(token chan struct{}, by time.Time) error {
	if by.IsZero() {
		<-token
		return nil
	}
	timer := time.NewTimer(time.Until(by))
	defer timer.Stop()
	select {
	case <-token:
		return nil
	case <-timer.C:
		return os.ErrDeadlineExceeded
	}
}

// Close implements net.Conn. The peer gets what Write has taken.
func (c *streamConn) Close() error {
	c.mu.Lock()
	was := c.closed
	c.closed = true
	c.mu.Unlock()
	if !was {
		c.t.Close()
		signal(c.readable)
		signal(c.writable)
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
		c.readBy = *read
		signal(c.readable) // who waits has to look again
	}
	if write != nil {
		c.sendBy = *write
		signal(c.writable)
	}
}
