package simulation

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// Everything that a node with a wrong clock has stored keeps its deadline when another process takes it over.
func TestWrongClockDeletesNothingEarly(t *testing.T) {
	for name, c := range map[string]struct {
		offset time.Duration
		event  func(*world, *machine)
	}{
		"adoption": {-2 * time.Hour, func(_ *world, m *machine) { m.kill() }},
		"drain":    {-10 * time.Minute, func(w *world, m *machine) { w.beginDrain(m) }},
		"first to start": {2 * time.Hour, func(w *world, m *machine) {
			w.noteFault("all nodes crash")
			w.kill(w.members...)
			m.start()
			time.Sleep(15 * time.Second)
			for _, other := range without(w.members, m) {
				other.start()
			}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			settings := map[string]string{"cluster.start_wait": "5s", "plugins.loaded": "delayed_publish"}
			if c.offset > 0 {
				settings["cluster.replication.copies"] = "1" // the node loads its store without a quorum
			}
			runCluster(t, 1, settings, func(w *world) {
				a, b := w.members[0], w.members[1]
				a.Stop()
				a.ClockOffset = c.offset
				a.start()
				w.awaitReady(a)
				w.awaitSettled()
				w.command(b, "banned", "add", "client_id", "banned", "--until", "1h")
				if bans, _ := a.ctl("banned", "list"); !strings.Contains(bans, "banned") {
					w.t.Errorf("the bans are %q", bans)
				}
				hello := packet.Connect{Version: packet.V5, ClientID: "device", SessionExpiry: 300}
				device := w.connectWith(a, hello)
				device.subscribe("t", 1)
				device.Close()
				time.Sleep(2 * time.Second)
				if alerts, _ := b.ctl("alerts"); !strings.Contains(alerts, "clock of "+a.Name) {
					w.t.Errorf("the alerts are %q", alerts)
				}
				due := time.Now().Add(45 * time.Second)
				w.publishAndVanish(a, &packet.Publish{Topic: []byte("t"), Payload: []byte("x"), QoS: 1, PacketID: 1, HasExpiry: true, Expiry: 300})
				testkit.Must(w.t, w.connect(a, "p", true).Publish("$delayed/45/t", 1, false, "later"))

				c.event(w, a)
				time.Sleep(time.Until(due) - 12*time.Second)
				device = w.connectWith(b, hello)
				for i, at := range []time.Time{due.Add(-time.Second), due.Add(2 * time.Second)} {
					time.Sleep(time.Until(at))
					if got := len(device.Messages()); got != i+1 {
						w.t.Errorf("%v after the delay, the device has %d messages, want %d", at.Sub(due), got, i+1)
					}
				}
			})
		})
	}
}

// With two nodes, the clock that is behind decides, so its correction moves the cluster's time forward.
func TestCorrectedClockOfTwoNodesIsNoDowntime(t *testing.T) {
	for _, stopped := range []string{"the wrong node", "both nodes"} {
		t.Run(stopped, func(t *testing.T) {
			runNodes(t, 1, mix{nodes: 2, settings: map[string]string{"cluster.start_wait": "5s", "cluster.handover_timeout": "0"}}, func(w *world) {
				wrong, right := w.members[0], w.members[1]
				wrong.Stop()
				wrong.ClockOffset = -2 * time.Hour
				wrong.start()
				w.awaitReady(wrong)
				w.awaitSettled()
				hello := func(m *machine, expiry uint32) packet.Connect {
					return packet.Connect{Version: packet.V5, ClientID: fmt.Sprint(m.Name, expiry), SessionExpiry: expiry}
				}
				for _, m := range w.members {
					for _, expiry := range []uint32{60, 600} {
						device := w.connectWith(m, hello(m, expiry))
						device.subscribe("t", 1)
						device.Close()
					}
				}
				time.Sleep(2 * time.Second)
				w.publishAndVanish(right, &packet.Publish{Topic: []byte("t"), Payload: []byte("x"), QoS: 1, PacketID: 1, HasExpiry: true, Expiry: 600})
				time.Sleep(2 * time.Second)

				down := w.members
				if stopped == "the wrong node" {
					down = down[:1]
				}
				for range 2 { // the second start relies on the deadlines that the first has stored
					w.noteFault("nodes crash")
					w.kill(down...)
					wrong.ClockOffset = 0
					for _, m := range down {
						m.start()
						time.Sleep(10 * time.Second)
					}
					time.Sleep(70 * time.Second)
				}
				for _, m := range w.members {
					for expiry, want := range map[uint32]int{60: 0, 600: 1} {
						device := w.connectWith(m, hello(m, expiry))
						time.Sleep(time.Second)
						if got := len(device.Messages()); got != want {
							w.t.Errorf("the session of %d s on %s has %d messages, want %d", expiry, m.Name, got, want)
						}
					}
				}
			})
		})
	}
}
