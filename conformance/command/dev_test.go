package command

import (
	"encoding/json"
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node"
)

// What is wrong with the flags, or keeps a node from starting, ends the command with a line that says so, and with every node.
func TestDevClusterRefused(t *testing.T) {
	for _, c := range []struct {
		args []string
		want string
	}{
		{[]string{"--set", "listener.tcp.external=127.0.0.1:0"}, "--set listener.tcp.external: this key is set separately for each node"},
		{[]string{"--set", "nonsense"}, "--set nonsense: expected key=value"},
		{[]string{"--nodes", "10"}, "--nodes must be between 1 and 9"},
		{[]string{"--set", "no.such.key=1"}, "exited (exit status 3)"},
		{[]string{"--config", "absent.conf", "--nodes", "1"}, "n1 exited"},
		{[]string{"--apply", "absent.yaml", "--nodes", "1"}, "--apply absent.yaml failed"},
	} {
		p := launch(t, nil, append([]string{"ctl", "dev", "cluster", "--free-ports", "--dir", t.TempDir()}, c.args...)...)
		if code := p.wait(t); code == node.ExitOK || !strings.Contains(p.Stderr.String(), c.want) {
			t.Errorf("%q: got %d %q, want %q", c.args, code, p.Stderr.String(), c.want)
		}
		if c.args[1] == "no.such.key=1" && !strings.Contains(p.output(), "n1 | lacewing: ") {
			t.Errorf("%q: what the node said is not shown:\n%s", c.args, p.output())
		}
	}
}

// TestStopOnEOF starts a node as a program does that wants none left behind.
func TestStopOnEOF(t *testing.T) {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	p := launchWith(t, r, nil, append(loopback(t.TempDir()), "--stop-on-eof")...)
	p.say(t, dashboardAddress)
	if err := errors.Join(r.Close(), w.Close()); err != nil {
		t.Fatal(err)
	}
	if code := p.wait(t); code != node.ExitOK || !strings.Contains(p.output(), "msg=stopped") {
		t.Errorf("got exit code %d, want %d\n%s", code, node.ExitOK, p.output())
	}
}

// TestDevClusterJSON uses the addresses and the key as soon as they are printed.
func TestDevClusterJSON(t *testing.T) {
	dir := t.TempDir()
	for _, flags := range [][]string{{"--nodes", "3"}, {"--nodes", "1", "--dir", dir}, {"--nodes", "1", "--dir", dir}} {
		p := launch(t, nil, append([]string{"ctl", "dev", "cluster", "--free-ports", "--json"}, flags...)...)
		line := p.say(t, `^(.*\n)`)
		var report struct {
			PID    int
			Key    string `json:"api_key"`
			Secret string `json:"api_secret"`
			Nodes  []struct {
				MQTT string
				URL  string `json:"api_url"`
			}
		}
		testkit.Must(t, json.Unmarshal([]byte(line), &report))
		if strconv.Itoa(len(report.Nodes)) != flags[1] || report.PID != p.Cmd.Process.Pid {
			t.Errorf("%q: got %s", flags, line)
		}
		for _, n := range report.Nodes {
			client, err := testclient.Dial(n.MQTT, packet.Connect{ClientID: n.MQTT})
			testkit.Must(t, err)
			client.Leave()
			response, err := http.Get(strings.Replace(n.URL, "//", "//"+report.Key+":"+report.Secret+"@", 1) + "/api/lacewing/v1/tenants")
			testkit.Must(t, err)
			response.Body.Close()
			if response.StatusCode != http.StatusOK {
				t.Errorf("%q: %s answers %s", flags, n.URL, response.Status)
			}
		}
		testkit.Must(t, p.Cmd.Process.Signal(syscall.SIGTERM))
		if code := p.wait(t); code != node.ExitOK || p.Stdout.String() != line {
			t.Errorf("%q: got exit code %d and the output %q", flags, code, p.Stdout.String())
		}
	}
}

func TestDevClusterHasTheTeamsSetup(t *testing.T) {
	write := func(name, text string) string {
		return testkit.WriteFile(t, filepath.Join(t.TempDir(), name), []byte(text))
	}
	p := launch(t, nil, "ctl", "dev", "cluster", "--free-ports", "--json", "--nodes", "2",
		"--config", write("team.conf", "node.name = live@192.0.2.1\nlistener.tcp.external = 1\nmqtt.max_clientid_len = 23\n"),
		"--apply", write("team.yaml", "version: 1\nsettings: {mqtt.max_packet_size: 1KB}\n"),
		"--users", write("users.csv", "username,password\npump,secret\n"))
	var report struct{ Nodes []struct{ MQTT string } }
	testkit.Must(t, json.Unmarshal([]byte(p.say(t, `^(.*\n)`)), &report))
	for _, c := range []struct {
		id, password string
		isAdmitted   bool
	}{{"pump", "secret", true}, {"pump", "wrong", false}, {strings.Repeat("x", 24), "secret", false}} {
		client, err := testclient.Dial(report.Nodes[1].MQTT, packet.Connect{ClientID: c.id, Username: "pump", HasUsername: true, Password: []byte(c.password), HasPassword: true})
		if (err == nil) != c.isAdmitted {
			t.Errorf("%+v: got %v", c, err)
		}
		if err == nil && client.Publish("a", 1, false, strings.Repeat("x", 2000)) == nil {
			t.Error("the applied limit has no effect")
		}
	}
	testkit.Must(t, p.Cmd.Process.Signal(syscall.SIGTERM))
	p.wait(t)
}
