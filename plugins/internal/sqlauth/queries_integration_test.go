//go:build integration

package sqlauth_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/servertest"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/plugintest"
)

func (k kind) placeholderForms(t *testing.T, s *servertest.Server) {
	s.Exec("update mqtt_user set salt = 'ann@example.com' where username = 'ann'")
	conditions := []string{
		"username = '${username}'", "username = ${username}", "username = %u",
		"salt = '%u@example.com'",
		"salt = concat('%u', '@example.com')",
		"username = '%u' and 'sysadmins' like '%admin%'",
		"username = '%u' and '%C' <> 'lost-device' and '%d' <> 'CN=lost'",
		"username = '%u' and '%r' = 'mqtt' /* it's not '%x' */",
		map[string]string{"mysql": `username = "%u"`, "pgsql": "username = $q$%u$q$"}[k.name],
		"username = '%u' and password = " + map[string]string{"mysql": "sha2('%P', 256)", "pgsql": "encode(sha256('%P'), 'hex')"}[k.name],
	}
	b := k.open(t, s)
	for _, condition := range conditions {
		t.Log(condition)
		k.reconfigure(t, b, s.Addr, "auth_query=select password from mqtt_user where "+condition)
		wantLogin(t, b, "ann", "secret", packet.Success)
		wantLogin(t, b, "ann", "wrong", packet.BadUserNameOrPassword)
	}
}

func (k kind) probeFindsWrongLogins(t *testing.T, s *servertest.Server) {
	b := k.open(t, s)
	for query, cause := range map[string]string{
		"select password from mqtt_user -- where username = '%u'":        "made-up client",
		"select username, password from mqtt_user where username = '%u'": "first column",
	} {
		k.reconfigure(t, b, s.Addr, "auth_query="+query)
		if c := b.Probe(plugins.ProbeQueries)[1]; c.Outcome != plugins.Failed || !strings.Contains(c.Why.Error(), cause) {
			t.Errorf("%s: got %v, want a failure that names the %s", query, c, cause)
		}
	}
}

func (k kind) valueIsNoWildcard(t *testing.T, s *servertest.Server) {
	k.addUser(s, `a_%\!`, "other")
	b := plugintest.Start(t, k.descriptor, k.settings(t, s.Addr)...)
	for _, pattern := range []string{"'%u'", "'${username}%'", "concat('%u', '%') escape '!'"} {
		k.reconfigure(t, b, s.Addr, "auth_query=select password from mqtt_user where username like "+pattern+" limit 1")
		wantLogin(t, b, "ann", "secret", packet.Success)
		wantLogin(t, b, `a_%\!`, "other", packet.Success)
		for _, name := range []string{"%", "an_", "r%t", `an\n`, "an!n"} {
			wantLogin(t, b, name, "secret", packet.NotAuthorized)
		}
	}
}

func (k kind) topicBuiltByQuery(t *testing.T, s *servertest.Server) {
	b := k.open(t, s)
	for _, topic := range []string{"'dev/%u/#'", "concat('dev/', '%u', '/#')"} {
		k.reconfigure(t, b, s.Addr, "acl_query=select 1, null, '$all', null, 3, "+topic, "acl_nomatch=deny")
		wantAccess(t, b, "c", "ann", map[string]bool{"dev/ann/x": true, "dev/bob/x": false})
		for _, name := range []string{"+", "%c", "${clientid}", "ann/x", ""} {
			wantAccess(t, b, "ann", name, map[string]bool{"dev/ann/x": false, "dev/undefined/x": false})
		}
	}
}

func (k kind) columnTypes(t *testing.T, s *servertest.Server) {
	s.Exec("drop table mqtt_acl",
		"create table mqtt_acl (id integer, allow bit(1), ipaddr char(20), username char(20), clientid char(20), access char(2), topic char(40))",
		"insert into mqtt_acl values (1, b'0', null, '$all', null, '3', 'all/#'), (2, b'0', '192.0.2.7', 'ann', 'c', '3', 'own/#'), (3, b'1', null, 'ann', null, '3', 'all/ann')")
	wantAccess(t, k.open(t, s), "c", "ann", map[string]bool{"all/x": false, "own/x": false, "all/ann": true})

	k.manual(t, s)
	s.Exec("delete from mqtt_acl", "insert into mqtt_acl (allow, username, access, topic) values (0, 'ann', 3, 'a/# '), (0, 'ann', 3, 'b '), (0, 'ann', 3, 's-%u/#')")
	wantAccess(t, k.open(t, s), "c", "ann", map[string]bool{"a/x": false, "b": false, "b ": false, "s-ann/x": false, "other": true})
}

