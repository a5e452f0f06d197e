//go:build integration && unix

package mosquitto

import (
	"crypto/tls"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/user"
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

// ownConf is where config translate writes by default.
const ownConf = "lacewing-config/lacewing.conf"

func (s *site) command(args ...string) *exec.Cmd {
	cmd := exec.Command(testkit.Lacewing(s.t), args...)
	cmd.Dir = s.dir
	return cmd
}

// lacewing runs a command that must succeed.
func (s *site) lacewing(args ...string) string {
	s.t.Helper()
	return testkit.Run(s.t, s.command(args...))
}

// expectFailure runs a command that must fail, and print all of the given texts.
func (s *site) expectFailure(args string, want ...string) {
	s.t.Helper()
	p := testkit.Start(s.t, s.command(strings.Fields(args)...))
	code, _ := p.Wait()
	if out := p.Output.String(); code <= 0 || slices.ContainsFunc(want, func(text string) bool { return !strings.Contains(out, text) }) {
		s.t.Errorf("%s: got exit code %d and\n%s\nwant a failure with %q", args, code, out, want)
	}
}

func (s *site) runOwn(flags ...string) {
	s.Process = testkit.Start(s.t, s.command(append([]string{"start", "-c", ownConf}, flags...)...))
	testkit.Must(s.t, second(s.Match(&s.Output, "(Lacewing started)")))
}

// runTranslated runs a node on the result of config translate.
func (s *site) runTranslated() {
	testkit.Must(s.t, os.RemoveAll(filepath.Join(s.dir, filepath.Dir(ownConf))))
	s.lacewing("config", "translate", "mosquitto.conf")
	s.runOwn()
}

// TestSiteGrowsOutOfMosquitto follows the section of the manual about leaving mosquitto's files.
func TestSiteGrowsOutOfMosquitto(t *testing.T) {
	remote, s, ca, secure := newSite(t), newSite(t), testkit.NewCA(t), testkit.Address(t)
	remote.write(files{"mosquitto.conf": "password_file passwd;persistence true;persistence_location .", "passwd": passwordLine("site", "se#cret") + passwordLine("hq", "secret")})
	remote.runMosquitto()
	hq := remote.connect("hq", "hq")
	hq.subscribe(0, packet.Subscription{Filter: "up/#", QoS: 1})
	template := testkit.LeafTemplate("localhost")
	template.DNSNames = []string{"localhost"}
	cert := ca.Issue(t, template)
	s.write(files{
		"mosquitto.conf": "persistence true;persistence_location .;password_file passwd;acl_file rules;" + listenerLine(secure) + ";certfile cert;keyfile key;" +
			"connection hq;address " + remote.address + ";remote_username site;remote_password se#cret;notifications false;topic up/# out 1",
		"passwd": passwordLine("app", "secret") + passwordLine("pump", "secret") + passwordLine("sold", "secret"),
		"rules":  "user app\ntopic #\npattern read cmd/%u\n", "cert": string(cert.PEM()), "key": string(cert.KeyPEM()),
	})

	var stages []string
	stage := func(name string) {
		t.Helper()
		stages = append(stages, name)
		testkit.Eventually(t, name+": a login over TLS", func() bool {
			raw, err := tls.Dial("tcp", secure, &tls.Config{RootCAs: ca.Pool(), ServerName: "localhost"})
			if err == nil {
				defer raw.Close()
				_, err = testclient.Over(raw, packet.Connect{Version: packet.V5, ClientID: "tls", CleanStart: true, HasUsername: true, Username: "pump", HasPassword: true, Password: []byte("secret")})
			}
			return err == nil
		})
		equal(t, name+": a wrong password or none is refused", s.login("x", "pump", "wrong") == nil && s.login("x", "", "") == nil, true)
		equal(t, name+": the pump may command", s.login("probe", "pump", "secret").publish("cmd/pump", "x", packet.Publish{QoS: 1}), false)
		app := s.login("app", "app", "secret")
		equal(t, name+": # matches a $ topic", app.publish("$x", "x", packet.Publish{QoS: 1}), false)
		equal(t, name+": the app may publish", app.publish("cmd/pump", name, packet.Publish{QoS: 1}) && app.publish("up/x", name, packet.Publish{QoS: 1}), true)
		testkit.Eventually(t, name+": the bridge's message", func() bool { return slices.Contains(hq.messages(), "up/x="+name) })
		// After these pings, the remote broker has sent its PUBACK and the site has read it, so a stop leaves the bridge's queue empty.
		hq.received()
		app.received()
	}

	s.runMosquitto()
	pump := s.connect("pump", "pump")
	pump.subscribe(0, packet.Subscription{Filter: "cmd/pump", QoS: 1})
	pump.leave()
	stage("mosquitto")
	testkit.Must(t, s.Stop())
	s.expectFailure("config translate mosquitto.conf", "mosquitto.db would be left behind")

	s.runNode()
	stage("files")
	s.lacewing("config", "translate", "mosquitto.conf")
	s.expectFailure("config translate mosquitto.conf", "exists")
	testkit.Must(t, s.Stop())
	public, _ := exec.Command("grep", "-rE", "--exclude-dir=private", `se#cret|sha512`, filepath.Join(s.dir, "lacewing-config")).Output()
	equal(t, "secrets outside the private directory", string(public), "")
	equal(t, "the check", s.lacewing("config", "check", ownConf), "the configuration in "+ownConf+" is valid\n")

	s.runOwn()
	stage("own")
	s.lacewing("ctl", "-c", ownConf, "users", "delete", "sold")
	testkit.Must(t, s.Stop())

	nodes, seeds, ports := []*site{s, newSite(t), newSite(t)}, []string{}, []string{}
	for i := range nodes {
		ports = append(ports, testkit.Address(t))
		seeds = append(seeds, fmt.Sprintf("n%d@%s", i, ports[i]))
	}
	for i, n := range nodes {
		flags := []string{"node.name=" + fmt.Sprintf("n%d@127.0.0.1", i), "node.cookie=0123456789abcdef0123456789abcdef", "cluster.listen=" + ports[i],
			"cluster.discovery=static", "cluster.static.seeds=" + strings.Join(seeds, ",")}
		if i > 0 {
			testkit.Must(t, os.CopyFS(filepath.Join(n.dir, "lacewing-config"), os.DirFS(filepath.Join(s.dir, "lacewing-config"))))
			flags = append(flags, "node.data_dir=data", "listener.tcp.external="+n.address, "listener.ssl.external="+testkit.Address(t))
		}
		if i == 2 { // as after a checkout from Git
			testkit.Must(t, os.Remove(filepath.Join(n.dir, "lacewing-config", "private", "users.csv")))
		}
		for j, setting := range flags {
			flags[j] = "--set=" + setting
		}
		n.runOwn(flags...)
	}
	for _, n := range nodes {
		testkit.Eventually(t, "a login on each node", func() bool { return n.login("probe", "pump", "secret") != nil })
		equal(t, "the deleted user is refused", n.login("sold", "sold", "secret") == nil, true)
	}
	stage("cluster")
	pump = nodes[2].connect("pump", "pump")
	testkit.Eventually(t, "the queue", func() bool { return len(pump.received()) >= len(stages) })
	var got []string
	for _, m := range pump.received() {
		got = append(got, string(m.Payload))
	}
	equal(t, "the queue", got, stages)
}

func TestFirstClientOfAMovedSiteGetsIn(t *testing.T) {
	s := newSite(t)
	s.write(files{"mosquitto.conf": "password_file passwd;persistence true;persistence_location .", "passwd": passwordLine("u", "secret")})
	s.runMosquitto()
	c := s.connect("c", "u")
	c.subscribe(0, packet.Subscription{Filter: "t", QoS: 1})
	c.leave()
	testkit.Must(t, s.Stop())
	for _, conf := range []string{"mosquitto.conf", ownConf} {
		if conf == ownConf {
			s.lacewing("config", "translate", "mosquitto.conf")
		}
		s.Process = testkit.Start(t, s.command("start", "-c", conf))
		testkit.Must(t, s.Await(testkit.Listening(s.network, s.address)))
		began := time.Now()
		isAdmitted := s.login("first", "u", "secret") != nil
		equal(t, conf+": the first client gets in, or has waited", isAdmitted || time.Since(began) >= 8*time.Second, true)
		testkit.Must(t, second(s.Match(&s.Output, "(Lacewing started)")))
		testkit.Must(t, s.Stop())
	}
}

func TestLeavingWithoutTheUsersStops(t *testing.T) {
	s := newSite(t)
	s.write(files{"mosquitto.conf": "password_file passwd", "passwd": passwordLine("u", "secret")})
	s.runNode()
	testkit.Must(t, s.Stop())
	s.lacewing("config", "translate", "mosquitto.conf")
	users, moved := filepath.Join(s.dir, "lacewing-config", "private", "users.csv"), filepath.Join(s.dir, "users.csv")
	testkit.Must(t, os.Rename(users, moved))
	for _, args := range []string{"start -c " + ownConf, "config check " + ownConf, "start -c " + ownConf + " --set mqtt.user_import_file=", "start"} {
		s.expectFailure(args, "all users of mosquitto's password file", "lacewing config translate "+filepath.Join(s.dir, "mosquitto.conf"))
	}
	testkit.Must(t, os.Rename(moved, users))
	for _, isFirst := range []bool{true, false} {
		s.runOwn()
		equal(t, "the first client gets in", s.login("c", "u", "secret") != nil, true)
		equal(t, s.Output.String()+" warns", strings.Contains(s.Output.String(), "questionable"), false)
		equal(t, "the start imports", strings.Contains(s.Output.String(), "imported users"), isFirst)
		testkit.Must(t, s.Stop())
		testkit.Must(t, os.RemoveAll(users))
	}
	s.expectFailure("start -c "+ownConf+" --set mqtt.user_import_file=", "the plugin auth_username")
}

func TestChangesAfterTheTranslationStopTheFirstStart(t *testing.T) {
	s := newSite(t)
	testkit.Must(t, os.Mkdir(filepath.Join(s.dir, "d"), 0o700))
	kept := passwordLine("u", "secret")
	original := files{"mosquitto.conf": "password_file passwd;acl_file rules;include_dir d", "passwd": kept + passwordLine("gone", "secret"), "rules": "pattern t\n"}
	s.write(original)
	s.lacewing("config", "translate", "mosquitto.conf")
	expectStop := func(name string) {
		t.Helper()
		for _, args := range []string{"config check ", "start -c "} {
			s.expectFailure(args+ownConf, filepath.Join(s.dir, name)+"\n", "lacewing config translate "+filepath.Join(s.dir, "mosquitto.conf"))
		}
	}
	for name, text := range (files{"passwd": kept, "rules": "", "mosquitto.conf": "password_file other"}) {
		s.write(files{name: text})
		expectStop(name)
		s.write(original)
	}
	s.write(files{"d/new.conf": "acl_file other\n"})
	expectStop("d")
	testkit.Must(t, os.Remove(filepath.Join(s.dir, "d", "new.conf")))

	// The node remembers a change that it has loaded, even if the file is gone.
	s.runNode()
	s.write(files{"passwd": kept})
	s.reload()
	testkit.Must(t, errors.Join(s.Stop(), os.Remove(filepath.Join(s.dir, "passwd"))))
	expectStop("passwd")
	s.lacewing("config", "check", ownConf, "--set", "node.data_dir=elsewhere")

	s.write(files{"passwd": kept})
	s.runTranslated()
	equal(t, "the removed user is refused", s.login("c", "gone", "secret") == nil, true)
	testkit.Must(t, s.Stop())
	s.write(original)
	s.runOwn()
	equal(t, "a later start serves", s.login("c", "u", "secret") != nil, true)
}

func TestRestoreFromBeforeTheTranslation(t *testing.T) {
	s := newSite(t)
	s.write(files{"mosquitto.conf": "password_file passwd", "passwd": passwordLine("u", "secret")})
	s.runNode()
	const ctl = "ctl -d data "
	run := func(args string) { s.lacewing(strings.Fields(ctl + args)...) }
	run("backup --full full")
	run("backup metadata")
	testkit.Must(t, s.Stop())
	s.runTranslated()
	for _, args := range []string{"--replace full", "metadata"} {
		run("restore " + args)
		equal(t, args+": the first client gets in", s.login("c", "u", "secret") != nil, true)
	}

	users, moved := filepath.Join(s.dir, "lacewing-config", "private", "users.csv"), filepath.Join(s.dir, "users.csv")
	testkit.Must(t, os.Rename(users, moved))
	s.expect(ctl+"restore --replace full", "the backup lacks the imported users", "users.csv", "lacewing config translate")
	testkit.Must(t, os.Rename(moved, users))
	testkit.Eventually(t, "a login", func() bool { return s.login("c", "u", "secret") != nil })

	for _, args := range []string{"full", "--accept"} {
		testkit.Must(t, errors.Join(s.Stop(), os.RemoveAll(filepath.Join(s.dir, "data"))))
		s.runOwn("--set", "node.await_restore=on")
		run("restore " + args)
		equal(t, args+": the first client of a new node gets in", s.login("c", "u", "secret") != nil, true)
	}
}

func TestSecondTranslationNamesTheUsersThatDiffer(t *testing.T) {
	s := newSite(t)
	kept := passwordLine("changed", "secret") + passwordLine("deleted", "secret") + passwordLine("same", "secret")
	s.write(files{"mosquitto.conf": "password_file passwd", "passwd": kept + passwordLine("sold", "secret")})
	s.runTranslated()
	const ctl, skips = "ctl -d data ", "the file does not apply"
	equal(t, "the first start warns", strings.Contains(s.Output.String(), skips), false)
	equal(t, "a login, which may renew the hash", s.login("c", "same", "secret") != nil, true)
	s.lacewing(strings.Fields(ctl + "users update changed other")...)
	s.lacewing(strings.Fields(ctl + "users delete deleted")...)
	testkit.Must(t, s.Stop())

	s.write(files{"passwd": kept})
	s.runNode()
	s.expect(ctl+"alerts --json", "user_outlives_file", `sold\" (1 in total)`)
	testkit.Must(t, s.Stop())

	s.runTranslated()
	command, err := s.Match(&s.Output, `users="changed, deleted" command="lacewing ([^"]+)"`)
	testkit.Must(t, err)
	testkit.Must(t, second(s.Match(&s.Output, `(no longer has them.* users=sold )`)))
	admits := func() []bool {
		return []bool{s.login("changed", "changed", "secret") != nil, s.login("deleted", "deleted", "secret") != nil}
	}
	equal(t, "the old passwords work", admits(), []bool{false, false})
	s.lacewing(strings.Fields(command)...)
	equal(t, "they work after the command", admits(), []bool{true, true})

	s.lacewing(strings.Fields(ctl + "users delete deleted")...)
	testkit.Must(t, s.Stop())
	s.runOwn()
	equal(t, "a later start warns", strings.Contains(s.Output.String(), skips), false)
}

func TestTranslationCanBeMovedAndEdited(t *testing.T) {
	s := newSite(t)
	s.write(files{
		"mosquitto.conf": "password_file passwd;acl_file rules;connection hq;address " + testkit.Address(t) + ";remote_username site;remote_password secret;topic up/# out 1",
		"passwd":         passwordLine("admin", "secret"),
		"rules":          "user admin\ntopic #\ntopic read $SYS/#\nuser reader\ntopic read #\nuser locked\ntopic deny #\npattern u/%u/#\npattern deny u/%u/lock\n",
	})
	s.lacewing("config", "translate", "mosquitto.conf")
	testkit.Must(t, os.Rename(filepath.Join(s.dir, "lacewing-config"), filepath.Join(s.dir, "moved")))
	s.expect("config check moved/lacewing.conf", "is valid", "!never matches")
	rules, err := os.ReadFile(filepath.Join(s.dir, "moved", "acl.conf"))
	testkit.Must(t, err)
	equal(t, "the rules of admin", strings.Count(string(rules), `{user, "admin"}`), 6)
	for _, comment := range []string{topComment, wildcardComment, endComment} {
		equal(t, comment, strings.Count(string(rules), comment), 1)
	}
	s.write(files{"moved/acl.conf": string(rules) + "{allow, all, publish, [\"late\"]}.\n"})
	s.expect("config check moved/lacewing.conf", "never matches, because {deny, all}")
}

func TestTranslationKeepsTheSystemUser(t *testing.T) {
	nobody, err := user.Lookup("nobody")
	if err != nil || os.Geteuid() != 0 {
		testkit.Unavailable(t, "root")
	}
	s := newSite(t)
	testkit.Must(t, errors.Join(os.Chmod(s.dir, 0o755), os.Chmod(filepath.Dir(s.dir), 0o755)))
	s.write(files{"mosquitto.conf": "user nobody;password_file passwd", "passwd": passwordLine("u", "secret")})
	s.runTranslated()
	equal(t, "the user gets in", s.login("c", "u", "secret") != nil, true)
	info, err := os.Stat(filepath.Join(s.dir, "data", "lock"))
	testkit.Must(t, err)
	equal(t, "the owner of the node's files", fmt.Sprint(info.Sys().(*syscall.Stat_t).Uid), nobody.Uid)
}
