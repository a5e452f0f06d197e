package ctl

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	"github.com/lacewing-mqtt/lacewing/internal/controlsocket"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node"
	"github.com/lacewing-mqtt/lacewing/node/nodetest"
)

// TestMain lets the test binary be the command that a trace into a file leaves behind.
func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == "ctl" {
		if err := run(context.Background(), os.Stdout, os.Args[2:]); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		os.Exit(0)
	}
	os.Exit(m.Run())
}

func start(t *testing.T, settings ...string) *node.Node {
	t.Helper()
	all := map[string]string{"mqtt.acl_file": testkit.WriteFile(t, filepath.Join(t.TempDir(), "acl.conf"), []byte("{allow, all}."))}
	for _, s := range settings {
		key, value, _ := strings.Cut(s, "=")
		all[key] = value
	}
	return nodetest.Run(t, node.Options{Settings: all, Release: "1.2.3"})
}

func dataDir(n *node.Node) string { return n.Config().String("node.data_dir") }

// ctl runs a command on a node.
func ctl(ctx context.Context, n *node.Node, args ...string) (string, error) {
	var out bytes.Buffer
	err := run(ctx, &out, append([]string{"--data-dir", dataDir(n)}, args...))
	return out.String(), err
}

func run(ctx context.Context, out io.Writer, args []string) error {
	c := Command()
	c.SetArgs(args)
	c.SetIn(strings.NewReader("secret2\n")) // for commands that ask for a password
	c.SetOut(out)
	c.SetErr(io.Discard)
	c.SilenceErrors, c.SilenceUsage = true, true
	return c.ExecuteContext(ctx)
}

func TestErrorsNameThePluginOnce(t *testing.T) {
	n := start(t)
	for command, plugin := range map[string]string{
		"unload rule_engine":             "rule_engine",
		"unload emqx_rule_engine":        "rule_engine",
		"unload rule_engine --all-nodes": "rule_engine",
		"reload auth_username":           "auth_username",
		"load retainer":                  "retainer",
		"config modules module.subscription=on,module.subscription.1.topic=#/a": "modules",
	} {
		_, err := ctl(t.Context(), n, strings.Fields("plugins "+command)...)
		if err == nil || strings.Count(err.Error(), plugin+": ") != 1 {
			t.Errorf("plugins %s: got %v", command, err)
		}
	}
}

// dial connects a client whose session stays.
func dial(t *testing.T, n *node.Node, id string) *testclient.Client {
	t.Helper()
	c, err := testclient.Dial(n.Addr("mqtt:tcp external"), packet.Connect{Version: packet.V311, ClientID: id, KeepAlive: 30})
	if err != nil {
		t.Fatalf("connect %s: %v", id, err)
	}
	t.Cleanup(c.Leave)
	return c
}

// led waits until a node that is alone leads itself.
func led(t *testing.T, n *node.Node) {
	t.Helper()
	testkit.Retry(t, func() error {
		out, err := ctl(t.Context(), n, "cluster", "status")
		if err == nil && !strings.Contains(out, "leader emqx@127.0.0.1") {
			return fmt.Errorf("no leader:\n%s", out)
		}
		return err
	})
}

// step is one command with what its output or its error has in it.
type step struct {
	args string // split at blanks; ~ is a blank within an argument
	want string // in the output
	fail string // in the error
}

