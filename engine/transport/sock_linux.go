package transport

import (
	"cmp"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/rawsocket"
)

// A sock is one socket on an event loop. It implements engine.Transport. Keep it small, because every idle connection
// has one.
type sock struct {
	loop         *loop
	conn         Endpoint // nil until the engine accepts the connection
	early        *early   // state before the engine accepts the connection; nil afterwards
	layer        *layer   // TLS or WebSocket between socket and engine; nil for plain MQTT
	gen          uint32   // distinguishes this socket from earlier ones with the same descriptor
	phase        phase    // loop goroutine only
	discardedKiB uint16   // input discarded while lingering

	reads atomic.Uint32 // twice the number of bytes that were read, plus one while the engine has not got the last read

	mu    sync.Mutex
	fd    int32    // under mu; valid until the gone flag is set
	flags sockFlag // under mu
	errno uint16   // under mu: why a write failed
}

// phase is the stage of a socket's life cycle.
type phase uint8

const (
	awaitingProxy phase = iota // waiting for the PROXY header
	handshaking                // in the TLS handshake
	upgrading                  // waiting for the upgrade request
	established                // exchanging MQTT packets
	lingering                  // closed for the engine; waiting for the peer to close
	ended                      // the descriptor is closed
)

type sockFlag uint16

const (
	wantIn      sockFlag = 1 << iota // EPOLLIN is armed
	wantOut                          // EPOLLOUT is armed
	full                             // the last write was short
	held                             // the engine has paused reading
	resumed                          // the engine has asked to resume reading
	closing                          // the engine has asked to close
	gone                             // the descriptor is closed
	noKeepAlive                      // TCP keep-alive is disabled on this listener
	muted                            // see postponeReset
)

const (
	// lingerTime is how long a socket that the broker closes waits for the peer to close. Closing with unread input
	// makes the kernel reset the connection, and the peer would lose the CONNACK or DISCONNECT that gives the reason.
	lingerTime   = time.Second
	maxLingerKiB = 1024 // input that a lingering socket discards before it closes
	maxLingering = 4096 // with this many deadlines on a loop, further sockets close without lingering
)

// inputEvents is the epoll mask for reading. EPOLLRDHUP reveals an EOF that arrived together with the input, which a
// single short read would miss.
const inputEvents = syscall.EPOLLIN | syscall.EPOLLRDHUP

// begin registers the socket with its loop. From here on the sock owns the descriptor.
func (s *sock) begin() {
	fd := int(s.fd)
	s.loop.count.Add(1)
	s.loop.ls.table.set(fd, s)
	s.mu.Lock()
	s.flags |= wantIn
	errno := epollControl(s.loop.epfd, syscall.EPOLL_CTL_ADD, fd, s.flags.events(), s.gen)
	if errno != 0 {
		s.errno = uint16(errno) // out of memory or epoll watches
	}
	s.mu.Unlock()
	if errno != 0 {
		s.Close()
	}
}

// launch starts a socket that the engine has accepted. It runs on the loop's goroutine, as do the other functions in
// this file unless they say otherwise.
func (s *sock) launch(conn Endpoint) {
	s.conn, s.phase = conn, established
	s.begin()
	s.mu.Lock()
	closeRequested := s.flags&closing != 0
	s.mu.Unlock()
	if closeRequested { // Close was called before the launch
		s.closeGracefully(nil)
	}
}

// arm sets the flags to f and updates the epoll mask to match. The caller holds s.mu.
func (s *sock) arm(f sockFlag) {
	if f.events() == s.flags.events() && s.flags&muted == 0 {
		s.flags = f
		return
	}
	more := f.events()&^s.flags.events() != 0
	s.flags = f &^ muted
	if errno := epollControl(s.loop.epfd, syscall.EPOLL_CTL_MOD, int(s.fd), f.events(), s.gen); errno != 0 {
		shutdown(int(s.fd), syscall.SHUT_RDWR)
	}
	if more {
		s.loop.repoll()
	}
}

// events returns the epoll mask for f.
func (f sockFlag) events() (events uint32) {
	if f&wantIn != 0 {
		events |= inputEvents
	}
	if f&wantOut != 0 {
		events |= syscall.EPOLLOUT
	}
	return events
}

