package features

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/clustertest"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/simcluster"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node/nodetest"
)

func getJSON[T any](a emqxAPI, path string) (response T) {
	a.t.Helper()
	testkit.Must(a.t, json.Unmarshal([]byte(a.want(200, "GET "+path)), &response))
	return response
}

// acceptingServer starts a web service that accepts every request, and returns its URL.
func acceptingServer(t *testing.T) string {
	s := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	t.Cleanup(s.Close)
	return s.URL
}

// TestMonitoring builds paths from the names in each list, as EMQX's Prometheus exporter does, also while a node is down.
func TestMonitoring(t *testing.T) {
	t.Parallel()
	settings := []string{"node.memory_limit=2GB"}
	cl := clustertest.Processes.StartValidated(t, settings, settings, settings)
	a := memberAPI(t, cl.Nodes[0])
	a.want(200, `POST /api/v5/authentication {"mechanism":"password_based","backend":"built_in_database"}`)
	a.want(200, `POST /api/v4/resources {"type":"web_hook","config":{"url":"`+acceptingServer(t)+`"}}`, `"code":0`)
	a.want(201, `POST /api/v5/rules {"sql":"SELECT * FROM \"t\""}`)
	a.want(202, `POST /api/v5/publish {"topic":"t","payload":""}`)
	type list []struct{ ID, Type, Name string }
	scrape := func(status string) {
		a.want(200, "GET /api/v5/nodes", `"edition":"Opensource"`, `"node_status":"`+status+`"`, `"memory_total":"2.00G"`)
		getJSON[map[string]int64](a, "/api/v5/monitor_current")
		rule := getJSON[struct{ Data list }](a, "/api/v5/rules").Data[0]
		a.want(200, "GET /api/v5/rules/"+rule.ID+"/metrics", `"matched":1,`, `"node":"n2@127.0.0.2"`)
		bridge := getJSON[list](a, "/api/v5/bridges")[0]
		a.want(200, "GET /api/v5/bridges/"+bridge.Type+":"+bridge.Name+"/metrics", `"queuing":0`)
		a.want(200, "GET /api/v5/authentication/"+getJSON[list](a, "/api/v5/authentication")[0].ID+"/status", `"connected"`)
		for _, source := range getJSON[struct{ Sources list }](a, "/api/v5/authorization/sources").Sources {
			a.want(200, "GET /api/v5/authorization/sources/"+source.Type+"/status", `"connected"`)
		}
	}
	scrape("running")
	testkit.Must(t, cl.Stop(cl.Nodes[2]))
	scrape("stopped")
}

func TestNodeWithoutQuorumDoesNotCallClientsAbsent(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := startSimulated(t, 2)
		nodes := cl.Nodes
		a := memberAPI(t, nodes[0])
		nodes[0].Connect("local")
		a.want(404, "GET /api/v5/clients/other")
		testkit.Must(t, cl.Stop(nodes[1]))
		testkit.Eventually(t, "the quorum is lost", func() bool { return !getJSON[struct{ Majority bool }](a, "/api/lacewing/v1/nodes").Majority })
		for _, version := range []string{"/api/v4", "/api/v5"} {
			for _, path := range []string{"/clients", "/clients/other", "/subscriptions"} {
				a.want(503, "GET "+version+path, "no quorum")
			}
			a.want(503, "DELETE "+version+"/clients/other", "no quorum")
			a.want(200, "GET "+version+"/clients?node=n1@10.0.0.1", `"clientid":"local"`)
			a.want(200, "GET "+version+"/clients/local", `"clientid":"local"`)
		}
		a.want(503, "GET /api/v5/topics")
		a.want(503, `POST /api/v5/clients/other/subscribe/bulk [{"topic":"t"}]`)
		a.want(503, "DELETE /api/v5/clients/local") // the credentials may have been revoked
		a.want(200, "GET /api/v5/clients/local", `"connected":true`)
		nodes[0].MustCtl("clients", "kick", "local")
	})
}

func TestPutRuleKeepsOmittedFields(t *testing.T) {
	t.Parallel()
	a := apiOf(t, nodetest.Start(t))
	const put = "PUT /api/v5/rules/r "
	a.want(400, put+`{"enable":false}`, "sql")
	a.want(200, put+`{"sql":"SELECT * FROM \"a\"","description":"d","actions":[{"function":"console"}]}`, `"enable":true`)
	a.want(200, put+`{"enable":false}`, `"enable":false`, `"from":["a"]`)
	a.want(200, put+`{"sql":"SELECT * FROM \"b\""}`, `"enable":false`, `"from":["b"]`, `"description":"d"`, "console")
	a.want(200, put+`{"description":"","actions":[]}`, `"description":""`, `"actions":[]`)
}

