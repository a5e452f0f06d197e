package simulation

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/cluster"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/simnet"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// These tests require that a device's status and session belong to its current connection.

// connectTimeout is how long a device waits for the CONNACK of a frozen node.
const connectTimeout = 2 * time.Second

// freeze pauses a process as its peers see it: its host accepts connections, but nothing is read or written. Its timers continue, so it
// can also conclude that it has lost its quorum. Some devices try it, give up, and connect elsewhere.
func (w *world) freeze(m *machine) func() {
	thaw := w.Impair(simnet.Path{CutIf: func(uint16) bool { return true }}, m.isEndOf)
	m.frozen.Store(true)
	if ds := w.devices; ds != nil {
		for _, d := range drawSome(w.random, slices.Concat(ds.random, ds.crowd)) {
			d.order(func(d *device) {
				d.nextNode = m
				d.link.end(dropped)
			})
		}
	}
	return w.beginFault(partition, m, "paused", func() {
		m.frozen.Store(false)
		thaw()
	})
}

// goOnline connects a device that has the retained will "offline", and has it publish "online".
func (w *world) goOnline(m *machine, id string, qos packet.QoS) client {
	w.t.Helper()
	c := w.connectDevice(m, id)
	testkit.Must(w.t, c.Publish("status/"+id, qos, true, "online"))
	return c
}

func (w *world) wantStatus(id, want string) {
	w.t.Helper()
	for _, m := range w.members {
		if got := m.Engine.Load().RetainedOf("status/" + id); got == nil || string(got.Payload) != want {
			w.t.Errorf("the status of %s on %s is %+v, want %s", id, m, got, want)
		}
	}
}

// sendAndClose writes packets at once, and closes the connection without reading.
func (w *world) sendAndClose(m *machine, packets ...packet.Packet) {
	socket, err := w.dial(m.Address(mqttPort))
	testkit.Must(w.t, err)
	conn := testclient.New(socket, packet.V5)
	defer conn.Close()
	for _, p := range packets {
		testkit.Must(w.t, conn.Send(p))
	}
}

// The old wills are published when the crashed node returns, so the devices have to announce themselves after that.
func TestStatusAfterOneOfTwoNodesCrashed(t *testing.T) {
	runNodes(t, 1, mix{nodes: 2}, func(w *world) {
		const n = 20
		w.awaitSettled()
		time.Sleep(spreadTime)
		for i := range n {
			w.goOnline(w.members[1], fmt.Sprint(i), 1)
		}
		restart := w.crash(w.members[1])
		time.Sleep(14 * time.Second)
		for i := range n {
			c := w.goOnline(w.members[0], fmt.Sprint(i), 1)
			w.background.Go(func() {
				<-c.Over()
				d := (&devices{w: w}).newDevice(fmt.Sprint(i), 0)
				for w.ctx.Err() == nil && !d.act(func(*device) {}) {
					time.Sleep(10 * time.Millisecond)
					d.connect(w.members[i%2])
				}
				d.act(func(d *device) {
					d.send(&packet.Publish{Topic: fmt.Append(nil, "status/", i), Retain: true, Payload: []byte("online")})
				})
			})
		}
		restart()
		time.Sleep(20 * time.Second)
		for i := range n {
			w.wantStatus(fmt.Sprint(i), "online")
		}
	})
}

