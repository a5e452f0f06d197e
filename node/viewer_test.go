package node_test

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node"
)

func TestViewerSeesNoPayloadAndNoSecret(t *testing.T) {
	t.Parallel()
	const payload, secret = "pin4711", "SECRETPATH"
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { // it quotes what it rejects
		body, _ := io.ReadAll(r.Body)
		// The sink checks the connection with an empty body. A rejected row becomes a dead letter after an accepted one.
		if len(body) == 0 || r.FormValue("db") == "rejects" && !strings.Contains(string(body), payload) {
			w.WriteHeader(http.StatusNoContent)
			return
		}
		w.WriteHeader(map[string]int{"rejects": 400, "fails": 500}[r.FormValue("db")])
		_, _ = w.Write(body)
	}))
	defer server.Close()
	n := start(t, map[string]string{"sink.file.type": "http", "sink.file.url": server.URL, "sink.file.path": "hooks/" + secret})
	const api = "/api/lacewing/v1"
	for _, name := range []string{"rejects", "fails"} {
		expect(t, n, 201, "POST", api+"/sinks", map[string]any{"name": name, "type": "influxdb", "settings": map[string]string{"url": server.URL + "/write?db=" + name, "line": `m v="${payload}"`}})
		expect(t, n, 201, "POST", api+"/rules", map[string]any{"name": name, "sql": `SELECT * FROM "t"`, "actions": []any{map[string]any{"type": "sink", "sink": name}}})
	}
	expect(t, n, 201, "POST", api+"/sinks", map[string]any{"name": "hook", "type": "http", "settings": map[string]string{"url": server.URL, "path": secret}})
	device := connect(t, n, "device")
	device.publish(t, "t", 1, false, payload)
	device.publish(t, "t", 1, false, "good")
	testkit.Eventually(t, "an admin sees both problems and the payload", func() bool {
		alerts := fmt.Sprint(expect(t, n, 200, "GET", api+"/troubles", nil))
		return strings.Contains(alerts, "has dead letters") && strings.Contains(alerts, "Sink fails cannot write") &&
			strings.Contains(fmt.Sprint(expect(t, n, 200, "GET", api+"/connectors", nil)), payload)
	})
	if _, log := withToken(t, n, logIn(t, n, "boss", ""), "GET", api+"/audit"); strings.Contains(string(log), secret) || !strings.Contains(string(log), `"path":"******"`) {
		t.Errorf("the audit log does not mask the sink's path: %s", log)
	}
	viewer := logIn(t, n, "viewer", "viewer")
	for path, want := range map[string]string{
		api + "/connectors": "answered 500", api + "/troubles": "answered 400", api + "/plugins": "cannot write", "/api/node/plugins": "cannot write",
		"/api/v3/alarms": "cannot write", "/api/v2/nodes/" + n.Name() + "/alarms": "cannot write", api + "/events": "", api + "/history": "",
		api + "/nodes/" + n.Name() + "/settings": "sink.file.path", "/api/node/configs": "sink.file.path",
		"/api/v3/nodes/" + n.Name() + "/plugin_configs/emqx_rule_engine": "sink.file.path",
	} {
		status, body := withToken(t, n, viewer, "GET", path)
		if text := string(body); status != 200 || strings.Contains(text, payload) || strings.Contains(text, secret) || !strings.Contains(text, want) {
			t.Errorf("%s: got %d %.1000s, want %q and neither the payload nor the secret", path, status, text, want)
		}
	}
}

// logIn creates an admin user, and returns a login token.
func logIn(t *testing.T, n *node.Node, name, role string) string {
	t.Helper()
	testkit.Must(t, n.Store().CreateUserWithRole(t.Context(), name, "a long password", "", role))
	token, _, err := n.Services().Accounts.NewToken(t.Context(), name, "a long password")
	testkit.Must(t, err)
	return token
}
