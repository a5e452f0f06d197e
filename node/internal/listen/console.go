package listen

import (
	"bytes"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/transport"
	"github.com/lacewing-mqtt/lacewing/internal/forwarded"
	"github.com/lacewing-mqtt/lacewing/node/websocket"
)

// maxConsoleClients limits the MQTT clients that connect from the console.
const maxConsoleClients = 1024

// consoleMQTT serves MQTT over WebSocket on the console's HTTP listener, because browsers often cannot reach the MQTT
// ports. Its clients belong to a listener named "console", which is created when the first one connects.
type consoleMQTT struct {
	set      *Set
	listener func() (*engine.Listener, error)
}

// ConsoleMQTT returns the handler for the console's MQTT over WebSocket connections.
func (s *Set) ConsoleMQTT() http.Handler {
	return &consoleMQTT{set: s, listener: sync.OnceValues(func() (*engine.Listener, error) {
		_, address, _ := strings.Cut(s.URL("dashboard"), "://")
		return s.o.Engine.AddListener(engine.ListenerOptions{
			Name: "console", Protocol: "mqtt:ws", Address: address, Acceptors: 1, MaxConnections: maxConsoleClients,
		})
	})}
}

// ServeHTTP hijacks the connection and replays the request to the same handshake code that WebSocket listeners use.
func (c *consoleMQTT) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if !strings.EqualFold(r.Header.Get("Upgrade"), "websocket") {
		w.Header().Set("Upgrade", "websocket")
		http.Error(w, "this path serves only MQTT over WebSocket", http.StatusUpgradeRequired)
		return
	}
	up, err := websocket.NewUpgrader(webSocketOptions(c.set.o.Config(), websocket.Options{
		Path: r.URL.Path, Forwarding: forwarded.LocalProxy,
		MaxRequest: 2 * maxHeader, // the HTTP server has applied its own limit
	}))
	if err == nil {
		err = c.set.o.Serving()
	}
	var listener *engine.Listener
	if err == nil {
		listener, err = c.listener()
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
		return
	}
	var request bytes.Buffer
	fmt.Fprintf(&request, "GET %s HTTP/1.1\r\nHost: %s\r\n", r.URL.EscapedPath(), r.Host)
	_ = r.Header.Write(&request) // writing to memory cannot fail
	request.WriteString("\r\n")

	conn, buffered, err := http.NewResponseController(w).Hijack()
	if err != nil {
		http.Error(w, "this connection cannot be upgraded to WebSocket", http.StatusHTTPVersionNotSupported)
		return
	}
	if err := c.upgrade(conn, buffered.Reader.Buffered(), buffered.Reader.Peek, up, listener, request.Bytes()); err != nil {
		c.set.o.Log.Debug("console MQTT client rejected", "peer", conn.RemoteAddr().String(), "err", err)
		_ = conn.Close() // the client has received the error response, if there is one
	}
}

// upgrade completes the WebSocket handshake and hands the connection to the driver, together with the pending bytes
// that the HTTP server has already read.
func (c *consoleMQTT) upgrade(conn net.Conn, pending int, peek func(int) ([]byte, error), up *websocket.Upgrader, listener *engine.Listener, request []byte) error {
	info := engine.ConnInfo{Peer: addrPort(conn.RemoteAddr()), Local: addrPort(conn.LocalAddr())}
	codec, _, response, err := up.UpgradeConn(&info, request)
	if e := conn.SetDeadline(time.Now().Add(headerTimeout)); err == nil {
		err = e
	}
	if _, e := conn.Write(response); err == nil {
		err = e
	}
	if err != nil {
		return err
	}
	first, err := peek(pending)
	if err != nil {
		return err
	}
	if err := conn.SetDeadline(time.Time{}); err != nil {
		return err
	}
	return c.set.o.Driver.CarryCoded(conn, codec, bytes.Clone(first), info, func(info engine.ConnInfo, t engine.Transport) (transport.Endpoint, error) {
		return listener.Accept(info, t)
	})
}

func addrPort(a net.Addr) netip.AddrPort {
	if t, ok := a.(*net.TCPAddr); ok {
		ap := t.AddrPort()
		return netip.AddrPortFrom(ap.Addr().Unmap(), ap.Port())
	}
	return netip.AddrPort{}
}
