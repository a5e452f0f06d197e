//go:build linux && integration

package cluster

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/load"
	"github.com/lacewing-mqtt/lacewing/internal/featurelevel"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// release is a release that clusters are upgraded from.
type release struct{ commit, version string }

var previous = release{"90654608e8f919f3fb59166f444404fb08654816", "0.13.0"}

// unpack puts the files of the release into a folder, from the history of the repository.
func (r release) unpack(dir string) error {
	archive := filepath.Join(dir, "before.tar")
	if out, err := exec.Command("git", "-C", "../..", "archive", "--output", archive, r.commit).CombinedOutput(); err != nil {
		return fmt.Errorf("commit %.12s is not in the history here, which the test needs (git fetch --unshallow): %w %s", r.commit, err, out)
	}
	if out, err := exec.Command("tar", "-C", dir, "-xf", archive).CombinedOutput(); err != nil {
		return fmt.Errorf("tar: %w\n%s", err, out)
	}
	return nil
}

// fetchModules downloads what this tree and the previous release are built of. It is called before the tests enter their own network, from
// which nothing can be reached.
func fetchModules() error {
	dir, err := os.MkdirTemp("", "lacewing-before-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	trees := []string{"../.."}
	if !previous.isBuilt() && previous.unpack(dir) == nil { // TestUpgrade reports a failure
		trees = append(trees, dir)
	}
	for _, tree := range trees {
		if out, err := exec.Command("go", "list", "-C", tree, "-deps", "-f", "{{if false}}{{end}}", ".").CombinedOutput(); err != nil {
			return fmt.Errorf("download modules: %w\n%s", err, out)
		}
	}
	return nil
}

// program is where the release stays between runs. Its commit never changes, so it is built only once.
func (r release) program() string {
	return filepath.Join(testkit.Root(), "bin", "test", "lacewing-"+r.commit[:12])
}

func (r release) isBuilt() bool {
	_, err := os.Stat(r.program())
	return err == nil
}

// build returns the path of the release's program, and builds it if necessary. The environment can name another program.
func (r release) build(t *testing.T) string {
	t.Helper()
	if path := os.Getenv("LACEWING_CLUSTER_PREVIOUS"); path != "" {
		return path
	}
	if r.isBuilt() {
		return r.program()
	}
	dir := t.TempDir()
	if _, err := os.Stat(filepath.Join(testkit.Root(), ".git")); errors.Is(err, os.ErrNotExist) {
		t.Skip("a source archive does not contain the earlier release")
	}
	if err := r.unpack(dir); err != nil {
		testkit.Unavailable(t, err.Error())
	}
	partial := fmt.Sprint(r.program(), ".", os.Getpid()) // an interrupted build must not count as finished
	testkit.Must(t, testkit.GoBuild(testkit.Target{Dir: dir, Package: ".", Static: true, Flags: unoptimized()}, partial))
	testkit.Must(t, os.Rename(partial, r.program()))
	return r.program()
}

// unoptimized returns flags that shorten the build of a release. They cover the packages above the engine and the metadata, which
// any change to those recompiles. All other packages have the flags of the merge check, and so come from its cache unless they differ.
func unoptimized() (flags []string) {
	for _, dir := range []string{"plugins", "impl", "cli", "node"} {
		flags = append(flags, "-gcflags=./"+dir+"/...=-N -l -dwarf=false")
	}
	return flags
}

// newFeatures are commands that need the unreleased feature level. Their arguments are separated by "|".
var newFeatures = []string{
	"bridges|add|standby|address=127.0.0.1:1,127.0.0.1:2|start_type=manual",
}

// TestUpgrade upgrades a secured cluster from the last release, with the offline devices of two tenants, a schema in a file and a sink
// with a backlog. The devices have broadcasts on disk, and one node has inherited its access settings.
func TestUpgrade(t *testing.T) {
	r := buildRunOfRelease(t, previous, securedSettings(t))
	fleet := r.enrollFleet(t, *devices)
	pipeline := r.startPipeline(t)
	access := r.secure(t)
	heir := r.replaceWithHeir(t)
	suspended := r.suspendSubscriptions(t)
	check := func() {
		access.check()
		suspended.check()
		r.checkInherited(t, heir)
		r.checkSearch(t)
		pipeline.publish()
		fleet.broadcast(t)
	}
	check()
	r.upgradeAll(t, check)
	access.check() // one node has lost its disk, and has inherited its settings
	suspended.allowAgain()
	pipeline.check()
	fleet.check(t)
	r.finish(t)
}

func TestPreviousReleaseCannotJoinAnUpgradedCluster(t *testing.T) {
	needNetwork(t)
	nodes := testkit.NewNodes(t, "lacewing", 2, map[string]string{"cluster.discovery": "manual"})
	member, old := nodes[0], nodes[1]
	member.Program, old.Program = command(t), previous.build(t)
	for _, n := range nodes {
		n.Start(t)
		testkit.Must(t, n.Process.Await(func() error { return n.Ctl("health").Run() }))
	}
	out, err := old.Ctl("cluster", "join", "lacewing1@"+member.Settings["cluster.listen"]).CombinedOutput()
	if err == nil || !strings.Contains(string(out), "runs an older release than all members") {
		t.Errorf("got %v and %q, want a refusal that names the release", err, out)
	}
}

func securedSettings(t *testing.T) map[string]string {
	settings := pipelineSettings(writeSchema(t))
	maps.Copy(settings, tenantListeners)
	maps.Copy(settings, securedListener)
	return settings
}

// buildRunOfRelease starts three nodes of a release under load, with a stream, mountpoints and queues on disk.
func buildRunOfRelease(t *testing.T, from release, more map[string]string) *lossRun {
	needNetwork(t)
	settings := map[string]string{"store.queue_memory": "256KB", "listener.tcp.mounted": mountedPort, "listener.tcp.mounted.mountpoint": mountpoint}
	maps.Copy(settings, more)
	r := buildLossRunOf(t, from.build(t), 3, 3, true, settings)
	r.must(t, r.versions(slices.Repeat([]string{from.version}, len(r.nodes))...))
	return r
}

// upgradeAll performs a rolling upgrade, in which each node stops while it borrows or lends a queue. Then a node is lost.
// It calls afterRestart for each mix of releases.
func (r *lossRun) upgradeAll(t *testing.T, afterRestart func()) {
	r.ledger.RequireOrder(r.outbound.bridged, false) // a node that stops may hand the bridge over with queued messages
	var backlogs []*backlog
	for _, n := range r.nodes {
		backlogs = append(backlogs, r.newBacklog(t, n))
	}
	upgrade := func(n *node) {
		t.Helper()
		n.Program = command(t)
		r.must(t, n.start())
		r.must(t, r.awaitRestored())
		r.must(t, r.gather())
		r.must(t, r.acked(100))
		afterRestart()
	}
	order := r.random.Perm(len(r.nodes))
	first, second, last := r.nodes[order[0]], r.nodes[order[1]], r.nodes[order[2]]
	for _, step := range []struct{ n, lender, borrower *node }{{first, second, first}, {second, second, last}, {last, first, last}} {
		r.must(t, r.awaitReaders())
		if step.n != first {
			first.checkRefused(t, newFeatures...)
		}
		backlogs = append(backlogs, r.stopDuringLoan(t, step.n, step.lender, step.borrower)...)
		upgrade(step.n)
		r.must(t, backlogs[len(backlogs)-1].check(step.borrower))
		backlogs = backlogs[:len(backlogs)-1]
	}

	for _, n := range r.nodes {
		r.must(t, r.poll(n.Name+" knows the new level of all members", agreeWithin, n.seesCurrentLevel))
	}
	for _, line := range newFeatures {
		r.must(t, r.poll(line+" is accepted", agreeWithin, func() (bool, string) {
			out, err := first.ctl(line).CombinedOutput()
			return err == nil, string(out)
		}))
	}

	now := time.Now()
	r.ledger.AwaitDeliveries([]*load.Audience{r.outbound.bridged}, now, now.Add(r.timeout))
	r.ledger.RequireOrder(r.outbound.bridged, true)
	r.run(t, 0, lostDisk)
	for _, b := range backlogs {
		r.must(t, b.check(r.randomNode()))
	}
}

// checkSearch checks that all nodes answer the client search of each node, whose query depends on the release and on the filter.
func (r *lossRun) checkSearch(t *testing.T) {
	for _, n := range r.nodes {
		for _, path := range []string{"/api/lacewing/v1/clients", "/api/lacewing/v1/clients?username=" + suspendedUser} {
			r.must(t, r.poll("all nodes answer the search of "+n.Name, agreeWithin, func() (bool, string) {
				a, err := n.call("GET", path, nil)
				return err == nil && a.Decode(nil) == nil && a.Header.Get("X-Cluster-Partial") == "", fmt.Sprint(a.Status, a.Header, err)
			}))
		}
	}
}

// seesCurrentLevel reports whether all members have the feature level of this tree in the status of n.
func (n *node) seesCurrentLevel() (bool, string) {
	s, err := n.status()
	if err != nil {
		return false, err.Error()
	}
	for _, m := range s.Members {
		if m.Level != featurelevel.Current {
			return false, fmt.Sprintf("%s has the level %d", m.Name, m.Level)
		}
	}
	return true, ""
}

// ctl returns a command of the node's own release. Its arguments are separated by "|".
func (n *node) ctl(line string) *exec.Cmd {
	return n.Ctl(strings.Split(line, "|")...)
}

// checkRefused checks that n refuses the commands because another node runs an older release.
func (n *node) checkRefused(t *testing.T, lines ...string) {
	t.Helper()
	for _, line := range lines {
		// A command may first be refused because a busy node has not responded.
		if err := testkit.Poll(t.Context(), agreeWithin, func() error {
			out, err := n.ctl(line).CombinedOutput()
			if err == nil {
				return testkit.Final(errors.New("it was accepted"))
			} else if !strings.Contains(string(out), "upgrade it first") {
				return fmt.Errorf("got %q", out)
			}
			return nil
		}); err != nil {
			t.Errorf("%s: want a refusal that names an older node: %v", line, err)
		}
	}
}

// metric returns the first value of a metric.
func (n *node) metric(name string) (float64, error) {
	text, err := n.metrics()
	value := regexp.MustCompile(`(?m)^` + name + `(?:{.*})? (\S+)$`).FindStringSubmatch(text)
	if value == nil {
		return 0, errors.Join(err, fmt.Errorf("%s has no metric %s", n.Name, name))
	}
	return strconv.ParseFloat(value[1], 64)
}

// versions waits until every node names the release of every node in its status, and all of them as running in the lists of both APIs, whose
// own version is another thing.
func (w *world) versions(want ...string) error {
	return w.poll("every node names every release", agreeWithin, func() (bool, string) {
		for _, n := range w.nodes {
			s, err := n.status()
			if err != nil {
				return false, err.Error()
			}
			got := map[string]string{}
			for _, m := range s.Members {
				got[m.Name] = m.Version
			}
			var v2 struct {
				Result []struct {
					Name   string
					Status string `json:"node_status"`
				}
			}
			var v3 []struct {
				Node   string
				Status string `json:"node_status"`
			}
			if _, err := n.get("/api/v2/management/nodes", &v2); err != nil {
				return false, err.Error()
			}
			if _, err := n.get("/api/v3/brokers/", &v3); err != nil {
				return false, err.Error()
			}
			runs := map[string]int{}
			for _, x := range v2.Result {
				runs[x.Name+x.Status]++
			}
			for _, x := range v3 {
				runs[x.Node+x.Status]++
			}
			for i, o := range w.nodes {
				if got[o.Name] != want[i] || runs[o.Name+"Running"] != 2 {
					return false, fmt.Sprintf("%s: %s is %q, want %q, and the lists say %v", n.Name, o.Name, got[o.Name], want[i], runs)
				}
			}
		}
		return true, ""
	})
}
