//go:build integration && unix

package mosquitto

import (
	"cmp"
	"crypto/sha512"
	"crypto/tls"
	"encoding/base64"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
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

// site is a directory with a mosquitto.conf, which either broker runs.
type site struct {
	*testkit.Process
	*broker
	dir string
}

func newSite(t *testing.T) *site {
	return &site{broker: &broker{t: t, network: "tcp", address: testkit.Address(t), version: packet.V5}, dir: t.TempDir()}
}

// write replaces files. The lines of mosquitto.conf are separated by semicolons, and follow the listener.
func (s *site) write(f files) {
	for name, text := range f {
		if host, port, _ := strings.Cut(s.address, ":"); name == "mosquitto.conf" {
			text = strings.ReplaceAll("user root;set_tcp_nodelay true;listener "+port+" "+host+";"+text+";", ";", "\n")
		}
		testkit.WriteFile(s.t, filepath.Join(s.dir, name), []byte(text))
	}
}

func (s *site) launch(program string, args ...string) {
	cmd := exec.Command(program, append(args, "-c", "mosquitto.conf")...)
	cmd.Dir = s.dir
	s.Process = testkit.Start(s.t, cmd)
}

func (s *site) runMosquitto() {
	s.launch(testkit.Program(s.t, cmp.Or(os.Getenv("MOSQUITTO"), "mosquitto")))
	testkit.Must(s.t, s.Await(testkit.Listening(s.network, s.address)))
}

func (s *site) runNode() {
	s.launch(testkit.Lacewing(s.t), "start")
	testkit.Must(s.t, second(s.Match(&s.Output, "(Lacewing started)")))
}

// reload sends SIGHUP. mosquitto reads no packet between its log line and the end of the reload.
func (s *site) reload() {
	count := func() int {
		return strings.Count(s.Output.String(), "Reloading config") + strings.Count(s.Output.String(), "msg=reloaded")
	}
	before := count()
	testkit.Must(s.t, s.Cmd.Process.Signal(syscall.SIGHUP))
	testkit.Must(s.t, s.Await(testkit.Check(func() bool { return count() > before })))
}

// login returns nil if the client is refused.
func (s *site) login(id, user, password string) *client {
	conn, err := testclient.Open(s.address, packet.Connect{
		Version: s.version, ClientID: id, CleanStart: true, HasUsername: user != "", Username: user, HasPassword: password != "", Password: []byte(password),
	})
	if err != nil {
		return nil
	}
	s.t.Cleanup(func() { conn.Close() })
	return &client{broker: s.broker, conn: conn}
}

func (c *client) isConnected() bool {
	if c == nil || c.conn.Send(&packet.Pingreq{}) != nil {
		return false
	}
	for {
		switch p, _ := c.conn.Next(testkit.Timeout); p := p.(type) {
		case *packet.Publish:
			c.got = append(c.got, p)
		case *packet.Pingresp:
			return true
		default:
			return false
		}
	}
}

// messages returns what the client has received, as a set.
func (c *client) messages() []string {
	set := map[string]bool{}
	for _, m := range c.received() {
		set[fmt.Sprintf("%s=%s", m.Topic, m.Payload)] = true
	}
	return slices.Sorted(maps.Keys(set))
}

func passwordLine(user, password string) string {
	const salt = "twelve bytes"
	sum := sha512.Sum512([]byte(password + salt))
	return user + ":$6$" + base64.StdEncoding.EncodeToString([]byte(salt)) + "$" + base64.StdEncoding.EncodeToString(sum[:]) + "\n"
}

// randomSite returns files in which the user all may publish everything, and the password of each user.
func randomSite(d dice, hasPasswords bool) (files, map[string]string) {
	access := []string{"read", "write", "readwrite", "", "read", "deny"}
	f, passwords := files{"passwd": passwordLine("all", "secret")}, map[string]string{}
	for _, who := range cast {
		if user := who[0]; user != "" {
			f["rules"] += "user " + user + "\n"
			if passwords[user] = d.pick("secret", "secret", "secret", "secret", "other", ""); passwords[user] != "" {
				f["passwd"] += passwordLine(user, passwords[user])
			}
		}
		for range d.IntN(6) {
			f["rules"] += "topic " + d.pick(access...) + " " + d.filter() + "\n"
		}
	}
	for range d.IntN(4) {
		f["rules"] += "pattern " + d.pick(access...) + " " + d.filter("%c", "%u") + "\n"
	}
	f["rules"] += "user all\ntopic #\ntopic $x/#\n"
	if f["mosquitto.conf"] = "acl_file rules;allow_anonymous " + d.pick("true", "true", "false"); hasPasswords {
		f["mosquitto.conf"] += ";password_file passwd"
	} else {
		f["mosquitto.conf"] = "acl_file rules;allow_anonymous true"
	}
	return f, passwords
}

// TestStartLikeMosquitto gives both brokers the same random files and clients, and reloads them. It compares who gets in, who stays, who may
// publish, and what each client receives.
func TestStartLikeMosquitto(t *testing.T) { compareRandomSites(t, (*site).runNode, *rounds, 5) }

// The result of config translate does not follow mosquitto's files, so there is no reload.
func TestTranslationLikeMosquitto(t *testing.T) {
	compareRandomSites(t, (*site).runTranslated, 2**rounds, 1)
}

func compareRandomSites(t *testing.T, runNode func(*site), seeds uint64, loads int) {
	names, compared := universe("a", "b", "z"), 0
	for seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			d := dice{rand.New(rand.NewPCG(seed, 3))}
			sites := [2]*site{newSite(t), newSite(t)}
			clients := make([][2]*client, len(cast))
			for round := range loads {
				f, passwords := randomSite(d, seed%4 != 3)
				same := func(what string, ask func(side int) any) {
					t.Helper()
					if theirs, ours := fmt.Sprint(ask(0)), fmt.Sprint(ask(1)); theirs != ours {
						t.Fatalf("round %d, %s:\nmosquitto: %s\nLacewing:  %s\n%s\n%v\n%s", round, what, theirs, ours, f["mosquitto.conf"], passwords, f["rules"])
					}
				}
				var sources [2]*client
				publishAll := func(payload string, retain bool) {
					for _, source := range sources {
						for _, name := range names {
							source.publish(name, fmt.Sprint(payload, round), packet.Publish{QoS: 1, Retain: retain})
						}
					}
				}
				for side, s := range sites {
					if s.write(f); round > 0 {
						s.reload()
					} else {
						[]func(*site){(*site).runMosquitto, runNode}[side](s)
					}
					sources[side] = s.login("all", "all", "secret")
				}
				for i, who := range cast {
					user, id := who[0], who[1]
					for _, password := range []string{"", "secret", "other"} {
						same("login of "+user+":"+password, func(side int) any { return sites[side].login("probe"+user+password, user, password) != nil })
					}
					same("the connection of "+id, func(side int) any {
						isConnected := clients[i][side].isConnected()
						if !isConnected {
							clients[i][side] = sites[side].login(id, user, passwords[user])
						}
						return [2]bool{isConnected, clients[i][side] != nil}
					})
				}
				publishAll("retained", true)
				for i, pair := range clients {
					if pair[0] == nil {
						continue
					}
					for range 2 {
						s := packet.Subscription{Filter: d.filter()}
						same(cast[i][1]+" subscribes to "+s.Filter, func(side int) any { return pair[side].subscribe(0, s) })
					}
					for range 20 {
						name := d.pick(names...)
						same(cast[i][1]+" publishes "+name, func(side int) any { return pair[side].publish(name, fmt.Sprint(i, round), packet.Publish{QoS: 1}) })
					}
				}
				publishAll("live", false)
				for i, pair := range clients {
					if pair[0] == nil {
						continue
					}
					want := pair[0].messages()
					_ = testkit.Poll(t.Context(), 5*time.Second, testkit.Check(func() bool { return len(pair[1].messages()) >= len(want) })) // compared below
					same("the messages of "+cast[i][1], func(side int) any { return pair[side].messages() })
					pair[0].got, pair[1].got, compared = nil, nil, compared+len(want)
				}
			}
		})
	}
	if t.Log(compared, "deliveries compared"); compared < 100 {
		t.Error("too few deliveries")
	}
}

