package clustertest

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/simcluster"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node"
)

const consolePort = 18083

type simulatedRunner struct{ *Cluster }

func (c *Cluster) addSimulatedNodes(size int) {
	c.runner = simulatedRunner{c}
	c.Site = simcluster.NewSite(c.t, testkit.RandomSeed(c.t))
	for range size {
		m := c.Site.NewMachine()
		n := &Node{c: c, Machine: m, dialControl: m.DialControl, Host: m.IP.String(), Node: &testkit.Node{
			Name: m.Name, Dir: m.Dir, MQTT: m.Address(simcluster.MQTTPort), HTTP: m.Address(consolePort), Settings: m.Settings(),
			Client: &http.Client{Transport: localTransport{&http.Transport{DialContext: c.Site.Localhost.DialContext}}, Timeout: 15 * time.Second},
		}}
		n.Settings["dashboard.listener.http"] = n.HTTP
		m.OnFailure = func(err error) { fmt.Fprintln(&n.Log, "lacewing:", err) }
		c.Nodes = append(c.Nodes, n)
	}
}

func (r simulatedRunner) start(n *Node) {
	n.Machine.Disk.Flush() // the test may have replaced the files
	n.Client.CloseIdleConnections()
	o := node.Options{Settings: n.AllSettings(), Output: &n.Log, WrapHTTP: r.WrapHTTP, ConfigFile: n.File}
	if n.File != "" || n.Flags != nil {
		sources := config.LoadOptions{File: n.File, Set: append(testkit.Pairs(o.Settings), n.Flags...)}
		o.Load = func() (*config.Config, error) { return config.Load(node.Table(), sources) }
		var err error
		o.Config, err = o.Load()
		testkit.Must(r.t, err)
	}
	n.Machine.Start(o)
}

func (simulatedRunner) terminate(n *Node) { n.Machine.Process.Terminate() }

func (r simulatedRunner) wait(n *Node) int {
	r.t.Helper()
	p := n.Machine.Process
	select {
	case <-p.Done:
	case <-time.After(testkit.Timeout):
		r.t.Fatalf("%s is still running after %v", n.Name, testkit.Timeout)
	}
	n.Machine.Stop()
	return node.ExitCode(p.Err)
}

func (r simulatedRunner) kill(nodes []*Node) {
	var machines []*simcluster.Machine
	for _, n := range nodes {
		machines = append(machines, n.Machine)
	}
	r.Site.Kill(machines...)
}

func (simulatedRunner) ctl(n *Node, args []string) (string, error) {
	var out testkit.Log
	err := n.Machine.Ctl(&out, &out, args...)
	return out.String(), err
}

func (r simulatedRunner) dial(address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), testkit.Timeout)
	defer cancel()
	return r.Site.Clients.DialContext(ctx, "tcp", address)
}

func (r simulatedRunner) dialLocally(address string) (net.Conn, error) {
	return r.Site.Localhost.DialContext(r.t.Context(), "tcp", address)
}

func (simulatedRunner) addr(n *Node, listener string) string { return n.Running().Addr(listener) }

// localTransport sends the Host of a program on the node's own machine, which the default admin password needs.
type localTransport struct{ *http.Transport }

func (t localTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	local := r.Clone(r.Context())
	local.Host = "localhost:" + r.URL.Port()
	return t.Transport.RoundTrip(local)
}