func TestCommands(t *testing.T) {
	for _, dialect := range []string{"items", "code"} {
		t.Run(dialect, func(t *testing.T) {
			n := start(t, "management.v3_dialect="+dialect)
			dial(t, n, "dev/1")
			led(t, n)
			backup := filepath.Join(t.TempDir(), "backup")
			for _, s := range []step{
				{args: "status", want: "Node emqx@127.0.0.1 is started\nlacewing 1.2.3 is running"},
				{args: "broker", want: "emqx@127.0.0.1  Running"},
				{args: "cluster status", want: "member, leader emqx@127.0.0.1"},
				{args: "cluster leave", fail: "not in a cluster"},
				{args: "cluster leave --now", fail: "the only member of its cluster"},
				{args: "cluster drain", fail: "none can take its sessions"},
				{args: "cluster drain --stop", want: "is accepting clients"},
				{args: "cluster join 127.0.0.1:1", fail: "connection refused"},
				{args: "cluster force-leave nosuch", fail: "no member with that name"},
				{args: "cluster recover", fail: "needs --force"},
				{args: "cluster recover --force", fail: "the cluster has a leader"},
				{args: "broker stats", want: "connections/count           1"},
				{args: "broker metrics", want: "packets/connect "},
				{args: "broker nosuch", fail: "use stats or metrics"},
				{args: "clients list", want: "dev/1   -     127.0.0.1:"},
				{args: "clients list", want: "MQTT 3.1.1"},
				{args: "clients show dev/1", want: "proto_ver    4"},
				{args: "clients show nosuch", fail: `client "nosuch" is not connected`},
				{args: "sessions list", want: "dev/1   false"},
				{args: "sessions show dev/1", want: "max_inflight        32"},
				{args: "sessions show dev/1", want: "max_mqueue          unlimited"},
				{args: "sessions list persistent", want: "dev/1   false"},
				{args: "sessions list transient", want: ""},
				{args: "sessions list some", fail: "use persistent or transient"},
				{args: "subscriptions add dev/1 a/+/# 1", want: "subscribed dev/1 to a/+/#"},
				{args: "subscriptions add dev/1 a 3", fail: "use 0, 1 or 2"},
				{args: "subscriptions add nosuch a", fail: "session"},
				{args: "subscriptions list", want: "dev/1   a/+/#  1    emqx@127.0.0.1"},
				{args: "subscriptions show dev/1", want: "a/+/#"},
				{args: "routes list", want: "a/+/#  emqx@127.0.0.1"},
				{args: "topics show a/+/#", want: "a/+/#  emqx@127.0.0.1"},
				{args: "subscriptions del dev/1 a/+/#", want: "unsubscribed dev/1 from a/+/#"},
				{args: "publish r/1 hello --retain --qos 1", want: "published to r/1"},
				{args: "publish a/# x", fail: "topic"},
				{args: "retainer topics", want: "r/1"},
				{args: "retainer delete r/#", want: "deleted 1 retained message"},
				{args: "retainer delete a#", fail: "invalid topic filter"},
				{args: "plugins list", want: "emqx_retainer         true    EMQ X Retainer"},
				{args: "users list", fail: "the plugin auth_username is not loaded; load it with: lacewing ctl plugins load auth_username"},
				{args: "clientid add a b", fail: "locks out the connected clients that have no login (1); to confirm, add --yes"},
				{args: "config set mqtt.allow_anonymous true", want: "set mqtt.allow_anonymous to true"}, // the connected client stays
				{args: "plugins load auth_username", want: "loaded plugin auth_username"},
				{args: "clientid add a b", fail: "the plugin auth_clientid is not loaded"},
				{args: "plugins load auth_username", fail: "plugin auth_username: the plugin is already loaded"},
				{args: "plugins reload auth_username", want: "reloaded plugin auth_username"},
				{args: "users add bob secret", want: "added user bob"},
				{args: "users add bob other", fail: `user "bob" already exists`},
				{args: "users update bob", want: "changed the password of user bob"},
				{args: "auth test --user bob --client c1 --topic a", want: "login      allow   auth_username"},
				{args: "auth test --user bob --client c1 --topic a", want: "the login is accepted; publish is allowed; subscribe is allowed"},
				{args: "auth test --user ann --client c1", want: "ignore  auth_username"},
				{args: "auth test --client c1", want: "allow   allow_anonymous"},
				{args: "auth test --user bob --client c1 --json", want: `"allowed"`},
				{args: "users list", want: "bob"},
				{args: "users del bob", want: "deleted user bob"},
				{args: "users update bob secret2", fail: `user "bob" does not exist`},
				{args: "plugins unload auth_username", want: "unloaded plugin auth_username"},
				{args: "plugins unload auth_username", fail: "plugin auth_username: the plugin is not loaded"},
				{args: "plugins reload auth_username", fail: "not started"},
				{args: "plugins load nosuch", fail: "plugin nosuch is not built into this node"},
				{args: "plugins config retainer retainer.max_payload_size=2KB", want: "updated the configuration of plugin retainer"},
				{args: "plugins config retainer", want: "retainer.max_payload_size       2KB"},
				{args: "plugins config retainer retainer.max_payload_size=big", fail: "is not a size"},
				{args: "plugins load auth_clientid", want: "loaded plugin"},
				{args: "clientid add c1 secret", want: "added client ID c1"},
				{args: "clientid update c1 secret2", want: "changed the password"},
				{args: "clientid list", want: "c1"},
				{args: "clientid del c1", want: "deleted client ID c1"},
				{args: "listeners", want: "http:dashboard"},
				{args: "listeners stop mqtt:tcp 1", fail: "no such MQTT listener is open"},
				{args: "listeners stop http:dashboard 18083", fail: "it belongs to a plugin"},
				{args: "listeners stop mqtt:tcp external", want: "stopped listener mqtt:tcp external"},
				{args: "listeners restart mqtt:tcp external", want: "restarted listener mqtt:tcp external"},
				{args: "listeners restart mqtt:tcp nosuch", fail: "no such MQTT listener is configured"},
				{args: "listeners", want: "mqtt:tcp"},
				{args: "acl clean dev/1 a/b", want: "deleted the cached ACL decision of client dev/1 for topic a/b"},
				{args: "clients kick dev/1", want: "disconnected client dev/1"},
				{args: "clients kick dev/1", fail: `client "dev/1" is not connected`},
				{args: "configs set mqtt.allow_anonymous false", want: "set mqtt.allow_anonymous to false"},
				{args: "config get allow_anonymous", want: "false"},
				{args: "config get mqtt.allow_anonymous --json", want: `"origin":"cluster"`},
				{args: "config get dashboard.default_user.password", want: "******"},
				{args: "config get zone.nosuch.max_inflight", fail: "is not set"},
				{args: "config set log.level", fail: "needs a value"},
				{args: "config get cluster.takeover.wait_home", want: "5m"},
				{args: "config get cluster.takeover.wait_home --json", want: `"300000"`},
				{args: "config list cluster.takeover.wait_home", want: "5m"},
				{args: "config get zone.external.max_mqueue_len", want: "auto"},
				{args: "config get zone.external.max_mqueue_len --json", want: `"auto":true,"result":"store_limited"`},
				{args: "config get nosuch", fail: "unknown key nosuch"},
				{args: "config set auth.timeout 5s", want: "set auth.timeout to 5s"},
				{args: "config set auth.ldap.port 390", want: "set auth.ldap.port to 390"},
				{args: "plugins config bridge_mqtt bridge.two.start_type=manual,bridge.two.address=127.0.0.1:1,bridge.two.password", want: "updated"},
				{args: "config get bridge.two.password", want: "******"},
				{args: "plugins config bridge_mqtt bridge.two.username", fail: "not of the form key=value"},
				{args: "configs list mqtt.allow", want: "mqtt.allow_anonymous  false  cluster override  true"},
				{args: "configs set node.name a@b", fail: "restart the node"},
				{args: "configs set nosuch 1", fail: "unknown key nosuch"},
				{args: "admins add eve pw viewer", want: "added admin user eve"},
				{args: "admins add eve", fail: `admin user "eve" already exists`},
				{args: "admins delete nosuch", fail: `admin user "nosuch" does not exist`},
				{args: "admins passwd eve pw2", want: "changed the password of admin user eve"},
				{args: "admins passwd nosuch pw2", fail: "no admin user"},
				{args: "admins list", want: "eve    viewer"},
				{args: "admins del admin", fail: "the user admin cannot be deleted"},
				{args: "mgmt insert app My~App --secret s3 --expires 2099-01-02", want: "AppSecret: s3"},
				{args: "mgmt insert app Again", fail: `API key "app" already exists`},
				{args: "apikeys add quiet --secret-stdin --expires 30d", want: "added API key quiet"},
				{args: "apikeys show quiet", want: "secret   secret2"},
				{args: "apikeys delete quiet", want: "deleted API key quiet"},
				{args: "mgmt lookup app", want: "secret   s3"},
				{args: "mgmt lookup nosuch", fail: `API key "nosuch" does not exist`},
				{args: "mgmt update app false", want: "disabled API key app"},
				{args: "mgmt list", want: "app  My App  false   2099-01-02 00:00:00"},
				{args: "apikeys add late --expires 90", fail: "--expires 90 is in the past"},
				{args: "mgmt insert app2 X --expires soon", fail: `"soon" is not a valid time`},
				{args: "banned add ip_address 10.0.0.1 --reason why --by ann", want: "banned ip_address 10.0.0.1"},
				{args: "banned add client_id week --until 7d", want: "banned client_id week"},
				{args: "banned add clientid X", want: "banned client_id X"},
				{args: "banned del Client-ID X", want: "deleted the ban on client_id X"},
				{args: "banned add peerhost 2001:DB8:0::1/48", want: "banned ip_address 2001:db8::/48"},
				{args: "banned del peerhost 2001:DB8::/48", want: "deleted the ban on ip_address 2001:db8::/48"},
				{args: "banned add nick X", fail: "use client_id, username or ip_address"},
				{args: "events --kind nonsense", fail: "use connected, disconnected"},
				{args: "clients search --state gone", fail: "use online or offline"},
				{args: "vm profile ram", fail: "use cpu, heap"},
				{args: "banned add ip_address nowhere", fail: "address"},
				{args: "banned add client_id late --until 2018-09-05", fail: "--until 2018-09-05 is in the past"},
				{args: "banned list", want: "ip_address  10.0.0.1  never  ann"},
				{args: "banned del ip_address 10.0.0.1", want: "deleted the ban on ip_address 10.0.0.1"},
				{args: "banned del ip_address 10.0.0.1", want: "ip_address 10.0.0.1 was not banned, except by any range that contains it; see lacewing ctl banned list"},
				{args: "acl reload", want: "acl.conf: 1 rule\n"},
				{args: "reload", want: "acl.conf: 1 rule; reloaded certificates"},
				{args: "reload configuration", fail: "without a configuration file"},
				{args: "alarms", want: ""},
				{args: "log level debug", want: "set the log level to debug"},
				{args: "log level", want: "debug\n"},
				{args: "log level loud", fail: "log level to loud: "},
				{args: "log set-level info", want: "set the log level to info"},
				{args: "log handlers list", fail: "run: lacewing ctl log level LEVEL"},
				{args: "vm", want: "goroutines"},
				{args: "vm all", want: "process/count"},
				{args: "vm load", want: "cpu/load15"},
				{args: "vm disks", fail: "unknown section"},
				{args: "mnesia", fail: "use lacewing ctl store status"},
				{args: "bridges start nowhere", fail: "no such bridge"},
				{args: "webhook stop", fail: "plugins load emqx_web_hook"},
				{args: "reload emqx_auth", fail: "use acl, certificates or configuration"},
				{args: "help clients", want: "Usage: ctl clients"},
				{args: "client list", fail: `unknown command "client"; did you mean ctl clients?`},
				{args: "clients lits", fail: `did you mean ctl clients list?`},
				{args: "vm gc", want: "freed"},
				{args: "vm profile goroutine --debug 1 -o -", want: "goroutine profile:"},
				{args: "backup " + backup, want: "backed up the metadata to"},
				{args: "mgmt delete app", want: "deleted API key app"},
				{args: "plugins load auth_username", want: "loaded plugin"},
				{args: "restore " + backup, want: "restored the metadata from"},
				{args: "mgmt list", want: "app  My App"},
				{args: "plugins list --json", want: `{"active":false,"description":"EMQ X Authentication with Username/Password","name":"emqx_auth_username"}`},
				{args: "restore " + backup + "x", fail: "no such file"},
				{args: "sessions drop dev/1", want: "deleted the session of client dev/1"},
				{args: "sessions drop dev/1", fail: "no session"},
				{args: "nosuch", fail: `unknown command "nosuch"`},
				{args: "clients nosuch", fail: `unknown command "nosuch"`},
				{args: "clients kick", fail: "usage: ctl clients kick <clientid>"},
			} {
				args := strings.Fields(s.args)
				for i := range args {
					args[i] = strings.ReplaceAll(args[i], "~", " ")
				}
				out, err := ctl(t.Context(), n, args...)
				switch {
				case s.fail == "" && err != nil:
					t.Errorf("%s: %v", s.args, err)
				case s.fail != "" && (err == nil || !strings.Contains(err.Error(), s.fail)):
					t.Errorf("%s: got error %v, want %q in it", s.args, err, s.fail)
				case !strings.Contains(single(out), single(s.want)):
					t.Errorf("%s: got\n%swant %q in it", s.args, out, s.want)
				}
			}
		})
	}
}

