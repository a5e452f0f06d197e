package simulation

import (
	"fmt"
	"time"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/simnet"
)

var faults = []step{
	(*world).crash, (*world).crashAfterLeave, (*world).crashDuringDrain, (*world).powerOff, (*world).blackOut, (*world).loseDisk,
	(*world).isolate, (*world).isolateOneWay, (*world).cutLink, (*world).slowLinks, (*world).slowDisk, (*world).fillDisk,
}

// beginFault waits until the cluster says that it can do without a node, because the guarantees cover one fault at a time.
func (w *world) beginFault(m *machine, what string) (lasts time.Duration) {
	w.awaitSafeToStop(m)
	lasts = between(w.random, 500*time.Millisecond, 15*time.Second)
	w.noteFault("%s: %s for %v", m, what, lasts)
	return lasts
}

// noteFault records an unplanned step. The alarms until then are still due to planned work.
func (w *world) noteFault(format string, args ...any) {
	for _, m := range w.members {
		m.checkPlannedAlarms(m.process.node.Load())
	}
	w.faulted.Store(true)
	w.note(format, args...)
}

// endFault lets a fault last, and then waits until the node is ready again.
func (w *world) endFault(m *machine, lasts time.Duration) {
	time.Sleep(lasts)
	w.heal()
	w.awaitReady(m)
	w.recovered = time.Now()
}

func (w *world) crash(m *machine) {
	lasts := w.beginFault(m, "crash")
	m.kill()
	time.Sleep(lasts)
	w.bringUp(m)
}

// crashAfterLeave removes a node, and has another one crash as soon as that has succeeded.
func (w *world) crashAfterLeave(m *machine) {
	if len(w.members) == minNodes {
		w.add()
	}
	w.remove(m)
	w.crashUntilServed(pick(w.random, w.members))
}

// crashUntilServed crashes a node without asking, and starts it again only when all others serve persistent clients.
func (w *world) crashUntilServed(m *machine) {
	w.noteFault("%s: crash until the others serve", m)
	m.kill()
	for _, other := range without(w.members, m) {
		w.await(other.String()+" serves without "+m.String(), func() error { return w.devices.checkServes(other) })
	}
	w.bringUp(m)
}

// crashDuringDrain has any node crash while sessions move away from m.
func (w *world) crashDuringDrain(m *machine) {
	victim, after := pick(w.random, w.members), between(w.random, 0, 40*time.Millisecond)
	lasts := w.beginFault(victim, fmt.Sprintf("%v into a drain of %s, crash", after, m))
	drained := make(chan time.Time, 1)
	go func() {
		defer close(drained)
		if _, err := m.ctl("cluster", "drain"); err == nil { // the crash may make it fail
			drained <- time.Now()
		}
	}()
	time.Sleep(after)
	victim.kill()
	time.Sleep(lasts)
	stopped := time.Now()
	if victim != m {
		w.command(m, "cluster", "drain", "--stop")
	}
	w.bringUp(victim)
	if (<-drained).After(stopped) && victim != m { // the crash has delayed the request, so the first stop has overtaken it
		w.command(m, "cluster", "drain", "--stop")
	}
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

// blackOut has all nodes crash, and start again a few seconds apart.
func (w *world) blackOut(m *machine) {
	lasts := w.beginFault(m, "crash with all other nodes")
	for _, m := range w.members {
		m.kill()
	}
	time.Sleep(lasts)
	for _, i := range w.random.Perm(len(w.members)) {
		w.note("start %s", w.members[i])
		w.members[i].start()
		time.Sleep(between(w.random, 0, 3*time.Second))
	}
	for _, m := range w.members {
		w.awaitReady(m)
	}
}

// loseDisk loses a node with its disk. The node is removed if the cluster can spare it, and otherwise starts empty.
func (w *world) loseDisk(m *machine) {
	lasts := w.beginFault(m, "lost with its disk")
	m.kill()
	m.wipe()
	time.Sleep(lasts)
	if len(w.members) == minNodes {
		m.manual = false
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

// isolateOneWay cuts off what a node sends to the others, or what it receives from them.
func (w *world) isolateOneWay(m *machine) {
	direction := pick(w.random, []string{"sends", "receives"})
	lasts := w.beginFault(m, direction+" nothing")
	for _, other := range without(w.members, m) {
		from, to := m, other
		if direction == "receives" {
			from, to = other, m
		}
		w.setPath(from.ip, to.ip, simnet.Path{Cut: true})
	}
	w.endFault(m, lasts)
}

// cutLink cuts one direction between two nodes.
func (w *world) cutLink(m *machine) {
	to := pick(w.random, without(w.members, m))
	lasts := w.beginFault(m, "nothing reaches "+to.String())
	w.setPath(m.ip, to.ip, simnet.Path{Cut: true})
	w.endFault(m, lasts)
}

func (w *world) slowLinks(m *machine) {
	path := simnet.Path{Latency: between(w.random, 0, 300*time.Millisecond), Bandwidth: pick(w.random, []int{0, slowBandwidth})}
	lasts := w.beginFault(m, fmt.Sprintf("latency %v and bandwidth %d", path.Latency, path.Bandwidth))
	w.setPaths(m, path)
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
	const noticed = 3 * time.Second // the time in which a store notices the free space
	m.fullUntil.Store(time.Now().Add(lasts + noticed).UnixNano())
	m.disk.full.Store(true)
	w.endFault(m, lasts)
	if w.recorded != nil { // a full store removes the oldest messages of a stream
		time.Sleep(noticed)
		w.recorded, _ = w.ledger.Recorder("stream", "data/")
	}
}
