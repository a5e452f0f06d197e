package features

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/simcluster"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node/nodetest"
)

const (
	users     = "/api/v5/authentication/password_based%3Abuilt_in_database/users"
	userRules = "/api/v5/authorization/sources/built_in_database/rules/users"
)

// emqxAPI sends requests to the dashboard listener of a node.
type emqxAPI struct {
	t             *testing.T
	client        *http.Client
	base          string
	authorization func(*http.Request)
}

func basic(name, secret string) func(*http.Request) {
	return func(r *http.Request) { r.SetBasicAuth(name, secret) }
}

func apiOf(t *testing.T, b *nodetest.Broker) emqxAPI {
	return emqxAPI{t, http.DefaultClient, "http://" + b.Addr("http dashboard"), basic("admin", "public")}
}

// want fails the test unless the response to "METHOD PATH BODY" has the status and contains the texts. It returns the body.
func (a emqxAPI) want(status int, request string, texts ...string) string {
	a.t.Helper()
	parts := append(strings.SplitN(request, " ", 3), "")
	r, err := http.NewRequestWithContext(a.t.Context(), parts[0], a.base+parts[1], strings.NewReader(parts[2]))
	testkit.Must(a.t, err)
	a.authorization(r)
	resp, err := a.client.Do(r)
	testkit.Must(a.t, err)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	testkit.Must(a.t, err)
	if resp.StatusCode != status {
		a.t.Fatalf("%.200s: got %d %.300s, want %d", request, resp.StatusCode, body, status)
	}
	for _, text := range texts {
		if !bytes.Contains(body, []byte(text)) {
			a.t.Errorf("%.200s: got %.600s, want %s in it", request, body, text)
		}
	}
	return string(body)
}

func helloAs(id, user string) packet.Connect {
	return packet.Connect{
		Version: packet.V5, ClientID: id, SessionExpiry: 3600, HasUsername: true, Username: user, HasPassword: true, Password: []byte("secret"),
	}
}

// wantAccess checks whether a client may publish to a topic.
func wantAccess(t *testing.T, c nodetest.Client, topic string, allowed bool) {
	t.Helper()
	if err := c.Publish(topic, 1, false, "x"); errors.Is(err, packet.NotAuthorized) == allowed {
		t.Fatalf("publish to %s: got %v, want allowed = %v", topic, err, allowed)
	}
}

// TestProvisioning makes the calls of a back end that sets up its broker and its devices, each through another node.
func TestProvisioning(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := startSimulated(t, 3)
		nodes := cl.Nodes
		a, b, c := memberAPI(t, nodes[0]), memberAPI(t, nodes[1]), memberAPI(t, nodes[2])
		var login struct{ Token string }
		testkit.Must(t, json.Unmarshal([]byte(a.want(200, `POST /api/v5/login {"username":"admin","password":"public"}`)), &login))
		b.authorization = func(r *http.Request) { r.Header.Set("Authorization", "Bearer "+login.Token) }

		const authenticator = `POST /api/v5/authentication {"mechanism":"password_based","backend":"built_in_database","user_id_type":"username"}`
		a.want(404, "GET "+users, "plugins load auth_username")
		b.want(200, authenticator)
		c.want(409, authenticator, "ALREADY_EXISTS")
		a.want(204, `POST /api/v5/authorization/sources {"type":"built_in_database","enable":true}`)
		b.want(204, "DELETE /api/v5/authorization/sources/file")
		c.want(404, "DELETE /api/v5/authorization/sources/file")
		c.want(200, `PUT /api/v5/authorization/settings {"no_match":"deny"}`)
		a.want(201, "POST "+users+` {"user_id":"server","password":"secret","is_superuser":true}`)
		b.want(201, "POST "+users+` {"user_id":"pump","password":"secret"}`)
		c.want(204, "POST "+userRules+` [{"username":"pump","rules":[{"permission":"allow","action":"all","topic":"dev/${username}/#"}]}]`)
		if _, err := nodes[2].Dial("x", withHello(helloAs("x", "unknown"))); err == nil {
			t.Error("an unknown user was accepted")
		}

		server, pump := dialSimulated(t, nodes[1], helloAs("s", "server")), dialSimulated(t, nodes[0], helloAs("p", "pump"))
		wantAccess(t, server, "anything", true)
		wantAccess(t, pump, "dev/pump/t", true)
		wantAccess(t, pump, "news", false)
		b.want(204, `POST /api/v5/authorization/sources/built_in_database/rules/all {"rules":[{"permission":"allow","action":"publish","topic":"news"}]}`)
		wantAccess(t, pump, "news", true) // the cached denial is gone
		testkit.Must(t, pump.Subscribe("dev/pump/cmd", 1))

		// The status tells whether the device is subscribed, on whichever node.
		c.want(200, `POST /api/v5/publish {"topic":"dev/pump/cmd","payload":"stop","qos":1}`, `"id"`)
		pump.Want("dev/pump/cmd", 1, "stop")
		c.want(202, `POST /api/v5/publish {"topic":"dev/other/cmd","payload":"stop","qos":1,"retain":true}`, "no_matching_subscribers")
		c.want(202, `POST /api/v5/publish {"topic":"dev/other/cmd","payload":"stop"}`)
		c.want(200, "GET /api/v5/clients?limit=1&page=2", `"count":2`, `"hasnext":false`)
		c.want(200, "GET /api/v5/clients?username=pump&username=nobody", `"count":1`, `"clientid":"p"`)
		c.want(200, `POST /api/v5/clients/s/subscribe/bulk [{"topic":"$share/g/a","qos":1}]`, `"node":"n2@10.0.0.2"`)
		a.want(200, "GET /api/v5/subscriptions?share_group=g", `"topic":"$share/g/a"`, `"count":1`)
		a.want(200, "GET /api/v5/prometheus/stats?mode=all_nodes_aggregated", "\nemqx_live_connections_count 2\n", "\nemqx_cluster_nodes_running 3\n")

		c.want(204, "DELETE "+userRules+"/pump")
		wantAccess(t, pump, "dev/pump/t", false)
		testkit.Eventually(t, "the subscription is suspended", func() bool {
			return strings.Contains(b.want(200, "GET /api/lacewing/v1/subscriptions?client_id=p"), `"suspended":true`)
		})
		c.want(204, "DELETE /api/v5/clients/p")
		b.want(404, "GET /api/v5/clients/p", "CLIENTID_NOT_FOUND")
		nodes[0].WantCtl("stored version 2", "acl", "rollback")
		c.want(200, "GET /api/v5/authorization/sources/file")
	})
}

