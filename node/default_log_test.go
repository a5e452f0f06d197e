package node_test

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/gorilla/websocket"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// sendAndDrain sends text, and returns when the node has closed the connection.
func sendAndDrain(t *testing.T, address, text string) {
	t.Helper()
	c, err := net.Dial("tcp", address)
	testkit.Must(t, err)
	defer c.Close()
	testkit.Must(t, c.SetDeadline(time.Now().Add(testkit.Timeout)))
	_, _ = io.WriteString(c, text) // the node may close first
	if text == "" {
		_ = c.(*net.TCPConn).CloseWrite()
	}
	_, _ = io.Copy(io.Discard, c)
}

func TestHandshakeRefusalsAreLoggedAndRateLimited(t *testing.T) {
	t.Parallel()
	const upgrade = "\r\nHost: h\r\nUpgrade: websocket\r\nConnection: upgrade\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n"
	cases := []struct{ key, listener, send, want string }{
		{"listener.tcp.proxied", "mqtt:tcp proxied", "\x10\x0c\x00\x04MQTT\x04\x02\x00\x00\x00\x00", "with proxy_protocol on"},
		{"listener.ssl.external", "mqtt:ssl external", "\x10\x0c\x00\x04MQTT\x04\x02\x00\x00\x00\x00", "does not look like a TLS handshake"},
		{"listener.ws.old", "mqtt:ws old", "GET /mqtt HTTP/1.0" + upgrade + "\r\n", "proxy_http_version 1.1"},
		{"listener.ws.path", "mqtt:ws path", "GET /ws?token=hush HTTP/1.1" + upgrade + "\r\n", `requested \"/ws\"`},
		{"listener.ws.large", "mqtt:ws large", "GET /mqtt HTTP/1.1" + upgrade + "Cookie: " + strings.Repeat("x", 9000) + "\r\n\r\n", "max_header_size"},
		{"management.listener.https", "https management", "GET / HTTP/1.1\r\n\r\n", "client sent an HTTP request to an HTTPS server"},
	}
	settings := map[string]string{"listener.tcp.proxied.proxy_protocol": "on"}
	for _, c := range cases {
		settings[c.key] = "127.0.0.1:0"
	}
	n, log := startLogged(t, settings)
	for _, c := range cases {
		sendAndDrain(t, n.Addr(c.listener), "") // a health check, which must not use up the rate limit
		began := time.Now()
		for range 20 {
			sendAndDrain(t, n.Addr(c.listener), c.send)
		}
		wantLines(t, log, c.want)
		if got := strings.Count(log.String(), `listener="`+c.listener+`" peer`); got > 1+int(time.Since(began)/(10*time.Second)) {
			t.Errorf("%s: got %d lines:\n%s", c.listener, got, log)
		}
	}
	if strings.Contains(log.String(), "hush") {
		t.Errorf("the query is in the log:\n%s", log)
	}
}

func TestWebSocketHeaderSizeCanBeRaised(t *testing.T) {
	t.Parallel()
	n, _ := startLogged(t, map[string]string{
		"listener.ws.external": "127.0.0.1:0", "listener.ws.large": "127.0.0.1:0", "listener.ws.large.max_header_size": "16KB", "dashboard.listener.http": "127.0.0.1:0",
	})
	for _, c := range []struct {
		listener     string
		size, status int
	}{{"mqtt:ws external", 9000, 431}, {"mqtt:ws large", 15000, 101}, {"mqtt:ws large", 17000, 431}, {"http dashboard", 9000, 101}} {
		dialer := websocket.Dialer{Subprotocols: []string{"mqtt", "lacewing.token." + newToken(t, n, "admin", "public")}}
		conn, answer, err := dialer.Dial("ws://"+n.Addr(c.listener)+"/mqtt", http.Header{"Cookie": {strings.Repeat("x", c.size)}})
		if answer == nil || answer.StatusCode != c.status {
			t.Errorf("%s, %d bytes: got %v, %v, want %d", c.listener, c.size, answer, err, c.status)
		}
		if err == nil {
			conn.Close()
		}
	}
}

func TestAlarmsAreLoggedAndQueueAlarmsRateLimited(t *testing.T) {
	t.Parallel()
	n, log := startLogged(t, nil)
	alarms, began := n.Engine().Alarms(), time.Now()
	for i := range 100 {
		id := fmt.Sprint("queue_high_watermark.client", i)
		alarms.Raise(engine.Alarm{ID: id})
		alarms.Clear(id)
	}
	if got := strings.Count(log.String(), "queue_high_watermark"); got < 1 || got > 1+int(time.Since(began)/(10*time.Second)) {
		t.Errorf("got %d lines about queues:\n%s", got, log)
	}
	alarms.Raise(engine.Alarm{ID: "node_down.n2"})
	alarms.Clear("node_down.n2")
	for _, message := range []string{"alarm raised", "alarm cleared"} {
		wantLines(t, log, fmt.Sprintf("msg=%q node=%s id=node_down.n2", message, n.Name()))
	}
}

func TestBothNodesLogMembershipChanges(t *testing.T) {
	t.Parallel()
	member := func(name string) map[string]string {
		return map[string]string{"node.name": name, "node.cookie": "a cookie of this test", "cluster.listen": testkit.Address(t), "dashboard.listener.http": "127.0.0.1:0"}
	}
	settings := member("a@127.0.0.1")
	_, logA := startLogged(t, settings)
	b, logB := startLogged(t, member("b@127.0.0.1"))
	expect(t, b, 200, "POST", "/api/node/cluster/join", map[string]any{"node": "a@" + settings["cluster.listen"], "force": true})
	wantLines(t, logA, `msg="cluster member added" node=a@127.0.0.1 peer_node=b@127.0.0.1`)
	wantLines(t, logB, `msg="cluster member added" node=b@127.0.0.1 peer_node=a@127.0.0.1`)
	expect(t, b, 200, "POST", "/api/node/cluster/leave", map[string]any{"now": true})
	wantLines(t, logA, `msg="cluster member removed" node=a@127.0.0.1 peer_node=b@127.0.0.1`)
}
