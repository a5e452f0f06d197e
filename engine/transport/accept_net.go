package transport

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
)

// listenNet binds an address for acceptNet.
func listenNet(network, address string) (net.Listener, error) {
	var lc net.ListenConfig
	lc.KeepAlive = -1 // MQTT has its own keep-alive; stream.KeepAlive serves clients that disable it
	return lc.Listen(context.Background(), network, address)
}

// tune sets the socket options that bind sets for event loops. It ignores errors: they mean that the connection has
// already ended, which the handshake detects.
func (o *ListenOptions) tune(nc net.Conn) {
	tc, ok := nc.(*net.TCPConn)
	if !ok {
		return
	}
	if o.Delay {
		_ = tc.SetNoDelay(false)
	}
	if o.ReceiveBuffer > 0 {
		_ = tc.SetReadBuffer(o.ReceiveBuffer)
	}
	if o.SendBuffer > 0 {
		_ = tc.SetWriteBuffer(o.SendBuffer)
	}
}

// acceptNet accepts connections until the listener is closed. Each connection does its handshakes on a short-lived
// goroutine.
func (l *Listener) acceptNet() {
	fails, permitted := 0, false
	for pause := time.Duration(0); ; {
		if permitted = permitted || l.awaitPermit(); !permitted {
			return
		}
		nc, err := l.net.Accept()
		if err != nil {
			if errors.Is(err, net.ErrClosed) {
				return
			}
			if l.handleAcceptError(err, &fails) {
				continue
			}
			pause = min(max(2*pause, 5*time.Millisecond), time.Second)
			time.Sleep(pause)
			continue
		}
		pause, fails, permitted = 0, 0, false
		peer := addrPort(nc.RemoteAddr())
		err = nil
		o := l.options()
		if !o.Access.Allows(peer.Addr()) {
			err = errAccess
		} else if !l.d.files.allow(nc) {
			err = ErrDescriptors
		}
		if err == nil {
			t := newTurn(l.d.handshakes, nc) // before its goroutine starts, so that the slots are in the order of acceptance
			if !l.d.start(func() { l.prepare(nc, o, t) }) {
				err = ErrClosed
			}
		}
		if err != nil {
			l.refused(peer, err)
			_ = nc.Close()
		}
	}
}

// awaitPermit waits until the connection rate limit permits another connection. It returns false if the listener is
// closed first.
func (l *Listener) awaitPermit() bool {
	for l.options().pace != nil {
		wait := l.options().pace()
		if wait == 0 {
			return true
		}
		l.mu.Lock()
		closed := l.closed
		l.mu.Unlock()
		if closed {
			return false
		}
		time.Sleep(min(wait, 100*time.Millisecond))
	}
	return true
}

// prepare does the handshakes of a connection and then starts its stream.
func (l *Listener) prepare(nc net.Conn, o *setup, t *turn) {
	o.tune(nc)
	info := engine.ConnInfo{Peer: addrPort(nc.RemoteAddr()), Local: addrPort(nc.LocalAddr()), Paced: o.pace != nil}
	c, err := l.handshake(nc, o, &info, t)
	if errors.Is(l.d.handshakes.remove(t.entry, err), errEvicted) {
		err = fmt.Errorf("%w: %w", errHandshake, errEvicted)
	}
	if err != nil {
		l.refused(info.Peer, err)
		_ = nc.Close()
		return
	}
	_ = nc.SetDeadline(time.Time{}) // fails only on a closed connection, which the first read detects
	info.WebSocket = c.codec != nil
	if err := l.d.stream(o, c, info); err != nil {
		c.close()
	}
}

// A turn lets the goroutine of a connection compute in place of a worker of handshakes. The goroutine holds the turn from
// the arrival of input until it waits for more.
type turn struct {
	handshakes    *handshakes
	entry         *handshakeEntry
	closed        context.Context // done once handshakes has closed the connection
	deadline      time.Time
	releaseWorker context.CancelFunc // nil unless the turn is held
}

func newTurn(hs *handshakes, nc net.Conn) *turn {
	closed, cancel := context.WithCancel(context.Background())
	return &turn{handshakes: hs, closed: closed, entry: hs.add(func() {
		cancel()
		_ = nc.Close() // the handshake then fails and reports the error
	})}
}

