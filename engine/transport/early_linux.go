package transport

import (
	"crypto/tls"
	"fmt"
	"iter"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
)

// early is the state of a socket that the engine has not accepted yet. Depending on its listener, the socket goes
// through a PROXY header, a TLS handshake and an upgrade request, in that order.
type early struct {
	ln       *Listener
	o        *setup
	info     engine.ConnInfo
	got      []byte          // input that has not been parsed yet
	sawInput bool            // the peer sent something other than a complete PROXY header
	due      time.Time       // the deadline for TLS and the upgrade together
	entry    *handshakeEntry // nil without TLS or an upgrade
	tls      *handshake      // nil without TLS
}

// await starts a socket that needs a PROXY header or a handshake before MQTT.
func (s *sock) await() {
	e := s.early
	s.begin()
	if e.ln.tls != nil || e.o.Upgrader != nil {
		e.entry = e.ln.d.handshakes.add(s.Close)
	}
	if e.o.ProxyProtocol {
		s.expireAt(time.Now().Add(e.o.proxyTimeout()))
	} else {
		s.proceed()
	}
}

// proceed moves the socket to its next phase, the last of which is MQTT. It returns false if the engine rejects the
// connection, which is then closed.
func (s *sock) proceed() bool {
	e := s.early
	if e.due.IsZero() {
		e.due = time.Now().Add(e.o.handshakeTimeout())
	}
	switch {
	case e.ln.tls != nil && s.phase < handshaking:
		s.phase = handshaking
		s.expireAt(e.due)
		e.tls = newHandshake(e.ln.tls.config(), e.o.TLS.MaxRecordSize)
		s.layer = &layer{tls: e.tls.tls, wire: e.tls.wire}
	case e.o.Upgrader != nil && s.phase < upgrading:
		s.phase = upgrading
		s.expireAt(e.due)
		if s.layer == nil {
			s.layer = &layer{}
		}
	default:
		conn, err := e.o.admit(e.info, s)
		s.endEarly(nil)
		if err != nil {
			s.end(nil)
			return false
		}
		s.conn, s.phase = conn, established
	}
	return true
}

// readProxyHeader adds p to the PROXY header and, once the header is complete, returns the input that follows it.
func (s *sock) readProxyHeader(p []byte) []byte {
	e := s.early
	e.got, e.sawInput = append(e.got, p...), true
	h, used, err := parseProxy(e.got)
	if err != nil {
		s.end(err)
		return nil
	}
	if used == 0 {
		return nil
	}
	h.applyTo(&e.info)
	rest := e.got[used:]
	e.got, e.sawInput = nil, false
	if !s.proceed() {
		return nil
	}
	return rest
}

// upgrade adds p to the upgrade request. Once the request is complete, upgrade answers it and returns the input that
// follows. ok is false while the request is incomplete, and if it is rejected.
func (s *sock) upgrade(p []byte) (rest []byte, ok bool) {
	e := s.early
	e.got, e.sawInput = append(e.got, p...), e.sawInput || len(p) > 0
	codec, used, answer, err := upgrade(e.o.Upgrader, &e.info, e.got)
	if used == 0 && err == nil {
		return nil, false
	}
	s.layer.codec = codec
	s.sendControl(answer)
	if err != nil {
		s.endEarly(err)
		s.closeGracefully(nil)
		return nil, false
	}
	rest = e.got[used:]
	e.info.WebSocket = true
	return rest, s.proceed()
}

// endEarly releases the early state. A non-nil err is counted and logged as the reason for rejecting the connection.
func (s *sock) endEarly(err error) {
	e := s.early
	s.early = nil
	if e.entry != nil {
		err = e.ln.d.handshakes.remove(e.entry, err)
	}
	if e.tls != nil {
		e.tls.abandon()
	}
	if err == nil {
		return
	}
	if s.phase >= handshaking {
		err = fmt.Errorf("%w: %w", errHandshake, err)
	} else if err != ErrProxyHeader {
		err = fmt.Errorf("%w: %w", ErrProxyHeader, err)
	}
	if !e.sawInput {
		err = fmt.Errorf("%w: %w", errSilent, err)
	}
	e.ln.refused(e.info.Peer, err)
}

// A handshake runs a TLS handshake in steps, each of which ends when more input is needed. crypto/tls has only
// blocking calls, so the handshake runs on a coroutine. A step that does public-key operations can take a millisecond
// or more and runs on a goroutine. Cheap steps run on the loop.
type handshake struct {
	tls    *tlsConn
	wire   *wire
	resume func() (struct{}, bool) // continues the coroutine; nil before the first step
	stop   func()                  // aborts the handshake
	err    error                   // the result; valid once the handshake has ended
	// noClientCert means that encrypted handshake records are cheap to process, because there are no client
	// signatures to verify.
	noClientCert bool

	mu        sync.Mutex
	computing bool // under mu: a step is queued or running
	fed       bool // under mu: input arrived during that step
	abandoned bool // under mu: the socket no longer needs the handshake
}