// The longer pause makes the node accept clients without a claim.
func TestAbandonedConnectHasNoEffect(t *testing.T) {
	subscribe := &packet.Subscribe{PacketID: 1, Filters: []packet.Subscription{{Filter: "other"}}}
	sequels := [][]packet.Packet{nil, {&packet.Disconnect{}}, {subscribe, &packet.Pingreq{}}}
	runCluster(t, 1, nil, func(w *world) {
		for _, pause := range []time.Duration{3 * time.Second, 8 * time.Second} {
			a, paused, _ := w.leaderFirst()
			retries := map[string]client{}
			for i := range 2 * len(sequels) { // they connect first, because a claim may need the paused node
				id := fmt.Sprint(pause, i)
				retries[id] = w.goOnline(a, id, 1)
				retries[id].subscribe(pause.String(), 1)
			}
			thaw := w.freeze(paused)
			for i := range 2 * len(sequels) {
				hello := packet.Connect{Version: packet.V5, ClientID: fmt.Sprint(pause, i), CleanStart: true, SessionExpiry: uint32(i % 2 * longExpiry)}
				hello.Will = &packet.Will{Topic: "status/" + hello.ClientID, Payload: []byte("offline"), QoS: 1, Retain: true}
				w.sendAndClose(paused, append([]packet.Packet{&hello}, sequels[i/2]...)...)
			}
			sensor := &packet.Connect{Version: packet.V5, ClientID: "sensor", CleanStart: true, Will: &packet.Will{Topic: "unused"}}
			reading := &packet.Publish{Topic: []byte(pause.String()), Payload: []byte("reading"), QoS: 1, PacketID: 1}
			if pause < 4*time.Second {
				w.sendAndClose(paused, sensor, reading, &packet.Disconnect{})
			}
			time.Sleep(pause)
			thaw()
			time.Sleep(10 * time.Second)
			if pause >= 4*time.Second {
				w.sendAndClose(a, sensor, reading, &packet.Disconnect{})
			}
			for id, c := range retries {
				c.want(pause.String(), "reading")
				w.wantStatus(id, "online")
			}
		}
	})
}

func TestPausedNodes(t *testing.T) {
	simulate(t, 1, func(w *world) {
		w.suffer((*world).freeze, w.members[0], 4*time.Second)
		w.suffer((*world).freeze, w.members[1], 7*time.Second)
	})
}

// A node that is cut off accepts clients, which then stay, die, or move to the nodes that have the quorum.
func TestUnclaimedConnections(t *testing.T) {
	settings := map[string]string{"cluster.replication.copies": "1", "cluster.takeover.wait_home": "0", "cluster.minority.connect": "allow"}
	runCluster(t, 1, settings, func(w *world) {
		a, _, c := w.leaderFirst()
		for _, id := range []string{"cleaned", "resumed"} {
			w.connect(a, id, false).Leave()
		}
		heal := w.isolate(c)
		time.Sleep(15 * time.Second)
		stays, dies, moves := w.goOnline(c, "stays", 1), w.goOnline(c, "dies", 1), w.goOnline(c, "moves", 1)
		persistent := w.connect(c, "persistent", false)
		persistent.subscribe("t", 1)
		for _, id := range []string{"cleaned", "resumed"} {
			w.connect(c, id, true).Leave()
		}
		time.Sleep(time.Second)
		w.connect(a, "resumed", false).Leave()
		moved := w.goOnline(a, "moves", 1)
		dies.Close()
		moves.Close()
		time.Sleep(time.Second)
		heal()
		time.Sleep(15 * time.Second)
		if stays.isOpen() || persistent.isOpen() || !moved.isOpen() {
			w.t.Errorf("open: unclaimed %t and %t, claimed %t", stays.isOpen(), persistent.isOpen(), moved.isOpen())
		}
		for id, status := range map[string]string{"stays": "online", "dies": "offline", "moves": "online"} {
			w.wantStatus(id, status)
		}
		for id, want := range map[string]bool{"cleaned": false, "resumed": true} {
			if _, exists := a.Engine.Load().Session(id); exists != want {
				w.t.Errorf("the session of %s exists: %t", id, exists)
			}
		}
		moved.publish("t", 1, "queued")
		w.connect(a, "persistent", false).want("t", "queued")
	})
}

