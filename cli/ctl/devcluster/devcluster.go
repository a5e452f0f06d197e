// Package devcluster runs a cluster on the local machine for development and testing. Each node is a child process of
// the running executable, and stops when its standard input is closed.
package devcluster

import (
	"bufio"
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	mathrand "math/rand/v2"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"text/tabwriter"
	"time"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	"github.com/lacewing-mqtt/lacewing/config"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	nodeapi "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/internal/atomicfile"
	"github.com/lacewing-mqtt/lacewing/internal/gate"
	"github.com/lacewing-mqtt/lacewing/internal/shell"
	"github.com/lacewing-mqtt/lacewing/node"
)

// Host is the address of all nodes of a development cluster. The nodes differ by port, because not every system has
// a second loopback address.
const Host = "127.0.0.1"

// maxNodes is the largest documented cluster size.
const maxNodes = 9

// The ports of the first node.
const (
	MQTTPort      = 1883
	DashboardPort = 18083
	APIPort       = 8080
	ClusterPort   = 5370
)

// portKind describes one port of a node: its configuration key, its purpose, and its number on the first node. Each
// further node uses the next number.
type portKind struct {
	key, what string
	first     int
}

var portKinds = [...]portKind{
	{"listener.tcp.external", "MQTT", MQTTPort},
	{"dashboard.listener.http", "dashboard", DashboardPort},
	{"management.listener.http", "API", APIPort},
	{"cluster.listen", "cluster", ClusterPort},
}

// Indexes of portKinds.
const (
	mqttKind = iota
	dashboardKind
	apiKind
	clusterKind
)

// process is one node of a development cluster. It runs as a child process.
type process struct {
	short string // n1
	dir   string
	args  []string // of the command start
	ports [len(portKinds)]int

	cmd *exec.Cmd
	in  io.Closer     // standard input; closing it shuts the node down gracefully
	end chan struct{} // closed when the process has ended
	err error         // the exit status; valid once end is closed
}

func (n *process) name() string            { return n.short + "@" + Host }
func (n *process) address(kind int) string { return fmt.Sprint(Host, ":", n.ports[kind]) }

func (n *process) restartCommand(executable string) string {
	for _, arg := range n.args {
		executable += " " + shell.Quote(arg)
	}
	return executable
}

// Options configure [Run]. They correspond to the flags of "lacewing ctl dev cluster", which its errors name.
type Options struct {
	Nodes     int
	Dir       string   // keeps the nodes' data between runs; "" for a temporary directory
	FreePorts bool     // use random ports instead of the default ones
	Set       []string // key=value for all nodes
	Verbose   bool     // also show the nodes' startup logs

	Config, Manifest, Users string // the files of --config, --apply and --users, or ""

	Out     io.Writer
	JSONOut io.Writer // nil without --json
}

// cluster is the state of [Run].
type cluster struct {
	o         Options
	nodes     []*process
	dir       string // absolute
	temporary bool   // dir is removed at the end

	mu    sync.Mutex
	begun bool         // the summary has been printed
	held  bytes.Buffer // log lines from before the summary
}

// Run starts the nodes, prints how to use them, and waits until it is interrupted.
func Run(ctx context.Context, o Options) (err error) {
	if o.Nodes < 1 || o.Nodes > maxNodes {
		return fmt.Errorf("--nodes must be between 1 and %d", maxNodes)
	}
	c := &cluster{o: o, dir: o.Dir}
	if c.o.JSONOut == nil { // a script that runs the command in the background keeps its terminal
		defer takeForeground()()
	}
	// Ctrl-C reaches the nodes too. On other signals, they stop because their standard input is closed.
	ctx, stop := signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	if c.dir == "" {
		if c.dir, err = os.MkdirTemp("", "lacewing-cluster-"); err != nil {
			return fmt.Errorf("the nodes need a temporary directory; set TMPDIR to a writable one: %w", err)
		}
		c.temporary = true
		defer func() { err = errors.Join(err, os.RemoveAll(c.dir)) }()
	} else if c.dir, err = filepath.Abs(c.dir); err != nil {
		return err
	}
	if err := c.prepare(o.Nodes, o.FreePorts, o.Set); err != nil {
		return err
	}
	executable, err := os.Executable()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.stop()) }()
	for _, n := range c.nodes {
		if err := c.start(executable, n); err != nil {
			return err
		}
	}
	if err = c.awaitCluster(ctx); err == nil {
		err = c.seed(ctx, executable)
	}
	if err != nil {
		if ctx.Err() != nil {
			return nil
		}
		c.printHeldLines()
		return err
	}
	stopped := make(chan *process)
	for _, n := range c.nodes {
		go func() {
			<-n.end
			select {
			case stopped <- n:
			case <-ctx.Done():
			}
		}()
	}
	if c.o.JSONOut != nil {
		err = c.printJSON(ctx)
	} else {
		err = c.printSummary(executable)
	}
	if err != nil {
		return err
	}
	for left := len(c.nodes); left > 0; left-- {
		select {
		case <-ctx.Done():
			fmt.Fprintln(c.o.Out, "stopping") // ignore errors: the reader may have exited
			return nil
		case n := <-stopped:
			c.printLine("", fmt.Sprintf("%s exited (%v); to restart it, run this in another terminal: %s", n.short, exitStatus(n.err), n.restartCommand(executable)))
		}
	}
	return errors.New("all nodes have exited")
}

