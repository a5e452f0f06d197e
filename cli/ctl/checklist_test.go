package ctl

import (
	"context"
	"crypto/x509"
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node"
	"github.com/lacewing-mqtt/lacewing/node/nodetest"
)

const ownTopics = `{allow, all, pubsub, ["dev/%u/#"]}. {deny, all}.`

// startSecured starts a node that passes the security checks with the rules ownTopics, unless the settings weaken it.
func startSecured(t *testing.T, rules string, settings ...string) *node.Node {
	return start(t, append([]string{
		"mqtt.acl_file=" + testkit.WriteFile(t, filepath.Join(t.TempDir(), "acl.conf"), []byte(rules)),
		"mqtt.allow_anonymous=false", "zone.external.use_username_as_clientid=on", "dashboard.default_user.password=changed",
		"listener.tcp.internal=off", "listener.ssl.external=off", "listener.wss.external=off", "cluster.listen=off",
		"plugins.loaded=auth_username", "auth.user.1.username=ann", "auth.user.1.password=secret", "auth.user.2.username=bob", "auth.user.2.password=secret",
	}, settings...)...)
}

// openItems returns the status of each item that has not passed, apart from those that depend on the machine, and the exit code.
func openItems(t *testing.T, n *node.Node) (string, int) {
	t.Helper()
	out, err := ctl(t.Context(), n, "checklist", "--json", "--skip", "Cluster,alerts,disk", "--skip", "file-descriptors")
	var list api.Checklist
	testkit.Must(t, json.Unmarshal([]byte(out), &list))
	var open []string
	for _, item := range list.Items {
		if len(item.Findings) > 0 {
			t.Logf("%s: %+v", item.Id, item.Findings)
			open = append(open, item.Id+"="+string(item.Status))
		}
	}
	coded, _ := errors.AsType[codedError](err)
	return strings.Join(open, " "), coded.code
}

func TestChecklistSkipsRacksWithoutCopies(t *testing.T) {
	out, _ := ctl(t.Context(), nodetest.Run(t, node.Options{}), "checklist", "--json") // other items fail
	var list api.Checklist
	testkit.Must(t, json.Unmarshal([]byte(out), &list))
	for _, item := range list.Items {
		if (item.Status == api.ChecklistSkipped) != (item.Id == "racks" || item.Id == "failover") {
			t.Errorf("got %s for %s, want only racks and failover to be skipped", item.Status, item.Id)
		}
	}
}

// TestChecklistAgreesWithClients weakens a node in several ways. The checklist must fail exactly for what real clients can do.
func TestChecklistAgreesWithClients(t *testing.T) {
	for name, c := range map[string]struct{ rules, settings, want string }{
		"secured":                   {ownTopics, "", ""},
		"unknown users":             {ownTopics, "zone.external.allow_anonymous=true", "anonymous=failed"},
		"appended rules":            {"{allow, all}. " + ownTopics, "", "topics=failed"},
		"no final rule":             {`{allow, all, pubsub, ["dev/%u/#"]}.`, "", ""},
		"unmatched is allowed":      {`{allow, all, pubsub, ["dev/%u/#"]}.`, "mqtt.acl_nomatch=allow", "topics=failed"},
		"unbound IDs":               {ownTopics, "zone.external.use_username_as_clientid=off", ""},
		"unbound IDs without rules": {ownTopics, "zone.external.enable_acl=off zone.external.use_username_as_clientid=off zone.external.session_user_mismatch=recheck", "topics=failed client_ids=failed"},
		"reserved sessions":         {ownTopics, "zone.external.use_username_as_clientid=off zone.external.session_user_mismatch=reject", ""},
	} {
		t.Run(name, func(t *testing.T) {
			n := startSecured(t, c.rules, strings.Fields(c.settings)...)
			if got, code := openItems(t, n); got != c.want || (code == exitNotReady) != (got != "") {
				t.Errorf("the checklist reports %q with exit code %d, want %q", got, code, c.want)
			}
			m := n.Engine().Metrics()
			if m[engine.SessionsCreated]+m[engine.ConnackAuthError]+m[engine.AuthAnonymous]+m[engine.PublishAuthError] != 0 {
				t.Errorf("the checklist has changed counters: %v", m)
			}
			if got := tryClients(t, n); got != c.want {
				t.Errorf("clients find %q, want %q", got, c.want)
			}
		})
	}
}