func TestStartTakesOverTheDatabaseOnce(t *testing.T) {
	const devices = 300
	s := newSite(t)
	s.write(files{
		"mosquitto.conf": "persistence true;persistence_location .;password_file passwd;acl_file rules",
		"passwd":         passwordLine("all", "secret") + passwordLine("u", "secret"), "rules": "user all\ntopic #\nuser u\ntopic z/#\ntopic deny z/lock\n",
	})
	s.runMosquitto()
	for i := range devices {
		c := s.connect(fmt.Sprint(i), "u")
		c.subscribe(0, packet.Subscription{Filter: "#", QoS: 1})
		c.leave()
	}
	publish := func(payload string) {
		c := s.connect("all", "all")
		for _, name := range []string{"z/lock", "other", "z/lamp"} {
			c.publish(name, payload, packet.Publish{QoS: 1, Retain: true})
		}
		c.leave()
	}
	publish("old")
	testkit.Must(t, s.Stop())
	saved, err := os.ReadFile(filepath.Join(s.dir, "mosquitto.db"))
	testkit.Must(t, err)

	s.launch(testkit.Lacewing(t), "start")
	for segments := []string(nil); !s.Exited(); segments, _ = filepath.Glob(filepath.Join(s.dir, "lacewing", "store", "*.log")) {
		if text, _ := os.ReadFile(cmp.Or(segments...)); strings.Contains(string(text), "z/lamp") {
			s.Kill()
		}
	}
	t.Log("the crash has interrupted the import:", !strings.Contains(s.Output.String(), "imported from"))
	s.runNode()
	testkit.Eventually(t, "a login", func() bool { return s.login("probe", "u", "secret") != nil })
	publish("new")
	testkit.Must(t, s.Stop())
	s.runNode()
	for i := range devices {
		c, got := s.connect(fmt.Sprint(i), "u"), ""
		testkit.Eventually(t, "the queue", func() bool { return len(c.received()) >= 2 })
		for _, m := range c.received() {
			got += fmt.Sprintf("%s=%s ", m.Topic, m.Payload)
		}
		equal(t, "queue", got, "z/lamp=old z/lamp=new ")
	}
	s.write(files{"rules": "user all\ntopic #\nuser u\ntopic z/#\ntopic deny z/lock\ntopic other\n"})
	s.reload()
	c := s.connect("0", "u")
	publish("later")
	equal(t, "the filter follows the rules", slices.Contains(c.messages(), "other=later"), true)
	now, _ := os.ReadFile(filepath.Join(s.dir, "mosquitto.db"))
	equal(t, "mosquitto.db is unchanged", slices.Equal(saved, now), true)

	const notice = "has changed since the first start"
	equal(t, "a notice without a change", strings.Contains(s.Output.String(), notice), false)
	testkit.Must(t, s.Stop())
	s.write(files{"mosquitto.db": string(saved)})
	s.runNode()
	equal(t, "a notice after a change", strings.Contains(s.Output.String(), notice), true)
}

