package node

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
	"github.com/lacewing-mqtt/lacewing/node/websocket"
)

// maxConsoleClients bounds the MQTT clients in pages of the console.
const maxConsoleClients = 1024

// localProxy gives the clients of a reverse proxy on this machine their own addresses. Otherwise
// they would have the rights of 127.0.0.1, which the built-in access rules allow everything.
var localProxy = websocket.Forwarding{Address: "X-Forwarded-For", Trusted: transport.Access{
	{Allow: true, Prefix: netip.MustParsePrefix("127.0.0.0/8")}, {Allow: true, Prefix: netip.MustParsePrefix("::1/128")},
}}

// consoleMQTT has the console's own listener speak MQTT over WebSocket: ports for MQTT are often closed to browsers. Its clients are those of a listener
// like any other, which is there from the first one on.
type consoleMQTT struct {
	n    *Node
	open func() (*engine.Listener, error)
}

func newConsoleMQTT(n *Node) *consoleMQTT {
	return &consoleMQTT{n: n, open: sync.OnceValues(func() (*engine.Listener, error) {
		return n.engine.AddListener(engine.ListenerOptions{
			Name: "console", Protocol: "mqtt:ws", Address: strings.TrimPrefix(strings.TrimPrefix(n.httpAddr("dashboard"), "http://"), "https://"), Acceptors: 1, MaxConnections: maxConsoleClients,
		})
	})}
}

// ServeHTTP takes the connection over from HTTP. The request is answered by what answers it on the WebSocket listeners.
func (c *consoleMQTT) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if !strings.EqualFold(r.Header.Get("Upgrade"), "websocket") {
		w.Header().Set("Upgrade", "websocket")
		http.Error(w, "MQTT over WebSocket is spoken here", http.StatusUpgradeRequired)
		return
	}
	up, err := websocket.NewUpgrader(webSocketOptions(c.n.Config(), websocket.Options{
		Path: r.URL.Path, Forwarding: localProxy,
		MaxRequest: 2 * maxHeader, // the HTTP server has applied its own limit
	}))
	if err == nil {
		err = c.n.serves()
	}
	var side *engine.Listener
	if err == nil {
		side, err = c.open()
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
		return
	}
	var request bytes.Buffer
	fmt.Fprintf(&request, "GET %s HTTP/1.1\r\nHost: %s\r\n", r.URL.EscapedPath(), r.Host)
	_ = r.Header.Write(&request) // into memory: cannot fail
	request.WriteString("\r\n")

	conn, buffered, err := http.NewResponseController(w).Hijack()
	if err != nil {
		http.Error(w, "this connection cannot change its protocol", http.StatusHTTPVersionNotSupported)
		return
	}
	if err := c.carry(conn, buffered.Reader.Buffered(), buffered.Reader.Peek, up, side, request.Bytes()); err != nil {
		c.n.log.Debug("a client of the console is not let in", "peer", conn.RemoteAddr().String(), "err", err)
		_ = conn.Close() // the client has been told, where it could be
	}
}

func (c *consoleMQTT) carry(conn net.Conn, early int, peek func(int) ([]byte, error), up *websocket.Upgrader, side *engine.Listener, request []byte) error {
	info := engine.ConnInfo{Peer: addrPort(conn.RemoteAddr()), Local: addrPort(conn.LocalAddr())}
	codec, _, answer, err := up.UpgradeConn(&info, request)
	if e := conn.SetDeadline(time.Now().Add(headerTimeout)); err == nil {
		err = e
	}
	if _, e := conn.Write(answer); err == nil {
		err = e
	}
	if err != nil {
		return err
	}
	first, err := peek(early)
	if err != nil {
		return err
	}
	if err := conn.SetDeadline(time.Time{}); err != nil {
		return err
	}
	return c.n.driver.CarryCoded(conn, codec, bytes.Clone(first), info, func(info engine.ConnInfo, t engine.Transport) (transport.Endpoint, error) {
		return side.Accept(info, t)
	})
}
