package operations

import (
	"fmt"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/clustertest"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/simcluster"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// Idle devices send one message each. All nodes lose power while the last ones wait for their shared commit.
func TestUnhurriedFleetSurvivesPowerLoss(t *testing.T) {
	for _, size := range []int{1, 3} {
		t.Run(fmt.Sprint(size, " nodes"), func(t *testing.T) {
			simcluster.Bubble(t, func(t *testing.T) {
				cl := clustertest.Simulated.StartReplicated(t, size, size)
				first, last := cl.Nodes[0], cl.Nodes[size-1]
				backEnd := last.Connect("back-end", clustertest.Persistent)
				testkit.Must(t, backEnd.Subscribe("readings", 1))
				backEnd.Leave()
				devices := make([]*testclient.Client, 110)
				for i := range devices {
					devices[i] = first.Connect(fmt.Sprint("device", i))
				}
				time.Sleep(time.Second)
				countSyncs := func() int {
					n, err := strconv.Atoi(first.Metric("lacewing_store_syncs_total"))
					testkit.Must(t, err)
					return n
				}
				before, acknowledged := countSyncs(), make([]string, len(devices))
				var publishers sync.WaitGroup
				for i, device := range devices {
					publishers.Go(func() {
						if device.Publish("readings", 1, false, fmt.Sprint(i)) == nil {
							acknowledged[i] = fmt.Sprint(i)
						}
					})
					time.Sleep(time.Millisecond)
				}
				syncs := countSyncs() - before
				cl.Kill(cl.Nodes...)
				publishers.Wait()
				acknowledged = slices.DeleteFunc(acknowledged, func(payload string) bool { return payload == "" })
				if waiting := len(devices) - len(acknowledged); syncs > 10 || waiting > 25 {
					t.Errorf("got %d syncs and %d waiting devices, want at most 10 and 25", syncs, waiting)
				}

				cl.Start(cl.Nodes...)
				cl.AwaitServing(cl.Nodes...)
				var inbox clustertest.Inbox
				inbox.Collect(last.Connect("back-end", clustertest.Persistent))
				testkit.Eventually(t, "all acknowledged messages have arrived", func() bool { return inbox.Has(acknowledged...) })
			})
		})
	}
}