func TestStartWithPersistenceFalse(t *testing.T) {
	s := newSite(t)
	for i, c := range []struct {
		line string
		want int
	}{{"", 0}, {"", 1}, {"persistence false", 0}, {"persistence false", 0}, {"persistence true", 1}} {
		s.write(files{"mosquitto.conf": "allow_anonymous true;" + c.line})
		s.runNode()
		device := s.login("c", "", "")
		device.subscribe(0, packet.Subscription{Filter: "t"})
		equal(t, fmt.Sprint("retained messages at start ", i), len(device.received()), c.want)
		device.publish("t", "x", packet.Publish{QoS: 1, Retain: true})
		ctl := exec.Command(testkit.Lacewing(t), "ctl", "-c", "mosquitto.conf", "apikeys", "add", "key")
		ctl.Dir = s.dir
		equal(t, "the API key is new", ctl.Run() == nil, i == 0)
		testkit.Must(t, s.Stop())
	}
}

func TestStartKeepsClientsWhenAListenerIsInserted(t *testing.T) {
	s := newSite(t)
	s.write(files{"mosquitto.conf": "allow_anonymous true"})
	s.runNode()
	c, path := s.login("c", "", ""), filepath.Join(s.dir, "mosquitto.conf")
	text, err := os.ReadFile(path)
	testkit.Must(t, err)
	_, port, _ := strings.Cut(testkit.Address(t), ":")
	testkit.WriteFile(t, path, append([]byte("listener "+port+" 127.0.0.1\n"), text...))
	s.reload()
	equal(t, "connected", c.isConnected(), true)
}

