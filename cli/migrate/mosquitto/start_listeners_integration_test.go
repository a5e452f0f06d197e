//go:build integration && linux

package mosquitto

import (
	"cmp"
	"crypto/tls"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

const tlsLines = "certfile cert.pem\nkeyfile key.pem\ncafile ca.pem\n"

// randomListeners returns a mosquitto.conf with two included files, and its ports. A file can end between a listener and its options.
func randomListeners(t *testing.T, d dice) (f files, ports []string) {
	isPerListener := d.IntN(2) == 0
	security := func() []string {
		return []string{d.pick("allow_anonymous true", "allow_anonymous true", "allow_anonymous false", ""), d.pick("password_file passwd", ""), d.pick("acl_file rules", "")}
	}
	var blocks [][]string
	add := func(head string) {
		block := []string{head, d.pick("use_username_as_clientid true", "", "", ""), d.pick("", "", "", tlsLines, tlsLines+"require_certificate true\n"+
			d.pick("", "use_identity_as_username true", "use_subject_as_username true"))}
		if isPerListener && strings.HasPrefix(head, "port") { // without this line, mosquitto 2.0.11 admits everybody there
			block = append(block, "allow_anonymous false")
		}
		if isPerListener {
			block = append(block, security()...)
		}
		blocks = append(blocks, slices.DeleteFunc(block, func(line string) bool { return line == "" }))
	}
	newPort := func() string {
		_, port, _ := strings.Cut(testkit.Address(t), ":")
		ports = append(ports, port)
		return port
	}
	hasDefault := d.IntN(2) == 0
	if hasDefault {
		add("port " + newPort())
	}
	for range 1 + d.IntN(2) {
		ipv4, ipv6 := d.pick(" 0.0.0.0", " 127.0.0.1", "\nsocket_domain ipv4"), d.pick(" ::", " ::1", "\nsocket_domain ipv6")
		families := [][]string{{""}, {ipv4}, {ipv6}, {ipv4, ipv6}}
		if !isOwnAddress(net.IPv6loopback) {
			families = families[:2]
		}
		port := newPort()
		for _, family := range families[d.IntN(len(families))] {
			add("listener " + port + family)
		}
	}
	d.Shuffle(len(blocks), func(i, j int) { blocks[i], blocks[j] = blocks[j], blocks[i] })
	var parts [4]string
	at := 0
	for _, block := range blocks {
		for i, line := range block {
			if i == 0 && d.IntN(2) == 0 || hasDefault && d.IntN(10) == 0 { // without port, such a cut would open 1883
				at = min(at+1, len(parts)-1)
			}
			parts[at] += line + "\n"
		}
	}
	if !isPerListener {
		parts[d.IntN(len(parts))] += strings.Join(security(), "\n") + "\n"
	}
	main := fmt.Sprintf("per_listener_settings %t\nuser root\n%sinclude_dir d\n%s", isPerListener, parts[0], parts[3])
	return files{"mosquitto.conf": main, "d/1.conf": parts[1], "d/2.conf": parts[2]}, ports
}

// tryLogins returns the clients that get in on some ports, each with the topics that it may publish.
func tryLogins(t *testing.T, ports []string, transports map[string]*tls.Config) (admitted []string) {
	try := func(address, transport, login string) {
		socket, err := net.Dial("tcp", address)
		if err != nil {
			return
		}
		defer socket.Close()
		if options := transports[transport]; options != nil {
			socket = tls.Client(socket, options)
		}
		user, password, _ := strings.Cut(login, ":")
		conn, err := testclient.Over(socket, packet.Connect{
			Version: packet.V5, ClientID: fmt.Sprint("c", len(admitted)), CleanStart: true,
			HasUsername: user != "", Username: user, HasPassword: user != "", Password: []byte(password),
		})
		if err != nil {
			return
		}
		c := &client{broker: &broker{t: t}, conn: conn}
		topics := slices.DeleteFunc([]string{"u", "pump", "CN=pump"}, func(name string) bool { return !c.publish(name, "", packet.Publish{QoS: 1}) })
		c.leave()
		admitted = append(admitted, fmt.Sprintf("%s %s %q %v", address, transport, login, topics))
	}
	for _, port := range ports {
		for _, host := range []string{"127.0.0.1", "::1"} {
			for transport := range transports {
				for _, login := range []string{"", "u:secret", "u:wrong", "empty:", "unknown:secret"} {
					try(net.JoinHostPort(host, port), transport, login)
				}
			}
		}
	}
	return slices.Sorted(slices.Values(admitted))
}

func TestStartListensLikeMosquitto(t *testing.T) {
	ca := testkit.NewCA(t)
	transports := map[string]*tls.Config{
		"plain":       nil,
		"old TLS":     {InsecureSkipVerify: true, MaxVersion: tls.VersionTLS12, CipherSuites: []uint16{tls.TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA256}},
		"certificate": {InsecureSkipVerify: true, Certificates: ca.Issue(t, testkit.LeafTemplate("pump")).TLS()},
	}
	for seed := range 3 * *rounds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			s := newSite(t)
			f, ports := randomListeners(t, dice{rand.New(rand.NewPCG(seed, 4))})
			conf := fmt.Sprintf("%s--- d/1.conf\n%s--- d/2.conf\n%s", f["mosquitto.conf"], f["d/1.conf"], f["d/2.conf"])
			f["passwd"], f["rules"], f["ca.pem"] = passwordLine("u", "secret")+passwordLine("empty", ""), "pattern %u\n", string(ca.PEM())
			s.dir = tree(t, f)
			ca.Issue(t, testkit.LeafTemplate("broker")).Write(t, s.dir)
			log := func() string { return s.Output.String() }

			s.launch(testkit.Program(t, cmp.Or(os.Getenv("MOSQUITTO"), "mosquitto")))
			if _, err := s.Match(&s.Output, `(version \S+ running)`); err != nil {
				t.Skipf("mosquitto does not start: %s", log())
			}
			want := tryLogins(t, ports, transports)
			s.Kill()

			s.launch(testkit.Lacewing(t), "start")
			if _, err := s.Match(&s.Output, "(Lacewing started)"); err != nil {
				if !strings.Contains(log(), "mosquitto 2.0 gives it") {
					t.Fatalf("the node does not start: %s\n%s", log(), conf)
				}
				t.Skipf("the releases disagree: %s", log())
			}
			only := func(a, b []string) []string {
				return slices.DeleteFunc(slices.Clone(a), func(login string) bool { return slices.Contains(b, login) })
			}
			compare := func(node string) {
				if got := tryLogins(t, ports, transports); !slices.Equal(got, want) {
					t.Errorf("only %s admits %q\nonly mosquitto admits %q\n%s", node, only(got, want), only(want, got), conf)
				}
			}
			compare("Lacewing")
			testkit.Must(t, s.Stop())
			s.runTranslated()
			compare("the translation")
		})
	}
}

