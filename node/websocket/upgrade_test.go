package websocket_test

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/transport"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node/websocket"
)

const (
	good     = "Host: x\r\nUpgrade: websocket\r\nConnection: keep-alive, Upgrade\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n"
	goodHead = "GET /mqtt HTTP/1.1\r\n" + good + "Sec-WebSocket-Protocol: mqtt\r\n\r\n"
)

// drivers are the ways in which a connection may be carried.
var drivers = map[string]transport.Options{"loop": {Loops: 2}, "goroutines": {Goroutines: true}}

// dialTCP connects without a handshake.
func dialTCP(t *testing.T, l *transport.Listener) net.Conn {
	t.Helper()
	nc, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = nc.Close() })
	_ = nc.SetDeadline(time.Now().Add(testkit.Timeout)) // reads fail then, and the test with them
	return nc
}

// sendBy writes s in pieces of n bytes. A server that does not like what has come
// closes before the end; what it said is to be read then.
func sendBy(nc net.Conn, s string, n int) {
	for len(s) > 0 {
		k := min(n, len(s))
		if _, err := io.WriteString(nc, s[:k]); err != nil {
			return
		}
		s = s[k:]
	}
}

func TestHandshake(t *testing.T) {
	for name, o := range drivers {
		_, strict := listen(t, o, websocket.Options{})
		_, any := listen(t, o, websocket.Options{Path: "/other/", AnyProtocol: true})
		_, anyPath := listen(t, o, websocket.Options{Path: "*"})
		for _, l := range []*transport.Listener{strict, any, anyPath} {
			if err := l.ServeFunc(echo); err != nil {
				t.Fatal(err)
			}
		}
		for _, c := range []struct {
			name, request string
			l             *transport.Listener
			status        int
			protocol      string
		}{
			{"mqtt", goodHead, strict, 101, "mqtt"},
			{"/mqtt for any path", goodHead, anyPath, 101, "mqtt"},
			{"/ for any path", strings.Replace(goodHead, "/mqtt", "/", 1), anyPath, 101, "mqtt"},
			{"mqttv3.1", "GET /mqtt HTTP/1.1\r\n" + good + "Sec-WebSocket-Protocol: mqttv3.1\r\n\r\n", strict, 101, "mqttv3.1"},
			{"the first that fits", "GET /mqtt HTTP/1.1\r\n" + good + "Sec-WebSocket-Protocol: chat, mqttv3.1, mqtt\r\n\r\n", strict, 101, "mqttv3.1"},
			{"query", "GET /mqtt?x=1 HTTP/1.1\r\n" + good + "Sec-WebSocket-Protocol: mqtt\r\n\r\n", strict, 101, "mqtt"},
			{"slash at the end", "GET /mqtt/ HTTP/1.1\r\n" + good + "Sec-WebSocket-Protocol: mqtt\r\n\r\n", strict, 101, "mqtt"},
			{"slash and query", "GET /mqtt/?x=/y HTTP/1.1\r\n" + good + "Sec-WebSocket-Protocol: mqtt\r\n\r\n", strict, 101, "mqtt"},
			{"whole address", "GET http://x/mqtt?x=1 HTTP/1.1\r\n" + good + "Sec-WebSocket-Protocol: mqtt\r\n\r\n", strict, 101, "mqtt"},
			{"below the path", "GET /mqtt/x HTTP/1.1\r\n" + good + "Sec-WebSocket-Protocol: mqtt\r\n\r\n", strict, 404, ""},
			{"no subprotocol", "GET /mqtt HTTP/1.1\r\n" + good + "\r\n", strict, 400, ""},
			{"another subprotocol", "GET /mqtt HTTP/1.1\r\n" + good + "Sec-WebSocket-Protocol: chat\r\n\r\n", strict, 400, ""},
			{"no subprotocol, allowed", "GET /other HTTP/1.1\r\n" + good + "\r\n", any, 101, ""},
			{"another path", "GET / HTTP/1.1\r\n" + good + "Sec-WebSocket-Protocol: mqtt\r\n\r\n", strict, 404, ""},
			{"no upgrade", "GET /mqtt HTTP/1.1\r\nHost: x\r\n\r\n", strict, 400, ""},
			{"POST", "POST /mqtt HTTP/1.1\r\n" + good + "\r\n", strict, 405, ""},
			{"not HTTP", "\x10\x0c\x00\x04MQTT\r\n\r\n", strict, 0, ""}, // not answered
			{"the longest header", strings.Replace(goodHead, "Host: x", "Host: "+strings.Repeat("x", 8192-len(goodHead)+1), 1), strict, 101, "mqtt"},
			{"one byte more", strings.Replace(goodHead, "Host: x", "Host: "+strings.Repeat("x", 8192-len(goodHead)+2), 1), strict, 431, ""},
			{"endless header", "GET /mqtt HTTP/1.1\r\nX: " + strings.Repeat("x", 20_000), strict, 431, ""},
		} {
			for _, pieces := range []int{1, 1 << 20} {
				t.Run(fmt.Sprintf("%s/%s by %d", name, c.name, pieces), func(t *testing.T) {
					nc := dialTCP(t, c.l)
					// The first frames come with the end of the request.
					sendBy(nc, c.request+frame(0x82, "hello")+frame(0x88, ""), pieces)
					r := bufio.NewReader(nc)
					resp, err := http.ReadResponse(r, nil)
					// A socket that is closed with unread input sends a reset.
					if c.status == 0 && (err == io.ErrUnexpectedEOF || errors.Is(err, syscall.ECONNRESET)) {
						return
					}
					if err != nil {
						t.Fatal("no answer:", err)
					}
					if resp.StatusCode != c.status {
						t.Errorf("status %d, want %d", resp.StatusCode, c.status)
					}
					if got := resp.Header.Get("Sec-WebSocket-Protocol"); got != c.protocol {
						t.Errorf("subprotocol %q, want %q", got, c.protocol)
					}
					if got := resp.Header.Get("Sec-WebSocket-Extensions"); got != "" {
						t.Errorf("extensions %q, want none", got)
					}
					if resp.StatusCode != http.StatusSwitchingProtocols {
						return
					}
					got, err := io.ReadAll(r)
					if want := "hello" + payloads([]byte(closing(1000))); err != nil || payloads(got) != want {
						t.Errorf("got %q, %v, want %q", got, err, want)
					}
				})
			}
		}
	}
}

