//go:build integration

package authredis

import (
	"fmt"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/servertest"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/authtest"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/backend"
)

func TestFailsClosed(t *testing.T) {
	s := start(t, dialer{}, testkit.Port(t))
	do := func(args ...any) func(*testing.T) {
		return func(t *testing.T) { s.do(t, args[0].(string), args[1:]...) }
	}
	tooMany := []any{"HSET", "mqtt_acl:ann", "#", 3}
	for i := range backend.MaxRules {
		tooMany = append(tooMany, fmt.Sprint("t/", i), 3)
	}
	authtest.Run(t, authtest.Plugin{
		Descriptor: Descriptor(),
		FailOpen:   "auth.redis.acl_fail_open=true",
		Setup: func(t *testing.T, users []authtest.User) authtest.Backend {
			do("FLUSHALL")(t)
			for _, u := range users {
				s.hash(t, "mqtt_user:"+u.Name, "password", u.Password, "is_superuser", u.Superuser)
				for _, filter := range u.Topics {
					s.hash(t, "mqtt_acl:"+u.Name, filter, 3)
				}
			}
			line := servertest.NewLine(t, s.address)
			return authtest.Backend{
				Settings: []string{"auth.redis.server=" + line.Addr, shippedLogin, "auth.redis.super_cmd=HGET mqtt_user:%u is_superuser", "auth.redis.acl_cmd=HGETALL mqtt_acl:%u"},
				Stop:     func() { line.Cut(true) },
			}
		},
		Faults: []authtest.Fault{
			{Case: authtest.LoginError, Name: "key of another type", Apply: do("SET", "mqtt_user:ann", "text")},
			{Case: authtest.LoginError, Name: "broker may not log in", Probe: plugins.Rejected, Settings: []string{"auth.redis.username=nobody", "auth.redis.password=hunter2"}},
			{Case: authtest.RulesError, Name: "key of another type", Apply: do("SET", "mqtt_acl:ann", "text")},
			{
				Case: authtest.RulesError, Name: "broker may not read the key", Probe: plugins.Failed, Apply: do("ACL", "SETUSER", "logins", "on", ">hunter2", "~mqtt_user:*", "+@read"),
				Settings: []string{"auth.redis.username=logins", "auth.redis.password=hunter2"},
			},
			{Case: authtest.SuperuserError, Name: "unknown command", Settings: []string{"auth.redis.super_cmd=NONSENSE %u"}},
			{Case: authtest.MalformedLogin, Name: "empty password", Apply: do("HSET", "mqtt_user:ann", "password", "")},
			{Case: authtest.MalformedLogin, Name: "not a hash value", Settings: []string{"auth.redis.password_hash=bcrypt"}},
			{Case: authtest.MalformedRule, Name: "empty filter", Apply: do("HSET", "mqtt_acl:ann", "", 3)},
			{Case: authtest.MalformedRule, Name: "invalid access", Apply: do("HSET", "mqtt_acl:ann", "own/#", "yes", "#", "13")},
			{Case: authtest.MalformedRule, Name: "reply without access", Settings: []string{"auth.redis.acl_cmd=HKEYS mqtt_acl:%u"}},
			{Case: authtest.MalformedSuperuser, Name: "word", Apply: do("HSET", "mqtt_user:ann", "is_superuser", "no")},
			{Case: authtest.MalformedSuperuser, Name: "list", Settings: []string{"auth.redis.super_cmd=HGETALL mqtt_user:%u"}},
			{Case: authtest.TooManyRules, Name: "fields", Apply: do(tooMany...)},
			{Case: authtest.UnknownPlaceholder, Name: "auth_cmd", Settings: []string{"auth.redis.auth_cmd=HMGET mqtt_user:${nonsense} password"}},
			{Case: authtest.UnknownPlaceholder, Name: "super_cmd", Settings: []string{"auth.redis.super_cmd=GET ${nonsense}"}},
			{Case: authtest.UnknownPlaceholder, Name: "acl_cmd", Settings: []string{"auth.redis.acl_cmd=HGETALL mqtt_acl:%x"}, Mention: "%x"},
		},
	})
}