// single puts one blank in place of each row of blanks.
func single(s string) string { return strings.Join(strings.Fields(s), " ") }

func TestJSON(t *testing.T) {
	n := start(t)
	dial(t, n, "c1")
	for _, args := range []string{
		"status", "broker", "broker stats", "clients list", "clients show c1", "sessions list", "subscriptions list", "routes list", "plugins list",
		"listeners", "cluster status", "configs list", "admins list", "mgmt list", "banned list", "alarms", "vm", "retainer info", "acl reload", "users list",
	} {
		out, err := ctl(t.Context(), n, append(strings.Fields(args), "--json")...)
		if args == "users list" {
			continue // the plugin is not loaded: either answer is one
		}
		var v any
		if err != nil || json.Unmarshal([]byte(out), &v) != nil {
			t.Errorf("%s: got %v %q, want JSON", args, err, out)
		}
	}
}

func TestOverHTTP(t *testing.T) {
	n := start(t)
	url := "http://" + n.Addr("http dashboard")
	var out bytes.Buffer
	if err := run(t.Context(), &out, []string{"--url", url, "--user", "admin:public", "status"}); err != nil || !strings.Contains(out.String(), "is started") {
		t.Errorf("got %v %q", err, out.String())
	}
	t.Setenv("LACEWING_PASSWORD", "public")
	if err := run(t.Context(), &out, []string{"--url", url, "--user", "admin", "mgmt", "list"}); err != nil {
		t.Errorf("password of the environment: %v", err)
	}
	crashing := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }))
	defer crashing.Close()
	for _, c := range []struct{ args, want string }{
		{"--url " + url + " --user admin:wrong status", "invalid username or password"},
		{"--url " + url + " status", "needs --user"},
		{"--url nowhere --user a:b status", "must begin with http://"},
		{"--url http://127.0.0.1:1 --user a:b status", "cannot reach the node"},
		{"--url " + crashing.URL + " --user a:b tenants add acme", "the command may have taken effect ("},
		{"--url " + crashing.URL + " --user a:b tenants list", "before the node had answered: "},
	} {
		if err := run(t.Context(), &out, strings.Fields(c.args)); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %v, want %q in it", c.args, err, c.want)
		}
	}
}

