package authhttp

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strconv"
	"sync/atomic"
	"testing"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/plugintest"
)

// The password of a client is the response that the service gives for it, or "204".
func TestResponsesForEMQX5(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.FormValue("password") == "204" || r.URL.Path == "/super" {
			w.WriteHeader(http.StatusNoContent)
			return
		}
		_, _ = io.WriteString(w, r.FormValue("password"))
	}))
	defer server.Close()
	const rule = `{"result":"allow","acl":[{"permission":"allow","action":"all","topic":"a",`
	for i, setting := range []string{"auth.http.auth_req.answer=json", "compat.release=5.8"} {
		b := plugintest.Start(t, Descriptor(), "auth.http.auth_req="+server.URL, "auth.http.super_req="+server.URL+"/super", setting)
		for response, want := range map[string][2]string{
			`204`:                                    {"refused", "user"},
			`{"result":"allow","is_superuser":true}`: {"superuser", "superuser"},
			`{"result":"allow","is_superuser":"true"}`: {"refused", "superuser"},
			`{"result":"allow","is_superuser":2}`:      {"refused", "superuser"},
			`{"result":"allow","is_superuser":"yes"}`:  {"refused", "user"},
			`{"result":"allow","is_superuser":0}`:      {"refused", "user"},
			`result=allow&is_superuser=1`:              {"refused", "superuser"},
			`result=allow&result=deny`:                 {"refused", "refused"},
			`result=deny`:                              {"refused", "refused"},
			`allow`:                                    {"refused", "refused"},
			rule + `"qos":[0,1,2],"retain":"all"}]}`:   {"refused", "user"},
			rule + `"qos":[0,1]}]}`:                    {"refused", "refused"},
			rule + `"retain":false}]}`:                 {"refused", "refused"},
		} {
			d, _ := b.Engine.ExplainLogin(t.Context(), &engine.ConnectRequest{ClientID: "c", Username: "ann", HasUsername: true, Password: []byte(response)})
			got := "refused"
			if d.Result == engine.Allow {
				got = map[bool]string{false: "user", true: "superuser"}[d.Superuser]
			}
			if got != want[i] {
				t.Errorf("%s, %s: got %s, want %s", setting, response, got, want[i])
			}
		}
	}
}

func TestDecisionsDependOnQoSAndRetain(t *testing.T) {
	var requests atomic.Int64
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		requests.Add(1)
		if r.FormValue("options") == "1/true" {
			w.WriteHeader(http.StatusForbidden)
		}
	}))
	defer server.Close()
	for params, want := range map[string]struct {
		retained packet.ReasonCode
		requests int64
	}{"options=${qos}/${retain}": {packet.NotAuthorized, 2}, "topic=%t": {packet.Success, 1}} {
		requests.Store(0)
		c := plugintest.Start(t, Descriptor(), "auth.http.acl_req="+server.URL, "auth.http.acl_req.params="+params).Connect(plugintest.Anonymous("c"))
		for range 2 {
			if plain, retained := c.Publish("t", "x", false), c.Publish("t", "x", true); plain.Failed() || retained.Failed() != want.retained.Failed() {
				t.Errorf("%s: got %v, and %v with the retain flag", params, plain, retained)
			}
		}
		if got := requests.Load(); got != want.requests {
			t.Errorf("%s: got %d requests, want %d", params, got, want.requests)
		}
	}
}

type allowAll struct{}

func (allowAll) Authenticate(context.Context, *engine.ConnectRequest) engine.Decision {
	return engine.Decision{Result: engine.Allow}
}

func TestIgnoreOfTheLastAuthenticatorRejectsAsInEMQX5(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, `{"result":"ignore"}`)
	}))
	defer server.Close()
	login := &engine.ConnectRequest{ClientID: "c", Username: "ann", HasUsername: true, Password: []byte("x")}
	for answer, want := range map[string]engine.Verdict{"json": engine.Allow, "emqx5": engine.Deny} {
		b := plugintest.Start(t, Descriptor(), "auth.http.auth_req="+server.URL, "auth.http.auth_req.answer="+answer, "mqtt.allow_anonymous=true")
		if d, _ := b.Engine.ExplainLogin(t.Context(), login); d.Result != want {
			t.Errorf("%s: got %v, want %v", answer, d.Result, want)
		}
		b.Engine.AddAuthenticator("next", 0, allowAll{})
		b.Engine.SetAuthOrder(name, "next")
		if d, steps := b.Engine.ExplainLogin(t.Context(), login); d.Result != engine.Allow || len(steps) != 2 {
			t.Errorf("%s: got %+v, want the next authenticator to allow the login", answer, steps)
		}
	}
}

func TestDefaultRequestsOfEMQX(t *testing.T) {
	table, err := config.NewTable(config.Core(), keys())
	testkit.Must(t, err)
	for _, c := range []struct{ release, key, want string }{
		{"3.0", "super_req", "http://127.0.0.1:8991/mqtt/superuser"},
		{"4.4", "super_req", ""},
		{"5.8", "super_req", ""},
		{"3.0", "acl_req.method", "get"},
		{"4.4", "acl_req.method", "post"},
		{"4.4", "acl_req.params", "access=%A,username=%u,clientid=%c,ipaddr=%a,topic=%t,mountpoint=%m"},
	} {
		cfg, err := config.Load(table, config.LoadOptions{
			Set: []string{"compat.release=" + c.release}, Environ: []string{"EMQX_AUTH__HTTP__AUTH_REQ__URL=http://auth.example/login"},
		})
		testkit.Must(t, err)
		if got := cfg.String("auth.http." + c.key); got != c.want {
			t.Errorf("%s with %s: got %q, want %q", c.key, c.release, got, c.want)
		}
	}
}

