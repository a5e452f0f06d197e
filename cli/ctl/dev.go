package ctl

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

	"github.com/spf13/cobra"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	"github.com/lacewing-mqtt/lacewing/config"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	nodeapi "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/internal/atomicfile"
	"github.com/lacewing-mqtt/lacewing/internal/gate"
	"github.com/lacewing-mqtt/lacewing/internal/shell"
	"github.com/lacewing-mqtt/lacewing/node"
)

// devHost is the address of all nodes of a development cluster. The nodes differ by port, because not every system has
// a second loopback address.
const devHost = "127.0.0.1"

// maxDevNodes is the largest documented cluster size.
const maxDevNodes = 9

// devPort describes one port of a node: its configuration key, its purpose, and its number on the first node. Each
// further node uses the next number.
type devPort struct {
	key, what string
	first     int
}

var devPorts = [...]devPort{
	{"listener.tcp.external", "MQTT", 1883},
	{"dashboard.listener.http", "dashboard", 18083},
	{"management.listener.http", "API", 8080},
	{"cluster.listen", "cluster", 5370},
}

// Indexes of devPorts.
const (
	devMQTT = iota
	devDashboard
	devAPI
	devLink
)

// devNode is one node of a development cluster. It runs as a child process.
type devNode struct {
	short string // n1
	dir   string
	args  []string // of the command start
	ports [len(devPorts)]int

	cmd *exec.Cmd
	in  io.Closer     // standard input; closing it shuts the node down gracefully
	end chan struct{} // closed when the process has ended
	err error         // the exit status; valid once end is closed
}

func (n *devNode) name() string            { return n.short + "@" + devHost }
func (n *devNode) address(kind int) string { return fmt.Sprint(devHost, ":", n.ports[kind]) }

func (n *devNode) restartCommand(executable string) string {
	for _, arg := range n.args {
		executable += " " + shell.Quote(arg)
	}
	return executable
}

// devCluster is the state of a running "dev cluster" command.
type devCluster struct {
	nodes     []*devNode
	dir       string
	temporary bool // dir is removed at the end
	verbose   bool

	config, manifest, users string // the files of --config, --apply and --users, or ""

	out     io.Writer
	jsonOut io.Writer // nil without --json

	mu    sync.Mutex
	begun bool         // the summary has been printed
	held  bytes.Buffer // log lines from before the summary
}

func (s *session) devCommand() *cobra.Command {
	var dir, manifest, users string
	var set []string
	var free, verbose bool
	var size int
	c := leaf("cluster", "Run a local cluster for testing until you press Ctrl-C", func(cmd *cobra.Command, _ []string) error {
		if size < 1 || size > maxDevNodes {
			return fmt.Errorf("--nodes must be between 1 and %d", maxDevNodes)
		}
		d := &devCluster{dir: dir, verbose: verbose, config: s.where.File, manifest: manifest, users: users, out: cmd.OutOrStdout()}
		if s.json {
			d.out, d.jsonOut = cmd.ErrOrStderr(), cmd.OutOrStdout()
		}
		return runDev(cmd, d, size, free, set)
	})
	c.Annotations = map[string]string{offline: "yes"}
	c.Long = fmt.Sprintf(`Run a local cluster for testing until you press Ctrl-C.

Each node is a separate process that listens only on %s. The first node uses port %d for MQTT,
%d for the console, %d for the REST API and %d for the cluster. Each further node uses the next
port numbers.

The data is stored in a temporary directory that is deleted on exit. Use --dir to keep it between
runs. Configure the nodes with --config and --set; LACEWING_ variables are not passed on to them.
The command chooses the names, directories, cluster settings and default listeners, whatever the file says.

With --json, the command prints one line of JSON when the nodes are ready. It has their addresses, an
API key, and the process ID to send SIGTERM to. The logs then go to standard error.`, devHost, devPorts[devMQTT].first, devPorts[devDashboard].first, devPorts[devAPI].first, devPorts[devLink].first)
	f := c.Flags()
	f.StringVar(&dir, "dir", "", "keep the nodes' data in `DIR` between runs")
	f.IntVar(&size, "nodes", 3, "`NUMBER` of nodes")
	f.BoolVar(&free, "free-ports", false, "use random free ports instead of the default ports")
	f.StringArrayVarP(&set, "set", "s", nil, "set `key=value` on all nodes; may be repeated")
	f.StringVar(&manifest, "apply", "", "apply the YAML `FILE` once the nodes have started")
	f.StringVar(&users, "users", "", "import device users from the CSV or JSON `FILE` after that")
	f.BoolVarP(&verbose, "verbose", "v", false, "also show the nodes' startup logs")
	return group("dev", "Run tools for development and testing", c)
}

