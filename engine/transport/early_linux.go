package transport

import (
	"container/list"
	"crypto/tls"
	"fmt"
	"iter"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
)

// early is what a socket needs before the engine has let it in: a PROXY header, then
// a TLS handshake, then the request of an Upgrader, as far as its listener wants them.
type early struct {
	ln      *Listener
	o       *ListenOptions
	info    engine.ConnInfo
	got     []byte        // input that is not understood yet
	heard   bool          // there was input other than a complete PROXY header
	due     time.Time     // when TLS and the upgrade have to be done
	shaking *list.Element // nil without either
	tls     *handshake    // nil without TLS
}

// await starts a socket that has something to say before MQTT.
func (s *sock) await() {
	e := s.early
	s.begin()
	if e.ln.tls != nil || e.o.Upgrader != nil {
		// After Close, when there is none, the loop ends all its sockets.
		e.shaking, _ = e.ln.d.beginShake(s.Close)
	}
	if e.o.ProxyProtocol {
		s.expireAt(time.Now().Add(e.o.proxyTimeout()))
	} else {
		s.proceed()
	}
}

// proceed goes on to what comes next: one more thing before MQTT, or that. It reports
// false when the engine does not let the connection in, which has ended then.
func (s *sock) proceed() bool {
	e := s.early
	if e.due.IsZero() {
		e.due = time.Now().Add(e.o.handshakeTimeout())
	}
	switch {
	case e.ln.tls != nil && s.phase < encrypting:
		s.phase = encrypting
		s.expireAt(e.due)
		e.tls = newHandshake(e.ln.tls.config())
		s.layer = &layer{tls: e.tls.tls, wire: e.tls.wire}
	case e.o.Upgrader != nil && s.phase < upgrading:
		s.phase = upgrading
		s.expireAt(e.due)
		if s.layer == nil {
			s.layer = &layer{}
		}
	default:
		conn, err := e.ln.admit(e.info, s)
		s.endEarly(nil)
		if err != nil {
			s.end(nil)
			return false
		}
		s.conn, s.phase = conn, carrying
	}
	return true
}

// herald reads the PROXY header, and returns what lies behind it.
func (s *sock) herald(p []byte) []byte {
	e := s.early
	e.got, e.heard = append(e.got, p...), true
	h, used, err := parseProxy(e.got)
	if err != nil {
		s.end(err)
		return nil
	}
	if used == 0 {
		return nil
	}
	h.tell(&e.info)
	rest := e.got[used:]
	e.got, e.heard = nil, false
	if !s.proceed() {
		return nil
	}
	return rest
}

// upgrade answers the request of an Upgrader. It returns what lies behind that, and
// false while there is none, or when it was not a good one.
func (s *sock) upgrade(p []byte) (rest []byte, ok bool) {
	e := s.early
	e.got, e.heard = append(e.got, p...), e.heard || len(p) > 0
	codec, used, answer, err := upgrade(e.o.Upgrader, &e.info, e.got)
	if used == 0 && err == nil {
		return nil, false
	}
	s.layer.codec = codec
	s.say(answer)
	if err != nil {
		s.endEarly(err)
		s.farewell(nil)
		return nil, false
	}
	rest = e.got[used:]
	e.info.WebSocket = true
	return rest, s.proceed()
}

// endEarly ends what comes before MQTT. err says why nothing comes of it.
func (s *sock) endEarly(err error) {
	e := s.early
	s.early = nil
	if e.shaking != nil {
		e.ln.d.endShake(e.shaking)
	}
	if e.tls != nil {
		e.tls.leave()
	}
	if err == nil {
		return
	}
	if s.phase >= encrypting {
		err = fmt.Errorf("%w: %w", errHandshake, err)
	} else if err != ErrProxyHeader {
		err = fmt.Errorf("%w: %w", ErrProxyHeader, err)
	}
	if !e.heard {
		err = fmt.Errorf("%w: %w", errSilent, err)
	}
	e.ln.refused(e.info.Peer, err)
}

// A handshake is that of TLS, as a sequence of steps: each ends where more input is
// needed. crypto/tls knows only calls that wait, so it runs on a coroutine. A step is
// made on a goroutine, for it may compute for a millisecond and more, or on the loop
// when it does not.
type handshake struct {
	tls  *tls.Conn
	wire *wire
	step func() (more struct{}, ok bool) // ok is false when the handshake has ended
	stop func()                          // gives it up
	err  error                           // why it failed; to be read when it has ended
	// light says that what is encrypted is quickly dealt with: no certificate of the
	// client, whose signatures are to be checked.
	light bool

	mu        sync.Mutex
	computing bool // under mu: a goroutine makes a step
	fed       bool // under mu: there was input meanwhile
	left      bool // under mu: the socket has no use for it any more
}

