//go:build linux && integration

package cluster

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/realcluster"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

var (
	seed   = flag.Uint64("seed", uint64(number("LACEWING_CLUSTER_SEED", 0)), "seed of the random choices; 0 leaves it to RAPID_SEED (LACEWING_CLUSTER_SEED)")
	only   = flag.String("fault", os.Getenv("LACEWING_CLUSTER_FAULT"), "expression that the names of the faults match which TestFaults tries (LACEWING_CLUSTER_FAULT)")
	moves  = flag.Bool("moves", os.Getenv("LACEWING_CLUSTER_MOVES") != "", "have sessions move while faults last in the short set too (LACEWING_CLUSTER_MOVES)")
	logs   = flag.String("logs", os.Getenv("LACEWING_CLUSTER_LOGS"), "directory that gets the logs of all nodes, whole and with level debug (LACEWING_CLUSTER_LOGS)")
	rounds = flag.Int("rounds", number("LACEWING_CLUSTER_ROUNDS", 0), "rounds of the long set; 0 is the short one (LACEWING_CLUSTER_ROUNDS)")
)

func number(name string, otherwise int) int {
	if n, err := strconv.Atoi(os.Getenv(name)); err == nil {
		return n
	}
	return otherwise
}

// programDir has what was built.
var programDir string

func TestMain(m *testing.M) {
	flag.Parse()
	if !realcluster.Entered() {
		if err := fetchModules(); err != nil {
			fmt.Fprintln(os.Stderr, err) // the test that needs them fails
		}
		code, err := realcluster.Enter()
		if err != nil {
			code = runWithoutNetwork(m, err)
		}
		os.Exit(code)
	}
	if err := realcluster.Probe(); err != nil {
		os.Exit(runWithoutNetwork(m, err))
	}
	dir, err := os.MkdirTemp("", "lacewing-cluster-")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	programDir = dir
	code := m.Run()
	if err := os.RemoveAll(dir); err != nil {
		fmt.Fprintln(os.Stderr, err)
		code = 1
	}
	if code == 0 {
		if err := goleak.Find(); err != nil {
			fmt.Fprintln(os.Stderr, err)
			code = 1
		}
	}
	os.Exit(code)
}

// noNetwork says why this machine cannot run clusters. It is empty if it can.
var noNetwork string

// runWithoutNetwork runs the tests so that each one that needs a cluster reports that it cannot run.
func runWithoutNetwork(m *testing.M, err error) (code int) {
	noNetwork = fmt.Sprintf("%v; the suite needs ip, nft, and root or user namespaces", err)
	fmt.Fprintln(os.Stderr, "conformance/cluster:", noNetwork)
	return m.Run()
}

// needNetwork skips the test, or fails it in CI, if this machine cannot run clusters.
func needNetwork(t *testing.T) {
	t.Helper()
	if noNetwork != "" {
		testkit.Unavailable(t, noNetwork)
	}
}

// chooseSeed returns the seed of a test. The flag -seed takes precedence over the seed of all tests.
func chooseSeed(t *testing.T) uint64 {
	if *seed != 0 {
		return *seed
	}
	return testkit.RandomSeed(t)
}

// command gives the program that the tests start: that of this tree, or the one that the environment names.
func command(t *testing.T) string {
	t.Helper()
	needNetwork(t)
	if path := os.Getenv("LACEWING_CLUSTER_COMMAND"); path != "" {
		return path
	}
	return testkit.Lacewing(t)
}

// beat is the heartbeat of the short set; the long one has the default.
func beat() time.Duration {
	if *rounds > 0 {
		return time.Second
	}
	return 500 * time.Millisecond
}

// pause is that of each publisher between two messages: the short set leaves the machine to others.
func pause() time.Duration {
	if *rounds > 0 {
		return 4 * time.Millisecond
	}
	return 30 * time.Millisecond
}

// copiesKey is the setting for the number of copies of each journal.
const copiesKey = "cluster.replication.copies"

// build returns a world of size nodes. They keep one copy unless more says otherwise.
func build(t *testing.T, size int, program string, pause time.Duration, more map[string]string) *world {
	t.Helper()
	needNetwork(t)
	seed := chooseSeed(t)
	net, machines := realcluster.InNamespaces(t, program, size, size)
	for _, m := range machines {
		m.Settings["mqtt.allow_anonymous"] = "true" // the load comes from another host, and has no logins
	}
	all := map[string]string{"cluster.heartbeat": beat().String(), copiesKey: "1"}
	maps.Copy(all, more)
	if *logs != "" {
		all["log.level"] = "debug"
	}
	w := newWorld(net, newNodes(machines, all), seed, pause)
	if *logs != "" {
		if err := w.keepLogs(t, *logs); err != nil {
			t.Fatal(err)
		}
	}
	w.roamDuringFaults = onTheMove()
	t.Cleanup(w.close)
	return w
}