func TestTrace(t *testing.T) {
	n := start(t)
	ctx, cancel := context.WithCancel(t.Context())
	var out testkit.Log
	done := make(chan error, 1)
	go func() { done <- run(ctx, &out, []string{"--data-dir", dataDir(n), "trace", "client", "traced"}) }()
	// The client comes again and again: the trace may begin in the midst of a visit, and its lines come one by one.
	deadline := time.Now().Add(testkit.Timeout)
	for _, want := range []string{"traced -> CONNECT", "traced <- CONNACK", "traced -> PUBLISH t/1", "qos=1", "5 bytes", "traced <- PUBACK"} {
		for ; !strings.Contains(out.String(), want); time.Sleep(20 * time.Millisecond) {
			if time.Now().After(deadline) {
				t.Fatalf("the trace does not show %q:\n%s", want, out.String())
			}
			c := dial(t, n, "traced")
			if err := c.Publish("t/1", 1, false, "12345"); err != nil {
				t.Fatal(err)
			}
			c.Leave()
		}
	}
	cancel()
	if err := <-done; err != nil && !errors.Is(err, context.Canceled) {
		t.Errorf("an interrupted trace: got %v", err)
	}
	if _, err := ctl(t.Context(), n, "trace", "topic", "a/#/b"); err == nil || !strings.Contains(err.Error(), "invalid topic filter") {
		t.Errorf("bad filter: got %v", err)
	}
}

