//go:build integration

package sqlauth_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/servertest"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/authmysql"
	"github.com/lacewing-mqtt/lacewing/plugins/authpgsql"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/authtest"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/backend"
)

var kinds = []kind{
	{"mysql", servertest.MariaDB, authmysql.Descriptor(), "MySQL"},
	{"pgsql", servertest.PostgreSQL, authpgsql.Descriptor(), "PostgreSQL"},
}

// suite runs the tests that every authentication plugin must pass.
func (k kind) suite(t *testing.T, s *servertest.Server) {
	key := func(setting string) []string { return []string{"auth." + k.name + "." + setting} }
	exec := func(statements ...string) func(*testing.T) { return func(*testing.T) { s.Exec(statements...) } }
	// This subquery is valid, so the health check passes, but fails when it runs.
	const failing = "(select id from mqtt_acl)"
	authtest.Run(t, authtest.Plugin{
		Descriptor: k.descriptor,
		FailOpen:   key("acl_fail_open=true")[0],
		Setup: func(t *testing.T, users []authtest.User) authtest.Backend {
			s.Exec("delete from mqtt_user", "delete from mqtt_acl", "insert into mqtt_acl (id, allow, username, access, topic) values (1, 0, '$all', 3, '#')")
			id := 1
			for _, u := range users {
				s.Exec(fmt.Sprintf("insert into mqtt_user (username, password, is_superuser) values (%s, '%s', %t)", k.quote(u.Name), hashed(u.Password), u.Superuser))
				for _, topic := range u.Topics {
					id++
					s.Exec(fmt.Sprintf("insert into mqtt_acl (id, allow, username, access, topic) values (%d, 1, %s, 3, %s)", id, k.quote(u.Name), k.quote(topic)))
				}
			}
			line := servertest.NewLine(t, s.Addr)
			// The query of EMQ's files does not return the username, so other spellings depend on folding.
			settings := k.settings(t, line.Addr, "auth_query=select password from mqtt_user where username = '%u' limit 1")
			return authtest.Backend{Settings: settings, Stop: func() { line.Cut(true) }}
		},
		Faults: []authtest.Fault{
			{Case: authtest.LoginError, Name: "no table", Probe: plugins.Failed, Settings: key("auth_query=select password from nowhere where username = '%u'")},
			{Case: authtest.LoginError, Name: "at run time", Settings: key("auth_query=select " + failing + " from mqtt_user where username = '%u'")},
			{Case: authtest.LoginError, Name: "broker may not log in", Probe: plugins.Rejected, Settings: key("username=nobody")},
			{Case: authtest.LoginError, Name: "no database", Probe: plugins.Rejected, Settings: key("database=nowhere")},
			{Case: authtest.RulesError, Name: "at run time", Probe: plugins.Failed, Settings: key("acl_query=select 1, null, '%u', null, " + failing + ", '#'")},
			{Case: authtest.SuperuserError, Name: "at run time", Settings: key("super_query=select " + failing + " > 0")},
			{Case: authtest.MalformedLogin, Name: "NULL", Apply: exec("update mqtt_user set password = null")},
			{Case: authtest.MalformedLogin, Name: "empty", Apply: exec("update mqtt_user set password = ''")},
			{Case: authtest.MalformedLogin, Name: "clear text", Apply: exec("update mqtt_user set password = 'wrong'")},
			{Case: authtest.MalformedRule, Name: "filter", Apply: exec("update mqtt_acl set topic = '#/x' where allow = 0")},
			{Case: authtest.MalformedRule, Name: "access", Apply: exec("update mqtt_acl set access = 4 where allow = 0")},
			{Case: authtest.MalformedSuperuser, Name: "text", Settings: key("super_query=select 'yes'")},
			{Case: authtest.TooManyRules, Name: "rows", Apply: func(*testing.T) {
				rows := make([]string, backend.MaxRules)
				for i := range rows {
					rows[i] = fmt.Sprintf("(%d, 1, 'ann', 3, 'own/x')", 1+i)
				}
				s.Exec("update mqtt_acl set id = id + 20000") // the deny row comes after the limit
				s.Exec("insert into mqtt_acl (id, allow, username, access, topic) values " + strings.Join(rows, ","))
			}},
			{Case: authtest.UnknownPlaceholder, Name: "auth_query", Settings: key("auth_query=select password from mqtt_user where username = '${nonsense}'")},
			{Case: authtest.UnknownPlaceholder, Name: "acl_query", Settings: key("acl_query=select * from mqtt_acl where username = ${nonsense}")},
		},
	})
}
