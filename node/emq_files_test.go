package node_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node"
)

// Where a plugin that would decide who comes in does not exist, nobody comes in until it is off the list.
func TestMissingAuthentication(t *testing.T) {
	t.Parallel()
	data := filepath.Join(t.TempDir(), "data")
	settings := map[string]string{"node.data_dir": data, "plugins.loaded": "emqx_auth_nosuch,emqx_retainer,emqx_dashboard"}
	n := start(t, settings)
	if _, err := dial(t, n, "c"); err == nil {
		t.Fatal("a client was let in though the plugin for authentication does not exist")
	}
	plugin(t, n, "emqx_auth_nosuch", "unload")
	connect(t, n, "c")
	stop(t, n)
	connect(t, start(t, settings), "c") // it stays off the list
}

// TestFolderOfEMQ starts a node on a folder as EMQ leaves it.
func TestFolderOfEMQ(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for name, text := range map[string]string{
		"etc/emqx.conf": "allow_anonymous = false\nacl_file = etc/acl.conf\nplugins.loaded_file = data/loaded_plugins\nnode.process_limit = 2048000\n" +
			"listener.tcp.external = 127.0.0.1:0\nlistener.tcp.external.send_timeout_close = on\nlistener.tcp.external.send_timeout_close = on\n",
		"etc/acl.conf":                        "{deny, all, subscribe, [\"wages/#\"]}.\r{allow, all}.\r",
		"etc/plugins/emqx_auth_username.conf": "auth.user.1.username = pump\nauth.user.1.password = a-password\n",
		"etc/plugins/emqx_management.conf":    "management.listener.http = 127.0.0.1:0\n",
		"etc/plugins/emqx_dashboard.conf":     "dashboard.listener.http = 127.0.0.1:0\ndashboard.listener.http.access.1 = deny all\n",
		"data/loaded_plugins":                 "emqx_auth_username.\nemqx_dashboard.\n",
	} {
		name = filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
			t.Fatal(err)
		}
		writeFile(t, name, text)
	}
	cfg, err := config.Load(node.Table(), config.LoadOptions{
		File: filepath.Join(dir, "etc/emqx.conf"), Set: []string{"node.data_dir=" + filepath.Join(dir, "lacewing"), "cluster.listen=off"},
	})
	if err != nil {
		t.Fatal(err)
	}
	n, err := run(t, node.Options{Config: cfg})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := dial(t, n, "c"); err == nil {
		t.Error("a client without a name was let in")
	}
	c := connect(t, n, "c", credentials("pump", "a-password"))
	if err := c.Subscribe("wages/may", 1); !errors.Is(err, packet.UnspecifiedError) {
		t.Errorf("the access rules of the folder do not hold: got %v", err)
	}
	var open []string
	for _, l := range n.Listening() {
		open = append(open, l.Name)
	}
	if got := strings.Join(open, ", "); got != "mqtt:tcp external, http management, http dashboard" {
		t.Errorf("listening: got %s", got)
	}
	request, err := http.NewRequestWithContext(context.Background(), http.MethodGet, "http://"+n.Addr("http dashboard")+"/status", nil)
	if err != nil {
		t.Fatal(err)
	}
	if answer, err := http.DefaultClient.Do(request); err == nil {
		answer.Body.Close()
		t.Error("an address that the rules of the dashboard's listener keep out was answered")
	}
}

