package transport

import (
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/rawsocket"
)

// A stream serves one connection with a reader goroutine. A net.Conn has no non-blocking write, so output is queued,
// up to maxStreamOutput, for a writer goroutine that exists only while there is output.
type stream struct {
	d      *Driver
	nc     net.Conn // the connection on which MQTT or the codec runs
	codec  Codec
	rest   []byte // input that was read before the stream started
	conn   Endpoint
	socket net.Conn // underneath nc; nil for connections from Carry
	probe  KeepAlive

	mark atomic.Pointer[inputMark] // nil unless a takeover waits for the reader
	call sync.Mutex                // serializes the calls to conn

	mu      sync.Mutex
	out     []byte        // under mu: output that the writer has not taken yet
	writing bool          // under mu: the writer goroutine is running
	wroteAt time.Time     // under mu: see isWorthWritingNow
	full    bool          // under mu: a Write was short
	closing bool          // under mu: Close was called
	failed  error         // under mu: why a write failed, which ends the stream
	refused error         // under mu: why a write to a peer that has left failed; its last packets are still read
	wakeup  chan struct{} // signals that Resume was called or the stream is closing; capacity 1
	written chan struct{} // closed when the final writer after Close has finished
}

const (
	maxStreamOutput   = 256 << 10 // output queue limit, in bytes
	streamSmall       = 512       // read buffer of an idle stream, in bytes
	streamLarge       = 32 << 10  // pooled read buffer of a busy stream, in bytes
	finalWriteTimeout = 5 * time.Second
)

var largeBuffers = sync.Pool{New: func() any { return new([streamLarge]byte) }}

// outBuffers pools output buffers. An idle stream has no buffer, so each burst would otherwise grow a new one by
// repeated copying, which was the main source of garbage on links between nodes (BenchmarkForward/goroutines).
var outBuffers = sync.Pool{New: func() any { return new([]byte) }}

const (
	outSmall = 2 << 10 // smaller buffers are allocated at their exact size
	outHead  = 16      // room for a codec's frame header
	outKeep  = 2 * maxStreamOutput
)

// outBuffer returns an empty buffer with a capacity of at least n bytes.
func outBuffer(n int) []byte {
	if n <= outSmall {
		return make([]byte, 0, n)
	}
	p := outBuffers.Get().(*[]byte)
	buf := *p
	if cap(buf) < n {
		buf = make([]byte, 0, max(n, streamLarge))
	}
	return buf[:0]
}

// putOutBuffer recycles a buffer from outBuffer.
func putOutBuffer(buf []byte) {
	if cap(buf) > outSmall && cap(buf) <= outKeep {
		outBuffers.Put(&buf)
	}
}

// stream offers a connection to the engine and starts its reader.
func (d *Driver) stream(o *setup, c *preparedConn, info engine.ConnInfo) error {
	return d.run(&stream{nc: c.conn(), codec: c.codec, rest: c.rest, socket: c.wire.Conn, probe: o.KeepAlive}, info, o.admit)
}

// Carry serves a connection that the caller has established. first holds any input that the caller has already read.
// On success the driver closes nc when the connection ends. After an error the caller must close it.
func (d *Driver) Carry(nc net.Conn, first []byte, info engine.ConnInfo, accept AcceptFunc) error {
	return d.CarryCoded(nc, nil, first, info, accept)
}

// CarryCoded is like Carry for a connection whose bytes pass through a codec.
func (d *Driver) CarryCoded(nc net.Conn, c Codec, first []byte, info engine.ConnInfo, accept AcceptFunc) error {
	return d.run(&stream{nc: nc, codec: c, rest: first}, info, accept)
}

func (d *Driver) run(s *stream, info engine.ConnInfo, accept AcceptFunc) error {
	s.d, s.wakeup, s.written = d, make(chan struct{}, 1), make(chan struct{})
	s.call.Lock() // accept may write at once, and Writable must wait until s.conn is set
	conn, err := accept(info, s)
	s.conn = conn
	s.call.Unlock()
	if err != nil {
		s.mu.Lock()
		s.closing = true
		s.mu.Unlock()
		return err
	}
	d.mu.Lock()
	closed := d.closed
	if !closed {
		d.streams[s] = struct{}{}
		d.wg.Go(s.read)
	}
	d.mu.Unlock()
	if closed {
		d.withBatch(func(b *engine.Batch) { conn.Closed(b, nil) })
		return ErrClosed
	}
	return nil
}

// read is the stream's reader goroutine.
func (s *stream) read() {
	err := s.readAll()
	s.mu.Lock()
	peer := s.failed == nil && (s.closing || errors.Is(err, errLocalClose)) // the peer is still connected
	s.mu.Unlock()
	if peer {
		s.Close()
	}
	s.mu.Lock()
	s.closing = true
	s.mu.Unlock()
	s.d.mu.Lock()
	delete(s.d.streams, s)
	s.d.mu.Unlock()
	s.call.Lock()
	s.d.withBatch(func(b *engine.Batch) { s.conn.Closed(b, faultOf(err)) })
	s.call.Unlock()
	if peer {
		s.linger()
	}
	_ = s.nc.Close() // usually closed already, and no output is left
}

