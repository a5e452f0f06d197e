package simulation

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/load"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/simnet"
)

// The operator acts as a script does: it goes on as soon as the product reports that a node is ready, that it is safe to
// stop, or that a command has succeeded.

const (
	minNodes, maxNodes = 3, 5
	tenant, stream     = "acme", "history"
)

// A step is something that is done or happens to one member.
type step func(*world, *machine)

var plannedSteps = []step{
	(*world).restart, (*world).restart, (*world).resize, (*world).resize, (*world).resize, (*world).exchange, (*world).drain,
	(*world).changeTenant, (*world).changeTenant, (*world).changeStream, (*world).changeStream,
}

// operate runs random steps of the mix. The devices also get calm periods, in which the model allows the least.
func (w *world) operate() {
	for range w.devices.length {
		pick(w.random, w.devices.steps)(w, pick(w.random, w.members))
		if w.random.IntN(4*w.devices.length) == 0 {
			w.awaitCalm()
			w.note("calm")
			w.devices.stir()
			time.Sleep(deliveryTime)
		}
		w.pause(moveTime, 2*time.Second)
	}
}

// isRepetition reports whether a command has failed because its effect already exists.
func isRepetition(err error) bool {
	text := fmt.Sprint(err)
	return strings.HasSuffix(text, "already exists") || strings.HasSuffix(text, "does not exist")
}

// command repeats a ctl command until it succeeds, because a cluster that is recovering may refuse it.
func (w *world) command(m *machine, args ...string) {
	w.t.Helper()
	w.note("%s: ctl %s", m, strings.Join(args, " "))
	noted, unanswered := false, false
	w.await("the command succeeds", func() error {
		_, err := m.ctl(args...)
		if unanswered && isRepetition(err) {
			return nil // an earlier attempt has taken effect
		}
		unanswered = unanswered || errors.Is(err, apiclient.ErrNoAnswer)
		if err != nil && !noted { // the first failure often explains the later ones
			noted = true
			w.note("%v", err)
		}
		return err
	})
}

func (w *world) awaitSafeToStop(m *machine) { w.command(m, "cluster", "safe-to-stop", "--wait", "1m") }

// bringUp starts a node, and uses it as soon as it is ready. Its links may be slow until then.
func (w *world) bringUp(m *machine) { w.bringUpWith(m, w.pickBandwidth()) }

// pickBandwidth returns 0 for no limit. A slow link could never carry bursts of large messages.
func (w *world) pickBandwidth() int {
	if w.random.IntN(4) > 0 || w.devices.padding > 0 {
		return 0
	}
	return slowBandwidth
}

// throttle limits the bandwidth between a node and the others, unless it is 0.
func (w *world) throttle(m *machine, bandwidth int) (restore func()) {
	if bandwidth == 0 {
		return func() {}
	}
	end := w.disturb(slowNetwork, m)
	w.setPaths(m, simnet.Path{Bandwidth: bandwidth})
	return func() {
		w.Heal()
		end()
	}
}

func (w *world) bringUpWith(m *machine, bandwidth int) {
	w.note("start %s, bandwidth %d", m, bandwidth)
	defer w.disturb(planned, m)()
	defer w.throttle(m, bandwidth)()
	m.start()
	w.awaitReady(m)
	w.devices.probe(m)
}

func (w *world) awaitReady(m *machine) {
	w.t.Helper()
	w.await(m.String()+" is ready", m.CheckReady)
	w.note("%s is ready", m)
}

func (w *world) restart(m *machine) {
	w.awaitSafeToStop(m)
	defer w.disturb(planned, m)()
	w.note("stop %s", m)
	w.devices.stirCrowd()
	m.Stop()
	time.Sleep(between(w.random, 0, 10*time.Second))
	w.bringUp(m)
}

// changeRole makes the tiebreaker a server, or m the tiebreaker if there is none. The operator does not drain m first.
func (w *world) changeRole(m *machine) {
	if i := slices.IndexFunc(w.members, func(m *machine) bool { return m.isTiebreaker.Load() }); i >= 0 {
		m = w.members[i]
	}
	w.awaitSafeToStop(m)
	defer w.disturb(planned, m)()
	w.note("stop %s, to change its role", m)
	w.devices.stirCrowd()
	m.Stop()
	m.setRole(!m.isTiebreaker.Load())
	w.bringUp(m)
}

// resize adds a node, or removes m.
func (w *world) resize(m *machine) {
	if len(w.members) > minNodes && (len(w.members) == maxNodes || w.random.IntN(3) > 0) {
		w.remove(m)
		return
	}
	w.add()
}

// add adds a node that finds the cluster through its seeds, or one that the operator joins to it.
func (w *world) add() {
	if w.random.IntN(3) == 0 {
		w.addManual(w.pickBandwidth())
	} else {
		w.addSeeded(w.pickBandwidth())
	}
}

func (w *world) addSeeded(bandwidth int) {
	m := w.newMachine()
	w.bringUpWith(m, bandwidth)
	w.members = append(w.members, m)
}

// addManual starts a node alone, joins it to the cluster, and uses it as soon as that command has succeeded.
func (w *world) addManual(bandwidth int) {
	m := w.newMachine()
	m.manual = true
	m.listed.Store(false)
	w.note("start %s alone, bandwidth %d", m, bandwidth)
	defer w.disturb(planned, m)()
	defer w.throttle(m, bandwidth)()
	m.start()
	w.awaitReady(m)
	w.command(m, "cluster", "join", pick(w.random, w.members).Name)
	m.listed.Store(true)
	w.devices.probe(m)
	w.members = append(w.members, m)
}

// exchange replaces a node as planned: it adds the new one first.
func (w *world) exchange(m *machine) {
	w.add()
	w.remove(m)
}

// remove has a node leave, and destroys its machine at once.
func (w *world) remove(m *machine) {
	defer w.disturb(planned, m)()
	m.listed.Store(false)
	w.command(m, "cluster", "leave")
	w.note("destroy %s", m)
	m.kill()
	w.forget(m)
}

func (w *world) forget(m *machine) {
	m.listed.Store(false)
	w.members = without(w.members, m)
}

func (w *world) drain(m *machine) {
	defer w.disturb(planned, m)()
	w.devices.stirCrowd()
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
		for i, m := range w.servers() {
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
	c, present, err := load.Connect(m.Address(tenantPort), 5, load.Hello{ID: id, Login: w.login()})
	if err != nil {
		return err
	}
	if present && w.tenantSessions[id] {
		w.t.Errorf("%s: the session %s of a deleted tenant still exists", m, id)
	}
	w.tenantSessions[id] = true
	return c.Close()
}

// changeStream adds or deletes a stream that records the publishers' messages.
func (w *world) changeStream(m *machine) {
	if w.recordedSince < never {
		w.command(m, "streams", "delete", stream)
		w.recordedSince = never
		return
	}
	w.command(m, "streams", "add", stream, "data/#", "--max-size", "100MB")
	w.recordedSince = now()
}
