package simulation

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/http"
	"net/netip"
	"os"
	"strings"
	"sync/atomic"
	"testing/synctest"
	"time"

	"github.com/lacewing-mqtt/lacewing/cluster"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/simnet"
	"github.com/lacewing-mqtt/lacewing/ctl"
	"github.com/lacewing-mqtt/lacewing/ctl/apiclient"
	"github.com/lacewing-mqtt/lacewing/engine"
	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node"
)

const (
	mqttPort    = 1883
	tenantPort  = 1884 // its clients belong to the tenant
	controlPort = 1    // takes the place of the control socket
)

// A machine is a host with a disk, on which the operator starts and stops a node.
type machine struct {
	w       *world
	name    string
	ip      netip.Addr
	dir     string
	disk    disk
	manual  bool            // the node has no seeds, and joins on the operator's command
	shell   *simnet.Process // of ctl and the health checks
	client  *http.Client
	process *process // nil while the node is down; only the operator uses it

	engine  atomic.Pointer[engine.Engine] // of the latest process
	wasSlow atomic.Bool                   // its bandwidth has been limited
	healthy atomic.Bool                   // the last health check has succeeded
	listed  atomic.Bool                   // the load balancer knows the machine

	clockOffset time.Duration // by how much the clock of the next process is wrong
}

// A process is one run of "lacewing start".
type process struct {
	*simnet.Process
	w      *world
	stop   context.CancelFunc
	node   atomic.Pointer[node.Node] // nil until it has started
	killed atomic.Bool
	done   chan struct{}
}

// Listen implements cluster.Sockets. The node expects its control socket to be a file.
func (p *process) Listen(network, address string) (net.Listener, error) {
	if network == "unix" {
		if err := os.WriteFile(address, nil, 0o600); err != nil {
			return nil, err
		}
		network, address = "tcp", fmt.Sprint(":", controlPort)
	}
	return p.Process.Listen(network, address)
}

// DialContext implements cluster.Sockets.
func (p *process) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	c, err := p.Process.DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	return &dialedConn{Conn: c, w: p.w}, nil
}

// A dialedConn reads its protocol from the handshake, because all protocols share one port.
type dialedConn struct {
	net.Conn
	w     *world
	known bool
}

func (c *dialedConn) Write(b []byte) (int, error) {
	if c.known {
		return c.Conn.Write(b)
	}
	if _, rest, found := bytes.Cut(b, []byte(`"purpose":"`)); found {
		purpose := cluster.Purpose(rest[:bytes.IndexByte(rest, '"')])
		c.known = true
		c.w.purposes.Store(c.LocalAddr().(*net.TCPAddr).AddrPort().Port(), purpose)
		if purpose == cluster.Link {
			trySend(c.w.linking)
		}
	}
	return c.Conn.Write(b)
}

func (c *dialedConn) CloseWrite() error { return c.Conn.(interface{ CloseWrite() error }).CloseWrite() }

func (m *machine) String() string { return m.name[:strings.Index(m.name, "@")] }

func (m *machine) address(port uint16) string { return netip.AddrPortFrom(m.ip, port).String() }

// start launches the node, and does not wait for it.
func (m *machine) start() {
	var seeds []string
	for _, member := range m.w.members {
		seeds = append(seeds, member.name)
	}
	ctx, stop := context.WithCancel(context.Background())
	p := &process{Process: m.w.net.NewProcess(m.ip), w: m.w, stop: stop, done: make(chan struct{})}
	o := node.Options{Sockets: p, FS: &m.disk, Logger: slog.New(slog.NewTextHandler(processLog{p, &m.w.log}, &slog.HandlerOptions{Level: slog.LevelDebug}))}
	offset := m.clockOffset
	o.ClockOffset = func() time.Duration { return offset }
	o.Settings = testkit.NodeSettings(map[string]string{
		"node.name": m.name, "node.data_dir": m.dir, "node.cookie": "a cookie of this test",
		"cluster.listen": m.address(5370), "cluster.discovery": "static", "cluster.static.seeds": strings.Join(seeds, ","),
		"listener.tcp.external": m.address(mqttPort), "listener.tcp.acme": m.address(tenantPort), "listener.tcp.acme.tenant": tenant,
		"management.listener.http": "off", "dashboard.listener.http": "off", "history.enabled": "false", "store.segment_size": "256KB",
	}, m.w.settings)
	o.Plugins = append(o.Plugins, describeConnector(p))
	if m.manual {
		o.Settings["cluster.discovery"], o.Settings["cluster.static.seeds"] = "manual", ""
	}
	if *logLevel != "" {
		o.Settings["log.level"] = *logLevel
	}
	m.process = p
	go func() {
		defer close(p.done)
		err := m.run(ctx, p, o)
		for errors.Is(err, node.ErrRestart) && ctx.Err() == nil {
			err = m.run(ctx, p, o)
		}
		if err != nil && ctx.Err() == nil {
			m.w.t.Errorf("%s has exited: %v", m, err)
		}
	}()
}