func (t *turn) acquire() error {
	if t.releaseWorker != nil {
		return nil
	}
	held, release := context.WithDeadline(t.closed, t.deadline)
	t.releaseWorker = release
	granted := make(chan struct{})
	lendWorker := func() {
		close(granted)
		<-held.Done()
	}
	if !t.handshakes.submit(t.entry, lendWorker) {
		return ErrClosed
	}
	select {
	case <-granted:
		return nil
	case <-held.Done():
		return os.ErrDeadlineExceeded
	}
}

func (t *turn) release() {
	if t.releaseWorker != nil {
		t.releaseWorker()
		t.releaseWorker = nil
	}
}

// A preparedConn is a connection that has completed its handshakes.
type preparedConn struct {
	wire  *wire    // the socket
	tls   *tlsConn // on top of wire; nil without TLS
	codec Codec    // on top of tls; nil for unframed MQTT
	rest  []byte   // input that followed the upgrade request
}

// conn returns the connection on which MQTT, or its codec, runs.
func (c *preparedConn) conn() net.Conn {
	if c.tls != nil {
		return c.tls
	}
	return c.wire
}

func (c *preparedConn) close() { _ = c.conn().Close() } // the engine rejected it, so the error has no recipient

// handshake reads the PROXY header, does the TLS handshake and answers the upgrade request, in that order.
func (l *Listener) handshake(nc net.Conn, o *setup, info *engine.ConnInfo, t *turn) (_ *preparedConn, err error) {
	if err := nc.SetDeadline(time.Now().Add(o.handshakeTimeout())); err != nil {
		return nil, fmt.Errorf("%w: %w", errHandshake, err) // already closed to make room for a newer handshake
	}
	c := &preparedConn{wire: &wire{Conn: nc}}
	defer func() {
		if err != nil && !c.wire.sawInput {
			err = fmt.Errorf("%w: %w", errSilent, err)
		}
	}()
	if o.ProxyProtocol {
		if err := c.wire.readProxy(o.proxyTimeout(), info); err != nil {
			return nil, err
		}
		if err := nc.SetDeadline(time.Now().Add(o.handshakeTimeout())); err != nil {
			return nil, fmt.Errorf("%w: %w", errHandshake, err)
		}
	}
	if l.tls != nil {
		c.tls = newTLSConn(c.wire, l.tls.config(), o.TLS.MaxRecordSize)
		t.deadline = time.Now().Add(o.handshakeTimeout())
		c.wire.turn = t
		err := c.tls.Handshake()
		c.wire.turn = nil
		t.release()
		if err != nil {
			return nil, fmt.Errorf("%w: %w", errHandshake, err)
		}
		l.tls.recordPeerCert(info, c.tls.ConnectionState())
	}
	if o.Upgrader != nil {
		c.rest, err = collect(c.conn(), func(got []byte) (used int, err error) {
			var answer []byte
			c.codec, used, answer, err = upgrade(o.Upgrader, info, got)
			if len(answer) > 0 {
				_, werr := c.conn().Write(answer)
				err = cmp.Or(err, werr)
			}
			return used, err
		})
		if err != nil {
			return nil, fmt.Errorf("%w: %w", errHandshake, err)
		}
	}
	return c, nil
}

// readProxy reads a PROXY header and buffers any input that follows it.
func (w *wire) readProxy(timeout time.Duration, info *engine.ConnInfo) (err error) {
	if err := w.Conn.SetReadDeadline(time.Now().Add(timeout)); err != nil {
		return fmt.Errorf("set deadline: %w", err)
	}
	w.in, err = collect(w.Conn, func(got []byte) (int, error) {
		h, used, err := parseProxy(got)
		w.sawInput = len(got) > used
		if used > 0 {
			h.applyTo(info)
		}
		return used, err
	})
	if err == io.EOF || isTimeout(err) {
		return fmt.Errorf("%w: incomplete", ErrProxyHeader)
	}
	return err
}

// collect reads from r and passes all input so far to parse, until parse consumes some of it or fails. It returns the
// unconsumed input.
func collect(r io.Reader, parse func(got []byte) (used int, err error)) (rest []byte, err error) {
	var got []byte
	buf := make([]byte, 1024)
	for {
		n, rerr := r.Read(buf)
		got = append(got, buf[:n]...)
		used, err := parse(got)
		if used > 0 || err != nil {
			return got[used:], err
		}
		if rerr != nil {
			return nil, rerr
		}
	}
}
