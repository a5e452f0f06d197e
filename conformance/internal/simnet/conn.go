package simnet

import (
	"bytes"
	"io"
	"net"
	"net/netip"
	"os"
	"slices"
	"syscall"
	"time"
)

const (
	window      = 64 << 10 // a writer waits while this many bytes are unread
	segmentSize = 1 << 10  // on a path with limited bandwidth, data arrives in pieces of this size
)

// A pipe is one direction of a connection.
type pipe struct {
	segments  []segment
	unread    int       // bytes in segments
	busyUntil time.Time // when the last byte will have been sent
	ended     bool      // the last segment is the end of the stream
	abandoned bool      // the reader has closed its end
	readable  signal
	writable  signal
}

type segment struct {
	data    []byte // nil for the end of the stream
	arrival time.Time
}

// blocks reports whether the path loses a segment, however often it is sent.
func (p Path) blocks(s segment) bool { return p.Cut || (p.MaxPacket > 0 && len(s.data) > p.MaxPacket) }

// send adds a segment. It never overtakes an earlier one, because the reader only looks at the first.
func (p *pipe) send(data []byte, path Path) {
	if now := time.Now(); p.busyUntil.Before(now) {
		p.busyUntil = now
	}
	if path.Bandwidth > 0 {
		p.busyUntil = p.busyUntil.Add(time.Duration(len(data)) * time.Second / time.Duration(path.Bandwidth))
	}
	p.segments = append(p.segments, segment{data, p.busyUntil.Add(path.Latency)})
	p.unread += len(data)
	if len(p.segments) == 1 {
		p.readable.notify()
	}
}

// receive moves the data that has arrived into b.
func (p *pipe) receive(b []byte, now time.Time, path Path) (n int) {
	for n < len(b) && len(p.segments) > 0 && p.segments[0].data != nil && !p.segments[0].arrival.After(now) && !path.blocks(p.segments[0]) {
		s := &p.segments[0]
		k := copy(b[n:], s.data)
		if n, s.data = n+k, s.data[k:]; len(s.data) == 0 {
			p.segments = p.segments[1:]
		}
	}
	p.unread -= n
	p.writable.notify()
	return n
}

// dropUndelivered discards what is still under way, which is everything if the path is cut.
func (p *pipe) dropUndelivered(path Path) {
	if i := slices.IndexFunc(p.segments, func(s segment) bool { return path.blocks(s) || s.arrival.After(time.Now()) }); i >= 0 {
		p.segments, p.ended, p.busyUntil = p.segments[:i], false, time.Time{}
	}
}

type conn struct {
	peerSeenAs    netip.Addr // see Process.SeenAs
	p             *Process
	local, remote netip.AddrPort
	in, out       *pipe
	readDeadline  time.Time
	writeDeadline time.Time
	closed        bool
}

func (c *conn) pathIn() Path  { return c.path(c.remote, c.local) }
func (c *conn) pathOut() Path { return c.path(c.local, c.remote) }

func (c *conn) path(from, to netip.AddrPort) Path {
	path := c.p.n.route(from.Addr(), to.Addr())
	dialer := max(from.Port(), to.Port())
	path.Cut = path.Cut || (path.CutIf != nil && path.CutIf(dialer))
	if path.Delay != nil {
		path.Latency += path.Delay(dialer)
	}
	return path
}

// check returns the error of an operation on a closed connection or after its deadline.
func (c *conn) check(op string, deadline time.Time) error {
	switch {
	case c.closed:
		return opError(op, net.ErrClosed)
	case !deadline.IsZero() && !time.Now().Before(deadline):
		return opError(op, os.ErrDeadlineExceeded)
	}
	return nil
}

