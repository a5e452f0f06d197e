//go:build integration

package authldap

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/go-ldap/ldap/v3"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/servertest"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/plugintest"
)

// directory is a slapd that a test runs.
type directory struct {
	*servertest.Process
	clear, secure string // addresses
	certificates  string // folder
}

const admin = "cn=root,dc=emqx,dc=io"

// start starts a server with the entries in testdata, which outlive Stop.
func start(t testing.TB) *directory {
	t.Helper()
	return startWith(t, func(config string) string { return config })
}

// startWith is start with a changed slapd.conf.
func startWith(t testing.TB, edit func(config string) string) *directory {
	t.Helper()
	program, dir := testkit.Program(t, "slapd"), t.TempDir()
	testdata, err := filepath.Abs("testdata")
	if err != nil {
		t.Fatal(err)
	}
	d := &directory{
		clear: testkit.Address(t), secure: testkit.Address(t),
		certificates: testkit.Certificates(t),
	}
	text := strings.NewReplacer("DIR", dir, "TESTDATA", testdata, "CERTS", d.certificates).Replace(`
include /etc/ldap/schema/core.schema
include /etc/ldap/schema/cosine.schema
include TESTDATA/mqtt.schema
include TESTDATA/old.schema
modulepath /usr/lib/ldap
moduleload back_mdb
TLSCACertificateFile CERTS/ca.pem
TLSCertificateFile CERTS/cert.pem
TLSCertificateKeyFile CERTS/key.pem
access to attrs=userPassword by anonymous auth by * none
access to * by * read
database mdb
suffix dc=emqx,dc=io
rootdn cn=root,dc=emqx,dc=io
rootpw public
directory DIR
dbnosync
`)
	file := filepath.Join(dir, "slapd.conf")
	if err := os.WriteFile(file, []byte(edit(text)), 0o600); err != nil {
		t.Fatal(err)
	}
	d.Process = servertest.Run(t, testkit.Listening("tcp", d.clear), program, "-f", file, "-h", "ldap://"+d.clear+" ldaps://"+d.secure, "-d", "0")
	entries, err := os.ReadFile("testdata/clients.ldif")
	if err != nil {
		t.Fatal(err)
	}
	d.add(t, string(entries))
	return d
}

// What the manual has people type, and what comes of it.
func TestManual(t *testing.T) {
	d, typed := start(t), plugintest.ManualPage(t, "auth-ldap.md", "Example")
	testkit.Program(t, "slappasswd")
	if out := plugintest.Shell(t, typed.Typed[0], "LDAPURI=ldap://"+d.clear); !strings.Contains(out, "adding new entry") {
		t.Fatalf("got %s", out)
	}
	typed.Try(t, broker(t, d, append(typed.Settings, "auth.ldap.servers="+d.clear)...), "")
}

// add gives ldapadd what somebody would.
func (d *directory) add(t testing.TB, ldif string) {
	t.Helper()
	c := exec.Command(testkit.Program(t, "ldapadd"), "-x", "-H", "ldap://"+d.clear, "-D", admin, "-w", "public")
	c.Stdin = strings.NewReader(ldif)
	if out, err := c.CombinedOutput(); err != nil {
		t.Fatalf("ldapadd: %v\n%s", err, out)
	}
}

// admin returns a connection that may change every entry.
func (d *directory) admin(t testing.TB) *ldap.Conn {
	t.Helper()
	c, err := ldap.DialURL("ldap://" + d.clear)
	testkit.Must(t, err)
	t.Cleanup(func() { _ = c.Close() })
	testkit.Must(t, c.Bind(admin, "public"))
	return c
}

func broker(t testing.TB, d *directory, settings ...string) *plugintest.Broker {
	t.Helper()
	return plugintest.Start(t, Descriptor(), append([]string{"auth.ldap.servers=" + d.clear, "mqtt.allow_anonymous=false"}, settings...)...)
}

func login(b *plugintest.Broker, name, password string) packet.ReasonCode {
	_, code := b.Login(plugintest.User("c-"+name, name, password))
	return code
}

// logsIn is for testkit.Retry.
func logsIn(b *plugintest.Broker, name, password string) func() error {
	return func() error {
		if code := login(b, name, password); code != packet.Success {
			return fmt.Errorf("%s: got %v, want to be let in", name, code)
		}
		return nil
	}
}

