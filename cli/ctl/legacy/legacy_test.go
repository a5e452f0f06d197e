package legacy

import (
	"bytes"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/cli/ctl"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node"
	"github.com/lacewing-mqtt/lacewing/node/nodetest"
)

var update = flag.Bool("update", false, "write the golden files")

// TestMain lets the test binary be the command that a trace into a file leaves behind.
func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == "ctl" {
		c := ctl.Command()
		c.SetArgs(os.Args[2:])
		if c.Execute() != nil {
			os.Exit(1)
		}
		os.Exit(0)
	}
	os.Exit(m.Run())
}

func start(t *testing.T, more ...string) *node.Node {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "data")
	settings := testkit.NodeSettings(map[string]string{
		"node.data_dir":       dir,
		"broker.sys_interval": "1h",
		"mqtt.acl_file":       testkit.WriteFile(t, filepath.Join(t.TempDir(), "acl.conf"), []byte("{allow, all}.")),
	})
	for _, s := range more {
		key, value, _ := strings.Cut(s, "=")
		settings[key] = value
	}
	n := nodetest.Run(t, node.Options{Release: "1.2.3", Settings: settings})
	t.Setenv("LACEWING_NODE__DATA_DIR", dir)
	testkit.Eventually(t, "the node is its own leader", n.Store().HasLeader)
	return n
}

