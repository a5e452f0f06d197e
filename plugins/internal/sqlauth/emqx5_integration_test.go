//go:build integration

package sqlauth_test

import (
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/servertest"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/plugintest"
)

// The decisions follow check_password_from_selected_map and do_authorize of EMQX 5.8.9, unless a row says otherwise.
func (k kind) emqx5(t *testing.T, s *servertest.Server) {
	s.Exec("drop table mqtt_user, mqtt_acl")
	s.Exec("create table mqtt_user (id int, is_superuser boolean, salt varchar(9), username varchar(9), password_hash varchar(99))")
	s.Exec(`insert into mqtt_user values (1, false, 's', 'ann', '` + strings.ToUpper(hashed("spw")) + `'), (2, true, 's', 'ann', '` + hashed("sother") + `'),
		(3, true, '', 'root', '` + hashed("pw") + `'), (4, null, 's', 'bob', '` + hashed("spw") + `'), (5, true, 's', 'locked', null)`)
	s.Exec("create table mqtt_acl (id int, username varchar(9), topic varchar(99), action varchar(9), permission varchar(9), qos smallint, retain smallint)")
	s.Exec(`insert into mqtt_acl values (1, 'ann', 'site/a/secret', 'all', 'deny', null, null), (2, 'ann', 'site/a/#', 'pub', 'allow', null, null),
		(3, 'ann', 'dev/${clientid}/%u', 'publish', 'allow', null, null), (4, 'ann', 'eq lit/#', 'subscribe', 'allow', null, 1),
		(5, 'ann', 'q', 'all', 'allow', 1, null), (6, 'ann', 'r', 'publish', 'deny', null, 1), (7, 'ann', 'r', 'publish', 'allow', null, null),
		(8, 'ann', 'bad', 'write', 'allow', null, null), (11, 'ann', '+/wide', 'all', 'allow', null, null),
		 (9, 'bob', 'a', 'write', 'deny', null, null), (10, 'bob', '#', 'all', 'allow', null, null)`)
	const login, rules = "auth_query=SELECT * FROM mqtt_user WHERE username = ${username} ORDER BY id",
		"acl_query=SELECT action, permission, topic, qos, retain FROM mqtt_acl WHERE username = ${username} ORDER BY id"
	start := func(more ...string) *plugintest.Broker {
		return plugintest.Start(t, k.descriptor, k.settings(t, s.Addr, append([]string{"super_query=", "password_hash=salt,sha256", login, rules}, more...)...)...)
	}
	b := start("format=emqx5")
	for _, c := range []struct {
		name, password string
		want           engine.Verdict
		superuser      bool
	}{
		{"ann", "pw", engine.Allow, false},
		{"ann", "other", engine.Deny, false}, // the first row decides
		{"ann", "", engine.Deny, false},
		{"root", "pw", engine.Allow, true},
		{"bob", "pw", engine.Allow, false},
		{"locked", "pw", engine.Deny, false},
		{"eve", "pw", engine.Ignore, false},
		{"", "pw", engine.Ignore, false},
		{"' or ''='", "pw", engine.Ignore, false},
	} {
		_, steps := b.Engine.ExplainLogin(t.Context(), &engine.ConnectRequest{ClientID: "c", Username: c.name, HasUsername: c.name != "", Password: []byte(c.password)})
		if d := steps[0].Decision; d.Result != c.want || d.Superuser != c.superuser {
			t.Errorf("%q with %q: got %+v, want %v", c.name, c.password, d, c.want)
		}
	}

	ann := b.Connect(plugintest.User("c1", "ann", "pw"))
	for _, c := range []struct {
		topic           string
		qos             packet.QoS
		retain, allowed bool
	}{
		{"site/a/secret", 1, false, false}, {"site/a/x", 1, false, true}, {"dev/c1/%u", 1, false, true}, {"dev/c1/ann", 1, false, false},
		{"r", 1, false, true}, {"r", 1, true, false}, {"r", 1, false, true}, {"q", 1, true, true}, {"bad", 1, false, false},
		{"a/wide", 1, false, true}, {"$a/wide", 1, false, false},
	} {
		if got := ann.PublishWithQoS(c.topic, "x", c.qos, c.retain); got.Failed() == c.allowed {
			t.Errorf("publishing %+v: got %v", c, got)
		}
	}
	for _, c := range []struct {
		filter  string
		qos     packet.QoS
		allowed bool
	}{{"lit/#", 0, true}, {"lit/a", 0, false}, {"site/a/x", 0, false}, {"q", 0, false}, {"q", 2, false}, {"q", 1, true}} {
		if got := ann.SubscribeWithQoS(c.filter, c.qos); got.Failed() == c.allowed {
			t.Errorf("subscribing %+v: got %v", c, got)
		}
	}
	// EMQX skips a deny rule that it cannot read.
	if allowed, _ := b.Engine.ExplainAccess(t.Context(), &engine.ClientInfo{ClientID: "c", Username: "bob", HasUsername: true}, engine.ActionPublish, "a"); allowed {
		t.Error("an unreadable deny rule was skipped")
	}

	for _, c := range []struct {
		settings []string
		failures int
	}{
		{[]string{"format=emqx5"}, 0},
		{[]string{"auth_query=SELECT password_hash, salt, is_superuser FROM mqtt_user WHERE username = ${username}"}, 2},
		{[]string{"format=emqx5", "auth_query=SELECT salt FROM mqtt_user WHERE username = ${username}", "acl_query=SELECT topic FROM mqtt_acl"}, 2},
	} {
		failures := 0
		checks := start(c.settings...).Probe(plugins.ProbeQueries)
		for _, check := range checks {
			if check.Outcome != plugins.Passed {
				failures++
			}
		}
		if failures != c.failures {
			t.Errorf("%v: got %v, want %d failures", c.settings, checks, c.failures)
		}
	}
}
