package simulation

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/load"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/simnet"
	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// The operator acts as a script does: it goes on as soon as the product reports that a node is ready, that it is safe to
// stop, or that a command has succeeded.

const (
	minNodes, maxNodes = 3, 5
	tenant, stream     = "acme", "history"
)

// A step is something that is done or happens to one member.
type step func(*world, *machine)

var (
	plannedSteps = []step{(*world).restart, (*world).restart, (*world).resize, (*world).resize, (*world).drain, (*world).changeTenant, (*world).changeStream}
	faults       = []step{
		(*world).crash, (*world).powerOff, (*world).replace, (*world).isolate, (*world).cutLink, (*world).slowDisk, (*world).fillDisk,
	}
)

// operate runs random steps. In every third scenario, all of them are planned.
func (w *world) operate(count int) {
	steps := plannedSteps
	if w.random.IntN(3) > 0 {
		steps = slices.Concat(plannedSteps, faults)
	}
	for range count {
		pick(w.random, steps)(w, pick(w.random, w.members))
		if w.random.IntN(2) == 0 {
			time.Sleep(between(w.random, 0, 5*time.Second))
		}
	}
}

// command repeats a ctl command until it succeeds, because a cluster that is recovering may refuse it.
func (w *world) command(m *machine, args ...string) {
	w.t.Helper()
	w.note("%s: ctl %s", m, strings.Join(args, " "))
	w.await("the command succeeds", func() error {
		_, err := m.ctl(args...)
		return err
	})
}

func (w *world) awaitSafeToStop(m *machine) { w.command(m, "cluster", "safe-to-stop", "--wait", "1m") }

// bringUp starts a node, and uses it as soon as it is ready. With -slow-links, its links may be slow until then.
func (w *world) bringUp(m *machine) {
	bandwidth := 0
	if w.random.IntN(3) == 2 && *slowLinks {
		bandwidth = slowBandwidth
	}
	w.note("start %s, bandwidth %d", m, bandwidth)
	w.heal()
	w.setPaths(m, simnet.Path{Bandwidth: bandwidth})
	m.start()
	w.await(m.String()+" is ready", m.checkReady)
	w.note("%s is ready", m)
	w.devices.probe(m)
	w.heal()
}

func (w *world) restart(m *machine) {
	w.awaitSafeToStop(m)
	w.note("stop %s", m)
	m.stop()
	time.Sleep(between(w.random, 0, 10*time.Second))
	w.bringUp(m)
}

// resize adds a node, or removes m.
func (w *world) resize(m *machine) {
	if len(w.members) > minNodes && (len(w.members) == maxNodes || w.random.IntN(3) > 0) {
		w.remove(m)
		return
	}
	added := w.newMachine()
	w.bringUp(added)
	w.members = append(w.members, added)
}

// remove has a node leave, and destroys its machine at once.
func (w *world) remove(m *machine) {
	m.listed.Store(false)
	w.command(m, "cluster", "leave")
	w.note("destroy %s", m)
	m.kill()
	w.forget(m)
}

func (w *world) forget(m *machine) {
	m.listed.Store(false)
	w.members = slices.DeleteFunc(w.members, func(member *machine) bool { return member == m })
}

func (w *world) drain(m *machine) {
	w.command(m, "cluster", "drain")
	if w.random.IntN(2) == 0 {
		w.restart(m)
		return
	}
	w.command(m, "cluster", "drain", "--stop")
}

// changeTenant adds the tenant, changes its quota or deletes it. A new tenant must not have the sessions of the last one.
func (w *world) changeTenant(m *machine) {
	switch {
	case !w.hasTenant:
		w.command(m, "tenants", "add", tenant)
		w.hasTenant = true
		for i, m := range w.members {
			w.await(m.String()+" accepts the tenant's device", func() error { return w.visitAsTenant(m, fmt.Sprint("pump", i)) })
		}
	case w.random.IntN(3) == 0:
		w.command(m, "tenants", "set", tenant, "--max-storage", fmt.Sprint(1+w.random.IntN(8), "MB"), "--max-sessions", fmt.Sprint(1+w.random.IntN(8)))
	default:
		w.command(m, "tenants", "delete", tenant)
		w.hasTenant = false
	}
}

// visitAsTenant leaves a new persistent session of the tenant on a node.
func (w *world) visitAsTenant(m *machine, id string) error {
	c, present, err := load.Connect(m.address(tenantPort), 5, load.Hello{ID: id, Login: w.devices.login})
	if err != nil {
		return err
	}
	if present && w.tenantSessions[id] {
		w.ledger.Broken("%s: the session %s of a deleted tenant still exists", m, id)
	}
	w.tenantSessions[id] = true
	return c.Close()
}