func TestStartServesTheFirstClient(t *testing.T) {
	s := newSite(t)
	s.write(files{"mosquitto.conf": "allow_anonymous true"})
	s.launch(testkit.Lacewing(t), "start")
	socket, err := net.Dial("tcp", s.address)
	for begin := time.Now(); err != nil && time.Since(begin) < testkit.Timeout; { // a pause would hide a short gap
		socket, err = net.Dial("tcp", s.address)
	}
	testkit.Must(t, err)
	defer socket.Close()
	testkit.Must(t, second(testclient.Over(socket, packet.Connect{Version: packet.V311, ClientID: "first", CleanStart: true})))
}

func TestStartLimitsWhatClientsSend(t *testing.T) {
	onBothBrokers(t, func(t *testing.T, s *site, run func()) {
		s.write(files{"mosquitto.conf": "allow_anonymous true;message_size_limit 4;max_connections 0"})
		run()
		s.version = packet.V311
		hub := s.login("hub", "", "")
		hub.subscribe(0, packet.Subscription{Filter: "#"})
		for i, m := range [][2]string{{"t", "1234"}, {"t", "12345"}, {"t", strings.Repeat("x", 100_000)}, {"t\r", "x"}, {"t\u0085", "x"}, {"t\uffff", "x"}, {"tä", "x"}} {
			c := s.login(fmt.Sprint("c", i), "", "")
			testkit.Must(t, c.conn.Send(&packet.Publish{Topic: []byte(m[0]), Payload: []byte(m[1])}))
			if isConnected := c.isConnected(); m[0] == "t" {
				equal(t, "stays connected", isConnected, true)
			}
		}
		equal(t, "messages", hub.messages(), []string{"t=1234", "tä=x"})
		for _, will := range []packet.Will{{Topic: "w\n"}, {Topic: "w", Payload: []byte("12345")}} {
			_, err := testclient.Open(s.address, packet.Connect{Version: packet.V5, ClientID: "w", Will: &will})
			equal(t, fmt.Sprintf("the will on %q is refused", will.Topic), err != nil, true)
		}
	})
}

func TestStartDropsTheWillOfARemovedUser(t *testing.T) {
	s := newSite(t)
	s.write(files{"mosquitto.conf": "password_file passwd", "passwd": passwordLine("hub", "secret") + passwordLine("removed", "secret") + passwordLine("changed", "secret")})
	s.runNode()
	hub := s.login("hub", "hub", "secret")
	hub.subscribe(0, packet.Subscription{Filter: "#"})
	for _, user := range []string{"removed", "changed"} {
		conn, err := testclient.Open(s.address, packet.Connect{
			Version: packet.V5, ClientID: user, HasUsername: true, Username: user, HasPassword: true, Password: []byte("secret"), Will: &packet.Will{Topic: user},
		})
		testkit.Must(t, err)
		defer conn.Close()
	}
	s.write(files{"passwd": passwordLine("hub", "secret") + passwordLine("changed", "other")})
	s.reload()
	testkit.Must(t, s.Await(testkit.Check(func() bool { return len(hub.messages()) > 0 })))
	equal(t, "wills", hub.messages(), []string{"changed="})
}

