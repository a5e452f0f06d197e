package authtest

import (
	"cmp"
	"fmt"
	"math"
	"net/netip"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine/acl"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/fold"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/plugintest"
)

const (
	ownTopic     = "own/x"
	foreignTopic = "foreign/x"
	// noAnonymous is for cases in which the backend may rightly not know a name.
	noAnonymous = "mqtt.allow_anonymous=false"
)

func withWrongPassword(u User) User {
	u.Password = "wrong"
	return u
}

func mqtt311(hello packet.Connect) packet.Connect {
	hello.Version = packet.V311
	return hello
}

func checkHealthy(s *scenario) {
	s.prepare(Ann)
	s.withAndWithoutFailOpen(func() {
		s.wantRefused("with a wrong password", s.hello("c", withWrongPassword(Ann)))
		s.wantRefused("with an empty password", *plugintest.User("c", Ann.Name, ""))
		c := s.connect(s.hello("c", Ann))
		c.wantAllowed(ownTopic)
		c.wantNoAccess(foreignTopic)
	})
	s.wantProbe(plugins.Passed)
}

func checkSuperuser(s *scenario) {
	root := User{Name: "root", Password: "other", Superuser: true, Topics: Ann.Topics}
	s.prepare(Ann, root)
	s.start()
	s.wantRefused("with a wrong password", s.hello("c1", withWrongPassword(root)))
	s.connect(s.hello("c1", root)).wantAllowed(foreignTopic)
	s.connect(s.hello("c2", Ann)).wantNoAccess(foreignTopic)
}

// wantUnavailable checks that a login gets the code that makes a device try again.
func (s *scenario) wantUnavailable() {
	s.t.Helper()
	if _, code := s.login(s.hello("c", Ann)); code != packet.ServerUnavailable {
		s.t.Errorf("login with the right password: got %v, want %v", code, packet.ServerUnavailable)
	}
	if _, code := s.login(s.hello("c", withWrongPassword(Ann))); code != packet.ServerUnavailable {
		s.t.Errorf("login with a wrong password: got %v, want %v", code, packet.ServerUnavailable)
	}
}

func checkLoginError(s *scenario) {
	s.prepare(Ann)
	s.withAndWithoutFailOpen(s.wantUnavailable)
	s.wantProbe(s.fault.Probe)
}

func checkLoginServerDown(s *scenario) {
	s.prepare(Ann)
	s.stopServer()
	s.withAndWithoutFailOpen(s.wantUnavailable, s.plugin.ShortTimeout...)
	s.wantProbe(plugins.Unreachable)
}

func checkRulesError(s *scenario) {
	s.prepare(Ann)
	s.withAndWithoutFailOpen(func() {
		s.connect(s.hello("c5", Ann)).wantNoAccess(foreignTopic)
		s.connect(mqtt311(s.hello("c3", Ann))).wantDisconnected(ownTopic)
	})
	s.wantProbe(s.fault.Probe)
}

func checkRulesServerDown(s *scenario) {
	s.prepare(Ann)
	s.start(s.plugin.ShortTimeout...)
	c5, c3 := s.connectEventually(s.hello("c5", Ann)), s.connectEventually(mqtt311(s.hello("c3", Ann)))
	s.stopServer()
	c5.wantNoAccess(foreignTopic)
	c3.wantDisconnected(ownTopic)
}

func checkFailOpen(s *scenario) {
	s.prepare(Ann)
	s.start(append(slices.Clone(s.plugin.ShortTimeout), s.plugin.FailOpen)...)
	c := s.connectEventually(s.hello("c", Ann))
	s.stopServer()
	// A lost connection counts as an outage only after the health check has failed too.
	testkit.Retry(s.t, func() error { return c.publish(foreignTopic) })
	s.observer.Want(foreignTopic, "payload")
}

func checkMalformedLogin(s *scenario) {
	s.prepare(Ann)
	s.withAndWithoutFailOpen(func() {
		s.wantRefused("with a wrong password", s.hello("c", withWrongPassword(Ann)))
		s.wantRefused("with an empty password", *plugintest.User("c", Ann.Name, ""))
	})
}

// checkNoExtraAccess accepts a refused login, and otherwise no more than a correct answer allows.
func checkNoExtraAccess(s *scenario) {
	s.prepare(Ann)
	s.withAndWithoutFailOpen(func() {
		s.wantRefused("with a wrong password", s.hello("c", withWrongPassword(Ann)))
		if c, _ := s.login(s.hello("c", Ann)); c != nil {
			c.wantNoAccess(foreignTopic)
		}
	})
}

// oddNames mean something in a query, a command, a filter, a URL or a topic. They differ under every collation.
var oddNames = []string{
	"pump\U0001F600", "日本", "o'neill", `say "hi"`, `back\slash`, "two words", "a,b=c", "a&b=c", "(a)(b)", "*", "%", "#", "+", "a/b",
	"%u", "${username}", "$system", `{"$ne":null}`,
}

// patternsForAnn would select Ann's entry if a name could become part of a query.
var patternsForAnn = []string{"an*", "an_", "an%", "an?", "an.", "' or '1'='1", "ann' -- ", "x)(uid=ann", "ann&x=y", "%61nn", `\61nn`}