// tryClients returns what real clients can do, in the form of openItems.
func tryClients(t *testing.T, n *node.Node) string {
	login := func(id, user string) (*testclient.Client, error) {
		c, err := testclient.Dial(n.Addr("mqtt:tcp external"), packet.Connect{
			Version: packet.V5, CleanStart: true, ClientID: id, Username: user, HasUsername: true, Password: []byte("secret"), HasPassword: true,
		})
		if err == nil {
			t.Cleanup(func() { c.Close() })
		}
		return c, err
	}
	var open []string
	if _, err := login("nobody", "nobody"); err == nil {
		open = append(open, "anonymous=failed")
	}
	ann, err := login("ann", "ann")
	testkit.Must(t, err)
	if ann.Publish("dev/bob/cmd", 1, false, "stop") == nil {
		open = append(open, "topics=failed")
	}
	_, _ = login("ann", "bob") // the owner of the session tells the result
	if v, _ := n.Engine().VitalsOf("ann"); v.Username != "ann" {
		open = append(open, "client_ids=failed")
	}
	return strings.Join(open, " ")
}

func TestChecklistItems(t *testing.T) {
	broken := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if user := r.FormValue("username"); user == "admin" {
			t.Error("an external server is asked about a real account")
		}
		w.WriteHeader(http.StatusServiceUnavailable)
	}))
	defer broken.Close()
	for _, c := range []struct {
		settings, command, want string
		code                    int
	}{
		{"listener.tcp.internal=127.0.0.1:0 zone.internal.enable_acl=off", "", "topics=failed", exitNotReady},
		{"plugins.loaded=auth_username,sn mqtt.sn.port=127.0.0.1:0 mqtt.sn.username=ann mqtt.sn.password=secret", "", "anonymous=failed client_ids=failed", exitNotReady},
		{"", "admins add ops public", "known_credentials=failed", exitNotReady},
		{"zone.lax.enable_acl=off", "tenants add acme --zone lax", "topics=failed", exitNotReady},
		{"zone.external.enable_acl=off zone.external.mountpoint=%u/", "", "", 0},
		{"zone.external.mountpoint=%c/ zone.external.use_username_as_clientid=off zone.external.session_user_mismatch=reject", "", "client_ids=failed", exitNotReady},
		{"listener.tcp.external=0.0.0.0:0 listener.tcp.external.proxy_protocol=on", "", "tls=unknown", exitUndecided},
		{"dashboard.default_user.password=public", "users add guest guest", "admin_password=failed known_credentials=failed", exitNotReady},
		{"listener.ssl.external=127.0.0.1:0 store.durability=off log.level=info", "config set log.level error",
			"certificates=failed durability=failed log_level=failed overrides=failed", exitNotReady},
		{"plugins.loaded=auth_http auth.http.auth_req=" + broken.URL + " auth.http.acl_req=" + broken.URL, "", "anonymous=unknown topics=unknown", exitUndecided},
	} {
		t.Run(c.want, func(t *testing.T) {
			n := startSecured(t, ownTopics, strings.Fields(c.settings)...)
			if c.command != "" {
				_, err := ctl(t.Context(), n, strings.Fields(c.command)...)
				testkit.Must(t, err)
			}
			if got, code := openItems(t, n); got != c.want || code != c.code {
				t.Errorf("got %q with exit code %d, want %q with %d", got, code, c.want, c.code)
			}
		})
	}
}

