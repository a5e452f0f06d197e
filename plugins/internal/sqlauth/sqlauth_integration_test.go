//go:build integration

package sqlauth_test

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/servertest"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/plugintest"
)

// kind is one database with what its plugin needs to get there.
type kind struct {
	name       string
	start      func(testing.TB, ...string) *servertest.Server
	descriptor plugins.Descriptor
	heading    string // in the manual
}

// emqRules are the sample rules of EMQ.
const emqRules = `INSERT INTO mqtt_acl (id, allow, ipaddr, username, clientid, access, topic) VALUES
	(1, 1, NULL, '$all', NULL, 2, '#'),
	(2, 0, NULL, '$all', NULL, 1, '$SYS/#'),
	(3, 0, NULL, '$all', NULL, 1, 'eq #'),
	(5, 1, '127.0.0.1', NULL, NULL, 2, '$SYS/#'),
	(6, 1, '127.0.0.1', NULL, NULL, 2, '#'),
	(7, 1, NULL, 'dashboard', NULL, 1, '$SYS/#')`

// manual replaces the tables by those of the manual, with emqRules.
func (k kind) manual(t testing.TB, s *servertest.Server) {
	t.Helper()
	typed := []string{plugintest.Manual(t, k.heading).Typed[0], emqRules}
	if k.name == "pgsql" {
		s.Exec("do $$ begin create role mqtt superuser login; exception when duplicate_object then null; end $$")
	}
	s.Exec("drop table if exists mqtt_user, mqtt_acl, kept")
	for statement := range strings.SplitSeq(strings.Join(typed, ""), ";\n") {
		if statement != "" {
			s.Exec(statement)
		}
	}
}

// settings are those of the manual, with the address of a server.
func (k kind) settings(t testing.TB, addr string, more ...string) []string {
	t.Helper()
	set, prefix := plugintest.Manual(t, k.heading).Settings, "auth."+k.name+"."
	for _, key := range k.descriptor.Keys { // the address is replaced below, which would hide a wrong port
		if key.Name == prefix+"server" && !slices.Contains(set, key.Name+"="+key.Default) {
			t.Fatalf("the manual does not set %s to the usual address, %s", key.Name, key.Default)
		}
	}
	for _, one := range append([]string{"server=" + addr}, more...) {
		set = append(set, prefix+one)
	}
	return append(set, "mqtt.allow_anonymous=false", "mqtt.acl_nomatch=deny")
}

func hashed(text string) string {
	sum := sha256.Sum256([]byte(text))
	return hex.EncodeToString(sum[:])
}

