package node_test

import (
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node"
	"github.com/lacewing-mqtt/lacewing/node/nodetest"
)

// A configuredNode is restarted or reloaded with changed settings.
type configuredNode struct {
	*node.Node
	t        *testing.T
	file     string
	settings map[string]string
	log      *testkit.Log
}

func newConfiguredNode(t *testing.T, settings string) *configuredNode {
	c := &configuredNode{t: t, settings: testkit.NodeSettings(map[string]string{"node.data_dir": t.TempDir()})}
	testkit.Must(t, c.restart(settings))
	return c
}

// change applies KEY=VALUE pairs. A key without a value is removed.
func (c *configuredNode) change(settings string) {
	for pair := range strings.FieldsSeq(settings) {
		key, value, _ := strings.Cut(pair, "=")
		c.settings[key] = value
	}
	maps.DeleteFunc(c.settings, func(_, value string) bool { return value == "" })
}

func (c *configuredNode) load() (*config.Config, error) {
	return config.Load(node.Table(), config.LoadOptions{File: c.file, Set: testkit.Pairs(c.settings)})
}

func (c *configuredNode) stop() {
	if c.Node != nil {
		nodetest.Close(c.t, c.Node)
	}
	c.Node = nil
}

func (c *configuredNode) restart(settings string) error {
	c.stop()
	c.change(settings)
	cfg, err := c.load()
	testkit.Must(c.t, err)
	c.log = new(testkit.Log)
	c.Node, err = nodetest.TryRun(c.t, node.Options{Config: cfg, Load: c.load, Logger: slog.New(slog.NewTextHandler(c.log, nil))})
	return err
}

func (c *configuredNode) reload(settings string) error {
	c.change(settings)
	return c.ReloadConfig(c.t.Context())
}

// downgrade makes the stopped node's directory look as release 0.11.0 leaves it.
func (c *configuredNode) downgrade() {
	c.stop()
	testkit.WriteFile(c.t, filepath.Join(c.settings["node.data_dir"], "format"), []byte("3\n"))
	testkit.Must(c.t, os.Remove(filepath.Join(c.settings["node.data_dir"], "credentials.configured")))
}

// wantLogins checks NAME:PASSWORD pairs. One that begins with "-" must be refused, and ":" is a client without a username.
func (c *configuredNode) wantLogins(logins string) {
	c.t.Helper()
	for login := range strings.FieldsSeq(logins) {
		pair, isRefused := strings.CutPrefix(login, "-")
		name, password, _ := strings.Cut(pair, ":")
		var err error
		if name == "" {
			_, err = dial(c.t, c.Node, "nameless")
		} else {
			_, err = dial(c.t, c.Node, name, credentials(name, password))
		}
		if (err != nil) != isRefused {
			c.t.Errorf("%s: got %v", login, err)
		}
	}
}

func (c *configuredNode) wantLog(text string) {
	c.t.Helper()
	testkit.Eventually(c.t, "a log line with "+text, func() bool { return strings.Contains(c.log.String(), text) })
}

const annAndBob = "auth.user.1.username=ann auth.user.1.password=first auth.user.2.username=bob auth.user.2.password=first "