func TestCredentials(t *testing.T) {
	t.Parallel()
	file := testkit.WriteFile(t, filepath.Join(t.TempDir(), "keys"), []byte("admin:other\r\n\nwatch:pw:viewer\n"))
	b := nodetest.Start(t, "management.bootstrap_file="+file)
	dashboard, port := apiOf(t, b), apiOf(t, b)
	port.base = "http://" + b.Addr("http management")
	as := func(a emqxAPI, name, secret string) emqxAPI { a.authorization = basic(name, secret); return a }

	// An API key and an admin user with the same name are both accepted.
	for _, secret := range []string{"public", "other"} {
		as(dashboard, "admin", secret).want(200, "GET /api/v5/nodes")
		as(port, "admin", secret).want(200, "GET /api/v4/nodes")
	}
	as(dashboard, "admin", "wrong").want(401, "GET /api/v5/nodes", "BAD_API_KEY_OR_SECRET")
	as(dashboard, "watch", "pw").want(401, "GET /api/v4/nodes") // EMQX's exporter uses v5 only if this fails
	as(dashboard, "watch", "pw").want(403, "DELETE /api/v5/clients/x", "UNAUTHORIZED_ROLE")
	as(dashboard, "watch", "pw").want(501, "GET /api/v5/listeners", "NOT_IMPLEMENTED", "docs/guides/emqx.md")
	as(dashboard, "admin", "other").want(403, `POST /api/v5/users/admin/change_pwd {"old_pwd":"public","new_pwd":"x"}`)
	port.want(501, "GET /api/v5/nodes", "the dashboard listener, which has port")

	proxied := dashboard
	proxied.authorization = func(r *http.Request) { r.Header.Set("X-Forwarded-For", "192.0.2.1") }
	proxied.want(401, "GET /api/v5/prometheus/stats", "AUTHORIZATION_HEADER_ERROR")
	proxied.want(401, "GET /api/v5/listeners")

	backup := filepath.Join(t.TempDir(), "backup")
	run(t, b, "", "backup", backup)
	testkit.WriteFile(t, file, []byte("watch:new:publisher\n"))
	b.Restart("compat.release=5.8")
	run(t, b, "restored", "restore", backup) // the file takes precedence
	dashboard = apiOf(t, b)
	proxied.base = dashboard.base
	proxied.want(200, "GET /api/v5/prometheus/stats")
	as(dashboard, "watch", "pw").want(401, "GET /api/v5/nodes")
	as(dashboard, "watch", "new").want(202, `POST /api/v5/publish {"topic":"a","payload":""}`)
	if err := nodetest.Dial(t, b.Address(), helloAs("c", "u")).Subscribe("$exclusive/a", 0); !errors.Is(err, packet.TopicFilterInvalid) {
		t.Errorf("an exclusive subscription: got %v", err)
	}

	b.Stop()
	testkit.WriteFile(t, file, []byte("watch:hunter2:hunter3\n"))
	if err := b.Start(); err == nil || !strings.Contains(err.Error(), "line 1") || strings.Contains(err.Error(), "hunter") {
		t.Errorf("an invalid file: got %v, want an error with the line and without the secret", err)
	}
}

