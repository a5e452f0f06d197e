package simulation

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/cluster"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/load"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/mutants"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/simcluster"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/simnet"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

var logDir = flag.String("logs", "", "`directory` that gets the nodes' log of each scenario that fails")
var logLevel = flag.String("level", "", "the nodes' log.level")

const (
	// stepTimeout is the simulated time in which the cluster must finish what the operator has asked for.
	stepTimeout  = 3 * time.Minute
	pollInterval = 100 * time.Millisecond
	latency      = simcluster.Latency
	normalSync   = simcluster.NormalSync
)

// A world is a cluster with its network, load balancer and devices. The test's goroutine is the operator.
type world struct {
	*simcluster.Site
	t        *testing.T
	random   *rand.Rand // of the operator
	seed     uint64
	history  *history
	log      testkit.Log  // of all nodes
	steps    []string     // guarded by mu
	lastStep atomic.Int64 // the moment of the operator's last step

	settings map[string]string // of all nodes, besides those that machine.start sets

	purposes sync.Map      // the cluster.Purpose of each connection between nodes, by the port that has dialed
	linking  chan struct{} // a receiver is woken when a node opens a link

	members    []*machine // the cluster as the operator knows it
	mu         sync.Mutex
	machines   []*machine   // all that ever existed; only the operator changes it, with mu held
	connectors []*connector // all that ever ran; guarded by mu
	devices    *devices

	faulted atomic.Bool // something unplanned has happened, so critical alarms are allowed
	damaged atomic.Bool // a test has changed the files of a node

	hasTenant      bool
	tenantSessions map[string]bool // the client IDs that the tenant has used
	recordedSince  moment          // from when the stream must have all messages; never while there is no stream

	ctx        context.Context // ends with the scenario
	background sync.WaitGroup
}

// simulate forms a cluster of three nodes with devices, runs the operator's script, and checks the result. The seed
// is the one that CI uses, and "make repeat" shifts it.
func simulate(t *testing.T, seed uint64, script func(*world)) {
	simulateWith(t, seed-1+testkit.RandomSeed(t), plainMix(nil), script)
}

// simulateWith is simulate with another mix.
func simulateWith(t *testing.T, seed uint64, x mix, script func(*world)) {
	runNodes(t, seed, x, func(w *world) {
		w.awaitSettled()
		w.history.update(func() { clear(w.history.unready) })
		w.startDevices(x)
		script(w)
		w.awaitSettled()
		w.record("the cluster has settled")
		w.devices.finish()
		w.countUnnamedDrops()
		w.history.update(func() {
			violations, owed := judge(w.history)
			for _, v := range violations {
				w.t.Error(v)
			}
			w.t.Logf("%v simulated, %d disturbances, %d messages, %d deliveries owed", now().Round(time.Second), len(w.history.disturbances), len(w.history.messages), owed)
		})
		w.checkAlarmsClear()
	})
}

// runCluster forms a cluster of three nodes that have the given settings and no clients, and runs a script.
func runCluster(t *testing.T, seed uint64, settings map[string]string, script func(*world)) {
	runNodes(t, seed, mix{settings: settings}, script)
}

// runNodes is runCluster with the nodes and settings of a mix.
func runNodes(t *testing.T, seed uint64, x mix, script func(*world)) {
	nodes, settings := cmp.Or(x.nodes, 3), x.settings
	simcluster.Bubble(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(context.Background())
		w := &world{Site: simcluster.NewSite(t, seed), t: t, ctx: ctx, random: rand.New(rand.NewPCG(seed, 0)), tenantSessions: map[string]bool{}}
		w.seed, w.settings, w.recordedSince = seed, settings, never
		w.history = &history{
			unreplicated: settings["cluster.replication.copies"] == "1" || nodes < 3,
			connections:  map[string][]*connection{}, unready: map[string][]moment{}, unclaimed: map[string][]moment{},
			exported: map[*message]bool{}, dropped: map[drop]bool{}, counted: map[string]int{},
		}
		w.linking = make(chan struct{})
		w.OnDial = w.recordDial
		defer w.report()
		defer w.shutDown(cancel)
		for range nodes {
			w.members = append(w.members, w.newMachine())
		}
		if x.hasTiebreaker {
			pick(w.random, w.members).setRole(true)
		}
		for _, m := range w.members {
			m.start()
		}
		for _, m := range w.members {
			w.await(m.String()+" is ready", m.CheckReady)
		}
		script(w)
	})
}