// The quorum returns before the link to the node that has the sessions which the clean starts have replaced.
func TestUnclaimedCleanStartWaitsForLink(t *testing.T) {
	for _, copies := range []string{"1", "3"} {
		t.Run("copies="+copies, func(t *testing.T) {
			runCluster(t, 1, map[string]string{"cluster.replication.copies": copies}, func(w *world) {
				a, b, c := w.leaderFirst()
				ids := strings.Fields("d1 d2 d3 d4 d5 d6")
				for _, id := range ids {
					w.connect(b, id, false).Leave()
				}
				heal, repairLink := w.separateAll(a), w.cutBetween(b, c)
				time.Sleep(15 * time.Second)
				for _, id := range ids {
					w.connect(c, id, true).Leave()
				}
				heal()
				time.Sleep(5 * time.Second)
				repairLink()
				time.Sleep(15 * time.Second)
				for _, m := range w.members {
					if _, n := m.Engine.Load().Sessions(0, 1); n > 0 {
						w.t.Errorf("%s still has %d sessions", m, n)
					}
				}
			})
		})
	}
}

func TestUnclaimedCleanStartWithoutLinkIsLogged(t *testing.T) {
	runUnreplicated(t, func(w *world) {
		a, b, c := w.leaderFirst()
		w.connect(b, "device", false).Leave()
		heal, repairLink := w.separateAll(a), w.cutBetween(b, c)
		time.Sleep(15 * time.Second)
		w.connect(c, "device", true).Leave()
		heal()
		time.Sleep(20 * time.Second)
		repairLink()
		if !strings.Contains(w.log.String(), "an earlier session may remain") {
			w.t.Error("no node has logged that the replaced session remains")
		}
	})
}

// The quorum returns before the routes that the wills need, and the devices are online on another node by then.
func TestUnclaimedWillDoesNotOutlastItsClaim(t *testing.T) {
	runUnreplicated(t, func(w *world) {
		a, b, c := w.leaderFirst()
		rejoin, repairLink := w.isolate(c), w.cutBetween(b, c)
		time.Sleep(15 * time.Second)
		online := make([]bool, 40)
		for i := range online {
			w.goOnline(c, fmt.Sprint(i), 1).Close()
		}
		rejoin()
		time.Sleep(20 * time.Second)
		var wg sync.WaitGroup
		for i := range online {
			wg.Go(func() { // the broken link can keep some of them out
				d := (&devices{w: w}).newDevice(fmt.Sprint(i), 0)
				d.connect(a)
				online[i] = d.act(func(d *device) {
					d.send(&packet.Publish{Topic: fmt.Append(nil, "status/", i), Retain: true, Payload: []byte("online")})
				})
			})
		}
		wg.Wait()
		repairLink()
		w.awaitCalm()
		if !slices.Contains(online, true) {
			w.t.Error("no device was accepted")
		}
		for i := range online {
			if online[i] {
				w.wantStatus(fmt.Sprint(i), "online")
			}
		}
	})
}

// A replicated node also serves clean sessions without a quorum, and has them reconnect afterward.
func TestReplicatedNodeAcceptsCleanSessionsWithoutQuorum(t *testing.T) {
	runCluster(t, 1, nil, func(w *world) {
		a, _, c := w.leaderFirst()
		older := w.goOnline(a, "device", 1)
		heal := w.separateAll(a)
		time.Sleep(7 * time.Second)
		unclaimed := w.goOnline(c, "device", 0)
		heal()
		time.Sleep(15 * time.Second)
		if unclaimed.isOpen() {
			w.t.Error("the unclaimed connection outlasts the return of the quorum")
		}
		w.goOnline(c, "device", 1)
		time.Sleep(spreadTime)
		if older.isOpen() {
			w.t.Error("the older connection outlasts the reconnect")
		}
		w.wantStatus("device", "online")
	})
}

