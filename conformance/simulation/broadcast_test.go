package simulation

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// broadcastPrefix is what the whole crowd subscribes to.
const broadcastPrefix = "everyone/"

// joinBroadcasts subscribes a device of the crowd to the broadcasts, unless its session has that subscription.
func (d *device) joinBroadcasts() {
	isMade := func(x *subscription) bool { return x.prefix == broadcastPrefix && x.made.to < never }
	if d.w.devices.broadcasts > 0 && d.mailbox != "" && !slices.ContainsFunc(d.session.subscriptions, isMade) {
		d.subscribe("", broadcastPrefix, 2, nil)
	}
}

// broadcast has a witness send a burst to the whole crowd, within the time in which the crowd moves and a fault begins.
func (ds *devices) broadcast() {
	if ds.broadcasts == 0 {
		return
	}
	random := ds.newRandom()
	pick(random, ds.witnesses).after(between(random, 0, rushTime), func(witness *device) {
		m := message{topic: broadcastPrefix + "news", qos: witness.pickReliableQoS(), padding: pick(random, []int{0, ds.padding})}
		for i := 0; i < ds.broadcasts && witness.isConnected() && ds.active.Err() == nil; i++ {
			witness.publish(m)
		}
	})
}

// The model judges broadcasts that go through page files, amid crashes and moves.
func TestPagedBroadcasts(t *testing.T) {
	x := smallMix()
	x.settings = map[string]string{"store.queue_memory": "16KB", "store.segment_size": "64KB"}
	x.broadcasts = 6
	x.padding = 600
	simulateWith(t, testkit.RandomSeed(t), x, (*world).operate)
}

// A node with thousands of offline devices fails or is drained in the middle of a broadcast, while some of the devices move.
func TestFleetBroadcastIsInterrupted(t *testing.T) {
	testkit.SkipInMergeCheck(t)
	const groups, groupSize, messages = 50, 90, 40
	deviceID := func(group, i int) string { return fmt.Sprint("device", group, "-", i) }
	for name, interrupt := range map[string]func(*world, *machine){
		"restart":  func(w *world, m *machine) { w.crash(m)() },
		"adoption": func(w *world, m *machine) { time.AfterFunc(20*time.Second, w.crash(m)) },
		"drain":    func(w *world, m *machine) { w.command(m, "cluster", "drain") },
	} {
		t.Run(name, func(t *testing.T) {
			runCluster(t, 1, map[string]string{"store.queue_memory": "4MB"}, func(w *world) {
				w.awaitSettled()
				source, target, home := w.leaderFirst()
				var clients sync.WaitGroup
				for group := range groups {
					clients.Go(func() {
						for i := range groupSize {
							c := w.connect(home, deviceID(group, i), false)
							c.subscribe("news", 2)
							c.Leave()
						}
					})
				}
				clients.Wait()

				publisher := w.connect(source, "publisher", false)
				clients.Go(func() {
					for i := range messages {
						publisher.publish("news", 2, i)
					}
				})
				for home.Engine.Load().Backlog().Stats().Pages == 0 && !w.t.Failed() {
					time.Sleep(time.Millisecond)
				}
				returned := []client{w.connect(target, deviceID(0, 0), false)}
				interrupt(w, home)
				clients.Wait()
				time.Sleep(time.Minute)
				for group := range groups {
					returned = append(returned, w.connect(target, deviceID(group, 1+group), false))
				}
				for _, c := range returned {
					for i := range messages {
						c.want("news", i)
					}
				}
				w.collect(0, returned...)
			})
		})
	}
}

// The node of 300 devices is frozen during a burst, and they return to the others. Each delivery as a transfer would take ten times
// the budget that checkTransfers enforces.
func TestBroadcastDuringFailover(t *testing.T) {
	const devices, messages = 300, 120
	runCluster(t, 1, map[string]string{"store.queue_memory": "4MB"}, func(w *world) {
		w.awaitSettled()
		source, target, home := w.leaderFirst()
		var clients sync.WaitGroup
		for i := range devices {
			clients.Go(func() {
				c := w.connect(home, fmt.Sprint("device", i), false)
				c.subscribe("news", 2)
				c.Leave()
			})
		}
		clients.Wait()
		publisher := w.connect(source, "publisher", false)
		defer w.freeze(home)()
		for i := range messages {
			publisher.publish("news", 2, i)
		}
		w.await("the home is adopted", func() error {
			if !strings.Contains(w.log.String(), "adopting the sessions of a lost node") {
				return errors.New("no node has logged that")
			}
			return nil
		})
		for i := 0; i < devices; i += 10 {
			clients.Go(func() {
				c := w.connect(target, fmt.Sprint("device", i), false)
				for i := range messages {
					c.want("news", i)
				}
			})
		}
		clients.Wait()
	})
}