// maxHandshakeInput is how much input is buffered during a handshake step before the loop stops reading the socket.
const maxHandshakeInput = 16 << 10

func newHandshake(cfg *tls.Config, recordSize int) *handshake {
	h := &handshake{wire: new(wire), stop: func() {}, noClientCert: cfg.ClientAuth == tls.NoClientCert}
	h.tls = newTLSConn(h.wire, cfg, recordSize)
	return h
}

// step runs the handshake until it needs more input or has ended. The first step creates the coroutine, so a connection
// that waits for its turn has no stack.
func (h *handshake) step() (more bool) {
	if h.resume == nil {
		h.resume, h.stop = iter.Pull(func(yield func(struct{}) bool) {
			h.wire.waitInput = func() bool { return yield(struct{}{}) }
			h.err = h.tls.Handshake()
			h.wire.waitInput = nil
		})
	}
	_, more = h.resume()
	return more
}

func (h *handshake) isAbandoned() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.abandoned
}

// abandon aborts the handshake if it has not ended. If a goroutine is running a step, that goroutine aborts it
// afterwards.
func (h *handshake) abandon() {
	h.mu.Lock()
	h.abandoned = true
	computing := h.computing
	h.mu.Unlock()
	if !computing {
		h.stop()
	}
}

// feedHandshake passes input to the TLS handshake and runs the next step once a record is complete.
func (s *sock) feedHandshake(p []byte) {
	e := s.early
	h := e.tls
	e.got, e.sawInput = append(e.got, p...), e.sawInput || len(p) > 0
	if h.noteInput() {
		if len(e.got) > maxHandshakeInput {
			s.hold()
		}
		return
	}
	whole, encrypted := records(e.got)
	if whole == 0 {
		return
	}
	h.wire.lend(e.got[:whole:whole])
	e.got = e.got[whole:]
	if h.noClientCert && encrypted && h.resume != nil {
		s.afterHandshakeStep(h, h.step())
		return
	}
	h.mu.Lock()
	h.computing = true
	h.mu.Unlock()
	if !e.ln.d.handshakes.submit(e.entry, func() { s.compute(h) }) {
		s.end(ErrClosed)
		h.stop()
	}
}

// noteInput records that input has arrived, and reports whether a goroutine is still running a step.
func (h *handshake) noteInput() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.fed = h.computing
	return h.computing
}

// mayFinish reports whether a step is still to be computed for a peer that has closed its side. In a long queue, such a
// peer has given up.
func (e *early) mayFinish() bool { return e.tls.noteInput() && !e.ln.d.handshakes.isDelayed(e.entry) }

// compute runs one handshake step on a worker.
func (s *sock) compute(h *handshake) {
	if h.isAbandoned() {
		h.stop()
		return
	}
	more := h.step()
	// The loop sends the alert of a failed handshake. If the peer got it earlier and closed, the log would blame EOF.
	if more || h.err == nil {
		s.sendControl(nil)
	}
	h.mu.Lock()
	abandoned := h.abandoned
	if more && !h.fed && !abandoned {
		h.computing = false
		h.mu.Unlock()
		return // the loop continues when more input arrives
	}
	h.mu.Unlock()
	if abandoned || !s.loop.do(func() { s.afterHandshakeStep(h, more) }) {
		h.stop() // the socket or its loop has been closed
	}
}

// afterHandshakeStep continues on the loop after a step of the TLS handshake. more is false if the handshake has
// ended.
func (s *sock) afterHandshakeStep(h *handshake, more bool) {
	h.mu.Lock()
	h.computing = false
	abandoned := h.abandoned
	h.mu.Unlock()
	if abandoned {
		h.stop()
		return
	}
	s.sendControl(nil)
	if s.isHeld() {
		s.unhold()
	}
	e := s.early
	switch {
	case more:
		if len(e.got) > 0 {
			s.feedHandshake(nil)
		}
	case h.err != nil:
		s.endEarly(h.err)
		s.closeGracefully(nil)
	default:
		e.ln.tls.recordPeerCert(&e.info, h.tls.ConnectionState())
		h.wire.lend(e.got)
		e.got = nil
		if s.proceed() && s.feed(nil) != engine.ReadOn {
			s.hold()
		}
	}
}

// records returns the length of the complete TLS records at the start of p, and whether all of them are encrypted TLS
// 1.3 records. By then the key exchange is done, and only a hash or a certificate remains to be checked. Input that
// is not TLS counts as complete, so that crypto/tls rejects it.
func records(p []byte) (whole int, encrypted bool) {
	const header, maxBody = 5, 16<<10 + 256
	encrypted = true
	for rest := p; len(rest) > 0; rest = p[whole:] {
		if rest[0] < recordCipherChange || rest[0] > recordData {
			return len(p), false
		}
		if len(rest) < header {
			break
		}
		n := header + (int(rest[3])<<8 | int(rest[4]))
		if n > header+maxBody {
			return len(p), false
		}
		if len(rest) < n {
			break
		}
		whole += n
		encrypted = encrypted && rest[0] != recordHandshake
	}
	return whole, encrypted
}
