package node_test

import (
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"path/filepath"
	"strings"
	"testing"

	"github.com/golang-jwt/jwt/v5"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/inproc"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node"
)

// An admissionCase is a caller whose right is unclear, missing or removed. It gets in neither on a new node nor on an upgraded one.
type admissionCase struct {
	settings string
	getsIn   func(*configuredNode) bool
	withEMQ  bool // it gets in on a node with EMQ's file

	// earlier is what a node of this release needs to leave the same data as the earlier one. The upgrade undoes it with now.
	earlier, now     string
	question, answer string
	isInvalid        bool // the settings prevent the start of a new node, so the answer corrects them
}

func TestWhoGetsIn(t *testing.T) {
	t.Parallel()
	service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, `{"result":"denied"}`) }))
	t.Cleanup(service.Close)
	rules := func(text string) string {
		return " mqtt.acl_file=" + testkit.WriteFile(t, filepath.Join(t.TempDir(), "acl.conf"), []byte(text)) + " "
	}
	const (
		users    = annAndBob + "plugins.loaded=dashboard,management,auth_username "
		unstated = " dashboard.default_user.password= "
		secure   = "listener.ssl.external=127.0.0.1:0 mqtt.allow_anonymous=true "
	)
	for name, c := range map[string]admissionCase{
		"an unclear answer of an HTTP service": {
			settings: "plugins.loaded=auth_http auth.http.auth_req=" + service.URL, withEMQ: true,
			question: "clear yes", answer: "auth.http.auth_req.answer=auto",
			getsIn: func(c *configuredNode) bool { return c.publishes("external", "eve", "any", "t") },
		},
		"a user that is deleted and added again": {
			settings: users, withEMQ: true,
			getsIn: func(c *configuredNode) bool {
				c.call("POST /device_users", `{"name": "eve", "password": "pw"}`)
				c.call("PUT /acl/users", `{"items": [{"username": "eve", "rules": [{"permission": "allow", "action": "all", "topic": "own"}]}]}`)
				c.call("POST /device_users/delete", `{"names": ["eve"]}`)
				c.call("POST /device_users", `{"name": "eve", "password": "pw"}`)
				if !c.publishes("external", "ann", "first", "t") {
					c.t.Error("an existing user has lost its topics")
				}
				return c.publishes("external", "eve", "pw", "t")
			},
		},
		"a client after the list for all was emptied": {
			settings: users, withEMQ: true,
			getsIn: func(c *configuredNode) bool {
				c.call("PUT /acl/all_clients", `{"rules": [{"permission": "allow", "action": "all", "topic": "own"}]}`)
				c.call("PUT /acl/all_clients", `{"rules": []}`)
				isFree := c.publishes("external", "ann", "first", "t")
				if c.call("PUT /acl/all_clients", `{"rules": [], "unconfine": true}`); !c.publishes("external", "ann", "first", "t") {
					c.t.Error("unconfine has no effect")
				}
				return isFree
			},
		},
		"an anonymous client with the name of a former user": {
			settings: users + "mqtt.allow_anonymous=true" + rules(`{allow, {user, "backend"}, pubsub, ["#"]}. {deny, all}.`), withEMQ: true,
			question: "username of an anonymous client", answer: "mqtt.trust_usernames=off",
			getsIn: func(c *configuredNode) bool { return c.publishes("external", "backend", "any", "t") },
		},
		"a confined user on the internal port": {
			settings: users + "listener.tcp.internal=127.0.0.1:0" + rules("{deny, all}."), withEMQ: true,
			question: "zone internal", answer: "zone.internal.enable_acl=on",
			getsIn: func(c *configuredNode) bool { return c.publishes("internal", "ann", "first", "t") },
		},
		"a token with the sample secret": {
			settings: "plugins.loaded=auth_jwt", question: "sample secret", answer: "auth.jwt.secret=a-secret-of-this-test",
			getsIn: func(c *configuredNode) bool {
				token, err := jwt.New(jwt.SigningMethodHS256).SignedString([]byte("emqxsecret"))
				testkit.Must(c.t, err)
				return c.publishes("external", "eve", token, "t")
			},
		},
		"a client of a local proxy under a rule for loopback": {
			settings: "mqtt.allow_anonymous=true" + rules(`{allow, {ipaddr, "127.0.0.1"}, pubsub, ["#"]}. {deny, all}.`), withEMQ: true,
			getsIn: (*configuredNode).publishesThroughProxy,
		},
		"the default password through a forwarder": {
			withEMQ: true,
			getsIn: func(c *configuredNode) bool {
				return c.statusOf("GET /nodes", "", "broker.example.com") == http.StatusOK
			},
		},
		"the default password beside configured users": {
			settings: users + unstated, withEMQ: true, earlier: "dashboard.default_user.password=public", now: unstated,
			question: "admins passwd", answer: "dashboard.default_user.password=chosen",
			getsIn: func(c *configuredNode) bool { return mayCall(c.t, c.Node, "admin", "public") },
		},
		"the default password after the first user of ctl": {
			settings: unstated, withEMQ: true,
			getsIn: func(c *configuredNode) bool {
				c.call("PUT /plugins/auth_username/loaded", `{"loaded": true}`) // an API request ends nothing
				c.call("PUT /plugins/auth_username/loaded", `{"loaded": false}`)
				ctl, err := apiclient.Target{DataDir: c.settings["node.data_dir"]}.Connect()
				testkit.Must(c.t, err)
				testkit.Must(c.t, apiclient.Do(ctl.Lacewing.SetPluginLoaded(c.t.Context(), "auth_username", api.PluginLoaded{Loaded: true})))
				return mayCall(c.t, c.Node, "admin", "public")
			},
		},
		"a key whose line has left its file": {
			withEMQ: true,
			getsIn: func(c *configuredNode) bool {
				file := testkit.WriteFile(c.t, filepath.Join(c.t.TempDir(), "keys"), []byte("job:secret\nguest:secret\n"))
				testkit.Must(c.t, c.restart("management.bootstrap_file="+file))
				testkit.WriteFile(c.t, file, []byte("job:secret\n"))
				testkit.Must(c.t, c.restart(""))
				if testkit.Must(c.t, c.restart("management.bootstrap_file=")); !mayCall(c.t, c.Node, "job", "secret") {
					c.t.Error("an absent setting has deleted a key")
				}
				return mayCall(c.t, c.Node, "guest", "secret")
			},
		},
		"a configured admin that was renamed": {
			settings: "dashboard.default_user.login=former dashboard.default_user.password=chosen", withEMQ: true,
			getsIn: func(c *configuredNode) bool {
				testkit.Must(c.t, c.restart("dashboard.default_user.login=chief"))
				_, exists := c.Store().View().User("former")
				return exists
			},
		},
		"a banned client after a shorter ban": {
			getsIn: func(c *configuredNode) bool {
				c.call("POST /bans", `{"type": "client_id", "value": "thief"}`)
				request(c.t, c.Node, "POST /bans", `{"type": "client_id", "value": "thief", "until": "2099-01-01T00:00:00Z"}`).want(c.t, 200, `"kept_longer":true`)
				ban, _ := c.Store().View().Ban("client_id", "thief")
				return ban.Until != 0
			},
		},
		"a client without the demanded certificate": {
			settings: secure + "listener.ssl.external.fail_if_no_peer_cert=on", withEMQ: true, isInvalid: true,
			earlier: "listener.ssl.external.fail_if_no_peer_cert=off", now: "listener.ssl.external.fail_if_no_peer_cert=on",
			question: "asks for no certificate",
			answer:   "listener.ssl.external.verify=verify_peer listener.ssl.external.cacertfile=" + filepath.Join(testkit.Certificates(t), "ca.pem"),
			getsIn:   func(c *configuredNode) bool { return c.connectWithTLS(nil) != nil },
		},
		"a list with an expiry": {
			getsIn: func(c *configuredNode) bool {
				return c.statusOf("PUT /acl/users", `{"items": [{"username": "eve", "rules": [], "until": "2020-01-01T00:00:00Z"}]}`, "localhost") == http.StatusOK
			},
		},
	} {
		for _, kind := range []string{"new", "upgraded", "EMQ"} {
			t.Run(name+"/"+kind, func(t *testing.T) {
				t.Parallel()
				if got, want := c.getsIn(c.start(t, kind)), kind == "EMQ" && c.withEMQ; got != want {
					t.Errorf("it gets in: %t, want %t", got, want)
				}
			})
		}
	}
}

