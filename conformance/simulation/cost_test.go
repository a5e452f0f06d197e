package simulation

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"sync"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/cluster/registry"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/simnet"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// These tests count the round trips and the syncs of MQTT operations. Computing takes no simulated time, so the counts do not depend
// on the machine. Run them with -v to see the counts.

const regionRoundTrip = 50 * time.Millisecond

// spread gives all pairs of nodes a round-trip time, and waits until they have measured it.
func (w *world) spread(roundTrip time.Duration) {
	w.Impair(simnet.Path{Latency: roundTrip/2 - latency}, func(from, to netip.Addr) bool { return from != devicesHost && to != devicesHost })
	time.Sleep(10 * time.Second)
}

// keepBusy has each node publish about 50 QoS 1 messages per second for a persistent subscriber on the next one.
func (w *world) keepBusy() (stop func()) {
	ctx, cancel := context.WithCancel(w.ctx)
	for i, m := range w.members {
		topic, random := fmt.Sprint("busy/", i), rand.New(rand.NewPCG(w.seed, uint64(i)))
		in := w.connect(w.members[(i+1)%len(w.members)], fmt.Sprint("busy-in", i), false)
		in.subscribe(topic, 1)
		out := w.connect(m, fmt.Sprint("busy-out", i), true)
		w.background.Go(func() {
			for periodic.Sleep(ctx, between(random, time.Millisecond, 40*time.Millisecond)) {
				out.Begin(topic, 1, false, "x")
				for len(in.Messages()) > 0 {
					<-in.Messages()
				}
			}
		})
	}
	return cancel
}

func (w *world) wantAtMost(what string, got, limit float64) {
	w.t.Helper()
	w.t.Logf("%s: %.2f", what, got)
	if got > limit {
		w.t.Errorf("%s: got %.2f, want at most %v", what, got, limit)
	}
}

// averageRoundTrips returns the average duration of n operations.
func averageRoundTrips(n int, operation func(i int)) float64 {
	began := time.Now()
	for i := range n {
		operation(i)
	}
	return float64(time.Since(began)) / float64(regionRoundTrip) / float64(n)
}

// averageSyncs returns the syncs that all nodes make for one of n operations, at about ten per second.
func (w *world) averageSyncs(n int, operation func(i int)) float64 {
	count := func() (syncs float64) {
		time.Sleep(3 * time.Second)
		for _, m := range w.members {
			syncs += float64(m.Disk.Syncs.Load()) - now().Seconds() // a node probes its disk once per second
		}
		return syncs
	}
	before := count()
	for i := range n {
		operation(i)
		time.Sleep(100 * time.Millisecond)
	}
	return (count() - before) / float64(n)
}

// visitOnce connects a device with a persistent session, subscribes to its own topic, and disconnects.
func (w *world) visitOnce(m *machine, device int) {
	c := w.connect(m, fmt.Sprint("device", device), false)
	c.subscribe(fmt.Sprint("commands/", device), 1)
	c.Leave()
}

func TestCostOfOperations(t *testing.T) {
	runCluster(t, 1, map[string]string{"store.segment_size": "4MB"}, func(w *world) {
		const n = 24
		a, b := w.members[0], w.members[1]
		w.awaitSettled()
		for i := range n {
			w.visitOnce(b, i)
		}
		w.wantAtMost("syncs of all nodes for a move", w.averageSyncs(n, func(i int) { w.visitOnce(a, i) }), 52)

		in, out := w.connect(b, "in", false), w.connect(a, "out", true)
		in.subscribe("lone", 1)
		syncs := w.averageSyncs(4*n, func(i int) {
			out.publish("lone", 1, i)
			in.want("lone", i)
		})
		w.wantAtMost("syncs of each node for a message", syncs/3, 2.1)

		w.spread(regionRoundTrip)
		defer w.keepBusy()()
		w.wantAtMost("round trips for a PUBACK", averageRoundTrips(2*n, func(i int) { out.publish("lone", 1, i) }), 1.2)
		w.wantAtMost("round trips for a SUBACK", averageRoundTrips(n, func(i int) { in.subscribe(fmt.Sprint("new/", i), 1) }), 2.2)
		w.wantAtMost("round trips for a move", averageRoundTrips(n, func(i int) { w.connect(b, fmt.Sprint("device", i), false) }), 8)
	})
}

