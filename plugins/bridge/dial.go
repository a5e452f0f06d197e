package bridge

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/gorilla/websocket"

	"github.com/lacewing-mqtt/lacewing/engine/mqttclient"
	"github.com/lacewing-mqtt/lacewing/engine/transport"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/backend"
)

// tlsNames lists the TLS versions in order, starting with tls.VersionTLS10.
var tlsNames = []string{"tlsv1", "tlsv1.1", "tlsv1.2", "tlsv1.3"}

// dial opens the network connection to the remote broker. An invalid address or certificate is reported here and not at
// node startup, because EMQ's configuration files contain example bridges that never connect.
func (s *settings) dial(ctx context.Context, dialer plugins.Dialer, address string) (net.Conn, error) {
	u, secure, err := s.endpoint(address)
	if err != nil {
		return nil, err
	}
	var tlsConfig *tls.Config
	if secure {
		if tlsConfig, err = s.tls(u.Hostname()); err != nil {
			return nil, err
		}
	}
	host, _, isTCP := mqttclient.Endpoint(u)
	if !isTCP {
		u.Path = cmp.Or(u.Path, "/mqtt")
		return dialWebSocket(ctx, u, tlsConfig)
	}
	if secure {
		tlsConfig.NextProtos = s.config.List(s.key + ".alpn")
	} else if dialer != nil {
		return dialer.DialContext(ctx, "tcp", host)
	}
	return mqttclient.Dial(ctx, host, tlsConfig, responseTimeout)
}

// checkFiles reads the files that dial would need.
func (s *settings) checkFiles() error {
	for _, address := range splitAddresses(s.address) {
		if u, secure, _ := s.endpoint(address); secure { // an invalid address needs none
			_, err := s.tls(u.Hostname())
			return err
		}
	}
	return nil
}

// endpoint parses an address of the remote broker, and reports whether the connection uses TLS.
func (s *settings) endpoint(address string) (u *url.URL, secure bool, err error) {
	if !strings.Contains(address, "://") {
		address, secure = "mqtt://"+address, s.config.Bool(s.key+".ssl")
	}
	if u, err = url.Parse(address); err != nil {
		u = new(url.URL) // rejected below; err is not shown because it may quote a password
	}
	_, tlsScheme, isTCP := mqttclient.Endpoint(u)
	isWebSocket := u.Hostname() != "" && (u.Scheme == "ws" || u.Scheme == "wss")
	if u.User != nil || !isTCP && !isWebSocket {
		if strings.ContainsAny(address, " \t") {
			return nil, false, fmt.Errorf("%s.address contains a space; separate several addresses with commas", s.key)
		}
		return nil, false, fmt.Errorf("%s.address must be HOST:PORT, or an mqtt, mqtts, ws or wss URL without a username", s.key)
	}
	if _, err := strconv.ParseUint(cmp.Or(u.Port(), "0"), 10, 16); err != nil {
		return nil, false, fmt.Errorf("%s.address has a port above 65535", s.key)
	}
	return u, secure || tlsScheme || u.Scheme == "wss", nil
}

// verifyCommonName is a value of the key verify that only bridges have.
const verifyCommonName = "verify_common_name"

func (s *settings) tls(host string) (*tls.Config, error) {
	c, err := backend.TLS(s.config, s.key)
	if err != nil {
		return nil, err
	}
	if s.config.String(s.key+".verify") == verifyCommonName {
		backend.AcceptCommonName(c, host)
	}
	for _, name := range s.config.List(s.key + ".tls_versions") {
		v := tls.VersionTLS10 + uint16(slices.Index(tlsNames, name))
		c.MinVersion, c.MaxVersion = min(cmp.Or(c.MinVersion, v), v), max(c.MaxVersion, v)
	}
	names := s.config.List(s.key + ".ciphers")
	for _, name := range names {
		if id, known := transport.CipherSuite(name); known {
			c.CipherSuites = append(c.CipherSuites, id)
		}
	}
	if len(names) > 0 && len(c.CipherSuites) == 0 {
		return nil, fmt.Errorf("%s.ciphers contains no supported cipher suite", s.key)
	}
	return c, nil
}

func dialWebSocket(ctx context.Context, u *url.URL, tlsConfig *tls.Config) (net.Conn, error) {
	unwatch := func() bool { return true }
	defer func() { unwatch() }()
	d := websocket.Dialer{
		Subprotocols: []string{"mqtt"}, TLSClientConfig: tlsConfig, Proxy: http.ProxyFromEnvironment, WriteBufferSize: chunkSize,
		// The WebSocket handshake honors the context's deadline, but not its cancellation.
		NetDialContext: func(_ context.Context, network, address string) (net.Conn, error) {
			c, err := new(net.Dialer).DialContext(ctx, network, address)
			if err == nil {
				unwatch = context.AfterFunc(ctx, func() { c.Close() })
			}
			return c, err
		},
	}
	ws, resp, err := d.DialContext(ctx, u.String(), nil)
	if err != nil && resp != nil {
		return nil, fmt.Errorf("WebSocket handshake at %s://%s%s failed with HTTP status %d", u.Scheme, u.Host, u.EscapedPath(), resp.StatusCode)
	} else if err != nil {
		return nil, err
	}
	return &webSocket{Conn: ws.NetConn(), ws: ws}, nil
}

// webSocket presents binary WebSocket messages as a byte stream [MQTT-6.0.0-1] [MQTT-6.0.0-2].
type webSocket struct {
	net.Conn
	ws      *websocket.Conn
	message io.Reader // nil between messages
}

func (w *webSocket) Read(p []byte) (n int, err error) {
	for n == 0 && err == nil {
		if w.message == nil {
			_, w.message, err = w.ws.NextReader()
		} else if n, err = w.message.Read(p); err == io.EOF {
			w.message, err = nil, nil
		}
	}
	return n, err
}

func (w *webSocket) Write(p []byte) (int, error) {
	if err := w.ws.WriteMessage(websocket.BinaryMessage, p); err != nil {
		return 0, err
	}
	return len(p), nil
}
