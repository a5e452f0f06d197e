package command

import (
	"cmp"
	"crypto/hmac"
	"crypto/sha256"
	"crypto/tls"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/internal/risk"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

const (
	rulesByUser  = `{allow, {user, "backend"}, pubsub, ["dev/#"]}. {allow, all, pubsub, ["dev/${username}/#"]}. {deny, all}.`
	rulesByID    = `{allow, {client, "backend"}, pubsub, ["dev/#"]}. {allow, all, pubsub, ["dev/${clientid}/#"]}. {deny, all}.`
	strongSecret = "5d1c0b7e9a3f48625d1c0b7e9a3f4862"
	// unboundIDs lets users choose their client IDs, but not those of other users' sessions.
	unboundIDs = " zone.external.use_username_as_clientid=off zone.external.session_user_mismatch=reject "
)

// login is how a client connects. Its zero value is the device pump1 with its password, without TLS.
type login struct {
	id, user, password string
	from               string // the address in a PROXY header
	useTLS             bool
}

// setup is a change to a secure node, with the checklist's verdict.
type setup struct {
	name, rules string
	settings    string   // key=value pairs with the placeholders of a site; "~" is a space
	command     []string // of ctl, after the start
	device      login    // the valid device
	want        string   // the items that do not pass
	isDaily     bool     // the merge check skips it
	// misuse reports whether a real client can do what it should not. It must agree with the verdict, and fail after the fixes.
	misuse func(*site) bool
	// byHand does what the fixes describe in words. The test then runs their commands.
	byHand func(*site)
}

// site is a running setup.
type site struct {
	*testkit.Node
	t            *testing.T
	device       login
	ca           *testkit.Cert
	tlsAddress   string
	placeholders *strings.Replacer
}

// confirm checks the verdict with real clients, applies the recommended fixes, and checks again.
func (c setup) confirm(t *testing.T) {
	s := startSite(t, c)
	verdict, fixes := s.runChecklist()
	if verdict != c.want {
		t.Errorf("got the verdict %q, want %q", verdict, c.want)
	}
	for _, kind := range risk.All {
		if strings.Contains(s.Log.String(), kind.Warning) && !strings.Contains(verdict, kind.Item+"=") {
			t.Errorf("%s passes despite the warning %q", kind.Item, kind.Warning)
		}
	}
	testkit.Must(t, s.publish(s.device, "dev/pump1/status"))
	// The session of the previous client is reserved until the node has seen it disconnect, so a login may need another attempt.
	if c.want != "" {
		testkit.Eventually(t, "the misuse to succeed", func() bool { return c.misuse(s) })
	}
	if c.byHand != nil {
		c.byHand(s)
	}
	var applied []string
	for len(fixes) > 0 {
		if slices.Contains(applied, fixes[0]) {
			t.Fatalf("the fix has not helped: %s", fixes[0])
		}
		applied = append(applied, fixes[0])
		for _, command := range strings.Split(strings.ReplaceAll(fixes[0], "&&", ""), "lacewing ctl ")[1:] {
			s.ctl(s.expand(command)...)
		}
		_, fixes = s.runChecklist()
	}
	testkit.Retry(t, func() error { return s.publish(s.device, "dev/pump1/status") })
	if c.misuse(s) {
		t.Error("the misuse succeeds although the checklist passes")
	}
}

func startSite(t *testing.T, c setup) *site {
	s := &site{
		Node: testkit.NewNodes(t, "n", 1)[0], t: t, device: c.device, tlsAddress: testkit.Address(t),
		ca: testkit.NewCA(t),
	}
	certFile, keyFile := s.ca.Issue(t, testkit.LeafTemplate("broker")).Write(t, t.TempDir())
	port := func(address string) string { return address[strings.LastIndex(address, ":")+1:] }
	s.placeholders = strings.NewReplacer("CERTFILE", certFile, "KEYFILE", keyFile, "CAFILE", s.write(string(s.ca.PEM())), "APIKEYS", s.write("admin:public\n"),
		"FILE", s.write(rulesByUser), "RULES", "allow all dev/${username}/#", "CLAIM", "sub", "NAME", "pump1", "ID", "admin",
		"=8883", "="+port(s.tlsAddress), "=1883", "="+port(s.MQTT), "~", " ")
	s.Settings["mqtt.acl_file"] = s.write(cmp.Or(c.rules, rulesByUser))
	s.Settings["management.listener.http"] = testkit.Address(t)
	const secure = "mqtt.allow_anonymous=false zone.external.use_username_as_clientid=on dashboard.default_user.password=changed " +
		"plugins.loaded=management,dashboard,auth_username auth.user.1.username=pump1 auth.user.1.password=" + strongSecret + " "
	for _, pair := range s.expand(secure + c.settings) {
		key, value, _ := strings.Cut(pair, "=")
		s.Settings[key] = value
	}
	if !strings.Contains(s.Settings["plugins.loaded"], "auth_username") { // a configured user would load that plugin
		delete(s.Settings, "auth.user.1.username")
		delete(s.Settings, "auth.user.1.password")
	}
	startAndAwait(t, s.Node)
	if c.command != nil {
		s.ctl(c.command...)
	}
	return s
}

func startAndAwait(t *testing.T, n *testkit.Node) {
	n.Start(t)
	testkit.Retry(t, func() error {
		if err := n.Get("/readyz", nil); err != nil {
			return fmt.Errorf("%w\n%s", err, &n.Log)
		}
		return nil
	})
}

func (s *site) write(text string) string {
	return testkit.WriteFile(s.t, filepath.Join(s.t.TempDir(), "file"), []byte(text))
}

// expand splits text into words, and fills in the placeholders.
func (s *site) expand(text string) (words []string) {
	for word := range strings.FieldsSeq(text) {
		words = append(words, s.placeholders.Replace(word))
	}
	return words
}

// ctl runs a command, and answers any prompt with strongSecret.
func (s *site) ctl(args ...string) {
	s.t.Helper()
	cmd := s.Ctl(args...)
	cmd.Stdin = strings.NewReader(strongSecret + "\n")
	if out, err := cmd.CombinedOutput(); err != nil {
		s.t.Fatalf("%s: %v: %s", args, err, out)
	}
}

// runChecklist returns the security items that have not passed, and their fixes.
func (s *site) runChecklist() (verdict string, fixes []string) {
	s.t.Helper()
	out, exit := s.Ctl("checklist", "--json", "--skip", "resources,cluster,operations").Output()
	var list api.Checklist
	testkit.Must(s.t, json.Unmarshal(out, &list))
	var open []string
	for _, item := range list.Items {
		for _, f := range item.Findings {
			s.t.Logf("%s: %s Fix: %s", item.Id, f.Message, f.Fix)
			open = append(open, item.Id+"="+string(item.Status))
			fixes = append(fixes, f.Fix)
		}
	}
	if (exit == nil) != (len(open) == 0) {
		s.t.Errorf("got the exit status %v for %s", exit, open)
	}
	return strings.Join(slices.Compact(open), " "), fixes
}

// publish connects a client, and returns nil if its message is accepted.
func (s *site) publish(l login, topic string) error {
	address := s.MQTT
	if l.useTLS {
		address = s.tlsAddress
	}
	conn, err := net.Dial("tcp", address)
	if err != nil {
		return err
	}
	defer conn.Close()
	if l.from != "" {
		fmt.Fprintf(conn, "PROXY TCP4 %s 127.0.0.1 50000 1883\r\n", l.from) // the login reports a failure
	}
	if l.useTLS {
		conn = tls.Client(conn, &tls.Config{RootCAs: s.ca.Pool(), ServerName: "127.0.0.1", Certificates: s.ca.Issue(s.t, testkit.LeafTemplate("pump1")).TLS()})
	}
	session, err := testclient.Over(conn, packet.Connect{
		Version: packet.V5, CleanStart: true, ClientID: cmp.Or(l.id, "pump1"),
		Username: cmp.Or(l.user, "pump1"), HasUsername: true, Password: []byte(cmp.Or(l.password, strongSecret)), HasPassword: true,
	})
	if err != nil {
		return err
	}
	client := testclient.Run(session, 0)
	defer client.Close()
	return client.Publish(topic, 1, false, "stop")
}

// controlsPump2 is the misuse in which any of the logins publishes to another device's topic.
func controlsPump2(logins ...login) func(*site) bool {
	return func(s *site) bool {
		return slices.ContainsFunc(logins, func(l login) bool { return s.publish(l, "dev/pump2/cmd") == nil })
	}
}

func signToken(secret, subject string) string {
	encode := base64.RawURLEncoding.EncodeToString
	signed := encode([]byte(`{"alg":"HS256"}`)) + "." + encode([]byte(`{"sub":"`+subject+`"}`))
	mac := hmac.New(sha256.New, []byte(secret))
	mac.Write([]byte(signed))
	return signed + "." + encode(mac.Sum(nil))
}
