package simcluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing/synctest"
	"time"

	"github.com/lacewing-mqtt/lacewing/cli/ctl"
	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/simnet"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node"
)

// The ports of a machine.
const (
	MQTTPort    = 1883
	ClusterPort = 5370
	controlPort = 1 // takes the place of the control socket
)

// A Machine is a host with a disk, on which a test starts and stops a node.
type Machine struct {
	Name    string // of its node
	IP      netip.Addr
	Dir     string // the data directory
	Disk    Disk
	Shell   *simnet.Process               // has the sockets of ctl and the health checks
	Process *Process                      // nil while the node is down
	Engine  atomic.Pointer[engine.Engine] // of the latest process

	// These fields apply to the next process.
	ClockOffset time.Duration    // by how much the system clock is wrong
	Supervised  bool             // the node runs as a service, and waits for its turn to stop; killing it takes longer
	BeforeClose func(*node.Node) // if set, it is called before a node that is not supervised shuts down
	OnFailure   func(error)      // called when the process exits by itself; by default it fails the test

	site   *Site
	client *http.Client
}

// NewMachine adds a machine, whose node is not started. The first one is n1@10.0.0.1.
func (s *Site) NewMachine() *Machine {
	number := len(s.machines) + 1
	ip := netip.AddrFrom4([4]byte{10, 0, 0, byte(number)})
	m := &Machine{site: s, IP: ip, Name: fmt.Sprintf("n%d@%s", number, ip), Shell: s.net.NewProcess(ip)}
	m.Dir = filepath.Join(s.dir, m.String())
	m.client = &http.Client{Transport: &http.Transport{DialContext: m.DialControl}, Timeout: 2 * time.Second}
	m.OnFailure = func(err error) { s.t.Errorf("%s has exited: %v", m, err) }
	m.Disk.SyncTime.Store(int64(NormalSync))
	m.Disk.Syncing = make(chan struct{})
	s.machines = append(s.machines, m)
	return m
}

func (m *Machine) String() string { return m.Name[:strings.Index(m.Name, "@")] }

// Address returns the machine's address with a port.
func (m *Machine) Address(port uint16) string { return netip.AddrPortFrom(m.IP, port).String() }

// Settings returns the settings of a node on this machine that has no seeds and no HTTP listeners.
func (m *Machine) Settings() map[string]string {
	return testkit.NodeSettings(map[string]string{
		"node.name": m.Name, "node.data_dir": m.Dir, "node.cookie": "a cookie of this test",
		"cluster.listen": m.Address(ClusterPort), "listener.tcp.external": m.Address(MQTTPort),
		"management.listener.http": "off", "dashboard.listener.http": "off", "history.enabled": "false",
		"store.segment_size": "256KB", // each crash copies the files
	})
}

// Start launches a node, and does not wait for it. The machine provides the sockets, the file system, the clock and the logger of
// the options. The log goes to o.Output.
func (m *Machine) Start(o node.Options) {
	ctx, cancel := context.WithCancel(context.Background())
	p := &Process{Terminate: cancel, Done: make(chan struct{}), sockets: sockets{m.site.net.NewProcess(m.IP), m.site}}
	offset := m.ClockOffset
	o.Sockets = p.sockets
	o.FS = &m.Disk
	o.ClockOffset = func() time.Duration { return offset }
	o.Logger = slog.New(slog.NewTextHandler(processLog{p, o.Output}, &slog.HandlerOptions{Level: slog.LevelDebug}))
	m.Process = p
	go func() {
		defer close(p.Done)
		err := m.run(ctx, p, o)
		for errors.Is(err, node.ErrRestart) && ctx.Err() == nil {
			err = m.run(ctx, p, o)
		}
		if !errors.Is(err, node.ErrRestart) {
			p.Err = err
		}
		if err != nil && ctx.Err() == nil {
			m.OnFailure(err)
		}
	}()
}

// run runs a node until ctx ends or the node fails.
func (m *Machine) run(ctx context.Context, p *Process, o node.Options) error {
	n, err := node.Start(ctx, o)
	if err != nil {
		return err
	}
	p.Node.Store(n)
	m.Engine.Store(n.Engine())
	if m.Supervised {
		return n.Supervise(ctx, nil)
	}
	select {
	case <-ctx.Done():
	case err = <-n.Failed():
		o.Logger.Warn("node has failed", "node", m.Name, "err", err)
	}
	if m.BeforeClose != nil {
		m.BeforeClose(n)
	}
	timeout := n.ShutdownTimeout()
	if p.IsKilled() {
		timeout = time.Second
	}
	deadline, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	return errors.Join(err, n.Close(deadline))
}

// Stop shuts the node down gracefully.
func (m *Machine) Stop() {
	m.Process.Terminate()
	<-m.Process.Done
	m.Process.sockets.Kill()
	m.Process = nil
}

// Wipe deletes the data directory of a node that is down.
func (m *Machine) Wipe() {
	synctest.Wait() // a request that outlasts its node is woken by the shutdown, and may still create a file
	testkit.Must(m.site.t, os.RemoveAll(m.Dir))
	m.Disk.Flush()
}

// DialControl connects to the node's control socket.
func (m *Machine) DialControl(ctx context.Context, network, _ string) (net.Conn, error) {
	return m.Shell.DialContext(ctx, network, m.Address(controlPort))
}

// Ctl runs lacewing ctl on the machine.
func (m *Machine) Ctl(stdout, stderr io.Writer, args ...string) error {
	ctx, cancel := context.WithTimeout(context.Background(), longestTimeout)
	defer cancel()
	c := ctl.CommandFor(apiclient.Target{Dial: m.DialControl})
	c.SetArgs(args)
	c.SetIn(strings.NewReader(""))
	c.SetOut(stdout)
	c.SetErr(stderr)
	c.SilenceUsage = true
	if err := c.ExecuteContext(ctx); err != nil {
		return fmt.Errorf("%s: ctl %s: %w", m, strings.Join(args, " "), err)
	}
	return nil
}

// CheckReady returns an error unless /readyz succeeds.
func (m *Machine) CheckReady() error {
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
