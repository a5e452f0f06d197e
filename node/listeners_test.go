package node_test

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"io"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/gorilla/websocket"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node"
)

type lines = testkit.Log

// startLogged runs a node whose log is kept, at the level that it has by default.
func startLogged(t *testing.T, settings map[string]string) (*node.Node, *lines) {
	t.Helper()
	all := testkit.NodeSettings(map[string]string{
		"node.data_dir": filepath.Join(t.TempDir(), "data"), "cluster.listen": "off",
		"management.listener.http": "off", "dashboard.listener.http": "off",
	})
	maps.Copy(all, settings)
	log := &lines{}
	n, err := run(t, node.Options{Settings: all, Logger: slog.New(slog.NewTextHandler(log, nil))})
	if err != nil {
		t.Fatal(err)
	}
	return n, log
}

// TestOldDevices: devices that know no ECDSA are served by an RSA certificate, also where a
// data directory has only the other, and those that speak nothing newer than TLS 1.0 where
// the configuration says so.
func TestOldDevices(t *testing.T) {
	t.Parallel()
	data := filepath.Join(t.TempDir(), "data")
	settings := map[string]string{"node.data_dir": data, "listener.ssl.external": "127.0.0.1:0"}
	shake := func(n *node.Node, c *tls.Config) (string, x509.PublicKeyAlgorithm, error) {
		c.InsecureSkipVerify = true // the certificate signs itself
		conn, err := tls.Dial("tcp", n.Addr("mqtt:ssl external"), c)
		if err != nil {
			return "", 0, err
		}
		defer conn.Close()
		cert := conn.ConnectionState().PeerCertificates[0]
		return cert.SerialNumber.String(), cert.PublicKeyAlgorithm, nil
	}
	rsaOnly := &tls.Config{MaxVersion: tls.VersionTLS12, CipherSuites: []uint16{tls.TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256}, ServerName: "broker.example"}
	old := &tls.Config{MinVersion: tls.VersionTLS10, MaxVersion: tls.VersionTLS10, CipherSuites: []uint16{tls.TLS_RSA_WITH_3DES_EDE_CBC_SHA}}

	n, _ := startLogged(t, settings)
	first, key, err := shake(n, &tls.Config{})
	if err != nil || key != x509.ECDSA {
		t.Fatalf("a new client: got %v, %v, want ECDSA", key, err)
	}
	if _, key, err := shake(n, rsaOnly); err != nil || key != x509.RSA {
		t.Errorf("a client without ECDSA: got %v, %v, want RSA", key, err)
	}
	if _, _, err := shake(n, old); err == nil {
		t.Error("TLS 1.0 is spoken though nobody has asked for it")
	}
	stop(t, n)

	// The data directory now has only the ECDSA certificate.
	for _, name := range []string{"cert-rsa.pem", "key-rsa.pem"} {
		if err := os.Remove(filepath.Join(data, "certs", name)); err != nil {
			t.Fatal(err)
		}
	}
	settings["listener.ssl.external.tls_versions"] = "tlsv1.2,tlsv1.1,tlsv1"
	n, log := startLogged(t, settings)
	if serial, key, err := shake(n, &tls.Config{}); err != nil || serial != first {
		t.Errorf("a new client: got %v %s, %v, want the certificate that was there", key, serial, err)
	}
	if _, key, err := shake(n, old); err != nil || key != x509.RSA {
		t.Errorf("TLS 1.0: got %v, %v, want RSA", key, err)
	}
	if !strings.Contains(log.String(), `key=listener.ssl.external.tls_versions version="TLS 1.0"`) {
		t.Errorf("no warning at the start:\n%s", log)
	}
}

// TestFullListener: who is refused by a full listener is counted, and a line says which key
// lets more in.
func TestFullListener(t *testing.T) {
	t.Parallel()
	n, log := startLogged(t, map[string]string{"listener.tcp.external.max_connections": "1", "dashboard.listener.http": "127.0.0.1:0"})
	connect(t, n, "first")
	for range 2 {
		if _, err := dial(t, n, "second"); err == nil {
			t.Fatal("a second client was let in")
		}
	}
	if got := n.Engine().Listeners()[0].ShutdownCount[engine.ReasonListenerFull]; got != 2 {
		t.Errorf("%d refusals are counted, want 2", got)
	}
	if got := log.String(); strings.Count(got, "listener.tcp.external.max_connections") != 1 {
		t.Errorf("want one line that names the key:\n%s", got)
	}
	if want := `lacewing_listener_refused_total{listener="mqtt:tcp external",reason="max_connections"} 2`; !strings.Contains(metrics(t, n), want) {
		t.Errorf("/metrics has no line %s", want)
	}
}

