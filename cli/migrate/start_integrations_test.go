package migrate

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// wantAnswer makes a request of the form "METHOD PATH BODY", and expects a status and each text in the response.
func (c *container) wantAnswer(status int, request string, all ...string) {
	c.Helper()
	parts := strings.SplitN(request+" ", " ", 3)
	got, body := c.exchange(parts[0], parts[1], strings.TrimSpace(parts[2]))
	if got != status || strings.Contains(body, "hush") {
		c.Fatalf("%s: got %d %s, want %d without secrets", request, got, body, status)
	}
	says(c.T, body, all...)
}

// recorder returns the URL of a server that sends each request to a channel.
func recorder(t *testing.T) (string, <-chan string) {
	requests := make(chan string, 100)
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body) // a short body fails the comparison
		if r.Method == http.MethodPost {
			requests <- strings.Join([]string{r.URL.Path, r.Header.Get("Authorization"), r.Header.Get("X-Key"), string(body)}, " ")
		}
	}))
	t.Cleanup(server.Close)
	return server.URL, requests
}

func TestStartScriptCreatesIntegrations(t *testing.T) {
	t.Parallel()
	first, atFirst := recorder(t)
	second, atSecond := recorder(t)
	c := newContainer(t, keys{mainFile: nodeSection})
	wantDelivery := func(payload string, requests <-chan string, want string) {
		t.Helper()
		pump, err := device(t, c.node, "pump", "", "")
		testkit.Must(t, err)
		testkit.Must(t, pump.Publish("t/1", 1, false, payload))
		testkit.Eventually(t, "the request "+want, func() bool { return len(requests) > 0 && <-requests == want })
	}
	connector := func(url, secret string) string {
		return ` {"type":"http","name":"api","url":"` + url + `","pool_size":8,"headers":{"Authorization":"` + secret + `"}}`
	}
	action := func(key string) string {
		return ` {"type":"http","name":"in","connector":"api","parameters":{"path":"/${topic}","body":"${payload}","headers":{"x-key":"` + key + `"}}}`
	}
	const rule = `POST rules {"id":"r","sql":"SELECT * FROM \"t/#\"","actions":["webhook:in"]}`
	c.restart()
	c.wantAnswer(400, "POST actions"+action("hush2"), "create it first")
	c.wantAnswer(201, "POST connectors"+connector(first, "hush1"), `"status":"connected"`)
	c.wantAnswer(201, "POST actions"+action("hush2"))
	c.wantAnswer(201, rule, `"actions":["http:in"]`)
	wantDelivery("a", atFirst, "/t/1 hush1 hush2 a")

	c.restart()
	c.wantAnswer(400, "POST connectors"+connector(first, "hush1"), "ALREADY_EXISTS")
	c.wantAnswer(400, "POST actions"+action("hush2"), "ALREADY_EXISTS")
	c.wantAnswer(400, rule, "already exists")
	c.wantAnswer(200, "PUT connectors/http:api"+connector(first, "******"), `"actions":["in"]`)
	c.wantAnswer(200, "PUT actions/http:in"+action("******"), `"rules":["r"]`)
	c.wantAnswer(200, "GET bridges", `[{"enable":true,"name":"in"`)
	wantDelivery("b", atFirst, "/t/1 hush1 hush2 b")

	c.wantAnswer(400, "PUT connectors/http:api"+connector(second, "******"), "is masked")
	c.wantAnswer(400, "PUT connectors/http:api"+connector(second, "hush3"), "another server")
	c.wantAnswer(201, "POST connectors"+strings.Replace(connector(second, "hush3"), "api", "other", 1))
	c.wantAnswer(400, "PUT actions/http:in"+strings.Replace(action("******"), "api", "other", 1), "is masked")
	c.wantAnswer(200, "PUT actions/http:in"+action(""))
	c.wantAnswer(200, "PUT connectors/http:api"+connector(second, "hush3"))
	wantDelivery("c", atSecond, "/t/1 hush3  c")

	c.wantAnswer(400, "DELETE connectors/http:api", "action http:in")
	c.wantAnswer(400, "DELETE actions/http:in", "rule r")
	for _, path := range []string{"rules/r", "actions/http:in", "connectors/http:api"} {
		c.wantAnswer(204, "DELETE "+path)
		c.wantAnswer(404, "GET "+path)
	}
}

func TestIntegrationsOfEachType(t *testing.T) {
	t.Parallel()
	url, _ := recorder(t) // it only accepts the connections
	c := newContainer(t, keys{mainFile: nodeSection})
	c.restart()
	const database = `"server":"HOST","database":"d","username":"u","password":"hush"`
	const insert = `"sql":"INSERT INTO t (a) VALUES (${payload})"`
	for kind, fields := range map[string][2]string{
		"pgsql": {database, insert}, "timescale": {database, insert}, "mysql": {database, insert},
		"mqtt":           {`"server":"HOST","username":"u","password":"hush"`, `"topic":"${topic}","qos":"${qos}","retain":false`},
		"kafka_producer": {`"bootstrap_hosts":"HOST","authentication":{"mechanism":"plain","username":"u","password":"hush"}`, `"topic":"t"`},
		"influxdb":       {`"server":"HOST","parameters":{"influxdb_type":"influxdb_api_v2","org":"o","bucket":"b","token":"hush"}`, `"write_syntax":"m v=${v}"`},
	} {
		named := `{"type":"` + kind + `","name":"a",`
		c.wantAnswer(201, "POST connectors "+named+strings.ReplaceAll(fields[0], "HOST", strings.TrimPrefix(url, "http://"))+"}", `"connected"`, "******")
		c.wantAnswer(400, "POST actions "+named+`"connector":"a"}`, "is required")
		c.wantAnswer(400, "POST actions "+named+`"connector":"a","local_topic":"t","parameters":{`+fields[1]+"}}", "create a rule")
		c.wantAnswer(201, "POST actions "+named+`"connector":"a","parameters":{`+fields[1]+"}}")
	}
	for fields, want := range map[string]string{
		`"server":"HOST","ssl":true`:                                   "ssl must",
		`"server":"HOST","ssl":{"enable":"TRUE"}`:                      "ssl must",
		`"server":"HOST","ssl":{"enabled":true}`:                       "ssl must",
		`"server":"HOST","ssl":{"enable":true,"verify":"verify-peer"}`: "ssl.verify must",
		`"server":"HOST/"`:                                             "server must",
		`"server":"127.0.0.1:99999"`:                                   "server must",
	} {
		c.wantAnswer(400, `POST connectors {"type":"mqtt","name":"b",`+strings.ReplaceAll(fields, "HOST", strings.TrimPrefix(url, "http://"))+"}", want)
	}
	testkit.Eventually(t, "the connector reports that its action cannot log in", func() bool {
		_, body := c.exchange("GET", "connectors/mqtt:a", "")
		return strings.Contains(body, `"status":"disconnected","status_reason":"`)
	})
	c.wantAnswer(501, `POST connectors {"type":"redis","name":"a"}`, "pgsql")
	c.wantAnswer(400, `POST connectors {"type":"http","name":"a"}`, "url")
	c.wantAnswer(400, `POST connectors {"type":"http","name":"a/b","url":"`+url+`"}`, "name must")
	c.wantAnswer(404, `PUT connectors/http:a {"url":"`+url+`"}`)
}