// Write implements engine.Transport. It passes output to the kernel without blocking, from any goroutine.
func (s *sock) Write(bufs [][]byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.flags&(gone|closing) != 0 {
		return 0, ErrClosed
	}
	if s.flags&full != 0 {
		return 0, nil // EPOLLOUT is already armed, and the loop will call Writable
	}
	if s.layer != nil {
		return s.writeLayer(bufs)
	}
	n, short, errno := rawsocket.SendVector(int(s.fd), bufs)
	if errno != 0 {
		return n, s.fail(errno)
	}
	if short {
		s.awaitWritable()
	}
	return n, nil
}

// awaitWritable marks the socket as full and arms EPOLLOUT. The caller holds s.mu.
func (s *sock) awaitWritable() {
	s.flags |= full
	switch {
	case s.flags&(wantIn|held) == 0: // not registered yet; begin arms it
		s.flags |= wantOut
	case s.flags&wantOut == 0:
		s.arm(s.flags | wantOut)
	}
}

// fail records a write error and makes the loop notice it. The caller holds s.mu.
func (s *sock) fail(errno syscall.Errno) error {
	s.errno = uint16(errno)
	shutdown(int(s.fd), syscall.SHUT_RDWR) // the loop then sees EPOLLHUP
	return fmt.Errorf("write: %w", errno)
}

// Resume implements engine.Transport. It resumes reading after the engine has returned Hold.
func (s *sock) Resume() { s.request(resumed) }

// Close implements engine.Transport. Output that Write accepted is either in the kernel already, or buffered in the
// layer, where it gets one more attempt.
func (s *sock) Close() { s.request(closing) }

// KeepAlive implements engine.KeepAliver. It enables TCP keep-alive probes.
func (s *sock) KeepAlive() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.flags&(gone|noKeepAlive) == 0 {
		// This fails only on a descriptor that is not a socket.
		rawSetOption(int(s.fd), syscall.SOL_SOCKET, syscall.SO_KEEPALIVE, 1)
	}
}

func (s *sock) request(f sockFlag) {
	s.mu.Lock()
	pending := s.flags&(f|gone) != 0
	s.flags |= f
	s.mu.Unlock()
	if !pending {
		s.loop.post(s)
	}
}

// handleRequests carries out the Resume and Close requests that were posted for the socket.
func (s *sock) handleRequests() {
	s.mu.Lock()
	f := s.flags
	s.flags &^= resumed
	s.mu.Unlock()
	switch {
	case f&gone != 0 || s.phase >= lingering:
	case s.early != nil: // evicted by a newer handshake
		s.end(ErrClosed)
	case s.conn == nil: // launch checks the flags
	case f&closing != 0:
		s.closeGracefully(nil)
	case f&resumed != 0 && f&held != 0:
		s.readOn()
	}
}

// readOn lets the engine process the input that it buffered, and then resumes reading.
func (s *sock) readOn() {
	next := s.conn.Feed(s.loop.batch, nil)
	if next == engine.ReadOn && s.layer != nil {
		next = s.feed(nil)
	}
	if next == engine.ReadOn {
		s.unhold()
	}
}

// drain flushes buffered output and tells the engine that the socket is writable.
func (s *sock) drain() {
	s.mu.Lock()
	s.flags &^= full
	if s.layer != nil && s.flags&gone == 0 {
		s.flushLayer()
		if s.phase == lingering && len(s.layer.out) == 0 {
			shutdown(int(s.fd), syscall.SHUT_WR)
		}
	}
	room := s.flags&(gone|closing|full) == 0
	s.mu.Unlock()
	s.loop.drained = append(s.loop.drained, s)
	if room && s.phase == established {
		s.conn.Writable(s.loop.batch)
	}
}

// input reads from the socket once. A second read would usually find nothing. If input remains, epoll reports it in
// the next round, after the other sockets have been served.
func (s *sock) input(events uint32) {
	if s.phase == ended {
		return
	}
	if events&(syscall.EPOLLIN|syscall.EPOLLERR|syscall.EPOLLHUP) > syscall.EPOLLIN && s.isHeld() {
		if s.postponeReset() {
			return
		}
		// The connection is dead in both directions, and its unread input must not be delivered.
		s.end(io.ErrUnexpectedEOF)
		return
	}
	buf := s.loop.buf
	if s.early != nil { // its input may be buffered for long
		buf = buf[:min(len(buf), maxHandshakeInput)]
	} else if c, ok := s.conn.(*engine.Conn); ok && s.phase == established {
		limit := c.ReadLimit()
		if s.layer != nil && s.layer.tls != nil {
			limit = s.layer.tls.readLimit(limit)
		}
		buf = buf[:min(len(buf), limit)]
	}
	s.beginRead()
	n, errno := rawsocket.Receive(int(s.fd), buf)
	switch {
	case errno == syscall.EAGAIN || errno == syscall.EINTR:
		s.endRead()
		return
	case errno != 0:
		s.end(fmt.Errorf("read: %w", errno))
		return
	case n == 0 && s.phase == handshaking && s.early.mayFinish():
		s.hold() // the running step may complete the handshake, and packets may follow; the EOF is read again afterward
		return
	case n == 0:
		s.end(nil)
		return
	}
	s.countRead(n)
	s.loop.exhausted = events == syscall.EPOLLIN && n < len(buf)
	s.loop.priority.input += n + readCost
	p := buf[:n]
	if s.phase == awaitingProxy {
		if p = s.readProxyHeader(p); len(p) == 0 {
			return
		}
	}
	switch s.phase {
	case handshaking:
		s.feedHandshake(p)
		return
	case lingering:
		if s.discardedKiB += uint16(n>>10 + 1); s.discardedKiB > maxLingerKiB {
			s.end(nil)
		}
		return
	}
	if next := s.feed(p); next != engine.ReadOn {
		s.hold()
	}
}

