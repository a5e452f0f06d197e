package simulation

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/load"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/mutants"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/simnet"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

var logDir = flag.String("logs", "", "`directory` that gets the nodes' log of each scenario that fails")

const (
	// stepTimeout is the simulated time in which the cluster must finish what the operator has asked for.
	stepTimeout  = 3 * time.Minute
	pollInterval = 100 * time.Millisecond
	latency      = 500 * time.Microsecond
)

// A world is a cluster with its network, load balancer and devices. The test's goroutine is the operator.
type world struct {
	t      *testing.T
	random *rand.Rand // of the operator
	ledger *load.Ledger
	log    testkit.Log // of all nodes
	steps  []string

	settings map[string]string // of all nodes, besides those that machine.start sets

	net     *simnet.Network
	clients *simnet.Process               // has the sockets of all MQTT clients
	paths   map[[2]netip.Addr]simnet.Path // those with a fault; changed through net.Change

	members  []*machine // the cluster as the operator knows it
	mu       sync.Mutex
	machines []*machine // all that ever existed; only the operator changes it, with mu held
	devices  *devices

	faulted   atomic.Bool // something unplanned has happened, so critical alarms are allowed
	recovered time.Time   // when the last fault ended

	hasTenant      bool
	tenantSessions map[string]bool // the client IDs that the tenant has used
	recorded       *load.Audience  // what the stream must have recorded; nil while there is no stream

	ctx        context.Context // ends with the scenario
	background sync.WaitGroup
}

// simulate forms a cluster of three nodes with devices, runs the operator's script, and checks the result.
func simulate(t *testing.T, seed uint64, script func(*world)) { simulateWith(t, seed, nil, script) }

// simulateWith is simulate with further settings for all nodes.
func simulateWith(t *testing.T, seed uint64, settings map[string]string, script func(*world)) {
	runCluster(t, seed, settings, func(w *world) {
		w.devices = newDevices(w, seed)
		script(w)
		w.note("final checks")
		w.awaitSettled()
		w.devices.stop()
		for _, check := range finalChecks {
			check(w)
		}
	})
}

// runCluster forms a cluster of three nodes that have the given settings and no clients, and runs a script.
func runCluster(t *testing.T, seed uint64, settings map[string]string, script func(*world)) {
	defer watchClock(t)()
	testkit.Bubble(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(context.Background())
		w := &world{t: t, ctx: ctx, random: rand.New(rand.NewPCG(seed, 0)), ledger: load.NewLedger(), paths: map[[2]netip.Addr]simnet.Path{}, tenantSessions: map[string]bool{}}
		w.settings = settings
		w.net = simnet.New(func(from, to netip.Addr) simnet.Path {
			path := w.paths[[2]netip.Addr{from, to}]
			if from != to {
				path.Latency += latency
			}
			return path
		})
		w.clients = w.net.NewProcess(devicesHost)
		defer w.report(seed, time.Now())
		defer w.shutDown(cancel)
		for range 3 {
			w.members = append(w.members, w.newMachine())
		}
		for _, m := range w.members {
			m.start()
		}
		for _, m := range w.members {
			w.await(m.String()+" is ready", m.checkReady)
		}
		script(w)
	})
}

// shutDown ends all goroutines of the bubble.
func (w *world) shutDown(cancel func()) {
	cancel()
	for _, m := range w.machines {
		m.shell.Kill()
		if m.process != nil {
			m.process.killed.Store(true)
			m.process.Kill()
			m.process.stop()
		}
	}
	w.clients.Kill()
	w.heal()
	for _, m := range w.machines {
		if m.process != nil {
			m.stop()
		}
	}
	w.background.Wait()
	time.Sleep(stepTimeout) // the clock stops with the test, and some goroutines only end with a timeout
}

func (w *world) report(seed uint64, began time.Time) {
	verdict := w.ledger.Verdict()
	if verdict == "" && !w.t.Failed() {
		acked, arrived := w.ledger.Counts()
		w.t.Logf("%v simulated, %d messages acknowledged, %d delivered", (time.Since(began) - stepTimeout).Round(time.Second), acked, arrived)
		return
	}
	w.t.Errorf("%s with seed %d:\n%s\nsteps:\n%s", mutants.Sign, seed, verdict, strings.Join(w.steps, "\n"))
	if *logDir != "" {
		testkit.Must(w.t, os.MkdirAll(*logDir, 0o755))
		testkit.WriteFile(w.t, filepath.Join(*logDir, strings.ReplaceAll(w.t.Name(), "/", "-")+".log"), []byte(w.log.String()))
	}
}

