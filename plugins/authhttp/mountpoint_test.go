package authhttp

import (
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/plugintest"
)

// The password of a client is the response that the service gives for it.
func TestMountpointOfALogin(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.WriteString(w, r.FormValue("password"))
	}))
	defer server.Close()
	for _, answer := range []string{"auto", "status", "json"} {
		b := plugintest.Start(t, Descriptor(), "auth.http.auth_req="+server.URL, "auth.http.auth_req.answer="+answer)
		login := func(name, mountpoint string) *plugintest.Client {
			c := b.Connect(plugintest.User(name, name, `{"result":"allow","mountpoint":`+mountpoint+`}`))
			c.Subscribe("#")
			return c
		}
		north, south, all := login("north", `"tenants/%u/"`), login("south", `"tenants/south/"`), login("all", "null")
		login("sender", `"tenants/north/"`).Publish("state", "on", false)
		north.Want("state", "on")
		all.Want("tenants/north/state", "on")
		south.WantNothing("it belongs to another tenant")
		for _, response := range []string{
			`{"result":"allow","mountpoint":"a/#"}`, `{"result":"allow","mountpoint":7}`, `{"result":"allow","mountpoint":"${attrs.tenant}/"}`,
			`{"result":"allow","mountpoint":"$SYS/"}`, `{"result":"allow","mountpoint":"a/","Mountpoint":""}`, `result=allow&mountpoint=a/`, `{"mountpoint":"a/"`,
		} {
			if _, code := b.Login(plugintest.User("c", "ann", response)); code != packet.ServerUnavailable {
				t.Errorf("answer = %s, %s: got %v, want %v", answer, response, code, packet.ServerUnavailable)
			}
		}
	}
}

func TestRestrictionsApplyWithEveryAnswer(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.WriteString(w, r.FormValue("password"))
	}))
	defer server.Close()
	b := plugintest.Start(t, Descriptor(), "auth.http.auth_req="+server.URL, "auth.http.auth_req.answer=status")
	testkit.Must(t, b.Engine.SetTenants([]engine.Tenant{{Name: "acme"}}))
	denied := b.Connect(plugintest.User("c", "ann", `{"result":"allow","is_superuser":true,"acl":[{"permission":"deny","action":"all","topic":"#"}]}`))
	if code := denied.Publish("t", "x", false); code != packet.NotAuthorized {
		t.Errorf("a denied topic: got %v, want %v", code, packet.NotAuthorized)
	}
	for response, want := range map[string]packet.ReasonCode{
		`{"expire_at":1000000000}`: packet.NotAuthorized, `{"expire_at":4000000000}`: packet.Success, `expire_at=1000000000`: packet.ServerUnavailable,
		`{"acl":"all"}`: packet.ServerUnavailable, `{"tenant":"acme"}`: packet.Success, `{"tenant":"corp"}`: packet.NotAuthorized,
		`{"tenant":7}`: packet.ServerUnavailable, `tenant=acme`: packet.ServerUnavailable, `{"client_attrs":{"site":"north"`: packet.ServerUnavailable,
	} {
		if _, code := b.Login(plugintest.User("d", "ann", response)); code != want {
			t.Errorf("%s: got %v, want %v", response, code, want)
		}
	}
	if info, _ := b.Engine.Client("acme:d"); info.Username != "acme:ann" {
		t.Errorf("got the client %+v, want acme:ann", info)
	}
}