func TestStartBindsClientIDs(t *testing.T) {
	s, hash := newSite(t), strings.Split(secret(t), "$")
	bind := func(clientID string) {
		s.write(files{"security.json": fmt.Sprintf(`{"clients": [{"username": "pump 1%%", "clientid": %q, "iterations": %s, "salt": %q, "password": %q}]}`,
			clientID, hash[2], hash[3], hash[4])})
	}
	s.write(files{"mosquitto.conf": "plugin mosquitto_dynamic_security.so;plugin_opt_config_file security.json"})
	bind("a b")
	s.runNode()
	admitted := func() []string {
		return slices.DeleteFunc([]string{"a b", "c"}, func(id string) bool { return s.login(id, "pump 1%", "secret") == nil })
	}
	equal(t, "client IDs", admitted(), []string{"a b"})
	equal(t, "the start mentions the commands", strings.Contains(s.Output.String(), "commands of dynamic security are not served"), true)
	bind("c")
	s.reload()
	equal(t, "client IDs after a reload", admitted(), []string{"c"})
}

func TestStartLogsConnectionsAndFollowsARotation(t *testing.T) {
	s := newSite(t)
	s.write(files{"mosquitto.conf": "allow_anonymous true;log_dest stdout;log_dest file log"})
	s.runNode()
	path := filepath.Join(s.dir, "log")
	testkit.Must(t, os.Rename(path, path+".1"))
	for _, number := range []syscall.Signal{34, 35} { // SIGRTMIN of glibc and of musl
		testkit.Must(t, s.Cmd.Process.Signal(number))
	}
	s.login("pump", "ann", "").leave()
	testkit.Must(t, second(s.Match(&s.Output, `(client connected" peer=127.0.0.1:\d+ clientid=pump username=ann)`)))
	testkit.Must(t, second(s.Match(&s.Output, `(client disconnected.* clientid=pump username=ann reason=normal)`)))
	text, err := os.ReadFile(path)
	testkit.Must(t, err)
	equal(t, "lines about the client in the new file", strings.Count(string(text), "clientid=pump"), 2)
}

func TestStartKeepsSubscriptionIdentifiers(t *testing.T) {
	s := newSite(t)
	s.write(files{"mosquitto.conf": "allow_anonymous true;persistence true;persistence_location " + s.dir})
	s.runMosquitto()
	c := s.connect("away", "")
	c.subscribe(7, packet.Subscription{Filter: "a/#", QoS: 1})
	c.subscribe(8, packet.Subscription{Filter: "b", QoS: 1})
	c.leave()
	s.login("sender", "", "").publish("a/1", "x", packet.Publish{QoS: 1})
	testkit.Must(t, s.Stop())
	s.runNode()
	testkit.Must(t, second(s.Match(&s.Output, "(imported from the database)")))
	testkit.Must(t, s.Await(testkit.Check(func() bool { return s.login("probe", "", "") != nil })))
	got := s.connect("away", "").received()
	if equal(t, "messages", len(got), 1); len(got) == 1 {
		equal(t, "identifiers", got[0].SubscriptionIDs, []uint32{7})
	}
}

func TestUpgradeAsksAboutListeners(t *testing.T) {
	if !isOwnAddress(net.IPv6loopback) {
		testkit.Unavailable(t, "IPv6")
	}
	s := newSite(t)
	_, port, _ := strings.Cut(testkit.Address(t), ":")
	_, other, _ := strings.Cut(testkit.Address(t), ":")
	testkit.Must(t, os.Mkdir(filepath.Join(s.dir, "d"), 0o700))
	s.write(files{"d/1.conf": "max_qos 1\nport " + other + "\nbind_address 127.0.0.1\n",
		"mosquitto.conf": "allow_anonymous true;use_username_as_clientid true;listener " + port + " ::;include_dir d"})
	s.runNode()
	testkit.Must(t, s.Stop())
	testkit.WriteFile(t, filepath.Join(s.dir, "data", "format"), []byte("4\n"))
	s.launch(testkit.Lacewing(t), "start")
	code, _ := s.Wait()
	equal(t, "exit code", code, 3)
	for _, want := range []string{"d/1.conf:1 now apply", "LACEWING_LISTENER__TCP__EXTERNAL__IPV6_ONLY=on", "__REQUIRE_USERNAME=on"} {
		equal(t, s.Output.String()+" has "+want, strings.Contains(s.Output.String(), want), true)
	}
	t.Setenv("LACEWING_COMPAT__ACCEPT_LOSSES", "listener_options")
	t.Setenv("LACEWING_LISTENER__TCP__EXTERNAL__IPV6_ONLY", "off")
	_, main, _ := strings.Cut(s.address, ":")
	t.Setenv("LACEWING_LISTENER__TCP__PORT"+main+"__REQUIRE_USERNAME", "on")
	s.runNode()
	testkit.Must(t, second(testclient.Open("127.0.0.1:"+port, packet.Connect{Version: packet.V5, ClientID: "ipv4"})))
}
