package operations

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"runtime/debug"
	"runtime/metrics"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/clustertest"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/simcluster"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// countWakeups returns about how often a goroutine of the process has been scheduled. The runtime records every eighth time.
func countWakeups() (n uint64) {
	s := []metrics.Sample{{Name: "/sched/latencies:seconds"}}
	metrics.Read(s)
	for _, count := range s[0].Value.Float64Histogram().Counts {
		n += 8 * count
	}
	return n
}

// startResting starts nodes that are each alone, and returns when they rest.
func startResting(t *testing.T, size int, settings ...string) *clustertest.Cluster {
	cl := clustertest.Simulated.New(t, size, "cluster.discovery=manual", "cluster.static.seeds=", "dashboard.default_user.password=a password of this test")
	for _, n := range cl.Nodes {
		n.Set(settings...)
	}
	cl.Start(cl.Nodes...)
	synctest.Sleep(3 * time.Minute)
	for _, n := range cl.Nodes {
		if e := n.Running().Engine(); !e.Scheduler().IsResting() {
			t.Fatalf("%s does not rest; its alarms are %v", n.Name, e.Alarms().List())
		}
	}
	return cl
}

// One loop that runs every second, with or without the scheduler, adds at least 600 wakeups. The memory guard is such a loop here, because a
// simulated node shares its process.
func TestWakeupsOfTenIdleMinutes(t *testing.T) {
	const isAlone = "WAKEUPS_TEST_IS_ALONE"
	if os.Getenv(isAlone) == "" { // what other tests leave behind, such as garbage to sweep, would count too
		cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.v", "-test.run=^"+t.Name()+"$")
		cmd.Env = append(os.Environ(), isAlone+"=1")
		if out, err := cmd.CombinedOutput(); err != nil || !bytes.Contains(out, []byte("--- PASS")) {
			t.Errorf("%v\n%s", err, out)
		}
		return
	}
	simcluster.Bubble(t, func(t *testing.T) {
		startResting(t, 1)
		defer debug.SetGCPercent(debug.SetGCPercent(-1)) // the collector has goroutines too
		before := countWakeups()
		synctest.Sleep(10 * time.Minute)
		n := countWakeups() - before
		t.Logf("%d wakeups", n)
		if n > 3100 { // it is about 2,600
			t.Errorf("got about %d wakeups", n)
		}
	})
}

func TestJoinEndsTheRestOfBothNodes(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := startResting(t, 2)
		a, b, began := cl.Nodes[0], cl.Nodes[1], time.Now()
		_, err := b.Ctl("cluster", "join", a.Settings["cluster.listen"], "--force")
		testkit.Must(t, err)
		cl.AwaitRegistry(a, b)
		if took := time.Since(began); took > 10*time.Second {
			t.Errorf("the join took %v", took)
		}
		synctest.Sleep(2 * time.Minute)
		for _, n := range cl.Nodes {
			if n.Running().Engine().Scheduler().IsResting() {
				t.Errorf("%s rests in a cluster", n.Name)
			}
		}
	})
}

// The loops of bridges and of the plugins' health do not run until they are needed.
func TestFeatureThatIsAddedDuringARestIsWatched(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := startResting(t, 2, "mqtt.allow_anonymous=true")
		n, far := cl.Nodes[0], cl.Nodes[1]
		n.MustCtl("bridges", "add", "far", "address="+far.MQTT, "forwards=t")
		synctest.Sleep(3 * time.Minute)
		e := n.Running().Engine()
		if !e.Scheduler().IsResting() {
			t.Fatalf("the node does not rest again; its alarms are %v", e.Alarms().List())
		}
		synctest.Sleep(periodic.Until(periodic.RestPeriod))
		testkit.Must(t, cl.Stop(far))
		if synctest.Sleep(20 * time.Second); len(e.Alarms().List()) == 0 || e.Scheduler().IsResting() {
			t.Errorf("got the alarms %v, resting %t", e.Alarms().List(), e.Scheduler().IsResting())
		}
	})
}

func TestCRLIsReadWithinASecondDuringARest(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		dir, ca := testkit.Certificates(t), testkit.NewCA(t)
		crl := testkit.WriteFile(t, filepath.Join(dir, "crl.pem"), ca.CRL(t, time.Now()))
		n := startResting(t, 1, "listener.ssl.external=8883", "listener.ssl.external.verify=verify_peer", "listener.ssl.external.crlfile="+crl,
			"listener.ssl.external.certfile="+filepath.Join(dir, "cert.pem"), "listener.ssl.external.keyfile="+filepath.Join(dir, "key.pem"),
			"listener.ssl.external.cacertfile="+testkit.WriteFile(t, filepath.Join(dir, "clients.pem"), ca.PEM())).Nodes[0]
		synctest.Sleep(periodic.Until(periodic.RestPeriod))
		testkit.Must(t, os.WriteFile(crl, []byte("not a list"), 0o600))
		synctest.Sleep(time.Second)
		if raised := n.Running().Engine().Alarms().List(); len(raised) != 1 || raised[0].ID != alarm.CRLRejected.IDFor("listener.ssl.external") {
			t.Errorf("got the alarms %v", raised)
		}
	})
}

func TestScrapesLeaveANodeAtRest(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		n := startResting(t, 1).Nodes[0]
		for range 4 {
			if leads := n.Metric("lacewing_raft_leader"); leads != "1" || !n.Running().Engine().Scheduler().IsResting() {
				t.Fatalf("the scrape has ended the rest, or its metric is %q", leads)
			}
			synctest.Sleep(15 * time.Second)
		}
	})
}
