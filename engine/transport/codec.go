package transport

import (
	"bytes"
	"errors"
	"net"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
)

// An Upgrader handles a handshake that precedes MQTT, such as the HTTP request of WebSocket.
type Upgrader interface {
	// Upgrade parses p, which is all input from the peer so far. It does no I/O. used is the length of the handshake,
	// or 0 while p is incomplete. c is the codec for the rest of the connection. answer is always sent to the peer;
	// with an error, it explains why the connection is being closed.
	Upgrade(p []byte) (c Codec, used int, answer []byte, err error)
}

// A PeerUpgrader is an Upgrader whose handshake can carry the client's real address, as a request forwarded by an
// HTTP proxy does.
type PeerUpgrader interface {
	Upgrader
	// UpgradeConn is like Upgrade, and also receives what is known about the connection. It overwrites info.Peer if
	// it trusts the address in the handshake.
	UpgradeConn(info *engine.ConnInfo, p []byte) (c Codec, used int, answer []byte, err error)
}

// upgrade calls UpgradeConn if u implements it, and Upgrade otherwise.
func upgrade(u Upgrader, info *engine.ConnInfo, p []byte) (c Codec, used int, answer []byte, err error) {
	if u, ok := u.(PeerUpgrader); ok {
		return u.UpgradeConn(info, p)
	}
	return u.Upgrade(p)
}

// Coded is implemented by every engine.Transport of this package. Codec returns the codec that the Upgrader created,
// or nil without an Upgrader. Call it while the connection is being accepted.
type Coded interface{ Codec() Codec }

// A Codec wraps MQTT bytes in the frames of another protocol. It does no I/O and keeps only the state of the current
// frame. Calls of Decode are serialized, and so are calls of Encode and Bye, but Decode may run concurrently with the
// other two.
type Codec interface {
	// Decode consumes the first used bytes of p, at least one, and returns the MQTT bytes among them. payload may be
	// empty and may alias p, which Decode may modify in place. An immediate reply, such as a pong, is appended to
	// answer. An error closes the connection after the reply has been sent; io.EOF means a clean close.
	Decode(p, answer []byte) (payload []byte, used int, answered []byte, err error)
	// Encode appends the frame header for n bytes of MQTT output. Frames have no trailer.
	Encode(dst []byte, n int) []byte
	// Bye appends the frame that announces the end of the connection.
	Bye(dst []byte) []byte
}

// maxFrame is the largest number of MQTT bytes in one frame. It is also the most that a connection buffers when the
// socket is full.
const maxFrame = 64 << 10

// take splits the first max bytes off bufs without copying them. head aliases scratch and bufs.
func take(scratch, bufs [][]byte, max int) (head, rest [][]byte, n int) {
	head = scratch[:0]
	for len(bufs) > 0 && n < max {
		b := bufs[0]
		if n+len(b) > max {
			k := max - n
			rest = append(rest, b[k:])
			rest = append(rest, bufs[1:]...)
			return append(head, b[:k]), rest, max
		}
		n += len(b)
		head, bufs = append(head, b), bufs[1:]
	}
	return head, bufs, n
}

// A wire is the net.Conn underneath a TLS connection. With the goroutine driver it reads and writes the socket. On an
// event loop it works in memory: Read returns what the loop has read, and Write collects output for the loop to send.
// Only the reading goroutine uses the fields above mu.
type wire struct {
	net.Conn              // nil on an event loop
	in        []byte      // buffered input, returned before Conn is read
	borrowed  bool        // in aliases the loop's read buffer
	sawInput  bool        // Conn has delivered input other than a complete PROXY header
	turn      *turn       // set during a handshake with the goroutine driver
	waitInput func() bool // during a handshake on a loop, waits for input; false means that none will come
	tap       *[]byte     // if not nil, collects the start of the input, which has the ClientHello

	mu  sync.Mutex
	out []byte // under mu: output collected while Conn is nil
}

var wireBuffers = sync.Pool{New: func() any { b := make([]byte, 0, 4<<10); return &b }}

// lend makes p available to Read without copying it. Call keep before reusing p.
func (w *wire) lend(p []byte) {
	switch {
	case len(p) == 0:
	case len(w.in) > 0:
		w.in = append(w.in, p...)
	default:
		w.in, w.borrowed = p, true
	}
}

// keep copies the lent input that has not been read.
func (w *wire) keep() {
	if w.borrowed {
		w.in, w.borrowed = bytes.Clone(w.in), false
	}
	if len(w.in) == 0 {
		w.in = nil
	}
}

// pending reports whether output has been collected.
func (w *wire) pending() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.out) > 0
}

// take removes and returns the collected output. The caller may pass it to recycle afterwards.
func (w *wire) take() []byte {
	w.mu.Lock()
	defer w.mu.Unlock()
	out := w.out
	w.out = nil
	return out
}

func (w *wire) recycle(out []byte) {
	if cap(out) > 0 && cap(out) <= 2*maxFrame {
		out = out[:0]
		wireBuffers.Put(&out)
	}
}

// errAgain is returned by a wire that has no input. It is a temporary error, so crypto/tls keeps its state and can
// resume later.
var errAgain error = againError{}

type againError struct{}

func (againError) Error() string   { return "no input yet" }
func (againError) Timeout() bool   { return true }
func (againError) Temporary() bool { return true }

func (w *wire) Read(p []byte) (int, error) {
	n, err := w.read(p)
	if w.turn != nil && n > 0 {
		if err := w.turn.acquire(); err != nil {
			return 0, err
		}
	}
	if w.tap != nil && len(*w.tap) < maxRecordSize {
		*w.tap = append(*w.tap, p[:n]...)
	}
	return n, err
}

func (w *wire) read(p []byte) (int, error) {
	for len(w.in) == 0 && w.waitInput != nil {
		if !w.waitInput() {
			return 0, ErrClosed
		}
	}
	if len(w.in) > 0 {
		n := copy(p, w.in)
		if w.in = w.in[n:]; len(w.in) == 0 {
			w.in = nil
		}
		return n, nil
	}
	if w.Conn == nil {
		return 0, errAgain
	}
	if w.turn != nil {
		w.turn.release()
	}
	n, err := w.Conn.Read(p)
	w.sawInput = w.sawInput || n > 0
	return n, err
}

func (w *wire) Write(p []byte) (int, error) {
	if w.Conn == nil {
		w.mu.Lock()
		defer w.mu.Unlock()
		if w.out == nil {
			w.out = *wireBuffers.Get().(*[]byte)
		}
		w.out = append(w.out, p...)
		return len(p), nil
	}
	if w.turn != nil { // a peer that does not read must not occupy a worker
		w.turn.release()
	}
	return w.Conn.Write(p)
}

func (w *wire) SetWriteDeadline(t time.Time) error {
	if w.Conn == nil {
		return nil
	}
	return w.Conn.SetWriteDeadline(t)
}

// CloseWrite shuts down the sending side, if the socket supports that.
func (w *wire) CloseWrite() error {
	if c, ok := w.Conn.(interface{ CloseWrite() error }); ok {
		return c.CloseWrite()
	}
	return errors.ErrUnsupported
}

func (w *wire) Close() error {
	if w.Conn == nil {
		return nil
	}
	return w.Conn.Close()
}