func (c *conn) Read(b []byte) (int, error) {
	n := c.p.n
	n.mu.Lock()
	defer n.mu.Unlock()
	for {
		if err := c.check("read", c.readDeadline); err != nil {
			return 0, err
		}
		if len(c.in.segments) == 0 {
			n.wait(c.in.readable.next(), nil, c.readDeadline)
			continue
		}
		switch now, path := time.Now(), c.pathIn(); {
		case path.blocks(c.in.segments[0]):
			n.wait(c.in.readable.next(), n.rerouted.next(), c.readDeadline)
		case c.in.segments[0].arrival.After(now):
			until := c.in.segments[0].arrival
			if !c.readDeadline.IsZero() && c.readDeadline.Before(until) {
				until = c.readDeadline
			}
			n.wait(c.in.readable.next(), nil, until)
		case c.in.segments[0].data == nil:
			return 0, io.EOF
		default:
			return c.in.receive(b, now, path), nil
		}
	}
}

// Write sends all of b or nothing, so concurrent writes do not mix.
func (c *conn) Write(b []byte) (int, error) {
	n := c.p.n
	n.mu.Lock()
	defer n.mu.Unlock()
	for {
		if err := c.check("write", c.writeDeadline); err != nil {
			return 0, err
		}
		switch path := c.pathOut(); {
		// The first write to a closed peer succeeds, and provokes a reset.
		case c.out.ended, c.out.abandoned && c.out.unread > 0 && !path.Cut && !c.pathIn().Cut:
			return 0, opError("write", os.NewSyscallError("write", syscall.EPIPE))
		case c.out.unread >= window:
			n.wait(c.out.writable.next(), n.rerouted.next(), c.writeDeadline)
		default:
			size := window
			if path.Bandwidth > 0 {
				size = max(segmentSize, path.MaxPacket+1)
			}
			for data := range slices.Chunk(bytes.Clone(b), size) {
				c.out.send(data, path)
			}
			return len(b), nil
		}
	}
}

// IsPeerClosed reports whether the end of the stream has arrived, even behind unread data.
func (c *conn) IsPeerClosed() bool {
	c.p.n.mu.Lock()
	defer c.p.n.mu.Unlock()
	isUnderWay := func(s segment) bool { return s.arrival.After(time.Now()) || c.pathIn().blocks(s) }
	return c.in.ended && !slices.ContainsFunc(c.in.segments, isUnderWay)
}

// CloseWrite is like [net.TCPConn.CloseWrite].
func (c *conn) CloseWrite() error { return c.update("close", c.endOutput) }

func (c *conn) Close() error { return c.update("close", c.close) }

func (c *conn) endOutput() {
	if !c.out.ended {
		c.out.ended = true
		c.out.send(nil, c.pathOut())
	}
}

func (c *conn) close() {
	c.closed, c.in.abandoned = true, true
	delete(c.p.conns, c)
	c.endOutput()
	for _, p := range []*pipe{c.in, c.out} {
		p.readable.notify()
		p.writable.notify()
	}
}

// update calls f unless the connection is closed.
func (c *conn) update(op string, f func()) error {
	c.p.n.mu.Lock()
	defer c.p.n.mu.Unlock()
	if c.closed {
		return opError(op, net.ErrClosed)
	}
	f()
	return nil
}

func (c *conn) SetDeadline(t time.Time) error {
	if err := c.SetReadDeadline(t); err != nil {
		return err
	}
	return c.SetWriteDeadline(t)
}

func (c *conn) SetReadDeadline(t time.Time) error {
	return c.update("set", func() {
		c.readDeadline = t
		c.in.readable.notify()
	})
}

func (c *conn) SetWriteDeadline(t time.Time) error {
	return c.update("set", func() {
		c.writeDeadline = t
		c.out.writable.notify()
	})
}

func (c *conn) LocalAddr() net.Addr { return net.TCPAddrFromAddrPort(c.local) }
func (c *conn) RemoteAddr() net.Addr {
	if c.peerSeenAs.IsValid() {
		return net.TCPAddrFromAddrPort(netip.AddrPortFrom(c.peerSeenAs, c.remote.Port()))
	}
	return net.TCPAddrFromAddrPort(c.remote)
}