// No listener for devices has a small limit that nobody has asked for, whatever the files of EMQ have.
func TestRoomForAFleet(t *testing.T) {
	seen := 0
	for _, k := range node.Table().Keys() {
		if !strings.HasSuffix(k.Name, ".max_connections") {
			continue
		}
		seen++
		if n, err := strconv.Atoi(k.Default); err != nil || n < 102_400 {
			t.Errorf("%s is %q by default, want 102400 or more", k.Name, k.Default)
		}
	}
	if seen == 0 {
		t.Error("no key limits connections")
	}
}

// framed is a WebSocket connection whose frames carry the bytes.
type framed struct {
	net.Conn
	web  *websocket.Conn
	rest io.Reader // of a frame; nil before the first
}

func (f *framed) Write(p []byte) (int, error) {
	return len(p), f.web.WriteMessage(websocket.BinaryMessage, p)
}

func (f *framed) Read(p []byte) (n int, err error) {
	for {
		if f.rest != nil {
			if n, err = f.rest.Read(p); n > 0 || err != io.EOF {
				return n, err
			}
		}
		if _, f.rest, err = f.web.NextReader(); err != nil {
			return 0, err
		}
	}
}

// TestBehindProxy: a client behind an HTTP proxy has its own address where the proxy is
// believed, and where it is not a line says by which key it would be.
func TestBehindProxy(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name     string
		settings map[string]string
		want     string // address of the client
		line     string // key in the log
	}{
		{"believed", map[string]string{"listener.ws.external.proxy_address_header": "X-Forwarded-For", "listener.ws.external.mqtt_path": "/broker"}, "203.0.113.9", ""},
		{"not asked for", map[string]string{"listener.ws.external.mqtt_path": "/broker"}, "127.0.0.1", "listener.ws.external.proxy_address_header"},
		{"not trusted", map[string]string{"listener.ws.external.proxy_address_header": "X-Forwarded-For", "listener.ws.external.trusted_proxies": "10.0.0.1",
			"listener.ws.external.mqtt_path": "/broker"}, "127.0.0.1", "listener.ws.external.trusted_proxies"},
	} {
		t.Run(c.name, func(t *testing.T) {
			c.settings["listener.ws.external"], c.settings["mqtt.allow_anonymous"] = "127.0.0.1:0", "true"
			n, log := startLogged(t, c.settings)
			dialer := websocket.Dialer{Subprotocols: []string{"mqtt"}, HandshakeTimeout: testkit.Timeout}
			web, answer, err := dialer.Dial("ws://"+n.Addr("mqtt:ws external")+"/broker", http.Header{"X-Forwarded-For": {"127.0.0.1, 203.0.113.9"}})
			if err != nil {
				t.Fatalf("connect: %v", err)
			}
			answer.Body.Close()
			conn, err := testclient.Over(&framed{Conn: web.NetConn(), web: web}, packet.Connect{ClientID: "web", CleanStart: true})
			if err != nil {
				t.Fatalf("connect: %v", err)
			}
			client := testclient.Run(conn, 0)
			defer client.Leave()
			info, ok := n.Engine().Client("web")
			if got := info.Peer.Addr().String(); !ok || got != c.want {
				t.Errorf("the client has the address %s, want %s", got, c.want)
			}
			if client.Subscribe("$SYS/#", 0) == nil {
				t.Error("a client with a forwarding header may read $SYS")
			}
			if got := log.String(); strings.Contains(got, "level=ERROR") != (c.line != "") || !strings.Contains(got, c.line) {
				t.Errorf("want a line with %q:\n%s", c.line, got)
			}
		})
	}
}

func metrics(t *testing.T, n *node.Node) string {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+n.Addr("http dashboard")+"/metrics", nil)
	if err != nil {
		t.Fatal(err)
	}
	req.SetBasicAuth("admin", "public")
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	defer http.DefaultClient.CloseIdleConnections()
	var out bytes.Buffer
	if _, err := out.ReadFrom(resp.Body); err != nil || resp.StatusCode != http.StatusOK {
		t.Fatalf("/metrics: %s, %v", resp.Status, err)
	}
	return out.String()
}