func TestCredentialsFollowTheConfiguration(t *testing.T) {
	t.Parallel()
	for way, apply := range map[string]func(*configuredNode, string) error{"restart": (*configuredNode).restart, "reload": (*configuredNode).reload} {
		t.Run(way, func(t *testing.T) {
			keys := filepath.Join(t.TempDir(), "keys")
			secrets := func(secret string) string {
				testkit.WriteFile(t, keys, []byte("job:"+secret+"\n"))
				return fmt.Sprintf("auth.user.1.password=%s dashboard.default_user.password=%[1]s management.bootstrap_app.secret=%[1]s ", secret)
			}
			c := newConfiguredNode(t, annAndBob+secrets("first")+"management.bootstrap_app.id=ci management.bootstrap_file="+keys)
			wantCallers := func(names, secret string, want bool) {
				t.Helper()
				for name := range strings.FieldsSeq(names) {
					if got := mayCall(t, c.Node, name, secret); got != want {
						t.Errorf("%s with %q is admitted: %t, want %t", name, secret, got, want)
					}
				}
			}
			c.wantLogins("ann:first bob:first -ann:wrong -eve:first -:")

			testkit.Must(t, apply(c, secrets("second")))
			c.wantLogins("ann:second -ann:first bob:first")
			wantCallers("admin ci job", "first", false)
			wantCallers("admin ci job", "second", true)

			testkit.Must(t, apply(c, "auth.user.2.username= auth.user.2.password= dashboard.default_user.password= management.bootstrap_app.secret="))
			c.wantLogins("ann:second -bob:first")
			wantCallers("admin ci job", "second", true)

			testkit.Must(t, c.Store().SetUserPassword(t.Context(), "admin", "commanded"))
			testkit.Must(t, c.Store().DeleteApplication(t.Context(), "job"))
			testkit.Must(t, c.Store().DeleteCredential(t.Context(), "auth_username", "ann"))
			testkit.Must(t, apply(c, secrets("third")))
			c.wantLogins("-ann:second -ann:third")
			wantCallers("admin job", "third", false)
			wantCallers("ci", "third", true)
			c.wantLog("configured credential is ignored, because it has been deleted")
			if strings.Contains(c.log.String(), "third") {
				t.Errorf("the log has a password:\n%s", c.log)
			}
		})
	}
}

func TestLosingAllConfiguredUsersStopsTheStart(t *testing.T) {
	t.Parallel()
	for _, list := range []string{"", "plugins.loaded=auth_username"} {
		c := newConfiguredNode(t, annAndBob+list)
		err := c.restart("auth.user.1.username= auth.user.1.password= auth.user.2.username= auth.user.2.password=")
		if node.ExitCode(err) != node.ExitConfig || !strings.Contains(fmt.Sprint(err), "all configured users") {
			t.Fatalf("%q: got %v, want the exit code 3", list, err)
		}
		testkit.Must(t, c.restart(annAndBob))
		c.wantLogins("ann:first bob:first -:")
	}
}

func TestUnloadedPluginStaysUnloadedAndIsReported(t *testing.T) {
	t.Parallel()
	c := newConfiguredNode(t, annAndBob+"auth.jwt.secret=the-secret-of-this-test listener.tcp.external=0.0.0.0:0")
	c.wantLog("so auth.jwt.secret has no effect; to load it, run: lacewing ctl plugins load auth_jwt")
	plugin(t, c.Node, "emqx_auth_username", "unload")
	testkit.Must(t, c.restart("auth.user.3.username=eve auth.user.3.password=first"))
	c.wantLogins("ann:wrong") // as a local client
	c.wantLog("lacewing ctl plugins load auth_username")
	c.Announce()
	if c.wantLog("users exist, but their plugin is not loaded"); strings.Contains(c.log.String(), "allow_anonymous true") {
		t.Errorf("the log suggests opening a node that has users:\n%s", c.log)
	}
}

func TestLostFormatFileIsNoUpgrade(t *testing.T) {
	t.Parallel()
	c := newConfiguredNode(t, annAndBob+"mqtt.allow_anonymous=true")
	c.stop()
	testkit.Must(t, os.Remove(filepath.Join(c.settings["node.data_dir"], "format")))
	if testkit.Must(t, c.restart("")); len(c.Config().KeptValues()) > 0 {
		t.Errorf("the start has stored %v", c.Config().KeptValues())
	}
}

func TestUpgradeLeavesIgnoredUsersDormant(t *testing.T) {
	t.Parallel()
	c := newConfiguredNode(t, "")
	c.downgrade()
	for range 2 {
		testkit.Must(t, c.restart(annAndBob))
		c.wantLogins(": ann:wrong")
		c.wantLog("lacewing ctl plugins load auth_username")
	}
	testkit.Must(t, c.reload("auth.user.3.username=eve auth.user.3.password=first"))
	c.wantLogins("-: -ann:wrong ann:first eve:first")
}