func TestDenyActionForSubscriptions(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		release, action string
		closes          bool
	}{{"5.8", "disconnect", true}, {"4.4", "disconnect", true}, {"5.8", "ignore", false}, {"documented", "disconnect", false}} {
		rules := testkit.WriteFile(t, filepath.Join(t.TempDir(), "acl.conf"), []byte(`{deny, all, subscribe, ["secret"]}. {allow, all}.`))
		b := nodetest.Start(t, "compat.release="+tc.release, "acl_deny_action="+tc.action, "mqtt.acl_file="+rules)
		c := nodetest.Dial(t, b.Address(), helloAs("c", "u"))
		testkit.Must(t, c.Subscribe("a", 0))
		if c.Subscribe("secret", 0) == nil {
			t.Errorf("%+v: the subscription is granted", tc)
		}
		if err := c.Subscribe("b", 0); (err != nil) != tc.closes {
			t.Errorf("%+v: the next subscription gets %v", tc, err)
		}
	}
}

// TestLenientRequests sends what typed clients send for values that they do not set.
func TestLenientRequests(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t)
	a, c := apiOf(t, b), nodetest.Connect(t, b.Address(), "a/b+c", "t")
	a.want(200, `POST /api/v5/publish/ {"topic":"t","payload":"1","qos":"1","retain":"false","payload_encoding":"","clientid":"x",
		"properties":{"message_expiry_interval":"","user_properties":null,"unknown":1}}`)
	a.want(200, `POST /api/v4/mqtt/publish {"topics":"u,t","payload":{"a":"<"},"qos":1}`, `"code":0`)
	c.Want("t", 1, "1", `{"a":"<"}`)
	a.want(200, "GET /api/v5/clients/a%2Fb+c", `"username":null`)
	a.want(200, "GET /api/v5/clients?page=&like_clientid=b%2Bc&clean_start=", `"count":1`)
	a.want(400, "GET /api/v5/clients?limit=10001")
	a.want(400, "GET /api/v5/clients?gte_created_at=1", "gte_created_at")
	a.want(400, `POST /api/v5/publish {"topic":"t","payload":"`+strings.Repeat("x", 1<<20)+`"}`, "packet_too_large")
	a.want(400, `POST /api/v5/publish/bulk [{"topic":"t","payload":"2"},{"topic":"#","payload":""}]`, "topic_name_invalid")
	a.want(400, "PUT "+userRules+`/u {"rules":[{"permission":"allow","action":"all","topic":"t","qos":[0]}]}`)
	a.want(400, "PUT "+userRules+`/u {"rules":[{"permission":"allow","action":"all","topic":"t","ipaddr":"10.0.0.0/8"}]}`, "ipaddr")
	a.want(400, `PUT /api/v5/authorization/settings {"cache":{"excludes":["a/#"]}}`, "excludes")
	a.want(200, `PUT /api/v5/authorization/settings {"cache":{"excludes":[]}}`)
	a.want(200, `POST /api/v4/acl [{"username":"u","clientid":"c","topic":"t","action":"pub","access":"allow"}]`, `"code":108`, "clientid")
	a.want(400, "GET /api/v5/clients?username=", "must not be empty")
	a.want(400, `POST /api/v4/acl {`)
	run(t, b, "matches no shared subscription", "acl", "user", "set", "u", "deny subscribe $share/g/a")
	a.want(204, "PUT "+userRules+`/u {"rules":[`+strings.Repeat(`{"permission":"deny","action":"all","topic":"t"},`, 99)+`{"permission":"deny","action":"all","topic":"t"}]}`)
	a.want(200, `POST /api/v4/acl {"username":"u","topic":"x","action":"pub","access":"allow"}`, "would have more than 100 rules")
	run(t, b, "published", "publish", "t", "3", "--qos", "1", "--property", "a=b")
	c.Want("t", 1, "3")
}

