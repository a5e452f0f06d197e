package features

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// callAs sends a request to the dashboard listener as a user with the password "public". It returns the status and the body as one text.
func (b *broker) callAs(user, method, path, body string) string {
	b.t.Helper()
	return b.callAt("http dashboard", user, "public", method, path, body)
}

// callWith is callAs for an API key.
func (b *broker) callWith(key, secret, method, path, body string) string {
	b.t.Helper()
	return b.callAt("http management", key, secret, method, path, body)
}

func (b *broker) callAt(listener, name, secret, method, path, body string) string {
	b.t.Helper()
	r, err := http.NewRequestWithContext(b.t.Context(), method, "http://"+b.Addr(listener)+"/api/"+path, strings.NewReader(body))
	testkit.Must(b.t, err)
	r.SetBasicAuth(name, secret)
	r.Header.Set("Content-Type", "application/json")
	r.Close = true
	resp, err := http.DefaultClient.Do(r)
	testkit.Must(b.t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	testkit.Must(b.t, err)
	return fmt.Sprintf("status %d: %s", resp.StatusCode, text)
}

func (b *broker) wantResponse(method, path, body string, want ...string) {
	b.t.Helper()
	got := b.callAs("admin", method, path, body)
	for _, w := range want {
		if !strings.Contains(got, w) {
			b.t.Errorf("%s %.60s: got %s, want %q", path, body, got, w)
		}
	}
}

func TestAllAPIsPublishAlike(t *testing.T) {
	b := start(t, "mqtt.max_packet_size=2KB")
	c := connect(t, b.Address(), "reader", "t")
	b.wantResponse("PUT", "lacewing/v1/schemas/s", `{"type": "json", "definition": "{}"}`, "status 200")
	b.wantResponse("PUT", "lacewing/v1/validations/v", `{"schema": "s", "topics": ["checked"]}`, "status 200")
	message := func(topic, payload string) string {
		return fmt.Sprintf(`{"topic": %q, "payload": %q, "qos": 1}`, topic, payload)
	}
	b.wantResponse("POST", "v5/publish/bulk", "["+message("t", "never")+","+message("checked", "junk")+"]", "status 400", "validation")

	b.Engine().AddHooks("test", engine.Hooks{Publish: func(m *engine.Message) (bool, packet.ReasonCode) {
		return false, map[string]packet.ReasonCode{"down": packet.ServerUnavailable, "denied": packet.NotAuthorized}[m.Topic]
	}})
	b.wantResponse("POST", "v5/publish/bulk", "["+message("t", "once")+","+message("denied", "")+"]", "status 400", "indexes [1]")
	c.Want("t", 1, "once")
	for _, path := range []string{"v2/mqtt/publish", "v3/mqtt/publish", "v4/mqtt/publish", "v5/publish", "lacewing/v1/publish"} {
		b.wantResponse("POST", path, message("t", strings.Repeat("x", 3000)), "large")
		b.wantResponse("POST", path, message("down", ""), "status 503")
		b.wantResponse("POST", path, message("t", path), "status 200")
		c.Want("t", 1, path)
	}
	b.wantResponse("POST", "lacewing/v1/publish", message("down", ""), `"code":"unavailable"`)
}

func TestURLPathsInErrorsAreMasked(t *testing.T) {
	server := httptest.NewServer(http.NotFoundHandler())
	defer server.Close()
	b := start(t, append(bridge("ws://"+server.Listener.Addr().String()+"/CANARY"), "auth.jwt.jwks="+server.URL+"/CANARY", "mqtt.allow_anonymous=true")...)
	const id = "spiffe://plant/pump"
	connect(t, b.Address(), id)
	succeed(t, dirOf(b.Broker), "", "plugins", "load", "auth_jwt")
	for _, role := range []string{"viewer", "operator"} {
		succeed(t, dirOf(b.Broker), "", "admins", "add", role, "public", "--role", role)
	}
	b.awaitError("WebSocket handshake")
	for _, path := range []string{"v2/nodes/" + b.Name() + "/plugins", "v3/plugins", "v3/alarms", "lacewing/v1/plugins", "lacewing/v1/connectors"} {
		testkit.Eventually(t, "an admin reads the path at "+path, func() bool { return strings.Contains(b.callAs("admin", "GET", path, ""), "CANARY") })
		for _, role := range []string{"viewer", "operator"} {
			if got := b.callAs(role, "GET", path, ""); !strings.HasPrefix(got, "status 200") || strings.Contains(got, "CANARY") {
				t.Errorf("%s at %s: got %s", role, path, got)
			}
		}
	}
	for _, path := range []string{"v3/connections", "v4/clients", "v5/clients", "lacewing/v1/clients"} {
		if got := b.callAs("viewer", "GET", path, ""); !strings.Contains(got, id) {
			t.Errorf("%s: got %s, want the client %s", path, got, id)
		}
	}
}
