package authhttp

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/plugintest"
)

// TestGranted has a service that answers as one for EMQX does. The password of a client is the answer that it gets.
func TestGranted(t *testing.T) {
	for _, format := range []string{"auth_req.answer=json", "auth_req.answer=emqx5", "format=emqx5"} {
		t.Run(format, func(t *testing.T) { testGranted(t, format) })
	}
}

func testGranted(t *testing.T, format string) {
	var asked atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		text, _ := io.ReadAll(r.Body)
		q, _ := url.ParseQuery(string(text))
		asked.Add(1)
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprint(w, strings.TrimSpace(q.Get("password")))
	}))
	defer server.Close()
	settings := []string{"auth.http.auth_req=" + server.URL, "auth.http." + format, "mqtt.allow_anonymous=false", "mqtt.acl_nomatch=deny", "auth.http.cache.ttl=1h"}
	b := plugintest.Start(t, Descriptor(), settings...)
	invalidSuperuser := packet.ServerUnavailable
	if strings.HasSuffix(format, "emqx5") { // EMQX 5 admits the client as an ordinary user
		invalidSuperuser = packet.Success
	}
	looseRules := packet.Success
	if format == "format=emqx5" { // EMQX 5 requires a list, and an action in each rule
		looseRules = packet.ServerUnavailable
	}
	for _, tt := range []struct {
		answer string
		want   packet.ReasonCode
		may    string // of a/c, b/c and dev/ann/x
	}{
		{plugintest.ManualPage(t, "auth-http.md", "Access rules in the login response").Typed[0], looseRules, "dev/ann/x"},
		{`{"result":"allow"}`, packet.Success, ""},
		{`{"result":"allow","is_superuser":true}`, packet.Success, "a/c b/c dev/ann/x"},
		{`{"result":"allow","acl":[{"permission":"allow","action":"publish","topic":"a/${clientid}"}]}`, packet.Success, "a/c"},
		{`{"result":"allow","acl":{"all":["b/#"]},"expire_at":4000000000,"client_attrs":{"site":"north"}}`, looseRules, "b/c"},
		{`{"result":"allow","acl":[],"pad":"` + strings.Repeat("x", maxCachedBody) + `"}`, packet.Success, ""},
		{`{"result":"allow","expire_at":1000000000}`, packet.NotAuthorized, ""},
		{`{"result":"deny","is_superuser":true}`, packet.NotAuthorized, ""},
		{`{"result":"ignore"}`, packet.NotAuthorized, ""}, // there is nobody else
		{`ignore`, packet.NotAuthorized, ""},
		{` `, packet.ServerUnavailable, ""},
		{`{}`, packet.ServerUnavailable, ""},
		{`<html>Log in</html>`, packet.ServerUnavailable, ""},
		{`{"result":"allow","is_superuser":"false"}`, invalidSuperuser, ""},
		{`{"result":"allow","acl":[{"permission":"deny","topic":"a/#","qos":[1]}]}`, packet.ServerUnavailable, ""},
		{`{"result":"allow","acl":"all"}`, packet.ServerUnavailable, ""},
		{`{"result":"allow","acl":[{"permission":"deny","topic":"${nonsense}/#"},{"permission":"allow","topic":"#"}]}`, packet.ServerUnavailable, ""},
		{
			`{"result":"allow","client_attrs":{"site":"b"},"acl":[{"permission":"deny","topic":"${client_attrs.site}/#"},` +
				`{"permission":"deny","topic":"dev/${username}/#"},{"permission":"allow","topic":"#"}]}`,
			looseRules, "a/c",
		},
	} {
		asked.Store(0)
		for range 2 { // the second time from the cache
			c, code := b.Login(plugintest.User("c", "ann", tt.answer))
			if code != tt.want {
				t.Errorf("%.80s: got %v, want %v", tt.answer, code, tt.want)
			}
			if c == nil {
				continue
			}
			var may []string
			for _, topic := range []string{"a/c", "b/c", "dev/ann/x"} {
				if c.Publish(topic, "x", false) != packet.NotAuthorized {
					may = append(may, topic)
				}
			}
			if got := strings.Join(may, " "); got != tt.may {
				t.Errorf("%.80s: may publish to %q, want %q", tt.answer, got, tt.may)
			}
		}
		if cached, want := asked.Load() == 1, tt.want != packet.ServerUnavailable && len(tt.answer) <= maxCachedBody; cached != want {
			t.Errorf("%.80s: cached is %t, want %t", tt.answer, cached, want)
		}
	}
	d, err := new(request).readGrants(`{"result":"allow","expire_at":4000000000,"client_attrs":{"site":"north"}}`)
	if site, _ := d.Attributes.Get("site"); err != nil || !d.Until.Equal(time.Unix(4e9, 0)) || site != "north" {
		t.Errorf("got %+v, %v", d, err)
	}
}

// A deny rule can depend on an attribute, so every kind of answer passes the attributes on.
func TestAttributesApplyWithEveryAnswer(t *testing.T) {
	for name, r := range map[string]*request{"auto": {needsYes: true}, "status": {}, "json": {jsonAnswer: true}} {
		r.kind = loginRequest
		d, err := r.interpret(response{status: http.StatusOK, body: []byte(`{"result":"allow","client_attrs":{"role":"guest"}}`)})
		if role, _ := d.Attributes.Get("role"); err != nil || role != "guest" {
			t.Errorf("%s: got %+v and %v", name, d, err)
		}
	}
}