func TestKickHasTheReasonOfEMQX(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t, "compat.release=5.8", "plugins.loaded=modules,dashboard", "module.presence=on")
	watcher := nodetest.Connect(t, b.Address(), "watcher", "$SYS/brokers/+/clients/+/disconnected")
	nodetest.Connect(t, b.Address(), "clean")
	nodetest.Dial(t, b.Address(), helloAs("persistent", "u"))
	for _, id := range []string{"clean", "persistent"} {
		apiOf(t, b).want(204, "DELETE /api/v5/clients/"+id)
		if m, err := watcher.Message(); err != nil || !strings.Contains(m.Payload, `"reason":"kicked"`) {
			t.Errorf("%s: got %s, %v", id, m.Payload, err)
		}
		apiOf(t, b).want(404, "GET /api/v5/clients/"+id)
	}
}

func TestRuleOfV4HasItsOwnBody(t *testing.T) {
	t.Parallel()
	bodies := make(chan string, 1)
	acceptingServer := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if body, _ := io.ReadAll(r.Body); len(body) > 0 {
			bodies <- string(body)
		}
	}))
	t.Cleanup(acceptingServer.Close)
	b := nodetest.Start(t)
	a := apiOf(t, b)
	a.want(200, `POST /api/v4/resources {"id":"hook","type":"web_hook","config":{"url":"`+acceptingServer.URL+`","method":"POST"}}`, `"code":0`)
	a.want(200, `POST /api/v4/rules {"rawsql":"SELECT clientid FROM \"t\"",
		"actions":[{"name":"data_to_webserver","params":{"$resource":"hook","payload_tmpl":"from ${clientid}"}}]}`, `"code":0`)
	nodetest.Connect(t, b.Address(), "pump").Say("t", 1, "x")
	if got := <-bodies; got != "from pump" {
		t.Errorf("got %q", got)
	}
}

func TestListsWithCtl(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t, "plugins.loaded=auth_username,dashboard")
	run(t, b, "added", "users", "add", "pump", "secret")
	c := nodetest.Dial(t, b.Address(), helloAs("p", "pump"))
	testkit.Must(t, c.Subscribe("b", 1))
	set := []string{"acl", "user", "set", "pump", "allow publish a", "deny all #"}
	run(t, b, `subscribe b the list of user "pump", rule 2`, append(set, "--dry-run")...)
	run(t, b, "is not a rule", "acl", "user", "set", "pump", "allow", "all", "a")
	run(t, b, "stored 2 rules", set...)
	run(t, b, "2 deny all #", "acl", "user", "show", "pump")
	run(t, b, `the list of user "pump", rule 2`, "auth", "test", "--user", "pump", "--client", "p", "--topic", "b")
	run(t, b, `the list of user "pump", rule 2`, "explain", "b", "--from", "p")
	run(t, b, "p pump", "clients", "search", "--username", "pump", "--address", "127.0.0.1")
	run(t, b, "no clients match", "clients", "search", "--username", "pum")

	// The node stops before the list has settled, so it checks the session after the restart.
	dir := t.TempDir()
	backup, export := filepath.Join(dir, "backup"), filepath.Join(dir, "lists.json")
	run(t, b, "is on", "users", "superuser", "pump", "on")
	run(t, b, "", "backup", backup)
	run(t, b, "is off", "users", "superuser", "pump", "off")
	b.Restart()
	c = nodetest.Dial(t, b.Address(), helloAs("p", "pump"))
	apiOf(t, b).want(200, "GET /api/lacewing/v1/subscriptions", `"suspended":true`)
	wantAccess(t, c, "b", false)

	run(t, b, "", "config", "set", "mqtt.user_acl", "off")
	wantAccess(t, c, "b", true)
	run(t, b, "rules of 1 user", "acl", "user", "export", export)
	run(t, b, "deleted", "acl", "user", "delete", "pump")
	run(t, b, "rules of 1 user", "acl", "user", "import", export)
	run(t, b, "deleted", "acl", "user", "delete", "pump")

	run(t, b, "", "restore", backup)
	run(t, b, "pump 2", "acl", "user", "list")
	run(t, b, "NAME pump", "users", "superusers")
	run(t, b, "", "users", "export", export)
	text, err := os.ReadFile(export)
	testkit.Must(t, err)
	if !strings.Contains(strings.ReplaceAll(string(text), " ", ""), fmt.Sprintf("%q:true", "is_superuser")) {
		t.Errorf("the export lacks the flag: %s", text)
	}
}