// quote returns a string literal.
func (k kind) quote(text string) string {
	literal := "'" + strings.NewReplacer(`'`, `''`, `\`, `\\`).Replace(text) + "'"
	if k.name == "pgsql" {
		return "E" + literal
	}
	return literal
}

// TestDatabases shares one server of each kind. Every subtest begins with the tables of the manual.
func TestDatabases(t *testing.T) {
	type subtest struct {
		name string
		only string // the one kind that it applies to
		run  func(kind, *testing.T, *servertest.Server)
	}
	subtests := []subtest{
		{"Documented", "", kind.documented},
		{"NamesAreData", "", kind.names},
		{"Rules", "", kind.rules},
		{"EMQX5", "", kind.emqx5},
		{"Nomatch", "", kind.nomatch},
		{"Outage", "", kind.away},
		{"NoSuperuserColumn", "", kind.superless},
		{"NoRuleTable", "", kind.tableless},
		{"Suite", "", kind.suite},
		{"PlaceholderForms", "", kind.placeholderForms},
		{"ValueIsNoWildcard", "", kind.valueIsNoWildcard},
		{"ProbeFindsWrongLogins", "", kind.probeFindsWrongLogins},
		{"TopicBuiltByQuery", "", kind.topicBuiltByQuery},
		{"ColumnTypes", "", kind.columnTypes},
		{"UnreadableDeny", "", kind.unreadableDeny},
		{"PasswordRows", "", kind.passwordRows},
		{"SpellingOfTheDatabase", "", kind.spelling},
		{"ClientProvokesRuleError", "", kind.clientProvokesRuleError},
		{"KilledConnections", "", kind.killedConnections},
		{"ServerForcesCharset", "mysql", kind.serverForcesCharset},
		{"NoBackslashEscapes", "mysql", kind.noBackslashEscapes},
		{"ExpiredPassword", "mysql", kind.expiredPassword},
		{"DatabaseEncoding", "pgsql", kind.databaseEncoding},
		{"NameOfAnotherType", "pgsql", kind.nameOfAnotherType},
		{"PgBouncer", "pgsql", kind.pgBouncer},
	}
	for _, k := range kinds {
		t.Run(k.name, func(t *testing.T) {
			t.Parallel()
			s := k.start(t)
			for _, sub := range subtests {
				if sub.only == "" || sub.only == k.name {
					t.Run(sub.name, func(t *testing.T) {
						k.manual(t, s)
						sub.run(k, t, s)
					})
				}
			}
		})
	}
}

// open starts a broker that admits unknown clients and allows what no rule matches, so that a lost row shows as access.
func (k kind) open(t *testing.T, s *servertest.Server, settings ...string) *plugintest.Broker {
	t.Helper()
	return plugintest.Start(t, k.descriptor, append(k.settings(t, s.Addr, settings...), "mqtt.allow_anonymous=true", "mqtt.acl_nomatch=allow")...)
}

// reconfigure restarts the plugin with other settings, which is much faster than starting a broker.
func (k kind) reconfigure(t *testing.T, b *plugintest.Broker, addr string, settings ...string) {
	t.Helper()
	set := map[string]string{}
	for _, setting := range k.settings(t, addr, settings...) {
		if key, value, _ := strings.Cut(setting, "="); strings.HasPrefix(key, "auth.") {
			set[key] = value
		}
	}
	b.Configure(set)
}

func (k kind) addUser(s *servertest.Server, name, password string) {
	s.Exec(fmt.Sprintf("insert into mqtt_user (username, password) values (%s, '%s')", k.quote(name), hashed(password)))
}

func wantLogin(t *testing.T, b *plugintest.Broker, name, password string, want packet.ReasonCode) {
	t.Helper()
	if _, got := b.Login(plugintest.User("c", name, password)); got != want {
		t.Errorf("login of %q with %q: got %v, want %v", name, password, got, want)
	}
}

// mayPublish asks the rules once, without the retries that a client would wait for.
func mayPublish(t *testing.T, b *plugintest.Broker, clientID, name, topic string) (bool, error) {
	c := &engine.ClientInfo{ClientID: clientID, Username: name, HasUsername: name != "", Peer: netip.MustParseAddrPort("192.0.2.7:1")}
	allowed, steps := b.Engine.ExplainAccess(t.Context(), c, engine.ActionPublish, topic)
	return allowed, steps[len(steps)-1].Err
}

func wantAccess(t *testing.T, b *plugintest.Broker, clientID, name string, want map[string]bool) {
	t.Helper()
	for topic, want := range want {
		if got, err := mayPublish(t, b, clientID, name, topic); got != want || err != nil {
			t.Errorf("client %q, user %q, topic %q: got %t, %v, want %t", clientID, name, topic, got, err, want)
		}
	}
}

// wantAlert waits until the plugin reports a cause.
func (k kind) wantAlert(t *testing.T, b *plugintest.Broker, cause string) {
	t.Helper()
	p, _ := b.Plugins.Running(k.descriptor.Name)
	testkit.Retry(t, func() error {
		if alerts := fmt.Sprint(p.(plugins.Health).Health()); !strings.Contains(alerts, cause) {
			return fmt.Errorf("got the alerts %s, want one with %q", alerts, cause)
		}
		return nil
	})
}

// documented logs in, subscribes and publishes as the manuals' tables say.
func (k kind) documented(t *testing.T, s *servertest.Server) {
	b := plugintest.Start(t, k.descriptor, k.settings(t, s.Addr)...)
	for _, tt := range []struct {
		name, password string
		want           packet.ReasonCode
	}{
		{"ann", "secret", packet.Success}, {"ann", "wrong", packet.BadUserNameOrPassword}, {"ann", "", packet.BadUserNameOrPassword},
		{"", "secret", packet.BadUserNameOrPassword}, {"bob", "secret", packet.NotAuthorized},
	} {
		if _, code := b.Login(plugintest.User("c", tt.name, tt.password)); code != tt.want {
			t.Errorf("%s with %s: got %v, want %v", tt.name, tt.password, code, tt.want)
		}
	}
	for name, want := range map[string][4]packet.ReasonCode{ // subscribe to #, $SYS/#, a/b; publish to a/b
		"ann":       {packet.NotAuthorized, packet.NotAuthorized, packet.NotAuthorized, packet.Success},
		"dashboard": {packet.NotAuthorized, packet.Success, packet.NotAuthorized, packet.Success},
		"root":      {packet.Success, packet.Success, packet.Success, packet.Success},
	} {
		c := b.Connect(plugintest.User("c-"+name, name, "secret"))
		got := [4]packet.ReasonCode{c.Subscribe("#"), c.Subscribe("$SYS/#"), c.Subscribe("a/b"), c.Publish("a/b", "x", false)}
		for i := range got {
			if got[i] == packet.NoMatchingSubscribers {
				got[i] = packet.Success
			}
		}
		if got != want {
			t.Errorf("%s: got %v, want %v", name, got, want)
		}
	}
	samples := plugintest.Manual(t, "MySQL") // its rules are for both databases
	s.Exec("delete from mqtt_acl")
	s.Exec(strings.TrimSuffix(samples.Typed[1], ";\n"))
	samples.Try(t, b, "")
}

// names are data: none of them changes a query.
func (k kind) names(t *testing.T, s *servertest.Server) {
	b := plugintest.Start(t, k.descriptor, k.settings(t, s.Addr)...)
	for i, name := range []string{
		`o'neill`, `a b`, `%u`, `%c`, `#`, `+`, `$1`, `*`, `(x)`, `a" or ""="`, `x' or '1'='1`, `back\slash\'`, "Zoë", strings.Repeat("n", 100), `?`, `-- `, `;`,
	} {
		if _, code := b.Login(plugintest.User("c", name, "secret")); code != packet.NotAuthorized { // nobody knows it
			t.Errorf("%q: got %v before it is there", name, code)
		}
		k.addUser(s, name, fmt.Sprint("secret", i))
		if _, code := b.Login(plugintest.User("c", name, fmt.Sprint("secret", i))); code != packet.Success {
			t.Errorf("%q: got %v", name, code)
		}
	}
	if _, code := b.Login(plugintest.User("c", strings.Repeat("'", 1000), "secret")); code != packet.NotAuthorized {
		t.Errorf("1000 quotes: got %v", code)
	}
}

