//go:build integration && unix

package mosquitto

import (
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

const ctl = "ctl -c mosquitto.conf "

// expect repeats a command until it prints all of the given texts, and none of those that begin with an exclamation mark.
func (s *site) expect(args string, want ...string) {
	s.t.Helper()
	testkit.Retry(s.t, func() error {
		out, _ := s.command(strings.Fields(args)...).CombinedOutput() // the text decides
		for _, text := range want {
			if text, isAbsent := strings.CutPrefix(text, "!"); strings.Contains(string(out), text) == isAbsent {
				return errors.New(args + " prints\n" + string(out) + "but want " + strings.Join(want, ", "))
			}
		}
		return nil
	})
}

func TestUsersOfThePasswordFileAreReadOnly(t *testing.T) {
	s := newSite(t)
	kept := passwordLine("b", "secret") + passwordLine("d", "secret")
	s.write(files{"mosquitto.conf": "password_file passwd", "passwd": kept, "users.csv": "username,password\nb,other\n"})
	s.runNode()
	path := filepath.Join(s.dir, "passwd")
	for _, args := range []string{"add b other", "update b other", "delete b", "superuser b on", "import users.csv --existing replace"} {
		s.expectFailure(ctl+"users "+args, path, "read-only")
	}
	s.expectFailure("migrate run -c mosquitto.conf mosquitto.conf", "lacewing config translate")
	for _, name := range []string{"a", "c", "e"} {
		s.lacewing(strings.Fields(ctl + "users add " + name + " stored")...)
	}
	s.write(files{"passwd": kept + passwordLine("c", "secret") + passwordLine("e", "secret")})
	s.reload()
	const hides = " (read-only, hides a stored user)"
	equal(t, "the list", strings.Join(strings.Fields(s.lacewing(strings.Fields(ctl+"users list")...)), " "),
		"USER SOURCE a stored b "+path+" (read-only) c "+path+hides+" d "+path+" (read-only) e "+path+hides)
	s.expect(ctl+"alerts --json", "user_hidden", "2 in total")

	c := s.connect("c", "c")
	c.subscribe(0, packet.Subscription{Filter: "t", QoS: 1})
	s.lacewing(strings.Fields(ctl + "users delete c")...)
	equal(t, "the file's user stays connected", c.isConnected(), true)
	c.leave()
	s.login("b", "b", "secret").publish("t", "queued", packet.Publish{QoS: 1})
	s.expect(ctl+"sessions list", "!/1000")
	equal(t, "the session has stayed", s.connect("c", "c").messages(), []string{"t=queued"})

	equal(t, "a wrong password is refused", s.login("x", "b", "other") == nil, true)
	s.expect(ctl+"events", "wrong password")
	testkit.Must(t, second(s.Match(&s.Output, "(wrong password)")))

	s.expect(ctl+"alerts --json", "1 in total")
	testkit.Must(t, s.Stop())
	s.write(files{"passwd": kept})
	s.runNode()
	s.expect(ctl+"alerts --json", "user_outlives_file", "!user_hidden")
	s.lacewing(strings.Fields(ctl + "users delete e")...)
	s.expect(ctl+"alerts --json", "!user_outlives_file")
}

func TestRulesAreCitedByTheirOwnLines(t *testing.T) {
	s := newSite(t)
	rules := "user u\ntopic read a\ntopic write a\ntopic b/#\ntopic deny b/lock\npattern own/%u\n" +
		"user locked\ntopic deny #\n" // one of its rules is omitted, which moves the others
	s.write(files{"mosquitto.conf": "password_file passwd;acl_file rules", "passwd": passwordLine("u", "secret"), "rules": rules, "all.conf": "{allow, all}.\n"})
	s.runNode()
	const trial = ctl + "auth test --user u "
	for args, want := range map[string]string{
		"--topic b/x":    "rules:4: topic b/#",
		"--topic b/lock": "rules:5: topic deny b/lock", "--topic own/u": "rules:6: pattern own/%u", "--topic z": "rules: no rule allows",
	} {
		s.expect(trial+args, want, "!translated")
	}
	out := s.lacewing(strings.Fields(trial + "--topic a")...)
	equal(t, out+" cites each action", regexp.MustCompile(`(?s)publish[^\n]*rules:3: topic write a.*subscribe[^\n]*rules:2: topic read a`).MatchString(out), true)
	s.write(files{"rules": "# A comment moves the lines.\n" + rules})
	s.reload()
	s.expect(trial+"--topic b/lock", "rules:6: topic deny b/lock")

	s.lacewing(strings.Fields(ctl + "acl import all.conf")...)
	s.expect(ctl+"alerts --json", "acl_file_replaced", filepath.Join(s.dir, "rules"))
	s.lacewing(strings.Fields(ctl + "acl rollback 0")...)
	s.expect(ctl+"alerts --json", "!acl_file_replaced")
}

// TestRestoreNeedsOnlyTheListedFiles deletes everything that a backup does not tell the operator to copy.
func TestRestoreNeedsOnlyTheListedFiles(t *testing.T) {
	const denial = "{deny, all, publish, [\"lock\"]}.\n{allow, all}.\n"
	for main, f := range map[string]files{
		"mosquitto.conf": {
			"mosquitto.conf": "include_dir d", "d/access.conf": "password_file passwd\nacl_file rules\n",
			"passwd": passwordLine("u", "secret"), "rules": "user u\ntopic t\n",
		},
		"etc/emqx.conf of EMQ": {
			"etc/emqx.conf": "allow_anonymous = false\nlistener.tcp.external = ADDRESS\n", "etc/acl.conf": denial, "data/loaded_plugins": "emqx_auth_username.\n",
			"etc/plugins/emqx_auth_username.conf": "auth.user.1.username = u\nauth.user.1.password = secret\n",
		},
		"etc/emqx.conf of EMQX": {
			"etc/emqx.conf":   "listeners.tcp.default.bind = \"ADDRESS\"\ninclude \"logins.conf\"\nauthorization.sources = [{type = file, path = \"etc/acl.conf\"}]\n",
			"etc/logins.conf": "authentication = [{mechanism = password_based, backend = built_in_database, bootstrap_type = plain, bootstrap_file = \"etc/users.csv\"}]\n",
			"etc/users.csv":   "user_id,password,is_superuser\nu,secret,false\n", "etc/acl.conf": denial,
		},
	} {
		t.Run(main, func(t *testing.T) {
			s, backup := newSite(t), filepath.Join(t.TempDir(), "backup")
			main, _, _ := strings.Cut(main, " ")
			for name, text := range f {
				testkit.Must(t, os.MkdirAll(filepath.Dir(filepath.Join(s.dir, name)), 0o700))
				s.write(files{name: strings.ReplaceAll(text, "ADDRESS", s.address)})
			}
			start := func() {
				args := []string{"start", "-c", main, "-d", "node"}
				for _, key := range strings.Fields("cluster.listen dashboard.listener.http management.listener.http listener.tcp.internal listener.ssl.external listener.ws.external listener.wss.external") {
					args = append(args, "--set", key+"=off")
				}
				s.Process = testkit.Start(t, s.command(args...))
				testkit.Must(t, second(s.Match(&s.Output, "(Lacewing started)")))
				testkit.Eventually(t, "a login", func() bool { return s.login("probe", "u", "secret") != nil })
			}
			start()
			pump := s.connect("pump", "u")
			pump.subscribe(0, packet.Subscription{Filter: "t", QoS: 1})
			pump.leave()
			s.login("app", "u", "secret").publish("t", "queued", packet.Publish{QoS: 1})
			s.lacewing("ctl", "-d", "node", "backup", "--full", backup)
			_, list, _ := strings.Cut(s.lacewing("ctl", "restore", "--check", backup), "are not in the backup: ")
			listed := regexp.MustCompile(`[^,\s]+`).FindAllString(list, -1)
			testkit.Must(t, s.Stop())

			testkit.Must(t, os.RemoveAll(filepath.Join(s.dir, "node")))
			for name := range f {
				if path := filepath.Join(s.dir, name); !slices.Contains(listed, path) {
					testkit.Must(t, os.Remove(path))
				}
			}
			start()
			s.lacewing("ctl", "-d", "node", "restore", backup)
			pump = s.connect("pump", "u")
			equal(t, "the queue", pump.messages(), []string{"t=queued"})
			equal(t, "a denied topic is allowed", pump.publish("lock", "x", packet.Publish{QoS: 1}), false)
			equal(t, "a wrong password is refused", s.login("x", "u", "wrong") == nil, true)
		})
	}
}

func TestImportedSettingsAreListedExportedAndRemoved(t *testing.T) {
	s := newSite(t)
	s.write(files{"mosquitto.conf": "password_file passwd;acl_file rules;max_inflight_messages 7", "passwd": passwordLine("u", "secret"), "rules": "user u\ntopic t\n"})
	own := "node.data_dir = data\ncluster.listen = off\ndashboard.listener.http = off\nmanagement.listener.http = off\n"
	for _, name := range []string{"tcp.internal", "ssl.external", "ws.external", "wss.external"} {
		own += "listener." + name + " = off\n"
	}
	testkit.Must(t, os.Mkdir(filepath.Join(s.dir, filepath.Dir(ownConf)), 0o700))
	s.write(files{ownConf: own + "listener.tcp.external = " + s.address + "\n"})
	s.runOwn()
	const ctl, key = "ctl -d data ", "zone.external.max_inflight"
	s.lacewing("migrate", "run", "-d", "data", "mosquitto.conf")
	s.expect(ctl+"config list "+key, "imported", "!override")
	s.expect(ctl+"config overrides", key, "imported")
	s.expect("config check "+ownConf, "is valid", "!different key", "!lacewing-check-")
	s.expect(ctl+"export", key+": ", "not exported", "mqtt.acl_file")

	exported, err := s.command(strings.Fields(ctl + "export")...).Output()
	testkit.Must(t, err)
	s.write(files{"state.yaml": string(exported), "empty.yaml": "version: 1\nsettings: {}\n"})
	s.lacewing(strings.Fields(ctl + "diff state.yaml")...)
	s.lacewing(strings.Fields(ctl + "apply --prune empty.yaml")...)
	s.expect(ctl+"config get "+key, "7")

	s.expectFailure(ctl+"config unset mqtt.acl_file", "the imported access rules are in use")
	s.expect(ctl+"config unset "+key, "(default)")
	s.expect(ctl+"config overrides", "!"+key, "imported")
	s.expectFailure(ctl+"config unset "+key, "no runtime value")
	equal(t, "a denied topic is allowed", s.login("c", "u", "secret").publish("lock", "x", packet.Publish{QoS: 1}), false)
}
