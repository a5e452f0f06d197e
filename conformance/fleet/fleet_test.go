//go:build linux && integration

package fleet

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/load"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/realcluster"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

var (
	duration  = flag.Duration("duration", 0, "how long the load runs; 0 skips the test")
	devices   = flag.Int("devices", 3000, "number of devices in the modest tenants together")
	program   = flag.String("program", "", "path of the Lacewing binary (default: build it from this source tree)")
	logs      = flag.String("logs", "", "directory that keeps the logs of the nodes and of the remote broker, and the nodes' heap profiles after the load")
	floodRate = flag.Int("flood", 1024, "rate of the noisy tenant's messages, in KB per second; a short run needs more to fill the stores")
	seed      = flag.Uint64("seed", 1, "seed of the random choices")
)

// recoveryTimeout is how long the cluster may take to recover from a fault, or to deliver its backlogs.
const recoveryTimeout = 10 * time.Minute

// run is one soak: the servers, the tenants and the operator.
type run struct {
	*site
	modest     []*tenant
	noisy      *neighbor
	space      spaceWatch
	quota      quotaWatch
	admissions admissionLog
	outages    outageLog
	listener   listenerLog
	operator   *load.Ledger // has only the violations that concern no tenant
	begun      time.Time
	random     *rand.Rand // for choices whose order depends on timing

	clients sync.WaitGroup

	// Only the goroutine of the test uses these.
	drains, cleanups, rollingRestarts, streamMoves, removals int
	droppingGaps, holdingGaps, brokenLinks, wrongStatuses    int
	pauses, rejoins, bursts                                  int
	explained                                                int // the needless disconnects that earlier checks have seen
	calmWithFlood, calmWithoutFlood                          period

	loaded   context.Context // ends with the load
	endLoad  context.CancelFunc
	chores   sync.WaitGroup // the goroutines that run until the load ends
	requests atomic.Int64
	backups  atomic.Int64
}

type period struct{ from, to time.Time }

func TestMain(m *testing.M) {
	flag.Parse()
	if *duration == 0 || realcluster.Entered() {
		os.Exit(m.Run())
	}
	code, err := realcluster.Enter()
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		code = 1
	}
	os.Exit(code)
}

func TestFleet(t *testing.T) {
	if *duration == 0 {
		t.Skip(`it takes hours; run it with "make soak-fleet"`)
	}
	if *logs != "" {
		testkit.Must(t, os.MkdirAll(*logs, 0o700))
	}
	r := &run{site: newSite(t), operator: load.NewLedger(), random: testkit.Random(*seed)}
	r.noisy, r.space.blamed = r.newNeighbor(), map[string]bool{}
	for _, name := range modestTenants {
		r.modest = append(r.modest, r.newTenant(name))
	}
	r.loaded, r.endLoad = context.WithCancel(t.Context())
	t.Cleanup(func() {
		r.endLoad()
		r.chores.Wait()
		r.clients.Wait()
		r.report()
	})
	r.begun = time.Now()
	idle := r.sample("idle")

	connected, disconnect := context.WithCancel(t.Context())
	defer disconnect()
	r.noisy.startListener(connected)
	for _, m := range r.modest {
		m.startClients(connected)
	}
	r.begun = time.Now()
	r.every(2*time.Second, r.watchSpace)
	r.every(2*time.Second, r.watchQuota)
	r.every(time.Second, r.pollAPI)
	r.startDeletedDevices()
	r.every(max(*duration/10, 2*time.Minute), r.backUp)
	r.injectFaults()
	r.endLoad()
	r.chores.Wait()
	r.checkSpace()
	if r.admissions.denied.Load() == 0 {
		t.Error("no node has denied the login of a deleted device")
	}
	if r.listener.disconnected == 0 || r.listener.unaffected == 0 {
		t.Error("the changes of the listeners were not checked with connected clients")
	}

	for _, m := range r.modest {
		m.checkStatuses(load.Online)
		for _, p := range m.publishers {
			p.Drain()
		}
	}
	time.Sleep(sensorPause()) // a publisher notices that only after its pause
	for _, m := range r.modest {
		m.ledger.Drain(m.publishers, &m.publishing)
		m.checkDeliveries()
		m.reportBroadcasts()
		m.reportReconnects()
		m.checkStatuses(load.Offline)
	}
	r.sample("drained")
	disconnect()
	r.clients.Wait()
	for _, m := range r.modest {
		m.removeFleet()
	}
	testkit.Must(t, r.nodes[0].ctl("tenants", "delete", noisyTenant))
	testkit.Must(t, testkit.Poll(t.Context(), recoveryTimeout, func() error { // no adopted home is left
		time.Sleep(time.Second)
		return r.nodes[0].CheckCopies(len(r.nodes), 0, len(r.nodes))
	}))
	r.checkReleased(idle)
	r.checkStores()
}

// checkStores stops all nodes and checks their stores, including that of the first node, which has run the longest.
func (r *run) checkStores() {
	r.faults.Add(1) // the last nodes lose their quorum, and may log that
	for _, n := range r.nodes {
		testkit.Must(r.t, n.Stop())
		r.checkStore(n)
	}
}

// checkStore checks the store of a stopped node. A start would hide damage, because the other copies replace a damaged store.
func (r *run) checkStore(n *node) {
	if err := n.ctl("store", "check"); err != nil {
		r.t.Error(err)
	}
}

// upTo returns a random duration below d.
func (r *run) upTo(d time.Duration) time.Duration { return time.Duration(r.random.Int64N(int64(d))) }

