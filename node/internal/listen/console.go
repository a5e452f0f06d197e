package listen

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/transport"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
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

// ConsoleListener is the name of the listener that the console's clients belong to.
const ConsoleListener = "console"

// ConsoleMQTT returns the value of impl.Options.MQTT. Its caller must have checked the console login.
func (s *Set) ConsoleMQTT() func(w http.ResponseWriter, r *http.Request, ended func()) {
	c := &consoleMQTT{set: s, listener: sync.OnceValues(func() (*engine.Listener, error) {
		var address string
		for _, l := range s.HTTPListeners() {
			if l.Service == admin.ServiceDashboard && address == "" {
				address = l.Address
			}
		}
		return s.o.Engine.AddListener(engine.ListenerOptions{
			Name: ConsoleListener, Protocol: "mqtt:ws", Address: address, Acceptors: 1, MaxConnections: maxConsoleClients, ForOperators: true,
		})
	})}
	return func(w http.ResponseWriter, r *http.Request, ended func()) {
		if !c.serve(w, r, ended) {
			ended()
		}
	}
}

// consoleConn reports the end of a connection.
type consoleConn struct {
	*engine.Conn
	ended func()
}

// Closed implements transport.Endpoint.
func (c consoleConn) Closed(b *engine.Batch, err error) {
	c.Conn.Closed(b, err)
	c.ended()
}

// serve hijacks the connection and replays the request to the same handshake code that WebSocket listeners use. It reports whether
// the driver has taken the connection.
func (c *consoleMQTT) serve(w http.ResponseWriter, r *http.Request, ended func()) bool {
	if !strings.EqualFold(r.Header.Get("Upgrade"), "websocket") {
		w.Header().Set("Upgrade", "websocket")
		http.Error(w, "this path serves only MQTT over WebSocket", http.StatusUpgradeRequired)
		return false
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
		return false
	}
	var request bytes.Buffer
	fmt.Fprintf(&request, "GET %s HTTP/1.1\r\nHost: %s\r\n", r.URL.EscapedPath(), r.Host)
	_ = r.Header.Write(&request) // writing to memory cannot fail
	request.WriteString("\r\n")

	conn, buffered, err := http.NewResponseController(w).Hijack()
	if err != nil {
		http.Error(w, "this connection cannot be upgraded to WebSocket", http.StatusHTTPVersionNotSupported)
		return false
	}
	unwatch := context.AfterFunc(r.Context(), func() { _ = conn.Close() }) // the driver notices it
	accept := func(info engine.ConnInfo, t engine.Transport) (transport.Endpoint, error) {
		client, err := listener.Accept(info, t)
		return consoleConn{client, func() {
			unwatch() // the driver may still be writing the last packets
			ended()
		}}, err
	}
	err = c.upgrade(conn, buffered.Reader.Buffered(), buffered.Reader.Peek, up, accept, request.Bytes())
	if err != nil {
		c.set.o.Log.Debug("console MQTT client rejected", "peer", conn.RemoteAddr().String(), "err", err)
		_ = conn.Close() // the client has received the error response, if there is one
	}
	return err == nil
}

// upgrade completes the WebSocket handshake and hands the connection to the driver, together with the pending bytes
// that the HTTP server has already read.
func (c *consoleMQTT) upgrade(conn net.Conn, pending int, peek func(int) ([]byte, error), up *websocket.Upgrader, accept transport.AcceptFunc, request []byte) error {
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
	return c.set.o.Driver.CarryCoded(conn, codec, bytes.Clone(first), info, accept)
}

func addrPort(a net.Addr) netip.AddrPort {
	if t, ok := a.(*net.TCPAddr); ok {
		ap := t.AddrPort()
		return netip.AddrPortFrom(ap.Addr().Unmap(), ap.Port())
	}
	return netip.AddrPort{}
}
