package transport

import (
	"cmp"
	"container/list"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
)

// listenNet binds an address for acceptNet.
func listenNet(network, address string) (net.Listener, error) {
	var lc net.ListenConfig
	lc.KeepAlive = -1 // MQTT has its own; stream.KeepAlive is for those who do without
	return lc.Listen(context.Background(), network, address)
}

// tune sets what bind sets for event loops. Errors mean that the connection has
// ended already, which its handshake finds out.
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

// acceptNet accepts connections and does their handshakes, each on a goroutine
// that lives until the handshakes are done. It returns when the listener is
// closed.
func (l *Listener) acceptNet() {
	fails, turn := 0, false
	for pause := time.Duration(0); ; {
		if turn = turn || l.turn(); !turn {
			return
		}
		nc, err := l.net.Accept()
		if err != nil {
			if errors.Is(err, net.ErrClosed) {
				return
			}
			if l.broken(err, &fails) {
				continue
			}
			pause = min(max(2*pause, 5*time.Millisecond), time.Second)
			time.Sleep(pause)
			continue
		}
		pause, fails, turn = 0, 0, false
		peer := addrPort(nc.RemoteAddr())
		err = nil
		if !l.options().Access.Allows(peer.Addr()) {
			err = errAccess
		} else if !l.d.files.allow(nc) {
			err = ErrDescriptors
		}
		if err == nil {
			// Here, and not on the goroutine: the oldest is the one that was
			// accepted first.
			el, ok := l.d.beginShake(func() { _ = nc.Close() }) // its handshake fails and reports that
			if !ok || !l.d.start(func() { l.prepare(nc, el) }) {
				err = ErrClosed
			}
		}
		if err != nil {
			l.refused(peer, err)
			_ = nc.Close() // refused
		}
	}
}

// turn waits until the next connection may come; false when the listener was closed
// meanwhile.
func (l *Listener) turn() bool {
	for l.pace != nil {
		wait := l.pace()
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

// prepare does the handshakes of a connection and hands it to its driver.
func (l *Listener) prepare(nc net.Conn, el *list.Element) {
	o := l.options()
	o.tune(nc)
	info := engine.ConnInfo{Peer: addrPort(nc.RemoteAddr()), Local: addrPort(nc.LocalAddr()), Paced: l.pace != nil}
	c, err := l.handshake(nc, o, &info)
	l.d.endShake(el)
	if err != nil {
		l.refused(info.Peer, err)
		_ = nc.Close() // refused
		return
	}
	_ = nc.SetDeadline(time.Time{}) // fails on a closed connection only, which the first read finds
	info.WebSocket = c.codec != nil
	if err := l.d.stream(l, c, info, o.KeepAlive); err != nil {
		c.close()
	}
}

// A carrier is a connection after its handshakes.
type carrier struct {
	wire  *wire     // the socket
	tls   *tls.Conn // above wire; nil for plain
	codec Codec     // above tls; nil for MQTT without frames
	rest  []byte    // read behind the handshake of the codec
}

// conn is what MQTT, or its codec, is read from and written to.
func (c *carrier) conn() net.Conn {
	if c.tls != nil {
		return c.tls
	}
	return c.wire
}

func (c *carrier) close() { _ = c.conn().Close() } // the engine has refused it; there is nobody to tell

// handshake reads the PROXY header, then does TLS, then the upgrade.
func (l *Listener) handshake(nc net.Conn, o *ListenOptions, info *engine.ConnInfo) (_ *carrier, err error) {
	if err := nc.SetDeadline(time.Now().Add(o.handshakeTimeout())); err != nil {
		return nil, fmt.Errorf("%w: %w", errHandshake, err) // closed already, to make room
	}
	c := &carrier{wire: &wire{Conn: nc}}
	defer func() {
		if err != nil && !c.wire.heard {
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
		c.tls = tls.Server(c.wire, l.tls.config())
		if err := c.wire.computing(l.d.compute, c.tls.Handshake); err != nil {
			return nil, fmt.Errorf("%w: %w", errHandshake, err)
		}
		noteCert(info, c.tls.ConnectionState())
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

// readProxy reads a PROXY header and keeps what was read behind it.
func (w *wire) readProxy(timeout time.Duration, info *engine.ConnInfo) (err error) {
	if err := w.Conn.SetReadDeadline(time.Now().Add(timeout)); err != nil {
		return fmt.Errorf("set deadline: %w", err)
	}
	w.in, err = collect(w.Conn, func(got []byte) (int, error) {
		h, used, err := parseProxy(got)
		w.heard = len(got) > used
		if used > 0 {
			h.tell(info)
		}
		return used, err
	})
	if err == io.EOF || isTimeout(err) {
		return fmt.Errorf("%w: incomplete", ErrProxyHeader)
	}
	return err
}

// collect reads until parse has used something of all that was read so far, and
// returns what lies behind that.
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