// TestHandshakeFaults: who is too slow or leaves is counted.
func TestHandshakeFaults(t *testing.T) {
	for name, o := range drivers {
		t.Run(name, func(t *testing.T) {
			_, l := open(t, o, transport.ListenOptions{HandshakeTimeout: 300 * time.Millisecond}, websocket.Options{})
			if err := l.ServeFunc(echo); err != nil {
				t.Fatal(err)
			}
			dialTCP(t, l) // says nothing
			slow := dialTCP(t, l)
			gone := dialTCP(t, l)
			sendBy(slow, goodHead[:50], 50)
			sendBy(gone, goodHead[:50], 50)
			_ = gone.Close()
			if got, err := io.ReadAll(slow); err != nil || len(got) > 0 {
				t.Errorf("slow: got %q, %v, want the end", got, err)
			}
			testkit.Eventually(t, "three are counted", func() bool { return l.Refused().Handshake == 3 })
		})
	}
}

// TestHandshakeFlood: peers that begin a request and do not go on keep nobody out.
func TestHandshakeFlood(t *testing.T) {
	for name, o := range drivers {
		t.Run(name, func(t *testing.T) {
			o.MaxHandshakes = 10
			_, l := open(t, o, transport.ListenOptions{HandshakeTimeout: time.Hour}, websocket.Options{})
			if err := l.ServeFunc(echo); err != nil {
				t.Fatal(err)
			}
			for range 200 {
				sendBy(dialTCP(t, l), goodHead[:50], 50)
			}
			c, err := dial(l)
			if err != nil {
				t.Fatal(err)
			}
			_ = c.Close()
			testkit.Eventually(t, "the oldest are closed", func() bool { return l.Refused().Handshake >= 180 })
		})
	}
}

// TestProxyProtocol: header, request and first frame come in one piece, or byte
// by byte.
func TestProxyProtocol(t *testing.T) {
	for name, o := range drivers {
		for _, pieces := range []int{1, 1 << 20} {
			t.Run(fmt.Sprintf("%s by %d", name, pieces), func(t *testing.T) {
				_, l := open(t, o, transport.ListenOptions{ProxyProtocol: true}, websocket.Options{})
				infos := make(chan engine.ConnInfo, 1)
				if err := l.ServeFunc(func(i engine.ConnInfo, t engine.Transport) (transport.Endpoint, error) {
					infos <- i
					return mirror{t}, nil
				}); err != nil {
					t.Fatal(err)
				}
				nc := dialTCP(t, l)
				sendBy(nc, "PROXY TCP4 203.0.113.9 198.51.100.1 4711 8083\r\n"+goodHead+frame(0x82, "hello")+frame(0x88, ""), pieces)
				got, err := io.ReadAll(nc)
				if _, frames, _ := bytes.Cut(got, []byte("\r\n\r\n")); err != nil || !strings.HasPrefix(payloads(frames), "hello") {
					t.Errorf("got %q, %v", got, err)
				}
				if i := <-infos; i.Peer.String() != "203.0.113.9:4711" || i.Local.String() != "198.51.100.1:8083" || !i.WebSocket {
					t.Errorf("got %+v", i)
				}
				_, _ = io.WriteString(dialTCP(t, l), goodHead) // no header; what is counted matters
				testkit.Eventually(t, "it is counted", func() bool { return l.Refused().Proxy == 1 })
			})
		}
	}
}

// FuzzUpgrade: a request is judged the same however it comes, and nothing behind
// its end matters.
func FuzzUpgrade(f *testing.F) {
	for _, s := range []string{goodHead + "\x82\x80", goodHead[:60], "GET / HTTP/1.1\r\n" + good + "\r\n", "\r\n\r\n", "GET /mqtt HTTP/1.1\r\nX: " + strings.Repeat("x", 9000)} {
		f.Add([]byte(s), uint16(7))
	}
	u, err := websocket.NewUpgrader(websocket.Options{})
	if err != nil {
		f.Fatal(err)
	}
	f.Fuzz(func(t *testing.T, p []byte, step uint16) {
		run := func(step int) string {
			for n := 0; n < len(p); {
				n = min(n+step, len(p))
				c, used, answer, err := u.Upgrade(p[:n])
				if used > n || (c != nil) != (used > 0) || used > 0 && err != nil || used > 0 && len(answer) == 0 {
					t.Fatalf("%d of %d bytes used, codec %v, answer %q, %v", used, n, c, answer, err)
				}
				if used > 0 || err != nil {
					return fmt.Sprintf("%d %s %v", used, answer, err)
				}
			}
			return ""
		}
		if whole, pieces := run(len(p)+1), run(int(step)+1); whole != pieces {
			t.Errorf("whole: %q; in pieces: %q", whole, pieces)
		}
	})
}