func (a admissionCase) start(t *testing.T, kind string) *configuredNode {
	c := &configuredNode{t: t, settings: testkit.NodeSettings(map[string]string{"node.data_dir": t.TempDir(), "cluster.listen": "off"})}
	settings, isRefused := a.settings, a.isInvalid
	switch kind {
	case "EMQ":
		c.file, isRefused = testkit.WriteFile(t, filepath.Join(t.TempDir(), "emqx.conf"), []byte("allow_anonymous = true\n")), false
	case "upgraded":
		testkit.Must(t, c.restart(a.settings+" "+a.earlier))
		c.stop()
		testkit.WriteFile(t, filepath.Join(c.settings["node.data_dir"], "format"), []byte("4\n")) // of 0.12.0
		settings, isRefused = a.now, a.question != ""
	}
	if isRefused {
		c.change(settings)
		_, checked := node.Check(t.Context(), config.LoadOptions{Set: testkit.Pairs(c.settings)}, io.Discard)
		for _, err := range []error{checked, c.restart("")} {
			if node.ExitCode(err) != node.ExitConfig || !strings.Contains(fmt.Sprint(err), a.question) {
				t.Fatalf("got %v, want the exit code 3 and %q", err, a.question)
			}
		}
		settings = a.answer
	}
	testkit.Must(t, c.restart(settings))
	return c
}