// note records a step of the operator.
func (w *world) note(format string, args ...any) {
	step := formatTime(time.Now()) + " " + fmt.Sprintf(format, args...)
	w.steps = append(w.steps, step)
	fmt.Fprintln(&w.log, "operator:", step)
}

func formatTime(t time.Time) string { return t.UTC().Format("15:04:05.000") }

// await ends the test unless check returns nil within stepTimeout.
func (w *world) await(what string, check func() error) {
	w.t.Helper()
	for began := time.Now(); ; time.Sleep(max(pollInterval, time.Since(began)/50)) {
		err := check()
		if err == nil {
			return
		}
		if time.Since(began) > stepTimeout {
			w.t.Fatalf("not within %v: %s: %v", stepTimeout, what, err)
		}
	}
}

// newMachine adds a machine to the load balancer. Its node is not started.
func (w *world) newMachine() *machine {
	number := len(w.machines) + 1
	m := &machine{w: w, ip: netip.AddrFrom4([4]byte{10, 0, 0, byte(number)}), dir: filepath.Join(w.t.TempDir(), "data")}
	m.name, m.shell = fmt.Sprintf("n%d@%s", number, m.ip), w.net.NewProcess(m.ip)
	m.client = &http.Client{Transport: &http.Transport{DialContext: m.dialControl}, Timeout: 2 * time.Second}
	m.disk.syncTime.Store(int64(normalSync))
	m.listed.Store(true)
	w.background.Go(func() {
		for periodic.Sleep(w.ctx, time.Second) {
			m.healthy.Store(m.listed.Load() && m.checkReady() == nil)
		}
	})
	w.mu.Lock()
	defer w.mu.Unlock()
	w.machines = append(w.machines, m)
	return m
}

// dial connects a client to an address.
func (w *world) dial(address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(w.ctx, 3*time.Second)
	defer cancel()
	return w.clients.DialContext(ctx, "tcp", address)
}

// balance returns the address of a random healthy node, as a load balancer would choose it. It first waits as a device does
// between two attempts to connect. It returns "" only if the scenario has ended.
func (w *world) balance(random *rand.Rand) string {
	for periodic.Sleep(w.ctx, between(random, 10*time.Millisecond, time.Second)) {
		var healthy []*machine
		w.mu.Lock()
		for _, m := range w.machines {
			if m.healthy.Load() && m.listed.Load() {
				healthy = append(healthy, m)
			}
		}
		w.mu.Unlock()
		if len(healthy) > 0 {
			return pick(random, healthy).address(mqttPort)
		}
	}
	return ""
}

// machineAt returns the machine whose MQTT listener has the given address, or nil.
func (w *world) machineAt(address string) *machine {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, m := range w.machines {
		if m.address(mqttPort) == address {
			return m
		}
	}
	return nil
}

// setPath gives the direction from one host to another a fault.
func (w *world) setPath(from, to netip.Addr, path simnet.Path) {
	w.net.Change(func() { w.paths[[2]netip.Addr{from, to}] = path })
}

// setPaths gives both directions between a machine and all others a fault.
func (w *world) setPaths(m *machine, path simnet.Path) {
	if path.Bandwidth > 0 {
		m.wasSlow.Store(true)
	}
	for _, other := range without(w.machines, m) {
		w.setPath(m.ip, other.ip, path)
		w.setPath(other.ip, m.ip, path)
	}
}

func without(machines []*machine, m *machine) []*machine {
	return slices.DeleteFunc(slices.Clone(machines), func(other *machine) bool { return other == m })
}

const normalSync = 2 * time.Millisecond

// heal ends all faults of the network and the disks.
func (w *world) heal() {
	w.net.Change(func() { clear(w.paths) })
	for _, m := range w.machines {
		m.disk.syncTime.Store(int64(normalSync))
		m.disk.full.Store(false)
	}
}

func pick[T any](random *rand.Rand, from []T) T { return from[random.IntN(len(from))] }

func between(random *rand.Rand, least, most time.Duration) time.Duration {
	return (least + time.Duration(random.Int64N(int64(most-least)))).Round(time.Millisecond)
}