// every calls f at an interval until the load ends.
func (r *run) every(interval time.Duration, f func()) {
	r.chores.Go(func() {
		for periodic.Sleep(r.loaded, interval) {
			f()
		}
	})
}

// attempt runs an operator's task on a random node. The task may fail only if a node fails meanwhile.
func (r *run) attempt(successes *atomic.Int64, task func(*node) error) {
	before := r.faults.Load()
	switch err := task(r.nodes[r.random.IntN(len(r.nodes))]); {
	case err == nil:
		successes.Add(1)
	case before%2 == 0 && r.faults.Load() == before:
		r.operator.Broken("without a fault: %v", err)
	}
}

// pollAPI makes one of the requests that monitoring systems and back ends make.
func (r *run) pollAPI() {
	paths := []string{
		"/metrics", "/api/v2/monitoring/nodes", "/api/v3/connections/", "/api/v4/clients", "/api/v5/clients?connected=true", "/api/v5/stats",
		"/api/lacewing/v1/troubles", "/api/lacewing/v1/clients", "/api/lacewing/v1/top/topics", "/api/lacewing/v1/sinks",
		"/api/lacewing/v1/streams", "/api/lacewing/v1/topics",
	}
	r.attempt(&r.requests, func(n *node) error { return n.Get(paths[r.random.IntN(len(paths))], nil) })
}

// backUp takes a full backup and verifies the file.
func (r *run) backUp() {
	r.attempt(&r.backups, func(n *node) error {
		if err := n.ctl("backup", "--full", r.path("backup")); err != nil {
			return err
		}
		return n.ctl("restore", "--check", r.path("backup"))
	})
}

func (r *run) logf(format string, args ...any) {
	r.t.Logf("%s %8v  %s", time.Now().UTC().Format(time.TimeOnly), time.Since(r.begun).Round(time.Second), fmt.Sprintf(format, args...))
}

// verdict returns the violations so far, or "".
func (r *run) verdict() string {
	var all []string
	add := func(name string, l *load.Ledger) {
		if text := l.Verdict(); text != "" {
			all = append(all, name+":\n"+text)
		}
	}
	for _, m := range r.modest {
		add("tenant "+m.name, m.ledger)
	}
	add("tenant "+noisyTenant, r.noisy.ledger)
	add("operator", r.operator)
	return strings.Join(all, "\n")
}

// counts returns the acknowledged messages and the checked deliveries of the modest tenants.
func (r *run) counts() (acked, arrived int) {
	for _, m := range r.modest {
		a, b := m.ledger.Counts()
		acked, arrived = acked+a, arrived+b
	}
	return acked, arrived
}

// describeLatency describes how long the modest tenants waited for acknowledgments in a period.
func (r *run) describeLatency(p period) string {
	var times []time.Duration
	for _, m := range r.modest {
		times = append(times, m.ledger.AckTimes(p.from, p.to)...)
	}
	if len(times) == 0 {
		return "not measured"
	}
	slices.Sort(times)
	percentile := func(n int) time.Duration { return times[(len(times)-1)*n/100].Round(100 * time.Microsecond) }
	return fmt.Sprintf("p50 %v, p99 %v and at most %v of %d", percentile(50), percentile(99), percentile(100), len(times))
}

// report prints the counts of the run, and fails the test for each violation.
func (r *run) report() {
	r.checkLogs()
	if verdict := r.verdict(); verdict != "" {
		r.t.Errorf("violations:\n%s", verdict)
	}
	sum := load.Faults{Foreign: r.noisy.ledger.Faults().Foreign}
	for _, m := range r.modest {
		f := m.ledger.Faults()
		sum = load.Faults{Lost: sum.Lost + f.Lost, Refused: sum.Refused + f.Refused, Foreign: sum.Foreign + f.Foreign}
	}
	acked, arrived := r.counts()
	r.logf("acknowledgments of the modest tenants in calm steps: %s with the flood, %s without",
		r.describeLatency(r.calmWithFlood), r.describeLatency(r.calmWithoutFlood))
	r.logf("modest tenants: %d messages acknowledged, %d deliveries checked, %d lost, %d refused; %d messages crossed tenants; "+
		"noisy tenant: %v; %v; %d faults, with %d rolling restarts, %d drains and %d nodes added and removed; %d stream moves, %d cleanups to make room; "+
		"%d API requests, %d backups", acked, arrived, sum.Lost, sum.Refused, sum.Foreign, r.noisy, &r.space,
		r.faults.Load()/2, r.rollingRestarts, r.drains, r.removals, r.streamMoves, r.cleanups, r.requests.Load(), r.backups.Load())
	r.logf("%d gaps that dropped packets, %d that held them, and %d broken links; acknowledgments in the whole run: %s",
		r.droppingGaps, r.holdingGaps, r.brokenLinks, r.describeLatency(period{r.begun, time.Now()}))
	r.logf("%d bursts, %d paused nodes, and %d nodes that left and rejoined; %v; %v", r.bursts, r.pauses, r.rejoins, &r.admissions, &r.quota)
	r.logf("%v", &r.listener)
	needless := r.outages.needless()
	if len(needless) > 0 {
		r.t.Errorf("clients were disconnected from a node without a fault:\n%s", describeDisconnects(needless))
	}
	r.logf("result: %d lost messages, %d wrong statuses, %d wrong admissions, %d needless disconnects; %v",
		sum.Lost, r.wrongStatuses, r.admissions.wrong.Load(), len(needless), &r.outages)
}