func TestUpgradeStoresNothingForUsersThatAreInEffect(t *testing.T) {
	t.Parallel()
	c := newConfiguredNode(t, "")
	plugin(t, c.Node, "emqx_auth_username", "load")
	c.downgrade()
	testkit.Must(t, c.restart(annAndBob))
	c.wantLogins("-: -ann:wrong ann:first")
	if kept := c.Config().KeptValues(); len(kept) > 0 {
		t.Errorf("the upgrade has stored %s", kept[0].Key)
	}
}

func TestAllowAnonymousDecidesAboutClientsWithoutAUsername(t *testing.T) {
	t.Parallel()
	for settings, want := range map[string]string{
		"":                                   "-: -eve:any",
		"mqtt.allow_anonymous=true":          ": eve:any",
		"zone.external.allow_anonymous=true": ": eve:any",
		"zone.internal.allow_anonymous=true": "-: -eve:any",
		"auth.user.anonymous=ignore":         "-: -eve:any",
		"mqtt.allow_anonymous=true auth.user.anonymous=refuse": "-: eve:any",
	} {
		c := newConfiguredNode(t, annAndBob+settings)
		c.wantLogins(want + " ann:first -ann:wrong")
		if strings.HasPrefix(want, "-:") && !strings.Contains(settings, "ignore") {
			c.wantLog("the client sent no username")
		}
		c.stop()
	}
}

func TestUpgradeKeepsEarlierResults(t *testing.T) {
	t.Parallel()
	const users = annAndBob + "plugins.loaded=auth_username,dashboard "
	ca := filepath.Join(testkit.Certificates(t), "ca.pem")
	for name, row := range map[string]struct{ settings, want string }{
		"a closed node":             {settings: users},
		"no invented name":          {users + "mqtt.allow_anonymous=true auth.user.unknown=refuse", "auth.user.anonymous=refuse"},
		"a stated policy":           {settings: users + "mqtt.allow_anonymous=true auth.user.anonymous=ignore"},
		"a CA of a login server":    {"plugins.loaded=auth_http auth.http.auth_req.answer=auto auth.http.auth_req=https://127.0.0.1:1/login auth.http.ssl.cacertfile=" + ca, "auth.http.ssl.verify=verify_ca"},
		"a tiebreaker":              {"cluster.role=tiebreaker plugins.loaded=auth_jwt auth.jwt.pubkey=" + ca, "auth.jwt.audience=*"},
		"a CA of a key set":         {settings: "plugins.loaded=auth_jwt auth.jwt.jwks=https://127.0.0.1:1/keys auth.jwt.jwks.ssl.cacertfile=" + ca},
		"a public key":              {"plugins.loaded=auth_jwt auth.jwt.pubkey=" + ca, "auth.jwt.audience=*"},
		"a plugin that is unloaded": {settings: "auth.jwt.pubkey=" + ca},
	} {
		c := newConfiguredNode(t, row.settings)
		listKept := func() string {
			var all []string
			for _, v := range c.Config().KeptValues() {
				all = append(all, v.Key+"="+v.Text)
			}
			return strings.Join(all, " ")
		}
		if got := listKept(); got != "" {
			t.Errorf("%s: a new node has %s", name, got)
		}
		c.downgrade()
		for range 2 {
			if testkit.Must(t, c.restart("")); listKept() != row.want {
				t.Errorf("%s: got %q, want %q", name, listKept(), row.want)
			}
		}
		if name == "no invented name" {
			c.wantLogins("-: -eve:any ann:first")
		}
		c.stop()
	}
}

func TestRetainedMessageWithoutARetainerRaisesAnAlarm(t *testing.T) {
	t.Parallel()
	c := newConfiguredNode(t, "plugins.loaded=dashboard")
	hasAlarm := func() bool { return strings.Contains(fmt.Sprint(c.Engine().Alarms().List()), "retainer_missing") }
	connect(t, c.Node, "c").publish(t, "state", 1, true, "on")
	testkit.Eventually(t, "the alarm", hasAlarm)
	plugin(t, c.Node, "emqx_retainer", "load")
	testkit.Eventually(t, "the end of the alarm", func() bool { return !hasAlarm() })
}