// processLog discards what a killed process writes.
type processLog struct {
	p *process
	w io.Writer
}

func (l processLog) Write(b []byte) (int, error) {
	if l.p.killed.Load() {
		return len(b), nil
	}
	return l.w.Write(b)
}

// run runs a node until ctx ends or the node fails.
func (m *machine) run(ctx context.Context, p *process, o node.Options) error {
	n, err := node.Start(ctx, o)
	if err != nil {
		return err
	}
	p.node.Store(n)
	m.engine.Store(n.Engine())
	select {
	case <-ctx.Done():
	case err = <-n.Failed():
		o.Logger.Warn("node has failed", "node", m.name, "err", err)
	}
	m.checkPlannedAlarms(n)
	timeout := n.ShutdownTimeout()
	if p.killed.Load() {
		timeout = time.Second
	}
	deadline, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	return errors.Join(err, n.Close(deadline))
}

// stop shuts the node down gracefully.
func (m *machine) stop() {
	m.process.stop()
	<-m.process.done
	m.process.Kill()
	m.process = nil
}

func (m *machine) kill() { m.w.kill(m) }

// kill ends nodes as a crash does. Goroutines cannot be killed, so a node loses its sockets and shuts down. Its data directory is then
// reset to the moment of the crash, less some of the writes that were not synced.
func (w *world) kill(victims ...*machine) {
	const suffix = ".crashed"
	random := rand.New(rand.NewPCG(w.seed, uint64(now()))) // the number of files must not change the operator's steps
	synctest.Wait()                                        // nothing runs or writes until a process is killed
	for _, m := range victims {
		testkit.Must(w.t, os.MkdirAll(m.dir, 0o700))
		testkit.Must(w.t, os.CopyFS(m.dir+suffix, os.DirFS(m.dir)))
		testkit.Must(w.t, m.disk.loseUnsynced(random, m.dir, m.dir+suffix))
	}
	for _, m := range victims {
		m.process.killed.Store(true)
		m.process.Kill()
		m.process.stop()
	}
	for _, m := range victims {
		m.stop()
		m.wipe()
		testkit.Must(w.t, os.Rename(m.dir+suffix, m.dir))
	}
}

// wipe deletes the data directory.
func (m *machine) wipe() {
	testkit.Must(m.w.t, os.RemoveAll(m.dir))
	m.disk.forget(func(*write) bool { return true })
}

func (m *machine) dialControl(ctx context.Context, network, _ string) (net.Conn, error) {
	return m.shell.DialContext(ctx, network, m.address(controlPort))
}

// ctl runs lacewing ctl on the machine, and returns what it has printed to standard output.
func (m *machine) ctl(args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), stepTimeout)
	defer cancel()
	var out strings.Builder
	c := ctl.CommandFor(apiclient.Target{Dial: m.dialControl})
	c.SetArgs(args)
	c.SetIn(strings.NewReader(""))
	c.SetOut(&out)
	c.SetErr(io.Discard)
	c.SilenceUsage = true
	if err := c.ExecuteContext(ctx); err != nil {
		return "", fmt.Errorf("%s: ctl %s: %w", m, strings.Join(args, " "), err)
	}
	return out.String(), nil
}

func (m *machine) status() (s api.ClusterStatus, err error) {
	out, err := m.ctl("cluster", "status", "--json")
	if err == nil {
		err = json.Unmarshal([]byte(out), &s)
	}
	return s, err
}

// checkReady returns an error unless /readyz succeeds.
func (m *machine) checkReady() error {
	request, err := http.NewRequest("GET", "http://node/readyz", nil)
	if err != nil {
		return err
	}
	response, err := testkit.Do(m.client, request)
	if err == nil {
		err = response.Decode(nil)
	}
	return err
}
