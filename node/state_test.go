package node

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/pion/dtls/v3"
	dtlsnet "github.com/pion/dtls/v3/pkg/net"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/impl"
	"github.com/lacewing-mqtt/lacewing/internal/gate"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// exchange sends a request and returns the first bytes of the response that satisfy done.
func exchange(t *testing.T, c net.Conn, request string, done func(string) bool) string {
	t.Helper()
	testkit.Must(t, c.SetDeadline(time.Now().Add(testkit.Timeout)))
	_, err := io.WriteString(c, request)
	testkit.Must(t, err)
	var got []byte
	for r := bufio.NewReader(c); !done(string(got)); {
		b, err := r.ReadByte()
		if err != nil {
			t.Fatalf("got %q, and then %v", got, err)
		}
		got = append(got, b)
	}
	return string(got)
}

// entryPoint says how to log in at a listener, and what it answers if it admits the client or is unavailable.
type entryPoint struct{ network, request, admitted, unavailable string }

const plainConnect = "\x10\x0d\x00\x04MQTT\x04\x02\x00\x00\x00\x01a"

var entryPoints = map[string]entryPoint{
	"mqtt:tcp": {"tcp", plainConnect, "\x20\x02\x00\x00", "\x20\x02\x00\x03"},
	"mqtt:ssl": {"tcp", plainConnect, "\x20\x02\x00\x00", "\x20\x02\x00\x03"},
	"mqtt:ws":  {"tcp", "\x82\x8f\x00\x00\x00\x00" + plainConnect, "\x20\x02\x00\x00", "\x20\x02\x00\x03"},
	"mqtt:wss": {"tcp", "\x82\x8f\x00\x00\x00\x00" + plainConnect, "\x20\x02\x00\x00", "\x20\x02\x00\x03"},
	"stomp":    {"tcp", "CONNECT\n\n\x00", "CONNECTED", "ERROR"},
	"mqtt:sn":  {"udp", "\x07\x04\x04\x01\x0e\x10b", "\x03\x05\x00", "\x03\x05\x01"},
	"coap":     {"udp", "\x41\x03\x00\x01T\xb4mqtt\x01t\x43c=c\xffx", "\x44\x00\x01T", "\xa3\x00\x01T"},
	"lwm2m":    {"udp", "\x41\x02\x00\x01T\xb2rd\x44ep=d\x09lwm2m=1.1\xff</3/0>", "\x41\x00\x01T", "\xa3\x00\x01T"},
}

func (e entryPoint) admits(t *testing.T, protocol, address string) bool {
	t.Helper()
	c, err := net.Dial(e.network, address)
	testkit.Must(t, err)
	t.Cleanup(func() { c.Close() })
	if protocol == "mqtt:ssl" || protocol == "mqtt:wss" {
		c = tls.Client(c, &tls.Config{InsecureSkipVerify: true})
	}
	if strings.HasSuffix(protocol, ":dtls") {
		c, err = dtls.ClientWithOptions(dtlsnet.PacketConnFromConn(c), c.RemoteAddr(), dtls.WithInsecureSkipVerify(true))
		testkit.Must(t, err)
	}
	if strings.HasPrefix(protocol, "mqtt:ws") {
		exchange(t, c, "GET /mqtt HTTP/1.1\r\nHost: a\r\nUpgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Version: 13\r\n"+
			"Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\nSec-WebSocket-Protocol: mqtt\r\n\r\n", func(s string) bool { return strings.HasSuffix(s, "\r\n\r\n") })
	}
	got := exchange(t, c, e.request, func(s string) bool { return strings.HasSuffix(s, e.admitted) || strings.HasSuffix(s, e.unavailable) })
	return strings.HasSuffix(got, e.admitted)
}

// TestEveryEntryPointAsksTheState loads every plugin that listens, so a new listener or gateway fails until it has a row in entryPoints.
func TestEveryEntryPointAsksTheState(t *testing.T) {
	t.Parallel()
	values := map[string]string{"node.data_dir": t.TempDir(), "cluster.listen": "off"}
	for _, kind := range []string{"tcp", "ssl", "ws", "wss"} {
		values["listener."+kind+".external"] = "127.0.0.1:0"
	}
	for _, k := range Table().Keys() {
		if k.Plugin != "" && k.Type == config.Address && k.Default != "" && k.Default != "off" {
			values[k.Name] = "127.0.0.1:0"
			values["plugins.loaded"] += k.Plugin + " "
		}
	}
	n, err := Start(t.Context(), Options{Settings: testkit.NodeSettings(values), Output: t.Output()})
	testkit.Must(t, err)
	defer n.Close(context.Background())
	wantStatus := func(kind impl.Kind, path string, want int) {
		t.Helper()
		w, r := httptest.NewRecorder(), httptest.NewRequest("GET", "http://localhost"+path, nil)
		r.RemoteAddr = "127.0.0.1:1"
		r.SetBasicAuth("admin", "public")
		if n.httpHandler(kind).ServeHTTP(w, r); w.Code != want {
			t.Errorf("%s: %s got %d, want %d", n.status().State, path, w.Code, want)
		}
	}
	for _, c := range []struct {
		condition  gate.Condition
		applies    bool
		api, ready int
	}{{gate.Outside, true, 503, 503}, {gate.Expected, true, 503, 503}, {gate.PluginMissing, true, 200, 503}, {gate.Outside, false, 200, 200}} {
		n.gate.Set(c.condition, reasonIf(c.applies, errors.New("a reason")))
		for _, l := range n.Listening() {
			protocol, _, _ := strings.Cut(strings.TrimSuffix(l.Name, ":udp"), " ")
			switch e, known := entryPoints[strings.TrimSuffix(protocol, ":dtls")]; {
			case strings.Contains(l.Name, "management"), strings.Contains(l.Name, "dashboard"):
			case !known:
				t.Errorf("the listener %s has no row in entryPoints", l.Name)
			case e.admits(t, protocol, l.Address) == c.applies:
				t.Errorf("%s: %s does not follow the state", n.status().State, l.Name)
			}
		}
		for _, path := range []string{"v2/routes", "v3/banned", "v4/clients", "v5/banned", "lacewing/v1/plugins", "node/plugins"} {
			wantStatus(impl.Dashboard, "/api/"+path, c.api)
			wantStatus(impl.Control, "/api/"+path, 200)
		}
		wantStatus(impl.Dashboard, "/readyz", c.ready)
		wantStatus(impl.Dashboard, "/livez", 200)
		wantStatus(impl.Dashboard, "/metrics", 200)
		n.gate.Set(c.condition, nil)
	}
}