// TestWaysOfARelease answers as the release whose files the node is given, unless its data directory is older than that choice.
func TestWaysOfARelease(t *testing.T) {
	t.Parallel()
	data := filepath.Join(t.TempDir(), "data")
	conf := filepath.Join(t.TempDir(), "emq.conf")
	writeFile(t, conf, "mqtt.allow_anonymous = false\n")
	begin := func() *node.Node {
		t.Helper()
		set := []string{"node.data_dir=" + data, "cluster.listen=off", "management.listener.http=127.0.0.1:0", "dashboard.listener.http=127.0.0.1:0"}
		for _, l := range []string{"tcp.external", "tcp.internal"} {
			set = append(set, "listener."+l+"=127.0.0.1:0")
		}
		for _, l := range []string{"ssl", "ws", "wss"} {
			set = append(set, "listener."+l+".external=off")
		}
		cfg, err := config.Load(node.Table(), config.LoadOptions{File: conf, Set: set})
		if err != nil {
			t.Fatal(err)
		}
		n, err := run(t, node.Options{Config: cfg})
		if err != nil {
			t.Fatal(err)
		}
		return n
	}
	refusal := func(n *node.Node) string {
		_, err := dial(t, n, "c")
		return fmt.Sprint(err)
	}
	n := begin()
	if got := n.Config().String("compat.release") + " " + n.Config().String("management.v2_aggregates") + " " + refusal(n); got != "2.3 array bad user name or password" {
		t.Errorf("got %s", got)
	}
	stop(t, n)
	for _, name := range []string{"ways", "created", "translates"} { // as release 0.1.0 left it
		testkit.Must(t, os.Remove(filepath.Join(data, name)))
	}
	for range 2 {
		n = begin()
		if got := n.Config().String("compat.release") + " " + n.Config().String("management.v2_aggregates") + " " + refusal(n); got != "documented object not authorized" {
			t.Errorf("an older data directory: got %s", got)
		}
		stop(t, n)
	}
}

// In EMQ 2.0 a user is one line.
func TestUsersOfEarlyRelease(t *testing.T) {
	t.Parallel()
	conf := filepath.Join(t.TempDir(), "emq_auth_username.conf")
	writeFile(t, conf, "auth.username.pump = a-password\nauth.username.valve = other\n")
	cfg, err := config.Load(node.Table(), config.LoadOptions{File: conf})
	if err != nil {
		t.Fatal(err)
	}
	for n, want := range map[string]string{"1": "pump a-password", "2": "valve other"} {
		if got := cfg.String("auth.user."+n+".username") + " " + cfg.Secret("auth.user."+n+".password").Reveal(); got != want {
			t.Errorf("%s: got %s, want %s", n, got, want)
		}
	}
}

// In EMQ 2.0 and 2.1 topics on which no rule of a database decides are denied to everybody.
func TestTopicsOfEarlyRelease(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	writeFile(t, filepath.Join(dir, "emq.conf"), "mqtt.plugins.loaded_file = data/loaded_plugins\n")
	if err := os.Mkdir(filepath.Join(dir, "plugins"), 0o755); err != nil {
		t.Fatal(err)
	}
	databases := []string{"mysql", "pgsql", "mongo", "redis"}
	for _, d := range append(databases, "http") {
		writeFile(t, filepath.Join(dir, "plugins", "emq_auth_"+d+".conf"), "auth."+d+".acl_nomatch = deny\n")
	}
	cfg, err := config.Load(node.Table(), config.LoadOptions{File: filepath.Join(dir, "emq.conf"), Set: []string{"auth.redis.acl_nomatch=deny"}})
	if err != nil {
		t.Fatal(err)
	}
	for _, d := range databases {
		want := "deny_all"
		if d == "redis" { // as somebody has set it for this broker
			want = "deny"
		}
		if got := cfg.String("auth." + d + ".acl_nomatch"); got != want {
			t.Errorf("%s: got %s, want %s", d, got, want)
		}
	}
}

// Whatever key a file of EMQ has is a key here or one that is known to mean nothing.
func TestKeysOfEMQ(t *testing.T) {
	t.Parallel()
	list, err := os.ReadFile("testdata/emq-keys.txt")
	if err != nil {
		t.Fatal(err)
	}
	table, conf := node.Table(), filepath.Join(t.TempDir(), "emq.conf")
	for line := range strings.Lines(string(list)) {
		family, names, ok := strings.Cut(line, ":")
		for name := range strings.FieldsSeq(names) {
			if !ok || line[0] == '#' {
				continue
			}
			writeFile(t, conf, family+"."+name+" =\n") // without a value, which some keys refuse
			if _, err := config.Load(table, config.LoadOptions{File: conf}); err != nil && strings.Contains(err.Error(), "unknown key") {
				t.Error(err)
			}
		}
	}
}
