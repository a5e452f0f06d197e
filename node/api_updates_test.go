package node_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node"
	"github.com/lacewing-mqtt/lacewing/node/nodetest"
	"github.com/lacewing-mqtt/lacewing/openapi"
)

// sendLine sends a request that is written as "METHOD PATH BODY". For v5, it uses the API key caller:secret.
func sendLine(t *testing.T, n *node.Node, line string) response {
	t.Helper()
	parts := strings.SplitN(line+" ", " ", 3)
	var headers []string
	if strings.HasPrefix(parts[1], "/api/v5/") {
		headers = append(headers, "Authorization: Basic Y2FsbGVyOnNlY3JldA==")
	}
	return request(t, n, parts[0]+" "+parts[1], strings.TrimSpace(parts[2]), headers...)
}

// succeeded also knows the errors that EMQ's APIs report with status 200.
func (r response) succeeded() bool {
	code, _ := r.fields["code"].(float64)
	return r.status/100 == 2 && code == 0
}

// A racedResource has two changes that a lost update would mix up. fields matches the names of the fields that show its state.
type racedResource struct{ name, path, list, create, first, second, fields string }

func racedResources(server string) []racedResource {
	const (
		key        = `POST /api_keys {"id":"k","role":"admin","expires":"2100-01-01T00:00:00Z"}`
		keyFields  = "id|enabled|description|role|expires"
		user       = `POST /api/v3/users {"username":"u","password":"old-password","tags":"old"}`
		sql        = `"sql":"SELECT * FROM \"t\""`
		rule       = `PUT /rules/r {` + sql + `}`
		ruleFields = "enabled|description|dead_letters|strings_as_json"
		sink       = `PUT /sinks/s {"type":"http","description":%q,"settings":{"url":"http://u:%s@%s/"}}`
		bridge     = `{"name":"b","settings":{"username":%q,"address":%q}}`
	)
	return []racedResource{
		{"key", "/api_keys/k", "/api_keys", key, `PATCH /api_keys/k {"enabled":false}`, `PATCH /api_keys/k {"description":"new"}`, keyFields},
		{"key in v3", "/api_keys/k", "/api_keys", key, `PUT /api/v3/apps/k {"status":false}`, `PUT /api/v3/apps/k {"desc":"new"}`, keyFields},
		{"key with roles", "/api_keys/k", "/api_keys", key,
			`PUT /api/v3/apps/k {"role":"viewer","desc":"a"}`, `PUT /api/v3/apps/k {"role":"operator","desc":"b"}`, keyFields},
		{"admin user", "/admins/u", "/admins", user,
			`PUT /api/v3/users/u {"role":"viewer","tags":"a"}`, `PUT /api/v3/users/u {"role":"operator","tags":"b"}`, "role|tags|description"},
		{"password", "/admins/u", "/admins", user, `PUT /api/v3/change_pwd/u {"old_pwd":"old-password","new_pwd":"password-a"}`,
			`PUT /api/v3/change_pwd/u {"old_pwd":"old-password","new_pwd":"password-b"}`, "username"},
		{"device user", "/device_users?name=d", "/device_users", `POST /device_users {"name":"d","password":"a"}`,
			`PUT /device_users {"name":"d","password":"b"}`, `PUT /device_users/superuser {"name":"d","superuser":true}`, "name|superuser"},
		{"rule", "/rules/r", "", rule, `PUT /rules/r {"strings_as_json":true,` + sql + `}`, `PUT /rules/r {"dead_letters":true,` + sql + `}`, ruleFields},
		{"rule in v4", "/rules/r", "", rule, `PUT /api/v4/rules/r {"enabled":false}`, `PUT /api/v4/rules/r {"description":"new"}`, ruleFields},
		{"rule in v5", "/rules/r", "", rule, `PUT /api/v5/rules/r {"enable":false}`, `PUT /api/v5/rules/r {"description":"new"}`, ruleFields},
		{"sink", "/sinks/s", "", fmt.Sprintf(sink, "old", "secret", server),
			fmt.Sprintf(sink, "a", "secret", server+"/other"), fmt.Sprintf(sink, "b", "******", server), "description|url"},
		{"bridge", "/bridges/b", "", "POST /bridges " + fmt.Sprintf(bridge, "old", server),
			"PUT /bridges/b " + fmt.Sprintf(bridge, "a", server), "PUT /bridges/b " + fmt.Sprintf(bridge, "b", server), "username"},
		{"stream", "/streams/s?keep_messages=true", "/streams/s", `PUT /streams/s {"filters":["s"],"max_age":"1h"}`,
			`PUT /streams/s {"filters":["s"],"max_age":"2h"}`, `PUT /streams/s {"filters":["s"],"max_size":"5MB"}`, "max_age|max_size"},
		{"tenant", "/tenants/acme", "", `PUT /tenants/acme {"max_sessions":1}`,
			`PUT /tenants/acme {"max_sessions":2}`, `PUT /tenants/acme {"max_connections":3}`, "max_sessions|max_connections"},
	}
}