// postponeReset keeps a socket that was reset while the engine has stopped reading it, and reports whether it has. A client that sends its last
// packets and closes without reading causes such a reset. The socket is silent until arm is called again.
func (s *sock) postponeReset() bool {
	c, isMQTT := s.conn.(*engine.Conn)
	if !isMQTT {
		return false
	}
	c.Broken(s.loop.batch)
	s.mu.Lock()
	defer s.mu.Unlock()
	// epoll reports a reset whatever the mask says. This limits it to one more report.
	if s.flags&muted == 0 && epollControl(s.loop.epfd, syscall.EPOLL_CTL_MOD, int(s.fd), syscall.EPOLLONESHOT, s.gen) == 0 {
		s.flags |= muted
	}
	return s.flags&muted != 0
}

func (s *sock) feed(p []byte) (next engine.Next) {
	s.beginRead()
	if s.layer == nil {
		next = s.conn.Feed(s.loop.batch, p)
	} else {
		next = s.feedLayer(p)
	}
	if s.layer == nil || next == engine.ReadOn { // otherwise the layer may keep a part of p
		s.endRead()
	}
	return next
}

func (s *sock) isHeld() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.flags&held != 0
}

// hold stops reading, unless the socket is lingering.
func (s *sock) hold() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.flags&gone == 0 && s.phase <= established {
		s.arm(s.flags&^wantIn | held)
	}
}

// unhold resumes reading.
func (s *sock) unhold() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.flags&gone == 0 {
		s.arm(s.flags&^held | wantIn)
	}
}

// closeGracefully closes the connection from the broker's side. The engine is notified at once, and the socket
// lingers so that the peer can read the remaining output.
func (s *sock) closeGracefully(err error) {
	s.phase = lingering
	if s.conn != nil {
		s.conn.Closed(s.loop.batch, err)
	}
	s.mu.Lock()
	s.flags |= closing
	if s.errno != 0 || len(s.loop.timed) >= maxLingering {
		s.mu.Unlock()
		s.end(nil)
		return
	}
	if s.layer == nil || s.closeLayer() {
		shutdown(int(s.fd), syscall.SHUT_WR)
		s.arm(s.flags&^(wantOut|held) | wantIn)
	} else {
		s.arm(s.flags&^held | wantIn)
	}
	s.mu.Unlock()
	s.expireAt(time.Now().Add(lingerTime))
	s.input(0) // the peer has often closed already
}

// expireAt sets a deadline for the socket's current phase.
func (s *sock) expireAt(t time.Time) {
	s.loop.timed = append(s.loop.timed, timer{s, s.phase, t})
}

// end closes the descriptor and notifies the engine. Further calls do nothing.
func (s *sock) end(err error) {
	if s.phase == ended {
		return
	}
	if s.early != nil {
		s.endEarly(cmp.Or(err, io.ErrUnexpectedEOF))
	}
	was := s.phase
	s.phase = ended
	s.mu.Lock()
	if s.errno != 0 && err == nil {
		err = fmt.Errorf("write: %w", syscall.Errno(s.errno))
	}
	fd := int(s.fd)
	s.flags |= gone
	s.layer = nil
	// Remove the table entry first, because the descriptor can be reused as soon as it is closed.
	s.loop.ls.table.set(fd, nil)
	rawClose(fd) // all output is in the kernel
	s.mu.Unlock()
	s.loop.count.Add(-1)
	if was == established {
		s.conn.Closed(s.loop.batch, err)
	}
}