// rights tells what a client may do with a topic: 1 to subscribe, 2 to publish, 3 for both.
func rights(c *plugintest.Client, topic string) (n int) {
	if c.Subscribe(topic) < 0x80 {
		n++
	}
	if c.Publish(topic, "", false) < 0x80 {
		n += 2
	}
	return n
}

func TestDirectory(t *testing.T) {
	d := start(t)
	wrong := packet.BadUserNameOrPassword
	for _, method := range []string{"compare", "bind"} {
		settings := []string{"auth.ldap.method=" + method}
		if method == "bind" { // then the broker need not be able to read passwords
			settings = append(settings, "auth.ldap.bind_dn=")
		}
		b := broker(t, d, settings...)
		for _, tt := range []struct {
			name, password string
			want           packet.ReasonCode
		}{
			{"ann", "public", packet.Success},
			{"ann", "Public", wrong},
			{"ann", "", wrong},
			{"", "public", wrong},
			{"bob", "public", packet.NotAuthorized}, // not enabled
			{"eve", "public", packet.NotAuthorized}, // no mqttUser
			{"tom", "public", wrong},                // no password
			{"kim", "public", packet.NotAuthorized}, // left to others, and there are none
		} {
			if got := login(b, tt.name, tt.password); got != tt.want {
				t.Errorf("%s: %q, %q: got %v, want %v", method, tt.name, tt.password, got, tt.want)
			}
		}
	}
	ann := broker(t, d, "mqtt.acl_nomatch=deny").Connect(plugintest.User("c", "ann", "public"))
	for topic, want := range map[string]int{"ann/out/x/y": 2, "ann/in/x": 1, "ann/chat": 3} {
		if got := rights(ann, topic); got&want != want {
			t.Errorf("ann and %s: got %d, want %d", topic, got, want)
		}
	}
}

// A name is data, whatever it is: no part of a distinguished name or of a filter.
func TestNames(t *testing.T) {
	d := start(t)
	names := []string{
		"kim bob", `a"b'c`, "%u", "#1", "+", "$1", "*", "(a)(b)", `a\b`, "a,ou=device", "a+uid=ann", "a;b", "<a>", "a=b", " a", "日本", strings.Repeat("x", 200), "*)(uid=*",
	}
	c := d.admin(t)
	for i, name := range names {
		r := ldap.NewAddRequest((&ldap.DN{RDNs: []*ldap.RelativeDN{{Attributes: []*ldap.AttributeTypeAndValue{{Type: "uid", Value: name}}}}}).String()+",ou=device,dc=emqx,dc=io", nil)
		r.Attribute("objectClass", []string{"mqttDevice", "mqttUser", "mqttSecurity"})
		r.Attribute("uid", []string{name})
		r.Attribute("userPassword", []string{fmt.Sprint("p", i)})
		if err := c.Add(r); err != nil {
			t.Errorf("add %.20q: %v", name, err)
		}
	}
	for _, filter := range []string{"", "(uid=%u)"} {
		b := broker(t, d, "auth.ldap.method=bind", "auth.ldap.filter="+filter)
		for i, name := range names {
			if got := login(b, name, fmt.Sprint("p", i)); got != packet.Success {
				t.Errorf("filter %q, %.20q: got %v", filter, name, got)
			}
			if got := login(b, name, fmt.Sprint("p", i+1)); got != packet.BadUserNameOrPassword {
				t.Errorf("filter %q, %.20q with another's password: got %v", filter, name, got)
			}
		}
		for _, name := range []string{"ann,ou=device,dc=emqx,dc=io", "x)(uid=ann", "an*", "uid=ann", strings.Repeat("x", 1000)} {
			if got := login(b, name, "public"); got != packet.NotAuthorized {
				t.Errorf("filter %q, %q: got %v, want to be unknown", filter, name, got)
			}
		}
	}
}