func connect(t *testing.T, n *node.Node, id, user string, clean bool) *testclient.Client {
	t.Helper()
	c, err := testclient.Dial(n.Addr("mqtt:tcp external"), packet.Connect{
		Version: packet.V311, ClientID: id, HasUsername: user != "", Username: user, CleanStart: clean, KeepAlive: 30,
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Leave)
	return c
}

// changing is what differs from run to run; the golden files have the names in its place.
var changing = []struct {
	what *regexp.Regexp
	name string
}{
	{regexp.MustCompile(`(connected_at|created_at)=1[0-9]{9}\b`), "$1=SECONDS"},
	{regexp.MustCompile(`127\.0\.0\.1:[0-9]+`), "127.0.0.1:PORT"},
	{regexp.MustCompile(`(?m)^(uptime    : )[0-9]+ seconds$`), "${1}UPTIME"},
	{regexp.MustCompile(`(?m)^(datetime  : )[0-9]{4}-[0-9]{2}-[0-9]{2} [0-9]{2}:[0-9]{2}:[0-9]{2}$`), "${1}TIME"},
	{regexp.MustCompile(`(?m)^(cpu/load[0-9]+ +: )[0-9]+\.[0-9]{2}$`), "${1}LOAD"},
	{regexp.MustCompile(`(?m)^((?:memory/(?:total|processes|processes_used|system)|process/count|io/max_fds|ports/limit) *: )[1-9][0-9]*$`), "${1}N"},
	{regexp.MustCompile(`(?m)^((?:retained/(?:count|max|total)|messages/retained) *: )[1-9]$`), "${1}N"}, // $SYS has some too
	{regexp.MustCompile(`(?m)^(bytes/(?:received|sent) +: )[1-9][0-9]*$`), "${1}N"},
	{regexp.MustCompile(`((?:secret|AppSecret): )[A-Za-z0-9_=+/-]{20,}`), "${1}SECRET"},
}

// TestLines runs the commands of a golden file, which begin with $, one after the other, and compares what they print with the lines below them.
// A line [1] is an exit code that is not 0.
func TestLines(t *testing.T) {
	for _, name := range []string{"emqx_ctl", "emqttd_ctl"} {
		t.Run(name, func(t *testing.T) {
			n := start(t)
			dev := connect(t, n, "dev-1", "alice", false)
			if err := dev.Send(&packet.Subscribe{PacketID: 7, Filters: []packet.Subscription{
				{Filter: "room/+/hum", QoS: 1}, {Filter: "$share/g1/jobs/#", QoS: 1},
			}}); err != nil {
				t.Fatal(err)
			}
			connect(t, n, "ärger", "", true)
			if err := dev.Publish("kept/1", 1, true, "x"); err != nil {
				t.Fatal(err)
			}
			dir := t.TempDir()
			file := filepath.Join("testdata", name+".txt")
			golden, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			var got strings.Builder
			for line := range strings.SplitSeq(string(golden), "\n") {
				command, is := strings.CutPrefix(line, "$ ")
				if !is {
					continue
				}
				var out, complaints bytes.Buffer
				port := n.Addr("mqtt:tcp external")
				code := Run(strings.Fields(strings.NewReplacer("DIR", dir, "ADDRESS", port).Replace(command)), &out, &complaints)
				text := strings.ReplaceAll(out.String()+complaints.String(), dir, "DIR")
				for _, c := range changing {
					text = c.what.ReplaceAllString(text, c.name)
				}
				if text != "" && !strings.HasSuffix(text, "\n") {
					text += "(no end of line)\n"
				}
				if code != 0 {
					text += fmt.Sprintf("[%d]\n", code)
				}
				fmt.Fprintf(&got, "$ %s\n%s", command, text)
			}
			if *update {
				if err := os.WriteFile(file, []byte(got.String()), 0o644); err != nil {
					t.Fatal(err)
				}
			}
			want := strings.Split(string(golden), "\n")
			for i, line := range strings.Split(got.String(), "\n") {
				if !*update && (i >= len(want) || line != want[i]) {
					t.Fatalf("%s, line %d: got\n%s\nwant\n%s\nall of it:\n%s", file, i+1, line, want[min(i, len(want)-1)], got.String())
				}
			}
		})
	}
}

func TestBridges(t *testing.T) {
	start(t, "bridge.aws.address="+start(t).Addr("mqtt:tcp external"), "bridge.aws.start_type=manual", "bridge.aws.forwards=a/#",
		"bridge.lost.start_type=manual")
	for _, step := range [][2]string{
		{"stop aws", "bridge not started."},
		{"start aws", "start bridge successfully."},
		{"start aws", "bridge already started."},
		{"start lost", "connect to remote failed."},
		{"list", "name: aws     status: Running\nname: lost     status: Stopped"},
		{"add-forward aws up/#", "Add-forward topic successfully."},
		{"del-forward aws a/#", "Del-forward topic successfully."},
		{"forwards aws", "topic:   up/#"},
		{"add-subscription aws down/# 2", "Add-subscription topic successfully."},
		{"del-subscription aws other", "Del-subscription topic successfully."},
		{"subscriptions aws", "topic: down/#, qos: 2"},
		{"stop aws", "stop bridge successfully."},
	} {
		var out bytes.Buffer
		if code := Run(strings.Fields("emqx_ctl bridges "+step[0]), &out, &out); code != 0 || out.String() != step[1]+"\n" {
			t.Fatalf("%s: got %q and %d, want %q", step[0], &out, code, step[1])
		}
	}
}

// Health checks that were written for EMQ X 3 look for "is running".
func TestStatusFollowsTheStatedRelease(t *testing.T) {
	start(t)
	for mode, want := range map[string]string{"auto": "emqx 3.0.1 is running", "on": "emqx 3.0.1 is running", "5": "5.8.9 is started", "6": "6.2.2 is started"} {
		t.Setenv("LACEWING_COMPAT__EMQX5_CONFIG", mode)
		var out bytes.Buffer
		if code := Run([]string{"emqx_ctl", "status"}, &out, &out); code != 0 || !strings.Contains(out.String(), want) {
			t.Errorf("with %s: got %q and the exit code %d, want %q", mode, &out, code, want)
		}
	}
}

func TestNoNode(t *testing.T) {
	t.Setenv("LACEWING_NODE__DATA_DIR", t.TempDir())
	var out, complaints bytes.Buffer
	if code := Run([]string{"/usr/bin/emqx_ctl", "status"}, &out, &complaints); code != 1 || out.Len() > 0 {
		t.Errorf("got exit code %d and %q, want 1 and nothing", code, out.String())
	}
	if line, _, _ := strings.Cut(complaints.String(), "\n"); line != "Node 'emqx@127.0.0.1' not responding to pings." {
		t.Errorf("got %q", line)
	}
}

// The form of lists in the status of a cluster, as Erlang breaks them.
func TestNamedLists(t *testing.T) {
	const lead = "Cluster status: "
	one, two, three := "'emqx1@10.0.0.11'", "'emqx2@10.0.0.12'", "'emqx3@10.0.0.13'"
	for _, c := range []struct {
		running, stopped []string
		want             string
	}{
		{[]string{"'emqx@127.0.0.1'"}, nil, "Cluster status: [{running_nodes,['emqx@127.0.0.1']}]"},
		{[]string{one}, []string{two}, "Cluster status: [{running_nodes,['emqx1@10.0.0.11']},\n                 {stopped_nodes,['emqx2@10.0.0.12']}]"},
		{[]string{one, two, three}, nil, "Cluster status: [{running_nodes,['emqx1@10.0.0.11','emqx2@10.0.0.12',\n                                 'emqx3@10.0.0.13']}]"},
		{[]string{"a@b"}, []string{"c@d"}, "Cluster status: [{running_nodes,[a@b]},{stopped_nodes,[c@d]}]"},
	} {
		words, lists := []string{"running_nodes"}, map[string][]string{"running_nodes": c.running, "stopped_nodes": c.stopped}
		if c.stopped != nil {
			words = append(words, "stopped_nodes")
		}
		if got := lead + namedLists(len(lead)+1, words, lists); got != c.want {
			t.Errorf("got\n%s\nwant\n%s", got, c.want)
		}
	}
}

func TestEnds(t *testing.T) {
	if got, want := formatShutdownCounts(map[string]int64{"normal": 7, "keepalive_timeout": 2, "closed": 1}), "[{closed,1},{keepalive_timeout,2}]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	if got := formatShutdownCounts(map[string]int64{"normal": 7}); got != "[]" {
		t.Errorf("got %s, want []", got)
	}
}
