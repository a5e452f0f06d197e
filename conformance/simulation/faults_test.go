package simulation

import (
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/simnet"
)

// moveTime is about as long as a session takes to move.
const moveTime = 30 * time.Millisecond

// A fault happens to a running member, and lasts until it is repaired. It destroys nothing that was synced, so faults may overlap.
type fault func(*world, *machine) (repair func())

var partitions = []fault{(*world).isolate, (*world).isolateOneWay, (*world).separateAll, (*world).cutLink, (*world).cutLinkOneWay, (*world).freeze}

var faults = append([]fault{
	(*world).crash, (*world).falter, (*world).powerOff, (*world).blackOut, (*world).shutDownNode, (*world).beginDrain,
	(*world).slowLinks, (*world).slowDisk, (*world).fillDisk, (*world).stallDisks, (*world).loseLargePackets,
}, partitions...)

// losses destroy a node for good. The guarantees cover one of them at a time.
var losses = []step{(*world).crashAfterLeave, (*world).loseDisk}

// strike lets up to three faults overlap, and repairs them in any order.
func (w *world) strike(*machine) {
	var repairs []func()
	for i := range pick(w.random, []int{1, 1, 2, 2, 3}) {
		if len(w.running()) == 0 {
			break
		}
		if i > 0 {
			w.pause(moveTime, time.Second, 8*time.Second)
		}
		m := pick(w.random, w.running())
		w.awaitBusy(m)
		repairs = append(repairs, pick(w.random, w.devices.faults)(w, m))
	}
	w.stirInStages(1 + w.random.IntN(3))
	if w.random.IntN(20) == 0 {
		w.pause(time.Minute, 3*time.Minute)
	}
	for _, i := range w.random.Perm(len(repairs)) {
		repairs[i]()
		w.pause(moveTime, 4*time.Second)
	}
	for _, m := range w.members {
		w.awaitReady(m)
		w.devices.probe(m)
	}
}

// stirInStages has the devices meet the stages of a fault: before it is detected, while nodes hold, and after a failover.
func (w *world) stirInStages(stages int) {
	for range stages {
		w.devices.addBystanders()
		time.Sleep(between(w.random, 3*time.Second, 7*time.Second))
		w.devices.stir()
	}
	time.Sleep(between(w.random, time.Second, 4*time.Second))
}

// sufferPartitions has one partition after the other last through all its stages.
func (w *world) sufferPartitions(*machine) {
	kinds := []fault{(*world).isolate, (*world).separateAll, pick(w.random, partitions)}
	for _, i := range w.random.Perm(len(kinds)) {
		m := pick(w.random, w.members)
		w.awaitBusy(m)
		repair := kinds[i](w, m)
		w.stirInStages(3)
		repair()
		w.awaitSettled()
		if i == 1 { // the next failover would close the connections that were accepted without a quorum
			w.awaitCalm()
			time.Sleep(timerSlack)
		}
	}
}

// pause sleeps for up to one of the limits.
func (w *world) pause(limits ...time.Duration) {
	time.Sleep(between(w.random, 0, pick(w.random, limits)))
}

// awaitBusy starts moves and commits, and returns between two of their steps: while a packet is under way, or when m begins a sync.
func (w *world) awaitBusy(m *machine) {
	w.devices.stir()
	if len(w.devices.crowd) > 0 {
		w.pause(rushTime)
	}
	time.Sleep(latency/2 + latency*time.Duration(w.random.IntN(int(moveTime/latency))))
	if w.random.IntN(2) == 0 {
		select {
		case <-m.Disk.Syncing:
		case <-time.After(moveTime):
		}
	}
}

// suffer lets one fault last for a while, in a cluster that says that it can do without the node.
func (w *world) suffer(f fault, m *machine, lasts time.Duration) {
	w.awaitSafeToStop(m)
	w.awaitBusy(m)
	repair := f(w, m)
	time.Sleep(lasts)
	repair()
	w.awaitReady(m)
}

