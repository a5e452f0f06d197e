package transport

import (
	"bytes"
	"errors"
	"io"
	"net"
	"sync"
	"syscall"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/rawsocket"
)

// A layer sits between a socket on an event loop and the engine. It is TLS, a codec, or a codec on top of TLS. Both
// work in memory, so an idle connection needs no goroutine and no buffer.
type layer struct {
	tls   *tlsConn // reads and writes wire; nil without TLS
	wire  *wire
	codec Codec  // nil for unframed MQTT
	plain []byte // loop goroutine only: plaintext left undecoded because the engine paused reading
	out   []byte // under sock.mu: output that the kernel has not accepted yet
}

// maxLayerOutput limits how far replies from the codec or TLS can grow layer.out when the peer does not read.
const maxLayerOutput = 4 * maxFrame

var gatherBuffers = sync.Pool{New: func() any { b := make([]byte, 0, maxFrame+16); return &b }}

// feedLayer decrypts and decodes any leftover input and then p.
func (s *sock) feedLayer(p []byte) engine.Next {
	l := s.layer
	if l.tls == nil {
		return s.decode(l.prependPending(p))
	}
	if c, ok := s.conn.(*engine.Conn); ok { // a slow client can take longer than its keep-alive for one record
		c.Receiving(s.loop.batch, len(p))
	}
	l.wire.lend(p)
	isBorrowed := l.tls.borrowBuffer(s.loop.recordBuffer())
	next := s.decrypt()
	l.tls.releaseBuffers(isBorrowed || next != engine.ReadOn)
	l.wire.keep()
	if s.phase <= established && l.wire.pending() {
		s.sendControl(nil) // TLS has written a reply, for example to a key update
	}
	return next
}

// decrypt decodes any leftover plaintext, and then the records on the wire until they end or the engine pauses reading.
func (s *sock) decrypt() engine.Next {
	l, next := s.layer, engine.ReadOn
	if len(l.plain) > 0 {
		next = s.decode(l.prependPending(nil))
	}
	for next == engine.ReadOn {
		n, err := l.tls.Read(s.loop.scratch())
		if n > 0 {
			next = s.decode(s.loop.plain[:n])
		}
		if s.phase > established {
			return engine.Stop
		}
		if err != nil && next != engine.Hold { // the next Read repeats the error, after the engine has handled its input
			var ne net.Error
			//lint:ignore SA1019 errAgain; crypto/tls keeps its state over an error by this very method
			if errors.As(err, &ne) && ne.Temporary() {
				break
			}
			s.sendControl(nil) // send the alert that TLS has written
			if err == io.EOF {
				err = nil
			}
			s.closeGracefully(err)
			return engine.Stop
		}
	}
	return next
}

// prependPending returns the leftover plaintext followed by p.
func (l *layer) prependPending(p []byte) []byte {
	if len(l.plain) == 0 {
		return p
	}
	q := append(l.plain, p...)
	l.plain = nil
	return q
}

// decode handles the upgrade request if one is pending, and then passes the MQTT bytes in p to the engine. If the
// engine pauses reading, the remaining input is saved.
func (s *sock) decode(p []byte) engine.Next {
	l := s.layer
	if s.phase == upgrading {
		var ok bool
		if p, ok = s.upgrade(p); !ok {
			return engine.ReadOn
		}
	}
	if l.codec == nil {
		return s.conn.Feed(s.loop.batch, p)
	}
	for len(p) > 0 {
		payload, used, answer, err := l.codec.Decode(p, s.loop.answer[:0])
		s.loop.answer = answer[:0]
		p = p[used:]
		if len(answer) > 0 {
			s.sendControl(answer)
		}
		if len(payload) > 0 {
			if next := s.conn.Feed(s.loop.batch, payload); next != engine.ReadOn {
				if err == nil {
					l.plain = bytes.Clone(p)
				}
				return next
			}
		}
		if err == io.EOF {
			s.closeGracefully(nil)
			return engine.Stop
		}
		if err != nil {
			s.closeGracefully(err)
			return engine.Stop
		}
		if s.phase != established {
			return engine.Stop
		}
	}
	return engine.ReadOn
}