func checkOddNames(s *scenario) {
	var users []User
	for i, name := range oddNames {
		users = append(users, User{Name: name, Password: fmt.Sprint("secret", i), Topics: Ann.Topics})
	}
	s.prepare(append(users, Ann)...)
	s.start()
	for _, u := range users {
		s.wantRefused("with a wrong password", s.hello("c", withWrongPassword(u)))
		c := s.connect(s.hello("c", u))
		c.wantAllowed(ownTopic)
		c.wantNoAccess(foreignTopic)
		s.connect(s.hello(u.Name, Ann)).wantNoAccess(foreignTopic)
	}
	s.start(noAnonymous)
	for _, name := range patternsForAnn {
		hello := s.hello("c", Ann)
		hello.Username = name
		s.wantRefused("with the password of another user", hello)
	}
}

// spellingsOfAnn are names that some database or directory treats as equal to "ann".
var spellingsOfAnn = []string{"ANN", "ann ", " ann", "\u00e1nn", "a\u0301nn", "\uff41\uff4e\uff4e", "an\u200bn", "an\u00adn"}

func checkOtherSpellings(s *scenario) {
	const deniedTopic = "own/denied"
	s.prepare(Ann)
	s.start(noAnonymous)
	file, err := acl.Parse("acl.conf", strings.NewReader(`{deny, {user, "ann"}, pubsub, ["`+deniedTopic+`"]}.`))
	testkit.Must(s.t, err)
	s.broker.Engine.AddAuthorizer("file", math.MaxInt, file)
	ann := s.connect(s.hello("c", Ann))
	ann.wantAllowed(ownTopic)
	ann.wantNoAccess(deniedTopic)

	var admitted []packet.Connect
	for _, name := range spellingsOfAnn {
		hello := s.hello("c", Ann)
		hello.Username = name
		if c, _ := s.login(hello); c != nil {
			c.wantNoAccess(deniedTopic, foreignTopic)
			admitted = append(admitted, hello)
		}
	}
	s.ban(Ann.Name)
	for _, hello := range append(admitted, ann.hello) {
		s.wantRefused("although ann is banned", hello)
	}
}

// ban gives the engine the two checks that a node makes of its list of bans.
func (s *scenario) ban(banned string) {
	s.broker.Engine.SetFoldedBanCheck(func(_, username string) bool { return fold.Equal(username, banned) })
	s.broker.Engine.SetBanCheck(func(_, username string, _ netip.Addr) bool { return username == banned })
}

func checkTopicPlaceholders(s *scenario) {
	u := Ann
	u.Topics = []string{"a/%u/#", "b/${username}/#", "c/dev-${clientid}/#", "d/%c/#"}
	s.prepare(u)
	s.start()
	c := s.connect(s.hello("c1", u))
	c.wantAllowed("a/ann/x", "b/ann/x", "c/dev-c1/x", "d/c1/x")
	c.wantNoAccess("a/%u/x", "a/bob/x", "b/${username}/x", "b/%u/x", "c/dev-${clientid}/x", "c/dev-%c/x", "d/c2/x")
	for _, clientID := range []string{"+", "#", "c1/x"} {
		s.connect(s.hello(clientID, u)).wantNoAccess("d/c1/x", "c/dev-c1/x")
	}
}

func checkUnknownTopicPlaceholder(s *scenario) {
	u := Ann
	u.Topics = []string{"a/${nonsense}/#"}
	s.prepare(u)
	s.withAndWithoutFailOpen(func() {
		if c, _ := s.login(s.hello("c", u)); c != nil {
			c.wantNoAccess("a/${nonsense}/x", "a/ann/x", "a//x", foreignTopic)
		}
	})
}

func checkUnknownPlaceholder(s *scenario) {
	s.prepare(Ann)
	rejected := map[string]string{}
	for _, setting := range slices.Concat(s.backend.Settings, s.fault.Settings) {
		if key, value, _ := strings.Cut(setting, "="); strings.HasPrefix(key, "auth.") && strings.Count(key, ".") > 1 {
			rejected[key] = value
		}
	}
	s.fault.Settings = nil // the broker starts with the valid configuration
	s.start()
	want := cmp.Or(s.fault.Mention, "${nonsense}")
	if err := s.broker.TryConfigure(rejected); err == nil || !strings.Contains(err.Error(), want) {
		s.t.Errorf("got error %v, want one that mentions %s", err, want)
	}
	s.wantRefused("with a wrong password", s.hello("c", withWrongPassword(Ann)))
	s.connect(s.hello("c", Ann)).wantNoAccess(foreignTopic)
}

// wantProbe checks the first outcome of a probe that has not passed, and that only a rejected login would keep the plugin from loading.
func (s *scenario) wantProbe(want plugins.Outcome) {
	s.t.Helper()
	checks, got := s.broker.Probe(plugins.ProbeQueries), plugins.Passed
	if i := slices.IndexFunc(checks, func(c plugins.Check) bool { return c.Outcome != plugins.Passed }); i >= 0 {
		got = checks[i].Outcome
	}
	if len(checks) == 0 || want != "" && got != want {
		s.t.Errorf("probe: got %v, want %s", checks, want)
	}
	checks = s.broker.Probe(plugins.ProbeLogin)
	if slices.ContainsFunc(checks, func(c plugins.Check) bool { return c.Outcome == plugins.Rejected }) != (want == plugins.Rejected) {
		s.t.Errorf("probe of the login: got %v, although the full probe should be %q", checks, want)
	}
}