// rules are read anew when their time is over, the last row that fits decides, and a broken allow row harms no other.
func (k kind) rules(t *testing.T, s *servertest.Server) {
	s.Exec("delete from mqtt_acl",
		"insert into mqtt_acl (allow, ipaddr, username, clientid, access, topic) values (1,'','','',3,'#'), (1,NULL,NULL,NULL,3,'#'), (1,'nowhere','ann',NULL,3,'x'),"+
			"(1,NULL,'ann',NULL,9,'x'), (1,NULL,'ann',NULL,3,'a/#/b'), (1,NULL,'ann',NULL,2,'u/%u/#'), (0,NULL,'ann',NULL,2,'u/ann/secret'), (1,'192.0.2.0/24','ann','c',2,'net')")
	b := plugintest.Start(t, k.descriptor, k.settings(t, s.Addr)...)
	c := b.Connect(plugintest.User("c", "ann", "secret"))
	publish := func(topic string) bool { return c.Publish(topic, "x", false) != packet.NotAuthorized }
	for topic, want := range map[string]bool{"u/ann/x": true, "u/ann/secret": false, "u/bob/x": false, "x": false, "y": false, "net": true} {
		if got := publish(topic); got != want {
			t.Errorf("publish to %s: got %t, want %t", topic, got, want)
		}
	}
	s.Exec("insert into mqtt_acl (allow, username, access, topic) values (1,'ann',2,'new')")
	if publish("new") {
		t.Error("a rule holds before the cache is over")
	}
	b.Pass(2 * time.Minute)
	if !publish("new") {
		t.Error("a new rule does not hold when the cache is over")
	}
}