// The keys and entries of EMQ 2.3.
func TestOldEntries(t *testing.T) {
	d := start(t)
	d.add(t, `dn: ou=auth,dc=emqx,dc=io
objectClass: organizationalUnit
ou: auth

dn: cn=ann,ou=auth,dc=emqx,dc=io
objectClass: oldUser
cn: ann
username: ann
password: 2bb80d537b1da3e38bd30361aa855686bde0eacd7162fef6a25fe97bf527a25b

dn: cn=pump1,ou=auth,dc=emqx,dc=io
objectClass: oldUser
cn: pump1
username: pump1
password: 2bb80d537b1da3e38bd30361aa855686bde0eacd7162fef6a25fe97bf527a25b
`)
	for _, tt := range []struct {
		dn, id, name, password string
		want                   packet.ReasonCode
	}{
		{"cn=%u", "c", "ann", "secret", packet.Success},
		{"cn=%u", "c", "ann", "Secret", packet.BadUserNameOrPassword},
		{"cn=%u", "c", "tom", "secret", packet.NotAuthorized},
		{"cn=%c", "pump1", "any", "secret", packet.Success},
		{"cn=%c", "pump2", "ann", "secret", packet.NotAuthorized},
	} {
		b := broker(t, d, "auth.ldap.auth_dn="+tt.dn+",ou=auth,dc=emqx,dc=io", "auth.ldap.password_hash=sha256", "auth.ldap.timeout=30")
		if _, got := b.Login(plugintest.User(tt.id, tt.name, tt.password)); got != tt.want {
			t.Errorf("%+v: got %v", tt, got)
		}
	}
}

func TestTLS(t *testing.T) {
	d := start(t)
	for name, settings := range map[string][]string{
		"LDAPS":    {"auth.ldap.servers=" + d.secure, "auth.ldap.ssl=true"},
		"StartTLS": {"auth.ldap.ssl.starttls=on"},
	} {
		t.Run(name, func(t *testing.T) {
			plugintest.TLSServer{
				Prefix: "auth.ldap.ssl", CAFile: filepath.Join(d.certificates, "ca.pem"), Login: plugintest.User("c", "ann", "public"),
				Start: func(t *testing.T, keys ...string) *plugintest.Broker {
					return broker(t, d, append(keys, settings...)...)
				},
			}.CheckVerification(t)
		})
	}
}

// The server is restarted, hangs, and is away at the start. Another one may stand in.
func TestAway(t *testing.T) {
	d := start(t)
	b := broker(t, d)
	all := func(when string) {
		var wait sync.WaitGroup
		for i := range 30 {
			wait.Go(func() {
				if _, code := b.Login(plugintest.User(fmt.Sprint("c", i), "ann", "public")); code != packet.Success {
					t.Errorf("%s: got %v", when, code)
				}
			})
		}
		wait.Wait()
	}
	all("first")
	d.Stop()
	d.Start()
	running, _ := b.Plugins.Running(name)
	testkit.Retry(t, running.(*authLDAP).server.Err) // it may have been looked after just then
	all("after a restart, when all connections are dead")

	b = broker(t, d, "auth.ldap.timeout=1s")
	testkit.Retry(t, logsIn(b, "ann", "public"))
	d.Pause()
	if got := login(b, "ann", "public"); got != packet.ServerUnavailable {
		t.Errorf("it hangs: got %v", got)
	}
	d.Resume()
	testkit.Retry(t, logsIn(b, "ann", "public"))

	d.Stop()
	late := broker(t, d, fmt.Sprintf("auth.ldap.servers=127.0.0.1:%d,%s", testkit.Port(t), d.clear))
	if got := login(late, "ann", "public"); got != packet.ServerUnavailable {
		t.Errorf("away at the start: got %v", got)
	}
	d.Start()
	testkit.Retry(t, logsIn(late, "ann", "public"))
}

func wantLogin(t *testing.T, b *plugintest.Broker, name, password string, want packet.ReasonCode) {
	t.Helper()
	if got := login(b, name, password); got != want {
		t.Errorf("%q with the password %q: got %v, want %v", name, password, got, want)
	}
}

// wantAlert waits until the health of the plugin has an entry that contains the text.
func wantAlert(t *testing.T, b *plugintest.Broker, text string) {
	t.Helper()
	running, _ := b.Plugins.Running(name)
	testkit.Retry(t, func() error {
		if got := fmt.Sprint(running.(*authLDAP).Health()); !strings.Contains(got, text) {
			return fmt.Errorf("got the alerts %s, want one with %q", got, text)
		}
		return nil
	})
}