// changeStream adds or deletes a stream that records the publishers' messages.
func (w *world) changeStream(m *machine) {
	if w.hasStream = !w.hasStream; w.hasStream {
		w.command(m, "streams", "add", stream, "data/#", "--max-size", "10MB")
	} else {
		w.command(m, "streams", "delete", stream)
	}
}

// beginFault waits until the cluster says that it can do without a node, because the guarantees cover one fault at a time.
func (w *world) beginFault(m *machine, what string) (lasts time.Duration) {
	w.awaitSafeToStop(m)
	w.faulted.Store(true)
	lasts = between(w.random, 500*time.Millisecond, 15*time.Second)
	w.note("%s: %s for %v", m, what, lasts)
	return lasts
}

// endFault lets a fault last, and then waits until the node is ready again.
func (w *world) endFault(m *machine, lasts time.Duration) {
	time.Sleep(lasts)
	w.heal()
	w.await(m.String()+" is ready", m.checkReady)
}

func (w *world) crash(m *machine) {
	lasts := w.beginFault(m, "crash")
	m.kill()
	time.Sleep(lasts)
	w.bringUp(m)
}

// powerOff is a crash in which the host sends nothing, so that others notice it only through their timeouts.
func (w *world) powerOff(m *machine) {
	lasts := w.beginFault(m, "power off")
	w.setPaths(m, simnet.Path{Cut: true})
	w.setPath(m.ip, devicesHost, simnet.Path{Cut: true})
	m.kill()
	time.Sleep(lasts / 2)
	w.devices.abandon(m)
	time.Sleep(lasts / 2)
	w.bringUp(m)
}

// replace loses a node with its disk. The node is removed if the cluster can spare it, and otherwise starts empty.
func (w *world) replace(m *machine) {
	lasts := w.beginFault(m, "lost with its disk")
	m.kill()
	m.wipe()
	time.Sleep(lasts)
	if len(w.members) == minNodes {
		w.bringUp(m)
		return
	}
	w.forget(m)
	w.command(pick(w.random, w.members), "cluster", "force-leave", m.name)
}

func (w *world) isolate(m *machine) {
	lasts := w.beginFault(m, "cut off from the other nodes")
	w.setPaths(m, simnet.Path{Cut: true})
	w.endFault(m, lasts)
}

// cutLink cuts one direction between two nodes.
func (w *world) cutLink(m *machine) {
	to := pick(w.random, slices.DeleteFunc(slices.Clone(w.members), func(other *machine) bool { return other == m }))
	lasts := w.beginFault(m, "nothing reaches "+to.String())
	w.setPath(m.ip, to.ip, simnet.Path{Cut: true})
	w.endFault(m, lasts)
}

func (w *world) slowDisk(m *machine) {
	syncTime := pick(w.random, []time.Duration{200 * time.Millisecond, 2 * time.Second, 12 * time.Second})
	lasts := w.beginFault(m, fmt.Sprint("each sync takes ", syncTime))
	m.disk.syncTime.Store(int64(syncTime))
	w.endFault(m, lasts)
}

func (w *world) fillDisk(m *machine) {
	lasts := w.beginFault(m, "full disk")
	m.disk.full.Store(true)
	w.endFault(m, lasts)
}

// awaitSettled waits until every adoption and deletion has finished, and all nodes agree that the cluster is complete.
func (w *world) awaitSettled() {
	for _, m := range w.members {
		w.await("the cluster has settled on "+m.String(), func() error { return w.checkSettled(m) })
	}
}

func (w *world) checkSettled(m *machine) error {
	out, err := m.ctl("cluster", "status", "--json")
	if err != nil {
		return err
	}
	var s api.ClusterStatus
	testkit.Must(w.t, json.Unmarshal([]byte(out), &s))
	isUnlinked := func(m api.ClusterMember) bool { return !m.Running || m.Link != nil && *m.Link != api.Up }
	isUnsettled := func(h api.Home) bool { return h.State != api.HomeServing || h.UnderReplicated }
	if len(s.Members) != len(w.members) || len(s.Replication.Homes) != len(w.members) ||
		slices.ContainsFunc(s.Members, isUnlinked) || slices.ContainsFunc(s.Replication.Homes, isUnsettled) {
		return fmt.Errorf("the status is %s", strings.Join(strings.Fields(out), " "))
	}
	for command, want := range map[[2]string]bool{{"tenants", tenant}: w.hasTenant, {"streams", stream}: w.hasStream} {
		if out, err := m.ctl(command[0], "list"); err != nil || strings.Contains(out, command[1]) != want {
			return fmt.Errorf("the %s are %q (%v)", command[0], out, err)
		}
	}
	return m.checkReady()
}
