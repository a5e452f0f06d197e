package simulation

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/load"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/simnet"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// These scenarios last exactly as long as serviceBounds allows, so the model requires that nobody is disconnected.
func TestShortDisturbances(t *testing.T) {
	simulate(t, 1, func(w *world) {
		leader, _, _ := w.leaderFirst()
		for range 2 { // it is a follower the second time
			w.suffer((*world).isolate, leader, serviceBounds[partition].endured)
			w.awaitCalm()
		}
		w.suffer((*world).stallDisks, leader, serviceBounds[stalledDisks].endured)
	})
}

// A node that is cut off while another one is down cannot see whether that one returns. It must stop holding, and must
// stay unready until it has a lease again.
func TestIsolationDuringRestartOfPeer(t *testing.T) {
	runCluster(t, 1, nil, func(w *world) {
		_, isolated, restarted := w.leaderFirst()
		w.faulted.Store(true)
		restarted.Stop()
		time.Sleep(5 * time.Second)
		w.setPaths(isolated, simnet.Path{Cut: true})
		restarted.start()
		time.Sleep(15 * time.Second)
		if isolated.CheckReady() == nil {
			w.t.Fatal("the isolated node is still ready")
		}
		w.Heal()
		w.awaitReady(isolated)
		w.connect(isolated, "s", false).subscribe("t", 1)
		w.awaitSettled()
	})
}

// A node that crashes and returns without a quorum must not admit a client whose ban it has just acknowledged.
func TestBanOutlastsCrashWithoutQuorum(t *testing.T) {
	crashes := map[string]struct {
		want       packet.ReasonCode
		loseWrites func(*machine)
	}{
		"killed process": {packet.Banned, func(*machine) {}},
		"power loss before the end of its join": {packet.ServerUnavailable, func(m *machine) {
			testkit.Must(m.w.t, os.WriteFile(filepath.Join(m.Dir, "newcomer"), nil, 0o600))
			testkit.Must(m.w.t, os.WriteFile(filepath.Join(m.Dir, "raft", "committed"), nil, 0o600))
		}},
	}
	for name, crash := range crashes {
		t.Run(name, func(t *testing.T) {
			runCluster(t, 1, nil, func(w *world) {
				_, m, _ := w.leaderFirst()
				_, err := m.ctl("banned", "add", "client_id", "stolen")
				testkit.Must(w.t, err)
				w.faulted.Store(true)
				m.kill()
				crash.loseWrites(m)
				w.setPaths(m, simnet.Path{Cut: true})
				m.start()
				time.Sleep(time.Minute)
				socket, err := w.dial(m.Address(mqttPort))
				testkit.Must(w.t, err)
				defer socket.Close()
				if _, err := testclient.Over(socket, packet.Connect{Version: packet.V5, ClientID: "stolen", CleanStart: true}); !errors.Is(err, crash.want) {
					w.t.Errorf("the banned client got %v, want %v", err, crash.want)
				}
			})
		})
	}
}

// A clean session that was accepted without a quorum hides the client's persistent session on another node.
func TestDeletionWithoutQuorumFails(t *testing.T) {
	runCluster(t, 1, nil, func(w *world) {
		leader, isolated, _ := w.leaderFirst()
		w.connect(leader, "device", false).Leave()
		w.faulted.Store(true)
		w.setPaths(isolated, simnet.Path{Cut: true})
		time.Sleep(15 * time.Second)
		w.connect(isolated, "device", true)
		if _, err := isolated.ctl("sessions", "delete", "device"); err == nil || !strings.Contains(err.Error(), "may have an earlier session") {
			w.t.Errorf("got %v, want an error about the earlier session", err)
		}
	})
}