// The visitors make the other nodes open their connections to the registry, as any node with clients has done. Opening one takes as long
// as a batch waits for a claim, so each of them could add a round of moves, whatever the size of the fleet.
func TestCostOfDrain(t *testing.T) {
	runCluster(t, 1, map[string]string{"store.segment_size": "4MB"}, func(w *world) {
		const n = 6000
		m := w.members[0]
		w.awaitSettled()
		var wg sync.WaitGroup
		for first := range 200 {
			wg.Go(func() {
				for i := first; i < n; i += 200 {
					w.visitOnce(m, i)
					if i < 1000 {
						w.connect(w.members[1+i%2], fmt.Sprint("visitor", i), true).Leave()
					}
				}
			})
		}
		wg.Wait()
		w.spread(regionRoundTrip)
		defer w.keepBusy()()
		w.background.Go(func() { _, _ = m.ctl("cluster", "drain") })
		e := m.Engine.Load()
		for !e.Draining() {
			time.Sleep(time.Millisecond)
		}
		began := time.Now()
		for e.GuestStatus().Sessions > 1 { // the busy subscriber can need a second round, however large the fleet is
			time.Sleep(20 * time.Millisecond)
		}
		w.wantAtMost("seconds to drain 3,000 sessions", time.Since(began).Seconds()*3000/n, 1)
	})
}

// findDevices returns the numbers of devices whose registry shards cover each pair of an owner and a next node in line equally often.
// The IDs of homes are random, so fixed numbers would have another mix in each run.
func (w *world) findDevices(perPair int) (devices []int) {
	status, err := w.members[0].status()
	testkit.Must(w.t, err)
	var homes []string
	for _, h := range status.Replication.Homes {
		homes = append(homes, h.Id)
	}
	found := map[[2]string]int{}
	for i := 0; len(devices) < perPair*len(homes)*(len(homes)-1); i++ {
		id := fmt.Sprint("device", i)
		owner := registry.Owner(id, homes...)
		if pair := [2]string{owner, registry.Owner(id, without(homes, owner)...)}; found[pair] < perPair {
			found[pair]++
			devices = append(devices, i)
		}
	}
	return devices
}

// A move waits for a third node only if that node has the client's entry in the registry.
func TestFarNodeDoesNotDelayMoves(t *testing.T) {
	runCluster(t, 1, nil, func(w *world) {
		w.awaitSettled()
		devices := w.findDevices(2)
		for _, device := range devices {
			w.visitOnce(w.members[0], device)
		}
		w.setPaths(w.members[2], simnet.Path{Latency: 5 * regionRoundTrip / 2})
		far := averageRoundTrips(len(devices), func(i int) { w.connect(w.members[1], fmt.Sprint("device", devices[i]), false) }) / 5
		w.wantAtMost("round trips to the far node for a move", far, 1.9)
	})
}

func TestCostOfListWithSilentNode(t *testing.T) {
	runCluster(t, 1, nil, func(w *world) {
		leader, silent, _ := w.leaderFirst()
		w.connect(leader, "listed", true)
		w.faulted.Store(true)
		w.setPaths(silent, simnet.Path{Cut: true})
		for _, list := range [][]string{{"clients", "list"}, {"routes", "list"}, {"broker", "metrics"}} {
			began := time.Now()
			w.command(leader, list...)
			w.wantAtMost(fmt.Sprint("seconds for ", list), time.Since(began).Seconds(), 4)
		}
	})
}