// outcome recreates the resource, sends the requests through different nodes, and describes the result.
func (r racedResource) outcome(t *testing.T, nodes []*node.Node, together bool, lines ...string) string {
	t.Helper()
	sendLine(t, nodes[0], "DELETE "+r.path)
	if got := sendLine(t, nodes[0], r.create); !got.succeeded() {
		t.Fatalf("%s: got %d %s", r.create, got.status, got.text)
	}
	var wg sync.WaitGroup
	responses := make([]response, len(lines))
	for i, line := range lines {
		wg.Go(func() { responses[i] = sendLine(t, nodes[1+i], line) })
		if !together {
			wg.Wait()
		}
	}
	wg.Wait()
	if first := responses[0]; !together && !first.succeeded() {
		t.Fatalf("%s: got %d %s", lines[0], first.status, first.text)
	}
	shown := sendLine(t, nodes[0], "GET "+cmp.Or(r.list, r.path)).text
	state := regexp.MustCompile(`"(`+r.fields+`)":[^,}]*`).FindAllString(shown, -1)
	if slices.Contains(lines, "DELETE "+r.path) { // a change can be stored, and be deleted before its response is read
		return fmt.Sprint(state)
	}
	return fmt.Sprint(state, " both succeeded: ", responses[0].succeeded() && responses[1].succeeded())
}

func TestSimultaneousUpdatesHaveAnOrder(t *testing.T) {
	t.Parallel()
	const rounds = 2
	nodes := threeNodes(t)
	sendLine(t, nodes[0], `POST /api_keys {"id":"caller","secret":"secret","role":"admin"}`).want(t, 200)
	for _, r := range racedResources(testkit.Address(t)) {
		for kind, rival := range map[string]string{"change": r.first, "deletion": "DELETE " + r.path} {
			t.Run(r.name+"/"+kind, func(t *testing.T) {
				want := []string{r.outcome(t, nodes, false, rival, r.second), r.outcome(t, nodes, false, r.second, rival)}
				for range rounds {
					if got := r.outcome(t, nodes, true, rival, r.second); !slices.Contains(want, got) {
						t.Errorf("got %s, want %s or %s", got, want[0], want[1])
					}
				}
			})
		}
	}
}

func TestPutCreatesADeviceUserOnRequest(t *testing.T) {
	t.Parallel()
	nodes := threeNodes(t)
	const put, pump = "PUT /device_users?create=true", `{"name": "pump", "password": "first"}`
	request(t, nodes[0], "PUT /device_users", pump).want(t, 404)
	request(t, nodes[0], "PUT /device_users?create=false", pump).want(t, 404)

	statuses := make([]int, 2*len(nodes))
	var wg sync.WaitGroup
	for i := range statuses {
		wg.Go(func() { statuses[i] = request(t, nodes[i%len(nodes)], put, pump).status })
	}
	wg.Wait()
	if slices.Sort(statuses); !slices.Equal(statuses, []int{201, 204, 204, 204, 204, 204}) {
		t.Fatalf("simultaneous requests got %v, want one creation and no error", statuses)
	}
	testkit.Eventually(t, "the audit log shows the creation", func() bool {
		return strings.Count(request(t, nodes[0], "GET /audit", "").text, `"created":true`) == 1
	})

	request(t, nodes[0], "PUT /plugins/emqx_auth_username/loaded", `{"loaded": true}`).want(t, 200)
	client := nodetest.Dial(t, nodes[1].Addr("mqtt:tcp external"), packet.Connect{
		Version: packet.V5, ClientID: "pump", HasUsername: true, Username: "pump", HasPassword: true, Password: []byte("first"),
	})
	request(t, nodes[2], put, pump).want(t, 204)
	testkit.Must(t, client.Publish("probe", 1, false, ""))
	request(t, nodes[2], put, `{"name": "pump", "password": "second"}`).want(t, 204)
	if client.Publish("probe", 1, false, "") == nil {
		t.Error("the client is still connected after a new password")
	}
}

