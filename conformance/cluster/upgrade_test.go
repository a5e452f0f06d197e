//go:build linux && integration

package cluster

import (
	"context"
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
	"github.com/lacewing-mqtt/lacewing/conformance/internal/wire"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// release is an earlier release that clusters are upgraded from.
type release struct{ commit, version string }

var (
	beforeReplication     = release{"beb7be9c2ca18b48567f685a08fee970deaa6287", "0.1.0"}
	beforePages           = release{"84e3d5811eb10b17930e65cc58ad3837a0074517", "0.2.0"}
	beforeTenants         = release{"173251f1735ee7d976e0da7332f522bd8714372a", "0.3.0"}
	beforeClusterQuotas   = release{"3dbb77bc251f0c081d36cef0d260307fbf15b127", "0.4.0"}
	beforeSchemas         = release{"94145f68c3baf78ee143ce1d5aa48e1c040d16f5", "0.5.0"}
	beforeClusterSettings = release{"116545f26d9dd75debdc4eb5242be7af74c4daa6", "0.6.0"}
	beforeListeners       = release{"c40c188ec8422c1e50f3a1c68552b278f5894c7a", "0.7.0"}
	beforeSharedSyncs     = release{"c4a6622228fa451236899e8104132b8a55b80f3a", "0.8.0"}
	previous              = release{"21be33184f2779b23f5aeec587e4fca4f3655f4a", "0.9.0"}
)

// addedField matches the field of an audit entry that earlier releases do not have.
var addedField = regexp.MustCompile(`"at":"[^"]*",`)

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

// fetchModules downloads what the releases of this run are built of. It is called before the tests enter their own network, from
// which nothing can be reached.
func fetchModules() error {
	dir, err := os.MkdirTemp("", "lacewing-before-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	trees := []string{"../.."}
	releases := []release{previous, beforeSharedSyncs, beforeListeners}
	if *rounds > 0 {
		releases = append(releases, beforeReplication, beforePages, beforeTenants, beforeClusterQuotas, beforeSchemas, beforeClusterSettings)
	}
	for _, r := range releases {
		tree := filepath.Join(dir, r.version)
		if os.Mkdir(tree, 0o700) == nil && r.unpack(tree) == nil { // else the upgrade tests say why
			trees = append(trees, tree)
		}
	}
	for _, tree := range trees {
		if out, err := exec.Command("go", "list", "-C", tree, "-deps", "-f", "{{if false}}{{end}}", ".").CombinedOutput(); err != nil {
			return fmt.Errorf("download modules: %w\n%s", err, out)
		}
	}
	return nil
}

// build builds the release, and returns the path of its program. The environment can name a program of the previous release.
func (r release) build(t *testing.T) string {
	t.Helper()
	if path := os.Getenv("LACEWING_CLUSTER_PREVIOUS"); path != "" && r == previous {
		return path
	}
	dir := t.TempDir()
	if _, err := os.Stat(filepath.Join(testkit.Root(), ".git")); errors.Is(err, os.ErrNotExist) {
		t.Skip("a source archive does not contain the earlier release")
	}
	if err := r.unpack(dir); err != nil {
		testkit.Unavailable(t, err.Error())
	}
	program := filepath.Join(programDir, "lacewing-"+r.version)
	testkit.Must(t, testkit.GoBuild(testkit.Target{Dir: dir, Package: ".", Static: true, Flags: unoptimized()}, program))
	return program
}

// unoptimized returns flags that shorten the build of a release. They cover the largest packages that this tree's build
// does not share with it, except those that carry messages.
func unoptimized() (flags []string) {
	flags = []string{"-gcflags=github.com/redis/...=-N -l -dwarf=false"}
	for _, dir := range []string{"plugins", "impl", "gen", "cli", "node"} {
		flags = append(flags, "-gcflags=./"+dir+"/...=-N -l -dwarf=false")
	}
	return flags
}

// upgrade stops n, and starts the program of this tree in its place with more settings.
func (w *world) upgrade(t *testing.T, n *node, more map[string]string) {
	t.Helper()
	w.must(t, w.inject(fault{n.Name + " is upgraded", true, func(*world, *faultRun) error {
		if err := n.stop(); err != nil {
			return err
		}
		n.Program = command(t)
		maps.Copy(n.Settings, more)
		return n.start()
	}}, beat()))
}

// TestUpgrade upgrades from the last release. It is the one upgrade that precedes each merge.
func TestUpgrade(t *testing.T) {
	upgradeSecured(t, previous, shown{"admins|list", "provisioner"}, "admins|add|factory|a password of this suite|--role|provisioner")
}

// TestUpgradeToSharedSyncs upgrades from the last release in which each single message has its own sync.
func TestUpgradeToSharedSyncs(t *testing.T) {
	testkit.SkipInMergeCheck(t)
	upgradeSecured(t, beforeSharedSyncs, shown{"config|get|store.ack_delay", "7ms"}, "config|set|store.ack_delay|7ms")
}

// TestUpgradeToListeners upgrades from the last release whose listeners cannot change at runtime.
func TestUpgradeToListeners(t *testing.T) {
	if *rounds == 0 {
		t.Skip("part of the long set; set LACEWING_CLUSTER_ROUNDS to run it")
	}
	upgradeSecured(t, beforeListeners, shown{"listeners|configured", "new"}, "config|set|listener.tcp.new|1888")
}

// upgradeSecured upgrades a secured cluster, with the offline devices of two tenants, a schema in a file and a sink
// with a backlog. The devices have broadcasts on disk, and one node has inherited its access settings.
func upgradeSecured(t *testing.T, from release, show shown, newFeature string) {
	r, old := buildRunOfRelease(t, from, securedSettings(t))
	fleet := r.enrollFleet(t, *devices)
	pipeline := r.startPipeline(t)
	access := r.secure(t)
	heir := r.replaceWithHeir(t)
	check := func() {
		access.check()
		r.checkInherited(t, heir)
		pipeline.publish()
		fleet.broadcast(t)
	}
	check()
	r.upgradeAll(t, old, check, show, newFeature)
	access.check() // one node has lost its disk, and has inherited its settings
	pipeline.check()
	fleet.check(t)
	r.finish(t)
}

func securedSettings(t *testing.T) map[string]string {
	settings := pipelineSettings(writeSchema(t))
	maps.Copy(settings, tenantListeners)
	maps.Copy(settings, securedListener)
	return settings
}

// TestUpgradeToClusterSettings upgrades from the last release whose new nodes inherit no settings.
func TestUpgradeToClusterSettings(t *testing.T) {
	if *rounds == 0 {
		t.Skip("part of the long set; set LACEWING_CLUSTER_ROUNDS to run it")
	}
	r, old := buildRunOfRelease(t, beforeClusterSettings, securedSettings(t))
	fleet := r.enrollFleet(t, *devices)
	pipeline := r.startPipeline(t)
	access := r.secure(t)
	r.upgradeAll(t, old, func() {
		access.check()
		pipeline.publish()
	}, shown{"config|get|auth.pgsql.auth_query", "new"}, "config|set|auth.pgsql.auth_query|select password\nfrom new")
	access.check() // one node has lost its disk, and has inherited its settings
	pipeline.check()
	fleet.check(t)
	r.finish(t)
}

// TestUpgradeToSchemas upgrades from the last release that has schemas only in files.
func TestUpgradeToSchemas(t *testing.T) {
	if *rounds == 0 {
		t.Skip("part of the long set; set LACEWING_CLUSTER_ROUNDS to run it")
	}
	schema := writeSchema(t)
	settings := pipelineSettings(schema)
	maps.Copy(settings, tenantListeners)
	r, old := buildRunOfRelease(t, beforeSchemas, settings)
	fleet := r.enrollFleet(t, *devices)
	pipeline := r.startPipeline(t)
	r.upgradeAll(t, old, pipeline.publish, shown{"schemas|show|new", "new"}, "schemas|add|new|json|"+schema)
	pipeline.check()
	fleet.check(t)
	r.finish(t)
}

// TestUpgradeToClusterQuotas upgrades from the last release whose quotas apply only to each node.
func TestUpgradeToClusterQuotas(t *testing.T) {
	if *rounds == 0 {
		t.Skip("part of the long set; set LACEWING_CLUSTER_ROUNDS to run it")
	}
	r, old := buildRunOfRelease(t, beforeClusterQuotas, tenantListeners)
	fleet := r.enrollFleet(t, *devices)
	r.upgradeAll(t, old, func() {}, shown{"tenants|show|new", "new"}, "tenants|add|new|--scope|cluster", "tenants|set|acme|--when-full|refuse",
		`rules|add|early|SELECT cbor_decode(payload) AS p FROM "early"|--republish|late`)
	fleet.check(t)
	r.finish(t)
}

// TestUpgradeToTenants upgrades from the last release without tenants.
func TestUpgradeToTenants(t *testing.T) {
	if *rounds == 0 {
		t.Skip("part of the long set; set LACEWING_CLUSTER_ROUNDS to run it")
	}
	r, old := buildRunOfRelease(t, beforeTenants, nil)
	r.upgradeAll(t, old, func() {}, shown{"tenants|show|new", "new"}, "tenants|add|new", "streams|add|closed|closed/#|--replay=off")
	r.must(t, r.refuseDowngrade(r.randomNode(), old))
	r.must(t, r.awaitRestored())
	r.finish(t)
}

// buildRunOfRelease starts three nodes of a release under load, with a stream, mountpoints and queues on disk. It returns their program.
func buildRunOfRelease(t *testing.T, from release, more map[string]string) (r *lossRun, program string) {
	needNetwork(t)
	settings := map[string]string{"store.queue_memory": "256KB", "listener.tcp.mounted": mountedPort, "listener.tcp.mounted.mountpoint": mountpoint}
	maps.Copy(settings, more)
	program = from.build(t)
	r = buildLossRunOf(t, program, 3, 3, true, settings)
	r.must(t, r.versions(slices.Repeat([]string{from.version}, len(r.nodes))...))
	return r, program
}

// shown is a command, and a text that it must print.
type shown struct{ command, text string }

// upgradeAll performs a rolling upgrade, in which each node stops while it borrows or lends a queue. One node is then rolled back and
// upgraded again, and a node is lost. It calls afterRestart for each mix of releases. newFeatures are commands that the old program
// lacks; show confirms the effect of the first one.
func (r *lossRun) upgradeAll(t *testing.T, old string, afterRestart func(), show shown, newFeatures ...string) {
	r.ledger.RequireOrder(r.outbound.bridged, false) // the earlier releases hand the bridge over with queued messages
	var backlogs []*backlog
	for _, n := range r.nodes {
		backlogs = append(backlogs, r.newBacklog(t, n))
	}
	restart := func(n *node, program string) {
		t.Helper()
		n.Program = program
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
		restart(step.n, command(t))
		r.must(t, backlogs[len(backlogs)-1].check(step.borrower))
		backlogs = backlogs[:len(backlogs)-1]
	}

	// No new feature has been used yet, so a node can be rolled back.
	backlogs = append(backlogs, r.newBacklog(t, second))
	r.must(t, second.stop())
	restart(second, old)
	first.checkRefused(t, newFeatures...)
	r.must(t, backlogs[len(backlogs)-1].check(second))
	backlogs = backlogs[:len(backlogs)-1]
	r.must(t, second.stop())
	restart(second, command(t))
	r.must(t, r.poll("a new feature is accepted", agreeWithin, func() (bool, string) {
		out, err := first.ctl(newFeatures[0]).CombinedOutput()
		return err == nil, string(out)
	}))
	for _, n := range r.nodes {
		r.must(t, r.poll(n.Name+" has the new object", agreeWithin, func() (bool, string) {
			out, err := n.ctl(show.command).CombinedOutput()
			return err == nil && strings.Contains(string(out), show.text), string(out)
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

// TestUpgradeToPages performs a rolling upgrade of a replicated cluster under load. Queues must stay in memory until the last
// node can store pages. They then move to disk, and a node is lost.
func TestUpgradeToPages(t *testing.T) {
	if *rounds == 0 {
		t.Skip("part of the long set; set LACEWING_CLUSTER_ROUNDS to run it")
	}
	needNetwork(t)
	r := buildLossRunOf(t, beforePages.build(t), 3, 3, false, nil)
	// A node whose shutdown is slow hands its bridge over as in a drain, and its queued messages can then be overtaken.
	r.ledger.RequireOrder(r.outbound.bridged, false)
	for _, line := range []string{
		"admins|add|watcher|a password of this suite|--role|viewer", `rules|add|copy|SELECT payload FROM "ruled/in"|--republish|ruled/out`,
	} {
		testkit.Run(t, r.nodes[0].ctl(line))
	}
	audit := testkit.Run(t, r.nodes[0].ctl("audit|export"))
	for upgraded, i := range r.random.Perm(len(r.nodes)) {
		n := r.nodes[i]
		r.upgrade(t, n, map[string]string{"store.queue_memory": "256KB"})
		r.must(t, r.awaitRestored())
		r.must(t, r.gather())
		if upgraded == 0 {
			n.checkNewFeaturesAreRefused(t)
			r.must(t, r.outbound.block(r))
			paged, err := n.pagedOut()
			r.must(t, err)
			if paged {
				t.Errorf("%s has written pages, which the other nodes cannot store", n.Name)
			}
			r.outbound.unblock(r.ledger)
		}
	}
	for _, n := range r.nodes {
		for line, want := range map[string]string{"admins|list": "viewer", "rules|show|copy": "ruled/out", "audit|export": audit} {
			if got := addedField.ReplaceAllString(testkit.Run(t, n.ctl(line)), ""); want == "" || !strings.Contains(got, want) {
				t.Errorf("%s: %s: got %q, want %q in it", n.Name, line, got, want)
			}
		}
	}
	r.ledger.RequireOrder(r.outbound.bridged, true)
	r.must(t, r.outbound.block(r))
	for _, n := range r.nodes {
		r.must(t, r.poll(n.Name+" has written pages", restoreWithin, func() (bool, string) {
			paged, err := n.pagedOut()
			return paged, fmt.Sprint(err)
		}))
	}
	r.outbound.unblock(r.ledger)
	r.run(t, 0, lostDisk)
	r.finish(t)
	r.broken(t)
}

// ctl returns a command of the node's own release. Its arguments are separated by "|".
func (n *node) ctl(line string) *exec.Cmd {
	return n.Ctl(strings.Split(line, "|")...)
}

// checkNewFeaturesAreRefused checks that n, the only upgraded node, accepts only what the others understand.
func (n *node) checkNewFeaturesAreRefused(t *testing.T) {
	n.checkRefused(t,
		"config|set|zone.external.mqueue_when_full|refuse", "config|set|zone.internal.max_mqueue_len|auto", "rules|update|copy|--dead-letters",
		`rules|add|early|SELECT try_int(payload) AS n FROM "early"|--republish|late`,
		"sinks|add|early|http|url=http://127.0.0.1:1/|queue.max_len=0",
	)
	testkit.Run(t, n.ctl("config|set|mqtt.max_topic_levels|50"))
	testkit.Run(t, n.ctl("rules|update|copy|--description|changed"))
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

// pagedOut reports whether n has moved queued messages to disk since its start.
func (n *node) pagedOut() (bool, error) {
	count, err := n.metric("lacewing_store_messages_paged_out_total")
	return count > 0, err
}

// TestUpgradeToReplication performs a rolling upgrade under load, enables replication on the live data, and then loses a
// node.
func TestUpgradeToReplication(t *testing.T) {
	if *rounds == 0 {
		t.Skip("part of the long set; set LACEWING_CLUSTER_ROUNDS to run it")
	}
	needNetwork(t)
	old := beforeReplication.build(t)
	w := build(t, 3, old, pause(), map[string]string{
		"cluster.link.suback_wait":   "20s", // a busy machine must not let a SUBACK overtake its route
		"cluster.takeover.wait_home": "5m",  // by default, the earlier release gives an empty session while a home is down
		copiesKey:                    "",    // the earlier release does not know the key
	})
	r := newLossRun(w, 3)
	w.metaClients = metaClients
	r.pinned.Store(true) // the earlier release can reorder or lose messages when publishers or members of share groups fail over
	w.must(t, w.open())
	is := slices.Repeat([]string{beforeReplication.version}, len(w.nodes))
	w.must(t, w.versions(is...))
	for _, i := range w.random.Perm(len(w.nodes)) {
		is[i] = version(t)
		w.upgrade(t, w.nodes[i], nil)
		w.must(t, w.versions(is...))
		w.must(t, w.subscriptions(5)) // a SUBACK means the same across releases
		w.must(t, r.gather())
	}
	w.must(t, w.moves())
	for _, n := range w.nodes {
		s, err := n.replication()
		w.must(t, err)
		if s.Copies != 1 {
			t.Errorf("%s wants %d copies after the upgrade, want 1 until the operator asks for more", n.Name, s.Copies)
		}
	}
	w.must(t, w.awaitAlarm(w.nodes[0], "replication_recommended", true))

	connects := w.connectCounts()
	testkit.Run(t, exec.Command(command(t), "ctl", "--data-dir", w.nodes[0].Dir, "configs", "set", copiesKey, "3"))
	w.must(t, r.awaitRestored())
	w.must(t, w.awaitAlarm(w.nodes[0], "replication_recommended", false))
	w.checkConnections("enabling replication", connects)
	r.pinned.Store(false)
	w.must(t, w.refuseDowngrade(w.randomNode(), old))
	w.must(t, r.awaitRestored())
	r.run(t, 0, lostDisk)
	r.finish(t)
	w.metadata.check()
	w.broken(t)
}

// awaitAlarm waits until an alarm is active on n, or until it is not.
func (w *world) awaitAlarm(n *node, id string, active bool) error {
	return w.poll(fmt.Sprintf("the alarm %s is active: %v", id, active), restoreWithin, func() (bool, string) {
		var alarms []struct{ ID string }
		if _, err := n.get("/api/v3/alarms/"+n.Name, &alarms); err != nil {
			return false, err.Error()
		}
		return slices.ContainsFunc(alarms, func(a struct{ ID string }) bool { return a.ID == id }) == active, fmt.Sprint(alarms)
	})
}

// refuseDowngrade checks that the earlier release refuses data that it does not understand, and that the node starts again afterward.
func (w *world) refuseDowngrade(n *node, old string) error {
	if err := n.stop(); err != nil {
		return err
	}
	current := n.Program
	n.Program = old
	if err := n.Start(); err != nil {
		return err
	}
	if code, err := n.Current().Wait(); err != nil || code == 0 {
		return fmt.Errorf("the earlier release did not refuse the newer data: exit code %d, %v", code, err)
	}
	n.kill()
	n.Program = current
	return n.start()
}

// version is that of this tree.
func version(t *testing.T) string {
	t.Helper()
	text, err := os.ReadFile("../../VERSION")
	if err != nil {
		t.Fatal(err)
	}
	return strings.TrimSpace(string(text))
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

// moves has a client go from node to node: all of them know the registry now, and its session goes with it.
func (w *world) moves() error {
	var first *load.Conn
	return w.poll("sessions follow their clients", agreeWithin, func() (bool, string) {
		for i, n := range w.nodes {
			c, session, err := load.Connect(n.MQTT, 5, load.Hello{ID: "wanderer"})
			switch {
			case err != nil:
				return false, err.Error()
			case first == nil:
				err = c.Subscribe("wander/#", 1)
			case !session:
				return false, "no session at " + n.Name
			case i > 0:
				err = w.awaits(c, "wander/x")
			}
			if err == nil {
				err = c.Drop()
			}
			if err != nil {
				return false, n.Name + ": " + err.Error()
			}
			first = c
			if p, _, err := load.Connect(w.nodes[w.random.IntN(len(w.nodes))].MQTT, 5, load.Hello{ID: "caller", Clean: true}); err != nil {
				return false, err.Error()
			} else if err := errors.Join(p.Publish("wander/x", n.Name, false), p.Bye()); err != nil {
				return false, err.Error()
			}
		}
		return true, ""
	})
}

// awaits takes a message of a topic.
func (w *world) awaits(c *load.Conn, topic string) error {
	ctx, cancel := context.WithTimeout(w.ctx, agreeWithin/3)
	defer cancel()
	p, err := c.Await(ctx)
	if err != nil {
		return err
	}
	if p.Type != wire.TypePublish || p.Topic != topic {
		return fmt.Errorf("packet of type %d on %s", p.Type, p.Topic)
	}
	return c.Acknowledge(p)
}
