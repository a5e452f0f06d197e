package authredis

import (
	"fmt"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/plugins/internal/placeholder"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/plugintest"
)

func TestIdle(t *testing.T) {
	plugintest.Idle(t, Descriptor(), "auth.redis.server", "auth.redis.auth_cmd")
}

func TestLoginCommandIsSplitBeforeItIsFilled(t *testing.T) {
	for text, want := range map[string]string{
		"HMGET  mqtt_user:%u\tpassword":        `["HMGET" "mqtt_user:a b" "password"]`,
		`hget "users ${username}" 'password'`:  `["hget" "users a b" "password"]`,
		"GET 100${%}u:%c":                      `["GET" "100%u:a b"]`,
		"EVAL return(redis.call('GET','k')) 0": `["EVAL" "return(redis.call('GET','k'))" "0"]`,
	} {
		c, err := parseLoginCommand(text)
		if err != nil {
			t.Errorf("%s: %v", text, err)
			continue
		}
		r, _ := c.fill(func(string) (string, bool) { return "a b", true })
		if got := fmt.Sprintf("%q", r.args); got != want {
			t.Errorf("%s: got %s, want %s", text, got, want)
		}
	}
}

func TestUnsafeLoginCommandIsRejected(t *testing.T) {
	for text, want := range map[string]string{
		"HMGET mqtt_user:'%u' password":    "remove the quotes",
		`HMGET "mqtt_user:%u password`:     "must also end",
		`HMGET "mqtt_user":%u password`:    "must also end",
		"HMGET mqtt_user:%username x":      "%u",
		"GET user:%u:%P":                   "%P",
		"GET user:${client_attrs.site}":    "client_attrs",
		"%u key":                           "choose the command",
		`EVAL "return ${username}" 0`:      "change it",
		"hgetall mqtt_user:%u":             "use HMGET",
		"HMGET mqtt_user:%u salt password": "first field",
	} {
		if _, err := parseLoginCommand(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want an error with %q", text, err, want)
		}
	}
}

func FuzzCommand(f *testing.F) {
	f.Add("HMGET mqtt_user:%u password", "a b")
	f.Add(`EVAL "return 'x'" 1 '${clientid}'`, `" "`)
	f.Fuzz(func(t *testing.T, text, value string) {
		c, _ := parseCommand(text, placeholder.Access)
		if c == nil {
			return
		}
		plain, _ := c.fill(func(string) (string, bool) { return "x", true })
		filled, ok := c.fill(func(string) (string, bool) { return value, true })
		if !ok || len(filled.args) != len(plain.args) || filled.args[0] != plain.args[0] {
			t.Errorf("the value changes the command: got %q, want the shape of %q", filled.args, plain.args)
		}
	})
}
