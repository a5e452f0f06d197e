package simulation

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/simnet"
	"github.com/lacewing-mqtt/lacewing/engine"
	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// The tests in this file are scenarios that once violated a guarantee, or that the random operator reaches only now and then.

// A node behind slow links gets ready in the end, and only when it has the subscriptions and the retained messages.
func TestSlowStart(t *testing.T) {
	simulateWith(t, 1, fleetMix(), func(w *world) { w.addSeeded(slowBandwidth) })
}

// A commit that takes longer to cross a link than any timeout of the journal succeeds, and raises no critical alarm.
func TestSlowCommit(t *testing.T) {
	runCluster(t, 1, nil, func(w *world) {
		m := w.members[0]
		w.awaitSettled()
		c := w.connect(m, "c", false)
		c.subscribe("large", 1)
		w.setPaths(m, simnet.Path{Bandwidth: slowBandwidth})
		c.publish("large", 1, strings.Repeat("x", 20*slowBandwidth))
		w.collect(1, c)
	})
}

// A join returns only when the node has the subscriptions and the retained messages.
func TestSlowJoin(t *testing.T) {
	simulateWith(t, 1, fleetMix(), func(w *world) { w.addManual(slowBandwidth) })
}

// A cluster tolerates a crash as soon as a leave has succeeded, even if the copies take long to reach their new node. The node
// that waits for them raises no critical alarm.
func TestCrashAfterLeave(t *testing.T) {
	simulateWith(t, 1, fleetMix(), func(w *world) {
		w.addSeeded(0)
		w.awaitSettled()
		owner := w.members[0]
		status, err := owner.status()
		testkit.Must(w.t, err)
		home := status.Replication.Homes[slices.IndexFunc(status.Replication.Homes, func(h api.Home) bool { return h.Owner == owner.Name })]
		var voters []*machine
		var restore func()
		for _, m := range without(w.members, owner) {
			if slices.ContainsFunc(home.Copies, func(k api.HomeCopy) bool { return k.Node == m.Name }) {
				voters = append(voters, m)
			} else {
				restore = w.throttle(m, slowBandwidth)
			}
		}
		recovery := time.AfterFunc(30*time.Second, w.Heal) // with the devices' traffic, the copies can take longer than a step may
		w.remove(voters[0])
		recovery.Stop()
		restore()
		w.crashUntilServed(voters[1])
	})
}

// A follower dials its leader if its answer is ready while it has no connection. A node that has left must not go on leading its
// journal over such a connection.
func TestLeaveAfterFollowersHaveDialed(t *testing.T) {
	runCluster(t, 1, nil, func(w *world) {
		w.awaitSettled()
		leader := w.members[0]
		c := w.connect(leader, "c", false)
		c.subscribe("t", 1)
		for _, follower := range w.members[1:] {
			follower.Disk.SyncTime.Store(int64(4 * time.Second))
			c.publish("t", 1, "x")
			time.Sleep(pollInterval) // the entry arrives
			w.SetPath(leader.IP, follower.IP, simnet.Path{Cut: true})
			time.Sleep(3800 * time.Millisecond)
			// The sync ends during the leader's handshake, so the follower's connection is the newer one, and stays.
			w.SetPath(leader.IP, follower.IP, simnet.Path{Latency: 100 * time.Millisecond})
			follower.Disk.SyncTime.Store(int64(normalSync))
			time.Sleep(2 * time.Second)
			w.Heal()
			w.awaitSettled()
		}
		w.command(leader, "cluster", "drain")
		w.remove(leader)
	})
}

// Each node is cut off in turn while its clients publish.
func TestIsolatedNodes(t *testing.T) {
	simulate(t, 1, func(w *world) {
		for _, m := range w.members {
			w.suffer((*world).isolate, m, 7*time.Second)
		}
	})
}

// Messages wait for a link that is broken in one direction, and sessions move afterward.
func TestBrokenLinks(t *testing.T) {
	simulate(t, 1, func(w *world) {
		for _, m := range w.members {
			w.suffer((*world).cutLinkOneWay, m, 7*time.Second)
		}
	})
}

// The devices of a node that fails return at once, and their wills still come first.
func TestWillsOfAFailedNode(t *testing.T) {
	simulate(t, 1, func(w *world) {
		for _, f := range []fault{(*world).crash, (*world).powerOff} {
			for _, m := range w.members[:2] {
				w.suffer(f, m, 7*time.Second)
			}
		}
	})
}