func TestStartReloads(t *testing.T) {
	s, ca, secure := newSite(t), testkit.NewCA(t), testkit.Address(t)
	renew := func() *testkit.Cert {
		template := testkit.LeafTemplate("localhost")
		template.DNSNames = []string{"localhost"}
		cert := ca.Issue(t, template)
		s.write(files{"cert": string(cert.PEM()), "key": string(cert.KeyPEM())})
		return cert
	}
	conf := "allow_anonymous true;log_dest stdout;log_dest file log;listener " + secure[strings.IndexByte(secure, ':')+1:] + " 127.0.0.1;certfile cert;keyfile key"
	renew()
	s.write(files{"mosquitto.conf": conf, "passwd": passwordLine("stays", "secret") + passwordLine("goes", "secret")})
	s.runNode()

	unverified, anonymous := s.login("1", "stays", "wrong"), s.login("2", "", "")
	conf += ";password_file passwd"
	s.write(files{"mosquitto.conf": conf})
	s.reload()
	equal(t, "connected after a password file was added", [2]bool{unverified.isConnected(), anonymous.isConnected()}, [2]bool{false, true})

	stays, goes := s.connect("stays", "stays"), s.connect("goes", "goes")
	goes.subscribe(0, packet.Subscription{Filter: "t", QoS: 1})
	for _, broken := range []files{{"passwd": "stays:$7$"}, {"passwd": "", "mosquitto.conf": conf + ";acl_file none"}} {
		s.write(broken)
		s.reload()
		equal(t, "a broken file changes nothing", goes.isConnected() && s.login("3", "goes", "secret") != nil && s.login("4", "goes", "wrong") == nil, true)
	}

	cert := renew()
	testkit.Must(t, os.Rename(filepath.Join(s.dir, "log"), filepath.Join(s.dir, "log.1")))
	s.write(files{"mosquitto.conf": conf + ";persistence false", "passwd": passwordLine("stays", "secret")})
	s.reload()
	equal(t, "connected", [2]bool{stays.isConnected(), goes.isConnected()}, [2]bool{true, false})
	equal(t, "the restart is named", strings.Contains(s.Output.String(), `keys="store.durability, store.volatile"`), true)
	log, _ := os.ReadFile(filepath.Join(s.dir, "log"))
	equal(t, "the log is reopened", strings.Contains(string(log), "msg=reloaded"), true)
	conn, err := tls.Dial("tcp", secure, &tls.Config{RootCAs: ca.Pool(), ServerName: "localhost"})
	testkit.Must(t, err)
	defer conn.Close()
	equal(t, "the certificate is renewed", slices.Equal(conn.ConnectionState().PeerCertificates[0].Raw, cert.TLS()[0].Certificate[0]), true)

	stays.publish("t", "queued", packet.Publish{QoS: 1})
	s.write(files{"passwd": passwordLine("goes", "secret")})
	s.reload()
	equal(t, "the session has stayed", s.connect("goes", "goes").messages(), []string{"t=queued"})

	testkit.Must(t, s.Stop())
	hash := strings.Split(passwordLine("goes", "secret"), "$")[3][:40]
	if found, _ := exec.Command("grep", "-rlF", "-e", hash, "-e", "sha512-suffix", filepath.Join(s.dir, "data")).Output(); len(found) > 0 {
		t.Errorf("a password is stored in %s", found)
	}
}

func TestStartRunsBridgesAndPlugins(t *testing.T) {
	remote, s := newSite(t), newSite(t)
	remote.write(files{"mosquitto.conf": "allow_anonymous true"})
	remote.runMosquitto()
	testkit.Must(t, os.Mkdir(filepath.Join(s.dir, "conf.d"), 0o700))
	s.write(files{
		"mosquitto.conf": "include_dir conf.d;global_plugin mosquitto_password_file.so;plugin_opt_password_file passwd;" +
			"global_plugin mosquitto_acl_file.so;plugin_opt_acl_file rules",
		"conf.d/bridge.conf": "connection b\naddress " + remote.address + "\ntopic out/# out 1\ntopic in/# in 1\n",
		"passwd":             passwordLine("u", "secret"), "rules": "user u\ntopic out/#\ntopic in/#\n",
	})
	check := exec.Command(testkit.Lacewing(t), "config", "check", "mosquitto.conf")
	check.Dir = s.dir
	shown := testkit.Run(t, check)
	equal(t, "the translation is shown", strings.Contains(shown, "bridge.b.address = "+remote.address) && strings.Contains(shown, `{user, "u"}`), true)

	s.runNode()
	equal(t, "a wrong password is refused", s.login("c", "u", "wrong") == nil, true)
	here, there := s.login("c", "u", "secret"), remote.login("c", "", "")
	here.subscribe(0, packet.Subscription{Filter: "in/#"})
	there.subscribe(0, packet.Subscription{Filter: "out/#"})
	equal(t, "the rules apply", here.publish("other", "x", packet.Publish{QoS: 1}), false)
	here.publish("out/a", "x", packet.Publish{QoS: 1, Retain: true})
	there.publish("in/a", "x", packet.Publish{QoS: 1, Retain: true})
	testkit.Eventually(t, "a message in each direction", func() bool { return len(here.received()) > 0 && len(there.received()) > 0 })
}