// exitStatus describes how a process exited.
func exitStatus(err error) string {
	if err == nil {
		return "graceful shutdown"
	}
	return err.Error()
}

// prepare chooses the ports and writes the configuration file of each node.
func (c *cluster) prepare(size int, free bool, set []string) error {
	if err := os.MkdirAll(c.dir, 0o700); err != nil {
		return err
	}
	var seeds []string
	given := map[int]bool{}
	for i := range size {
		n := &process{short: fmt.Sprint("n", i+1)}
		n.dir = filepath.Join(c.dir, n.short)
		for kind, p := range portKinds {
			port, err := p.first+i, error(nil)
			if free {
				port, err = freePort(given)
			} else {
				err = tryPort(port)
			}
			if err != nil {
				return fmt.Errorf("port %d (%s port of %s) is not available: %w; stop the program that uses it, or use --free-ports", port, p.what, n.short, err)
			}
			n.ports[kind] = port
		}
		c.nodes = append(c.nodes, n)
		seeds = append(seeds, n.short+"@"+n.address(clusterKind))
	}
	cookie, err := c.createCookie()
	if err != nil {
		return err
	}
	for _, n := range c.nodes {
		lines := []string{
			"node.name = " + n.name(), "node.data_dir = " + n.dir, "node.cookie = " + config.FileScheme + cookie,
			"cluster.name = dev", "cluster.discovery = static", "cluster.static.seeds = " + strings.Join(seeds, ","),
			"listener.tcp.internal = off", "listener.ssl.external = off", "listener.ws.external = off", "listener.wss.external = off",
		}
		for kind, p := range portKinds {
			lines = append(lines, p.key+" = "+n.address(kind))
		}
		own := map[string]bool{}
		for _, l := range lines {
			key, _, _ := strings.Cut(l, " = ")
			own[key] = true
		}
		if !c.statesPassword(set) {
			lines = append(lines, config.AdminPasswordKey+" = public") // it would end with the first user
		}
		for _, s := range set {
			key, value, is := strings.Cut(s, "=")
			key = strings.TrimSpace(key)
			switch {
			case !is:
				return fmt.Errorf("--set %s: expected key=value", s)
			case own[key]:
				return fmt.Errorf("--set %s: this key is set separately for each node", key)
			case strings.ContainsAny(s, "\r\n"):
				return fmt.Errorf("--set %s: the value must not contain a line break", key)
			}
			lines = append(lines, key+" = "+value)
		}
		if err := c.configure(n, lines); err != nil {
			return err
		}
	}
	return nil
}

// statesPassword reports whether --set or the file of --config has the admin password.
func (c *cluster) statesPassword(set []string) bool {
	cfg, _ := config.LoadValid(node.Table(), config.LoadOptions{File: c.o.Config, Set: set}) // the nodes report the faults
	return cfg.IsSet(config.AdminPasswordKey)
}

// configure passes settings to a node: as its file, or as flags that take precedence over the file of --config.
func (c *cluster) configure(n *process, lines []string) error {
	if c.o.Config == "" {
		file := filepath.Join(c.dir, n.short+".conf")
		n.args = []string{"--config", file}
		return os.WriteFile(file, []byte(strings.Join(lines, "\n")+"\n"), 0o600)
	}
	file, err := filepath.Abs(c.o.Config)
	n.args = []string{"--config", file}
	for _, line := range lines {
		n.args = append(n.args, "--set", strings.Replace(line, " = ", "=", 1))
	}
	return err
}