// readAll reads until the connection ends and returns the cause, which is io.EOF for a clean close.
func (s *stream) readAll() error {
	var small [streamSmall]byte
	if len(s.rest) > 0 {
		if err := s.feed(s.rest); err != nil {
			return err
		}
		s.rest = nil
	}
	for {
		n, err := s.receive(small[:])
		if n > 0 {
			if ferr := s.feed(small[:n]); ferr != nil {
				return ferr
			}
		}
		// A full buffer suggests more input, so switch to a large pooled buffer.
		if n == streamSmall && err == nil {
			err = s.readMuch()
		}
		if err != nil {
			return err
		}
	}
}

// readMuch reads with a large buffer until a read returns less than streamSmall bytes.
func (s *stream) readMuch() error {
	buf := largeBuffers.Get().(*[streamLarge]byte)
	defer largeBuffers.Put(buf)
	for {
		n, err := s.receive(buf[:s.readLimit()])
		if n > 0 {
			if ferr := s.feed(buf[:n]); ferr != nil {
				return ferr
			}
		}
		if err != nil {
			return err
		}
		if n < streamSmall {
			return nil
		}
	}
}

// readLimit returns the size of the next large read.
func (s *stream) readLimit() int {
	c, isMQTT := s.conn.(*engine.Conn)
	if !isMQTT {
		return streamLarge
	}
	s.call.Lock()
	defer s.call.Unlock()
	return min(streamLarge, c.ReadLimit())
}

// errLocalClose means that the broker ended the connection: either the engine closed it, or the codec rejected the
// input.
var errLocalClose = errors.New("closed by the broker")

// faultOf returns nil if err describes a clean close, and err otherwise.
func faultOf(err error) error {
	if err == io.EOF || err == errLocalClose || errors.Is(err, net.ErrClosed) {
		return nil
	}
	return err
}

// feed decodes p and passes it to the engine. It blocks while the engine has paused reading.
func (s *stream) feed(p []byte) error {
	if s.codec == nil {
		return s.feedEngine(p)
	}
	var answer []byte
	for len(p) > 0 {
		payload, used, answered, err := s.codec.Decode(p, answer[:0])
		if len(answered) > 0 {
			s.answer(answered)
		}
		answer, p = answered, p[used:]
		if len(payload) > 0 {
			if err := s.feedEngine(payload); err != nil {
				return err
			}
		}
		if err == io.EOF {
			return errLocalClose
		}
		if err != nil {
			return fmt.Errorf("%w: %w", errLocalClose, err)
		}
	}
	return nil
}

func (s *stream) feedEngine(p []byte) error {
	for {
		if s.isClosing() {
			return errLocalClose // input that arrives after the close is ignored
		}
		next := engine.ReadOn
		s.call.Lock()
		s.d.withBatch(func(b *engine.Batch) { next = s.conn.Feed(b, p) })
		s.call.Unlock()
		switch next {
		case engine.ReadOn:
			return nil
		case engine.Stop:
			for !s.isClosing() { // the engine will close the stream, possibly after more output
				<-s.wakeup
			}
			return errLocalClose
		}
		<-s.wakeup
		p = nil // the engine has buffered p and now processes it
	}
}

// linger waits for the writer to finish and then briefly for the peer to close, so that a reset does not destroy the
// final output.
func (s *stream) linger() {
	<-s.written
	_ = s.nc.SetReadDeadline(time.Now().Add(lingerWait)) // fails only on a closed connection
	_, _ = io.Copy(io.Discard, io.LimitReader(s.nc, 1<<20))
}

func (s *stream) isClosing() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.closing || s.failed != nil
}

// Codec implements Coded.
func (s *stream) Codec() Codec { return s.codec }

// answer queues a reply from the codec.
func (s *stream) answer(p []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.closing && s.failed == nil && len(s.out)+len(p) <= maxStreamOutput {
		s.out = append(s.out, p...)
		s.startWriter()
	}
}

