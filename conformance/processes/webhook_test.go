//go:build linux && integration

package processes

import (
	"fmt"
	"testing"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/clustertest"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestDrainDoesNotWaitForADeadWebHook(t *testing.T) {
	t.Parallel()
	cl := clustertest.Processes.StartUnreplicated(t, 3, "plugins.loaded=emqx_dashboard,emqx_web_hook", "web.hook.api.url=http://"+testkit.Address(t))
	n := cl.Nodes[0]
	cl.Nodes[1].AwaitProbe("/readyz", "ok")
	n.MustCall("POST", "/api/node/cluster/drain", nil)
	testkit.Retry(t, func() error {
		s, err := n.Status()
		if d := s.Drain; err != nil || d == nil || !d.Done || d.Messages == 0 || d.Note == nil {
			return fmt.Errorf("drain %+v (%v), want one that is done and reports the queued events", d, err)
		}
		return nil
	})
	if a, err := n.Call("POST", "/api/node/cluster/leave", struct{}{}); err != nil || a.Status != 409 {
		t.Errorf("leaving with queued events: got %d %s (%v), want 409", a.Status, a.Body, err)
	}
}
