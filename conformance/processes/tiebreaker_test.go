//go:build linux && integration

package processes

import (
	"testing"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/clustertest"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// TestTiebreakerRelaysASubscription has two servers that never run together after a client has subscribed. Neither adopts the other's
// home, so only the tiebreaker can pass the subscription on.
func TestTiebreakerRelaysASubscription(t *testing.T) {
	t.Parallel()
	cl := clustertest.Processes.StartWithTiebreaker(t, "cluster.heartbeat=1s", "cluster.replication.restart_grace=1h")
	first, second := cl.Nodes[0], cl.Nodes[1]
	subscriber := first.Connect("subscriber", clustertest.Persistent)
	testkit.Must(t, cl.Stop(second))
	testkit.Must(t, subscriber.Subscribe("news", 1))
	cl.Kill(first)
	cl.Start(second)
	testkit.Must(t, second.Connect("publisher").Publish("news", 1, false, "relayed"))
	cl.Start(first)
	if m, err := second.Connect("subscriber", clustertest.Persistent).Message(); err != nil || m.Payload != "relayed" {
		t.Errorf("got %q and %v, want the message", m.Payload, err)
	}
}
