//go:build integration || !race

package cluster_test

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// childVar makes the test binary a node with the settings that it holds.
const childVar = "LACEWING_CLUSTER_NODE"

// beat is the heartbeat of the clusters here: short, and long enough for a machine
// that does other things too.
const beat = 500 * time.Millisecond

// box is one node of a fleet.
type box struct {
	*testkit.Node
	host string
	in   io.Closer // closing it stops the process
}

type fleet struct {
	t     *testing.T
	boxes []*box
	dns   string // name server that the nodes ask; "" for that of the system
}

// newFleet makes nodes that are not started, with the settings given over those
// of a small node; static seeds are all of them. Tests with fleets run beside each
// other: most of their time they wait for elections and for what counts as down.
func newFleet(t *testing.T, size int, settings map[string]string) *fleet {
	t.Helper()
	testkit.NeedAddress(t, fmt.Sprint("127.0.0.", size))
	t.Parallel()
	f := &fleet{t: t}
	nodes := testkit.NewNodes(t, "n", size, map[string]string{
		"log.level": "info", "cluster.heartbeat": beat.String(), "cluster.start_wait": "1s", "management.listener.http": "off",
		"cluster.link.suback_wait":   "20s", // a busy machine must not break the promise
		"cluster.replication.copies": "1",   // see startReplicated for the default
	})
	for i, n := range nodes { // each node has a host of its own
		b := &box{Node: n, host: fmt.Sprint("127.0.0.", i+1)}
		move := strings.NewReplacer("127.0.0.1", b.host).Replace
		n.Name, n.MQTT, n.HTTP, n.Args = move(n.Name), move(n.MQTT), move(n.HTTP), []string{"--stop-on-eof"}
		n.Settings["cluster.listen"] = move(n.Settings["cluster.listen"])
		delete(n.Settings, "cluster.static.seeds")
		f.boxes = append(f.boxes, b)
	}
	testkit.Seed(nodes, nodes)
	for _, n := range nodes {
		maps.Copy(n.Settings, settings)
	}
	t.Cleanup(func() {
		for _, b := range f.boxes {
			f.kill(b)
			if t.Failed() {
				t.Logf("%s:\n%s", b.Name, b.Log.String())
			}
		}
	})
	return f
}

// command runs the real binary. The test binary stands in for it where the node must run under the race detector or
// ask the test's name server; both happen only in the integration tier.
func (f *fleet) command(b *box) *exec.Cmd {
	f.t.Helper()
	if !testkit.Race && f.dns == "" {
		return b.Command()
	}
	text, err := json.Marshal(b.AllSettings())
	testkit.Must(f.t, err)
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), childVar+"="+string(text), dnsVar+"="+f.dns)
	return cmd
}

func (f *fleet) start(boxes ...*box) {
	f.t.Helper()
	for _, b := range boxes {
		cmd := f.command(b)
		in, err := cmd.StdinPipe()
		if err != nil {
			f.t.Fatal(err)
		}
		testkit.Must(f.t, b.Launch(cmd))
		f.t.Cleanup(b.Process.Kill)
		b.in = in
	}
}

// kill ends a node as a crash does.
func (f *fleet) kill(b *box) { f.signal(b, syscall.SIGKILL) }

// stop ends a node in order.
func (f *fleet) stop(b *box) { f.signal(b, syscall.SIGTERM) }

// pause returns when the node is suspended.
func (f *fleet) pause(b *box) {
	f.t.Helper()
	testkit.Must(f.t, b.Process.Pause())
}

func (f *fleet) signal(b *box, s syscall.Signal) {
	if b.Process == nil {
		return
	}
	b.Process.Cmd.Process.Signal(s) // it may have exited
	if _, err := b.Process.Wait(); err != nil {
		f.t.Errorf("%s: %v", b.Name, err)
	}
	b.in.Close()
	b.Process = nil
}

// must makes a call that has to succeed.
func (f *fleet) must(b *box, method, path string, body any) testkit.Response {
	f.t.Helper()
	a, err := b.Call(method, path, body)
	if err != nil || a.Status/100 != 2 {
		f.t.Fatalf("%s: %s %s: %v %d %s", b.Name, method, path, err, a.Status, a.Body)
	}
	return a
}

func (b *box) status() (s api.ClusterStatus, err error) {
	err = b.Get("/api/node/cluster", &s)
	return s, err
}

// agree waits until every one of these nodes has a leader, shows exactly these
// members running, with so many voters and a link to each, and answers reads that
// are not stale.
func (f *fleet) agree(voters int, boxes ...*box) {
	f.t.Helper()
	var want []string
	for _, b := range boxes {
		want = append(want, b.Name)
	}
	slices.Sort(want)
	for _, b := range boxes {
		last := ""
		defer func() {
			if f.t.Failed() {
				f.t.Logf("%s: %s", b.Name, last)
			}
		}()
		testkit.Eventually(f.t, b.Name+" is in the cluster", func() bool {
			s, err := b.status()
			last = fmt.Sprintf("%+v %v", s, err)
			if err != nil || s.Leader == nil {
				return false
			}
			var names []string
			vote := 0
			for _, m := range s.Members {
				if m.Name != b.Name && (m.Link == nil || *m.Link != api.Up) {
					return false
				}
				if m.Running {
					names = append(names, m.Name)
				}
				if m.Role != api.Follower {
					vote++
				}
			}
			if !slices.Equal(names, want) || len(s.Members) != len(want) || vote != voters {
				return false
			}
			a, err := b.Call("GET", "/api/v3/users", nil)
			last += fmt.Sprintf(" users: %v %d %v", err, a.Status, a.Header)
			return err == nil && a.Status == 200 && a.Header.Get("X-Cluster-Stale") == ""
		})
	}
}

// leader is the node that leads in the eyes of a node.
func (f *fleet) leader(of *box) *box {
	f.t.Helper()
	var found *box
	testkit.Eventually(f.t, "there is a leader", func() bool {
		s, err := of.status()
		if err != nil || s.Leader == nil {
			return false
		}
		for _, b := range f.boxes {
			if b.Name == *s.Leader && b.Process != nil {
				found = b
			}
		}
		return found != nil
	})
	return found
}

func (f *fleet) addUser(b *box, name string) {
	f.t.Helper()
	f.must(b, "POST", "/api/v3/users", map[string]string{"username": name, "password": "password1", "tags": "t"})
}

func (b *box) hasUser(name string) bool {
	a, err := b.Call("GET", "/api/v3/users", nil)
	return err == nil && a.Status == 200 && strings.Contains(a.Body, `"`+name+`"`)
}

func (f *fleet) others(b *box) []*box {
	var out []*box
	for _, o := range f.boxes {
		if o != b {
			out = append(out, o)
		}
	}
	return out
}

// dnsVar is the address of the name server that a child asks.
const dnsVar = "LACEWING_CLUSTER_DNS"
