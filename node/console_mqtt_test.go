package node_test

import (
	"net/http"
	"testing"
	"time"

	"github.com/gorilla/websocket"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node"
)

func newToken(t *testing.T, n *node.Node, user, password string) string {
	t.Helper()
	token, _, err := n.Services().Accounts.NewToken(withLoopback(t), user, password)
	testkit.Must(t, err)
	return token
}

func TestConsoleMQTTNeedsLogin(t *testing.T) {
	t.Parallel()
	n := start(t, nil)
	upgrade := func(want int, token string, h http.Header) *websocket.Conn {
		t.Helper()
		d := websocket.Dialer{Subprotocols: []string{"mqtt"}}
		if token != "" {
			d.Subprotocols = append(d.Subprotocols, "lacewing.token."+token)
		}
		web, resp, err := d.Dial("ws://"+n.Addr("http dashboard")+"/mqtt", h)
		if resp == nil || resp.StatusCode != want {
			t.Fatalf("got %+v (%v), want status %d", resp, err, want)
		}
		return web
	}
	logIn := func(role string) string {
		expect(t, n, 204, "POST", ownAPI+"/admins", map[string]any{"username": role, "password": "pw", "role": role})
		return newToken(t, n, role, "pw")
	}
	upgrade(401, "", nil)
	upgrade(401, "nonsense", nil)
	upgrade(401, "", http.Header{"Authorization": {"Basic YWRtaW46cHVibGlj"}}) // admin:public
	upgrade(403, logIn("viewer"), nil)
	upgrade(403, logIn("publisher"), nil)

	token := logIn("operator")
	web := upgrade(101, token, nil)
	conn, err := testclient.Over(&framed{Conn: web.NetConn(), web: web}, packet.Connect{ClientID: "page", CleanStart: true})
	testkit.Must(t, err)
	client := testclient.Run(conn, 0)
	defer client.Leave()
	testkit.Must(t, client.Subscribe("a", 0))
	withToken(t, n, token, "DELETE", ownAPI+"/login")
	select {
	case <-client.Over():
	case <-time.After(testkit.Timeout):
		t.Error("the connection outlasts the logout")
	}
	upgrade(401, token, nil)
}
