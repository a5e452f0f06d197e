//go:build integration

package main

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/node/nodetest"
)

// startSecuredServer starts a node that requires a login. The user contract may use all topics, and the user device none.
func startSecuredServer(t *testing.T) *server {
	s := startServer(t)
	s.call("PUT", "v3/nodes/broker@127.0.0.1/plugins/emqx_auth_username/load", nil)
	for _, name := range []string{"contract", "device"} {
		s.call("POST", "lacewing/v1/device_users", map[string]string{"name": name, "password": "secret"})
	}
	s.call("PUT", "lacewing/v1/acl", map[string]string{"text": `{allow, {user, "contract"}, pubsub, ["#"]}. {deny, all}.`})
	return s
}

func TestSecuredServerStaysClosed(t *testing.T) {
	s := startSecuredServer(t)
	s.call("PUT", "lacewing/v1/streams/fleet", map[string]any{"filters": []string{"fleet/#"}})
	for i := range 20 { // these offline sessions fill the first page of v2
		nodetest.Dial(t, s.node.Addr("mqtt:tcp external"), packet.Connect{
			Version: packet.V311, ClientID: fmt.Sprint("A", i), HasUsername: true, Username: "device", HasPassword: true, Password: []byte("secret"),
		}).Leave()
	}
	before := s.state()
	s.intercept(func(r *http.Request) bool {
		path := r.URL.Path
		isSetting := strings.Contains(path, "configs") || strings.Contains(path, "overrides")
		if r.Method != http.MethodGet && (isSetting || strings.Contains(path, "_auth_")) {
			body, _ := io.ReadAll(r.Body) // the request fails if this does
			r.Body = io.NopCloser(bytes.NewReader(body))
			if text := path + string(body); strings.Contains(text, "allow_anonymous") || strings.Contains(text, "auth") {
				t.Errorf("%s %s %s changes which clients are admitted", r.Method, path, body)
			}
		}
		return true
	})
	var out bytes.Buffer
	for _, version := range []string{"v2", "v3", "v4", "v5"} {
		if code, err := s.run(&out, "--version", version, "--mqtt-user", "contract", "--mqtt-password", "secret"); code != exitGood || err != nil {
			t.Errorf("%s: exit %d, %v\n%s", version, code, err, &out)
		}
	}
	for _, want := range []string{"it would change the configuration of mqtt.allow_anonymous", "pass --change-access", "v2.node_sessions: the server has more rows"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("the report has no %q:\n%s", want, &out)
		}
	}
	if after := s.state(); after != before {
		t.Errorf("got\n%swant\n%s", after, before)
	}
}

func TestLoginThatDoesNotWork(t *testing.T) {
	s := startSecuredServer(t)
	before := s.state()
	for _, login := range []string{"", "--mqtt-user contract --mqtt-password wrong", "--mqtt-user device --mqtt-password secret"} {
		var out bytes.Buffer
		code, err := s.run(&out, append(strings.Fields(login), "--version", "v3")...)
		if code != exitTrouble || err == nil || !strings.Contains(err.Error(), "need an MQTT login") || strings.Contains(err.Error(), "\n") || out.Len() > 0 {
			t.Errorf("%q: exit %d, %v\n%s", login, code, err, &out)
		}
	}
	if after := s.state(); after != before {
		t.Errorf("got\n%swant\n%s", after, before)
	}
}