// seed runs the commands that load the files of --apply and --users, and then makes the nodes check those users.
func (c *cluster) seed(ctx context.Context, executable string) error {
	for _, step := range []struct{ flag, file, command string }{{"apply", c.o.Manifest, "apply"}, {"users", c.o.Users, "users import --existing replace --disconnect"}} {
		if step.file == "" {
			continue
		}
		args := slices.Concat([]string{"ctl", "--data-dir", c.nodes[0].dir}, strings.Fields(step.command), []string{"--", step.file})
		out, err := exec.CommandContext(ctx, executable, args...).CombinedOutput()
		if err != nil {
			return fmt.Errorf("--%s %s failed: %w\n%s", step.flag, step.file, err, bytes.TrimSpace(out))
		}
		c.printLine("", string(bytes.TrimSpace(out)))
	}
	if c.o.Users == "" {
		return nil
	}
	n, err := apiclient.Target{DataDir: c.nodes[0].dir}.Connect()
	if err != nil {
		return err
	}
	return apiclient.Do(n.Lacewing.SetPluginLoaded(ctx, "emqx_auth_username", api.PluginLoaded{Loaded: true}))
}

// createCookie returns the file with the cluster's cookie, which it creates on the first run. The cookie must not change, because
// stored secrets are encrypted with it.
func (c *cluster) createCookie() (path string, err error) {
	path = filepath.Join(c.dir, "cookie")
	if _, err = os.Stat(path); errors.Is(err, os.ErrNotExist) {
		err = atomicfile.WriteFile(path, []byte(rand.Text()), 0o600)
	}
	return path, err
}

func tryPort(port int) error {
	l, err := net.Listen("tcp", fmt.Sprint(Host, ":", port))
	if err != nil {
		if sys, is := errors.AsType[*os.SyscallError](err); is {
			err = sys.Err
		}
		return err
	}
	return l.Close()
}

// freePort picks a free port below the ephemeral range, so that no outgoing connection takes it before the node
// starts. given records the ports already picked, on which nothing listens yet.
func freePort(given map[int]bool) (port int, err error) {
	for range 1000 {
		port = 15000 + mathrand.IntN(15000)
		if given[port] {
			continue
		}
		if err = tryPort(port); err == nil {
			given[port] = true
			return port, nil
		}
	}
	return port, err
}

// start starts a node's process. Environment variables that set keys are removed, because they are meant for another
// node and would take precedence over this node's file.
func (c *cluster) start(executable string, n *process) error {
	n.cmd = exec.Command(executable, append([]string{"start", "--stop-on-eof"}, n.args...)...)
	for _, v := range os.Environ() {
		name, _, _ := strings.Cut(v, "=")
		if key, is := strings.CutPrefix(name, config.EnvPrefix); !is || !strings.Contains(key, "__") {
			n.cmd.Env = append(n.cmd.Env, v)
		}
	}
	in, err := n.cmd.StdinPipe()
	if err != nil {
		return err
	}
	r, w := io.Pipe()
	n.cmd.Stdout, n.cmd.Stderr = w, w
	if err := n.cmd.Start(); err != nil {
		return err
	}
	n.in, n.end = in, make(chan struct{})
	read := make(chan struct{})
	go func() {
		defer close(read)
		lines := bufio.NewReader(r)
		for {
			text, err := lines.ReadString('\n')
			if text = strings.TrimRight(text, "\r\n"); text != "" {
				c.printLine(n.short, text)
			}
			if err != nil {
				return
			}
		}
	}()
	go func() {
		n.err = n.cmd.Wait()
		w.Close()
		<-read
		close(n.end)
	}()
	return nil
}

// printLine prints a log line from a node, or from this command if from is "". During startup, lines are held back and
// printed only if the start fails.
func (c *cluster) printLine(from, text string) {
	if from != "" {
		text = from + " | " + text
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.begun || c.o.Verbose {
		fmt.Fprintln(c.o.Out, text) // ignore errors: the reader may have exited
		return
	}
	fmt.Fprintln(&c.held, text)
}

// printHeldLines prints the log lines that were held back during startup.
func (c *cluster) printHeldLines() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.begun = true
	c.o.Out.Write(c.held.Bytes()) // ignore errors: the reader may have exited
	c.held.Reset()
}

// timeout limits the wait for the cluster to form, and for the nodes to stop.
const timeout = time.Minute