func TestSetAndUpdateAreSynonyms(t *testing.T) {
	root := Command()
	for _, subject := range []string{"streams", "bridges", "tenants", "rules", "sinks"} {
		set, _, setErr := root.Find([]string{subject, "set"})
		update, _, updateErr := root.Find([]string{subject, "update"})
		if setErr != nil || updateErr != nil || set != update || set.Parent() == root {
			t.Errorf("%s: set is %q (%v), and update is %q (%v)", subject, set.CommandPath(), setErr, update.CommandPath(), updateErr)
		}
	}
}

func TestHelpNeedsNoNode(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	for _, args := range [][]string{{}, {"clients"}, {"mgmt", "insert", "--help"}} {
		var out bytes.Buffer
		if err := run(t.Context(), &out, args); err != nil || !strings.Contains(out.String(), "Usage:") {
			t.Errorf("%v: got %v %q", args, err, out.String())
		}
	}
	var out bytes.Buffer
	if err := run(t.Context(), &out, []string{"--data-dir", "data", "status"}); err == nil || !strings.Contains(err.Error(), "no node is running in the data directory "+filepath.Join(dir, "data")+";") {
		t.Errorf("got %v", err)
	}
}

// A node that has stopped in order leaves no socket behind.
func TestNoSocketIsLeft(t *testing.T) {
	n := start(t)
	socket, err := controlsocket.Path(dataDir(n))
	testkit.Must(t, err)
	_, err = os.Stat(socket)
	testkit.Must(t, err)
	testkit.Must(t, n.Close(t.Context()))
	if _, err := os.Lstat(socket); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the socket of a stopped node: %v, want that it does not exist", err)
	}
}

