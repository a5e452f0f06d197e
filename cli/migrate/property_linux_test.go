//go:build integration

package migrate

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io"
	"maps"
	"math/big"
	mathrand "math/rand/v2"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/gorilla/websocket"

	"github.com/lacewing-mqtt/lacewing/engine/mqttclient"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// isolated runs the calling test again in its own network namespace, where the default ports are free. It reports
// whether the caller is that run.
func isolated(t *testing.T) bool {
	const marker = "LACEWING_TEST_ISOLATED"
	if os.Getenv(marker) != "" {
		testkit.Run(t, exec.Command(testkit.Program(t, "ip"), "link", "set", "lo", "up"))
		return true
	}
	testkit.Program(t, "mosquitto")
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.v", "-test.run=^"+t.Name()+"$")
	cmd.Env, cmd.SysProcAttr = append(os.Environ(), marker+"=1"), &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET, Pdeathsig: syscall.SIGKILL}
	out, err := cmd.CombinedOutput()
	if cmd.Process == nil {
		testkit.Unavailable(t, "cannot create a network namespace: "+err.Error())
	}
	t.Logf("%s", out)
	if err != nil {
		t.Error(err)
	}
	return false
}

// startWithDefaults starts a node that has the default MQTT listeners.
func startWithDefaults(t *testing.T, settings keys) *node.Node {
	all := testkit.NodeSettings(keys{"cluster.listen": "off"})
	maps.DeleteFunc(all, func(key, _ string) bool { return strings.HasPrefix(key, "listener.") })
	maps.Copy(all, settings)
	n, err := node.Start(t.Context(), node.Options{Settings: all, Output: io.Discard})
	testkit.Must(t, err)
	t.Cleanup(func() { n.Close(context.Background()) })
	return n
}

// site holds the files that generated configurations refer to.
type site struct {
	dir   string
	certs map[string][]tls.Certificate // of clients
}

func newSite(t *testing.T) *site {
	s := &site{dir: t.TempDir(), certs: map[string][]tls.Certificate{}}
	write := func(name string, data []byte) string { return testkit.WriteFile(t, filepath.Join(s.dir, name), data) }
	template := testkit.CATemplate("ca")
	template.KeyUsage |= x509.KeyUsageCRLSign
	ca := testkit.SelfSigned(t, template)
	server, revoked := ca.Issue(t, testkit.LeafTemplate("server")), ca.Issue(t, testkit.LeafTemplate("lost"))
	s.certs["pump"], s.certs["revoked"] = ca.Issue(t, testkit.LeafTemplate("pump")).TLS(), revoked.TLS()
	crl, err := x509.CreateRevocationList(rand.Reader, &x509.RevocationList{
		Number: big.NewInt(1), ThisUpdate: time.Now().Add(-time.Hour), NextUpdate: time.Now().Add(24 * time.Hour),
		RevokedCertificateEntries: []x509.RevocationListEntry{{SerialNumber: revoked.SerialNumber, RevocationTime: time.Now().Add(-time.Hour)}},
	}, ca.Certificate, ca.Key)
	testkit.Must(t, err)
	write("ca", ca.PEM())
	write("cert", server.PEM())
	write("key", server.KeyPEM())
	write("crl", pem.EncodeToMemory(&pem.Block{Type: "X509 CRL", Bytes: crl}))
	write("acl", []byte("topic anonymous\nuser ann\ntopic ann\nuser pump\ntopic pump\n"))
	write("acl2", []byte("user bob\ntopic ann\n"))
	for name, users := range (keys{"passwd": "ann:secret\n", "passwd2": "bob:secret\n"}) {
		testkit.Run(t, exec.Command(testkit.Program(t, "mosquitto_passwd"), "-U", write(name, []byte(users))))
	}
	return s
}

// generate returns a random mosquitto.conf, and whether each of its ports uses TLS.
func generate(dice *mathrand.Rand) (conf string, ports map[int]bool) {
	pick := func(choices ...string) string { return choices[dice.IntN(len(choices))] }
	security := func() string {
		return pick("", "allow_anonymous false;", "allow_anonymous true;", "allow_anonymous true;") +
			pick("", "", "password_file passwd;", "password_file passwd;", "password_file passwd;", "password_file passwd2;") +
			pick("", "", "acl_file acl;", "acl_file acl;", "acl_file acl;", "acl_file acl2;")
	}
	count := []int{0, 1, 1, 2, 2, 2, 3, 3}[dice.IntN(8)]
	perListener := count > 0 && dice.IntN(2) == 0
	conf, ports = "per_listener_settings true;", map[int]bool{}
	if !perListener {
		conf = security()
	}
	if count == 0 { // without a listener, mosquitto 2.0.11 accepts anonymous clients despite that line
		return strings.Replace(conf, "allow_anonymous false;", "", 1), map[int]bool{1883: false}
	}
	for _, i := range dice.Perm(3)[:count] {
		port := []int{1883, 1884, 8883}[i]
		conf += fmt.Sprintf("listener %d %s;", port, pick("", "", "127.0.0.1"))
		if ports[port] = dice.IntN(5) < 2; ports[port] {
			conf += "cafile ca;certfile cert;keyfile key;" + pick("", "require_certificate true;", "require_certificate true;use_identity_as_username true;") + pick("", "crlfile crl;")
		}
		if perListener {
			conf += security()
		}
	}
	return conf, ports
}