func TestPublishOfV4(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t)
	a, c := apiOf(t, b), nodetest.Connect(t, b.Address(), "c", "out/#")
	a.want(200, `POST /api/v4/mqtt/publish {"topic":"out/a","topics":"out/b","payload":"x"}`, `"code":0`)
	c.Want("out/a", 0, "x")
	a.want(200, `POST /api/v4/mqtt/subscribe {"clientid":"c","topic":"a","topics":"b"}`, `"code":0`)
	a.want(200, "GET /api/v4/subscriptions?topic=a", `"count":1`)

	a.want(201, `POST /api/v5/rules {"sql":"SELECT pub_props.'User-Property' AS p FROM \"t\"",
		"actions":[{"function":"republish","args":{"topic":"out/p","payload":"${p.a} ${p.b} ${p.c}"}}]}`)
	a.want(200, `POST /api/v4/mqtt/publish {"topic":"t","user_properties":{"a":"x","b":7},"properties":{"user_properties":{"c":true}}}`, `"code":0`)
	c.Want("out/p", 0, "x 7 true")
	a.want(200, `POST /api/v4/mqtt/publish {"topic":"t","user_properties":{"a":{}}}`, `"code":108`)
}

func TestActionOfV4MayRepeatItsResource(t *testing.T) {
	t.Parallel()
	a := apiOf(t, nodetest.Start(t))
	a.want(200, `POST /api/v4/resources {"id":"hook","type":"web_hook","config":{"url":"`+acceptingServer(t)+`","headers":{"Token":"a"}}}`, `"code":0`)
	for params, want := range map[string]string{
		`"method":"POST","path":"","headers":{"content-type":"application/json"}`: `"code":0`,
		`"headers":{"token":"a"}`: `"code":0`,
		`"headers":{"token":"b"}`: `"code":400`,
		`"headers":{"token":[]}`:  `"code":400`,
		`"method":"PUT"`:          `"code":400`,
		`"path":"/x"`:             `"code":400`,
	} {
		a.want(200, `POST /api/v4/rules {"rawsql":"SELECT * FROM \"t\"","actions":[{"name":"data_to_webserver","params":{"$resource":"hook",`+params+`}}]}`, want)
	}
}

// TestRequestsOfSDKs sends a Boolean as a string, and a topic filter as one segment of a path.
func TestRequestsOfSDKs(t *testing.T) {
	t.Parallel()
	a := apiOf(t, nodetest.Start(t, "plugins.loaded=auth_username,dashboard"))
	a.want(201, "POST "+users+` {"user_id":"u","password":"p","is_superuser":"false"}`, `"is_superuser":false`)
	a.want(200, "PUT "+users+`/u {"password":"q","is_superuser":"true"}`, `"is_superuser":true`)
	a.want(200, `POST /api/v4/acl {"username":"u","topic":"/a/+/%u/#","action":"pubsub","access":"allow"}`, `"result":"ok"`)
	a.want(200, "GET /api/v4/acl/username/u", `"action":"pub"`, `"action":"sub"`)
	a.want(200, "DELETE /api/v4/acl/username/u/topic/%2Fa%2F%2B%2F%25u%2F%23", `"code":0`)
	a.want(200, "GET /api/v4/acl/username/u", `"data":[]`)
}

func TestImportOfListsLocatesErrors(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t)
	for text, want := range map[string]string{
		"\n":                    "is empty",
		`{"data":[],"meta":{}}`: `import its field "data"`,
		"[\n{},\n]":             "line 3: invalid character",
		"[\n{\"username\":7}]":  "line 2: unexpected number in username",
	} {
		run(t, b, want, "acl", "user", "import", testkit.WriteFile(t, filepath.Join(t.TempDir(), "lists.json"), []byte(text)))
	}
}

func TestRuleSurvivesReadingAndSendingBack(t *testing.T) {
	t.Parallel()
	a := apiOf(t, nodetest.Start(t))
	const own = "/api/lacewing/v1/"
	url := strings.Replace(acceptingServer(t), "://", "://u:hunter1@", 1) + "/s?token=hunter2"
	a.want(200, "PUT "+own+`sinks/api {"type":"http","settings":{"url":"`+url+`"}}`)
	for _, list := range []string{"/api/v4/resources", "/api/v5/bridges"} {
		if got := a.want(200, "GET "+list, `"api"`); strings.Contains(got, "hunter") {
			t.Errorf("%s reveals a secret: %s", list, got)
		}
	}
	stored := func() string { return string(getJSON[struct{ Actions json.RawMessage }](a, own+"rules/r").Actions) }
	for _, path := range []string{"/api/v4/rules/r", "/api/v5/rules/r"} {
		a.want(200, "PUT "+own+`rules/r {"sql":"SELECT * FROM \"t\"","actions":[{"type":"republish","topic":"o/x","retain":"true"},
			{"type":"republish","topic":"o/y","direct_dispatch":true,"properties":{"Content-Type":"a"}},{"type":"sink","sink":"api","body":"x${topic}"},{"type":"none"}]}`)
		want, body := stored(), a.want(200, "GET "+path)
		if data := getJSON[struct{ Data json.RawMessage }](a, path).Data; data != nil {
			body = string(data)
		}
		for _, topic := range []string{"o/y", "o/edited"} {
			a.want(200, "PUT "+path+" "+strings.Replace(body, "o/y", topic, 1), topic)
			if got, want := stored(), strings.Replace(want, "o/y", topic, 1); got != want {
				t.Errorf("%s: got the actions %s, want %s", path, got, want)
			}
		}
	}
}
