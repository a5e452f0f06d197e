package simulation

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
)

// A device gives up while its CONNECT waits for its home, and tries again. The first attempt must not take over from the second. A ban
// during the wait applies too.
func TestAbandonedAttemptDoesNotTakeOver(t *testing.T) {
	runCluster(t, 1, nil, func(w *world) {
		const n = 24
		w.awaitSettled()
		a, b, home := w.leaderFirst()
		for i := range n + 1 {
			w.visitOnce(home, i)
		}
		time.Sleep(time.Second)
		home.Stop()
		attempt := func(m *machine, device int) (*testclient.Conn, error) {
			socket, err := w.dial(m.Address(mqttPort))
			if err != nil {
				return nil, err
			}
			return testclient.Over(socket, packet.Connect{Version: packet.V311, ClientID: fmt.Sprint("device", device)})
		}
		var wg sync.WaitGroup
		for i := range n {
			wg.Go(func() { _, _ = attempt(a, i) })
			wg.Go(func() {
				time.Sleep(2 * time.Second)
				conn, err := attempt([]*machine{a, b}[i%2], i)
				if err != nil {
					w.t.Errorf("the second attempt of device %d: %v", i, err)
					return
				}
				c := client{testclient.Run(conn, 0), w.t}
				time.Sleep(10 * time.Second)
				if !c.isOpen() {
					w.t.Errorf("device %d was disconnected", i)
				}
			})
		}
		wg.Go(func() {
			if _, err := attempt(a, n); err == nil {
				w.t.Error("a banned device was accepted")
			}
		})
		time.Sleep(3 * time.Second)
		w.command(a, "banned", "add", "client_id", fmt.Sprint("device", n), "--until", "1h")
		home.start()
		wg.Wait()
	})
}
