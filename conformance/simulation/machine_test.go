package simulation

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"os"
	"strings"
	"sync/atomic"
	"testing/synctest"
	"time"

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

	// In Unix nanoseconds: until when the store may be full, and the last crash that left it no time to record the wills since.
	fullUntil, earlyCrash atomic.Int64
}

// A process is one run of "lacewing start".
type process struct {
	*simnet.Process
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

func (m *machine) String() string { return m.name[:strings.Index(m.name, "@")] }

func (m *machine) address(port uint16) string { return netip.AddrPortFrom(m.ip, port).String() }

// start launches the node, and does not wait for it.
func (m *machine) start() {
	var seeds []string
	for _, member := range m.w.members {
		seeds = append(seeds, member.name)
	}
	ctx, stop := context.WithCancel(context.Background())
	p := &process{Process: m.w.net.NewProcess(m.ip), stop: stop, done: make(chan struct{})}
	o := node.Options{Sockets: p, FS: &m.disk, Logger: slog.New(slog.NewTextHandler(processLog{p, &m.w.log}, nil))}
	o.Settings = testkit.NodeSettings(map[string]string{
		"node.name": m.name, "node.data_dir": m.dir, "node.cookie": "a cookie of this test",
		"cluster.listen": m.address(5370), "cluster.discovery": "static", "cluster.static.seeds": strings.Join(seeds, ","),
		"listener.tcp.external": m.address(mqttPort), "listener.tcp.acme": m.address(tenantPort), "listener.tcp.acme.tenant": tenant,
		"management.listener.http": "off", "dashboard.listener.http": "off", "history.enabled": "false", "store.segment_size": "256KB",
	}, m.w.settings)
	if m.manual {
		o.Settings["cluster.discovery"], o.Settings["cluster.static.seeds"] = "manual", ""
	}
	m.process = p
	go func() {
		defer close(p.done)
		err := m.run(ctx, p, o)
		for errors.Is(err, node.ErrRestart) && ctx.Err() == nil {
			err = m.run(ctx, p, o)
		}
		if err != nil && ctx.Err() == nil {
			m.w.ledger.Broken("%s has exited: %v", m, err)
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

// kill ends the node as a crash does. Goroutines cannot be killed, so the node loses its sockets and shuts down, and its data
// directory is then reset to the moment of the crash.
func (m *machine) kill() {
	synctest.Wait() // nothing runs or writes until this goroutine blocks
	t, snapshot := m.w.t, m.dir+".crashed"
	testkit.Must(t, os.CopyFS(snapshot, os.DirFS(m.dir)))
	if now := time.Now(); now.Add(-willRecordTime).UnixNano() < m.fullUntil.Load() {
		m.earlyCrash.Store(now.UnixNano())
	}
	m.process.killed.Store(true)
	m.process.Kill()
	m.stop()
	m.wipe()
	testkit.Must(t, os.Rename(snapshot, m.dir))
}

// wipe deletes the data directory.
func (m *machine) wipe() { testkit.Must(m.w.t, os.RemoveAll(m.dir)) }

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

// isUnclaimed reports whether the node has a session for a client ID that it has not claimed in the registry.
func (m *machine) isUnclaimed(id string) (is bool) {
	m.engine.Load().ClaimsFrom(id, func(first string, f engine.Fence, _ engine.Presence, _ bool) bool {
		is = first == id && f == engine.Fence{}
		return false
	})
	return is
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
