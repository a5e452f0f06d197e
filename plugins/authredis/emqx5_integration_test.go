//go:build integration

package authredis

import (
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/plugintest"
)

// The decisions follow emqx_authn_redis.erl and emqx_authz_redis.erl of EMQX 5.8.9.
func TestFormatOfEMQX5(t *testing.T) {
	s := start(t, dialer{}, 0)
	s.hash(t, "user:ann", "password_hash", "pws", "salt", "s")
	s.hash(t, "user:root", "password_hash", "pw", "is_superuser", "true")
	s.hash(t, "user:locked", "salt", "s")
	s.hash(t, "acl:ann", "p", "publish", "s", "subscribe", "dev/${clientid}", "all", "old", "3", "100%u", "all",
		"r", `{"action":"publish","retain":false,"qos":[1],"permission":"deny"}`)
	settings := []string{
		"auth.redis.server=" + s.address, "auth.redis.password_hash=plain,salt", "auth.redis.acl_cmd=HGETALL acl:${username}",
		"auth.redis.acl_nomatch=ignore", "mqtt.acl_nomatch=deny",
	}
	b := plugintest.Start(t, Descriptor(), append(settings, "auth.redis.format=emqx5", "auth.redis.auth_cmd=HMGET user:${username} is_superuser salt password_hash")...)
	for _, c := range []struct {
		name, password string
		want           engine.Verdict
		superuser      bool
	}{
		{"ann", "pw", engine.Allow, false},
		{"ann", "pws", engine.Deny, false},
		{"root", "pw", engine.Allow, true},
		{"locked", "pw", engine.Deny, false},
		{"eve", "", engine.Deny, false},
		{"eve", "pw", engine.Ignore, false},
		{"", "pw", engine.Ignore, false},
	} {
		_, steps := b.Engine.ExplainLogin(t.Context(), &engine.ConnectRequest{ClientID: "c", Username: c.name, HasUsername: c.name != "", Password: []byte(c.password)})
		if d := steps[0].Decision; d.Result != c.want || d.Superuser != c.superuser {
			t.Errorf("%q with %q: got %+v, want %v", c.name, c.password, d, c.want)
		}
	}
	ann := b.Connect(plugintest.User("c1", "ann", "pw"))
	for topic, want := range map[string]int{"p": 2, "s": 1, "dev/c1": 3, "dev/c2": 0, "old": 0, "100%u": 3, "100ann": 0, "r": 2} {
		if got := rights(ann, topic); got != want {
			t.Errorf("%s: got %d, want %d", topic, got, want)
		}
	}
	if !ann.Publish("r", "x", true).Failed() {
		t.Error("a rule for messages without the retain flag allowed one with it")
	}
	for _, check := range b.Probe(plugins.ProbeQueries) {
		if check.Outcome != plugins.Passed {
			t.Errorf("got %+v", check)
		}
	}

	s.do(t, "HDEL", "acl:ann", "old")
	b = plugintest.Start(t, Descriptor(), append(settings, "auth.redis.auth_cmd=HMGET user:%u password_hash salt is_superuser")...)
	for _, check := range b.Probe(plugins.ProbeQueries)[1:] {
		if check.Outcome != plugins.Failed || !strings.Contains(check.Why.Error(), "format = emqx5") {
			t.Errorf("without the format: got %+v, want a failure that names it", check)
		}
	}
}
