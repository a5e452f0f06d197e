package simulation

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"net/netip"
	"slices"
	"time"

	"github.com/lacewing-mqtt/lacewing/cluster"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/simnet"
)

// On an even network, a commit or a marker arrives in time even if nothing waits for it. The faults in this file let one protocol
// run ahead of another, for less than any timeout.

const (
	maxLag = 80 * time.Millisecond
	// rushTime is the period over which the crowd begins to act. It is about as long as a move takes with lags.
	rushTime = 400 * time.Millisecond
)

// briefFaults have their whole effect within seconds.
var briefFaults = []fault{
	(*world).falter, (*world).falter, (*world).falterWithSlowGuest, (*world).falterWithAdopter, (*world).falterAll, (*world).bounce,
	(*world).falterAmidMoves, (*world).resetLinks, (*world).shutDownNode, (*world).beginDrain,
}

// pickConnections selects the connections of some protocols, or single ones, by the port that has dialed.
func (w *world) pickConnections() (name string, selects func(port uint16) bool) {
	purposes := pick(w.random, [][]cluster.Purpose{
		{cluster.Replica}, {cluster.Replica}, {cluster.Link}, {cluster.Link}, {cluster.API, cluster.RegistryCalls}, {cluster.Link, cluster.RegistryCalls}, nil,
	})
	if purposes == nil {
		mask := w.random.Uint64()
		return "some connections", func(port uint16) bool { return mask&(1<<(port%64)) != 0 }
	}
	return fmt.Sprint(purposes), func(port uint16) bool { return slices.Contains(purposes, w.purposeOf(port)) }
}

func (w *world) purposeOf(port uint16) cluster.Purpose {
	stored, _ := w.purposes.Load(port)
	purpose, _ := stored.(cluster.Purpose) // empty until the handshake
	return purpose
}

func isBetweenNodes(from, to netip.Addr) bool { return from != devicesHost && to != devicesHost }

// lag gives each direction of some connections a latency of its own. It may also slow down a disk.
func (w *world) lag() (restore func()) {
	name, selects := w.pickConnections()
	slow, syncTime := pick(w.random, w.members), pick(w.random, []time.Duration{normalSync, maxLag / 2})
	w.note("lags on %s, and %s syncs in %v", name, slow, syncTime)
	slow.Disk.SyncTime.Store(int64(syncTime))
	undo := []func(){w.disturb(lagging, slow), func() { slow.Disk.SyncTime.Store(int64(normalSync)) }}
	for _, m := range w.members {
		seed := w.random.Uint64()
		delay := func(port uint16) time.Duration {
			if !selects(port) {
				return 0
			}
			return []time.Duration{0, 0, maxLag / 4, maxLag}[rand.NewPCG(seed, uint64(port)).Uint64()%4]
		}
		undo = append(undo, w.Impair(simnet.Path{Delay: delay}, m.isSenderToNode))
	}
	return func() {
		for _, f := range undo {
			f()
		}
	}
}

func (m *machine) isSenderToNode(from, to netip.Addr) bool { return from == m.IP && to != devicesHost }

// stallOutput stalls some of the connections on which a node sends. The devices act both before and after the stall has begun.
func (w *world) stallOutput(m *machine) (restore func()) {
	w.devices.stir()
	w.pause(moveTime, rushTime)
	w.devices.attract(m)
	w.pause(moveTime, 2*moveTime)
	name, selects := w.pickConnections()
	spared := pick(w.random, append([]*machine{m, m, m, m, m}, w.members...))
	w.note("%s: stall of %s, except to %s", m, name, spared)
	defer w.disturb(lagging, m)()
	restore = w.Impair(simnet.Path{CutIf: selects}, func(from, to netip.Addr) bool { return m.isSenderToNode(from, to) && to != spared.IP })
	if w.history.unreplicated || w.random.IntN(3) == 0 {
		defer m.Disk.SyncTime.Store(m.Disk.SyncTime.Swap(int64(rushTime)))
	}
	w.devices.stirNode(m)
	time.Sleep(between(w.random, 2*maxLag, rushTime+2*maxLag))
	return restore
}

