//go:build linux && integration

package fleet

import (
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/load"
	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// The load runs in steps. Each step from firstFault to firstCalm begins with a change of a listener, a gap in the network and the next
// fault. Once every kind of fault has occurred, a step has none of these if earlier faults have used up its time, as they do in a short run.
const (
	steps      = 24
	firstFlood = 1
	firstFault = 2
	quotaRaise = 7 // from here on, the noisy tenant may fill the stores
	firstCalm  = 20
	firstQuiet = 22 // the flood has ended
)

// faultKinds is the number of cases in injectFault. Their order keeps nodes from leaving while their sinks wait for the database.
const faultKinds = 9

// injectFaults lets the load run for its duration, with one sample in each step. The first node is stopped only by the first fault,
// so that its figures show almost a whole run.
func (r *run) injectFaults() {
	random := rand.New(rand.NewPCG(*seed, 0))
	var samples []usage
	injected := 0
	for step := range steps {
		began := time.Now()
		r.beginStep(step)
		end := r.begun.Add(*duration * time.Duration(step+1) / steps)
		if step >= firstCalm {
			end = began.Add(*duration / steps)
		} else if step >= firstFlood {
			r.noisy.forgetSessions()
		}
		if step >= firstFault && step < firstCalm {
			if began.After(end) && injected >= faultKinds {
				r.logf("step %d has no fault, because its time has passed", step)
				samples = append(samples, r.nodes[0].usage())
				continue
			}
			r.changeListener(injected)
			r.injectGap(injected, random)
			r.injectFault(injected, random)
			r.checkFleet()
			injected++
		}
		time.Sleep(time.Until(end))
		samples = append(samples, r.sample("load")[0])
		if r.verdict() != "" && !r.t.Failed() {
			r.t.Errorf("first violations:\n%s", r.verdict()) // the run goes on, because it may find more
		}
	}
	r.calmWithoutFlood.to = time.Now()
	r.checkLevel(samples[:steps/2], samples[steps/2:])
	if r.drains == 0 || r.rollingRestarts == 0 || r.streamMoves == 0 || r.removals == 0 {
		r.t.Error("the run lacks a drain, a rolling restart, a move of a stream or the removal of a node; raise -duration")
	}
}

// beginStep makes the changes that last for several steps.
func (r *run) beginStep(step int) {
	switch step {
	case firstFlood:
		r.awaitSensors()
		r.deleteDevice(r.enrollDevice())
		r.logf("the flood begins")
		r.noisy.startFlood()
	case 4, 15:
		r.burst()
	case 5: // the drain of this step may delete its queues
		r.awaitQuotaCheck()
	case quotaRaise:
		r.awaitQuotaCheck()
		r.logf("the quota of the noisy tenant is raised")
		r.space.raised.Store(true)
		testkit.Must(r.t, r.nodes[0].ctl("tenants", "set", noisyTenant, "--max-storage", fmt.Sprint(storeSize)))
	case 10:
		r.logf("the database stops")
		r.databaseDown.Store(true)
		r.database.Stop()
	case 12:
		r.logf("the database starts")
		r.database.Start()
	case 13:
		time.Sleep(15 * time.Second) // a run that is behind its schedule has only just restarted the database
		r.databaseDown.Store(false)
	case firstCalm:
		r.calmWithFlood.from = time.Now()
	case firstQuiet:
		r.logf("the flood ends")
		r.noisy.endFlood()
		r.calmWithFlood.to, r.calmWithoutFlood.from = time.Now(), time.Now()
	}
}

// injectFault injects the fault with the given number, and waits until the cluster has recovered.
func (r *run) injectFault(number int, random *rand.Rand) {
	n, downtime := r.nodes[1+random.IntN(2)], time.Duration(random.Int64N(int64(*duration/200)))
	switch number % faultKinds {
	case 0:
		nodes := r.nodes
		if number > 0 {
			nodes = nodes[1:]
		}
		for _, n := range nodes {
			r.interrupt("rolling restart: stop", n, 0, r.stop)
		}
		r.rollingRestarts++
	case 1:
		r.interrupt("kill", n, downtime, func(n *node) {
			n.Kill()
			r.checkStore(n)
		})
	case 2:
		ends := r.busiestOf(r.nodes)
		r.breakLink(ends[0], ends[1], downtime)
	case 3:
		r.drain(slices.MaxFunc(r.nodes, func(a, b *node) int { return a.streams() - b.streams() }), downtime)
	case 4:
		r.interrupt("stop", n, downtime, r.stop)
	case 5:
		r.addAndRemoveNode(n)
	case 6:
		r.interrupt("wipe", n, downtime, func(n *node) {
			n.Kill()
			testkit.Must(r.t, n.Wipe())
		})
	case 7:
		r.leaveAndRejoin(r.busiestOf(r.nodes[1:])[0], downtime)
	case 8:
		r.pause(r.busiestOf(r.nodes[1:])[0], downtime)
	}
}

// pause suspends a node until the others have taken over and have served all sensors for the downtime. The node then wakes up with
// connections, wills and CONNECT packets that are out of date.
func (r *run) pause(n *node, downtime time.Duration) {
	r.logf("pause %s", n.Name)
	r.faults.Add(1)
	defer r.outages.excuse(n, time.Now())()
	testkit.Must(r.t, n.Pause())
	time.Sleep(2 * gapAftermath) // the load balancer has closed its connections by then
	r.awaitSensors()
	time.Sleep(downtime)
	r.logf("resume %s", n.Name)
	testkit.Must(r.t, n.Resume())
	r.awaitHealthy()
	r.pauses++
	r.faults.Add(1)
}

// leaveAndRejoin takes a running node out of the cluster, deletes a device that the node knows, and lets the node join again.
func (r *run) leaveAndRejoin(n *node, downtime time.Duration) {
	doomed := r.enrollDevice()
	r.logf("%s leaves", n.Name)
	r.faults.Add(1)
	endExcuse := r.outages.excuse(n, time.Now())
	r.awaitDrained(n)
	testkit.Must(r.t, n.ctl("cluster", "leave"))
	endExcuse()
	r.deleteDevice(doomed)
	r.expectRefusal(n, r.login(modestTenants[0], 0)) // a retired node serves nobody
	r.awaitSensors()
	time.Sleep(downtime)
	r.logf("%s rejoins", n.Name)
	testkit.Must(r.t, n.ctl("cluster", "join", r.nodes[0].Name))
	r.awaitHealthy()
	r.rejoins++
	r.faults.Add(1)
}

// awaitSensors waits until all sensors are connected.
func (r *run) awaitSensors() {
	for _, m := range r.modest {
		testkit.Must(r.t, testkit.Poll(r.t.Context(), recoveryTimeout, func() error {
			for _, p := range m.publishers {
				if !p.Connected() {
					return fmt.Errorf("%s of %s is still offline", p.ID, m.name)
				}
			}
			return nil
		}))
	}
}

// checkFleet checks the statuses after a fault, because the next fault could replace a wrong one.
func (r *run) checkFleet() {
	r.awaitSensors()
	for _, m := range r.modest {
		m.checkStatuses(load.Online)
	}
	r.checkListener(r.nodes...)
	needless := r.outages.needless()
	if len(needless) > r.explained {
		device := needless[r.explained].device
		events, _ := r.nodes[0].Ctl("events", device).CombinedOutput() // the output has any error
		r.logf("%s was disconnected needlessly:\n%s", device, events)
		r.explained = len(needless)
	}
	r.logf("so far %d wrong statuses, %d wrong admissions and %d needless disconnects; %v", r.wrongStatuses, r.admissions.wrong.Load(), len(needless), &r.outages)
}

// addAndRemoveNode adds an empty fourth node, restarts n so that the load balancer sends its clients there, and removes the fourth node.
func (r *run) addAndRemoveNode(n *node) {
	r.logf("add %s, restart %s, and remove %[1]s", r.spare.Name, n.Name)
	r.faults.Add(1)
	r.spare.start()
	r.awaitHealthy(r.spare)
	endExcuse := r.outages.excuse(n, time.Now())
	r.stop(n)
	endExcuse()
	n.start()
	r.awaitHealthy(r.spare)
	r.awaitSensors()
	r.checkListener(r.spare)
	values, err := r.spare.metrics()
	testkit.Must(r.t, err)
	if values["emqx_connections_count"] == 0 {
		r.t.Errorf("%s has got no clients", r.spare.Name)
	}
	defer r.outages.excuse(r.spare, time.Now())()
	r.awaitDrained(r.spare)
	testkit.Must(r.t, r.spare.ctl("cluster", "leave"))
	testkit.Must(r.t, r.spare.Stop())
	testkit.Must(r.t, os.RemoveAll(r.spare.Dir))
	r.awaitHealthy()
	r.removals++
	r.faults.Add(1)
}

// interrupt ends the process of a node, and starts another after the downtime.
func (r *run) interrupt(name string, n *node, downtime time.Duration, end func(*node)) {
	r.logf("%s %s, and start it after %v", name, n.Name, downtime.Round(time.Second))
	r.faults.Add(1)
	endExcuse := r.outages.excuse(n, time.Now())
	end(n)
	endExcuse()
	time.Sleep(downtime)
	n.start()
	r.awaitHealthy()
	r.faults.Add(1)
}

// roomWait returns how long the operator watches a drain before making room for it.
func roomWait() time.Duration { return max(*duration/steps/4, 10*time.Second) }

// makeRoom deletes the queues of the noisy tenant if they fill a store, and reports whether it did. Such a store takes no long queue
// from another node, so a drain may be unable to end.
func (r *run) makeRoom(reason string) bool {
	isCrowded := func(n *node) bool {
		values, err := n.metrics()
		return err == nil && values["lacewing_store_live_bytes"] > firstQuota
	}
	if !slices.ContainsFunc(r.nodes, isCrowded) {
		return false
	}
	r.logf("the sessions of the noisy tenant are deleted: %s", reason)
	r.noisy.deleteSessions()
	r.cleanups++
	return true
}

// stop shuts a node down gracefully, which moves its streams.
func (r *run) stop(n *node) {
	elsewhere := func() (count int) {
		for _, other := range r.nodes {
			if other != n {
				count += other.streams()
			}
		}
		return count
	}
	before := elsewhere()
	testkit.Must(r.t, n.Stop())
	r.streamMoves += elsewhere() - before
	r.checkStore(n)
}

// drain moves everything away from a node, and lets it accept clients again after the downtime.
func (r *run) drain(n *node, downtime time.Duration) {
	r.logf("drain %s with %d streams, and end that after %v", n.Name, n.streams(), downtime.Round(time.Second))
	r.faults.Add(1)
	endExcuse := r.outages.excuse(n, time.Now())
	r.awaitDrained(n)
	time.Sleep(downtime)
	endExcuse()
	testkit.Must(r.t, n.Request("DELETE", "/api/node/cluster/drain", nil, nil))
	r.awaitHealthy()
	r.faults.Add(1)
}

// awaitDrained begins to drain a node, and waits until that is done.
func (r *run) awaitDrained(n *node) {
	began, streams, madeRoom := time.Now(), n.streams(), false
	testkit.Must(r.t, n.Request("POST", "/api/node/cluster/drain", nil, nil))
	for {
		var status api.ClusterStatus
		testkit.Must(r.t, n.Get("/api/node/cluster", &status))
		d, note := status.Drain, ""
		if d == nil {
			r.t.Fatalf("the drain of %s has stopped", n.Name)
		} else if d.Note != nil {
			note = *d.Note
		}
		if d.Done {
			r.logf("the drain took %v", time.Since(began).Round(time.Second))
			r.drains++
			r.streamMoves += streams
			if left := n.streams(); left > 0 {
				r.operator.Broken("%s still has %d streams after its drain", n.Name, left)
			}
			break
		}
		if time.Since(began) > recoveryTimeout {
			r.operator.Broken("the drain of %s does not end: %d sessions and %d messages remain: %s", n.Name, d.Sessions, d.Messages, note)
			break
		}
		lacksRoom := strings.Contains(note, "store.max_bytes") || strings.Contains(note, "nearly full")
		if !madeRoom && lacksRoom && time.Since(began) > roomWait() {
			madeRoom = r.makeRoom(note)
		}
		time.Sleep(time.Second)
	}
}

// streams returns the number of streams whose home is the node.
func (n *node) streams() (count int) {
	values, err := n.metrics()
	testkit.Must(n.t, err)
	for name := range values {
		if strings.HasPrefix(name, "lacewing_stream_messages{") {
			count++
		}
	}
	return count
}