// keepLogs has the logs of the nodes written to files of this directory, named after the test.
func (w *world) keepLogs(t *testing.T, dir string) error {
	for i, n := range w.nodes {
		f, err := os.Create(filepath.Join(dir, fmt.Sprintf("%s-n%d.log", strings.ReplaceAll(t.Name(), "/", "-"), i+1)))
		if err != nil {
			return err
		}
		t.Cleanup(func() { _ = f.Close() }) // it has served
		n.Output = io.MultiWriter(n.Output, f)
	}
	return nil
}

// must ends a test that cannot go on, and says what was broken until then.
func (w *world) must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		w.broken(t)
		t.Fatalf("%s: %v", sign, errors.Join(err, errors.New(w.logs())))
	}
}

// sign is what a test prints when a promise is broken.
const sign = "BROKEN PROMISES"

func (w *world) broken(t *testing.T) {
	t.Helper()
	if broken := w.ledger.Verdict(); broken != "" {
		t.Errorf("%s\n%s\n%s", sign, broken, w.logs())
	}
}

// logs are the ends of the logs of all nodes, and where clients that roam were meanwhile.
func (w *world) logs() (text string) {
	for _, s := range w.roamers {
		text += fmt.Sprintf("--- %s\n%s\n", s.ID, s.Visits())
	}
	for _, n := range w.nodes {
		text += fmt.Sprintf("--- %s\n%s", n.Name, n.Log.Tail(6000))
	}
	return text
}

// enough fails a run that has proved nothing.
func (w *world) enough(t *testing.T, what string, least int) {
	t.Helper()
	t.Log(w.report(what))
	if acked, arrived := w.ledger.Counts(); acked < least || arrived < least {
		t.Errorf("%d messages were acknowledged and %d arrived, the run proves nothing with less than %d", acked, arrived, least)
	}
	w.broken(t)
}

// finish ends the load and checks everything that has to hold in the end.
func (w *world) finish(t *testing.T, what string, least int) {
	t.Helper()
	w.settle()
	if w.ledger.Verdict() != "" { // each of the remaining checks would wait for its own timeout
		w.broken(t)
		return
	}
	w.metadata.check()
	w.checkGrowth()
	w.retained()
	w.must(t, w.checkRestart())
	w.retained()
	w.enough(t, what, least)
}

// onTheMove reports whether sessions move while faults last: in the long set, or where that is asked for.
func onTheMove() bool { return *moves || *rounds > 0 }

// variants are the faults that the short set leaves out unless it is given a pattern, because other tests have a fault of each kind.
var variants = []string{
	"kill -9 of a follower", "kill -9 of a node until it counts as down", "a pause of the leader",
	"a pause of a follower until it counts as down", "a partition with followers in the minority", "a leader that cannot send",
	"a rolling restart",
}

// chosen reports whether a fault is to be tried: those in the midst of a move only where sessions move.
func (f fault) chosen() bool {
	if *rounds == 0 && *only == "" && slices.Contains(variants, f.name) {
		return false
	}
	return regexp.MustCompile(*only).MatchString(f.name) && (onTheMove() || !strings.Contains(f.name, "move") && !strings.Contains(f.name, "comes from"))
}

// TestFaults has every fault happen to a cluster of three nodes, one after the other in an order of chance.
func TestFaults(t *testing.T) {
	w := build(t, 3, command(t), pause(), nil)
	w.must(t, w.open())
	for range max(1, *rounds) {
		for _, i := range w.random.Perm(len(faults)) {
			if !faults[i].chosen() {
				continue
			}
			begun := time.Now()
			w.must(t, w.inject(faults[i], beat()))
			t.Logf("%-50s %v", faults[i].name, time.Since(begun).Round(10*time.Millisecond))
			if w.ledger.Verdict() != "" {
				w.broken(t) // it does not get better
				return
			}
		}
	}
	least := 3000
	if *rounds >= 3 {
		least = 100_000
	}
	w.finish(t, "faults", least)
}