// A QoS 2 message expires after its client has received it. The client still gets the PUBREL when its session has moved.
func TestExpiredMessageIsReleasedAfterMove(t *testing.T) {
	runCluster(t, 1, nil, func(w *world) {
		w.awaitSettled()
		d := (&devices{w: w}).newDevice("device", longExpiry)
		d.connect(w.members[0])
		testkit.Must(w.t, d.complete(func(d *device) { d.subscribe("", "t/", 2, nil) }))
		d.act(func(d *device) {
			d.publish(message{topic: "t/x", qos: 2, expiry: 1})
			d.link.credit = 0
		})
		time.Sleep(timerSlack)
		d.act(func(d *device) { d.link.end(dropped) })
		d.connect(w.members[1])
		time.Sleep(spreadTime)
		w.history.update(func() {
			if s := d.session; len(s.deliveries) != 1 || len(s.unreleased) != 0 {
				w.t.Errorf("the client got %v, and awaits the release of %v", s.deliveries, s.unreleased)
			}
		})
	})
}

// A link repeats a message after a crash, when the message has expired.
func TestLinkDoesNotDeliverExpiredRepetition(t *testing.T) {
	runUnreplicated(t, func(w *world) {
		_, from, to := w.leaderFirst()
		subscriber := w.connect(to, "subscriber", false)
		subscriber.subscribe("t", 2)
		d := (&devices{w: w}).newDevice("device", 0)
		d.connect(from)
		w.SetPath(from.IP, to.IP, cut)
		testkit.Must(w.t, d.complete(func(d *device) { d.publish(message{topic: "t", qos: 2, expiry: 2}) }))
		time.Sleep(spreadTime)
		restart := w.crash(from)
		w.Heal()
		time.Sleep(2 * timerSlack)
		restart()
		w.awaitReady(from)
		w.connect(from, "publisher", true).publish("t", 2, "current")
		subscriber.want("t", "current")
		if n := to.Engine.Load().Metrics()[engine.MessagesExpired]; n != 1 {
			w.t.Errorf("the subscriber's node has counted %d expired messages", n)
		}
	})
}

// The metadata that a node has missed takes longer to cross its link than one Raft call may take.
// The start waits for it, because the election of the node's journal needs the same link.
func TestMetadataCatchesUpOnSlowLink(t *testing.T) {
	runCluster(t, 1, map[string]string{"cluster.start_wait": "1m"}, func(w *world) {
		leader, m, _ := w.leaderFirst()
		m.Stop()
		for i := range 100 {
			w.command(leader, "acl", "user", "set", fmt.Sprint("user", i), "allow all "+commandPrefix(i)+"#")
		}
		w.throttle(m, slowBandwidth)
		m.start()
		w.awaitReady(m)
	})
}

// A session expires while it moves. Other nodes find the session that replaces it.
func TestSessionExpiresDuringMove(t *testing.T) {
	runCluster(t, 1, nil, func(w *world) {
		w.awaitSettled()
		for _, id := range []string{"a", "b", "c"} { // the timer of one may fire first
			d := (&devices{w: w}).newDevice(id, 1)
			for _, m := range w.members {
				d.connect(m)
				d.act(func(d *device) {
					d.hello.SessionExpiry = longExpiry
					d.link.end(disconnected)
				})
				time.Sleep(time.Second)
			}
			if !d.link.present {
				w.t.Errorf("%s has found no session", id)
			}
		}
	})
}

// A replay does not get a message that was retained before its stream existed, while all other subscriptions do.
func TestStreamBeginsAfterRetainedMessage(t *testing.T) {
	simulate(t, 1, func(w *world) {
		w.devices.publishByAPI(w.members[0], message{topic: "data/early", qos: 1, retain: true})
		time.Sleep(spreadTime)
		w.changeStream(w.members[0])
	})
}

// The model is told of no fault, so the servers owe full service while a link to the tiebreaker is broken or slow.
func TestServersDoWithoutTheirTiebreaker(t *testing.T) {
	x := smallMix()
	x.hasTiebreaker = true
	simulateWith(t, testkit.RandomSeed(t), x, func(w *world) {
		tiebreaker := w.members[slices.IndexFunc(w.members, func(m *machine) bool { return m.isTiebreaker.Load() })]
		w.faulted.Store(true) // a tiebreaker that is cut off from the leader raises an alarm
		for i, path := range []simnet.Path{cut, cut, {Latency: 300 * time.Millisecond}} {
			server := w.servers()[i%2]
			w.note("the path between %s and %s is %+v", server, tiebreaker, path)
			restore := w.Impair(path, func(from, to netip.Addr) bool { return server.isEndOf(from, to) && tiebreaker.isEndOf(from, to) })
			w.stirInStages(3)
			restore()
			w.awaitSettled()
		}
	})
}