// The node has a claim, but cannot commit. A CONNACK would promise a will, or the end of a session, that a crash then undoes.
func TestCleanConnackWaitsForHoldingJournal(t *testing.T) {
	runCluster(t, 1, nil, func(w *world) {
		_, m, _ := w.leaderFirst()
		w.connect(m, "persistent", false).Leave()
		publisher := w.connect(m, "publisher", true)
		for name, connect := range map[string]func(){
			"a will":        func() { w.connectDevice(m, "device") },
			"a clean start": func() { w.connect(m, "persistent", true) },
		} {
			repair := w.stallDisks(m)
			w.background.Go(func() { _ = publisher.Publish("t", 1, true, name) }) // it only makes the journal wait
			for !m.Engine.Load().IsHolding() {
				time.Sleep(pollInterval)
			}
			time.AfterFunc(time.Second, repair)
			connect()
			if m.Disk.Stalled.Load() {
				w.t.Errorf("%s was acknowledged before its commit", name)
			}
			time.Sleep(deliveryTime)
		}
		w.crash(m)()
		w.awaitSettled()
		time.Sleep(deliveryTime)
		w.wantStatus("device", "offline")
	})
}

// The wills are still on a link when their node shuts down. The devices wait until that node or its adopter has sent them.
func TestWillsKeepTheirOrderInShutdownWithBrokenLink(t *testing.T) {
	for name, tt := range map[string]struct{ downtime, linkDelay time.Duration }{
		"restart":   {6 * time.Second, 0},
		"late link": {6 * time.Second, 2 * time.Second},
		"adoption":  {25 * time.Second, 0},
	} {
		t.Run(name, func(t *testing.T) {
			runCluster(t, 1, nil, func(w *world) {
				const n = 12
				next, home, other := w.leaderFirst()
				watcher := w.connect(other, "watcher", true)
				watcher.subscribe("status/#", 1)
				for i := range n {
					w.connectDevice(home, fmt.Sprint(i))
				}
				repair := w.cutBetween(home, other)
				restart := w.shutDownNode(home)
				repair()
				var wg sync.WaitGroup
				for i := range n {
					wg.Go(func() { w.announceOnline(next, fmt.Sprint(i)) })
				}
				time.Sleep(tt.downtime)
				links := simnet.Path{CutIf: func(port uint16) bool { return w.purposeOf(port) == cluster.Link }}
				time.AfterFunc(tt.linkDelay, w.Impair(links, func(from, to netip.Addr) bool { return from == home.IP && to == other.IP }))
				restart()
				wg.Wait()
				w.awaitCalm()
				got := map[string][]string{}
				for len(watcher.Messages()) > 0 {
					m := <-watcher.Messages()
					got[m.Topic] = append(got[m.Topic], m.Payload)
				}
				for i := range n {
					if seen := got[fmt.Sprint("status/", i)]; !slices.Equal(slices.Compact(seen), []string{"offline", "online"}) {
						w.t.Errorf("device %d was reported as %q (the watcher is connected: %t)", i, seen, watcher.isOpen())
					}
				}
			})
		})
	}
}

// announceOnline connects a clean session, also after refusals, and publishes its retained status.
func (w *world) announceOnline(m *machine, id string) {
	w.await(id+" is online", func() error {
		socket, err := w.dial(m.Address(mqttPort))
		if err != nil {
			return err
		}
		conn, err := testclient.Over(socket, packet.Connect{Version: packet.V311, ClientID: id, CleanStart: true})
		if err != nil {
			return err
		}
		return testclient.Run(conn, 0).Publish("status/"+id, 1, true, "online")
	})
}

// A node that restarts before it is marked down still owns its shards, but the backup owners publish the wills of its clients.
func TestStatusAfterQuickRestartWithoutReplication(t *testing.T) {
	runUnreplicated(t, func(w *world) {
		const n = 40
		next, home, _ := w.leaderFirst()
		for i := range n {
			w.goOnline(home, fmt.Sprint(i), 1)
		}
		time.Sleep(spreadTime)
		restart := w.crash(home)
		var wg sync.WaitGroup
		for i := range n {
			time.Sleep(7 * time.Millisecond) // it spreads the retries of their claims
			wg.Go(func() { w.announceOnline(next, fmt.Sprint(i)) })
		}
		restart()
		wg.Wait()
		w.awaitCalm()
		for i := range n {
			w.wantStatus(fmt.Sprint(i), "online")
		}
	})
}