func TestTraceIntoFile(t *testing.T) {
	n := start(t)
	file := filepath.Join(t.TempDir(), "trace.log")
	if out, err := ctl(t.Context(), n, "trace", "start", "topic", "t/#", file); err != nil || !strings.Contains(out, "trace stop topic 't/#'") {
		t.Fatalf("start: %v %q", err, out)
	}
	if out, err := ctl(t.Context(), n, "trace", "list"); err != nil || !strings.Contains(single(out), "topic t/# "+file) {
		t.Errorf("list: %v %q", err, out)
	}
	if err := dial(t, n, "traced").Publish("t/1", 1, false, "12345"); err != nil {
		t.Fatal(err)
	}
	testkit.Retry(t, func() error {
		text, err := os.ReadFile(file)
		if err == nil && !strings.Contains(string(text), "traced -> PUBLISH t/1") {
			return fmt.Errorf("the file has %q", text)
		}
		return err
	})
	if _, err := ctl(t.Context(), n, "trace", "stop", "topic", "t/#"); err != nil {
		t.Errorf("stop: %v", err)
	}
	if _, err := ctl(t.Context(), n, "trace", "stop", "topic", "t/#"); err == nil || !strings.Contains(err.Error(), "no such trace") {
		t.Errorf("stop again: %v", err)
	}
	if _, err := ctl(t.Context(), n, "trace", "start", "client", "c", filepath.Join(file, "x")); err == nil || !strings.Contains(err.Error(), "not a directory") {
		t.Errorf("a file that cannot be written: %v", err)
	}
}

// People get cells that fit on their terminal, and see what would turn or hide the text beside it.
func TestTableOnTerminal(t *testing.T) {
	long := strings.Repeat("x", 1000)
	for _, c := range []struct {
		terminal bool
		cell     string
		want     string
	}{
		{true, long, long[:59] + "…"},
		{false, long, long},
		{true, "a\u202eb\u2028\u200b\ufeffc", "a<U+202E>b<U+2028><U+200B><U+FEFF>c"},
		{false, "a\u202eb\u2067\u200f\u200b", "a<U+202E>b<U+2067>\u200f\u200b"},
		{true, "ärger 日本", "ärger 日本"},
	} {
		var out bytes.Buffer
		p := &printer{out: &out, terminal: c.terminal, head: []string{"CLIENT"}}
		if err := errors.Join(p.row(nil, c.cell), p.end()); err != nil {
			t.Fatal(err)
		}
		if _, got, _ := strings.Cut(strings.TrimSpace(out.String()), "\n"); got != c.want {
			t.Errorf("terminal %t, %q: got %q, want %q", c.terminal, c.cell, got, c.want)
		}
	}
}

func TestCleanOutput(t *testing.T) {
	if got := clean("a\x1b[2Jb\u009bc\n"); strings.ContainsAny(got, "\x1b\u009b\n") {
		t.Errorf("got %q, want no control characters", got)
	}
}