func TestEditingAnAPIKey(t *testing.T) {
	t.Parallel()
	n := start(t, map[string]string{"cluster.listen": "off"})
	sendLine(t, n, `POST /api_keys {"id":"k","name":"CI","role":"admin","expires":"2001-09-09T01:46:40Z"}`).want(t, 200)
	for _, c := range []struct {
		line   string
		status int
		want   string // the name, the status, the expiry and the role
	}{
		{`PATCH /api_keys/k {"role":"viewer"}`, 204, "CI true 1000000000 viewer"},
		{`PATCH /api_keys/k {"enabled":false}`, 204, "CI false 1000000000 viewer"},
		{`PATCH /api_keys/k {"status":true}`, 400, "CI false 1000000000 viewer"},
		{`PATCH /api_keys/k {"id":"other"}`, 400, "CI false 1000000000 viewer"},
		{`PATCH /api_keys/k {"role":"admin","name":"` + strings.Repeat("x", 70_000) + `"}`, 400, "CI false 1000000000 viewer"},
		{`PATCH /api_keys/other {}`, 404, "CI false 1000000000 viewer"},
		{`PATCH /api_keys/k {"expires":null}`, 204, "CI false 0 viewer"},
		{`PATCH /api_keys/k {"expires":"1970-01-01T00:00:00Z"}`, 204, "CI false 1 viewer"},
		{`PUT /api/v3/apps/k {"expired":"soon"}`, 422, "CI false 1 viewer"},
		{`PUT /api/v3/apps/k {"name":"a"}`, 200, "a false 0 viewer"},
		{`PUT /api/v3/apps/k {"name":"b","expired":5}`, 200, "b false 5 viewer"},
		{`PUT /api/v3/apps/k {"name":"c","expired":null}`, 200, "c false 0 viewer"},
	} {
		sendLine(t, n, c.line).want(t, c.status)
		sendLine(t, n, "PUT /api/v3/apps/k "+sendLine(t, n, "GET /api/v3/apps/k").text).want(t, 200)
		key, _, err := n.Services().Accounts.App(t.Context(), "k")
		if got := fmt.Sprintf("%s %v %d %s", key.Name, key.Status, key.Expired, key.Role); got != c.want || err != nil {
			t.Errorf("%.60s: got %s (%v), want %s", c.line, got, err, c.want)
		}
	}
}

func TestNewSinkIsNotStopped(t *testing.T) {
	t.Parallel()
	n := start(t, map[string]string{"cluster.listen": "off"})
	put := `PUT /sinks/s {"type":"http","settings":{"url":"http://` + testkit.Address(t) + `/"}}`
	sendLine(t, n, put).want(t, 200)
	sendLine(t, n, `POST /connectors/sink/s/actions {"action":"stop"}`)
	sendLine(t, n, put).want(t, 200, `"stopped"`)
	sendLine(t, n, "DELETE /sinks/s").want(t, 204)
	if got := sendLine(t, n, put).want(t, 200).text; strings.Contains(got, `"stopped"`) {
		t.Errorf("got %s, want a sink that runs", got)
	}
}

// The server leaves names to its services, so only this test keeps the patterns of the document true.
func TestDocumentAndServerAgreeOnNames(t *testing.T) {
	t.Parallel()
	n, server := start(t, map[string]string{"cluster.listen": "off"}), testkit.Address(t)
	doc, err := openapi.Lacewing.Load()
	testkit.Must(t, err)
	names := []string{"a", "ab", "a-1", "Abc", "1bc", "_bc", "-bc", "a.b:c", ":bc", "a+b", "äbc"}
	for _, length := range []int{32, 33, 64, 65, 128, 129} {
		names = append(names, strings.Repeat("a", length))
	}
	for _, c := range []struct{ method, path, fields string }{
		{"PUT", "/tenants/{tenant}", `"max_sessions":1`},
		{"PUT", "/streams/{name}", `"filters":["t/NUMBER"],"max_size":"1MB"`},
		{"PUT", "/rules/{name}", `"sql":"SELECT * FROM \"t\""`},
		{"PUT", "/sinks/{name}", `"type":"http","settings":{"url":"http://` + server + `/"}`},
		{"PUT", "/schemas/{name}", `"type":"json","definition":"{}"`},
		{"PUT", "/validations/{name}", `"topics":["t"],"schema":"a"`},
		{"POST", "/bridges", `"settings":{"address":"` + server + `"}`},
		{"POST", "/locks", `"holder":"test"`},
	} {
		op := doc.Paths.Value(c.path).GetOperation(c.method)
		for i, name := range names {
			body := fmt.Sprintf(`{"name":%q,%s}`, name, strings.ReplaceAll(c.fields, "NUMBER", fmt.Sprint(i)))
			var value any
			testkit.Must(t, json.Unmarshal([]byte(body), &value))
			verdicts := []error{op.RequestBody.Value.Content.Get("application/json").Schema.Value.VisitJSON(value)}
			path, parameter, inPath := strings.Cut(strings.TrimSuffix(c.path, "}"), "{")
			if inPath {
				path += name
				verdicts = append(verdicts, op.Parameters.GetByInAndName(openapi3.ParameterInPath, parameter).Schema.Value.VisitJSON(name))
			}
			got := request(t, n, c.method+" "+path, body)
			for _, verdict := range verdicts {
				if (verdict == nil && got.status/100 != 2) || (verdict != nil && got.status != 400) {
					t.Errorf("%s, %.10s with %d bytes: got %d %.200s; the document accepts it: %v", c.path, name, len(name), got.status, got.text, verdict == nil)
				}
			}
		}
	}
	sendLine(t, n, `POST /explain {"topic":"a","receiver":""}`).want(t, 200, `"steps":[`)
}