func TestZoneNamesItsAuthenticationPlugins(t *testing.T) {
	t.Parallel()
	c := newConfiguredNode(t, annAndBob+"auth.client.1.clientid=pump auth.client.1.password=own")
	for _, step := range []struct{ settings, want string }{
		{"", "ann:first pump:own"},
		{"zone.external.auth_plugins=auth_clientid", "-ann:first pump:own"},
		{"zone.external.auth_plugins=emqx_auth_username", "ann:first -pump:own"},
		{"zone.external.auth_plugins=auth_usernam", "-ann:first -pump:own -:"},
		{"mqtt.allow_anonymous=true", "-ann:first -ann:wrong -:"},
		{"zone.external.auth_plugins=auth_usernam,auth_clientid", "-ann:wrong pump:own"},
		{"zone.external.auth_plugins=auth_clientid", "bob:wrong pump:own -pump:wrong"},
	} {
		testkit.Must(t, c.reload(step.settings))
		c.wantLogins(step.want)
	}
	changed := request(t, c.Node, "PATCH /overrides", `{"set": {"zone.external.auth_plugins": "auth_jtw"}}`)
	if got := fmt.Sprint(changed.header, changed.text); !strings.Contains(got, "names auth_jtw") {
		t.Errorf("got %s, want a warning", got)
	}
	c.wantLog("names auth_usernam, which is no loaded authentication plugin")
}

func TestACLFileHasConditionsOnQoSAndRetain(t *testing.T) {
	t.Parallel()
	const rules = `{deny, all, {publish, [{qos, 2}]}, ["cmd/#"]}. {allow, all, {publish, [{retain, false}]}, ["cmd/#"]}.
		{allow, all, publish, ["$delayed/#"]}. {allow, all, {subscribe, [{qos, [0, 1]}]}, ["cmd/#"]}.`
	for _, padding := range []int{0, 20} { // a long list has an index
		text := strings.Repeat(`{deny, {user, "eve"}, {publish, [{qos, 0}]}, ["other"]}.`, padding) + rules
		c := newConfiguredNode(t, "mqtt.acl_file="+testkit.WriteFile(t, filepath.Join(t.TempDir(), "acl.conf"), []byte(text)))
		sub, pub := connect(t, c.Node, "sub"), connect(t, c.Node, "pub")
		if sub.Subscribe("cmd/#", 2) == nil {
			t.Error("a subscription with QoS 2 was granted")
		}
		sub.subscribe(t, "cmd/#", 1)
		for range 2 { // the second round uses cached decisions
			pub.publish(t, "cmd/a", 1, true, "retained")
			pub.publish(t, "cmd/a", 2, false, "QoS 2")
			pub.publish(t, "cmd/a", 1, false, "allowed")
			sub.want(t, "cmd/a", "allowed")
		}
		pub.publish(t, "$delayed/1/cmd/a", 1, true, "retained")
		pub.publish(t, "$delayed/1/cmd/a", 1, false, "delayed")
		sub.want(t, "cmd/a", "delayed")
	}
}

func TestWillOfADemotedSuperuserFollowsTheRules(t *testing.T) {
	t.Parallel()
	rules := testkit.WriteFile(t, filepath.Join(t.TempDir(), "acl.conf"), []byte(`{allow, all, subscribe, ["#"]}. {allow, all, publish, ["status"]}.`))
	c := newConfiguredNode(t, annAndBob+"mqtt.acl_file="+rules)
	watcher := connect(t, c.Node, "watcher", credentials("bob", "first"))
	watcher.subscribe(t, "#", 1)
	for _, topic := range []string{"valve", "status"} {
		request(t, c.Node, "PUT /device_users/superuser", `{"name": "ann", "superuser": true}`).want(t, 204)
		ann := connect(t, c.Node, "ann", credentials("ann", "first"), func(p *packet.Connect) { p.Will = &packet.Will{Topic: topic, Payload: []byte("gone")} })
		request(t, c.Node, "PUT /device_users/superuser", `{"name": "ann", "superuser": false}`).want(t, 204)
		<-ann.Over()
	}
	watcher.want(t, "status", "gone")
}