func TestClientGetsTheSpellingOfItsEntry(t *testing.T) {
	d := start(t)
	d.add(t, `dn: uid=Kim,ou=device,dc=emqx,dc=io
objectClass: mqttDevice
objectClass: mqttUser
objectClass: mqttSecurity
uid: Kim
uid: kimberly
userPassword: {SHA}YcmysX23eieEG77qv/kjRIsPY4g=
mqttPubSubTopic: home/%u
`)
	for _, tt := range []struct{ filter, typed, want string }{
		{"", "KIM", "Kim"}, {"", "\uff4b\uff49\uff4d", "Kim"}, {"(uid=${username})", " kim", "Kim"}, {"(|(cn=%c)(uid=%u))", "KIMBERLY", "kimberly"},
	} {
		c := broker(t, d, "auth.ldap.filter="+tt.filter, "auth.ldap.acl_nomatch=deny").Connect(plugintest.User("c", tt.typed, "public"))
		if own, typed := rights(c, "home/"+tt.want), rights(c, "home/"+tt.typed); own != 3 || typed != 0 {
			t.Errorf("%+v: got the rights %d for the stored name and %d for the typed one, want 3 and 0", tt, own, typed)
		}
	}
}

func TestRefusedStartTLSIsReported(t *testing.T) {
	d := startWith(t, func(config string) string { return strings.ReplaceAll(config, "\nTLS", "\n#TLS") })
	// Without auth.ldap.ssl, which StartTLS implies. If the key were ignored, the login would succeed in clear text.
	b := broker(t, d, "auth.ldap.ssl.starttls=true")
	wantLogin(t, b, "ann", "public", packet.ServerUnavailable)
	wantAlert(t, b, "StartTLS")
}

func TestMissingContainerAdmitsNobodyAsAnonymous(t *testing.T) {
	d := startWith(t, func(config string) string {
		return strings.Replace(config, "access to * ", "access to dn.base=ou=device,dc=emqx,dc=io by * none\naccess to * ", 1)
	})
	for key, settings := range map[string][]string{
		"auth.ldap.device_dn": {"auth.ldap.device_dn=ou=typo,dc=emqx,dc=io"},
		"auth.ldap.auth_dn":   {"auth.ldap.auth_dn=cn=%u,ou=typo,dc=emqx,dc=io"},
	} {
		b := broker(t, d, append(settings, "mqtt.allow_anonymous=true")...)
		wantLogin(t, b, "ann", "wrong", packet.ServerUnavailable)
		b.Misses(key)
	}
	// A broker that may read the entries but not their container still admits known users.
	b := broker(t, d, "auth.ldap.bind_dn=", "auth.ldap.method=bind")
	wantAlert(t, b, "may not read")
	wantLogin(t, b, "ann", "public", packet.Success)
}

func TestSearchByMissingCertificateIsRejected(t *testing.T) {
	b := broker(t, start(t), "auth.ldap.filter=(&(uid=%u)(!(cn=%C)))", "mqtt.allow_anonymous=true")
	wantLogin(t, b, "ann", "wrong", packet.BadUserNameOrPassword)
}

func TestHungServerIsPassedOver(t *testing.T) {
	first, second := start(t), start(t)
	brokers := func() (all []*plugintest.Broker) {
		for _, settings := range [][]string{{"auth.ldap.method=bind"}, {"auth.ldap.method=bind", "auth.ldap.bind_dn="}} {
			all = append(all, broker(t, first, append(settings, "auth.ldap.timeout=1s", "auth.ldap.servers="+first.clear+","+second.clear)...))
		}
		return all
	}
	connected := brokers()
	for _, b := range connected {
		testkit.Retry(t, logsIn(b, "ann", "public"))
	}
	first.Pause()
	for _, b := range append(connected, brokers()...) {
		testkit.Retry(t, logsIn(b, "ann", "public"))
	}
	first.Resume()
}

func BenchmarkLogin(b *testing.B) {
	d := start(b)
	k := broker(b, d, "auth.ldap.pool=64")
	plugintest.Logins(b, k, "ann", "public")
}
