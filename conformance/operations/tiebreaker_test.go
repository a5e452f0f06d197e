package operations

import (
	"slices"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/clustertest"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/simcluster"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// awaitTiebreakers waits until a node's metadata names exactly the given nodes as tiebreakers.
func awaitTiebreakers(t *testing.T, n *clustertest.Node, want ...string) {
	t.Helper()
	n.AwaitStarted()
	testkit.Must(t, testkit.Poll(t.Context(), testkit.Timeout, testkit.Check(func() bool {
		var names []string
		for _, m := range slices.DeleteFunc(n.Running().Store().Members(), func(m raftstore.Member) bool { return !m.Tiebreaker }) {
			names = append(names, m.Name)
		}
		return slices.Equal(names, want)
	})))
}

func TestTiebreakerOpensNoListenerForClients(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.StartWithTiebreaker(t)
		server, tiebreaker := cl.Nodes[0], cl.Nodes[2]
		tiebreaker.Set("cluster.role=TieBreaker", "plugins.loaded=dashboard,retainer,stomp,sn,coap,lwm2m")
		cl.Restart(tiebreaker)
		cl.AwaitHealthy(cl.Nodes...)
		server.MustCtl("config", "set", "listener.tcp.plant=1999")
		server.Addr("mqtt:tcp plant")
		if out, err := tiebreaker.Ctl("listeners", "restart", "mqtt:tcp", "external"); err == nil {
			t.Errorf("the tiebreaker has opened a listener: %s", out)
		}
		for _, l := range tiebreaker.Running().Listening() {
			if !strings.HasPrefix(l.Name, "http") {
				t.Errorf("the tiebreaker has the listener %s", l.Name)
			}
		}
		cl.Kill(tiebreaker)
		cl.Restart(server)
		awaitTiebreakers(t, server, tiebreaker.Name)
	})
}
