package api

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/reply"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// The operations of the rule engine name no method of a service.
func init() {
	for op := range strings.FieldsSeq(`list_rules create_rule show_rule delete_rule list_actions show_action list_resources create_resource
		show_resource start_resource delete_resource get_resource_status list_resource_types show_resource_type list_resources_by_type list_events`) {
		table = append(table, row{"", "", op, whole("ruleLife", ruleLife)})
	}
}

// ruleLife follows the tutorial of EMQ X 3.2: test a statement, create a web hook and a rule, publish, and clean up.
func ruleLife(t *testing.T, _ *world, c client, _ string) {
	type object = map[string]any
	call := func(code int, r request, parts ...string) any {
		t.Helper()
		a := c.call(r)
		if a.Status != http.StatusOK || fmt.Sprint(reply.At(a.JSON, "code")) != fmt.Sprint(code) {
			t.Fatalf("%s: got %d %s, want code %d", a.What, a.Status, a.Body, code)
		}
		for _, part := range parts {
			if !strings.Contains(a.Body, part) || strings.Contains(a.Body, "hunter2") {
				t.Errorf("%s: got %s, want %s and no secret", a.What, a.Body, part)
			}
		}
		return a.JSON.(object)["data"]
	}
	bodies := make(chan string, 1)
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if body, _ := io.ReadAll(r.Body); len(body) > 0 {
			bodies <- r.Method + " " + r.Header.Get("Authorization") + " " + string(body)
		}
	}))
	defer server.Close()
	const sql = `SELECT payload.n AS n, payload.nope AS u FROM "message.publish" WHERE topic =~ 'rules/#'`
	test, name := url.Values{"test": {"true"}}, func(s string) map[string]string { return map[string]string{"name": s} }

	call(0, request{op: "create_rule", query: test, body: object{"rawsql": sql, "ctx": object{"topic": "rules/a", "payload": `{"n":1}`}}}, `"data":{"n":1,"u":"undefined"}`)
	call(404, request{op: "create_rule", body: object{"test": true, "rawsql": sql, "ctx": object{"topic": "other"}}}, "SQL Not Match")
	call(400, request{op: "create_rule", body: object{"rawsql": `SELECT nope FROM "message.publish"`}}, "unknown column")
	call(400, request{op: "create_rule", body: object{"rawsql": sql, "actions": []any{object{"name": "nope"}}}}, "unknown action")
	call(0, request{op: "list_events"}, `"message.deliver"`)
	call(0, request{op: "list_actions", query: url.Values{"for": {"$message"}}}, `"republish"`)
	call(400, request{op: "list_actions", query: url.Values{"for": {"nope"}}})
	call(0, request{op: "show_action", path: name("republish")}, `"target_topic"`)
	call(0, request{op: "list_resource_types"}, `"web_hook"`)
	call(404, request{op: "show_resource_type", path: name("nope")})

	hook := object{"type": "web_hook", "config": object{"url": server.URL, "method": "put", "headers": object{"Authorization": "hunter2"}}}
	call(0, request{op: "create_resource", query: test, body: hook})
	call(500, request{op: "create_resource", query: test, body: object{"type": "web_hook", "config": object{"url": "http://" + testkit.Address(t)}}})
	resource := map[string]string{"id": reply.At(call(0, request{op: "create_resource", body: hook}, `"resource:`), "id").(string)}
	actions := []any{object{"name": "data_to_webserver", "params": object{"$resource": resource["id"]}}, object{"name": "do_nothing"}}
	rule := map[string]string{"id": reply.At(call(0, request{op: "create_rule", body: object{"rawsql": sql, "actions": actions}}, `"for":["message.publish"]`), "id").(string)}
	c.call(request{op: "mqtt_publish", body: object{"topic": "rules/a", "payload": `{"n":2}`, "qos": 1}})
	select {
	case got := <-bodies:
		if want := `PUT hunter2 {"n":2,"u":"undefined"}`; got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	case <-time.After(testkit.Timeout):
		t.Fatal("the web server got no request")
	}
	call(0, request{op: "show_rule", path: rule}, `"matched":1`, `"success":1`, resource["id"])
	call(0, request{op: "list_rules"}, rule["id"])
	call(0, request{op: "list_resources"}, resource["id"])
	call(0, request{op: "list_resources_by_type", path: name("web_hook")}, resource["id"])
	call(0, request{op: "start_resource", path: resource})
	call(0, request{op: "show_resource", path: resource}, `"is_alive":true`)
	call(0, request{op: "get_resource_status", path: resource}, `"is_alive":true`)

	call(400, request{op: "delete_resource", path: resource}, rule["id"])
	call(0, request{op: "delete_rule", path: rule})
	call(0, request{op: "delete_resource", path: resource})
	call(404, request{op: "show_rule", path: rule}, "Not Found")
	call(400, request{op: "get_resource_status", path: resource})
}