func (w *world) running() []*machine {
	return slices.DeleteFunc(slices.Clone(w.members), func(m *machine) bool { return m.Process == nil })
}

// noteFault records an unplanned step. The alarms until then are still due to planned work.
func (w *world) noteFault(format string, args ...any) {
	for _, m := range w.running() {
		if n := m.Process.Node.Load(); n != nil { // otherwise it is still starting
			m.checkPlannedAlarms(n)
		}
	}
	w.faulted.Store(true)
	w.note(format, args...)
}

// beginFault records a fault. Its result calls undo, and records the end.
func (w *world) beginFault(c cause, m *machine, what string, undo func()) (repair func()) {
	w.noteFault("%s: %s", m, what)
	end := w.disturb(c, m)
	return func() {
		undo()
		w.note("%s: end of: %s", m, what)
		end()
	}
}

func (w *world) crash(m *machine) func() {
	defer m.kill()
	return w.beginFault(crashed, m, "crash", m.start)
}

// powerOff is a crash in which the host sends nothing, so that others notice it only through their timeouts.
func (w *world) powerOff(m *machine) func() {
	defer m.kill()
	restore := w.Impair(cut, m.isEndOf)
	return w.beginFault(silent, m, "power off", func() {
		restore()
		m.start()
	})
}

// blackOut has all nodes crash at once, and start again a few seconds apart.
func (w *world) blackOut(m *machine) func() {
	victims := w.running()
	defer w.kill(victims...)
	return w.beginFault(outage, m, "crash with all other nodes", func() {
		for _, i := range w.random.Perm(len(victims)) {
			w.pause(moveTime, 3*time.Second)
			w.note("start %s", victims[i])
			victims[i].start()
		}
	})
}

// shutDownNode stops a node gracefully, without asking whether that is safe.
func (w *world) shutDownNode(m *machine) func() {
	defer m.Stop()
	return w.beginFault(planned, m, "shutdown", m.start)
}