// visitor is a client that may be accepted at a port.
type visitor struct {
	host               string // 127.0.0.2 does not reach a listener on 127.0.0.1, and so stands for another machine
	cert, user, secret string
}

// rights tries every visitor at every port. A result is "connect", followed by the topics that it may publish to.
func (s *site) rights(ports map[int]bool) map[int]map[visitor][]string {
	all := map[int]map[visitor][]string{}
	for port, secure := range ports {
		all[port] = map[visitor][]string{}
		for _, host := range []string{"127.0.0.1", "127.0.0.2"} {
			for _, cert := range []string{"", "pump", "revoked"} {
				for _, login := range [][2]string{{}, {"ann", "secret"}, {"ann", "wrong"}, {"ann", ""}, {"bob", "secret"}, {"pump", "x"}} {
					if v := (visitor{host, cert, login[0], login[1]}); secure || cert == "" {
						all[port][v] = s.visit(v, port, secure)
					}
				}
			}
		}
	}
	return all
}

func (s *site) visit(v visitor, port int, secure bool) (rights []string) {
	conn, err := net.Dial("tcp", net.JoinHostPort(v.host, strconv.Itoa(port)))
	if err != nil {
		return nil
	}
	defer conn.Close()
	if secure {
		conn = tls.Client(conn, &tls.Config{InsecureSkipVerify: true, Certificates: s.certs[v.cert]})
	}
	c := mqttclient.New(conn, mqttclient.Options{Version: packet.V5, Timeout: testkit.Timeout, MaxSize: 1 << 10})
	if _, err := c.Connect(packet.Connect{
		ClientID: "c", CleanStart: true, Username: v.user, HasUsername: v.user != "", Password: []byte(v.secret), HasPassword: v.secret != "",
	}); err != nil {
		return nil
	}
	rights = []string{"connect"}
	for i, topic := range []string{"anonymous", "ann", "pump"} {
		c.Send(&packet.Publish{Topic: []byte(topic), QoS: 1, PacketID: uint16(i + 1)})
		if p, _ := c.Receive(); p != nil && p.Type() == packet.TypePuback && !p.(*packet.Ack).Code.Failed() {
			rights = append(rights, topic)
		}
	}
	return rights
}

func (s *site) atMosquitto(t *testing.T, file string, ports map[int]bool) map[int]map[visitor][]string {
	cmd := exec.Command(testkit.Program(t, "mosquitto"), "-c", file)
	cmd.Dir = s.dir
	p := testkit.Serve(t, cmd, func() (err error) {
		for port := range ports {
			err = cmp.Or(err, testkit.Listening("tcp", fmt.Sprint("127.0.0.1:", port))())
		}
		return err
	})
	defer func() { testkit.Must(t, p.Stop()) }()
	return s.rights(ports)
}

// TestNeverMoreOpen compares a node with a real mosquitto, for generated configurations of both. Unless the run fails,
// no visitor has a right at any port of the node that it lacked at mosquitto. LACEWING_CONFIGURATIONS sets their number.
func TestNeverMoreOpen(t *testing.T) {
	if !isolated(t) {
		return
	}
	count, err := strconv.Atoi(cmp.Or(os.Getenv("LACEWING_CONFIGURATIONS"), "20"))
	testkit.Must(t, err)
	s, succeeded := newSite(t), 0
	known := []string{
		"", // a file without listeners
		"per_listener_settings true;listener 1883 127.0.0.1;allow_anonymous true;listener 1884;password_file passwd;acl_file acl;",
		"allow_anonymous true;acl_file acl;listener 8883;cafile ca;certfile cert;keyfile key;require_certificate true;use_identity_as_username true;crlfile crl;",
	}
	knownPorts := []map[int]bool{{1883: false}, {1883: false, 1884: false}, {8883: true}}
	for seed := range count {
		dice := mathrand.New(mathrand.NewPCG(uint64(seed), 0))
		conf, ports := generate(dice)
		own := []keys{{}, {}, {}, {"listener.tcp.external": "2883"}, {"listener.tcp.internal": "127.0.0.1:2884", "listener.ssl.external": "2885"}, {"mqtt.allow_anonymous": "true"}}[dice.IntN(6)]
		if seed < len(known) {
			conf, ports, own = known[seed], knownPorts[seed], keys{}
		}
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			if s.compare(t, conf, ports, own) {
				succeeded++
			} else if seed < len(known) {
				t.Error("the run has failed")
			}
			if t.Failed() {
				t.Logf("mosquitto: %s\nnode: %v", conf, own)
			}
		})
	}
	t.Logf("%d of %d runs succeeded", succeeded, count)
	if succeeded < count/2 {
		t.Error("too few runs succeeded to prove anything")
	}
}

