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

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testport"
	"github.com/lacewing-mqtt/lacewing/internal/testprogram"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/plugintest"
)

// directory is a slapd that a test runs.
type directory struct {
	*plugintest.Process
	clear, secure string // addresses
	certificates  string // folder
}

const admin = "cn=root,dc=emqx,dc=io"

// start starts one with what testdata has. Its entries are typed by ldapadd, and outlive Stop.
func start(t testing.TB) *directory {
	t.Helper()
	program, dir := testprogram.Find(t, "slapd"), t.TempDir()
	testdata, err := filepath.Abs("testdata")
	if err != nil {
		t.Fatal(err)
	}
	d := &directory{
		clear: testport.Address(t), secure: testport.Address(t),
		certificates: plugintest.Certificates(t),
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
`)
	file := filepath.Join(dir, "slapd.conf")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	d.Process = plugintest.Run(t, plugintest.Dialed("tcp", d.clear), program, "-f", file, "-h", "ldap://"+d.clear+" ldaps://"+d.secure, "-d", "0")
	entries, err := os.ReadFile("testdata/clients.ldif")
	if err != nil {
		t.Fatal(err)
	}
	d.add(t, string(entries))
	return d
}

// What the manual has people type, and what comes of it.
func TestManual(t *testing.T) {
	d, typed := start(t), plugintest.Manual(t, "LDAP")
	testprogram.Find(t, "slappasswd")
	if out := plugintest.Shell(t, typed.Typed[0], "LDAPURI=ldap://"+d.clear); !strings.Contains(out, "adding new entry") {
		t.Fatalf("got %s", out)
	}
	typed.Try(t, broker(t, d, append(typed.Settings, "auth.ldap.servers="+d.clear)...), "")
}

// add gives ldapadd what somebody would.
func (d *directory) add(t testing.TB, ldif string) {
	t.Helper()
	c := exec.Command(testprogram.Find(t, "ldapadd"), "-x", "-H", "ldap://"+d.clear, "-D", admin, "-w", "public")
	c.Stdin = strings.NewReader(ldif)
	if out, err := c.CombinedOutput(); err != nil {
		t.Fatalf("ldapadd: %v\n%s", err, out)
	}
}

func broker(t testing.TB, d *directory, settings ...string) *plugintest.Broker {
	t.Helper()
	return plugintest.Start(t, Descriptor(), append([]string{"auth.ldap.servers=" + d.clear, "mqtt.allow_anonymous=false"}, settings...)...)
}

func login(b *plugintest.Broker, name, password string) packet.ReasonCode {
	_, code := b.Login(plugintest.User("c-"+name, name, password))
	return code
}

// logsIn is for plugintest.Eventually.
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

// The broker reads each form that a directory keeps passwords in. They were made by openssl and slappasswd.
func TestForms(t *testing.T) {
	for stored, want := range map[string]bool{
		"{MD5}Xr4ilOzQ4PCOq3aQ0qbuaQ==":                                                                             true,
		"{SMD5}+vpCd9RIrY5bsnAt8FZraoPAHeA=":                                                                        true,
		"{sha}5en6G6MezRroT3XKqkdPOmY/BfQ=":                                                                         true,
		"{SSHA}z0LdvCW7mgfJk7jl0XCb3bqF/WDlOuQt":                                                                    true,
		"{SHA256}K7gNU3sdo+OL0wNhqoVWhr3g6s1xYv72ol/pe/Unols=":                                                      true,
		"{SSHA256}+E+iFJ27Yu1ODPH1UNKUmzOmUT06dwfghQJRHHnMsO5zYWx0":                                                 true,
		"{SHA384}WKd1ukESvjAFrkQHznV9iP2nHUBJe7gCbsrFTU4//HIyzo3jq1rLMK45dg/ufFPt":                                  true,
		"{SSHA512}E491yrR9AdCoE7rbOPYS3EZgSuZpVE65AD9xko08s6floNesY/Zpe9zMVvLix4S2FiQSJ99RIkNvhHomNO9uL3NhbHQ=":     true,
		"{CRYPT}$6$kNRa7RsY$QURwDTVGWi9lRMxUkffBq/esyS.8xtVWxZy8oQdC3NiLLCFbDQMLZWAK1jNqLl7LA4jnJhV2/5kTzT2jxCQtC0": true,
		"{CRYPT}$2b$04$7RYHFLF17W/g54.NAAP3.O2Vmu6G8skVeCDx2Uoy8tsXEmiiY82zm":                                       true,
		"{ARGON2}$argon2id$v=19$m=1024,t=2,p=1$c29tZXNhbHQ$L+Zv6RUcZHNM8MRv8NxKmDbA+W2z7wbsR1KkBvCYVuU":             true,
		"{PBKDF2-SHA256}1000$MDEyMzQ1Njc4OWFiY2RlZg$tiKWHy4FAGCWE8gn6GtKhaxD2OeeAUUWXFT/p1aaNl8":                    true,
		"secret": false, "{CRYPT}aajfMKNH1hTm2": false, "{CRYPT}": false, "{SSHA}": false, "{SHA}c2VjcmV0": false, "{SASL}ann": false, "{": false, "": false,
	} {
		if got, err := matches(t.Context(), stored, []byte("secret")); got != want || (err == nil) != want {
			t.Errorf("%s: got %t, %v, want %t", stored, got, err, want)
		}
		if got, _ := matches(t.Context(), stored, []byte("Secret")); got {
			t.Errorf("%s: another password fits", stored)
		}
	}
}

// A name is data, whatever it is: no part of a distinguished name or of a filter.
func TestNames(t *testing.T) {
	d := start(t)
	names := []string{
		"kim bob", `a"b'c`, "%u", "#1", "+", "$1", "*", "(a)(b)", `a\b`, "a,ou=device", "a+uid=ann", "a;b", "<a>", "a=b", " a", "日本", strings.Repeat("x", 200), "*)(uid=*",
	}
	c, err := ldap.DialURL("ldap://" + d.clear)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if err := c.Bind(admin, "public"); err != nil {
		t.Fatal(err)
	}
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
	ca := "auth.ldap.ssl.cacertfile=" + filepath.Join(d.certificates, "ca.pem")
	for what, settings := range map[string][]string{
		"TLS":      {"auth.ldap.servers=" + d.secure, ca, "auth.ldap.ssl.verify=verify_peer"},
		"StartTLS": {"auth.ldap.ssl.starttls=on", ca},
		"any":      {"auth.ldap.servers=" + d.secure},
	} {
		if err := logsIn(broker(t, d, append(settings, "auth.ldap.ssl=true")...), "ann", "public")(); err != nil {
			t.Errorf("%s: %v", what, err)
		}
	}
	if got := login(broker(t, d, "auth.ldap.servers="+d.secure, "auth.ldap.ssl=true", "auth.ldap.ssl.verify=verify_peer"), "ann", "public"); got != packet.ServerUnavailable {
		t.Errorf("a certificate that nobody knows: got %v", got)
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
	plugintest.Eventually(t, running.(*authLDAP).server.Away) // it may have been looked after just then
	all("after a restart, when all connections are dead")

	b = broker(t, d, "auth.ldap.timeout=1s")
	plugintest.Eventually(t, logsIn(b, "ann", "public"))
	d.Pause()
	if got := login(b, "ann", "public"); got != packet.ServerUnavailable {
		t.Errorf("it hangs: got %v", got)
	}
	d.Resume()
	plugintest.Eventually(t, logsIn(b, "ann", "public"))

	d.Stop()
	late := broker(t, d, fmt.Sprintf("auth.ldap.servers=127.0.0.1:%d,%s", testport.Reserve(t), d.clear))
	if got := login(late, "ann", "public"); got != packet.ServerUnavailable {
		t.Errorf("away at the start: got %v", got)
	}
	d.Start()
	plugintest.Eventually(t, logsIn(late, "ann", "public"))
}

func TestRefused(t *testing.T) {
	table, err := config.NewTable(config.Core(), keys())
	if err != nil {
		t.Fatal(err)
	}
	for _, setting := range []string{"auth.ldap.filter=(uid=%u", "auth.ldap.password_hash=salt,md5", "auth.ldap.servers=ldap://x", "auth.ldap.timeout=x"} {
		if _, err := config.Load(table, config.LoadOptions{Set: []string{setting}}); err == nil {
			t.Errorf("%s is taken", setting)
		}
	}
}

func BenchmarkLogin(b *testing.B) {
	d := start(b)
	k := broker(b, d, "auth.ldap.pool=64")
	plugintest.Logins(b, k, "ann", "public")
}
