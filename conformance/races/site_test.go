//go:build linux && integration

package races

import (
	"bytes"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/gorilla/websocket"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/clustertest"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// startNodes starts nodes with seven loops. They ask an HTTP service about the topics of each client that has a username.
func startNodes(t *testing.T, size int) []*clustertest.Node {
	allow := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	t.Cleanup(allow.Close)
	cl := clustertest.Processes.New(t, size, "node.event_loops=7", "listener.ssl.external=127.0.0.1:0", "listener.ws.external=127.0.0.1:0")
	path := buildProgram(t)
	for _, n := range cl.Nodes {
		n.Program = path
		n.Env = append(n.Env, "GOMAXPROCS=8")
		n.Set("plugins.loaded=dashboard,retainer,auth_http", "mqtt.allow_anonymous=true", "auth.http.anonymous=ignore",
			"auth.http.auth_req="+allow.URL, "auth.http.acl_req="+allow.URL,
			"zone.external.session_user_mismatch=recheck") // a device connects with and without its username
		t.Cleanup(func() {
			if _, report, found := strings.Cut(n.Log.String(), "WARNING: DATA RACE"); found {
				t.Errorf("%s has a data race:%.8000s", n.Name, report)
			}
		})
	}
	cl.Start(cl.Nodes...)
	cl.AwaitServing(cl.Nodes...)
	return cl.Nodes
}

// A trial is one race with one kind of client.
type trial struct {
	*testing.T
	nodes   []*clustertest.Node
	carrier string // tcp, ssl or ws
	version packet.Version
	rounds  int
	id      string // its client ID, which is also its topic
}

// dial opens a connection to the node whose turn it is. Each node gets two turns in a row.
func (x *trial) dial(turn int) net.Conn {
	n := x.nodes[turn/2%len(x.nodes)]
	if x.carrier == "ws" {
		c, _, err := (&websocket.Dialer{Subprotocols: []string{"mqtt"}}).Dial("ws://"+n.Addr("mqtt:ws external")+"/mqtt", nil)
		testkit.Must(x, err)
		return &wsConn{Conn: c.NetConn(), ws: c}
	}
	if x.carrier == "ssl" {
		c, err := tls.Dial("tcp", n.Addr("mqtt:ssl external"), &tls.Config{InsecureSkipVerify: true})
		testkit.Must(x, err)
		return c
	}
	c, err := net.Dial("tcp", n.MQTT)
	testkit.Must(x, err)
	return c
}

// login connects the trial's device over nc. In a cluster, it tries again if its session cannot move yet.
func (x *trial) login(nc net.Conn, hello packet.Connect) (c *testclient.Conn) {
	hello.Version, hello.ClientID = x.version, x.id
	if !hello.CleanStart && x.version == packet.V5 {
		hello.SessionExpiry = 3600
	}
	testkit.Retry(x, func() (err error) {
		if c, err = testclient.Over(nc, hello); errors.Is(err, packet.ServerUnavailable) && len(x.nodes) > 1 {
			nc = x.dial(0)
			return err
		}
		testkit.Must(x, err)
		return nil
	})
	return c
}

// client connects another client to a node.
func (x *trial) client(name string, node int) *testclient.Client {
	return x.nodes[node%len(x.nodes)].Connect(x.id+"-"+name, func(p *packet.Connect) { p.Version = x.version })
}

func (x *trial) watch(filter string, qos packet.QoS) *testclient.Client {
	c := x.client("watcher", 0)
	testkit.Must(x, c.Subscribe(filter, qos))
	return c
}

func (x *trial) next(c *testclient.Client) testclient.Message {
	x.Helper()
	m, err := c.Message()
	testkit.Must(x, err)
	return m
}

// expect fails unless the next messages of c have these payloads.
func (x *trial) expect(c *testclient.Client, round int, payloads ...string) {
	x.Helper()
	for _, want := range payloads {
		if got := x.next(c).Payload; got != want {
			x.Fatalf("round %d: got %q, want %q", round, got, want)
		}
	}
}

// wsConn carries MQTT over WebSocket.
type wsConn struct {
	net.Conn
	ws   *websocket.Conn
	rest bytes.Reader
}

func (c *wsConn) Write(p []byte) (int, error) {
	return len(p), c.ws.WriteMessage(websocket.BinaryMessage, p)
}

func (c *wsConn) Read(p []byte) (int, error) {
	for c.rest.Len() == 0 {
		_, frame, err := c.ws.ReadMessage()
		if err != nil {
			return 0, err
		}
		c.rest.Reset(frame)
	}
	return c.rest.Read(p)
}
