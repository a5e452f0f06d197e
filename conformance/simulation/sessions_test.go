package simulation

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/simnet"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// These tests require that a client ID has one session.

// connectDevice connects a clean session that has the retained will "offline".
func (w *world) connectDevice(m *machine, id string) client {
	w.t.Helper()
	will := &packet.Will{Topic: "status/" + id, Payload: []byte("offline"), QoS: 1, Retain: true}
	return w.connectWith(m, packet.Connect{Version: packet.V311, ClientID: id, CleanStart: true, Will: will})
}

func (c client) isOpen() bool {
	select {
	case <-c.Over():
		return false
	default:
		return true
	}
}

// Without replication, the node that is cut off keeps its connections, because no other node adopts its home.
func TestConnectionsOnBothSidesOfPartition(t *testing.T) {
	settings := map[string]string{"cluster.replication.copies": "1", "cluster.takeover.wait_home": "0"}
	runCluster(t, 1, settings, func(w *world) {
		a, c := w.members[0], w.members[2]
		time.Sleep(10 * time.Second)
		w.noteFault("%s is cut off", c)
		w.setPaths(c, simnet.Path{Cut: true})
		time.Sleep(10 * time.Second)
		older := []client{w.connect(c, "connected", true), w.connect(c, "offline", true), w.connect(a, "clean", true)}
		time.Sleep(time.Second)
		connected, offline, clean := w.connect(a, "connected", false), w.connect(a, "offline", false), w.connect(c, "clean", true)
		connected.subscribe("t", 1)
		offline.subscribe("t", 1)
		offline.Leave()
		w.Heal()
		time.Sleep(15 * time.Second)
		if slices.ContainsFunc(append(older, clean), client.isOpen) {
			w.t.Error("an older or unclaimed connection is open")
		}
		connected.publish("t", 1, "m")
		for _, s := range []client{connected, w.connect(a, "offline", false)} {
			s.want("t", "m")
		}
	})
}

// The client reconnects to another node while the answer of its home node is delayed.
func TestDeletedSessionDoesNotResume(t *testing.T) {
	runCluster(t, 1, nil, func(w *world) {
		a, b, c := w.leaderFirst()
		w.noteFault("the packets from %s to %s are delayed", a, c)
		for i := range 5 {
			id := fmt.Sprint("s", i)
			s := w.connect(a, id, false)
			s.subscribe("t", 1)
			w.SetPath(a.IP, c.IP, simnet.Path{Latency: 400 * time.Millisecond})
			deleted, clients := make(chan error, 1), c.Process.Node.Load().Services().Clients
			go func() { deleted <- clients.EndSession(w.ctx, id) }()
			<-s.Over()
			w.connect(b, id, false)
			testkit.Must(w.t, <-deleted)
			if session, _ := b.Engine.Load().Session(id); session.Subscriptions > 0 {
				w.t.Errorf("%s has resumed its session", id)
			}
			w.Heal()
			time.Sleep(time.Second)
		}
	})
}

// Delayed wills become due while their node restarts. Claims wait for such a will, and the node needs a claim to report the lost connection.
func TestWillDueDuringRestart(t *testing.T) {
	runUnreplicated(t, func(w *world) {
		m := w.members[0]
		const clients = 40
		fleet := w.connect(w.members[1], "fleet", true)
		for i := range fleetSize {
			fleet.subscribe(commandPrefix(i), 1)
		}
		for i := range clients {
			will := &packet.Will{Topic: "status", Payload: []byte("offline"), QoS: 1, Delay: uint32(3 + i%8)}
			w.connectWith(m, packet.Connect{ClientID: fmt.Sprint(i), SessionExpiry: longExpiry, Will: will})
		}
		time.Sleep(spreadTime)
		restart := w.crash(m)
		time.Sleep(5 * time.Second)
		w.setPaths(m, simnet.Path{Bandwidth: slowBandwidth}) // the node takes seconds to get the routes
		restart()
		w.awaitReady(m)
		w.Heal()
		for i := range clients {
			w.connect(m, fmt.Sprint(i), false)
		}
	})
}

// A connection that loses against a newer session does not publish its will.
func TestDiscardedWillIsCounted(t *testing.T) {
	runCluster(t, 1, nil, func(w *world) {
		w.connectDevice(w.members[0], "device")
		e := w.members[0].Engine.Load()
		before := e.Metrics()[engine.MessagesDropped]
		e.Discard("device", engine.Fence{Epoch: 1 << 40})
		if n := e.Metrics()[engine.MessagesDropped] - before; n != 1 || e.RetainedOf("status/device") != nil {
			w.t.Errorf("%d drops were counted, and the status is %v", n, e.RetainedOf("status/device"))
		}
	})
}