// awaitCluster waits until all nodes are in one cluster, their links are up, and they serve clients.
func (c *cluster) awaitCluster(ctx context.Context) error {
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	late := time.After(timeout)
	for _, n := range c.nodes {
		var client *apiclient.Node
		for why := "the node is not responding"; why != ""; {
			select {
			case <-ctx.Done():
				return ctx.Err()
			case <-n.end:
				return fmt.Errorf("%s exited (%s)", n.short, exitStatus(n.err))
			case <-late:
				return fmt.Errorf("the cluster did not form within %v: %s: %s", timeout, n.short, why)
			case <-tick.C:
			}
			if client == nil {
				var err error
				if client, err = (apiclient.Target{DataDir: n.dir, NoWait: true}).Connect(); err != nil {
					continue
				}
			}
			why = c.notReadyReason(ctx, client)
		}
	}
	return nil
}

// notReadyReason returns why the cluster has not formed as one node sees it, or "" if it has.
func (c *cluster) notReadyReason(ctx context.Context, client *apiclient.Node) (why string) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	a, err := apiclient.Fetch[nodeapi.ClusterStatus](client.Control.ClusterStatus(ctx))
	if err != nil {
		return err.Error()
	}
	return c.explainStatus(a.Value)
}

// explainStatus is notReadyReason for a status. A node may be draining or degraded, because other nodes then serve its clients.
func (c *cluster) explainStatus(st nodeapi.ClusterStatus) (why string) {
	switch {
	case st.Note != nil:
		return *st.Note
	case st.Leader == nil:
		return "the cluster has no leader"
	case len(st.Members) != len(c.nodes):
		return fmt.Sprintf("the cluster has %d members, not %d", len(st.Members), len(c.nodes))
	}
	for _, m := range st.Members {
		if !m.Running || m.Link != nil && *m.Link != nodeapi.Up {
			return m.Name + " is not connected yet"
		}
		if m.State == nil {
			return m.Name + " has not reported its state"
		}
		if !slices.Contains([]gate.State{gate.Serving, gate.Draining, gate.Degraded}, gate.State(*m.State)) {
			return m.Name + " is " + *m.State
		}
	}
	return ""
}

// printSummary prints the nodes' addresses and some commands to try.
func (c *cluster) printSummary(executable string) error {
	var b bytes.Buffer
	stay := "kept"
	if c.temporary {
		stay = "deleted on exit"
	}
	fmt.Fprintf(&b, "Started a cluster of %d nodes. Data directory: %s (%s)\n\n", len(c.nodes), c.dir, stay)
	tab := tabwriter.NewWriter(&b, 0, 8, 2, ' ', 0)
	fmt.Fprintln(tab, "NODE\tMQTT\tCONSOLE (admin/public)\tREST API\tPID")
	for _, n := range c.nodes {
		fmt.Fprintf(tab, "%s\t%s\thttp://%s\thttp://%s\t%d\n", n.name(), n.address(mqttKind), n.address(dashboardKind), n.address(apiKind), n.cmd.Process.Pid)
	}
	if err := tab.Flush(); err != nil {
		return err
	}
	first, second, last := c.nodes[0], c.nodes[min(1, len(c.nodes)-1)], c.nodes[len(c.nodes)-1]
	fmt.Fprintf(&b, `
Try these in other terminals:
  mosquitto_sub -h %s -p %d -t 'hello/#' -v
  mosquitto_pub -h %s -p %d -t hello/world -q 1 -m 'from the other side'
  curl -u admin:public http://%s/api/lacewing/v1/clients
  %s ctl --data-dir %s cluster status
  kill -9 %d    # kill one node; the others keep running

Press Ctrl-C to stop all nodes. Their logs follow.
`, Host, second.ports[mqttKind], Host, last.ports[mqttKind], first.address(dashboardKind), shell.Quote(executable), shell.Quote(first.dir), last.cmd.Process.Pid)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.begun = true
	_, err := c.o.Out.Write(b.Bytes())
	return err
}

// stop shuts the nodes down gracefully, and kills any that take too long.
func (c *cluster) stop() error {
	var errs []error
	for _, n := range c.nodes {
		if n.cmd == nil || n.end == nil {
			continue
		}
		n.in.Close() // ignore errors: the node may have exited
	}
	late := time.After(timeout)
	for _, n := range c.nodes {
		if n.end == nil {
			continue
		}
		select {
		case <-n.end:
		case <-late:
			errs = append(errs, fmt.Errorf("%s did not stop and was killed", n.short), n.cmd.Process.Kill())
			<-n.end
		}
	}
	return errors.Join(errs...)
}