// away: a server that hangs or is gone refuses for its own reason, keeps nobody out for longer, and nothing else waits for it.
func (k kind) away(t *testing.T, s *servertest.Server) {
	l := servertest.NewLine(t, s.Addr)
	l.Cut(true)
	b := plugintest.Start(t, k.descriptor, k.settings(t, l.Addr, "query_timeout=1s")...) // though it is away
	login := func() packet.ReasonCode {
		_, code := b.Login(plugintest.User("c", "ann", "secret"))
		return code
	}
	if code := login(); code != packet.ServerUnavailable {
		t.Errorf("away at the start: got %v", code)
	}
	l.Cut(false)
	back := func(what string) { // it is looked after once a second
		t.Helper()
		testkit.Eventually(t, what, func() bool { return login() == packet.Success })
	}
	back("it is there")
	l.Cut(false) // the connections that are open turn out dead
	if code := login(); code != packet.Success {
		t.Errorf("after idle connections were cut: got %v", code)
	}
	l.Hold(true)
	var wg sync.WaitGroup
	for range 20 {
		wg.Go(func() {
			if code := login(); code != packet.ServerUnavailable {
				t.Errorf("it hangs: got %v", code)
			}
		})
	}
	wg.Wait()
	l.Hold(false)
	back("it answers again")
}

// nomatch: a client without rules may do nothing where the configuration says so, though the file of access rules allows it.
func (k kind) nomatch(t *testing.T, s *servertest.Server) {
	s.Exec("delete from mqtt_acl")
	b := k.open(t, s)
	for value, want := range map[string]packet.ReasonCode{"ignore": packet.NoMatchingSubscribers, "deny": packet.NoMatchingSubscribers, "deny_all": packet.NotAuthorized} {
		k.reconfigure(t, b, s.Addr, "acl_nomatch="+value)
		if got := b.Connect(plugintest.User("d", "dashboard", "secret")).Publish("nobody/has/this", "x", false); got != want {
			t.Errorf("%s: got %v, want %v", value, got, want)
		}
	}
}

// superless: a table without the column for superusers keeps nobody out, also when the server comes and the queries are tried.
func (k kind) superless(t *testing.T, s *servertest.Server) {
	s.Exec("alter table mqtt_user drop column is_superuser")
	l := servertest.NewLine(t, s.Addr)
	l.Cut(true)
	b := plugintest.Start(t, k.descriptor, k.settings(t, l.Addr)...)
	testkit.Retry(t, func() error {
		if p, _ := b.Plugins.Running(k.descriptor.Name); len(p.(plugins.Health).Health()) == 0 {
			return errors.New("nobody has noticed that the server is away")
		}
		return nil
	})
	l.Cut(false)
	testkit.Retry(t, func() error {
		if _, code := b.Login(plugintest.User("d", "root", "secret")); code != packet.Success {
			return code
		}
		return nil
	})
	if got := b.Connect(plugintest.User("d", "root", "secret")).Subscribe("#"); got != packet.NotAuthorized {
		t.Errorf("who was a superuser may subscribe to #: got %v", got)
	}
}

// tableless: fleets have the acl_query of EMQ's file, and never made its table. Nobody has rules then, and everybody comes
// in. Where somebody has written the query himself, nobody does.
func (k kind) tableless(t *testing.T, s *servertest.Server) {
	shipped := ""
	for _, key := range k.descriptor.Keys {
		if key.Name == "auth."+k.name+".acl_query" {
			shipped = key.Default
		}
	}
	s.Exec("insert into mqtt_acl (id, allow, username, access, topic) values (8, 0, 'ann', 2, 'u/ann/secret')", "delete from mqtt_acl where id < 8",
		"alter table mqtt_acl rename to kept")
	own := plugintest.Start(t, k.descriptor, k.settings(t, s.Addr)...)
	b := plugintest.Start(t, k.descriptor, append(k.settings(t, s.Addr, "acl_query="+shipped+" ;"), "mqtt.acl_nomatch=allow")...)
	b.Misses("table of auth." + k.name + ".acl_query")
	c := b.Connect(plugintest.User("d", "ann", "secret"))
	if got := c.Publish("u/ann/secret", "x", false); got == packet.NotAuthorized {
		t.Errorf("without a table of rules: got %v", got)
	}
	testkit.Retry(t, func() error {
		if _, code := own.Login(plugintest.User("d", "ann", "secret")); code != packet.ServerUnavailable {
			return errors.New("the query is the operator's own, and its table is missing: got " + code.String())
		}
		return nil
	})
	s.Exec("alter table kept rename to mqtt_acl")
	b.Pass(2 * time.Minute)
	if got := c.Publish("u/ann/secret", "x", false); got != packet.NotAuthorized {
		t.Errorf("the table is there: got %v", got)
	}
	testkit.Retry(t, func() error {
		if away := b.Plugins.List()[0].Outages; len(away) > 0 {
			return away[0].Why
		}
		return nil
	})
}