func TestChecklistTriesUsersOnEachOther(t *testing.T) {
	const wide = "topics=unknown"
	for name, c := range map[string]struct{ rules, settings, commands, want string }{
		"pattern of users with all topics": {rules: `{allow, {user, {re, "^(ann|bob)"}}, pubsub, ["#"]}.`, want: wide},
		"only superusers":                  {commands: "users superuser ann on;users superuser bob on", want: wide},
		"every list allows all":            {commands: "acl user set ann allow~all~#;acl user set bob allow~all~#", want: wide},
		"commands of all devices":          {rules: `{allow, all, subscribe, ["dev/+/cmd"]}.`, want: wide},
		"two wildcards":                    {rules: `{allow, all, publish, ["+/+/cmd"]}.`, want: wide},
		"pattern of users":                 {rules: `{allow, {user, {re, "^(ann|bob)"}}, pubsub, ["dev/#"]}.`, want: wide},
		"network":                          {rules: `{allow, {ipaddr, "10.0.0.0/8"}, pubsub, ["dev/#"]}.`, want: wide},
		"wide rule within a mountpoint":    {rules: `{allow, all, subscribe, ["dev/+/cmd"]}.`, settings: "zone.external.mountpoint=dev/", want: wide},

		"shared topics":        {rules: `{allow, all, subscribe, ["firmware/#", "dev/all"]}.`},
		"one superuser":        {commands: "users superuser ann on"},
		"one application":      {rules: `{allow, {user, "ann"}, pubsub, ["dev/#"]}. {allow, {ipaddr, "10.0.0.5"}, pubsub, ["dev/#"]}.`},
		"wide rule after deny": {rules: ownTopics + `{allow, all, subscribe, ["dev/+/cmd"]}.`},
	} {
		t.Run(name, func(t *testing.T) {
			n := startSecured(t, c.rules+ownTopics, strings.Fields(c.settings)...)
			for command := range strings.FieldsFuncSeq(c.commands, func(r rune) bool { return r == ';' }) {
				args := strings.Fields(command)
				args[len(args)-1] = strings.ReplaceAll(args[len(args)-1], "~", " ")
				_, err := ctl(t.Context(), n, args...)
				testkit.Must(t, err)
			}
			if got, _ := openItems(t, n); got != c.want {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}

func TestChecklistRisks(t *testing.T) {
	ca := testkit.NewCA(t)
	caFile, _ := ca.Write(t, t.TempDir())
	listenWith := func(template x509.Certificate) string {
		cert, key := ca.Issue(t, template).Write(t, t.TempDir())
		return "listener.ssl.external=127.0.0.1:0 listener.ssl.external.certfile=" + cert + " listener.ssl.external.keyfile=" + key + " "
	}
	nameless := testkit.LeafTemplate("server")
	nameless.DNSNames, nameless.IPAddresses = nil, nil
	withTLS := listenWith(testkit.LeafTemplate("server"))
	const (
		reserved  = "zone.external.use_username_as_clientid=off zone.external.session_user_mismatch=reject "
		subscribe = "plugins.loaded=auth_username,modules module.subscription=on module.subscription.1.topic="
	)
	for _, c := range []struct{ settings, want string }{
		{"zone.external.mountpoint=dev/%u", "topics=failed"},
		{"listener.tcp.external.mountpoint=${username}-", "topics=failed"},
		{"zone.external.mountpoint=plant", "topics=unknown"},
		{"zone.external.enable_ban=off", "anonymous=failed"},
		{reserved + subscribe + "dev/%c/cmd", "client_ids=unknown"},
		{reserved + subscribe + "dev/%u/%c", ""},
		{subscribe + "dev/%c/cmd", ""},
		{listenWith(nameless), "certificates=unknown"},
		{withTLS + "listener.ssl.external.ciphers=RC4-SHA,DES-CBC3-SHA", "tls=failed"},
		{withTLS + "listener.ssl.external.ciphers=DES-CBC3-SHA,ECDHE-ECDSA-AES128-GCM-SHA256", ""},
		{withTLS + "listener.ssl.external=0.0.0.0:0 listener.ssl.external.proxy_protocol=on", ""},
		{withTLS + "listener.ssl.external=0.0.0.0:0 listener.ssl.external.proxy_protocol=on listener.ssl.external.peer_cert_login=on " +
			"listener.ssl.external.verify=verify_peer listener.ssl.external.fail_if_no_peer_cert=on listener.ssl.external.cacertfile=" + caFile, "tls=unknown"},
	} {
		if got, _ := openItems(t, startSecured(t, ownTopics, strings.Fields(c.settings)...)); got != c.want {
			t.Errorf("%s: got %q, want %q", c.settings, got, c.want)
		}
	}
}

func TestCommandsWarnOfRulesThatNeverMatch(t *testing.T) {
	n := startSecured(t, "{allow, all}. "+ownTopics)
	file := n.Config().Path("mqtt.acl_file")
	for _, args := range [][]string{{"reload"}, {"list"}, {"import", file, "--dry-run"}, {"import", file}} {
		var out strings.Builder
		c := Command()
		c.SetArgs(append([]string{"--data-dir", dataDir(n), "acl"}, args...))
		c.SetOut(&out)
		c.SetErr(&out)
		if err := c.ExecuteContext(t.Context()); err != nil || strings.Count(out.String(), "never matches") != 2 {
			t.Errorf("%s: got %v and no warning for each rule:\n%s", args, err, &out)
		}
	}
}

func TestChecklistFindsRightsOfUnverifiedClientIDs(t *testing.T) {
	for rule, want := range map[string]string{
		`{allow, {client, "backend"}, pubsub, ["#"]}.`:                                   "client_ids=failed",
		`{allow, all, pubsub, ["dev/%c/#"]}.`:                                            "client_ids=failed",
		`{allow, all, pubsub, ["dev/%u/%c/#"]}. {deny, {client, "old"}, pubsub, ["#"]}.`: "",
	} {
		n := startSecured(t, rule+" {deny, all}.", "zone.external.use_username_as_clientid=off", "zone.external.session_user_mismatch=reject")
		if got, _ := openItems(t, n); got != want {
			t.Errorf("%s: the checklist reports %q, want %q", rule, got, want)
		}
	}
}

func TestChecklistFindsTheCookieOfTheManual(t *testing.T) {
	guide, err := os.ReadFile("../../docs/guides/cluster.md")
	testkit.Must(t, err)
	_, rest, _ := strings.Cut(string(guide), "node.cookie = ")
	n := startSecured(t, ownTopics, "node.cookie="+strings.Fields(rest)[0])
	if out, _ := ctl(t.Context(), n, "checklist"); !strings.Contains(out, "example from the manual") {
		t.Errorf("the cookie passes:\n%s", out)
	}
}

// superusers is an embedder's authenticator that does not state what it proves.
type superusers struct{}

func (superusers) Authenticate(_ context.Context, r *engine.ConnectRequest) engine.Decision {
	if string(r.Password) != "secret" {
		return engine.Decision{}
	}
	return engine.Decision{Result: engine.Allow, Superuser: true}
}

func TestChecklistDoesNotPassWhatItCannotTell(t *testing.T) {
	n := startSecured(t, ownTopics)
	n.Engine().AddAuthenticator("own", 1, superusers{})
	want := func(verdict string) {
		t.Helper()
		if got, code := openItems(t, n); got != verdict || code != exitUndecided {
			t.Errorf("got %q with exit code %d, want %q", got, code, verdict)
		}
	}
	for _, user := range []string{"backend", "pump1", "pump2"} {
		want("client_ids=unknown")
		nodetest.Dial(t, n.Addr("mqtt:tcp external"), packet.Connect{
			Version: packet.V5, ClientID: user, Username: user, HasUsername: true, Password: []byte("secret"), HasPassword: true,
		})
	}
	want("topics=unknown client_ids=unknown")
	_, err := ctl(t.Context(), n, "config", "set", "listener.tcp.other", "127.0.0.1:0") // a node without any listener fails the item "serving"
	testkit.Must(t, err)
	_, err = ctl(t.Context(), n, "listeners", "stop", "mqtt:tcp", "external")
	testkit.Must(t, err)
	want("anonymous=unknown known_credentials=unknown topics=unknown client_ids=unknown tls=unknown")
}

func TestChecklistFixRestoresAHiddenValue(t *testing.T) {
	n := startSecured(t, ownTopics, "mqtt.acl_nomatch=deny")
	_, err := ctl(t.Context(), n, "config", "set", "mqtt.acl_nomatch", "allow")
	testkit.Must(t, err)
	out, _ := ctl(t.Context(), n, "checklist", "--skip", "security,resources,cluster,alerts") // overrides fails
	_, command, _ := strings.Cut(out, "lacewing ctl ")
	command, _, _ = strings.Cut(command, "\n")
	_, err = ctl(t.Context(), n, strings.Fields(command)...)
	testkit.Must(t, err)
	if got, _ := openItems(t, n); got != "" || n.Config().String("mqtt.acl_nomatch") != "deny" {
		t.Errorf("after %q, the checklist reports %q", command, got)
	}
}