// runDev starts the nodes, prints how to use them, and waits until it is interrupted.
func runDev(cmd *cobra.Command, d *devCluster, size int, free bool, set []string) (err error) {
	if d.jsonOut == nil { // a script that runs the command in the background keeps its terminal
		defer takeForeground()()
	}
	// Ctrl-C reaches the nodes too. On other signals, they stop because their standard input is closed.
	ctx, stop := signal.NotifyContext(cmd.Context(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	if d.dir == "" {
		if d.dir, err = os.MkdirTemp("", "lacewing-cluster-"); err != nil {
			return fmt.Errorf("the nodes need a temporary directory; set TMPDIR to a writable one: %w", err)
		}
		d.temporary = true
		defer func() { err = errors.Join(err, os.RemoveAll(d.dir)) }()
	} else if d.dir, err = filepath.Abs(d.dir); err != nil {
		return err
	}
	if err := d.prepare(size, free, set); err != nil {
		return err
	}
	executable, err := os.Executable()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, d.stop()) }()
	for _, n := range d.nodes {
		if err := d.start(executable, n); err != nil {
			return err
		}
	}
	if err = d.awaitCluster(ctx); err == nil {
		err = d.seed(ctx, executable)
	}
	if err != nil {
		if ctx.Err() != nil {
			return nil
		}
		d.printHeldLines()
		return err
	}
	stopped := make(chan *devNode)
	for _, n := range d.nodes {
		go func() {
			<-n.end
			select {
			case stopped <- n:
			case <-ctx.Done():
			}
		}()
	}
	if d.jsonOut != nil {
		err = d.printJSON(ctx)
	} else {
		err = d.printSummary(executable)
	}
	if err != nil {
		return err
	}
	for left := len(d.nodes); left > 0; left-- {
		select {
		case <-ctx.Done():
			fmt.Fprintln(d.out, "stopping") // ignore errors: the reader may have exited
			return nil
		case n := <-stopped:
			d.printLine("", fmt.Sprintf("%s exited (%v); to restart it, run this in another terminal: %s", n.short, exitStatus(n.err), n.restartCommand(executable)))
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
func (d *devCluster) prepare(size int, free bool, set []string) error {
	if err := os.MkdirAll(d.dir, 0o700); err != nil {
		return err
	}
	var seeds []string
	given := map[int]bool{}
	for i := range size {
		n := &devNode{short: fmt.Sprint("n", i+1)}
		n.dir = filepath.Join(d.dir, n.short)
		for kind, p := range devPorts {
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
		d.nodes = append(d.nodes, n)
		seeds = append(seeds, n.short+"@"+n.address(devLink))
	}
	cookie, err := d.createCookie()
	if err != nil {
		return err
	}
	for _, n := range d.nodes {
		lines := []string{
			"node.name = " + n.name(), "node.data_dir = " + n.dir, "node.cookie = " + config.FileScheme + cookie,
			"cluster.name = dev", "cluster.discovery = static", "cluster.static.seeds = " + strings.Join(seeds, ","),
			"listener.tcp.internal = off", "listener.ssl.external = off", "listener.ws.external = off", "listener.wss.external = off",
		}
		for kind, p := range devPorts {
			lines = append(lines, p.key+" = "+n.address(kind))
		}
		own := map[string]bool{}
		for _, l := range lines {
			key, _, _ := strings.Cut(l, " = ")
			own[key] = true
		}
		if !d.statesPassword(set) {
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
		if err := d.configure(n, lines); err != nil {
			return err
		}
	}
	return nil
}

// statesPassword reports whether --set or the file of --config has the admin password.
func (d *devCluster) statesPassword(set []string) bool {
	cfg, _ := config.LoadValid(node.Table(), config.LoadOptions{File: d.config, Set: set}) // the nodes report the faults
	return cfg.IsSet(config.AdminPasswordKey)
}

// configure passes settings to a node: as its file, or as flags that take precedence over the file of --config.
func (d *devCluster) configure(n *devNode, lines []string) error {
	if d.config == "" {
		file := filepath.Join(d.dir, n.short+".conf")
		n.args = []string{"--config", file}
		return os.WriteFile(file, []byte(strings.Join(lines, "\n")+"\n"), 0o600)
	}
	file, err := filepath.Abs(d.config)
	n.args = []string{"--config", file}
	for _, line := range lines {
		n.args = append(n.args, "--set", strings.Replace(line, " = ", "=", 1))
	}
	return err
}

// seed runs the commands that load the files of --apply and --users, and then makes the nodes check those users.
func (d *devCluster) seed(ctx context.Context, executable string) error {
	for _, step := range []struct{ flag, file, command string }{{"apply", d.manifest, "apply"}, {"users", d.users, "users import --existing replace --disconnect"}} {
		if step.file == "" {
			continue
		}
		args := slices.Concat([]string{"ctl", "--data-dir", d.nodes[0].dir}, strings.Fields(step.command), []string{"--", step.file})
		out, err := exec.CommandContext(ctx, executable, args...).CombinedOutput()
		if err != nil {
			return fmt.Errorf("--%s %s failed: %w\n%s", step.flag, step.file, err, bytes.TrimSpace(out))
		}
		d.printLine("", string(bytes.TrimSpace(out)))
	}
	if d.users == "" {
		return nil
	}
	n, err := apiclient.Target{DataDir: d.nodes[0].dir}.Connect()
	if err != nil {
		return err
	}
	return apiclient.Do(n.Lacewing.SetPluginLoaded(ctx, "emqx_auth_username", api.PluginLoaded{Loaded: true}))
}

// createCookie returns the file with the cluster's cookie, which it creates on the first run. The cookie must not change, because
// stored secrets are encrypted with it.
func (d *devCluster) createCookie() (path string, err error) {
	path = filepath.Join(d.dir, "cookie")
	if _, err = os.Stat(path); errors.Is(err, os.ErrNotExist) {
		err = atomicfile.WriteFile(path, []byte(rand.Text()), 0o600)
	}
	return path, err
}

func tryPort(port int) error {
	l, err := net.Listen("tcp", fmt.Sprint(devHost, ":", port))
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
func (d *devCluster) start(executable string, n *devNode) error {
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
				d.printLine(n.short, text)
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
func (d *devCluster) printLine(from, text string) {
	if from != "" {
		text = from + " | " + text
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.begun || d.verbose {
		fmt.Fprintln(d.out, text) // ignore errors: the reader may have exited
		return
	}
	fmt.Fprintln(&d.held, text)
}

// printHeldLines prints the log lines that were held back during startup.
func (d *devCluster) printHeldLines() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.begun = true
	d.out.Write(d.held.Bytes()) // ignore errors: the reader may have exited
	d.held.Reset()
}

// devTimeout limits the wait for the cluster to form, and for the nodes to stop.
const devTimeout = time.Minute

// awaitCluster waits until all nodes are in one cluster, their links are up, and they serve clients.
func (d *devCluster) awaitCluster(ctx context.Context) error {
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	late := time.After(devTimeout)
	for _, n := range d.nodes {
		s := &session{where: apiclient.Target{DataDir: n.dir, NoWait: true}}
		for why := "the node is not responding"; why != ""; {
			select {
			case <-ctx.Done():
				return ctx.Err()
			case <-n.end:
				return fmt.Errorf("%s exited (%s)", n.short, exitStatus(n.err))
			case <-late:
				return fmt.Errorf("the cluster did not form within %v: %s: %s", devTimeout, n.short, why)
			case <-tick.C:
			}
			if s.Node == nil && s.connect() != nil {
				continue
			}
			why = d.notReadyReason(ctx, s)
		}
	}
	return nil
}

// notReadyReason returns why the cluster has not formed as one node sees it, or "" if it has.
func (d *devCluster) notReadyReason(ctx context.Context, s *session) (why string) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	a, err := apiclient.Fetch[nodeapi.ClusterStatus](s.Control.ClusterStatus(ctx))
	if err != nil {
		return err.Error()
	}
	return d.explainStatus(a.Value)
}

// explainStatus is notReadyReason for a status. A node may be draining or degraded, because other nodes then serve its clients.
func (d *devCluster) explainStatus(st nodeapi.ClusterStatus) (why string) {
	switch {
	case st.Note != nil:
		return *st.Note
	case st.Leader == nil:
		return "the cluster has no leader"
	case len(st.Members) != len(d.nodes):
		return fmt.Sprintf("the cluster has %d members, not %d", len(st.Members), len(d.nodes))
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
func (d *devCluster) printSummary(executable string) error {
	var b bytes.Buffer
	stay := "kept"
	if d.temporary {
		stay = "deleted on exit"
	}
	fmt.Fprintf(&b, "Started a cluster of %d nodes. Data directory: %s (%s)\n\n", len(d.nodes), d.dir, stay)
	tab := tabwriter.NewWriter(&b, 0, 8, 2, ' ', 0)
	fmt.Fprintln(tab, "NODE\tMQTT\tCONSOLE (admin/public)\tREST API\tPID")
	for _, n := range d.nodes {
		fmt.Fprintf(tab, "%s\t%s\thttp://%s\thttp://%s\t%d\n", n.name(), n.address(devMQTT), n.address(devDashboard), n.address(devAPI), n.cmd.Process.Pid)
	}
	if err := tab.Flush(); err != nil {
		return err
	}
	first, second, last := d.nodes[0], d.nodes[min(1, len(d.nodes)-1)], d.nodes[len(d.nodes)-1]
	fmt.Fprintf(&b, `
Try these in other terminals:
  mosquitto_sub -h %s -p %d -t 'hello/#' -v
  mosquitto_pub -h %s -p %d -t hello/world -q 1 -m 'from the other side'
  curl -u admin:public http://%s/api/lacewing/v1/clients
  %s ctl --data-dir %s cluster status
  kill -9 %d    # kill one node; the others keep running

Press Ctrl-C to stop all nodes. Their logs follow.
`, devHost, second.ports[devMQTT], devHost, last.ports[devMQTT], first.address(devDashboard), shell.Quote(executable), shell.Quote(first.dir), last.cmd.Process.Pid)
	d.mu.Lock()
	defer d.mu.Unlock()
	d.begun = true
	_, err := d.out.Write(b.Bytes())
	return err
}

// stop shuts the nodes down gracefully, and kills any that take too long.
func (d *devCluster) stop() error {
	var errs []error
	for _, n := range d.nodes {
		if n.cmd == nil || n.end == nil {
			continue
		}
		n.in.Close() // ignore errors: the node may have exited
	}
	late := time.After(devTimeout)
	for _, n := range d.nodes {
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
