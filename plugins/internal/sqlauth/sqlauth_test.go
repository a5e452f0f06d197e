package sqlauth_test

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/authmysql"
	"github.com/lacewing-mqtt/lacewing/plugins/authpgsql"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/plugintest"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/servertest"
)

// kind is one database with what its plugin needs to get there.
type kind struct {
	name       string
	start      func(testing.TB, ...string) *servertest.Server
	descriptor plugins.Descriptor
	heading    string // in the manual
}

var kinds = []kind{
	{"mysql", servertest.MariaDB, authmysql.Descriptor(), "MySQL"},
	{"pgsql", servertest.PostgreSQL, authpgsql.Descriptor(), "PostgreSQL"},
}

// manual types what the manual has for the database.
func (k kind) manual(t testing.TB, s *servertest.Server) {
	t.Helper()
	typed := plugintest.Manual(t, k.heading).Typed
	if k.name == "pgsql" {
		typed = append(typed, plugintest.Manual(t, "MySQL").Typed[1]) // the rules, which are for both
		s.Exec("create role mqtt superuser login")
	}
	for statement := range strings.SplitSeq(strings.Join(typed, ""), ";\n") {
		if statement != "" {
			s.Exec(statement)
		}
	}
}

// settings are those of the manual, with the address of a server.
func (k kind) settings(t testing.TB, addr string, more ...string) []string {
	t.Helper()
	set := plugintest.Manual(t, "MySQL").Settings
	for _, one := range append([]string{"server=" + addr}, more...) {
		set = append(set, "auth.mysql."+one)
	}
	for i := range set {
		set[i] = strings.Replace(set[i], "auth.mysql.", "auth."+k.name+".", 1)
	}
	return append(set, "mqtt.allow_anonymous=false", "mqtt.acl_nomatch=deny")
}

func hashed(text string) string {
	sum := sha256.Sum256([]byte(text))
	return hex.EncodeToString(sum[:])
}

func quoted(text string) string {
	return "'" + strings.ReplaceAll(strings.ReplaceAll(text, `'`, `''`), `\`, `\\`) + "'"
}

func TestDatabases(t *testing.T) {
	for _, k := range kinds {
		t.Run(k.name, func(t *testing.T) {
			t.Parallel()
			s := k.start(t)
			k.manual(t, s)
			add := func(name, password string) {
				text := quoted(name)
				if k.name == "pgsql" {
					text = "E" + text
				}
				s.Exec(fmt.Sprintf("insert into mqtt_user (username, password) values (%s, '%s')", text, hashed(password)))
			}
			t.Run("documented", func(t *testing.T) { k.documented(t, s.Addr) })
			t.Run("names", func(t *testing.T) { k.names(t, s.Addr, add) })
			t.Run("rules", func(t *testing.T) { k.rules(t, s) })
			t.Run("nomatch", func(t *testing.T) { k.nomatch(t, s.Addr) })
			t.Run("away", func(t *testing.T) { k.away(t, s) })
			t.Run("superless", func(t *testing.T) { k.superless(t, s) })
			t.Run("tableless", func(t *testing.T) { k.tableless(t, s) })
		})
	}
}

// documented logs in, subscribes and publishes as the manuals' tables say.
func (k kind) documented(t *testing.T, addr string) {
	b := plugintest.Start(t, k.descriptor, k.settings(t, addr)...)
	plugintest.Manual(t, "MySQL").Try(t, b, "")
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
}

// names are data: none of them changes a query.
func (k kind) names(t *testing.T, addr string, add func(name, password string)) {
	b := plugintest.Start(t, k.descriptor, k.settings(t, addr)...)
	for i, name := range []string{
		`o'neill`, `a b`, `%u`, `%c`, `#`, `+`, `$1`, `*`, `(x)`, `a" or ""="`, `x' or '1'='1`, `back\slash\'`, "Zoë", strings.Repeat("n", 100), `?`, `-- `, `;`,
	} {
		if _, code := b.Login(plugintest.User("c", name, "secret")); code != packet.NotAuthorized { // nobody knows it
			t.Errorf("%q: got %v before it is there", name, code)
		}
		add(name, fmt.Sprint("secret", i))
		if _, code := b.Login(plugintest.User("c", name, fmt.Sprint("secret", i))); code != packet.Success {
			t.Errorf("%q: got %v", name, code)
		}
	}
	if _, code := b.Login(plugintest.User("c", strings.Repeat("'", 1000), "secret")); code != packet.NotAuthorized {
		t.Errorf("1000 quotes: got %v", code)
	}
}

// rules are read anew when their time is over, the last row that fits decides, and a broken row harms no other.
func (k kind) rules(t *testing.T, s *servertest.Server) {
	s.Exec("delete from mqtt_acl",
		"insert into mqtt_acl (allow, ipaddr, username, clientid, access, topic) values (1,'','','',3,'#'), (1,NULL,NULL,NULL,3,'#'), (2,NULL,'ann',NULL,3,'x'), (1,'nowhere','ann',NULL,3,'x'),"+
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
		code := login()
		for end := time.Now().Add(30 * time.Second); code != packet.Success && time.Now().Before(end); {
			time.Sleep(10 * time.Millisecond)
			code = login()
		}
		if code != packet.Success {
			t.Errorf("%s: got %v", what, code)
		}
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
