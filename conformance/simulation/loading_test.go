package simulation

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// A start and an adoption that take long show their progress, and raise the alarm adoption_stalled only when they make none.
func TestLongLoads(t *testing.T) {
	runCluster(t, 1, map[string]string{"cluster.replication.restart_grace": "5s"}, func(w *world) {
		m, others := w.members[0], w.members[1:]
		w.awaitSettled()
		const messages = 40
		device, sender := w.connect(m, "device", false), w.connect(m, "sender", true)
		device.subscribe("large", 1)
		device.Close()
		for i := range messages {
			sender.publish("large", 1, fmt.Sprint(i, strings.Repeat("x", 64<<10)))
		}
		setLoadTime := func(d time.Duration) {
			for _, m := range w.members {
				m.Disk.LoadTime.Store(int64(d))
			}
		}
		awaitStatus := func(text string) {
			w.await("the status says "+text, func() error {
				out, err := others[0].ctl("status")
				if err == nil && !strings.Contains(out, text) {
					err = fmt.Errorf("the status is %q", out)
				}
				return err
			})
		}
		wasRaised := func() bool {
			return slices.ContainsFunc(others, func(m *machine) bool {
				alarms := m.Process.Node.Load().Engine().Alarms()
				return slices.ContainsFunc(append(alarms.History(), alarms.List()...), func(a engine.Alarm) bool { return a.ID == alarm.AdoptionStalled.ID() })
			})
		}
		wantLogged := func(text string, want bool) {
			if strings.Contains(w.log.String(), text) != want {
				w.t.Fatalf("the log has %q: %v, want %v", text, !want, want)
			}
		}

		setLoadTime(3 * time.Second)
		m.Stop()
		time.Sleep(4 * time.Second)
		began := time.Now()
		m.start()
		awaitStatus("Node " + m.Name + " is starting: reading the store (2 of")
		wantLogged(`msg="node is starting"`, true)
		wantLogged("node is up again", false)
		w.awaitSettled()
		if took := time.Since(began); took < 25*time.Second || wasRaised() {
			w.t.Fatalf("the start took %v; alarm raised: %v", took, wasRaised())
		}
		time.Sleep(3 * time.Second) // heartbeats
		wantLogged("node is up again", true)

		w.noteFault("%s: crash", m)
		m.kill()
		awaitStatus("is adopting the sessions of " + m.Name + ": reading the store (2 of")
		wantLogged("loading the sessions of a lost node", true)
		if wasRaised() {
			w.t.Fatal("the alarm was raised during an adoption that made progress")
		}
		setLoadTime(20 * time.Second)
		w.await("the alarm is raised", func() error {
			if !wasRaised() {
				return fmt.Errorf("no node has raised %s", alarm.AdoptionStalled.ID())
			}
			return nil
		})
		setLoadTime(0)
		time.Sleep(20 * time.Second)
		device = w.connect(others[0], "device", false)
		for i := range messages {
			got, err := device.Message()
			testkit.Must(w.t, err)
			if !strings.HasPrefix(got.Payload, fmt.Sprint(i, "x")) {
				w.t.Fatalf("message %d begins with %.8q", i, got.Payload)
			}
		}
	})
}