// sendControl sends p, a reply from the codec or the Upgrader, together with any output that TLS has produced.
func (s *sock) sendControl(p []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.flags&gone != 0 {
		return
	}
	s.layer.encrypt(p)
	if s.flags&full == 0 {
		s.flushLayer()
	}
	if len(s.layer.out) > maxLayerOutput {
		s.errno = uint16(syscall.ENOBUFS)
		shutdown(int(s.fd), syscall.SHUT_RDWR) // the loop then sees EPOLLHUP
	}
}

// encrypt appends p to l.out, encrypted if the layer has TLS. The caller holds sock.mu.
func (l *layer) encrypt(p []byte) {
	if l.tls == nil {
		l.out = append(l.out, p...)
		return
	}
	if len(p) > 0 {
		// This fails only after a TLS error, which the read path reports.
		_, _ = l.tls.Write(p)
	}
	out := l.wire.take()
	l.out = append(l.out, out...)
	l.wire.recycle(out)
}

// Codec implements Coded.
func (s *sock) Codec() Codec {
	if s.layer == nil {
		return nil
	}
	return s.layer.codec
}

// writeLayer implements Write for a socket with a layer. The caller holds s.mu.
func (s *sock) writeLayer(bufs [][]byte) (n int, err error) {
	l := s.layer
	var scratch [rawsocket.VectorLen][]byte
	for len(bufs) > 0 {
		var header [16]byte
		head, rest, k := take(scratch[1:], bufs, maxFrame)
		bufs = rest
		if k == 0 {
			continue // only empty buffers
		}
		var front []byte
		if l.codec != nil {
			front = l.codec.Encode(header[:0], k)
		}
		switch {
		case l.tls != nil:
			err = s.writeTLS(front, head)
		case len(head) < len(scratch):
			scratch[0] = front
			err = s.writePlain(scratch[:1+len(head)], len(front)+k)
		default: // scratch was too small, so take allocated a new slice
			err = s.writePlain(append([][]byte{front}, head...), len(front)+k)
		}
		n += k
		if err != nil || s.flags&full != 0 {
			return n, err
		}
	}
	return n, nil
}

// writePlain writes a frame of n bytes and buffers the part that the kernel does not accept.
func (s *sock) writePlain(frame [][]byte, n int) error {
	done, short, errno := rawsocket.SendVector(int(s.fd), frame)
	if errno != 0 {
		return s.fail(errno)
	}
	if !short {
		return nil
	}
	left := make([]byte, 0, n-done)
	for _, b := range frame {
		k := min(done, len(b))
		done -= k
		left = append(left, b[k:]...)
	}
	s.layer.out = left
	s.awaitWritable()
	return nil
}

func (s *sock) writeTLS(front []byte, head [][]byte) error {
	b := gatherBuffers.Get().(*[]byte)
	p := append((*b)[:0], front...)
	for _, h := range head {
		p = append(p, h...)
	}
	_, err := s.layer.tls.Write(p)
	*b = p[:0]
	gatherBuffers.Put(b)
	if err != nil {
		return s.fail(syscall.EPIPE) // the TLS connection has failed or is closed
	}
	out := s.layer.wire.take()
	done, errno := rawsocket.Send(int(s.fd), out)
	if errno != 0 {
		return s.fail(errno)
	}
	if done < len(out) {
		s.layer.out = append(s.layer.out, out[done:]...)
		s.awaitWritable()
	}
	s.layer.wire.recycle(out)
	return nil
}

// flushLayer writes the buffered output. The caller holds s.mu.
func (s *sock) flushLayer() {
	l := s.layer
	if len(l.out) == 0 {
		return
	}
	n, errno := rawsocket.Send(int(s.fd), l.out)
	switch {
	case errno != 0:
		_ = s.fail(errno) // fail records the error and wakes the loop
	case n < len(l.out):
		l.out = append([]byte(nil), l.out[n:]...)
		s.awaitWritable()
	default:
		l.out = nil
	}
}

// closeLayer sends the codec's close frame and the TLS close_notify alert. It reports whether the kernel accepted all
// output. The caller holds s.mu.
func (s *sock) closeLayer() bool {
	l := s.layer
	if l.codec != nil {
		l.encrypt(l.codec.Bye(nil))
	}
	if l.tls != nil {
		_ = l.tls.CloseWrite() // fails only after a TLS error, when no alert can be sent
		l.encrypt(nil)
	}
	if s.flags&full == 0 {
		s.flushLayer()
	}
	return len(l.out) == 0
}