// beginDrain moves sessions while other faults happen.
func (w *world) beginDrain(m *machine) func() {
	p, done := m.Process, make(chan struct{})
	w.background.Go(func() {
		defer close(done)
		_, _ = m.ctl("cluster", "drain") // another fault may make it fail
	})
	return w.beginFault(planned, m, "drain", func() {
		// A fault can delay the request, so that a stop overtakes it.
		end := w.disturb(planned, m)
		w.background.Go(func() {
			defer end()
			for stopped := false; !stopped && w.ctx.Err() == nil && !isClosed(p.Done); time.Sleep(time.Second) {
				returned := isClosed(done)
				_, err := m.ctl("cluster", "drain", "--stop")
				stopped = returned && err == nil
			}
		})
	})
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// bootWithWrongClock has a node crash, and return with a clock that stays wrong. Only one node ever has one.
func (w *world) bootWithWrongClock(m *machine) func() {
	if slices.ContainsFunc(without(w.machines, m), func(other *machine) bool { return other.ClockOffset != 0 }) {
		return w.crash(m)
	}
	m.ClockOffset = pick(w.random, []time.Duration{-2 * time.Hour, -10 * time.Minute, 10 * time.Minute, 2 * time.Hour})
	w.beginFault(wrongClock, m, fmt.Sprint("the clock is wrong by ", m.ClockOffset), nil)
	return w.crash(m)
}

// breakLinks gives some of the paths between nodes a fault.
func (w *world) breakLinks(c cause, m *machine, what string, path simnet.Path, selects func(from, to netip.Addr) bool) func() {
	restore := w.Impair(path, func(from, to netip.Addr) bool { return isBetweenNodes(from, to) && selects(from, to) })
	return w.beginFault(c, m, what, restore)
}

var cut = simnet.Path{Cut: true}

func (m *machine) isEndOf(from, to netip.Addr) bool { return from == m.IP || to == m.IP }

func (w *world) isolate(m *machine) func() {
	return w.breakLinks(partition, m, "cut off from the other nodes", cut, m.isEndOf)
}

func (w *world) isolateOneWay(m *machine) func() {
	if w.random.IntN(2) == 0 {
		return w.breakLinks(partition, m, "sends nothing", cut, func(from, _ netip.Addr) bool { return from == m.IP })
	}
	return w.breakLinks(partition, m, "receives nothing", cut, func(_, to netip.Addr) bool { return to == m.IP })
}

func (w *world) separateAll(m *machine) func() {
	restore := w.Impair(cut, isBetweenNodes)
	return w.beginFault(outage, m, "no node reaches another", restore)
}

func (w *world) cutLink(m *machine) func() {
	return w.cutBetween(m, pick(w.random, without(w.members, m)))
}

func (w *world) cutBetween(m, peer *machine) func() {
	return w.breakLinks(brokenLink, m, "no link with "+peer.String(), cut, func(from, to netip.Addr) bool { return m.isEndOf(from, to) && peer.isEndOf(from, to) })
}

func (w *world) cutLinkOneWay(m *machine) func() {
	peer := pick(w.random, without(w.members, m))
	return w.breakLinks(brokenLink, m, "nothing reaches "+peer.String(), cut, func(from, to netip.Addr) bool { return from == m.IP && to == peer.IP })
}

func (w *world) slowLinks(m *machine) func() {
	path := simnet.Path{Latency: between(w.random, 0, 300*time.Millisecond), Bandwidth: w.pickBandwidth()}
	return w.breakLinks(slowNetwork, m, fmt.Sprintf("latency %v and bandwidth %d", path.Latency, path.Bandwidth), path, m.isEndOf)
}

func (w *world) slowDisk(m *machine) func() {
	syncTime := pick(w.random, []time.Duration{200 * time.Millisecond, 2 * time.Second, 12 * time.Second})
	m.Disk.SyncTime.Store(int64(syncTime))
	return w.beginFault(slowOrFullDisk, m, fmt.Sprint("each sync takes ", syncTime), func() {
		m.Disk.SyncTime.Store(int64(normalSync))
		time.Sleep(syncTime) // the last slow one ends
	})
}

// stallDisks stops all syncs, as shared storage does during its failover.
func (w *world) stallDisks(m *machine) func() {
	all := w.members
	set := func(stalled bool) {
		for _, x := range all {
			x.Disk.Stalled.Store(stalled)
		}
	}
	set(true)
	limit := time.AfterFunc(serviceBounds[stalledDisks].endured, func() { set(false) }) // a node can neither stop nor start meanwhile
	return w.beginFault(stalledDisks, m, "all disks stall", func() {
		limit.Stop()
		set(false)
	})
}

func (w *world) fillDisk(m *machine) func() {
	m.Disk.Full.Store(true)
	return w.beginFault(slowOrFullDisk, m, "full disk", func() {
		m.Disk.Full.Store(false)
		// A store removes the oldest messages of a stream until it has noticed the free space.
		w.recordedSince = max(w.recordedSince, now()+3*time.Second)
	})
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
	restart := w.crash(m)
	for _, other := range without(w.servers(), m) {
		w.await(other.String()+" serves without "+m.String(), func() error { return w.devices.checkServes(other) })
	}
	restart()
	w.awaitReady(m)
}

// loseDisk loses a node with its disk. The node is removed if the cluster can spare it, and otherwise starts empty.
func (w *world) loseDisk(m *machine) {
	w.awaitSafeToStop(m)
	w.awaitBusy(m)
	defer w.beginFault(crashed, m, "lost with its disk", func() {})()
	m.kill()
	m.Wipe()
	w.pause(15 * time.Second)
	if len(w.members) == minNodes {
		m.manual = false
		w.bringUp(m)
		return
	}
	w.forget(m)
	w.command(pick(w.random, w.members), "cluster", "force-leave", m.Name)
}