// losePackets has no fault but lags and a stall, so the model allows hardly more than in a calm cluster.
func (w *world) losePackets(m *machine) {
	defer w.lag()()
	w.stallOutput(m)()
	time.Sleep(2 * rushTime)
}

// strikeBriefly has one of the briefFaults happen amid lags, which also last through the adoption and the restart.
func (w *world) strikeBriefly(m *machine) {
	if w.history.unreplicated {
		w.awaitSettled()
	} else {
		w.awaitSafeToStop(m)
	}
	defer w.lag()()
	repair := pick(w.random, w.devices.briefFaults)(w, m)
	w.pause(moveTime, time.Second)
	w.devices.stir()
	time.Sleep(between(w.random, time.Second, 3*time.Second))
	repair()
	for _, m := range w.members {
		w.awaitReady(m)
	}
	w.devices.probe(m)
	time.Sleep(rushTime) // while the probe has its routes, the links queue every message
}

// falter is a crash after which only a part of the node's last output has arrived.
func (w *world) falter(m *machine) func() {
	defer w.stallOutput(m)()
	return w.crash(m)
}

// falterWithSlowGuest is falter after which the links that open, which are those of the adopted home, are slower than the others.
func (w *world) falterWithSlowGuest(m *machine) func() {
	restart := w.falter(m)
	w.note("new links lag")
	old := maps.Collect(w.purposes.Range)
	restore := w.Impair(simnet.Path{Delay: func(port uint16) time.Duration {
		if old[port] == nil && w.purposeOf(port) == cluster.Link {
			return 3 * maxLag
		}
		return 0
	}}, isBetweenNodes)
	time.Sleep(time.Second)
	return func() {
		restore()
		restart()
	}
}

// falterAll is falter with a crash of all nodes, each of which then loads its own journal.
func (w *world) falterAll(m *machine) func() {
	defer w.stallOutput(m)()
	return w.blackOut(m)
}

// falterAmidMoves is a crash of a node whose moves cannot complete, because the links between the other nodes stall.
func (w *world) falterAmidMoves(m *machine) func() {
	w.note("%s: stall of the links between the other nodes", m)
	path := simnet.Path{CutIf: func(port uint16) bool { return w.purposeOf(port) == cluster.Link }}
	restore := w.Impair(path, func(from, to netip.Addr) bool { return isBetweenNodes(from, to) && !m.isEndOf(from, to) })
	for _, d := range w.devices.crowd {
		d.after(0, (*device).expectMail)
	}
	w.devices.attract(m)
	time.Sleep(between(w.random, rushTime/2, 2*rushTime))
	time.AfterFunc(maxLag, restore)
	return w.crash(m)
}

// bounce starts a crashed node again before another can adopt its home.
func (w *world) bounce(m *machine) func() {
	w.falter(m)()
	return func() {}
}

// falterWithAdopter has a second node crash just after the adopted home has begun to open its links.
func (w *world) falterWithAdopter(m *machine) func() {
	restart := w.falter(m)
	select {
	case <-w.linking:
	case <-time.After(5 * time.Second):
	}
	w.pause(moveTime, rushTime, 3*rushTime)
	defer restart()
	return w.crash(pick(w.random, w.running()))
}

// resetLinks stalls only the links of a node, until they time out. The node stays up, and has to make up for what it has missed.
func (w *world) resetLinks(m *machine) func() {
	w.awaitBusy(m)
	path := simnet.Path{CutIf: func(port uint16) bool { return w.purposeOf(port) == cluster.Link }}
	defer time.Sleep(3 * time.Second)
	return w.breakLinks(slowNetwork, m, "stalled links", path, m.isEndOf)
}