// One end of a broken link steps aside, whether the other end is the leader or not, and the operator is told the true cause.
func TestLongBrokenLink(t *testing.T) {
	simulate(t, 1, func(w *world) {
		for _, toLeader := range []bool{false, true} {
			third, a, b := w.leaderFirst()
			if toLeader {
				third, a = a, third
			}
			repair := w.cutBetween(a, b)
			time.Sleep(serviceBounds[brokenLink].failover + time.Second)
			if a.healthy.Load() == b.healthy.Load() || !third.healthy.Load() {
				w.t.Errorf("exactly one end should be unready: %v, %v; the third node: %v", a.CheckReady(), b.CheckReady(), third.CheckReady())
			}
			for _, m := range w.members {
				if m.healthy.Load() {
					w.devices.probe(m)
				}
			}
			time.Sleep(20 * time.Second)     // the node restarts meanwhile
			alerts, _ := third.ctl("alerts") // its exit code says that there are alerts
			if !strings.Contains(alerts, "link_broken") || strings.Contains(alerts, "node_away") || strings.Contains(alerts, "disk") {
				w.t.Errorf("the alerts should blame only the link:\n%s", alerts)
			}
			repair()
			for _, m := range w.members { // the node that returns serves as soon as it is ready
				w.awaitReady(m)
				c := w.connect(m, "first", true)
				c.subscribe(fmt.Sprint("first/", m, toLeader), 1)
				c.Leave()
			}
			w.awaitSettled()
			w.awaitCalm()
		}
	})
}

// The wills of clean sessions wait behind a broken link, and their devices return on its other end. Only the adopted journal has
// those wills, and it has no trace of the sessions.
func TestWillBehindBrokenLinkPrecedesNextConnection(t *testing.T) {
	runCluster(t, 1, nil, func(w *world) {
		const devices = 12
		leader, aside, _ := w.leaderFirst()
		monitor := w.connect(leader, "monitor", false)
		monitor.subscribe("status/#", 1)
		var all []client
		for i := range devices {
			will := &packet.Will{Topic: fmt.Sprint("status/", i), Payload: []byte("offline"), QoS: 1}
			all = append(all, w.connectWith(aside, packet.Connect{Version: packet.V311, ClientID: fmt.Sprint(i), CleanStart: true, Will: will}))
		}
		time.Sleep(spreadTime)
		w.separate(leader, aside)
		var returns sync.WaitGroup
		for i, device := range all {
			device.Close()
			returns.Go(func() {
				time.Sleep(spreadTime)
				w.await("the device returns", func() error {
					c, _, err := load.Connect(leader.Address(mqttPort), 4, load.Hello{ID: fmt.Sprint(i), Login: w.login(), Clean: true})
					if err != nil {
						return err
					}
					return errors.Join(c.Publish(fmt.Sprint("status/", i), "online", false), c.Bye())
				})
			})
		}
		returns.Wait()
		time.Sleep(deliveryTime)
		last := map[string]string{}
		for len(monitor.Messages()) > 0 {
			m := <-monitor.Messages()
			last[m.Topic] = m.Payload
		}
		for i := range devices {
			if status := last[fmt.Sprint("status/", i)]; status != "online" {
				w.t.Errorf("the last status of device %d is %q", i, status)
			}
		}
	})
}

// The status has the round trip and the traffic of each peer, and an alert names a slow link.
func TestSlowLinkIsVisible(t *testing.T) {
	runCluster(t, 1, nil, func(w *world) {
		_, a, b := w.leaderFirst()
		const delay = 600 * time.Millisecond
		w.SetPath(a.IP, b.IP, simnet.Path{Latency: delay})
		w.await("an alert names the link", func() error {
			if alerts, _ := a.ctl("alerts"); !strings.Contains(alerts, "link_slow."+b.Name) {
				return errors.New(alerts)
			}
			return nil
		})
		status, err := a.status()
		testkit.Must(w.t, err)
		for _, m := range status.Members {
			if m.Name == a.Name {
				continue
			}
			isSlow := *m.Network.RoundTripMs >= float64(delay.Milliseconds())
			if isSlow != (m.Name == b.Name) || m.Network.SentBytes == 0 || m.Network.ReceivedBytes == 0 {
				w.t.Errorf("%s has a round trip of %v ms, and %+v", m.Name, *m.Network.RoundTripMs, *m.Network)
			}
		}
	})
}