// compare migrates one configuration, and reports whether the run succeeded.
func (s *site) compare(t *testing.T, conf string, ports map[int]bool, own keys) bool {
	file := testkit.WriteFile(t, filepath.Join(s.dir, "mosquitto.conf"), []byte(strings.ReplaceAll("user root;"+conf, ";", "\n")))
	theirs, hasOwn := s.atMosquitto(t, file, ports), len(own) > 0
	own["node.data_dir"] = t.TempDir()
	n := startWithDefaults(t, own)
	plan, err := command("plan", file, "-d", dirOf(n))
	testkit.Must(t, err)
	_, err = command("run", file, "-d", dirOf(n))
	if announced := strings.Contains(plan, "\nmissing = ") || strings.Contains(plan, "\nopen = "); announced != (err != nil) {
		t.Errorf("the run returned %v after this plan:\n%s", err, plan)
	}
	if err != nil && strings.Contains(err.Error(), "nothing was changed") {
		return false
	}
	for _, when := range []string{"after the run", "after a restart"} {
		ours := map[int]bool{}
		for _, l := range n.Listening() {
			if _, port, _ := net.SplitHostPort(l.Address); strings.HasPrefix(l.Name, "mqtt:") {
				number, _ := strconv.Atoi(port)
				ours[number] = strings.HasPrefix(l.Name, "mqtt:ssl")
				if strings.HasPrefix(l.Name, "mqtt:ws") {
					t.Errorf("%s: %s is open", when, l.Name)
				}
			}
		}
		got := s.rights(ours)
		checkNoMoreRights(t, when, got, theirs)
		if err == nil && !hasOwn {
			checkSameLogins(t, when, got, theirs)
		}
		testkit.Must(t, n.Close(t.Context()))
		if when == "after the run" {
			n = startWithDefaults(t, own)
		}
	}
	return err == nil
}

// checkNoMoreRights compares each port with the same port of mosquitto, or with all of them if it is the node's own.
func checkNoMoreRights(t *testing.T, when string, ours, theirs map[int]map[visitor][]string) {
	for port, visitors := range ours {
		for v, rights := range visitors {
			had, withoutCert := theirs[port][v], v
			withoutCert.cert = ""
			for _, other := range theirs {
				if theirs[port] == nil {
					had = slices.Concat(had, other[v], other[withoutCert])
				}
			}
			if slices.ContainsFunc(rights, func(right string) bool { return !slices.Contains(had, right) }) {
				t.Errorf("%s, port %d: %+v may %v, but at mosquitto only %v", when, port, v, rights, had)
			}
		}
	}
}

// checkSameLogins checks that the clients which mosquitto is meant to serve can still connect.
func checkSameLogins(t *testing.T, when string, ours, theirs map[int]map[visitor][]string) {
	for port, visitors := range theirs {
		for v, rights := range visitors {
			wrongPassword := v
			wrongPassword.secret = "wrong"
			checksPassword := v.user == "ann" && v.secret == "secret" && visitors[wrongPassword] == nil
			if rights != nil && v.cert != "revoked" && (v.user == "" || checksPassword) && ours[port][v] == nil {
				t.Errorf("%s, port %d: %+v is rejected", when, port, v)
			}
		}
	}
}

func TestWebSocketListenerOpensAsPlanned(t *testing.T) {
	if !isolated(t) {
		return
	}
	n := startWithDefaults(t, keys{"node.data_dir": t.TempDir()})
	_, err := command("run", mosquittoConf(t, "allow_anonymous true;listener 9001;protocol websockets"), "-d", dirOf(n))
	testkit.Must(t, err)
	ws, _, err := websocket.DefaultDialer.Dial("ws://127.0.0.1:9001/mqtt", http.Header{"Sec-WebSocket-Protocol": {"mqtt"}})
	testkit.Must(t, err)
	defer ws.Close()
	testkit.Must(t, ws.WriteMessage(websocket.BinaryMessage, (&packet.Connect{Version: packet.V311, ClientID: "c"}).Append(nil, packet.V311)))
	if _, ack, err := ws.ReadMessage(); err != nil || string(ack) != "\x20\x02\x00\x00" || n.Addr(external) != "" {
		t.Errorf("got %q, %v; the default listener is at %q", ack, err, n.Addr(external))
	}
}

// An earlier release stored the addresses of default listeners without applying them.
func TestUpgradeMovesNoListener(t *testing.T) {
	if !isolated(t) {
		return
	}
	own := keys{"node.data_dir": t.TempDir()}
	n := startWithDefaults(t, own)
	testkit.Must(t, n.Store().PutSetup(t.Context(), raftstore.Setup{Settings: keys{"listener.tcp.external": "off"}}))
	testkit.Must(t, n.Close(t.Context()))
	if got := startWithDefaults(t, own).Addr(external); got != "127.0.0.1:1883" {
		t.Errorf("got the address %q", got)
	}
}