// Write implements engine.Transport. It queues output for the writer goroutine, unless it can write it at once.
func (s *stream) Write(bufs [][]byte) (n int, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.failed != nil:
		return 0, s.failed
	case s.refused != nil:
		return 0, s.refused
	case s.closing:
		return 0, ErrClosed
	}
	var scratch [16][]byte
	if w, ok := s.nc.(rawsocket.ImmediateWriter); ok && s.codec == nil && s.isWorthWritingNow(bufs) && !s.writing {
		n = w.WriteNow(bufs)
		if _, bufs, _ = take(scratch[:], bufs, n); len(bufs) == 0 {
			return n, nil
		}
	}
	for len(bufs) > 0 {
		var head [][]byte
		var k int
		room := min(maxStreamOutput-len(s.out), maxFrame)
		if room <= 0 {
			s.full = true
			break
		}
		head, bufs, k = take(scratch[:], bufs, room)
		if k == 0 {
			continue // only empty buffers
		}
		if s.out == nil {
			s.out = outBuffer(k + outHead)
		}
		if s.codec != nil {
			s.out = s.codec.Encode(s.out, k)
		}
		for _, b := range head {
			s.out = append(s.out, b...)
		}
		n += k
	}
	if n > 0 {
		s.startWriter()
	}
	return n, nil
}

// combineWithin is the pause up to which small writes are left to the writer goroutine, which combines them when the CPUs are busy.
const combineWithin = 200 * time.Microsecond

// isWorthWritingNow reports whether the writer goroutine would gain nothing for bufs. The caller holds s.mu.
func (s *stream) isWorthWritingNow(bufs [][]byte) bool {
	if hasAtLeast(bufs, outSmall) {
		return true
	}
	previous := s.wroteAt
	s.wroteAt = time.Now()
	return s.wroteAt.Sub(previous) > combineWithin
}

// hasAtLeast reports whether bufs contain n bytes or more.
func hasAtLeast(bufs [][]byte, n int) bool {
	for _, b := range bufs {
		if n -= len(b); n <= 0 {
			return true
		}
	}
	return false
}

// startWriter starts the writer goroutine unless it is running. The caller holds s.mu.
func (s *stream) startWriter() {
	if !s.writing {
		s.writing = true
		s.d.wg.Go(s.write) // safe: the reader is still in the group, so Wait has not returned
	}
}

// write writes queued output until the queue is empty.
func (s *stream) write() {
	for {
		s.mu.Lock()
		out := s.out
		s.out = nil
		if len(out) == 0 || s.failed != nil {
			s.writing = false
			last := s.closing
			s.mu.Unlock()
			if last { // after Close, this is the final writer
				s.endOutput()
				close(s.written)
			}
			return
		}
		s.mu.Unlock()
		_, err := s.nc.Write(out)
		putOutBuffer(out)
		isReset := errors.Is(err, syscall.EPIPE) || errors.Is(err, syscall.ECONNRESET)
		hasLeft := isReset || err != nil && s.IsPeerClosed()
		s.mu.Lock()
		if hasLeft {
			s.refused, err = err, nil
		}
		if err != nil {
			s.failed = err
		}
		notify := s.full && !s.closing && err == nil
		s.full = false
		s.mu.Unlock()
		if err != nil {
			_ = s.nc.Close() // the reader then fails and notifies the engine
			s.wake()
		}
		if notify {
			s.call.Lock()
			if !s.isClosing() {
				s.d.withBatch(func(b *engine.Batch) { s.conn.Writable(b) })
			}
			s.call.Unlock()
		}
	}
}

// endOutput shuts down the sending side, or closes the connection if it cannot be half-closed.
func (s *stream) endOutput() {
	type half interface{ CloseWrite() error }
	if c, ok := s.nc.(half); ok && c.CloseWrite() == nil {
		return
	}
	_ = s.nc.Close() // no output is left
}

// lingerWait is how long a stream that the broker closes waits for the peer to close.
const lingerWait = time.Second

// Resume implements engine.Transport. It resumes reading after the engine has returned Hold.
func (s *stream) Resume() { s.wake() }

func (s *stream) wake() {
	select {
	case s.wakeup <- struct{}{}:
	default: // a wakeup is already pending
	}
}

// IsPeerClosed reports whether the end of the stream has arrived, even behind unread input.
func (s *stream) IsPeerClosed() bool {
	if own, ok := s.socket.(interface{ IsPeerClosed() bool }); ok {
		return own.IsPeerClosed()
	}
	return isPeerClosed(s.socket)
}

// KeepAlive implements engine.KeepAliver. It enables TCP keep-alive probes.
func (s *stream) KeepAlive() {
	if tcp, ok := s.socket.(*net.TCPConn); ok && !s.probe.Off {
		_ = tcp.SetKeepAliveConfig(s.probe.config()) // fails only on a closed connection
	}
}

// Close implements engine.Transport. The connection closes once the queued output is written, or after
// finalWriteTimeout.
func (s *stream) Close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closing {
		return
	}
	s.closing = true
	if s.codec != nil {
		s.out = s.codec.Bye(s.out)
	}
	// These calls fail only on a closed connection.
	_ = s.nc.SetWriteDeadline(time.Now().Add(finalWriteTimeout))
	_ = s.nc.SetReadDeadline(time.Now()) // wakes the reader
	s.startWriter()                      // needed even without output, because the writer shuts down the sending side
	s.wake()
}
