package clustertest

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"regexp"
	"strings"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/realcluster"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/simcluster"
	"github.com/lacewing-mqtt/lacewing/gen/lacewing"
	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node"
)

// A Node has the settings, the log and the HTTP calls of a [testkit.Node]. Start and stop it through its [Cluster].
type Node struct {
	*testkit.Node
	Host    string              // its IP address
	Machine *simcluster.Machine // nil unless the node is simulated
	File    string              // the configuration file of a simulated node at its next start, or ""
	Flags   []string            // KEY=VALUE pairs for that start, which take precedence over Settings and may be empty

	c           *Cluster
	real        *realcluster.Machine // nil if the node is simulated
	started     bool
	dialControl dialFunc
}

type dialFunc = func(ctx context.Context, network, address string) (net.Conn, error)

// Set changes settings of the form key=value for the next start.
func (n *Node) Set(settings ...string) {
	for _, s := range settings {
		key, value, _ := strings.Cut(s, "=")
		n.Settings[key] = value
	}
}

// Empty is a value for [Node.Set] that states an empty value, whereas "" removes the key.
const Empty = " "

// Addr waits until the node has opened a listener, such as "coap:udp", and returns its address.
func (n *Node) Addr(listener string) string {
	n.c.t.Helper()
	return n.c.runner.addr(n, listener)
}

// DialListener opens a TCP connection to a listener, from a loopback address.
func (n *Node) DialListener(name string) (net.Conn, error) {
	return n.c.runner.dialLocally(n.Addr(name))
}

// Running waits until a simulated node has started, and returns it.
func (n *Node) Running() *node.Node {
	n.c.t.Helper()
	n.await("it has started", testkit.Check(func() bool { return n.Machine.Process.Node.Load() != nil }))
	return n.Machine.Process.Node.Load()
}

// Target tells the commands and API clients in the test's process where the node is.
func (n *Node) Target() apiclient.Target {
	return apiclient.Target{DataDir: n.Dir, Dial: n.dialControl}
}

// API returns the generated clients, which use the node's control socket.
func (n *Node) API() *apiclient.Node {
	n.c.t.Helper()
	clients, err := n.Target().Connect()
	testkit.Must(n.c.t, err)
	return clients
}

// Ctl runs "lacewing ctl" on the node's host, and returns both of its output streams.
func (n *Node) Ctl(args ...string) (string, error) { return n.c.runner.ctl(n, args) }

// MustCtl is Ctl for a command that must succeed.
func (n *Node) MustCtl(args ...string) string {
	n.c.t.Helper()
	out, err := n.Ctl(args...)
	if err != nil {
		n.c.t.Fatalf("%s: ctl %q: %v: %s", n.Name, args, err, out)
	}
	return out
}

// WantCtl ends the test unless the output or the error of a command contains want. Each run of white space counts as one space.
func (n *Node) WantCtl(want string, args ...string) {
	n.c.t.Helper()
	testkit.Must(n.c.t, n.checkCtl(want, args))
}

// AwaitCtl is like WantCtl, but repeats the command until it prints want.
func (n *Node) AwaitCtl(want string, args ...string) {
	n.c.t.Helper()
	n.await("ctl prints "+want, func() error { return n.checkCtl(want, args) })
}

func (n *Node) checkCtl(want string, args []string) error {
	out, _ := n.Ctl(args...) // the error is in the output
	if got := strings.Join(strings.Fields(out), " "); !strings.Contains(got, want) {
		return fmt.Errorf("ctl %q: got %q, want %q", args, got, want)
	}
	return nil
}

// MustCall is Call for a request that must succeed.
func (n *Node) MustCall(method, path string, body any) testkit.Response {
	n.c.t.Helper()
	r, err := n.Call(method, path, body)
	if err := cmp.Or(err, r.Decode(nil)); err != nil {
		n.c.t.Fatalf("%s: %s %s: %v", n.Name, method, path, err)
	}
	return r
}

// Status returns the state of the cluster as the node sees it.
func (n *Node) Status() (s api.ClusterStatus, err error) {
	err = n.Get("/api/node/cluster", &s)
	return s, err
}

// IsTiebreaker reports whether the node's settings give it that role.
func (n *Node) IsTiebreaker() bool {
	return strings.EqualFold(n.Settings["cluster.role"], "tiebreaker")
}

// IsReady reports whether /readyz succeeds.
func (n *Node) IsReady() bool { return n.Get("/readyz", nil) == nil }

// HasLogged reports whether any process of the node has logged the text.
func (n *Node) HasLogged(text string) bool { return strings.Contains(n.Log.String(), text) }

// Metric returns the value of a Prometheus metric, or a text that says why it has none.
func (n *Node) Metric(name string) string {
	all, err := n.Metrics()
	if err != nil {
		return err.Error()
	}
	for line := range strings.Lines(all) {
		if value, found := strings.CutPrefix(line, name+" "); found {
			return strings.TrimSpace(value)
		}
	}
	return "none"
}

// AddUser creates an admin user, as an example of a change to the metadata.
func (n *Node) AddUser(name string) {
	n.c.t.Helper()
	n.MustCall("POST", "/api/v3/users", map[string]string{"username": name, "password": "password1", "tags": "t"})
}

// HasUser reports whether the node lists an admin user.
func (n *Node) HasUser(name string) bool {
	r, err := n.Call("GET", "/api/v3/users", nil)
	return err == nil && r.Status == 200 && strings.Contains(r.Body, `"`+name+`"`)
}

// Alerts returns the alerts of the cluster as the node reports them, one per line.
func (n *Node) Alerts() (text string, err error) {
	var list lacewing.Troubles
	err = n.Get("/api/lacewing/v1/troubles", &list)
	for _, alert := range list.Items {
		text += fmt.Sprintln(alert.Kind, *cmp.Or(alert.Name, new("")), alert.Message)
	}
	return text, err
}

var advisedCommand = regexp.MustCompile(`lacewing ctl (.*?)(?:\\?"|\.(?: |$)|$)`)

// FollowAdvice runs the first command in the text of an alert.
func (n *Node) FollowAdvice(alert string) {
	n.c.t.Helper()
	m := advisedCommand.FindStringSubmatch(alert)
	if m == nil {
		n.c.t.Fatalf("the alert names no command: %s", alert)
	}
	n.MustCtl(strings.Fields(m[1])...)
}