// shakeMost is how much input is kept for a handshake that computes before the socket
// is read no further.
const shakeMost = 32 << 10

func newHandshake(cfg *tls.Config) *handshake {
	h := &handshake{wire: new(wire), light: cfg.ClientAuth == tls.NoClientCert}
	h.tls = tls.Server(h.wire, cfg)
	h.step, h.stop = iter.Pull(func(yield func(struct{}) bool) {
		h.wire.starve = func() bool { return yield(struct{}{}) }
		h.err = h.tls.Handshake()
		h.wire.starve = nil
	})
	return h
}

// leave gives the handshake up if it has not ended. Who makes a step just now does that
// behind it.
func (h *handshake) leave() {
	h.mu.Lock()
	h.left = true
	computing := h.computing
	h.mu.Unlock()
	if !computing {
		h.stop()
	}
}

// shake gives input to the TLS handshake.
func (s *sock) shake(p []byte) {
	e := s.early
	h := e.tls
	e.got, e.heard = append(e.got, p...), e.heard || len(p) > 0
	if h.waits() {
		if len(e.got) > shakeMost {
			s.hold()
		}
		return
	}
	whole, encrypted := records(e.got)
	if whole == 0 {
		return
	}
	h.wire.give(e.got[:whole:whole])
	e.got = e.got[whole:]
	if h.light && encrypted {
		_, more := h.step()
		s.shaken(h, more)
		return
	}
	h.mu.Lock()
	h.computing = true
	h.mu.Unlock()
	if !e.ln.d.start(func() { s.compute(h, e.ln.d) }) {
		s.end(ErrClosed)
		h.stop()
	}
}

// waits notes that there is input, and reports whether a goroutine has to end its step
// before.
func (h *handshake) waits() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.fed = h.computing
	return h.computing
}

// compute makes a step on a goroutine of its own.
func (s *sock) compute(h *handshake, d *Driver) {
	d.compute <- struct{}{}
	_, more := h.step()
	<-d.compute
	s.say(nil)
	h.mu.Lock()
	left := h.left
	if more && !h.fed && !left {
		h.computing = false
		h.mu.Unlock()
		return // the loop goes on when there is input
	}
	h.mu.Unlock()
	if left || !s.loop.do(func() { s.shaken(h, more) }) {
		h.stop() // the socket has ended, or its loop
	}
}

// shaken goes on after a step of the TLS handshake.
func (s *sock) shaken(h *handshake, more bool) {
	h.mu.Lock()
	h.computing = false
	left := h.left
	h.mu.Unlock()
	if left {
		h.stop()
		return
	}
	s.say(nil)
	if s.isHeld() {
		s.unhold()
	}
	e := s.early
	switch {
	case more:
		if len(e.got) > 0 {
			s.shake(nil)
		}
	case h.err != nil:
		s.endEarly(h.err)
		s.farewell(nil)
	default:
		noteCert(&e.info, h.tls.ConnectionState())
		h.wire.give(e.got)
		e.got = nil
		if s.proceed() && s.feed(nil) != engine.ReadOn {
			s.hold()
		}
	}
}

// The types of TLS records: RFC 8446, 5.1.
const (
	recordCipherChange = 20
	recordHandshake    = 22 // in TLS 1.3 not encrypted: a ClientHello
	recordData         = 23 // in TLS 1.3 all that is encrypted
)

// records returns how many bytes of p are whole records, and whether all of them are
// encrypted as in TLS 1.3, where keys have been agreed upon by then and nothing is left but
// to check a hash, or a certificate. What is no TLS is whole: crypto/tls refuses it.
func records(p []byte) (whole int, encrypted bool) {
	const header, most = 5, 16<<10 + 256
	encrypted = true
	for rest := p; len(rest) > 0; rest = p[whole:] {
		if rest[0] < recordCipherChange || rest[0] > recordData {
			return len(p), false
		}
		if len(rest) < header {
			break
		}
		n := header + (int(rest[3])<<8 | int(rest[4]))
		if n > header+most {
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