func (k kind) unreadableDeny(t *testing.T, s *servertest.Server) {
	b := k.open(t, s)
	for row, cause := range map[string]string{
		"7, 0, null, 'ann', null, 3, 'x'":        "7 columns",
		"0, '*', 'ann', null, 3, 'x'":            "ipaddr",
		"2, null, 'ann', null, 3, 'x'":           "allow is",
		"null, null, 'ann', null, 3, 'x'":        "allow is",
		"0, null, null, null, 3, 'x'":            "applies to no client",
		"0, null, 'ann', null, 3, null":          "no topic",
		"0, null, 'ann', null, 3, '${$}{other}'": "unknown placeholder",
	} {
		k.reconfigure(t, b, s.Addr, "acl_query=select "+row, "acl_fail_open=true")
		if allowed, err := mayPublish(t, b, "c", "ann", "x"); allowed || err == nil || !strings.Contains(err.Error(), cause) {
			t.Fatalf("%s: got %t, %v, want an error with %q", row, allowed, err, cause)
		}
		k.wantAlert(t, b, cause)
	}
}

func (k kind) passwordRows(t *testing.T, s *servertest.Server) {
	const bcrypt = "$2b$04$7RYHFLF17W/g54.NAAP3.O2Vmu6G8skVeCDx2Uoy8tsXEmiiY82zm"
	s.Exec("drop table mqtt_user", "create table mqtt_user (username char(20), password char(100), salt char(20))",
		fmt.Sprintf(`insert into mqtt_user values ('null', '%[1]s', null), ('empty', '%[1]s', ''), ('old', '%[1]s', 'old'),
			('salted', '%[2]s', 'NaCl'), ('unsalted', '%[3]s', null), ('cut', '%.50[3]s', 'NaCl')`, bcrypt, hashed("NaClsecret"), hashed("secret")))
	const query = "auth_query=select password, salt, username from mqtt_user where username = '%u'"
	b := k.open(t, s, query, "super_query=", "password_hash=salt,sha256")
	for _, name := range []string{"null", "empty", "old", "salted"} {
		wantLogin(t, b, name, "secret", packet.Success)
		wantLogin(t, b, name, "wrong", packet.BadUserNameOrPassword)
	}
	for name, cause := range map[string]string{"unsalted": "needs a salt", "cut": "(50 characters)"} {
		wantLogin(t, b, name, "secret", packet.ServerUnavailable)
		k.wantAlert(t, b, cause)
	}
	wantLogin(t, k.open(t, s, query, "super_query="), "unsalted", "secret", packet.Success)
}

func (k kind) spelling(t *testing.T, s *servertest.Server) {
	s.Exec("delete from mqtt_acl", "insert into mqtt_acl (allow, username, access, topic) values (0, 'ann', 3, 'denied'), (0, '$all', 3, 'dev/#'), (1, '$all', 3, 'dev/%u')")
	const rules = "acl_query=select allow, ipaddr, username, clientid, access, topic from mqtt_acl where username in (lower('%u'), '$all') order by id"
	other := map[string]string{"mysql": "ÁNN ", "pgsql": "ANN"}[k.name]
	b := k.open(t, s)
	for columns, own := range map[string]string{"password, username": "dev/ann", "password": "dev/" + other} {
		k.reconfigure(t, b, s.Addr, rules, "auth_query=select "+columns+" from mqtt_user where username = lower('%u')")
		wantLogin(t, b, other, "wrong", packet.BadUserNameOrPassword)
		c := b.Connect(plugintest.User("c", other, "secret"))
		if denied, own := c.Publish("denied", "x", false), c.Publish(own, "x", false); denied != packet.NotAuthorized || own.Failed() {
			t.Errorf("select %s: got %v for the denied topic and %v for its own", columns, denied, own)
		}
	}
}

// clientProvokesRuleError sends a client ID and a username that their columns cannot hold. Neither raises an alert.
func (k kind) clientProvokesRuleError(t *testing.T, s *servertest.Server) {
	s.Exec(map[string]string{
		"mysql": "alter table mqtt_acl convert to character set utf8mb3",
		"pgsql": "alter table mqtt_acl alter clientid type uuid using null",
	}[k.name], "insert into mqtt_acl (id, allow, username, access, topic) values (8, 0, '$all', 3, 'denied')")
	if k.name == "mysql" {
		s.Exec("alter table mqtt_user convert to character set utf8mb3")
	}
	b := k.open(t, s, "acl_fail_open=true")
	wantAccess(t, b, "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11", "ann", map[string]bool{"denied": false, "other": true})
	if allowed, err := mayPublish(t, b, "pump\U0001F600", "ann", "denied"); allowed || err == nil {
		t.Fatalf("got %t, %v, want an error", allowed, err)
	}
	_, unknown := b.Login(plugintest.User("c", "nobody", "secret"))
	wantLogin(t, b, "ann\U0001F600", "secret", unknown)
	wantLogin(t, b, "ann", "secret", packet.Success)
	if p, _ := b.Plugins.Running(k.descriptor.Name); len(p.(plugins.Health).Health()) > 0 {
		t.Errorf("got the alerts %v", p.(plugins.Health).Health())
	}
}

// TestCharacterSetsOfMySQL uses Oracle's server, whose errors differ from those of MariaDB.
func TestCharacterSetsOfMySQL(t *testing.T) {
	t.Parallel()
	k, s := kinds[0], servertest.MySQL(t)
	k.manual(t, s)
	k.clientProvokesRuleError(t, s)
}
