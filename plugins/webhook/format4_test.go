package webhook

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/plugintest"
)

func TestFormat4(t *testing.T) {
	events := make(chan map[string]any, 16)
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var event map[string]any
		_ = json.NewDecoder(r.Body).Decode(&event) // the test compares it
		events <- event
	}))
	defer server.Close()
	b := plugintest.Start(t, Descriptor(), "compat.release=4.4", "web.hook.api.url="+server.URL,
		`web.hook.rule.client.connected.1={"action": "on_client_connected"}`, `web.hook.rule.message.publish.1={"action": "on_message_publish"}`,
		`web.hook.rule.client.disconnected.1={"action": "on_client_disconnected"}`)
	b.Connect(plugintest.Anonymous("c1")).Publish("t", "x", false)
	testkit.Must(t, b.Engine.Kick("c1"))
	for _, want := range []struct{ id, null, time string }{
		{"clientid", "username", "connected_at"}, {"from_client_id", "from_username", "ts"}, {"clientid", "username", "disconnected_at"},
	} {
		got := <-events
		name, present := got[want.null]
		if ms, _ := got[want.time].(float64); got[want.id] != "c1" || !present || name != nil || ms < 1e11 || got["node"] != plugintest.Node ||
			got["client_id"] != nil || got["conn_ack"] != nil {
			t.Errorf("got %v, want %+v", got, want)
		}
	}
}