func (c *configuredNode) call(line, body string) {
	c.t.Helper()
	if r := request(c.t, c.Node, line, body); r.status/100 != 2 {
		c.t.Fatalf("%s: got %d %s", line, r.status, r.text)
	}
}

// statusOf calls the Lacewing API with the default password and the given Host.
func (c *configuredNode) statusOf(line, body, host string) int {
	method, path, _ := strings.Cut(line, " ")
	r, err := http.NewRequest(method, "http://"+c.Addr("http dashboard")+ownAPI+path, strings.NewReader(body))
	testkit.Must(c.t, err)
	r.SetBasicAuth("admin", "public")
	r.Host, r.Close = host, true
	response, err := http.DefaultClient.Do(r)
	testkit.Must(c.t, err)
	defer response.Body.Close()
	return response.StatusCode
}

func (c *configuredNode) publishes(listener, username, password, topic string) bool {
	hello := packet.Connect{Version: packet.V5, ClientID: username, CleanStart: true}
	credentials(username, password)(&hello)
	client, err := testclient.Dial(c.Addr("mqtt:tcp "+listener), hello)
	if err != nil {
		return false
	}
	defer client.Leave()
	return client.Publish(topic, 1, false, "") == nil
}

func (c *configuredNode) publishesThroughProxy() bool {
	l, err := c.Engine().AddListener(engine.ListenerOptions{Name: "proxied", Protocol: "mqtt:test"})
	testkit.Must(c.t, err)
	client, err := inproc.Dial(l, engine.ConnInfo{Peer: netip.MustParseAddrPort("127.0.0.1:4000"), Proxied: true}, func() {})
	testkit.Must(c.t, err)
	defer client.Close()
	testkit.Must(c.t, client.Send(&packet.Connect{Version: packet.V5, ClientID: "page", CleanStart: true}))
	closedNode{t: c.t}.next(client)
	testkit.Must(c.t, client.Send(&packet.Publish{Topic: []byte("t"), QoS: 1, PacketID: 1}))
	return !closedNode{t: c.t}.next(client).(*packet.Ack).Code.Failed()
}

// connectWithTLS returns nil if the client is refused. cert may be nil.
func (c *configuredNode) connectWithTLS(cert *testkit.Cert) *testclient.Client {
	conn, err := tls.Dial("tcp", c.Addr("mqtt:ssl external"), &tls.Config{
		InsecureSkipVerify: true, // the server's certificate is self-signed
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			if cert == nil {
				return new(tls.Certificate), nil
			}
			return &cert.TLS()[0], nil
		},
	})
	if err != nil {
		return nil
	}
	session, err := testclient.Over(conn, packet.Connect{Version: packet.V311, CleanStart: true})
	if err != nil {
		conn.Close()
		return nil
	}
	client := testclient.Run(session, 0)
	c.t.Cleanup(client.Leave)
	return client
}

func TestRemovedCADisconnectsOnlyItsClients(t *testing.T) {
	t.Parallel()
	kept, removed := testkit.NewCA(t), testkit.SelfSigned(t, testkit.CATemplate("removed"))
	file := testkit.WriteFile(t, filepath.Join(t.TempDir(), "ca.pem"), append(kept.PEM(), removed.PEM()...))
	c := newConfiguredNode(t, "listener.ssl.external=127.0.0.1:0 listener.ssl.external.verify=verify_peer listener.ssl.external.cacertfile="+file)
	stays, leaves := c.connectWithTLS(kept.Issue(t, testkit.LeafTemplate("a"))), c.connectWithTLS(removed.Issue(t, testkit.LeafTemplate("b")))
	testkit.WriteFile(t, file, kept.PEM())
	testkit.Must(t, c.ReloadCertificates())
	awaitDisconnect(t, leaves)
	testkit.Must(t, stays.Subscribe("a", 0))
}

func TestEndedDefaultPasswordNamesItsCommand(t *testing.T) {
	t.Parallel()
	c := newConfiguredNode(t, annAndBob+"dashboard.default_user.password=")
	c.wantLog("lacewing ctl admins passwd admin")
	request(t, c.Node, "GET /nodes", "").want(t, http.StatusUnauthorized, "lacewing ctl admins passwd admin")
	for _, password := range []string{"public", "chosen"} {
		if testkit.Must(t, c.restart(config.AdminPasswordKey+"="+password)); !mayCall(t, c.Node, "admin", password) {
			t.Errorf("the stated password %q is refused", password)
		}
	}
}

func TestSuperuserNeedsNoTenant(t *testing.T) {
	t.Parallel()
	c := newConfiguredNode(t, annAndBob+"tenants.required=on")
	c.call("PUT /device_users/superuser", `{"name": "ann", "superuser": true}`)
	c.wantLogins("ann:first -bob:first")
}
