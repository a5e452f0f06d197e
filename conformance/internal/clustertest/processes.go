package clustertest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"syscall"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/realcluster"
	"github.com/lacewing-mqtt/lacewing/internal/controlsocket"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node"
)

type processRunner struct{ *Cluster }

func (c *Cluster) addProcessNodes(size int) {
	c.t.Helper()
	c.runner = processRunner{c}
	for _, m := range realcluster.OnLoopback(c.t, size) {
		n := &Node{c: c, Node: m.Node, Host: m.IP, real: m}
		n.Settings["cluster.link.suback_wait"] = "20s" // a busy machine must not make a SUBACK overtake its route
		c.Nodes = append(c.Nodes, n)
	}
}

func (r processRunner) start(n *Node) {
	r.t.Helper()
	cmd := n.Command()
	if testkit.Race || r.NameServer != "" {
		settings, err := json.Marshal(n.AllSettings())
		testkit.Must(r.t, err)
		cmd = exec.Command(os.Args[0])
		cmd.Env = append(os.Environ(), settingsVar+"="+string(settings), nameServerVar+"="+r.NameServer)
	}
	if n.real.Starts() == 0 {
		if r.WrapHTTP != nil {
			n.dialControl = r.startProxy(n.dialControlSocket)
			n.Client = &http.Client{Transport: &http.Transport{DialContext: r.startProxy(nil)}, Timeout: testkit.Timeout}
		}
		r.t.Cleanup(n.real.Kill) // before a volume that the test has added is unmounted
	}
	testkit.Must(r.t, n.real.Launch(cmd))
}

// startProxy applies WrapHTTP outside the node. The proxy reaches the node with dial or, if that is nil, at the host of each
// request. It returns the function that connects to the proxy.
func (r processRunner) startProxy(dial dialFunc) dialFunc {
	proxy := httptest.NewServer(r.WrapHTTP(&httputil.ReverseProxy{
		Rewrite:   func(p *httputil.ProxyRequest) { p.Out.URL.Scheme, p.Out.URL.Host = "http", p.In.Host },
		Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true},
		// The caller of a node that is down must get no response.
		ErrorHandler: func(http.ResponseWriter, *http.Request, error) { panic(http.ErrAbortHandler) },
	}))
	r.t.Cleanup(proxy.Close)
	return func(context.Context, string, string) (net.Conn, error) { return r.dial(proxy.Listener.Addr().String()) }
}

func (n *Node) dialControlSocket(ctx context.Context, _, _ string) (net.Conn, error) {
	name, done, err := controlsocket.ShortName(filepath.Join(n.Dir, controlsocket.Name))
	if err != nil {
		return nil, err
	}
	defer done()
	return new(net.Dialer).DialContext(ctx, "unix", name)
}

func (processRunner) terminate(n *Node) {
	_ = n.Process.Cmd.Process.Signal(syscall.SIGTERM) // it may have exited
}

func (r processRunner) wait(n *Node) int {
	code, err := n.Process.Wait()
	if err != nil {
		r.t.Errorf("%s: %v", n.Name, err)
	}
	return code
}

func (r processRunner) kill(nodes []*Node) {
	r.t.Helper()
	if len(nodes) > 1 { // no node may see another one fail
		for _, n := range nodes {
			testkit.Must(r.t, n.real.Pause())
		}
	}
	for _, n := range nodes {
		n.real.Kill()
	}
}

func (processRunner) ctl(n *Node, args []string) (string, error) {
	out, err := n.Node.Ctl(args...).CombinedOutput()
	return string(out), err
}

func (processRunner) dial(address string) (net.Conn, error) {
	return net.DialTimeout("tcp", address, testkit.Timeout)
}

func (r processRunner) dialLocally(address string) (net.Conn, error) { return r.dial(address) }

func (r processRunner) addr(n *Node, listener string) string {
	r.t.Helper()
	address, err := n.Process.Match(&n.Process.Output, `listener="?`+regexp.QuoteMeta(listener)+`"? address=(\S+)\s`)
	testkit.Must(r.t, err)
	return address
}

// These variables make the test binary a node. It replaces the real binary for a node that must run under the race detector or
// use the test's name server.
const (
	settingsVar   = "LACEWING_CLUSTER_NODE"
	nameServerVar = "LACEWING_CLUSTER_DNS"
)

// This is not left to TestMain, because a suite that forgot it would start itself without end.
func init() {
	if settings := os.Getenv(settingsVar); settings != "" {
		err := runAsNode(settings, os.Getenv(nameServerVar))
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
		}
		os.Exit(node.ExitCode(err))
	}
}

// runAsNode runs a node until it gets SIGTERM or the test has exited.
func runAsNode(settings, nameServer string) error {
	o := node.Options{Output: os.Stderr}
	if err := json.Unmarshal([]byte(settings), &o.Settings); err != nil {
		return err
	}
	if nameServer != "" {
		net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "udp", nameServer)
		}}
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin) // an error also means that the test has exited
		stop()
	}()
	for {
		n, err := node.Start(ctx, o)
		if err == nil {
			err = n.Supervise(ctx, nil)
		}
		if !errors.Is(err, node.ErrRestart) {
			return err
		}
	}
}