// shutDown ends all goroutines of the bubble.
func (w *world) shutDown(cancel func()) {
	cancel()
	w.ShutDown()
	w.background.Wait()
}

func (w *world) recordDial(port uint16, purpose cluster.Purpose) {
	w.purposes.Store(port, purpose)
	if purpose == cluster.Link {
		trySend(w.linking)
	}
}

func (w *world) report() {
	if !w.t.Failed() {
		return
	}
	w.t.Errorf("%s with seed %d, settings %v and these steps:\n%s", mutants.Sign, w.seed, w.settings, strings.Join(w.steps, "\n"))
	if *logDir != "" {
		testkit.Must(w.t, os.MkdirAll(*logDir, 0o755))
		testkit.WriteFile(w.t, filepath.Join(*logDir, strings.ReplaceAll(w.t.Name(), "/", "-")+".log"), []byte(w.log.String()))
	}
}

// note records a step of the operator.
func (w *world) note(format string, args ...any) {
	w.lastStep.Store(int64(now()))
	w.record(format, args...)
}

// record adds a line to the report of a failure.
func (w *world) record(format string, args ...any) {
	step := formatMoment(now()) + " " + fmt.Sprintf(format, args...)
	fmt.Fprintln(&w.log, "operator:", step)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.steps = append(w.steps, step)
}

// slowdown is the factor by which devices act less often. It grows while the operator does nothing, which makes long faults cheap.
func (w *world) slowdown() time.Duration {
	return 1 + (now()-moment(w.lastStep.Load()))/(8*time.Second)
}

// disturb tells the model that a disturbance begins.
func (w *world) disturb(c cause, m *machine) (end func()) {
	h, d := w.history, &disturbance{begin(), c, m.String()}
	h.update(func() { h.disturbances = append(h.disturbances, d) })
	return func() { h.update(func() { d.to = now() }) }
}

// awaitCalm waits until the cluster owes full service.
func (w *world) awaitCalm() {
	for calm := false; !calm && periodic.Sleep(w.ctx, 5*pollInterval); {
		w.history.update(func() { calm = !newTimeline(w.history).has(anyCause, now(), now()) })
	}
}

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
	m := &machine{Machine: w.NewMachine(), w: w}
	m.BeforeClose = m.checkNode
	m.listed.Store(true)
	w.background.Go(func() {
		var endAside func()
		for periodic.Sleep(w.ctx, time.Second) {
			err := m.Machine.CheckReady()
			m.healthy.Store(m.listed.Load() && err == nil)
			if endAside == nil && err != nil && strings.Contains(err.Error(), "stepped aside") {
				w.record("%s has stepped aside", m)
				endAside = w.disturb(aside, m)
			} else if endAside != nil && (err == nil || !m.listed.Load()) {
				endAside()
				endAside = nil
			}
			if m.listed.Load() && !m.healthy.Load() {
				w.history.update(func() { w.history.unready[m.String()] = append(w.history.unready[m.String()], now()) })
			}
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
	return w.Clients.DialContext(ctx, "tcp", address)
}

func (w *world) login() load.Login { return load.Login{Dial: w.dial} }

// balance returns a random node, as a load balancer would choose it, or nil if none is healthy.
func (w *world) balance(random *rand.Rand, ignoreHealth bool) *machine {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, i := range random.Perm(len(w.machines)) {
		if m := w.machines[i]; m.listed.Load() && (ignoreHealth || m.healthy.Load()) {
			return m
		}
	}
	return nil
}

// setPaths gives both directions between a machine and all others a fault.
func (w *world) setPaths(m *machine, path simnet.Path) {
	if path.Bandwidth > 0 {
		m.wasSlow.Store(true)
	}
	w.SetPaths(m.Machine, path)
}

func without[T comparable](list []T, x T) []T {
	return slices.DeleteFunc(slices.Clone(list), func(other T) bool { return other == x })
}

func pick[T any](random *rand.Rand, from []T) T { return from[random.IntN(len(from))] }

func between(random *rand.Rand, least, most time.Duration) time.Duration {
	return (least + time.Duration(random.Int64N(int64(most-least)))).Round(time.Millisecond)
}
