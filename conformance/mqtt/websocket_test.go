package mqtt

import (
	"bufio"
	"crypto/rand"
	"crypto/sha1"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/wire"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// WebSocket opcodes (RFC 6455, section 5.2).
const (
	wsContinuation byte = 0
	wsText         byte = 1
	wsBinary       byte = 2
	wsClose        byte = 8
	wsPing         byte = 9
	wsPong         byte = 10
)

// wsConn is the client's side of a WebSocket connection as a net.Conn: Read
// gives the content of the broker's binary frames, Write sends one binary frame.
type wsConn struct {
	net.Conn
	r    *bufio.Reader
	left []byte
}

// dialWS opens a WebSocket connection that offers the subprotocol.
func (b *broker) dialWS(t *testing.T, v wire.Version, subprotocol string) (*conn, *wsConn, *http.Response) {
	t.Helper()
	if b.wsAddr == "" {
		t.Skip("the broker under test has no WebSocket listener (LACEWING_CONFORMANCE_WS_ADDR)")
	}
	nc, err := net.DialTimeout("tcp", b.wsAddr, testkit.Timeout)
	if err != nil {
		t.Fatalf("dial %s: %v", b.wsAddr, err)
	}
	t.Cleanup(func() { nc.Close() })
	key := base64.StdEncoding.EncodeToString([]byte(rand.Text()[:16]))
	request := "GET /mqtt HTTP/1.1\r\nHost: " + b.wsAddr + "\r\nUpgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: " + key + "\r\n"
	if subprotocol != "" {
		request += "Sec-WebSocket-Protocol: " + subprotocol + "\r\n"
	}
	nc.SetDeadline(time.Now().Add(testkit.Timeout))
	if _, err := io.WriteString(nc, request+"\r\n"); err != nil {
		t.Fatal(err)
	}
	r := bufio.NewReader(nc)
	resp, err := http.ReadResponse(r, nil)
	if err != nil {
		t.Fatalf("WebSocket handshake: %v", err)
	}
	if resp.StatusCode == http.StatusSwitchingProtocols {
		sum := sha1.Sum([]byte(key + "258EAFA5-E914-47DA-95CA-C5AB0DC85B11"))
		if got, want := resp.Header.Get("Sec-WebSocket-Accept"), base64.StdEncoding.EncodeToString(sum[:]); got != want {
			t.Fatalf("Sec-WebSocket-Accept %q, want %q", got, want)
		}
	}
	nc.SetDeadline(time.Time{})
	ws := &wsConn{Conn: nc, r: r}
	return newConn(wire.NewClient(t, ws, v)), ws, resp
}

// frame sends one frame, masked as a client's must be.
func (w *wsConn) frame(op byte, fin bool, payload []byte) error {
	head := []byte{op}
	if fin {
		head[0] |= 0x80
	}
	switch n := len(payload); {
	case n < 126:
		head = append(head, 0x80|byte(n))
	case n < 1<<16:
		head = binary.BigEndian.AppendUint16(append(head, 0x80|126), uint16(n))
	default:
		head = binary.BigEndian.AppendUint64(append(head, 0x80|127), uint64(n))
	}
	mask := []byte{1, 2, 3, 4}
	head = append(head, mask...)
	for i, b := range payload {
		head = append(head, b^mask[i%4])
	}
	_, err := w.Conn.Write(head)
	return err
}

func (w *wsConn) Write(b []byte) (int, error) {
	return len(b), w.frame(wsBinary, true, b)
}

// CloseWrite ends our side of the TCP connection, with no close frame.
func (w *wsConn) CloseWrite() error { return w.Conn.(*net.TCPConn).CloseWrite() }

// Read fails on a data frame that is not binary [MQTT-6.0.0-1] and ends at a
// close frame.
func (w *wsConn) Read(b []byte) (int, error) {
	for len(w.left) == 0 {
		var head [2]byte
		if _, err := io.ReadFull(w.r, head[:]); err != nil {
			return 0, err
		}
		n := uint64(head[1] & 0x7f)
		if head[1]&0x80 != 0 {
			return 0, fmt.Errorf("server's frame is masked")
		}
		switch n {
		case 126:
			var ext [2]byte
			if _, err := io.ReadFull(w.r, ext[:]); err != nil {
				return 0, err
			}
			n = uint64(binary.BigEndian.Uint16(ext[:]))
		case 127:
			var ext [8]byte
			if _, err := io.ReadFull(w.r, ext[:]); err != nil {
				return 0, err
			}
			n = binary.BigEndian.Uint64(ext[:])
		}
		if n > 1<<24 {
			return 0, fmt.Errorf("frame of %d bytes", n)
		}
		payload := make([]byte, n)
		if _, err := io.ReadFull(w.r, payload); err != nil {
			return 0, err
		}
		switch op := head[0] & 0x0f; op {
		case wsBinary, wsContinuation:
			w.left = payload
		case wsClose:
			return 0, io.EOF
		case wsPing:
			if err := w.frame(wsPong, true, payload); err != nil {
				return 0, err
			}
		case wsPong:
		default:
			return 0, fmt.Errorf("data frame with opcode %d, want binary", op)
		}
	}
	n := copy(b, w.left)
	w.left = w.left[n:]
	return n, nil
}

// connectWS opens an MQTT connection over WebSocket.
func (b *broker) connectWS(t *testing.T, s wire.Session) (*conn, *wsConn) {
	t.Helper()
	c, ws, resp := b.dialWS(t, s.V, "mqtt")
	if resp.StatusCode != http.StatusSwitchingProtocols {
		t.Fatalf("WebSocket handshake: %s", resp.Status)
	}
	c.start(s)
	c.accepted()
	return c, ws
}

func TestWebSocketSubprotocol(t *testing.T) {
	both(t, in311("MQTT-6.0.0-4"), in5("MQTT-6.0.0-4"), func(t *testing.T, v wire.Version) {
		for _, offer := range []string{"mqtt", "other, mqtt", "mqtt, mqttv3.1"} {
			_, _, resp := shared(t).dialWS(t, v, offer)
			if got := resp.Header.Get("Sec-WebSocket-Protocol"); resp.StatusCode != http.StatusSwitchingProtocols || got != "mqtt" {
				t.Errorf("offer %q: got %s, subprotocol %q, want 101 and mqtt", offer, resp.Status, got)
			}
		}
	})
}

// TestWebSocketFrames: packets across frames and several in one.
func TestWebSocketFrames(t *testing.T) {
	both(t, in311("MQTT-6.0.0-2", "MQTT-6.0.0-1"), in5("MQTT-6.0.0-2", "MQTT-6.0.0-1"), func(t *testing.T, v wire.Version) {
		c, ws := shared(t).connectWS(t, wire.Session{V: v})
		topic := unique()
		for _, b := range wire.Cat(wire.SubscribeBytes(v, 1, nil, wire.Filter{Name: topic, Opts: 1}), wire.PingBytes()) {
			c.Write([]byte{b})
		}
		c.Expect(wire.TypeSuback)
		c.Expect(wire.TypePingresp)
		first, second := wire.Publish{Topic: topic, Payload: "one", QoS: 1, ID: 2}.Bytes(v), wire.Publish{Topic: topic, Payload: "two", QoS: 1, ID: 3}.Bytes(v)
		c.Write(wire.Cat(wire.PingBytes(), first, second, wire.PingBytes(), wire.Publish{Topic: topic, Payload: "three"}.Bytes(v)[:3]))
		one, two := c.Message(topic, "one"), c.Message(topic, "two")
		for range 2 {
			c.Expect(wire.TypePingresp)
			c.Expect(wire.TypePuback)
		}
		c.Write(wire.Publish{Topic: topic, Payload: "three"}.Bytes(v)[3:])
		c.Receive(topic, "three")
		c.Ack(one)
		c.Ack(two)
		// A message in several WebSocket fragments, an empty frame and a ping between.
		large := wire.Publish{Topic: topic, Payload: strings.Repeat("x", 70000)}.Bytes(v)
		for i, part := range [][]byte{large[:1], nil, large[1:5], large[5:66000], large[66000:]} {
			op := wsContinuation
			if i == 0 {
				op = wsBinary
			}
			if err := ws.frame(op, i == 4, part); err != nil {
				t.Fatal(err)
			}
			if i == 2 {
				if err := ws.frame(wsPing, true, []byte("hello")); err != nil {
					t.Fatal(err)
				}
			}
		}
		if p := c.Expect(wire.TypePublish); len(p.Payload) != 70000 {
			t.Errorf("payload of %d bytes, want 70000", len(p.Payload))
		}
		tcp := shared(t).connect(t, wire.Session{V: v})
		tcp.send(topic, "from tcp", 1)
		c.Receive(topic, "from tcp")
		c.bye(0, nil)
	})
}

func TestWebSocketTextFrame(t *testing.T) {
	both(t, in311("MQTT-6.0.0-1"), in5("MQTT-6.0.0-1"), func(t *testing.T, v wire.Version) {
		topic, watcher := watched(t, v)
		c, ws := shared(t).connectWS(t, wire.Session{V: v, Will: &wire.Will{Topic: topic, Payload: "gone", QoS: 1}})
		if err := ws.frame(wsText, true, wire.PingBytes()); err != nil {
			t.Fatal(err)
		}
		if p, err := c.TryRead(testkit.Timeout); err == nil && p.Type != wire.TypeDisconnect { // a close frame says why, too
			t.Fatalf("got %s, want the connection closed", p)
		} else if err == nil {
			c.closed()
		}
		watcher.Receive(topic, "gone")
		// And before the CONNECT.
		c, ws, _ = shared(t).dialWS(t, v, "mqtt")
		if err := ws.frame(wsText, true, wire.Session{V: v, ID: unique()}.Bytes()); err != nil {
			t.Fatal(err)
		}
		c.closed()
	})
}
