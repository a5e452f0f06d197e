package migrate

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"testing"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	"github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestImportedRulesRun(t *testing.T) {
	t.Parallel()
	requests := make(chan string, 10)
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		requests <- fmt.Sprintf("%s %s %s", r.URL.Path, r.Header.Get("Token"), body)
	}))
	defer server.Close()
	export := testkit.WriteFile(t, filepath.Join(t.TempDir(), "export.json"), []byte(`{"version": "4.4", "apps": [],
		"resources": [{"id": "resource:1", "type": "web_hook", "config": {"url": "`+server.URL+`"}}],
		"rules": [{"id": "rule:1", "enabled": true, "rawsql": "SELECT payload.temp AS temp FROM \"t/#\" WHERE payload.temp > 20", "actions": [
			{"name": "republish", "args": {"target_topic": "hot", "target_qos": 1, "payload_tmpl": "${temp}"}},
			{"name": "data_to_webserver", "args": {"$resource": "resource:1", "path": "/hot", "headers": {"Token": "hush"}}}]}]}`))
	n := start(t, nil)
	for range 2 {
		out, err := command("run", export, "-d", dirOf(n))
		says(t, fmt.Sprint(err, out), "<nil>", "sinks 1 1 0 0 0", "sql_rules 1 1 0 0 0")
	}
	c, err := device(t, n, "c", "", "")
	testkit.Must(t, err)
	testkit.Must(t, c.Subscribe("hot", 1))
	testkit.Must(t, c.Publish("t/1", 1, false, `{"temp": 25}`))
	if m, err := c.Message(); err != nil || m.Payload != "25" {
		t.Fatalf("got %+v, %v", m, err)
	}
	testkit.Eventually(t, "the request arrives", func() bool { return len(requests) > 0 })
	says(t, <-requests, `/hot hush {"temp":25}`)

	beside := start(t, keys{"adopt.from": n.Addr(external)})
	for _, verb := range []string{"plan", "run"} {
		out, err := command(verb, export, "-d", dirOf(beside))
		says(t, fmt.Sprint(err, out), "<nil>", "imported disabled")
	}
	client, _, err := at(beside).connect(t.Context())
	testkit.Must(t, err)
	if got, err := apiclient.Fetch[lacewing.RuleSpec](client.Lacewing.GetRule(t.Context(), "rule:1")); err != nil || *got.Value.Enabled {
		t.Errorf("got %s, %v", got.Raw, err)
	}
}