// The decisions follow emqx_authn_http.erl of EMQX 5.8.9, except that a failure is not passed on.
func TestFormatOfEMQX5(t *testing.T) {
	var request atomic.Pointer[string]
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		request.Store(new(fmt.Sprint(r.RequestURI, " ", r.Header["X-Key"], " ", string(body))))
		status, _ := strconv.Atoi(r.URL.Query().Get("id"))
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(cmp.Or(status, http.StatusOK))
		_, _ = io.WriteString(w, r.Header.Get("X-Answer"))
	}))
	defer server.Close()
	const key = "auth.http.auth_req"
	b := plugintest.Start(t, Descriptor(), "auth.http.format=emqx5", key+"="+server.URL+"/a%20b/${clientid}?id=${clientid}&site=${client_attrs.site}",
		key+".content_type=json", key+".params=user=${username},scope=a${,}b", key+".header.x-answer=${password}", key+".header.x-key=login",
		"auth.http.header.x-key=shared", "auth.http.acl_req.header.x-key=topics")
	b.Engine.AddAuthenticator("next", 0, allowAll{})
	b.Engine.SetAuthOrder(name, "next")
	ask := func(r *engine.ConnectRequest) engine.Decision {
		_, steps := b.Engine.ExplainLogin(t.Context(), r)
		return steps[0].Decision
	}
	for _, c := range []struct {
		id, answer string
		want       engine.Verdict
	}{
		{"204", "", engine.Allow}, // without a username or password
		{"200", `{"result":"allow","tenant":7,"mountpoint":"x/"}`, engine.Allow},
		{"200", `{"result":"allow","acl":[{"permission":"allow","action":"sub","topics":["a"],"qos":"0,1"}]}`, engine.Allow},
		{"200", `{"result":"allow","acl":[{"permission":"allow","action":"sub","topic":"a","qos":3}]}`, engine.Deny},
		{"200", `{"result":"deny"}`, engine.Deny},
		{"200", `{"result":"ignore"}`, engine.Ignore},
		{"401", `{"result":"allow"}`, engine.Ignore},
		{"404", "", engine.Ignore},
		{"500", "", engine.Deny},
		{"200", "ok", engine.Deny},
		{"..", `{"result":"allow"}`, engine.Deny},
		{"../x", `{"result":"allow"}`, engine.Deny},
	} {
		if d := ask(&engine.ConnectRequest{ClientID: c.id, Password: []byte(c.answer)}); d.Result != c.want || d.Mountpoint != "" {
			t.Errorf("%+v: got %+v", c, d)
		}
	}
	ask(&engine.ConnectRequest{ClientID: "a ?#&%", Attributes: engine.NewAttributes(map[string]string{"site": "x&id=204"})})
	const want = `/a%20b/a%20%3F%23%26%25?id=a+%3F%23%26%25&site=x%26id%3D204 [login] {"user":"","scope":"a,b"}`
	if got := *request.Load(); got != want {
		t.Errorf("got the request %s, want %s", got, want)
	}
}

func TestFormatOfEMQX5AllowsOnlyWhatEMQXAccepts(t *testing.T) {
	const asJSON, asForm, allow = "application/json", "application/x-www-form-urlencoded", `{"result":"allow"`
	for _, c := range []struct {
		contentType, body       string
		redirected              bool
		login, topic, superuser bool
	}{
		{contentType: asJSON + "; charset=utf-8", body: allow + `,"is_superuser":true}`, login: true, topic: true, superuser: true},
		{contentType: asForm, body: "result=allow&is_superuser=1", login: true, topic: true, superuser: true},
		{contentType: asJSON, body: allow + `,"Is_Superuser":true}`, login: true, topic: true},
		{contentType: asJSON, body: allow + `,"expire_at":9999999999}`, login: true, topic: true},
		{body: allow + "}", topic: true},
		{contentType: "text/plain", body: allow + "}"},
		{contentType: asForm, body: allow + "}"},
		{contentType: asJSON, body: "result=allow"},
		{contentType: asJSON, body: `{"result":"ALLOW"}`},
		{contentType: asJSON, body: `{"Result":"allow"}`},
		{contentType: asJSON, body: `{"result":" allow"}`},
		{contentType: asJSON, body: "\ufeff" + allow + "}"},
		{contentType: asJSON, body: allow + "}", redirected: true},
		{contentType: asJSON, body: allow + `,"expire_at":9999999999000}`, topic: true},
		{contentType: asJSON, body: allow + `,"expire_at":9999999999.5}`, topic: true},
		{contentType: asJSON, body: allow + `,"expire_at":null}`, topic: true},
		{contentType: asJSON, body: allow + `,"acl":null}`, topic: true},
		{contentType: asJSON, body: allow + `,"acl":{"all":["#"]}}`, topic: true},
		{contentType: asJSON, body: allow + `,"acl":[{"permission":"allow","action":"all","topic":"a","listener":"tcp:b"}]}`, topic: true},
	} {
		a := response{status: http.StatusOK, contentType: c.contentType, body: []byte(c.body), redirected: c.redirected}
		login, _ := (&request{kind: loginRequest, jsonAnswer: true, emqx5: true, format5: true}).interpret(a)
		topic, _ := (&request{kind: topicRequest, jsonAnswer: true, emqx5: true, format5: true}).interpret(a)
		if (login.Result == engine.Allow) != c.login || (topic.Result == engine.Allow) != c.topic || login.Superuser != c.superuser {
			t.Errorf("%+v: got %+v for the login, and %v for a topic", c, login, topic.Result)
		}
	}
}
